//! The leader stops the tasks from after a restored backup that duplicate newer ones, and frees what orphans leave reserved.

use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::sync::Arc;

use shoal_api::operation::Change;
use shoal_api::{Feature, Incarnation, InstanceId, StreamId, TaskKey, Timestamp};
use shoal_builtin::jobs::local::PinOrder;
use shoal_builtin::services::{Fate, Moment};
use shoal_offers::{OffersCommand, Standing, TaskRef};

use super::scans::Deadlines;
use crate::ledger::built_in::usage::{is_within_quota, usage_by_agent};
use crate::ledger::built_in::{jobs_framework, services_framework, stream_of};
use crate::ledger::state::{LedgerCommand, State};
use crate::limits::PIN_KILLS;
use crate::replication::Replica;
use crate::replication::proposals::Decision;

impl State {
    /// The orphans that are pins of jobs. The ledger launches its own, and an agent with both would start each run twice.
    pub(crate) fn orphaned_pins(&self) -> Vec<TaskRef<'_>> {
        let framework = jobs_framework();
        if self.incarnation() == Incarnation(1) || self.offers.framework(&framework).is_none() {
            return Vec::new();
        }
        let tasks = self.offers.tasks_of_framework(&framework);
        let orphans =
            tasks.filter(|task| task.row.standing == Standing::Orphan && task.row.holds());
        let pins = orphans.filter(|task| task.row.assignment.spec.local_job().is_some());
        pins.collect()
    }

    /// Makes new pins skip the times that orphaned ones have run.
    /// The history has those, but the jobs' progress does not.
    pub(crate) fn skip_times_of_orphans(&self, order: &mut PinOrder, now: Timestamp) {
        if self.incarnation() == Incarnation(1) {
            return;
        }
        let history = self.jobs.ended_of(order.job).map(|(_, row)| row);
        let taken = history.filter(|row| row.taker().is_some() && row.due <= now);
        let taken: Vec<_> = taken.collect();
        for (agent, progress) in &mut order.on {
            let own = taken.iter().filter(|row| row.taker() == Some(*agent));
            progress.taken = progress.taken.max(own.map(|row| row.due).max());
        }
    }

    /// The orphans that leave no room for the first instance of a service that was created again.
    fn blocking_instances(&self, now: Moment) -> BTreeSet<InstanceId> {
        let (services, fleet, usage_by_agent) = (
            &self.services,
            self.fleet(),
            LazyCell::new(|| usage_by_agent(self)),
        );
        let waiting = services.unmanaged().filter(|it| {
            let row = services.service(&it.path);
            it.is_replaced == Some(false)
                && row.is_some_and(|row| is_within_quota(&self.offers, &row.goal.spec))
        });
        let blocking = waiting.filter_map(|it| {
            services.blocking_orphans(&it.path, now.with(&fleet), || &usage_by_agent[..])
        });
        blocking.flatten().collect()
    }

    /// The orphans of services that were created again and are healthy or blocked by them, and those that the services
    /// module stopped while it did not know their service, and so could not name their tasks.
    fn replaced_instances(&self, now: Moment) -> Vec<TaskRef<'_>> {
        if !self.services.recovery.was_restored() {
            return Vec::new();
        }
        let unmanaged = self.services.unmanaged();
        let replaced = unmanaged.filter(|it| it.is_replaced == Some(true));
        let replaced: BTreeSet<_> = replaced.flat_map(|it| it.tasks).collect();
        let blocking = self.blocking_instances(now);
        let is_blocking =
            |task: &str| InstanceId::parse(task).is_some_and(|id| blocking.contains(&id));
        let is_stopping = |task: &str| {
            let instance = InstanceId::parse(task).and_then(|id| self.services.instance(id));
            instance
                .and_then(|it| it.placed())
                .is_some_and(|it| it.fate == Fate::Ends)
        };
        let framework = services_framework();
        let tasks = self.offers.tasks_of_framework(&framework);
        let orphans = tasks.filter(|task| task.row.standing == Standing::Orphan);
        let surplus = orphans.filter(|task| {
            let id = task.key.task.as_str();
            replaced.contains(id) || is_blocking(id) || is_stopping(id)
        });
        surplus.collect()
    }
}

/// Unreserves the CPUs and memory of stopped services and orphans with volumes. The volumes stay, and a service that takes them over
/// reserves what it needs, which masters do from level 3.
pub(super) fn free_ownerless_reservations(replica: &mut Replica) {
    let (state, services) = (&replica.state, &replica.state.services);
    if (!services.recovery.was_restored() && services.volumes.stopped.is_empty())
        || services.hold().is_some()
        || !state.level().supports(Feature::RestoreRecovery)
    {
        return;
    }
    let agents = state
        .offers
        .agents()
        .filter(|(_, row)| row.is_connected() && !row.free.is_plain());
    let commands = agents.filter_map(|(agent, row)| {
        let unused = services.ownerless_reservations(&row.free);
        (!unused.is_empty()).then_some(OffersCommand::AgentOperated {
            agent,
            change: Change::Unreserve(unused),
            principal: None,
        })
    });
    for command in Vec::from_iter(commands.take(PIN_KILLS)) {
        replica.decide(LedgerCommand::Offers(command), Decision::Other);
    }
}

pub(super) fn kill_duplicate_orphans(replica: &mut Replica, deadlines: &mut Deadlines) {
    if replica.state.incarnation() == Incarnation(1) {
        return;
    }
    let now = Moment::new(deadlines.ledger_time, replica.wall);
    let state = replica.state.clone();
    // An orphan that blocks its successor is killed after a wait.
    if state
        .services
        .unmanaged()
        .any(|it| it.is_replaced == Some(false))
    {
        deadlines.repeat();
    }
    for tasks in [state.orphaned_pins(), state.replaced_instances(now)] {
        let alive = tasks
            .iter()
            .filter(|task| task.row.holds() && task.row.kill.is_none());
        for task in alive.take(PIN_KILLS) {
            propose_kill(replica, task.key, stream_of(&task.key.framework));
        }
    }
}

/// Kills a task of a built-in framework, as that framework.
pub(super) fn propose_kill(replica: &mut Replica, key: &TaskKey, stream: StreamId) {
    let kill = OffersCommand::Kill {
        framework: key.framework.clone(),
        stream: Some(stream),
        task: Arc::from(key.task.as_str()),
        agent: None,
        grace: None,
    };
    replica.decide(LedgerCommand::Offers(kill), Decision::Other);
}
