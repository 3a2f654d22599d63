//! Kills the leader when a job is due, and measures the run's start delay and whether it starts
//! exactly once.

use std::time::Duration;

use http::Method;
use rustix::process::{Pid, Signal, kill_process};
use shoal_host::clock;
use shoal_host::failure::Failure;
use tokio::time::sleep;

use crate::Measured;
use crate::cluster::{Cluster, Plan};
use crate::figure::{Figure, median, part};
use crate::flags::TakeoversFlags;
use crate::framework::connect;
use crate::guest::failed;
use crate::jobs::{due, send, until, until_seen};

/// The minimum time in seconds from the creation of a job until it is due.
const LEAD: f64 = 1.0;
/// The leader is killed this many seconds before the due time in the first round, and this many
/// after it in the last.
const AROUND: f64 = 0.05;
/// How long to wait for duplicate runs at the end.
const AFTER: Duration = Duration::from_secs(3);

/// Runs the measurement.
///
/// # Errors
/// The cluster does not start, or a step of the benchmark fails.
pub(super) async fn run(flags: &TakeoversFlags) -> Result<Measured, Failure> {
    let plan = Plan {
        masters: flags.masters,
        agents: 1,
        resources: None,
    };
    let measure = async |cluster: &Cluster| measure(flags, cluster).await;
    let late = plan.run(&flags.cluster, measure).await?;
    let rounds = f64::from(flags.rounds);
    let all: Vec<String> = late.iter().map(|late| format!("{late:.0}")).collect();
    Ok(Measured {
        figures: vec![
            Figure::new("takeovers.late_median", median(&late), "ms"),
            Figure::new("takeovers.late_worst", part(&late, 100), "ms"),
            Figure::new("takeovers.runs", late.len() as f64, "runs")
                .beside("scheduled runs", rounds),
        ],
        setup: vec![
            format!(
                "{} masters and 1 agent on loopback, fsync on; {} rounds kill the leader within {:.0} ms of a \
                 one-time job's scheduled time; each run records its start time with `date`",
                flags.masters,
                flags.rounds,
                AROUND * 1e3
            ),
            format!("start delays, in ms: {}", all.join(" ")),
        ],
    })
}

/// The start delay of each run, in milliseconds.
async fn measure(flags: &TakeoversFlags, cluster: &Cluster) -> Result<Vec<f64>, Failure> {
    let first = cluster.nodes().first().expect("a cluster has a node");
    let marks = cluster.folder().join("marks");
    let file = marks.display().to_string();
    for round in 0..flags.rounds {
        cluster.whole().await?;
        let leader = cluster.leader().await?;
        let at = (clock::calendar().as_seconds() + LEAD).ceil();
        let mut connection = connect(&first.http).await?;
        let job = due(round, at, &file);
        send(&mut connection, &first.http, Method::POST, "iso8601", &job).await?;
        // Count for each round, so that a duplicate run cannot hide a missed one.
        let before = until_seen(&marks, 0).await.len();
        let part = f64::from(round) / f64::from(flags.rounds.max(2) - 1);
        until(at + AROUND * (2.0 * part - 1.0)).await;
        let pid = Pid::from_raw(leader.pid).ok_or_else(|| failed("the leader's pid is invalid"))?;
        kill_process(pid, Signal::KILL).map_err(failed)?;
        let seen = until_seen(&marks, before + 1).await;
        if seen.len() <= before {
            return Err(failed("a run did not start within a minute"));
        }
    }
    sleep(AFTER).await;
    Ok(until_seen(&marks, flags.rounds as usize).await)
}
