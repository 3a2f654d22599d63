//! A master with a full disk refuses new work with an error, loses nothing, and resumes once there
//! is room. An agent with a full or read-only disk is not offered. The disk is a small `tmpfs` in a
//! private mount namespace, which needs root.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Instant;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::process::{Node, PATIENCE, Place, ask, metric, run};

/// Mounts a partly filled disk of the given size, and then runs a node on it, once for each
/// generation.
const SCRIPT: &str = "mount -t tmpfs -o size=\"$2\" tmpfs \"$1\" && \
     { [ \"$3\" = 0 ] || head -c \"$3\" /dev/zero > \"$1/filler\"; } && \
     for life in $5; do \"$4\" node; done";

/// Whether this process may mount a disk. If not, it prints a notice.
fn may_mount() -> bool {
    let tried = Command::new("unshare")
        .args(["--mount", "sh", "-c", "mount -t tmpfs tmpfs /mnt"])
        .stderr(Stdio::null())
        .status();
    let may = tried.is_ok_and(|status| status.success());
    if !may {
        shoal_testkit::skip("needs root, unshare and mount");
    }
    may
}

/// Starts a node whose data directory is on such a disk.
fn start(place: &Place, size: &str, taken: &str, lives: &str) -> Node {
    let disk = place.data();
    fs::create_dir_all(&disk).expect("a folder can be made");
    let mut command = Command::new("unshare");
    command
        .args(["--mount", "sh", "-c", SCRIPT, "sh"])
        .arg(&disk)
        .args([size, taken, crate::process::SHOAL, lives])
        .env("SHOAL_CONFIG", place.file())
        .env("SHOAL_GOSSIP_KEY", crate::process::KEY)
        .env("SHOAL_DATA", disk.join("data"))
        .stdin(Stdio::null());
    Node::start(&mut command)
}

/// The node's disk, seen from outside of its namespace.
fn seen(node: &Node, place: &Place) -> PathBuf {
    let folder = place.data();
    let below = folder.strip_prefix("/").expect("an absolute path");
    Path::new("/proc")
        .join(node.id().to_string())
        .join("root")
        .join(below)
}

/// The process that the script runs now.
fn inner(node: &Node) -> Option<Pid> {
    let children = fs::read_to_string(format!("/proc/{0}/task/{0}/children", node.id()));
    let children = children.expect("the script runs");
    Pid::from_raw(children.split_whitespace().next()?.parse().ok()?)
}

fn order(place: &Place, size: usize) -> Result<String, String> {
    // Random letters, because the log is compressed.
    let mut rng = shoal_api::Prng::new(1);
    let letters = (0..size).map(|_| char::from(b'a' + rng.below(26) as u8));
    let env = format!("A={}", String::from_iter(letters));
    let arguments = ["run", "--detach", "--env", &env, "--", "true"];
    let mut command = place.shoal(&arguments);
    let (code, out, err) = run(command.env("SHOAL_ADDR", place.http()));
    match code {
        Some(0) => Ok(out.trim().to_owned()),
        _ => Err(err),
    }
}

fn health(place: &Place) -> String {
    let request = "GET /health HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
    ask(&place.http(), request)
}

/// The tasks that the ledger has.
fn tasks(place: &Place) -> Vec<String> {
    let mut command = place.shoal(&["ps", "--all", "-o", "json"]);
    let (code, out, err) = run(command.env("SHOAL_ADDR", place.http()));
    assert_eq!(code, Some(0), "{err}");
    let document: Value = serde_json::from_str(&out).expect("it is JSON");
    let rows = document["tasks"].as_array().expect("a list").iter();
    rows.map(|row| row["id"].as_str().expect("a text").to_owned())
        .collect()
}

#[test]
fn a_disk_that_is_too_small_is_told_at_the_start() {
    if !may_mount() {
        return;
    }
    let place = Place::new("n", "roles = [\"master\"]\nbootstrap_expect = 1\n");
    let mut node = start(&place, "8m", "0", "1");
    node.until(&["no free disk space in"]);
    node.until(&["free some space and restart the node"]);
    assert_eq!(node.ended().code(), Some(1));
}

