//! The connection to a master: dialling with backoff, the handshake, and the silence timeout.

use std::sync::Arc;
use std::time::Duration;

use shoal_api::session::{AgentMessage, FileError, FilePiece, FileRead, Hello, SessionRefusal};
use shoal_api::site::{REMOTE_DIAL, REMOTE_SILENCE};
use shoal_api::{AgentId, ClusterId, HostPort, Prng, Room, TaskKey, limits as words};

use crate::config::Config;
use crate::io::{ConnectionId, Io, Output, SessionChange, Timer};
use crate::limits;
use crate::store::Store;

/// The connection to a master.
///
/// # Invariants
/// - At most one session is open, and at most one is being opened.
/// - None is open between a hello and its answer. The hello must still be accurate when the ledger applies it, so the
///   agent accepts no command and sends no update meanwhile.
#[derive(Debug)]
pub(crate) struct Session {
    masters: Vec<HostPort>,
    /// The position in the dialling order that is tried next.
    next: usize,
    /// Attempts that failed since the last session opened.
    failures: usize,
    /// The latest [`ConnectionId`].
    last: u64,
    open: Option<ConnectionId>,
    /// The master of the latest session.
    last_master: Option<HostPort>,
    /// Whether the agent has reported in this session that it cannot start tasks.
    reported_room: bool,

    attempt: Option<Attempt>,
    /// Whether the agent may dial: from the end of its recovery until it stops.
    is_active: bool,
    /// Set once the agent is marked gone or evicted. It then kills its tasks and exits.
    gone: Option<SessionRefusal>,
    is_remote: bool,
    /// The file reads in progress, which may outlast their session. At most [`limits::READS`].
    reads: usize,
    /// For the jitter of the backoff.
    rng: Prng,
}

#[derive(Clone, Debug)]
struct Attempt {
    connection: ConnectionId,
    to: HostPort,
    hello: Option<SentHello>,
}

/// What the agent needs from its hello to handle the answer.
#[derive(Clone, Debug, Default)]
pub(crate) struct SentHello {
    /// The highest pending update that it carried, for each task with any.
    pub updates: Vec<(TaskKey, u64)>,
    /// Whether it claimed resources for a task without a process.
    pub has_dead_tasks: bool,
}

impl Session {
    pub fn new(config: &Config, rng: Prng) -> Session {
        Session {
            masters: Vec::new(),
            next: 0,
            failures: 0,
            last: 0,
            open: None,
            last_master: None,
            reported_room: false,
            attempt: None,
            is_active: false,
            gone: None,
            reads: 0,
            is_remote: config.info.is_confined(),
            rng,
        }
    }

    /// Allows dialling.
    pub fn activate(&mut self) {
        self.is_active = true;
    }

    /// Stops dialling permanently.
    pub fn mark_gone(&mut self, refusal: SessionRefusal) {
        self.gone = Some(refusal);
    }

    pub fn gone(&self) -> Option<&SessionRefusal> {
        self.gone.as_ref()
    }
    /// The connection of the open session.
    pub fn connection(&self) -> Option<ConnectionId> {
        self.open
    }

    /// Whether a connection is that of the current attempt.
    pub fn is_opening(&self, connection: ConnectionId) -> bool {
        self.attempt.as_ref().map(|it| it.connection) == Some(connection)
    }

    /// The hello that awaits an answer.
    pub fn sent_hello(&self) -> Option<&SentHello> {
        self.attempt.as_ref()?.hello.as_ref()
    }

    /// Replaces the list of masters. Returns whether the open session's master has left it.
    #[must_use]
    pub fn set_masters(&mut self, io: &mut Io, masters: Vec<HostPort>) -> bool {
        if masters == self.masters {
            return false;
        }
        let before = std::mem::replace(&mut self.masters, masters);
        (self.next, self.failures) = (0, 0);
        // A dead master costs a remote agent a long timeout, which a new list must not make it pay twice in a row.
        if let Some(attempt) = self.attempt.as_ref().filter(|_| self.is_remote) {
            let at = self.masters.iter().position(|it| *it == attempt.to);
            self.next = at.map_or(0, |at| at + 1);
        }
        self.dial(io);
        // A master that froze or lost power does not break the connection, and the silence timeout is slow.
        let has_left = |at| before.contains(at) && !self.masters.contains(at);
        self.open.is_some()
            && !self.masters.is_empty()
            && self.last_master.as_ref().is_some_and(has_left)
    }

