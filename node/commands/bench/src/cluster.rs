//! Runs a development cluster as a child process for the duration of a benchmark.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use rustix::fs::{IFlags, ioctl_getflags, ioctl_setflags};
use rustix::process::{Pid, Signal, kill_process};
use shoal_api::ClusterId;
use shoal_api::agent::HostPort;
use shoal_host::address::parse_host_port;
use shoal_host::failure::{Exit, Failure};
use shoal_http::client::{self, Client, Options, Proxies, Response};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};
use tokio::signal::unix::{SignalKind, signal};

use crate::flags::ClusterFlags;
use crate::tls::Tls;

/// How long a cluster may take to become ready.
const START: Duration = Duration::from_secs(60);
/// How long it may take to stop.
const END: Duration = Duration::from_secs(20);

/// A running cluster. It stops when this process exits, for any reason.
#[derive(Debug)]
pub struct Cluster {
    process: Child,
    /// Starts `shoal dev` on the existing data.
    again: Command,
    nodes: Vec<Node>,
    lives: Lives,
    folder: PathBuf,
    /// A temporary directory that is removed with the cluster.
    temporary: Option<PathBuf>,
    tls: Option<Tls>,
}

/// Whether a cluster uses TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Security {
    /// No TLS and no tokens.
    Plain,
    /// Both are enforced.
    Tls,
}

/// The restarted nodes, oldest first.
type Lives = Arc<Mutex<Vec<Node>>>;

/// The size of a cluster.
#[derive(Clone, Copy, Debug)]
pub struct Plan {
    /// 1, 3 or 5.
    pub masters: u8,
    /// The number of agents. One master with one agent is a single process.
    pub agents: u8,
    /// The resources of each agent. By default, they are the machine's.
    pub resources: Option<&'static str>,
}

impl Plan {
    /// Masters without agents.
    pub fn masters(masters: u8) -> Plan {
        Plan {
            masters,
            agents: 0,
            resources: None,
        }
    }

    /// Starts the cluster, runs a measurement on it, and stops it.
    ///
    /// # Errors
    /// The measurement fails, or the cluster does not start or stop.
    pub async fn run<T>(
        self,
        flags: &ClusterFlags,
        measure: impl AsyncFnOnce(&Cluster) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        self.run_with(Security::Plain, flags, measure).await
    }

    /// Like [`Plan::run`], with or without TLS.
    ///
    /// # Errors
    /// As [`Plan::run`].
    pub async fn run_with<T>(
        self,
        security: Security,
        flags: &ClusterFlags,
        measure: impl AsyncFnOnce(&Cluster) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        self.run_dev(security, &[], flags, measure).await
    }

    /// Like [`Plan::run_with`], with further arguments for `shoal dev`.
    ///
    /// # Errors
    /// As [`Plan::run`].
    pub async fn run_dev<T>(
        self,
        security: Security,
        arguments: &[&str],
        flags: &ClusterFlags,
        measure: impl AsyncFnOnce(&Cluster) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let cluster = unless_ended(Cluster::start(self, security, arguments, flags)).await?;
        let measured = unless_ended(measure(&cluster)).await;
        cluster.end().await?;
        measured
    }
}

/// One node of the cluster.
#[derive(Clone, Debug)]
pub struct Node {
    /// Its name.
    pub name: String,
    /// Whether it is a master.
    pub master: bool,
    /// Whether it is an agent.
    pub agent: bool,
    /// The pid of its first process.
    pub pid: i32,
    /// Its API.
    pub http: HostPort,
    /// Its peer port.
    pub peer: HostPort,
    /// Its data directory.
    pub data: PathBuf,
}

/// The leader, as it describes itself.
#[derive(Clone, Debug)]
pub struct Leader {
    /// Its peer port.
    pub peer: HostPort,
    /// Its process.
    pub pid: i32,
    /// Its Raft term.
    pub term: u64,
}

fn failed(what: impl Into<String>) -> Failure {
    Failure::new(Exit::Failed, what, "")
}

