//! Secrets of apps and pods: each source names a cluster secret or a file in `secrets_dir`. Source:
//! Marathon.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::{Map, Value, json};
use shoal_api::secret::{Secret, SecretPlace};
use shoal_api::task::Demand;

use crate::app::Reader;
use crate::fields::{Fields, refuse_nul};

/// The source of each secret, by its name in the definition.
pub(crate) type Sources = BTreeMap<Arc<str>, Arc<str>>;

impl Reader<'_> {
    /// The secrets that a definition names.
    pub(crate) fn sources(&mut self) -> Sources {
        let mut sources = Sources::new();
        let given = self.fields.object("secrets", self.mistakes);
        for (name, value) in given.into_iter().flatten() {
            let is_plain = |part: &str| !matches!(part, "" | "." | "..") && !part.contains('\0');
            let source = value.get("source").and_then(Value::as_str);
            let source = source.map(|source| source.trim_start_matches('/'));
            match source.filter(|source| source.split('/').all(is_plain)) {
                Some(source) => {
                    sources.insert(Arc::from(name.as_str()), Arc::from(source));
                }
                None => {
                    let why = "must have a source: the path of a secret, such as /shop/db";
                    let at = format!("{}/{name}", self.fields.at("secrets"));
                    self.mistakes.of_rule(&at, why);
                }
            }
        }
        self.keep("secrets");
        sources
    }

    /// Parses the variables in the object `name`. Returns the plain ones, and adds the secret ones
    /// to `secrets`.
    pub(crate) fn environment(
        &mut self,
        name: &str,
        sources: &Sources,
        secrets: &mut Vec<Secret>,
    ) -> Vec<(Arc<str>, Arc<str>)> {
        let given = self.fields.object(name, self.mistakes);
        let mut plain = Map::new();
        for (key, value) in given.into_iter().flatten() {
            if !value.is_object() {
                plain.insert(key.clone(), value.clone());
                continue;
            }
            let at = format!("{}/{key}", self.fields.at(name));
            refuse_nul(key, || at.clone(), self.mistakes);
            let source = self.source(value.get("secret"), sources, &at);
            secrets.extend(source.map(|name| Secret {
                name,
                place: SecretPlace::Variable(Arc::from(key.as_str())),
            }));
        }
        let whole = Map::from_iter([(name.to_owned(), Value::Object(plain))]);
        let path = self.fields.at("");
        let fields = Fields::new(&whole, path.trim_end_matches('/'));
        let rows = fields.table(name, self.mistakes);
        let rows = rows.iter();
        let rows = rows.map(|(key, value)| (Arc::from(*key), Arc::from(*value)));
        let rows = rows.collect();
        self.keep(name);
        rows
    }

    /// The secret of `pullConfig` in the object at `path`: an app's `container/docker`, or the `image` of a pod's
    /// container.
    pub(crate) fn pull_config(&mut self, path: &str, sources: &Sources) -> Option<Secret> {
        let mut steps = path.split('/');
        let outer = self.fields.get(steps.next()?)?;
        let given = steps.try_fold(outer, Value::get)?.get("pullConfig")?;
        // Release 0.1 accepted and ignored these empty values.
        if [json!(null), json!(false), json!({}), json!([])].contains(given) {
            return None;
        }
        let at = format!("{}/pullConfig", self.fields.at(path));
        let name = self.source(given.get("secret"), sources, &at)?;
        if let Some(docker) = self
            .out
            .get_mut("container")
            .and_then(|shown| shown.get_mut("docker"))
        {
            docker["pullConfig"] = json!({ "secret": given["secret"] });
        }
        let place = SecretPlace::PullConfig;
        Some(Secret { name, place })
    }

    /// The source of the secret that is referenced at the path `at`.
    pub(crate) fn source(
        &mut self,
        name: Option<&Value>,
        sources: &Sources,
        at: &str,
    ) -> Option<Arc<str>> {
        let name = name.and_then(Value::as_str).unwrap_or_default();
        let source = sources.get(name).cloned();
        if source.is_none() {
            let why = format!("The secret '{name}' must be defined in secrets");
            self.mistakes.of_rule(at, why);
        }
        source
    }
}

