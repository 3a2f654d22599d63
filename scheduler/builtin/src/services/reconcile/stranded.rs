//! Delays the update of an instance whose data is on an agent that takes no new tasks. From format level 5.
//!
//! Such an instance is *stranded*: its replacement could start only on that agent, so a stop would be an outage that
//! lasts until the agent is uncordoned. System services use the readiness of their indexes instead.
//!
//! From format level 6, an instance is also stranded while its replacement could not get the first lease of its site.

use std::collections::BTreeSet;
use std::sync::Arc;

use shoal_api::service::ServiceKind;
use shoal_api::{AgentId, Feature, FormatLevel, InstanceId, ServiceSpec, Timestamp};

use super::rolling::Progress;
use crate::fleet::Fleet;
use crate::services::{Context, ServiceRow, Services};

const WAIT: &str =
    "waiting for the agent with its data, which is cordoned, disconnected or out of disk space";

const WAIT_FOR_SITE: &str = "waiting for all agents of its site to connect, which the first lease of `exclusive` or `snapshots.failover` needs";

/// The site in which a definition runs under a lease.
fn lease_site(spec: &ServiceSpec) -> Option<&Arc<str>> {
    spec.site()
        .filter(|_| spec.is_exclusive())
        .map(|it| &it.site)
}

/// Whether the replacement of an instance needs the vote of every agent of its site, and one of them is away.
fn awaits_site(
    row: &ServiceRow,
    configured: Timestamp,
    level: FormatLevel,
    fleet: &dyn Fleet,
) -> bool {
    let Some(site) = lease_site(&row.goal.spec).filter(|_| level.supports(Feature::Rules6)) else {
        return false;
    };
    let is_member = |id: &AgentId| {
        fleet
            .agent(*id)
            .is_some_and(|it| it.site().as_ref() == Some(site))
    };
    lease_site(row.goal.definition(configured)) != Some(site)
        && fleet
            .agents()
            .into_iter()
            .filter(is_member)
            .any(|it| !fleet.is_connected(it))
}

fn can_be_stranded(row: &ServiceRow, level: FormatLevel) -> bool {
    let spec = &row.goal.spec;
    level.supports(Feature::StrandedInstances)
        && spec.kind != ServiceKind::Everywhere
        && (spec.has_volumes()
            || !spec.host_directories().is_empty()
            || level.supports(Feature::Rules6) && lease_site(spec).is_some())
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
        let serving = all.filter_map(|(id, it)| {
            Some((
                id,
                it.configured,
                it.placed().filter(|it| it.serves())?.agent,
            ))
        });
        let stranded = serving.filter(|(id, configured, agent)| {
            awaits_site(row, *configured, level, fleet)
                || !fleet.is_schedulable(*agent)
                    && fleet.agent(*agent).is_some()
                    && !self.instances.is_migrating(*id)
                    && self.has_data_on(row, *agent, fleet)
        });
        stranded.map(|it| it.0).collect()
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
            let stranded = self.stranded(row, level, fleet).into_iter();
            let mut versions = stranded.filter_map(|id| Some(self.instance(id)?.configured));
            let outdated = versions.find(|it| *it != row.goal.configured)?;
            Some(
                if awaits_site(row, outdated, level, fleet) {
                    WAIT_FOR_SITE
                } else {
                    WAIT
                }
                .to_owned(),
            )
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
