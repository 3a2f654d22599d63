//! `shoal roles`, `shoal weights`, `shoal quota` and `shoal why`.

use serde_json::{Map, Value, json};
use shoal_api::{Amount, Weight};
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_http::query::encode;

use crate::flags::{QuotaCommand, QuotaSetFlags, WeightsCommand, WhyFlags};
use crate::list::confirm;
use crate::output::{Column, OutputForm, print_json, print_list, print_text, printable, text_at};
use crate::services::deployments;

/// A column whose cell is the text at a pointer.
macro_rules! column {
    ($heading:literal, $pointer:literal) => {
        Column {
            heading: $heading,
            cell: |row| text_at(row, $pointer),
        }
    };
}

/// `shoal roles`.
///
/// # Errors
/// What the API says.
pub fn roles(client: &Client, form: OutputForm) -> Result<(), Failure> {
    let columns = [
        column!("ROLE", "/role"),
        column!("WEIGHT", "/weight"),
        column!("ALLOCATED", "/allocated"),
        column!("OFFERED", "/offered"),
        column!("RESERVED", "/reserved"),
        column!("GUARANTEED", "/guarantees"),
        column!("LIMIT", "/limits"),
    ];
    print_list(form, &client.get("/shoal/v1/roles")?, "roles", &columns)
}

/// `shoal weights`, with and without a change.
///
/// # Errors
/// What the API says.
pub fn weights(
    client: &Client,
    form: OutputForm,
    command: Option<&WeightsCommand>,
) -> Result<(), Failure> {
    match command {
        None => {
            let columns = [column!("ROLE", "/role"), column!("WEIGHT", "/weight")];
            print_list(form, &client.get("/shoal/v1/roles")?, "roles", &columns)
        }
        Some(WeightsCommand::Set { role, weight }) => {
            if Weight::from_f64(*weight).is_none() {
                let error = format!("a weight is from 0.000001 to 1000000, not {weight}");
                return Err(Failure::new(Exit::Usage, error, ""));
            }
            let path = format!("/shoal/v1/roles/{}/weight", encode(role));
            let document = client.post(&path, &json!({ "weight": weight }))?;
            let line = format!("role {} has weight {weight}\n", printable(role));
            confirm(form, &document, &line)
        }
    }
}

/// `shoal quota`, with and without a change.
///
/// # Errors
/// What the API says; [`Exit::Usage`] for what is no amount.
pub fn quota(
    client: &Client,
    form: OutputForm,
    command: Option<&QuotaCommand>,
) -> Result<(), Failure> {
    match command {
        None => list_quotas(client, form),
        Some(QuotaCommand::Set(flags)) => set_quota(client, form, flags),
        Some(QuotaCommand::Remove { role }) => {
            let path = format!("/shoal/v1/roles/{}/quota", encode(role));
            let document = client.post(&path, &json!({}))?;
            let line = format!("role {} has no quota\n", printable(role));
            confirm(form, &document, &line)
        }
    }
}

fn list_quotas(client: &Client, form: OutputForm) -> Result<(), Failure> {
    let mut document = client.get("/shoal/v1/roles")?;
    if let Some(rows) = document["roles"].as_array_mut() {
        rows.retain(|row| !row["limits"].is_null());
    }
    let columns = [
        column!("ROLE", "/role"),
        column!("GUARANTEED", "/guarantees"),
        column!("LIMIT", "/limits"),
        column!("CONSUMED", "/consumed"),
        column!("OFFERED", "/offered"),
    ];
    print_list(form, &document, "roles", &columns)
}

fn set_quota(client: &Client, form: OutputForm, flags: &QuotaSetFlags) -> Result<(), Failure> {
    let (guarantees, limits) = (amounts(&flags.guarantee)?, amounts(&flags.limit)?);
    if guarantees.is_empty() && limits.is_empty() {
        return Err(Failure::new(
            Exit::Usage,
            "a quota says something: --guarantee, --limit or both are missing",
            "`shoal quota remove ROLE` takes one away",
        ));
    }
    let path = format!("/shoal/v1/roles/{}/quota", encode(&flags.role));
    let body = json!({ "guarantees": guarantees, "limits": limits, "force": flags.force });
    let document = client.post(&path, &body)?;
    let line = format!("role {} has that quota\n", printable(&flags.role));
    confirm(form, &document, &line)
}

