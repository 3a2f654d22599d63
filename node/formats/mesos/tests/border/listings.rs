//! The listings of version 0 have the shape of Mesos'.

use std::sync::Arc;

use bytes::Bytes;
use serde_json::Value;
use shoal_api::check::Findings;
use shoal_api::executor::Host;
use shoal_api::task::Demand;
use shoal_api::{ContainerId, ExecutorId, FaultDomain, LaunchIndex, Source, TaskState, Timestamp};
use shoal_mesos::codec::Codec;
use shoal_mesos::limits;
use shoal_mesos::listing::{
    Identity, Outside, TaskQuery, flags, frameworks, registry, roles, slaves, state, state_summary,
    tasks, version,
};
use shoal_mesos::proto::v1;

use crate::comparable;
use crate::recorded::{Recorded, identity, ours};

fn text_of(write: impl FnOnce(&mut dyn FnMut(Bytes))) -> (String, usize) {
    let mut pieces = Vec::new();
    write(&mut |piece| pieces.push(piece));
    (String::from_utf8(pieces.concat()).unwrap(), pieces.len())
}

#[test]
fn the_state_has_the_shape_of_mesos() {
    let mut theirs = ours(include_bytes!("../golden/state.json"));
    // A master without flags omits the key, as for a caller that may not see them.
    theirs.as_object_mut().unwrap().remove("flags");
    let (text, _) = text_of(|sink| state(&identity(), &Recorded::v0(), sink));
    assert_eq!(comparable(&text), theirs);
}

#[test]
fn a_long_state_leaves_in_pieces() {
    let mut source = Recorded::v0();
    source.copies = 1000;
    let (text, pieces) = text_of(|sink| frameworks(&source, None, sink));
    assert!(pieces > 3, "{pieces}");
    assert!(text.len() / pieces < 2 * limits::LISTING_CHUNK_BYTES);
    let tasks = comparable(&text)["frameworks"][0]["tasks"]
        .as_array()
        .unwrap()
        .len();
    assert_eq!(tasks, 1000);
}

#[test]
fn without_a_leader_none_is_named() {
    let identity = Identity {
        leader: None,
        elected: None,
        ..identity()
    };
    let (text, _) = text_of(|sink| state(&identity, &Recorded::v0(), sink));
    let value = comparable(&text);
    assert_eq!(
        (value.get("leader"), value.get("leader_info")),
        (None, None)
    );
}

#[test]
fn the_version_has_numbers_only() {
    let text = version(&identity().build);
    let value = comparable(std::str::from_utf8(&text).unwrap());
    let version = value["version"].as_str().unwrap();
    assert!(
        version.split('.').all(|part| part.parse::<u32>().is_ok()),
        "{version}"
    );
    assert_eq!(value["build_time"], 1_795_335_624.0);
}

#[test]
fn labels_and_discovery_of_a_task_are_listed() {
    let mut source = Recorded::v0();
    let raw: v1::TaskInfo = Codec::Json
        .decode(
            br#"{"name":"n","task_id":{"value":"t"},"agent_id":{"value":"a"},
                "labels":{"labels":[{"key":"x","value":"y"}]},
                "discovery":{"visibility":"CLUSTER","name":"d","ports":{"ports":[{"number":80}]}}}"#,
        )
        .unwrap();
    source.tasks[0].spec.raw = Codec::Protobuf.encode(&raw);
    let (text, _) = text_of(|sink| frameworks(&source, None, sink));
    let value = comparable(&text);
    let task = &value["frameworks"][0]["tasks"][0];
    assert_eq!(task["labels"][0]["key"], "x");
    assert_eq!(task["discovery"]["ports"]["ports"][0]["number"], 80.0);
}

#[test]
fn the_health_the_limits_and_the_executors_container_of_a_task_are_listed() {
    let mut source = Recorded::v0();
    source.source = Source::Checked(Findings {
        healthy: Some(false),
        check: None,
    });
    let raw: v1::TaskInfo = Codec::Json
        .decode(
            br#"{"name":"n","task_id":{"value":"t"},"agent_id":{"value":"a"},
                "limits":{"cpus":{"value":2.5},"mem":{"value":"Infinity"}}}"#,
        )
        .unwrap();
    let launch = LaunchIndex(7);
    let spec = &mut source.tasks[0].spec;
    spec.raw = Codec::Protobuf.encode(&raw);
    spec.demands.push(Demand::Host(Host {
        executor: ExecutorId::new("e").unwrap(),
        launch,
        group: None,
    }));
    let (text, _) = text_of(|sink| frameworks(&source, None, sink));
    let task = &comparable(&text)["frameworks"][0]["tasks"][0];
    assert_eq!(
        task["limits"],
        serde_json::json!({ "cpus": 2.5, "mem": "Infinity" })
    );
    let status = &task["statuses"][1];
    assert_eq!(status["healthy"], false);
    let parent = &status["container_status"]["container_id"]["parent"]["value"];
    let executor = ContainerId::of(source.agents[0].0, launch);
    assert_eq!(*parent, executor.to_string());

    // A status from the master has no container and no health.
    source.source = Source::Master;
    source.tasks[0].said[1].0 = TaskState::Lost;
    let (text, _) = text_of(|sink| frameworks(&source, None, sink));
    let status = &comparable(&text)["frameworks"][0]["tasks"][0]["statuses"][1];
    assert_eq!(status["state"], "TASK_LOST");
    assert_eq!(
        (status.get("container_status"), status.get("healthy")),
        (None, None)
    );
}

