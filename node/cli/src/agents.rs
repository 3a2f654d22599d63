//! The commands about agents: the list, `gone`, `cordon`, `undrain`.

use serde_json::{Value, json};
use shoal_client::client::Client;
use shoal_host::failure::Failure;
use shoal_http::query::encode;

use crate::agents_flags::{AgentsFlags, GoneFlags, UndrainFlags};
use crate::ask;
use crate::list::confirm;
use crate::output::{Column, OutputForm, print_list, printable, sums, text_at};

/// `shoal agents`.
///
/// # Errors
/// What the API says.
pub fn agents(client: &Client, form: OutputForm, flags: &AgentsFlags) -> Result<(), Failure> {
    macro_rules! column {
        ($heading:literal, $pointer:literal) => {
            Column {
                heading: $heading,
                cell: |row| text_at(row, $pointer),
            }
        };
    }
    if flags.gone {
        let columns = [
            column!("NAME", "/name"),
            column!("HTTP", "/http"),
            Column {
                heading: "GONE SINCE",
                cell: |row| crate::output::calendar(row["since"].as_f64()),
            },
            column!("ID", "/id"),
        ];
        let document = client.get("/shoal/v1/agents?gone=true")?;
        return print_list(form, &document, "gone", &columns);
    }
    let mut columns = vec![
        column!("NAME", "/name"),
        Column {
            heading: "STATUS",
            cell: standing,
        },
        column!("HTTP", "/http"),
        Column {
            heading: "RESOURCES",
            cell: |row| sums(&text_at(row, "/resources")),
        },
        Column {
            heading: "FREE",
            cell: |row| sums(&text_at(row, "/free")),
        },
        column!("TASKS", "/tasks"),
        column!("ID", "/id"),
    ];
    let mut document = client.get("/shoal/v1/agents")?;
    if let (OutputForm::Table, Some(rows)) = (form, document["agents"].as_array_mut()) {
        rows.sort_by_cached_key(|row| text_at(row, "/name"));
        if rows.iter().any(|row| row["domain"].is_string()) {
            columns.insert(3, column!("DOMAIN", "/domain"));
        }
    }
    print_list(form, &document, "agents", &columns)
}

/// Whether an agent is there, and what was ordered of it.
fn standing(row: &Value) -> String {
    let status = text_at(row, "/status");
    match (text_at(row, "/drain/state"), &row["deactivated"]) {
        _ if row["drain"]["phase"] == "migrating" => format!("{status}, draining (migrating)"),
        (state, _) if !state.is_empty() => format!("{status}, {state}"),
        (_, Value::Bool(true)) => format!("{status}, deactivated"),
        (_, _) if row["disk_full"] == true => format!("{status}, disk full"),
        (_, _) if row["disk_read_only"] == true => format!("{status}, disk read-only"),
        (_, _) => status,
    }
}

/// `shoal gone`.
///
/// # Errors
/// What the API says; that it is not confirmed.
pub fn gone(client: &Client, form: OutputForm, flags: &GoneFlags) -> Result<(), Failure> {
    if !flags.yes {
        confirmed(client, &flags.agent, "Mark agent", "as gone")?;
    }
    let document = order(client, &flags.agent, "gone", &json!({}))?;
    let (agent, tasks) = (text_at(&document, "/agent"), text_at(&document, "/tasks"));
    let line = format!("agent {agent} is marked gone, with {tasks} tasks\n");
    confirm(form, &document, &line)
}

/// `shoal cordon`.
///
/// # Errors
/// The API refuses.
pub fn cordon(client: &Client, form: OutputForm, agent: &str) -> Result<(), Failure> {
    let document = order(client, agent, "deactivate", &json!({}))?;
    let (id, tasks) = (text_at(&document, "/agent"), text_at(&document, "/tasks"));
    let line = format!("agent {id} takes no new work; {tasks} tasks keep running\n");
    confirm(form, &document, &line)
}

/// `shoal undrain`.
///
/// # Errors
/// What the API says.
pub fn undrain(client: &Client, form: OutputForm, flags: &UndrainFlags) -> Result<(), Failure> {
    let document = order(client, &flags.agent, "reactivate", &json!({}))?;
    let line = format!("agent {} takes new work\n", text_at(&document, "/agent"));
    confirm(form, &document, &line)
}

pub(crate) fn order(
    client: &Client,
    agent: &str,
    verb: &str,
    body: &Value,
) -> Result<Value, Failure> {
    client.post(&format!("/shoal/v1/agents/{}/{verb}", encode(agent)), body)
}

/// Asks whoever sits at the terminal for the agent's name, so that nobody loses one by a habit.
pub(crate) fn confirmed(
    client: &Client,
    agent: &str,
    before: &str,
    after: &str,
) -> Result<(), Failure> {
    let follows = "its tasks are killed, its volumes are lost, and its id is refused permanently";
    ask::need_terminal(&format!("marking agent '{agent}' as gone"), follows)?;
    let document = client.get("/shoal/v1/agents")?;
    let rows = document["agents"].as_array();
    let meant = rows
        .into_iter()
        .flatten()
        .find(|row| row["id"] == agent || row["name"] == agent);
    let (name, what) = match meant {
        Some(row) => (
            text_at(row, "/name"),
            format!(
                "{} ({}, {}) with {} tasks",
                printable(&text_at(row, "/name")),
                text_at(row, "/id"),
                standing(row),
                text_at(row, "/tasks")
            ),
        ),
        None => (agent.to_owned(), printable(agent)),
    };
    let question = format!("{before} {what} {after}? If you confirm, {follows}. Type its name: ");
    ask::ask(&question, &name)
}