/// The demand that delivers these secrets to a task.
pub(crate) fn demand(secrets: Vec<Secret>) -> Option<Demand> {
    (!secrets.is_empty()).then(|| Demand::Secrets(secrets))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::App;

    fn secret(name: &str, place: SecretPlace) -> Secret {
        Secret {
            name: Arc::from(name),
            place,
        }
    }

    #[test]
    fn an_app_has_secrets_as_variables_and_as_files() {
        let mut app = json!({
            "id": "/a", "cmd": "x", "secrets": { "word": { "source": "shop/word" } },
            "env": { "PLAIN": "1", "WORD": { "secret": "word" } },
            "container": { "volumes": [{ "containerPath": "key", "secret": "word" }] },
        });
        let spec = App::read_named(app.as_object().unwrap()).unwrap().spec;
        let expected = vec![
            secret("shop/word", SecretPlace::File(Arc::from("key"))),
            secret("shop/word", SecretPlace::Variable(Arc::from("WORD"))),
        ];
        assert_eq!(spec.demands, [Demand::Secrets(expected)]);
        assert_eq!(spec.task.environment.len(), 1);
        let shown = crate::stored(&spec);
        assert_eq!(shown["env"]["WORD"], json!({ "secret": "word" }));
        app["secrets"] = json!({ "other": { "source": "../x" } });
        let told = App::read_named(app.as_object().unwrap()).unwrap_err();
        let told = told.to_json().to_string();
        for place in ["/secrets/other", "/env/WORD", "/container/volumes(0)"] {
            assert!(told.contains(place), "{told}");
        }
    }

    #[test]
    fn pull_config_names_a_secret_of_the_definition() {
        let (config, secrets) = (
            json!({ "secret": "s" }),
            json!({ "s": { "source": "/hub" } }),
        );
        let expected = Demand::Secrets(vec![secret("hub", SecretPlace::PullConfig)]);
        let container =
            json!({ "type": "MESOS", "docker": { "image": "a", "pullConfig": config } });
        let app = json!({ "id": "/a", "container": container, "secrets": secrets });
        let spec = App::read_named(app.as_object().unwrap()).unwrap().spec;
        assert!(spec.demands.contains(&expected));
        assert_eq!(spec.task_level(), shoal_api::FormatLevel(2));
        assert_eq!(
            crate::stored(&spec)["container"]["docker"]["pullConfig"],
            config
        );
        let image = json!({ "kind": "DOCKER", "id": "a", "pullConfig": config });
        let container =
            json!({ "name": "c", "image": image, "resources": { "cpus": 1, "mem": 16 } });
        let mut pod = json!({ "id": "/p", "containers": [container], "secrets": secrets });
        let spec = App::read_named_pod(pod.as_object().unwrap()).unwrap().spec;
        assert!(spec.containers()[0].demands.contains(&expected));
        pod["secrets"] = json!({});
        let why = App::read_named_pod(pod.as_object().unwrap())
            .unwrap_err()
            .to_json()
            .to_string();
        assert!(why.contains("/containers(0)/image/pullConfig"), "{why}");
    }

    #[test]
    fn a_container_has_those_of_its_pod_and_its_own() {
        let container = json!({
            "name": "one", "exec": { "command": { "shell": "x" } }, "resources": { "cpus": 1, "mem": 16 },
            "environment": { "A": { "secret": "a" }, "B": "plain" },
            "volumeMounts": [{ "name": "v", "mountPath": "key" }],
        });
        let pod = json!({
            "id": "/p", "containers": [container], "volumes": [{ "name": "v", "secret": "a" }],
            "secrets": { "a": { "source": "a" }, "b": { "source": "b" } },
            "environment": { "B": { "secret": "b" }, "C": { "secret": "b" } },
        });
        let spec = App::read_named_pod(pod.as_object().unwrap()).unwrap().spec;
        let demands = &spec.containers()[0].demands;
        let found = demands.iter().filter_map(|demand| match demand {
            Demand::Secrets(secrets) => Some(secrets.clone()),
            _ => None,
        });
        let found: Vec<Secret> = found.flatten().collect();
        let expected = [
            secret("a", SecretPlace::File(Arc::from("key"))),
            secret("b", SecretPlace::Variable(Arc::from("C"))),
            secret("a", SecretPlace::Variable(Arc::from("A"))),
        ];
        assert_eq!(found, expected);
    }
}
