//! Marks the services whose instances need no reconciliation when one of them starts or changes its health.
//!
//! Reconciliation reads all instances of a service. While a large service starts, nearly every ledger entry reports
//! some of them as running. Such a report can stop or start an instance only during an update or a migration.

use shoal_api::service::ServiceKind;
use shoal_api::{Feature, InstanceId, TaskState};

use super::rolling::{Generation, Member};
use crate::services::{Goal, Mark, Moment, Pace, Services, level2};

/// Why a service is reconciled. The greater cause includes the lesser.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Trigger {
    /// Reachable instances have reported that they run.
    Progress,
    /// Anything else.
    Other,
}

impl Services {
    /// Classifies a status update before it is [observed](Services::observe).
    pub fn trigger(&self, id: InstanceId, state: TaskState) -> Trigger {
        let placed = self.instances.placed(id);
        match state == TaskState::Running && placed.is_some_and(|it| it.lost.is_none()) {
            true => Trigger::Progress,
            false => Trigger::Other,
        }
    }

    /// Whether [`Trigger::Progress`] leaves the instances of a service as they are.
    pub(super) fn is_steady(&self, service: u64) -> bool {
        self.steady.contains(&service)
            && (self.numbered(service)).is_some_and(|row| is_simple(&row.goal))
    }

    /// Records what a reconciliation has found.
    pub(super) fn mark_steady(&mut self, service: u64, members: &[Member], now: Moment) {
        let is_current = |it: &Member| it.generation == Generation::Newest && !it.is_migrating;
        let is_steady = !level2::reconciles_all_progress(now.level)
            && (self.numbered(service)).is_some_and(|row| is_simple(&row.goal))
            && members.iter().all(is_current)
            // An inactive instance is not a member, and is expunged when its replacement serves.
            && (!now.level.supports(Feature::MassOutages)
                || members.len() == self.instances_of(service).count());
        if !is_steady {
            self.steady.remove(&service);
        } else if !self.steady.contains(&service) {
            self.steady.insert(service, Mark);
        }
    }
}

/// Whether no update is in progress, and the wanted instances do not depend on the state of agents.
fn is_simple(goal: &Goal) -> bool {
    goal.former.is_none()
        && goal.pace == Pace::Goes
        && goal.spec.kind != ServiceKind::Everywhere
        && goal.spec.site().is_none()
}
