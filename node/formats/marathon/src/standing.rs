//! Parses the priority and the restart policy of a service.

use std::sync::Arc;
use std::time::Duration;

use shoal_api::policy::{Attempts, Finished, Offline, Priority, Restarts};
use shoal_api::service::{ServiceKind, Share};

use crate::app::Reader;
use crate::policy::{seconds, share};

const LEVEL: &str = "SHOAL_PRIORITY";
const KEEP: &str = "SHOAL_PRIORITY_KEEP";
const FINISHED: &str = "SHOAL_RESTART_FINISHED";
const FAILURES: &str = "SHOAL_RESTART_FAILURES";
const WITHIN: &str = "SHOAL_RESTART_WITHIN_SECONDS";
/// Agents receive this setting with the launch, so a change replaces the instances.
pub(crate) const OFFLINE: &str = "SHOAL_RESTART_OFFLINE";

/// The keys of `priority`, each with its label.
pub(crate) const PRIORITY: [(&str, &str); 2] = [("level", LEVEL), ("keep", KEEP)];
/// The keys of `restart`, each with its label.
pub(crate) const RESTART: [(&str, &str); 4] = [
    ("finished", FINISHED),
    ("failures", FAILURES),
    ("withinSeconds", WITHIN),
    ("offline", OFFLINE),
];
/// The default window in which failures are counted. Ours.
const STANDARD_WITHIN: Duration = Duration::from_secs(3_600);

/// Whether a label is a priority or restart label.
pub(crate) fn is_of_standing(label: &str) -> bool {
    let mut all = PRIORITY.iter().chain(&RESTART);
    all.any(|(_, known)| *known == label)
}

