//! Restores the volumes of a service with a lease from the masters, once its agent has been away for that lease.

use std::collections::BTreeMap;
use std::time::Duration;

use shoal_api::site_volumes::Loss;
use shoal_api::{AgentId, Epoch, Instant, ServiceId, Timestamp};
use shoal_builtin::services::transfers::{Restore, Start, Subject, Transfer};
use shoal_master::State;

use crate::Deadlines;
use crate::limits::{FAILOVER_REBOOT, FAILOVER_RETRY, FAILOVER_TICK};
use crate::snapshots::record::SnapshotRecord;
use crate::volumes::{agent_name, is_moving, subjects};

/// Since when the agents with leased volumes have had no session. A new leader starts again.
#[derive(Debug, Default)]
pub(crate) struct Failovers {
    absences: BTreeMap<AgentId, Absence>,
    /// Whether a service has a lease.
    pub has_work: bool,
    retry_at: Instant,
}

#[derive(Clone, Copy, Debug)]
struct Absence {
    /// The agent's last session. Another one may have renewed the lease. `None` once the agent is removed.
    epoch: Option<Epoch>,
    since: Instant,
}

/// The services that want an instance under a lease from the masters, each with one of its volumes.
pub fn leased(state: &State) -> impl Iterator<Item = (&ServiceId, Subject)> {
    let all = state.services.services();
    let wanted = all
        .filter(|(_, row)| row.goal.instances > 0 && row.goal.spec.supervision().lease.is_some());
    wanted.filter_map(|(id, _)| Some((id, subjects(state, id.as_str()).into_iter().next()?)))
}

/// The restore that replaces the agent of a subject. `until` is the last contact with it.
///
/// # Errors
/// Why a failover is unsafe or impossible.
pub fn plan(state: &State, subject: &Subject, until: u64) -> Result<Start, String> {
    let to = target(state, subject)?;
    if (state.group_tasks(subject).iter()).any(|it| it.supervision().lease.is_none()) {
        return Err("a task without a lease may still write to its volumes".to_owned());
    }
    let (group, owner) = (
        state.moves_with(subject),
        state.services.volumes.agent_of(subject),
    );
    let newest = SnapshotRecord::all(state).into_iter().rfind(|it| {
        group.iter().all(|one| it.is_of_present(state, one))
            && !it.is_lost(state)
            && Some(it.agent()) != owner
    });
    let newest = newest.ok_or("no other agent has a snapshot of all its volumes")?;
    // An older snapshot would lose more writes than a wait for this one.
    if !newest.is_available(state) {
        return Err(format!(
            "its newest snapshot is on {}, which is not connected",
            agent_name(state, newest.agent())
        ));
    }
    let loss = Loss {
        snapshot: newest.id.clone(),
        from: newest.taken,
        until: until.max(newest.taken),
    };
    let restore = Restore {
        loss: Some(loss),
        ..Restore::of_lost(newest.id.clone(), newest.agent())
    };
    Ok(Start {
        restore: Some(restore),
        ..Start::of_move(subject.clone(), to)
    })
}

/// The agent that would take over a subject.
///
/// # Errors
/// Why the definitions or the other agents rule out a failover.
pub fn target(state: &State, subject: &Subject) -> Result<AgentId, String> {
    let users = state.group_users(subject);
    if users
        .iter()
        .any(|it| it.goal.spec.supervision().lease.is_none())
    {
        return Err("it shares a volume with a service that lacks `snapshots.failover`".to_owned());
    }
    state.choose_target(subject)
}

impl Failovers {
    /// Notes the absences, and returns a failover that is due.
    pub fn next(
        &mut self,
        state: &State,
        (now, calendar): (Instant, Timestamp),
        wake: &mut Deadlines,
    ) -> Option<Start> {
        let volumes = &state.services.volumes;
        let all =
            Vec::from_iter(leased(state).filter_map(|(_, it)| Some((volumes.agent_of(&it)?, it))));
        self.has_work = leased(state).next().is_some();
        if self.has_work {
            wake.at(now + FAILOVER_TICK);
        }
        let restoring = volumes.transfers.active().filter(|it| it.restores_lost());
        self.observe(
            state,
            all.iter()
                .map(|it| it.0)
                .chain(restoring.map(Transfer::from)),
            now,
        );
        let mut due = all.iter().filter_map(|(agent, subject)| {
            let away = now.since(self.absences.get(agent)?.since);
            let is_planned = state.offers.is_down(*agent) || state.drains.get(*agent).is_some();
            let is_due = away >= patience(state, *agent, subject)? && self.retry_at <= now;
            (is_due
                && !is_planned
                && !is_moving(state, subject)
                && state.services.hold().is_none())
            .then_some(())?;
            plan(
                state,
                subject,
                (calendar.as_seconds() as u64).saturating_sub(away.as_secs()),
            )
            .ok()
        });
        let start = due.next()?;
        self.retry_at = now + FAILOVER_RETRY;
        Some(start)
    }

    fn observe(&mut self, state: &State, agents: impl Iterator<Item = AgentId>, now: Instant) {
        let absences = agents.filter(|it| !state.has_session(*it)).map(|agent| {
            let epoch = state.offers.agent(agent).map(|it| it.epoch);
            let known = self.absences.get(&agent).filter(|it| it.epoch == epoch);
            (
                agent,
                known.copied().unwrap_or(Absence { epoch, since: now }),
            )
        });
        self.absences = absences.collect();
    }

    /// When the last lease on the source of a restore has ended. A return of its agent fails the restore.
    pub fn lease_end(&self, state: &State, transfer: &Transfer) -> Option<Instant> {
        let absence = self
            .absences
            .get(&transfer.from())
            .filter(|_| transfer.restores_lost())?;
        Some(absence.since + state.longest_lease(&transfer.subjects().next()?)?)
    }
}

/// How long an agent may stay away. One whose instance had stopped is probably rebooting, with all its writes.
fn patience(state: &State, agent: AgentId, subject: &Subject) -> Option<Duration> {
    let lease = state.longest_lease(subject)?;
    let tasks = state.offers.held_on(agent);
    let mut leased =
        tasks.filter(|it| it.row.holds() && it.row.assignment.spec.supervision().lease.is_some());
    let was_running = leased.any(|it| {
        let last = it.row.statuses.last();
        last.is_none_or(|it| it.reason != Some(shoal_api::Reason::AgentRestarted))
    });
    let may_return = state.offers.agent(agent).is_some();
    Some(if may_return && !was_running {
        lease.max(FAILOVER_REBOOT)
    } else {
        lease
    })
}
