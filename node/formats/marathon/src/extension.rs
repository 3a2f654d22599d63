//! The native-only fields of an app or a pod, stored under [`Extension::KEY`].
//!
//! Only the translation of the native format sets them. Marathon's API neither shows nor accepts them.

use serde_json::{Map, Value, json};
use shoal_api::ServiceSpec;
use shoal_api::extension::Extension;
use shoal_builtin::extension::{self as shared, Invalid};
use shoal_workload::compile::extension::add_to_service;
use shoal_workload::extension_of;

use crate::app::{Reader, config_of, constraint, stored};
use crate::standing::OFFLINE;

/// The native-only fields of a service. They are empty for one that Marathon's API defined.
pub fn extension(spec: &ServiceSpec) -> Extension {
    extension_of(&spec.definition).unwrap_or_default()
}

/// Replaces the native-only fields in a client's definition with those of `old`.
pub fn keep_extension(given: &mut Map<String, Value>, old: Option<&ServiceSpec>) {
    given.remove(Extension::KEY);
    given.extend(old.and_then(|old| stored(old).remove_entry(Extension::KEY)));
}

/// Removes the fields that only affect routing and standbys, because changing them replaces no instance.
pub(crate) fn strip_routing(definition: &mut Map<String, Value>) {
    if let Some(Value::Object(mut fields)) = definition.remove(Extension::KEY) {
        for key in ["ports", "standby", "takeover_after_ms"] {
            fields.remove(key);
        }
        if !fields.is_empty() {
            definition.insert(Extension::KEY.to_owned(), Value::Object(fields));
        }
    }
}

impl Reader<'_> {
    /// Completes `spec` with the extension, and with the definition that is stored.
    pub(crate) fn finish(mut self, mut spec: ServiceSpec) -> ServiceSpec {
        if let Some(given) = self.fields.internal(Extension::KEY) {
            let parsed = shared::parse(given).map_err(|problem| vec![problem]);
            let labels = self.out.get("labels");
            let sets_offline = labels.is_some_and(|labels| labels.get(OFFLINE).is_some());
            let applied = parsed.and_then(|extension| {
                check(&extension, &spec).map_err(|one| vec![one])?;
                add_to_service(&extension, &mut spec, sets_offline).map(|()| extension)
            });
            match applied {
                Ok(extension) => self.put(Extension::KEY, json!(extension)),
                Err(problems) => problems.into_iter().for_each(|problem| {
                    let at = format!("{}/{}", self.fields.at(Extension::KEY), problem.key);
                    (self.mistakes).of_rule(at.trim_end_matches('/'), problem.message);
                }),
            }
        }
        spec.config = config_of(&self.out);
        spec.definition = Value::Object(self.out).to_string().into();
        spec
    }
}

