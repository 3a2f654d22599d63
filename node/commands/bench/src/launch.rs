//! Measures the time from a framework's ACCEPT to its TASK_RUNNING, for one task at a time.

use std::collections::VecDeque;
use std::time::Instant;

use serde_json::Value;
use shoal_host::failure::Failure;

use crate::cluster::{Cluster, Plan, Security};
use crate::conditions::milliseconds;
use crate::figure::{Figure, median, part};
use crate::flags::LaunchFlags;
use crate::framework::{Framework, accept, offers};
use crate::guest::failed;
use crate::{Measured, floor, tls};

/// The number of warm-up tasks.
const WARM_UP: u32 = 5;

/// Runs the measurement.
///
/// # Errors
/// The cluster does not start, or a step of the benchmark fails.
pub(super) async fn run(flags: &LaunchFlags) -> Result<Measured, Failure> {
    let plan = Plan {
        masters: flags.masters,
        agents: 1,
        resources: None,
    };
    let plain = async |cluster: &Cluster| {
        let spawn = floor::spawn()?;
        Ok::<_, Failure>((measure(flags, cluster).await?, spawn))
    };
    let (times, spawn) = plan.run(&flags.cluster, plain).await?;
    let mut measured = Measured {
        figures: vec![
            Figure::new("launch.median", median(&times), "ms").beside("spawning /bin/true", spawn),
            Figure::new("launch.p99", part(&times, 99), "ms"),
        ],
        setup: vec![format!(
            "{} masters and 1 agent on loopback, fsync on; {} /bin/true tasks in sequence, timed from the first \
             byte of ACCEPT to TASK_RUNNING; JSON over HTTP",
            flags.masters, flags.tasks
        )],
    };
    if flags.tls {
        let secured = async |cluster: &Cluster| measure(flags, cluster).await;
        let secured = plan
            .run_with(Security::Tls, &flags.cluster, secured)
            .await?;
        measured.figures.extend([
            Figure::new("launch.tls_median", median(&secured), "ms")
                .beside("without TLS", median(&times)),
            Figure::new("launch.tls_p99", part(&secured, 99), "ms")
                .beside("without TLS", part(&times, 99)),
        ]);
        measured.setup.push(tls::SETUP.to_owned());
    }
    Ok(measured)
}

async fn measure(flags: &LaunchFlags, cluster: &Cluster) -> Result<Vec<f64>, Failure> {
    let first = cluster.nodes().first().expect("a cluster has a node");
    let mut framework = Framework::subscribe_with(cluster.tls(), &first.http, 1).await?;
    let caller = framework.caller();
    let (mut times, mut held) = (Vec::new(), VecDeque::new());
    for number in 0..flags.tasks + WARM_UP {
        while held.is_empty() {
            hold(&mut held, &framework.next().await?);
        }
        let offer = held.pop_front().expect("one is held");
        let call = accept(&[offer], std::iter::once(number));
        let started = Instant::now();
        caller.call(0, call).await?;
        let mut running = None;
        loop {
            let event = framework.next().await?;
            hold(&mut held, &event);
            if event["type"] != "UPDATE" {
                continue;
            }
            let state = event["update"]["status"]["state"].as_str().unwrap_or("");
            if state == "TASK_RUNNING" {
                running.get_or_insert_with(|| started.elapsed());
            }
            caller.acknowledge(0, &event).await?;
            match state {
                "TASK_FINISHED" => break,
                "TASK_STARTING" | "TASK_RUNNING" => {}
                // Its offer was rescinded at that moment, for example because the agent moved to
                // its home master.
                "TASK_DROPPED" => break,
                other => {
                    return Err(failed(format!(
                        "a task reached the unexpected state {other}: {event}"
                    )));
                }
            }
        }
        if let Some(running) = running.filter(|_| number >= WARM_UP) {
            times.push(milliseconds(running));
        }
    }
    match times.len() * 2 > flags.tasks as usize {
        true => Ok(times),
        false => Err(failed(
            "most tasks were dropped or finished without reporting TASK_RUNNING",
        )),
    }
}

/// Stores the offers of an event, and drops the rescinded ones.
fn hold(held: &mut VecDeque<Value>, event: &Value) {
    held.extend(offers(event));
    let rescinded = &event["rescind"]["offer_id"];
    held.retain(|offer| offer["id"] != *rescinded);
}
