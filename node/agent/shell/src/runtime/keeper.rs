//! The connection to the keeper: starts a keeper if none runs, and reconnects to one that does.
//!
//! Each connection has an *epoch*. An order carries the epoch in which it was issued, and is dropped in a later one.
//! After each connection the keeper lists its tasks, and the state machine repeats the missing orders.

use std::collections::{BTreeSet, VecDeque};
use std::ffi::OsString;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::str::FromStr as _;
use std::sync::Arc;
use std::time::Instant;

use shoal_agent::{End, Failure, KeeperEvent, KeeperTask, Process};
use shoal_api::task::Exit;
use shoal_api::usage::Used;
use shoal_api::{FrameworkId, LaunchIndex, TaskId, TaskKey, Timestamp};
use shoal_keeper::protocol::{
    self, ACCOUNTS, Answer, Body, Frames, Request, UPGRADES, VERSION, frame,
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::process::{Child, Command};
use tokio::sync::mpsc;

use super::cgroups::{scope, stats, unit};
use crate::limits;

/// How a keeper is started.
#[derive(Debug)]
pub struct KeeperProgram {
    pub program: PathBuf,
    /// Its arguments before `--dir DIR`.
    pub arguments: Vec<OsString>,
    /// The keeper's standard input. The keeper exits when it closes.
    pub lifeline: Option<OwnedFd>,
}

/// Why a task does not start under an old keeper: running it without its limits would be worse.
const OLD: &str = "this agent's keeper is an older version that does not support the requested \
    isolation: wait until its tasks end and it is replaced, or disable isolation (isolation = \
    \"posix\")";

const NO_LEASES: &str = "this agent's keeper is an older version that cannot enforce `exclusive`: restart the agent to upgrade it";

/// What the keeper reports when a task exits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExitReports {
    /// The exit status.
    Plain,
    /// The exit status and the resource usage.
    Measured,
}

/// Numbers the connections to the keeper.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeeperEpoch(u64);

/// A keeper event, with the details that only the shell needs.
#[derive(Clone, Debug)]
pub struct KeeperUpdate {
    /// Orders that result from the event carry this epoch.
    pub epoch: KeeperEpoch,
    pub event: KeeperEvent,
    /// The event's running tasks, each with its first process.
    pub running: Vec<(TaskKey, u32)>,
    /// The usage of an exited task, if it was measured.
    pub used: Option<Box<Used>>,
}

/// A request to the keeper about one task.
#[derive(Debug)]
pub struct Order {
    /// The epoch in which it was issued.
    pub epoch: KeeperEpoch,
    pub task: TaskKey,
    pub request: Request,
}

/// A task's key as the keeper knows it.
pub fn key_text(task: &TaskKey) -> String {
    task.to_string()
}

/// The reverse of [`key_text`].
fn key_of(text: &str) -> Option<TaskKey> {
    // A framework's id has no slash, and the last `@` is ours.
    let (framework, rest) = text.split_once('/')?;
    let (task, launch) = rest.rsplit_once('@')?;
    Some(TaskKey {
        framework: FrameworkId::from_str(framework).ok()?,
        task: TaskId::written(task).ok()?,
        launch: LaunchIndex(launch.parse().ok()?),
    })
}

/// Maintains a connection to the keeper in `dir` until `orders` closes.
pub async fn run(
    dir: PathBuf,
    program: KeeperProgram,
    ends: ExitReports,
    mut orders: mpsc::Receiver<Order>,
    update: mpsc::Sender<KeeperUpdate>,
) {
    let mut starter = Starter {
        dir,
        program,
        process: None,
        upgraded: false,
        replaced: false,
    };
    let mut epoch = KeeperEpoch(0);
    loop {
        let connected = tokio::select! {
            connected = starter.connect() => connected,
            () = drop_orders(&mut orders) => return,
        };
        epoch = KeeperEpoch(epoch.0 + 1);
        let mut link = Link::new(connected, epoch, &update);
        let closed = tokio::select! {
            closed = link.serve(ends, &mut orders) => closed,
            never = scope::maintain() => match never {},
        };
        match closed {
            Ok(Closed::Orders) => return,
            Ok(Closed::Keeper) => {
                starter.replaced = true;
                tracing::info!("replacing an idle keeper of a different build");
            }
            Err(error) => tracing::warn!(%error, "lost the connection to the keeper"),
        }
        let event = KeeperEvent::Lost;
        let lost = KeeperUpdate {
            epoch,
            event,
            running: Vec::new(),
            used: None,
        };
        if update.send(lost).await.is_err() {
            return;
        }
    }
}

