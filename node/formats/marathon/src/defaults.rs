//! The fields that Marathon writes even if a definition does not set them, and the comparison that ignores them.
//!
//! Defaults are added when a definition is rendered. The stored definition is hashed to decide whether instances are
//! replaced, so it never gains one. Source: Marathon's RAML types, which omit only optional fields without a default
//! and collections marked `omitEmpty`.

use bytes::Bytes;
use serde_json::{Map, Value, json};
use shoal_api::ServiceSpec;
use shoal_api::extension::Extension;
use shoal_builtin::services::PORTS;
use shoal_workload::model::Service;

use crate::app::{config_of, stored};
use crate::fields::number;

type Object = Map<String, Value>;

/// Adds Marathon's defaults to the definition of an app or a pod. Adding them twice changes nothing.
pub fn with_defaults(mut definition: Object) -> Object {
    match definition.contains_key("containers") {
        true => pod(&mut definition),
        false => app(&mut definition),
    }
    definition
}

/// Keeps the stored definition and its hash if `new` differs from `old` only in spelling: in defaults that are written
/// out, or in service ports that were assigned. The instance count, the `SHOAL_` labels and the routing of `new`
/// still apply.
pub fn keep_equivalent(old: &ServiceSpec, new: &mut ServiceSpec) {
    if old.config == new.config || old.is_pod() != new.is_pod() || !same_ports(old, new) {
        return;
    }
    if Service::stored(&new.definition).is_some() {
        // `new` is native, and its Marathon rendering may omit the key that changed.
        return;
    }
    let (mut kept, given) = (stored(old), stored(new));
    if canonical(kept.clone(), old) != canonical(given.clone(), old) {
        return;
    }
    for key in ["labels", Extension::KEY] {
        match given.get(key) {
            Some(value) => kept.insert(key.to_owned(), value.clone()),
            None => kept.remove(key),
        };
    }
    new.config = old.config;
    new.definition = Bytes::from(Value::Object(kept).to_string());
    new.ports.clone_from(&old.ports);
}

/// Whether each port of `new` is the port that `old` has, or is 0 and would be assigned that port.
fn same_ports(old: &ServiceSpec, new: &ServiceSpec) -> bool {
    let mut pairs = old.ports.iter().zip(&new.ports);
    old.ports.len() == new.ports.len()
        && pairs.all(|(old, new)| {
            new.port == old.port || (new.port == 0 && !old.fixed && PORTS.contains(&old.port))
        })
}

/// A hash that is equal for all spellings of a definition with the ports of `spec`.
fn canonical(mut definition: Object, spec: &ServiceSpec) -> u64 {
    show_ports(&mut definition, spec);
    config_of(&with_defaults(definition))
}

/// Writes the service ports that an app was assigned into its definition.
pub(crate) fn show_ports(app: &mut Object, spec: &ServiceSpec) {
    for (shown, port) in each(app, "portDefinitions").zip(&spec.ports) {
        shown.insert("port".to_owned(), json!(port.port));
    }
    let mappings = each(app, "container").flat_map(|container| each(container, "portMappings"));
    for (shown, port) in mappings.zip(&spec.ports) {
        shown.insert("servicePort".to_owned(), json!(port.port));
    }
}

fn app(app: &mut Object) {
    add(app, json!({ "labels": {}, "role": "*" }));
    integer(app, "taskKillGracePeriodSeconds");
    each(app, "unreachableStrategy").for_each(unreachable);
    each(app, "container").for_each(container);
    each(app, "fetch").for_each(artifact);
    each(app, "healthChecks").for_each(health_check);
    each(app, "readinessChecks").for_each(readiness_check);
    each(app, "check").for_each(check);
    let secrets = each(app, "secrets").flat_map(Map::values_mut);
    for secret in secrets.filter_map(Value::as_object_mut) {
        keep_only(secret, "source");
    }
    let constraints = app.get_mut("constraints").and_then(Value::as_array_mut);
    for constraint in constraints.into_iter().flatten() {
        if let Some(Value::String(operator)) = constraint.get_mut(1) {
            operator.make_ascii_uppercase();
        }
    }
}

fn container(container: &mut Object) {
    // The type is stored with the image. Without an image only MESOS is valid.
    add(container, json!({ "type": "MESOS", "volumes": [] }));
    for mapping in each(container, "portMappings") {
        add(mapping, json!({ "labels": {} }));
    }
    for volume in each(container, "volumes") {
        let known = "containerPath external hostPath mode persistent secret";
        keep_only(volume, known);
        if !volume.contains_key("secret") {
            add(volume, json!({ "mode": "RW" }));
        }
        each(volume, "persistent").for_each(persistent);
    }
    each(container, "linuxInfo").for_each(linux_info);
}

