//! Destroys all masters, and restores the cluster from a scheduled backup and the recovery key.

use std::fs;

use rustix::process::Signal;
use serde_json::{Value, json};
use shoal_pki::ClusterKey;

use super::channels::{Admin, CANARY};
use super::{FIRST, SecureCluster};
use crate::cluster::said;
use crate::nodes::SOON;
use crate::process;
use crate::wait::{check, seconds, until};

const SECRET: &str = "canary-of-the-restore";

/// Deploys a service with a secret on `a1`, and returns its task's id.
fn deploy(cluster: &SecureCluster) -> Value {
    let (value, file) = (cluster.path("value"), cluster.path("db.json"));
    fs::write(&value, SECRET).unwrap();
    cluster.run(&["secret", "set", "/db", "--file", value.to_str().unwrap()]);
    let host = until("a1 has registered", SOON, || {
        let listing = cluster.json(&["agents"])?;
        let mut agents = listing["agents"].as_array().into_iter().flatten();
        let http = agents
            .find(|it| it["name"] == "a1")
            .and_then(|it| it["http"].as_str());
        let (host, _) = http
            .and_then(|it| it.split_once(':'))
            .ok_or(listing.to_string())?;
        Ok(host.to_owned())
    });
    let service = json!({
        "id": "/db", "cmd": "exec sleep 600", "cpus": 0.1, "mem": 32,
        "constraints": [["hostname", "IS", host]],
        "env": { "PASSWORD": { "secret": "db" } }, "secrets": { "db": { "source": "/db" } },
    });
    fs::write(&file, service.to_string()).unwrap();
    cluster.run(&["apply", file.to_str().unwrap()]);
    running_task(cluster)
}

fn running_task(cluster: &SecureCluster) -> Value {
    until("one task runs", SOON, || {
        let listing = cluster.json(&["tasks"])?;
        match listing["tasks"].as_array().map(Vec::as_slice) {
            Some([task]) if task["state"] == "TASK_RUNNING" => Ok(task["id"].clone()),
            _ => Err(listing.to_string()),
        }
    })
}

/// Has the first master take backups every second, and copies one of them.
fn copy_scheduled_backup(cluster: &mut SecureCluster) -> String {
    let config = cluster.path(FIRST).join("shoal.toml");
    let schedule = "backup_interval = \"1secs\"\nbackup_keep = 2\nbackup_dir = ";
    let (text, directory) = (fs::read_to_string(&config), cluster.path("backups"));
    fs::write(
        config,
        format!("{}{schedule}{directory:?}\n", text.unwrap()),
    )
    .unwrap();
    cluster.stop(FIRST, Signal::TERM);
    cluster.restart(FIRST);
    let address = format!("--addr=https://{}:5050", cluster.address(FIRST));
    let copy = cluster.path("copy.backup");
    until("a backup is taken", SOON, || {
        let listing = cluster.json(&[&address, "cluster", "backups"])?;
        let file = listing["backups"][1]["file"].as_str();
        fs::copy(file.ok_or(listing.to_string())?, &copy).map_err(|error| error.to_string())
    });
    let ledger = crate::backup_check::plaintext(&copy, &cluster.path(""));
    let text = String::from_utf8_lossy(&ledger);
    assert!(!text.contains(SECRET) && !text.contains(CANARY));
    copy.to_str().unwrap().to_owned()
}

fn assert_refused(cluster: &mut SecureCluster, backup: &str, key: &str, reason: &str) {
    let mut restore = cluster.setup_command("x", &["restore", backup, "--recovery-key", key]);
    let output = restore.output().unwrap();
    assert!(
        !output.status.success() && said(&output).contains(reason),
        "{}",
        said(&output)
    );
    assert!(!cluster.path("x").exists());
}

