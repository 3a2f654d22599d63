//! Compares executor calls, events and status updates with recordings of a real Mesos.

use std::sync::Arc;

use serde_json::{Value, json};
use shoal_api::agent::{Attribute, AttributeValue};
use shoal_api::call::{AgentName, Call, Launch};
use shoal_api::executor::{ExecutorUpdate, Host, Hosted, Words};
use shoal_api::limits::{STATUS_MESSAGE_BYTES, TASKS_PER_ACCEPT};
use shoal_api::notice::{Notice, TaskStatus, Within};
use shoal_api::task::{Assignment, Demand};
use shoal_api::{
    AgentId, AgentInfo, ContainerId, ExecutorId, Exit, FrameworkId, HostPort, LaunchIndex, Name,
    NodeId, Resources, Role, Source, TaskId, TaskKey, TaskSpec, TaskState,
};
use shoal_mesos::call::{Admitted, Head, Request};
use shoal_mesos::codec::Codec;
use shoal_mesos::event::{Audience, record};
use shoal_mesos::executor::{self, Asked};
use shoal_mesos::proto::v1;

use crate::written::{framework as plain, status, world};
use crate::{admitted, comparable};

fn golden() -> Value {
    serde_json::from_str(include_str!("../golden/executor.json")).expect("the file is JSON")
}

fn head() -> Head<'static> {
    Head {
        method: "POST",
        content_type: Some("application/json"),
        ..Head::default()
    }
}

fn framework_id() -> FrameworkId {
    let id = golden()["accept"]["framework_id"]["value"].clone();
    FrameworkId::new(id.as_str().unwrap()).unwrap()
}

fn agent() -> AgentId {
    let task = &golden()["accept"]["accept"]["operations"][0]["launch"]["task_infos"][0];
    task["agent_id"]["value"].as_str().unwrap().parse().unwrap()
}

/// What an accept launches.
fn launches(accept: &Value) -> Vec<Launch> {
    let Ok(Admitted::Call(call)) = admitted(accept) else {
        panic!("it is admitted");
    };
    let Call::Accept { launches, .. } = call.call else {
        panic!("{:?}", call.call);
    };
    launches
}

fn hosted(accept: &Value) -> Hosted {
    match launches(accept).remove(0) {
        Launch::Hosted(hosted) => *hosted,
        other => panic!("{other:?}"),
    }
}

/// A task or an executor as the ledger launches it.
fn launched(id: TaskId, launch: u64, spec: &TaskSpec, demand: Demand) -> Assignment {
    let mut spec = spec.clone();
    spec.demands.push(demand);
    spec.id = id;
    Assignment {
        key: TaskKey {
            framework: framework_id(),
            task: spec.id.clone(),
            launch: LaunchIndex(launch),
        },
        agent: agent(),
        role: Role::new("life").unwrap(),
        spec: Arc::new(spec),
        framework_user: Arc::from("root"),
        framework_name: Arc::from("life-fw"),
    }
}

fn host() -> Host {
    Host {
        executor: ExecutorId::new("cust").unwrap(),
        launch: LaunchIndex(1),
        group: None,
    }
}

/// An event without the container's id, which is generated.
fn written(event: &v1::executor::Event) -> Value {
    let text = executor::record(event, Codec::Json);
    let text = std::str::from_utf8(&text)
        .unwrap()
        .split_once('\n')
        .unwrap();
    told(text.1)
}

/// Normalizes a recorded event: its resources are sorted by name.
fn told(text: &str) -> Value {
    let mut value = comparable(text);
    if let Some(subscribed) = value.get_mut("subscribed") {
        subscribed["container_id"] = Value::Null;
        let resources = subscribed["agent_info"]["resources"].as_array_mut();
        resources
            .unwrap()
            .sort_by_key(|resource| resource["name"].to_string());
    }
    value
}

