//! Joining masters become voters, and the admin context follows them.

use rustix::process::Signal;

use super::{FIRST, SecureCluster};
use crate::cluster::said;
use crate::nodes::SOON;
use crate::wait::{check, until};

#[test]
fn the_admin_context_outlives_the_first_master() {
    let mut cluster = SecureCluster::start(3, 0);
    until("three masters vote", SOON, || {
        let document = cluster.json(&["quorum", "list"])?;
        let masters = document["masters"].as_array().into_iter().flatten();
        let voters = masters.filter(|master| master["voter"] == true);
        check(voters.count() == 3, || document.to_string())
    });
    let backup = cluster.path("backup").display().to_string();
    cluster.run(&["backup", &backup]);
    let restored = cluster.path("restored").display().to_string();
    let refusal = said(&cluster.output(&["restore", &backup, &restored]));
    assert!(refusal.contains("--recovery-key"), "{refusal}");
    let key = format!(
        "--recovery-key={}/recovery.key",
        cluster.path(FIRST).display()
    );
    let refusal = said(&cluster.output(&["restore", &backup, &restored, &key]));
    assert!(refusal.contains("has a leader"), "{refusal}");

    cluster.stop(FIRST, Signal::KILL);
    until("another master leads", SOON, || {
        let leader = cluster.json(&["leader"])?;
        check(leader["name"] != FIRST, || leader.to_string())
    });
    cluster.end();
}
