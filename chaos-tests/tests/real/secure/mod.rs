//! TLS clusters, built with `shoal cluster init` and `shoal cluster join` as an operator would. The tests that use
//! them are the modules of this directory.

mod audit;
mod clock;
mod context;
mod damage;
mod hosts;
mod join;
mod lifecycle;
mod migrate;
mod restore;
mod secrets;
mod tokens;
mod upgrade;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::process::{Child, Command, Output, Stdio};

use rustix::process::Signal;
use serde_json::Value;
use tempfile::TempDir;

use crate::cluster::{END, said};
use crate::machine;
use crate::nodes::SOON;
use crate::process::{self, ProcessId};
use crate::turn::Turn;
use crate::wait::{check, until};

/// The name of the first master.
pub const FIRST: &str = "m1";

#[derive(Debug)]
struct Node {
    address: Ipv4Addr,
    process: Option<Child>,
}

/// Nodes on the addresses of a private loopback network, with the default ports. If it is dropped without
/// [`SecureCluster::end`], the nodes are killed and their files are kept.
#[derive(Debug)]
pub struct SecureCluster {
    /// The join token for masters that `init` printed. It has two uses.
    pub master_token: String,
    /// The join token for agents that `init` printed.
    pub agent_token: String,
    directory: TempDir,
    first_address: Ipv4Addr,
    nodes: BTreeMap<String, Node>,
    turn: Turn,
    has_ended: bool,
}

impl SecureCluster {
    /// A directory and a network without nodes.
    fn empty() -> SecureCluster {
        SecureCluster {
            master_token: String::new(),
            agent_token: String::new(),
            turn: Turn::take(),
            directory: TempDir::with_prefix("shoal-secure-").expect("a directory can be created"),
            first_address: shoal_testkit::loopback_network(),
            nodes: BTreeMap::new(),
            has_ended: false,
        }
    }

    /// Starts up to three masters `m1`, `m2` and `m3`, which are agents too, and the agents `a1`, `a2` and so on.
    /// Returns once all agents are connected.
    pub fn start(masters: u8, agents: u8) -> SecureCluster {
        let mut cluster = SecureCluster::empty();
        let report = cluster.set_up(FIRST, &["init"]);
        let token = |index: usize| report["join_tokens"][index]["token"].as_str().unwrap();
        (cluster.master_token, cluster.agent_token) = (token(0).to_owned(), token(1).to_owned());
        for number in 2..=masters {
            cluster.set_up(&format!("m{number}"), &["join", token(0)]);
        }
        for number in 1..=agents {
            cluster.set_up(&format!("a{number}"), &["join", token(1)]);
        }
        cluster.until_connected(usize::from(masters + agents));
        cluster
    }

    /// Runs `shoal cluster ARGUMENTS --foreground` for a node, and returns the JSON that it prints.
    pub fn set_up(&mut self, name: &str, arguments: &[&str]) -> Value {
        let path = self.path(&format!("{name}.json"));
        let mut command = self.setup_command(name, arguments);
        command.args(["--foreground", "-o", "json"]);
        command.stdout(File::create(&path).expect("a file can be created"));
        self.spawn(name, command);
        until(&format!("{name} is set up"), SOON, || {
            let child = self.node(name).process.as_mut().expect("it was spawned");
            let exited = child.try_wait().expect("a child can be polled");
            assert!(exited.is_none(), "{name} exited: {}", self.log(name));
            let text = fs::read(&path).unwrap_or_default();
            serde_json::from_slice(&text).map_err(|error| error.to_string())
        })
    }

    /// `shoal cluster ARGUMENTS` with the name, the directory and the address of a node, which may be new.
    pub fn setup_command(&mut self, name: &str, arguments: &[&str]) -> Command {
        let next = self.first_address.to_bits() + u32::try_from(self.nodes.len()).unwrap();
        let node = self.nodes.entry(name.to_owned()).or_insert(Node {
            address: next.into(),
            process: None,
        });
        let bind = format!("--bind={}", node.address);
        let mut command = self.command(&["cluster"]);
        command.args(arguments).args([&bind, "--name", name]);
        command.arg("--dir").arg(self.path(name));
        command
    }

    fn spawn(&mut self, name: &str, mut command: Command) {
        let log = self.path(&format!("{name}.log"));
        let log = File::options().create(true).append(true).open(log);
        let resources = format!("cpus:4;mem:4096;disk:8192;{}", self.turn.task_ports());
        command.env("SHOAL_RESOURCES", resources);
        command.stderr(log.expect("a log can be created"));
        let child = command.spawn().expect("shoal can be run");
        assert!(self.node(name).process.replace(child).is_none());
    }

