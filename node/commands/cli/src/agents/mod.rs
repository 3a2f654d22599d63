//! The commands for agents, sites, drains and maintenance. `shoal agents`, `gone`, `cordon` and
//! `undrain` are in this file.

pub mod drain;
pub mod flags;
pub mod maintenance;
pub mod rebalance;
pub mod reboot;
pub mod site;
pub mod site_settings;

use serde::Serialize;
use serde_json::Value;
use shoal_client::client::Client;
use shoal_host::failure::Failure;
use shoal_http::query::encode;
use shoal_v1::agents::{
    AgentList, AgentSummary, END_WAIT_PATH, EndedWait, GoneAgent, OrderedAgent, PATH,
    PlainAgentOrder,
};
use shoal_v1::drain::Phase;

use self::flags::{AgentsFlags, GoneFlags, UndrainFlags};
use crate::foreign::old_master::lacks_route;
use crate::list::confirm;
use crate::output::ask;
use crate::output::placement::counted;
use crate::output::{ColumnOf, OutputForm, calendar, optional, print_rows, printable, sums};
use crate::response::{parse, read, to_json};

/// `shoal agents`.
///
/// # Errors
/// The API refuses.
pub fn agents(client: &Client, form: OutputForm, flags: &AgentsFlags) -> Result<(), Failure> {
    if flags.gone {
        return list_gone(client, form);
    }
    if flags.end_wait {
        return end_wait(client, form, flags);
    }
    let column = |heading, cell| ColumnOf::<AgentSummary> { heading, cell };
    let mut columns = vec![
        column("NAME", |row| row.name.clone()),
        column("STATUS", standing),
        column("HTTP", |row| row.http.clone()),
        column("RESOURCES", |row| brief(&row.resources)),
        column("FREE", |row| brief(&row.free)),
        column("TASKS", |row| row.tasks.to_string()),
        column("ID", |row| row.id.clone()),
    ];
    let document = client.get(PATH)?;
    let mut rows = read::<AgentList>(&document)?.agents;
    rows.sort_by(|a, b| a.name.cmp(&b.name));
    if rows.iter().any(|row| row.domain.is_some()) {
        columns.insert(3, column("DOMAIN", |row| optional(row.domain.as_ref())));
    }
    print_rows(form, &document, &rows, &columns)
}

fn end_wait(client: &Client, form: OutputForm, flags: &AgentsFlags) -> Result<(), Failure> {
    let client = &flags.review.accept.confirm(client);
    let body = PlainAgentOrder {};
    if flags.review.ends(client, form, END_WAIT_PATH, &body)? {
        return Ok(());
    }
    let document = match client.post(END_WAIT_PATH, &to_json(&body)) {
        Err(failure) if lacks_route(&failure) => {
            let error = "this master is too old for --end-wait";
            return Err(Failure::too_old(error, "upgrade the masters"));
        }
        response => response?,
    };
    let line = match read::<EndedWait>(&document)?.agents.len() {
        0 => "Shoal is not waiting for any agent\n".to_owned(),
        count => format!(
            "the wait for {} has ended; they can still reconnect\n",
            counted(count as u32, "agent", "agents")
        ),
    };
    confirm(form, &document, &line)
}

fn list_gone(client: &Client, form: OutputForm) -> Result<(), Failure> {
    let column = |heading, cell| ColumnOf::<GoneAgent> { heading, cell };
    let columns = [
        column("NAME", |row| row.name.clone()),
        column("HTTP", |row| row.http.clone()),
        column("GONE SINCE", |row| calendar(Some(row.since))),
        column("ID", |row| row.id.clone()),
    ];
    let document = client.get(&format!("{PATH}?gone=true"))?;
    let rows = read::<AgentList>(&document)?.gone.unwrap_or_default();
    print_rows(form, &document, &rows, &columns)
}

