//! `shoal import marathon`: imports Marathon apps and pods, and reports the result for each.

use clap::Args;
use serde_json::{Map, Value, json};
use shoal_api::ServiceId;
use shoal_client::client::{Client, of_marathon};
use shoal_host::failure::{Exit, Failure};
use shoal_marathon::{App, absolute};

use crate::foreign::services::{is_pod, path_of, pods};
use crate::output::{Column, OutputForm, text_at};
use crate::setup::import::{report, source};

/// `shoal import marathon`.
#[derive(Args, Clone, Debug)]
pub struct MarathonFlags {
    /// Print the result for each app and pod without importing it.
    #[arg(long)]
    pub dry_run: bool,
    /// Overwrite existing services.
    #[arg(long)]
    pub replace: bool,
    /// Import services with zero instances. Start them with `shoal scale` after Marathon has stopped its own.
    #[arg(long)]
    pub suspended: bool,
    /// A file with the response of Marathon's /v2/groups, or the URL of Marathon: http://HOST:PORT.
    #[arg(value_name = "FILE|URL")]
    pub source: String,
}

/// The request for all of Marathon's groups, including nested ones.
const GROUPS: &str = "/v2/groups?embed=group.groups&embed=group.apps&embed=group.pods";

/// The definitions that were read from Marathon.
#[derive(Debug, Default)]
struct Found {
    /// Apps and pods, each with its absolute id.
    services: Vec<(String, Map<String, Value>)>,
    /// The groups that have dependencies.
    groups: Vec<(String, Value)>,
}

/// Runs the import.
///
/// The source cannot be read, or a service was refused. The report names the refused services.
pub fn import(client: &Client, form: OutputForm, flags: &MarathonFlags) -> Result<(), Failure> {
    let mut found = Found::default();
    gather("", &source(&flags.source, &[GROUPS])?, &mut found);
    if found.services.is_empty() {
        let why = format!("{}: found no apps", flags.source);
        let hint = "expected the response of Marathon's /v2/groups";
        return Err(Failure::new(Exit::Usage, why, hint));
    }
    let there = client.get("/v2/apps")?;
    let there = there["apps"].as_array().into_iter().flatten();
    let mut there: Vec<String> = there.map(|app| text_at(app, "/id")).collect();
    there.extend(pods(client)?.iter().map(|pod| text_at(pod, "/id")));
    let (mut done, mut taken) = (Vec::new(), Vec::new());
    for (id, app) in found.services {
        if there.contains(&id) && !flags.replace {
            let why = "a service with this name exists: pass --replace to overwrite it";
            done.push(row(&id, "refused", vec![why.to_owned()]));
            continue;
        }
        let (app, mut notes) = match adapted(&id, app) {
            Ok(adapted) => adapted,
            Err(why) => {
                done.push(row(&id, "refused", vec![why]));
                continue;
            }
        };
        let mut app = Value::Object(app);
        if flags.suspended {
            let count = match is_pod(&app) {
                true => &mut app["scaling"]["instances"],
                false => &mut app["instances"],
            };
            // The default is one instance.
            let had = count.as_u64().unwrap_or(1);
            notes.push(format!("its number of instances was {had}"));
            *count = json!(0);
        }
        let result = if notes.is_empty() { "taken" } else { "changed" };
        done.push(row(&id, result, notes));
        app["id"] = json!(id);
        taken.push(app);
    }
    if !flags.dry_run && !taken.is_empty() {
        for (id, needs) in &found.groups {
            let path = format!("/v2/groups/{}", path_of(id));
            client.send("PUT", &path, Some(&json!({ "dependencies": needs })))?;
        }
        let (pods, apps): (Vec<Value>, Vec<Value>) = taken.into_iter().partition(is_pod);
        if !apps.is_empty() {
            let path = "/v2/apps?partialUpdate=false";
            client.send("PUT", path, Some(&Value::from(apps)))?;
        }
        for pod in pods {
            let path = format!("/v2/pods/{}", path_of(&text_at(&pod, "/id")));
            client.send("PUT", &path, Some(&pod))?;
        }
    }
    let name = Column {
        heading: "SERVICE",
        cell: |row| text_at(row, "/service"),
    };
    report(form, "services", name, &done)
}

