//! Shoal's ZooKeeper port beside a three-node ZooKeeper, with the same client. Both sync every write to disk.

mod client;
mod servers;

use std::io;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use shoal_host::failure::Failure;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::Measured;
use crate::cluster::{Cluster, Plan, Security};
use crate::figure::{Figure, median};
use crate::flags::ZookeeperFlags;
use crate::guest::failed;
use crate::processes;
use client::{Client, Load, Session, VALUE};
use servers::{Ensemble, Servers};

const CONNECTIONS: u32 = 8;
/// The systems take turns this many times, so that both see the same disturbances.
const TURNS: usize = 3;
/// Turns that are not counted. Java needs them to compile its hot code.
const WARM_UP_TURNS: usize = 6;
/// How long a system may take to start, or to recover.
const RECOVERY: Duration = Duration::from_secs(60);
/// The pause between a client's attempts to resume its session.
const RETRY: Duration = Duration::from_millis(2);
/// How long a restarted server may catch up before the next leader is killed.
const CATCH_UP: Duration = Duration::from_secs(3);

/// Runs the measurement.
pub(super) async fn run(flags: &ZookeeperFlags) -> Result<Measured, Failure> {
    let measure = async |cluster: &Cluster| measure(flags, cluster).await;
    let figures =
        Plan::masters(3).run_dev(Security::Plain, &["--zookeeper"], &flags.cluster, measure);
    let setup = format!(
        "3 servers each, on loopback; {} requests in flight over {CONNECTIONS} connections to all servers; values of \
         {} bytes; the median of {TURNS} turns of {} s after {WARM_UP_TURNS} to warm up; the median of {} killed leaders",
        flags.in_flight,
        VALUE.len(),
        flags.duration.as_secs_f64(),
        flags.rounds
    );
    Ok(Measured {
        figures: figures.await?,
        setup: vec![setup],
    })
}

async fn measure(flags: &ZookeeperFlags, mut shoal: &Cluster) -> Result<Vec<Figure>, Failure> {
    let mut zookeeper = Ensemble::start(shoal, &flags.class_path)?;
    leader(&shoal).await?;
    leader(&zookeeper).await?;
    let figure =
        |name, unit, ours, theirs| Figure::new(name, ours, unit).beside("ZooKeeper", theirs);
    let mut figures = Vec::new();
    for (name, load) in [
        ("zookeeper.writes", Load::Writes),
        ("zookeeper.reads", Load::Reads),
    ] {
        let (mut ours, mut theirs) = (Vec::new(), Vec::new());
        for _ in 0..WARM_UP_TURNS + TURNS {
            ours.push(rate(flags, &shoal, load).await?);
            theirs.push(rate(flags, &zookeeper, load).await?);
        }
        figures.push(figure(
            name,
            "requests/s",
            median(&ours[WARM_UP_TURNS..]),
            median(&theirs[WARM_UP_TURNS..]),
        ));
    }
    figures.push(figure(
        "zookeeper.memory",
        "MiB",
        memory(&shoal)?,
        memory(&zookeeper)?,
    ));
    let (mut ours, mut theirs) = (Vec::new(), Vec::new());
    for _ in 0..flags.rounds {
        shoal.hold()?;
        ours.push(failover(&mut shoal).await?);
        theirs.push(failover(&mut zookeeper).await?);
    }
    figures.push(figure(
        "zookeeper.failover",
        "ms",
        median(&ours),
        median(&theirs),
    ));
    Ok(figures)
}

/// Waits until all servers serve clients, and returns the one that leads.
async fn leader(servers: &impl Servers) -> Result<usize, Failure> {
    let find = async {
        loop {
            let mut modes = Vec::new();
            for address in servers.addresses() {
                modes.push(client::is_leader(address).await);
            }
            match modes.iter().position(|mode| *mode == Some(true)) {
                Some(leader) if !modes.contains(&None) => return leader,
                Some(_) | None => sleep(RETRY * 50).await,
            }
        }
    };
    let found = timeout(RECOVERY, find).await;
    found.map_err(|_| {
        failed(format!(
            "{:?} did not all serve clients within a minute",
            servers.addresses()
        ))
    })
}

/// Requests per second of all connections. One failed request fails the measurement.
async fn rate(flags: &ZookeeperFlags, servers: &impl Servers, load: Load) -> Result<f64, Failure> {
    let mut clients = Vec::new();
    for (number, address) in (0..CONNECTIONS).zip(servers.addresses().into_iter().cycle()) {
        let client =
            Client::connect(address, &format!("/bench-{number}"), &Session::default()).await;
        let mut client = client.map_err(failed)?;
        client.create().await.map_err(failed)?;
        clients.push(client);
    }
    let began = Instant::now();
    let (each, end) = (flags.in_flight / CONNECTIONS, began + flags.duration);
    let work = clients
        .into_iter()
        .map(|mut client| async move { client.repeat(load, each, end).await });
    let total: io::Result<u64> = work
        .collect::<JoinSet<_>>()
        .join_all()
        .await
        .into_iter()
        .sum();
    Ok(total.map_err(failed)? as f64 / began.elapsed().as_secs_f64())
}

/// The mean PSS of a server, in MiB.
fn memory(servers: &impl Servers) -> Result<f64, Failure> {
    let count = servers.addresses().len();
    let each = (0..count).map(|server| Ok(processes::family(servers.pid(server))?.pss));
    Ok(each.sum::<Result<u64, Failure>>()? as f64 / count as f64 / f64::from(1 << 20))
}

/// Milliseconds from the leader's SIGKILL until a session on a follower has committed a write.
async fn failover(servers: &mut impl Servers) -> Result<f64, Failure> {
    let (leader, addresses) = (leader(servers).await?, servers.addresses());
    let follower = addresses[(leader + 1) % addresses.len()];
    let connected = Client::connect(follower, "/bench-0", &Session::default()).await;
    let mut client = connected.map_err(failed)?;
    let began = Instant::now();
    client
        .repeat(Load::Writes, 1, began)
        .await
        .map_err(failed)?;
    let pid = Pid::from_raw(servers.pid(leader)).ok_or_else(|| failed("the leader has exited"))?;
    let killed = Instant::now();
    kill_process(pid, Signal::KILL).map_err(failed)?;
    let recover = async {
        while client.repeat(Load::Writes, 1, began).await.is_err() {
            sleep(RETRY).await;
            if let Ok(resumed) = Client::connect(follower, "/bench-0", &client.session).await {
                client = resumed;
            }
        }
    };
    let recovered = timeout(RECOVERY, recover).await;
    recovered.map_err(|_| failed("no write was committed within a minute of a leader's death"))?;
    let gap = killed.elapsed();
    servers.restart(leader)?;
    sleep(CATCH_UP).await;
    Ok(gap.as_secs_f64() * 1e3)
}
