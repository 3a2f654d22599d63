//! Measures the minimum number of available instances during a rolling restart with leader
//! failures.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use shoal_api::InstanceId;
use shoal_client::client::Client;
use shoal_host::failure::Failure;
use shoal_v1::events::{EventDetails, LedgerEvent};
use tokio::time::sleep;

use crate::Measured;
use crate::cluster::{Cluster, Node, Plan};
use crate::figure::Figure;
use crate::flags::RestartsFlags;
use crate::guest::failed;

/// The service.
const SERVICE: &str = "/v2/apps/bench/many";
/// How often the progress of the restart is polled.
const LOOK: Duration = Duration::from_millis(10);
/// How long each part may take.
const PATIENCE: Duration = Duration::from_secs(180);
/// The events from which the available instances are counted.
const EVENTS: &str =
    "/shoal/v1/events?from=oldest&follow=false&type=instance,task_kill_ordered,deployment";

/// Runs the measurement.
///
/// # Errors
/// The benchmark cannot be set up, or one of its steps fails.
pub(super) async fn run(flags: &RestartsFlags) -> Result<Measured, Failure> {
    let plan = Plan {
        masters: flags.masters,
        agents: flags.agents,
        resources: Some("cpus:100;mem:100000;disk:100000;ports:[20000-22000]"),
    };
    let measure = async |cluster: &Cluster| measure(flags, cluster).await;
    let found = plan.run(&flags.cluster, measure).await?;
    let least = (flags.instances * flags.minimum).div_ceil(100);
    Ok(Measured {
        figures: vec![
            Figure::new("restarts.least", found.least as f64, "instances")
                .beside("the service's minimum health", f64::from(least)),
            Figure::new("restarts.took", found.took, "s"),
        ],
        setup: vec![format!(
            "{} masters and {} agents on loopback, fsync on; rolling restart of {} instances of `sleep`, with {} % \
             minimum health and 10 % surge; the leader is killed {} times during it; least is the lowest number of \
             instances that were running and not being stopped, after any ledger entry",
            flags.masters, flags.agents, flags.instances, flags.minimum, flags.kills
        )],
    })
}

struct Found {
    least: usize,
    took: f64,
}

async fn measure(flags: &RestartsFlags, cluster: &Cluster) -> Result<Found, Failure> {
    let mut alive: Vec<&Node> = cluster.nodes().iter().filter(|node| node.master).collect();
    let addresses: Vec<String> = alive.iter().map(|node| node.http.to_string()).collect();
    let client = Client::new(&addresses.join(","))?;
    let app = json!({
        "cmd": "exec sleep 10000", "instances": flags.instances, "cpus": 0.01, "mem": 1,
        "upgradeStrategy": {
            "minimumHealthCapacity": f64::from(flags.minimum) / 100.0, "maximumOverCapacity": 0.1,
        },
    });
    let made = client.deploy("PUT", SERVICE, Some(&app))?;
    until_done(&client, &made).await?;
    let begun = Instant::now();
    let made = client.deploy("POST", &format!("{SERVICE}/restart"), None)?;
    for kill in 1..=u32::from(flags.kills) {
        let part = flags.instances * kill / (u32::from(flags.kills) + 1);
        if until_new(&client, &made, part).await? == Way::Done {
            return Err(failed(
                "the deployment finished before the last leader kill; lower --kills or raise --instances",
            ));
        }
        let leader = cluster.leader().await?;
        let pid = Pid::from_raw(leader.pid).ok_or_else(|| failed("the leader's pid is invalid"))?;
        kill_process(pid, Signal::KILL).map_err(failed)?;
        alive.retain(|node| node.peer != leader.peer);
    }
    until_done(&client, &made).await?;
    let took = begun.elapsed().as_secs_f64();
    // A restarted master does not have all events.
    let witness = alive
        .first()
        .ok_or_else(|| failed("every master was killed, so none has all events; lower --kills"))?;
    let witness = Client::new(&witness.http.to_string())?;
    let least = least(&witness, &made, flags.instances as usize)?;
    Ok(Found { least, took })
}

/// The progress of a deployment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Way {
    Going,
    Done,
}

