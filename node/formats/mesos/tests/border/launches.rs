//! Task launches: valid ones, invalid ones with their messages, and unsupported features.

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use shoal_api::call::{AgentName, Call, Filters, FrameworkCall, Launch};
use shoal_api::check::{HealthCheck, Pace, Probe};
use shoal_api::isolation::{
    Capabilities, CapabilitySet, Ceiling, Mount, Mounted, ResourceLimits, SystemCalls,
};
use shoal_api::operation::Step;
use shoal_api::task::{Limited, ProcessLimit};
use shoal_api::{Amount, Command, TaskSpec};
use shoal_mesos::call::Admitted;
use shoal_mesos::proto::v1;
use shoal_mesos::refusal::Refusal;

use crate::admitted;

const AGENT: &str = "d57482ac-1e1d-44cb-912a-2e916fc1add9-S0";
const OFFER: &str = "d57482ac-1e1d-44cb-912a-2e916fc1add9-O7";

/// Sends a call of framework `f` through `receive` and `admit`.
fn call(body: &Value) -> Result<Call, Refusal> {
    let mut body = body.clone();
    body["framework_id"] = json!({"value": "f"});
    match admitted(&body)? {
        Admitted::Call(FrameworkCall { call, .. }) => Ok(call),
        Admitted::Nothing => panic!("{body} has an effect"),
    }
}

/// The launches of an ACCEPT with these operations.
pub fn accept(operations: &Value) -> Result<Vec<Launch>, Refusal> {
    let body = json!({
        "type": "ACCEPT",
        "accept": {"offer_ids": [{"value": OFFER}], "operations": operations},
    });
    call(&body).map(|call| match call {
        Call::Accept { launches, .. } => launches,
        other => panic!("an ACCEPT became {other:?}"),
    })
}

/// The resources of the test task.
pub fn resources() -> Value {
    json!([
        {"name": "cpus", "type": "SCALAR", "scalar": {"value": 0.1}},
        {"name": "mem", "type": "SCALAR", "scalar": {"value": 32}},
    ])
}

/// A valid task with these changes. A null removes a field.
pub fn task(changes: &Value) -> Value {
    let mut task = json!({
        "name": "n",
        "task_id": {"value": "t"},
        "agent_id": {"value": AGENT},
        "command": {"value": "true"},
        "resources": resources(),
    });
    for (name, value) in changes.as_object().expect("changes are an object") {
        task[name] = value.clone();
    }
    task
}

fn launch(changes: &Value) -> Launch {
    let operations = json!([{"type": "LAUNCH", "launch": {"task_infos": [task(changes)]}}]);
    let mut launches = accept(&operations).expect("a LAUNCH is served");
    assert_eq!(launches.len(), 1);
    launches.remove(0)
}

/// The spec of a valid task with these changes.
pub fn spec(changes: &Value) -> Arc<TaskSpec> {
    match launch(changes) {
        Launch::Task { spec, .. } | Launch::TaskIn { spec, .. } => spec,
        Launch::Invalid { why, .. }
        | Launch::InvalidGroup { why, .. }
        | Launch::Unauthorized { why, .. } => panic!("{changes}: {why}"),
        Launch::Hosted(hosted) => panic!("{changes}: {hosted:?}"),
    }
}

/// The error for an invalid task with these changes.
pub fn why(changes: &Value) -> Arc<str> {
    match launch(changes) {
        Launch::Invalid { why, .. }
        | Launch::InvalidGroup { why, .. }
        | Launch::Unauthorized { why, .. } => why,
        Launch::Task { spec, .. } | Launch::TaskIn { spec, .. } => {
            panic!("{changes} is valid: {spec:?}")
        }
        Launch::Hosted(hosted) => panic!("{changes} is valid: {hosted:?}"),
    }
}

