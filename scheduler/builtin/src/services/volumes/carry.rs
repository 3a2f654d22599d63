//! Carry-overs: updates that mount a named volume where a single instance may hold data in an unmounted `VOLUME`.
//!
//! The change binds the new volumes to the instance's agent. At the deployment's prefetch gate, that agent promises to
//! keep the container's writable layer. Until a deployment succeeds, the service stays on that agent, and each launch
//! names the layer to copy from (the *source*) and the volumes to fill.
//! `docs/internals/writable-layers.md` has the agent's part.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use shoal_api::container::Settings;
use shoal_api::layer::CarryOver;
use shoal_api::named::{NamedMount, mounts};
use shoal_api::task::Demand;
use shoal_api::{AgentId, FormatLevel, InstanceId, ServiceRefusal, ServiceSpec, Timestamp};
use shoal_ledger::Proto;

use super::layers::{Layer, containers};
use crate::fleet::Fleet;
use crate::placement::{ANY_INSTANCE, Filter, Needs, Target};
use crate::services::compat::level5;
use crate::services::{
    Context, Fate, ServiceChange, ServiceRow, Services, Volumes, supports_level,
};

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct CarryRow {
    /// Absent after a rollback. The row then lists the volumes that another attempt may fill again.
    #[prost(message, optional, tag = "1")]
    source: Option<Layer>,
    #[prost(message, repeated, tag = "2")]
    volumes: Vec<Gain>,
}

/// A mount that a container gains.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct Gain {
    #[prost(string, tag = "1")]
    sidecar: String,
    #[prost(string, tag = "2")]
    pub(crate) name: String,
    #[prost(string, tag = "3")]
    path: String,
    /// The copy of the volume that the carry-over created. Absent if the volume existed before.
    #[prost(uint64, optional, tag = "4")]
    created: Option<u64>,
}

/// A carry-over that a change begins.
pub(crate) struct Planned {
    service: u64,
    source: Layer,
    volumes: Vec<Gain>,
    users: Vec<String>,
}

/// Whether `path` is `parent` or lies below it.
fn is_within(path: &str, parent: &str) -> bool {
    let rest = path
        .trim_matches('/')
        .strip_prefix(parent.trim_matches('/'));
    rest.is_some_and(|it| it.is_empty() || it.starts_with('/'))
}

/// Whether the image of a container may have a `VOLUME` at, above or below a path. Only an inspection rules that out.
fn may_have_volume(spec: &ServiceSpec, sidecar: &str, path: &str) -> bool {
    let definition: Value = serde_json::from_slice(&spec.definition).unwrap_or_default();
    let service = &definition["workload"]["service"];
    let inspected = &service["sidecars"].get(sidecar).unwrap_or(service)["image"]["inspected"];
    let all = inspected["volumes"].as_array().into_iter().flatten();
    inspected.is_null()
        || (all.filter_map(Value::as_str)).any(|it| is_within(it, path) || is_within(path, it))
}

/// Whether the new volumes of a container get the data of its predecessor.
fn takes_data(demands: &[Demand], level: FormatLevel) -> bool {
    let settings = Settings::among(demands);
    settings.docker_rules || (settings.anonymous_volumes && !level5::carries_only_compose(level))
}

fn has_image(spec: &ServiceSpec, sidecar: &str) -> bool {
    let mut all = spec.containers().iter();
    let own = all.find(|it| sidecar.is_empty() || *it.name == *sidecar);
    own.map_or(&spec.task, |it| &it.task).image.is_some()
}

/// The mounts of `new` that may cover data in the writable layers of `old`.
pub(crate) fn gains(old: &ServiceSpec, new: &ServiceSpec, level: FormatLevel) -> Vec<Gain> {
    let mut all = Vec::new();
    for (sidecar, demands) in containers(new).filter(|(_, it)| takes_data(it, level)) {
        let before = containers(old).find(|(name, it)| {
            *name == sidecar
                && (Settings::among(it).image_environment
                    || (!Settings::among(demands).docker_rules && has_image(old, sidecar)))
        });
        let Some((_, before)) = before else { continue };
        let gained = mounts(demands).iter().filter(|mount| {
            // A carry-over fills a whole volume, and a seed hides the layer's files from the start.
            let is_whole = Settings::among(demands).subpath(&mount.at).is_none()
                && shoal_api::seed::seeds(demands).all(|it| it.mount.at != mount.at);
            mount.at.starts_with('/')
                && is_whole
                && !mounts(before)
                    .iter()
                    .any(|it| it.at.starts_with('/') && is_within(&mount.at, &it.at))
                && may_have_volume(old, sidecar, &mount.at)
        });
        all.extend(gained.map(|mount| Gain {
            sidecar: sidecar.to_owned(),
            name: mount.name.to_string(),
            path: mount.at.to_string(),
            created: None,
        }));
    }
    all
}

