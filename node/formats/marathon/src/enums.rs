//! Enumerations, which Marathon reads in any letter case. They are rewritten to their canonical spelling before a
//! definition is read, so the spelling never changes what is stored. Unknown values are left for the readers to refuse.

use serde_json::{Map, Value};

/// The path of a field, and its values. A list on the path stands for each of its elements.
type Enumeration = (&'static str, &'static [&'static str]);

const SCHEMES: &[&str] = &["HTTP", "HTTPS"];
const PROTOCOLS: &[&str] = &["tcp", "udp", "udp,tcp"];
const NETWORK_MODES: &[&str] = &["host", "container", "container/bridge"];
const DISK_TYPES: &[&str] = &["root", "path", "mount"];
const KILL_SELECTIONS: &[&str] = &["YOUNGEST_FIRST", "OLDEST_FIRST"];
const IPC_MODES: &[&str] = &["PRIVATE", "SHARE_PARENT"];

/// Release 0.1 stored the protocols of port mappings, constraint operators and a check's `http` scheme as written.
/// Rewriting them would restart unchanged apps, so their readers ignore the letter case.
pub(crate) const OF_APPS: &[Enumeration] = &[
    ("check.http.scheme", &["HTTPS"]),
    ("container.type", &["DOCKER", "MESOS"]),
    (
        "container.docker.network",
        &["BRIDGE", "HOST", "NONE", "USER"],
    ),
    ("container.linuxInfo.ipcInfo.mode", IPC_MODES),
    ("container.volumes.mode", &["RO", "RW"]),
    ("container.volumes.persistent.type", DISK_TYPES),
    ("healthChecks.ipProtocol", &["IPv4", "IPv6"]),
    (
        "healthChecks.protocol",
        &[
            "HTTP",
            "HTTPS",
            "TCP",
            "COMMAND",
            "MESOS_HTTP",
            "MESOS_HTTPS",
            "MESOS_TCP",
        ],
    ),
    ("ipAddress.discovery.ports.protocol", PROTOCOLS),
    ("killSelection", KILL_SELECTIONS),
    ("networks.mode", NETWORK_MODES),
    ("portDefinitions.protocol", PROTOCOLS),
    ("readinessChecks.protocol", SCHEMES),
    (
        "residency.taskLostBehavior",
        &["WAIT_FOREVER", "RELAUNCH_AFTER_TIMEOUT"],
    ),
    ("resourceLimits.cpus", &["unlimited"]),
    ("resourceLimits.mem", &["unlimited"]),
    ("unreachableStrategy", &["disabled"]),
];

pub(crate) const OF_PODS: &[Enumeration] = &[
    ("containers.check.http.scheme", SCHEMES),
    ("containers.healthCheck.http.scheme", SCHEMES),
    ("containers.image.kind", &["DOCKER"]),
    ("containers.linuxInfo.ipcInfo.mode", IPC_MODES),
    ("containers.resourceLimits.cpus", &["unlimited"]),
    ("containers.resourceLimits.mem", &["unlimited"]),
    ("linuxInfo.ipcInfo.mode", IPC_MODES),
    ("networks.mode", NETWORK_MODES),
    ("scaling.kind", &["fixed"]),
    ("scheduling.killSelection", KILL_SELECTIONS),
    ("scheduling.unreachableStrategy", &["disabled"]),
    ("volumes.persistent.type", DISK_TYPES),
];

/// The definition with these enumerations in their canonical spelling.
pub(crate) fn canonical(mut given: Map<String, Value>, all: &[Enumeration]) -> Map<String, Value> {
    for (path, values) in all {
        rewrite(&mut given, path, values);
    }
    given
}

fn rewrite(object: &mut Map<String, Value>, path: &str, values: &[&str]) {
    let Some((name, rest)) = path.split_once('.') else {
        // Release 0.1 stored the unused `mode` of a secret volume as written.
        if object
            .get("secret")
            .is_none_or(|secret| !secret.is_string())
            && let Some(Value::String(text)) = object.get_mut(path)
            && let Some(value) = values.iter().find(|value| value.eq_ignore_ascii_case(text))
        {
            (*value).clone_into(text);
        }
        return;
    };
    match object.get_mut(name) {
        Some(Value::Object(inner)) => rewrite(inner, rest, values),
        Some(Value::Array(list)) => {
            let objects = list.iter_mut().filter_map(Value::as_object_mut);
            objects.for_each(|inner| rewrite(inner, rest, values));
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{App, Problem, stored};

    /// Reads a definition with each value that starts with `~` as written, in lower case and in upper case.
    fn assert_ignores_case(given: &Value, read: fn(&Map<String, Value>) -> Result<App, Problem>) {
        let text = given.to_string();
        let spellings: [fn(&str) -> String; 3] =
            [str::to_owned, str::to_lowercase, str::to_uppercase];
        let [written, lower, upper] = spellings.map(|spell| {
            let parts = text.split('"');
            let parts = parts.map(|part| part.strip_prefix('~').map_or(part.to_owned(), spell));
            let text = parts.collect::<Vec<String>>().join("\"");
            read(&serde_json::from_str(&text).unwrap()).unwrap()
        });
        assert_eq!(lower, written);
        assert_eq!(upper, written);
    }

    #[test]
    fn an_app_is_the_same_in_any_letter_case() {
        let volumes = json!([
            { "containerPath": "/in", "hostPath": "/srv", "mode": "~RO" },
            { "containerPath": "db", "mode": "~RW", "persistent": { "size": 8, "type": "~mount" } },
        ]);
        let docker = json!({
            "id": "/a", "killSelection": "~OLDEST_FIRST", "unreachableStrategy": "~disabled",
            "container": { "type": "~DOCKER", "docker": { "image": "a", "network": "~BRIDGE" }, "volumes": volumes },
            "healthChecks": [{ "protocol": "~MESOS_HTTPS", "ipProtocol": "~IPv6" }],
            "readinessChecks": [{ "protocol": "~HTTPS", "portName": "default" }],
            "residency": { "taskLostBehavior": "~WAIT_FOREVER" },
        });
        assert_ignores_case(&docker, App::read_named);
        let process = json!({
            "id": "/a", "cmd": "x", "networks": [{ "mode": "~host" }],
            "portDefinitions": [{ "protocol": "~udp,tcp" }], "check": { "http": { "scheme": "~HTTPS" } },
        });
        assert_ignores_case(&process, App::read_named);
    }

    #[test]
    fn a_pod_is_the_same_in_any_letter_case() {
        let probe = json!({ "http": { "endpoint": "web", "scheme": "~HTTPS" } });
        let pod = json!({
            "id": "/p", "scaling": { "kind": "~fixed" }, "networks": [{ "mode": "~container/bridge" }],
            "scheduling": { "killSelection": "~OLDEST_FIRST", "unreachableStrategy": "~disabled" },
            "containers": [{
                "name": "webApp", "image": { "kind": "~DOCKER", "id": "a" }, "healthCheck": probe, "check": probe,
                "endpoints": [{ "name": "web", "containerPort": 80 }],
            }],
        });
        assert_ignores_case(&pod, App::read_named_pod);
    }

    #[test]
    fn spellings_that_the_first_release_stored_are_kept() {
        let container = json!({
            "portMappings": [{ "protocol": "TCP" }],
            "volumes": [{ "containerPath": "key", "secret": "key", "mode": "ro" }],
        });
        let app = json!({
            "id": "/a", "cmd": "x", "networks": [{ "mode": "container/bridge" }], "container": container,
            "secrets": { "key": { "source": "key" } }, "check": { "http": { "scheme": "http" } },
        });
        let kept = stored(&App::read_named(app.as_object().unwrap()).unwrap().spec);
        assert_eq!(kept["container"]["portMappings"][0]["protocol"], "TCP");
        assert_eq!(kept["container"]["volumes"][0]["mode"], "ro");
        assert_eq!(kept["check"]["http"]["scheme"], "http");
    }
}
