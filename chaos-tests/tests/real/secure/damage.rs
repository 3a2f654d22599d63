//! Removes, empties and alters each file of a master and of an agent. The node must repair the file, or refuse to start
//! and name the file and a remedy. The test runs that remedy.

use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use rustix::process::Signal;
use shoal_disk::DataDirectory;

use super::{FIRST, SecureCluster};
use crate::cluster::said;
use crate::nodes::SOON;
use crate::wait::{check, until};
use crate::{machine, process};

const SECRET: &str = "canary-of-the-damage";

/// The files that a node may be unable to do without, by the start of their path. They are damaged one at a time.
const VITAL: [&str; 8] = [
    "identity",
    "tls/node.key",
    "tls/cluster.key",
    "tls/state",
    "master/log-",
    "master/snapshot-",
    "agent/checkpoint",
    "agent/executor-key",
];
/// The files of tasks, and the large one whose content does not matter.
const SKIPPED: [&str; 3] = ["agent/slaves/", "agent/volumes/", "agent/reserve"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Damage {
    Missing,
    Empty,
    Altered,
}

impl Damage {
    fn inflict(self, file: &Path) {
        match self {
            Damage::Missing => fs::remove_file(file).unwrap(),
            Damage::Empty => fs::write(file, "").unwrap(),
            Damage::Altered => {
                let mut bytes = fs::read(file).unwrap();
                // A log segment ends with preallocated zeros.
                let used = bytes.iter().rposition(|byte| *byte != 0).unwrap_or(0);
                match bytes.get_mut(used / 2) {
                    // A letter keeps a key in base64 well-formed.
                    Some(byte) => *byte = if *byte == b'A' { b'B' } else { b'A' },
                    None => bytes.push(b'A'),
                }
                fs::write(file, bytes).unwrap();
            }
        }
    }
}

/// The regular files below `directory`, relative to `root`.
fn files(root: &Path, directory: &Path) -> Vec<String> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).unwrap().map(Result::unwrap) {
        let (path, kind) = (entry.path(), entry.file_type().unwrap());
        let name = path.strip_prefix(root).unwrap().display().to_string();
        if kind.is_dir() {
            found.extend(files(root, &path));
        } else if kind.is_file() && !SKIPPED.iter().any(|it| name.starts_with(it)) {
            found.push(name);
        }
    }
    found.sort();
    found
}

fn is_vital(file: &str) -> bool {
    VITAL.iter().any(|it| file.starts_with(it)) && !file.contains(".mark")
}

/// A node of a cluster with a secret and a revoked token.
struct Victim {
    cluster: SecureCluster,
    name: &'static str,
    /// Whether the node does its work.
    works: fn(&Victim) -> Result<(), String>,
}

impl Victim {
    fn data(&self) -> PathBuf {
        self.cluster.path(self.name).join("data")
    }

    fn is_master(&self) -> bool {
        self.name.starts_with('m')
    }

    fn join(&mut self) {
        let roles = match self.is_master() {
            true => "--roles=master",
            false => "--roles=agent",
        };
        let token = self.cluster.run(&["cluster", "token", "create", roles]);
        self.cluster.set_up(self.name, &["join", token.trim()]);
    }

    fn damage_every_file(&mut self, vital_files: usize) {
        let damages = [Damage::Missing, Damage::Empty, Damage::Altered];
        for (round, damage) in damages.into_iter().enumerate() {
            let refusal = self.start_after(damage, &|file| !is_vital(file));
            assert_eq!(refusal, None, "{damage:?}");
            let present = files(&self.data(), &self.data());
            let vital = VITAL
                .iter()
                .filter(|it| present.iter().any(|file| file.starts_with(*it)));
            let vital: Vec<&str> = vital.copied().collect();
            assert_eq!(vital.len(), vital_files, "{present:?}");
            // Each vital file gets one kind of damage, and all kinds with `SHOAL_TEST_LONG=1`.
            let step = shoal_testkit::scaled(damages.len(), 1);
            for start in vital.into_iter().skip(round % step).step_by(step) {
                self.damage_vital_file(damage, start);
            }
        }
    }