/// Runs `work` until it finishes or a signal interrupts it. The caller then cleans up.
///
/// # Errors
/// The work fails or is interrupted.
pub async fn unless_ended<T>(work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    let listen = |kind| signal(kind).map_err(|error| failed(error.to_string()));
    let mut interrupt = listen(SignalKind::interrupt())?;
    let mut terminate = listen(SignalKind::terminate())?;
    tokio::select! {
        done = work => done,
        _ = interrupt.recv() => Err(failed("the benchmark was interrupted")),
        _ = terminate.recv() => Err(failed("the benchmark was stopped by SIGTERM")),
    }
}

impl Cluster {
    /// Starts a cluster.
    ///
    /// # Errors
    /// It is not ready within a minute.
    async fn start(
        plan: Plan,
        security: Security,
        arguments: &[&str],
        flags: &ClusterFlags,
    ) -> Result<Cluster, Failure> {
        let (folder, temporary) = match &flags.data {
            Some(folder) => (folder.clone(), None),
            None => {
                let around = make_around().map_err(|error| failed(error.to_string()))?;
                let folder = around.join(std::process::id().to_string());
                (folder, Some(around))
            }
        };
        let program = std::env::current_exe().map_err(|error| failed(error.to_string()))?;
        let resources = plan.resources.map(|text| ["--resources", text]);
        let isolation = flags.isolation.iter();
        let isolation = isolation.flat_map(|word| ["--isolation", word.as_str()]);
        let uses_tls = security == Security::Tls;
        let command = || {
            let mut command = Command::new(&program);
            command
                .args(["dev", "--masters", &plan.masters.to_string()])
                .args(["--agents", &plan.agents.to_string()])
                .args(resources.into_iter().flatten())
                .args(isolation.clone())
                .args(arguments)
                .args(uses_tls.then_some("--tls"))
                .args(["--http", &flags.http.to_string(), "--data"])
                .arg(&folder)
                // The quota is a policy, and would cap what is measured.
                .env("SHOAL_KV_WRITE_RATE", "10000000")
                .stdin(Stdio::null())
                .stdout(Stdio::piped())
                .kill_on_drop(true);
            command
        };
        let lives = Lives::default();
        let (process, nodes) = spawn(command().arg("--clean"), &lives).await?;
        Ok(Cluster {
            process,
            again: command(),
            nodes,
            lives,
            tls: uses_tls.then(|| Tls::open(&folder)).transpose()?,
            folder,
            temporary,
        })
    }

    /// Starts one without TLS, which the caller must [`Cluster::end`].
    ///
    /// # Errors
    /// It is not usable within a minute.
    pub async fn start_plain(plan: Plan, flags: &ClusterFlags) -> Result<Cluster, Failure> {
        unless_ended(Cluster::start(plan, Security::Plain, &[], flags)).await
    }

    /// Kills `shoal dev`, and starts it again on the same data.
    ///
    /// # Errors
    /// It is not usable within a minute.
    pub async fn restart(&mut self) -> Result<(), Failure> {
        self.process
            .kill()
            .await
            .map_err(|error| failed(error.to_string()))?;
        (self.process, self.nodes) = spawn(&mut self.again, &self.lives).await?;
        Ok(())
    }

    /// Its credentials, if it uses TLS.
    pub fn tls(&self) -> Option<&Tls> {
        self.tls.as_ref()
    }

    /// Its nodes, as they were first started.
    pub fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    /// The pid of a node's latest process.
    pub fn pid(&self, node: &Node) -> i32 {
        let lives = self.lives.lock().unwrap_or_else(PoisonError::into_inner);
        let last = lives.iter().rfind(|life| life.name == node.name);
        last.map_or(node.pid, |life| life.pid)
    }

    /// Suspends the restarts of dead nodes until [`Cluster::revive`].
    ///
    /// # Errors
    /// The cluster has stopped.
    pub fn hold(&self) -> Result<(), Failure> {
        self.signal(Signal::STOP)
    }