    /// Dials the next master, unless a session is open or being opened.
    pub fn dial(&mut self, io: &mut Io) {
        let idle = self.open.is_none() && self.attempt.is_none();
        if !idle || !self.is_active || self.gone.is_some() {
            return;
        }
        let mut masters: Vec<&HostPort> = self.masters.iter().collect();
        // The master of the lost session may be unreachable, and would cost a timeout. A remote site usually loses
        // its uplink instead, and may have a route to only that master.
        if !self.is_remote {
            masters.sort_by_key(|at| self.last_master.as_ref() == Some(at));
        }
        let Some(&to) = masters.get(self.next % masters.len().max(1)) else {
            return;
        };
        let to = to.clone();
        self.next += 1;
        self.dial_to(io, to);
    }

    /// Dials one master, unless an attempt is in progress. An open session continues meanwhile.
    pub fn dial_to(&mut self, io: &mut Io, to: HostPort) {
        if self.attempt.is_some() {
            return;
        }
        io.timers.stop(&Timer::Dial);
        self.last += 1;
        let connection = ConnectionId(self.last);
        self.attempt = Some(Attempt {
            connection,
            to: to.clone(),
            hello: None,
        });
        io.schedule(
            Timer::Attempt,
            self.by_link(limits::DIAL_TIMEOUT, REMOTE_DIAL),
        );
        io.counters.dials += 1;
        io.emit(Output::Dial { connection, to });
    }

    /// Schedules the next attempt after a failure: at once within a round of all masters, and with backoff between
    /// rounds.
    fn back_off(&mut self, io: &mut Io) {
        if self.open.is_some() || self.gone.is_some() {
            return;
        }
        let masters = self.masters.len().max(1);
        self.failures += 1;
        let rounds = self.failures / masters;
        if !self.failures.is_multiple_of(masters) {
            io.timers.set(Timer::Dial, io.now);
            return;
        }
        let doublings = u32::try_from(rounds - 1).unwrap_or(u32::MAX).min(16);
        let longest = self.by_link(limits::REDIAL_MAX, limits::REMOTE_REDIAL_MAX);
        let wait = (limits::REDIAL_FIRST * 2_u32.pow(doublings)).min(longest);
        // Jitter spreads the reconnects of a failed master's agents.
        let half = u64::try_from(wait.as_nanos() / 2).expect("the wait is bounded");
        let jitter = Duration::from_nanos(self.rng.below(half + 1));
        io.schedule(Timer::Dial, wait / 2 + jitter);
    }

    pub fn attempt_failed(&mut self, io: &mut Io) {
        self.attempt = None;
        io.timers.stop(&Timer::Attempt);
        self.back_off(io);
    }

    pub fn abort_attempt(&mut self, io: &mut Io) {
        if let Some(attempt) = &self.attempt {
            let connection = attempt.connection;
            io.emit(Output::Close { connection });
            self.attempt_failed(io);
        }
    }

    /// Restarts the silence timeout. A master pings well within it.
    pub fn keep_alive(&mut self, io: &mut Io) {
        io.schedule(
            Timer::Silence,
            self.by_link(limits::SILENCE, REMOTE_SILENCE),
        );
    }

    /// Closes all connections because the agent stops, and announces a planned restart.
    pub fn leave(&mut self, io: &mut Io, restarting: Option<Duration>) {
        self.is_active = false;
        if let Some(connection) = self.open {
            if let Some(back_within) = restarting {
                let back_within = back_within.min(limits::RESTART_MAX);
                io.send(connection, AgentMessage::Restarting { back_within });
            }
            io.emit(Output::Close { connection });
            self.closed(io, "the agent is stopping");
        }
        if let Some(attempt) = self.attempt.take() {
            let connection = attempt.connection;
            io.emit(Output::Close { connection });
        }
    }

