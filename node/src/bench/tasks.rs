//! Tasks that end at once, as many as one agent takes, beside what the kernel alone can spawn.

use std::time::Instant;

use serde::Deserialize;
use serde_json::json;
use tokio::task::JoinSet;

use super::cluster::{Cluster, Plan};
use super::figure::Figure;
use super::flags::TasksFlags;
use super::framework::{Framework, Status, accept, offers, room_in};
use super::guest::failed;
use super::{Measured, floor};
use crate::cli::{Client, Failure};

/// Connections that carry acknowledgements.
const CALLS: usize = 32;
/// The agent's memory in MB, as it is told.
const MEMORY: u32 = 65_536;

/// Runs the measurement.
///
/// # Errors
/// What kept it from being made.
pub(super) async fn run(flags: &TasksFlags) -> Result<Measured, Failure> {
    let bare = |duration| {
        let rate = tokio::task::spawn_blocking(move || floor::spawn_and_wait_rate(duration));
        async { rate.await.map_err(failed)? }
    };
    let before = bare(flags.floor).await?;
    let plan = Plan {
        masters: flags.masters,
        agents: 1,
        resources: Some("cpus:64;mem:65536"),
    };
    let measure = async |cluster: &Cluster| {
        let array = array(flags, cluster)?;
        Ok::<_, Failure>((array, measure(flags, cluster).await?))
    };
    let (array, rate) = plan.run(&flags.cluster, measure).await?;
    let floor = f64::midpoint(before, bare(flags.floor).await?);
    let figure = |name, rate| {
        let bare = "spawn and wait of /bin/true by two threads, mean of before and after";
        Figure::new(name, rate, "tasks/s").beside(bare, floor)
    };
    let held = match flags.cluster.isolation.join(",") {
        told if told.is_empty() => "what the machine allows".to_owned(),
        told => told,
    };
    Ok(Measured {
        figures: vec![figure("tasks.rate", rate), figure("tasks.array", array)],
        setup: vec![format!(
            "{} masters and 1 agent on loopback, fsync on; {} tasks of /bin/true, at most {} at \
             once, held by {held}, each launched, ended, durable and acknowledged; as one array of \
             `shoal run`, then by a framework with JSON over HTTP",
            flags.masters, flags.tasks, flags.at_once
        )],
    })
}

/// From the request for all tasks until the end of the last one is committed.
fn array(flags: &TasksFlags, cluster: &Cluster) -> Result<f64, Failure> {
    let first = cluster.nodes().first().expect("a cluster has a node");
    let client = Client::new(&first.http.to_string())?;
    let mut events = client.follow("/shoal/v1/events?type=task_status", None)?;
    let run = json!({
        "name": "array",
        "command": ["/bin/true"],
        "resources": format!("cpus:0.01;mem:{}", MEMORY.div_ceil(flags.at_once)),
        "count": flags.tasks,
    });
    let started = Instant::now();
    client.send("POST", "/shoal/v1/runs", Some(&run))?;
    let mut ended = 0;
    while ended < flags.tasks {
        let event = events.next_event().map_err(failed)?;
        let event = event.ok_or_else(|| failed("the stream of events ended"))?;
        let told: Told<'_> = serde_json::from_str(&event.data).map_err(failed)?;
        ended += u32::from(is_end(told.state, event.data.as_bytes())?);
    }
    Ok(f64::from(ended) / started.elapsed().as_secs_f64())
}

/// What is read of an event.
#[derive(Deserialize)]
struct Told<'a> {
    state: &'a str,
}

async fn measure(flags: &TasksFlags, cluster: &Cluster) -> Result<f64, Failure> {
    let first = cluster.nodes().first().expect("a cluster has a node");
    let mut framework = Framework::subscribe(&first.http, CALLS).await?;
    let caller = framework.caller();
    let (mut launched, mut ended) = (0, 0);
    let mut started = None;
    let mut calls: JoinSet<Result<(), Failure>> = JoinSet::new();
    let (mut turn, mut held, mut fitting) = (0, Vec::new(), 0);
    while ended < flags.tasks || !calls.is_empty() {
        let event = tokio::select! {
            event = framework.record(), if ended < flags.tasks => event?,
            Some(done) = calls.join_next() => {
                done.map_err(failed)??;
                continue;
            }
        };
        turn += 1;
        if let Some(status) = Status::of(&event)? {
            ended += u32::from(is_end(status.state, &event)?);
            if let Some(call) = caller.acknowledgement(&status) {
                let caller = caller.clone();
                calls.spawn(async move { caller.send(turn, call).await });
            }
        } else {
            held.extend(offers(&serde_json::from_slice(&event).map_err(failed)?));
            fitting = room_in(&held);
        }
        let left = flags.tasks - launched;
        let room = flags.at_once.saturating_sub(launched - ended).min(left);
        let count = room.min(fitting);
        // Not one accept for each task that ends, but for an eighth of those that may run.
        if count > 0 && (room == left || room >= flags.at_once / 8) {
            started.get_or_insert_with(Instant::now);
            let call = accept(&held, launched..launched + count);
            (held, fitting) = (Vec::new(), 0);
            launched += count;
            let caller = caller.clone();
            calls.spawn(async move { caller.call(0, call).await });
        }
    }
    let started = started.ok_or_else(|| failed("there was no offer"))?;
    Ok(f64::from(ended) / started.elapsed().as_secs_f64())
}

fn is_end(state: &str, event: &[u8]) -> Result<bool, Failure> {
    match state {
        "TASK_STARTING" | "TASK_RUNNING" => Ok(false),
        "TASK_FINISHED" => Ok(true),
        other => {
            let event = String::from_utf8_lossy(event);
            Err(failed(format!("a task is {other}: {event}")))
        }
    }
}
