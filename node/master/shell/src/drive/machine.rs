//! The thread that runs the master's state machine. It steps the queued inputs, executes the
//! outputs and sleeps until the next input or deadline.
//!
//! The thread also serves the connections between masters. A commit crosses them four times, and so
//! wakes no other thread on either side.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::Arc;

use metrics::{Counter, Gauge, Histogram};
use shoal_api::notice::Notice;
use shoal_api::session::MasterMessage;
use shoal_api::{Instant, RaftId};
use shoal_controllers::stalls::Stalls;
use shoal_failpoint::{Point, pass};
use shoal_host::clock;
use shoal_host::telemetry::metrics::{catalogue, counter, gauge, histogram};
use shoal_master::{
    Answer, Ask, Conn, EntryEvents, Input, Leadership, Master, Output, PeerMessage, Refused,
};
use shoal_quorum::Membership;
use tokio::runtime::Runtime;
use tokio::sync::{mpsc, oneshot};

use super::addresses::Addresses;
use super::disk::Disk;
use super::export::Export;
use super::level::LevelGuard;
use super::mailbox::{KvReply, Mail, Opened, Outbound, Reply, Waiting};
use super::outbox::Outbox;
use crate::limits;
use crate::status_cache::StatusCache;

/// Why the thread exited.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum End {
    /// A graceful shutdown.
    Stopped,
    /// The replica's state is wrong or its disk has failed, so it must not continue.
    Halted(Arc<str>),
    /// This build cannot read the ledger. The data stays valid.
    TooOld(Arc<str>),
}

/// Everything that the thread owns.
pub struct Machine {
    master: Master,
    waiting: Waiting,
    disk: Disk,
    level: LevelGuard,
    replies: mpsc::UnboundedSender<Reply>,
    addresses: Addresses,
    board: Arc<StatusCache>,
    sessions: BTreeMap<Conn, Outbound<MasterMessage>>,
    /// Messages to agents, held until all outputs of the batch are executed.
    outbox: Outbox,
    /// Raft messages to other masters. They are sent after the answers to waiting requests.
    raft: Vec<(RaftId, PeerMessage)>,
    subscribing: BTreeMap<Conn, oneshot::Sender<Result<Opened, Refused>>>,
    streams: BTreeMap<Conn, Outbound<Notice>>,
    asks: BTreeMap<Ask, oneshot::Sender<Answer>>,
    kv_asks: BTreeMap<Ask, KvReply>,
    next_ask: u64,
    /// Inputs that resulted from executing outputs. They are stepped with the next batch.
    pending_inputs: VecDeque<Input>,
    /// Events evicted from the ring. They are freed after waiting requests have their answers.
    evicted_events: Vec<Arc<EntryEvents>>,
    counts: Counts,
    export: Export,
    export_at: Instant,
    stalls: Stalls,
    end: Option<End>,
}

struct Counts {
    inputs: Counter,
    batch: Histogram,
    busy: Histogram,
    term: Gauge,
    leading: Gauge,
    slow_streams: Counter,
    kv_nodes: Gauge,
    kv_bytes: Gauge,
    kv_sessions: Gauge,
}

impl Counts {
    fn new() -> Counts {
        Counts {
            inputs: counter(&catalogue::MACHINE_INPUTS, &["master"]),
            batch: histogram(&catalogue::MACHINE_BATCH, &["master"]),
            busy: histogram(&catalogue::MACHINE_BUSY, &["master"]),
            term: gauge(&catalogue::RAFT_TERM, &[]),
            leading: gauge(&catalogue::RAFT_LEADING, &[]),
            slow_streams: counter(&catalogue::STREAMS_SLOW, &[]),
            kv_nodes: gauge(&catalogue::KV_NODES, &[]),
            kv_bytes: gauge(&catalogue::KV_BYTES, &[]),
            kv_sessions: gauge(&catalogue::KV_SESSIONS, &[]),
        }
    }
}

/// The components from which a [`Machine`] is built.
pub struct Parts {
    /// The state machine.
    pub master: Master,
    /// The receivers of its input queues.
    pub waiting: Waiting,
    /// The Raft log.
    pub disk: Disk,
    /// Applies the ledger's format level to the data directory, handshakes and metrics.
    pub level: LevelGuard,
    /// The sender through which background work, such as a snapshot, reports its result.
    pub replies: mpsc::UnboundedSender<Reply>,
    /// The other masters.
    pub addresses: Addresses,
    /// The cache in which the master publishes its status.
    pub board: Arc<StatusCache>,
}

/// Builds the thread's runtime, which also serves the connections between masters.
///
/// # Errors
/// The process is out of file descriptors.
pub fn runtime() -> io::Result<Runtime> {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
}

