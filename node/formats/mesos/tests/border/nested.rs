//! The validation and the results of calls about nested containers.

use std::sync::Arc;

use serde_json::{Value, json};
use shoal_api::{Command, Exit};
use shoal_mesos::call::Head;
use shoal_mesos::codec::Codec;
use shoal_mesos::nested::talk::Window;
use shoal_mesos::nested::{container_of, launch, signal_of, waited};
use shoal_mesos::operator::to_agent;
use shoal_mesos::proto::v1::agent::Call;
use shoal_mesos::proto::v1::agent::call::Type;
use shoal_mesos::refusal::Refusal;

fn read(call: &Value) -> Result<Call, Refusal> {
    let head = Head {
        method: "POST",
        content_type: Some("application/json"),
        ..Head::default()
    };
    to_agent(&head, call.to_string().as_bytes()).map(|asked| asked.call)
}

/// A call of that name with these fields, for a container in another one.
fn call(name: &str, fields: &Value) -> Value {
    let mut part = fields.clone();
    part["container_id"] = json!({"value": "inner", "parent": {"value": "task"}});
    json!({"type": name, name.to_lowercase(): part})
}

#[test]
fn every_call_names_its_container() {
    for name in [
        "LAUNCH_NESTED_CONTAINER",
        "LAUNCH_NESTED_CONTAINER_SESSION",
        "LAUNCH_CONTAINER",
        "WAIT_NESTED_CONTAINER",
        "WAIT_CONTAINER",
        "KILL_NESTED_CONTAINER",
        "KILL_CONTAINER",
        "REMOVE_NESTED_CONTAINER",
        "REMOVE_CONTAINER",
        "ATTACH_CONTAINER_OUTPUT",
    ] {
        let known = read(&call(name, &json!({}))).unwrap();
        assert_eq!(container_of(&known).unwrap().to_string(), "task.inner");
        let part = name.to_lowercase();
        let refused = |call: &Value| read(call).unwrap_err().to_string();
        let absent = format!("Failed to validate agent::Call: Expecting '{part}' to be present");
        assert_eq!(refused(&json!({"type": name})), absent);
        let alone = json!({"type": name, part.as_str(): {"container_id": {"value": "task"}}});
        match name.contains("NESTED") {
            true => assert!(refused(&alone).contains(".parent' to be present"), "{name}"),
            false => assert!(read(&alone).is_ok(), "{name}"),
        }
        for bad in ["", "a.b", "a b", "a/b", "..", &"x".repeat(243)] {
            let id = json!({"value": "inner", "parent": {"value": bad}});
            let why = refused(&json!({"type": name, part.as_str(): {"container_id": id}}));
            assert!(why.contains("container_id' is invalid"), "{why}");
        }
    }
    let mut id = json!({"value": "x"});
    for _ in 0..8 {
        id = json!({"value": "x", "parent": id});
    }
    let deep = json!({"type": "WAIT_CONTAINER", "wait_container": {"container_id": id}});
    assert!(read(&deep).is_err());
}

#[test]
fn a_session_is_what_a_client_asks_for() {
    // As Mesos' own command line sends it.
    let sent = call(
        "LAUNCH_NESTED_CONTAINER_SESSION",
        &json!({
            "command": {"value": "ls", "arguments": ["ls", "-l"], "shell": false,
                "environment": {"variables": [{"name": "A", "value": "1"}]}},
            "container": {"type": "MESOS", "tty_info": {}},
        }),
    );
    let launch = launch(read(&sent).unwrap()).unwrap();
    assert!(launch.session && launch.user.is_none() && launch.demands.is_empty());
    let arguments = vec![Arc::from("ls"), Arc::from("-l")];
    let command = Command::Exec {
        program: Arc::from("ls"),
        arguments,
    };
    assert_eq!(launch.command, command);
    assert_eq!(launch.environment, [(Arc::from("A"), Arc::from("1"))]);
    let usual = Window {
        rows: 24,
        columns: 80,
    };
    assert_eq!(launch.terminal, Some(usual));
}

#[test]
fn what_a_container_cannot_have_is_refused() {
    let ls = json!({"value": "ls"});
    let of_container = |container: Value| json!({"command": ls, "container": container});
    let uri = json!({"value": "ls", "uris": [{"value": "http://a/b"}]});
    let volume = json!([{"container_path": "a", "host_path": "/b", "mode": "RW"}]);
    for (fields, why) in [
        (json!({}), "Shell command is not specified"),
        (json!({"command": uri}), "URIs to fetch"),
        (
            of_container(json!({"type": "MESOS", "volumes": volume})),
            "volumes of its own",
        ),
        (
            of_container(json!({"type": "MESOS", "linux_info": {"share_cgroups": false}})),
            "control groups of its own",
        ),
        (
            of_container(json!({"type": "DOCKER", "docker": {"image": "a"}})),
            "the type DOCKER",
        ),
    ] {
        let call = read(&call("LAUNCH_NESTED_CONTAINER", &fields)).unwrap();
        let refusal = launch(call).unwrap_err();
        assert_eq!(refusal.status(), 400);
        assert!(refusal.to_string().contains(why), "{refusal}");
    }
    let limits = json!({"command": ls, "limits": {"cpus": {"value": 1.0}}});
    let call = read(&call("LAUNCH_CONTAINER", &limits)).unwrap();
    assert!(launch(call).unwrap_err().to_string().contains("limits"));
}

#[test]
fn ends_are_told_as_by_wait() {
    let told = |kind, exit| {
        let response = Codec::Json.encode(&waited(kind, exit, None));
        String::from_utf8(response.to_vec()).unwrap()
    };
    // Source: a recorded exchange.
    assert_eq!(
        told(Type::WaitNestedContainer, Exit::Code(0)),
        r#"{"type":"WAIT_NESTED_CONTAINER","wait_nested_container":{"exit_status":0}}"#
    );
    assert_eq!(
        told(Type::WaitContainer, Exit::Code(7)),
        r#"{"type":"WAIT_CONTAINER","wait_container":{"exit_status":1792}}"#
    );
    assert!(told(Type::WaitContainer, Exit::Signal(15)).contains(":15}"));
    let signal = |fields| signal_of(&read(&call("KILL_CONTAINER", &fields)).unwrap());
    assert_eq!((signal(json!({})), signal(json!({"signal": 15}))), (9, 15));
}
