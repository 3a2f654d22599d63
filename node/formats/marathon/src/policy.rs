//! Shoal's extensions to Marathon's definitions: canary steps and analysis, system services,
//! autoscaling (`scale`), and priority and restart policy (`standing`).
//!
//! They are stored as labels, which every Marathon client preserves and none fails on. The keys
//! `update`, `scale`, `priority`, `restart` and `kind` are aliases that are converted to labels.

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Map, Value, json};
use shoal_api::service::{ServiceKind, Share, Trial, Verdict};

use crate::app::Reader;
use crate::auto_rollback::{AUTO_ROLLBACK, guard};
use crate::limits::STOPS;
use crate::notify;
use crate::scale::{SCALE, is_of_scaling};
use crate::standing::{PRIORITY, RESTART, is_of_standing};

/// The prefix of these labels.
const PREFIX: &str = "SHOAL_";

/// The keys of `update`, each with its label.
const UPDATE: [(&str, &str); 7] = [
    ("autoRollback", AUTO_ROLLBACK),
    ("failures", "SHOAL_UPDATE_FAILURES"),
    ("limitSeconds", "SHOAL_UPDATE_LIMIT_SECONDS"),
    ("watchSeconds", WATCH),
    ("whenFailed", "SHOAL_UPDATE_WHEN_FAILED"),
    ("stops", "SHOAL_UPDATE_STOPS"),
    ("batch", "SHOAL_UPDATE_BATCH"),
];
/// The alias objects of a definition, each with its keys and their labels.
pub(crate) const OBJECTS: [(&str, &[(&str, &str)]); 4] = [
    ("update", &UPDATE),
    ("scale", &SCALE),
    ("priority", &PRIORITY),
    ("restart", &RESTART),
];
const KIND: &str = "SHOAL_KIND";
pub(crate) const WATCH: &str = "SHOAL_UPDATE_WATCH_SECONDS";
/// How long an update watches new instances for failures. Ours: most failures come early, and
/// without a health check all old instances would otherwise be stopped by then.
pub const STANDARD_WATCH: Duration = shoal_workload::defaults::UPDATE_WATCH;

/// Whether a label is a policy label. Those are not passed to instances, and most changes to them
/// replace none.
pub fn is_policy(label: &str) -> bool {
    label.starts_with(PREFIX)
}

/// Whether a change of this label replaces the instances.
pub fn replaces_instances(label: &str) -> bool {
    !is_policy(label) || label == crate::standing::OFFLINE
}

/// The labels that are passed to instances: all but the policy labels.
pub(crate) fn told(labels: &[(Arc<str>, Arc<str>)]) -> Vec<(Arc<str>, Arc<str>)> {
    let told = labels.iter().filter(|(name, _)| !is_policy(name));
    told.cloned().collect()
}

/// Converts the alias keys of a definition to labels.
pub fn into_labels(given: &Map<String, Value>) -> Map<String, Value> {
    let mut given = given.clone();
    let mut found: Vec<(&str, Value)> = Vec::new();
    if let Some(kind) = given.remove("kind") {
        found.push((KIND, kind));
    }
    for (name, keys) in OBJECTS {
        let Some(Value::Object(object)) = given.get(name) else {
            continue;
        };
        let label = |key: &str| keys.iter().find(|(known, _)| *known == key);
        let known = object.iter();
        let known = known.filter_map(|(key, value)| Some((label(key)?.1, value.clone())));
        found.extend(known);
        // An object with an unknown key stays, and is reported as an error.
        if object.keys().all(|key| label(key).is_some()) {
            given.remove(name);
        }
    }
    if found.is_empty() {
        return given;
    }
    let labels = given.entry("labels").or_insert_with(|| json!({}));
    if let Value::Object(labels) = labels {
        for (label, value) in found {
            let text = match value {
                Value::String(text) => text,
                Value::Array(list) => {
                    let words = list.iter().map(|word| match word {
                        Value::String(word) => word.clone(),
                        other => other.to_string(),
                    });
                    words.collect::<Vec<_>>().join(",")
                }
                other => other.to_string(),
            };
            labels.insert(label.to_owned(), Value::String(text));
        }
    }
    given
}

