//! `shoal deployments`, `pause` and `resume`, and the progress of a deployment as text.

use clap::Args;
use serde_json::{Value, json};
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};

use super::scaling;
use crate::list::confirm;
use crate::output::{Column, OutputForm, calendar, print_list, printable, text_at};

/// How many services of a deployment are listed; it can have thousands.
const NAMED: usize = 10;

/// `shoal deployments`.
#[derive(Args, Clone, Copy, Debug)]
pub struct DeploymentsFlags {
    /// Also list recently finished deployments.
    #[arg(long)]
    pub ended: bool,
}

/// `shoal pause` and `shoal resume`.
#[derive(Args, Clone, Debug)]
pub struct SteerFlags {
    /// A service that is being deployed, such as /shop/web, or the id of a deployment.
    #[arg(value_name = "SERVICE|DEPLOYMENT")]
    pub name: String,
}

/// `shoal deployments`.
///
/// # Errors
/// The request fails.
pub fn deployments(
    client: &Client,
    form: OutputForm,
    flags: DeploymentsFlags,
) -> Result<(), Failure> {
    let columns = [
        Column {
            heading: "DEPLOYMENT",
            cell: |row| text_at(row, "/id"),
        },
        Column {
            heading: "STATE",
            cell: |row| text_at(row, "/state"),
        },
        Column {
            heading: "STEP",
            cell: |row| format!("{}/{}", text_at(row, "/step"), text_at(row, "/steps")),
        },
        Column {
            heading: "SERVICES",
            cell: |row| {
                let services = row["services"].as_array().into_iter().flatten();
                let services = services.filter_map(Value::as_str);
                few(services.map(str::to_owned).collect(), " ")
            },
        },
        Column {
            heading: "HOW FAR",
            cell: |row| how_far(row),
        },
    ];
    let document = client.get(&format!("/shoal/v1/deployments?ended={}", flags.ended))?;
    print_list(form, &document, "deployments", &columns)
}

/// The progress of a deployment as text.
pub(super) fn how_far(row: &Value) -> String {
    let mut parts = Vec::new();
    if let Some(undone) = row["undoes"].as_str() {
        parts.push(format!("rolling back: {undone}"));
    }
    if let Some(why) = row["why"].as_str() {
        parts.push(why.to_owned());
    }
    for one in row["under_way"].as_array().into_iter().flatten() {
        let number = |key: &str| one[key].as_u64().unwrap_or_default();
        let service = text_at(one, "/service");
        let mut text = match (one["action"].as_str(), number("old")) {
            (Some("stop"), old) => format!("{service}: {old} left to stop"),
            (_, 0) => format!(
                "{service}: {} of {} ready",
                number("serving"),
                number("instances")
            ),
            (_, old) => format!(
                "{service}: {} of {} updated, {old} old",
                number("serving"),
                number("instances")
            ),
        };
        if number("ending") > 0 {
            text += &format!(", {} stopping", number("ending"));
        }
        if one["stop_at"].is_u64() {
            text += ", waiting for `shoal promote`";
        }
        parts.push(text);
    }
    few(parts, "; ")
}

/// Joins the first parts, and counts the rest.
fn few(mut parts: Vec<String>, between: &str) -> String {
    let more = parts.len().saturating_sub(NAMED);
    if more > 0 {
        parts.truncate(NAMED);
        parts.push(format!("and {more} more"));
    }
    parts.join(between)
}

/// `shoal pause` or `shoal resume`, depending on `verb`.
///
/// # Errors
/// No deployment matches, or a request fails.
pub fn steer(
    client: &Client,
    form: OutputForm,
    verb: &str,
    flags: &SteerFlags,
) -> Result<(), Failure> {
    let name = &flags.name;
    let document = client.get("/shoal/v1/deployments")?;
    let mut all = document["deployments"].as_array().into_iter().flatten();
    let path = format!("/{}", name.trim_matches('/'));
    let found = all.find(|row| {
        let mut services = row["services"].as_array().into_iter().flatten();
        text_at(row, "/id") == *name || services.any(|service| *service == path)
    });
    let Some(id) = found.map(|row| text_at(row, "/id")) else {
        let why = format!("{name} has no deployment in progress");
        let hint = "`shoal deployments` lists the deployments in progress";
        return Err(Failure::new(Exit::NotFound, why, hint));
    };
    let done = client.post(&format!("/shoal/v1/deployments/{id}/{verb}"), &json!({}))?;
    let line = match verb {
        "pause" => format!("deployment {id} is paused; `shoal resume` continues it\n"),
        _ => format!("deployment {id} is resumed\n"),
    };
    confirm(form, &done, &line)
}

/// How many agents have each reason not to take the next instance.
fn agent_counts(agents: &serde_json::Map<String, Value>) -> String {
    let count = |key: &str| agents.get(key).and_then(Value::as_u64).unwrap_or_default();
    let mut text = format!("  of {} connected agents\n", count("connected"));
    for (key, sentence) in [
        ("free_enough", "have room: it should start in a moment"),
        (
            "not_schedulable",
            "have room, but are cordoned, drained or out of disk space",
        ),
        ("quota_limit", "have room, but its role's quota has none"),
        ("excluded_by_constraints", "are excluded by its constraints"),
        ("cpus", "have too little of cpus free"),
        ("mem", "have too little of mem free"),
        ("disk", "have too little of disk free"),
        ("gpus", "have too little of gpus free"),
        ("ports", "have the ports not free"),
        ("volumes", "do not have its volumes, which it waits for"),
    ] {
        if count(key) > 0 {
            text += &format!("  {:>6} {sentence}\n", count(key));
        }
    }
    text
}

