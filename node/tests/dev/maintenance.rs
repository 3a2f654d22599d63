//! Schedules, starts and ends the maintenance of a machine, through the command line and Mesos'
//! API.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;

use serde_json::{Value, json};

use super::{Cluster, PATIENCE, eventually, text};

/// Sends a request, and returns the status and the body. An empty `body` is omitted.
fn ask(dev: &Cluster, method: &str, path: &str, body: &str) -> (u16, String) {
    let mut stream = TcpStream::connect(dev.api()).unwrap();
    let length = body.len();
    let head = format!(
        "{method} {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\
         Content-Type: application/json\r\nContent-Length: {length}\r\n\r\n{body}"
    );
    stream.write_all(head.as_bytes()).unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    let status = answer.split(' ').nth(1).unwrap().parse().unwrap();
    let (_, body) = answer.split_once("\r\n\r\n").unwrap();
    (status, body.to_owned())
}

/// The event stream of a framework or an operator.
struct Guest {
    stream: BufReader<TcpStream>,
    /// The stream id from the subscription's response. Empty for an operator.
    id: String,
}

impl Guest {
    fn subscribe(dev: &Cluster) -> Guest {
        let body =
            r#"{"type":"SUBSCRIBE","subscribe":{"framework_info":{"user":"root","name":"guest"}}}"#;
        Guest::open(dev, "/api/v1/scheduler", body)
    }

    fn open(dev: &Cluster, path: &str, body: &str) -> Guest {
        let mut stream = TcpStream::connect(dev.api()).unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        let length = body.len();
        write!(
            stream,
            "POST {path} HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\n\
             Content-Length: {length}\r\n\r\n{body}"
        )
        .unwrap();
        let mut stream = BufReader::new(stream);
        let mut id = String::new();
        loop {
            let mut line = String::new();
            stream.read_line(&mut line).unwrap();
            if let Some(("mesos-stream-id", value)) = line.to_lowercase().split_once(": ") {
                id = value.trim().to_owned();
            }
            if line.trim().is_empty() {
                return Guest { stream, id };
            }
        }
    }

    /// The next event of this type. Chunks and records end with a newline, and events contain none.
    fn next(&mut self, kind: &str) -> Value {
        loop {
            let mut line = String::new();
            assert!(self.stream.read_line(&mut line).unwrap() > 0, "it goes on");
            // The length of the next record may follow on the same line.
            let end = line.rfind('}').map_or(0, |at| at + 1);
            if let Ok(event) = serde_json::from_str::<Value>(&line[..end])
                && event["type"] == kind
            {
                return event;
            }
        }
    }

    fn call(&self, dev: &Cluster, call: &Value) -> u16 {
        let body = call.to_string();
        let mut stream = TcpStream::connect(dev.api()).unwrap();
        let (id, length) = (&self.id, body.len());
        write!(
            stream,
            "POST /api/v1/scheduler HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\n\
             Connection: close\r\nMesos-Stream-Id: {id}\r\nContent-Length: {length}\r\n\r\n{body}"
        )
        .unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        answer.split(' ').nth(1).unwrap().parse().unwrap()
    }
}

#[test]
fn a_framework_is_asked_about_a_maintenance_and_its_answer_is_shown() {
    let dev = Cluster::with_flags(&["--resources", "cpus:2;mem:512;disk:0;ports:0"]);
    let mut guest = Guest::subscribe(&dev);
    let framework = guest.next("SUBSCRIBED")["subscribed"]["framework_id"].clone();
    let first = guest.next("OFFERS")["offers"]["offers"][0].clone();
    assert_eq!(first.get("unavailability"), None);
    let host = first["hostname"].as_str().unwrap();
    let machine = json!({ "hostname": host, "ip": host });
    let away = json!({ "start": { "nanoseconds": 7 }, "duration": { "nanoseconds": 9 } });
    let update = |windows: &Value| {
        let call = json!({
            "type": "UPDATE_MAINTENANCE_SCHEDULE",
            "update_maintenance_schedule": { "schedule": { "windows": windows } },
        });
        assert_eq!(
            ask(&dev, "POST", "/api/v1", &call.to_string()),
            (200, String::new())
        );
    };
    update(&json!([{ "machine_ids": [machine], "unavailability": away }]));
    assert_eq!(guest.next("RESCIND")["rescind"]["offer_id"], first["id"]);
    assert_eq!(
        guest.next("OFFERS")["offers"]["offers"][0]["unavailability"],
        away
    );
    let asked = guest.next("INVERSE_OFFERS")["inverse_offers"]["inverse_offers"][0].clone();
    assert_eq!(asked["unavailability"], away);
    let answer = json!({
        "type": "ACCEPT_INVERSE_OFFERS",
        "framework_id": framework,
        "accept_inverse_offers": { "inverse_offer_ids": [asked["id"]], "filters": { "refuse_seconds": 0.5 } },
    });
    assert_eq!(guest.call(&dev, &answer), 202);
    let (_, status) = ask(
        &dev,
        "POST",
        "/api/v1",
        r#"{"type":"GET_MAINTENANCE_STATUS"}"#,
    );
    let status: Value = serde_json::from_str(&status).unwrap();
    let said = &status["get_maintenance_status"]["status"]["draining_machines"][0]["statuses"][0];
    assert_eq!(
        (&said["status"], &said["framework_id"]),
        (&json!("ACCEPT"), &framework)
    );
    // The inverse offer is repeated until the maintenance is cancelled.
    let again = guest.next("INVERSE_OFFERS")["inverse_offers"]["inverse_offers"][0].clone();
    assert_ne!(again["id"], asked["id"]);
    update(&json!([]));
    let rescinded = guest.next("RESCIND_INVERSE_OFFER");
    assert_eq!(
        rescinded["rescind_inverse_offer"]["inverse_offer_id"],
        again["id"]
    );
    dev.end();
}

