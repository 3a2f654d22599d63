//! Sizes system services at format level 1, where each is a plain number of instances.

use std::collections::BTreeSet;

use shoal_api::service::{ServiceKind, Unreachable};
use shoal_api::{AgentId, InstanceId};
use shoal_builtin::ServicesCommand;
use shoal_builtin::services::{Fate, InstanceRow, Wanted, places};

use crate::ledger::apply::Applier;
use crate::ledger::state::{Outcome, State};

/// The agent of an instance that is not being stopped.
fn agent_of((_, row): (InstanceId, &InstanceRow)) -> Option<AgentId> {
    let placed = row.placed().filter(|placed| placed.fate == Fate::Stays);
    placed.map(|placed| placed.agent)
}

/// The system services whose instance count differs from their number of eligible agents, with that number.
pub(crate) fn sizes(state: &State) -> Vec<(u64, u32)> {
    let (offers, services) = (&state.offers, &state.services);
    let mut everywhere = services.definitions.system_services().peekable();
    if everywhere.peek().is_none() {
        return Vec::new();
    }
    // An agent that is only restarting keeps its instance.
    let agents = offers.agents();
    let stay = agents.filter(|(id, _)| offers.drain_state(*id).is_none());
    let (there, away): (Vec<_>, Vec<_>) = stay.partition(|(_, row)| !row.is_unreachable());
    let sizes = everywhere.filter_map(|(number, row)| {
        // Under `Unreachable::Wait`, an instance behind a partition still counts.
        let waits = row.spec.unreachable == Unreachable::Wait;
        let kept: BTreeSet<AgentId> = match waits && !away.is_empty() {
            true => services.instances_of(number).filter_map(agent_of).collect(),
            false => BTreeSet::new(),
        };
        let away = away.iter().filter(|(id, _)| kept.contains(id));
        let agents = there.iter().chain(away).map(|(_, row)| &*row.info);
        let count = places(&row.spec, agents);
        let is_wanted = row.spec.instances > 0 && count > 0;
        (is_wanted && count != row.spec.instances).then_some((number, count))
    });
    sizes.collect()
}

/// Whether a command may create a system service, or restore its instances.
pub(crate) fn may_add_system_service(command: &ServicesCommand) -> bool {
    let is_everywhere = |wanted: &Wanted| {
        let spec = wanted.spec();
        spec.is_some_and(|spec| spec.kind == ServiceKind::Everywhere)
    };
    match command {
        ServicesCommand::Change { changes, .. } => {
            changes.iter().any(|change| is_everywhere(&change.wanted))
        }
        // A rollback can restore a removed service.
        ServicesCommand::Cancel { .. } => true,
        ServicesCommand::Steer { .. }
        | ServicesCommand::Resize(_)
        | ServicesCommand::Kill { .. }
        | ServicesCommand::EndDelay(_)
        | ServicesCommand::Measured(_)
        | ServicesCommand::MakeRoom(_)
        | ServicesCommand::SyncAgents(_)
        | ServicesCommand::SetDark(_)
        | ServicesCommand::Transfer(_)
        | ServicesCommand::RemoveVolume(_)
        | ServicesCommand::DiscardStopped(_)
        | ServicesCommand::AdoptVolumes(_)
        | ServicesCommand::Override(_)
        | ServicesCommand::ExpectOverride(..)
        | ServicesCommand::AdoptGenerations(_)
        | ServicesCommand::Verified(_)
        | ServicesCommand::Outage(_)
        | ServicesCommand::Attribute(_)
        | ServicesCommand::Prefetched(_)
        | ServicesCommand::ChangeIndexes { .. }
        | ServicesCommand::VolumeTrashed { .. }
        | ServicesCommand::VolumeWritten { .. }
        | ServicesCommand::Tick => false,
    }
}

impl Applier<'_> {
    /// Level 1: applies a command and counts agents at once, so that a deployment does not take its first
    /// instance for all of them.
    pub(crate) fn apply_and_resize(&mut self, command: ServicesCommand) -> Outcome {
        // Level 1 does not look at agents.
        let (now, mut consequences) = (self.moment().without_agents(), Vec::new());
        let outcome = self.state.services.apply(now, command, &mut consequences);
        if outcome.is_ok() {
            let resize = ServicesCommand::Resize(sizes(self.state));
            // A resize is never refused.
            let _ = self.state.services.apply(now, resize, &mut consequences);
        }
        self.apply_consequences(consequences);
        Outcome::Deployed(outcome)
    }
}