/// `cpus:2;mem:512`; unlike resources, zero is an amount.
fn amounts(text: &str) -> Result<Map<String, Value>, Failure> {
    let bad = |part: &str| {
        Failure::new(
            Exit::Usage,
            format!("'{part}' is no amount of a resource"),
            "amounts look like this: cpus:2;mem:512",
        )
    };
    let mut amounts = Map::new();
    for part in text
        .split(';')
        .map(str::trim)
        .filter(|part| !part.is_empty())
    {
        let (name, value) = part.split_once(':').ok_or_else(|| bad(part))?;
        let value: f64 = value.trim().parse().map_err(|_| bad(part))?;
        if value < 0.0 || Amount::from_f64(value).is_none() {
            return Err(bad(part));
        }
        amounts.insert(name.trim().to_owned(), json!(value));
    }
    Ok(amounts)
}

/// `shoal why`.
///
/// # Errors
/// What the API says.
pub fn why(client: &Client, form: OutputForm, flags: &WhyFlags) -> Result<(), Failure> {
    let document = client.get(&format!("/shoal/v1/why/{}", encode(&flags.name)))?;
    match form {
        OutputForm::Json => print_json(&document),
        OutputForm::Table if document["service"].is_string() => {
            print_text(&deployments::tell_why(&document))
        }
        OutputForm::Table => print_text(&tell(&document)),
    }
}

/// A number and what follows it: one thing, or several.
fn counted(count: u64, one: &str, several: &str) -> String {
    let what = if count == 1 { one } else { several };
    format!("{count} {what}")
}

fn tell(document: &Value) -> String {
    let at = |pointer: &str| printable(&text_at(document, pointer));
    let mut text = String::new();
    if let Some(task) = document["task"].as_object() {
        let number = |key: &str| task[key].as_u64().unwrap_or_default();
        text += &format!(
            "task {} waits for {}: {} large enough, {} that free now\n",
            at("/task/id"),
            at("/task/resources"),
            counted(number("large_enough"), "agent is", "agents are"),
            counted(number("free_enough"), "has", "have"),
        );
    }
    text += &format!("framework {} ({})", at("/name"), at("/framework"));
    let number = |key: &str| document[key].as_u64().unwrap_or_default();
    text += &format!(
        " has {} and {}",
        counted(number("tasks"), "task", "tasks"),
        counted(number("offers"), "offer", "offers")
    );
    if document["connected"] == false {
        text += ", and no stream: it gets none before it subscribes";
    }
    text.push('\n');
    if let Some(left) = document["hoarded_for_seconds"].as_f64() {
        text += &format!(
            "it let offers lie while others waited: what was taken back is not offered to it for {left:.0} s, or until it \
             revives its offers\n"
        );
    }
    for role in document["roles"].as_array().into_iter().flatten() {
        text += &tell_role(role);
    }
    if let Some(held) = document["offers_of_others"]
        .as_u64()
        .filter(|held| *held > 0)
    {
        let held = counted(held, "offer is", "offers are");
        text += &format!("{held} out to other frameworks\n");
    }
    text
}

/// What to say of the agents that the API counts under a name: of one, and of several.
const REASONS: &[(&str, &str, &str)] = &[
    (
        "offerable",
        "can be offered to it now",
        "can be offered to it now",
    ),
    (
        "not_connected",
        "has no session, or is not to be used",
        "have no session, or are not to be used",
    ),
    (
        "being_offered",
        "is being offered at this moment",
        "are being offered at this moment",
    ),
    (
        "nothing_free",
        "has nothing free that is worth an offer",
        "have nothing free that is worth an offer",
    ),
    (
        "excluded_by_constraints",
        "does not meet its offer constraints",
        "do not meet its offer constraints",
    ),
    (
        "gpus_not_asked_for",
        "has GPUs, and it lacks GPU_RESOURCES",
        "have GPUs, and it lacks GPU_RESOURCES",
    ),
    (
        "other_region",
        "is in another region than the masters, and it lacks REGION_AWARE",
        "are in another region than the masters, and it lacks REGION_AWARE",
    ),
    (
        "reserved_for_others",
        "has the rest reserved for others, or on terms that it does not know",
        "have the rest reserved for others, or on terms that it does not know",
    ),
    (
        "below_own_minimum",
        "has less free than the least offer that it asks for",
        "have less free than the least offer that it asks for",
    ),
    (
        "quota_limit",
        "is beyond the limit of its role",
        "are beyond the limit of its role",
    ),
    (
        "held_for_guarantees",
        "is held back for what others are guaranteed",
        "are held back for what others are guaranteed",
    ),
    ("filtered", "was declined by it", "were declined by it"),
];

