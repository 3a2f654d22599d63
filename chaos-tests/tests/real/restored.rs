//! All masters are lost and a backup is restored. Tasks keep running, newer ones become orphans,
//! and nothing runs twice. An invalid backup creates nothing.

use std::fs;
use std::path::Path;

use rustix::process::Signal;
use serde_json::{Value, json};

use crate::cluster::said;
use crate::nodes::{Nodes, SOON};
use crate::status::until_conditions;
use crate::wait::{check, until};

/// Starts a task that records its start, and runs until it is killed.
fn start_task(nodes: &Nodes, name: &str) {
    let line = format!(
        "echo started >> {}; exec sleep 1000",
        nodes.path(name).display()
    );
    nodes.run(
        "m1",
        &["run", "--detach", "--name", name, "--", "sh", "-c", &line],
    );
    until_runs(nodes, "m1", name, false);
}

/// Waits until a task with this name runs, as an orphan or not, and returns its id.
fn until_runs(nodes: &Nodes, master: &str, name: &str, orphan: bool) -> String {
    until(&format!("{name} runs"), SOON, || {
        let document = nodes.json(master, &["ps"])?;
        let tasks = document["tasks"].as_array().cloned().unwrap_or_default();
        let mut named = tasks.iter().filter(|task| task["name"] == name);
        let found = named.find(|task| task["state"] == "TASK_RUNNING" && task["orphan"] == orphan);
        let id = found.and_then(|task| task["id"].as_str());
        id.map(str::to_string).ok_or_else(|| document.to_string())
    })
}

/// Deploys a service whose two instances each log their index to their volume.
fn deploy(nodes: &Nodes, version: u32) {
    let log = nodes.path("indexes");
    let line = "echo $SHOAL_INSTANCE_INDEX >> data/indexes; echo $(cat data/indexes)";
    let volume = json!({ "containerPath": "data", "mode": "RW", "persistent": { "size": 16 } });
    let app = json!({
        "id": "/db", "instances": 2, "cpus": 0.1, "mem": 16, "portDefinitions": [],
        "cmd": format!("{line} v{version} >> {}; exec sleep 1000", log.display()),
        "container": { "type": "MESOS", "volumes": [volume] },
    });
    let file = nodes.path("db.json");
    fs::write(&file, app.to_string()).expect("a file can be written");
    nodes.run("m1", &["apply", "--wait", "--timeout=90", &text(&file)]);
}

/// The instances of version 2 are orphans. Version 1 replaces them, each on the volume of its index.
fn orphans_are_replaced(nodes: &Nodes) {
    until("the service is back at version 1", SOON, || {
        let log = fs::read_to_string(nodes.path("indexes")).unwrap_or_default();
        let is_back = |line| log.lines().any(|own| own == line);
        check(is_back("0 0 0 v1") && is_back("1 1 1 v1"), || log.clone())
    });
    nodes.run("m1", &["stop", "--wait", "--timeout=90", "/db"]);
}

/// Deploys a service that is not in the backup.
fn deploy_web(nodes: &Nodes) {
    let file = nodes.path("web.toml");
    let spec = "service.web = { command = 'exec sleep 1000', update.watch = '0s' }";
    fs::write(&file, spec).expect("a file can be written");
    nodes.run("m1", &["apply", "--wait", "--timeout=90", &text(&file)]);
}

/// The status reports the masters that the restore has left out, once gossip has found them failed.
fn remove_lost_masters(nodes: &Nodes) {
    until("only the survivors are up", SOON, || {
        let document = nodes.json("m1", &["members"])?;
        let members = document["members"].as_array().ok_or("there is no list")?;
        let is_up = |it: &&Value| it["status"] == "alive" || it["status"] == "suspect";
        let up = members.iter().filter(is_up).count();
        check(up == 3, || document.to_string())
    });
    for name in ["m2", "m3"] {
        // It fails if neither the backup nor gossip knows the master.
        nodes.output("m1", &["force-leave", name]);
    }
}

/// The status reports that service until it is applied again.
fn unmanaged_orphans_are_reported(nodes: &Nodes) {
    until_conditions(nodes, &["orphans_running"]);
    deploy_web(nodes);
    until_conditions(nodes, &[]);
    nodes.run("m1", &["stop", "--wait", "--timeout=90", "/web"]);
}

fn text(path: &Path) -> String {
    path.display().to_string()
}

