//! The keeper's event loop: one thread that polls clients, signals, task output and timers.

mod connection;
pub(crate) mod handover;
mod lock;

use std::fs::File;
use std::io;
use std::os::fd::{AsFd as _, OwnedFd};
use std::path::Path;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{Mode, OFlags};
use rustix::net::{AddressFamily, SocketAddrUnix, SocketFlags, SocketType};
use rustix::process::Signal;

use crate::cgroups::accounting::Accountant;
use crate::protocol::{
    Account, Body, Confinement, Request, Runtime, SOCKET, Seclusion, Spec, Task, VERSION,
};
use crate::runtime::launcher::Launch;
use crate::server::connection::Connection;
use crate::server::handover::State;
use crate::server::lock::DirectoryLock;
use crate::stdio::relay::{Relays, Sources};
use crate::sys::{descriptors, procfs, signals};
use crate::tasks::journal::Journal;
use crate::tasks::lease::Leases;
use crate::tasks::supervisor::{NotRunning, Supervisor};
use crate::tasks::termination::Termination;
use crate::{KeeperError, Options, limits, log_line};

/// The name of the journal in the keeper's directory.
const JOURNAL: &str = "journal";

/// A running keeper.
#[derive(Debug)]
pub(crate) struct Server {
    tasks: Supervisor,
    signals: OwnedFd,
    listener: OwnedFd,
    /// Whether the keeper shuts down when standard input closes.
    lifeline: bool,
    clients: Vec<Connection>,
    shutdown: Option<Shutdown>,
    /// Since when it has had neither clients nor running tasks.
    idle_since: Option<Instant>,
    directory: DirectoryLock,
}

/// The phase of a shutdown.
#[derive(Clone, Copy, Debug)]
enum Shutdown {
    /// TERM was sent. KILL follows at this time.
    Graceful(Instant),
    /// KILL was sent. The keeper exits at this time at the latest.
    Forced(Instant),
}

/// The result of one `poll`.
#[derive(Debug, Default)]
struct Ready {
    signals: bool,
    listener: bool,
    output: bool,
    lifeline: bool,
    clients: Vec<(usize, PollFlags)>,
    adopted: Vec<String>,
}

impl Server {
    pub fn start(options: &Options) -> Result<Server, KeeperError> {
        let environment =
            |what: &'static str| move |error: io::Error| KeeperError::Environment(what, error);
        let directory = DirectoryLock::take(&options.dir)?;
        let signals = become_subreaper()?;
        let (journal, records) = Journal::open(&options.dir.join(JOURNAL))
            .map_err(environment("opening the journal"))?;
        let relays = Relays::recover(&options.dir, &Sources::new())
            .map_err(environment("resuming the output of tasks"))?;
        let tasks = Supervisor::recover(journal, records, relays)
            .map_err(environment("reading the journal"))?;
        let listener = listen(&options.dir)
            .map_err(|error| KeeperError::Environment("listening", error.into()))?;
        Ok(Server::of(options, directory, signals, tasks, listener))
    }

    /// Resumes after an in-place upgrade. Clients must reconnect.
    pub fn resume(options: &Options, state: State) -> Result<Server, KeeperError> {
        let failed =
            |error: io::Error| KeeperError::Environment("resuming from the previous keeper", error);
        let inherited = |number: i32| descriptors::inherited(number).map_err(failed);
        let directory = DirectoryLock::inherited(&options.dir, inherited(state.lock)?);
        let signals = become_subreaper()?;
        let journal = File::from(inherited(state.journal)?);
        let journal = Journal::inherited(&options.dir.join(JOURNAL), journal).map_err(failed)?;
        let relays = Relays::recover(&options.dir, &state.relays).map_err(failed)?;
        let (children, terminations) = (state.children, state.terminations);
        let tasks = Supervisor::new(journal, state.records, children, terminations, relays);
        let mut tasks = tasks.map_err(failed)?;
        // No client is connected yet. The first listing reports the tasks that exited during the upgrade.
        tasks.reap();
        tasks.leases = Leases::resume(state.leases).map_err(failed)?;
        let listener = inherited(state.listener)?;
        Ok(Server::of(options, directory, signals, tasks, listener))
    }

    fn of(
        options: &Options,
        directory: DirectoryLock,
        signals: OwnedFd,
        tasks: Supervisor,
        listener: OwnedFd,
    ) -> Server {
        Server {
            tasks,
            signals,
            listener,
            lifeline: options.lifeline,
            clients: Vec::new(),
            shutdown: None,
            idle_since: None,
            directory,
        }
    }

