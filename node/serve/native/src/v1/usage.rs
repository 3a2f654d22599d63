//! `GET /shoal/v1/usage`: the resource usage of tasks, which their agents measure on request.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use http::StatusCode;
use shoal_api::task::Assignment;
use shoal_api::{AgentId, TaskKey};
use shoal_auth::authorize::{List, user_of};
use shoal_http::reply::{self, Reply};
use shoal_master::View;
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_serve_core::state::Api;
use shoal_serve_core::visibility::Seen;
use shoal_v1::tasks::{AgentUsage, MeasuredUsage, TaskAllocation, TaskUsage, UsageList};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::task::block_in_place;

use super::inside;
use super::inside::{ASKED_AT_ONCE, parsed, question};
use super::names::agent_named;
use super::task_list;
use super::tasks::Which;
use super::{Call, Outcome, listing};
use crate::limits;

/// The usage of one task, or of the tasks that the query selects.
pub(super) async fn usage(call: &Call<'_>, task: Option<&str>) -> Outcome {
    let Some(id) = task else {
        let view = call.view().await?;
        let (processes, skipped_agents) = block_in_place(|| selected_processes(call, &view))?;
        let mut list = measure(call, &view, &processes).await;
        list.skipped_agents = skipped_agents;
        return Ok(listing(&view, &list));
    };
    let (view, process) = inside::launched(call, id, Which::Running, List::ViewContainers).await?;
    let mut list = measure(call, &view, &[&process]).await;
    if list.tasks.is_empty() && list.missing.is_empty() {
        let why = format!("task {id} is not running");
        let hint = "`shoal explain` shows how it ended";
        return Err(reply::problem(StatusCode::CONFLICT, why, "", hint).into());
    }
    for row in &mut list.tasks {
        id.clone_into(&mut row.measured.task);
    }
    Ok(listing(&view, &list))
}

/// The active tasks and executors that the caller may see and that `name` and `agent` select, and the number of
/// agents that the limit leaves out.
fn selected_processes<'a>(
    call: &Call<'_>,
    view: &'a View,
) -> Result<(Vec<&'a Assignment>, usize), Box<Reply>> {
    let (state, sight) = (&view.state, call.sight());
    let agent = call.parameter("agent");
    let agent = agent.map(|name| agent_named(state, &name)).transpose()?;
    let named: Option<BTreeSet<TaskKey>> =
        task_list::named_tasks(call, state, &sight)?.map(|ids| {
            let tasks = state.offers.tasks();
            let tasks = tasks.filter(|task| ids.contains(task.key.task.as_str()));
            tasks.map(|task| task.row.assignment.process()).collect()
        });
    let seen = Seen::new(state, &sight);
    let all = state.offers.tasks().chain(state.offers.executors());
    let all = all.filter(|task| task.row.holds());
    let selected = all.map(|task| &*task.row.assignment).filter(|task| {
        agent.is_none_or(|agent| agent == task.agent)
            && named.as_ref().is_none_or(|keys| keys.contains(&task.key))
            && seen.assigned(task)
            && sight.sees(List::ViewContainers, user_of(task))
    });
    let mut selected: Vec<&Assignment> = selected.collect();
    let agents: BTreeSet<AgentId> = selected.iter().map(|task| task.agent).collect();
    // The lowest ids, so that successive samples cover the same tasks.
    let first_skipped = agents.iter().nth(limits::USAGE_AGENTS);
    let Some(first_skipped) = first_skipped.filter(|_| named.is_some()) else {
        return Ok((selected, 0));
    };
    selected.retain(|task| task.agent < *first_skipped);
    Ok((selected, agents.len() - limits::USAGE_AGENTS))
}

async fn measure(call: &Call<'_>, view: &View, processes: &[&Assignment]) -> UsageList {
    let mut missing: BTreeSet<AgentId> = processes.iter().map(|task| task.agent).collect();
    let is_connected = |agent: &AgentId| {
        let row = view.state.offers.agent(*agent);
        row.is_some_and(|row| row.is_connected())
    };
    let mut found = used_on(call.api, call.master, &mut missing, is_connected).await;
    let tasks = processes.iter().filter_map(|process| {
        let key = &process.key;
        let name = (key.framework.to_string(), key.task.as_str().to_owned());
        let mut measured = found.remove(&name)?;
        measured.task = key.task.executor().as_str().to_owned();
        let agent = view.state.offers.agent(process.agent);
        Some(TaskUsage {
            measured,
            agent: process.agent.to_string(),
            agent_name: agent.map(|row| row.info.name.to_string()),
            has: allocation(view, process),
        })
    });
    UsageList {
        tasks: tasks.collect(),
        missing: missing.iter().map(AgentId::to_string).collect(),
        skipped_agents: 0,
    }
}

/// The usage of the tasks on `agents`, by framework and task. It removes the agents that respond from the set.
pub async fn used_on(
    api: &Arc<Api>,
    master: &Mailbox,
    agents: &mut BTreeSet<AgentId>,
    is_connected: impl Fn(&AgentId) -> bool,
) -> BTreeMap<(String, String), MeasuredUsage> {
    let turns = Arc::new(Semaphore::new(ASKED_AT_ONCE));
    let mut asked = JoinSet::new();
    for agent in agents.iter().copied().filter(is_connected) {
        let (api, master, turns) = (Arc::clone(api), master.clone(), Arc::clone(&turns));
        asked.spawn(async move {
            let _turn = turns.acquire().await;
            let question = question("/usage", &[]);
            let response = api.tunnels.ask(&master, agent, question).await.ok()?;
            Some((agent, parsed::<AgentUsage>(response).await.ok()?))
        });
    }
    let mut found = BTreeMap::new();
    while let Some(done) = asked.join_next().await {
        let Ok(Some((agent, usage))) = done else {
            continue;
        };
        agents.remove(&agent);
        for row in usage.tasks {
            found.insert((row.framework.clone(), row.task.clone()), row);
        }
    }
    found
}

/// The allocation of a task, or of an executor with its tasks.
fn allocation(view: &View, process: &Assignment) -> TaskAllocation {
    let mut all = vec![&process.spec.resources];
    if process.key.task.is_executor() {
        let others = view.state.offers.tasks_of_agent(process.agent);
        let others = others.filter(|other| other.row.holds());
        let others = others.map(|other| &*other.row.assignment);
        let own = others.filter(|other| other.process() == process.key);
        all.extend(own.map(|own| &own.spec.resources));
    }
    TaskAllocation::of(&all)
}
