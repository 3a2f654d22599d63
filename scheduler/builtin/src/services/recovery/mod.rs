//! The hold on services after a restore or a forced recovery.
//!
//! The ledger is then older than the cluster: instances that it lists may be gone, and others may run in their place.
//! So services start and stop no instance until every known agent has reported, or until [`RECOVERY_HOLD`] has passed.
//! `orphans` handles the tasks that the agents report, and `found` their volumes. New volumes wait for longer: see `reports`.

pub(super) mod found;
pub(super) mod orphans;
mod reports;
pub(super) mod unknown;

use shoal_api::{AgentId, Bug, Feature, InstanceId, Instant};
use shoal_ledger::{Proto, Table};

use super::compat::level1;
use super::snapshot::tables;
use super::{ActionKind, Consequence, Context, Due, Mark, Moment, Services, section};
use crate::limits::{RECOVERY_GRACE, RECOVERY_HOLD};
use reports::ReportRow;
use unknown::UnknownService;

/// The state of a hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hold {
    /// The known agents that have not reported yet.
    pub agents: usize,
    /// When the hold ends without them, in ledger time.
    pub until: Instant,
}

#[derive(Clone, PartialEq, prost::Message)]
struct RecoveryRow {
    /// Services and instances up to this number were created in an earlier incarnation.
    #[prost(uint64, tag = "1")]
    last_number: u64,
    /// The end of the hold in nanoseconds of ledger time. Absent once the hold is over.
    #[prost(uint64, optional, tag = "2")]
    hold_until: Option<u64>,
    /// The same for the time in which agents that the backup lacks can reconnect. From level 6.
    #[prost(uint64, optional, tag = "3")]
    grace_until: Option<u64>,
    /// Whether the restored ledger was at level 6, so that every earlier agent reports its volumes.
    #[prost(bool, tag = "4")]
    expects_reports: bool,
}

/// The tables of recovery. They are empty until the first restore.
#[derive(Clone, Debug)]
pub struct Recovery {
    row: Table<(), Proto<RecoveryRow>>,
    /// The known agents that have not reported in this incarnation. They outlast the hold.
    awaited: Table<AgentId, Mark>,
    /// By service number.
    unknown: Table<u64, Proto<UnknownService>>,
    /// The agents from before the restore that have reconnected. From level 6.
    reports: Table<AgentId, Proto<ReportRow>>,
}

impl Default for Recovery {
    fn default() -> Recovery {
        Recovery {
            row: Table::new(section(26)),
            awaited: Table::new(section(27)),
            unknown: Table::new(section(28)),
            reports: Table::new(section(118)),
        }
    }
}

tables!(Recovery: row = 26, awaited = 27, unknown = 28, reports = 118);

impl Recovery {
    /// Whether the number of a service or an instance dates from before the last restore.
    fn is_older(&self, number: u64) -> bool {
        let row = self.row.get(&());
        row.is_some_and(|row| number <= row.0.last_number)
    }

    pub(super) fn hold(&self) -> Option<Hold> {
        let until = self.row.get(&())?.0.hold_until?;
        Some(Hold {
            agents: self.awaited.len(),
            until: Instant::from_nanos(until),
        })
    }

    /// Whether the cluster has ever been restored or recovered by force, at a format level that records it.
    pub fn was_restored(&self) -> bool {
        !self.row.is_empty()
    }

    /// Whether an instance was created before the last restore.
    pub fn predates_restore(&self, instance: InstanceId) -> bool {
        self.is_older(instance.number)
    }

    /// Whether reconciliation must wait.
    pub(super) fn is_on_hold(&self, now: Moment) -> bool {
        self.hold().is_some() && !now.bugs.has(Bug::IgnoreRecoveryHold)
    }

    /// Records that an agent has reported or was removed. Returns whether it was still awaited.
    pub fn stop_awaiting(&mut self, agent: AgentId) -> bool {
        self.awaited.remove(&agent).is_some()
    }
}

impl Services {
    /// Puts services on hold until these agents have reported. Numbers up to `last_number` belong to earlier
    /// incarnations.
    pub fn begin_recovery(
        &mut self,
        last_number: u64,
        agents: impl IntoIterator<Item = AgentId>,
        now: Moment,
    ) {
        if level1::ignores_restores(now.level) {
            return;
        }
        self.volumes.doubt_transfers();
        // An instance that waits in the backup may have been launched since. Its id must not be used again.
        for id in Vec::from_iter(self.instances.pending(..)) {
            self.stop(id, &mut Vec::new());
        }
        self.recovery.awaited = Table::new(section(27));
        self.recovery.reports = Table::new(section(118));
        for agent in agents {
            self.recovery.awaited.insert(agent, Mark);
        }
        let until = match self.recovery.awaited.is_empty() {
            true => now.time,
            false => now.time + RECOVERY_HOLD,
        };
        let expects_reports = now.level.supports(Feature::Rules6);
        let grace = expects_reports.then_some(now.time + RECOVERY_GRACE);
        if let Some(end) = grace {
            self.timers.set(end, Due::Hold);
        }
        let row = RecoveryRow {
            last_number,
            hold_until: Some(until.as_nanos()),
            grace_until: grace.map(Instant::as_nanos),
            expects_reports,
        };
        self.recovery.row.insert((), Proto(row));
        self.timers.set(until, Due::Hold);
    }

    /// Ends the hold and reconciles all services, if no agent is awaited or the time is up.
    pub fn release_hold(&mut self, now: Context<'_>, out: &mut Vec<Consequence>) {
        let is_over = |hold: Hold| hold.agents == 0 || hold.until <= now.time;
        if !self.hold().is_some_and(is_over) {
            return;
        }
        self.follow_recreated_services(now, out);
        self.recovery.row.update(&(), |row| row.0.hold_until = None);
        for service in Vec::from_iter(self.definitions.numbers()) {
            self.restart_deadline(service, *now);
            self.sync_agents(service, now, out);
            self.reconcile(service, now, out);
        }
    }

    /// The removed services whose last instance stopped during the hold. Their deployments continue once they are
    /// reconciled.
    pub fn stalled_removals(&self, now: Moment) -> Vec<u64> {
        if !self.recovery.was_restored() || self.recovery.is_on_hold(now) {
            return Vec::new();
        }
        let running = self.deployments.running();
        let running = running.filter(|(_, row)| row.paused.is_none());
        let done = running.map(|(_, row)| row.step()).filter(|step| {
            step.iter()
                .all(|it| it.kind == ActionKind::Stop && self.instances.is_stopped(it.number, now))
        });
        done.filter_map(|step| Some(step.first()?.number)).collect()
    }

    /// The hold does not count against the time limit of a running update.
    fn restart_deadline(&mut self, service: u64, now: Moment) {
        let found = self.lookup(service);
        if let Some((id, _)) = found.filter(|(_, row)| row.goal.spec.trial.limit.is_some()) {
            self.definitions
                .update(&id.clone(), |row| row.goal.since = now.time);
            self.set_update_timers(service);
        }
    }
}
