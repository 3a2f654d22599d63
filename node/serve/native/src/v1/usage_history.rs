//! Reads the usage history of a host or of a service from the agents that keep it. Masters store none.

use std::collections::BTreeSet;
use std::sync::Arc;

use http::StatusCode;
use serde::de::DeserializeOwned;
use shoal_api::{AgentId, Feature, ServiceId};
use shoal_auth::authorize::{List, Object};
use shoal_builtin::services::ServiceRow;
use shoal_http::query::encode;
use shoal_http::reply::{self, ErrorCode, Reply};
use shoal_master::State;
use shoal_serve_core::usage::{self, TUNNEL_PATH};
use shoal_serve_core::visibility::Seen;
use shoal_v1::usage_history::{AgentHistory, HistoryGap, MissingHistory, ServiceHistory};
use tokio::task::{JoinSet, block_in_place};
use tokio::time::timeout;

use super::inside::{away, parsed, question};
use super::names::agent_named;
use super::rollouts;
use super::{Call, Outcome, listing};
use crate::limits;

pub(super) async fn agent_history(call: &Call<'_>, name: &str) -> Outcome {
    let window = usage::window(call.query)?;
    let view = call.view().await?;
    let agent = agent_named(&view.state, name)?;
    if let Some(gap) = gap_of(&view.state, agent) {
        return Err(refusal(gap, name));
    }
    let mut history: AgentHistory = ask_history(call, agent, name, window.parameters()).await?;
    let sight = call.sight();
    let seen = Seen::new(&view.state, &sight);
    let sees_usage = |id: &ServiceId| match view.state.services.service(id) {
        Some(row) => (row.spec.users())
            .all(|user| sight.sees(List::ViewContainers, user.unwrap_or_default())),
        None => sight.sees_all(List::ViewContainers),
    };
    history.services.retain(|it| {
        ServiceId::new(&it.service).is_ok_and(|id| seen.service(&id) && sees_usage(&id))
    });
    Ok(listing(&view, &history))
}

pub(super) async fn service_history(call: &Call<'_>, name: &str) -> Outcome {
    let window = usage::window(call.query)?;
    let view = call.view().await?;
    let (id, row) = rollouts::visible_service(call, &view, name)?;
    for user in row.spec.users() {
        call.may(
            List::ViewContainers,
            Object::Named(user.unwrap_or_default()),
        )?;
    }
    let state = &view.state;
    let (known, others) = block_in_place(|| agents_of(state, &id, row));
    let query = format!("{}&service={}", window.parameters(), encode(id.as_str()));
    let (mut asked, mut gaps) = (JoinSet::new(), Vec::new());
    for agent in known.iter().chain(&others).copied() {
        let is_crowded = asked.len() == limits::USAGE_AGENTS;
        match gap_of(state, agent).or(is_crowded.then_some(HistoryGap::Skipped)) {
            Some(gap) => gaps.push((agent, gap)),
            None => {
                let part = ask_history::<ServiceHistory>(call, agent, "", query.clone());
                asked.spawn(async move { (agent, part.await.ok()) });
            }
        }
    }
    let name_of = |agent: AgentId| {
        let row = state.offers.agent(agent);
        row.map_or_else(|| agent.to_string(), |it| it.info.name.to_string())
    };
    let mut history = window.empty(id.as_str());
    for (agent, part) in asked.join_all().await {
        match part {
            Some(part) => usage::add_agent(&mut history, &name_of(agent), &part),
            None => gaps.push((agent, HistoryGap::Unreachable)),
        }
    }
    // The caller may not be allowed to learn of the other agents.
    for (agent, reason) in gaps.into_iter().filter(|(it, _)| known.contains(it)) {
        let agent = name_of(agent);
        history.missing.push(MissingHistory { agent, reason });
    }
    history.missing.sort();
    Ok(listing(&view, &history))
}

/// `name` is for the error.
fn ask_history<T: DeserializeOwned>(
    call: &Call<'_>,
    agent: AgentId,
    name: &str,
    query: String,
) -> impl Future<Output = Result<T, Box<Reply>>> + use<T> {
    let (api, master, name) = (Arc::clone(call.api), call.master.clone(), name.to_owned());
    let mut request = question(TUNNEL_PATH, &[]);
    *request.uri_mut() = (format!("{TUNNEL_PATH}?{query}").parse()).expect("it is encoded");
    let asking = async move {
        let response = api.tunnels.ask(&master, agent, request).await;
        parsed(response.map_err(|error| away(&error))?).await
    };
    async move {
        let answer = timeout(limits::USAGE_HISTORY_READ, asking).await;
        answer.unwrap_or_else(|_| Err(refusal(HistoryGap::Unreachable, &name)))
    }
}

/// Why an agent is not asked.
fn gap_of(state: &State, agent: AgentId) -> Option<HistoryGap> {
    match state.offers.agent(agent) {
        Some(row) if !row.info.supports(Feature::HostHistory) => Some(HistoryGap::TooOld),
        Some(row) if row.is_connected() => None,
        Some(_) | None => Some(HistoryGap::Unreachable),
    }
}

fn refusal(gap: HistoryGap, agent: &str) -> Box<Reply> {
    Box::new(match gap {
        HistoryGap::TooOld => reply::coded(
            ErrorCode::TooOld,
            StatusCode::CONFLICT,
            format!("agent {agent} runs a release that keeps no usage history"),
            "",
            "upgrade the agent; its history begins then",
        ),
        HistoryGap::Unreachable | HistoryGap::Skipped => reply::problem(
            StatusCode::BAD_GATEWAY,
            format!("agent {agent} is not reachable, and only the agent has its usage history"),
            "",
            "retry when it has reconnected; in a site, run `shoal top --history` on the machine",
        ),
    })
}

/// The agents that are known to run or to have run a service, and the others that may have.
///
/// The ledger forgets ended tasks sooner than agents forget their usage. An agent behind the uplink of a remote site is
/// asked only about services that it is known to have, or that belong to its site.
fn agents_of(state: &State, id: &ServiceId, row: &ServiceRow) -> (BTreeSet<AgentId>, Vec<AgentId>) {
    let offers = &state.offers;
    let live = offers.tasks().map(|it| &*it.row.assignment);
    let tasks = live.chain(offers.completed_tasks().map(|it| &*it.assignment));
    let own = tasks.filter(|it| usage::service_of(it).as_ref() == Some(id));
    let mut known = BTreeSet::from_iter(own.map(|it| it.agent));
    known.retain(|agent| !offers.is_gone(*agent));
    let mut others = Vec::new();
    for (agent, it) in offers.agents() {
        match row.spec.site() {
            // A site moves its tasks while the ledger cannot see it.
            Some(policy) if it.info.site().as_ref() == Some(&policy.site) => {
                known.insert(agent);
            }
            None if !it.info.is_confined() && !known.contains(&agent) => others.push(agent),
            Some(_) | None => {}
        }
    }
    (known, others)
}
