//! `shoal dataplane`: serves the control socket on its main thread, and runs the components.
//!
//! One process holds the lock of the directory. A second one takes over the lock, the configurations and the sockets,
//! and the first one drains.

use std::fs::{File, TryLockError};
use std::io;
use std::os::fd::AsFd;
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::time::Instant;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use shoal_host::telemetry::log::{self, LogFilter, LogFormat};

use crate::component::{Descriptors, Slot};
use crate::directory::Directory;
use crate::protocol::{Connection, Handover, Report, Request, own_binary};
use crate::{components, limits};

/// The hidden subcommand. Its arguments are the agent's directory and then the flags.
pub const COMMAND: &str = "dataplane";
/// The flag that makes the process exit when its standard input closes.
pub(crate) const LIFELINE: &str = "--lifeline";
/// The flag that enables debug logs.
pub(crate) const VERBOSE: &str = "--verbose";

/// Runs the data plane of the agent with this directory, until it is replaced or not needed.
///
/// # Errors
/// It cannot start.
pub fn run(agent: &Path) -> Result<(), String> {
    let has_flag = |flag| std::env::args_os().any(|word| word == flag);
    let _already_leader = rustix::process::setsid();
    let filter = if has_flag(VERBOSE) { "debug" } else { "info" };
    let _log = log::start(&LogFilter::parse(filter)?, LogFormat::Json);
    if has_flag(LIFELINE) {
        std::thread::spawn(|| {
            let _closed = io::copy(&mut io::stdin(), &mut io::sink());
            std::process::exit(0);
        });
    }
    serve(Directory::of(agent))
        .map_err(|error| format!("cannot run the data plane in {}: {error}", agent.display()))
}

fn serve(directory: Directory) -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(limits::threads())
        .thread_name("shoal-dataplane")
        .enable_all()
        .build()?;
    let entered = runtime.enter();
    let result = Process::new(directory).and_then(Process::run);
    drop(entered);
    runtime.shutdown_background();
    result
}

struct Process {
    directory: Directory,
    /// The lock file as it was at the start. This descriptor holds no lock.
    anchor: File,
    binary: String,
    slots: Vec<Box<dyn Slot>>,
    /// When the agent last sent a request.
    attended: Instant,
    /// When a component last ran.
    busy: Instant,
}

/// Why the process stops serving.
enum End {
    /// It has nothing to do, or its directory is gone.
    Unneeded,
    /// Neither the agent nor a task runs, so the routes would only become stale.
    Unattended,
    /// A successor waits on this connection.
    Replaced(Connection),
}

impl Process {
    fn new(directory: Directory) -> io::Result<Process> {
        Ok(Process {
            anchor: directory.open_lock()?,
            directory,
            binary: own_binary(),
            slots: components::all(),
            attended: Instant::now(),
            busy: Instant::now(),
        })
    }

