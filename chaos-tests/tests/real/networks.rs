//! Tasks in networks of their own: a Marathon app on a bridge, and private networks.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::http;
use crate::machine;
use crate::wait::{check, seconds, until};

/// An app on port 80 of a bridge is healthy, and is reachable through a host port. Returns the
/// files that pin its network namespace, which must be removed with the cluster.
pub fn an_app_listens_where_others_do_too(cluster: &Cluster) -> Vec<PathBuf> {
    if !rustix::process::getuid().is_root() {
        shoal_testkit::skip("the check of bridge networks needs root");
        return Vec::new();
    }
    if !["ip", "nft", "python3"]
        .into_iter()
        .all(shoal_testkit::require_tool)
    {
        return Vec::new();
    }
    let app = json!({
        "id": "/bridged",
        "cmd": "exec python3 -m http.server 80",
        "cpus": 0.1,
        "mem": 64,
        "networks": [{ "mode": "container/bridge" }],
        "container": { "portMappings": [{ "containerPort": 80, "name": "http" }] },
        "healthChecks": [{
            "protocol": "MESOS_HTTP", "portIndex": 0, "path": "/",
            "delaySeconds": 0, "intervalSeconds": 0.2, "gracePeriodSeconds": 60,
        }],
    });
    let file = cluster.scratch("bridged.json");
    fs::write(&file, app.to_string()).expect("a file can be written");
    cluster.run(&["apply", "--wait", &file.display().to_string()]);
    let tasks =
        http::json(cluster.api(), "/v2/apps/bridged/tasks").expect("Marathon's API answers");
    let task = &tasks["tasks"][0];
    let (host, port) = (task["host"].as_str(), &task["ports"][0]);
    let own = task["ipAddresses"][0]["ipAddress"].as_str();
    assert!(own.is_some() && own != host, "{task}");
    let address = format!("{}:{port}", host.unwrap_or_default());
    until("the app answers on its machine's port", seconds(30), || {
        let answer = http::get(&address, "/", "*/*")?;
        check(answer.status == 200, || answer.text())
    });
    let state = http::json(cluster.api(), "/state").expect("Mesos' API answers");
    let told = state.to_string();
    assert!(told.contains(own.unwrap_or_default()), "{told}");
    spaces(cluster)
}

/// The network namespaces that the agents of a cluster have recorded.
fn spaces(cluster: &Cluster) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for node in cluster.nodes() {
        let folder = cluster.data().join(&node.name).join("agent/networks");
        for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
            let text = fs::read(entry.path()).expect("a note can be read");
            let note: Value = serde_json::from_slice(&text).expect("a note is JSON");
            found.extend(
                note["space"]
                    .as_str()
                    .map(|name| Path::new("/run/netns").join(name)),
            );
            let device = note["device"].as_str();
            // Unlike sysfs, this shows the devices of the thread's network namespace.
            found.extend(device.map(|name| Path::new("/proc/sys/net/ipv4/conf").join(name)));
        }
    }
    assert!(
        found.iter().all(|path| path.exists()) && found.len() == 2,
        "{found:?}"
    );
    found
}

/// The quick steps of `.ci/long networks`.
#[test]
fn a_private_network_spans_hosts_and_excludes_other_networks() {
    if !rustix::process::getuid().is_root() || !Path::new("/dev/net/tun").exists() {
        return shoal_testkit::skip("the test of private networks needs root and /dev/net/tun");
    }
    if !["ip", "nft", "pgrep", "python3"]
        .into_iter()
        .all(shoal_testkit::require_tool)
    {
        return;
    }
    let _turn = crate::turn::Turn::take();
    let steps = [
        "names",
        "large_packets",
        "ports",
        "other_networks",
        "forged_source",
        "unreachable_update",
    ];
    let output = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/networks/run"))
        .arg(machine::shoal())
        .args(steps.map(|step| format!("--only={step}")))
        .output()
        .expect("the script can be started");
    assert!(output.status.success(), "{}", crate::process::said(&output));
}