/// Discards orders while disconnected, because their epoch is over. Returns when the channel closes.
async fn drop_orders(orders: &mut mpsc::Receiver<Order>) {
    while orders.recv().await.is_some() {}
}

/// Finds or starts a keeper.
struct Starter {
    dir: PathBuf,
    program: KeeperProgram,
    /// The keeper that this agent started last.
    process: Option<Child>,
    /// Whether an in-place upgrade was requested. It is tried only once.
    upgraded: bool,
    /// Whether an outdated keeper was shut down. That is also done only once.
    replaced: bool,
}

impl Starter {
    /// Retries until a handshake succeeds.
    async fn connect(&mut self) -> Connected {
        let mut wait = limits::KEEPER_RETRY_MIN;
        let mut next_log = Instant::now() + limits::KEEPER_LOG_INTERVAL;
        loop {
            let error = match self.try_connect().await {
                Ok(connected) => return connected,
                Err(error) => error,
            };
            let started = self.start_if_none();
            if Instant::now() >= next_log {
                next_log = Instant::now() + limits::KEEPER_LOG_INTERVAL;
                let log = self.dir.join("keeper.log");
                match started {
                    Ok(()) => {
                        tracing::error!(%error, log = %log.display(), "cannot reach the keeper");
                    }
                    Err(error) => tracing::error!(%error, "cannot start the keeper"),
                }
            }
            tokio::time::sleep(wait).await;
            wait = (wait * 2).min(limits::KEEPER_RETRY_MAX);
        }
    }

    async fn try_connect(&mut self) -> io::Result<Connected> {
        let mut connected = self.handshake().await?;
        if !scope::admit(connected.pid).await? && self.program.lifeline.is_none() {
            // A keeper with a lifeline exits with this process, so it can stay in the unit.
            unit::leave_unit(connected.pid);
        }
        if !self.upgraded && self.is_of_another_build(connected.pid) {
            self.upgraded = true;
            connected = self.upgrade(connected).await?;
        }
        connected.is_outdated = !self.replaced && self.is_of_another_build(connected.pid);
        Ok(connected)
    }

    /// Upgrades the keeper in place to this agent's binary, if it supports that.
    async fn upgrade(&self, connected: Connected) -> io::Result<Connected> {
        let pid = connected.pid;
        if connected.version < UPGRADES {
            tracing::info!(
                pid,
                "the keeper stays on an older build until its tasks end"
            );
            return Ok(connected);
        }
        match upgrade(connected.socket, &self.program.program).await {
            Ok(()) => tracing::info!(pid, "upgraded the keeper to the build of this agent"),
            Err(error) => {
                tracing::warn!(%error, pid, "the keeper stays on a different build until its tasks end");
            }
        }
        self.handshake().await
    }

    async fn handshake(&self) -> io::Result<Connected> {
        let directory = File::open(&self.dir)?;
        let mut socket = UnixStream::connect(shoal_keeper::socket_path(&directory)).await?;
        let answer = ask(&mut socket, &Request::Hello { version: VERSION }).await?;
        match answer {
            Some(Body::Hello { stopping: true, .. }) => {
                Err(io::Error::other("the previous keeper is exiting"))
            }
            Some(Body::Hello { version, pid, .. }) => {
                tracing::debug!(version, pid, "connected to the keeper");
                Ok(Connected {
                    socket,
                    version,
                    pid,
                    is_outdated: false,
                })
            }
            Some(other) => Err(io::Error::other(format!(
                "expected a hello from the keeper, got {other:?}"
            ))),
            None => Err(io::ErrorKind::UnexpectedEof.into()),
        }
    }