fn check(extension: &Extension, spec: &ServiceSpec) -> Result<(), Invalid> {
    if extension.site.is_some() && spec.is_pod() {
        return Err(Invalid::new(
            "site",
            "a pod in Marathon's format cannot have a site",
        ));
    }
    for (name, port) in &extension.ports {
        for words in &port.publish_on {
            let key = format!("ports/{name}/publish_on");
            constraint(&json!(words)).map_err(|message| Invalid { key, message })?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use shoal_api::secret::Secret;
    use shoal_api::task::Demand;
    use std::time::Duration;

    use shoal_api::lifecycle::Lifecycle;
    use shoal_api::secret::SecretPlace;
    use shoal_api::{ServiceId, Timestamp};

    use super::*;
    use crate::{App, Problem, keep_equivalent, show};

    fn app(extension: &Value) -> Result<ServiceSpec, Problem> {
        let app = json!({
            "id": "/web", "cmd": "serve", "env": { "MODE": "a" }, "shoal": extension,
            "portDefinitions": [{ "name": "http" }],
        });
        App::read_named(app.as_object().unwrap()).map(|app| app.spec)
    }

    fn lifecycle(demands: &[Demand]) -> &Lifecycle {
        let Some(Demand::Lifecycle(lifecycle)) = demands.last() else {
            panic!("{demands:?}");
        };
        lifecycle
    }

    fn template(content: &str) -> Value {
        json!({ "templates": { "a.conf": { "content": content } } })
    }

    #[test]
    fn a_template_replaces_instances_and_routing_does_not() {
        let plain = app(&Value::Null).unwrap();
        let mut published = app(&json!({ "ports": { "http": { "publish": 80 } } })).unwrap();
        assert_eq!(app(&json!({})).unwrap().config, plain.config);
        assert_eq!(published.config, plain.config);
        let delay = lifecycle(&published.demands).shutdown_delay;
        assert_eq!(delay, Duration::from_secs(2));
        let config = |content| app(&template(content)).unwrap().config;
        assert_ne!(config("a"), config("b"));

        let mut spelled_out = crate::with_defaults(stored(&plain));
        spelled_out.insert("id".to_owned(), json!("/web"));
        let old = App::read_named(&spelled_out).unwrap().spec;
        keep_equivalent(&old, &mut published);
        assert_eq!(published.config, old.config);
        assert_eq!(extension(&published).ports["http"].publish, Some(80));
    }

    #[test]
    fn a_secret_in_a_template_is_a_secret_of_the_task() {
        let spec = app(&template(r#"{{ secret "/a/b" }}{{ secret "a/b" }}"#)).unwrap();
        let (name, place) = ("a/b".into(), SecretPlace::Template);
        let expected = Demand::Secrets(vec![Secret { name, place }]);
        assert_eq!(spec.demands[0], expected);
    }

    #[test]
    fn marathon_clients_neither_see_nor_set_it() {
        let old = app(&template("a")).unwrap();
        let id = ServiceId::new("/web").unwrap();
        let mut shown = show::definition(&id, &old, Timestamp::default());
        assert!(!shown.contains_key("shoal"));
        shown.insert("shoal".to_owned(), template("b"));
        keep_extension(&mut shown, Some(&old));
        assert_eq!(shown["shoal"], template("a"));
        keep_extension(&mut shown, None);
        assert!(!shown.contains_key("shoal"));
    }

    #[test]
    fn in_a_pod_the_hooks_belong_to_main_and_the_delay_to_all() {
        let container = |name: &str| {
            let exec = json!({ "command": { "shell": "serve" } });
            json!({ "name": name, "exec": exec, "resources": { "cpus": 0.1, "mem": 16 } })
        };
        let read = |name: &str| {
            let pod = json!({
                "id": "/web", "containers": [container("log"), container(name)],
                "shoal": { "init": ["migrate"], "shutdown_delay_ms": 500 },
            });
            App::read_named_pod(pod.as_object().unwrap())
        };
        let spec = read("main").unwrap().spec;
        let found = spec.containers().iter().map(|one| lifecycle(&one.demands));
        let found = found.map(|one| (one.init.len(), one.shutdown_delay.as_millis()));
        assert_eq!(found.collect::<Vec<_>>(), [(0, 500), (1, 500)]);
        assert!(read("other").is_err());
    }

    #[test]
    fn an_error_names_its_key() {
        let at = |path: &str| json!({ "templates": { path: { "content": "" } } });
        let secret = json!({ "content": "{{ secret \"a\" }}", "mode": 0o644 });
        for (extension, expected) in [
            (template("\n{{ port.web }}"), "line 2: the service has no"),
            (template("{{ env.MOOD }}"), "MOOD is not set"),
            (template("{{ secret \"../a\" }}"), "/shoal/templates/a.conf"),
            (at("a/../../b"), "must not contain"),
            (at("stdout"), "the agent uses"),
            (json!({ "templates": { "a": secret } }), "mode 0400"),
            (json!({ "init": [[]] }), "/shoal/init"),
            (json!({ "ports": { "web": {} } }), "its ports are: http"),
            (json!({ "shutdown_delay_ms": u64::MAX }), "at most"),
            (json!({ "parameters": { "a": "b" } }), "only a job"),
        ] {
            let error = app(&extension).unwrap_err().to_json().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
