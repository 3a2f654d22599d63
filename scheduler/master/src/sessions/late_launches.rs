//! Confirms with the quorum that a job run is still wanted, before a follower launches it.
//!
//! A master that catches up after a partition applies old entries one by one. If the leader has moved a run meanwhile,
//! its kill follows some entries after its launch. Sending that launch at once would start the run a second time. A
//! follower cannot tell the age of an entry, because clocks may differ, so each launch waits for a linearizable read.

use std::collections::BTreeSet;
use std::time::Duration;

use shoal_api::job::{FRAMEWORK_ID, JobRunId};
use shoal_api::{AgentId, Epoch, Instant, TaskKey};
use shoal_offers::Desired;

use super::{SessionManager, session_epoch};
use crate::replication::Replica;

/// How long the read may take. Longer: it is repeated, because the leader may have moved the run since it answered.
/// Ours: well below [`REDIALS_WITHIN`](super::run_starts::REDIALS_WITHIN).
const READ_WITHIN: Duration = Duration::from_secs(1);

type Launches = BTreeSet<(AgentId, TaskKey)>;

/// The launches whose read has not started.
#[derive(Debug, Default)]
pub(super) struct LateLaunches {
    new: Launches,
    /// Those whose read has failed. They wait for the next tick.
    failed: Launches,
}

impl LateLaunches {
    pub(super) fn retry(&mut self) {
        self.new.append(&mut self.failed);
    }
}

/// The launches that wait for one read.
#[derive(Debug)]
pub(crate) struct LaunchRead {
    launches: Launches,
    started: Instant,
}

/// Whether the task is a run that the leader may have moved in an entry that this master has not applied.
fn may_have_moved(replica: &Replica, task: &TaskKey) -> bool {
    if task.framework.as_str() != FRAMEWORK_ID || replica.status.leader == Some(replica.config.raft)
    {
        return false;
    }
    let jobs = &replica.state.jobs;
    let id = JobRunId::parse(task.task.as_str()).filter(|id| jobs.is_sent(*id));
    id.and_then(|id| jobs.run(id))
        .is_some_and(|run| run.pin.is_none())
}

/// The session and the launch of a task, if the ledger still wants this master to send it.
fn wanted(replica: &Replica, agent: AgentId, task: &TaskKey) -> Option<(Epoch, Desired)> {
    let desired = replica.state.offers.desired_of(agent, task);
    session_epoch(replica, agent).zip(desired.filter(|it| matches!(it, Desired::Run(_))))
}

impl SessionManager {
    /// Sends the command for a task, unless it is a launch that needs a read.
    pub(super) fn send_or_delay(
        &mut self,
        replica: &mut Replica,
        agent: AgentId,
        epoch: Epoch,
        desired: Desired,
    ) {
        if let Desired::Run(assignment) = &desired
            && may_have_moved(replica, &assignment.key)
        {
            self.late_launches
                .new
                .insert((agent, assignment.key.clone()));
        } else {
            self.send_desired(replica, agent, epoch, desired);
        }
    }

    /// Takes the launches for which the caller must start a read.
    pub(crate) fn take_launch_read(&mut self, replica: &Replica) -> Option<LaunchRead> {
        let mut launches = std::mem::take(&mut self.late_launches.new);
        launches.retain(|(agent, task)| wanted(replica, *agent, task).is_some());
        let started = replica.now;
        (!launches.is_empty()).then_some(LaunchRead { launches, started })
    }

    /// Keeps the launches of a failed read for another.
    pub(crate) fn launch_read_failed(&mut self, mut read: LaunchRead) {
        self.late_launches.failed.append(&mut read.launches);
    }

    /// Sends the launches that the ledger still wants after their read.
    pub(crate) fn launch_after_read(&mut self, replica: &mut Replica, read: LaunchRead) {
        // A read-only replica answers reads without a majority.
        if replica.is_read_only() || read.started + READ_WITHIN < replica.now {
            return self.launch_read_failed(read);
        }
        for (agent, task) in read.launches {
            if let Some((epoch, run)) = wanted(replica, agent, &task) {
                self.send_desired(replica, agent, epoch, run);
            }
        }
    }
}
