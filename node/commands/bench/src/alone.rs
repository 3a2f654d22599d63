//! Runs a real agent and a stub master in this process, so that the measurements include no ledger.

use std::collections::VecDeque;
use std::fs;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use bytes::Bytes;
use shoal_agent_shell::runtime::{
    AgentRuntime, ExitReports, Isolation, KeeperProgram, RuntimeConfig, Storage,
};
use shoal_api::session::{AgentMessage, MasterMessage};
use shoal_api::task::{Assignment, Command, Demand};
use shoal_api::{
    AgentId, AgentInfo, ClusterId, Epoch, Fence, FrameworkId, Generation, HostPort, Incarnation,
    Index, LaunchIndex, Name, NodeId, Origin, Resources, Role, StatusUpdate, TaskId, TaskKey,
    TaskSpec,
};
use shoal_auth::authorize::Reach;
use shoal_host::failure::Failure;
use shoal_host::roles::NodeRoles;
use shoal_host::stop::{self, Stopper};
use shoal_keeper::Blocking;
use shoal_keeper::protocol::Request;
use shoal_peer::{Connection, Identity};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};

use crate::guest::failed;

const CLUSTER: ClusterId = ClusterId(1);
const AGENT: AgentId = AgentId {
    origin: Origin(1),
    number: 0,
};
/// The timeout for an expected message from the agent.
const PATIENCE: Duration = Duration::from_secs(60);
/// The interval of the master's pings. Agents disconnect from a silent master.
const PING: Duration = Duration::from_secs(2);

/// A temporary directory of a benchmark. It is removed on drop.
#[derive(Debug)]
pub struct Folder(PathBuf);

impl Folder {
    /// Creates an empty directory.
    ///
    /// # Errors
    /// The directory cannot be created.
    pub fn new() -> Result<Folder, Failure> {
        let name = format!("shoal-bench-{}", std::process::id());
        let path = std::env::temp_dir().join(name);
        // Fail if it exists: it would belong to another program, and would be removed at the end.
        fs::create_dir(&path).map_err(|error| failed(format!("{}: {error}", path.display())))?;
        fs::canonicalize(path).map(Folder).map_err(failed)
    }

    /// The directory's path.
    pub fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        // Any leftovers are in the system's temporary directory.
        let _left = fs::remove_dir_all(&self.0);
    }
}

/// The state of an agent that survives its restarts.
#[derive(Debug)]
pub struct Home {
    folder: Folder,
    node: NodeId,
    isolation: Arc<Isolation>,
    lives: u64,
    /// The lifeline, which stops the keeper and all tasks when this process exits.
    _line: UnixStream,
    far: OwnedFd,
}

impl Home {
    /// Creates the state of an agent with this isolation.
    ///
    /// # Errors
    /// The kernel provides no entropy, or no socket.
    pub fn new(folder: Folder, isolation: Isolation) -> Result<Home, Failure> {
        let (line, far) = UnixStream::pair().map_err(failed)?;
        Ok(Home {
            folder,
            node: NodeId(shoal_host::entropy::draw().map_err(failed)?),
            isolation: Arc::new(isolation),
            lives: 0,
            _line: line,
            far: far.into(),
        })
    }

    /// The agent's data directory.
    pub fn data(&self) -> PathBuf {
        self.folder.path().join("agent")
    }

    /// The node id, which identifies the cgroups of its tasks on the machine.
    pub fn node(&self) -> NodeId {
        self.node
    }

    /// The isolation of its tasks.
    pub fn isolation(&self) -> &Isolation {
        &self.isolation
    }

    /// The pid of the keeper, if one is running.
    pub fn keeper(&self) -> Option<i32> {
        let folder = self.data().join("keeper");
        let folder = folder.to_string_lossy().into_owned();
        let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
        let mut numbers =
            processes.filter_map(|entry| entry.file_name().to_str()?.parse::<i32>().ok());
        numbers.find(|pid| {
            let line = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
            let mut words = line.split(|byte| *byte == 0);
            words.any(|word| word == folder.as_bytes())
        })
    }

