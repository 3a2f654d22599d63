//! `update.autoRollback`: updates are watched, and the first failure of a new instance rolls them back.
//!
//! Marathon's API leaves it off. `shoal apply` asks for it as the default of TOML files.

use bytes::Bytes;
use serde_json::{Value, json};
use shoal_api::ServiceSpec;
use shoal_api::service::{Trial, Verdict};

use crate::app::stored;
use crate::policy::{STANDARD_WATCH, WATCH};

/// The label that stores `update.autoRollback`.
pub const AUTO_ROLLBACK: &str = "SHOAL_UPDATE_AUTO_ROLLBACK";

/// Turns automatic rollback on, unless the definition sets `autoRollback` or `failures`. Replaces no instance.
pub fn default_to_auto_rollback(spec: &mut ServiceSpec) {
    let mut definition = stored(spec);
    let labels = definition.entry("labels").or_insert_with(|| json!({}));
    if spec.trial.failures.is_some() || labels.get(AUTO_ROLLBACK).is_some() {
        return;
    }
    labels[AUTO_ROLLBACK] = json!("true");
    guard(&mut spec.trial, labels.get(WATCH).is_some());
    spec.definition = Bytes::from(Value::Object(definition).to_string());
}

/// Applies `autoRollback = true`. A policy with `failures` already judges every deployment.
pub(crate) fn guard(trial: &mut Trial, has_watch: bool) {
    if trial.failures.is_none() {
        trial.verdict = Verdict::Guarded {
            watch: if has_watch {
                trial.watch
            } else {
                STANDARD_WATCH
            },
            pauses: trial.verdict.pauses(),
        };
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::{App, merge};

    fn app(update: &Value) -> Result<ServiceSpec, String> {
        let given = json!({ "id": "/a", "cmd": "x", "update": update });
        let app = App::read_named(given.as_object().unwrap());
        app.map(|app| app.spec).map_err(|e| e.to_json().to_string())
    }

    #[test]
    fn the_default_completes_a_partial_policy() {
        let guarded = |seconds, pauses| Verdict::Guarded {
            watch: Duration::from_secs(seconds),
            pauses,
        };
        for (update, verdict) in [
            (json!({}), guarded(5, false)),
            (json!({ "stops": [1] }), guarded(5, false)),
            (json!({ "watchSeconds": 30 }), guarded(30, false)),
            (json!({ "whenFailed": "pause" }), guarded(5, true)),
            (json!({ "autoRollback": false }), Verdict::Undo),
            (json!({ "failures": 2 }), Verdict::Undo),
        ] {
            let plain = app(&update).unwrap();
            let mut spec = plain.clone();
            default_to_auto_rollback(&mut spec);
            assert_eq!(spec.trial.verdict, verdict, "{update}");
            assert_eq!((spec.config, &spec.task), (plain.config, &plain.task));
            // Scaling reads the stored definition again.
            let scaled = merge(&spec, json!({ "id": "/a" }).as_object().unwrap());
            assert_eq!(App::read_named(&scaled).unwrap().spec, spec);
        }
    }

    #[test]
    fn pods_get_the_default_without_a_restart() {
        let container = json!({ "name": "c", "exec": { "command": { "shell": "x" } },
                                "resources": { "cpus": 1, "mem": 16 } });
        let mut pod = json!({ "id": "/p", "containers": [container] });
        let read = |pod: &Value| App::read_named_pod(pod.as_object().unwrap()).unwrap().spec;
        let mut spec = read(&pod);
        default_to_auto_rollback(&mut spec);
        pod["update"] = json!({ "autoRollback": true });
        assert_eq!(spec, read(&pod));
    }

    #[test]
    fn invalid_settings_are_refused() {
        for update in [
            json!({ "autoRollback": "no" }),
            json!({ "autoRollback": false, "failures": 1 }),
        ] {
            assert!(app(&update).unwrap_err().contains(AUTO_ROLLBACK));
        }
    }
}
