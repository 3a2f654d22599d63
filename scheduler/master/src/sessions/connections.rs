//! The connections of agents, with their ping timers and the tasks that each agent knows.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use shoal_api::member::MemberStatus;
use shoal_api::session::{AgentMessage, Hello};
use shoal_api::site::{REMOTE_PING, REMOTE_SILENCE};
use shoal_api::{AgentId, AgentInfo, Epoch, Instant, LaunchIndex, NodeId, RaftId, TaskKey};

use crate::input::Conn;

/// The silence after which an agent is pinged. Ours.
const PING_AFTER: Duration = Duration::from_secs(5);
/// How long an agent may be silent before its session is closed. Ours.
const CLOSE_AFTER: Duration = Duration::from_secs(15);
/// The silence after which an agent that gossip suspects is pinged, and the timeout of that ping. Ours: probes have
/// failed for seconds by then, and closing the session only starts the lease timer.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);
/// How long a launch may stay unanswered before a ping. An agent answers pings even if its disk stalls. Ours.
const PING_AFTER_LAUNCH: Duration = Duration::from_secs(1);
/// How long a ping may stay unanswered while a launch is, before the session is closed. The agent can then report to
/// another master, or its runs can start elsewhere, before their deadline. A ping from before the launch counts too.
const CLOSE_AFTER_LAUNCH: Duration = Duration::from_millis(2_500);
/// The most time between two checks that counts as silence. Ours: checks are 100 ms apart, and a master that stalled,
/// for example on a snapshot, has neither pinged nor read meanwhile.
const CHECK_GAP_MAX: Duration = Duration::from_millis(300);
/// How long a redirected agent counts as connected without a connection. It is shorter than [`CLOSE_AFTER_LAUNCH`], so a failed
/// redirect delays a launch less than a silent agent does.
const REDIRECT_GRACE: Duration = Duration::from_secs(2);

/// Tasks in launch order, so that inserting a new one compares no strings.
#[derive(Debug, Default)]
pub struct KnownTasks(BTreeSet<(LaunchIndex, TaskKey)>);

impl KnownTasks {
    pub fn reported(hello: &Hello) -> KnownTasks {
        let keys = hello.tasks.iter().map(|it| &it.assignment.key);
        KnownTasks(keys.map(|key| (key.launch, key.clone())).collect())
    }

    /// Whether it is new.
    pub fn insert(&mut self, task: &TaskKey) -> bool {
        self.0.insert((task.launch, task.clone()))
    }

    pub fn remove(&mut self, task: &TaskKey) {
        self.0.remove(&(task.launch, task.clone()));
    }

    pub fn iter(&self) -> impl Iterator<Item = &TaskKey> {
        self.0.iter().map(|(_, task)| task)
    }
}

/// One connection of an agent.
#[derive(Debug)]
pub struct Session {
    pub phase: Phase,
    /// Tasks that the agent has reported or was sent.
    pub known: KnownTasks,
    /// The dependencies that were sent last.
    pub dependencies: Option<shoal_api::dependencies::Dependencies>,
    /// The leader that waits for the agent's next pong.
    pub prober: Option<RaftId>,
    node: NodeId,
    /// Whether the agent is in a remote site: outside the gossip, behind a slow and metered link.
    is_remote: bool,
    heard: Instant,
    /// When the unanswered ping was sent.
    pinged: Option<Instant>,
    /// When the first unanswered launch was sent.
    launched: Option<Instant>,
    /// When the agent was last redirected to another master.
    redirected: Option<Instant>,
}

impl Session {
    /// Starts the timer for the reply to a launch.
    pub fn launch_sent(&mut self, now: Instant) {
        self.launched.get_or_insert(now);
    }

    /// Discounts the time during which this master was stalled.
    fn discount_stall(&mut self, stall: Duration, now: Instant) {
        let times = [&mut self.heard].into_iter();
        for at in times.chain(&mut self.pinged).chain(&mut self.launched) {
            *at = (*at + stall).min(now);
        }
    }
}