    /// Whether a keeper runs another file than the one that this agent would start. A trial leaves any keeper in place.
    fn is_of_another_build(&self, keeper: u32) -> bool {
        let file = |path: &Path| {
            let file = fs::metadata(path).ok()?;
            Some((file.dev(), file.ino()))
        };
        let runs = file(Path::new(&format!("/proc/{keeper}/exe")));
        let own = file(&self.program.program);
        runs.is_some() && own.is_some() && runs != own && !shoal_host::trial::is_active()
    }

    /// Starts a keeper unless the previous child still runs. A second keeper in the same directory exits at once, so
    /// a redundant start is harmless.
    fn start_if_none(&mut self) -> io::Result<()> {
        if let Some(process) = &mut self.process {
            match process.try_wait()? {
                None => return Ok(()),
                Some(status) => tracing::debug!(%status, "a keeper process exited"),
            }
        }
        let log = OpenOptions::new()
            .create(true)
            .append(true)
            .open(self.dir.join("keeper.log"))?;
        let mut command =
            Command::new(shoal_program::previous().unwrap_or(self.program.program.clone()));
        command
            .arg0(shoal_program::NAME)
            .args(&self.program.arguments)
            .arg("--dir")
            .arg(&self.dir);
        match &self.program.lifeline {
            Some(lifeline) => {
                command.arg("--lifeline");
                command.stdin(Stdio::from(lifeline.try_clone()?));
            }
            None => {
                command.stdin(Stdio::null());
            }
        }
        command.stdout(Stdio::null()).stderr(Stdio::from(log));
        // The keeper must outlive the agent.
        command.kill_on_drop(false).current_dir("/");
        let process = command.spawn()?;
        if let Some(pid) = process.id() {
            // Restore the descriptor limit before any task can inherit it.
            shoal_host::descriptors::restore(pid);
        }
        self.process = Some(process);
        Ok(())
    }
}

/// Asks the keeper to execute `program`. On success it closes the connection.
async fn upgrade(mut socket: UnixStream, program: &Path) -> io::Result<()> {
    // In the keeper, `/proc/self` is a different process.
    let program = match program.strip_prefix("/proc/self") {
        Ok(rest) => Path::new("/proc")
            .join(std::process::id().to_string())
            .join(rest),
        Err(_) => program.to_owned(),
    };
    let program = program.display().to_string();
    match ask(&mut socket, &Request::Upgrade { program }).await? {
        None => Ok(()),
        Some(Body::Refused(why)) => Err(io::Error::other(why)),
        Some(other) => Err(io::Error::other(format!(
            "unexpected response from the keeper: {other:?}"
        ))),
    }
}

/// Sends a request while no other is pending. Returns `None` if the keeper disconnects.
async fn ask(socket: &mut UnixStream, request: &Request) -> io::Result<Option<Body>> {
    socket.write_all(&encode(request)?).await?;
    let mut frames = Frames::default();
    let mut bytes = [0; 1024];
    loop {
        if let Some(answer) = frames.take::<Answer>().map_err(io::Error::other)? {
            return Ok(Some(answer.body));
        }
        match socket.read(&mut bytes).await? {
            0 => return Ok(None),
            length => frames.push(&bytes[..length]),
        }
    }
}

/// A connection after its handshake.
struct Connected {
    socket: UnixStream,
    /// The keeper's protocol version.
    version: u32,
    pid: u32,
    /// Whether to replace the keeper with this build once it has no running task.
    is_outdated: bool,
}

/// Why a connection ended without an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Closed {
    /// The channel of orders has closed.
    Orders,
    /// The keeper was asked to shut down.
    Keeper,
}

/// The connection of one epoch.
struct Link<'a> {
    socket: UnixStream,
    version: u32,
    epoch: KeeperEpoch,
    update: &'a mpsc::Sender<KeeperUpdate>,
    frames: Frames,
    /// The number of the last answered request. The handshake is number 1.
    answered_to: u64,
    waiting: VecDeque<Option<TaskKey>>,
    /// The keys of the running tasks. Tracked only for an outdated keeper.
    draining: Option<BTreeSet<String>>,
    /// Tasks that must not start, because this keeper is too old for their lease.
    unleased: BTreeSet<TaskKey>,
}

