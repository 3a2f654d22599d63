//! A persistent volume keeps its data across tasks, until it is destroyed.

use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::http;
use crate::protobuf_client::Framework;

/// Sends a form as `curl --data-urlencode` does. Returns the status and the body.
fn form(address: &str, path: &str, agent: &str, resources: &Value) -> (u16, String) {
    let escaped: String = resources
        .to_string()
        .bytes()
        .map(|byte| format!("%{byte:02X}"))
        .collect();
    let body = format!("slaveId={agent}&resources={escaped}");
    let request = format!(
        "POST {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\
         Content-Type: application/x-www-form-urlencoded\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    let answer = http::request(address, request.as_bytes()).expect("it is answered");
    (answer.status, answer.text())
}

/// The next offer that has the volume, and that volume.
fn offered(framework: &mut Framework) -> (Value, Value) {
    loop {
        let offers = framework.next("OFFERS");
        for offer in offers["offers"].as_array().expect("a list") {
            let all = offer["resources"].as_array().expect("a list");
            let volume = |r: &&Value| r["disk"]["persistence"]["id"] == "v";
            if let Some(volume) = all.iter().find(volume) {
                return (offer.clone(), volume.clone());
            }
        }
    }
}

fn accept(framework: &Framework, offer: &Value, operation: &Value) {
    let accept = json!({
        "offer_ids": [offer["id"]], "operations": [operation], "filters": { "refuse_seconds": 0.0 },
    });
    framework.call("ACCEPT", &json!({ "accept": accept }));
}

/// Runs a command on the volume, and expects it to succeed.
fn run(framework: &mut Framework, id: &str, command: &str) {
    let (offer, volume) = offered(framework);
    let cpus = json!({ "name": "cpus", "type": "SCALAR", "scalar": { "value": 0.1 },
        "allocation_info": { "role": "strict" } });
    let task = json!({
        "name": id, "task_id": { "value": id }, "agent_id": offer["agent_id"],
        "resources": [cpus, volume], "command": { "value": command },
    });
    let launch = json!({ "type": "LAUNCH", "launch": { "task_infos": [task] } });
    accept(framework, &offer, &launch);
    for state in ["TASK_STARTING", "TASK_RUNNING", "TASK_FINISHED"] {
        framework.update(id, state);
    }
}

fn operations(cluster: &Cluster) -> Value {
    let body = r#"{"type":"GET_OPERATIONS"}"#;
    let request = format!(
        "POST /api/v1 HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Type: application/json\r\n\
         Content-Length: {}\r\n\r\n{body}",
        body.len()
    );
    let answer = http::request(cluster.api(), request.as_bytes()).expect("it is answered");
    let answer: Value = serde_json::from_slice(&answer.body).expect("it is JSON");
    answer["get_operations"]["operations"].clone()
}

#[test]
fn a_task_finds_what_another_left_on_the_volume() {
    let cluster = Cluster::start(1, 1);
    let agents = cluster.run(&["agents", "-o", "json"]);
    let agents: Value = serde_json::from_str(&agents).expect("it is JSON");
    let text = |name: &str| {
        agents["agents"][0][name]
            .as_str()
            .expect("a text")
            .to_string()
    };
    let (name, agent) = (text("name"), text("id"));

    let told = cluster.run(&["reserve", "--role", "strict", &name, "disk:64"]);
    assert_eq!(told, format!("reserved disk:64 for strict on {name}\n"));
    let told = cluster.run(&[
        "volumes", "create", "--role", "strict", "--size", "32", &name, "v",
    ]);
    assert_eq!(told, format!("created volume v on {name}\n"));

    let mut framework = Framework::subscribe(cluster.api());
    run(&mut framework, "writes", "echo what is kept > data/file");
    run(&mut framework, "reads", "grep -x 'what is kept' data/file");

    // The framework destroys the volume, receives the operation's status, and acknowledges it.
    let (offer, volume) = offered(&mut framework);
    let destroy = json!({ "type": "DESTROY", "id": { "value": "o" },
        "destroy": { "volumes": [volume] } });
    accept(&framework, &offer, &destroy);
    let status = framework.next("UPDATE_OPERATION_STATUS")["status"].clone();
    assert_eq!(status["state"], "OPERATION_FINISHED", "{status}");
    let listed = operations(&cluster);
    assert_eq!(listed[0]["info"]["type"], "DESTROY", "{listed}");
    let acknowledge = json!({ "agent_id": offer["agent_id"], "operation_id": { "value": "o" },
        "uuid": status["uuid"]["value"] });
    let acknowledge = json!({ "acknowledge_operation_status": acknowledge });
    framework.call("ACKNOWLEDGE_OPERATION_STATUS", &acknowledge);
    assert_eq!(operations(&cluster), Value::Null);
    let volumes = cluster.run(&["volumes", "list", "-o", "json"]);
    let volumes: Value = serde_json::from_str(&volumes).expect("it is JSON");
    assert_eq!(volumes, json!({ "volumes": [] }));

    // An operator unreserves the disk with the form of the v0 API. That succeeds only once.
    let disk = json!([{ "name": "disk", "type": "SCALAR", "scalar": { "value": 64 },
        "role": "strict", "reservation": {} }]);
    let unreserve = |agent: &str| form(cluster.api(), "/master/unreserve", agent, &disk);
    assert_eq!(unreserve(&agent), (202, String::new()));
    let (status, why) = unreserve(&agent);
    assert!(
        status == 409 && why.contains(" does not contain "),
        "{status} {why}"
    );
    let nobody = unreserve("nobody");
    assert_eq!(
        nobody,
        (400, "No agent found with specified ID".to_string())
    );
    let (status, why) = form(cluster.api(), "/create-volumes", &agent, &disk);
    let missing = "Missing 'volumes' query parameter in the request body";
    assert_eq!((status, why.as_str()), (400, missing));
    let answer = http::get(cluster.api(), "/reserve", "*/*").expect("it is answered");
    assert_eq!(answer.status, 405);
}