/// Whether a message shows that the agent receives launches. A later update of a task does not.
fn is_reply(message: &AgentMessage) -> bool {
    match message {
        AgentMessage::Pong => true,
        AgentMessage::Update(update) => update.sequence == 1,
        AgentMessage::Updates(updates) => updates.iter().any(|update| update.sequence == 1),
        AgentMessage::Hello(_)
        | AgentMessage::Stale { .. }
        | AgentMessage::Restarting { .. }
        | AgentMessage::FilePiece { .. }
        | AgentMessage::Words(_)
        | AgentMessage::Override(_)
        | AgentMessage::SitePlanHeld(_)
        | AgentMessage::Generations(_)
        | AgentMessage::RenewLeases(_)
        | AgentMessage::VolumeTrashed(_)
        | AgentMessage::VolumeWritten(_)
        | AgentMessage::Room(_)
        | AgentMessage::Lends { .. } => false,
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// The hello is not committed yet.
    Opening,
    /// The ledger assigns the session to this master in this epoch.
    Open { agent: AgentId, epoch: Epoch },
}

/// An expired timer of a session.
#[derive(Debug, PartialEq, Eq)]
pub enum Due {
    /// Send a ping.
    Ping(Conn),
    /// Close the session.
    Silent(Conn),
}

/// All sessions of this master.
///
/// # Invariants
/// - `open` holds exactly the sessions whose phase is open, the newest of each agent.
#[derive(Debug, Default)]
pub struct Connections {
    by_conn: BTreeMap<Conn, Session>,
    open: BTreeMap<AgentId, Conn>,
    /// Sessions that redirected agents have closed, with the end of their grace period.
    deferred_closes: BTreeMap<(AgentId, Epoch), Instant>,
    /// The last call of [`Connections::due`].
    checked_at: Instant,
}

impl Connections {
    pub fn len(&self) -> usize {
        self.by_conn.len()
    }

    /// Registers a hello. Returns false if the connection has already sent one.
    pub fn begin(
        &mut self,
        conn: Conn,
        agent: &AgentInfo,
        known: KnownTasks,
        now: Instant,
    ) -> bool {
        if self.by_conn.contains_key(&conn) {
            return false;
        }
        let session = Session {
            phase: Phase::Opening,
            known,
            dependencies: None,
            prober: None,
            node: agent.node,
            is_remote: agent.is_confined(),
            heard: now,
            pinged: None,
            launched: None,
            redirected: None,
        };
        self.by_conn.insert(conn, session);
        true
    }

    /// Marks a session as committed. Returns the agent's older connection, which the caller must close.
    pub fn opened(&mut self, conn: Conn, agent: AgentId, epoch: Epoch) -> Option<Conn> {
        let session = self.by_conn.get_mut(&conn)?;
        session.phase = Phase::Open { agent, epoch };
        self.open.insert(agent, conn).filter(|old| *old != conn)
    }

    /// The session of an agent, if it is open here in that epoch.
    pub fn of(&mut self, agent: AgentId, epoch: Epoch) -> Option<(Conn, &mut Session)> {
        let conn = *self.open.get(&agent)?;
        let session = self.by_conn.get_mut(&conn)?;
        (session.phase == Phase::Open { agent, epoch }).then_some((conn, session))
    }

    /// The connection of an agent's open session.
    pub fn conn_of(&self, agent: AgentId) -> Option<Conn> {
        self.open.get(&agent).copied()
    }

    /// Notes a message of a session, and returns the session.
    pub fn received(
        &mut self,
        conn: Conn,
        message: &AgentMessage,
        now: Instant,
    ) -> Option<&mut Session> {
        let session = self.by_conn.get_mut(&conn)?;
        session.heard = now;
        if session.launched.is_none() || session.is_remote || is_reply(message) {
            session.pinged = None;
            session.launched = None;
        }
        Some(session)
    }

    pub fn get(&self, conn: Conn) -> Option<&Session> {
        self.by_conn.get(&conn)
    }

    pub fn get_mut(&mut self, conn: Conn) -> Option<&mut Session> {
        self.by_conn.get_mut(&conn)
    }

    pub fn remove(&mut self, conn: Conn) -> Option<Session> {
        let session = self.by_conn.remove(&conn)?;
        if let Phase::Open { agent, .. } = session.phase
            && self.open.get(&agent) == Some(&conn)
        {
            self.open.remove(&agent);
        }
        Some(session)
    }

    /// Records that the agent was redirected to another master.
    pub fn redirect(&mut self, conn: Conn, now: Instant) {
        if let Some(session) = self.by_conn.get_mut(&conn) {
            session.redirected = Some(now);
        }
    }

    /// Removes a closed connection, and returns its session if the ledger must close that now.
    ///
    /// A redirected agent closes its connection before it opens the next session. That is not an outage, so the close
    /// is deferred to [`Connections::take_due_closes`].
    pub fn close(&mut self, conn: Conn, now: Instant) -> Option<(AgentId, Epoch)> {
        let session = self.remove(conn)?;
        let Phase::Open { agent, epoch } = session.phase else {
            return None;
        };
        let deadline = session.redirected.map(|at| at + REDIRECT_GRACE);
        let Some(deadline) = deadline.filter(|deadline| now < *deadline) else {
            return Some((agent, epoch));
        };
        self.deferred_closes.insert((agent, epoch), deadline);
        None
    }

    /// Removes and returns the deferred closes whose grace period has ended.
    pub fn take_due_closes(&mut self, now: Instant) -> Vec<(AgentId, Epoch)> {
        let due = self.deferred_closes.extract_if(.., |_, at| *at <= now);
        due.map(|(session, _)| session).collect()
    }

    /// All connections, including those whose hello is not committed.
    pub fn conns(&self) -> Vec<Conn> {
        self.by_conn.keys().copied().collect()
    }

    /// Open sessions, by agent.
    pub fn open(&self) -> impl Iterator<Item = (AgentId, Conn)> + '_ {
        self.open.iter().map(|(agent, conn)| (*agent, *conn))
    }

    /// The sessions to ping or close. `status` returns a node's state in gossip.
    ///
    /// Gossip alone closes no session: an agent that loses datagrams but answers pings stays connected.
    /// `has_moving_run` says that a job run is about to move, so any agent may receive a launch that is already late.
    pub fn due(
        &mut self,
        now: Instant,
        has_moving_run: bool,
        status: impl Fn(NodeId) -> Option<MemberStatus>,
    ) -> Vec<Due> {
        let stall = now.since(self.checked_at).saturating_sub(CHECK_GAP_MAX);
        self.checked_at = now;
        let mut due = Vec::new();
        for (conn, session) in &mut self.by_conn {
            session.discount_stall(stall, now);
            let silent = now.since(session.heard);
            if session.is_remote {
                if silent >= REMOTE_SILENCE {
                    due.push(Due::Silent(*conn));
                } else if silent >= REMOTE_PING && session.pinged.is_none() {
                    session.pinged = Some(now);
                    due.push(Due::Ping(*conn));
                }
                continue;
            }
            let unanswered = session.launched.map_or(Duration::ZERO, |at| now.since(at));
            if silent < ANSWER_WITHIN && unanswered < PING_AFTER_LAUNCH {
                continue;
            }
            let (is_suspect, has_failed) = match status(session.node) {
                Some(MemberStatus::Suspect) => (true, false),
                Some(MemberStatus::Failed | MemberStatus::Left) => (true, true),
                Some(MemberStatus::Alive | MemberStatus::Leaving) | None => (false, false),
            };
            let ping_age = session.pinged.map(|at| now.since(at));
            let is_gone = has_failed && ping_age.is_some_and(|ping_age| ping_age >= ANSWER_WITHIN);
            let blocks_launch = (has_moving_run || session.launched.is_some())
                && ping_age.is_some_and(|ping_age| ping_age >= CLOSE_AFTER_LAUNCH);
            if silent >= CLOSE_AFTER || is_gone || blocks_launch {
                due.push(Due::Silent(*conn));
            } else if ping_age.is_none()
                && (silent >= PING_AFTER || is_suspect || unanswered >= PING_AFTER_LAUNCH)
            {
                session.pinged = Some(now);
                due.push(Due::Ping(*conn));
            }
        }
        due
    }
}

