//! The masters' wait for many agents that disconnected together.

use std::collections::BTreeMap;
use std::time::Duration;

use shoal_api::service::ServiceKind;
use shoal_api::{AgentId, Timestamp};
use shoal_builtin::Services;
use shoal_builtin::services::{Fate, ServiceRow};
use shoal_master::View;
use shoal_offers::{AgentRow, Presence};
use shoal_v1::why::OutageWait;

/// A wait that holds now.
#[derive(Debug)]
pub struct Wait<'a> {
    /// The awaited agents. It has at least one.
    pub agents: BTreeMap<AgentId, &'a AgentRow>,
    /// When it ends at the latest.
    pub until: Timestamp,
    services: &'a Services,
}

impl<'a> Wait<'a> {
    /// The wait in a view, if there is one. `now` is the wall clock.
    pub fn of(view: &'a View, now: Timestamp) -> Option<Wait<'a>> {
        let services = &view.state.services;
        let outage = services.outage().filter(|it| it.is_waiting(view.time))?;
        let awaited = view.state.offers.agents().filter(|(_, it)| {
            matches!(it.presence, Presence::Disconnected { .. }) && !it.info.is_confined()
        });
        let agents = BTreeMap::from_iter(awaited);
        // Time without a leader postpones the end. The margin keeps the recorded end despite the delays of replication.
        let postponed = now + outage.until().since(view.time + Duration::from_secs(1));
        (!agents.is_empty()).then(|| Wait {
            agents,
            until: outage.ends().max(postponed),
            services,
        })
    }

    /// `None` if the wait delays no replacement for this service.
    pub fn for_service(&self, row: &ServiceRow) -> Option<OutageWait> {
        let all = self.services.instances_of(row.number);
        let kept = all.filter_map(|(_, it)| it.placed()).filter(|it| {
            it.fate == Fate::Stays && it.lost.is_none() && self.agents.contains_key(&it.agent)
        });
        let instances = kept.count() as u32;
        (instances > 0 && row.spec.kind != ServiceKind::Everywhere).then(|| OutageWait {
            agents: self.agents.len() as u32,
            instances,
            stateless: row.goal.spec.is_stateless(),
            until: self.until.as_seconds(),
        })
    }
}