/// Asserts that a restore into a directory is refused for this reason, and creates no node.
fn refused(nodes: &Nodes, file: &Path, data: &Path, reason: &str) {
    let output = nodes.output("m1", &["restore", &text(file), "--data", &text(data)]);
    let why = said(&output);
    assert_eq!(output.status.code(), Some(1), "{why}");
    assert!(why.contains(reason), "it says '{reason}': {why}");
    assert!(!data.join("master").exists(), "nothing was made: {why}");
}

/// Tries every kind of invalid backup file.
fn bad_files(nodes: &Nodes, good: &Path) {
    let bytes = fs::read(good).expect("the backup can be read");
    let (file, data) = (nodes.path("bad"), nodes.path("restored-badly"));
    let with = |bytes: &[u8], reason: &str| {
        fs::write(&file, bytes).expect("a file can be written");
        refused(nodes, &file, &data, reason);
    };
    with(b"not a backup at all", "is not a Shoal backup");
    with(&bytes[..bytes.len() - 5], "is truncated");
    with(&bytes[..bytes.len() / 2], "is damaged at byte");
    with(&bytes[..10], "is truncated");
    let mut flipped = bytes.clone();
    flipped[bytes.len() / 2] ^= 1;
    with(&flipped, "is damaged at byte");
    let mut newer = bytes.clone();
    newer[8] = 9;
    with(&newer, "a newer version (format 9");
    with(&[&bytes[..], b"more"].concat(), "trailing data");
    refused(nodes, &nodes.path("nothing"), &data, "cannot read");
    refused(nodes, &nodes.path("."), &data, "is not a Shoal backup");
}

#[test]
fn a_backup_begins_a_new_life() {
    let mut nodes = Nodes::cluster(3, 2, &[]);
    start_task(&nodes, "older");
    deploy(&nodes, 1);
    let backup = nodes.path("backup");
    let file = text(&backup);
    let told = nodes.json("m1", &["backup", &file]).expect("a document");
    let size = fs::metadata(&backup).expect("the backup is there").len();
    assert_eq!(told["bytes"].as_u64(), Some(size), "{told}");
    let again = nodes.output("m1", &["backup", &file]);
    assert!(said(&again).contains("already exists"), "{}", said(&again));
    start_task(&nodes, "newer");
    deploy(&nodes, 2);
    deploy_web(&nodes);

    refused(
        &nodes,
        &backup,
        &nodes.path("elsewhere"),
        "is running: master",
    );
    nodes.lose("m1");
    nodes.lose("m2");
    nodes.stop("m3", Signal::KILL);
    bad_files(&nodes, &backup);
    let output = nodes.output(
        "m1",
        &["restore", &file, "--data", &text(&nodes.data("m3"))],
    );
    assert!(said(&output).contains("is not empty"), "{}", said(&output));

    nodes.run(
        "m1",
        &["restore", &file, "--data", &text(&nodes.data("m1"))],
    );
    nodes.start("m1", &["--roles=master"]);
    nodes.until_usable("m1", 2);
    orphans_are_replaced(&nodes);
    remove_lost_masters(&nodes);
    unmanaged_orphans_are_reported(&nodes);
    until_runs(&nodes, "m1", "older", false);
    let orphan = until_runs(&nodes, "m1", "newer", true);
    let table = nodes.run("m1", &["ps"]);
    assert!(table.contains("TASK_RUNNING (orphan)"), "{table}");

    // A run of the new incarnation is never confused with one that the backup lacks.
    let done = nodes.run("m1", &["run", "--name", "newer", "--", "echo", "done"]);
    assert_eq!(done, "done\n");
    nodes.run("m1", &["kill", &orphan]);
    until("the orphan is gone", SOON, || {
        let document = nodes.json("m1", &["ps"])?;
        let left = document["tasks"].as_array().map_or(0, Vec::len);
        check(left == 1, || document.to_string())
    });
    for name in ["older", "newer"] {
        let started = fs::read_to_string(nodes.path(name)).expect("the task wrote");
        assert_eq!(started, "started\n", "{name} ran once");
    }
    let why = said(&nodes.refused("m3"));
    assert!(why.contains("recovered or restored without it"), "{why}");
    let quorum: Value = nodes.json("m1", &["quorum", "list"]).expect("a document");
    assert!(
        quorum["incarnation"].as_u64() > told["incarnation"].as_u64(),
        "{quorum}"
    );
    nodes.end();
}