/// Starts the thread. The receiver reports why it exited.
///
/// # Errors
/// The thread cannot be spawned.
pub fn start(runtime: Runtime, parts: Parts) -> io::Result<oneshot::Receiver<End>> {
    let (tell, ended) = oneshot::channel();
    std::thread::Builder::new()
        .name("shoal-master".to_owned())
        .spawn(move || {
            let end = runtime.block_on(Machine::new(parts).run());
            // The receiver may have been dropped.
            drop(tell.send(end));
        })?;
    Ok(ended)
}

impl Machine {
    fn new(parts: Parts) -> Machine {
        Machine {
            master: parts.master,
            waiting: parts.waiting,
            disk: parts.disk,
            level: parts.level,
            replies: parts.replies,
            addresses: parts.addresses,
            board: parts.board,
            sessions: BTreeMap::new(),
            outbox: Outbox::default(),
            raft: Vec::new(),
            subscribing: BTreeMap::new(),
            streams: BTreeMap::new(),
            asks: BTreeMap::new(),
            kv_asks: BTreeMap::new(),
            next_ask: 1,
            pending_inputs: VecDeque::new(),
            evicted_events: Vec::new(),
            counts: Counts::new(),
            export: Export::new(),
            export_at: Instant::ZERO,
            stalls: Stalls::default(),
            end: None,
        }
    }

    async fn run(mut self) -> End {
        self.perform().await;
        loop {
            // Lets the connections between masters write their queued messages.
            tokio::task::yield_now().await;
            self.evicted_events.clear();
            if let Some(end) = self.end.take() {
                return end;
            }
            let first = self.wait().await;
            let started = clock::now();
            self.master
                .step(started, Input::Calendar(clock::calendar()));
            let count = self.take_all(first, started);
            self.perform().await;
            self.counts.inputs.increment(count);
            self.counts.batch.record(count as f64);
            self.counts
                .busy
                .record(clock::now().since(started).as_secs_f64());
            if started >= self.export_at {
                self.export_at = started + limits::EXPORT;
                self.export.show(&self.master);
                let stalled = self.stalls.check(started, &self.master.view());
                self.board.set_stalled_voters(stalled);
                let kv = &self.master.state().kv;
                self.counts.kv_nodes.set(kv.node_count() as f64);
                self.counts.kv_bytes.set(kv.bytes() as f64);
                self.counts.kv_sessions.set(kv.session_count() as f64);
            }
        }
    }

    /// Sleeps until an input arrives or the next deadline passes.
    async fn wait(&mut self) -> (Option<Reply>, Option<Mail>) {
        if !self.pending_inputs.is_empty() {
            return (None, None);
        }
        let deadlines = [self.master.next_deadline(), self.outbox.next_deadline()];
        let deadline = deadlines
            .into_iter()
            .flatten()
            .min()
            .unwrap_or(Instant::NEVER);
        let pause = deadline.since(clock::now()).min(limits::MACHINE_SLEEP);
        tokio::select! {
            biased;
            Some(reply) = self.waiting.replies.recv() => (Some(reply), None),
            Some(mail) = self.waiting.mail.recv() => (None, Some(mail)),
            () = tokio::time::sleep(pause) => (None, None),
        }
    }

    /// Steps a bounded batch of queued inputs, then `Wake` if the deadline has passed.
    fn take_all(&mut self, first: (Option<Reply>, Option<Mail>), now: Instant) -> u64 {
        let mut count = 0;
        if let Some(reply) = first.0 {
            self.reply(now, reply);
        }
        if let Some(mail) = first.1 {
            self.mail(now, mail);
        }
        while let Some(input) = self.pending_inputs.pop_front() {
            self.master.step(now, input);
            count += 1;
        }
        while let Ok(reply) = self.waiting.replies.try_recv() {
            self.reply(now, reply);
            count += 1;
        }
        for _ in 0..limits::MACHINE_BATCH {
            let Ok(mail) = self.waiting.mail.try_recv() else {
                break;
            };
            self.mail(now, mail);
            count += 1;
        }
        if self.master.next_deadline().is_some_and(|at| at <= now) {
            self.master.step(now, Input::Wake);
        }
        count + 1
    }

    fn reply(&mut self, now: Instant, reply: Reply) {
        let input = match reply {
            Reply::Persisted(ticket) => {
                pass(Point::MasterCommit);
                Input::Persisted(ticket)
            }
            Reply::SnapshotSaved(index) => Input::SnapshotSaved(index),
            Reply::SnapshotReady { index, chunks } => Input::SnapshotReady { index, chunks },
            Reply::DiskFull => {
                self.board.set_disk_full(true);
                Input::DiskFull
            }
            Reply::DiskHasRoom => {
                self.board.set_disk_full(false);
                Input::DiskHasRoom
            }
            Reply::DiskFailed(why) => {
                self.halt(Arc::from(why));
                return;
            }
        };
        self.master.step(now, input);
    }

