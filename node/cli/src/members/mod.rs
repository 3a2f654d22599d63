//! The commands about members, and what is told and asked among them.

mod stream;

use serde_json::{Value, json};
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_http::query::encode;

use crate::list::confirm;
use crate::members_flags::{
    EventFlags, ForceLeaveFlags, JoinFlags, MembersCommand, MembersFlags, QueryFlags, RttFlags,
    TagsFlags, WaitFlags,
};
use crate::output::{Column, OutputForm, print_json, print_list, print_text, printable, text_at};
use stream::monitor;

/// Silent members that are named in an error.
const NAMED: usize = 8;

/// Carries out a command about members.
///
/// # Errors
/// What the API says.
pub fn run(client: &Client, form: OutputForm, command: &MembersCommand) -> Result<(), Failure> {
    match command {
        MembersCommand::Members(flags) => members(client, form, flags),
        MembersCommand::Join(flags) => join(client, form, flags),
        MembersCommand::Leave => leave(client, form),
        MembersCommand::ForceLeave(flags) => force_leave(client, form, flags),
        MembersCommand::Tags(flags) => tags(client, form, flags),
        MembersCommand::Event(flags) => event(client, form, flags),
        MembersCommand::Query(flags) => query(client, form, flags),
        MembersCommand::Reachability(flags) => reachability(client, form, flags),
        MembersCommand::Rtt(flags) => rtt(client, form, flags),
        MembersCommand::Monitor(flags) => monitor(client, form, flags),
        MembersCommand::Info => info(client, form),
    }
}

/// `shoal members`.
fn members(client: &Client, form: OutputForm, flags: &MembersFlags) -> Result<(), Failure> {
    let mut conditions = Vec::new();
    for (key, value) in [("status", &flags.status), ("role", &flags.role)] {
        if let Some(value) = value {
            conditions.push(format!("{key}={}", encode(value)));
        }
    }
    for (key, values) in [("name", &flags.name), ("tag", &flags.tag)] {
        let all = values.iter();
        conditions.extend(all.map(|value| format!("{key}={}", encode(value))));
    }
    let mut path = "/shoal/v1/members".to_owned();
    if !conditions.is_empty() {
        path = format!("{path}?{}", conditions.join("&"));
    }
    let mut columns = vec![
        column("NAME", name_of),
        column("ADDR", |row| text_at(row, "/addr")),
        column("STATUS", |row| text_at(row, "/status")),
        column("ROLES", |row| text_at(row, "/tags/roles")),
        column("GENERATION", |row| text_at(row, "/generation")),
        column("ID", |row| text_at(row, "/id")),
    ];
    if flags.detailed {
        columns.push(column("TAGS", tags_of));
    }
    print_list(form, &client.get(&path)?, "members", &columns)
}

fn column(heading: &'static str, cell: fn(&Value) -> String) -> Column {
    Column { heading, cell }
}

/// A member's name, and whether another one keeps it.
fn name_of(row: &Value) -> String {
    let name = text_at(row, "/name");
    match row["name_taken_by"].is_string() {
        true => format!("{name} (taken)"),
        false => name,
    }
}

fn tags_of(row: &Value) -> String {
    let tags = row["tags"].as_object().into_iter().flatten();
    let tags = tags.map(|(key, value)| format!("{key}={}", value.as_str().unwrap_or_default()));
    tags.collect::<Vec<_>>().join(",")
}

/// `shoal join`.
fn join(client: &Client, form: OutputForm, flags: &JoinFlags) -> Result<(), Failure> {
    let body = json!({ "addresses": flags.addresses });
    let document = client.post("/shoal/v1/members/join", &body)?;
    let silent = document["silent"].as_array().into_iter().flatten();
    let silent: Vec<&str> = silent.filter_map(Value::as_str).collect();
    let silent = silent.join(", ");
    let contacted = text_at(&document, "/contacted");
    let mut line = format!("{contacted} of {} responded\n", flags.addresses.len());
    if !silent.is_empty() {
        line += &format!("no response from {silent}; the node keeps retrying\n");
    }
    confirm(form, &document, &line)?;
    if contacted == "0" {
        return Err(Failure::new(
            Exit::Failed,
            format!("no join address responded: {silent}"),
            "check that those nodes are running, that their gossip port is open for UDP or TCP, and that they \
             have the same `cluster` and gossip key",
        ));
    }
    if document["name_taken_by"].is_string() {
        return Err(Failure::new(
            Exit::Failed,
            format!(
                "another live node, {}, has this node's name",
                text_at(&document, "/name_taken_by")
            ),
            "restart this node with a different --name",
        ));
    }
    Ok(())
}