impl Reader<'_> {
    fn refuse_label(&mut self, label: &str, why: &str) {
        let at = format!("{}/{label}", self.fields.at("labels"));
        self.mistakes.of_rule(&at, why);
    }

    /// Parses one label. `None` if it is absent or invalid; an invalid one is recorded as an error.
    fn label<T>(
        &mut self,
        labels: &[(Arc<str>, Arc<str>)],
        label: &str,
        why: &str,
        read: impl FnOnce(&str) -> Option<T>,
    ) -> Option<T> {
        let (_, value) = labels.iter().find(|(name, _)| **name == *label)?;
        let read = read(value.trim());
        if read.is_none() {
            self.refuse_label(label, why);
        }
        read
    }

    /// Parses the labels for priority and preemption.
    pub(crate) fn priority(&mut self, labels: &[(Arc<str>, Arc<str>)]) -> Option<Priority> {
        let is_level = |level: &i16| (-Priority::MOST..=Priority::MOST).contains(level);
        let why = "must be a whole number from -1000 to 1000";
        let level = self.label(labels, LEVEL, why, |text| {
            text.parse().ok().filter(is_level)
        });
        let why = "must be a number of instances or a percentage such as 50%";
        let keep = self.label(labels, KEEP, why, |text| match text {
            "0" | "0%" => Some(Share::Count(0)),
            text => share(text),
        });
        if keep.is_some() && !labels.iter().any(|(name, _)| &**name == LEVEL) {
            let why = "needs SHOAL_PRIORITY (`level` of `priority`): a service without one is never preempted";
            self.refuse_label(KEEP, why);
        }
        level.map(|level| Priority {
            level,
            keep: keep.unwrap_or(Share::Count(0)),
        })
    }

    /// Parses the labels for the restart policy.
    pub(crate) fn restarts(
        &mut self,
        labels: &[(Arc<str>, Arc<str>)],
        kind: &ServiceKind,
    ) -> Restarts {
        let why = "must be 'again' or 'done'";
        let finished = self.label(labels, FINISHED, why, |text| match text {
            "again" => Some(Finished::Again),
            "done" => Some(Finished::Done),
            _ => None,
        });
        let finished = finished.unwrap_or_default();
        if finished == Finished::Done && *kind != ServiceKind::Counted {
            let why = "cannot be 'done' for a system service or with autoscaling: the number of instances is not \
                fixed";
            self.refuse_label(FINISHED, why);
        }
        let why = "must be a number of failures, 1 or more";
        let failures = self.label(labels, FAILURES, why, |text| {
            text.parse().ok().filter(|count| *count > 0)
        });
        let why = "must be a number of seconds, more than 0";
        let within = self.label(labels, WITHIN, why, |text| {
            seconds(text).filter(|within| !within.is_zero())
        });
        if within.is_some() && !labels.iter().any(|(name, _)| &**name == FAILURES) {
            let why = "needs SHOAL_RESTART_FAILURES (`failures` of `restart`)";
            self.refuse_label(WITHIN, why);
        }
        let limit = failures.map(|failures| Attempts {
            failures,
            within: within.unwrap_or(STANDARD_WITHIN),
        });
        let why = "must be 'keep', 'restart' or 'wait'";
        let offline = self.label(labels, OFFLINE, why, |text| match text {
            "keep" => Some(Offline::Keep),
            "restart" => Some(Offline::Restart),
            "wait" => Some(Offline::Wait),
            _ => None,
        });
        Restarts {
            finished,
            limit,
            offline: offline.unwrap_or_default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use shoal_api::ServiceSpec;

    use super::*;
    use crate::{App, Problem};

    fn read(more: Value) -> Result<ServiceSpec, Problem> {
        let mut app = json!({ "id": "/a", "cmd": "x" });
        for (key, value) in more.as_object().unwrap() {
            app[key] = value.clone();
        }
        App::read_named(app.as_object().unwrap()).map(|app| app.spec)
    }

    #[test]
    fn labels_and_keys_say_the_same() {
        let by_keys = read(json!({
            "priority": { "level": -5, "keep": "50%" },
            "restart": { "finished": "done", "failures": 3, "withinSeconds": 60 },
        }));
        let by_labels = read(json!({ "labels": {
            "SHOAL_PRIORITY": "-5", "SHOAL_PRIORITY_KEEP": "50%", "SHOAL_RESTART_FINISHED": "done",
            "SHOAL_RESTART_FAILURES": "3", "SHOAL_RESTART_WITHIN_SECONDS": "60",
        }}));
        let spec = by_keys.unwrap();
        assert_eq!(by_labels.unwrap(), spec);
        let keep = Share::Part(500);
        assert_eq!(spec.priority, Some(Priority { level: -5, keep }));
        let limit = Some(Attempts {
            failures: 3,
            within: Duration::from_secs(60),
        });
        let (finished, offline) = (Finished::Done, Offline::Keep);
        assert_eq!(
            spec.restarts,
            Restarts {
                finished,
                limit,
                offline
            }
        );
        let plain = read(json!({})).unwrap();
        assert_eq!(
            (plain.priority, plain.restarts),
            (None, Restarts::default())
        );
        assert_eq!(
            plain.config, spec.config,
            "no instance is replaced for them"
        );
    }

    #[test]
    fn instances_are_replaced_for_what_their_agents_are_to_do() {
        let plain = read(json!({})).unwrap();
        let marked = read(json!({ "restart": { "offline": "restart" } })).unwrap();
        assert_eq!(marked.restarts.offline, Offline::Restart);
        assert_ne!(marked.config, plain.config);
        let waits = read(json!({ "restart": { "offline": "wait" } })).unwrap();
        assert!(plain.restart_demand().is_some() && waits.restart_demand().is_none());
    }

    #[test]
    fn what_makes_no_sense_is_told() {
        for (labels, at) in [
            (json!({ "SHOAL_PRIORITY": "high" }), "SHOAL_PRIORITY"),
            (json!({ "SHOAL_PRIORITY": "1001" }), "SHOAL_PRIORITY"),
            (json!({ "SHOAL_PRIORITY_KEEP": "1" }), "SHOAL_PRIORITY_KEEP"),
            (json!({ "SHOAL_RESTART_FAILURES": "0" }), FAILURES),
            (json!({ "SHOAL_RESTART_WITHIN_SECONDS": "9" }), WITHIN),
            (json!({ "SHOAL_RESTART_FINISHED": "never" }), FINISHED),
            (json!({ "SHOAL_RESTART_OFFLINE": "yes" }), OFFLINE),
            (
                json!({ "SHOAL_RESTART_FINISHED": "done", "SHOAL_KIND": "everywhere" }),
                FINISHED,
            ),
            (json!({ "SHOAL_RESTART_SOON": "1" }), "SHOAL_RESTART_SOON"),
        ] {
            let told = read(json!({ "labels": labels })).unwrap_err();
            let told = told.to_json().to_string();
            assert!(told.contains(&format!("/labels/{at}\"")), "{told}");
        }
    }
}
