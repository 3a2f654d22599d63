//! `GET /shoal/v1/services/{service}/access-log`: merges the access logs of the ingress agents.

use std::collections::BTreeMap;
use std::sync::Arc;

use http::StatusCode;
use shoal_api::{AgentId, ServiceId};
use shoal_auth::authorize::{List, Object};
use shoal_http::reply::{self, Reply};
use shoal_master::State;
use shoal_proxy::setup::Settings;
use shoal_v1::access_log::AccessLog;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::inside::{parsed, question};
use super::names::agent_named;
use super::volume_data;
use super::{Call, Outcome};
use crate::limits;

pub(super) async fn access_log(call: &Call<'_>, service: &str) -> Outcome {
    let service = format!("/{}", service.trim_start_matches('/'));
    let tail = volume_data::typed_parameter::<u64>(call, "tail")?;
    let since = volume_data::typed_parameter::<u64>(call, "since")?;
    let cursor = call.parameter("cursor").unwrap_or_default();
    let mut offsets = offsets(&cursor).ok_or_else(|| {
        let hint = "pass the `cursor` of the previous response";
        Box::new(reply::problem(
            StatusCode::BAD_REQUEST,
            "the cursor is invalid",
            "",
            hint,
        ))
    })?;
    let view = call.view().await?;
    let mut agents = logging_agents(call, &view.state, &service)?;
    let mut asked = JoinSet::new();
    for agent in agents.keys().copied() {
        if !view
            .state
            .offers
            .agent(agent)
            .is_some_and(|row| row.is_connected())
        {
            continue;
        }
        let numbers = [offsets.get(&agent.to_string()).copied(), tail, since];
        let [offset, tail, since] =
            numbers.map(|it| it.map(|it| it.to_string()).unwrap_or_default());
        let query = [
            ("service", &*service),
            ("offset", &*offset),
            ("tail", &*tail),
            ("since", &*since),
        ];
        let request = question("/access-log", &query);
        let (api, master) = (Arc::clone(call.api), call.master.clone());
        asked.spawn(timeout(limits::ACCESS_LOG_READ, async move {
            let response = api.tunnels.ask(&master, agent, request).await.ok()?;
            let part = parsed::<AccessLog>(response).await.ok()?;
            Some((agent, part.cursor.parse::<u64>().ok()?, part))
        }));
    }
    let mut log = AccessLog::default();
    while let Some(done) = asked.join_next().await {
        let Ok(Ok(Some((agent, offset, mut part)))) = done else {
            continue;
        };
        let name = agents.remove(&agent).unwrap_or_default();
        part.entries
            .iter_mut()
            .for_each(|it| it.agent.clone_from(&name));
        offsets.insert(agent.to_string(), offset);
        log.entries.append(&mut part.entries);
        log.more |= part.more;
        log.skipped_bytes = log.skipped_bytes.saturating_add(part.skipped_bytes);
    }
    log.entries.sort_by(|a, b| a.time.total_cmp(&b.time));
    log.cursor = Vec::from_iter(offsets.iter().map(|(id, at)| format!("{id}:{at}"))).join(",");
    log.missing = agents.into_values().collect();
    Ok(reply::json(StatusCode::OK, &log))
}

/// The names of the ingress agents that serve a service, if the caller may read its logs.
fn logging_agents(
    call: &Call<'_>,
    state: &State,
    service: &str,
) -> Result<BTreeMap<AgentId, String>, Box<Reply>> {
    let refuse =
        |status, error: String, hint: &str| Box::new(reply::problem(status, error, "", hint));
    let row = ServiceId::new(service).ok().and_then(|id| {
        state
            .services
            .service(&id)
            .filter(|row| call.sight().service(&id, &row.spec))
    });
    let Some(row) = row else {
        return Err(refuse(
            StatusCode::NOT_FOUND,
            format!("service {service} does not exist"),
            "",
        ));
    };
    let user = row.spec.task.user.as_deref().unwrap_or_default();
    call.may(List::AccessSandboxes, Object::Named(user))?;
    let Some(settings) = Settings::of(&state.records) else {
        let hint = "an administrator can run `shoal ingress enable`";
        return Err(refuse(
            StatusCode::CONFLICT,
            "the ingress is disabled".to_owned(),
            hint,
        ));
    };
    let only = call.parameter("agent").map(|it| agent_named(state, &it));
    let (only, selects) = (only.transpose()?, settings.filter(state));
    let mut agents = BTreeMap::new();
    for (id, agent) in state.offers.agents() {
        let serves = match row.spec.site() {
            Some(policy) => agent.info.site().as_ref() == Some(&policy.site),
            None => !agent.info.is_confined(),
        };
        if only.map_or(serves && selects(&agent.info), |only| only == id) {
            agents.insert(id, agent.info.name.to_string());
        }
    }
    if agents.len() > limits::ACCESS_LOG_AGENTS {
        let error = format!("cannot merge the access logs of {} agents", agents.len());
        let hint = "select one with `--agent` or `?agent=`, or forward the logs";
        return Err(refuse(StatusCode::BAD_REQUEST, error, hint));
    }
    Ok(agents)
}

/// Parses a cursor, which lists `AGENT:OFFSET`.
fn offsets(cursor: &str) -> Option<BTreeMap<String, u64>> {
    let parts = cursor.split_terminator(',').map(|part| {
        let (agent, offset) = part.rsplit_once(':')?;
        Some((agent.to_owned(), offset.parse::<u64>().ok()?))
    });
    parts.collect()
}