fn row(id: &str, result: &str, notes: Vec<String>) -> Value {
    json!({ "service": id, "result": result, "notes": notes })
}

/// Collects the apps and pods of a group, a list of apps, or a single definition.
fn gather(group: &str, document: &Value, found: &mut Found) {
    let list = |key: &str| document[key].as_array().into_iter().flatten();
    let has = |key: &str| document.get(key).is_some();
    let id = absolute(group, &text_at(document, "/id"));
    if (has("cmd") || has("args") || is_pod(document)) && !has("apps") {
        let app = document.as_object().cloned().unwrap_or_default();
        found.services.push((id, app));
        return;
    }
    if list("dependencies").next().is_some() {
        let needs = list("dependencies").filter_map(Value::as_str);
        let needs: Vec<String> = needs.map(|need| absolute(&id, need)).collect();
        found.groups.push((id.clone(), json!(needs)));
    }
    // Marathon returns a pod's status, which has the definition under `spec`.
    let pods = list("pods").map(|pod| pod.get("spec").unwrap_or(pod));
    for service in list("apps").chain(pods) {
        let path = absolute(&id, &text_at(service, "/id"));
        let service = service.as_object().cloned().unwrap_or_default();
        found.services.push((path, service));
    }
    for below in list("groups") {
        gather(&id, below, found);
    }
}

/// Converts an app or a pod to a definition that Shoal accepts, with a note for each change. The
/// error says why that is impossible.
fn adapted(id: &str, app: Map<String, Value>) -> Result<(Map<String, Value>, Vec<String>), String> {
    let service = ServiceId::new(id)?;
    let is_pod = app.contains_key("containers");
    let refused = |app: &Map<String, Value>| {
        let read = match is_pod {
            true => App::read_pod(service.clone(), app, ""),
            false => App::read(service.clone(), app, ""),
        };
        read.err().map(|problem| {
            let text = problem.to_json().to_string();
            of_marathon(text.as_bytes()).unwrap_or(text)
        })
    };
    if refused(&app).is_none() {
        return Ok((app, Vec::new()));
    }
    let mut other = app;
    let notes = match is_pod {
        true => adapt_pod(&mut other),
        false => adapt(&mut other),
    };
    match refused(&other) {
        None => Ok((other, notes)),
        Some(why) => Err(why),
    }
}

/// Removes or approximates the keys that Shoal does not support. Returns a note for each change.
fn adapt(app: &mut Map<String, Value>) -> Vec<String> {
    let mut notes = Vec::new();
    let left_out = [
        ("check", "its informational check is omitted"),
        (
            "residency",
            "residency is omitted: an instance with persistent volumes always waits for them",
        ),
    ];
    for (key, note) in left_out {
        if app.remove(key).is_some_and(|value| !is_nothing(&value)) {
            notes.push(note.to_owned());
        }
    }
    notes.extend(adapt_roles(app));
    notes
}

/// A service that accepts `*` among several roles is limited to unreserved resources.
fn adapt_roles(place: &mut Map<String, Value>) -> Option<String> {
    let roles = place
        .get("acceptedResourceRoles")
        .and_then(Value::as_array)?;
    if roles.len() < 2 || !roles.contains(&json!("*")) {
        return None;
    }
    place.remove("acceptedResourceRoles");
    Some("it uses only unreserved resources".to_owned())
}

