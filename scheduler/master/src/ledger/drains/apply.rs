//! Applies drain commands across the drains, offers and services modules.

use std::collections::{BTreeMap, BTreeSet};

use shoal_api::{AgentId, InstanceId, Instant};
use shoal_builtin::ServicesCommand;
use shoal_builtin::services::{MigrationEvent, Move, Scale};
use shoal_ledger::Proto;
use shoal_offers::{AgentOrder, OffersCommand, Refusal};

use super::progress::{Step, below_minimum, instances_on, pinned};
use super::volumes::{awaits_volumes, volumes_on};
use super::{DrainCommand, DrainOptions, DrainRow, Unmoved};
use crate::ledger::apply::Applier;
use crate::ledger::events::{EventKind, Ordered};
use crate::ledger::state::Outcome;
use crate::limits::UNMOVED_INSTANCES;

impl Applier<'_> {
    pub(crate) fn apply_drains(&mut self, command: DrainCommand) -> Outcome {
        let mut result = Ok(());
        match command {
            DrainCommand::Start(agent, options) => result = self.start_drain(agent, options),
            DrainCommand::Refresh(agent) => self.migrate_from(agent),
            DrainCommand::Finish {
                agent,
                deadline,
                reasons,
            } => self.finish_drain(agent, deadline, reasons.into_iter().collect()),
            DrainCommand::Rebalance(moves) => self.start_moves(&moves),
            DrainCommand::Abandon(mut reasons) => {
                // A drain may have taken the migration over.
                reasons.retain(|(id, _)| {
                    self.state
                        .services
                        .instances
                        .migration_target(*id)
                        .is_some()
                });
                let touched = reasons.iter();
                let touched = touched.filter_map(|(id, reason)| self.cancel_migration(*id, reason));
                let touched = touched.collect();
                self.settle_all(touched);
            }
        }
        Outcome::Offers(result.map(|()| shoal_offers::Outcome::Done))
    }

    /// Reactivates an agent that has a migrating drain, at any stage. Kills that were sent still take effect, and
    /// migrations whose replacement is serving continue.
    pub(crate) fn cancel_drain(&mut self, agent: AgentId) -> Outcome {
        self.state.drains.rows.remove(&agent);
        let result = self.order_agent(AgentOrder::CancelDrain { agent });
        let (level, mut touched) = (self.state.level(), BTreeSet::new());
        for id in instances_on(self.state, agent) {
            if !self.state.services.continue_migration(id, level) {
                touched.extend(self.cancel_migration(id, "the drain was cancelled"));
            }
        }
        self.settle_all(touched);
        Outcome::Offers(result)
    }

    /// Drops the drain of an agent that was removed.
    pub(crate) fn forget_drain(&mut self, agent: AgentId) {
        if self.state.drains.get(agent).is_some() && self.state.offers.orders(agent).is_none() {
            self.state.drains.rows.remove(&agent);
        }
    }

    fn order_agent(&mut self, order: AgentOrder) -> Result<shoal_offers::Outcome, Refusal> {
        self.offers(OffersCommand::AgentOrdered(order))
    }

    fn start_drain(&mut self, agent: AgentId, options: DrainOptions) -> Result<(), Refusal> {
        let mark_gone = options.mark_gone;
        self.state.offers.check_unscheduled(agent)?;
        if options.move_volumes
            && self.state.offers.drain_state(agent).is_some()
            && volumes_on(self.state, agent).next().is_some()
        {
            // The drain returns to its first stage, so that the agent is not marked gone before its volumes have left.
            self.order_agent(AgentOrder::CancelDrain { agent })?;
        }
        if let Some(drain) = self.state.offers.orders(agent).and_then(|row| row.drain) {
            // The tasks are stopping already, so only `mark_gone` can change.
            self.order_agent(AgentOrder::Drain {
                agent,
                grace: drain.grace,
                mark_gone,
            })?;
            return Ok(());
        }
        self.order_agent(AgentOrder::Deactivate { agent })?;
        let since = self.state.drains.get(agent).map(DrainRow::since);
        let deadline = self.header.time + options.deadline;
        let row = DrainRow {
            since_nanos: since.unwrap_or(self.header.wall).as_nanos(),
            deadline_nanos: deadline.as_nanos(),
            safe: options.safe,
            mark_gone,
            unmoved: Vec::new(),
            move_volumes: options.move_volumes,
        };
        self.state.drains.rows.insert(agent, Proto(row));
        let order = Ordered::Migrate(options);
        self.emit(EventKind::AgentOrdered { agent, order });
        self.migrate_from(agent);
        let instances = instances_on(self.state, agent);
        if !instances
            .iter()
            .any(|id| self.state.services.instances.is_migrating(*id))
        {
            self.finish_drain(agent, deadline, BTreeMap::new());
        }
        Ok(())
    }

    fn migrate_from(&mut self, agent: AgentId) {
        if self.state.migrating_drain(agent).is_none() {
            return;
        }
        let mut touched = BTreeSet::new();
        for id in instances_on(self.state, agent) {
            if pinned(self.state, id).is_some() {
                continue;
            }
            let services = &mut self.state.services;
            let is_marked = services.instances.is_migrating(id)
                && services.instances.migration_target(id).is_none();
            if !is_marked && services.migrate(id, None) {
                self.report_migration(id, MigrationEvent::Started, "its agent is draining");
                touched.insert(id.service);
            }
        }
        self.settle_all(touched);
    }

    fn finish_drain(
        &mut self,
        agent: AgentId,
        deadline: Instant,
        mut reasons: BTreeMap<InstanceId, String>,
    ) {
        let Some(row) = self.state.migrating_drain(agent) else {
            return;
        };
        if row.deadline() != deadline
            || awaits_volumes(self.state, agent, row, self.header.time)
            || (row.safe && !below_minimum(self.state, agent).is_empty())
        {
            return;
        }
        let services = &self.state.services;
        let replacements = instances_on(self.state, agent).into_iter();
        let mut replacements =
            replacements.filter_map(|id| services.instance(services.instances.replacement_of(id)?));
        // A replacement was placed after the leader decided.
        if self.header.time < deadline && replacements.any(|one| one.placed().is_some()) {
            return;
        }
        let mark_gone = row.mark_gone;
        let (mut instances, mut unmoved) = (Vec::new(), Vec::new());
        for id in instances_on(self.state, agent) {
            let Some((service, _)) = self.state.services.service_of(id) else {
                continue;
            };
            let reason = match pinned(self.state, id) {
                // A system service loses its instance with the agent, and needs no replacement.
                Some(Step::System) => continue,
                Some(step) => step.describe(self.state),
                None => reasons
                    .remove(&id)
                    .unwrap_or_else(|| "the deadline passed".to_owned()),
            };
            let (service, instance) = (service.to_string(), id.name(service));
            self.report_migration(id, MigrationEvent::Stopped, &reason);
            instances.push(id);
            unmoved.push(Unmoved {
                service,
                instance,
                reason,
            });
        }
        unmoved.truncate(UNMOVED_INSTANCES);
        let rows = &mut self.state.drains.rows;
        rows.update(&agent, |row| row.0.unmoved = unmoved);
        self.order_agent(AgentOrder::FinishDrain { agent, mark_gone })
            .expect("an agent with a drain is registered");
        // Other migrations must not count these instances as healthy while they stop.
        let scale = Scale::Keep;
        self.apply_services(ServicesCommand::Kill { instances, scale });
    }

    fn start_moves(&mut self, moves: &[Move]) {
        let mut touched = BTreeSet::new();
        for Move { instance, to } in moves {
            let offers = &self.state.offers;
            let Some(target) = offers.agent(*to).filter(|_| offers.orders(*to).is_none()) else {
                continue;
            };
            if pinned(self.state, *instance).is_some() {
                continue;
            }
            let message = format!("rebalancing to {}", target.info.name);
            let services = &mut self.state.services;
            if !services.instances.is_migrating(*instance) && services.migrate(*instance, Some(*to))
            {
                self.report_migration(*instance, MigrationEvent::Started, &message);
                touched.insert(instance.service);
            }
        }
        self.settle_all(touched);
    }

    /// Returns the service to reconcile, if the instance was migrating.
    fn cancel_migration(&mut self, id: InstanceId, reason: &str) -> Option<u64> {
        if !self.state.services.instances.is_migrating(id) {
            return None;
        }
        self.state.services.instances.cancel_migration(id);
        self.report_migration(id, MigrationEvent::Cancelled, reason);
        Some(id.service)
    }

    fn report_migration(&mut self, id: InstanceId, event: MigrationEvent, message: &str) {
        self.change_services(|services, _, out| services.report_migration(id, event, message, out));
    }

    fn settle_all(&mut self, touched: BTreeSet<u64>) {
        for service in touched {
            self.change_services(|services, now, out| services.reconcile(service, now, out));
        }
    }
}