    /// Starts the agent, and opens a session with it.
    ///
    /// # Errors
    /// The agent does not start, or does not respond.
    pub async fn live(&mut self) -> Result<Life, Failure> {
        self.lives += 1;
        let listener = TcpListener::bind("127.0.0.1:0").await.map_err(failed)?;
        let port = listener.local_addr().map_err(failed)?.port();
        let (accepted, mut connections) = mpsc::channel(1);
        let (serving, served) = stop::pair();
        let me = identity(NodeId(1), true);
        let policy = Reach::Loopback.into();
        tokio::spawn(shoal_peer::serve(
            listener, me, policy, None, accepted, served,
        ));
        let (_masters, masters) = watch::channel(vec![HostPort::new("127.0.0.1", port)]);
        let (stopper, stopped) = stop::pair();
        let executor = AgentRuntime::start(self.config()?, masters, stopped).map_err(failed)?;
        let connection = tokio::time::timeout(PATIENCE, connections.recv()).await;
        let connection = connection.ok().flatten();
        let mut life = Life {
            received: VecDeque::new(),
            executor,
            stopper,
            connection: connection.ok_or_else(|| failed("the agent did not open a session"))?,
            fence: Fence {
                incarnation: Incarnation(1),
                epoch: Epoch(self.lives),
                index: Index(self.lives),
            },
            _serving: serving,
        };
        let first = life.hear().await?;
        if !matches!(first, AgentMessage::Hello(_)) {
            return Err(failed("the agent's first message was not Hello"));
        }
        let (cluster, agent, fence) = (CLUSTER, AGENT, life.fence);
        life.say(MasterMessage::Welcome {
            cluster,
            agent,
            fence,
        })
        .await?;
        Ok(life)
    }

    fn config(&self) -> Result<RuntimeConfig, Failure> {
        let name = Name::new("bench").expect("the name is well formed");
        let resources = "cpus:1000;mem:1000000";
        Ok(RuntimeConfig {
            data: self.data(),
            info: AgentInfo {
                node: self.node,
                name,
                http: HostPort::new("127.0.0.1", 5051),
                resources: Resources::parse(resources).expect("they are well formed"),
                attributes: Vec::new(),
                version: Arc::from(env!("CARGO_PKG_VERSION")),
            },
            lends: None,
            generation: Generation(self.lives),
            seed: self.lives,
            identity: identity(self.node, false),
            keeper: KeeperProgram {
                program: shoal_program::path(),
                arguments: vec!["keeper".into()],
                lifeline: Some(self.far.try_clone().map_err(failed)?),
            },
            isolation: Arc::clone(&self.isolation),
            asks_executors: false,
            ends: ExitReports::Plain,
            output_observer: None,
            storage: Storage {
                // A finished task's files are removed by the next garbage collection.
                kept: Duration::ZERO,
                ..Storage::default()
            },
        })
    }

    /// Stops the keeper and all its tasks.
    ///
    /// # Errors
    /// The keeper does not exit.
    pub fn end(self) -> Result<(), Failure> {
        let folder = self.data().join("keeper");
        let end = Request::Shutdown { grace_ms: 0 };
        let mut keeper = Blocking::connect(&folder, PATIENCE).map_err(failed)?;
        keeper.ask(&end).map_err(failed)?;
        keeper.wait_for_end().map_err(failed)
    }
}

fn identity(node: NodeId, master: bool) -> Identity {
    let cluster = Arc::new(OnceLock::new());
    cluster.set(CLUSTER).expect("it is new");
    Identity {
        node,
        generation: Generation(1),
        raft: None,
        roles: NodeRoles {
            master,
            agent: !master,
        },
        name: Name::new("bench").expect("the name is well formed"),
        cluster,
        level: Default::default(),
        trust: None,
        dev_secrets_key: None,
        address: None,
        uplink: None,
    }
}

/// A running agent, as its master sees it.
#[derive(Debug)]
pub struct Life {
    executor: AgentRuntime,
    stopper: Stopper,
    connection: Connection,
    fence: Fence,
    /// Updates that were received together with the last one returned.
    received: VecDeque<StatusUpdate>,
    _serving: Stopper,
}