/// As `adapt`, for a pod.
fn adapt_pod(pod: &mut Map<String, Value>) -> Vec<String> {
    let mut notes = Vec::new();
    let placement = pod.get_mut("scheduling");
    let placement = placement.and_then(|scheduling| scheduling.get_mut("placement"));
    let placement = placement.and_then(Value::as_object_mut);
    notes.extend(placement.and_then(adapt_roles));
    let volumes = pod.get("volumes").and_then(Value::as_array);
    let shared = volumes.into_iter().flatten();
    let is_own = |volume: &Value| volume.get("host").or(volume.get("secret")).is_some();
    let shared = shared.filter(|volume| !is_own(volume));
    let shared: Vec<String> = shared.map(|volume| text_at(volume, "/name")).collect();
    let containers = pod.get_mut("containers").and_then(Value::as_array_mut);
    let mounts = containers.into_iter().flatten();
    let mounts = mounts.filter_map(|one| one.get_mut("volumeMounts")?.as_array_mut());
    for mount in mounts.flatten() {
        let name = text_at(mount, "/name");
        if shared.contains(&name) && mount["readOnly"] == true {
            mount["readOnly"] = json!(false);
            notes.push(format!(
                "all containers may write to the shared volume '{name}'"
            ));
        }
    }
    notes
}

fn is_nothing(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => true,
        Value::String(text) => text == "*",
        Value::Array(list) => list.is_empty(),
        Value::Object(object) => object.is_empty(),
        Value::Bool(true) | Value::Number(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_apps_of_all_groups_are_found() {
        let root = json!({
            "id": "/", "apps": [{ "id": "/top", "cmd": "x" }], "pods": [],
            "groups": [{
                "id": "/shop", "dependencies": ["../data"],
                "pods": [{ "id": "/shop/pod", "spec": { "id": "/shop/pod", "containers": [] } }],
                "apps": [{ "id": "/shop/web", "cmd": "x", "tasksRunning": 3 }],
            }],
        });
        let mut found = Found::default();
        gather("", &root, &mut found);
        let ids: Vec<&str> = found.services.iter().map(|(id, _)| id.as_str()).collect();
        assert_eq!(ids, ["/top", "/shop/web", "/shop/pod"]);
        assert!(found.services[2].1.contains_key("containers"));
        assert_eq!(found.groups, [("/shop".to_owned(), json!(["/data"]))]);
    }

    #[test]
    fn a_pod_is_taken_with_what_it_can_have() {
        let container = |more: Value| {
            let mut one =
                json!({ "name": "a", "exec": { "command": { "shell": "x" } }, "resources": {} });
            for (key, value) in more.as_object().unwrap() {
                one[key] = value.clone();
            }
            json!({ "id": "/pod", "role": "slave_public", "containers": [one], "volumes": [{ "name": "v" }] })
        };
        let adapted = |pod: Value| adapted("/pod", pod.as_object().unwrap().clone());
        let mount = json!([{ "name": "v", "mountPath": "v", "readOnly": true }]);
        let (pod, notes) = adapted(container(json!({ "volumeMounts": mount }))).unwrap();
        assert_eq!(notes.len(), 1, "{notes:?}");
        assert_eq!(pod["role"], "slave_public");
        assert_eq!(pod["containers"][0]["volumeMounts"][0]["readOnly"], false);
        let refused = adapted(container(json!({ "volumeMounts": mount, "tty": 1 })));
        assert!(refused.unwrap_err().contains("/containers(0)/tty"));
    }

    #[test]
    fn an_app_is_taken_changed_or_refused() {
        let adapted = |app: Value| adapted("/a", app.as_object().unwrap().clone());
        let plain =
            json!({ "id": "/a", "cmd": "x", "role": "*", "version": "now", "tasksRunning": 1 });
        assert!(adapted(plain).unwrap().1.is_empty());
        let (app, notes) = adapted(json!({
            "id": "/a", "cmd": "x", "role": "slave_public", "secrets": {}, "acceptedResourceRoles": ["*", "web"],
            "healthChecks": [{ "protocol": "MESOS_HTTPS", "path": "/" }],
        }))
        .unwrap();
        assert_eq!(notes.len(), 1, "{notes:?}");
        assert_eq!(app["role"], "slave_public");
        assert_eq!(app["healthChecks"][0]["protocol"], "MESOS_HTTPS");
        let volume = json!({ "type": "MESOS", "volumes": [{ "containerPath": "d", "external": { "name": "a" } }] });
        let refused = adapted(json!({ "id": "/a", "cmd": "x", "container": volume }));
        assert!(refused.unwrap_err().contains("/container"));
    }
}
