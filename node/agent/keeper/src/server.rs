//! The keeper's event loop: one thread that polls clients, signals, task output and timers.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd as _, OwnedFd};
use std::path::Path;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{Mode, OFlags};
use rustix::net::{AddressFamily, SocketAddrUnix, SocketFlags, SocketType};
use rustix::process::Signal;

use crate::account::Accountant;
use crate::client::Client;
use crate::handover::{self, State};
use crate::home::Home;
use crate::journal::Journal;
use crate::lease::{self, Leases};
use crate::limits;
use crate::process;
use crate::protocol::{
    Account, Body, Confinement, Request, Runtime, SOCKET, Seclusion, Spec, Task, VERSION,
};
use crate::relay::{Relays, Sources};
use crate::spawn;
use crate::table::{NotRunning, Table};
use crate::termination::Termination;
use crate::{KeeperError, Options, complain};

/// The name of the journal in the keeper's directory.
const JOURNAL: &str = "journal";

/// A running keeper.
#[derive(Debug)]
pub(crate) struct Server {
    table: Table,
    signals: OwnedFd,
    listener: OwnedFd,
    /// Whether the keeper shuts down when standard input closes.
    lifeline: bool,
    clients: Vec<Client>,
    ending: Option<Ending>,
    /// Since when it has had neither clients nor running tasks.
    idle_since: Option<Instant>,
    home: Home,
}