    fn damage_vital_file(&mut self, damage: Damage, start: &str) {
        eprintln!("{start}: {damage:?}");
        let identity = |data: PathBuf| DataDirectory::look(&data).unwrap().unwrap();
        let before = identity(self.data());
        let chosen = |file: &str| is_vital(file) && file.starts_with(start);
        if let Some(refusal) = self.start_after(damage, &chosen) {
            let file = self.data().join(start).display().to_string();
            let is_named = refusal.contains(&file)
                || start.starts_with("master/") && refusal.contains("/master");
            assert!(is_named, "{file} is not named in: {refusal}");
            self.run_remedy(&refusal);
            until("the remedy works", SOON, || (self.works)(self));
        }
        if start == "master/log-" {
            let raft = identity(self.data()).raft;
            assert_ne!(raft, before.raft, "a master without its log votes again");
        }
    }

    /// Restarts the node's machine with damaged files. Returns the error if the node refuses to run.
    fn start_after(&mut self, damage: Damage, chosen: &dyn Fn(&str) -> bool) -> Option<String> {
        self.prepare();
        let (name, data) = (self.name, self.data());
        self.cluster.stop(name, Signal::TERM);
        process::stop_all_in(&data);
        let mut all = files(&data, &data);
        all.retain(|file| chosen(file));
        assert!(!all.is_empty());
        all.iter().for_each(|file| damage.inflict(&data.join(file)));
        let logged = self.cluster.log(name).len();
        self.cluster.restart(name);
        until(
            &format!("{name} works or exits, with {all:?} {damage:?}"),
            SOON,
            || {
                if self.cluster.exited(name).is_none() {
                    return (self.works)(self).map(|()| None);
                }
                let log = self.cluster.log(name).split_off(logged);
                let error = log
                    .rfind("shoal: ")
                    .unwrap_or_else(|| panic!("no error in {log}"));
                Ok(Some(log[error..].to_owned()))
            },
        )
    }

    /// Waits until a master has a snapshot, which a new one takes soon after it has copied the ledger.
    fn prepare(&self) {
        until("the node has its files", SOON, || {
            let present = files(&self.data(), &self.data());
            let has_snapshot = present.iter().any(|it| it.starts_with("master/snapshot-"));
            check(has_snapshot || !self.is_master(), || format!("{present:?}"))
        });
    }

    /// Runs the quoted commands between "run" and the next semicolon, and starts the node.
    fn run_remedy(&mut self, refusal: &str) {
        let (_, remedy) = refusal
            .split_once("run `")
            .unwrap_or_else(|| panic!("no remedy in: {refusal}"));
        let remedy = remedy.split(';').next().unwrap();
        for line in remedy.split('`').step_by(2) {
            if line == "shoal cluster join" {
                return self.join();
            }
            let (program, arguments) = line.split_once(' ').unwrap();
            let mut command = match program {
                "shoal" => Command::new(machine::shoal()),
                other => Command::new(other),
            };
            command.args(arguments.split(' ')).stdin(Stdio::null());
            let asks = line.contains("quorum remove") || line.contains("shoal gone");
            command.args(asks.then_some("--yes"));
            command
                .env("SHOAL_CONTEXT", "admin.toml")
                .env_remove("SHOAL_ADDR");
            let output = command
                .current_dir(self.cluster.path(FIRST))
                .output()
                .unwrap();
            assert!(output.status.success(), "{line}: {}", said(&output));
        }
        self.cluster.restart(self.name);
    }
}

fn store(cluster: &SecureCluster, arguments: &[&str], value: &str) {
    let mut child = cluster.admin(arguments);
    let mut child = child
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    child
        .stdin
        .take()
        .unwrap()
        .write_all(value.as_bytes())
        .unwrap();
    assert!(child.wait().unwrap().success(), "{arguments:?}");
}

