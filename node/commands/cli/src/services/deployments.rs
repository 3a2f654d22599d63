//! `shoal deployments`, `pause` and `resume`, and the progress of a deployment as text.

use clap::Args;
use serde::Serialize;
use serde_json::Value;
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_spec::site_rollouts::SiteRollout;
use shoal_v1::deployments::{Deployment, DeploymentList, PATH, StepProgress};
use shoal_v1::responses::Empty;

use crate::list::confirm;
use crate::output::{ColumnOf, OutputForm, print_json, print_text, table};
use crate::response::{parse, read, to_json};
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
    /// A service, such as /shop/web, or the id of a deployment.
    #[arg(value_name = "SERVICE|DEPLOYMENT")]
    pub name: String,
}

/// What `shoal deployments -o json` prints.
#[derive(Serialize)]
struct Listed {
    #[serde(flatten)]
    response: Value,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    site_rollouts: Vec<SiteRollout>,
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
    let columns: [ColumnOf<Deployment>; 5] = [
        ColumnOf {
            heading: "DEPLOYMENT",
            cell: |row| row.id.clone(),
        },
        ColumnOf {
            heading: "STATE",
            cell: |row| row.state.clone(),
        },
        ColumnOf {
            heading: "STEP",
            cell: |row| format!("{}/{}", row.step, row.steps),
        },
        ColumnOf {
            heading: "SERVICES",
            cell: |row| few(row.services.clone(), " "),
        },
        ColumnOf {
            heading: "HOW FAR",
            cell: how_far,
        },
    ];
    let response = client.get(&format!("{PATH}?ended={}", flags.ended))?;
    let mut rollouts = site_rollouts::list(client)?;
    rollouts.retain(|it| flags.ended || site_rollouts::is_open(it));
    match form {
        OutputForm::Table => {
            let list: DeploymentList = read(&response)?;
            print_text(&table(&list.deployments, &columns))?;
            print_text(&site_rollouts::summary(&rollouts))
        }
        OutputForm::Json => print_json(&to_json(&Listed {
            response,
            site_rollouts: rollouts,
        })),
    }
}

/// The progress of a deployment as text.
pub(crate) fn how_far(deployment: &Deployment) -> String {
    let rollback = (deployment.undoes.iter()).map(|undone| format!("rolling back: {undone}"));
    let steps = deployment.under_way.iter().map(step_progress);
    let parts = rollback.chain(deployment.why.clone()).chain(steps);
    few(parts.collect(), "; ")
}

fn step_progress(step: &StepProgress) -> String {
    let (service, serving, instances) = (&step.service, step.serving, step.instances);
    let mut text = match (step.action.as_str(), step.old) {
        ("stop", old) => format!("{service}: {old} left to stop"),
        (_, 0) => format!("{service}: {serving} of {instances} ready"),
        (_, old) => format!("{service}: {serving} of {instances} updated, {old} old"),
    };
    if step.ending > 0 {
        text += &format!(", {} stopping", step.ending);
    }
    if step.stop_at.is_some() {
        text += ", waiting for `shoal promote`";
    } else if step.action == "replace" && serving >= instances && instances > 0 && step.ending == 0
    {
        text += ", checking that it stays up and that its ports answer";
    }
    text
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

/// `shoal pause` or `shoal resume`, depending on `verb`. Returns the id of the deployment.
///
/// # Errors
/// No deployment matches, or a request fails.
pub fn steer(
    client: &Client,
    form: OutputForm,
    verb: &str,
    flags: &SteerFlags,
) -> Result<String, Failure> {
    let name = &flags.name;
    let list: DeploymentList = parse(client.get(PATH)?)?;
    let path = format!("/{}", name.trim_matches('/'));
    let mut all = list.deployments.into_iter();
    let found = all.find(|it| it.id == *name || it.services.contains(&path));
    let Some(Deployment { id, .. }) = found else {
        let why = format!("{name} has no deployment in progress");
        let hint = "`shoal deployments` lists the deployments in progress";
        return Err(Failure::new(Exit::NotFound, why, hint));
    };
    let done = client.post(&format!("{PATH}/{id}/{verb}"), &to_json(&Empty {}))?;
    let line = match verb {
        "pause" => format!("deployment {id} is paused; `shoal resume` continues it\n"),
        _ => format!("deployment {id} is resumed\n"),
    };
    confirm(form, &done, &line).map(|()| id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_names_the_counts() {
        let text = |action: &str, [instances, serving, old, ending]: [u32; 4], stop_at| {
            let step = StepProgress {
                service: "/a".to_owned(),
                action: action.to_owned(),
                instances,
                serving,
                old,
                ending,
                stop_at,
                failures: 0,
            };
            how_far(&Deployment {
                under_way: vec![step],
                ..Deployment::default()
            })
        };
        let expected = "/a: 1 of 4 updated, 3 old, waiting for `shoal promote`";
        assert_eq!(text("replace", [4, 1, 3, 0], Some(1)), expected);
        assert_eq!(text("scale", [4, 1, 0, 0], None), "/a: 1 of 4 ready");
        assert!(text("replace", [1, 1, 0, 0], None).ends_with("its ports answer"));
        let expected = "/a: 1 of 1 ready, 3 stopping";
        assert_eq!(text("scale", [1, 1, 0, 3], None), expected);
        assert_eq!(text("stop", [0, 0, 2, 0], None), "/a: 2 left to stop");
        let failed = Deployment {
            undoes: Some("x".to_owned()),
            why: Some("y".to_owned()),
            ..Deployment::default()
        };
        assert_eq!(how_far(&failed), "rolling back: x; y");
        let all: Vec<String> = (0..NAMED + 2).map(|number| number.to_string()).collect();
        assert_eq!(few(all[..NAMED].to_vec(), " "), "0 1 2 3 4 5 6 7 8 9");
        assert_eq!(few(all, " "), "0 1 2 3 4 5 6 7 8 9 and 2 more");
    }
}