#[test]
fn a_full_disk_refuses_new_work_and_forgets_nothing() {
    if !may_mount() {
        return;
    }
    let place = Place::new("n", "roles = [\"master\"]\nbootstrap_expect = 1\n");
    // The first segment of the log fits, and no second one. The rest holds the snapshots that a pause between orders causes.
    let mut node = start(&place, "55m", "24M", "1 2");
    node.until(&["leading=true"]);
    let mut acknowledged = Vec::new();
    let refusal = loop {
        assert!(acknowledged.len() < 1000, "the disk never fills");
        match order(&place, 120_000) {
            Ok(task) => acknowledged.push(task),
            Err(refusal) => break refusal,
        }
    };
    assert!(
        acknowledged.len() > 50,
        "{} before: {refusal}",
        acknowledged.len()
    );
    assert!(
        refusal.contains("disk is full") && refusal.contains("shoal doctor"),
        "it names the cause and where to look: {refusal}"
    );
    let unhealthy = health(&place);
    assert!(
        unhealthy.contains(" 503 ") && unhealthy.contains("disk is full"),
        "{unhealthy}"
    );
    node.until(&["the disk is full"]);
    assert_eq!(metric(&place.http(), "shoal_disk_full "), "1");
    let data = seen(&node, &place).join("data");
    let (code, out, _) = run(&mut place.shoal(&["doctor", "--data", &data.display().to_string()]));
    assert_eq!(code, Some(1));
    let room = out
        .lines()
        .find(|line| line.contains("disk space"))
        .unwrap_or_default();
    assert!(room.starts_with("wrong"), "{out}");

    fs::remove_file(seen(&node, &place).join("filler")).expect("it is there");
    node.until(&["the disk has free space again"]);
    acknowledged.push(order(&place, 1).expect("there is room"));
    assert!(health(&place).contains(" 200 "));
    let have = tasks(&place);
    assert!(
        acknowledged.iter().all(|task| have.contains(task)),
        "{have:?}"
    );

    // It also loses nothing when it is killed.
    let life = inner(&node).expect("the node runs");
    kill_process(life, Signal::KILL).expect("the node runs");
    node.until(&["node started", "generation=2"]);
    node.until(&["leading=true"]);
    let have = tasks(&place);
    assert!(
        acknowledged.iter().all(|task| have.contains(task)),
        "{have:?}"
    );
    let life = inner(&node).expect("the node runs");
    kill_process(life, Signal::TERM).expect("the node runs");
    node.ended();
}

#[test]
fn an_agent_whose_disk_is_full_is_given_nothing() {
    if !may_mount() {
        return;
    }
    let roles = "roles = [\"master\", \"agent\"]\nbootstrap_expect = 1\n";
    let place = Place::new("n", &format!("{roles}resources = \"cpus:1;mem:64\"\n"));
    let mut node = start(&place, "64m", "0", "1");
    node.until(&["the session with a master is open"]);
    let filler = seen(&node, &place).join("filler");
    let mut file = fs::File::create(&filler).expect("there is room");
    let written = std::io::copy(&mut std::io::repeat(0), &mut file);
    written.expect_err("the disk is full in the end");
    drop(file);
    node.until(&["the disk is full; the agent accepts no tasks"]);
    assert_eq!(metric(&place.http(), "shoal_agent_disk_full "), "1");
    let shoal = |arguments: &[&str]| {
        let mut command = place.shoal(arguments);
        run(command.env("SHOAL_ADDR", place.http()))
    };
    let deadline = Instant::now() + PATIENCE;
    while !shoal(&["agents"]).1.contains("connected, disk full") {
        assert!(Instant::now() < deadline, "the ledger is never told");
    }

    // The task waits for an offer, and does not get stuck on an agent that cannot start it.
    let task = order(&place, 1).expect("the ledger has room in its first segment");
    let (_, out, _) = shoal(&["explain", &task]);
    assert!(out.contains("waits for"), "{out}");
    fs::remove_file(&filler).expect("it is there");
    node.until(&["the agent accepts tasks"]);
    let (code, out, err) = shoal(&["run", "--", "echo", "there is room"]);
    assert_eq!((code, &*out), (Some(0), "there is room\n"), "{err}");
    let life = inner(&node).expect("the node runs");
    kill_process(life, Signal::TERM).expect("the node runs");
    node.ended();
}

#[test]
fn an_agent_that_may_not_write_is_given_nothing() {
    if !may_mount() {
        return;
    }
    let roles = "roles = [\"master\", \"agent\"]\nbootstrap_expect = 1\n";
    let place = Place::new("n", &format!("{roles}resources = \"cpus:1;mem:64\"\n"));
    let mut node = start(&place, "64m", "0", "1");
    node.until(&["the session with a master is open"]);
    let shoal = |arguments: &[&str]| {
        let mut command = place.shoal(arguments);
        run(command.env("SHOAL_ADDR", place.http()))
    };
    let (code, _, err) = shoal(&["run", "--", "true"]);
    assert_eq!(code, Some(0), "{err}");

    let target = node.id().to_string();
    let sandboxes = place.data().join("data/agent/slaves");
    let change = |script: &str| {
        let mut command = Command::new("nsenter");
        command.args(["--target", &target, "--mount", "sh", "-c", script, "sh"]);
        let status = command.arg(&sandboxes).status().expect("nsenter is there");
        assert!(status.success(), "{script}");
    };
    change("mount --bind \"$1\" \"$1\" && mount -o remount,bind,ro \"$1\"");
    node.until(&["the directory is not writable"]);
    let deadline = Instant::now() + PATIENCE;
    while !shoal(&["agents"]).1.contains("connected, disk read-only") {
        assert!(Instant::now() < deadline, "the ledger is never told");
    }
    let data = seen(&node, &place).join("data").display().to_string();
    let (code, out, _) = run(&mut place.shoal(&["doctor", "--data", &data]));
    assert_eq!(code, Some(1));
    assert!(out.contains("the node cannot write to"), "{out}");

    change("umount -l \"$1\"");
    node.until(&["the agent accepts tasks"]);
    let (code, out, err) = shoal(&["run", "--", "echo", "it may"]);
    assert_eq!((code, &*out), (Some(0), "it may\n"), "{err}");
    let life = inner(&node).expect("the node runs");
    kill_process(life, Signal::TERM).expect("the node runs");
    node.ended();
}
