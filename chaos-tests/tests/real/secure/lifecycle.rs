//! Evicts one node and rotates all keys while another is offline.

use rustix::process::Signal;

use super::SecureCluster;
use crate::cluster::said;
use crate::nodes::SOON;
use crate::wait::{check, until};

#[test]
fn an_evicted_node_exits_and_an_absent_one_returns_after_the_rotations() {
    let mut cluster = SecureCluster::start(1, 2);
    let before = cluster.json(&["cluster", "status"]).unwrap();
    cluster.stop("a2", Signal::KILL);
    cluster.run(&["cluster", "rotate-ca"]);
    cluster.run(&["cluster", "evict", "a1"]);
    let refused = said(&cluster.output(&["cluster", "evict", "m1"]));
    assert!(refused.contains("would lose its quorum"), "{refused}");
    let refused = said(&cluster.output(&["keyring", "use", "0badc0de"]));
    assert!(refused.contains("rotate-gossip-key"), "{refused}");

    let exited = until("the evicted node exits", SOON, || {
        cluster.exited("a1").ok_or("it runs".to_owned())
    });
    assert_eq!(exited.code(), Some(5));
    assert!(cluster.log("a1").contains("shoal reset"));
    until("the old keys are retired", SOON, || {
        let status = cluster.json(&["cluster", "status"])?;
        let is_done = status["retiring_cas"][0].is_null()
            && status["gossip_key_rotating"] == false
            && status["gossip_key"] != before["gossip_key"];
        check(is_done, || status.to_string())
    });

    cluster.restart("a2");
    cluster.until_connected(2);
    let nodes = &cluster.json(&["cluster", "nodes"]).unwrap()["nodes"];
    assert_eq!(nodes[0]["trust"], "evicted");
    assert_eq!(nodes[1]["trust"], "trusted");
    assert!(cluster.log("a2").contains("certificate renewed"));
    cluster.end();
}
