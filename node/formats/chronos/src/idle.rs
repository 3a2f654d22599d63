//! Finds the keys of a job definition that have no effect. Chronos drops them silently; an import
//! reports them.

use serde_json::{Map, Value};
use shoal_builtin::jobs::calendar;

use crate::container::ignores_named_networks;
use crate::job::{flag, list, text};
use crate::schema::schema;
use crate::secret;

/// One warning for each part of a definition that has no effect, with the reason.
pub fn idle(given: &Map<String, Value>) -> Vec<String> {
    let is_said = |key: &str| !text(given, key).is_empty();
    let has_parents = !list(given, "parents").is_empty();
    let mut found = Vec::new();
    let schema = schema();
    let unknown = given.keys().filter(|key| !schema.has_key(key));
    found.extend(unknown.map(|key| format!("{key} is not a known key")));
    if is_said("untrustedClock") && !text(given, "delivery").eq_ignore_ascii_case("local") {
        found.push("untrustedClock has no effect unless delivery is 'local'".to_owned());
    }
    let container = given.get("container").filter(|value| value.is_object());
    let has_secrets = secret::volumes(given).iter().any(secret::is_secret);
    let is_bare = |container: &Value| container["image"].as_str().unwrap_or_default() == "";
    if container.is_some_and(is_bare) && !has_secrets {
        found.push("container has no effect without an image".to_owned());
    }
    if container
        .and_then(Value::as_object)
        .is_some_and(ignores_named_networks)
    {
        let why =
            "container.networkName and networkInfos are not joined; set container.network to USER";
        found.push(why.to_owned());
    }
    if flag(given, "shell", true) && !list(given, "arguments").is_empty() {
        let why = "arguments have no effect when shell is true; add them to command";
        found.push(why.to_owned());
    }
    for key in ["executorFlags", "taskInfoData"] {
        if is_said(key) && !is_said("executor") {
            found.push(format!("{key} has no effect without an executor"));
        }
    }
    let zone = text(given, "scheduleTimeZone");
    if !has_parents && calendar::zone(&zone).is_none() {
        found.push(format!("unknown time zone '{zone}'; using GMT"));
    }
    if has_parents && is_said("schedule") {
        found.push("schedule has no effect on a job with parents".to_owned());
    }
    found
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{Dialect, read};

    #[test]
    fn what_does_nothing_is_told() {
        let job = json!({
            "name": "a", "command": "x", "schedual": "R//P1D", "arguments": ["y"],
            "container": { "type": "MESOS", "image": "" }, "executorFlags": "-v",
            "scheduleTimeZone": "Mars/Olympus",
        });
        let idle = idle(job.as_object().unwrap());
        let begins = [
            "schedual",
            "container",
            "arguments",
            "executorFlags",
            "unknown time zone",
        ];
        assert_eq!(idle.len(), begins.len(), "{idle:?}");
        for (found, begin) in idle.iter().zip(begins) {
            assert!(found.starts_with(begin), "{found}");
        }
    }

    #[test]
    fn a_named_network_that_is_not_joined_is_reported() {
        for (mode, notes) in [("", 1), ("BRIDGE", 1), ("USER", 0)] {
            let container = json!({ "image": "b", "network": mode, "networkName": "lab" });
            let job = json!({ "name": "a", "command": "x", "container": container });
            assert_eq!(idle(job.as_object().unwrap()).len(), notes, "{mode}");
        }
    }

    #[test]
    fn whatever_is_kept_of_a_job_is_known() {
        let job = json!({
            "name": "a", "command": "x", "schedule": "@daily", "skippedHour": "run", "epsilon": "PT1M",
            "repeatedHour": "once", "retryWait": "PT1M", "overlap": "skip", "notify": [],
        });
        let now = shoal_api::Timestamp::from_nanos(1_700_000_000_000_000_000);
        let read = read(job.as_object().unwrap(), Dialect::Two, now).unwrap();
        let kept: Map<String, Value> = serde_json::from_slice(&read.spec.definition).unwrap();
        assert_eq!(idle(&kept), Vec::<String>::new());
    }
}