impl<'a> Link<'a> {
    fn new(
        connected: Connected,
        epoch: KeeperEpoch,
        update: &'a mpsc::Sender<KeeperUpdate>,
    ) -> Link<'a> {
        Link {
            socket: connected.socket,
            version: connected.version,
            epoch,
            update,
            frames: Frames::default(),
            answered_to: 1,
            waiting: VecDeque::new(),
            draining: connected.is_outdated.then(BTreeSet::new),
            unleased: BTreeSet::new(),
        }
    }

    /// Exchanges orders and answers until the connection breaks, `orders` closes or an outdated keeper is idle.
    async fn serve(
        &mut self,
        ends: ExitReports,
        orders: &mut mpsc::Receiver<Order>,
    ) -> io::Result<Closed> {
        let mut out = Vec::new();
        if ends == ExitReports::Measured && self.version >= ACCOUNTS {
            let files = stats::ACCOUNTED.map(str::to_owned).into();
            out = encode(&Request::Account { files })?;
            self.waiting.push_back(None);
        }
        out.extend(encode(&Request::Subscribe)?);
        self.waiting.push_back(None);
        let mut given = Vec::new();
        let mut bytes = vec![0; 64 * 1024];
        loop {
            while let Some(answer) = self.frames.take::<Answer>().map_err(io::Error::other)? {
                self.answered(answer).await?;
            }
            if self.is_idle() {
                // Any further order of this epoch is dropped, and repeated for the next keeper.
                let end = Request::Shutdown { grace_ms: 0 };
                self.socket.write_all(&encode(&end)?).await?;
                return Ok(Closed::Keeper);
            }
            let (mut reader, mut writer) = self.socket.split();
            tokio::select! {
                count = orders.recv_many(&mut given, limits::ORDERS_AT_ONCE) => {
                    if count == 0 {
                        return Ok(Closed::Orders);
                    }
                    for order in given.drain(..) {
                        self.order(order, &mut out).await?;
                    }
                }
                written = writer.write(&out), if !out.is_empty() => {
                    out.drain(..written?);
                }
                read = reader.read(&mut bytes) => match read? {
                    0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                    length => self.frames.push(&bytes[..length]),
                },
            }
        }
    }

    /// Encodes an order into `out`, unless its epoch is stale or the keeper cannot execute it.
    async fn order(&mut self, mut order: Order, out: &mut Vec<u8>) -> io::Result<()> {
        if order.epoch != self.epoch {
            return Ok(());
        }
        if self.version < protocol::CGROUP_NAMESPACES {
            order.request.share_host_cgroups();
        }
        if self.is_too_old_for(&order) {
            order.request = order.request.downgraded();
        }
        if matches!(order.request, Request::Lease { .. }) && self.is_too_old_for(&order) {
            self.unleased.insert(order.task);
            return Ok(());
        }
        let is_stop = matches!(
            order.request,
            Request::Signal { .. } | Request::Terminate { .. } | Request::Forget { .. }
        );
        let is_hint = matches!(order.request, Request::Stack { .. });
        let why = match frame(&order.request) {
            _ if self.is_too_old_for(&order) && is_hint => return Ok(()),
            _ if !is_hint && self.unleased.remove(&order.task) && !is_stop => NO_LEASES.to_owned(),
            _ if self.is_too_old_for(&order) => OLD.to_owned(),
            Ok(bytes) => {
                out.extend(bytes);
                self.waiting.push_back(Some(order.task));
                return Ok(());
            }
            // The keeper would close the connection, which all tasks share, at every retry.
            Err(error) => format!("the task's launch request is too large: {error}"),
        };
        self.report(not_started(order.task, &why), Vec::new(), None)
            .await
    }

    /// Whether the keeper is outdated, and has neither pending requests nor running tasks.
    fn is_idle(&self) -> bool {
        self.waiting.is_empty() && self.draining.as_ref().is_some_and(BTreeSet::is_empty)
    }

    /// Updates the running tasks of an outdated keeper.
    fn track(&mut self, task: &protocol::Task) {
        let Some(draining) = &mut self.draining else {
            return;
        };
        match task.state {
            protocol::State::Running { .. } => {
                draining.insert(task.key.clone());
            }
            protocol::State::Ended { .. } | protocol::State::NotStarted { .. } => {
                draining.remove(&task.key);
            }
        }
    }

    async fn answered(&mut self, answer: Answer) -> io::Result<()> {
        let answered_to = if answer.request == 0 {
            None
        } else {
            self.answered_to += 1;
            if answer.request != self.answered_to {
                return Err(io::Error::other("the keeper responded out of order"));
            }
            let unasked = || io::Error::other("the keeper sent an unexpected response");
            self.waiting.pop_front().ok_or_else(unasked)?
        };
        let mut running = Vec::new();
        let mut used = None;
        if let Body::Accounted(_, account) = &answer.body {
            used = Some(Box::new(stats::used(account)));
        }
        let event = match answer.body {
            Body::Task(task) | Body::Accounted(task, _) => {
                self.track(&task);
                running.extend(process(&task));
                keeper_task(&task).map(KeeperEvent::Task)
            }
            Body::Tasks(tasks) => {
                tasks.iter().for_each(|task| self.track(task));
                running.extend(tasks.iter().filter_map(process));
                let tasks = tasks.iter().filter_map(keeper_task).collect();
                Some(KeeperEvent::Listed(tasks))
            }
            Body::Refused(why) => answered_to.map(|task| not_started(task, &why)),
            // The keeper is shutting down. The request is repeated for the next one.
            Body::Ending => None,
            Body::Hello { .. } | Body::Done | Body::NoSuchTask => None,
        };
        match event {
            Some(event) => self.report(event, running, used).await,
            None => Ok(()),
        }
    }

    async fn report(
        &self,
        event: KeeperEvent,
        running: Vec<(TaskKey, u32)>,
        used: Option<Box<Used>>,
    ) -> io::Result<()> {
        let update = KeeperUpdate {
            epoch: self.epoch,
            event,
            running,
            used,
        };
        let stopped = |_| io::Error::other("the agent has stopped");
        self.update.send(update).await.map_err(stopped)
    }

    /// Whether the keeper's protocol predates a request.
    fn is_too_old_for(&self, order: &Order) -> bool {
        self.version < order.request.since()
    }
}

