//! Hides the values in definitions from a caller that may not read secrets, and refuses the placeholder as input.
//!
//! A definition does not record which strings had variables, so commands and URLs are hidden whole. The rules go by
//! key, and cover the native, Marathon and Chronos formats. `shoal-mesos` hides the values in its own messages.

use http::header::CONTENT_TYPE;
use http_body_util::BodyExt as _;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};
use shoal_auth::authorize::{Caller, Denied, Sight};
use shoal_http::reply::Reply;
use shoal_spec::export::{HIDDEN, Specs};

use crate::listing;
use crate::route::Endpoint;
use crate::state::Api;

/// Replaces each value in a document of definitions with [`HIDDEN`]. Names and references to secrets stay.
pub fn hide(document: &mut Value) {
    match document {
        Value::Object(keys) => hide_keys(keys),
        Value::Array(items) => items.iter_mut().for_each(hide),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

fn hide_keys(keys: &mut Map<String, Value>) {
    for (key, value) in keys {
        match (key.as_str(), value) {
            ("env" | "environment", Value::Object(variables)) => {
                let literals = variables.values_mut().filter(|it| !it.is_object());
                literals.for_each(replace);
            }
            ("environmentVariables" | "parameters", Value::Array(pairs)) => {
                let values = pairs.iter_mut().filter_map(|it| it.get_mut("value"));
                values.for_each(replace);
            }
            ("content" | "base64" | "variables" | "parameters" | "headers", value)
            | ("cmd" | "command" | "args" | "arguments" | "entrypoint", value)
            | ("init" | "post_start" | "pre_stop" | "executorFlags" | "taskInfoData", value)
            | ("fetch" | "uris" | "artifacts" | "docker_options" | "nfs_options", value) => {
                replace(value);
            }
            // The user chooses these names, so a sidecar may be called `env`.
            (
                "sidecars" | "ports" | "templates" | "files" | "labels" | "secrets" | "digests"
                | "extra_hosts" | "middlewares",
                Value::Object(named),
            ) => named.values_mut().for_each(hide),
            (_, value) => hide(value),
        }
    }
}

/// Replaces every string and number. An empty string stands for an absent key in the foreign formats, so it stays.
fn replace(value: &mut Value) {
    match value {
        Value::Object(keys) => keys.values_mut().for_each(replace),
        Value::Array(items) => items.iter_mut().for_each(replace),
        Value::String(text) if text.is_empty() => {}
        Value::String(_) | Value::Number(_) => *value = HIDDEN.into(),
        Value::Null | Value::Bool(_) => {}
    }
}

/// Hides the values of an export, if `sight` does.
pub fn filter_specs(sight: &Sight, specs: &mut Specs) {
    if !sight.hides_values() {
        return;
    }
    let document = &mut specs.document;
    document.service.values_mut().for_each(hide_native);
    document.job.values_mut().for_each(hide_native);
    document.lane.values_mut().for_each(hide_native);
    for one in &mut specs.multi_site {
        hide_keys(&mut one.definition);
    }
    // A warning can quote a value.
    specs.warnings.clear();
}

fn hide_native<T: Serialize + DeserializeOwned + Default>(definition: &mut T) {
    let mut keys = json!(definition);
    hide(&mut keys);
    *definition = serde_json::from_value(keys).unwrap_or_default();
}

/// Whether the responses of an endpoint must pass through [`filter_reply`] for this caller.
pub fn needs_filter(caller: &Caller, endpoint: &Endpoint) -> bool {
    matches!(
        endpoint,
        Endpoint::Marathon(_) | Endpoint::Chronos(_) | Endpoint::Rollouts(_)
    ) && caller.may_read_values().is_err()
}

/// Hides the values in a JSON response.
pub async fn filter_reply(api: &Api, reply: Reply) -> Reply {
    const JSON: &str = "application/json";
    let kind = reply.headers().get(CONTENT_TYPE);
    if !kind.is_some_and(|it| it.as_bytes().starts_with(JSON.as_bytes())) {
        return reply;
    }
    let (parts, body) = reply.into_parts();
    let Ok(body) = body.collect().await;
    let write = move || {
        let document = serde_json::from_slice::<Value>(&body.to_bytes());
        document.map_or(String::new(), |mut document| {
            hide(&mut document);
            format!("{document}\n")
        })
    };
    match listing::written(api, JSON, write).await {
        Ok(filtered) => Reply::from_parts(parts, filtered.into_body()),
        Err(busy) => *busy,
    }
}

/// Checks that a definition, as JSON, has no placeholder, which would overwrite the value that it stands for.
///
/// # Errors
/// [`Denied`].
pub fn refuse_placeholder(definition: &[u8]) -> Result<(), Denied> {
    match String::from_utf8_lossy(definition).contains(HIDDEN) {
        false => Ok(()),
        true => Err(Denied::Token {
            error: format!("the definition contains the placeholder `{HIDDEN}`"),
            hint: "fill in the values, or export it with a token that may read secrets".to_owned(),
        }),
    }
}

#[cfg(test)]
mod tests {
    use shoal_workload::model::Service;

    use super::*;

    #[test]
    fn a_native_definition_keeps_its_names_and_references() {
        let service = |value: &str| {
            let keys = json!({
                "command": ["run", value],
                "cpus": 2,
                "env": { "secret": value, "KEY": { "secret": "/shop/key" } },
                "fetch": [value],
                "init": [value],
                "labels": { "command": "shown" },
                "post_start": [{ "command": value, "env": { "A": value } }],
                "sidecars": { "env": { "cpus": 1, "args": [value] } },
                "templates": { "args": { "content": value, "mode": "0600" } },
                "volumes": [{ "path": "/etc/app", "files": { "key": { "base64": value } } }],
            });
            serde_json::from_value::<Service>(keys).unwrap()
        };
        let (mut shown, mut expected) = (service("hush"), json!(service(HIDDEN)));
        expected["command"][0] = HIDDEN.into();
        assert!(refuse_placeholder(json!(shown).to_string().as_bytes()).is_ok());
        hide_native(&mut shown);
        assert_eq!(json!(shown), expected);
        assert!(refuse_placeholder(expected.to_string().as_bytes()).is_err());
    }
}
