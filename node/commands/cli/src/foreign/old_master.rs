//! Stands in for the native routes and fields of services that a master of an earlier release lacks.
//!
//! A function that takes the `failure` of a native request returns it, unless the master's age explains it.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use shoal_client::client::Client;
use shoal_host::failure::{ErrorCode, Exit, Failure};
use shoal_v1::rollouts::{History, Version};
use shoal_v1::services::{ScaleService, ServiceDetails};
use shoal_v1::session::Session;

use super::services::{change, is_pod, list, or_pod, path_of, version};
use crate::output::text_at;
use crate::response::{parse, read};

/// Marathon's message for an instance of a pod whose agent is unreachable.
const UNREACHABLE: &str = "pod instance has become unreachable";

/// Whether a request failed because the node does not know its route.
pub fn lacks_route(failure: &Failure) -> bool {
    failure.code == ErrorCode::NoRoute
}

/// Whether an older node refused a request because it does not know a field.
pub fn lacks_field(failure: &Failure, field: &str) -> bool {
    failure.error.contains(&format!("unknown field `{field}`"))
}

/// Whether a drain was refused because the cluster is still at the format level of release 0.1.
pub fn is_at_level_1(failure: &Failure) -> bool {
    failure.error == shoal_v1::drain::NEEDS_UPGRADE
}

pub(super) fn check_route(failure: Failure) -> Result<(), Failure> {
    lacks_route(&failure).then_some(()).ok_or(failure)
}

/// Before release 0.4, a native action also reports a service as missing if the caller may change it but not view it.
fn check_action(client: &Client, failure: Failure) -> Result<(), Failure> {
    let is_old = |it: Session| it.version.starts_with("0.2.") || it.version.starts_with("0.3.");
    let session = || client.get("/shoal/v1/session").and_then(parse);
    match failure.exit == Exit::NotFound && session().is_ok_and(is_old) {
        true => Ok(()),
        false => check_route(failure),
    }
}

/// Scales a service.
pub fn scale(
    client: &Client,
    failure: Failure,
    id: &str,
    request: ScaleService,
) -> Result<Value, Failure> {
    check_action(client, failure)?;
    let (path, body) = (path_of(id), json!({ "instances": request.instances }));
    let send = |method, path: String| change(client, method, &path, Some(&body), request.force);
    let made = send("PATCH", format!("/v2/apps/{path}"));
    or_pod(id, made, || send("POST", format!("/v2/pods/{path}::scale")))
}

/// Restarts a service.
pub fn restart(client: &Client, failure: Failure, id: &str, force: bool) -> Result<Value, Failure> {
    check_action(client, failure)?;
    let path = path_of(id);
    let send = |path: String| change(client, "POST", &path, None, force);
    let made = send(format!("/v2/apps/{path}/restart"));
    or_pod(id, made, || send(format!("/v2/pods/{path}::restart")))
}

/// Removes a service.
pub fn stop(client: &Client, failure: Failure, id: &str, force: bool) -> Result<Value, Failure> {
    check_action(client, failure)?;
    let path = path_of(id);
    let send = |kind| change(client, "DELETE", &format!("/v2/{kind}/{path}"), None, force);
    or_pod(id, send("apps"), || send("pods"))
}

/// Removes a group, before release 0.4.
pub fn stop_group(
    client: &Client,
    failure: Failure,
    id: &str,
    force: bool,
) -> Result<Value, Failure> {
    check_route(failure)?;
    change(client, "DELETE", &format!("/v2/groups{id}"), None, force)
}

/// Restores the version with the timestamp `at`, in release 0.1.
pub fn rollback(
    client: &Client,
    failure: Failure,
    id: &str,
    at: &str,
    force: bool,
) -> Result<Value, Failure> {
    check_route(failure)?;
    let path = path_of(id);
    let (path, body) = match is_pod(&version(client, id, None)?) {
        true => {
            let old = client.get(&format!("/v2/pods/{path}::versions/{at}"))?;
            (format!("/v2/pods/{path}"), old)
        }
        false => (format!("/v2/apps/{path}"), json!({ "version": at })),
    };
    change(client, "PUT", &path, Some(&body), force)
}