/// `shoal leave`.
fn leave(client: &Client, form: OutputForm) -> Result<(), Failure> {
    let document = client.post("/shoal/v1/members/leave", &json!({}))?;
    confirm(
        form,
        &document,
        "the node is leaving the cluster and shutting down\n",
    )
}

/// `shoal force-leave`.
fn force_leave(client: &Client, form: OutputForm, flags: &ForceLeaveFlags) -> Result<(), Failure> {
    let body = json!({ "member": flags.member, "prune": flags.prune });
    let document = client.post("/shoal/v1/members/remove", &body)?;
    let how = match flags.prune {
        true => "is removed from the list",
        false => "is marked as left",
    };
    confirm(
        form,
        &document,
        &format!("{} {how}\n", printable(&flags.member)),
    )
}

/// `shoal tags`.
fn tags(client: &Client, form: OutputForm, flags: &TagsFlags) -> Result<(), Failure> {
    let set: serde_json::Map<String, Value> = (flags.set.iter())
        .map(|(key, value)| (key.clone(), Value::from(value.as_str())))
        .collect();
    let document = match set.is_empty() && flags.delete.is_empty() {
        true => client.get("/shoal/v1/members/self")?,
        false => {
            let body = json!({ "set": set, "delete": flags.delete });
            client.post("/shoal/v1/members/tags", &body)?
        }
    };
    match form {
        OutputForm::Json => print_json(&document),
        OutputForm::Table => {
            let tags = document["tags"].as_object().into_iter().flatten();
            let lines = tags.map(|(key, value)| {
                let value = value.as_str().unwrap_or_default();
                format!("{}={}\n", printable(key), printable(value))
            });
            print_text(&lines.collect::<String>())
        }
    }
}

/// `shoal event`.
fn event(client: &Client, form: OutputForm, flags: &EventFlags) -> Result<(), Failure> {
    let body = json!({
        "name": flags.name,
        "payload": flags.payload,
        "coalesce": flags.coalesce,
    });
    let document = client.post("/shoal/v1/members/event", &body)?;
    confirm(
        form,
        &document,
        &format!("broadcast event {}\n", printable(&flags.name)),
    )
}

/// `shoal query`. Its end is that of no answer if nobody answered.
fn query(client: &Client, form: OutputForm, flags: &QueryFlags) -> Result<(), Failure> {
    let tags: serde_json::Map<String, Value> = (flags.tag.iter())
        .map(|(key, value)| (key.clone(), Value::from(value.as_str())))
        .collect();
    if tags.len() < flags.tag.len() {
        let why = "--tag names the same tag twice";
        let hint = "combine the values in one pattern: --tag 'zone=b|c'";
        return Err(Failure::new(Exit::Usage, why, hint));
    }
    let mut body = json!({
        "name": flags.name,
        "payload": flags.payload,
        "nodes": flags.node,
        "tags": tags,
        "relay": flags.relay,
    });
    if let Some(timeout) = flags.timeout {
        body["timeout_seconds"] = timeout.as_secs_f64().into();
    }
    let document = client.post("/shoal/v1/members/query", &body)?;
    if form == OutputForm::Json {
        return print_json(&document);
    }
    let none = Vec::new();
    let answers = document["answers"].as_array().unwrap_or(&none);
    let lines = answers.iter().map(|answer| {
        let payload = answer["payload"]
            .as_str()
            .or(answer["payload_base64"].as_str());
        let payload = payload.unwrap_or_default().trim_end_matches('\n');
        let name = printable(&text_at(answer, "/name"));
        let lines = payload.lines().map(printable).collect::<Vec<_>>();
        format!("{name}: {}\n", lines.join("\n    "))
    });
    let text: String = lines.collect();
    let acks = document["acks"].as_array().map_or(0, Vec::len);
    print_text(&format!(
        "{text}{} responses, {acks} of {} members acknowledged\n",
        answers.len(),
        text_at(&document, "/asked")
    ))
}

