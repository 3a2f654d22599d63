//! Measures one agent's throughput of tasks that exit at once, compared with plain spawn and wait.

use std::fs::File;
use std::time::{Duration, Instant};

use serde::Deserialize;
use serde_json::json;
use shoal_client::client::Client;
use shoal_host::failure::Failure;
use tokio::task::JoinSet;

use crate::cluster::{Cluster, Plan};
use crate::figure::Figure;
use crate::flags::TasksFlags;
use crate::framework::{Framework, Status, accept, offers, room_in};
use crate::guest::failed;
use crate::{Measured, floor, processes};

/// Connections that carry acknowledgements.
const CALLS: usize = 32;
/// The agent's configured memory in MB.
const MEMORY: u32 = 65_536;
/// Nodes count as idle if they use no CPU tick for this long.
const REST: Duration = Duration::from_millis(200);
/// The maximum number of such waits.
const REST_LOOKS: u32 = 15;

/// Runs the measurement.
///
/// # Errors
/// The cluster does not start, or a step of the benchmark fails.
pub(super) async fn run(flags: &TasksFlags) -> Result<Measured, Failure> {
    let plan = Plan {
        masters: flags.masters,
        agents: 1,
        resources: Some("cpus:64;mem:65536"),
    };
    let measure = async |cluster: &Cluster| rounds(flags, cluster).await;
    let (offered, arrays) = plan.run(&flags.cluster, measure).await?;
    let held = match flags.cluster.isolation.join(",") {
        told if told.is_empty() => "the default isolators".to_owned(),
        told => told,
    };
    Ok(Measured {
        figures: vec![
            middle("tasks.rate", &offered),
            middle("tasks.array", &arrays),
        ],
        setup: vec![
            format!(
                "{} masters and 1 agent on loopback, fsync on; {} /bin/true tasks, at most {} at a time, confined \
                 by {held}; each is launched, finished, persisted and acknowledged; first as one `shoal run` array, \
                 then through a framework with JSON over HTTP",
                flags.masters, flags.tasks, flags.at_once
            ),
            format!(
                "the round with the median ratio out of {}; ratios of tasks.rate: {}; of tasks.array: {}",
                flags.rounds,
                ratios(&offered),
                ratios(&arrays)
            ),
        ],
    })
}

/// One run of all tasks. Both rates are per second.
#[derive(Clone, Copy, Debug)]
struct Turn {
    rate: f64,
    /// The mean of the bare rates just before and just after it.
    bare: f64,
}

impl Turn {
    fn ratio(self) -> f64 {
        self.rate / self.bare
    }
}

/// The turns of a framework, and those of an array. The speed of a shared machine changes within
/// seconds, so each turn runs between two measurements of the bare rate.
async fn rounds(flags: &TasksFlags, cluster: &Cluster) -> Result<(Vec<Turn>, Vec<Turn>), Failure> {
    let mut last = bare(flags, cluster).await?;
    let mut beside_bare = async |rate| {
        let after = bare(flags, cluster).await?;
        let bare = f64::midpoint(std::mem::replace(&mut last, after), after);
        Ok::<_, Failure>(Turn { rate, bare })
    };
    let (mut offered, mut arrays) = (Vec::new(), Vec::new());
    for round in 0..flags.rounds {
        arrays.push(beside_bare(array((flags.tasks, flags.at_once), cluster, round)?).await?);
        offered.push(beside_bare(by_offers(flags, cluster).await?).await?);
    }
    Ok((offered, arrays))
}

/// Waits until the nodes are idle.
async fn rest(cluster: &Cluster) -> Result<(), Failure> {
    let used = || {
        let nodes = cluster.nodes().iter();
        let each = nodes.map(|node| Ok(processes::family(cluster.pid(node))?.cpu));
        each.sum::<Result<f64, Failure>>()
    };
    for _ in 0..REST_LOOKS {
        let before = used()?;
        tokio::time::sleep(REST).await;
        if used()? <= before {
            break;
        }
    }
    Ok(())
}