fn persistent(volume: &mut Object) {
    keep_only(volume, "constraints maxSize profileName size type");
    let has_profile = volume.get("profileName").is_some_and(|name| name != "");
    let kind = if has_profile { "mount" } else { "root" };
    add(volume, json!({ "type": kind, "constraints": [] }));
}

fn linux_info(info: &mut Object) {
    for seccomp in each(info, "seccomp") {
        add(seccomp, json!({ "unconfined": false }));
    }
}

fn artifact(artifact: &mut Object) {
    keep_only(artifact, "cache destPath executable extract uri");
    let defaults = json!({ "extract": true, "executable": false, "cache": false });
    add(artifact, defaults);
}

fn health_check(check: &mut Object) {
    let known = "command delaySeconds gracePeriodSeconds ignoreHttp1xx intervalSeconds ipProtocol \
                 maxConsecutiveFailures path port portIndex protocol timeoutSeconds";
    keep_only(check, known);
    each(check, "command").for_each(|command| keep_only(command, "value"));
    let protocol = check.get("protocol").and_then(Value::as_str);
    let protocol = protocol.unwrap_or("HTTP").to_owned();
    // Show the effective delay, so that writing it back does not postpone the first check.
    let delay = match protocol.starts_with("MESOS_") {
        true => 15.0,
        false => {
            let interval = check.get("intervalSeconds").and_then(Value::as_f64);
            interval.map_or(5.0, |interval| interval.min(5.0))
        }
    };
    let defaults = json!({ "delaySeconds": number(delay), "ipProtocol": "IPv4" });
    add(check, defaults);
    integer(check, "delaySeconds");
    if protocol.contains("HTTP") {
        add(check, json!({ "path": "/" }));
    }
    if protocol.starts_with("HTTP") {
        add(check, json!({ "ignoreHttp1xx": false }));
    }
}

fn readiness_check(check: &mut Object) {
    let known = "delaySeconds httpStatusCodesForReady intervalSeconds name path portName preserveLastResponse \
                 protocol timeoutSeconds";
    keep_only(check, known);
    let defaults = json!({
        "name": "readinessCheck",
        "protocol": "HTTP",
        "path": "/",
        "portName": "http-api",
        "intervalSeconds": 30,
        "timeoutSeconds": 10,
        "httpStatusCodesForReady": [200],
        "preserveLastResponse": false,
    });
    add(check, defaults);
}

/// The `check` of an app, or the `check` or `healthCheck` of a pod's container.
fn check(check: &mut Object) {
    let defaults = json!({ "intervalSeconds": 60, "timeoutSeconds": 20, "delaySeconds": 15 });
    add(check, defaults);
    for http in each(check, "http") {
        add(http, json!({ "scheme": "HTTP" }));
    }
}

fn unreachable(strategy: &mut Object) {
    integer(strategy, "inactiveAfterSeconds");
    integer(strategy, "expungeAfterSeconds");
}

fn pod(pod: &mut Object) {
    for scheduling in each(pod, "scheduling") {
        each(scheduling, "unreachableStrategy").for_each(unreachable);
    }
    for volume in each(pod, "volumes") {
        each(volume, "persistent").for_each(persistent);
    }
    each(pod, "linuxInfo").for_each(linux_info);
    for container in each(pod, "containers") {
        each(container, "artifacts").for_each(artifact);
        each(container, "healthCheck").for_each(check);
        each(container, "check").for_each(check);
        each(container, "linuxInfo").for_each(linux_info);
        for mount in each(container, "volumeMounts") {
            add(mount, json!({ "readOnly": false }));
        }
    }
}

/// The object under a key, or the objects of the list under it.
fn each<'a>(object: &'a mut Object, key: &str) -> impl Iterator<Item = &'a mut Object> + use<'a> {
    let values = match object.get_mut(key) {
        Some(Value::Array(list)) => list.as_mut_slice(),
        Some(value) => std::slice::from_mut(value),
        None => &mut [],
    };
    values.iter_mut().filter_map(Value::as_object_mut)
}

/// Removes the nulls of an object, and sets the fields of `defaults` that it then lacks.
fn add(object: &mut Object, defaults: Value) {
    object.retain(|_, value| !value.is_null());
    if let Value::Object(defaults) = defaults {
        for (key, value) in defaults {
            object.entry(key).or_insert(value);
        }
    }
}

/// Removes the keys that the parser ignores, from an object that is stored as it was sent. Marathon does not echo
/// them, and marathon-python fails on a listing that has one.
fn keep_only(object: &mut Object, known: &str) {
    object.retain(|key, value| !value.is_null() && known.split(' ').any(|name| name == key));
}

/// Writes a whole number without a decimal point, which clients with an integer field cannot parse.
fn integer(object: &mut Object, key: &str) {
    if let Some(value) = object.get(key).and_then(Value::as_f64) {
        object.insert(key.to_owned(), number(value));
    }
}

#[cfg(test)]
mod tests;
