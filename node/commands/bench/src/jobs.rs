//! Measures many jobs, of which some are due: each run's start delay by its own clock, the load on
//! the leader, and the delay between a parent and its child.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::{Method, Request};
use http_body_util::{BodyExt as _, Full};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use shoal_api::Timestamp;
use shoal_api::agent::HostPort;
use shoal_host::clock;
use shoal_host::failure::Failure;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::Measured;
use crate::cluster::{Cluster, Leader, Plan};
use crate::conditions::milliseconds;
use crate::figure::{Figure, median, part};
use crate::flags::JobsFlags;
use crate::framework::{Sender, connect};
use crate::guest::failed;
use crate::limits::DEV_RESTART;
use crate::processes::family;

/// The number of connections that create jobs.
const WRITERS: u32 = 64;
/// The seconds from the creation of the last job until the first is due.
const LEAD: f64 = 5.0;
/// The timeout for the last run to appear.
const LAST: Duration = Duration::from_secs(60);

/// Runs the measurement.
///
/// # Errors
/// The cluster does not start, or a step of the benchmark fails.
pub(super) async fn run(flags: &JobsFlags) -> Result<Measured, Failure> {
    let plan = Plan {
        masters: flags.masters,
        agents: 1,
        resources: Some("cpus:1000;mem:1000000;disk:1000000"),
    };
    let measure = async |cluster: &Cluster| measure(flags, cluster).await;
    let found = plan.run(&flags.cluster, measure).await?;
    let mut figures = vec![
        Figure::new("jobs.late_median", median(&found.late), "ms"),
        Figure::new("jobs.late_p99", part(&found.late, 99), "ms"),
        Figure::new("jobs.late_most", part(&found.late, 100), "ms"),
        Figure::new("jobs.unseen", found.unseen as f64, "runs"),
        Figure::new("jobs.leader_cpu", found.cpu, "% of a core"),
        Figure::new("jobs.written", found.written, "jobs/s"),
        Figure::new("jobs.child_median", median(&found.children), "ms"),
    ];
    let restart = found.restart;
    figures.extend(restart.map(|took| Figure::new("jobs.restart", took, "ms")));
    Ok(Measured {
        figures,
        setup: vec![format!(
            "{} masters and 1 agent on loopback, fsync on; {} jobs, {} due per second for {} s; each run records \
             its start time with `date`; {} dependent jobs, timed from the parent's end to the child's start; \
             restart is the time from the killed leader's new start until it serves a job from the up-to-date \
             ledger",
            flags.masters,
            flags.schedules,
            flags.rate,
            flags.duration.as_secs(),
            flags.children
        )],
    })
}

struct Found {
    late: Vec<f64>,
    unseen: usize,
    cpu: f64,
    written: f64,
    children: Vec<f64>,
    restart: Option<f64>,
}

async fn measure(flags: &JobsFlags, cluster: &Cluster) -> Result<Found, Failure> {
    let first = cluster.nodes().first().expect("a cluster has a node");
    let marks = cluster.folder().join("marks");
    let fires = flags.rate * u32::try_from(flags.duration.as_secs()).unwrap_or(u32::MAX);
    let fires = fires.min(flags.schedules);
    let begun = Instant::now();
    // Create the idle jobs first, so that all jobs exist when the first is due.
    write(&first.http, fires..flags.schedules, idle).await?;
    let written = f64::from(flags.schedules - fires) / begun.elapsed().as_secs_f64().max(1e-9);
    let took = f64::from(fires) / written.max(1_000.0);
    let start = clock::calendar().as_seconds() + took * 2.0 + LEAD;
    let (rate, file) = (f64::from(flags.rate), marks.display().to_string());
    write(&first.http, 0..fires, |number| {
        due(number, start + f64::from(number) / rate, &file)
    })
    .await?;
    let Leader { pid, .. } = cluster.leader().await?;
    until(start).await;
    let (before, begun) = (family(pid)?, Instant::now());
    sleep(flags.duration).await;
    let cpu = (family(pid)?.cpu - before.cpu) / begun.elapsed().as_secs_f64() * 100.0;
    let late = until_seen(&marks, fires as usize).await;
    let children = children(flags, &first.http, cluster.folder()).await?;
    let restart = match flags.masters {
        // A single master runs in the process that would restart it.
        1 => None,
        _ => Some(restart(cluster).await?),
    };
    Ok(Found {
        unseen: fires as usize - late.len().min(fires as usize),
        late,
        cpu,
        written,
        children,
        restart,
    })
}

/// The milliseconds from the leader's restart after a SIGKILL until it has loaded the ledger.
async fn restart(cluster: &Cluster) -> Result<f64, Failure> {
    let leader = cluster.leader().await?;
    let node = cluster.nodes().iter().find(|node| node.peer == leader.peer);
    let http = &node
        .ok_or_else(|| failed("the leader is not one of the cluster's nodes"))?
        .http;
    let pid = Pid::from_raw(leader.pid).ok_or_else(|| failed("the leader's pid is invalid"))?;
    kill_process(pid, Signal::KILL).map_err(failed)?;
    let killed = Instant::now();
    let look = async || {
        let mut connection = connect(http).await?;
        let path = "/shoal/v1/jobs/parent/runs";
        ask(&mut connection, http, Method::GET, path, &json!({})).await
    };
    while let Err(why) = look().await {
        if killed.elapsed() > LAST {
            return Err(why);
        }
        sleep(Duration::from_millis(5)).await;
    }
    Ok(milliseconds(killed.elapsed().saturating_sub(DEV_RESTART)))
}

