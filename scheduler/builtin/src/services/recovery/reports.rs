//! Holds new volumes back after a restore, until no agent can have an earlier volume that the ledger lacks.

use std::sync::Arc;

use shoal_api::service::{Constraint, ServiceKind, parse_uuid};
use shoal_api::{AgentId, InstanceId, Instant, ServiceId, ServiceSpec, named};
use shoal_ledger::Proto;

use super::Recovery;
use crate::Fleet;
use crate::placement::spread::Spread;
use crate::placement::{Obstacle, VolumeState};
use crate::services::Services;

/// What an agent from before the restore has reported about its volumes.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ReportRow {
    #[prost(bool, tag = "1")]
    is_received: bool,
    /// The ids of its volumes that have data, and that the ledger could not record.
    #[prost(string, repeated, tag = "2")]
    strays: Vec<String>,
}

/// The home in the id of a sized volume.
pub(super) fn home_in(id: &str) -> Option<InstanceId> {
    let (service, number) = parse_uuid(id.rsplit_once('-')?.0)?;
    Some(InstanceId { service, number })
}

/// Whether this is the id of a named volume.
fn is_id_of(id: &str, name: &str) -> bool {
    named::terms(name, 0)
        .volume()
        .is_some_and(|it| *it.id == *id)
}

impl Recovery {
    /// Whether the agents that joined after the backup still have time to reconnect.
    pub fn is_in_grace(&self) -> bool {
        self.row
            .get(&())
            .is_some_and(|it| it.0.grace_until.is_some())
    }

    pub(crate) fn end_grace(&mut self, now: Instant) {
        let until = self.row.get(&()).and_then(|it| it.0.grace_until);
        if until.is_some_and(|it| it <= now.as_nanos()) {
            self.row.update(&(), |row| row.0.grace_until = None);
        }
    }

    /// Awaits the volumes of an agent from before the restore, whose session has changed. An agent reports them in each
    /// new session, and after a restore below level 6 only the end of the wait for its hello proves one.
    pub fn expect_report(&mut self, agent: AgentId) {
        let expects_all = self.row.get(&()).is_some_and(|it| it.0.expects_reports);
        if (expects_all || self.awaited.contains(&agent)) && !self.reports.contains(&agent) {
            self.reports.insert(agent, Proto(ReportRow::default()));
        }
    }

    /// Records the report of an agent, with the ids of the volumes that remain unrecorded.
    pub fn receive_report(&mut self, agent: AgentId, strays: Vec<String>) {
        let is_received = true;
        let row = ReportRow {
            is_received,
            strays,
        };
        self.reports.insert(agent, Proto(row));
    }

    /// Whether the ledger has all volumes that an agent has reported since the restore. False without a report.
    pub fn knows_volumes_of(&self, agent: AgentId) -> bool {
        let row = self.reports.get(&agent);
        row.is_some_and(|it| it.0.is_received && it.0.strays.is_empty())
    }

    /// Stops waiting for the volumes of a removed agent. Returns whether it could have held any back.
    pub fn forget_report(&mut self, agent: AgentId) -> bool {
        self.reports.remove(&agent).is_some() | self.stop_awaiting(agent)
    }

    pub(crate) fn awaits_report(&self, agent: AgentId) -> bool {
        self.awaited.contains(&agent)
            || self.reports.get(&agent).is_some_and(|it| !it.0.is_received)
    }

    /// The agents within `spread` that may have a volume, each with the reason. `is_it` recognizes its id.
    fn suspects(
        &self,
        fleet: &dyn Fleet,
        spread: &Spread<'_>,
        is_it: impl Fn(&str) -> bool,
    ) -> Vec<(AgentId, VolumeState)> {
        let awaited = self.awaited.iter().map(|(agent, _)| *agent);
        let all = awaited.chain(self.reports.iter().map(|(agent, _)| *agent));
        let found = all.filter_map(|agent| {
            let strays = self.reports.get(&agent).map(|it| &it.0.strays);
            let stray = strays.into_iter().flatten().find(|it| is_it(it));
            if stray.is_none() && !self.awaits_report(agent) {
                return None;
            }
            let info = fleet.agent(agent).filter(|it| spread.allows(it))?;
            let name = Arc::from(info.name.to_string());
            Some(match stray {
                Some(id) => (agent, VolumeState::Unidentified(name, Arc::from(&**id))),
                None => (agent, VolumeState::Unreported(name)),
            })
        });
        found.collect()
    }