impl Volumes {
    /// Ends the carry-over of a service that has reached `spec`. The volumes that it mounts are never filled again.
    pub(super) fn finish_carry(&mut self, service: u64, spec: &ServiceSpec) {
        let mut volumes = self.gains_of(service).to_vec();
        volumes.retain(|gain| {
            gain.created.is_some() && spec.named_volumes().all(|it| *it.name != *gain.name)
        });
        self.carries.remove(&service);
        if !volumes.is_empty() {
            self.set_carry(service, None, volumes);
        }
    }

    /// Whether a volume is still the copy that a carry-over created, on the agent of `source`.
    fn is_fillable(&self, gain: &Gain, source: Layer) -> bool {
        let binding = self.named.get(&gain.name);
        binding.is_some_and(|it| {
            Some(it.created) == gain.created && it.agent == AgentId::from(source.agent)
        })
    }

    /// The source of a service's unfinished carry-over.
    pub(crate) fn carry_source(&self, service: u64) -> Option<Layer> {
        self.carries.get(&service)?.0.source
    }

    /// The agent on which a service stays until its carry-over ends, or until the volumes are moved or removed.
    pub(crate) fn carry_agent(&self, service: u64) -> Option<AgentId> {
        let Proto(row) = self.carries.get(&service)?;
        let source = row.source?;
        row.volumes
            .iter()
            .any(|it| self.is_fillable(it, source))
            .then(|| source.agent.into())
    }

    /// The part of an unfinished carry-over that concerns one container.
    pub(crate) fn carry_over(&self, service: u64, sidecar: &str) -> Option<CarryOver> {
        let Proto(row) = self.carries.get(&service)?;
        let source = row.source?;
        let own = row.volumes.iter().filter(|it| it.sidecar == sidecar);
        own.clone().next()?;
        let mount = |it: &Gain| NamedMount {
            name: it.name.as_str().into(),
            at: it.path.as_str().into(),
            read_only: false,
            no_copy: false,
            created: it.created.unwrap_or_default(),
        };
        Some(CarryOver {
            source: InstanceId {
                service,
                number: source.instance,
            },
            index: source.index,
            config: source.config,
            sidecar: sidecar.to_owned(),
            volumes: own
                .clone()
                .filter(|it| self.is_fillable(it, source))
                .map(mount)
                .collect(),
            existing: own.filter(|it| it.created.is_none()).map(mount).collect(),
        })
    }

    /// What the agent of the source must accept before the newest definition of a service stops an instance.
    pub(crate) fn carry_overs(&self, row: &ServiceRow) -> Vec<CarryOver> {
        let gains = self.gains_of(row.number).iter();
        let mounted =
            gains.filter(|gain| row.spec.named_volumes().any(|it| *it.name == *gain.name));
        let sidecars = BTreeSet::from_iter(mounted.map(|it| &*it.sidecar));
        sidecars
            .into_iter()
            .filter_map(|it| self.carry_over(row.number, it))
            .collect()
    }

    fn gains_of(&self, service: u64) -> &[Gain] {
        self.carries.get(&service).map_or(&[], |it| &it.0.volumes)
    }

    fn set_carry(&mut self, service: u64, source: Option<Layer>, volumes: Vec<Gain>) {
        let row = CarryRow { source, volumes };
        self.carries.insert(service, Proto(row));
    }
}

impl Services {
    /// Whether the next instance of a service copies data from the stopped one, also in a rollback.
    pub(crate) fn hands_over_layer(&self, service: u64, level: FormatLevel) -> bool {
        self.volumes.carry_source(service).is_some() && !level5::carries_only_compose(level)
    }

    /// The carry-overs of a user's change. Refuses one that could not succeed.
    pub(crate) fn plan_carries(
        &self,
        changes: &[ServiceChange],
        version: Timestamp,
        now: Context<'_>,
    ) -> Result<Vec<Planned>, ServiceRefusal> {
        let (fleet, level) = (now.fleet, now.level);
        let (mut all, mut claimed) = (Vec::new(), BTreeMap::new());
        for change in changes {
            let (service, wanted) = (&change.service, &change.wanted);
            let new = wanted
                .spec()
                .filter(|it| it.instances > 0 && containers(it).any(|it| takes_data(it.1, level)));
            let Some((row, new)) = self.service(service).zip(new) else {
                continue;
            };
            let Some(plan) = self.plan_carry(row, new, version, level) else {
                continue;
            };
            let (agent, mut obstacle) = (plan.source.agent, self.carry_obstacle(&plan, new, fleet));
            for gain in plan.volumes.iter().filter(|it| it.created.is_some()) {
                if *claimed.entry(gain.name.clone()).or_insert(agent) != agent {
                    obstacle = Some("a service on another agent gains the same volume; update the one with the data first".to_owned());
                }
            }
            if let Some((why, Gain { path, name, .. })) = obstacle.zip(plan.volumes.first()) {
                let message = format!(
                    "service '{service}' may hold data in {path}, which cannot be carried over to the volume {name}: \
                     {why}. To discard the data, run `shoal stop {service}` and apply again"
                );
                return Err(ServiceRefusal::Volume(message.into()));
            }
            all.push(plan);
        }
        Ok(all)
    }