impl Reader<'_> {
    /// Parses the labels for the kind of a service and its update policy.
    pub(crate) fn policy(&mut self, labels: &[(Arc<str>, Arc<str>)]) -> (ServiceKind, Trial) {
        let (mut kind, mut trial) = (ServiceKind::Counted, Trial::default());
        self.refuse_non_objects();
        let own = |label: &str| is_policy(label) && !is_of_scaling(label) && !is_of_standing(label);
        for (label, value) in labels.iter().filter(|(label, _)| own(label)) {
            let value = value.trim();
            let read = match &**label {
                KIND => match value {
                    "counted" => Ok(()),
                    "everywhere" => {
                        kind = ServiceKind::Everywhere;
                        Ok(())
                    }
                    _ => Err("must be 'counted' or 'everywhere'"),
                },
                "SHOAL_UPDATE_FAILURES" => {
                    let count = value.parse().map(|count| trial.failures = Some(count));
                    count.map_err(|_| "must be a number of instances, 0 or more")
                }
                "SHOAL_UPDATE_LIMIT_SECONDS" => {
                    let limit = seconds(value).map(|limit| trial.limit = Some(limit));
                    limit.ok_or("must be a number of seconds")
                }
                WATCH => {
                    let watch = seconds(value).map(|watch| trial.watch = watch);
                    watch.ok_or("must be a number of seconds")
                }
                "SHOAL_UPDATE_WHEN_FAILED" => match value {
                    "rollback" => Ok(()),
                    "pause" => {
                        trial.verdict = Verdict::Pause;
                        Ok(())
                    }
                    _ => Err("must be 'rollback' or 'pause'"),
                },
                "SHOAL_UPDATE_STOPS" => {
                    let stops = stops(value).map(|stops| trial.stops = stops);
                    stops.ok_or("must be a list such as 1,25% of at most 20 nonzero steps")
                }
                "SHOAL_UPDATE_BATCH" => {
                    let batch = share(value).map(|batch| trial.batch = Some(batch));
                    batch.ok_or("must be a number of instances or a percentage such as 25%")
                }
                AUTO_ROLLBACK if matches!(value, "true" | "false") => Ok(()),
                AUTO_ROLLBACK => Err("must be true or false"),
                notify::EVENTS if notify::parse_events(value).is_none() => {
                    Err(notify::INVALID_EVENTS)
                }
                notify::EVENTS | notify::OWNER => Ok(()),
                _ => Err("is not a known label; the prefix SHOAL_ is reserved"),
            };
            if let Err(why) = read {
                let at = format!("{}/{label}", self.fields.at("labels"));
                self.mistakes.of_rule(&at, why);
            }
        }
        self.complete_trial(labels, &mut trial);
        if let Some(scaling) = self.scaling(labels) {
            if kind == ServiceKind::Everywhere {
                let at = format!("{}/{KIND}", self.fields.at("labels"));
                let why = "a system service cannot use autoscaling";
                self.mistakes.of_rule(&at, why);
            }
            kind = ServiceKind::Scaled(Arc::new(scaling));
        }
        (kind, trial)
    }

    /// Valid objects have become labels, so any field that is left has the wrong type.
    fn refuse_non_objects(&mut self) {
        for (name, keys) in OBJECTS {
            if self.fields.get(name).is_some() {
                let keys: Vec<&str> = keys.iter().map(|(key, _)| *key).collect();
                let why = format!("must be an object with any of the keys {}", keys.join(", "));
                self.mistakes.of_rule(&self.fields.at(name), why);
            }
        }
    }

    /// Applies the settings that depend on other settings.
    fn complete_trial(&mut self, labels: &[(Arc<str>, Arc<str>)], trial: &mut Trial) {
        let find = |name: &str| labels.iter().find(|(label, _)| &**label == name);
        let has_watch = find(WATCH).is_some();
        if trial.failures.is_some() && !has_watch {
            trial.watch = STANDARD_WATCH;
        }
        match find(AUTO_ROLLBACK).map(|(_, value)| value.trim()) {
            Some("true") => guard(trial, has_watch),
            Some("false") if trial.failures.is_some() => {
                let at = format!("{}/{AUTO_ROLLBACK}", self.fields.at("labels"));
                let why = "cannot be false if `failures` is set; use whenFailed = \"pause\"";
                self.mistakes.of_rule(&at, why);
            }
            Some(_) | None => {}
        }
    }
}