    /// Stops a node with a signal and waits for it. Its tasks keep running.
    pub fn stop(&mut self, name: &str, signal: Signal) {
        let mut child = self.node(name).process.take().expect("the node runs");
        if child.try_wait().expect("a child can be polled").is_none() {
            ProcessId(child.id().cast_signed()).signal(signal);
        }
        until(&format!("{name} exits"), END, || {
            let exited = child.try_wait().map_err(|error| error.to_string())?;
            check(exited.is_some(), || "it runs".to_owned())
        });
    }

    /// Starts a stopped node with `shoal node`.
    pub fn restart(&mut self, name: &str) {
        self.restart_with(name, &[]);
    }

    /// Starts a stopped node with these environment variables.
    fn restart_with(&mut self, name: &str, variables: &[(&str, &str)]) {
        let mut command = self.command(&["node", "--config"]);
        command.envs(variables.iter().copied());
        command.arg(self.path(name).join("shoal.toml"));
        self.spawn(name, command);
    }

    /// Waits until this many agents are connected.
    pub fn until_connected(&self, count: usize) {
        until(&format!("{count} agents are connected"), SOON, || {
            let document = self.json(&["agents"])?;
            let agents = document["agents"].as_array().into_iter().flatten();
            let connected = agents.filter(|agent| agent["status"] == "connected");
            check(connected.count() == count, || document.to_string())
        });
    }

    /// A path in the cluster's directory. That of a node's name holds its `shoal.toml` and its `data`.
    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// What a node has logged.
    pub fn log(&self, name: &str) -> String {
        fs::read_to_string(self.path(&format!("{name}.log"))).unwrap_or_default()
    }

    fn node(&mut self, name: &str) -> &mut Node {
        self.nodes.get_mut(name).expect("the node exists")
    }

    /// `shoal ARGUMENTS` without a context, an address or a token.
    pub fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(machine::shoal());
        command.args(arguments).stdin(Stdio::null());
        for variable in [
            "SHOAL_ADDR",
            "SHOAL_CONTEXT",
            "SHOAL_TOKEN",
            "XDG_CONFIG_HOME",
        ] {
            command.env_remove(variable);
        }
        command.env("HOME", self.directory.path());
        command
    }

    /// `shoal ARGUMENTS` with the admin context.
    pub fn admin(&self, arguments: &[&str]) -> Command {
        let mut command = self.command(arguments);
        command.env("SHOAL_CONTEXT", self.path(FIRST).join("admin.toml"));
        command
    }

    /// Runs a command as the admin, whether it succeeds or not.
    pub fn output(&self, arguments: &[&str]) -> Output {
        self.admin(arguments).output().expect("shoal can be run")
    }

    /// Runs a command as the admin, which must succeed, and returns its standard output.
    pub fn run(&self, arguments: &[&str]) -> String {
        let output = self.output(arguments);
        assert!(output.status.success(), "{arguments:?}: {}", said(&output));
        String::from_utf8(output.stdout).expect("the output is text")
    }

    /// Runs a command as the admin with `-o json`.
    ///
    /// # Errors
    /// What the command printed instead.
    pub fn json(&self, arguments: &[&str]) -> Result<Value, String> {
        let output = self.output(&[&["-o", "json"], arguments].concat());
        serde_json::from_slice(&output.stdout).map_err(|_| said(&output))
    }

    /// Checks a backup, and stops all nodes, keepers and tasks.
    pub fn end(self) {
        crate::backup_check::decodes(self.admin(&[]));
        self.end_without_quorum();
    }

    /// Stops all nodes, keepers and tasks of a test that leaves no quorum to take a backup from.
    pub fn end_without_quorum(mut self) {
        self.kill_nodes();
        process::stop_all_in(self.directory.path());
        self.has_ended = true;
    }

    fn kill_nodes(&mut self) {
        for mut child in self.nodes.values_mut().filter_map(|it| it.process.take()) {
            let (_, _) = (child.kill(), child.wait());
        }
    }
}

impl Drop for SecureCluster {
    fn drop(&mut self) {
        if self.has_ended {
            return;
        }
        self.kill_nodes();
        for name in self.nodes.keys() {
            let log = self.log(name);
            let lines: Vec<&str> = log.lines().collect();
            let end = lines[lines.len().saturating_sub(20)..].join("\n");
            eprintln!("--- {name}\n{end}");
        }
        process::leave_behind(&mut self.directory);
    }
}
