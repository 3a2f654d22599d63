//! This build runs on the data directories of every release, and answers what that release sent.
//!
//! The fixtures are in `chaos-tests/compat/releases`. No released binary is needed here; the
//! rolling upgrade from one is `chaos-tests/compat/rolling-upgrade`.

#[path = "../../compat/tests/compat/fixtures/recording.rs"]
pub mod recording;

use std::collections::BTreeSet;
use std::fs;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde_json::Value;
use shoal_api::FormatLevel;
use shoal_keeper::Blocking;
use shoal_keeper::protocol::{Body, End, Request, State};
use tempfile::TempDir;

use crate::nodes::{Nodes, SOON};
use crate::wait::{check, until};
use crate::{http, machine};

/// The agents' flags in the recording.
const AGENT: &[&str] = &[
    "--roles=agent",
    "--resources=cpus:4;mem:4096;disk:8192;ports:[31000-31099]",
    "--isolation=posix",
];
/// The fields of a definition that describe its tasks or runs at the moment.
const STATUS_FIELDS: [&str; 6] = [
    "tasksStaged",
    "tasksRunning",
    "tasksHealthy",
    "tasksUnhealthy",
    "deployments",
    "lastTaskFailure",
];

/// The fields that any `shoal apply` updates. `lastConfigChangeAt` must not be among them.
const APPLY_FIELDS: [&str; 2] = ["version", "lastScalingAt"];
/// Part of the id of every task of a service.
const INSTANCE: &str = ".instance-";

fn entries(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).expect("the directory exists");
    let mut paths: Vec<_> = entries.map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    assert!(!paths.is_empty(), "{} is empty", directory.display());
    paths
}

fn releases() -> Vec<PathBuf> {
    entries(&Path::new(env!("CARGO_MANIFEST_DIR")).join("compat/releases"))
}

/// A cluster of this build on the data directories of a release.
struct Upgraded {
    nodes: Nodes,
    release: PathBuf,
    master: String,
}

impl Upgraded {
    fn unpack(release: PathBuf, archive: &str) -> Upgraded {
        let nodes = Nodes::new();
        recording::unpack(&release, archive, &nodes.path(""));
        let master = recording::nodes(&nodes.path(""), 'm').remove(0);
        Upgraded {
            nodes,
            release,
            master,
        }
    }

    fn start(&mut self) {
        let root = self.nodes.path("");
        for name in recording::nodes(&root, 'm') {
            self.nodes.start(&name, &["--roles=master"]);
        }
        // An agent that finds no leader restarts its tasks under their recorded ids.
        self.get("/shoal/v1/agents");
        let agents = recording::nodes(&root, 'a');
        for name in &agents {
            self.nodes.start(name, AGENT);
        }
        // The recorded tasks have no processes, so the masters replace them once.
        let recorded = self.recorded()["/shoal/v1/tasks"]["tasks"].clone();
        let recorded = recorded.as_array().expect("tasks were recorded");
        until("the recorded tasks are replaced", SOON, || {
            let running = self.tasks()?;
            let same = |task: &Value| running.contains(&task_key(task));
            let ids = running.iter().map(|(id, _)| id.clone());
            let wanted = recorded.iter().map(|task| task_key(task).0);
            let replaced = instances(ids) == instances(wanted) && !recorded.iter().any(same);
            check(replaced, || format!("{running:?} are running"))
        });
    }

    /// The release's API responses from just before it stopped, by path.
    fn recorded(&self) -> Value {
        serde_json::from_slice(&fs::read(self.nodes.path("responses.json")).unwrap()).unwrap()
    }

    fn get(&self, path: &str) -> Value {
        let address = self.nodes.http(&self.master);
        until(path, SOON, || http::json(&address, path))
    }

    /// The tasks of services, provided that all tasks are running.
    fn tasks(&self) -> Result<BTreeSet<(String, String)>, String> {
        let document = self.get("/shoal/v1/tasks");
        let tasks = document["tasks"].as_array().expect("a list of tasks");
        let running = tasks.iter().all(|task| task["state"] == "TASK_RUNNING");
        check(running, || document.to_string())?;
        let keys = tasks.iter().map(task_key);
        Ok(keys.filter(|(id, _)| id.contains(INSTANCE)).collect())
    }

    /// Every recorded service, pod and job is listed, with its version and its counters.
    fn assert_definitions_kept(&self, ignored: &[&str]) {
        for path in ["/v2/apps", "/v2/pods", "/v1/scheduler/jobs"] {
            assert_contains(&self.get(path), &self.recorded()[path], path, ignored);
        }
    }

