//! The commands that list: the leader and tasks.

use serde_json::Value;
use shoal_client::client::Client;
use shoal_host::failure::Failure;
use shoal_http::query::encode;

use crate::flags::TasksFlags;
use crate::output::{Column, OutputForm, print_json, print_list, print_text, sums, text_at};

/// A column whose cell is the text at a pointer; a list's items are joined by commas.
macro_rules! column {
    ($heading:literal, $pointer:literal) => {
        Column {
            heading: $heading,
            cell: |row| match row.pointer($pointer).and_then(Value::as_array) {
                Some(items) => {
                    let texts = items.iter().filter_map(Value::as_str);
                    texts.collect::<Vec<_>>().join(",")
                }
                None => text_at(row, $pointer),
            },
        }
    };
}

/// `shoal leader`.
///
/// # Errors
/// Any error of the API.
pub fn leader(client: &Client, form: OutputForm) -> Result<(), Failure> {
    let document = client.get("/shoal/v1/leader")?;
    match form {
        OutputForm::Json => print_json(&document),
        OutputForm::Table => {
            let shoal_v1::quorum::Leader {
                name,
                id,
                http,
                peer,
                term,
                pid,
                ..
            } = crate::response::read(&document)?;
            print_text(&format!(
                "name  {name}\nid    {id}\nhttp  {http}\npeer  {peer}\nterm  {term}\npid   {pid}\n"
            ))
        }
    }
}

/// `shoal tasks`.
///
/// # Errors
/// Any error of the API.
pub fn tasks(client: &Client, form: OutputForm, flags: &TasksFlags) -> Result<(), Failure> {
    // A master of release 0.1.0 would ignore the filter.
    if let Some(name) = &flags.name {
        crate::names::require(client, name)?;
    }
    let all = flags.all.then(|| "true".to_owned());
    let path = filtered(
        "/shoal/v1/tasks",
        &[
            ("name", &flags.name),
            ("all", &all),
            ("framework", &flags.framework),
            ("agent", &flags.agent),
            ("state", &flags.state),
        ],
    );
    let mut columns = vec![
        column!("TASK", "/id"),
        Column {
            heading: "STATE",
            cell: |row| match row.pointer("/orphan") {
                Some(Value::Bool(true)) => format!("{} (orphan)", text_at(row, "/state")),
                Some(_) | None => text_at(row, "/state"),
            },
        },
        Column {
            heading: "EXIT",
            cell: exit_of,
        },
        column!("AGENT", "/agent_name"),
        column!("FRAMEWORK", "/framework_name"),
        Column {
            heading: "RESOURCES",
            cell: |row| sums(&text_at(row, "/resources")),
        },
    ];
    let document = client.get(&path)?;
    let mut rows = document["tasks"].as_array().into_iter().flatten();
    if rows.any(|row| row["index"].is_u64()) {
        columns.push(column!("INDEX", "/index"));
    }
    print_list(form, &document, "tasks", &columns)
}

/// A path with those parameters that were given.
pub fn filtered(path: &str, parameters: &[(&str, &Option<String>)]) -> String {
    let given = parameters.iter().filter_map(|(name, value)| {
        let value = value.as_deref()?;
        Some(format!("{name}={}", encode(value)))
    });
    let given: Vec<String> = given.collect();
    match given.is_empty() {
        true => path.to_owned(),
        false => format!("{path}?{}", given.join("&")),
    }
}

fn exit_of(row: &Value) -> String {
    match (text_at(row, "/exit/code"), text_at(row, "/exit/signal")) {
        (code, _) if !code.is_empty() => code,
        (_, signal) if !signal.is_empty() => format!("signal {signal}"),
        _ => String::new(),
    }
}

/// Prints the API's response as JSON, or one line of text.
pub fn confirm(form: OutputForm, document: &Value, line: &str) -> Result<(), Failure> {
    match form {
        OutputForm::Json => print_json(document),
        OutputForm::Table => print_text(line),
    }
}
