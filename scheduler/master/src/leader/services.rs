//! The leader's decisions about services that depend on all agents: preemption, and the layout of system services.

use shoal_api::service::Unreachable;
use shoal_api::{Instant, ServiceSpec};
use shoal_builtin::ServicesCommand;
use shoal_builtin::services::{Moment, make_room};

use super::scans::Deadlines;
use crate::ledger::built_in::usage::{is_within_quota, usage_by_agent};
use crate::ledger::compat::level1;
use crate::ledger::compat::system_services::sizes;
use crate::ledger::state::{LedgerCommand, State};
use crate::replication::Replica;
use crate::replication::proposals::Decision;

/// Evicts tasks for a pending instance of higher priority.
pub(super) fn preempt(replica: &mut Replica, time: Instant) {
    let now = Moment::new(time, replica.wall);
    let state = &replica.state;
    let fleet = state.fleet();
    let may_have = |spec: &ServiceSpec| is_within_quota(&state.offers, spec);
    let found = make_room(
        &state.services,
        now.with(&fleet),
        || usage_by_agent(state),
        may_have,
    );
    if let Some(eviction) = found {
        let command = LedgerCommand::Services(ServicesCommand::MakeRoom(eviction));
        replica.decide(command, Decision::Other);
    }
}

/// Proposes a command if a system service no longer matches the agents, a restore has stalled a removal, or an update
/// can continue on an agent that takes tasks again.
pub(super) fn sync_system_services(replica: &mut Replica, deadlines: &mut Deadlines) {
    register_waits(&replica.state, deadlines);
    let command = if level1::counts_instances(replica.state.level()) {
        let sizes = sizes(&replica.state);
        (!sizes.is_empty()).then_some(ServicesCommand::Resize(sizes))
    } else {
        let fleet = replica.state.fleet();
        let now = Moment::new(deadlines.ledger_time, replica.wall).with(&fleet);
        let mut outdated = replica.state.services.outdated_system_services(now);
        outdated.extend(replica.state.services.stalled_removals(*now));
        outdated.extend(replica.state.services.resumable_updates(now));
        (!outdated.is_empty()).then_some(ServicesCommand::SyncAgents(outdated))
    };
    if let Some(command) = command {
        replica.decide(LedgerCommand::Services(command), Decision::Other);
    }
}

/// The layout of a system service depends on time during an update, and until an unreachable instance is inactive.
fn register_waits(state: &State, deadlines: &mut Deadlines) {
    for (number, row) in state.services.definitions.system_services() {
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