fn tell_role(role: &Value) -> String {
    let at = |pointer: &str| printable(&text_at(role, pointer));
    let share = role["share"].as_f64().unwrap_or_default() * 100.0;
    let mut text = format!("\nrole {}: {share:.1} % of the cluster", at("/role"));
    if role["suppressed"] == true {
        text += ", suppressed: it asked for no offers";
    }
    if let Some(ahead) = role["ahead"].as_u64().filter(|ahead| *ahead > 0) {
        let ahead = counted(ahead, "other comes", "others come");
        text += &format!(", {ahead} first");
    }
    text.push('\n');
    if role["quota"].is_object() {
        text += &format!(
            "  quota of {}: guaranteed {}, at most {}, consumed {}\n",
            at("/quota/role"),
            at("/quota/guarantees"),
            at("/quota/limits"),
            at("/quota/consumed")
        );
    }
    if let Some(least) = role["own_minimum"].as_array() {
        let least: Vec<String> = least
            .iter()
            .filter_map(Value::as_str)
            .map(printable)
            .collect();
        text += &match least.is_empty() {
            true => "  it takes offers of any size\n".to_owned(),
            false => format!("  it wants offers of at least {}\n", least.join(", or ")),
        };
    }
    for (key, one, several) in REASONS {
        let count = role["agents"][*key].as_u64().unwrap_or_default();
        if count == 0 {
            continue;
        }
        text += &match count {
            1 => format!("  {count:>6} agent {one}"),
            _ => format!("  {count:>6} agents {several}"),
        };
        if let (true, Some(left)) = (*key == "filtered", role["filtered_for_seconds"].as_f64()) {
            text += &format!("; the first filter ends in {left:.0} s");
        }
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_least_offer_of_a_framework_is_told() {
        let told = |own: Value| {
            let agents = json!({"below_own_minimum": 3, "offerable": 0});
            tell_role(&json!({"role": "web", "own_minimum": own, "agents": agents}))
        };
        let some = told(json!(["cpus:8", "gpus:1; mem:64"]));
        assert!(some.contains("  it wants offers of at least cpus:8, or gpus:1; mem:64\n"));
        assert!(
            some.contains("     3 agents have less free than the least offer that it asks for\n")
        );
        assert!(told(json!([])).contains("  it takes offers of any size\n"));
        assert!(!told(Value::Null).contains("offers of"));
    }

    #[test]
    fn one_is_not_told_of_as_several() {
        let told = |count: u64| {
            let agents = json!({"gpus_not_asked_for": count});
            let role = json!({"role": "web", "ahead": count, "agents": agents});
            tell(&json!({
                "task": {"id": "big", "large_enough": count, "free_enough": count},
                "tasks": count, "offers": count, "offers_of_others": count, "roles": [role],
            }))
        };
        let (one, two) = (told(1), told(2));
        for part in [
            ": 1 agent is large enough, 1 has that free now\n",
            " has 1 task and 1 offer\n",
            ", 1 other comes first\n",
            "     1 agent has GPUs, and it lacks GPU_RESOURCES\n",
            "1 offer is out to other frameworks\n",
        ] {
            assert!(one.contains(part), "{part} is not in {one}");
        }
        for part in [
            ": 2 agents are large enough, 2 have that free now\n",
            " has 2 tasks and 2 offers\n",
            ", 2 others come first\n",
            "     2 agents have GPUs, and it lacks GPU_RESOURCES\n",
            "2 offers are out to other frameworks\n",
        ] {
            assert!(two.contains(part), "{part} is not in {two}");
        }
    }

    #[test]
    fn amounts_are_read_and_zero_is_one() {
        let read = amounts("cpus:2; mem:0;").unwrap();
        assert_eq!(json!(read), json!({"cpus": 2.0, "mem": 0.0}));
        assert!(amounts("").unwrap().is_empty());
        for bad in ["cpus", "cpus:x", "cpus:-1", "cpus:1e30"] {
            assert!(amounts(bad).is_err(), "{bad}");
        }
    }
}
