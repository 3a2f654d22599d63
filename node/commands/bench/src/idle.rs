//! Measures the memory, CPU and disk writes of an idle cluster.
//!
//! Writes are measured for a limited time and extrapolated to a day. Entries that are rarer than
//! that period are missed, and the report notes this.

use std::time::{Duration, Instant};

use shoal_host::failure::Failure;

use crate::Measured;
use crate::cluster::{Cluster, Node, Plan, make_around};
use crate::figure::Figure;
use crate::flags::IdleFlags;
use crate::framework::{Framework, offers};
use crate::processes::{Usage, family};
use crate::tls::failed;
use crate::usage::{self, DailyCost};

/// How long the cluster gets to settle.
const REST: Duration = Duration::from_secs(10);
const DAY: f64 = 86_400.0;
const MIB: f64 = 1_048_576.0;

/// A measured node.
struct Watched {
    node: Node,
    pss: f64,
    rss: f64,
    cpu: f64,
    written: f64,
    threads: u64,
}

/// Runs the measurement.
///
/// # Errors
/// The cluster does not start, or a step of the benchmark fails.
pub(super) async fn run(flags: &IdleFlags) -> Result<Measured, Failure> {
    let directory = make_around().map_err(failed)?;
    let history = usage::replay_day(&directory, || Ok(()));
    std::fs::remove_dir_all(&directory).map_err(failed)?;
    let history = history?;
    let many = watch(flags, 3, 3).await?;
    let one = watch(flags, 1, 1).await?;
    let most = |nodes: &[Watched], role: fn(&Node) -> bool, what: fn(&Watched) -> f64| {
        let of = nodes.iter().filter(|watched| role(&watched.node)).map(what);
        of.fold(0.0, f64::max)
    };
    let agent: fn(&Node) -> bool = |node| node.agent && !node.master;
    let master: fn(&Node) -> bool = |node| node.master;
    let any: fn(&Node) -> bool = |_| true;
    let mut figures = vec![
        Figure::new("idle.agent", most(&many, agent, |w| w.pss), "MiB"),
        Figure::new("idle.master", most(&many, master, |w| w.pss), "MiB"),
        Figure::new("idle.master_and_agent", most(&one, any, |w| w.pss), "MiB"),
        Figure::new(
            "idle.agent_cpu",
            most(&many, agent, |w| w.cpu),
            "% of a core",
        ),
        Figure::new(
            "idle.master_cpu",
            most(&many, master, |w| w.cpu),
            "% of a core",
        ),
        Figure::new("idle.written", most(&many, master, |w| w.written), "MB/day"),
        Figure::new(
            "idle.agent_written",
            most(&many, agent, |w| w.written),
            "MB/day",
        ),
    ];
    figures.extend(history_figures(&history));
    let mut setup = vec![format!(
        "3 masters and 3 agents, then one process with both roles, on loopback; one framework declines every offer \
         with the default 5 s filter; each cluster is measured for {} s; figures are the maximum over the nodes, \
         including their keepers; memory is PSS",
        flags.duration.as_secs()
    )];
    setup.push(format!(
        "history: a day of this host and {} services, replayed without pauses; bytes exclude the journal",
        usage::SERVICES
    ));
    setup.extend(many.iter().chain(&one).map(|watched| {
        format!(
            "{}: {:.1} MiB PSS ({:.1} MiB RSS), {} threads, {:.2} % of a core, {:.1} MB/day",
            watched.node.name,
            watched.pss,
            watched.rss,
            watched.threads,
            watched.cpu,
            watched.written
        )
    }));
    Ok(Measured { figures, setup })
}

fn history_figures(day: &DailyCost) -> [Figure; 3] {
    [
        Figure::new("idle.history_cpu", day.cpu_seconds / DAY * 1e3, "ms/s"),
        Figure::new("idle.history_memory", day.memory_bytes as f64 / MIB, "MiB"),
        Figure::new(
            "idle.history_written",
            day.written_bytes as f64 / 1e6,
            "MB/day",
        ),
    ]
}

async fn watch(flags: &IdleFlags, masters: u8, agents: u8) -> Result<Vec<Watched>, Failure> {
    let plan = Plan {
        masters,
        agents,
        resources: None,
    };
    let watch = async |cluster: &Cluster| watch_nodes(flags, cluster).await;
    plan.run(&flags.cluster, watch).await
}

async fn watch_nodes(flags: &IdleFlags, cluster: &Cluster) -> Result<Vec<Watched>, Failure> {
    let first = cluster.nodes().first().expect("a cluster has a node");
    let mut framework = Framework::subscribe(&first.http, 1).await?;
    decline_all(&mut framework, REST).await?;
    let usage = || -> Result<Vec<Usage>, Failure> {
        let nodes = cluster.nodes().iter();
        nodes.map(|node| family(node.pid)).collect()
    };
    let before = usage()?;
    let started = Instant::now();
    decline_all(&mut framework, flags.duration).await?;
    let seconds = started.elapsed().as_secs_f64();
    let after = usage()?;
    let rows = cluster.nodes().iter().zip(before.iter().zip(&after));
    Ok(rows
        .map(|(node, (before, after))| Watched {
            node: node.clone(),
            pss: after.pss as f64 / MIB,
            rss: after.rss as f64 / MIB,
            cpu: (after.cpu - before.cpu) / seconds * 100.0,
            written: after.written.saturating_sub(before.written) as f64 / seconds * DAY / 1e6,
            threads: after.threads,
        })
        .collect())
}

/// Declines all offers for the time `during`, each with the default filter duration.
async fn decline_all(framework: &mut Framework, during: Duration) -> Result<(), Failure> {
    let caller = framework.caller();
    let until = Instant::now() + during;
    loop {
        let left = until.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Ok(());
        }
        if let Some(event) = framework
            .next_within(left.min(Duration::from_secs(20)))
            .await?
        {
            let offers = offers(&event);
            if !offers.is_empty() {
                caller.decline(&offers, 5.0).await?;
            }
        }
    }
}