/// Measures the bare spawn rate. Pending work and writes of earlier tasks would lower it and
/// inflate the ratio, so they finish first.
async fn bare(flags: &TasksFlags, cluster: &Cluster) -> Result<f64, Failure> {
    rest(cluster).await?;
    let (folder, during) = (File::open(cluster.folder()).map_err(failed)?, flags.floor);
    let rate = tokio::task::spawn_blocking(move || {
        rustix::fs::syncfs(folder).map_err(failed)?;
        floor::spawn_and_wait_rate(during)
    });
    rate.await.map_err(failed)?
}

/// The turn with the median ratio, the lower one of two.
fn middle(name: &'static str, turns: &[Turn]) -> Figure {
    let mut sorted = turns.to_vec();
    sorted.sort_by(|one, other| one.ratio().total_cmp(&other.ratio()));
    let turn = sorted[(sorted.len() - 1) / 2];
    let bare = "spawn and wait of /bin/true by two threads, mean of before and after";
    Figure::new(name, turn.rate, "tasks/s").beside(bare, turn.bare)
}

fn ratios(turns: &[Turn]) -> String {
    let ratios = turns.iter().map(|turn| format!("{:.2}", turn.ratio()));
    ratios.collect::<Vec<_>>().join(" ")
}

/// From the request for all tasks until the end of the last one is committed.
pub(super) fn array(
    (tasks, at_once): (u32, u32),
    cluster: &Cluster,
    round: u32,
) -> Result<f64, Failure> {
    let first = cluster.nodes().first().expect("a cluster has a node");
    let client = Client::new(&first.http.to_string())?;
    let mut events = client.follow("/shoal/v1/events?type=task_status", None)?;
    let run = json!({
        "name": format!("array{round}"),
        "command": ["/bin/true"],
        "resources": format!("cpus:0.01;mem:{}", MEMORY.div_ceil(at_once)),
        "count": tasks,
    });
    let started = Instant::now();
    client.send("POST", "/shoal/v1/runs", Some(&run))?;
    let mut ended = 0;
    while ended < tasks {
        let event = events.next_event().map_err(failed)?;
        let event = event.ok_or_else(|| failed("the event stream closed"))?;
        let told: Told<'_> = serde_json::from_str(&event.data).map_err(failed)?;
        ended += u32::from(is_end(told.state, event.data.as_bytes())?);
    }
    Ok(f64::from(ended) / started.elapsed().as_secs_f64())
}

/// The fields that are parsed from an event.
#[derive(Deserialize)]
struct Told<'a> {
    state: &'a str,
}

/// From the first accept of a new framework until its last acknowledgement is answered.
async fn by_offers(flags: &TasksFlags, cluster: &Cluster) -> Result<f64, Failure> {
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
        // Batch the accepts: wait until an eighth of the concurrent tasks can be launched.
        if count > 0 && (room == left || room >= flags.at_once / 8) {
            started.get_or_insert_with(Instant::now);
            let call = accept(&held, launched..launched + count);
            (held, fitting) = (Vec::new(), 0);
            launched += count;
            let caller = caller.clone();
            calls.spawn(async move { caller.call(0, call).await });
        }
    }
    let started = started.ok_or_else(|| failed("the framework received no offer"))?;
    Ok(f64::from(ended) / started.elapsed().as_secs_f64())
}

fn is_end(state: &str, event: &[u8]) -> Result<bool, Failure> {
    match state {
        "TASK_STARTING" | "TASK_RUNNING" => Ok(false),
        "TASK_FINISHED" => Ok(true),
        other => {
            let event = String::from_utf8_lossy(event);
            Err(failed(format!(
                "a task reached the unexpected state {other}: {event}"
            )))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_turn_that_is_shown_is_chosen_by_its_ratio_not_by_its_rate() {
        let turns = [
            (900.0, 1000.0),
            (1200.0, 3000.0),
            (500.0, 1000.0),
            (700.0, 1000.0),
        ];
        let turns = turns.map(|(rate, bare)| Turn { rate, bare });
        let shown = middle("tasks.array", &turns);
        assert_eq!(
            (shown.value, shown.reference.unwrap().value),
            (500.0, 1000.0)
        );
        assert_eq!(ratios(&turns), "0.90 0.40 0.50 0.70");
    }
}
