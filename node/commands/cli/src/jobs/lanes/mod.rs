//! The commands of lanes, and their part in `shoal apply` and `shoal plan`.

mod nodes;
pub mod run;

use std::time::{Duration, Instant};

use clap::Subcommand;
use clap::builder::NonEmptyStringValueParser;
use serde_json::{Value, json};
use shoal_client::client::Client;
use shoal_client::lanes::{LaneRow, Lanes, PATH};
use shoal_host::failure::{ErrorCode, Exit, Failure};
use shoal_http::query::encode;
use shoal_v1::warning::Code;

use crate::limits::LANE_POLL;
use crate::list::confirm;
use crate::output::{ColumnOf, OutputForm, print_rows, printable, text_at, warn};
use crate::response::{parse, to_json};

/// The commands of lanes, apart from `shoal run --lane`.
#[derive(Clone, Debug, Subcommand)]
pub enum LanesCommand {
    /// List lanes with their slots and queues.
    Lanes,
    /// Delete a lane.
    Lane {
        /// What to do.
        #[command(subcommand)]
        command: LaneCommand,
    },
}

/// `shoal lane`.
#[derive(Clone, Debug, Subcommand)]
pub enum LaneCommand {
    /// Delete a lane. Its running tasks finish, and its slots are then released.
    Delete {
        /// The lane.
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        name: String,
    },
}

impl LanesCommand {
    /// Runs the command.
    ///
    /// # Errors
    /// Any error of the API.
    pub fn run(&self, client: &Client, form: OutputForm) -> Result<(), Failure> {
        let LanesCommand::Lane { command } = self else {
            return list(client, form);
        };
        let LaneCommand::Delete { name } = command;
        let deleted = client.send("DELETE", &format!("{PATH}/{}", encode(name)), None);
        deleted.map_err(too_old)?;
        let line = format!("lane {} is deleted\n", printable(name));
        confirm(form, &json!({ "lane": name }), &line)
    }
}

fn list(client: &Client, form: OutputForm) -> Result<(), Failure> {
    let lanes = fetch(client)?;
    let columns: [ColumnOf<LaneRow>; 5] = [
        ColumnOf {
            heading: "LANE",
            cell: |row| row.name.clone(),
        },
        ColumnOf {
            heading: "AGENTS",
            cell: |row| row.agents.to_string(),
        },
        ColumnOf {
            heading: "SLOTS",
            cell: |row| row.slots.to_string(),
        },
        ColumnOf {
            heading: "BUSY",
            cell: |row| row.busy.to_string(),
        },
        ColumnOf {
            heading: "QUEUED",
            cell: |row| row.queued.to_string(),
        },
    ];
    print_rows(form, &to_json(&lanes), &lanes.lanes, &columns)?;
    for warning in &lanes.warnings {
        warn(Code::Incomplete, warning);
    }
    Ok(())
}

fn fetch(client: &Client) -> Result<Lanes, Failure> {
    let document = nodes::ask_any(client, |node, query| node.get(&format!("{PATH}{query}")));
    let lanes: Lanes = parse(document.map_err(too_old)?)?;
    nodes::remember(client, &lanes.nodes);
    Ok(lanes)
}

fn too_old(failure: Failure) -> Failure {
    match failure.code == ErrorCode::NoRoute {
        true => Failure::too_old("this node is too old for lanes", "upgrade the cluster"),
        false => failure,
    }
}

/// With `wait`, waits that long for agents to announce a saved lane, and describes its slots.
pub(crate) fn readiness(
    client: &Client,
    name: &str,
    wait: Option<Duration>,
) -> Result<Option<String>, Failure> {
    let Some(timeout) = wait else {
        // This only learns the agents that can be asked when the masters are down.
        let _optional = fetch(client);
        return Ok(None);
    };
    await_slots(client, name, timeout).map(|slots| Some(format!("ready: {slots}")))
}

/// Waits until some agents have the current definition, none has an earlier one, and their number has settled.
fn await_slots(client: &Client, name: &str, timeout: Duration) -> Result<String, Failure> {
    let (started, mut before) = (Instant::now(), 0);
    let _sign =
        shoal_host::progress::Sign::of(format!("waiting for agents to reserve lane {name}"));
    loop {
        let mut rows = fetch(client)?.lanes.into_iter();
        let row = rows.find(|row| row.name == name).unwrap_or_default();
        if row.agents > 0 && row.outdated == 0 && row.agents == before {
            let count =
                |number, noun| format!("{number} {noun}{}", if number == 1 { "" } else { "s" });
            return Ok(format!(
                "{} on {}",
                count(row.slots, "slot"),
                count(row.agents, "agent")
            ));
        }
        if started.elapsed() >= timeout {
            let error = format!("lane {name} is saved, but its slots are not reserved yet");
            let hint =
                "check its constraints, its role's quota and the free resources in `shoal agents`";
            return Err(Failure::new(Exit::Failed, error, hint));
        }
        before = row.agents;
        std::thread::sleep(LANE_POLL);
    }
}

/// A lane of a plan as a line.
pub(crate) fn describe(row: &Value) -> String {
    let name = text_at(row, "/lane");
    match text_at(row, "/changes").as_str() {
        "new" => format!("lane {name} is new\n"),
        "none" => format!("lane {name} is unchanged\n"),
        keys => format!("lane {name} is changed: {keys}\n"),
    }
}
