//! Pods, for the commands about services: where their routes, or their definitions, are others than those of apps.

use serde_json::{Value, json};
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};

use crate::output::text_at;
use crate::services::path_of;

/// What the API says of an instance whose agent cannot be reached. Source: Marathon.
const UNREACHABLE: &str = "pod instance has become unreachable";

/// Whether a document defines a pod.
pub fn is_pod(document: &Value) -> bool {
    document.get("containers").is_some()
}

/// What is heard of an app, or else of the pod of that id.
///
/// # Errors
/// What the API says; if there is neither, what it says of the app.
pub fn or_pod<T>(
    of_app: Result<T, Failure>,
    of_pod: impl FnOnce() -> Result<T, Failure>,
) -> Result<T, Failure> {
    let unknown = match of_app {
        Err(failure) if failure.exit == Exit::NotFound => failure,
        heard => return heard,
    };
    match of_pod() {
        Err(failure) if failure.exit == Exit::NotFound => Err(unknown),
        heard => heard,
    }
}

/// The pod of that id, if there is one.
///
/// # Errors
/// What the API says.
pub fn find(client: &Client, id: &str) -> Result<Option<Value>, Failure> {
    match client.get(&format!("/v2/pods/{}", path_of(id))) {
        Ok(pod) => Ok(Some(counted(pod))),
        Err(failure) if failure.exit == Exit::NotFound => Ok(None),
        Err(failure) => Err(failure),
    }
}

/// All pods.
///
/// # Errors
/// What the API says.
pub fn all(client: &Client) -> Result<Vec<Value>, Failure> {
    let pods = client.get("/v2/pods")?;
    let pods = pods.as_array().cloned().unwrap_or_default();
    Ok(pods.into_iter().map(counted).collect())
}

/// The versions of an app or a pod, newest first.
///
/// # Errors
/// What the API says.
pub fn versions(client: &Client, id: &str) -> Result<Vec<String>, Failure> {
    let path = path_of(id);
    let of_app = client.get(&format!("/v2/apps/{path}/versions"));
    let document = or_pod(of_app, || client.get(&format!("/v2/pods/{path}::versions")))?;
    let versions = document.get("versions").unwrap_or(&document);
    let versions = versions.as_array().into_iter().flatten();
    Ok(versions
        .filter_map(Value::as_str)
        .map(str::to_owned)
        .collect())
}

/// An app or a pod as it was at a version, or as it is.
///
/// # Errors
/// What the API says.
pub fn version(client: &Client, id: &str, version: Option<&str>) -> Result<Value, Failure> {
    let path = path_of(id);
    let Some(version) = version else {
        let app = client.get(&format!("/v2/apps/{path}"));
        let app = app.map(|answer| answer["app"].clone());
        return or_pod(app, || client.get(&format!("/v2/pods/{path}")).map(counted));
    };
    let app = client.get(&format!("/v2/apps/{path}/versions/{version}"));
    or_pod(app, || {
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

/// Puts pods among apps, as rows of the same form.
///
/// # Errors
/// What the API says.
pub fn join(client: &Client, apps: &mut Value) -> Result<(), Failure> {
    let pods = client.get("/v2/pods/::status")?;
    let pods = pods.as_array().filter(|pods| !pods.is_empty());
    let Some(pods) = pods else {
        return Ok(());
    };
    let deployments = client.get("/v2/deployments")?;
    let deployments = deployments.as_array().into_iter().flatten();
    let deployed = deployments.filter_map(|one| one["affectedPods"].as_array());
    let deployed: Vec<&Value> = deployed.flatten().collect();
    if let Some(rows) = apps["apps"].as_array_mut() {
        rows.extend(pods.iter().map(|pod| row(pod, &deployed)));
        rows.sort_by_key(|row| text_at(row, "/id"));
    }
    Ok(())
}

fn row(pod: &Value, deployed: &[&Value]) -> Value {
    let (spec, instances) = (&pod["spec"], pod["instances"].as_array());
    let count = |wanted: &[&str]| {
        let all = instances.into_iter().flatten();
        let all = all.filter(|one| one["message"] != UNREACHABLE);
        let so = all.filter(|one| wanted.contains(&one["status"].as_str().unwrap_or_default()));
        so.count()
    };
    let containers = spec["containers"].as_array().into_iter().flatten();
    let endpoints = containers.clone();
    let endpoints = endpoints.filter_map(|one| one["endpoints"].as_array());
    let is_fixed = |one: &&Value| one["hostPort"].as_u64().is_some_and(|port| port != 0);
    let ports = endpoints.flatten().filter(is_fixed);
    let ports = ports.map(|one| json!({ "port": one["hostPort"] }));
    let mut row = json!({
        "id": pod["id"],
        "instances": spec["scaling"]["instances"],
        "labels": spec["labels"],
        "tasksRunning": count(&["STABLE", "DEGRADED"]),
        "tasksHealthy": count(&["STABLE"]),
        "portDefinitions": ports.collect::<Vec<Value>>(),
        "deployments": deployed.iter().filter(|id| ***id == pod["id"]).collect::<Vec<_>>(),
        "lastTaskFailure": { "message": pod["terminationHistory"][0]["message"] },
    });
    let mut checked = containers.filter(|one| one["healthCheck"].is_object());
    if checked.next().is_some() {
        row["healthChecks"] = json!(true);
    }
    row
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pod_has_a_row_as_an_app_has() {
        let pod = json!({
            "id": "/web",
            "spec": {
                "scaling": { "instances": 3 },
                "containers": [{ "endpoints": [{ "hostPort": 0 }, { "hostPort": 80 }, {}], "healthCheck": {} }],
            },
            "instances": [
                { "status": "STABLE" }, { "status": "DEGRADED" }, { "status": "STAGING" },
                { "status": "DEGRADED", "message": UNREACHABLE },
            ],
        });
        let shown = row(&pod, &[&json!("/other"), &json!("/web")]);
        assert_eq!(
            (&shown["instances"], &shown["tasksRunning"]),
            (&json!(3), &json!(2))
        );
        assert_eq!(shown["portDefinitions"], json!([{ "port": 80 }]));
        assert_eq!(shown["deployments"], json!(["/web"]));
        assert!(shown.get("healthChecks").is_some());
        let counted = counted(pod["spec"].clone());
        assert_eq!(
            (counted.get("scaling"), &counted["instances"]),
            (None, &json!(3))
        );
    }

    #[test]
    fn who_is_neither_is_unknown_as_an_app() {
        fn unknown<T>(what: &str) -> Result<T, Failure> {
            Err(Failure::new(Exit::NotFound, what, ""))
        }
        let heard = or_pod::<()>(unknown("app"), || unknown("pod"));
        assert!(heard.unwrap_err().to_string().contains("app"));
        assert_eq!(or_pod(unknown("app"), || Ok(1)).ok(), Some(1));
        assert_eq!(or_pod(Ok(2), || unknown("pod")).ok(), Some(2));
    }
}
