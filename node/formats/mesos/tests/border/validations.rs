//! Each Mesos validation that a client can trigger here, with the exact status or message.
//!
//! The transcripts of `scheduler/offers` cover the checks that need the ledger (offers, duplicates,
//! available resources). The tests of real clusters cover those that need a connection.

use serde_json::{Value, json};
use shoal_api::Principal;
use shoal_mesos::call::{Head, Request, receive};

use crate::launches::{resources, why};

/// A task with these changes, and the whole text of its TASK_ERROR.
type Case = (&'static str, Value, &'static str);

fn scalar(name: &str, value: Value) -> Value {
    json!({ "name": name, "type": "SCALAR", "scalar": { "value": value } })
}

fn variable(variable: &Value) -> Value {
    json!({ "command": { "value": "x", "environment": { "variables": [variable] } } })
}

fn volume(volume: &Value) -> Value {
    json!({ "container": { "type": "MESOS", "volumes": [volume] } })
}

/// Ids and times.
fn ids_and_times() -> Vec<Case> {
    let id = |text: &str| json!({ "task_id": { "value": text } });
    let bad = "contains invalid characters";
    let mut cases = vec![
        ("1.18", id(""), "ID must not be empty"),
        ("1.18", id("."), "'.' is disallowed"),
        ("1.18", id(".."), "'..' is disallowed"),
        ("1.18", id("a/b"), "'a/b' contains invalid characters"),
        ("1.18", id("a\\b"), "'a\\b' contains invalid characters"),
        (
            "1.18",
            id(&"x".repeat(256)),
            "ID must not be greater than 255 characters",
        ),
        (
            "3.20",
            json!({ "kill_policy": { "grace_period": { "nanoseconds": -1 } } }),
            "Task's 'kill_policy.grace_period' must be non-negative",
        ),
        (
            "3.20",
            json!({ "max_completion_time": { "nanoseconds": -1 } }),
            "Task's `max_completion_time` must be non-negative",
        ),
    ];
    for control in ["a\nb", "a\u{7f}", "\u{1}"] {
        assert!(why(&id(control)).ends_with(bad), "{control:?}");
    }
    let (here, there) = ("x".repeat(255), "é".repeat(128));
    cases.push((
        "1.18",
        id(&there),
        "ID must not be greater than 255 characters",
    ));
    // The longest valid id passes, and the task fails a later check.
    let both = json!({ "task_id": { "value": here }, "command": null });
    let lacks =
        "Task should have at least one (but not both) of CommandInfo or ExecutorInfo present";
    cases.push(("3.21", both, lacks));
    cases
}

/// What a task may ask for.
fn amounts() -> Vec<Case> {
    let uses = |list: Value| json!({ "resources": list });
    let ports = |begin: u64, end: u64| {
        json!({ "name": "ports", "type": "RANGES", "ranges": { "range": [
            { "begin": begin, "end": end }] } })
    };
    vec![
        ("3.20", uses(json!([])), "Task uses no resources"),
        (
            "3.28",
            uses(json!([scalar("gpus", json!(0.5))])),
            "Task uses invalid resources: Invalid 'gpus' resource: The 'gpus' resource must be an unsigned \
             integer",
        ),
        (
            "8.2",
            uses(json!([scalar("cpus", json!(-0.5))])),
            "Resource 'cpus:-0.5' is invalid: Invalid scalar resource: value <= 0",
        ),
        (
            "8.3",
            uses(json!([ports(9, 3)])),
            "Resource 'ports:[9-3]' is invalid: Invalid ranges resource: begin > end",
        ),
        (
            "3.20",
            uses(json!([
                { "name": "cpus", "type": "SCALAR", "scalar": { "value": 1 },
                    "allocation_info": { "role": "a" } },
                { "name": "mem", "type": "SCALAR", "scalar": { "value": 1 },
                    "allocation_info": { "role": "b" } },
            ])),
            "Invalid task resources: The resources have multiple allocation roles ('b' and 'a') but only one \
             allocation role is allowed",
        ),
        (
            "3.20",
            uses(json!([
                { "name": "cpus", "type": "SCALAR", "scalar": { "value": 1 }, "revocable": {} },
                scalar("cpus", json!(1)),
            ])),
            "Task mixes revocable and non-revocable resources: Cannot use both revocable and non-revocable \
             'cpus' at the same time",
        ),
    ]
}