/// All agents.
pub(crate) fn all(client: &Client) -> Result<Vec<AgentSummary>, Failure> {
    Ok(parse::<AgentList>(client.get(PATH)?)?.agents)
}

/// An agent's connection status, and why it accepts no new work.
fn standing(row: &AgentSummary) -> String {
    let reason = match &row.drain {
        Some(drain) if drain.phase == Some(Phase::Migrating) => "draining (migrating)",
        Some(drain) => &drain.state,
        None if row.deactivated => "deactivated",
        None if row.state == "shutting_down" => "shutting down",
        None if row.disk_full => "disk full",
        None if row.disk_read_only => "disk read-only",
        None => return row.status.clone(),
    };
    format!("{}, {reason}", row.status)
}

/// `shoal gone`.
///
/// The API refuses, or the user does not confirm.
pub fn gone(client: &Client, form: OutputForm, flags: &GoneFlags) -> Result<(), Failure> {
    let client = &flags.review.accept.confirm(client);
    if flags.review.ends(
        client,
        form,
        &order_path(&flags.agent, "gone"),
        &PlainAgentOrder {},
    )? {
        return Ok(());
    }
    if !flags.yes {
        confirmed(client, &flags.agent, "Mark agent", "as gone")?;
    }
    let document = order(client, &flags.agent, "gone", &PlainAgentOrder {})?;
    let OrderedAgent { agent, tasks } = read(&document)?;
    let line = format!("agent {agent} is marked gone, with {tasks} tasks\n");
    confirm(form, &document, &line)
}

/// `shoal cordon`.
///
/// # Errors
/// The API refuses.
pub fn cordon(client: &Client, form: OutputForm, agent: &str) -> Result<(), Failure> {
    let document = order(client, agent, "deactivate", &PlainAgentOrder {})?;
    let OrderedAgent { agent: id, tasks } = read(&document)?;
    let line = format!("agent {id} takes no new work; {tasks} tasks keep running\n");
    confirm(form, &document, &line)
}

/// `shoal undrain`.
///
/// # Errors
/// The API refuses.
pub fn undrain(client: &Client, form: OutputForm, flags: &UndrainFlags) -> Result<(), Failure> {
    let document = order(client, &flags.agent, "reactivate", &PlainAgentOrder {})?;
    let OrderedAgent { agent, .. } = read(&document)?;
    let line = format!("agent {agent} takes new work\n");
    confirm(form, &document, &line)
}

pub(crate) fn order(
    client: &Client,
    agent: &str,
    verb: &str,
    body: &impl Serialize,
) -> Result<Value, Failure> {
    client.post(&order_path(agent, verb), &to_json(body))
}

pub(crate) fn order_path(agent: &str, verb: &str) -> String {
    format!("{PATH}/{}/{verb}", encode(agent))
}

/// Asks the user to type the agent's name, so that a habitual "yes" cannot remove an agent.
pub(crate) fn confirmed(
    client: &Client,
    agent: &str,
    before: &str,
    after: &str,
) -> Result<(), Failure> {
    let follows = "its tasks are killed, its volumes are lost, and its id is refused permanently";
    ask::need_terminal(&format!("marking agent '{agent}' as gone"), follows)?;
    let rows = all(client)?;
    let meant = rows.iter().find(|row| row.id == agent || row.name == agent);
    let (name, what) = match meant {
        Some(row) => (
            row.name.clone(),
            format!(
                "{} ({}, {}) with {} tasks",
                printable(&row.name),
                row.id,
                standing(row),
                row.tasks
            ),
        ),
        None => (agent.to_owned(), printable(agent)),
    };
    let question = format!("{before} {what} {after}? If you confirm, {follows}. Type its name: ");
    ask::ask(&question, &name)
}

/// Resources without `host_ports`, which is the same long list on nearly every agent.
fn brief(resources: &str) -> String {
    let all = sums(resources);
    let shown = all.split("; ").filter(|it| !it.starts_with("host_ports:"));
    Vec::from_iter(shown).join("; ")
}
