//! The keys and types of a definition, for checking the files that people write.
//!
//! The schema is recorded from the parser: [`Fields`](crate::fields::Fields) reports each key that it is asked for. The
//! tables here add only the keys that the parser reads in another way, or only in some definitions.

use std::cell::RefCell;

use shoal_document::{Schema, Type};

use crate::policy::OBJECTS;

const BRIDGE_ONLY: Type = Type::Ignored("the app uses the host network");

const OF_ALL: &[(&str, Type)] = &[
    ("/id", Type::String),
    ("/kind", Type::String),
    ("/secrets/*", Type::Object),
    ("/secrets/*/source", Type::String),
    ("/version", Type::Any),
];

const OF_APPS: &[(&str, Type)] = &[
    ("/constraints/*", Type::List),
    ("/constraints/*/*", Type::String),
    ("/container/docker/network", Type::String),
    ("/container/docker/portMappings", BRIDGE_ONLY),
    ("/container/docker/pullConfig", Type::Any),
    ("/container/docker/pullConfig/secret", Type::String),
    ("/container/portMappings", Type::Any),
    ("/container/type", Type::String),
    ("/container/volumes/*/external", Type::Any),
    ("/container/volumes/*/mode", Type::Any),
    ("/env/*/secret", Type::String),
    ("/fetch/*/cache", Type::Any),
    (
        "/healthChecks/*/command",
        Type::Ignored("the protocol is not COMMAND"),
    ),
    ("/healthChecks/*/ignoreHttp1xx", Type::Any),
    ("/healthChecks/*/path", Type::Any),
    ("/ipAddress", Type::Any),
    ("/ipAddress/discovery", Type::Object),
    ("/ipAddress/discovery/ports", Type::List),
    ("/ipAddress/discovery/ports/*", Type::Object),
    ("/ipAddress/discovery/ports/*/labels", Type::Any),
    ("/ipAddress/discovery/ports/*/name", Type::String),
    ("/ipAddress/discovery/ports/*/number", Type::Number),
    ("/ipAddress/discovery/ports/*/protocol", Type::String),
    (
        "/ipAddress/groups",
        Type::Ignored("network groups are not supported"),
    ),
    ("/ipAddress/labels", Type::Any),
    ("/ipAddress/networkName", Type::Any),
    ("/portDefinitions", Type::Any),
    ("/portDefinitions/*/labels/*", Type::Scalar),
    ("/ports", Type::Any),
    ("/ports/*", Type::Count),
    ("/readinessChecks/*/httpStatusCodesForReady/*", Type::Count),
    ("/readinessChecks/*/name", Type::Any),
    ("/readinessChecks/*/preserveLastResponse", Type::Any),
    ("/requirePorts", Type::Any),
    ("/resourceLimits/cpus", Type::CpuLimit),
    ("/resourceLimits/mem", Type::MemoryLimit),
    ("/storeUrls", Type::Ignored("use `fetch`")),
    // Status, which an exported app contains.
    ("/deployments", Type::Any),
    ("/lastTaskFailure", Type::Any),
    ("/readinessCheckResults", Type::Any),
    ("/taskStats", Type::Any),
    ("/tasks", Type::Any),
    ("/tasksHealthy", Type::Any),
    ("/tasksRunning", Type::Any),
    ("/tasksStaged", Type::Any),
    ("/tasksUnhealthy", Type::Any),
    ("/versionInfo", Type::Any),
];

const OF_PODS: &[(&str, Type)] = &[
    ("/containers/*/artifacts/*/cache", Type::Boolean),
    ("/containers/*/endpoints/*/labels/*", Type::Scalar),
    ("/containers/*/endpoints/*/labels", Type::Any),
    ("/containers/*/environment/*/secret", Type::String),
    ("/containers/*/image/pullConfig", Type::Any),
    ("/containers/*/image/pullConfig/secret", Type::String),
    ("/containers/*/resourceLimits/cpus", Type::CpuLimit),
    ("/containers/*/resourceLimits/mem", Type::MemoryLimit),
    ("/environment/*/secret", Type::String),
    (
        "/scaling/maxInstances",
        Type::Ignored("use `scale.max` for autoscaling"),
    ),
    (
        "/scheduling/placement/constraints/*/fieldName",
        Type::String,
    ),
    ("/scheduling/placement/constraints/*/operator", Type::String),
    ("/scheduling/placement/constraints/*/value", Type::String),
];

thread_local! {
    /// The reads of the parser, while [`record`] runs on this thread.
    static READS: RefCell<Option<Schema>> = const { RefCell::new(None) };
}

/// The schema of an app, given a function that parses it. It covers the objects that this app has.
pub fn app_schema(parse: impl FnOnce()) -> Schema {
    let mut schema = record(parse);
    schema.extend(OF_APPS.iter().copied());
    schema
}

/// The same as [`app_schema`] for a pod.
pub fn pod_schema(parse: impl FnOnce()) -> Schema {
    let mut schema = record(parse);
    schema.extend(OF_PODS.iter().copied());
    schema
}

/// The object and the key that set a label, such as `("scale", "max")` for `SHOAL_SCALE_MAX`.
pub fn key_of_label(label: &str) -> Option<(&'static str, &'static str)> {
    OBJECTS.into_iter().find_map(|(object, keys)| {
        let (key, _) = keys.iter().find(|(_, own)| *own == label)?;
        Some((object, *key))
    })
}

fn record(parse: impl FnOnce()) -> Schema {
    READS.set(Some(Schema::default()));
    parse();
    let mut schema = READS.take().unwrap_or_default();
    schema.extend(OF_ALL.iter().copied());
    for (object, keys) in OBJECTS {
        schema.extend(keys.iter().map(|(key, _)| {
            let expected = match *key {
                "autoRollback" => Type::Boolean,
                key if key.ends_with("Seconds") => Type::Seconds,
                _ => Type::Any,
            };
            (format!("/{object}/{key}"), expected)
        }));
    }
    schema
}

/// Notes that the parser reads the key `name` of the object at `path`. `kind` is Marathon's name for the type, or empty.
pub(crate) fn note(path: &str, name: &str, kind: &str) {
    note_below(path, name, "", kind);
}

/// The same as [`note`] for the elements of a list or the values of a map.
pub(crate) fn note_elements(path: &str, name: &str, kind: &str) {
    note_below(path, name, "/*", kind);
}

fn note_below(path: &str, name: &str, suffix: &str, kind: &str) {
    READS.with_borrow_mut(|reads| {
        let Some(schema) = reads else {
            return;
        };
        let expected = match (kind, name) {
            ("jsstring", _) => Type::String,
            ("jsboolean", _) => Type::Boolean,
            ("jsarray", _) => Type::List,
            ("jsobject", _) => Type::Object,
            ("jsnumber", "cpus") => Type::Cpus,
            ("jsnumber", "mem" | "disk" | "size" | "maxSize" | "shmSize") => Type::Megabytes,
            ("jsnumber", "backoff" | "maxLaunchDelay") => Type::Seconds,
            ("jsnumber", _) if name.ends_with("Seconds") => Type::Seconds,
            ("jsnumber", _) => Type::Number,
            _ => Type::Any,
        };
        // Marathon writes an index as `(0)`.
        let parts: Vec<&str> = path.split(['(', ')']).step_by(2).collect();
        schema.extend([(format!("{}/{name}{suffix}", parts.join("/*")), expected)]);
    });
}
