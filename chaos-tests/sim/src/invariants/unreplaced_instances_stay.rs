//! Source: docs/how-to/lifecycle.md. By default, an unreachable instance is given up only after its replacement has
//! started. Otherwise the heal of a network fault would kill an instance that its service still needs.

use std::collections::BTreeSet;
use std::time::Duration;

use shoal_api::service::Unreachable;
use shoal_api::{Feature, Index, InstanceId};
use shoal_builtin::Services;
use shoal_builtin::services::{Fate, ServiceRow};
use shoal_master::State;

use super::{Fact, Invariant};

/// The invariant's name in reports.
pub const NAME: &str = "an unreachable instance stays until it is replaced";

#[derive(Debug, Default)]
pub(super) struct UnreplacedInstancesStay {
    last: Option<(Index, Services)>,
    /// The instances that an operator has killed.
    unwanted: BTreeSet<InstanceId>,
}

/// Whether a service has the default policy, and is neither being changed nor preempted.
fn is_at_rest(before: &ServiceRow, after: &ServiceRow) -> bool {
    let default = Unreachable::Replace {
        inactive: Duration::ZERO,
        expunge: Duration::ZERO,
    };
    before.goal.spec.unreachable == default
        && !before.goal.spec.has_volumes()
        && before.goal.former.is_none()
        && (&before.goal.spec, &before.gave) == (&after.goal.spec, &after.gave)
}

/// Whether the last entry expunged an instance whose index is still wanted and has no other instance that has started.
fn is_given_up(id: InstanceId, before: &Services, after: &Services) -> Option<bool> {
    let placed = before.instance(id)?.placed()?;
    let index = before.index_of(id)?;
    let is_replacement = |other| other != id && after.index_of(other) == Some(index);
    let mut others = after.instances_of(id.service);
    Some(
        after.instance(id).is_none()
            && placed.fate == Fate::Stays
            && is_at_rest(before.numbered(id.service)?, after.numbered(id.service)?)
            && after.indexes.active(id.service).any(|it| it == index)
            && !others.any(|(other, row)| {
                is_replacement(other) && row.placed().is_some_and(|it| it.started.is_some())
            }),
    )
}

impl UnreplacedInstancesStay {
    fn look(&mut self, index: Index, state: &State) -> Result<(), String> {
        let last = self.last.replace((index, state.services.clone()));
        let last = last.filter(|(last, before)| last.0 + 1 == index.0 && before.hold().is_none());
        let Some((_, before)) = last.filter(|_| state.level().supports(Feature::MassOutages))
        else {
            return Ok(());
        };
        let live = state.offers.tasks().filter(|it| it.row.holds());
        let live = live.filter(|it| state.drains.get(it.row.assignment.agent).is_none());
        let mut instances = live.filter_map(|it| InstanceId::parse(it.key.task.as_str()));
        let given_up = instances.find(|id| {
            !self.unwanted.contains(id) && is_given_up(*id, &before, &state.services) == Some(true)
        });
        given_up.map_or(Ok(()), |id| {
            Err(format!("{id:?} is expunged without a replacement"))
        })
    }
}

impl Invariant for UnreplacedInstancesStay {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        if let Fact::Unwanted { instances } = fact {
            self.unwanted.extend(instances.iter().copied());
        }
        if let Fact::Ledger { index, state } = fact {
            return self.look(*index, state);
        }
        Ok(())
    }
}