#[test]
fn secrets_by_reference_become_variables_files_and_logins() {
    use shoal_api::secret::SecretPlace::{File, PullConfig, Variable};
    let named = |name: &str| json!({"type": "REFERENCE", "reference": {"name": name}});
    let command = |secret: Value| json!({"value": "x", "environment": {"variables": [{"name": "A", "type": "SECRET", "secret": secret}]}});
    let read = spec(
        &json!({"command": command(named("/shop/db")), "container": {
            "type": "MESOS",
            "mesos": {"image": {"type": "DOCKER", "docker": {"name": "a", "config": named("hub")}}},
            "volumes": [{"mode": "RO", "container_path": "key", "source": {"type": "SECRET", "secret": named("tls")}}],
        }}),
    );
    let found: Vec<_> = read.secrets().map(|it| (&*it.name, &it.place)).collect();
    let expected = [
        ("shop/db", &Variable("A".into())),
        ("tls", &File("key".into())),
        ("hub", &PullConfig),
    ];
    assert_eq!((&found[..], &read.unsupported), (&expected[..], &None));
    let keyed = json!({"type": "REFERENCE", "reference": {"name": "db", "key": "user"}});
    let read = spec(&json!({"command": command(keyed)}));
    assert!(read.unsupported.is_some() && read.secrets().next().is_none());
}

#[test]
fn a_plain_task_keeps_all_that_was_sent() {
    let changes = json!({
        "command": {
            "value": "echo $A",
            "user": "nobody",
            "environment": {"variables": [
                {"name": "A", "value": "1"},
                {"name": "B", "value": "2", "type": "VALUE"},
            ]},
        },
        "kill_policy": {"grace_period": {"nanoseconds": 2_000_000_000_u64}},
        "labels": {"labels": [{"key": "k", "value": "v"}]},
        "discovery": {"visibility": "CLUSTER"},
        "data": "aGk=",
    });
    let Launch::Task { agent, spec } = launch(&changes) else {
        panic!("the task is valid");
    };
    assert_eq!(agent, AgentName::Id(AGENT.parse().unwrap()));
    assert_eq!(spec.id.as_str(), "t");
    assert_eq!(spec.resources.to_string(), "cpus:0.1; mem:32");
    assert_eq!(spec.command, Some(Command::Shell(Arc::from("echo $A"))));
    let variables: Vec<_> = spec.environment.iter().collect();
    assert_eq!(variables, [("A", "1"), ("B", "2")]);
    assert_eq!(spec.user.as_deref(), Some("nobody"));
    assert_eq!(spec.kill_grace, Some(Duration::from_secs(2)));
    assert_eq!(spec.unsupported, None);
    let raw: v1::TaskInfo = prost::Message::decode(&*spec.raw).unwrap();
    assert_eq!(raw.labels.as_ref().unwrap().labels[0].key(), "k");
    assert!(raw.discovery.is_some() && raw.kill_policy.is_some());
    assert_eq!(raw.data(), b"hi");
    // The spec already has these fields.
    assert_eq!((raw.command, raw.task_id), (None, None));
    assert!(raw.resources.is_empty());
}

#[test]
fn a_program_is_run_with_its_arguments() {
    let command = json!({"command": {
        "shell": false, "value": "/bin/echo", "arguments": ["echo", "a b"],
    }});
    assert_eq!(
        spec(&command).command,
        Some(Command::Exec {
            program: Arc::from("/bin/echo"),
            arguments: vec![Arc::from("echo"), Arc::from("a b")],
        })
    );
}

#[test]
fn the_first_failure_is_told_in_the_words_of_mesos() {
    let cases = [
        (
            json!({"task_id": {"value": "bad/id"}}),
            "'bad/id' contains invalid characters",
        ),
        (json!({"task_id": {"value": ""}}), "ID must not be empty"),
        (json!({"task_id": {"value": ".."}}), "'..' is disallowed"),
        (json!({"resources": []}), "Task uses no resources"),
        (
            json!({"command": null}),
            "Task should have at least one (but not both) of CommandInfo or ExecutorInfo present",
        ),
        (
            json!({"executor": {"executor_id": {"value": "e"}}}),
            "Task should have at least one (but not both) of CommandInfo or ExecutorInfo present",
        ),
        (
            json!({"kill_policy": {"grace_period": {"nanoseconds": -1}}}),
            "Task's 'kill_policy.grace_period' must be non-negative",
        ),
        (
            json!({"health_check": {"http": {"port": 1, "path": "x"}}}),
            "Task uses invalid health check: The path 'x' of HTTP health check must start with \
             '/'",
        ),
        (
            json!({"health_check": {}}),
            "Task uses invalid health check: HealthCheck must specify 'type'",
        ),
        (
            json!({"check": {"type": "TCP"}}),
            "Task uses invalid check: Expecting 'tcp' to be set for TCP check",
        ),
        (
            json!({"container": {"type": "DOCKER"}}),
            "Task's `ContainerInfo` is invalid: DockerInfo 'docker' is not set for DOCKER typed \
             ContainerInfo",
        ),
        (
            json!({"command": {"value": "x", "environment": {"variables": [{"name": "A"}]}}}),
            "Task's `CommandInfo` is invalid: Environment variable 'A' of type 'VALUE' must have \
             a value set",
        ),
    ];
    for (changes, text) in cases {
        assert_eq!(&*why(&changes), text, "{changes}");
    }
    let long = json!({"task_id": {"value": "x".repeat(256)}});
    assert_eq!(&*why(&long), "ID must not be greater than 255 characters");
}

