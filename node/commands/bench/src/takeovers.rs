//! The leader dies at the second a job is due: how late the run begins, and whether it begins once.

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

/// From the writing of a job until it is due, at least, in seconds.
const LEAD: f64 = 1.0;
/// The leader dies that long before the due time at first, and as long after it in the last round, in seconds.
const AROUND: f64 = 0.05;
/// How long it is waited in the end for runs that nobody should have begun.
const AFTER: Duration = Duration::from_secs(3);

/// Runs the measurement.
///
/// # Errors
/// What kept it from being made.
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

/// How late each run began, in milliseconds.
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
        // One time may have had two runs, which is not to hide that another one had none.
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
