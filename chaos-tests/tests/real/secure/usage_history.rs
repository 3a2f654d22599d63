//! Reads the usage history of a site through a master, with a token that has a prefix, and on a box without a master.

use std::fs;
use std::process::Command;

use rustix::process::Signal;
use serde_json::{Value, json};

use super::{FIRST, SecureCluster};
use crate::cluster::said;
use crate::wait::{SOON, check, until};

const SERVICES: &str = r#"
[service."shop/till"]
command = "exec sleep 3600"
site = "shop"
instances = 2
constraints = ["unique hostname"]
cpus = 0.1
memory = "64MiB"

[service."bank/vault"]
command = "exec sleep 3600"
site = "shop"
cpus = 0.1
memory = "64MiB"
"#;

fn document(mut command: Command) -> Result<Value, String> {
    let output = command.args(["-o", "json"]).output().unwrap();
    check(output.status.success(), || said(&output))?;
    Ok(serde_json::from_slice(&output.stdout).unwrap())
}

fn peak(series: &Value) -> f64 {
    let values = series.as_array().into_iter().flatten();
    values.filter_map(Value::as_f64).fold(0.0, f64::max)
}

/// Whether a history has both instances of the till.
fn has_both(history: Value) -> Result<(), String> {
    let is_whole = history["agents"] == json!(["box1", "box2"]) && history["missing"] == json!([]);
    let has_usage = peak(&history["tasks"]) == 2.0 && peak(&history["memory_bytes"]) > 0.0;
    check(is_whole && has_usage, || history.to_string())
}

fn site() -> SecureCluster {
    let mut cluster = SecureCluster::empty();
    cluster.set_up(FIRST, &["init", "--roles=master"]);
    let token = until("the master answers", SOON, || {
        cluster.json(&["cluster", "token", "create", "--site=shop"])
    });
    for name in ["box1", "box2"] {
        cluster.set_up(name, &["join", token["token"].as_str().unwrap()]);
    }
    cluster.until_connected(2);
    let file = cluster.path("services.toml");
    fs::write(&file, SERVICES).unwrap();
    cluster.run(&["apply", "--wait", file.to_str().unwrap()]);
    cluster
}

fn a_prefix_hides_hosts_and_other_services(cluster: &SecureCluster) {
    let context = cluster.path("viewer.toml");
    let file = format!("--context-file={}", context.display());
    cluster.run(&[
        "token",
        "create",
        "viewer",
        "--role=viewer",
        "--prefix=/shop",
        &file,
    ]);
    let view = |subject: &str| {
        let mut command = cluster.command(&["top", "--history=1h", subject]);
        command.env("SHOAL_CONTEXT", &context);
        document(command)
    };
    has_both(view("--service=shop/till").unwrap()).unwrap();
    for (subject, why) in [
        ("--service=bank/vault", "does not exist"),
        ("--agent=box1", "prefix"),
    ] {
        let refusal = view(subject).unwrap_err();
        assert!(refusal.contains(why), "{refusal}");
    }
}

#[test]
fn the_history_outlasts_its_agent_and_needs_no_master() {
    let mut cluster = site();
    let till = ["top", "--history=1h", "--service=shop/till"];
    until("both agents have measured", SOON, || {
        has_both(document(cluster.admin(&till))?)
    });
    a_prefix_hides_hosts_and_other_services(&cluster);
    let text = cluster.run(&["top", "--history", "--agent=box1"]);
    assert!(
        text.starts_with("agent box1: ") && text.contains("\n/shop/till "),
        "{text}"
    );

    // From here on, only the files know that two instances ran.
    cluster.run(&["scale", "shop/till", "0", "--wait"]);
    cluster.stop("box2", Signal::TERM);
    let partial = document(cluster.admin(&till)).unwrap();
    assert_eq!(partial["agents"], json!(["box1"]));
    assert_eq!(
        partial["missing"],
        json!([{ "agent": "box2", "reason": "unreachable" }])
    );
    cluster.stop(FIRST, Signal::TERM);
    cluster.restart("box2");
    let socket = format!("--addr=unix:{}", cluster.path("box1/data").display());
    let locally =
        |arguments: &[&str]| document(cluster.command(&[&[&*socket], arguments].concat()));
    until("the site answers without a master", SOON, || {
        has_both(locally(&till)?)
    });
    let own = locally(&["top", "--history=1h"]).unwrap();
    let other = locally(&["top", "--history=1h", "--agent=box2"]).unwrap();
    for (history, name) in [(own, "box1"), (other, "box2")] {
        assert_eq!(history["agent"], name);
        assert!(peak(&history["host"]["memory_bytes"]) > 0.0, "{history}");
    }
    cluster.restart(FIRST);
    cluster.until_connected(2);
    cluster.end();
}