#[test]
fn resources_that_make_no_sense_are_refused() {
    let with = |extra: &Value| {
        let mut list = resources();
        for (name, value) in extra.as_object().unwrap() {
            list[0][name] = value.clone();
        }
        why(&json!({"resources": list}))
    };
    assert!(with(&json!({"role": "a//b"})).contains("Invalid reservation"));
    assert!(with(&json!({"reservations": [{"role": "web"}]})).contains("type' field must be set"));
    assert!(with(&json!({"disk": {"persistence": {"id": "v"}}})).contains("DiskInfo should not"));
    assert!(with(&json!({"scalar": {"value": -1}})).contains("value <= 0"));
    let gpus = json!([{"name": "gpus", "type": "SCALAR", "scalar": {"value": 0.5}}]);
    assert!(why(&json!({"resources": gpus})).contains("unsigned integer"));
    let allocated = json!([
        {"name": "cpus", "type": "SCALAR", "scalar": {"value": 1}, "allocation_info": {"role": "a"}},
        {"name": "mem", "type": "SCALAR", "scalar": {"value": 1}, "allocation_info": {"role": "b"}},
    ]);
    assert!(why(&json!({"resources": allocated})).contains("multiple allocation roles"));
}

/// Source: Mesos.
#[test]
fn resources_that_are_not_well_formed_refuse_the_whole_operation() {
    let bad = json!([{"name": "cpus", "type": "SCALAR", "scalar": {"value": -0.5}}]);
    let launch = |tasks: Value| json!({"type": "LAUNCH", "launch": {"task_infos": tasks}});
    let good = task(&json!({}));
    let operations = [
        launch(json!([good, task(&json!({"resources": bad}))])),
        launch(json!([good])),
    ];
    let launches = accept(&json!(operations)).expect("a LAUNCH is served");
    let [
        Launch::Invalid { why: first, .. },
        Launch::Invalid { why: second, .. },
        Launch::Task { .. },
    ] = &launches[..]
    else {
        panic!("{launches:?}");
    };
    let text = "Resource 'cpus:-0.5' is invalid: Invalid scalar resource: value <= 0";
    assert_eq!((&**first, &**second), (text, text));
}

#[test]
fn what_cannot_run_yet_is_named() {
    let cases = [
        (
            json!({"command": {"value": "x", "uris": [{"value": "hdfs://a/b"}]}}),
            "URIs",
        ),
        (
            json!({"container": {"type": "MESOS", "network_infos": [{"name": "n", "groups": ["a"]}]}}),
            "groups",
        ),
        (
            json!({"container": {"type": "MESOS", "volumes": [
                {"mode": "RW", "container_path": "/a", "image": {"type": "DOCKER"}}]}}),
            "volumes",
        ),
        (
            json!({"health_check": {"command": {"value": "x", "environment": {"variables": [
                {"name": "A", "type": "SECRET", "secret": {"type": "VALUE", "value": {"data": "YQ=="}}}]}}}}),
            "secrets",
        ),
    ];
    for (changes, word) in cases {
        let spec = spec(&changes);
        let text = spec.unsupported.as_deref().map_or("", String::as_str);
        assert!(text.contains(word), "{changes}: {text:?}");
    }
    assert_eq!(
        spec(&json!({"container": {"type": "MESOS"}})).unsupported,
        None
    );
}

#[test]
fn limits_of_resources_may_be_infinite() {
    let spec = spec(&json!({"limits": {"cpus": {"value": 2.5}, "mem": {"value": "Infinity"}}}));
    let limits = ResourceLimits {
        cpus: Some(Ceiling::Amount(Amount(2500))),
        mem: Some(Ceiling::Infinite),
    };
    assert_eq!((spec.resource_limits(), &spec.unsupported), (limits, &None));
    let own = json!({"container": {"type": "MESOS", "linux_info": {"share_cgroups": false}}});
    assert!(why(&own).contains("Only tasks in a task group"));
}

