//! Secrets of jobs: each source names a cluster secret or a file in `secrets_dir`, as in a Marathon app.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::{Map, Value, json};
use shoal_api::secret::{Secret, SecretPlace};

use crate::job::{list, text};
use crate::limits::FILES;

/// Whether a variable or a volume refers to a secret.
pub fn is_secret(one: &Value) -> bool {
    one.get("secret").is_some_and(|name| !name.is_null())
}

/// The entries of `container.volumes`.
pub fn volumes(given: &Map<String, Value>) -> &[Value] {
    let container = given.get("container").and_then(Value::as_object);
    let volumes = container.map(|container| list(container, "volumes"));
    volumes.unwrap_or_default()
}

/// The secrets that a job requests, as variables and as files.
///
/// # Errors
/// A secret's source, variable or path is invalid.
pub fn secrets(given: &Map<String, Value>) -> Result<Vec<Secret>, String> {
    let sources = sources(given)?;
    let source = |one: &Value| {
        let name = one["secret"].as_str().unwrap_or_default();
        let source = sources.get(name).cloned();
        source.ok_or_else(|| format!("the secret '{name}' must be defined in secrets"))
    };
    let mut secrets = Vec::new();
    let variables = list(given, "environmentVariables").iter();
    for one in variables.filter(|one| is_secret(one)) {
        secrets.push(Secret {
            name: source(one)?,
            place: SecretPlace::Variable(variable(one)?),
        });
    }
    let volumes = volumes(given);
    let files = volumes.iter().filter(|one| is_secret(one)).count();
    if files > FILES {
        return Err(format!("a job has at most {FILES} secrets as files"));
    }
    for one in volumes.iter().filter(|one| is_secret(one)) {
        let place = SecretPlace::File(path(one)?);
        if secrets.iter().any(|secret| secret.place == place) {
            return Err("each volume must have a unique containerPath".to_owned());
        }
        secrets.push(Secret {
            name: source(one)?,
            place,
        });
    }
    Ok(secrets)
}

/// The source of each secret, by its name in the definition.
fn sources(given: &Map<String, Value>) -> Result<BTreeMap<&str, Arc<str>>, String> {
    let mut sources = BTreeMap::new();
    let given = given.get("secrets").and_then(Value::as_object);
    for (name, secret) in given.into_iter().flatten() {
        let is_plain = |part: &str| !matches!(part, "" | "." | "..") && !part.contains('\0');
        let source = secret.get("source").and_then(Value::as_str);
        let source = source.map(|source| source.trim_start_matches('/'));
        let Some(source) = source.filter(|source| source.split('/').all(is_plain)) else {
            return Err(format!(
                "the secret '{name}' must have a source: the path of a secret, such as /shop/db"
            ));
        };
        sources.insert(name.as_str(), Arc::from(source));
    }
    Ok(sources)
}

/// The name of a variable that holds a secret.
fn variable(one: &Value) -> Result<Arc<str>, String> {
    let name = one["name"].as_str().unwrap_or_default();
    if name.is_empty() || name.contains(['=', '\0']) {
        return Err(format!("environment variable '{name}' is invalid"));
    }
    if one
        .as_object()
        .is_some_and(|one| !text(one, "value").is_empty())
    {
        return Err(format!(
            "environment variable '{name}' has both a value and a secret"
        ));
    }
    Ok(Arc::from(name))
}

/// The path at which a secret is mounted.
fn path(one: &Value) -> Result<Arc<str>, String> {
    let at = one["containerPath"].as_str().unwrap_or_default();
    let at = at.strip_suffix('/').unwrap_or(at);
    let inside = at.strip_prefix('/').unwrap_or(at);
    let is_plain = |part: &str| !matches!(part, "" | "." | "..") && !part.contains('\0');
    match inside.split('/').all(is_plain) {
        true => Ok(Arc::from(at)),
        false => Err(format!(
            "containerPath '{at}' must be a path without '.' and '..'"
        )),
    }
}

/// The `secrets` object for storage: only the `source` of each entry.
pub fn kept(given: &Map<String, Value>) -> Option<Value> {
    let secrets = given.get("secrets").and_then(Value::as_object)?;
    let shown = secrets.iter().map(|(name, secret)| {
        let source = &secret["source"];
        (name.as_str(), json!({ "source": source }))
    });
    (!secrets.is_empty()).then(|| shown.collect())
}

#[cfg(test)]
mod tests {
    use shoal_api::Timestamp;

    use super::*;
    use crate::{Dialect, Job, read};

    fn job(given: &Value) -> Result<Job, String> {
        let now = Timestamp::from_nanos(1_700_000_000_000_000_000);
        read(given.as_object().unwrap(), Dialect::Three, now)
    }

    fn given() -> Value {
        json!({
            "name": "a", "command": "x",
            "secrets": { "word": { "source": "/shop/word", "value": "hush" } },
            "environmentVariables": [
                { "name": "PLAIN", "value": "1" }, { "name": "WORD", "secret": "word" },
            ],
            "container": { "volumes": [{ "containerPath": "key/", "secret": "word" }] },
        })
    }

    #[test]
    fn a_job_has_secrets_as_variables_and_as_files() {
        let spec = job(&given()).unwrap().spec;
        let secret = |place| Secret {
            name: Arc::from("shop/word"),
            place,
        };
        let expected = [
            secret(SecretPlace::Variable(Arc::from("WORD"))),
            secret(SecretPlace::File(Arc::from("key"))),
        ];
        assert_eq!(spec.secrets, expected);
        assert_eq!(spec.task.environment.len(), 1);
        let mut kept: Value = serde_json::from_slice(&spec.definition).unwrap();
        assert!(!kept.to_string().contains("hush"), "{kept}");
        assert_eq!(
            kept["secrets"],
            json!({ "word": { "source": "/shop/word" } })
        );
        kept["name"] = json!("a");
        assert_eq!(job(&kept).unwrap().spec.secrets, expected);
        assert_eq!(crate::idle(kept.as_object().unwrap()), Vec::<String>::new());
    }

    #[test]
    fn a_job_with_an_image_has_them_too() {
        let mut given = given();
        given["container"]["image"] = json!("a");
        let spec = job(&given).unwrap().spec;
        assert_eq!((spec.secrets.len(), spec.task.image.is_some()), (2, true));
        let kept: Value = serde_json::from_slice(&spec.definition).unwrap();
        assert_eq!(kept["container"], given["container"]);
    }

    #[test]
    fn secrets_that_cannot_be_had_are_refused() {
        let file = |at: &str| json!({ "containerPath": at, "secret": "word" });
        let files = |all: &[Value]| json!({ "volumes": all });
        for (key, value, why) in [
            ("secrets", json!({}), "must be defined"),
            (
                "secrets",
                json!({ "word": { "source": "../x" } }),
                "must have a source",
            ),
            (
                "environmentVariables",
                json!([{ "name": "A=B", "secret": "word" }]),
                "'A=B'",
            ),
            (
                "environmentVariables",
                json!([{ "name": "A", "value": "v", "secret": "word" }]),
                "both",
            ),
            ("container", files(&[file("../a")]), "without"),
            ("container", files(&[file("a"), file("a/")]), "unique"),
        ] {
            let mut given = given();
            given[key] = value;
            let told = job(&given).unwrap_err();
            assert!(told.contains(why), "{told}");
        }
    }
}
