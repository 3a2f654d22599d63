//! The settings of roles, and their effect on offers.

use std::io::{Read, Write};
use std::net::TcpStream;

use super::{Cluster, PATIENCE, eventually};

/// A cluster in which an agent can be offered.
fn with_an_agent() -> Cluster {
    let dev = Cluster::with_flags(&[
        "--agents",
        "1",
        "--resources",
        "cpus:2;mem:512;disk:0;ports:0",
    ]);
    eventually(|| !dev.json(&["agents"])["agents"][0].is_null());
    dev
}

/// Sends a request to the v0 or v1 API, and returns the status and the body.
fn ask(dev: &Cluster, method: &str, path: &str, body: &str) -> (u16, String) {
    let mut stream = TcpStream::connect(dev.api()).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    let head = format!(
        "{method} {path} HTTP/1.1\r\nHost: {}\r\nConnection: close\r\nContent-Type: application/json\r\n\
         Accept: application/json\r\nContent-Length: {}\r\n\r\n{body}",
        dev.api(),
        body.len()
    );
    stream.write_all(head.as_bytes()).unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").expect("an answer");
    let status = head.split(' ').nth(1).and_then(|code| code.parse().ok());
    (status.expect("a status"), body.to_owned())
}

#[test]
fn weights_are_set_and_shown() {
    let dev = Cluster::with_flags(&["--agents", "0"]);
    assert_eq!(ask(&dev, "GET", "/weights", ""), (200, "[]".to_owned()));
    let list = r#"[{"role":"web","weight":2.5}]"#;
    assert_eq!(ask(&dev, "PUT", "/weights", list), (200, String::new()));
    let shown = r#"[{"weight":2.5,"role":"web"}]"#;
    assert_eq!(
        ask(&dev, "GET", "/master/weights", ""),
        (200, shown.to_owned())
    );
    let update = r#"{"type":"UPDATE_WEIGHTS","update_weights":{"weight_infos":[{"role":"a/b","weight":3}]}}"#;
    assert_eq!(ask(&dev, "POST", "/api/v1", update), (200, String::new()));
    let (_, got) = ask(&dev, "POST", "/api/v1", r#"{"type":"GET_WEIGHTS"}"#);
    assert_eq!(
        got,
        r#"{"type":"GET_WEIGHTS","get_weights":{"weight_infos":[{"weight":3.0,"role":"a/b"},{"weight":2.5,"role":"web"}]}}"#
    );
    let (_, roles) = ask(&dev, "GET", "/roles", "");
    for name in ["a", "a/b", "web"] {
        assert!(
            roles.contains(&format!(r#"{{"name":"{name}","weight":"#)),
            "{roles}"
        );
    }
    let bad = r#"[{"role":"web","weight":1},{"role":"web","weight":0}]"#;
    let why = "Failed to validate update weights request JSON for role 'web': Invalid weight '0': Weights must be positive";
    assert_eq!(ask(&dev, "PUT", "/weights", bad), (400, why.to_owned()));
    assert_eq!(
        ask(&dev, "GET", "/weights", "").1,
        r#"[{"weight":3.0,"role":"a/b"},{"weight":2.5,"role":"web"}]"#
    );
    let (status, why) = ask(&dev, "POST", "/weights", list);
    assert_eq!(
        (status, why.as_str()),
        (
            405,
            "405 Method Not Allowed. Expecting one of { 'GET', 'PUT' }, but received 'POST'."
        )
    );
    dev.end();
}

#[test]
fn quotas_are_set_shown_and_kept_to() {
    let dev = with_an_agent();
    let update = |config: &str| {
        let call =
            format!(r#"{{"type":"UPDATE_QUOTA","update_quota":{{"quota_configs":[{config}]}}}}"#);
        ask(&dev, "POST", "/api/v1", &call)
    };
    let much = r#"{"role":"web","guarantees":{"cpus":{"value":3}}}"#;
    let why = "Invalid QuotaConfig: total quota guarantees 'cpus:3' exceed cluster capacity 'cpus:2; mem:512' (use 'force' flag to bypass this check)";
    assert_eq!(update(much), (400, why.to_owned()));
    // Tasks of the built-in frameworks have the role `*`.
    let half = r#"{"role":"*","limits":{"cpus":{"value":1}}}"#;
    assert_eq!(update(half), (200, String::new()));
    let run = [
        "run", "--detach", "--cpus", "1", "--mem", "32", "--count", "2", "--", "sleep", "1000",
    ];
    assert!(dev.output(&run).status.success());
    let count = |state| {
        let tasks = dev.json(&["tasks", "--state", state]);
        tasks["tasks"].as_array().unwrap().len()
    };
    eventually(|| count("running") >= 1);
    let (_, roles) = ask(&dev, "GET", "/roles", "");
    let quota = r#""quota":{"role":"*","guarantee":{},"limit":{"cpus":1.0},"consumed":{"cpus":1.0,"mem":32.0}}"#;
    assert!(roles.contains(quota), "{roles}");
    assert_eq!((count("running"), count("waiting")), (1, 1));
    let less = r#"{"role":"*","limits":{"cpus":{"value":0.5}}}"#;
    let why = "Invalid QuotaConfig: Role '*' is already consuming 'cpus:1; mem:32'; this is more than the requested limits 'cpus:0.5' (use 'force' flag to bypass this check)";
    assert_eq!(update(less), (400, why.to_owned()));
    let (status, _) = ask(&dev, "DELETE", "/quota/*", "");
    assert_eq!(status, 200);
    eventually(|| count("running") >= 2);
    assert_eq!(ask(&dev, "GET", "/quota", ""), (200, "{}".to_owned()));
    let set =
        r#"{"role":"old","guarantee":[{"name":"cpus","type":"SCALAR","scalar":{"value":9}}]}"#;
    assert_eq!(ask(&dev, "POST", "/quota", set).0, 409);
    let (status, why) = ask(&dev, "DELETE", "/quota/old", "");
    assert_eq!(
        (status, why.as_str()),
        (400, "Failed to remove quota: Role 'old' has no quota set")
    );
    dev.end();
}

#[test]
fn roles_are_listed_and_changed() {
    let dev = with_an_agent();
    let code = |arguments: &[&str]| dev.output(arguments).status.code();
    assert_eq!(code(&["weights", "set", "a/b", "2.5"]), Some(0));
    assert_eq!(code(&["weights", "set", "a//b", "2"]), Some(2));
    assert_eq!(code(&["weights", "set", "web", "-1"]), Some(2));
    assert_eq!(code(&["weights", "set", "web", "0"]), Some(2));
    assert_eq!(code(&["quota", "set", "web"]), Some(2));
    assert_eq!(code(&["quota", "set", "a/b", "--limit", "cpus:1"]), Some(2));
    assert_eq!(
        code(&["quota", "set", "web", "--limit", "cpus:-1"]),
        Some(2)
    );
    let over = [
        "quota",
        "set",
        "web",
        "--guarantee",
        "cpus:2",
        "--limit",
        "cpus:1",
    ];
    assert_eq!(code(&over), Some(2));
    let much = ["quota", "set", "web", "--guarantee", "cpus:9"];
    assert_eq!(code(&much), Some(1));
    assert_eq!(code(&["quota", "set", "*", "--limit", "cpus:0"]), Some(0));
    let roles = dev.json(&["roles"]);
    let row = |name: &str| {
        let rows = roles["roles"].as_array().unwrap();
        rows.iter().find(|row| row["role"] == name).unwrap().clone()
    };
    assert_eq!(
        (&row("a/b")["weight"], &row("a")["weight"]),
        (&2.5.into(), &1.0.into())
    );
    assert_eq!(row("*")["limits"], "cpus:0");
    assert_eq!(dev.json(&["quota"])["roles"].as_array().unwrap().len(), 1);
    dev.end();
}

#[test]
fn why_a_task_waits_is_told() {
    let dev = with_an_agent();
    let code = |arguments: &[&str]| dev.output(arguments).status.code();
    assert_eq!(code(&["quota", "set", "*", "--limit", "cpus:0"]), Some(0));
    let run = ["run", "--detach", "--name", "held", "--", "true"];
    assert!(dev.output(&run).status.success());
    let why = loop {
        // The counts appear only after the offers that the run declined have been returned.
        let why = dev.json(&["why", "held.1.0"]);
        if why["offers"] == 0 && why["roles"][0]["agents"]["being_offered"] == 0 {
            break why;
        }
    };
    assert_eq!(why["task"]["resources"], "cpus:0.1; mem:32");
    assert_eq!(why["roles"][0]["quota"]["limits"], "cpus:0");
    let counted = why["roles"][0]["agents"].as_object().unwrap().values();
    assert_eq!(
        counted.filter_map(serde_json::Value::as_u64).sum::<u64>(),
        1,
        "{why}"
    );
    let told = dev.output(&["why", "shoal runs"]);
    let told = String::from_utf8(told.stdout).unwrap();
    assert!(
        told.contains("quota of *: guaranteed {}, at most cpus:0"),
        "{told}"
    );
    assert_eq!(code(&["why", "nobody"]), Some(4));
    let told = dev.output(&["why", "/nothing"]);
    let told = String::from_utf8(told.stderr).unwrap();
    assert!(told.contains("service '/nothing' does not exist"), "{told}");
    assert_eq!(code(&["quota", "remove", "*"]), Some(0));
    let count = || {
        dev.json(&["tasks", "--state", "waiting"])["tasks"]
            .as_array()
            .unwrap()
            .len()
    };
    eventually(|| count() == 0);
    dev.end();
}
