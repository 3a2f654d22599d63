//! Cordons, drains and reactivates an agent, or marks it gone. Ends the wait for many disconnected agents.

use std::collections::BTreeSet;
use std::time::Duration;

use http::StatusCode;
use shoal_api::{AgentId, Feature};
use shoal_builtin::ServicesCommand;
use shoal_builtin::services::OutageCommand;
use shoal_consequences::{Change, Departure, Exit};
use shoal_http::reply;
use shoal_master::{Answer, Refused, Request};
use shoal_offers::{AgentOrder, Refusal};
use shoal_serve_core::authorization;
use shoal_serve_core::review::made;
use shoal_serve_core::route::AgentVerb;
use shoal_status::Wait;
use shoal_v1::agents::{EndedWait, ImmediateDrain, OrderedAgent, PlainAgentOrder};

use super::drains::check_unscheduled;
use super::{Call, Outcome, allowed, done, names};

pub(super) async fn order_agent(call: &Call<'_>, verb: AgentVerb, name: &str) -> Outcome {
    let view = call.view().await?;
    let agent = match verb {
        AgentVerb::Gone => names::agent_named_or_gone(&view.state, name)?,
        AgentVerb::Drain | AgentVerb::Deactivate | AgentVerb::Reactivate => {
            names::agent_named(&view.state, name)?
        }
    };
    let tasks = view.state.offers.tasks_of_agent(agent);
    let tasks = tasks.filter(|task| task.row.holds()).count();
    let order = order(call, verb, agent)?;
    allowed(authorization::order(&call.api.policy, call.caller, &order))?;
    let exit = if let AgentOrder::Drain { mark_gone, .. } = order {
        check_unscheduled(&view.state, agent)?;
        Some(Exit::Drain {
            migrates: false,
            moves_volumes: false,
            is_permanent: mark_gone,
        })
    } else {
        (verb == AgentVerb::Gone).then_some(Exit::Gone)
    };
    let findings = match exit {
        Some(exit) => call.check(&view, Change::of_agent(agent, exit)).await?,
        None => Vec::new(),
    };
    match call.master.ask(Request::OrderAgent(order)).await {
        Answer::Done => {
            let agent = agent.to_string();
            Ok(made(OrderedAgent { agent, tasks }, findings))
        }
        Answer::Refused(Refused::Offers(Refusal::InvalidOperation(why))) => {
            let hint = "`shoal agents` shows which agents are draining, drained or deactivated";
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

pub(super) async fn end_wait(call: &Call<'_>) -> Outcome {
    let PlainAgentOrder {} = call.json()?;
    let view = call.view().await?;
    if !view.state.level().supports(Feature::MassOutages) {
        return Err(Box::new(reply::coded(
            reply::ErrorCode::NeedsFinalize,
            StatusCode::CONFLICT,
            "the wait for agents cannot be ended until the upgrade is finalized",
            "",
            "upgrade every master, then run `shoal upgrade finalize`",
        )));
    }
    let wait = Wait::of(&view, shoal_host::clock::calendar());
    let awaited = wait.map(|it| it.agents).unwrap_or_default();
    // Once the wait ends, the masters treat the awaited agents as machines that have lost power.
    let departure = (!awaited.is_empty()).then(|| Departure {
        agents: awaited.keys().copied().collect(),
        nodes: BTreeSet::new(),
        exit: Exit::Outage,
    });
    let change = Change {
        departure,
        ..Change::default()
    };
    let findings = call.check(&view, change).await?;
    let mut agents = Vec::from_iter(awaited.values().map(|it| it.info.name.to_string()));
    agents.sort_unstable();
    if !agents.is_empty() {
        let command = ServicesCommand::Outage(OutageCommand::End);
        done(&call.master.ask(Request::ChangeServices(command)).await)?;
    }
    Ok(made(EndedWait { agents }, findings))
}

fn order(
    call: &Call<'_>,
    verb: AgentVerb,
    agent: AgentId,
) -> Result<AgentOrder, Box<reply::Reply>> {
    if verb != AgentVerb::Drain {
        let PlainAgentOrder {} = call.json()?;
    }
    Ok(match verb {
        AgentVerb::Gone => AgentOrder::Gone { agent },
        AgentVerb::Deactivate => AgentOrder::Deactivate { agent },
        AgentVerb::Reactivate => AgentOrder::Reactivate { agent },
        AgentVerb::Drain => {
            let ImmediateDrain { grace, mark_gone } = call.json()?;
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
