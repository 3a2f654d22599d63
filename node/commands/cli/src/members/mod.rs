//! The gossip commands: membership, tags, user events and queries.

pub mod flags;
mod stream;

use std::collections::BTreeMap;

use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_http::query::encode;
use shoal_v1::members::{
    ChangeTags, JoinMembers, JoinResult, ListedMember, LocalMember, MemberInfo, MemberList,
    NewQuery, NewUserEvent, ProbeMembers, QueryResult, Reachability, RemoveMember, RoundTrip,
};
use shoal_v1::responses::Empty;

use self::flags::{
    EventFlags, ForceLeaveFlags, JoinFlags, MembersCommand, MembersFlags, QueryFlags, RttFlags,
    TagsFlags, WaitFlags,
};
use crate::list::confirm;
use crate::output::{
    ColumnOf, OutputForm, optional, print_json, print_rows, print_text, printable,
};
use crate::response::{read, to_json};
use stream::monitor;

/// How many unresponsive members an error names.
const NAMED: usize = 8;

/// Runs a gossip command.
///
/// # Errors
/// The API refuses.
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
    let mut columns: Vec<ColumnOf<ListedMember>> = vec![
        ColumnOf::new("NAME", name_of),
        ColumnOf::new("ADDR", |row| row.member.addr.clone()),
        ColumnOf::new("STATUS", |row| row.member.status.clone()),
        ColumnOf::new("ROLES", |row| optional(row.member.tags.get("roles"))),
        ColumnOf::new("GENERATION", |row| row.member.generation.to_string()),
        ColumnOf::new("ID", |row| row.member.id.clone()),
    ];
    if flags.detailed {
        columns.push(ColumnOf::new("TAGS", |row| tags_of(&row.member)));
    }
    let document = client.get(&path)?;
    let list: MemberList = read(&document)?;
    print_rows(form, &document, &list.members, &columns)
}

/// A member's name, marked as taken if another member owns it.
fn name_of(row: &ListedMember) -> String {
    let name = optional(row.member.name.as_ref());
    match row.name_taken_by {
        Some(_) => format!("{name} (taken)"),
        None => name,
    }
}

fn tags_of(member: &MemberInfo) -> String {
    let tags = member
        .tags
        .iter()
        .map(|(key, value)| format!("{key}={value}"));
    tags.collect::<Vec<_>>().join(",")
}

/// `shoal join`.
fn join(client: &Client, form: OutputForm, flags: &JoinFlags) -> Result<(), Failure> {
    let addresses = flags.addresses.clone();
    let body = to_json(&JoinMembers { addresses });
    let document = client.post("/shoal/v1/members/join", &body)?;
    let joined: JoinResult = read(&document)?;
    let (contacted, silent) = (joined.contacted, joined.silent.join(", "));
    let mut line = format!("{contacted} of {} responded\n", flags.addresses.len());
    if !silent.is_empty() {
        line += &format!("no response from {silent}; the node keeps retrying\n");
    }
    confirm(form, &document, &line)?;
    if contacted == 0 {
        return Err(Failure::new(
            Exit::Failed,
            format!("no join address responded: {silent}"),
            "check that those nodes are running, that their gossip port is open for UDP or TCP, and that they \
             have the same `cluster` and gossip key",
        ));
    }
    if let Some(holder) = joined.name_taken_by {
        return Err(Failure::new(
            Exit::Failed,
            format!("another live node, {holder}, has this node's name"),
            "restart this node with a different --name",
        ));
    }
    Ok(())
}

/// `shoal leave`.
fn leave(client: &Client, form: OutputForm) -> Result<(), Failure> {
    let document = client.post("/shoal/v1/members/leave", &to_json(&Empty {}))?;
    confirm(
        form,
        &document,
        "the node is leaving the cluster and shutting down\n",
    )
}

/// `shoal force-leave`.
fn force_leave(client: &Client, form: OutputForm, flags: &ForceLeaveFlags) -> Result<(), Failure> {
    let body = to_json(&RemoveMember {
        member: flags.member.clone(),
        prune: flags.prune,
    });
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
    let change = ChangeTags {
        set: flags.set.iter().cloned().collect(),
        delete: flags.delete.clone(),
    };
    let document = match change == ChangeTags::default() {
        true => client.get("/shoal/v1/members/self")?,
        false => client.post("/shoal/v1/members/tags", &to_json(&change))?,
    };
    let tags = read::<LocalMember>(&document)?.member.tags;
    let line =
        |(key, value): (&String, &String)| format!("{}={}\n", printable(key), printable(value));
    confirm(form, &document, &tags.iter().map(line).collect::<String>())
}

