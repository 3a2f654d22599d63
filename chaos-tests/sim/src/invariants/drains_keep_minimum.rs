//! Source: Aurora's SLA-aware drain. A drain or a rebalance stops a healthy instance only if its service keeps its
//! minimum healthy.
//!
//! The exception is the last stage of a drain that is not safe. It may stop any instance after the deadline, and before
//! the deadline an instance whose replacement has no placement.

use std::collections::BTreeSet;

use shoal_api::service::ServiceKind;
use shoal_api::{AgentId, Index, InstanceId};
use shoal_builtin::services::{Fate, InstanceRow, Placed, ServiceRow};
use shoal_master::State;

use super::updates_are_orderly::has_lost_its_place;
use super::{Fact, Invariant};

/// The invariant's name in reports.
pub const NAME: &str = "a drain keeps the minimum healthy";

#[derive(Debug, Default)]
pub(super) struct DrainsKeepMinimum {
    last: Option<(Index, State)>,
    /// Instances that the operator kills.
    unwanted: BTreeSet<InstanceId>,
}

impl Invariant for DrainsKeepMinimum {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        if let Fact::Unwanted { instances } = fact {
            self.unwanted.extend(instances.iter().copied());
        }
        let Fact::Ledger { index, state } = fact else {
            return Ok(());
        };
        let last = self.last.replace((*index, State::clone(state)));
        let Some((_, before)) = last.filter(|(last, _)| last.0 + 1 == index.0) else {
            return Ok(());
        };
        for (id, row) in state.services.services() {
            if before
                .services
                .service(id)
                .is_some_and(|old| is_unchanged(old, row))
            {
                let checked = self.check(row, &before, state);
                checked.map_err(|detail| format!("{id}: {detail}"))?;
            }
        }
        Ok(())
    }
}

impl DrainsKeepMinimum {
    fn check(&self, service: &ServiceRow, before: &State, after: &State) -> Result<(), String> {
        let (mut healthy, mut stopped) = (0, None);
        for (id, row) in before.services.instances_of(service.number) {
            let Some(was) = row.placed().filter(|placed| placed.fate == Fate::Stays) else {
                continue;
            };
            // One entry holds several commands, so an instance that failed in it may have been healthy at the stop.
            let is = placed(after, id).unwrap_or(was);
            if is.fate == Fate::Stays {
                healthy += u32::from(was.serves() || is.serves() || placed(after, id).is_none());
                continue;
            }
            if self.unwanted.contains(&id) || may_stop(id, was.agent, before, after) {
                return Ok(());
            }
            let moves =
                after.services.instances.is_migrating(id) || after.drains.get(was.agent).is_some();
            let is_healthy = Placed {
                fate: Fate::Stays,
                ..is.clone()
            };
            let is_removed = has_lost_its_place(&after.services, &service.goal, id);
            if moves && !is_removed && was.serves() && is_healthy.serves() {
                stopped = Some(id);
            }
        }
        // After a restore, the entry of an agent's hello adopts instances that are healthy already.
        let adopted = after.services.instances_of(service.number);
        let adopted = adopted.filter(|(id, _)| before.services.instance(*id).is_none());
        let adopted = adopted.filter_map(|(_, row)| row.placed());
        healthy += adopted.filter(|placed| placed.serves()).count() as u32;
        let (minimum, _) = service.goal.bounds();
        match stopped.filter(|_| healthy < minimum) {
            None => Ok(()),
            Some(id) => Err(format!(
                "{id:?} is stopped, which leaves {healthy} healthy instances; the minimum is {minimum}"
            )),
        }
    }
}

fn placed(state: &State, id: InstanceId) -> Option<&Placed> {
    state.services.instance(id).and_then(InstanceRow::placed)
}

/// Whether the last stage of a drain may stop this instance regardless of the minimum.
fn may_stop(id: InstanceId, agent: AgentId, before: &State, after: &State) -> bool {
    let drain = after.drains.get(agent).or(before.drains.get(agent));
    let Some(drain) = drain.filter(|_| after.migrating_drain(agent).is_none()) else {
        return false;
    };
    let replacement = before.services.instances.replacement_of(id);
    let is_replaced =
        replacement.is_some_and(|new| placed(before, new).and(placed(after, new)).is_some());
    !drain.safe && (drain.deadline() <= after.charter.time() || !is_replaced)
}

/// Whether a service has the same bounds, and was not preempted.
fn is_unchanged(old: &ServiceRow, new: &ServiceRow) -> bool {
    let key = |row: &ServiceRow| {
        (
            row.number,
            row.goal.version,
            row.goal.instances,
            row.goal.pace,
        )
    };
    key(old) == key(new) && old.gave == new.gave && new.goal.spec.kind != ServiceKind::Everywhere
}
