//! The leader's decisions about services that depend on all agents: preemption, and the layout of system services.

use shoal_api::ServiceSpec;
use shoal_api::service::Unreachable;
use shoal_builtin::ServicesCommand;
use shoal_builtin::services::{Moment, make_room};

use super::scans::Deadlines;
use crate::ledger::built_in::usage::{crowds, is_within_quota};
use crate::ledger::compat::level1;
use crate::ledger::compat::system_services::sizes;
use crate::ledger::state::{LedgerCommand, State};
use crate::master::Master;
use crate::replication::proposals::Decision;

impl Master {
    /// Evicts tasks for a pending instance of higher priority.
    pub(crate) fn make_room(&mut self) {
        let Some(lead) = &self.lead else { return };
        let now = Moment::new(lead.ledger_time(self.now), self.wall);
        let state = &self.state;
        let fleet = state.fleet();
        let may_have = |spec: &ServiceSpec| is_within_quota(&state.offers, spec);
        let found = make_room(
            &state.services,
            now.with(&fleet),
            || crowds(state),
            may_have,
        );
        if let Some(eviction) = found {
            let command = LedgerCommand::Services(ServicesCommand::MakeRoom(eviction));
            self.decide(command, Decision::Other);
        }
    }
}

impl Master {
    /// Proposes a command if a system service no longer matches the agents, or a restore has stalled a removal.
    pub(crate) fn keep_system_services(&mut self, deadlines: &mut Deadlines) {
        let Some(lead) = &self.lead else { return };
        register_waits(&self.state, deadlines);
        let command = if level1::counts_instances(self.state.level()) {
            let sizes = sizes(&self.state);
            (!sizes.is_empty()).then_some(ServicesCommand::Resize(sizes))
        } else {
            let fleet = self.state.fleet();
            let now = Moment::new(lead.ledger_time(self.now), self.wall).with(&fleet);
            let mut outdated = self.state.services.outdated_system_services(now);
            outdated.extend(self.state.services.stalled_removals(*now));
            (!outdated.is_empty()).then_some(ServicesCommand::SyncAgents(outdated))
        };
        if let Some(command) = command {
            self.decide(LedgerCommand::Services(command), Decision::Other);
        }
    }
}

/// The layout of a system service depends on time during an update, and until an unreachable instance is inactive.
fn register_waits(state: &State, deadlines: &mut Deadlines) {
    for (number, row) in state.services.everywhere() {
        if row.goal.former.is_some() {
            deadlines.repeat();
        }
        if let Unreachable::Replace { inactive, .. } = row.goal.spec.unreachable {
            let instances = state.services.instances_of(number);
            for since in instances.filter_map(|(_, it)| it.placed()?.lost) {
                deadlines.wake_at_ledger_time(since + inactive);
            }
        }
    }
}