    /// Runs until a shutdown has completed, or the keeper has been idle for [`limits::IDLE`].
    pub fn run(&mut self) -> io::Result<()> {
        loop {
            let ready = self.wait()?;
            if ready.signals {
                self.take_signals();
            }
            if ready.output {
                self.tasks.relays.pump();
            }
            if ready.lifeline && is_stdin_closed() {
                self.lifeline = false;
                log_line("standard input was closed: stopping all tasks");
                self.shut_down(limits::ORPHANED_GRACE);
            }
            for key in ready.adopted {
                if let Some(task) = self.tasks.adopted_ended(&key) {
                    self.publish(&task, None);
                }
            }
            if ready.listener {
                self.accept();
            }
            for (at, flags) in ready.clients {
                if flags.intersects(PollFlags::IN | PollFlags::HUP | PollFlags::ERR) {
                    self.clients[at].fill();
                    self.serve(at);
                }
            }
            self.tasks.enforce_leases();
            for (task, account) in self.tasks.advance_terminations() {
                self.publish(&task, account.as_ref());
            }
            for client in &mut self.clients {
                client.flush();
            }
            self.clients.retain(|client| !client.is_broken());
            if !self.clients.iter().any(|client| client.wants_accounts) {
                self.tasks.accountant = None;
            }
            self.tasks.cgroups.tick();
            self.tasks.launcher.tick();
            if self.is_abandoned() {
                log_line("the agent's directory was removed or replaced: stopping all tasks");
                self.shut_down(limits::ORPHANED_GRACE);
            }
            if self.advance_shutdown() || self.has_idled_out() {
                self.tasks.cgroups.shut_down();
                return Ok(());
            }
        }
    }

