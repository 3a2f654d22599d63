//! Reads and changes jobs through Chronos' routes.

use bytes::Bytes;
use serde_json::{Map, Value};
use shoal_api::Timestamp;
use shoal_api::job::{JobSpec, Schedule, Switch, Trigger};
use shoal_chronos::{Dialect, show};
use shoal_client::client::Client;
use shoal_host::failure::Failure;
use shoal_http::query::encode;
use shoal_spec::model::{Command, Job};
use shoal_v1::jobs::{JobDetails, JobInfo, JobSchedule};

use super::old_master::check_route;
use crate::response::{parse, read};

/// All jobs, as in the JSON output of `shoal jobs`.
pub fn list(client: &Client) -> Result<Value, Failure> {
    client.get("/v1/scheduler/jobs")
}

/// One job, as in the JSON output of `shoal job show`.
pub fn definition(client: &Client, name: &str) -> Result<Value, Failure> {
    client.get(&format!("/v1/scheduler/job/{}", encode(name)))
}

/// Adds what `shoal jobs` needs of the details that a master before release 0.4 omits. `jobs` are ordered by name.
pub fn add_details(client: &Client, jobs: &mut [JobInfo]) -> Result<(), Failure> {
    for listed in list(client)?.as_array().into_iter().flatten() {
        if let Ok(at) = jobs.binary_search_by_key(&listed["name"].as_str(), |it| Some(&*it.name)) {
            jobs[at].details = Some(details(listed));
        }
    }
    Ok(())
}

fn details(listed: &Value) -> JobDetails {
    JobDetails {
        remaining: read(&listed["schedule"]).ok(),
        local: listed["delivery"] == "local",
        ..JobDetails::default()
    }
}

/// The keys and the details that `shoal job show` prints, from a master before release 0.4.
pub fn outline(client: &Client, name: &str) -> Result<(Job, JobDetails), Failure> {
    let listed = definition(client, name)?;
    let text = |key: &str| read::<String>(&listed[key]).ok();
    let job = Job {
        command: text("command").map(Command::Shell),
        description: text("description"),
        owner: text("owner"),
        ..Job::default()
    };
    Ok((job, details(&listed)))
}

/// The graph as CSV, from a master before release 0.4.
pub fn graph(client: &Client) -> Result<String, Failure> {
    let answer = client.get_raw("/v1/scheduler/graph/csv")?;
    Ok(String::from_utf8_lossy(&answer.body).into_owned())
}

/// Kills a job's runs if `failure` comes from a master of release 0.1.
pub fn kill(client: &Client, failure: Failure, name: &str) -> Result<Value, Failure> {
    check_route(failure)?;
    client.send(
        "DELETE",
        &format!("/v1/scheduler/task/kill/{}", encode(name)),
        None,
    )
}

/// Removes a job if `failure` comes from a master of release 0.1.
pub fn remove(client: &Client, failure: Failure, name: &str) -> Result<Value, Failure> {
    check_route(failure)?;
    client.send(
        "DELETE",
        &format!("/v1/scheduler/job/{}", encode(name)),
        None,
    )
}

/// A schedule as the API shows it.
pub fn shown(schedule: &Schedule) -> Option<JobSchedule> {
    parse(show::stored_schedule(schedule)).ok()
}

/// Whether `given` defines the job that Chronos' API shows as `listed`, and Shoal's API as `status`.
pub fn is_unchanged(
    given: &Map<String, Value>,
    listed: &Value,
    status: &JobInfo,
    now: Timestamp,
) -> bool {
    let read = |job| shoal_chronos::read(job, Dialect::Three, now).ok();
    let (Some(mut new), Some(old)) = (read(given), listed.as_object().and_then(read)) else {
        return false;
    };
    let keeps_schedule = match &new.spec.trigger {
        Trigger::Schedule(schedule) => shown(schedule) == status.schedule,
        Trigger::Parents(_) => false,
    };
    // A job is disabled after its last time, and the same schedule does not enable it again.
    if keeps_schedule && status.left == Some(0) && old.spec.switch == Switch::Off {
        new.spec.switch = Switch::Off;
    }
    // A listing shows the next time as the start, so it matches only a definition that was exported.
    let has_same_trigger = keeps_schedule || new.spec.trigger == old.spec.trigger;
    let comparable = |spec: &JobSpec| {
        let mut fields: Map<String, Value> =
            serde_json::from_slice(&spec.definition).unwrap_or_default();
        // Chronos' job list shows each download under both `uris` and `fetch`, so these keys are
        // ignored. The downloads are still compared, as part of the job's task.
        fields.retain(|key, _| key != "uris" && key != "fetch");
        let (trigger, definition) = (Trigger::Parents(Vec::new()), Bytes::new());
        (
            fields,
            JobSpec {
                trigger,
                definition,
                ..spec.clone()
            },
        )
    };
    has_same_trigger && comparable(&new.spec) == comparable(&old.spec)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_plan_compares_a_job_with_its_listing() {
        let now = "2026-03-01T12:00:00Z".parse().unwrap();
        let written = "R/2026-01-01T00:00:00Z/P1D";
        let given = json!({ "name": "a", "command": "x", "schedule": written });
        let job = shoal_chronos::read(given.as_object().unwrap(), Dialect::Three, now).unwrap();
        let Trigger::Schedule(schedule) = &job.spec.trigger else {
            panic!("it has a schedule");
        };
        let (next, stored) = (
            "R/2026-03-02T00:00:00.000Z/P1D",
            JobInfo {
                schedule: shown(schedule),
                left: Some(0),
                ..JobInfo::default()
            },
        );
        let listed = json!({ "name": "a", "command": "x", "schedule": next, "mem": 128.0, "successCount": 9 });
        for (key, value, expected) in [
            ("schedule", json!(written), true),
            ("schedule", json!(next), true),
            ("schedule", json!("R/2026-01-01T01:00:00Z/P1D"), false),
            ("description", json!("b"), false),
            ("disabled", json!(true), false),
            ("uris", json!(["/b"]), false),
        ] {
            let mut given = given.as_object().cloned().unwrap();
            given.insert(key.to_owned(), value);
            assert_eq!(
                is_unchanged(&given, &listed, &stored, now),
                expected,
                "{given:?}"
            );
        }
        let mut finished = listed;
        finished["disabled"] = json!(true);
        assert!(is_unchanged(
            given.as_object().unwrap(),
            &finished,
            &stored,
            now
        ));
    }
}
