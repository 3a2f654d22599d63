//! Measures what happens to instances when agents disconnect briefly, and when machines are lost.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use shoal_client::client::Client;
use shoal_host::failure::Failure;
use tokio::time::sleep;

use crate::Measured;
use crate::cluster::{Cluster, Node, Plan};
use crate::conditions::milliseconds;
use crate::figure::{Figure, median, part};
use crate::flags::LossesFlags;
use crate::guest::failed;
use crate::limits::DEV_RESTART;
use crate::processes::on_machine;

/// The service that is watched.
const SERVICE: &str = "/v2/apps/bench/watched";
/// How often it is polled.
const LOOK: Duration = Duration::from_millis(20);
/// How long a reconnected agent is watched for instances that are replaced anyway.
const AFTER: Duration = Duration::from_secs(3);
/// How long a round may take.
const PATIENCE: Duration = Duration::from_secs(120);

/// Runs the measurement.
///
/// # Errors
/// The cluster does not start, or a step of the benchmark fails.
pub(super) async fn run(flags: &LossesFlags) -> Result<Measured, Failure> {
    let plan = Plan {
        masters: flags.masters,
        agents: flags.agents,
        resources: Some("cpus:100;mem:100000;disk:100000;ports:[20000-22000]"),
    };
    let measure = async |cluster: &Cluster| measure(flags, cluster).await;
    let found = plan.run(&flags.cluster, measure).await?;
    Ok(Measured {
        figures: vec![
            Figure::new("losses.elsewhere_median", median(&found.elsewhere), "ms"),
            Figure::new("losses.elsewhere_worst", part(&found.elsewhere, 100), "ms"),
            Figure::new("losses.replaced", found.replaced as f64, "instances"),
            Figure::new("losses.back_worst", part(&found.back, 100), "ms"),
        ],
        setup: vec![
            format!(
                "{} masters and {} agents on loopback; a service with default settings and {} instances of `sleep`",
                flags.masters, flags.agents, flags.instances
            ),
            format!(
                "{} rounds kill an agent with its keeper and tasks, without a restart; timed until the full \
                 instance count runs on the other agents",
                flags.rounds
            ),
            format!(
                "{} rounds kill only the agent and restart it after {} s; timed until it reconnects, and replaced \
                 instances are counted",
                flags.rounds,
                flags.away.as_secs_f64()
            ),
        ],
    })
}

#[derive(Debug, Default)]
struct Found {
    /// Milliseconds from a machine's loss until all instances run elsewhere.
    elsewhere: Vec<f64>,
    /// Instances that were replaced though their agent came back.
    replaced: usize,
    /// Milliseconds from an agent's death until it was connected again.
    back: Vec<f64>,
}

async fn measure(flags: &LossesFlags, cluster: &Cluster) -> Result<Found, Failure> {
    let masters = cluster.nodes().iter().filter(|node| node.master);
    let masters: Vec<String> = masters.map(|node| node.http.to_string()).collect();
    let client = Client::new(&masters.join(","))?;
    let app =
        json!({ "cmd": "exec sleep 10000", "instances": flags.instances, "cpus": 0.01, "mem": 1 });
    client.send("PUT", SERVICE, Some(&app))?;
    let count = flags.instances as usize;
    let agents: Vec<&Node> = cluster.nodes().iter().filter(|node| node.agent).collect();
    let mut found = Found::default();
    for round in 0..flags.rounds {
        let agent = agents[usize::from(round) % agents.len()];
        let before = until_whole(&client, count, None).await?;
        let struck = Instant::now();
        cluster.hold()?;
        kill([cluster.pid(agent)]);
        until_connected(&client, agents.len() - 1).await?;
        sleep(flags.away.saturating_sub(struck.elapsed() + DEV_RESTART)).await;
        cluster.revive()?;
        until_connected(&client, agents.len()).await?;
        found.back.push(milliseconds(struck.elapsed()));
        sleep(AFTER).await;
        let after = until_whole(&client, count, None).await?;
        found.replaced += after.difference(&before).count();
    }
    for round in 0..flags.rounds {
        let agent = agents[usize::from(round) % agents.len()];
        until_whole(&client, count, None).await?;
        cluster.hold()?;
        let struck = Instant::now();
        kill(on_machine(&agent.data));
        until_whole(&client, count, Some(agent)).await?;
        found.elsewhere.push(milliseconds(struck.elapsed()));
        cluster.revive()?;
        until_connected(&client, agents.len()).await?;
    }
    Ok(found)
}

/// Kills processes. Any that has already exited is ignored.
fn kill(processes: impl IntoIterator<Item = i32>) {
    for pid in processes.into_iter().filter_map(Pid::from_raw) {
        let _gone = kill_process(pid, Signal::KILL);
    }
}

/// Waits until exactly the wanted number of instances exist and run, and returns them. Those on
/// `lost` do not count.
async fn until_whole(
    client: &Client,
    count: usize,
    lost: Option<&Node>,
) -> Result<BTreeSet<String>, Failure> {
    until("the service did not reach its instance count", || {
        let document = client.get(&format!("{SERVICE}/tasks")).ok()?;
        let tasks = document["tasks"].as_array()?.iter();
        let here = tasks.filter(|task| lost.is_none_or(|node| task["host"] != *node.http.host));
        let here: Vec<&Value> = here.collect();
        let all_run = here.iter().all(|task| task["state"] == "TASK_RUNNING");
        let ids = here.iter().filter_map(|task| task["id"].as_str());
        (all_run && here.len() == count).then(|| ids.map(str::to_owned).collect())
    })
    .await
}

/// Waits until exactly `count` agents have a session.
async fn until_connected(client: &Client, count: usize) -> Result<(), Failure> {
    until("an agent did not connect or disconnect", || {
        let document = client.get("/shoal/v1/agents").ok()?;
        let agents = document["agents"].as_array()?.iter();
        let connected = agents.filter(|agent| agent["status"] == "connected");
        (connected.count() == count).then_some(())
    })
    .await
}

async fn until<T>(why: &str, look: impl Fn() -> Option<T>) -> Result<T, Failure> {
    let end = Instant::now() + PATIENCE;
    while Instant::now() < end {
        if let Some(found) = look() {
            return Ok(found);
        }
        sleep(LOOK).await;
    }
    Err(failed(format!("{why} within two minutes")))
}