impl Life {
    /// Launches a program with these demands as the task with this number.
    ///
    /// # Errors
    /// The connection broke.
    pub async fn launch(
        &mut self,
        number: u64,
        program: &str,
        demands: Vec<Demand>,
    ) -> Result<(), Failure> {
        let task = TaskId::new(&format!("t{number}")).expect("the id is well formed");
        let assignment = Assignment {
            key: key(number),
            agent: AGENT,
            role: Role::any(),
            spec: Arc::new(TaskSpec {
                id: task,
                name: Arc::from("bench"),
                resources: Resources::parse("cpus:1;mem:64").expect("they are well formed"),
                command: Some(Command::Exec {
                    program: Arc::from(program),
                    arguments: Vec::new(),
                }),
                environment: shoal_api::Environment::default(),
                user: None,
                kill_grace: None,
                unsupported: None,
                raw: Bytes::new(),
                demands: demands.into(),
            }),
            framework_user: Arc::from(""),
            framework_name: Arc::from("bench"),
        };
        let (fence, assignment) = (self.fence, Arc::new(assignment));
        self.say(MasterMessage::Launch { fence, assignment }).await
    }

    /// Tells the agent to forget the task with this number.
    ///
    /// # Errors
    /// The connection broke.
    pub async fn forget(&mut self, number: u64) -> Result<(), Failure> {
        let (fence, task) = (self.fence, key(number));
        self.say(MasterMessage::Forget { fence, task }).await
    }

    /// The next status update. It is acknowledged as durable at once.
    ///
    /// # Errors
    /// No update arrives within a minute.
    pub async fn update(&mut self) -> Result<StatusUpdate, Failure> {
        let started = Instant::now();
        while started.elapsed() < PATIENCE {
            if let Some(update) = self.received.pop_front() {
                let (task, sequence) = (update.task.clone(), update.sequence);
                self.say(MasterMessage::UpdateDurable { task, sequence })
                    .await?;
                return Ok(update);
            }
            let Ok(heard) = tokio::time::timeout(PING, self.hear()).await else {
                self.say(MasterMessage::Ping).await?;
                continue;
            };
            self.received.extend(heard?.updates().iter().cloned());
        }
        Err(failed("the agent sent no task status update"))
    }

    /// Waits until the agent has processed all messages.
    ///
    /// # Errors
    /// That takes more than a minute.
    pub async fn settle(&mut self) -> Result<(), Failure> {
        self.say(MasterMessage::Ping).await?;
        let answered = async {
            while !matches!(self.hear().await?, AgentMessage::Pong) {}
            Ok::<_, Failure>(())
        };
        let answered = tokio::time::timeout(PATIENCE, answered).await;
        answered.map_err(|_| failed("the agent did not respond to a ping"))?
    }

    async fn say(&mut self, message: MasterMessage) -> Result<(), Failure> {
        let bytes = postcard::to_vec(&message).map_err(failed)?;
        let mut bytes = vec![Bytes::from(bytes)];
        let written = self.connection.writer.write(&mut bytes).await;
        written.map_err(failed)
    }

    async fn hear(&mut self) -> Result<AgentMessage, Failure> {
        let bytes = self.connection.reader.next().await.map_err(failed)?;
        let bytes = bytes.ok_or_else(|| failed("the agent closed its session"))?;
        postcard::from_bytes(&bytes).map_err(failed)
    }

    /// Stops the agent. Its tasks keep running.
    ///
    /// # Errors
    /// The agent does not stop cleanly.
    pub async fn end(mut self) -> Result<(), Failure> {
        self.stopper.stop();
        let ended = tokio::time::timeout(PATIENCE, self.executor.ended()).await;
        let ended = ended.map_err(|_| failed("the agent did not stop in time"))?;
        ended.map_err(failed)
    }
}

fn key(number: u64) -> TaskKey {
    TaskKey {
        framework: FrameworkId::new("bench").expect("the id is well formed"),
        task: TaskId::new(&format!("t{number}")).expect("the id is well formed"),
        launch: LaunchIndex(number + 1),
    }
}