/// Waits until a wall-clock time, in seconds.
pub(super) async fn until(seconds: f64) {
    let left = seconds - clock::calendar().as_seconds();
    sleep(Duration::from_secs_f64(left.max(0.0))).await;
}

/// Creates jobs over many concurrent connections.
async fn write(
    master: &HostPort,
    numbers: std::ops::Range<u32>,
    job: impl Fn(u32) -> Value,
) -> Result<(), Failure> {
    let mut writers = JoinSet::new();
    for writer in 0..WRITERS {
        let own = numbers.clone().filter(|number| number % WRITERS == writer);
        let jobs: Vec<Value> = own.map(&job).collect();
        let master = master.clone();
        writers.spawn(async move {
            let mut connection = connect(&master).await?;
            for job in jobs {
                send(&mut connection, &master, Method::POST, "iso8601", &job).await?;
            }
            Ok::<(), Failure>(())
        });
    }
    while let Some(written) = writers.join_next().await {
        written.map_err(failed)??;
    }
    Ok(())
}

/// Sends a request to a master's Chronos API.
pub(super) async fn send(
    connection: &mut Sender,
    master: &HostPort,
    method: Method,
    path: &str,
    body: &Value,
) -> Result<(), Failure> {
    let path = format!("/v1/scheduler/{path}");
    ask(connection, master, method, &path, body).await
}

async fn ask(
    connection: &mut Sender,
    master: &HostPort,
    method: Method,
    path: &str,
    body: &Value,
) -> Result<(), Failure> {
    let request = Request::builder()
        .method(method)
        .uri(path)
        .header("Host", master.to_string())
        .header("Content-Type", "application/json")
        .body(Full::new(Bytes::from(body.to_string())));
    connection.ready().await.map_err(failed)?;
    let answer = connection
        .send_request(request.map_err(failed)?)
        .await
        .map_err(failed)?;
    let status = answer.status();
    let told = answer.into_body().collect().await.map_err(failed)?;
    match status.is_success() {
        true => Ok(()),
        false => {
            let text = String::from_utf8_lossy(&told.to_bytes()).into_owned();
            Err(failed(format!(
                "the request to {path} failed with status {status}: {text}"
            )))
        }
    }
}

/// A job that is due in a year or later.
fn idle(number: u32) -> Value {
    let at = clock::calendar().as_seconds() + 31_536_000.0 + f64::from(number);
    let at = Timestamp::from_nanos((at * 1e9) as i64);
    json!({ "name": format!("idle-{number}"), "command": "true", "schedule": format!("R/{at}/PT1H") })
}

/// A job that is due once, and records its scheduled time and its actual start.
pub(super) fn due(number: u32, at: f64, marks: &str) -> Value {
    let at = Timestamp::from_nanos((at * 1e3) as i64 * 1_000_000);
    json!({
        "name": format!("due-{number}"),
        "command": format!("echo $(date +%s%N) $CHRONOS_JOB_RUN_TIME >> '{marks}'"),
        "schedule": format!("R1/{at}/PT1H"),
        "cpus": 0.01,
        "mem": 1,
        "disk": 1,
    })
}

/// Waits until all runs have started, and returns their start delays in milliseconds.
pub(super) async fn until_seen(marks: &Path, count: usize) -> Vec<f64> {
    let end = Instant::now() + LAST;
    loop {
        let text = std::fs::read_to_string(marks).unwrap_or_default();
        let late = text.lines().filter_map(|line| {
            let (began, due) = line.split_once(' ')?;
            Some(began.parse::<f64>().ok()? / 1e6 - due.parse::<f64>().ok()?)
        });
        let late: Vec<f64> = late.collect();
        if late.len() >= count || Instant::now() > end {
            return late;
        }
        sleep(Duration::from_millis(100)).await;
    }
}

/// The milliseconds from each parent's exit to its child's start, along a chain of jobs.
async fn children(
    flags: &JobsFlags,
    master: &HostPort,
    folder: &Path,
) -> Result<Vec<f64>, Failure> {
    let mut connection = connect(master).await?;
    let marks = folder.join("children");
    let line = |who: &str| format!("echo {who} $(date +%s%N) >> '{}'", marks.display());
    let parent = json!({ "name": "parent", "command": line("p"), "schedule": "R/2099-01-01T00:00:00Z/PT1H", "cpus": 0.01, "mem": 1 });
    let child = json!({ "name": "child", "command": line("c"), "parents": ["parent"], "cpus": 0.01, "mem": 1 });
    for job in [parent, child] {
        send(&mut connection, master, Method::POST, "iso8601", &job).await?;
    }
    let mut times = Vec::new();
    for round in 1..=flags.children {
        send(
            &mut connection,
            master,
            Method::PUT,
            "job/parent",
            &json!({}),
        )
        .await?;
        let end = Instant::now() + LAST;
        loop {
            let text = std::fs::read_to_string(&marks).unwrap_or_default();
            let mut last = BTreeMap::new();
            for line in text.lines() {
                if let Some((who, at)) = line.split_once(' ') {
                    last.insert(who.to_owned(), at.parse::<f64>().unwrap_or(0.0));
                }
            }
            if text.lines().count() >= round as usize * 2 {
                times.push((last["c"] - last["p"]) / 1e6);
                break;
            }
            if Instant::now() > end {
                return Err(failed(
                    "a dependent job did not run within a minute of its parent",
                ));
            }
            sleep(Duration::from_millis(5)).await;
        }
    }
    Ok(times)
}