    fn run(mut self) -> io::Result<()> {
        let mut lock = self.directory.open_lock()?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => lock = self.take_over()?,
            Err(TryLockError::Error(error)) => return Err(error),
        }
        match self.listen(self.directory.listen()?) {
            End::Unneeded => return Ok(()),
            End::Unattended => {
                tracing::info!("the agent is stopped and has no tasks; draining the data plane");
                self.slots.iter_mut().for_each(|it| drop(it.hand_over()));
            }
            End::Replaced(successor) => match self.hand_over(&lock, &successor) {
                Ok(()) => tracing::info!("a new data plane process has taken over; draining"),
                Err(error) => tracing::warn!(%error, "cannot hand over the data plane; draining"),
            },
        }
        drop(lock);
        self.drain();
        Ok(())
    }

    fn listen(&mut self, listener: UnixListener) -> End {
        let mut next_tick = Instant::now();
        loop {
            let latest = next_tick + limits::DATAPLANE_TICK_SLACK;
            let wait = Timespec::try_from(latest.saturating_duration_since(Instant::now()))
                .unwrap_or_default();
            if poll(&mut [PollFd::new(&listener, PollFlags::IN)], Some(&wait)) == Ok(1) {
                match self.answer(&listener) {
                    Ok(Some(successor)) => return End::Replaced(successor),
                    Ok(None) => {}
                    Err(error) => {
                        tracing::debug!(%error, "cannot answer a request");
                        std::thread::sleep(shoal_host::limits::ACCEPT_PAUSE);
                    }
                }
            }
            if Instant::now() + limits::DATAPLANE_TICK_SLACK < next_tick {
                continue;
            }
            if self.tick() {
                self.busy = Instant::now();
            }
            next_tick = Instant::now() + limits::DATAPLANE_TICK;
            if self.busy.elapsed() >= limits::DATAPLANE_IDLE
                || self.directory.has_lost(&self.anchor)
            {
                return End::Unneeded;
            }
            if self.attended.elapsed() >= limits::DATAPLANE_UNATTENDED
                && !self.directory.has_keeper()
            {
                return End::Unattended;
            }
        }
    }

    /// Answers one request. Returns its connection instead if it comes from a successor.
    fn answer(&mut self, listener: &UnixListener) -> io::Result<Option<Connection>> {
        let connection = Connection::new(listener.accept()?.0)?;
        let mut request: Request = connection.receive()?;
        if request.is_successor {
            return Ok(Some(connection));
        }
        if request.is_agent {
            self.attended = Instant::now();
            // Waits for a worker thread to run a task. If all of them hang, the agent gets no
            // answer and so detects the hang.
            let _ran = tokio::runtime::Handle::current().block_on(tokio::spawn(async {}));
        }
        let mut report = Report {
            pid: std::process::id(),
            binary: self.binary.clone(),
            ..Report::default()
        };
        for slot in &mut self.slots {
            if let Some(config) = request.configs.remove(slot.name()) {
                slot.configure(config, Descriptors::new());
            }
            slot.report(&mut report);
        }
        connection.send(&report).map(|()| None)
    }

    /// Does the periodic work, and returns whether a component still runs.
    fn tick(&mut self) -> bool {
        let log = rustix::fs::fstat(io::stderr());
        if log.is_ok_and(|it| it.st_size as u64 > limits::DATAPLANE_LOG_BYTES) {
            let _best_effort = rustix::fs::ftruncate(io::stderr(), 0);
        }
        self.slots.iter_mut().for_each(|it| it.tick());
        !self.slots.iter().all(|it| it.is_empty())
    }

    /// Continues the work of the process that holds the lock, and returns that lock.
    fn take_over(&mut self) -> io::Result<File> {
        let connection = self.directory.connect()?;
        connection.send(&Request {
            is_successor: true,
            ..Request::default()
        })?;
        let mut descriptors = connection.receive_descriptors()?.into_iter();
        let mut handover: Handover = connection.receive()?;
        let lock = descriptors.next().ok_or(io::ErrorKind::InvalidData)?;
        let mut named: Vec<_> = handover.descriptors.iter().zip(descriptors).collect();
        for slot in &mut self.slots {
            let prefix = format!("{}/", slot.name());
            let own = named.extract_if(.., |(name, _)| name.starts_with(&prefix));
            let own = own.map(|(name, it)| (name[prefix.len()..].to_owned(), it));
            let config = handover.configs.remove(slot.name()).unwrap_or_default();
            slot.configure(config, own.collect());
        }
        Ok(lock.into())
    }

    fn hand_over(&mut self, lock: &File, successor: &Connection) -> io::Result<()> {
        let (mut handover, mut owned) = (Handover::default(), Vec::new());
        for slot in self.slots.iter_mut().rev() {
            let (config, descriptors) = slot.hand_over();
            handover.configs.insert(slot.name().to_owned(), config);
            for (name, descriptor) in descriptors {
                handover.descriptors.push(format!("{}/{name}", slot.name()));
                owned.push(descriptor);
            }
        }
        let mut all = vec![lock.as_fd()];
        all.extend(owned.iter().map(AsFd::as_fd));
        successor.send_descriptors(&all)?;
        successor.send(&handover)
    }

    fn drain(&mut self) {
        let began = Instant::now();
        while began.elapsed() < limits::DATAPLANE_DRAIN {
            // The pause comes first, because a connection that was just accepted may not be counted yet.
            std::thread::sleep(limits::DATAPLANE_TICK);
            if !self.tick() || self.directory.has_lost(&self.anchor) {
                return;
            }
        }
        tracing::warn!(
            "the old data plane process has reached its drain limit; closing its connections"
        );
    }
}