/// The phase of a shutdown.
#[derive(Clone, Copy, Debug)]
enum Ending {
    /// TERM was sent. KILL follows at this time.
    Asked(Instant),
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
        let home = Home::take(&options.dir)?;
        let signals = settle()?;
        let (journal, records) = Journal::open(&options.dir.join(JOURNAL))
            .map_err(environment("opening the journal"))?;
        let relays = Relays::recover(&options.dir, &Sources::new())
            .map_err(environment("resuming the output of tasks"))?;
        let table =
            Table::recover(journal, records, relays).map_err(environment("reading the journal"))?;
        let listener = listen(&options.dir)
            .map_err(|error| KeeperError::Environment("listening", error.into()))?;
        Ok(Server::of(options, home, signals, table, listener))
    }

    /// Resumes after an in-place upgrade. Clients must reconnect.
    pub fn resume(options: &Options, state: State) -> Result<Server, KeeperError> {
        let failed =
            |error: io::Error| KeeperError::Environment("resuming from the previous keeper", error);
        let inherited = |number: i32| spawn::inherited(number).map_err(failed);
        let home = Home::held(&options.dir, inherited(state.lock)?);
        let signals = settle()?;
        let journal = File::from(inherited(state.journal)?);
        let journal = Journal::held(&options.dir.join(JOURNAL), journal).map_err(failed)?;
        let relays = Relays::recover(&options.dir, &state.relays).map_err(failed)?;
        let (children, terminations) = (state.children, state.terminations);
        let table = Table::resume(journal, state.records, children, terminations, relays);
        let mut table = table.map_err(failed)?;
        table.leases = Leases::resume(state.leases).map_err(failed)?;
        let listener = inherited(state.listener)?;
        Ok(Server::of(options, home, signals, table, listener))
    }

    fn of(
        options: &Options,
        home: Home,
        signals: OwnedFd,
        table: Table,
        listener: OwnedFd,
    ) -> Server {
        Server {
            table,
            signals,
            listener,
            lifeline: options.lifeline,
            clients: Vec::new(),
            ending: None,
            idle_since: None,
            home,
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
                self.table.relays.pump();
            }
            if ready.lifeline && lifeline_is_cut() {
                self.lifeline = false;
                complain("standard input was closed: stopping all tasks");
                self.end(limits::ORPHANED_GRACE);
            }
            for key in ready.adopted {
                if let Some(task) = self.table.adopted_ended(&key) {
                    self.tell(&task, None);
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
            lease::enforce(&mut self.table);
            for (task, account) in self.table.advance_terminations() {
                self.tell(&task, account.as_ref());
            }
            for client in &mut self.clients {
                client.flush();
            }
            self.clients.retain(|client| !client.is_broken());
            if !self.clients.iter().any(|client| client.wants_accounts) {
                self.table.accountant = None;
            }
            self.table.groups.tidy();
            self.table.spare.tidy();
            self.table.ahead.tidy();
            if self.is_abandoned() {
                complain("the agent's directory was removed or replaced: stopping all tasks");
                self.end(limits::ORPHANED_GRACE);
            }
            if self.has_ended() || self.is_idle_for_long() {
                self.table.groups.leave();
                return Ok(());
            }
        }
    }

    fn wait(&self) -> io::Result<Ready> {
        let mut fds = vec![
            PollFd::new(&self.signals, PollFlags::IN),
            PollFd::new(&self.listener, PollFlags::IN),
            PollFd::new(self.table.relays.descriptor(), PollFlags::IN),
        ];
        let fixed = fds.len();
        for client in &self.clients {
            let mut flags = PollFlags::IN;
            flags.set(PollFlags::OUT, client.has_output());
            fds.push(PollFd::from_borrowed_fd(client.socket(), flags));
        }
        let adopted: Vec<(&str, &OwnedFd)> = self.table.adopted().collect();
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
        let until = match self.ending {
            Some(Ending::Asked(until) | Ending::Forced(until)) => Some(until),
            None if self.clients.is_empty() => {
                let look = Instant::now() + limits::HOME_LOOK;
                Some(idle_until.map_or(look, |until| until.min(look)))
            }
            None => idle_until,
        };
        let table = &self.table;
        let tidy = [table.groups.next(), table.spare.next(), table.ahead.next()];
        let until = until.into_iter().chain(tidy.into_iter().flatten()).min();
        let wait = until.map(|until| until.saturating_duration_since(Instant::now()));
        let terminations = table.terminations().values().map(Termination::wait);
        let leases = table.leases.remaining().map(|_| limits::LEASE_CHECK);
        Timespec::try_from(terminations.chain(wait).chain(leases).min()?).ok()
    }

    fn take_signals(&mut self) {
        let mut bytes = [0; 4096];
        let mut end = false;
        while let Ok(length) = rustix::io::read(&self.signals, &mut bytes) {
            end |= spawn::asks_to_end(&bytes[..length]);
            if length < bytes.len() {
                break;
            }
        }
        // An init system signals the keeper and its tasks together, so these children may have been interrupted.
        if end {
            self.end(limits::SHUTDOWN_GRACE);
        }
        self.reap();
    }

    fn reap(&mut self) {
        for (task, account) in self.table.reap() {
            self.tell(&task, account.as_ref());
        }
    }

    /// Sends an event to all subscribers.
    fn tell(&mut self, task: &Task, account: Option<&Account>) {
        for client in self.clients.iter_mut().filter(|c| c.subscribed) {
            let body = match account.filter(|_| client.wants_accounts) {
                Some(account) => Body::Accounted(task.clone(), account.clone()),
                None => Body::Task(task.clone()),
            };
            client.say(0, body);
        }
    }

    fn accept(&mut self) {
        let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
        // If the client has gone or no descriptor is free, retrying is up to the client.
        if let Ok(socket) = rustix::net::accept_with(&self.listener, flags)
            && self.clients.len() < limits::CLIENTS
        {
            self.clients.push(Client::new(socket));
        }
    }

    fn serve(&mut self, at: usize) {
        while let Some((number, request)) = self.clients[at].next() {
            let body = self.answer(at, request);
            self.clients[at].say(number, body);
        }
    }

    fn answer(&mut self, at: usize, request: Request) -> Body {
        let client = &mut self.clients[at];
        if let Request::Hello { version } = request {
            client.greeted = true;
            return Body::Hello {
                version: version.min(VERSION),
                pid: std::process::id(),
                stopping: self.ending.is_some(),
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
                Some(signal) => done(self.table.signal(&key, signal)),
                None => Body::Refused(format!("unknown signal {signal}")),
            },
            Request::Terminate { key, grace_ms } => {
                done(self.table.terminate(&key, Duration::from_millis(grace_ms)))
            }
            Request::List => Body::Tasks(self.table.list()),
            Request::Subscribe => {
                client.subscribed = true;
                Body::Tasks(self.table.list())
            }
            Request::Forget { key } => match self.table.forget(&key) {
                true => Body::Done,
                false => Body::Refused(format!("task {key} is still running")),
            },
            Request::Shutdown { grace_ms } => {
                self.end(Duration::from_millis(grace_ms));
                Body::Done
            }
            Request::Lease { key, deadlines } => {
                self.table.leases.set(key, deadlines);
                Body::Done
            }
            Request::Upgrade { program } => self.upgrade(&program),
            Request::Account { files } => self.account(at, files),
            Request::Stack { folder, layers } => {
                self.table.ahead.want(folder, layers);
                Body::Done
            }
        }
    }

    fn account(&mut self, at: usize, files: Vec<String>) -> Body {
        match Accountant::new(files) {
            Ok(accountant) => {
                self.clients[at].wants_accounts = true;
                self.table.accountant = Some(accountant);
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
        if self.ending.is_some() {
            return Body::Ending;
        }
        match self.table.spawn(key, spec, confinement, seclusion, runtime) {
            Ok(task) => Body::Task(task),
            Err(why) => Body::Refused(why),
        }
    }

    /// Executes another binary. Returns only on failure.
    fn upgrade(&mut self, program: &str) -> Body {
        if self.ending.is_some() {
            return Body::Ending;
        }
        for client in &mut self.clients {
            client.flush();
        }
        let Err(why) = handover::go_on_as(program, &self.home, &self.listener, &self.table);
        complain(format_args!(
            "cannot upgrade the keeper to {program}: {why}"
        ));
        Body::Refused(why.to_string())
    }

    /// Begins the shutdown, or shortens its grace period.
    fn end(&mut self, grace: Duration) {
        let until = Instant::now() + grace;
        match &mut self.ending {
            Some(Ending::Asked(earlier)) => *earlier = until.min(*earlier),
            Some(Ending::Forced(_)) => {}
            None => {
                self.table.terminate_all(grace);
                self.ending = Some(Ending::Asked(until));
            }
        }
    }

    /// Whether no agent is connected and none can connect. An existing connection works without the directory.
    fn is_abandoned(&self) -> bool {
        self.ending.is_none() && self.clients.is_empty() && self.home.is_lost()
    }

    /// Updates the idle timer, and returns whether it has expired.
    fn is_idle_for_long(&mut self) -> bool {
        if !self.clients.is_empty() || self.table.is_running() {
            self.idle_since = None;
            return false;
        }
        let since = *self.idle_since.get_or_insert_with(Instant::now);
        since.elapsed() >= limits::IDLE
    }

    /// Advances a shutdown in progress. Returns true when the keeper can exit.
    fn has_ended(&mut self) -> bool {
        let Some(ending) = self.ending else {
            return false;
        };
        let now = Instant::now();
        match ending {
            Ending::Asked(until) if now < until && self.table.is_running() => false,
            Ending::Asked(_) => {
                self.ending = Some(Ending::Forced(now + limits::SHUTDOWN_LAST));
                self.force()
            }
            Ending::Forced(until) => self.force() || now >= until,
        }
    }

    /// Sends KILL to all tasks and their orphans. Returns true if no process is left.
    fn force(&mut self) -> bool {
        self.table.kill_all();
        self.reap();
        let orphans = process::living_children(std::process::id());
        for &number in &orphans {
            if let Some(pid) = process::pid(number) {
                // A child's pid cannot be reused until it is reaped.
                let _ = rustix::process::kill_process(pid, Signal::KILL);
            }
        }
        orphans.is_empty() && !self.table.is_running()
    }
}

/// Prepares this process to be the parent and subreaper of tasks. Returns its signalfd.
fn settle() -> Result<OwnedFd, KeeperError> {
    if let Err(error) = spawn::keep_inherited_descriptors() {
        // Not fatal: the agent's descriptors are close-on-exec already.
        complain(format_args!(
            "inherited descriptors stay open in tasks: {error}"
        ));
    }
    // A new session keeps terminal signals from the tasks. The call fails if the keeper already leads one.
    let _ = rustix::process::setsid();
    rustix::process::umask(Mode::from_raw_mode(0o077));
    rustix::process::set_child_subreaper(Some(rustix::process::getpid()))
        .map_err(|error| KeeperError::Environment("becoming a subreaper", error.into()))?;
    spawn::signals().map_err(|error| KeeperError::Environment("setting up signal handling", error))
}

fn done(result: Result<(), NotRunning>) -> Body {
    result.map_or(Body::NoSuchTask, |()| Body::Done)
}

fn signal_of(number: u8) -> Option<Signal> {
    Signal::from_named_raw(i32::from(number))
}

/// Whether standard input is closed. Any data on it is discarded.
fn lifeline_is_cut() -> bool {
    let mut ignored = [0; 64];
    matches!(
        rustix::io::read(rustix::stdio::stdin(), &mut ignored),
        Ok(0) | Err(_)
    )
}

fn listen(dir: &Path) -> rustix::io::Result<OwnedFd> {
    // A socket path has at most 107 bytes, so it goes through a descriptor of the directory.
    let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
    let folder = rustix::fs::open(dir, flags, Mode::empty())?;
    let name = crate::socket_path(&folder);
    match rustix::fs::unlinkat(&folder, SOCKET, rustix::fs::AtFlags::empty()) {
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