    /// Resumes restarts. Dead nodes start again after a second.
    ///
    /// # Errors
    /// The cluster has stopped.
    pub fn revive(&self) -> Result<(), Failure> {
        self.signal(Signal::CONT)
    }

    fn signal(&self, signal: Signal) -> Result<(), Failure> {
        // The process has not been reaped, so its pid cannot have been reused.
        let pid = self.process.id().and_then(|pid| i32::try_from(pid).ok());
        let pid = pid.and_then(Pid::from_raw);
        let pid = pid.ok_or_else(|| failed("the cluster has exited"))?;
        kill_process(pid, signal).map_err(|error| failed(error.to_string()))
    }

    /// The cluster's data directory.
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    fn masters(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| node.master)
    }

    /// The peer port of each master.
    pub fn peers(&self) -> Vec<HostPort> {
        self.masters().map(|node| node.peer.clone()).collect()
    }

    /// Polls until a master reports that it is the leader itself. Other masters may have stale
    /// information about a leader that has just restarted.
    ///
    /// # Errors
    /// There is none within a minute.
    pub async fn leader(&self) -> Result<Leader, Failure> {
        let ask = async {
            loop {
                for master in self.masters() {
                    let told = ask_leader(self.tls(), &master.http).await;
                    if let Some(leader) = told.filter(|leader| leader.peer == master.peer) {
                        return leader;
                    }
                }
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        tokio::time::timeout(START, ask)
            .await
            .map_err(|_| failed("no leader was elected within a minute"))
    }

    /// Whether the first master, asked once, knows a leader.
    pub async fn is_led(&self) -> bool {
        match self.masters().next() {
            Some(master) => ask_leader(self.tls(), &master.http).await.is_some(),
            None => false,
        }
    }

    /// Waits until every master's API reports a leader.
    ///
    /// # Errors
    /// One of them reports none within a minute.
    pub async fn whole(&self) -> Result<(), Failure> {
        let wait = async {
            for master in self.masters() {
                while ask_leader(self.tls(), &master.http).await.is_none() {
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
            }
        };
        tokio::time::timeout(START, wait)
            .await
            .map_err(|_| failed("a master did not report a leader within a minute"))
    }

    /// Stops the cluster and removes its data.
    ///
    /// # Errors
    /// It does not stop, or its directory cannot be removed.
    pub async fn end(mut self) -> Result<(), Failure> {
        // It may be suspended, or may have exited already.
        let _gone = self.revive();
        let _gone = self.signal(Signal::TERM);
        tokio::time::timeout(END, self.process.wait())
            .await
            .map_err(|_| failed("the cluster did not stop in time"))?
            .map_err(|error| failed(error.to_string()))?;
        if let Some(folder) = &self.temporary {
            fs::remove_dir_all(folder)
                .map_err(|error| failed(format!("cannot remove {}: {error}", folder.display())))?;
        }
        Ok(())
    }
}

/// Creates the parent of a cluster's directory, and asks the file system to place its contents far
/// from other data (`TOPDIR`). Before ext4 without a journal creates a file, it scans the nearby
/// inodes that were deleted in the last minutes. So the previous benchmark would otherwise slow
/// this one down.
pub(crate) fn make_around() -> io::Result<PathBuf> {
    let name = format!("shoal-bench-{}", std::process::id());
    let folder = std::env::temp_dir().join(name);
    fs::create_dir_all(&folder)?;
    let open = File::open(&folder)?;
    let flags = ioctl_getflags(&open);
    let _cannot = flags.and_then(|flags| ioctl_setflags(&open, flags | IFlags::TOPDIR));
    Ok(folder)
}

async fn spawn(dev: &mut Command, lives: &Lives) -> Result<(Child, Vec<Node>), Failure> {
    let mut process = dev
        .spawn()
        .map_err(|error| failed(format!("cannot start a cluster: {error}")))?;
    let out = process.stdout.take().expect("the output is piped");
    let found = tokio::time::timeout(START, started(out, lives)).await;
    let nodes = found.map_err(|_| failed("the cluster was not ready within a minute"))??;
    Ok((process, nodes))
}

/// Reads the output of `shoal dev` until the cluster is ready. Nodes that restart later are added
/// to `lives`.
async fn started(out: tokio::process::ChildStdout, lives: &Lives) -> Result<Vec<Node>, Failure> {
    let mut lines = BufReader::new(out).lines();
    let mut found = Vec::new();
    while let Some(line) = lines
        .next_line()
        .await
        .map_err(|error| failed(error.to_string()))?
    {
        if line.starts_with("node ") {
            let node = node_of(&line);
            found.push(
                node.ok_or_else(|| failed(format!("cannot parse the `shoal dev` line '{line}'")))?,
            );
        } else if line.starts_with("api ") {
            let lives = Arc::clone(lives);
            tokio::spawn(async move {
                while let Ok(Some(line)) = lines.next_line().await {
                    let mut lives = lives.lock().unwrap_or_else(PoisonError::into_inner);
                    lives.extend(node_of(&line));
                }
            });
            return Ok(found);
        }
    }
    Err(failed("the cluster exited during startup"))
}

/// Parses the line in which `shoal dev` announces a node.
fn node_of(line: &str) -> Option<Node> {
    let words: Vec<&str> = line.split_whitespace().collect();
    let named = |name: &str| {
        let at = words.iter().position(|word| *word == name)?;
        words.get(at + 1).copied()
    };
    let address = |name: &str| parse_host_port(named(name)?).ok();
    let roles = named("roles")?;
    let (_, data) = line.split_once(" data ")?;
    Some(Node {
        name: named("node")?.to_owned(),
        master: roles.contains("master"),
        agent: roles.contains("agent"),
        pid: named("pid")?.parse().ok()?,
        http: address("http")?,
        peer: address("peer")?,
        data: PathBuf::from(data),
    })
}

/// Sends a GET request to a master.
///
/// # Errors
/// It does not respond.
pub async fn get(master: &HostPort, path: &str) -> Result<Response, client::Error> {
    get_with(None, master, path).await
}

async fn get_with(
    tls: Option<&Tls>,
    master: &HostPort,
    path: &str,
) -> Result<Response, client::Error> {
    let client = Client::new(Options {
        proxies: Proxies::never(),
        trust: tls.map(Tls::trust).unwrap_or_default(),
        ..Options::default()
    })?;
    let scheme = tls.map_or("http", |_| "https");
    let url = client::url(&format!("{scheme}://{master}{path}"))?;
    let mut request = client.request(http::Method::GET, url);
    if let Some(tls) = tls {
        request = request.header(http::header::AUTHORIZATION, tls.authorization());
    }
    client.send(request).await
}

async fn ask_leader(tls: Option<&Tls>, master: &HostPort) -> Option<Leader> {
    let ask = async {
        let response = get_with(tls, master, "/shoal/v1/leader").await.ok()?;
        let body = client::body(response.error_for_status().ok()?, 64 * 1024);
        let leader: shoal_v1::quorum::Leader = serde_json::from_slice(&body.await.ok()?).ok()?;
        Some(Leader {
            peer: parse_host_port(&leader.peer).ok()?,
            pid: i32::try_from(leader.pid).ok()?,
            term: leader.term,
        })
    };
    tokio::time::timeout(Duration::from_secs(2), ask)
        .await
        .ok()
        .flatten()
}

/// A cluster id that is not known yet.
pub fn no_cluster() -> std::sync::Arc<std::sync::OnceLock<ClusterId>> {
    std::sync::Arc::new(std::sync::OnceLock::new())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_read_from_its_line() {
        let line = "node agent1 pid 7 roles agent http 127.0.0.4:5050 agent-http 127.0.0.4:5051 \
                    gossip 127.0.0.4:7946 peer 127.0.0.4:7947 data /x";
        let node = node_of(line).unwrap();
        assert_eq!((node.pid, node.master, node.agent), (7, false, true));
        assert_eq!(node.peer, HostPort::new("127.0.0.4", 7947));
        assert_eq!(node.data, Path::new("/x"));
        assert!(node_of("node x pid y").is_none());
    }
}