/// Limits.
fn limits() -> Vec<Case> {
    let limit = |name: &str, value: Value| json!({ "limits": { name: { "value": value } } });
    vec![
        (
            "3.24",
            limit("disk", json!(1)),
            "Only cpus and mem may be included in a task's resource limits",
        ),
        (
            "3.24",
            json!({ "resources": [scalar("mem", json!(32))], "limits": { "cpus": { "value": 1 } } }),
            "When a CPU limit is specified, a CPU request must also be specified",
        ),
        (
            "3.24",
            limit("cpus", json!(0.05)),
            "The cpu limit must be greater than or equal to the cpu request",
        ),
        (
            "3.24",
            json!({ "resources": [scalar("cpus", json!(1))], "limits": { "mem": { "value": 1 } } }),
            "When a memory limit is specified, a memory request must also be specified",
        ),
        (
            "3.24",
            limit("mem", json!(1)),
            "The memory limit must be greater than or equal to the memory request",
        ),
        (
            "3.24",
            json!({ "limits": { "cpus": { "value": 0.05 }, "disk": { "value": 1 } } }),
            "Only cpus and mem may be included in a task's resource limits",
        ),
    ]
}

/// Containers and volumes.
fn containers() -> Vec<Case> {
    let one = "Task's `ContainerInfo` is invalid: Invalid volume: Only one of them should be set: \
               'host_path', 'image' and 'source'";
    let source = |kind: &str| {
        volume(&json!({ "mode": "RW", "container_path": "/a", "source": { "type": kind } }))
    };
    vec![
        (
            "3.25",
            json!({ "container": { "type": "DOCKER" } }),
            "Task's `ContainerInfo` is invalid: DockerInfo 'docker' is not set for DOCKER typed \
             ContainerInfo",
        ),
        (
            "3.25",
            json!({ "container": { "type": "DOCKER", "docker": { "image": "i",
                "parameters": [{ "key": "name", "value": "n" }] } } }),
            "Task's `ContainerInfo` is invalid: Parameter in DockerInfo must not be 'name'",
        ),
        (
            "3.25",
            volume(&json!({ "mode": "RW", "container_path": "/a" })),
            one,
        ),
        (
            "3.25",
            volume(
                &json!({ "mode": "RW", "container_path": "/a", "host_path": "/b",
                "source": { "type": "SANDBOX_PATH" } }),
            ),
            one,
        ),
        (
            "3.25",
            source("DOCKER_VOLUME"),
            "Task's `ContainerInfo` is invalid: Invalid volume: 'source.docker_volume' is not set for \
             DOCKER_VOLUME volume",
        ),
        (
            "3.25",
            source("HOST_PATH"),
            "Task's `ContainerInfo` is invalid: Invalid volume: 'source.host_path' is not set for HOST_PATH \
             volume",
        ),
        (
            "3.25",
            source("SANDBOX_PATH"),
            "Task's `ContainerInfo` is invalid: Invalid volume: 'source.sandbox_path' is not set for \
             SANDBOX_PATH volume",
        ),
        (
            "3.25",
            source("SECRET"),
            "Task's `ContainerInfo` is invalid: Invalid volume: 'source.secret' is not set for SECRET volume",
        ),
        (
            "3.25",
            source("CSI_VOLUME"),
            "Task's `ContainerInfo` is invalid: Invalid volume: 'source.csi_volume' is not set for CSI volume",
        ),
    ]
}

/// The environment of a command.
fn environment() -> Vec<Case> {
    let secret = json!({ "type": "VALUE", "value": { "data": "YQ==" } });
    let nul = json!({ "type": "VALUE", "value": { "data": "YQBi" } });
    vec![
        (
            "3.26",
            variable(&json!({ "name": "A" })),
            "Task's `CommandInfo` is invalid: Environment variable 'A' of type 'VALUE' must have a value set",
        ),
        (
            "3.26",
            variable(&json!({ "name": "A", "value": "v", "secret": secret })),
            "Task's `CommandInfo` is invalid: Environment variable 'A' of type 'VALUE' must not have a secret \
             set",
        ),
        (
            "3.26",
            variable(&json!({ "name": "A", "type": "SECRET" })),
            "Task's `CommandInfo` is invalid: Environment variable 'A' of type 'SECRET' must have a secret set",
        ),
        (
            "3.26",
            variable(&json!({ "name": "A", "type": "SECRET", "value": "v", "secret": secret })),
            "Task's `CommandInfo` is invalid: Environment variable 'A' of type 'SECRET' must not have a value \
             set",
        ),
        (
            "3.26",
            variable(&json!({ "name": "A", "type": "SECRET", "secret": nul })),
            "Task's `CommandInfo` is invalid: Environment variable 'A' specifies a secret containing null \
             bytes, which is not allowed in the environment",
        ),
        (
            "3.26",
            variable(&json!({ "name": "A", "type": "UNKNOWN", "value": "v" })),
            "Task's `CommandInfo` is invalid: Environment variable of type 'UNKNOWN' is not allowed",
        ),
    ]
}

