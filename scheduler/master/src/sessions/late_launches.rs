//! Delays the launches of job runs that this master learns of late.
//!
//! A master that catches up after a partition applies old entries one by one. If the leader has moved a run meanwhile,
//! its kill follows a few entries after its launch. Sending that launch at once would start the run a second time.

use std::collections::BTreeMap;
use std::time::Duration;

use shoal_api::job::{FRAMEWORK_ID, JobRunId};
use shoal_api::{AgentId, Epoch, Instant, TaskKey};
use shoal_offers::Desired;

use super::run_starts::REDIALS_WITHIN;
use super::{SessionManager, session_epoch};
use crate::replication::Replica;

/// How long a late launch waits for the entries that follow it. A master whose clock is ahead of the leader's takes
/// every launch for late, so the wait is short.
const CATCH_UP: Duration = Duration::from_millis(500);

/// When each delayed launch is due.
pub(super) type LateLaunches = BTreeMap<(AgentId, TaskKey), Instant>;

/// Whether the task is a run that the leader may have moved in an entry that this master has not applied.
fn is_late(replica: &Replica, task: &TaskKey) -> bool {
    if task.framework.as_str() != FRAMEWORK_ID {
        return false;
    }
    let jobs = &replica.state.jobs;
    let id = JobRunId::parse(task.task.as_str()).filter(|id| jobs.is_sent(*id));
    let run = id
        .and_then(|id| jobs.run(id))
        .filter(|run| run.pin.is_none());
    run.and_then(|run| run.place())
        .is_some_and(|place| place.staged + REDIALS_WITHIN <= replica.wall)
}

impl SessionManager {
    /// Sends the command for a task, unless it is a late launch.
    pub(super) fn send_or_delay(
        &mut self,
        replica: &mut Replica,
        agent: AgentId,
        epoch: Epoch,
        desired: Desired,
    ) {
        if let Desired::Run(assignment) = &desired
            && is_late(replica, &assignment.key)
        {
            let entry = self.late_launches.entry((agent, assignment.key.clone()));
            entry.or_insert(replica.now + CATCH_UP);
        } else {
            self.send_desired(replica, agent, epoch, desired);
        }
    }

    /// Sends the delayed launches that the ledger still wants.
    pub(super) fn send_late_launches(&mut self, replica: &mut Replica) {
        let due = self
            .late_launches
            .extract_if(.., |_, due| *due <= replica.now);
        for ((agent, task), _) in Vec::from_iter(due) {
            if let Some(epoch) = session_epoch(replica, agent)
                && let Some(run @ Desired::Run(_)) = replica.state.offers.desired_of(agent, &task)
            {
                self.send_desired(replica, agent, epoch, run);
            }
        }
    }
}