#[test]
fn rights_are_read_and_must_agree() {
    let of = |linux: Value| json!({"container": {"type": "MESOS", "linux_info": linux}});
    let set = |names: &[&str]| json!({ "capabilities": names });
    let both = spec(&of(json!({
        "effective_capabilities": set(&["NET_RAW"]),
        "bounding_capabilities": set(&["NET_RAW", "BPF"]),
        "seccomp": {"unconfined": true},
    })));
    let named = |name| CapabilitySet::named(name).unwrap().0;
    let expected = Capabilities {
        effective: Some(CapabilitySet(named("NET_RAW"))),
        bounding: Some(CapabilitySet(named("NET_RAW") | named("BPF"))),
    };
    assert_eq!((both.capabilities(), &both.unsupported), (expected, &None));
    assert_eq!(both.system_calls(), Some(SystemCalls::All));
    let old = spec(&of(json!({ "capability_info": set(&[]) })));
    assert_eq!(old.capabilities().effective, Some(CapabilitySet(0)));
    let named = spec(&of(json!({"seccomp": {"profile_name": "default"}})));
    assert_eq!(named.system_calls(), Some(SystemCalls::Ordinary));
    let other = spec(&of(json!({"seccomp": {"profile_name": "mine"}})));
    assert_eq!(
        (other.seccomp_profile(), &other.unsupported),
        (Some("mine"), &None)
    );
    let mut own = of(json!({"ipc_mode": "PRIVATE", "shm_size": 32}));
    own["container"]["tty_info"] = json!({"window_size": {"rows": 5, "columns": 90}});
    let own = spec(&own);
    assert_eq!(own.ipc(), Some(shoal_api::linux::Ipc::Private(Some(32))));
    assert_eq!(
        own.terminal().map(|size| (size.rows, size.columns)),
        Some((5, 90))
    );
    let apart = json!({"effective_capabilities": set(&["CHOWN"]),
        "bounding_capabilities": set(&["KILL"])});
    assert!(why(&of(apart)).contains("'CHOWN' are not among the bounding ones 'KILL'"));
}

#[test]
fn volumes_have_a_place_and_something_there() {
    let of = |volume: Value| json!({"container": {"type": "MESOS", "volumes": [volume]}});
    let at = |mut volume: Value| {
        volume["container_path"] = json!("a/b");
        volume["mode"] = json!("RW");
        of(volume)
    };
    let source =
        |kind: &str, name: &str, what: Value| at(json!({"source": {"type": kind, name: what}}));
    let tmpfs = json!({"name": "x", "driver_options": {"parameter": [
        {"key": "type", "value": "tmpfs"}, {"key": "o", "value": "uid=1,size=2m"}]}});
    let secret = json!({"type": "VALUE", "value": {"data": "czNjcjN0"}});
    for (volume, what) in [
        (at(json!({"host_path": "/x"})), Mount::Host("/x".into())),
        (at(json!({"host_path": "x"})), Mount::Sandbox("x".into())),
        (
            source("HOST_PATH", "host_path", json!({"path": "/x"})),
            Mount::Host("/x".into()),
        ),
        (
            source(
                "SANDBOX_PATH",
                "sandbox_path",
                json!({"type": "SELF", "path": "x"}),
            ),
            Mount::Sandbox("x".into()),
        ),
        (
            source("DOCKER_VOLUME", "docker_volume", tmpfs),
            Mount::Memory(Some(2 << 20)),
        ),
        (
            source("SECRET", "secret", secret),
            Mount::Secret("s3cr3t".into()),
        ),
    ] {
        let spec = spec(&volume);
        let read_only = matches!(what, Mount::Secret(_));
        let at = Arc::from("a/b");
        let mounted = Mounted {
            at,
            read_only,
            what,
        };
        assert_eq!((spec.mounts(), &spec.unsupported), (&[mounted][..], &None));
        assert!(!format!("{:?}", spec.demands).contains("s3cr3t"));
    }
    let parent = json!({"type": "PARENT", "path": "x"});
    for (volume, word) in [
        (source("SANDBOX_PATH", "sandbox_path", parent), "task group"),
        (at(json!({"host_path": "../x"})), "not a path within"),
        (
            of(json!({"mode": "RO", "container_path": "/a/../b", "host_path": "/x"})),
            "cannot be mounted at",
        ),
    ] {
        let told = why(&volume);
        assert!(told.contains(word), "{told}");
    }
}

