//! Opens the files of a secure cluster of release 0.2.0, in which a dark site has halted a master.

use std::path::Path;

use rustix::process::Signal;

use super::{FIRST, SecureCluster};
use crate::cluster::said;
use crate::nodes::SOON;
use crate::upgrade::recording;
use crate::wait::{check, until};

/// Unpacks the recorded cluster into the directory `old`.
fn unpacked() -> SecureCluster {
    let cluster = SecureCluster::empty();
    std::fs::create_dir(cluster.path("old")).unwrap();
    let release = Path::new(env!("CARGO_MANIFEST_DIR")).join("compat/releases/0.2.0");
    recording::unpack(&release, "halted", &cluster.path("old"));
    cluster
}

#[test]
fn a_master_that_a_dark_site_halted_starts_without_manual_steps() {
    let mut cluster = unpacked();
    let (data, host) = (cluster.path("old/m1"), cluster.address(FIRST));
    assert!(data.join("halted").exists());
    let mut node = cluster.command(&["node", "--name=m1", "--roles=master", "--tls=true"]);
    for (flag, port) in [("http", 5050), ("gossip", 7946), ("peer", 7947)] {
        node.arg(format!("--{flag}={host}:{port}"));
    }
    node.arg("--data").arg(&data);
    cluster.spawn("halted", node);
    until("the halt marker is removed", SOON, || {
        check(!data.join("halted").exists(), || cluster.log("halted"))
    });
    cluster.stop("halted", Signal::TERM);
    let mut inspect = cluster.command(&["inspect"]);
    let output = inspect.arg(&data).output().unwrap();
    assert!(output.status.success(), "{}", said(&output));
    assert!(!data.join("halted").exists());
}

#[test]
fn a_backup_with_a_dark_site_is_restored_with_its_secrets_and_tokens() {
    let mut cluster = unpacked();
    let mut restore = cluster.setup_command(FIRST, &["restore"]);
    restore
        .arg(cluster.path("old/backup"))
        .arg("--recovery-key");
    let output = restore
        .arg(cluster.path("old/recovery.key"))
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", said(&output));
    cluster.restart(FIRST);

    let level = until("the master leads", SOON, || {
        cluster.json(&["upgrade", "status"])
    });
    assert_eq!(level["level"], 2);
    for finalized in [false, true] {
        assert_eq!(cluster.run(&["secret", "get", "/db"]), "second");
        assert_eq!(cluster.run(&["kv", "get", "/shop/mode"]).trim(), "live");
        assert!(cluster.run(&["site", "status", "depot"]).contains("dark"));
        for (token, is_valid) in [("team", true), ("revoked", false)] {
            let address = format!("--addr=https://{}:5050", cluster.address(FIRST));
            let mut whoami = cluster.command(&["token", "whoami", &address]);
            whoami.env("SHOAL_CONTEXT", cluster.path(&format!("old/{token}.toml")));
            let output = whoami.output().unwrap();
            assert_eq!(output.status.success(), is_valid, "{}", said(&output));
        }
        if !finalized {
            let backup = format!("--backup={}", cluster.path("level-2.backup").display());
            until("the level rises", SOON, || {
                cluster.json(&["upgrade", "finalize", &backup])
            });
        }
    }
    cluster.end();
}