/// `shoal reachability`.
fn reachability(client: &Client, form: OutputForm, flags: &WaitFlags) -> Result<(), Failure> {
    let mut body = json!({});
    if let Some(timeout) = flags.timeout {
        body["timeout_seconds"] = timeout.as_secs_f64().into();
    }
    let document = client.post("/shoal/v1/members/reachability", &body)?;
    let none = Vec::new();
    let silent = document["silent"].as_array().unwrap_or(&none);
    let names: Vec<String> = (silent.iter())
        .map(|row| {
            format!(
                "{} ({})",
                printable(&text_at(row, "/name")),
                text_at(row, "/addr")
            )
        })
        .collect();
    let acks = document["acks"].as_array().map_or(0, Vec::len);
    let line = format!(
        "{acks} of {} members responded\n",
        text_at(&document, "/asked")
    );
    confirm(form, &document, &line)?;
    match names.is_empty() {
        true => Ok(()),
        false => Err(Failure::new(
            Exit::Failed,
            format!("no response from {}", some_of(&names)),
            "they may be down, or the network may be losing packets; try again with a longer --timeout",
        )),
    }
}

/// The first few of many, and how many more there are.
pub(super) fn some_of(names: &[String]) -> String {
    let (first, rest) = names.split_at(names.len().min(NAMED));
    let first = first.join(", ");
    match rest.len() {
        0 => first,
        more => format!("{first} and {more} more, listed by `-o json`"),
    }
}

/// `shoal rtt`.
fn rtt(client: &Client, form: OutputForm, flags: &RttFlags) -> Result<(), Failure> {
    let mut path = format!("/shoal/v1/members/rtt?from={}", encode(&flags.from));
    if let Some(to) = &flags.to {
        path += &format!("&to={}", encode(to));
    }
    let document = client.get(&path)?;
    let trip = document["rtt_seconds"].as_f64().unwrap_or_default();
    let line = format!(
        "{} to {}: {:.3} ms\n",
        printable(&text_at(&document, "/from")),
        printable(&text_at(&document, "/to")),
        trip * 1000.0
    );
    confirm(form, &document, &line)
}

/// `shoal info`.
fn info(client: &Client, form: OutputForm) -> Result<(), Failure> {
    let document = client.get("/shoal/v1/members/self")?;
    if form == OutputForm::Json {
        return print_json(&document);
    }
    let mut lines = String::new();
    for (label, pointer) in [
        ("name", "/name"),
        ("id", "/id"),
        ("addr", "/addr"),
        ("status", "/status"),
        ("generation", "/generation"),
        ("version", "/version"),
        ("joined", "/joined"),
        ("event clock", "/event_time"),
        ("query clock", "/query_time"),
        ("queued broadcasts", "/queued/broadcasts"),
    ] {
        lines += &format!("{label:<18}{}\n", printable(&text_at(&document, pointer)));
    }
    if document["name_taken_by"].is_string() {
        let holder = printable(&text_at(&document, "/name_taken_by"));
        lines += &format!("{:<18}{holder}\n", "name conflict");
    }
    for (status, count) in document["members"].as_object().into_iter().flatten() {
        lines += &format!("{:<18}{count}\n", format!("members {status}"));
    }
    lines += &format!("{:<18}{}\n", "tags", printable(&tags_of(&document)));
    print_text(&lines)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_few_are_named_and_the_rest_is_counted() {
        let names: Vec<String> = (1..=NAMED + 3).map(|number| format!("n{number}")).collect();
        assert_eq!(some_of(&names[..2]), "n1, n2");
        assert!(some_of(&names[..NAMED]).ends_with("n7, n8"));
        assert!(some_of(&names).contains("n8 and 3 more"));
    }

    #[test]
    fn a_name_that_another_keeps_is_marked() {
        assert_eq!(name_of(&json!({ "name": "db" })), "db");
        let taken = json!({ "name": "db", "name_taken_by": "0a" });
        assert_eq!(name_of(&taken), "db (taken)");
    }
}