/// A missing key, a wrong key, a truncated file and a damaged one each have their own message.
fn assert_distinct_errors(cluster: &mut SecureCluster, backup: &str, key: &str, wrong: &str) {
    let locked = cluster.run(&["inspect", backup]);
    assert!(
        locked.contains("--recovery-key") && !locked.contains("(charter)"),
        "{locked}"
    );
    let unlocked = cluster.run(&["inspect", backup, "--recovery-key", key]);
    assert!(unlocked.contains("(charter)"), "{unlocked}");

    let [cut, flipped] = ["cut", "flipped"].map(|it| cluster.path(it).display().to_string());
    let mut bytes = fs::read(backup).unwrap();
    fs::write(&cut, &bytes[..bytes.len() / 2]).unwrap();
    *bytes.iter_mut().nth_back(12).unwrap() ^= 1;
    fs::write(&flipped, bytes).unwrap();
    for (file, key, reason) in [
        (backup, wrong, "another cluster"),
        (cut.as_str(), key, "it is truncated"),
        (flipped.as_str(), key, "a checksum does not match"),
    ] {
        assert_refused(cluster, file, key, reason);
        let output = cluster.output(&["inspect", file, "--recovery-key", key]);
        let message = said(&output);
        assert!(
            !output.status.success() && message.contains(reason),
            "{message}"
        );
    }
}

#[test]
fn a_backup_and_the_recovery_key_replace_all_masters() {
    if !shoal_testkit::require_tool("curl") {
        return;
    }
    let mut cluster = SecureCluster::start(3, 0);
    let agents = cluster.agent_token.clone();
    cluster.set_up("a1", &["join", &agents]);
    let task = deploy(&cluster);
    let admin = Admin::of(&cluster);
    let channel = json!({ "name": "ops", "webhook": admin.url("ops") });
    admin.call(&cluster, "/create", Some(channel));
    let backup = copy_scheduled_backup(&mut cluster);
    let processes = || process::in_folder(&cluster.path("a1/data"));
    let sleeper = processes()
        .into_iter()
        .find(|(_, it)| it.contains("sleep 600"));
    let (sleeper, _) = sleeper.unwrap();
    let [key, wrong] = ["key", "wrong"].map(|it| cluster.path(it).to_str().unwrap().to_owned());
    fs::rename(cluster.path(FIRST).join("recovery.key"), &key).unwrap();
    fs::write(&wrong, &*ClusterKey::generate().text()).unwrap();
    assert_distinct_errors(&mut cluster, &backup, &key, &wrong);
    assert_refused(&mut cluster, &backup, &key, "is running");

    for master in [FIRST, "m2", "m3"] {
        cluster.stop(master, Signal::KILL);
        process::stop_all_in(&cluster.path(master));
        fs::remove_dir_all(cluster.path(master)).unwrap();
    }
    // The restore may wait for the next full minute.
    let restore = ["restore", &backup, "--recovery-key", &key, "-ojson"];
    let output = cluster.setup_command(FIRST, &restore).output().unwrap();
    assert!(output.status.success(), "{}", said(&output));
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(report["trusted_nodes"].as_array().unwrap().len(), 4);
    let tokens = report["trusted_tokens"].as_array().unwrap().iter();
    let mut names = Vec::from_iter(tokens.filter_map(|it| it["name"].as_str()));
    names.sort_unstable();
    assert_eq!(names, ["admin", "channels"]);
    cluster.restart(FIRST);

    until("the agent returns", seconds(90), || {
        let listing = cluster.json(&["agents"])?;
        let mut agents = listing["agents"].as_array().into_iter().flatten();
        let is_back = agents.any(|it| it["name"] == "a1" && it["status"] == "connected");
        check(is_back, || listing.to_string())
    });
    assert_eq!(cluster.run(&["secret", "get", "/db"]).trim(), SECRET);
    let tested = admin.call(&cluster, "/ops/test", Some(json!({})));
    assert_eq!(tested["delivered"], true, "{tested}");
    assert!(running_task(&cluster) == task && sleeper.lives());
    let voided = cluster.agent_token.clone();
    let output = cluster.setup_command("a2", &["join", &voided]).output();
    assert!(!output.unwrap().status.success());
    let token = cluster.run(&["cluster", "token", "create", "--roles=master,agent"]);
    // A lost master keeps its name until gossip reports it as failed.
    cluster.set_up("m4", &["join", token.trim()]);
    cluster.end();
}
