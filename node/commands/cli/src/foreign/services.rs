//! Reads and changes services through Marathon's routes, which differ for apps and pods.

use serde_json::{Map, Value};
use shoal_client::client::Client;
use shoal_host::failure::{ErrorCode, Exit, Failure};
use shoal_http::query::encode;
use shoal_marathon::{absolute, with_defaults};

use crate::output::text_at;
use crate::response::{found, read};

/// The fields of an app that are not part of its definition.
const RUNTIME: &[&str] = &[
    "deployments",
    "id",
    "lastTaskFailure",
    "readinessCheckResults",
    "taskStats",
    "tasks",
    "tasksHealthy",
    "tasksRunning",
    "tasksStaged",
    "tasksUnhealthy",
    "version",
    "versionInfo",
];

/// A service id as a part of a URL path.
pub fn path_of(id: &str) -> String {
    let id = absolute("", id);
    let parts = id.split('/').filter(|part| !part.is_empty()).map(encode);
    parts.collect::<Vec<_>>().join("/")
}

/// Whether a document defines a pod.
pub fn is_pod(document: &Value) -> bool {
    document.get("containers").is_some()
}

/// The response for an app, or else for the pod with that id.
pub(super) fn or_pod<T>(
    id: &str,
    of_app: Result<T, Failure>,
    of_pod: impl FnOnce() -> Result<T, Failure>,
) -> Result<T, Failure> {
    if let Some(response) = found(of_app)? {
        return Ok(response);
    }
    found(of_pod())?.ok_or_else(|| {
        let error = format!("service {id} does not exist");
        Failure::new(Exit::NotFound, error, "`shoal services` lists the services")
    })
}

/// Starts a deployment, and returns the command's JSON output.
pub(super) fn change(
    client: &Client,
    method: &str,
    path: &str,
    body: Option<&Value>,
    force: bool,
) -> Result<Value, Failure> {
    let mark = if path.contains('?') { '&' } else { '?' };
    let made = client.deploy(method, &format!("{path}{mark}force={force}"), body);
    // Marathon's message names its query parameter.
    made.map_err(|failure| match failure.code == ErrorCode::Locked {
        true => Failure::new(
            failure.exit,
            "the service is locked by a deployment in progress",
            "wait until it ends, or cancel it with --force; `shoal deployments` lists it",
        )
        .with_code(failure.code),
        false => failure,
    })
}

/// The JSON output of `shoal services`.
pub fn list(client: &Client) -> Result<Value, Failure> {
    let mut document = client.get("/v2/apps?embed=apps.lastTaskFailure")?;
    document["pods"] = client.get("/v2/pods/::status")?;
    Ok(document)
}

/// The id and the dependencies of each app. A group's file removes apps and pods by different rules.
pub fn dependencies(client: &Client) -> Result<Vec<(String, Vec<String>)>, Failure> {
    let listed = client.get("/v2/apps")?;
    let apps = listed["apps"].as_array().into_iter().flatten();
    let entry = |app: &Value| {
        (
            text_at(app, "/id"),
            read(&app["dependencies"]).unwrap_or_default(),
        )
    };
    Ok(apps.map(entry).collect())
}

/// All pods.
pub fn pods(client: &Client) -> Result<Vec<Value>, Failure> {
    let pods = client.get("/v2/pods")?;
    let pods = pods.as_array().cloned().unwrap_or_default();
    Ok(pods.into_iter().map(counted).collect())
}

/// The fields that `shoal diff` compares, at a version or now.
pub fn fields(client: &Client, id: &str, at: Option<&str>) -> Result<Value, Failure> {
    Ok(Value::Object(definition(&version(client, id, at)?)))
}

/// The definition in a response, with its defaults.
pub(super) fn definition(app: &Value) -> Map<String, Value> {
    let mut definition = app.as_object().cloned().unwrap_or_default();
    definition.retain(|key, _| !RUNTIME.contains(&key.as_str()));
    with_defaults(definition)
}

/// An app or a pod, at a version or now.
pub(super) fn version(client: &Client, id: &str, version: Option<&str>) -> Result<Value, Failure> {
    let path = path_of(id);
    let Some(version) = version else {
        let app = client.get(&format!("/v2/apps/{path}"));
        let app = app.map(|answer| answer["app"].clone());
        return or_pod(id, app, || {
            client.get(&format!("/v2/pods/{path}")).map(counted)
        });
    };
    let app = client.get(&format!("/v2/apps/{path}/versions/{version}"));
    or_pod(id, app, || {
        let pod = client.get(&format!("/v2/pods/{path}::versions/{version}"));
        pod.map(counted)
    })
}

/// A pod with its number of instances where an app has it.
fn counted(mut pod: Value) -> Value {
    let instances = pod["scaling"]["instances"].clone();
    if let Some(pod) = pod.as_object_mut() {
        pod.remove("scaling");
        pod.insert("instances".to_owned(), instances);
    }
    pod
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_pod_is_counted_like_an_app() {
        assert_eq!(
            counted(json!({ "scaling": { "instances": 3 } })),
            json!({ "instances": 3 })
        );
    }

    #[test]
    fn an_id_of_neither_kind_is_an_unknown_service() {
        let unknown = || Err(Failure::new(Exit::NotFound, "App", ""));
        assert_eq!(
            or_pod("/a", unknown(), unknown).unwrap_err().error,
            "service /a does not exist"
        );
        assert_eq!(or_pod("/a", unknown(), || Ok(1)), Ok(1));
        assert_eq!(or_pod("/a", Ok(2), unknown), Ok(2));
    }
}
