//! Joins machines with good and bad tokens.

use std::fs;

use rustix::process::Signal;

use super::{FIRST, SecureCluster};
use crate::cluster::said;

fn assert_refused(cluster: &mut SecureCluster, arguments: &[&str], reason: &str) {
    let output = cluster.setup_command("x", arguments).output().unwrap();
    let text = said(&output);
    assert!(!output.status.success() && text.contains(reason), "{text}");
    assert!(!text.contains("shoal_join_v"), "the token is quoted");
    assert!(!cluster.path("x/shoal.toml").exists());
}

#[test]
fn a_token_admits_only_what_it_grants_and_a_second_run_is_harmless() {
    let mut cluster = SecureCluster::start(1, 0);
    let (masters, agents) = (cluster.master_token.clone(), cluster.agent_token.clone());
    let create = ["cluster", "token", "create", "--uses=1", "--site=oslo"];
    let once = cluster.run(&create);
    let once = once.trim();
    assert_eq!(cluster.set_up("a1", &["join", once])["site"], "oslo");
    // A master refuses an agent whose attribute `site` differs from its certificate.
    cluster.until_connected(2);
    assert!(!cluster.path("a1/data/tls/cluster.key").exists());

    assert_refused(&mut cluster, &["join", once], "no uses left");
    let as_master = ["join", "--roles=master", &agents];
    assert_refused(&mut cluster, &as_master, "grants agent, not master");
    assert_refused(&mut cluster, &["join", &agents, &agents], "unexpected");
    cluster.run(&["cluster", "token", "revoke", &masters]);
    assert_refused(&mut cluster, &["join", &masters], "revoked");

    // A crash after the master has counted the use leaves the key, but no certificate.
    cluster.stop("a1", Signal::TERM);
    fs::remove_file(cluster.path("a1/data/tls/state")).unwrap();
    let again = cluster.setup_command("a1", &["join", once]).output();
    assert!(again.unwrap().status.success());
    cluster.restart("a1");
    cluster.until_connected(2);
    assert_eq!(
        set_up_again(&mut cluster, FIRST, &["init"])["launch"],
        "running"
    );
    assert_eq!(
        set_up_again(&mut cluster, "a1", &["join", once])["changed"],
        false
    );
    cluster.run(&["cluster", "evict", "a1"]);
    let evicted = cluster.setup_command("a1", &["join", once]).output();
    assert!(said(&evicted.unwrap()).contains("node a1 was evicted"));
    assert!(!cluster.log(FIRST).contains("shoal_join"));
    cluster.end();
}

fn set_up_again(cluster: &mut SecureCluster, name: &str, arguments: &[&str]) -> serde_json::Value {
    let mut command = cluster.setup_command(name, arguments);
    let output = command.arg("-ojson").output().unwrap();
    serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{}", said(&output)))
}
