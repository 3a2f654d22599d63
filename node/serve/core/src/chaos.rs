//! Carries out a master's order for a fault on this node.

use std::path::PathBuf;

use http::{Request, StatusCode};
use hyper::body::Incoming;
use serde::{Deserialize, Serialize};
use shoal_agent_shell::runtime::AgentHandle;
use shoal_auth::audit::{Event, Outcome};
use shoal_chaos::{Effect, Key, Order, Task, Trust};
use shoal_host::cgroups;
use shoal_http::body;
use shoal_http::reply::{self, Reply};
use shoal_pki::certificate::master_name;

use crate::state::Api;

/// The path of a [`NodeCall`] in an agent's tunnel.
pub const TUNNEL_PATH: &str = "/chaos";

/// What a master asks of a node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum NodeCall {
    /// Whether it can carry out this order.
    Check(Order),
    /// To carry it out.
    Start(Order),
    /// To end a fault.
    Halt(Key),
}

/// Answers a call in an agent's tunnel.
pub async fn serve_tunnel(api: &Api, request: Request<Incoming>) -> Reply {
    let (parts, incoming) = request.into_parts();
    let bytes = body::read(&parts.headers, incoming)
        .await
        .unwrap_or_default();
    match serde_json::from_slice(&bytes) {
        Ok(call) => response(perform(api, call).await),
        Err(error) => response(Err(format!("it cannot read the order: {error}"))),
    }
}

/// 204, or 409 with the reason as text.
pub fn response(outcome: Result<(), String>) -> Reply {
    match outcome {
        Ok(()) => reply::empty(StatusCode::NO_CONTENT),
        Err(why) => reply::text(StatusCode::CONFLICT, why),
    }
}

/// Performs a call.
///
/// # Errors
/// The reason why this node cannot.
pub async fn perform(api: &Api, call: NodeCall) -> Result<(), String> {
    let injector = api.chaos.get().ok_or("it is starting")?;
    match call {
        NodeCall::Halt(key) => match injector.halt(key).await {
            true => Ok(()),
            false => Err("the fault has not ended".to_owned()),
        },
        NodeCall::Check(order) => {
            let tasks = tasks(api, &order).await?;
            injector.check(order, tasks).await
        }
        NodeCall::Start(order) => {
            let (tasks, fault) = (tasks(api, &order).await?, order.fault.clone());
            injector.inject(order, tasks, trust(api)).await?;
            tracing::warn!(fault, "injected a fault on this node");
            Event::new("chaos.start", Outcome::Ok)
                .object(&fault)
                .record();
            Ok(())
        }
    }
}

/// The tasks that an order acts on.
async fn tasks(api: &Api, order: &Order) -> Result<Vec<Task>, String> {
    let is_outage = order.effect == Effect::Outage;
    let window = api
        .agent
        .get()
        .filter(|_| is_outage || !order.tasks.is_empty());
    let found = match window {
        Some(window) => running(window, |name| is_outage || order.tasks.contains(name)).await?,
        None => Vec::new(),
    };
    match order
        .tasks
        .iter()
        .find(|name| !found.iter().any(|(own, _)| own == *name))
    {
        Some(missing) => Err(format!("task {} is not running", missing.task)),
        None => Ok(found.into_iter().map(|(_, task)| task).collect()),
    }
}

async fn running(
    window: &AgentHandle,
    is_wanted: impl Fn(&shoal_chaos::TaskName) -> bool,
) -> Result<Vec<(shoal_chaos::TaskName, Task)>, String> {
    let seen = window.snapshot().await.ok_or("its agent is stopping")?;
    let wanted = seen.view.tasks.iter().filter_map(|task| {
        let key = &task.assignment.key;
        let name = shoal_chaos::TaskName {
            framework: key.framework.as_str().to_owned(),
            task: key.task.as_str().to_owned(),
        };
        let pid = *seen.pids.get(key).filter(|_| is_wanted(&name))?;
        Some((name, pid, PathBuf::from(window.directory(task))))
    });
    let wanted: Vec<_> = wanted.collect();
    let found = tokio::task::spawn_blocking(move || {
        let tasks = wanted.into_iter().filter_map(|(name, pid, sandbox)| {
            let mut groups =
                cgroups::groups_in(shoal_agent_shell::settings::isolation::CGROUP_PARENT, pid);
            groups.extend(cgroups::groups_of_container(pid));
            let task = Task::new(&name.task, pid, groups, sandbox)?;
            Some((name, task))
        });
        tasks.collect()
    });
    found.await.map_err(|error| error.to_string())
}

fn trust(api: &Api) -> Option<Trust> {
    let state = api.trust.get().filter(|_| api.requires_tokens())?.current();
    let authority = &state.bundle.authority;
    Some(Trust {
        name: master_name(&authority.domain),
        certificates: authority
            .trusted()
            .map(|ca| ca.certificate.to_vec())
            .collect(),
    })
}