/// Why a service is not as it should be, for people.
pub fn tell_why(document: &Value) -> String {
    let at = |pointer: &str| printable(&text_at(document, pointer));
    let count = |key: &str| document[key].as_u64().unwrap_or_default();
    let mut text = format!(
        "{}: {} of {} instances serve\n",
        at("/service"),
        count("serving"),
        count("instances")
    );
    for (key, sentence) in [
        ("not_serving", "run, and are not healthy or not ready"),
        ("starting", "are being started"),
        ("unreachable", "cannot be reached"),
        ("waiting", "wait for a place"),
    ] {
        if count(key) > 0 {
            text += &format!("  {} {sentence}\n", count(key));
        }
    }
    text += &tell_hold(&document["hold"]);
    if document["given_up"].is_object() {
        text += &format!(
            "  it was given up after {} failures: `shoal restart` begins anew, or `shoal resume` where its deployment \
             stands still\n",
            at("/given_up/failures")
        );
    } else if let Some(left) = document["delay_seconds"].as_f64() {
        text += &format!("  after failures nothing is started for {left:.0} s\n");
    } else if let Some(agents) = document["agents"].as_object() {
        text += &agent_counts(agents);
    }
    if document["deployment"].is_object() {
        let far = how_far(&document["deployment"]);
        let step = (at("/deployment/step"), at("/deployment/steps"));
        text += &format!(
            "deployment, step {} of {}: {}\n",
            step.0,
            step.1,
            printable(&far)
        );
    }
    text += &tell_priority(document);
    text += &scaling::tell(&document["scaling"]);
    if document["last_failure"].is_object() {
        text += &format!(
            "the last failure, at {}: {} on {}: {}\n",
            calendar(document["last_failure"]["time"].as_f64()),
            at("/last_failure/state"),
            at("/last_failure/host"),
            at("/last_failure/message")
        );
    }
    text
}

/// The hold on all services after a restore, if there is one.
fn tell_hold(hold: &Value) -> String {
    let (Some(agents), Some(left)) = (hold["agents"].as_u64(), hold["seconds"].as_f64()) else {
        return String::new();
    };
    format!(
        "  on hold after a restore: no instance starts or stops until all known agents have reported \
         ({agents} missing), for at most {left:.0} s more\n"
    )
}

/// Who made room for a service, and for whom it made some.
fn tell_priority(document: &Value) -> String {
    let at = |pointer: &str| printable(&text_at(document, pointer));
    let when = |key: &str| calendar(document[key]["time"].as_f64());
    let mut text = String::new();
    if document["priority"].is_i64() {
        text += &format!("its priority is {}\n", at("/priority"));
    }
    if document["room"].is_object() {
        let (ended, host) = (at("/room/ended"), at("/room/host"));
        let when = when("room");
        text += &format!("  {ended} tasks of lower priority ended for it on {host}, at {when}\n");
    }
    if document["gave_room"].is_object() {
        let (ended, other) = (at("/gave_room/ended"), at("/gave_room/for"));
        let when = when("gave_room");
        text += &format!("  {ended} of its instances ended to make room for {other}, at {when}\n");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quota_without_room_is_told() {
        let agents = json!({ "connected": 2, "quota_limit": 2 });
        let told = tell_why(&json!({ "service": "/a", "waiting": 1, "agents": agents }));
        let wanted = " 2 have room, but its role's quota has none\n";
        assert!(told.contains(wanted), "{told}");
        assert!(!told.contains("in a moment"), "{told}");
    }

    #[test]
    fn progress_names_the_counts() {
        let row = |one: Value| json!({ "undoes": null, "why": null, "under_way": [one] });
        let one = json!({ "service": "/a", "action": "replace", "instances": 4, "serving": 1,
                          "old": 3, "stop_at": 1 });
        let expected = "/a: 1 of 4 updated, 3 old, waiting for `shoal promote`";
        assert_eq!(how_far(&row(one)), expected);
        let one =
            json!({ "service": "/a", "action": "scale", "instances": 4, "serving": 1, "old": 0 });
        assert_eq!(how_far(&row(one)), "/a: 1 of 4 ready");
        let one = json!({ "service": "/a", "action": "scale", "instances": 1, "serving": 1, "old": 0, "ending": 3 });
        assert_eq!(how_far(&row(one)), "/a: 1 of 1 ready, 3 stopping");
        let one = json!({ "service": "/a", "action": "stop", "old": 2 });
        assert_eq!(how_far(&row(one)), "/a: 2 left to stop");
        let failed = json!({ "undoes": "x", "why": "y" });
        assert_eq!(how_far(&failed), "rolling back: x; y");
        let all: Vec<String> = (0..NAMED + 2).map(|number| number.to_string()).collect();
        assert_eq!(few(all[..NAMED].to_vec(), " "), "0 1 2 3 4 5 6 7 8 9");
        assert_eq!(few(all, " "), "0 1 2 3 4 5 6 7 8 9 and 2 more");
    }
}