#[test]
fn limits_of_the_kernel_are_whole() {
    let of =
        |limit: Value| json!({"container": {"type": "MESOS", "rlimit_info": {"rlimits": [limit]}}});
    let spec = spec(&of(json!({"type": "RLMT_NOFILE", "soft": 64, "hard": 128})));
    let limit = ProcessLimit {
        of: Limited::OpenFiles,
        soft: Some(64),
        hard: Some(128),
    };
    assert_eq!((spec.limits(), &spec.unsupported), (&[limit][..], &None));
    for (limit, word) in [
        (json!({"type": "RLMT_NOFILE", "soft": 64}), "both"),
        (
            json!({"type": "RLMT_NOFILE", "soft": 64, "hard": 2}),
            "above",
        ),
        (json!({"soft": 64, "hard": 64}), "unknown"),
    ] {
        let told = why(&of(limit));
        assert!(told.contains(word), "{told}");
    }
}

#[test]
fn uris_are_named_in_the_sandbox() {
    let of = |uri: Value| json!({"command": {"value": "x", "uris": [uri]}});
    let spec = spec(&of(json!({"value": "http://a/b/c.tar.gz"})));
    let [uri] = spec.uris() else {
        panic!("there is one");
    };
    assert_eq!(
        (&*uri.file, uri.extract, uri.executable),
        ("c.tar.gz", true, false)
    );
    let digest = format!("http://a/b/c.tar.gz#sha256={}", "0".repeat(64));
    let with = self::spec(&of(json!({"value": digest, "cache": true})));
    assert_eq!(&*with.uris()[0].file, "c.tar.gz");
    assert_eq!(with.kept_uris(), [Arc::from("http://a/b/c.tar.gz")]);
    for uri in [
        json!({"value": "http://a/"}),
        json!({"value": "/a/.."}),
        json!({"value": "/a/b", "output_file": "../b"}),
        json!({"value": "/a/b", "output_file": "/etc/b"}),
    ] {
        let told = why(&of(uri));
        assert!(told.contains("within the sandbox"), "{told}");
    }
}

#[test]
fn checks_have_the_defaults_of_mesos() {
    let spec = spec(&json!({
        "health_check": {"http": {"port": 80}},
        "check": {"type": "COMMAND", "command": {"command": {"value": "true"}},
                  "interval_seconds": 0.5},
        "max_completion_time": {"nanoseconds": 5},
    }));
    assert_eq!(spec.unsupported, None);
    let health = spec.health_checks().next().expect("it has one");
    let seconds = Duration::from_secs;
    let pace = |interval| Pace {
        delay: seconds(15),
        interval,
        timeout: seconds(20),
    };
    assert_eq!(
        *health,
        HealthCheck {
            probe: Probe::Http {
                to: "127.0.0.1:80".parse().unwrap(),
                path: Arc::from("/"),
            },
            pace: pace(seconds(10)),
            grace: seconds(10),
            failures: 3,
        }
    );
    let secure = json!({"health_check": {"http": {"port": 443, "path": "/a", "scheme": "https"}}});
    let secure = self::spec(&secure);
    let by_tls = Probe::Https {
        to: "127.0.0.1:443".parse().unwrap(),
        path: Arc::from("/a"),
    };
    assert_eq!(secure.health_checks().next().unwrap().probe, by_tls);
    let check = spec.check().expect("it has one");
    assert_eq!(check.pace, pace(Duration::from_millis(500)));
    assert_eq!(spec.completion_time(), Some(Duration::from_nanos(5)));
    let patient = json!({"health_check": {"http": {"port": 80}, "timeout_seconds": 0}});
    let patient = self::spec(&patient);
    let patient = patient.health_checks().next().expect("it has one");
    assert_eq!(patient.pace.timeout, Duration::MAX, "zero is for ever");
    let port = json!({"health_check": {"type": "TCP", "tcp": {"port": 65_536}}});
    assert_eq!(
        &*why(&port),
        "Task uses invalid health check: Port 65536 is out of range"
    );
}

#[test]
fn the_role_of_the_resources_is_kept_for_the_ledger_to_compare() {
    let of = |roles: &[&str]| {
        let resource = |role: &&str| {
            json!({
                "name": "cpus", "type": "SCALAR", "scalar": {"value": 1},
                "allocation_info": {"role": role},
            })
        };
        json!({"resources": roles.iter().map(resource).collect::<Vec<_>>()})
    };
    let Launch::TaskIn { role, .. } = launch(&of(&["web"])) else {
        panic!("the role is there");
    };
    assert_eq!(role.as_str(), "web");
    assert!(why(&of(&["web", "api"])).contains("multiple allocation roles"));
    assert!(why(&of(&["a b"])).starts_with("Task uses invalid resources: role"));
}