fn agents(dev: &Cluster) -> Vec<Value> {
    let list = dev.json(&["agents"]);
    list["agents"].as_array().unwrap().clone()
}

#[test]
fn a_machine_is_planned_for_taken_down_and_up_again() {
    let dev = Cluster::with_flags(&[
        "--agents",
        "2",
        "--resources",
        "cpus:2;mem:512;disk:0;ports:0",
    ]);
    let code = |arguments: &[&str]| dev.output(arguments).status.code();
    let run = [
        "run", "--detach", "--count", "4", "--cpus", "1", "--mem", "32",
    ];
    assert_eq!(
        code(&[&run[..], &["--", "sleep", "1000"]].concat()),
        Some(0)
    );
    let running = || {
        let list = dev.json(&["tasks", "--state", "running", "--agent", "agent2"]);
        list["tasks"].as_array().unwrap().len()
    };
    eventually(|| running() >= 2);
    let mut operator = Guest::open(&dev, "/api/v1", r#"{"type":"SUBSCRIBE"}"#);
    let all = agents(&dev);
    let own = all.iter().find(|agent| agent["name"] == "agent2").unwrap();

    assert_eq!(code(&["maintenance", "down", "agent2"]), Some(1));
    assert_eq!(code(&["maintenance", "schedule", "nowhere"]), Some(4));
    let planned = dev.json(&["maintenance", "schedule", "--for", "60", "agent2"]);
    let host = planned["hostname"].as_str().unwrap();
    assert_eq!(planned["tasks"], 2);
    let listed = dev.json(&["maintenance", "list"]);
    assert_eq!(listed["machines"][0]["mode"], "draining");
    assert_eq!(listed["machines"][0]["agents"][0]["name"], "agent2");
    let (_, schedule) = ask(&dev, "GET", "/maintenance/schedule", "");
    let schedule: Value = serde_json::from_str(&schedule).unwrap();
    let machine = json!({ "hostname": host, "ip": host });
    assert_eq!(schedule["windows"][0]["machine_ids"], json!([machine]));

    let machines = json!([machine]).to_string();
    let down = ask(&dev, "POST", "/machine/down", &machines);
    assert_eq!(down, (200, String::new()));
    let (_, status) = ask(&dev, "GET", "/master/maintenance/status", "");
    let status: Value = serde_json::from_str(&status).unwrap();
    assert_eq!(status["down_machines"], json!([machine]));
    assert_eq!(agents(&dev).len(), 1);
    let removed = operator.next("AGENT_REMOVED");
    assert_eq!(
        removed["agent_removed"]["agent_id"]["value"], own["id"],
        "{own}"
    );
    let (code, why) = ask(&dev, "POST", "/machine/down", &machines);
    assert_eq!(code, 400);
    assert!(
        why.ends_with("is not in DRAINING mode and cannot be brought down"),
        "{why}"
    );
    assert_eq!(ask(&dev, "GET", "/machine/up", "").0, 405);

    let up = dev.output(&["maintenance", "up", "agent2"]);
    assert!(text(&up.stdout).contains(" is up"), "{up:?}");
    eventually(|| agents(&dev).len() >= 2);
    let added = operator.next("AGENT_ADDED")["agent_added"]["agent"].clone();
    assert_eq!(added["agent_info"]["hostname"], host, "{added}");
    assert!(added["total_resources"].is_array(), "{added}");
    assert_eq!(running(), 0, "what ran there before was lost");
    assert_eq!(dev.json(&["maintenance"])["machines"], json!([]));
    dev.end();
}