    pub fn send_hello(&mut self, io: &mut Io, hello: Hello, sent: SentHello) {
        debug_assert!(self.open.is_none() && self.sent_hello().is_none());
        let attempt = self.attempt.as_mut().expect("an attempt is in progress");
        attempt.hello = Some(sent);
        io.send(attempt.connection, AgentMessage::Hello(Box::new(hello)));
        let timeout = self.by_link(limits::WELCOME_TIMEOUT, REMOTE_SILENCE);
        io.schedule(Timer::Attempt, timeout);
    }

    /// Turns the attempt into the open session, after a valid welcome.
    pub fn opened(&mut self, io: &mut Io, cluster: ClusterId, agent: AgentId) -> SentHello {
        debug_assert!(self.open.is_none());
        let attempt = self.attempt.take().expect("a hello was answered");
        io.timers.stop(&Timer::Attempt);
        self.open = Some(attempt.connection);
        self.last_master = Some(attempt.to.clone());
        (self.next, self.failures) = (0, 0);
        self.keep_alive(io);
        io.counters.sessions += 1;
        io.emit(Output::Session(SessionChange::Opened {
            connection: attempt.connection,
            master: attempt.to,
            cluster,
            agent,
        }));
        attempt.hello.unwrap_or_default()
    }

    /// Ends the open session, whose connection is closed already.
    pub fn closed(&mut self, io: &mut Io, why: &str) {
        debug_assert!(self.open.is_some());
        (self.open, self.reported_room) = (None, false);
        (self.next, self.failures) = (0, 0);
        io.timers.stop(&Timer::Silence);
        io.emit(Output::Session(SessionChange::Closed { why: why.into() }));
    }

    /// Sends a message, or drops it if no session is open.
    pub fn send(&self, io: &mut Io, message: AgentMessage) {
        if let Some(connection) = self.open {
            io.send(connection, message);
        }
    }

    /// Reports whether the agent can start tasks, unless it always could in this session.
    pub fn report_room(&mut self, io: &mut Io, room: Room) {
        self.reported_room |= self.open.is_some() && room != Room::Free;
        if self.reported_room {
            self.send(io, AgentMessage::Room(room));
        }
    }

    /// Chooses between the time for an agent near the masters and that for one in a remote site.
    fn by_link(&self, near: Duration, remote: Duration) -> Duration {
        if self.is_remote { remote } else { near }
    }

    pub fn read_file(
        &mut self,
        store: &Store,
        io: &mut Io,
        connection: ConnectionId,
        mut read: FileRead,
    ) {
        let known = matches!(&*read.file, "stdout" | "stderr");
        if !known || self.reads >= limits::READS {
            let problem = match known {
                true => {
                    FileError::Unreadable(Arc::from("too many files are being read on this agent"))
                }
                false => FileError::NoSuchFile(Arc::clone(&read.file)),
            };
            let (request, piece) = (read.request, Err(problem));
            return io.send(connection, AgentMessage::FilePiece { request, piece });
        }
        let bound = u32::try_from(words::FILE_PIECE_BYTES).expect("a piece is small");
        read.length = read.length.min(bound);
        let complete = store.live(&read.task).is_none();
        self.reads += 1;
        io.emit(Output::ReadFile {
            connection,
            read,
            complete,
        });
    }

    pub fn file_read(
        &mut self,
        io: &mut Io,
        connection: ConnectionId,
        request: u64,
        piece: Result<FilePiece, FileError>,
    ) {
        assert!(self.reads > 0, "agent: unrequested file read");
        self.reads -= 1;
        if self.connection() == Some(connection) {
            io.send(connection, AgentMessage::FilePiece { request, piece });
        }
    }
}
