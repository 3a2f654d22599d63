//! The native-only fields of a job, stored under [`Extension::KEY`].
//!
//! Only the translation of the native format sets them. Chronos' API neither shows nor accepts them.

use serde_json::{Map, Value, json};
use shoal_api::extension::Extension;
use shoal_api::job::JobSpec;
use shoal_api::task::Demand;
use shoal_builtin::extension::{self as shared, Invalid};
use shoal_workload::compile::extension::add_to_job;
use shoal_workload::extension_of;

/// The native-only fields of a job. They are empty for one that Chronos' API defined.
pub fn extension(spec: &JobSpec) -> Extension {
    extension_of(&spec.definition).unwrap_or_default()
}

/// Replaces the native-only fields in a client's definition with those of `old`.
pub fn keep_extension(given: &mut Map<String, Value>, old: Option<&JobSpec>) {
    given.remove(Extension::KEY);
    if let Some(kept) = old.and_then(|old| extension_of(&old.definition)) {
        given.insert(Extension::KEY.to_owned(), json!(kept));
    }
}

/// Adds the extension in `given` to a job and to its stored definition. An error starts with the key and a colon.
pub(crate) fn apply(
    given: &Map<String, Value>,
    spec: &mut JobSpec,
    demands: &mut Vec<Demand>,
) -> Result<(), String> {
    let Some(given) = given.get(Extension::KEY).filter(|value| !value.is_null()) else {
        return Ok(());
    };
    let describe = |problem: &Invalid| format!("{}: {}", problem.key, problem.message);
    let extension = shared::parse(given).map_err(|problem| problem.message)?;
    add_to_job(&extension, spec, demands).map_err(|problems| describe(&problems[0]))?;
    let mut kept: Map<String, Value> = serde_json::from_slice(&spec.definition).unwrap_or_default();
    kept.insert(Extension::KEY.to_owned(), json!(extension));
    spec.definition = Value::Object(kept).to_string().into();
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use shoal_api::Timestamp;
    use shoal_api::job::Delivery;
    use shoal_builtin::extension::site;

    use super::*;
    use crate::{Dialect, Job, read};

    fn job(schedule: &str, extension: &Value) -> Result<Job, String> {
        let job = json!({ "name": "a", "command": "b", "schedule": schedule, "shoal": extension });
        let now = Timestamp::from_seconds(1.7e9);
        read(job.as_object().unwrap(), Dialect::Three, now)
    }

    #[test]
    fn a_job_gets_its_hooks_its_secrets_and_the_defaults_of_its_parameters() {
        let given = json!({
            "init": ["mount"], "parameters": { "db": "main" },
            "templates": { "a": { "content": "{{ secret \"a/b\" }}" } },
        });
        let job = job("0 3 * * *", &given).unwrap();
        assert!(matches!(&job.demands[..], [Demand::Lifecycle(own)] if own.init.len() == 1));
        assert_eq!(&*job.spec.secrets[0].name, "a/b");
        let default = (Arc::from("PARAM_DB"), Arc::from("main"));
        assert!(job.spec.task.context.contains(&default));
        let mut posted = Map::from_iter([("shoal".to_owned(), json!({}))]);
        keep_extension(&mut posted, Some(&job.spec));
        assert_eq!(posted["shoal"], given);
    }

    #[test]
    fn a_chronos_client_keeps_the_site_of_a_job() {
        let old = job("0 3 * * *", &json!({ "site": "shop-17" })).unwrap();
        let posted =
            json!({ "name": "a", "command": "c", "schedule": "0 4 * * *", "delivery": "once" });
        let mut posted = posted.as_object().cloned().unwrap();
        keep_extension(&mut posted, Some(&old.spec));
        let new = read(&posted, Dialect::Three, Timestamp::from_seconds(1.7e9)).unwrap();
        assert_eq!(new.spec.delivery, Delivery::Local);
        assert_eq!(new.spec.task.constraints, [site::constraint("shop-17")]);
        assert_eq!(new.demands, old.demands);
    }

    #[test]
    fn only_a_job_without_a_schedule_has_required_parameters() {
        let given = json!({ "parameters": { "target": null } });
        let error = job("0 3 * * *", &given).unwrap_err();
        assert!(error.starts_with("parameters/target: "), "{error}");
        let manual = job("R0//PT24H", &given).unwrap();
        assert_eq!(extension(&manual.spec).parameters["target"], None);
    }
}