/// The master votes, decrypts the secret, and refuses the revoked token.
fn master_works(victim: &Victim) -> Result<(), String> {
    let (cluster, name) = (&victim.cluster, victim.name);
    let address = format!("--addr=https://{}:5050", cluster.address(name));
    let output = cluster.output(&[&address, "secret", "get", "/db"]);
    check(output.stdout == SECRET.as_bytes(), || said(&output))?;
    let mut revoked = cluster.command(&[&address, "token", "whoami"]);
    let output = revoked
        .env("SHOAL_CONTEXT", cluster.path("ci.toml"))
        .output()
        .unwrap();
    assert!(!output.status.success(), "a revoked token works");

    let raft = DataDirectory::look(&victim.data())
        .ok()
        .flatten()
        .ok_or("no identity")?
        .raft;
    let quorum = cluster.json(&["quorum", "list"])?;
    let masters = quorum["masters"].as_array().into_iter().flatten();
    let voters: Vec<_> = masters.filter(|it| it["voter"] == true).collect();
    let votes = voters.iter().any(|it| it["raft_id"] == raft.to_string());
    check(votes && voters.len() == 3, || quorum.to_string())
}

#[test]
fn a_master_repairs_each_file_or_names_a_remedy_that_works() {
    let cluster = SecureCluster::start(2, 0);
    store(&cluster, &["secret", "set", "/db"], SECRET);
    let context = format!("--context-file={}", cluster.path("ci.toml").display());
    cluster.run(&["token", "create", "ci", "--role=viewer", &context]);
    cluster.run(&["token", "revoke", "ci"]);
    // An idle master takes a snapshot after 1 MiB of log.
    for _ in 0..3 {
        store(
            &cluster,
            &["kv", "put", "/ballast", "-"],
            &"x".repeat(600_000),
        );
    }
    let mut victim = Victim {
        cluster,
        name: "m3",
        works: master_works,
    };
    victim.join();
    until("the master works", SOON, || master_works(&victim));
    victim.damage_every_file(6);
    victim.cluster.end();
}

/// Whether the service runs, and this file in its sandbox holds the secret.
fn holds_secret(cluster: &SecureCluster, service: &str, file: &str) -> Result<(), String> {
    let output = cluster.output(&["exec", service, "--", "cat", file]);
    check(output.stdout == SECRET.as_bytes(), || said(&output))
}

fn agent_works(victim: &Victim) -> Result<(), String> {
    holds_secret(&victim.cluster, "/web", "seen")
}

#[test]
fn an_agent_repairs_each_file_or_names_a_remedy_that_works() {
    let mut cluster = SecureCluster::empty();
    cluster.set_up(FIRST, &["init", "--roles=master"]);
    cluster.until_connected(0);
    store(&cluster, &["secret", "set", "/db"], SECRET);
    let spec = r#"
        [service.web]
        command = "printf %s $PASSWORD > seen; exec sleep 600"
        env = { PASSWORD = { secret = "db" } }
        backoff = { factor = 1 }
        update = { auto_rollback = false }

        [service.db]
        command = "exec sleep 600"
        volumes = [{ path = "data", size = "1MiB" }]
        update = { auto_rollback = false }
    "#;
    let mut victim = Victim {
        cluster,
        name: "a1",
        works: agent_works,
    };
    victim.join();
    store(&victim.cluster, &["apply", "--wait", "-"], spec);
    let write = format!("printf {SECRET} > data/rows");
    (victim.cluster).run(&["exec", "/db", "--", "sh", "-c", &write]);
    // These remedies promise to keep the volumes.
    for file in ["agent/checkpoint", "tls/state"] {
        victim.damage_vital_file(Damage::Altered, file);
        until("the volume is kept", SOON, || {
            holds_secret(&victim.cluster, "/db", "data/rows")
        });
    }
    victim.damage_every_file(5);
    victim.cluster.end();
}