/// Health checks.
fn health_checks() -> Vec<Case> {
    let health = |check: Value| json!({ "health_check": check });
    vec![
        (
            "3.27",
            health(json!({})),
            "Task uses invalid health check: HealthCheck must specify 'type'",
        ),
        (
            "3.27",
            health(json!({ "type": "COMMAND" })),
            "Task uses invalid health check: Expecting 'command' to be set for COMMAND health check",
        ),
        (
            "3.27",
            health(json!({ "command": {} })),
            "Task uses invalid health check: Command health check must contain 'shell command'",
        ),
        (
            "3.27",
            health(
                json!({ "command": { "value": "x", "environment": { "variables": [{ "name": "A" }] } } }),
            ),
            "Task uses invalid health check: Health check's `CommandInfo` is invalid: Environment variable \
             'A' of type 'VALUE' must have a value set",
        ),
        (
            "3.27",
            health(json!({ "http": { "port": 1, "path": "x" } })),
            "Task uses invalid health check: The path 'x' of HTTP health check must start with '/'",
        ),
        (
            "3.27",
            health(json!({ "http": { "port": 1, "scheme": "ftp" } })),
            "Task uses invalid health check: Unsupported HTTP health check scheme: 'ftp'",
        ),
        (
            "3.27",
            health(json!({ "type": "TCP" })),
            "Task uses invalid health check: Expecting 'tcp' to be set for TCP health check",
        ),
        (
            "3.27",
            health(json!({ "type": "TCP", "tcp": { "port": 1 }, "grace_period_seconds": -1 })),
            "Task uses invalid health check: Expecting 'grace_period_seconds' to be non-negative",
        ),
    ]
}

/// Checks.
fn checks() -> Vec<Case> {
    let plain = |check: Value| json!({ "check": check });
    vec![
        (
            "3.27",
            plain(json!({})),
            "Task uses invalid check: CheckInfo must specify 'type'",
        ),
        (
            "3.27",
            plain(json!({ "type": "COMMAND", "command": { "command": { "shell": false } } })),
            "Task uses invalid check: Command check must contain 'executable path'",
        ),
        (
            "3.27",
            plain(
                json!({ "type": "COMMAND", "command": { "command": { "value": "x",
                "environment": { "variables": [{ "name": "A", "type": "SECRET" }] } } } }),
            ),
            "Task uses invalid check: Check's `CommandInfo` is invalid: Environment variable 'A' of type \
             'SECRET' must have a secret set",
        ),
        (
            "3.27",
            plain(json!({ "type": "HTTP" })),
            "Task uses invalid check: Expecting 'http' to be set for HTTP check",
        ),
        (
            "3.27",
            plain(json!({ "type": "TCP", "tcp": { "port": 1 }, "delay_seconds": -1 })),
            "Task uses invalid check: Expecting 'delay_seconds' to be non-negative",
        ),
        (
            "3.27",
            plain(json!({ "type": "TCP", "tcp": { "port": 1 }, "interval_seconds": -1 })),
            "Task uses invalid check: Expecting 'interval_seconds' to be non-negative",
        ),
        (
            "3.27",
            plain(json!({ "type": "TCP", "tcp": { "port": 1 }, "timeout_seconds": -1 })),
            "Task uses invalid check: Expecting 'timeout_seconds' to be non-negative",
        ),
    ]
}