#[test]
fn the_events_are_those_of_mesos() {
    let golden = golden();
    let recorded = |at: usize| told(golden["events"][at].as_str().unwrap());
    let hosted = hosted(&golden["accept"]);
    let info = shoal_mesos::call::receive(&head(), golden["framework"].to_string().as_bytes());
    let Ok(Request::Subscribe { framework, .. }) = info else {
        panic!("{info:?}");
    };
    let raw = framework.unwrap().info.raw;
    let id = TaskId::of_executor(&host().executor, agent());
    let own = launched(id, 1, &hosted.executor, Demand::Framework(raw));
    let total = "cpus:4;mem:4096;disk:8192;ports:[31000-32000]";
    let info = AgentInfo {
        node: NodeId(1),
        name: Name::new("n").unwrap(),
        http: HostPort::new("127.0.0.2", 5051),
        resources: Resources::parse(total).unwrap(),
        attributes: [("rack", "r1"), ("zone", "z1")]
            .map(|(name, value)| Attribute {
                name: Arc::from(name),
                value: AttributeValue::Text(Arc::from(value)),
            })
            .to_vec(),
        version: Arc::from("1"),
    };
    assert_eq!(written(&executor::subscribed(&own, &info)), recorded(0));
    let id = TaskId::new("c1").unwrap();
    let task = launched(id.clone(), 2, &hosted.tasks[0], Demand::Host(host()));
    assert_eq!(written(&executor::launch(&task)), recorded(1));
    assert_eq!(written(&executor::message(b"to executor")), recorded(3));
    assert_eq!(written(&executor::kill(&id, None)), recorded(4));
    assert_eq!(written(&executor::shutdown()), recorded(6));
    let update = reported();
    let acknowledged = executor::acknowledged(&update.task, update.id);
    assert_eq!(written(&acknowledged), recorded(2));
}

/// The update that was recorded.
fn reported() -> ExecutorUpdate {
    let golden = golden();
    let sent = golden["calls"][3]["body"].as_str().unwrap();
    let Asked { call, .. } = executor::receive(&head(), sent.as_bytes()).unwrap();
    let executor::Call::Update(update) = call else {
        panic!("{call:?}");
    };
    update
}

/// The framework gets the executor's update, with the fields that the agent adds.
#[test]
fn what_an_executor_says_reaches_its_framework() {
    let (golden, update) = (golden(), reported());
    let container = ContainerId(0x2c9e_0e08_4449_43b1_b18e_a9ba_dfe7_bb93);
    let status = TaskStatus {
        state: update.state,
        source: Source::Told(update.told),
        message: update.message,
        timestamp: update.timestamp.unwrap(),
        update: Some(update.id),
        container: Some(container),
        within: Some(Within {
            executor: host().executor,
            container,
        }),
        agent: Some(AgentName::Id(agent())),
        ..status("c1", TaskState::Running)
    };
    let words = Words {
        framework: framework_id(),
        executor: host().executor,
        data: bytes::Bytes::from_static(b"hello fw"),
    };
    let notices = [
        Notice::Update(status),
        Notice::Words {
            agent: agent(),
            words,
        },
        Notice::ExecutorEnded {
            agent: agent(),
            executor: host().executor,
            exit: Some(Exit::Code(0)),
        },
    ];
    let audience = Audience::new(&plain(&[]), Codec::Json);
    for (notice, told) in notices.iter().zip(golden["told"].as_array().unwrap()) {
        let text = record(notice, audience, &world()).unwrap();
        let text = std::str::from_utf8(&text)
            .unwrap()
            .split_once('\n')
            .unwrap();
        let mut told = comparable(told.as_str().unwrap());
        if let Some(status) = told.pointer_mut("/update/status/container_status") {
            status.as_object_mut().unwrap().remove("executor_pid");
        }
        assert_eq!(comparable(text.1), told);
    }
}

