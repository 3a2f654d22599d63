//! The commands about agents: the list, `gone`, `drain`, `undrain`.

use std::io::{self, IsTerminal, Write};
use std::thread::sleep;
use std::time::Instant;

use serde_json::{Value, json};
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_http::query::encode;

use crate::agents_flags::{AgentsFlags, DrainFlags, GoneFlags, UndrainFlags};
use crate::list::confirm;
use crate::output::{Column, OutputForm, print_list, printable, sums, text_at};
use crate::{ask, limits};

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
    let line = format!("agent {agent} is gone for ever, with {tasks} tasks\n");
    confirm(form, &document, &line)
}

/// `shoal drain`.
///
/// # Errors
/// What the API says; [`Exit::Failed`] if it takes longer than was to be waited for.
pub fn drain(client: &Client, form: OutputForm, flags: &DrainFlags) -> Result<(), Failure> {
    let agent = &flags.agent;
    if flags.keep_tasks {
        let document = order(client, agent, "deactivate", &json!({}))?;
        let (id, tasks) = (text_at(&document, "/agent"), text_at(&document, "/tasks"));
        let line = format!("agent {id} takes no new work; {tasks} tasks go on\n");
        return confirm(form, &document, &line);
    }
    if flags.mark_gone && !flags.yes {
        confirmed(client, agent, "Drain agent", "and mark it as gone")?;
    }
    let grace = flags.grace.map(|grace| grace.as_secs_f64());
    let body = json!({ "grace": grace, "mark_gone": flags.mark_gone });
    let document = order(client, agent, "drain", &body)?;
    let id = text_at(&document, "/agent");
    if !flags.wait {
        let tasks = text_at(&document, "/tasks");
        return confirm(
            form,
            &document,
            &format!("draining {id}, ending {tasks} tasks\n"),
        );
    }
    let document = wait_until_empty(client, &id, flags)?;
    let word = match text_at(&document, "/drain/state").as_str() {
        "" => "is gone",
        _ => "is drained",
    };
    confirm(form, &document, &format!("agent {id} {word}\n"))
}

/// Looks again and again; on a terminal one line says how far it is. Gives the agent's row once it is
/// empty; of one that is gone, what is left of it.
fn wait_until_empty(client: &Client, id: &str, flags: &DrainFlags) -> Result<Value, Failure> {
    let until = flags.timeout.map(|timeout| Instant::now() + timeout);
    let shows = io::stderr().is_terminal();
    loop {
        let document = client.get("/shoal/v1/agents?gone=true")?;
        let row = |list: &str| {
            let rows = document[list].as_array().cloned().unwrap_or_default();
            rows.into_iter().find(|row| row["id"] == id)
        };
        let found = row("agents");
        let over = match &found {
            Some(row) => row["drain"]["state"] == "drained" && !flags.mark_gone,
            None => true,
        };
        let tasks = found.as_ref().map(|row| text_at(row, "/tasks"));
        if shows {
            let left = tasks.clone().unwrap_or_default();
            let line = match over {
                true => "\r\x1b[K".to_owned(),
                false => format!("\r{id}: {left} tasks left\x1b[K"),
            };
            // Who has no standard error misses nothing but this.
            let _ = write!(io::stderr(), "{line}");
        }
        if over {
            let left = || row("gone").unwrap_or_else(|| json!({ "id": id }));
            return Ok(found.unwrap_or_else(left));
        }
        if found.as_ref().is_some_and(|row| row["drain"].is_null()) {
            let error = format!("agent {id} is not drained any more: somebody reactivated it");
            return Err(Failure::new(Exit::Failed, error, ""));
        }
        if until.is_some_and(|until| until <= Instant::now()) {
            let left = tasks.unwrap_or_default();
            return Err(Failure::new(
                Exit::Failed,
                format!(
                    "agent {id} is not empty: {left} tasks have not ended, or their ends are not acknowledged"
                ),
                "it goes on draining; `shoal tasks --agent` lists them, a smaller --grace hurries them",
            ));
        }
        sleep(limits::CLIENT_POLL_MAX);
    }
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

fn order(client: &Client, agent: &str, verb: &str, body: &Value) -> Result<Value, Failure> {
    client.post(&format!("/shoal/v1/agents/{}/{verb}", encode(agent)), body)
}

/// Asks whoever sits at the terminal for the agent's name, so that nobody loses one by a habit.
fn confirmed(client: &Client, agent: &str, before: &str, after: &str) -> Result<(), Failure> {
    let follows = "its tasks end, its volumes are lost, its id is never accepted again";
    ask::need_terminal(&format!("that agent '{agent}' is gone"), follows)?;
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
    let question = format!("{before} {what} {after}? Then {follows}. Type its name: ");
    ask::ask(&question, &name)
}