    /// Why a workload with these constraints cannot create a named volume yet.
    pub(crate) fn doubt(
        &self,
        name: &str,
        spread: &Spread<'_>,
        fleet: &dyn Fleet,
    ) -> Option<VolumeState> {
        let suspect = self.suspects(fleet, spread, |id| is_id_of(id, name)).pop();
        let grace = self.is_in_grace().then_some(VolumeState::Reconnecting);
        suspect.map(|it| it.1).or(grace)
    }
}

impl Services {
    /// Whether a workload with these constraints must wait before it creates a named volume.
    pub fn holds_back(name: &str, constraints: &[Constraint], fleet: &dyn Fleet) -> bool {
        fleet.recovery().is_some_and(|recovery| {
            let spread = Spread::new(constraints).in_fleet(fleet);
            recovery.doubt(name, &spread, fleet).is_some()
        })
    }

    /// A volume that a service from after the restore would seed although an agent may have it, and why that is unknown. An
    /// earlier service does not wait: one absent agent would stop every service that mounts a file.
    pub(crate) fn doubted_seed<'a>(
        &self,
        service: u64,
        spec: &'a ServiceSpec,
        fleet: &dyn Fleet,
    ) -> Option<(&'a str, VolumeState)> {
        let recovery = fleet.recovery().filter(|it| !it.is_older(service))?;
        let names = spec.seeds().map(|it| &*it.mount.name);
        let mut unknown = names.filter(|it| self.volumes.named.get(it).is_none());
        unknown.find_map(|name| {
            let spread = Spread::new(&spec.task.constraints).in_fleet(fleet);
            Some((name, recovery.doubt(name, &spread, fleet)?))
        })
    }

    /// Why a definition that gives a service its first sized volumes may hide earlier ones. `None` if the service dates
    /// from before the restore, or takes over one that does: its instances wait instead.
    pub fn doubt_of_new(
        &self,
        id: &ServiceId,
        spec: &ServiceSpec,
        fleet: &dyn Fleet,
    ) -> Option<VolumeState> {
        let recovery = fleet.recovery().filter(|_| spec.is_resident())?;
        let is_new = match self.service(id).or(self.volumes.stopped.get(id)) {
            Some(row) => !row.spec.is_resident() && !recovery.is_older(row.number),
            None => recovery.unknown_at(id).next().is_none(),
        };
        let suspects = is_new.then(|| self.home_suspects(None, spec, fleet))?;
        let grace = recovery.is_in_grace().then_some(VolumeState::Reconnecting);
        suspects.into_iter().next().map(|it| it.1).or(grace)
    }

    /// The agents that may have sized volumes of a service.
    fn home_suspects(
        &self,
        service: Option<u64>,
        spec: &ServiceSpec,
        fleet: &dyn Fleet,
    ) -> Vec<(AgentId, VolumeState)> {
        // The number of a service that the ledger lacks does not reveal its path.
        let is_it = |id: &str| {
            home_in(id).is_some_and(|home| {
                self.volumes.home(home).is_none()
                    && (Some(home.service) == service || self.volume_owner(home.service).is_none())
            })
        };
        let spread = Spread::new(&spec.task.constraints).in_fleet(fleet);
        self.recovery.suspects(fleet, &spread, is_it)
    }

    /// A function that says why an instance of a service from before a restore cannot get new sized volumes on an agent.
    pub(crate) fn home_obstacle(
        &self,
        service: u64,
        spec: &ServiceSpec,
        fleet: &dyn Fleet,
    ) -> impl Fn(AgentId) -> Option<Obstacle> + use<> {
        let path = spec.holding.volumes.first().map(|it| Arc::clone(&it.path));
        let recovery = (fleet.recovery()).filter(|it| path.is_some() && it.is_older(service));
        let suspects =
            recovery.map_or_else(Vec::new, |_| self.home_suspects(Some(service), spec, fleet));
        // The volumes of a system service belong to their agent.
        let is_local = spec.kind == ServiceKind::Everywhere;
        let is_in_grace = !is_local && recovery.is_some_and(Recovery::is_in_grace);
        move |agent| {
            let suspect = suspects.iter().find(|it| !is_local || it.0 == agent);
            let grace = is_in_grace.then_some(VolumeState::Reconnecting);
            let state = suspect.map(|it| it.1.clone()).or(grace)?;
            Some(Obstacle::NamedVolume(path.clone()?, state))
        }
    }
}
