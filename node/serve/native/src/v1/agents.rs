//! What operators order of agents, and what became of it.

use std::time::Duration;

use http::StatusCode;
use serde::Deserialize;
use serde_json::{Value, json};
use shoal_api::AgentId;
use shoal_http::reply;
use shoal_master::{Answer, Refused, Request, State};
use shoal_offers::{AgentOrder, DrainState, Refusal};
use shoal_serve_core::authorization;
use shoal_serve_core::route::AgentVerb;

use super::{Call, Outcome, allowed, done, drains, names};

/// The body of a request to drain.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Drain {
    #[serde(default)]
    grace: Option<f64>,
    #[serde(default)]
    mark_gone: bool,
}

/// The body of the other requests.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Nothing {}

impl Call<'_> {
    pub(super) async fn order_agent(&self, verb: AgentVerb, name: &str) -> Outcome {
        let view = self.view().await?;
        let agent = match verb {
            AgentVerb::Gone => names::agent_named_or_gone(&view.state, name)?,
            AgentVerb::Drain | AgentVerb::Deactivate | AgentVerb::Reactivate => {
                names::agent_named(&view.state, name)?
            }
        };
        let tasks = view.state.offers.tasks_of_agent(agent);
        let tasks = tasks.filter(|task| task.row.holds()).count();
        let order = self.order(verb, agent)?;
        allowed(authorization::order(&self.api.policy, self.caller, &order))?;
        match self.master.ask(Request::OrderAgent(order)).await {
            Answer::Done => {
                let document = json!({ "agent": agent.to_string(), "tasks": tasks });
                Ok(reply::json(StatusCode::OK, &document))
            }
            Answer::Refused(Refused::Offers(Refusal::InvalidOperation(why))) => {
                let hint = match why.contains("maintenance schedule") {
                    true => {
                        "`shoal maintenance cancel AGENT` removes its machine from the schedule"
                    }
                    false => {
                        "`shoal agents` shows which agents are draining, drained or deactivated"
                    }
                };
                Err(Box::new(reply::problem(
                    StatusCode::CONFLICT,
                    why.to_string(),
                    "",
                    hint,
                )))
            }
            answer => done(&answer),
        }
    }

    fn order(&self, verb: AgentVerb, agent: AgentId) -> Result<AgentOrder, Box<reply::Reply>> {
        if verb != AgentVerb::Drain {
            let Nothing {} = self.json()?;
        }
        Ok(match verb {
            AgentVerb::Gone => AgentOrder::Gone { agent },
            AgentVerb::Deactivate => AgentOrder::Deactivate { agent },
            AgentVerb::Reactivate => AgentOrder::Reactivate { agent },
            AgentVerb::Drain => {
                let Drain { grace, mark_gone } = self.json()?;
                let grace = grace.map(Duration::try_from_secs_f64).transpose();
                let grace = grace.map_err(|_| {
                    let error = "grace must be a number of seconds";
                    Box::new(reply::problem(StatusCode::BAD_REQUEST, error, "", ""))
                })?;
                AgentOrder::Drain {
                    agent,
                    grace,
                    mark_gone,
                }
            }
        })
    }
}

/// What was ordered of an agent: `drain` is null unless it is to be or to stay empty.
pub(super) fn put_orders(state: &State, agent: AgentId, value: &mut Value) {
    let orders = state.offers.orders(agent);
    value["deactivated"] = json!(orders.is_some());
    let drain = orders.and_then(|orders| orders.drain).map(|drain| {
        json!({
            "state": match state.offers.drain_state(agent) {
                Some(DrainState::Drained) => "drained",
                Some(DrainState::Draining) | None => "draining",
            },
            "grace": drain.grace.map(|grace| grace.as_secs_f64()),
            "mark_gone": drain.mark_gone,
            "since": drain.since.as_seconds(),
            "phase": drains::phase(state, agent),
        })
    });
    let migrating = state.migrating_drain(agent).map(|row| {
        json!({
            "state": "draining",
            "grace": null,
            "mark_gone": row.mark_gone,
            "since": row.since().as_seconds(),
            "phase": drains::phase(state, agent),
        })
    });
    value["drain"] = json!(drain.or(migrating));
}

/// All agents that will never come back.
pub(super) fn gone(state: &State) -> Vec<Value> {
    let rows = state.offers.gone_agents().map(|(id, row)| {
        json!({
            "id": id.to_string(),
            "name": row.name.as_str(),
            "node": row.node.to_string(),
            "http": row.http.to_string(),
            "since": row.since.as_seconds(),
        })
    });
    rows.collect()
}