    fn assert_reapplying_restarts_nothing(&self) {
        let observe = || {
            let deployments = self.get("/shoal/v1/deployments?ended=true");
            let rows = deployments["deployments"].as_array().unwrap().iter();
            // A spec that only gains the default update policy records a deployment without steps.
            let rows = rows.filter(|row| row["steps"] != 0);
            let deployments: Vec<_> = rows.map(|row| row["id"].clone()).collect();
            (until("tasks run", SOON, || self.tasks()), deployments)
        };
        let before = observe();
        for spec in entries(&self.release.join("specs")) {
            let spec = spec.to_str().unwrap();
            let arguments = ["apply", "--wait", "--timeout", "60", spec];
            self.nodes.run(&self.master, &arguments);
        }
        assert_eq!(observe(), before);
        self.assert_definitions_kept(&APPLY_FIELDS);
    }

    fn level(&self) -> u64 {
        let status = self.nodes.json(&self.master, &["upgrade", "status"]);
        status.unwrap()["level"].as_u64().expect("a level")
    }

    /// The master answers the handshake of a released agent with its own, not with a refusal.
    fn assert_handshake_accepted(&self) {
        let leader = self.get("/shoal/v1/leader");
        let mut stream = connect(leader["peer"].as_str().unwrap());
        let handshakes = recording::traffic(&self.release, "agent-handshake");
        stream.write_all(&handshakes[0]).unwrap();
        // The frame's length, then the tag of protobuf field 1.
        let mut answer = [0; 5];
        stream.read_exact(&mut answer).unwrap();
        assert_eq!(answer[4], 0x0a, "the handshake is refused");
    }

    /// The frames of a released client get the frames that the release answered.
    fn assert_exec_streams_kept(&self) {
        let task = self.get("/v2/apps/shop/web")["app"]["tasks"][0]["id"].clone();
        let (task, address) = (task.as_str().unwrap(), self.nodes.http(&self.master));
        let recorded = |label| recording::traffic(&self.release, label).into_iter();
        let streams = recorded("exec-sent").zip(recorded("exec-received"));
        for (request, (sent, received)) in recorded("exec-request").zip(streams) {
            let head = format!(
                "POST /shoal/v1/tasks/{task}/exec HTTP/1.1\r\nHost: {address}\r\n\
                 Connection: upgrade\r\nUpgrade: shoal-exec\r\n\
                 Content-Type: application/json\r\nContent-Length: {}\r\n\r\n",
                request.len()
            );
            let mut stream = connect(&address);
            stream
                .write_all(&[head.as_bytes(), &request].concat())
                .unwrap();
            let mut reader = BufReader::new(&stream);
            let lines = reader.by_ref().lines().map(Result::unwrap);
            let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
            assert!(head[0].contains(" 101 "), "{head:?}");
            (&stream).write_all(&sent).unwrap();
            let mut answered = Vec::new();
            reader.read_to_end(&mut answered).unwrap();
            assert_eq!(exec_frames(&answered), exec_frames(&received));
        }
    }
}

/// Counts the tasks that belong to services.
fn instances(task_ids: impl Iterator<Item = String>) -> usize {
    task_ids.filter(|id| id.contains(INSTANCE)).count()
}

fn task_key(task: &Value) -> (String, String) {
    (task["id"].to_string(), task["launch"].to_string())
}

fn connect(address: &str) -> TcpStream {
    let stream = TcpStream::connect(address.parse::<SocketAddr>().unwrap()).unwrap();
    stream.set_read_timeout(Some(SOON)).unwrap();
    stream
}

/// The frames of an exec stream, without keep-alives and flow control, which depend on timing.
fn exec_frames(mut stream: &[u8]) -> BTreeSet<&[u8]> {
    let mut frames = BTreeSet::new();
    while let Some([kind, length @ ..]) = stream.first_chunk::<5>() {
        let (frame, rest) = stream.split_at(5 + u32::from_be_bytes(*length) as usize);
        if ![7, 8].contains(kind) {
            frames.insert(frame);
        }
        stream = rest;
    }
    frames
}

/// Asserts that `actual` equals `recorded`, except for added, ignored and status fields.
fn assert_contains(actual: &Value, recorded: &Value, path: &str, ignored: &[&str]) {
    if let (Value::Object(_), Value::Object(fields)) = (actual, recorded) {
        for (key, field) in fields {
            if !STATUS_FIELDS.contains(&key.as_str()) && !ignored.contains(&key.as_str()) {
                assert_contains(&actual[key], field, &format!("{path}.{key}"), ignored);
            }
        }
    } else if let (Value::Array(items), Value::Array(recorded)) = (actual, recorded) {
        assert_eq!(items.len(), recorded.len(), "the length of {path}");
        for (at, (item, recorded)) in items.iter().zip(recorded).enumerate() {
            assert_contains(item, recorded, &format!("{path}[{at}]"), ignored);
        }
    } else if actual.is_u64() && recorded.is_f64() {
        // `7` and `7.0` are the same JSON number.
        assert_eq!(actual.as_f64(), recorded.as_f64(), "{path}");
    } else {
        assert_eq!(actual, recorded, "{path}");
    }
}

