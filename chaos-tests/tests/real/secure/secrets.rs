//! A secret reaches its task, also after a change or an offline restart, and appears nowhere else.

use std::fs;
use std::path::{Path, PathBuf};

use rustix::process::Signal;

use super::{FIRST, SecureCluster};
use crate::cluster::said;
use crate::images::save;
use crate::nodes::SOON;
use crate::process;
use crate::wait::{check, until};

/// A word of 10 bytes, repeated, so that one of its occurrences is aligned in any base64 encoding.
const CANARY: &str = "qzxcanaryvqzxcanaryvqzxcanaryv";
/// Its first 9 bytes as text, base64, hex and Rust's debug output.
const ENCODINGS: [&str; 4] = [
    "qzxcanary",
    "cXp4Y2FuYXJ5",
    "717a7863616e617279",
    "113, 122, 120, 99, 97",
];

fn contains(bytes: &[u8], text: &str) -> bool {
    String::from_utf8_lossy(bytes).contains(text)
}

fn assert_clean(bytes: &[u8], place: &dyn std::fmt::Debug) {
    for encoding in ENCODINGS {
        assert!(!contains(bytes, encoding), "{place:?} has {encoding}");
    }
}

/// All regular files below a directory.
fn files(directory: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        match entry.file_type() {
            Ok(kind) if kind.is_dir() => found.extend(files(&entry.path())),
            Ok(kind) if kind.is_file() => found.push(entry.path()),
            Ok(_) | Err(_) => {}
        }
    }
    found
}

/// Waits until the task has printed the value of its variable and its file, in upper case, this many times.
fn until_printed(cluster: &SecureCluster, times: usize) {
    let expected = format!("{0} {0}\n", CANARY.to_uppercase()).repeat(times);
    until("the task prints its secret", SOON, || {
        let mut logs = files(&cluster.path("a1"));
        logs.retain(|path| path.ends_with("stdout"));
        let logs: Vec<String> = logs.iter().flat_map(fs::read_to_string).collect();
        check(logs.contains(&expected), || format!("{logs:?}"))
    });
}

fn deploy(cluster: &SecureCluster) {
    let path = |name| cluster.path(name).display().to_string();
    fs::write(path("value"), CANARY).unwrap();
    cluster.run(&["secret", "set", "/shop/db", "--file", &path("value")]);
    fs::remove_file(path("value")).unwrap();
    let service = r#"
        id = "/shop/web"
        cmd = "echo $DB $(cat db) | tr a-z A-Z; exec sleep 600"
        secrets.db.source = "/shop/db"
        env.DB.secret = "db"
        container.volumes = [{ containerPath = "db", secret = "db" }]
    "#;
    fs::write(path("web.toml"), service).unwrap();
    cluster.run(&["cordon", FIRST]);
    cluster.run(&["apply", "--wait", &path("web.toml")]);
}

#[test]
fn a_secret_survives_an_offline_restart_and_leaks_nowhere() {
    if !rustix::process::getuid().is_root() {
        return shoal_testkit::skip("needs root");
    }
    let mut cluster = SecureCluster::start(1, 1);
    for name in [FIRST, "a1"] {
        cluster.stop(name, Signal::TERM);
        let path = cluster.path(name).join("shoal.toml");
        let config = fs::read_to_string(&path).unwrap();
        fs::write(path, format!("log_level = \"debug\"\n{config}")).unwrap();
        cluster.restart(name);
    }
    cluster.until_connected(2);
    deploy(&cluster);
    until_printed(&cluster, 1);
    assert_eq!(cluster.run(&["secret", "get", "shop/db"]), CANARY);

    let refusal = said(&cluster.output(&["secret", "delete", "/shop/db"]));
    assert!(refusal.contains("used by service /shop/web"), "{refusal}");
    assert!(refusal.contains("--force"), "{refusal}");
    let listings = "secret list,services,tasks,events,audit,why /shop/web,history /shop/web";
    for command in listings.split(',') {
        let arguments: Vec<&str> = ["-o", "json"]
            .into_iter()
            .chain(command.split(' '))
            .collect();
        assert_clean(cluster.run(&arguments).as_bytes(), &command);
    }
    let backup = cluster.path("backup");
    cluster.run(&["backup", &backup.display().to_string()]);
    let ledger = crate::backup_check::plaintext(&backup, &cluster.path(""));
    // The searches are meaningful only if records are stored without compression.
    assert!(contains(&ledger, "/shop/db@1"));
    assert_clean(&ledger, &backup);
    assert!(!contains(&fs::read(backup).unwrap(), "/shop/db@1"));

    cluster.stop(FIRST, Signal::KILL);
    cluster.stop("a1", Signal::KILL);
    let mut tasks = process::in_folder(&cluster.path("a1"));
    tasks.retain(|(_, command)| command.starts_with("sleep 600"));
    assert_eq!(tasks.len(), 1, "{tasks:?}");
    tasks[0].0.signal(Signal::KILL);
    cluster.restart("a1");
    until_printed(&cluster, 2);

    assert!(cluster.log(FIRST).contains("delivering secrets"));
    let copies = |name| files(&cluster.path(name).join("data/agent/secret-copies")).len();
    assert_eq!([FIRST, "a1"].map(copies), [0, 1]);
    for path in files(&cluster.path("")) {
        assert_clean(&fs::read(&path).unwrap_or_default(), &path);
    }
    cluster.restart(FIRST);
    cluster.end();
}

const COMPOSE: &str = "name: shop
secrets: { key: { file: ./key } }
services:
  web:
    image: app
    network_mode: none
    restart: always
    secrets: [key]
    x-shoal: { update: { watch: 0s } }
";

#[test]
fn apply_waits_for_the_restart_that_a_compose_secret_causes() {
    if !rustix::process::getuid().is_root() {
        return shoal_testkit::skip("images need root");
    }
    if !shoal_testkit::require_tool("ip") {
        return;
    }
    let cluster = SecureCluster::start(1, 0);
    cluster.run(&["image", "load", &save(&cluster.path("shop"), "1")]);
    let file = cluster.path("shop/compose.yaml").display().to_string();
    fs::write(&file, COMPOSE).unwrap();
    let script = "read key </run/secrets/key; printf $key";
    for value in ["first", "second"] {
        fs::write(cluster.path("shop/key"), value).unwrap();
        cluster.run(&["apply", "--wait", "--timeout", "60", &file]);
        let seen = cluster.run(&["exec", "shop/web", "--", "/bin/sh", "-c", script]);
        assert_eq!(seen, value);
    }
    cluster.end();
}