#[test]
fn calls_that_make_no_sense_are_refused() {
    let golden = golden();
    for call in golden["calls"].as_array().unwrap() {
        let body = call["body"].as_str().unwrap();
        // The agent rejects these later, after decoding.
        assert!(
            executor::receive(&head(), body.as_bytes()).is_ok(),
            "{body}"
        );
    }
    let refusal = |change: &dyn Fn(&mut Value)| {
        let mut call: Value =
            serde_json::from_str(golden["calls"][3]["body"].as_str().unwrap()).unwrap();
        change(&mut call);
        let refusal = executor::receive(&head(), call.to_string().as_bytes()).unwrap_err();
        (refusal.status(), refusal.to_string())
    };
    let field = |name: &'static str, value: Value| {
        move |call: &mut Value| call["update"]["status"][name] = value.clone()
    };
    for (change, code, text) in [
        (
            &field("uuid", Value::Null) as &dyn Fn(&mut Value),
            400,
            "'uuid'",
        ),
        (&field("uuid", json!("AAAA")), 400, "Not a valid UUID"),
        (
            &field("source", json!("SOURCE_MASTER")),
            400,
            "SOURCE_EXECUTOR",
        ),
        (&field("state", json!("TASK_STAGING")), 400, "TASK_STAGING"),
        (
            &field("state", json!("TASK_UNREACHABLE")),
            400,
            "TASK_UNREACHABLE",
        ),
        (
            &field("executor_id", json!({"value": "other"})),
            400,
            "does not match",
        ),
        (&field("data", json!("A".repeat(400_000))), 400, "more than"),
        (&|call| call["type"] = Value::Null, 400, "'type'"),
        (&|call| call["type"] = json!("MESSAGE"), 400, "'message'"),
        (
            &|call| call["type"] = json!("SUBSCRIBE"),
            400,
            "'subscribe'",
        ),
        (
            &|call| call["executor_id"] = Value::Null,
            400,
            "executor_id",
        ),
        (&|call| call["type"] = json!("UNKNOWN"), 501, "UNKNOWN"),
    ] {
        let (found, why) = refusal(change);
        assert!(
            found == code && why.contains(text),
            "{found} {why}, not {text}"
        );
    }
    let other = Head {
        method: "GET",
        ..head()
    };
    assert_eq!(executor::receive(&other, b"").unwrap_err().status(), 405);
}

fn group(kind: &str, change: impl Fn(&mut Value)) -> Value {
    let amounts = |disk: u32| {
        let one = |name: &str, value: f64| json!({"name": name, "type": "SCALAR", "scalar": {"value": value}});
        json!([
            one("cpus", 0.1),
            one("mem", 32.0),
            one("disk", f64::from(disk))
        ])
    };
    let task = |id: &str| {
        json!({"name": id, "task_id": {"value": id}, "agent_id": {"value": agent().to_string()},
            "command": {"value": "true"}, "resources": amounts(1)})
    };
    let mut group = json!({
        "executor": {"type": kind, "executor_id": {"value": "pod"}, "resources": amounts(32)},
        "task_group": {"tasks": [task("a"), task("b")]},
    });
    if kind == "CUSTOM" {
        group["executor"]["command"] = json!({"value": "run"});
    }
    change(&mut group);
    json!({
        "framework_id": {"value": framework_id().to_string()},
        "type": "ACCEPT",
        "accept": {"offer_ids": [{"value": "o"}],
            "operations": [{"type": "LAUNCH_GROUP", "launch_group": group}]},
    })
}

/// A change to a group, and the expected error.
type Case<'a> = (&'a dyn Fn(&mut Value), &'a str);

#[test]
fn a_group_is_launched_whole_or_refused_whole() {
    for (kind, runs) in [("DEFAULT", true), ("CUSTOM", false)] {
        let hosted = hosted(&group(kind, |_| {}));
        assert_eq!((hosted.tasks.len(), hosted.grouped), (2, true));
        assert_eq!(hosted.tasks[0].command.is_some(), runs, "{kind}");
        assert_eq!(hosted.executor.command.is_none(), runs, "{kind}");
    }
    let nothing = |group: &mut Value| group["executor"]["command"] = json!({"value": "run"});
    let limits = json!({"cpus": {"value": 9}});
    let apart = json!({"type": "MESOS", "linux_info": {"share_cgroups": false}});
    let cases: [Case; 8] = [
        (
            &|group| group["task_group"]["tasks"][1]["limits"] = limits.clone(),
            "Resource limits may only be set",
        ),
        (
            &|group| group["task_group"]["tasks"][1]["container"] = apart.clone(),
            "must be the same for all tasks",
        ),
        (&nothing, "must not be set for 'DEFAULT' executor"),
        (
            &|group| group["executor"]["type"] = Value::Null,
            "'ExecutorInfo.type' must be set",
        ),
        (
            &|group| group["executor"]["resources"] = json!([]),
            "uses less CPUs (None) than",
        ),
        (
            &|group| group["task_group"]["tasks"][1]["task_id"]["value"] = json!("a/b"),
            "invalid characters",
        ),
        (
            &|group| group["task_group"]["tasks"][1]["agent_id"]["value"] = json!("x"),
            "Task uses invalid agent x while",
        ),
        (
            &|group| {
                group["task_group"]["tasks"][1]["container"] =
                    json!({"type": "DOCKER", "docker": {"image": "i"}})
            },
            "Docker ContainerInfo is not supported on the task",
        ),
    ];
    for (change, text) in cases {
        let refused = launches(&group("DEFAULT", change));
        assert_eq!(refused.len(), 2, "{text}");
        for launch in refused {
            let Launch::InvalidGroup { why, .. } = launch else {
                panic!("{launch:?}");
            };
            assert!(why.contains(text), "{why}, not {text}");
        }
    }
}