fn upgrade_in_place(archive: &str) {
    let mut releases = releases();
    releases.retain(|release| release.join(format!("{archive}.tar.gz")).exists());
    assert!(!releases.is_empty(), "no release has the archive {archive}");
    for release in releases {
        let mut cluster = Upgraded::unpack(release, archive);
        cluster.start();
        cluster.assert_definitions_kept(&[]);
        cluster.assert_reapplying_restarts_nothing();
        cluster.assert_handshake_accepted();

        assert!(cluster.level() < u64::from(FormatLevel::NEWEST.0));
        let tasks = until("tasks run", SOON, || cluster.tasks());
        let mut finalize = cluster
            .nodes
            .shoal(&cluster.master, &["upgrade", "finalize"]);
        finalize.current_dir(cluster.nodes.path(""));
        until("the upgrade is finalized", SOON, || {
            let output = finalize.output().expect("shoal runs");
            check(output.status.success(), || crate::cluster::said(&output))
        });
        assert_eq!(cluster.level(), u64::from(FormatLevel::NEWEST.0));
        cluster.assert_reapplying_restarts_nothing();
        assert_eq!(until("tasks run", SOON, || cluster.tasks()), tasks);
        cluster.assert_handshake_accepted();
        cluster.assert_exec_streams_kept();
        cluster.nodes.end();
    }
}

#[test]
fn a_released_log_upgrades_and_unchanged_specs_restart_nothing() {
    upgrade_in_place(recording::ARCHIVES[0]);
}

#[test]
fn a_released_snapshot_upgrades_and_unchanged_specs_restart_nothing() {
    upgrade_in_place(recording::ARCHIVES[1]);
}

#[test]
fn an_unfinalized_cluster_with_an_older_agent_upgrades_and_unchanged_specs_restart_nothing() {
    upgrade_in_place(recording::UNFINALIZED);
}

#[test]
fn a_released_backup_is_restored() {
    // A restore waits for the next full minute, so all of them run at once.
    let mut restores = Vec::new();
    for release in releases() {
        let mut cluster = Upgraded::unpack(release, recording::ARCHIVES[1]);
        cluster.master = "restored".to_string();
        let mut restore = Command::new(machine::shoal());
        restore.args(["restore", "backup", "--data", &cluster.master]);
        restore.env_remove("SHOAL_ADDR").stdin(Stdio::null());
        restore.current_dir(cluster.nodes.path(""));
        restores.push((cluster, std::thread::spawn(move || restore.output())));
    }
    for (mut cluster, restore) in restores {
        let output = restore.join().unwrap().unwrap();
        assert!(output.status.success(), "{}", crate::cluster::said(&output));
        cluster.nodes.start(&cluster.master, &["--roles=master"]);
        cluster.assert_definitions_kept(&[]);
        cluster.nodes.end();
    }
}

/// A keeper cuts its journal at the first record that it cannot read. The last record of one
/// recorded journal is an exit with code 7, so a keeper that reports it has read every record.
#[test]
fn a_released_keeper_journal_is_read_to_its_end() {
    for release in releases() {
        let unpacked = TempDir::new().unwrap();
        recording::unpack(&release, recording::ARCHIVES[0], unpacked.path());
        let mut states = Vec::new();
        for agent in recording::nodes(unpacked.path(), 'a') {
            let directory = unpacked.path().join(agent).join("agent/keeper");
            let mut command = Command::new(machine::shoal());
            command
                .args(["keeper", "--lifeline", "--dir"])
                .arg(&directory);
            let mut keeper = command.stdin(Stdio::piped()).spawn().unwrap();
            let mut client = until("the keeper answers", SOON, || {
                Blocking::connect(&directory, SOON).map_err(|why| why.to_string())
            });
            let Body::Tasks(tasks) = client.ask(&Request::List).unwrap() else {
                panic!("the keeper lists no tasks");
            };
            states.extend(tasks.into_iter().map(|task| task.state));
            // `wait` closes standard input, which ends the keeper.
            keeper.wait().unwrap();
        }
        let responses = fs::read(unpacked.path().join("responses.json")).unwrap();
        let responses: Value = serde_json::from_slice(&responses).unwrap();
        let recorded = responses["/shoal/v1/tasks"]["tasks"].as_array().unwrap();
        let ended = |end| {
            let matches =
                |state: &&State| matches!(state, State::Ended { end: e, .. } if *e == end);
            states.iter().filter(matches).count()
        };
        assert_eq!(ended(End::Code(7)), 1, "{states:?}");
        // The other tasks were running, and their processes are gone.
        let running = instances(recorded.iter().map(|task| task_key(task).0));
        assert_eq!(ended(End::Unknown), running, "{states:?}");
    }
}
