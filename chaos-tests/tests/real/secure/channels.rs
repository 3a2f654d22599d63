//! Stored channels: their routes, their credentials, the messages about a dead agent, and the heartbeat.

use std::fs;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpListener;
use std::process::Command;
use std::sync::{Arc, Mutex};

use rustix::process::Signal;
use serde_json::{Value, json};

use super::{FIRST, SecureCluster};
use crate::wait::{SOON, check, seconds, until};

/// It is part of every URL.
pub(super) const CANARY: &str = "canary-of-a-channel";

/// An admin with a web server, which keeps the body of each request and refuses the path `/broken`.
pub(super) struct Admin {
    token: String,
    server: String,
    bodies: Arc<Mutex<Vec<Value>>>,
}

impl Admin {
    pub(super) fn of(cluster: &SecureCluster) -> Admin {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let token = cluster.run(&["token", "create", "channels", "--role=admin"]);
        let ca = cluster.run(&["context", "show", "--ca"]);
        fs::write(cluster.path("channels-ca.pem"), ca).unwrap();
        let admin = Admin {
            token: token.trim().to_owned(),
            server: listener.local_addr().unwrap().to_string(),
            bodies: Arc::default(),
        };
        let bodies = Arc::clone(&admin.bodies);
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten().map(BufReader::new) {
                let lines = stream.by_ref().lines().map_while(Result::ok);
                let head = Vec::from_iter(lines.take_while(|it| !it.is_empty()));
                let length = head
                    .iter()
                    .find_map(|it| it.strip_prefix("content-length: "));
                let body = stream
                    .by_ref()
                    .take(length.map_or(0, |it| it.parse().unwrap()));
                let body = serde_json::from_reader(body).unwrap_or_default();
                let is_broken = head.iter().any(|it| it.contains("/broken"));
                bodies.lock().unwrap().extend((!is_broken).then_some(body));
                let status = if is_broken { 500 } else { 204 };
                let _caller_was_killed = write!(stream.get_mut(), "HTTP/1.1 {status} X\r\n\r\n");
            }
        });
        admin
    }

    pub(super) fn url(&self, path: &str) -> String {
        format!("http://{}/{path}/{CANARY}", self.server)
    }

    /// Calls a route below `channels` on the first master. A body makes it a POST.
    pub(super) fn call(&self, cluster: &SecureCluster, route: &str, body: Option<Value>) -> Value {
        let mut curl = Command::new("curl");
        curl.args(["-s", "--noproxy", "*", "-m", "30", "--cacert"])
            .arg(cluster.path("channels-ca.pem"))
            .args(["-H", &format!("Authorization: Bearer {}", self.token)])
            .args(["-H", "Content-Type: application/json"])
            .args(body.iter().flat_map(|it| ["-d".to_owned(), it.to_string()]))
            .arg(format!(
                "https://{}:5050/shoal/v1/channels{route}",
                cluster.address(FIRST)
            ));
        let answer = String::from_utf8(curl.output().unwrap().stdout).unwrap();
        assert!(!answer.contains(CANARY), "{answer}");
        serde_json::from_str(&answer).unwrap_or_default()
    }

    /// The events and objects of the problems, counting equal ids once.
    fn problems(&self) -> Value {
        let mut all = self.bodies.lock().unwrap().clone();
        all.retain(|it| it["condition"].is_string());
        all.dedup_by_key(|it| it["id"].clone());
        all.iter()
            .map(|it| json!([it["event"], it["condition"], it["objects"]]))
            .collect()
    }

    fn until_problems(&self, expected: &Value) {
        until("the problems are reported", seconds(120), || {
            let found = self.problems();
            check(found == *expected, || found.to_string())
        });
    }

    fn until_heartbeat(&self) {
        let count = || {
            self.bodies
                .lock()
                .unwrap()
                .iter()
                .filter(|it| it.is_null())
                .count()
        };
        let before = count();
        until("a heartbeat arrives", SOON, || {
            check(count() > before, String::new)
        });
    }
}

fn assert_no_file_has_the_canary(cluster: &SecureCluster) {
    for master in [FIRST, "m2", "m3"] {
        assert!(!cluster.log(master).contains(CANARY));
        let mut grep = Command::new("grep");
        let found = grep
            .args(["-rl", "-D", "skip", CANARY])
            .arg(cluster.path(master));
        assert_eq!(String::from_utf8_lossy(&found.output().unwrap().stdout), "");
    }
}

#[test]
fn a_channel_is_validated_and_its_failure_is_visible() {
    if !shoal_testkit::require_tool("curl") {
        return;
    }
    let cluster = SecureCluster::start(3, 0);
    let admin = Admin::of(&cluster);
    let post = |route: &str, body: Value| admin.call(&cluster, route, Some(body));
    let pulse = |path| json!({ "name": "pulse", "heartbeat": admin.url(path), "every_seconds": 1 });
    assert_eq!(post("/create", pulse("broken"))["kind"], "heartbeat");
    for (route, body, code) in [
        ("/create", pulse("good"), "already_exists"),
        (
            "/create",
            json!({ "name": "x", "command": "true" }),
            "invalid",
        ),
        (
            "/create",
            json!({ "name": "x", "webhook": CANARY }),
            "invalid",
        ),
        ("/create", json!({ "name": "x", "mail": CANARY }), "invalid"),
        ("/x/test", json!({}), "not_found"),
        ("/x/remove", json!({}), "not_found"),
    ] {
        assert_eq!(post(route, body.clone())["code"], code, "{route} {body}");
    }
    assert_eq!(post("/pulse/test", json!({}))["delivered"], false);
    let is_in_status = || {
        let status = cluster.output(&["status", "-ojson"]).stdout;
        String::from_utf8_lossy(&status).contains("heartbeat_failing")
    };
    until("the status reports the heartbeat", SOON, || {
        check(is_in_status(), String::new)
    });
    let failure = &admin.call(&cluster, "", None)["channels"][0]["failure"];
    assert!(
        failure["error"].as_str().unwrap().contains("500"),
        "{failure}"
    );

    post("/create?replace=true", pulse("good"));
    admin.until_heartbeat();
    assert!(!is_in_status());
    assert_eq!(post("/pulse/remove", json!({})), json!({}));
    assert_eq!(admin.call(&cluster, "", None), json!({ "channels": [] }));
    assert_no_file_has_the_canary(&cluster);
    cluster.end();
}

#[test]
fn a_dead_agent_is_reported_once_across_a_new_leader_and_new_keys() {
    if !shoal_testkit::require_tool("curl") {
        return;
    }
    let mut cluster = SecureCluster::start(3, 1);
    let admin = Admin::of(&cluster);
    for channel in [
        json!({ "name": "ops", "webhook": admin.url("ops"), "secret": CANARY, "problems": ["error", "warning"] }),
        json!({ "name": "pulse", "heartbeat": admin.url("pulse"), "every_seconds": 1 }),
    ] {
        assert_eq!(
            admin.call(&cluster, "/create", Some(channel))["source"],
            "stored"
        );
    }
    cluster.run(&["cluster", "rotate-gossip-key"]);
    cluster.stop("a1", Signal::KILL);
    let message = |event| json!([event, "agent_disconnected", [{ "kind": "agent", "name": "a1" }]]);
    admin.until_problems(&json!([message("problem")]));

    for master in ["m2", "m3"] {
        cluster.run(&["quorum", "transfer", master]);
    }
    admin.until_heartbeat();
    cluster.restart("a1");
    admin.until_problems(&json!([message("problem"), message("resolved")]));
    assert_no_file_has_the_canary(&cluster);
    cluster.end();
}