/// The versions of a service, in release 0.1.
pub fn history(client: &Client, failure: Failure, id: &str) -> Result<History, Failure> {
    check_route(failure)?;
    let path = path_of(id);
    let of_app = client.get(&format!("/v2/apps/{path}/versions"));
    let document = or_pod(id, of_app, || {
        client.get(&format!("/v2/pods/{path}::versions"))
    })?;
    let versions: Vec<String> = read(document.get("versions").unwrap_or(&document))?;
    let count = versions.len() as u64;
    let numbered = versions.iter().zip((1..=count).rev());
    let history = numbered.map(|(version, number)| Version {
        number,
        version: version.clone(),
        current: number == count,
        ..Version::default()
    });
    let history = history.collect();
    Ok(History { versions, history })
}

/// Whether a service has persistent volumes, in release 0.1.
pub fn has_volumes(client: &Client, service: &str) -> bool {
    let get = |kind| client.get(&format!("/v2/{kind}/{}", path_of(service)));
    let definition = or_pod(service, get("apps"), || get("pods")).unwrap_or_default();
    let lists = ["/app/container/volumes", "/volumes"].into_iter();
    let lists = lists.filter_map(|at| definition.pointer(at).and_then(Value::as_array));
    lists
        .flatten()
        .any(|volume| volume["persistent"].is_object())
}

/// The details of all services by id, before release 0.4.
pub fn services(client: &Client) -> Result<BTreeMap<String, ServiceDetails>, Failure> {
    let (listed, deployments) = (list(client)?, client.get("/v2/deployments")?);
    let deployed = Vec::from_iter(each(&deployments).flat_map(|it| each(&it["affectedPods"])));
    let apps = each(&listed["apps"]).map(|it| (text_at(it, "/id"), of_app(it)));
    let pods = each(&listed["pods"]).map(|it| (text_at(it, "/id"), of_pod(it, &deployed)));
    Ok(apps.chain(pods).collect())
}

fn each(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn of_app(app: &Value) -> ServiceDetails {
    let count = |key: &str| read::<u32>(&app[key]).unwrap_or_default();
    ServiceDetails {
        instances: count("instances"),
        running: count("tasksRunning"),
        passing: app.get("healthChecks").map(|_| count("tasksHealthy")),
        deploying: each(&app["deployments"]).next().is_some(),
        last_failure: read(&app["lastTaskFailure"]["message"]).ok(),
        depends_on: read(&app["dependencies"]).unwrap_or_default(),
    }
}

fn of_pod(pod: &Value, deployed: &[&Value]) -> ServiceDetails {
    let count = |status: &str| {
        let reachable = each(&pod["instances"]).filter(|it| it["message"] != UNREACHABLE);
        reachable.filter(|it| it["status"] == status).count() as u32
    };
    let is_checked = each(&pod["spec"]["containers"]).any(|it| it["healthCheck"].is_object());
    ServiceDetails {
        instances: read(&pod["spec"]["scaling"]["instances"]).unwrap_or_default(),
        running: count("STABLE") + count("DEGRADED"),
        passing: is_checked.then(|| count("STABLE")),
        deploying: deployed.contains(&&pod["id"]),
        last_failure: read(&pod["terminationHistory"][0]["message"]).ok(),
        depends_on: Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_instances_of_a_pod_are_counted() {
        let pod = json!({
            "id": "/web",
            "spec": { "scaling": { "instances": 3 }, "containers": [{ "healthCheck": {} }] },
            "instances": [
                { "status": "STABLE" }, { "status": "DEGRADED" }, { "status": "STAGING" },
                { "status": "DEGRADED", "message": UNREACHABLE },
            ],
        });
        let it = of_pod(&pod, &[&json!("/other"), &json!("/web")]);
        assert_eq!(
            (it.instances, it.running, it.passing, it.deploying),
            (3, 2, Some(1), true)
        );
    }
}
