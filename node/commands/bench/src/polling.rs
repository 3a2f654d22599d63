//! Measures how clients that poll `/state` affect the commit rate.

use std::collections::BTreeSet;
use std::time::Instant;

use shoal_api::HostPort;
use shoal_host::failure::Failure;
use shoal_peer::Connection;
use tokio::task::JoinSet;

use crate::Measured;
use crate::cluster::{Cluster, Plan};
use crate::conditions::milliseconds;
use crate::figure::{Figure, median, part};
use crate::flags::PollingFlags;
use crate::guest::{self, Guest, failed};
use crate::ledger::{Counted, Player, measure};

/// The number of accepts in flight while the tasks are created.
const AT_ONCE: usize = 1024;

/// Runs the measurement.
///
/// # Errors
/// The cluster does not start, or a step of the benchmark fails.
pub(super) async fn run(flags: &PollingFlags) -> Result<Measured, Failure> {
    let measure = async |cluster: &Cluster| measure_both(flags, cluster).await;
    let plan = Plan::masters(flags.masters);
    let Both {
        alone,
        beside,
        looks,
    } = plan.run(&flags.cluster, measure).await?;
    let first: Vec<f64> = looks.iter().map(|look| look.first).collect();
    let whole: Vec<f64> = looks.iter().map(|look| look.whole).collect();
    let bytes = looks.iter().map(|look| look.bytes).max().unwrap_or(0);
    Ok(Measured {
        figures: vec![
            Figure::new("polling.commit_p99", part(&beside.latencies, 99), "ms")
                .beside("without polling", part(&alone.latencies, 99)),
            Figure::new("polling.commits", beside.rate, "accepts/s")
                .beside("without polling", alone.rate),
            Figure::new("polling.first_byte_median", median(&first), "ms"),
            Figure::new("polling.first_byte_worst", part(&first, 100), "ms"),
            Figure::new("polling.whole_median", median(&whole), "ms"),
        ],
        setup: vec![format!(
            "{} master processes on loopback, fsync on; {} connected agents, {} tasks; one-task accepts through the \
             leader's peer port, {} in flight; {} clients in this process poll the leader's /state continuously; {} \
             responses of up to {:.1} MB",
            flags.masters,
            flags.agents,
            flags.tasks,
            flags.in_flight,
            flags.clients,
            looks.len(),
            bytes as f64 / 1e6
        )],
    })
}

/// The commits without and with clients, and the clients' latencies.
struct Both {
    alone: Counted,
    beside: Counted,
    looks: Vec<Look>,
}

/// One response: the milliseconds until its first byte and until its last.
#[derive(Clone, Copy, Debug)]
struct Look {
    first: f64,
    whole: f64,
    bytes: usize,
}

async fn measure_both(flags: &PollingFlags, cluster: &Cluster) -> Result<Both, Failure> {
    let leader = cluster.leader().await?;
    let node = cluster.nodes().iter().find(|node| node.peer == leader.peer);
    let http = node
        .ok_or_else(|| failed("the leader is not one of the cluster's nodes"))?
        .http
        .clone();
    let agents = guest::play_agents(flags.agents, &cluster.peers()).await?;
    let guest = Guest::new()?;
    let mut connection = guest.dial(&leader.peer).await?;
    let mut player = Player::subscribe(guest, &mut connection, agents).await?;
    fill(&mut player, &mut connection, flags.tasks).await?;
    let (in_flight, duration) = (flags.in_flight, flags.duration);
    let alone = measure(&mut player, &mut connection, in_flight, duration).await?;
    let until = Instant::now() + duration;
    let mut clients = JoinSet::new();
    for _ in 0..flags.clients {
        clients.spawn(poll(http.clone(), until));
    }
    let beside = measure(&mut player, &mut connection, in_flight, duration).await?;
    let mut looks = Vec::new();
    while let Some(seen) = clients.join_next().await {
        looks.extend(seen.map_err(failed)??);
    }
    Ok(Both {
        alone,
        beside,
        looks,
    })
}

/// Launches this number of tasks. None of them ever starts.
async fn fill(player: &mut Player, connection: &mut Connection, tasks: u32) -> Result<(), Failure> {
    let mut left = tasks as usize;
    while left > 0 {
        if player.is_short() {
            let command = player.make();
            let made = guest::one(connection, command).await?;
            player.made(&made)?;
        }
        let accepts = std::iter::from_fn(|| player.accept());
        let accepts: Vec<_> = accepts.take(left.min(AT_ONCE)).collect();
        let mut waiting: BTreeSet<u64> = accepts.iter().map(|a| a.request.counter).collect();
        left -= accepts.len();
        let lowest = *waiting.first().ok_or_else(|| failed("no offer is left"))?;
        connection
            .writer
            .write(&mut vec![guest::forward(lowest, accepts)])
            .await
            .map_err(failed)?;
        while !waiting.is_empty() {
            let payload = connection.reader.next().await.map_err(failed)?;
            let payload = payload.ok_or_else(|| failed("the leader closed the connection"))?;
            for (counter, _) in guest::outcomes(&payload) {
                waiting.remove(&counter);
            }
        }
    }
    Ok(())
}

/// Polls without a pause until the deadline.
async fn poll(master: HostPort, until: Instant) -> Result<Vec<Look>, Failure> {
    let mut looks = Vec::new();
    while looks.is_empty() || Instant::now() < until {
        looks.push(look(&master).await?);
    }
    Ok(looks)
}

async fn look(master: &HostPort) -> Result<Look, Failure> {
    let started = Instant::now();
    let mut response = crate::cluster::get(master, "/state")
        .await
        .map_err(failed)?;
    if response.status() != 200 {
        return Err(failed("/state did not return 200"));
    }
    let (first, mut bytes) = (milliseconds(started.elapsed()), 0);
    while let Some(chunk) = response.chunk().await.map_err(failed)? {
        bytes += chunk.len();
    }
    Ok(Look {
        first,
        whole: milliseconds(started.elapsed()),
        bytes,
    })
}
