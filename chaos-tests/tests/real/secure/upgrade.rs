//! Opens the files of released secure clusters: one in which a dark site has halted a master, and those with containers.

use std::path::Path;

use rustix::process::Signal;
use serde_json::Value;

use super::{FIRST, SecureCluster};
use crate::cluster::said;
use crate::nodes::SOON;
use crate::upgrade::recording;
use crate::wait::{check, until};

/// Unpacks the recorded cluster into the directory `old`.
fn unpacked(version: &str, archive: &str) -> SecureCluster {
    let cluster = SecureCluster::empty();
    std::fs::create_dir(cluster.path("old")).unwrap();
    let release = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("compat/releases")
        .join(version);
    recording::unpack(&release, archive, &cluster.path("old"));
    cluster
}

/// Starts one master from the unpacked backup.
fn restored(mut cluster: SecureCluster, recorded_level: u16) -> SecureCluster {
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
    assert_eq!(level["level"], recorded_level);
    cluster
}

fn finalize(cluster: &SecureCluster) {
    let backup = format!("--backup={}", cluster.path("old-level.backup").display());
    until("the level rises", SOON, || {
        cluster.json(&["upgrade", "finalize", &backup])
    });
}

#[test]
fn a_master_that_a_dark_site_halted_starts_without_manual_steps() {
    let mut cluster = unpacked("0.2.0", "halted");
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
    let cluster = restored(unpacked("0.2.0", "halted"), 2);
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
        let created = cluster.output(&["token", "create", "on-call", "--role=operator"]);
        assert_eq!(created.status.success(), finalized, "{}", said(&created));
        assert_eq!(said(&created).contains("format level 6"), !finalized);
        if !finalized {
            finalize(&cluster);
        }
    }
    cluster.end();
}

/// A change would create a version. `rolling-upgrade` checks the same files with running containers.
#[test]
fn unchanged_compose_projects_and_native_files_change_no_service() {
    let cluster = restored(unpacked("0.3.0", "containers"), 3);
    let observe = || {
        let services = [
            "shop/db",
            "shop/migrate",
            "shop/web",
            "shop/file-store",
            "shop/worker",
            "stack/monitor",
            "api",
            "ledger",
        ];
        let versions = services.map(|name| cluster.json(&["history", name]).unwrap());
        (
            versions,
            cluster.run(&["get"]),
            cluster.json(&["secret", "list"]).unwrap()["secrets"].take(),
        )
    };
    let before = observe();
    for finalized in [false, true] {
        for project in std::fs::read_dir(cluster.path("old/projects")).unwrap() {
            cluster.run(&["apply", project.unwrap().path().to_str().unwrap()]);
        }
        assert_eq!(observe(), before, "finalized: {finalized}");
        if !finalized {
            let file = cluster.path("newer.toml");
            std::fs::write(
                &file,
                "service.a = { image = 'app:1', init_process = false, sites.match = 'none' }",
            )
            .unwrap();
            let refusal = said(&cluster.output(&["apply", file.to_str().unwrap()]));
            assert!(refusal.contains("needs format level 4"), "{refusal}");
            finalize(&cluster);
        }
    }
    cluster.end();
}

/// The services that have an instance to replace. No agent is connected, so such an instance stays listed.
fn outdated(cluster: &SecureCluster) -> Vec<String> {
    // The command exits with an error if there are problems.
    let status = |name: &[&str]| -> Value {
        let output = cluster.output(&[&["-ojson", "status"], name].concat());
        serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{}", said(&output)))
    };
    let overview = status(&[]);
    let services = overview["services"].as_array().unwrap().iter();
    let names = services.map(|it| it["service"].as_str().unwrap().to_owned());
    let is_outdated = |name: &String| {
        let detail = status(&[name]);
        let instances = detail["service"]["instances"].as_array().unwrap();
        instances.iter().any(|it| it["outdated"] == true)
    };
    names.filter(is_outdated).collect()
}

/// A new default may create a version. `rolling-upgrade` checks the same files with running containers.
#[test]
fn unchanged_files_of_the_last_release_replace_no_instance() {
    let cluster = restored(unpacked("0.5.0", "containers"), 5);
    let projects = cluster.path("old/projects");
    // Only a connected agent can store the bundle of this project.
    std::fs::remove_dir_all(projects.join("blog")).unwrap();
    for finalized in [false, true] {
        for project in std::fs::read_dir(&projects).unwrap() {
            cluster.run(&["apply", project.unwrap().path().to_str().unwrap()]);
        }
        assert_eq!(outdated(&cluster), [""; 0], "finalized: {finalized}");
        if !finalized {
            finalize(&cluster);
        }
    }
    let file = projects.join("routes.toml");
    let edited = std::fs::read_to_string(&file).unwrap();
    std::fs::write(&file, edited.replace("16MiB", "24MiB")).unwrap();
    cluster.run(&["apply", file.to_str().unwrap()]);
    assert_eq!(outdated(&cluster), ["/team/portal"]);
    cluster.end();
}
