//! `shoal status` and the metrics report a full store, failing backups, a lost host, a stalled voter and a crashed controller.

use std::fs;
use std::process::Command;

use serde_json::Value;

use crate::cluster::Cluster;
use crate::http;
use crate::nodes::{Nodes, SOON};
use crate::wait::{check, until};

/// Waits until the conditions of the problems are exactly these, and returns the status.
pub fn until_conditions(nodes: &Nodes, expected: &[&str]) -> Value {
    until_reported(|| nodes.json("m1", &["status"]), expected)
}

/// The same for any source of `shoal status -o json`.
pub fn until_reported(status: impl Fn() -> Result<Value, String>, expected: &[&str]) -> Value {
    until(&format!("the conditions are {expected:?}"), SOON, || {
        let status = status()?;
        let problems = status["problems"].as_array().into_iter().flatten();
        let mut found: Vec<_> = problems.filter_map(|it| it["condition"].as_str()).collect();
        found.sort_unstable();
        check(found == expected, || status.to_string())?;
        Ok(status)
    })
}

#[test]
fn problems_appear_and_disappear_with_their_causes() {
    let mut nodes = Nodes::cluster(1, 1, &["--kv-quota=100KB", "--backup-interval=1secs"]);
    let spec = nodes.path("web.toml");
    fs::write(
        &spec,
        "service.web = { command = 'exec sleep 600', update.watch = '0s' }",
    )
    .unwrap();
    nodes.run("m1", &["apply", "--wait", spec.to_str().unwrap()]);
    until_conditions(&nodes, &[]);

    nodes.run("m1", &["kv", "put", "/large", &"x".repeat(98_000)]);
    until_conditions(&nodes, &["store_full"]);
    let metrics = http::get(&nodes.http("m1"), "/metrics", "*/*")
        .unwrap()
        .text();
    assert!(metrics.contains("shoal_problems{condition=\"store_full\"} 1\n"));
    nodes.run("m1", &["kv", "delete", "/large"]);

    let backups = nodes.data("m1").join("backups");
    until("a file replaces the backup directory", SOON, || {
        let replaced = fs::remove_dir_all(&backups).and_then(|()| fs::write(&backups, ""));
        replaced.map_err(|error| error.to_string())
    });
    until_conditions(&nodes, &["backup_failing"]);
    fs::remove_file(&backups).unwrap();
    until_conditions(&nodes, &[]);

    nodes.power_off("a1");
    let status = until_conditions(&nodes, &["agent_disconnected", "service_down"]);
    assert_eq!(status["services"][0]["healthy"], 0, "{status}");
    nodes.again("a1");
    until_conditions(&nodes, &[]);
    nodes.end();
}

#[test]
fn a_crashed_controller_is_reported_by_every_master_until_it_recovers() {
    let armed = tempfile::tempdir().unwrap();
    let fault = armed.path().join("panic-outputs");
    fs::write(&fault, "").unwrap();
    let environment = [(shoal_failpoint::VARIABLE, armed.path().to_str().unwrap())];
    let cluster = Cluster::start_with(3, 1, &environment);
    for master in cluster.having("master") {
        let status = || http::json(&master.http, "/shoal/v1/status");
        let status = until_reported(status, &["controller_failing"]);
        let message = status["problems"][0]["message"].as_str().unwrap();
        assert!(message.contains("the `outputs` controller"), "{message}");
    }

    fs::remove_file(&fault).unwrap();
    until_reported(|| http::json(cluster.api(), "/shoal/v1/status"), &[]);
    cluster.end();
}

#[test]
fn a_voter_behind_a_blocked_peer_port_is_reported_by_every_master() {
    if !crate::namespace::enter() {
        return shoal_testkit::skip("needs root");
    }
    if !shoal_testkit::require_tool("nft") {
        return;
    }
    let nft = |rules: &str| assert!(Command::new("nft").arg(rules).status().unwrap().success());
    let cluster = Cluster::start(3, 1);
    let voter = cluster.followers().remove(0);
    let (host, port) = voter.peer.rsplit_once(':').unwrap();
    nft(&format!(
        "add table ip cut; add chain ip cut input {{ type filter hook input priority 0; }}; \
         add rule ip cut input ip daddr {host} tcp dport {port} drop"
    ));
    let is_reported = |master: &str, expected: bool| {
        let status = http::json(master, "/shoal/v1/status")?;
        let mut problems = status["problems"].as_array().into_iter().flatten();
        let found = problems.any(|it| {
            it["condition"] == "master_stalled" && it["objects"][0]["name"] == *voter.name
        });
        check(found == expected, || status.to_string())
    };
    for master in cluster.having("master") {
        until("the voter is reported", 2 * SOON, || {
            is_reported(&master.http, true)
        });
    }

    nft("delete table ip cut");
    for master in cluster.having("master") {
        until("the voter has recovered", 2 * SOON, || {
            is_reported(&master.http, false)
        });
    }
    cluster.end();
}
