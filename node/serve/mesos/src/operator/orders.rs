//! The calls that change an agent's state: MARK_AGENT_GONE, DRAIN_AGENT, DEACTIVATE_AGENT,
//! REACTIVATE_AGENT.
//!
//! Source: Mesos and its recorded responses.

use std::time::Duration;

use http::StatusCode;
use shoal_api::AgentId;
use shoal_auth::authorize::Caller;
use shoal_http::reply::{self, Reply};
use shoal_master::{Answer, Refused, Request};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_mesos::proto::v1::AgentId as WireId;
use shoal_mesos::proto::v1::master::Call;
use shoal_mesos::proto::v1::master::call::{DrainAgent, Type};
use shoal_offers::{AgentOrder, Refusal};
use shoal_serve_core::state::Api;
use shoal_serve_core::{authorization, responses};

/// Source: Mesos.
const UNKNOWN: &str = "Unknown agent";

/// Executes one of these calls.
pub async fn answer(api: &Api, caller: &Caller, master: &Mailbox, call: Call) -> Reply {
    let kind = call.r#type();
    let bad = |why: String| reply::text(StatusCode::BAD_REQUEST, why);
    let named = match kind {
        Type::MarkAgentGone => call.mark_agent_gone.unwrap_or_default().agent_id,
        Type::DeactivateAgent => call.deactivate_agent.unwrap_or_default().agent_id,
        Type::ReactivateAgent => call.reactivate_agent.unwrap_or_default().agent_id,
        _ => call
            .drain_agent
            .as_ref()
            .and_then(|drain| drain.agent_id.clone()),
    };
    let text = named.and_then(|WireId { value }| value).unwrap_or_default();
    shoal_auth::audit::request::name_object(&text);
    let Ok(agent) = text.parse::<AgentId>() else {
        return unknown(kind, &text);
    };
    let order = match kind {
        Type::MarkAgentGone => AgentOrder::Gone { agent },
        Type::DeactivateAgent => AgentOrder::Deactivate { agent },
        Type::ReactivateAgent => AgentOrder::Reactivate { agent },
        _ => match drain(agent, &call.drain_agent.unwrap_or_default()) {
            Ok(order) => order,
            Err(why) => return bad(why),
        },
    };
    if let Err(denied) = authorization::order(&api.policy, caller, &order) {
        return reply::forbidden(&denied);
    }
    match master.ask(Request::OrderAgent(order)).await {
        Answer::Refused(Refused::Offers(Refusal::UnknownAgent(_))) => unknown(kind, &text),
        answer => responses::changed(answer, StatusCode::OK),
    }
}

/// The response to a call for an unknown agent.
fn unknown(kind: Type, text: &str) -> Reply {
    match kind {
        Type::MarkAgentGone => {
            let shown: String = text.chars().take(200).collect();
            reply::text(StatusCode::NOT_FOUND, format!("Agent '{shown}' not found"))
        }
        Type::ReactivateAgent => reply::text(StatusCode::BAD_REQUEST, "Agent is not deactivated"),
        _ => reply::text(StatusCode::BAD_REQUEST, UNKNOWN),
    }
}

fn drain(agent: AgentId, asked: &DrainAgent) -> Result<AgentOrder, String> {
    let grace = asked.max_grace_period.as_ref().map(|period| {
        let (seconds, nanos) = (period.seconds(), period.nanos());
        match (u64::try_from(seconds), u32::try_from(nanos)) {
            (Ok(seconds), Ok(nanos)) if nanos < 1_000_000_000 => Ok(Duration::new(seconds, nanos)),
            _ => Err(format!(
                "Invalid 'max_grace_period': {seconds} seconds and {nanos} nanoseconds are \
                 negative or out of range"
            )),
        }
    });
    Ok(AgentOrder::Drain {
        agent,
        grace: grace.transpose()?,
        mark_gone: asked.mark_gone(),
    })
}