/// What Mesos answered for one of its smaller listings.
fn recorded(name: &str) -> Value {
    ours(include_bytes!("../golden/v0.json"))[name].clone()
}

#[test]
fn the_smaller_listings_have_the_shape_of_mesos() {
    let source = Recorded::v0();
    let identity = identity();
    let newest = TaskQuery::default();
    let oldest = TaskQuery {
        limit: Some(1),
        ascending: true,
        ..TaskQuery::default()
    };
    let listings = [
        (
            "state-summary",
            text_of(|sink| state_summary(&identity, &source, sink)),
        ),
        ("slaves", text_of(|sink| slaves(&source, None, sink))),
        (
            "frameworks",
            text_of(|sink| frameworks(&source, None, sink)),
        ),
        ("tasks", text_of(|sink| tasks(&newest, &source, sink))),
        (
            "tasks-limit-1-asc",
            text_of(|sink| tasks(&oldest, &source, sink)),
        ),
        ("roles", text_of(|sink| roles(&source, sink))),
    ];
    for (name, (text, _)) in listings {
        assert_eq!(ours(text.as_bytes()), recorded(name), "{name}");
    }
}

#[test]
fn the_state_tells_where_masters_and_agents_stand() {
    let domain = FaultDomain {
        region: Arc::from("west"),
        zone: Arc::from("w1"),
    };
    let mut source = Recorded::v0();
    source.agents[0].1.attributes.push(domain.clone().into());
    let mut identity = identity();
    identity.master.domain = Some(domain.clone());
    let leader = identity.leader.as_mut().expect("it has one");
    leader.domain = Some(domain);
    let (text, _) = text_of(|sink| state(&identity, &source, sink));
    let value = comparable(&text);
    let expected = serde_json::json!({
        "fault_domain": { "region": { "name": "west" }, "zone": { "name": "w1" } }
    });
    assert_eq!(value["domain"], expected);
    assert_eq!(value["leader_info"]["domain"], expected);
    assert_eq!(value["slaves"][0]["domain"], expected);
    let attributes = value["slaves"][0]["attributes"].as_object().unwrap();
    assert!(!attributes.contains_key(""), "{attributes:?}");
}

#[test]
fn listings_are_filtered() {
    let source = Recorded::v0();
    let agent = source.agents[0].0.to_string();
    let (text, _) = text_of(|sink| slaves(&source, Some(&agent), sink));
    let value = comparable(&text);
    assert_eq!(value["slaves"].as_array().unwrap().len(), 1);
    assert_eq!(value["slaves"][0]["id"], agent.as_str());
    let (text, _) = text_of(|sink| frameworks(&source, Some("nobody"), sink));
    assert_eq!(comparable(&text)["frameworks"], Value::Array(Vec::new()));

    let count = |query: &TaskQuery| {
        let (text, _) = text_of(|sink| tasks(query, &source, sink));
        comparable(&text)["tasks"].as_array().unwrap().len()
    };
    let with = |change: &dyn Fn(&mut TaskQuery)| {
        let mut query = TaskQuery::default();
        change(&mut query);
        count(&query)
    };
    assert_eq!(with(&|_| {}), 2);
    assert_eq!(with(&|query| query.limit = Some(0)), 0);
    assert_eq!(with(&|query| query.limit = None), 2);
    assert_eq!(with(&|query| query.offset = 1), 1);
    assert_eq!(with(&|query| query.offset = 7), 0);
    assert_eq!(with(&|query| query.task = Some("v0-run".to_owned())), 1);
    assert_eq!(with(&|query| query.framework = Some("x".to_owned())), 0);
}

#[test]
fn the_registry_has_agents_by_whether_they_are_admitted() {
    let source = Recorded::v0();
    let agent = source.agents[0].0;
    let outside = Outside {
        unreachable: vec![(agent, Timestamp::from_nanos(7))],
        gone: Vec::new(),
    };
    let (text, _) = text_of(|sink| registry(&identity(), &source, &outside, sink));
    let value = comparable(&text);
    assert_eq!(value["master"]["info"]["hostname"], "127.0.0.1");
    let admitted = value["slaves"]["slaves"].as_array().unwrap();
    assert_eq!(admitted.len(), source.agents.len());
    assert_eq!(admitted[0]["info"]["id"]["value"], agent.to_string());
    let lost = &value["unreachable"]["slaves"][0];
    assert_eq!(lost["id"]["value"], agent.to_string());
    assert_eq!(lost["timestamp"]["nanoseconds"], 7.0);
    assert_eq!(value["gone"]["slaves"], Value::Array(Vec::new()));
}

#[test]
fn flags_are_an_object() {
    let text = flags(&[("hostname", "a\"b".to_owned()), ("port", "5050".to_owned())]);
    let value = comparable(std::str::from_utf8(&text).unwrap());
    assert_eq!(value["flags"]["hostname"], "a\"b");
    assert_eq!(value["flags"]["port"], "5050");
}