    fn plan_carry(
        &self,
        row: &ServiceRow,
        new: &ServiceSpec,
        version: Timestamp,
        level: FormatLevel,
    ) -> Option<Planned> {
        let (source, old) = self.holder(row)?;
        let earlier = self.volumes.gains_of(row.number).iter();
        let earlier = Vec::from_iter(earlier.filter(|it| self.volumes.is_fillable(it, source)));
        let mut volumes = gains(old, new, level);
        if volumes.is_empty() && self.volumes.carry_source(row.number).is_none() {
            return None;
        }
        for gain in &mut volumes {
            gain.created = match self.volumes.named.get(&gain.name) {
                None => Some(version.as_nanos().unsigned_abs()),
                Some(_) => earlier
                    .iter()
                    .find(|it| it.name == gain.name)
                    .and_then(|it| it.created),
            };
        }
        // The agent copies the data of these back.
        let dropped = Vec::from_iter(
            earlier
                .into_iter()
                .filter(|it| !volumes.contains(it))
                .cloned(),
        );
        volumes.extend(dropped);
        let users = new
            .users()
            .map(|it| it.unwrap_or_default().to_owned())
            .collect();
        Some(Planned {
            service: row.number,
            source,
            volumes,
            users,
        })
    }

    /// The layer with the data of a single instance, and its definition.
    fn holder<'a>(&'a self, row: &'a ServiceRow) -> Option<(Layer, &'a ServiceSpec)> {
        let defined = |layer: Layer| {
            let (id, _) = self.lookup(row.number)?;
            let versions = self.versions(id).map(|(_, it)| &it.spec);
            let mut all = versions.chain(row.goal.former.as_ref().map(|it| &it.spec));
            Some((layer, &**all.find(|it| it.config == layer.config)?))
        };
        if let Some(source) = self.volumes.carry_source(row.number) {
            return defined(source);
        }
        if row.goal.instances > 1 {
            return None;
        }
        let mut all = self.instances_of(row.number);
        match all.find(|(_, it)| {
            it.placed()
                .is_some_and(|it| it.fate == Fate::Stays && it.started.is_some())
        }) {
            Some((id, _)) => self.layer_of(id),
            None => defined(self.volumes.layers_of(row.number).next()?),
        }
    }

    fn carry_obstacle(
        &self,
        plan: &Planned,
        new: &ServiceSpec,
        fleet: &dyn Fleet,
    ) -> Option<String> {
        let agent = plan.source.agent.into();
        let Some(info) = fleet.agent(agent).filter(|_| fleet.is_schedulable(agent)) else {
            return Some(
                "its agent is disconnected, cordoned or out of disk space; see `shoal agents`"
                    .to_owned(),
            );
        };
        let name = &info.name;
        if !supports_level(info, new.task_level()) {
            return Some(format!(
                "its agent {name} runs release {}; upgrade that agent",
                info.version
            ));
        }
        plan.volumes.iter().find(|it| it.created.is_some())?;
        if new.instances > 1 {
            return Some("the update also adds instances; add them in a later update".to_owned());
        }
        let mut instances = self.instances_of(plan.service);
        let replaced = instances.find(|(_, it)| it.placed().is_some_and(|it| it.agent == agent));
        let free = fleet.available(agent, replaced.map(|(id, _)| id));
        let filter = Filter::new(Needs::service(new), fleet, []);
        // `check_room` covers the reservation of an instance with sized volumes.
        if !filter.allows(ANY_INSTANCE, agent, info) {
            Some(format!(
                "its constraints or its other volumes exclude its agent {name}; change those in a later update"
            ))
        } else if self.homes_of(plan.service).next().is_none()
            && filter
                .fit(ANY_INSTANCE, &Target { agent, info, free })
                .is_none()
        {
            Some(format!(
                "its agent {name} has no room for the new definition; free resources there"
            ))
        } else {
            None
        }
    }

    /// Records carry-overs, and binds their new volumes.
    pub(crate) fn begin_carries(&mut self, all: Vec<Planned>) {
        for plan in all {
            let (service, source) = (plan.service, plan.source);
            let users = Vec::from_iter(plan.users.iter().map(String::as_str));
            for gain in &plan.volumes {
                if let Some(created) = gain.created {
                    self.volumes
                        .named
                        .bind(&gain.name, source.agent.into(), created, &users);
                }
            }
            self.volumes.set_carry(service, Some(source), plan.volumes);
            self.record_layer(InstanceId {
                service,
                number: source.instance,
            });
        }
    }
}
