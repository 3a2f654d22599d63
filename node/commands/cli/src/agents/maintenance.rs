//! `shoal maintenance`: schedules, starts and ends the maintenance of machines.

use std::time::Duration;

use clap::{Args, Subcommand};
use serde_json::Value;
use shoal_client::client::Client;
use shoal_host::clock;
use shoal_host::failure::Failure;
use shoal_http::query::encode;
use shoal_v1::maintenance::{
    MachineMaintenance, MaintenanceChanged, MaintenanceList, NewMaintenanceWindow,
};
use shoal_v1::responses::Empty;

use crate::flags::seconds;
use crate::list::confirm;
use crate::output::{ColumnOf, OutputForm, calendar, optional, print_rows};
use crate::response::{read, to_json};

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
    /// Drain and reboot machines in turn, and wait for each to return.
    Reboot(crate::agents::reboot::RebootFlags),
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

/// `shoal maintenance cancel`, `down` and `up`.
#[derive(Args, Clone, Debug)]
pub struct MachineFlags {
    /// The machine's hostname or address, or the id or name of an agent on it.
    pub machine: String,
}

/// `shoal maintenance`.
///
/// # Errors
/// The API refuses.
pub fn run(
    client: &Client,
    form: OutputForm,
    command: Option<&MaintenanceCommand>,
) -> Result<(), Failure> {
    let order = |machine: &str, verb: &str, body: &Value, line: &dyn Fn(&str, usize) -> String| {
        let path = format!("/shoal/v1/maintenance/{}/{verb}", encode(machine));
        let document = client.post(&path, body)?;
        let MaintenanceChanged { machine, tasks } = read(&document)?;
        confirm(form, &document, &line(machine.as_str(), tasks))
    };
    let empty = to_json(&Empty {});
    match command {
        None | Some(MaintenanceCommand::List) => list(client, form),
        Some(MaintenanceCommand::Reboot(flags)) => crate::agents::reboot::run(client, form, flags),
        Some(MaintenanceCommand::Schedule(flags)) => {
            let start = Some(clock::calendar().as_seconds() + flags.after.as_secs_f64());
            let duration = flags.duration.map(|duration| duration.as_secs_f64());
            let body = to_json(&NewMaintenanceWindow { start, duration });
            let start = calendar(start);
            order(&flags.machine, "schedule", &body, &|machine, _| {
                format!("machine {machine} is scheduled for maintenance from {start}\n")
            })
        }
        Some(MaintenanceCommand::Cancel(flags)) => {
            order(&flags.machine, "cancel", &empty, &|machine, _| {
                format!("cancelled the maintenance of machine {machine}\n")
            })
        }
        Some(MaintenanceCommand::Down(flags)) => {
            order(&flags.machine, "down", &empty, &|machine, tasks| {
                format!("machine {machine} is down, with {tasks} tasks\n")
            })
        }
        Some(MaintenanceCommand::Up(flags)) => {
            order(&flags.machine, "up", &empty, &|machine, _| {
                format!("machine {machine} is up: its agents can register again\n")
            })
        }
    }
}

fn list(client: &Client, form: OutputForm) -> Result<(), Failure> {
    let columns: [ColumnOf<MachineMaintenance>; 5] = [
        ColumnOf::new("MACHINE", |row| row.machine.as_str().to_owned()),
        ColumnOf::new("MODE", |row| row.mode.clone()),
        ColumnOf::new("FROM", |row| calendar(Some(row.start))),
        ColumnOf::new("SECONDS", |row| optional(row.duration)),
        ColumnOf::new("AGENTS", |row| {
            let names = row.agents.iter().map(|agent| agent.name.as_str());
            names.collect::<Vec<_>>().join(" ")
        }),
    ];
    let document = client.get("/shoal/v1/maintenance")?;
    let list: MaintenanceList = read(&document)?;
    print_rows(form, &document, &list.machines, &columns)
}