#[test]
fn a_task_group_is_refused_as_a_whole() {
    for (id, text) in [
        (Value::Null, "Task 't' is invalid: Task uses no resources"),
        (
            json!({"value": "o"}),
            "The `id` field cannot be set on LAUNCH_GROUP operations",
        ),
    ] {
        let operations = json!([{"type": "LAUNCH_GROUP", "id": id, "launch_group": {
            "executor": {"type": "DEFAULT", "executor_id": {"value": "e"}},
            "task_group": {"tasks": [task(&json!({})), task(&json!({"resources": []}))]},
        }}]);
        let launches = accept(&operations).unwrap();
        assert_eq!(launches.len(), 2);
        for launch in launches {
            let Launch::InvalidGroup { why, .. } = launch else {
                panic!("{launch:?}");
            };
            assert!(why.starts_with(text), "{why}");
        }
    }
}

#[test]
fn what_cannot_be_done_is_told_of_each_operation_and_the_rest_is_done() {
    let disk = |more: Value| {
        let mut disk = json!({"name": "disk", "type": "SCALAR", "scalar": {"value": 8}});
        for (name, value) in more.as_object().unwrap() {
            disk[name] = value.clone();
        }
        disk
    };
    let start = "Operation attempted with invalid resources: ";
    let negative = disk(json!({"scalar": {"value": -1}}));
    let reserved = disk(json!({"reservations": [{"type": "DYNAMIC", "role": "web"}]}));
    let operations = [
        (
            json!({"type": "CREATE_DISK",
            "create_disk": {"source": disk(json!({})), "target_type": "MOUNT"}}),
            "'source' is not managed by a resource provider".to_owned(),
        ),
        (
            json!({"type": "DESTROY_DISK",
            "destroy_disk": {"source": disk(json!({"provider_id": {"value": "p"}}))}}),
            "Resource provider 'p' is not known".to_owned(),
        ),
        (
            json!({"type": "DESTROY_DISK", "destroy_disk": {"source": negative}}),
            format!("{start}Resource 'disk:-1' is invalid: Invalid scalar resource: value <= 0"),
        ),
        (
            json!({"type": "RESERVE", "reserve": {"resources": [negative]}}),
            format!("{start}Resource 'disk:-1' is invalid: Invalid scalar resource: value <= 0"),
        ),
        (
            json!({"type": "RESERVE", "reserve": {"resources": [reserved], "source": [reserved]}}),
            format!("{start}Reservation updates are not yet implemented for the scheduler API."),
        ),
    ];
    let mut list: Vec<Value> = operations
        .iter()
        .map(|(operation, _)| operation.clone())
        .collect();
    list.push(json!({"type": "UNKNOWN"}));
    list.push(json!({"type": "LAUNCH", "launch": {"task_infos": [task(&json!({}))]}}));
    let body = json!({"type": "ACCEPT", "accept": {
        "offer_ids": [{"value": "nosuch-O1"}], "operations": list}});
    let Ok(Call::Operate { steps, .. }) = call(&body) else {
        panic!("operations are read");
    };
    assert_eq!(
        steps.len(),
        operations.len() + 1,
        "an unknown one is passed over"
    );
    for (step, (operation, text)) in steps.iter().zip(&operations) {
        let Step::Operation(read) = step else {
            panic!("{operation} is no launch");
        };
        let why = &read.change.as_ref().unwrap_err().why;
        assert_eq!(**why, **text, "{operation}");
    }
    assert!(matches!(steps.last(), Some(Step::Launch(_))));
}