    fn wait(&self) -> io::Result<Ready> {
        let mut fds = vec![
            PollFd::new(&self.signals, PollFlags::IN),
            PollFd::new(&self.listener, PollFlags::IN),
            PollFd::new(self.tasks.relays.descriptor(), PollFlags::IN),
        ];
        let fixed = fds.len();
        for client in &self.clients {
            let mut flags = PollFlags::IN;
            flags.set(PollFlags::OUT, client.has_output());
            fds.push(PollFd::from_borrowed_fd(client.socket(), flags));
        }
        let adopted: Vec<(&str, &OwnedFd)> = self.tasks.registry().adopted().collect();
        for (_, watch) in &adopted {
            fds.push(PollFd::from_borrowed_fd(watch.as_fd(), PollFlags::IN));
        }
        let lifeline = fds.len();
        if self.lifeline {
            fds.push(PollFd::from_borrowed_fd(
                rustix::stdio::stdin(),
                PollFlags::IN,
            ));
        }
        match poll(&mut fds, self.timeout().as_ref()) {
            Ok(_) | Err(rustix::io::Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
        let events: Vec<PollFlags> = fds.iter().map(PollFd::revents).collect();
        let clients = fixed..fixed + self.clients.len();
        Ok(Ready {
            signals: !events[0].is_empty(),
            listener: !events[1].is_empty(),
            output: !events[2].is_empty(),
            lifeline: events.get(lifeline).is_some_and(|e| !e.is_empty()),
            adopted: adopted
                .iter()
                .zip(&events[clients.end..])
                .filter(|(_, events)| !events.is_empty())
                .map(|((key, _), _)| (*key).to_owned())
                .collect(),
            clients: events[clients]
                .iter()
                .copied()
                .enumerate()
                .filter(|(_, events)| !events.is_empty())
                .collect(),
        })
    }

    fn timeout(&self) -> Option<Timespec> {
        let idle_until = self.idle_since.map(|since| since + limits::IDLE);
        let until = match self.shutdown {
            Some(Shutdown::Graceful(until) | Shutdown::Forced(until)) => Some(until),
            None if self.clients.is_empty() => {
                let check = Instant::now() + limits::DIRECTORY_CHECK;
                Some(idle_until.map_or(check, |until| until.min(check)))
            }
            None => idle_until,
        };
        let tasks = &self.tasks;
        let timers = [
            tasks.cgroups.next_deadline(),
            tasks.launcher.next_deadline(),
        ];
        let until = until.into_iter().chain(timers.into_iter().flatten()).min();
        let wait = until.map(|until| until.saturating_duration_since(Instant::now()));
        let terminations = tasks.terminations().values().map(Termination::wait);
        let leases = tasks.leases.remaining().map(|_| limits::LEASE_CHECK);
        Timespec::try_from(terminations.chain(wait).chain(leases).min()?).ok()
    }

    fn take_signals(&mut self) {
        let mut bytes = [0; 4096];
        let mut has_term = false;
        while let Ok(length) = rustix::io::read(&self.signals, &mut bytes) {
            has_term |= signals::contains_term(&bytes[..length]);
            if length < bytes.len() {
                break;
            }
        }
        // An init system signals the keeper and its tasks together, so these children may have been interrupted.
        if has_term {
            self.shut_down(limits::SHUTDOWN_GRACE);
        }
        self.reap();
    }

    fn reap(&mut self) {
        for (task, account) in self.tasks.reap() {
            self.publish(&task, account.as_ref());
        }
    }

    /// Sends an event to all subscribers.
    fn publish(&mut self, task: &Task, account: Option<&Account>) {
        for client in self.clients.iter_mut().filter(|c| c.subscribed) {
            let body = match account.filter(|_| client.wants_accounts) {
                Some(account) => Body::Accounted(task.clone(), account.clone()),
                None => Body::Task(task.clone()),
            };
            client.send(0, body);
        }
    }

    fn accept(&mut self) {
        let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
        // If the client has disconnected or no descriptor is free, retrying is up to the client.
        if let Ok(socket) = rustix::net::accept_with(&self.listener, flags)
            && self.clients.len() < limits::CLIENTS
        {
            self.clients.push(Connection::new(socket));
        }
    }

    fn serve(&mut self, at: usize) {
        while let Some((number, request)) = self.clients[at].next() {
            let body = self.answer(at, request);
            self.clients[at].send(number, body);
        }
    }

    fn answer(&mut self, at: usize, request: Request) -> Body {
        let client = &mut self.clients[at];
        if let Request::Hello { version } = request {
            client.greeted = true;
            return Body::Hello {
                version: version.min(VERSION),
                pid: std::process::id(),
                stopping: self.shutdown.is_some(),
            };
        }
        if !client.greeted {
            return Body::Refused("the first request must be a hello".into());
        }
        let (open, plain) = (Seclusion::default(), Runtime::default());
        match request {
            Request::Hello { .. } => unreachable!("answered above"),
            Request::Spawn { key, spec } => {
                self.spawn(&key, &spec, &Confinement::default(), &open, &plain)
            }
            Request::Confine {
                key,
                spec,
                confinement,
            } => self.spawn(&key, &spec, &confinement, &open, &plain),
            Request::Seclude {
                key,
                spec,
                confinement,
                seclusion,
            } => self.spawn(&key, &spec, &confinement, &seclusion, &plain),
            Request::Launch {
                key,
                spec,
                confinement,
                seclusion,
                runtime,
            } => self.spawn(&key, &spec, &confinement, &seclusion, &runtime),
            Request::Signal { key, signal } => match signal_of(signal) {
                Some(signal) => done(self.tasks.signal(&key, signal)),
                None => Body::Refused(format!("unknown signal {signal}")),
            },
            Request::Terminate { key, grace_ms } => {
                done(self.tasks.terminate(&key, Duration::from_millis(grace_ms)))
            }
            Request::List => Body::Tasks(self.tasks.registry().list()),
            Request::Subscribe => {
                client.subscribed = true;
                Body::Tasks(self.tasks.registry().list())
            }
            Request::Forget { key } => match self.tasks.forget(&key) {
                true => Body::Done,
                false => Body::Refused(format!("task {key} is still running")),
            },
            Request::Shutdown { grace_ms } => {
                self.shut_down(Duration::from_millis(grace_ms));
                Body::Done
            }
            Request::Lease { key, deadlines } => {
                self.tasks.leases.set(key, deadlines);
                Body::Done
            }
            Request::Upgrade { program } => self.upgrade(&program),
            Request::Account { files } => self.account(at, files),
            Request::Stack { folder, layers } => {
                self.tasks.launcher.prepare_overlay(folder, layers);
                Body::Done
            }
        }
    }

    fn account(&mut self, at: usize, files: Vec<String>) -> Body {
        match Accountant::new(files) {
            Ok(accountant) => {
                self.clients[at].wants_accounts = true;
                self.tasks.accountant = Some(accountant);
                Body::Done
            }
            Err(why) => Body::Refused(why),
        }
    }

    fn spawn(
        &mut self,
        key: &str,
        spec: &Spec,
        confinement: &Confinement,
        seclusion: &Seclusion,
        runtime: &Runtime,
    ) -> Body {
        if self.shutdown.is_some() {
            return Body::Ending;
        }
        let spawned = self.tasks.spawn(Launch {
            key,
            spec,
            confinement,
            seclusion,
            runtime,
        });
        spawned.map_or_else(Body::Refused, Body::Task)
    }

    /// Executes another binary. Returns only on failure.
    fn upgrade(&mut self, program: &str) -> Body {
        if self.shutdown.is_some() {
            return Body::Ending;
        }
        for client in &mut self.clients {
            client.flush();
        }
        let Err(why) = handover::upgrade(program, &self.directory, &self.listener, &self.tasks);
        log_line(format_args!(
            "cannot upgrade the keeper to {program}: {why}"
        ));
        Body::Refused(why.to_string())
    }

    /// Begins the shutdown, or shortens its grace period.
    fn shut_down(&mut self, grace: Duration) {
        let until = Instant::now() + grace;
        match &mut self.shutdown {
            Some(Shutdown::Graceful(earlier)) => *earlier = until.min(*earlier),
            Some(Shutdown::Forced(_)) => {}
            None => {
                self.tasks.terminate_all(grace);
                self.shutdown = Some(Shutdown::Graceful(until));
            }
        }
    }

    /// Whether no agent is connected and none can connect. An existing connection works without the directory.
    fn is_abandoned(&self) -> bool {
        self.shutdown.is_none() && self.clients.is_empty() && self.directory.is_lost()
    }

    /// Updates the idle timer, and returns whether it has expired.
    fn has_idled_out(&mut self) -> bool {
        if !self.clients.is_empty() || self.tasks.is_running() {
            self.idle_since = None;
            return false;
        }
        let since = *self.idle_since.get_or_insert_with(Instant::now);
        since.elapsed() >= limits::IDLE
    }

    /// Advances a shutdown in progress. Returns true when the keeper can exit.
    fn advance_shutdown(&mut self) -> bool {
        let Some(shutdown) = self.shutdown else {
            return false;
        };
        let now = Instant::now();
        match shutdown {
            Shutdown::Graceful(until) if now < until && self.tasks.is_running() => false,
            Shutdown::Graceful(_) => {
                self.shutdown = Some(Shutdown::Forced(now + limits::SHUTDOWN_LAST));
                self.kill_all()
            }
            Shutdown::Forced(until) => self.kill_all() || now >= until,
        }
    }

    /// Sends KILL to all tasks and their orphans. Returns true if no process is left.
    fn kill_all(&mut self) -> bool {
        self.tasks.kill_all();
        self.reap();
        let orphans = procfs::living_children(std::process::id());
        for &number in &orphans {
            if let Some(pid) = procfs::pid(number) {
                // A child's pid cannot be reused until it is reaped.
                let _ = rustix::process::kill_process(pid, Signal::KILL);
            }
        }
        orphans.is_empty() && !self.tasks.is_running()
    }
}

/// Prepares this process to be the parent and subreaper of tasks. Returns its signalfd.
fn become_subreaper() -> Result<OwnedFd, KeeperError> {
    if let Err(error) = descriptors::set_all_cloexec() {
        // Not fatal: the agent's descriptors are close-on-exec already.
        log_line(format_args!(
            "inherited descriptors stay open in tasks: {error}"
        ));
    }
    // A new session keeps terminal signals from the tasks. The call fails if the keeper already leads one.
    let _ = rustix::process::setsid();
    rustix::process::umask(Mode::from_raw_mode(0o077));
    rustix::process::set_child_subreaper(Some(rustix::process::getpid()))
        .map_err(|error| KeeperError::Environment("becoming a subreaper", error.into()))?;
    signals::signals()
        .map_err(|error| KeeperError::Environment("setting up signal handling", error))
}

fn done(result: Result<(), NotRunning>) -> Body {
    result.map_or(Body::NoSuchTask, |()| Body::Done)
}

fn signal_of(number: u8) -> Option<Signal> {
    Signal::from_named_raw(i32::from(number))
}

/// Whether standard input is closed. Any data on it is discarded.
fn is_stdin_closed() -> bool {
    let mut ignored = [0; 64];
    matches!(
        rustix::io::read(rustix::stdio::stdin(), &mut ignored),
        Ok(0) | Err(_)
    )
}

fn listen(dir: &Path) -> rustix::io::Result<OwnedFd> {
    // A socket path has at most 107 bytes, so it goes through a descriptor of the directory.
    let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
    let directory = rustix::fs::open(dir, flags, Mode::empty())?;
    let name = crate::socket_path(&directory);
    match rustix::fs::unlinkat(&directory, SOCKET, rustix::fs::AtFlags::empty()) {
        Ok(()) | Err(rustix::io::Errno::NOENT) => {}
        Err(error) => return Err(error),
    }
    let listener = rustix::net::socket_with(
        AddressFamily::UNIX,
        SocketType::STREAM,
        SocketFlags::CLOEXEC | SocketFlags::NONBLOCK,
        None,
    )?;
    rustix::net::bind(&listener, &SocketAddrUnix::new(name.as_str())?)?;
    rustix::net::listen(&listener, 16)?;
    Ok(listener)
}