#[test]
fn tasks_share_folders_and_volumes_of_their_executor() {
    let sharing = |path: &str| {
        group("DEFAULT", |group| {
            let parent = json!({"type": "PARENT", "path": path});
            let source = json!({"type": "SANDBOX_PATH", "sandbox_path": parent});
            group["task_group"]["tasks"][0]["container"] = json!({"type": "MESOS",
                "volumes": [{"mode": "RW", "container_path": "in", "source": source}]});
            let volume = json!({"name": "disk", "type": "SCALAR", "scalar": {"value": 9},
                "reservations": [{"type": "DYNAMIC", "role": "r"}],
                "disk": {"persistence": {"id": "v"}, "volume": {"mode": "RW", "container_path": "a/b"}}});
            let resources = group["executor"]["resources"].as_array_mut();
            resources.unwrap().push(volume);
        })
    };
    for good in ["x", "a/b"] {
        let hosted = hosted(&sharing(good));
        assert_eq!(&*hosted.tasks[0].shared()[0].path, good);
    }
    for bad in ["", "..", "/a/b", "a/../b", "x/y", "a/b/c"] {
        for launch in launches(&sharing(bad)) {
            assert!(matches!(launch, Launch::InvalidGroup { .. }), "{bad}");
        }
    }
}

#[test]
fn a_group_counts_as_its_tasks() {
    let many = group("DEFAULT", |group| {
        let tasks = group["task_group"]["tasks"].as_array_mut().unwrap();
        let one = tasks[0].clone();
        tasks.resize(TASKS_PER_ACCEPT + 1, one);
    });
    let refusal = admitted(&many).unwrap_err().to_string();
    assert!(refusal.contains("more than 10000 tasks"), "{refusal}");
}

#[test]
fn the_executor_of_a_group_is_kept_once_and_told_with_each_task() {
    let hosted = hosted(&group("CUSTOM", |group| {
        group["executor"]["data"] = json!("A".repeat(4_000));
    }));
    assert!(hosted.executor.raw.len() > 3_000);
    assert!(hosted.tasks.iter().all(|task| task.raw.len() < 1_000));
    let id = TaskId::of_executor(&hosted.executor.id.executor(), agent());
    let own = launched(id, 1, &hosted.executor, Demand::Host(host()));
    let tasks = hosted.tasks.iter().zip(2..);
    let tasks = tasks.map(|(spec, at)| {
        let task = launched(spec.id.clone(), at, spec, Demand::Host(host()));
        Arc::new(task)
    });
    let tasks: Vec<Arc<Assignment>> = tasks.collect();
    let event = executor::launch_group(&own, &tasks);
    for task in event.launch_group.unwrap().task_group.unwrap().tasks {
        assert_eq!(task.command.unwrap().value(), "true");
        assert_eq!(task.executor.unwrap().data().len(), 3_000);
    }
}

#[test]
fn what_is_long_is_not_copied_into_each_task() {
    let refused = |change: &dyn Fn(&mut Value), text: &str| {
        for launch in launches(&group("CUSTOM", change)) {
            let Launch::InvalidGroup { why, .. } = launch else {
                panic!("{text}");
            };
            assert!(why.contains(text), "{why}, not {text}");
            assert!(why.len() <= STATUS_MESSAGE_BYTES);
        }
    };
    refused(
        &|group| group["executor"]["data"] = json!("A".repeat(6_000_000)),
        "each with the executor",
    );
    refused(
        &|group| group["task_group"]["tasks"][0]["task_id"]["value"] = json!("a".repeat(100_000)),
        "Task 'aaa",
    );
}