/// `shoal event`.
fn event(client: &Client, form: OutputForm, flags: &EventFlags) -> Result<(), Failure> {
    let body = to_json(&NewUserEvent {
        name: flags.name.clone(),
        payload: Some(flags.payload.clone()),
        payload_base64: None,
        coalesce: flags.coalesce,
    });
    let document = client.post("/shoal/v1/members/event", &body)?;
    confirm(
        form,
        &document,
        &format!("broadcast event {}\n", printable(&flags.name)),
    )
}

/// `shoal query`. It succeeds even if no member responds.
fn query(client: &Client, form: OutputForm, flags: &QueryFlags) -> Result<(), Failure> {
    let tags: BTreeMap<String, String> = flags.tag.iter().cloned().collect();
    if tags.len() < flags.tag.len() {
        let why = "--tag names the same tag twice";
        let hint = "combine the values in one pattern: --tag 'zone=b|c'";
        return Err(Failure::new(Exit::Usage, why, hint));
    }
    let body = to_json(&NewQuery {
        name: flags.name.clone(),
        payload: Some(flags.payload.clone()),
        payload_base64: None,
        nodes: flags.node.clone(),
        tags,
        timeout_seconds: flags.timeout.map(|timeout| timeout.as_secs_f64()),
        relay: flags.relay,
    });
    let document = client.post("/shoal/v1/members/query", &body)?;
    let QueryResult {
        asked,
        acks,
        answers,
    } = read(&document)?;
    let mut text = String::new();
    let (responses, acks) = (answers.len(), acks.len());
    for answer in answers {
        let payload = optional(answer.payload.payload.or(answer.payload.payload_base64));
        let lines = payload.trim_end_matches('\n').lines().map(printable);
        let lines = lines.collect::<Vec<_>>().join("\n    ");
        text += &format!("{}: {lines}\n", printable(&answer.name));
    }
    text += &format!("{responses} responses, {acks} of {asked} members acknowledged\n");
    confirm(form, &document, &text)
}

/// `shoal reachability`.
fn reachability(client: &Client, form: OutputForm, flags: &WaitFlags) -> Result<(), Failure> {
    let timeout_seconds = flags.timeout.map(|timeout| timeout.as_secs_f64());
    let body = to_json(&ProbeMembers { timeout_seconds });
    let document = client.post("/shoal/v1/members/reachability", &body)?;
    let Reachability {
        asked,
        acks,
        silent,
    } = read(&document)?;
    let describe = |row: MemberInfo| format!("{} ({})", printable(&optional(row.name)), row.addr);
    let names: Vec<String> = silent.into_iter().map(describe).collect();
    let line = format!("{} of {asked} members responded\n", acks.len());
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

/// Joins the first names, and counts the rest.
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
    let trip: RoundTrip = read(&document)?;
    let line = format!(
        "{} to {}: {:.3} ms\n",
        printable(&optional(trip.from)),
        printable(&optional(trip.to)),
        trip.rtt_seconds * 1000.0
    );
    confirm(form, &document, &line)
}

/// `shoal info`.
fn info(client: &Client, form: OutputForm) -> Result<(), Failure> {
    let document = client.get("/shoal/v1/members/self")?;
    if form == OutputForm::Json {
        return print_json(&document);
    }
    let own: LocalMember = read(&document)?;
    let tags = tags_of(&own.member);
    let mut lines = String::new();
    let mut add = |label: &str, value: &str| lines += &format!("{label:<18}{}\n", printable(value));
    add("name", &optional(own.member.name));
    add("id", &own.member.id);
    add("addr", &own.member.addr);
    add("status", &own.member.status);
    add("generation", &own.member.generation.to_string());
    add("version", &own.version);
    add("joined", &own.joined.to_string());
    add("event clock", &own.event_time.to_string());
    add("query clock", &own.query_time.to_string());
    add("queued broadcasts", &own.queued.broadcasts.to_string());
    if let Some(holder) = &own.name_taken_by {
        add("name conflict", holder);
    }
    for (status, count) in own.members {
        add(&format!("members {status}"), &count.to_string());
    }
    add("tags", &tags);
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
        let mut row = ListedMember::default();
        row.member.name = Some("db".to_owned());
        assert_eq!(name_of(&row), "db");
        row.name_taken_by = Some("0a".to_owned());
        assert_eq!(name_of(&row), "db (taken)");
    }
}
