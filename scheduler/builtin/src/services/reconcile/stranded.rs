//! Delays the update of an instance whose data is on an agent that takes no new tasks. From format level 5.
//!
//! Such an instance is *stranded*: its replacement could start only on that agent, so a stop would be an outage that
//! lasts until the agent is uncordoned. System services use the readiness of their indexes instead.

use std::collections::BTreeSet;

use shoal_api::service::ServiceKind;
use shoal_api::{Feature, FormatLevel, InstanceId};

use super::rolling::Progress;
use crate::fleet::Fleet;
use crate::services::{Context, ServiceRow, Services};

const WAIT: &str =
    "waiting for the agent with its data, which is cordoned, disconnected or out of disk space";

fn can_be_stranded(row: &ServiceRow, level: FormatLevel) -> bool {
    let spec = &row.goal.spec;
    level.supports(Feature::StrandedInstances)
        && spec.kind != ServiceKind::Everywhere
        && (spec.has_volumes() || !spec.host_directories().is_empty())
}

impl Services {
    /// The serving instances that are stranded.
    pub(super) fn stranded(
        &self,
        row: &ServiceRow,
        level: FormatLevel,
        fleet: &dyn Fleet,
    ) -> BTreeSet<InstanceId> {
        if !can_be_stranded(row, level) {
            return BTreeSet::new();
        }
        let all = self.instances_of(row.number);
        let serving =
            all.filter_map(|(id, it)| Some((id, it.placed().filter(|it| it.serves())?.agent)));
        let stranded = serving.filter(|(id, agent)| {
            !fleet.is_schedulable(*agent)
                && fleet.agent(*agent).is_some()
                && !self.instances.is_migrating(*id)
                && self.has_data_on(row, *agent, fleet)
        });
        stranded.map(|(id, _)| id).collect()
    }

    /// What the deployment of a service waits for: its gate, or the agent of a stranded instance.
    pub fn deployment_wait(
        &self,
        service: u64,
        level: FormatLevel,
        fleet: &dyn Fleet,
    ) -> Option<String> {
        self.gate(service).or_else(|| {
            let row = self.numbered(service)?;
            let is_outdated =
                |id| (self.instance(id)).is_some_and(|it| it.configured != row.goal.configured);
            let mut stranded = self.stranded(row, level, fleet).into_iter();
            stranded.any(is_outdated).then(|| WAIT.to_owned())
        })
    }

    /// The services that can now stop an instance that was stranded. They continue once they are reconciled.
    pub fn resumable_updates(&self, now: Context<'_>) -> Vec<u64> {
        if self.recovery.is_on_hold(*now) {
            return Vec::new();
        }
        let is_updating = |row: &ServiceRow| {
            let mut all = self.instances_of(row.number);
            row.goal.former.is_some() || all.any(|(_, it)| it.configured != row.goal.configured)
        };
        let can_stop = |row: &ServiceRow| {
            let members = self.members(row, now.time, now.level);
            let stop = self.next_actions(row, &members, now).stop;
            let mut serving = members.iter().filter(|it| it.progress >= Progress::Watched);
            serving.any(|it| stop.contains(&it.id))
        };
        let all = self.services().map(|(_, row)| row);
        let resumable = all.filter(|row| {
            can_be_stranded(row, now.level)
                && is_updating(row)
                && !self.awaits_baseline(row.number)
                && can_stop(row)
        });
        resumable.map(|row| row.number).collect()
    }
}