pub(crate) fn seconds(text: &str) -> Option<Duration> {
    /// A year.
    const MOST: f64 = 31_557_600.0;
    let number: f64 = text.parse().ok()?;
    (0.0..=MOST)
        .contains(&number)
        .then(|| Duration::from_secs_f64(number))
}

/// Whether a string is a valid list of canary steps, such as `1,25%`.
pub fn are_stops(text: &str) -> bool {
    stops(text).is_some()
}

fn stops(text: &str) -> Option<Vec<Share>> {
    let stops = text.split(',').map(|part| share(part.trim()));
    let stops: Option<Vec<Share>> = stops.collect();
    stops.filter(|stops| stops.len() <= STOPS)
}

/// Parses a positive number or percentage of instances.
pub(crate) fn share(text: &str) -> Option<Share> {
    match text.strip_suffix('%') {
        Some(percent) => {
            let percent: f64 = percent.trim().parse().ok()?;
            let is_part = percent > 0.0 && percent <= 100.0;
            is_part.then(|| Share::Part(((percent * 10.0).round() as u16).max(1)))
        }
        None => text
            .parse()
            .ok()
            .filter(|count| *count > 0)
            .map(Share::Count),
    }
}

#[cfg(test)]
mod tests {
    use shoal_api::ServiceSpec;

    use super::*;
    use crate::{App, Problem};

    fn read(value: Value) -> Result<ServiceSpec, Problem> {
        App::read_named(value.as_object().unwrap()).map(|app| app.spec)
    }

    #[test]
    fn labels_and_keys_say_the_same() {
        let by_labels = read(json!({ "id": "/a", "cmd": "x", "labels": {
            "SHOAL_KIND": "everywhere", "SHOAL_UPDATE_FAILURES": "2", "SHOAL_UPDATE_STOPS": "1,25%",
            "SHOAL_UPDATE_WATCH_SECONDS": "1.5", "SHOAL_UPDATE_WHEN_FAILED": "pause", "SHOAL_UPDATE_BATCH": "5",
        }}));
        let by_keys = read(
            json!({ "id": "/a", "cmd": "x", "kind": "everywhere", "update": {
                "failures": 2, "stops": [1, "25%"], "watchSeconds": 1.5, "whenFailed": "pause", "batch": 5,
            }}),
        );
        let spec = by_labels.unwrap();
        assert_eq!(by_keys.unwrap(), spec);
        assert_eq!(spec.kind, ServiceKind::Everywhere);
        let expected = Trial {
            failures: Some(2),
            limit: None,
            watch: Duration::from_millis(1500),
            verdict: Verdict::Pause,
            stops: vec![Share::Count(1), Share::Part(250)],
            batch: Some(Share::Count(5)),
        };
        assert_eq!(spec.trial, expected);
        // These labels replace no instance, and are not passed to any.
        let plain = read(json!({ "id": "/a", "cmd": "x" })).unwrap();
        assert_eq!((plain.config, &plain.task), (spec.config, &spec.task));
    }

    #[test]
    fn what_makes_no_sense_is_told() {
        for (label, value) in [
            ("SHOAL_KIND", "daemon"),
            ("SHOAL_UPDATE_FAILURES", "-1"),
            ("SHOAL_UPDATE_LIMIT_SECONDS", "soon"),
            ("SHOAL_UPDATE_STOPS", "0"),
            ("SHOAL_UPDATE_STOPS", "1,,2"),
            ("SHOAL_UPDATE_STOPS", "101%"),
            ("SHOAL_UPDATE_BATCH", "0"),
            ("SHOAL_UPDATE_WHEN_FAILED", ""),
            ("SHOAL_UPDATES", "1"),
        ] {
            let refused = read(json!({ "id": "/a", "cmd": "x", "labels": { label: value } }));
            let told = refused.unwrap_err().to_json().to_string();
            assert!(told.contains(&format!("/labels/{label}")), "{told}");
        }
        let refused = read(json!({ "id": "/a", "cmd": "x", "update": { "watch": 5 } }));
        let told = refused.unwrap_err().to_json().to_string();
        assert!(
            told.contains("/update") && told.contains("watchSeconds"),
            "{told}"
        );
    }
}
