//! `shoal maintenance`: when machines are away, and taking them down and up.

use std::time::Duration;

use clap::{Args, Subcommand};
use serde_json::{Value, json};
use shoal_client::client::Client;
use shoal_host::clock;
use shoal_host::failure::Failure;
use shoal_http::query::encode;

use crate::flags::seconds;
use crate::list::confirm;
use crate::output::{Column, OutputForm, calendar, print_list, text_at};

/// `shoal maintenance`.
#[derive(Clone, Debug, Subcommand)]
pub enum MaintenanceCommand {
    /// List the machines that are scheduled for maintenance or are down.
    List,
    /// Schedule a maintenance window for a machine. Frameworks see it in their offers; no task is stopped.
    Schedule(ScheduleFlags),
    /// Cancel a machine's maintenance window.
    Cancel(MachineFlags),
    /// Start a machine's scheduled maintenance. Its agents are removed and their tasks are lost.
    Down(MachineFlags),
    /// End a machine's maintenance, so that its agents can register again.
    Up(MachineFlags),
}

/// `shoal maintenance schedule`.
#[derive(Args, Clone, Debug)]
pub struct ScheduleFlags {
    /// The time from now until the window starts.
    #[arg(long = "in", value_name = "SECONDS", value_parser = seconds, default_value = "0")]
    pub after: Duration,
    /// The length of the window; unspecified by default.
    #[arg(long = "for", value_name = "SECONDS", value_parser = seconds)]
    pub duration: Option<Duration>,
    /// The machine's hostname or address, or the id or name of an agent on it.
    pub machine: String,
}

/// The other commands.
#[derive(Args, Clone, Debug)]
pub struct MachineFlags {
    /// The machine's hostname or address, or the id or name of an agent on it.
    pub machine: String,
}

/// `shoal maintenance`.
///
/// # Errors
/// What the API says.
pub fn run(
    client: &Client,
    form: OutputForm,
    command: Option<&MaintenanceCommand>,
) -> Result<(), Failure> {
    match command {
        None | Some(MaintenanceCommand::List) => list(client, form),
        Some(MaintenanceCommand::Schedule(flags)) => {
            let start = clock::calendar().as_seconds() + flags.after.as_secs_f64();
            let duration = flags.duration.map(|duration| duration.as_secs_f64());
            let body = json!({ "start": start, "duration": duration });
            let document = order(client, &flags.machine, "schedule", &body)?;
            let line = format!(
                "machine {} is scheduled for maintenance from {}\n",
                machine(&document),
                calendar(Some(start))
            );
            confirm(form, &document, &line)
        }
        Some(MaintenanceCommand::Cancel(flags)) => {
            let document = order(client, &flags.machine, "cancel", &json!({}))?;
            let line = format!(
                "cancelled the maintenance of machine {}\n",
                machine(&document)
            );
            confirm(form, &document, &line)
        }
        Some(MaintenanceCommand::Down(flags)) => {
            let document = order(client, &flags.machine, "down", &json!({}))?;
            let (machine, tasks) = (machine(&document), text_at(&document, "/tasks"));
            let line = format!("machine {machine} is down, with {tasks} tasks\n");
            confirm(form, &document, &line)
        }
        Some(MaintenanceCommand::Up(flags)) => {
            let document = order(client, &flags.machine, "up", &json!({}))?;
            let line = format!(
                "machine {} is up: its agents can register again\n",
                machine(&document)
            );
            confirm(form, &document, &line)
        }
    }
}

fn order(client: &Client, machine: &str, verb: &str, body: &Value) -> Result<Value, Failure> {
    let path = format!("/shoal/v1/maintenance/{}/{verb}", encode(machine));
    client.post(&path, body)
}

/// How a machine is called: by its hostname, or else its address.
fn machine(row: &Value) -> String {
    let hostname = text_at(row, "/hostname");
    if hostname.is_empty() {
        return text_at(row, "/ip");
    }
    hostname
}

fn list(client: &Client, form: OutputForm) -> Result<(), Failure> {
    let columns = [
        Column {
            heading: "MACHINE",
            cell: machine,
        },
        Column {
            heading: "MODE",
            cell: |row| text_at(row, "/mode"),
        },
        Column {
            heading: "FROM",
            cell: |row| calendar(row["start"].as_f64()),
        },
        Column {
            heading: "SECONDS",
            cell: |row| {
                let seconds = row["duration"].as_f64();
                seconds.map_or_else(String::new, |seconds| seconds.to_string())
            },
        },
        Column {
            heading: "AGENTS",
            cell: |row| {
                let agents = row["agents"].as_array().into_iter().flatten();
                let names: Vec<String> = agents.map(|agent| text_at(agent, "/name")).collect();
                names.join(" ")
            },
        },
    ];
    let document = client.get("/shoal/v1/maintenance")?;
    print_list(form, &document, "machines", &columns)
}
