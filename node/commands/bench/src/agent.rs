//! Measures an agent's memory with many tasks, and how soon it recovers them after a SIGKILL.

use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use shoal_client::client::Client;
use shoal_host::failure::Failure;

use crate::Measured;
use crate::cluster::{Cluster, Node, Plan};
use crate::conditions::milliseconds;
use crate::figure::Figure;
use crate::flags::AgentFlags;
use crate::framework::{Framework, accept_for, offers, room_in};
use crate::guest::failed;
use crate::processes::{age, children, with_keeper};

/// The maximum number of tasks in one launch call.
const AT_ONCE: u32 = 100;
/// How long the agent gets to settle.
const REST: Duration = Duration::from_secs(10);
/// The polling interval while the agent restarts.
const LOOK: Duration = Duration::from_millis(10);
/// The timeout for the restart.
const PATIENCE: Duration = Duration::from_secs(60);
const MIB: f64 = 1_048_576.0;

struct Found {
    idle: f64,
    busy: f64,
    restart: f64,
    disturbed: usize,
}

/// Runs the measurement.
///
/// # Errors
/// The cluster does not start, or a step of the benchmark fails.
pub(super) async fn run(flags: &AgentFlags) -> Result<Measured, Failure> {
    let plan = Plan {
        masters: 1,
        // One agent runs tasks, and the other stays empty for comparison.
        agents: 2,
        resources: Some("cpus:100;mem:100000"),
    };
    let measure = async |cluster: &Cluster| measure(flags, cluster).await;
    let found = plan.run(&flags.cluster, measure).await?;
    Ok(Measured {
        figures: vec![
            Figure::new("agent.memory", found.busy, "MiB").beside("without tasks", found.idle),
            Figure::new("agent.restart", found.restart, "ms"),
            Figure::new("agent.disturbed", found.disturbed as f64, "tasks"),
        ],
        setup: vec![format!(
            "1 master and 2 agents on loopback, fsync on; {} `sleep` tasks on one agent; memory is the PSS of the \
             agent and its keeper, excluding tasks; restart is the time from the new process's start after a \
             SIGKILL until the agent has recovered its tasks and has a session; disturbed counts tasks that were \
             lost or changed",
            flags.tasks
        )],
    })
}

async fn measure(flags: &AgentFlags, cluster: &Cluster) -> Result<Found, Failure> {
    let master = cluster.nodes().iter().find(|node| node.master);
    let master = master.ok_or_else(|| failed("the cluster has no master"))?;
    let mut framework = Framework::subscribe(&master.http, 1).await?;
    let busy = launch(flags, cluster, &mut framework).await?;
    let mut agents = cluster.nodes().iter().filter(|node| node.agent);
    let idle = agents.find(|node| node.name != busy.name);
    let idle = idle.ok_or_else(|| failed("the cluster has only one agent"))?;
    tokio::time::sleep(REST).await;
    let (usage, keeper) = with_keeper(busy.pid)?;
    let (idle, _) = with_keeper(idle.pid)?;
    let tasks = children(keeper);
    let pid = Pid::from_raw(busy.pid).ok_or_else(|| failed("the agent's pid is invalid"))?;
    kill_process(pid, Signal::KILL).map_err(failed)?;
    let restart = back(cluster, busy, &master.http.to_string()).await?;
    let now = children(keeper);
    Ok(Found {
        idle: idle.pss as f64 / MIB,
        busy: usage.pss as f64 / MIB,
        restart: milliseconds(restart),
        disturbed: (flags.tasks as usize).saturating_sub(tasks.intersection(&now).count()),
    })
}

/// Starts idle tasks on one agent, and returns that agent.
async fn launch<'a>(
    flags: &AgentFlags,
    cluster: &'a Cluster,
    framework: &mut Framework,
) -> Result<&'a Node, Failure> {
    let caller = framework.caller();
    let sleep = json!({"shell": false, "value": "/bin/sleep", "arguments": ["sleep", "100000"]});
    let (mut launched, mut running) = (0, 0);
    let mut place: Option<Value> = None;
    while running < flags.tasks {
        let event = framework.next().await?;
        let mut held = offers(&event);
        held.retain(|offer| {
            let address = &offer["url"]["address"]["ip"];
            place.get_or_insert_with(|| address.clone()) == address
        });
        let count = (flags.tasks - launched).min(room_in(&held)).min(AT_ONCE);
        if count > 0 {
            let call = accept_for(&held, launched..launched + count, &sleep);
            launched += count;
            caller.call(0, call).await?;
        }
        if event["type"] != "UPDATE" {
            continue;
        }
        caller.acknowledge(0, &event).await?;
        match event["update"]["status"]["state"].as_str().unwrap_or("") {
            "TASK_STARTING" => {}
            "TASK_RUNNING" => running += 1,
            other => {
                return Err(failed(format!(
                    "a task reached the unexpected state {other}: {event}"
                )));
            }
        }
    }
    let place = place.unwrap_or_default();
    let mut nodes = cluster.nodes().iter();
    let node = nodes.find(|node| Some(&*node.http.host) == place.as_str());
    node.ok_or_else(|| failed(format!("no node has the address {place}")))
}

/// Waits until a killed agent has a session again. Returns the time since its new process started.
async fn back(cluster: &Cluster, agent: &Node, master: &str) -> Result<Duration, Failure> {
    let client = Client::new(master)?;
    let killed = Instant::now();
    while killed.elapsed() < PATIENCE {
        tokio::time::sleep(LOOK).await;
        let pid = cluster.pid(agent);
        if pid == agent.pid {
            continue;
        }
        let (ask, name) = (client.clone(), agent.name.clone());
        let look = tokio::task::spawn_blocking(move || is_connected(&ask, &name));
        if look.await.map_err(failed)?? {
            return age(pid);
        }
    }
    Err(failed("the agent did not reconnect after its restart"))
}

fn is_connected(master: &Client, name: &str) -> Result<bool, Failure> {
    let document = master.get("/shoal/v1/agents")?;
    let mut agents = document["agents"].as_array().into_iter().flatten();
    Ok(agents.any(|agent| agent["name"] == name && agent["status"] == "connected"))
}