/// Waits until `count` instances are new, or the deployment is complete.
async fn until_new(client: &Client, made: &Value, count: u32) -> Result<Way, Failure> {
    let path = path_of(made)?;
    let end = Instant::now() + PATIENCE;
    while Instant::now() < end {
        // There may be no leader for a moment.
        let row = client.get(&path).unwrap_or_default();
        match row["state"].as_str() {
            Some("succeeded") => return Ok(Way::Done),
            Some("failed" | "paused") => {
                return Err(failed(format!("the deployment failed or is paused: {row}")));
            }
            Some(_) | None => {}
        }
        let serving = row.pointer("/under_way/0/serving").and_then(Value::as_u64);
        if serving.is_some_and(|serving| serving >= u64::from(count)) {
            return Ok(Way::Going);
        }
        sleep(LOOK).await;
    }
    Err(failed("the deployment took more than three minutes"))
}

async fn until_done(client: &Client, made: &Value) -> Result<(), Failure> {
    while until_new(client, made, u32::MAX).await? != Way::Done {}
    Ok(())
}

fn path_of(made: &Value) -> Result<String, Failure> {
    let id = made["deploymentId"].as_str();
    let id = id.ok_or_else(|| failed(format!("the response has no deployment id: {made}")))?;
    Ok(format!("/shoal/v1/deployments/{id}"))
}

/// The minimum number of available instances during a deployment, computed from the ledger's
/// events.
fn least(client: &Client, made: &Value, instances: usize) -> Result<usize, Failure> {
    let mut events = client.follow(EVENTS, None)?;
    let mut count = Count::default();
    while let Some(event) = events.next_event().map_err(failed)? {
        let event = serde_json::from_str(&event.data).map_err(failed)?;
        let counted = count.counts;
        let way = count.take(&event, made["deploymentId"].as_str().unwrap_or_default());
        if count.counts && !counted && count.serving.len() < instances {
            return Err(failed(
                "the master's event history is too short; lower --instances",
            ));
        }
        if way == Way::Done {
            return count
                .least
                .ok_or_else(|| failed("the deployment changed nothing"));
        }
    }
    Err(failed(
        "the event stream closed before the deployment finished",
    ))
}

/// Tracks the available instances through a sequence of events.
#[derive(Debug, Default)]
struct Count {
    serving: BTreeSet<InstanceId>,
    /// The entry whose events are being processed. All its events take effect together.
    entry: Option<u64>,
    /// Whether the deployment has begun.
    counts: bool,
    least: Option<usize>,
}

impl Count {
    fn take(&mut self, event: &LedgerEvent, measured: &str) -> Way {
        let entry = Some(event.index);
        if self.counts && entry != self.entry {
            let now = self.serving.len();
            self.least = Some(self.least.map_or(now, |least| least.min(now)));
        }
        self.entry = entry;
        if let EventDetails::Instance { change } = &event.details
            && let (Some(id), Some(state)) = (InstanceId::parse(&change.instance), &change.state)
        {
            match state.as_str() {
                "TASK_RUNNING" => self.serving.insert(id),
                _ => self.serving.remove(&id),
            };
        } else if let EventDetails::TaskKillOrdered { .. } = event.details
            && let Some(id) = event.task.as_deref().and_then(InstanceId::parse)
        {
            self.serving.remove(&id);
        } else if let EventDetails::Deployment {
            deployment, turn, ..
        } = &event.details
            && deployment == measured
        {
            match turn.as_str() {
                "began" => self.counts = true,
                "succeeded" | "failed" => return Way::Done,
                _ => {}
            }
        }
        Way::Going
    }
}

#[cfg(test)]
mod tests {
    use shoal_api::ServiceId;

    use super::*;

    #[test]
    fn the_worst_moment_is_between_entries() {
        let service = ServiceId::new("/a").unwrap();
        let name = |number| InstanceId { service: 1, number }.name(&service);
        let mut count = Count::default();
        let mut take = |index: u64, mut event: Value| {
            (event["id"], event["index"]) = (json!(""), json!(index));
            count.take(&serde_json::from_value(event).unwrap(), "d");
            (count.serving.len(), count.least)
        };
        let running = |number| {
            json!({ "type": "instance", "instance": name(number), "state": "TASK_RUNNING",
                "service": "/a", "version": "", "host": "", "ports": [], "message": "" })
        };
        let ends = |number| {
            let task = format!("{}._app.1", name(number));
            json!({ "type": "task_kill_ordered", "task": task, "launch": "1", "by": "service" })
        };
        let began = json!({ "type": "deployment", "deployment": "d", "turn": "began",
            "step": 1, "steps": 1, "services": ["/a"] });
        take(1, running(1));
        take(2, running(2));
        take(3, began);
        // One entry stops both instances and starts another.
        take(4, ends(1));
        assert_eq!(take(4, ends(2)), (0, Some(2)));
        take(4, running(3));
        assert_eq!(take(5, running(4)), (2, Some(1)));
    }
}