#[test]
fn each_task_that_makes_no_sense_is_told_so_in_the_words_of_mesos() {
    let all = [
        ids_and_times(),
        amounts(),
        limits(),
        containers(),
        environment(),
        health_checks(),
        checks(),
    ];
    let mut wrong = Vec::new();
    for (number, changes, text) in all.into_iter().flatten() {
        let told = why(&changes);
        // An expected message that ends with a space is a prefix; the rest is Shoal's own wording.
        let same = match text.ends_with(' ') {
            true => told.starts_with(text),
            false => &*told == text,
        };
        if !same {
            wrong.push(format!("{number} {changes}: {told}\n  for {text}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// The first failure in Mesos' order is reported.
#[test]
fn the_order_of_the_checks_is_that_of_mesos() {
    let mut task = json!({
        "task_id": { "value": "a/b" },
        "kill_policy": { "grace_period": { "nanoseconds": -1 } },
        "max_completion_time": { "nanoseconds": -1 },
        "check": { "type": "TCP" },
        "health_check": {},
        "resources": [],
        "command": { "value": "x", "environment": { "variables": [{ "name": "A" }] } },
        "container": { "type": "DOCKER" },
        "limits": { "disk": { "value": 1 } },
        "executor": { "executor_id": { "value": "e" } },
    });
    let mended = [
        ("task_id", json!({ "value": "t" }), "'a/b'"),
        ("kill_policy", Value::Null, "Task's 'kill_policy"),
        ("max_completion_time", Value::Null, "Task's `max_completion"),
        ("check", Value::Null, "Task uses invalid check"),
        (
            "health_check",
            Value::Null,
            "Task uses invalid health check",
        ),
        ("resources", resources(), "Task uses no resources"),
        ("command", json!({ "value": "x" }), "Task's `CommandInfo`"),
        ("container", Value::Null, "Task's `ContainerInfo`"),
        ("limits", Value::Null, "Only cpus and mem"),
        ("executor", Value::Null, "Task should have at least one"),
    ];
    for (field, well, text) in mended {
        let told = why(&task);
        assert!(told.starts_with(text), "{field}: {told}");
        task[field] = well;
    }
}

/// Sends a request, and returns the status of its error, or 0 on success.
fn status(head: &Head<'_>, body: &str) -> u16 {
    match receive(head, body.as_bytes()) {
        Ok(Request::Subscribe { .. } | Request::Call(_)) => 0,
        Err(refusal) => refusal.status(),
    }
}

/// Of several faults, the first in Mesos' order is reported.
#[test]
fn the_order_of_the_answers_is_that_of_mesos() {
    let nothing = Head {
        method: "PUT",
        accept: Some("text/html"),
        ..Head::default()
    };
    let post = Head {
        method: "POST",
        ..nothing
    };
    let typed = |content_type| Head {
        content_type: Some(content_type),
        ..post
    };
    let json = typed("application/json");
    let well = Head {
        accept: Some("application/json"),
        ..json
    };
    let subscribe =
        r#"{"type":"SUBSCRIBE","subscribe":{"framework_info":{"user":"u","name":"n"}}}"#;
    for (head, body, expected) in [
        (nothing, "{", 405),
        (post, "{", 400),
        (typed("text/plain"), "{", 415),
        (json, "{", 400),
        (json, r#"{"type":"SUBSCRIBE"}"#, 400),
        (json, subscribe, 406),
        (well, subscribe, 0),
    ] {
        assert_eq!(status(&head, body), expected, "{head:?} {body}");
    }
}

/// A subscription under another principal is rejected before a stream opens.
#[test]
fn a_subscriber_is_who_it_proved_to_be() {
    let proved = Principal::new("p").expect("the word is well formed");
    let as_whom = |principal: &str| {
        format!(
            r#"{{"type":"SUBSCRIBE","subscribe":{{"framework_info":{{"user":"u","name":"n","principal":"{principal}"}}}}}}"#
        )
    };
    let head = Head {
        method: "POST",
        content_type: Some("application/json"),
        principal: Some(&proved),
        ..Head::default()
    };
    let refusal = receive(&head, as_whom("q").as_bytes()).unwrap_err();
    assert_eq!(
        (refusal.status(), refusal.to_string().as_str()),
        (
            400,
            "Failed to validate scheduler::Call: Authenticated principal 'p' does not match principal 'q' \
             set in `FrameworkInfo`"
        )
    );
    assert_eq!(status(&head, &as_whom("p")), 0);
    let stream = Head {
        stream: Some("s"),
        ..head
    };
    assert_eq!(status(&stream, &as_whom("p")), 400);
}