    fn mail(&mut self, now: Instant, mail: Mail) {
        let input = match mail {
            Mail::Peer {
                from,
                node,
                message,
            } => Input::Peer {
                from,
                node,
                message,
            },
            Mail::PeerBroken(peer) => Input::PeerBroken(peer),
            Mail::Guest { from, out } => {
                self.addresses.guest(from, out);
                return;
            }
            Mail::SessionOpened {
                conn,
                protocol,
                out,
            } => {
                self.sessions.insert(conn, out);
                Input::SessionConnected { conn, protocol }
            }
            Mail::Session { conn, message } => Input::Session { conn, message },
            Mail::SessionClosed(conn) => {
                self.sessions.remove(&conn);
                Input::SessionClosed(conn)
            }
            Mail::Subscribe {
                conn,
                framework,
                opened,
                out,
            } => {
                self.subscribing.insert(conn, opened);
                self.streams.insert(conn, out);
                Input::Subscribe { conn, framework }
            }
            Mail::StreamClosed(conn) => {
                self.subscribing.remove(&conn);
                self.streams.remove(&conn);
                Input::StreamClosed(conn)
            }
            Mail::Request { request, reply } => {
                let (ask, request) = (self.new_ask(), *request);
                self.asks.insert(ask, reply);
                Input::Request { ask, request }
            }
            Mail::Kv(request, reply) => {
                let (ask, request) = (self.new_ask(), *request);
                self.kv_asks.insert(ask, reply);
                Input::Kv { ask, request }
            }
            Mail::CountFilters(tell) => {
                // The caller may have stopped waiting.
                drop(tell.send(self.master.filters()));
                return;
            }
            Mail::Member(event) => {
                self.addresses.event(&event);
                Input::Member(event)
            }
            Mail::Shutdown => Input::Shutdown,
        };
        self.master.step(now, input);
    }

    fn new_ask(&mut self) -> Ask {
        self.next_ask += 1;
        Ask(self.next_ask - 1)
    }

    /// Executes all pending outputs of the state machine.
    async fn perform(&mut self) {
        loop {
            // Send the commit before applying a long entry, so that all masters apply it at once.
            if !self.raft.is_empty() && self.master.next_applied() >= limits::LONG_ENTRY_BYTES {
                self.send_raft();
                tokio::task::yield_now().await;
            }
            let applied = self.master.applied();
            let output = self.master.poll_output();
            if self.master.applied() > applied {
                pass(Point::MasterApplied);
            }
            let Some(output) = output else { break };
            self.execute(output);
        }
        self.board.set_records(self.master.state());
        self.board
            .set_applied(self.master.applied(), self.master.state());
        self.send_raft();
        let messages = match self.end {
            Some(_) => self.outbox.all(),
            None => self.outbox.due(clock::now()),
        };
        self.send_to_agents(messages);
    }

    fn execute(&mut self, output: Output) {
        match output {
            Output::Send { to, message } => match message {
                PeerMessage::Raft(_) => self.raft.push((to, message)),
                PeerMessage::Ledger(_) => self.addresses.send(to, &message),
            },
            Output::Persist { ticket, batch } => {
                self.board.measure_snapshot(batch.snapshot.as_ref());
                self.disk.persist(ticket, batch);
            }
            Output::SaveSnapshot(snapshot) => {
                self.board.measure_snapshot(Some(&snapshot));
                self.disk.save_snapshot(snapshot);
            }
            Output::Compact(through) => self.disk.compact(through),
            Output::TakeSnapshot { index, image } => self.serialise(index, image),
            Output::ToAgent { conn, message } => self.outbox.push(conn, message),
            Output::CloseSession(conn) => {
                let messages = self.outbox.all();
                self.send_to_agents(messages);
                self.sessions.remove(&conn);
            }
            Output::StreamOpened {
                conn,
                framework,
                stream,
            } => self.subscribed(conn, Ok(Opened { framework, stream })),
            Output::StreamRefused { conn, refused } => {
                self.streams.remove(&conn);
                self.subscribed(conn, Err(refused));
            }
            Output::ToStream { conn, notice } => self.send_to_stream(conn, notice),
            Output::CloseStream(conn) => drop(self.streams.remove(&conn)),
            Output::Answer { ask, answer } => {
                if let Some(reply) = self.asks.remove(&ask) {
                    pass(Point::MasterAnswer);
                    // The caller may have stopped waiting.
                    drop(reply.send(answer));
                    pass(Point::MasterAnswered);
                }
            }
            Output::KvAnswer { ask, answer } => {
                drop(self.kv_asks.remove(&ask).map(|it| it.send(answer)))
            }
            Output::KvApplied(applied) => self.board.publish_kv(applied),
            Output::Status(leadership) => self.status(leadership),
            Output::MasterAddresses(masters) => {
                self.addresses.book(&masters);
                self.board.set_masters(masters.into());
            }
            Output::Events(entry) => self.evicted_events = self.board.events().put(entry),
            Output::EventsSkipped(through) => self.board.events().skip(through),
            Output::Halt { why } => self.halt(why),
            Output::TooOld { why } => self.end = Some(End::TooOld(why)),
            Output::LevelRaised(level) => self.level.raise(level),
            Output::CommandSkipped { index, module } => {
                tracing::error!(%index, module = module.0, "skipped an undecodable command");
            }
            Output::Stopped => self.end = self.end.take().or(Some(End::Stopped)),
        }
    }