/// The event for a launch that failed during setup.
pub fn not_started(task: TaskKey, why: &str) -> KeeperEvent {
    KeeperEvent::Task(KeeperTask {
        task,
        process: Process::NotStarted {
            failure: Failure::Setup(Arc::from(why)),
            at: shoal_host::clock::calendar(),
        },
    })
}

fn encode(request: &Request) -> io::Result<Vec<u8>> {
    frame(request).map_err(io::Error::other)
}

/// The first process of a task, while it runs.
fn process(task: &protocol::Task) -> Option<(TaskKey, u32)> {
    match task.state {
        protocol::State::Running { pid, .. } => Some((key_of(&task.key)?, pid)),
        protocol::State::Ended { .. } | protocol::State::NotStarted { .. } => None,
    }
}

fn keeper_task(task: &protocol::Task) -> Option<KeeperTask> {
    let Some(key) = key_of(&task.key) else {
        tracing::warn!(
            key = task.key,
            "the keeper reported a task with an unrecognized key"
        );
        return None;
    };
    let time = Timestamp::from_nanos;
    let process = match &task.state {
        protocol::State::Running { since, .. } => Process::Running {
            since: time(*since),
        },
        protocol::State::Ended { end, at } => Process::Ended {
            end: match end {
                protocol::End::Code(code) => End::Exit(Exit::Code(*code)),
                protocol::End::Signal(signal) => End::Exit(Exit::Signal(*signal)),
                protocol::End::Unknown => End::Unknown,
                protocol::End::OutOfMemory { limit, used } => End::OutOfMemory {
                    limit: *limit,
                    used: *used,
                },
                protocol::End::OutOfProcesses { limit, exit } => End::OutOfProcesses {
                    limit: *limit,
                    exit: match exit {
                        protocol::Exit::Code(code) => Exit::Code(*code),
                        protocol::Exit::Signal(signal) => Exit::Signal(*signal),
                    },
                },
            },
            at: time(*at),
        },
        protocol::State::NotStarted { failure, at } => Process::NotStarted {
            failure: match failure {
                protocol::Failure::Exec(why) => Failure::Exec(Arc::from(why.as_str())),
                protocol::Failure::Setup(why) => Failure::Setup(Arc::from(why.as_str())),
            },
            at: time(*at),
        },
    };
    Some(KeeperTask { task: key, process })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn task_keys_round_trip() {
        for task in ["t", "a@b", "a@1", "x y", "…"] {
            let key = TaskKey {
                framework: FrameworkId::new("d57482ac-0001@x").unwrap(),
                task: TaskId::new(task).unwrap(),
                launch: LaunchIndex(u64::MAX),
            };
            assert_eq!(key_of(&key_text(&key)), Some(key));
        }
        assert_eq!(key_of("nothing"), None);
        assert_eq!(key_of("f/t@x"), None);
    }

    async fn receive(socket: &mut UnixStream, frames: &mut Frames) -> Request {
        let mut bytes = [0; 1024];
        loop {
            if let Some(request) = frames.take().unwrap() {
                return request;
            }
            let length = socket.read(&mut bytes).await.unwrap();
            assert!(length > 0, "the agent hung up");
            frames.push(&bytes[..length]);
        }
    }

    async fn reply(socket: &mut UnixStream, request: u64, body: Body) {
        let bytes = frame(&Answer { request, body }).unwrap();
        socket.write_all(&bytes).await.unwrap();
    }

    #[tokio::test]
    async fn an_old_keeper_is_shut_down_after_its_last_task() {
        let dir = tempfile::tempdir().unwrap();
        let socket = dir.path().join(protocol::SOCKET);
        let listener = tokio::net::UnixListener::bind(socket).unwrap();
        let program = KeeperProgram {
            program: PathBuf::from("/bin/true"),
            arguments: Vec::new(),
            lifeline: Some(File::open("/dev/null").unwrap().into()),
        };
        let (orders, queue) = mpsc::channel(8);
        let (update, mut updates) = mpsc::channel(8);
        tokio::spawn(run(
            dir.path().to_owned(),
            program,
            ExitReports::Plain,
            queue,
            update,
        ));
        let (mut agent, _) = listener.accept().await.unwrap();
        let mut frames = Frames::default();
        let key = "f/t@1".to_owned();
        let task = |state| protocol::Task {
            key: key.clone(),
            state,
        };
        receive(&mut agent, &mut frames).await;
        let hello = Body::Hello {
            version: UPGRADES - 1,
            pid: std::process::id(),
            stopping: false,
        };
        reply(&mut agent, 1, hello).await;
        assert_eq!(receive(&mut agent, &mut frames).await, Request::Subscribe);
        let runs = protocol::State::Running { pid: 7, since: 0 };
        reply(&mut agent, 2, Body::Tasks(vec![task(runs)])).await;
        let epoch = updates.recv().await.unwrap().epoch;
        // Until its last task exits, the keeper gets only ordinary requests.
        let signal = Request::Signal {
            key: key.clone(),
            signal: 15,
        };
        let order = Order {
            epoch,
            task: key_of(&key).unwrap(),
            request: Request::Terminate {
                key: key.clone(),
                grace_ms: 3000,
            },
        };
        orders.send(order).await.unwrap();
        assert_eq!(receive(&mut agent, &mut frames).await, signal);
        let end = protocol::End::Signal(15);
        reply(&mut agent, 3, Body::Done).await;
        let ended = protocol::State::Ended { end, at: 1 };
        reply(&mut agent, 0, Body::Task(task(ended))).await;
        let end = Request::Shutdown { grace_ms: 0 };
        assert_eq!(receive(&mut agent, &mut frames).await, end);
    }
}
