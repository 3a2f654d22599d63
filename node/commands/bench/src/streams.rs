//! Measures the delivery of one event to many frameworks: the notification that an agent is gone.

use std::time::Instant;

use shoal_host::failure::Failure;
use shoal_master::Outcome;
use shoal_offers::{AgentOrder, OffersCommand};
use tokio::task::JoinSet;

use crate::Measured;
use crate::cluster::{Cluster, Plan};
use crate::conditions::milliseconds;
use crate::figure::{Figure, median, part};
use crate::flags::StreamsFlags;
use crate::framework::Framework;
use crate::guest::{self, Guest, failed};

/// Runs the measurement.
///
/// # Errors
/// The cluster does not start, or a step of the benchmark fails.
pub(super) async fn run(flags: &StreamsFlags) -> Result<Measured, Failure> {
    let measure = async |cluster: &Cluster| measure(flags, cluster).await;
    let plan = Plan::masters(flags.masters);
    let (all, commits) = plan.run(&flags.cluster, measure).await?;
    Ok(Measured {
        figures: vec![
            Figure::new("streams.all_median", median(&all), "ms")
                .beside("until the command is committed", median(&commits)),
            Figure::new("streams.all_worst", part(&all, 100), "ms"),
        ],
        setup: vec![format!(
            "{} master processes on loopback, fsync on; {} frameworks in this process, each with its own \
             connection; time from marking an agent as gone until the last framework has read FAILURE; {} rounds",
            flags.masters, flags.frameworks, flags.rounds
        )],
    })
}

/// Milliseconds until the last framework is notified, and until the command is committed.
async fn measure(flags: &StreamsFlags, cluster: &Cluster) -> Result<(Vec<f64>, Vec<f64>), Failure> {
    let leader = cluster.leader().await?;
    cluster.whole().await?;
    let agents = guest::play_agents(flags.rounds, &cluster.peers()).await?;
    let mut guest = Guest::new()?;
    let mut connection = guest.dial(&leader.peer).await?;
    let masters: Vec<_> = cluster.nodes().iter().filter(|node| node.master).collect();
    let mut frameworks = Vec::new();
    for number in 0..flags.frameworks as usize {
        let master = &masters[number % masters.len()].http;
        frameworks.push(Framework::subscribe(master, 0).await?);
    }
    let (mut all, mut commits) = (Vec::new(), Vec::new());
    for agent in agents.into_values() {
        let mut hearing = JoinSet::new();
        for framework in frameworks.drain(..) {
            hearing.spawn(told(framework));
        }
        let command = guest.command(OffersCommand::AgentOrdered(AgentOrder::Gone { agent }));
        let started = Instant::now();
        match guest::one(&mut connection, command).await? {
            Outcome::Offers(Ok(_)) => commits.push(milliseconds(started.elapsed())),
            other => return Err(failed(format!("cannot mark an agent as gone: {other:?}"))),
        }
        let mut last = started;
        while let Some(heard) = hearing.join_next().await {
            let (framework, at) = heard.map_err(failed)??;
            last = last.max(at);
            frameworks.push(framework);
        }
        all.push(milliseconds(last.duration_since(started)));
    }
    Ok((all, commits))
}

/// Waits until a framework is notified that an agent is gone.
async fn told(mut framework: Framework) -> Result<(Framework, Instant), Failure> {
    loop {
        let event = framework.next().await?;
        if event["type"] == "FAILURE" {
            return Ok((framework, Instant::now()));
        }
    }
}