#[test]
fn one_operation_of_any_kind_is_read() {
    let disk = json!({"name": "disk", "type": "SCALAR", "scalar": {"value": 8},
        "reservations": [{"type": "DYNAMIC", "role": "web"}]});
    let resources = json!({"resources": [disk]});
    let volumes = json!({"volumes": [disk]});
    for operation in [
        json!({"type": "RESERVE", "reserve": resources}),
        json!({"type": "UNRESERVE", "unreserve": resources}),
        json!({"type": "CREATE", "create": volumes}),
        json!({"type": "DESTROY", "destroy": volumes}),
        json!({"type": "GROW_VOLUME", "grow_volume": {"volume": disk, "addition": disk}}),
        json!({"type": "SHRINK_VOLUME",
            "shrink_volume": {"volume": disk, "subtract": {"value": 4}}}),
    ] {
        let body = json!({"type": "ACCEPT", "accept": {
            "offer_ids": [{"value": "nosuch-O1"}], "operations": [operation]}});
        let Ok(Call::Operate { steps, .. }) = call(&body) else {
            panic!("{operation} is not read");
        };
        assert!(
            matches!(&steps[..], [Step::Operation(one)] if one.change.is_ok()),
            "{steps:?}"
        );
    }
}

#[test]
fn an_operation_id_makes_its_tasks_invalid() {
    let operations = json!([{
        "type": "LAUNCH", "id": {"value": "op"}, "launch": {"task_infos": [task(&json!({}))]},
    }]);
    assert!(matches!(
        &accept(&operations).unwrap()[..],
        [Launch::Invalid { .. }]
    ));
}

#[test]
fn offers_and_agents_of_other_clusters_keep_their_text() {
    let body = json!({"type": "ACCEPT", "accept": {"offer_ids": [{"value": "nosuch-O1"}]}});
    let Call::Accept {
        offers, launches, ..
    } = call(&body).unwrap()
    else {
        panic!("an ACCEPT is one");
    };
    assert_eq!(offers, [Err(Arc::from("nosuch-O1"))]);
    assert!(launches.is_empty());
    let Launch::Task { agent, .. } = launch(&json!({"agent_id": {"value": "nosuch"}})) else {
        panic!("whether the agent fits is for the ledger to say");
    };
    assert_eq!(agent, AgentName::Foreign(Arc::from("nosuch")));
}

#[test]
fn filters_are_five_seconds_unless_they_say_otherwise() {
    let refuse = |filters: &Value| {
        let body = json!({"type": "DECLINE", "decline": {"filters": filters}});
        match call(&body).unwrap() {
            Call::Decline { filters, .. } => filters.refuse,
            other => panic!("a DECLINE became {other:?}"),
        }
    };
    let default = Filters::default().refuse;
    assert_eq!(refuse(&json!(null)), default);
    assert_eq!(refuse(&json!({})), default);
    assert_eq!(refuse(&json!({"refuse_seconds": -1})), default);
    assert_eq!(refuse(&json!({"refuse_seconds": 0})), Duration::ZERO);
    assert_eq!(
        refuse(&json!({"refuse_seconds": 0.1})),
        Duration::from_millis(100)
    );
    let year = Duration::from_secs(365 * 24 * 3600);
    assert_eq!(refuse(&json!({"refuse_seconds": 1e18})), year);
    assert_eq!(refuse(&json!({"refuse_seconds": "Infinity"})), year);
}

#[test]
fn the_other_calls_keep_what_they_name() {
    let kill = json!({"type": "KILL", "kill": {"task_id": {"value": "t"},
        "kill_policy": {"grace_period": {"nanoseconds": 5}}}});
    assert_eq!(
        call(&kill),
        Ok(Call::Kill {
            task: Arc::from("t"),
            agent: None,
            grace: Some(Duration::from_nanos(5)),
        })
    );
    let acknowledge = json!({"type": "ACKNOWLEDGE", "acknowledge": {
        "agent_id": {"value": AGENT}, "task_id": {"value": "t"},
        "uuid": "AAAAAAAAAAAAAAAAAAAAAQ=="}});
    assert_eq!(
        call(&acknowledge),
        Ok(Call::Acknowledge {
            agent: AgentName::Id(AGENT.parse().unwrap()),
            task: Arc::from("t"),
            update: shoal_api::UpdateId(1),
        })
    );
    let suppress = json!({"type": "SUPPRESS", "suppress": {"roles": ["a", "b"]}});
    let Ok(Call::Suppress(roles)) = call(&suppress) else {
        panic!("a SUPPRESS is one");
    };
    assert_eq!(roles.len(), 2);
    assert_eq!(
        call(&json!({"type": "REVIVE"})),
        Ok(Call::Revive(Default::default()))
    );
    assert_eq!(call(&json!({"type": "TEARDOWN"})), Ok(Call::Teardown));
    assert_eq!(call(&json!({"type": "UNKNOWN"})).unwrap_err().status(), 501);
}