    fn send_raft(&mut self) {
        for (to, message) in self.raft.drain(..) {
            self.addresses.send(to, &message);
        }
    }

    /// Queues messages that are grouped by agent, so that each connection wakes once and writes
    /// once.
    fn send_to_agents(&mut self, messages: Vec<(Conn, MasterMessage)>) {
        for (conn, message) in messages {
            self.send_to_agent(conn, message);
        }
    }

    fn halt(&mut self, why: Arc<str>) {
        tracing::error!(%why, "this master is halting");
        self.end = Some(End::Halted(why));
    }

    fn status(&mut self, leadership: Leadership) {
        if let Some(before) = self.board.leadership() {
            log_membership_changes(&before.membership, &leadership.membership);
        }
        self.counts.term.set(leadership.term.0 as f64);
        self.counts
            .leading
            .set(f64::from(u8::from(leadership.leading)));
        tracing::info!(
            leader = leadership.leader.map(|raft| raft.0),
            term = leadership.term.0,
            leading = leadership.leading,
            voters = leadership.membership.voters.len(),
            "leadership"
        );
        self.board.set_leadership(Some(leadership));
    }

    fn send_to_agent(&mut self, conn: Conn, mut message: MasterMessage) {
        let Some(out) = self.sessions.get_mut(&conn) else {
            return;
        };
        if let MasterMessage::Words(words) = &mut message
            && !out.has_room_for(words)
        {
            return;
        }
        if !out.send(message) {
            self.sessions.remove(&conn);
            self.pending_inputs.push_back(Input::SessionClosed(conn));
        }
    }

    fn subscribed(&mut self, conn: Conn, outcome: Result<Opened, Refused>) {
        if let Some(opened) = self.subscribing.remove(&conn) {
            // If the subscriber has disconnected, its stream reports that.
            drop(opened.send(outcome));
        }
    }

    fn send_to_stream(&mut self, conn: Conn, mut notice: Notice) {
        let Some(out) = self.streams.get_mut(&conn) else {
            return;
        };
        if let Notice::Words { words, .. } = &mut notice
            && !out.has_room_for(words)
        {
            return;
        }
        if !out.send(notice) {
            self.counts.slow_streams.increment(1);
            self.streams.remove(&conn);
            self.pending_inputs.push_back(Input::StreamClosed(conn));
        }
    }

    /// Serialises the state on a separate thread. The state machine requests one snapshot at a
    /// time.
    fn serialise(&mut self, index: shoal_api::Index, image: Arc<shoal_master::State>) {
        let replies = self.replies.clone();
        let spawned = std::thread::Builder::new()
            .name("shoal-snapshot".to_owned())
            .spawn(move || {
                let chunks = image.write();
                // An error means that the state machine has stopped.
                drop(replies.send(Reply::SnapshotReady { index, chunks }));
            });
        if let Err(error) = spawned {
            self.halt(Arc::from(format!(
                "cannot start the snapshot thread: {error}"
            )));
        }
    }
}

/// Logs the masters that joined the quorum, became voters or were removed.
fn log_membership_changes(before: &Membership, after: &Membership) {
    for raft in after.members() {
        let (voted, votes) = (before.votes(raft), after.votes(raft));
        match before.contains(raft) {
            false if votes => tracing::info!(%raft, "a master joined the quorum as a voter"),
            false => tracing::info!(%raft, "a master joined the quorum as a learner"),
            true if votes && !voted => tracing::info!(%raft, "a learner became a voter"),
            true => {}
        }
    }
    for raft in before.members() {
        if !after.contains(raft) {
            tracing::warn!(%raft, "a master was permanently removed from the quorum");
        }
    }
}
