//! Lists and changes the maintenance schedule of machines.

use std::collections::BTreeMap;
use std::time::Duration;

use http::StatusCode;
use serde::Deserialize;
use shoal_api::call::InverseAnswer;
use shoal_api::{AgentId, Machine, Timestamp, Unavailability, Window};
use shoal_auth::authorize::List;
use shoal_host::clock;
use shoal_http::reply::{self, Reply};
use shoal_master::{Answer, Request, State};
use shoal_offers::{MachineMode, MaintenanceOrder};
use shoal_serve_core::listing;
use shoal_serve_core::route::MachineVerb;
use shoal_v1::maintenance::{
    InverseOfferResponse, MachineAgent, MachineMaintenance, MachineName, MaintenanceChanged,
    MaintenanceList, NewMaintenanceWindow,
};

use super::{Call, Outcome, done, listing};

/// The body of the requests without parameters.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Nothing {}

pub(super) async fn maintenance(call: &Call<'_>) -> Outcome {
    let view = call.view().await?;
    let sight = call.sight();
    let is_shown = sight.sees_all(List::GetMaintenanceStatuses);
    let machines = view.state.offers.machines().filter(|_| is_shown);
    let rows = machines.map(|row| {
        let agents = agents_of(&view.state, &row.machine).into_iter();
        let agents = agents.map(|(id, name)| MachineAgent {
            id: id.to_string(),
            name,
        });
        let mode = match row.mode {
            MachineMode::Draining => "draining",
            MachineMode::Down => "down",
        };
        MachineMaintenance {
            machine: name_of(&row.machine),
            mode: mode.to_owned(),
            start: row.unavailability.start.as_seconds(),
            duration: row.unavailability.duration.map(|time| time.as_secs_f64()),
            agents: agents.collect(),
            answers: answers_of(&view.state, &row.machine),
        }
    });
    let machines = rows.collect();
    Ok(listing(&view, &MaintenanceList { machines }))
}

pub(super) async fn maintain(call: &Call<'_>, verb: MachineVerb, name: &str) -> Outcome {
    let view = call.view().await?;
    let machine = machine_named(&view.state, name)?;
    let agents = agents_of(&view.state, &machine);
    let tasks = agents
        .iter()
        .flat_map(|(id, _)| view.state.offers.tasks_of_agent(*id));
    let tasks = tasks.filter(|task| task.row.holds()).count();
    let document = MaintenanceChanged {
        machine: name_of(&machine),
        tasks,
    };
    let order = machine_order(call, verb, machine)?;
    match call.master.ask(Request::Maintain(order)).await {
        Answer::Done => Ok(reply::json(StatusCode::OK, &document)),
        answer => done(&answer),
    }
}

fn machine_order(
    call: &Call<'_>,
    verb: MachineVerb,
    machine: Machine,
) -> Result<MaintenanceOrder, Box<Reply>> {
    if verb != MachineVerb::Schedule {
        let Nothing {} = call.json()?;
    }
    let machines = vec![machine];
    Ok(match verb {
        MachineVerb::Cancel => MaintenanceOrder::Cancel(machines),
        MachineVerb::Down => MaintenanceOrder::Down(machines),
        MachineVerb::Up => MaintenanceOrder::Up(machines),
        MachineVerb::Schedule => {
            let NewMaintenanceWindow { start, duration } = call.json()?;
            let duration = duration.map(Duration::try_from_secs_f64).transpose();
            let duration = duration.map_err(|_| {
                let error = "duration must be a number of seconds";
                Box::new(reply::problem(StatusCode::BAD_REQUEST, error, "", ""))
            })?;
            // A time that is out of range saturates.
            let start = start.map(|start| Timestamp::from_nanos((start * 1e9) as i64));
            let unavailability = Unavailability {
                start: start.unwrap_or_else(clock::calendar),
                duration,
            };
            MaintenanceOrder::Plan(Window {
                machines,
                unavailability,
            })
        }
    })
}

fn name_of(machine: &Machine) -> MachineName {
    MachineName {
        hostname: machine.hostname.to_string(),
        ip: machine.ip.to_string(),
    }
}

/// The frameworks' responses to the maintenance of a machine.
fn answers_of(state: &State, machine: &Machine) -> Vec<InverseOfferResponse> {
    let all = listing::answers(state, machine).into_iter();
    let rows = all.map(|(framework, answer, at)| InverseOfferResponse {
        framework: framework.to_string(),
        answer: match answer {
            InverseAnswer::Accept => "accept".to_owned(),
            InverseAnswer::Decline => "decline".to_owned(),
        },
        time: at.as_seconds(),
    });
    rows.collect()
}

/// The agents on a machine, also those that are down with it.
fn agents_of(state: &State, machine: &Machine) -> Vec<(AgentId, String)> {
    let offers = &state.offers;
    let there = offers.agents_at(machine).filter_map(|id| {
        let row = offers.agent(id)?;
        Some((id, row.info.name.to_string()))
    });
    let folded = machine.canonical();
    let down = offers.down_agents();
    let down = down.filter(|(_, row)| row.machine == folded);
    there
        .chain(down.map(|(id, row)| (id, row.name.to_string())))
        .collect()
}

/// The machine of an agent by the agent's id or name, or the one with that hostname or address.
fn machine_named(state: &State, text: &str) -> Result<Machine, Box<Reply>> {
    let offers = &state.offers;
    let is_it = |machine: &Machine| {
        machine.hostname.eq_ignore_ascii_case(text) || (&*machine.ip == text && !text.is_empty())
    };
    // If two agents share an address, a schedule entry has its agent's id as the hostname.
    let mut by_hostname = offers.machines().filter(|row| row.machine.ip.is_empty());
    if let Some(row) = by_hostname.find(|row| is_it(&row.machine))
        && offers.agents().any(|(id, _)| id.to_string() == text)
    {
        return Ok(row.machine.clone());
    }
    let of_agents = offers.agents().filter_map(|(id, row)| {
        let machine = row.info.machine();
        let named = row.info.name.as_str() == text || id.to_string() == text;
        (named || is_it(&machine)).then_some(machine)
    });
    let down = offers.down_agents().filter_map(|(id, row)| {
        let named = row.name.as_str() == text || id.to_string() == text;
        named.then(|| row.machine.clone())
    });
    let planned = offers
        .machines()
        .map(|row| row.machine.clone())
        .filter(is_it);
    let all = of_agents.chain(down).chain(planned);
    let mut found: BTreeMap<Machine, Machine> =
        all.map(|machine| (machine.canonical(), machine)).collect();
    let text: String = text.chars().take(200).collect();
    match (found.pop_first(), found.len()) {
        (Some((_, machine)), 0) => Ok(machine),
        (None, _) => Err(Box::new(reply::problem(
            StatusCode::NOT_FOUND,
            format!("no machine or agent is named '{text}'"),
            "",
            "`shoal agents` lists agents, and `shoal maintenance list` lists the scheduled \
             machines",
        ))),
        (Some(_), more) => Err(Box::new(reply::problem(
            StatusCode::CONFLICT,
            format!("{} machines are named '{text}'", more + 1),
            "",
            "select one by the id of its agent",
        ))),
    }
}