#[cfg(test)]
mod tests {
    use shoal_api::site::CONFINED;
    use shoal_api::{Attribute, AttributeValue, Name};

    use super::*;

    #[test]
    fn a_silent_agent_is_disconnected_sooner_while_a_run_moves() {
        let agent = shoal_offers::sample::hello(NodeId(1), &Name::new("a").unwrap()).info;
        for (has_moving_run, expected) in [(false, 150), (true, 75)] {
            let (mut sessions, conn) = (Connections::default(), Conn(1));
            sessions.begin(conn, &agent, KnownTasks::default(), Instant::ZERO);
            let closed = (1..=300).find(|tick| {
                let now = Instant::ZERO + Duration::from_millis(100 * tick);
                sessions.due(now, has_moving_run, |_| None) == [Due::Silent(conn)]
            });
            assert_eq!(closed, Some(expected));
        }
    }

    #[test]
    fn a_remote_agent_gets_more_time_whatever_gossip_says() {
        let mut agent = shoal_offers::sample::hello(NodeId(1), &Name::new("a").unwrap()).info;
        agent.attributes.push(Attribute {
            name: CONFINED.into(),
            value: AttributeValue::Text("true".into()),
        });
        let (mut sessions, conn) = (Connections::default(), Conn(1));
        sessions.begin(conn, &agent, KnownTasks::default(), Instant::ZERO);
        let ticks = (1..=300).flat_map(|tick| {
            let now = Instant::ZERO + Duration::from_millis(100 * tick);
            let due = sessions.due(now, false, |_| Some(MemberStatus::Left));
            due.into_iter().map(move |due| (tick, due))
        });
        let expected = [(100, Due::Ping(conn)), (300, Due::Silent(conn))];
        assert_eq!(ticks.collect::<Vec<_>>(), expected);
    }
}
