//! A plain member joins with its own role, follows rotations, cannot become an agent, and is evicted.

use rustix::process::Signal;

use super::{FIRST, SecureCluster};
use crate::cluster::said;
use crate::nodes::SOON;
use crate::wait::{check, until};

/// Waits until `shoal status` prints a string, or until it does not.
fn until_status(cluster: &SecureCluster, text: &str, is_printed: bool) {
    until(&format!("status has {text}: {is_printed}"), SOON, || {
        let status = cluster.json(&["status"])?.to_string();
        check(status.contains(text) == is_printed, || status)
    });
}

#[test]
fn a_member_follows_rotations_and_is_nothing_else() {
    let mut cluster = SecureCluster::start(1, 0);
    let created = cluster.output(&["cluster", "token", "create", "--roles=member"]);
    assert!(said(&created).contains("receives the gossip key"));
    let token = String::from_utf8(created.stdout).unwrap();
    let mut join = cluster.setup_command("other", &["join", token.trim(), "--roles=agent"]);
    let refused = said(&join.output().unwrap());
    assert!(refused.contains("grants member, not agent"), "{refused}");
    let report = cluster.set_up("db", &["join", token.trim()]);
    assert_eq!(report["roles"], serde_json::json!([]));
    until("the member is recorded", SOON, || {
        let log = cluster.log(FIRST);
        let is_recorded = |it: &str| it.contains("recorded a live") && it.contains("db");
        check(log.lines().any(is_recorded), || log.clone())
    });

    cluster.stop("db", Signal::KILL);
    until_status(&cluster, "member_failed", true);
    let before = cluster.json(&["cluster", "status"]).unwrap();
    cluster.run(&["cluster", "rotate-ca"]);
    cluster.run(&["cluster", "rotate-gossip-key"]);
    until("the old keys are retired", SOON, || {
        let status = cluster.json(&["cluster", "status"])?;
        let is_done = status["retiring_cas"][0].is_null()
            && status["gossip_key_rotating"] == false
            && status["gossip_key"] != before["gossip_key"];
        check(is_done, || status.to_string())
    });
    cluster.restart_with("db", &[("SHOAL_ROLES", "agent")]);
    until("the node refuses to be an agent", SOON, || {
        cluster.exited("db").ok_or("it runs".to_owned())
    });
    assert!(cluster.log("db").contains("certificate allows only member"));
    cluster.restart("db");
    until_status(&cluster, "member_failed", false);
    until("the certificate is renewed", SOON, || {
        let log = cluster.log("db");
        check(log.contains("certificate renewed"), || log)
    });

    cluster.stop("db", Signal::KILL);
    until_status(&cluster, "member_failed", true);
    cluster.run(&["cluster", "evict", "db"]);
    until_status(&cluster, "member_failed", false);
    cluster.restart("db");
    let exited = until("the evicted member exits", SOON, || {
        cluster.exited("db").ok_or("it runs".to_owned())
    });
    assert_eq!(exited.code(), Some(5));
    cluster.end();
}
