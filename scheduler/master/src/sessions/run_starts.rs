//! Starts of job runs that agents have reported to this master, and that are not committed yet.
//!
//! The leader moves a run if it hears neither of its start nor from the master that holds the agent's session. A
//! master that cannot commit the report therefore closes the session, so that the agent reports to another master
//! before the run starts twice. Other updates can wait: closing their sessions would add load to every election.

use std::collections::BTreeMap;
use std::time::Duration;

use shoal_api::job::{FRAMEWORK_ID, JobRunId};
use shoal_api::{AgentId, Instant, StatusUpdate};

use super::SessionManager;
use crate::input::Conn;
use crate::replication::Replica;

/// How long an agent must be unresponsive before its runs start elsewhere. Ours: enough to report them to another
/// master.
pub(crate) const REDIALS_WITHIN: Duration = Duration::from_millis(2_500);

/// How long a report may stay uncommitted. It leaves the agent time to reconnect within [`REDIALS_WITHIN`].
const COMMIT_WITHIN: Duration = Duration::from_millis(1_500);

/// How long after its launch a run on a disconnected agent is expected to move. An `at-most-once` run never does.
const MOVES_WITHIN: Duration = Duration::from_secs(10);

/// The report of one start.
#[derive(Debug)]
pub(crate) struct Start {
    agent: AgentId,
    /// The connection that carried it last.
    conn: Conn,
    /// When it first arrived.
    reported: Instant,
}

/// The uncommitted reports, by run.
pub(crate) type Starts = BTreeMap<JobRunId, Start>;

/// Whether an agent has disconnected before it confirmed a recent launch.
pub(super) fn has_moving_run(replica: &Replica) -> bool {
    replica.state.jobs.sent().any(|(_, staged, agent)| {
        let row = replica.state.offers.agent(agent);
        row.is_some_and(|row| row.presence.master().is_none())
            && !shoal_builtin::has_elapsed(staged, MOVES_WITHIN, replica.wall)
    })
}

impl SessionManager {
    /// Records the updates that report the start of a job run, in a session or in its hello.
    pub(super) fn note_starts(
        &mut self,
        replica: &Replica,
        conn: Conn,
        agent: AgentId,
        updates: &[StatusUpdate],
    ) {
        let of_jobs = (updates.iter()).filter(|it| it.task.framework.as_str() == FRAMEWORK_ID);
        let runs = of_jobs.filter_map(|it| JobRunId::parse(it.task.task.as_str()));
        for run in runs.filter(|run| replica.state.jobs.is_sent(*run)) {
            let reported = self.starts.get(&run).map_or(replica.now, |it| it.reported);
            let start = Start {
                agent,
                conn,
                reported,
            };
            self.starts.insert(run, start);
        }
    }

    fn overdue_starts(&self, replica: &Replica) -> impl Iterator<Item = &Start> {
        let has_alternative = !replica.status.leading && replica.status.membership.voters.len() > 1;
        let starts = self.starts.values();
        starts.filter(move |it| has_alternative && replica.now.since(it.reported) >= COMMIT_WITHIN)
    }

    /// Whether an agent must report to another master. This master refuses its sessions meanwhile.
    pub(super) fn has_overdue_start(&self, replica: &Replica, agent: AgentId) -> bool {
        self.overdue_starts(replica)
            .any(|start| start.agent == agent)
    }

    /// Closes the connections whose reports are overdue.
    pub(crate) fn check_starts(&mut self, replica: &mut Replica) {
        let (jobs, now) = (&replica.state.jobs, replica.now);
        self.starts.retain(|run, start| {
            jobs.is_sent(*run) && now.since(start.reported) < COMMIT_WITHIN + REDIALS_WITHIN
        });
        for conn in Vec::from_iter(self.overdue_starts(replica).map(|start| start.conn)) {
            if self.connections.get(conn).is_some() {
                self.drop_session(replica, conn);
            }
        }
    }
}
