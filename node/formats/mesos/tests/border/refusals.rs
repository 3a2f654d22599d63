//! Invalid resources, executors and groups, each with the full message that its framework gets.
//!
//! Source: Mesos.

use serde_json::{Value, json};
use shoal_api::call::Launch;

use crate::launches::{accept, resources, task, why};

/// An invalid input, and its error message.
type Case = (Value, &'static str);

/// Applies these changes to a valid value. A null removes a field.
fn changed(mut valid: Value, changes: &Value) -> Value {
    for (name, value) in changes.as_object().expect("changes are an object") {
        valid[name] = value.clone();
    }
    valid
}

fn resource(name: &str, changes: &Value) -> Value {
    let one = json!({ "name": name, "type": "SCALAR", "scalar": { "value": 1 } });
    changed(one, changes)
}

/// Scalars, ranges and sets.
fn values() -> Vec<Case> {
    let scalar = |value: Value| resource("cpus", &json!({ "scalar": { "value": value } }));
    let ranges = |range: Value| {
        let ranges = json!({ "type": "RANGES", "scalar": null, "ranges": { "range": range } });
        resource("ports", &ranges)
    };
    let set = json!({ "type": "SET", "scalar": null, "set": { "item": ["a", "b", "a"] } });
    vec![
        (
            resource("x", &json!({ "type": "TEXT" })),
            "Unsupported resource type",
        ),
        (
            resource("x", &json!({ "scalar": null })),
            "Invalid scalar resource",
        ),
        (
            resource("x", &json!({ "type": "RANGES" })),
            "Invalid ranges resource",
        ),
        (
            resource("x", &json!({ "type": "SET" })),
            "Invalid set resource",
        ),
        (scalar(json!(-1)), "Invalid scalar resource: value <= 0"),
        (scalar(json!(0.0001)), "Invalid scalar resource: value <= 0"),
        (
            scalar(json!(1e300)),
            "Invalid scalar resource: value is too large",
        ),
        (
            scalar(json!("Infinity")),
            "Invalid scalar resource: value is not a finite number",
        ),
        (
            ranges(json!([{ "begin": 9, "end": 3 }])),
            "Invalid ranges resource: begin > end",
        ),
        (
            ranges(json!([{ "begin": 5, "end": 9 }, { "begin": 1, "end": 5 }])),
            "Invalid ranges resource: overlapping ranges",
        ),
        (
            resource("x", &set),
            "Invalid set resource: duplicated elements",
        ),
    ]
}

/// Reservations, in both forms.
fn reservations() -> Vec<Case> {
    let stack = |stack: Value| resource("cpus", &json!({ "reservations": stack }));
    let on_a = |next: Value| stack(json!([{ "type": "STATIC", "role": "a" }, next]));
    let both = json!({ "role": "b", "reservations": [{ "type": "STATIC", "role": "a" }] });
    vec![
        (
            resource("cpus", &json!({ "reservation": {} })),
            "Invalid reservation: role \"*\" cannot be dynamically reserved",
        ),
        (
            stack(json!([{ "type": "DYNAMIC", "role": "*" }])),
            "Invalid reservation: role \"*\" cannot be reserved",
        ),
        (
            stack(json!([{ "role": "a" }])),
            "Invalid reservation: 'Resource.ReservationInfo.type' field must be set",
        ),
        (
            stack(json!([{ "type": "DYNAMIC" }])),
            "Invalid reservation: 'Resource.ReservationInfo.role' field must be set",
        ),
        (
            on_a(json!({ "type": "STATIC", "role": "a/b" })),
            "Invalid refined reservation: A refined reservation cannot be STATIC",
        ),
        (
            on_a(json!({ "type": "DYNAMIC", "role": "b" })),
            "Invalid refined reservation: role 'b' is not a refinement of 'a'",
        ),
        (
            resource("cpus", &both),
            "'Resource.role' and 'Resource.reservation' must not be set with other \
             'Resource.reservations'",
        ),
        (
            resource("cpus", &json!({ "role": "a", "revocable": {} })),
            "Invalid ReservationInfo: A revocable resource cannot be reserved",
        ),
    ]
}

/// Disks and volumes.
fn disks() -> Vec<Case> {
    let disk = |disk: Value| resource("disk", &json!({ "disk": disk }));
    let place = json!({ "mode": "RW", "container_path": "d" });
    let with = |changes: Value| {
        let volume = changed(place.clone(), &changes);
        disk(json!({ "persistence": { "id": "v" }, "volume": volume }))
    };
    let revocable = changed(with(json!({})), &json!({ "revocable": {} }));
    vec![
        (
            resource("mem", &json!({ "disk": {} })),
            "DiskInfo should not be set for mem resource",
        ),
        (
            disk(json!({ "source": { "type": "UNKNOWN" } })),
            "Unsupported 'DiskInfo.Source.Type'",
        ),
        (
            disk(json!({ "volume": place })),
            "Invalid DiskInfo: Non-persistent volume not supported",
        ),
        (
            disk(json!({ "persistence": { "id": "v" } })),
            "Invalid DiskInfo: Expecting 'volume' to be set for persistent volume",
        ),
        (
            with(json!({ "mode": "RO" })),
            "Invalid DiskInfo: Read-only persistent volume not supported",
        ),
        (
            with(json!({ "host_path": "/etc" })),
            "Invalid DiskInfo: Expecting 'host_path' to be unset for persistent volume",
        ),
        (
            revocable,
            "Invalid DiskInfo: Persistent volumes cannot be created from revocable resources",
        ),
        (
            resource("disk", &json!({ "shared": {} })),
            "Only persistent volumes can be shared",
        ),
    ]
}

#[test]
fn each_resource_that_makes_no_sense_is_told_so() {
    let mut wrong = Vec::new();
    for (resource, text) in [values(), reservations(), disks()].into_iter().flatten() {
        let told = why(&json!({ "resources": [resource] }));
        let name = resource["name"].as_str().expect("it has a name");
        let is_well_formed = ["Invalid DiskInfo: ", "Invalid ReservationInfo: "]
            .iter()
            .any(|start| text.starts_with(start));
        let (start, end) = match is_well_formed {
            true => ("Task uses invalid resources: ".to_owned(), text.to_owned()),
            false => (format!("Resource '{name}"), format!("' is invalid: {text}")),
        };
        if !told.starts_with(&start) || !told.ends_with(&end) {
            wrong.push(format!("{resource}: {told}\n  for {start}…{end}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// A valid executor for a group, with these changes.
fn executor(changes: &Value) -> Value {
    let mut held = resources();
    let list = held.as_array_mut().expect("resources are a list");
    list.push(resource("disk", &json!({})));
    let valid = json!({ "type": "DEFAULT", "executor_id": { "value": "e" }, "resources": held });
    changed(valid, changes)
}

/// Executors that are invalid for a group.
fn executors() -> Vec<Case> {
    let docker = json!({ "type": "DOCKER", "docker": { "image": "i" } });
    vec![
        (json!({ "type": null }), "'ExecutorInfo.type' must be set"),
        (json!({ "type": "UNKNOWN" }), "Unknown executor type"),
        (
            json!({ "resources": resources() }),
            "Executor 'e' uses no disk",
        ),
        (
            json!({ "resources": [resource("cpus", &json!({ "scalar": { "value": 0.005 } }))] }),
            "Executor 'e' uses less CPUs (0.005) than the minimum required (0.01)",
        ),
        (
            json!({ "resources": [resource("cpus", &json!({}))] }),
            "Executor 'e' uses less memory (None) than the minimum required (32MB)",
        ),
        (
            json!({ "command": { "value": "x" } }),
            "'ExecutorInfo.command' must not be set for 'DEFAULT' executor",
        ),
        (
            json!({ "type": "CUSTOM" }),
            "'ExecutorInfo.command' must be set for 'CUSTOM' executor",
        ),
        (
            json!({ "container": docker }),
            "'ExecutorInfo.container.type' must be 'MESOS' for 'DEFAULT' executor",
        ),
        (
            json!({ "container": { "type": "MESOS", "mesos": { "image": { "type": "DOCKER",
                "docker": { "name": "i" } } } } }),
            "'ExecutorInfo.container.mesos.image' must not be set for 'DEFAULT' executor",
        ),
        (
            json!({ "type": "CUSTOM", "command": { "value": "x" }, "container": docker }),
            "Docker ContainerInfo is not supported on the executor",
        ),
        (
            json!({ "container": { "type": "MESOS", "linux_info": { "share_cgroups": true } } }),
            "The 'share_cgroups' field cannot be set to 'true' on executor containers",
        ),
        (
            json!({ "shutdown_grace_period": { "nanoseconds": -1 } }),
            "ExecutorInfo's 'shutdown_grace_period' must be non-negative",
        ),
        (
            json!({ "framework_id": { "value": "g" } }),
            "ExecutorInfo has an invalid FrameworkID (Actual: g vs Expected: f)",
        ),
    ]
}

/// Tasks that are invalid as the second member of a group.
fn members() -> Vec<Case> {
    let own_groups = json!({ "type": "MESOS", "linux_info": { "share_cgroups": false } });
    vec![
        (
            json!({ "agent_id": { "value": "elsewhere" } }),
            "Task 't' is invalid: Task uses invalid agent elsewhere while agent \
             d57482ac-1e1d-44cb-912a-2e916fc1add9-S0 is expected",
        ),
        (
            json!({ "executor": executor(&json!({ "name": "other" })) }),
            "The `ExecutorInfo` of task 't' is different from executor 'e'",
        ),
        (
            json!({ "container": { "type": "DOCKER", "docker": { "image": "i" } } }),
            "Task 't' is invalid: Docker ContainerInfo is not supported on the task",
        ),
        (
            json!({ "container": { "type": "MESOS", "network_infos": [{ "name": "n" }] },
                "health_check": { "type": "TCP", "tcp": { "port": 1 } } }),
            "Task 't' is invalid: HTTP and TCP health checks are not supported for nested containers \
             not joining parent's network",
        ),
        (
            json!({ "container": own_groups }),
            "If set, the value of 'share_cgroups' must be the same for all tasks in each task group and \
             under a single executor",
        ),
        (
            json!({ "limits": { "cpus": { "value": 1 } } }),
            "Task 't' is invalid: Resource limits may only be set for tasks within a task group when the \
             'share_cgroups' field is set to 'false'.",
        ),
        (
            json!({ "resources": [] }),
            "Task 't' is invalid: Task uses no resources",
        ),
    ]
}

#[test]
fn each_group_that_makes_no_sense_is_told_so() {
    let nothing = json!({});
    let (executors, members) = (executors(), members());
    let of_executors = executors
        .iter()
        .map(|(changes, text)| (changes, &nothing, text));
    let of_members = members
        .iter()
        .map(|(changes, text)| (&nothing, changes, text));
    let mut wrong = Vec::new();
    for (to_executor, to_task, text) in of_executors.chain(of_members) {
        let tasks = json!({ "tasks": [task(&nothing), task(to_task)] });
        let group = json!({ "executor": executor(to_executor), "task_group": tasks });
        let operations = json!([{ "type": "LAUNCH_GROUP", "launch_group": group }]);
        let launches = accept(&operations).expect("a LAUNCH_GROUP is served");
        assert_eq!(launches.len(), 2, "each task is told of it");
        for launch in launches {
            let Launch::InvalidGroup { why, .. } = launch else {
                panic!("{group} is valid: {launch:?}");
            };
            if *why != **text {
                wrong.push(format!("{group}: {why}\n  for {text}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// A task with an executor of its own.
#[test]
fn a_task_alone_has_a_custom_executor_and_shares_its_groups() {
    let with = |changes: &Value| json!({ "command": null, "executor": executor(changes) });
    assert_eq!(
        &*why(&with(&json!({}))),
        "'ExecutorInfo.type' must be 'CUSTOM'"
    );
    let shares = json!({ "type": "MESOS", "linux_info": { "share_cgroups": true } });
    let custom = json!({ "type": "CUSTOM", "command": { "value": "x" }, "container": shares });
    assert_eq!(
        &*why(&with(&custom)),
        "The 'share_cgroups' field cannot be set to 'true' on executor containers"
    );
    assert_eq!(
        &*why(&with(&json!({ "type": null }))),
        "'ExecutorInfo.command' must be set"
    );
    let own_groups = json!({ "type": "MESOS", "linux_info": { "share_cgroups": false } });
    assert_eq!(
        &*why(&json!({ "container": own_groups })),
        "Only tasks in a task group may have 'share_cgroups' set to 'false'"
    );
}
