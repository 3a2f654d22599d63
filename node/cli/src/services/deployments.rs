//! `shoal deployments`, `pause` and `resume`, and the progress of a deployment as text.

use clap::Args;
use serde_json::{Value, json};
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};

use crate::list::confirm;
use crate::output::{Column, OutputForm, print_list, print_text, text_at};
use crate::site_rollouts;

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
    let mut document = client.get(&format!("/shoal/v1/deployments?ended={}", flags.ended))?;
    let mut rollouts = site_rollouts::list(client)?;
    rollouts.retain(|it| flags.ended || site_rollouts::is_open(it));
    if !rollouts.is_empty() {
        document["site_rollouts"] = json!(rollouts);
    }
    print_list(form, &document, "deployments", &columns)?;
    match form {
        OutputForm::Table => print_text(&site_rollouts::summary(&rollouts)),
        OutputForm::Json => Ok(()),
    }
}

/// The progress of a deployment as text.
pub(crate) fn how_far(row: &Value) -> String {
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

#[cfg(test)]
mod tests {
    use super::*;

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
