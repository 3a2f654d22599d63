//! Decides which agents download which images and files before an update stops an instance.
//!
//! The leader's shell asks the agents, and reports the result as [`Prefetched`].

use std::collections::BTreeMap;
use std::sync::Arc;

use shoal_api::container::Settings;
use shoal_api::layer::CarryOver;
use shoal_api::service::ServiceKind;
use shoal_api::task::Demand;
use shoal_api::{AgentId, FormatLevel, Image, ServiceSpec, Timestamp};

use super::adoption::Adoption;
use super::prerequisites::Prerequisites;
use crate::fleet::Fleet;
use crate::limits::PREFETCH_SPARE_AGENTS;
use crate::placement::spread::Spread;
use crate::services::instances::is_inactive;
use crate::services::reconcile::system;
use crate::services::{
    Consequence, Context, Fate, Gates, Goal, Placed, ServiceRow, Services, keeps_layers,
};

/// Something that an instance downloads before it starts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Download {
    /// An image, with the name of the secret for its registry.
    Image(Image, Option<Arc<str>>),
    /// A file that agents cache, by its URL.
    CachedFile(Arc<str>),
    /// A file that each task downloads again.
    File(Arc<str>),
    /// The data of the container that it replaces, which the agent must keep and have room to copy.
    CarryOver(CarryOver),
    /// No download, but what the agent must confirm first.
    Prerequisites(Prerequisites),
    /// A writable copy of the container that it replaces, which the agent must keep.
    Adoption(Adoption),
}

/// The downloads that the update of one service waits for.
#[derive(Clone, Debug)]
pub struct Prefetch {
    /// The number of the deployment.
    pub deployment: u64,
    /// The number of the service.
    pub service: u64,
    /// The version of the new instances.
    pub version: Timestamp,
    /// What each agent downloads. A file is listed once for each container that fetches it.
    pub downloads: Vec<Download>,
    pub agents: BTreeMap<AgentId, Recipient>,
}

/// Why an agent takes part in a [`Prefetch`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Recipient {
    /// It runs this number of old instances. Its failure fails the deployment.
    Host(u32),
    /// A replacement may be placed on it. Its failure is ignored.
    Spare,
}

/// The result of a [`Prefetch`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Prefetched {
    /// The number of the deployment.
    #[prost(uint64, tag = "1")]
    pub deployment: u64,
    /// The number of the service.
    #[prost(uint64, tag = "2")]
    pub service: u64,
    /// Why it failed.
    #[prost(string, optional, tag = "3")]
    pub error: Option<String>,
}

/// Everything that an instance of a definition downloads.
pub fn downloads(spec: &ServiceSpec) -> Vec<Download> {
    let main = (!spec.is_pod()).then_some((&spec.task, &spec.demands));
    let containers = spec.containers().iter().map(|it| (&it.task, &it.demands));
    let mut all = Vec::new();
    for (task, demands) in main.into_iter().chain(containers) {
        let (mut login, mut cached) = (None, &[][..]);
        for demand in demands {
            if let Demand::Secrets(secrets) = demand {
                login = login.or(secrets.iter().find(|it| it.is_pull_config()));
            } else if let Demand::Kept(urls) = demand {
                cached = &urls[..];
            }
        }
        let login = login.map(|it| Arc::clone(&it.name));
        let platform = Settings::among(demands).platform;
        let image = task.image.as_ref().map(|it| it.for_platform(platform));
        all.extend(image.map(|it| Download::Image(it, login)));
        all.extend(shoal_api::image::bundles(demands).map(|it| Download::Image(it, None)));
        let urls = task.uris.iter().map(|it| Arc::clone(&it.value));
        for url in urls.filter(|it| it.starts_with("http://") || it.starts_with("https://")) {
            all.push(match url.contains("#sha256=") || cached.contains(&url) {
                true => Download::CachedFile(url),
                false => Download::File(url),
            });
        }
    }
    all
}

/// Whether each replacement starts on the agent of the instance that it replaces.
pub(super) fn is_pinned(spec: &ServiceSpec) -> bool {
    spec.kind == ServiceKind::Everywhere || spec.has_volumes()
}

/// Whether the newest definition stops each instance first, and replaces it on the same agent.
fn stays(row: &ServiceRow) -> bool {
    is_pinned(&row.spec) || (row.spec.config == row.goal.spec.config && keeps_layers(&row.spec))
}

/// The downloads of the newest definition, without those that the agents have from the old one.
fn missing(row: &ServiceRow) -> Vec<Download> {
    let (mut new, old) = (downloads(&row.spec), downloads(&row.goal.spec));
    new.retain(|download| {
        let is_reused = match download {
            Download::Image(image, _) => !image.fresh && stays(row),
            Download::CachedFile(_) => true,
            Download::File(_)
            | Download::CarryOver(_)
            | Download::Prerequisites(_)
            | Download::Adoption(_) => false,
        };
        !(is_reused && row.goal.former.is_none() && old.contains(download))
    });
    new
}

impl Gates {
    /// Whether any deployment waits for downloads.
    pub fn is_prefetching(&self) -> bool {
        self.closed.iter().any(|(_, gate)| gate.0.is_prefetching)
    }
}

impl Services {
    /// Whether an update may stop a working instance before its replacement has downloaded what it needs.
    pub(super) fn needs_prefetch(&self, row: &ServiceRow, level: FormatLevel) -> bool {
        let (spec, instances) = (Arc::clone(&row.spec), row.spec.instances);
        let (least, _) = Goal {
            spec,
            instances,
            ..row.goal.clone()
        }
        .bounds();
        !self.volumes.carry_overs(row).is_empty()
            || (least < instances
                || stays(row)
                || self.hands_over_directories(row.number, &row.spec))
                && self.at_stake(row).next().is_some()
                && !missing(row).is_empty()
            || self.at_stake(row).any(|it| it.lost.is_none())
                && (self.prerequisites(row, level).is_some()
                    || !self.adoptions(row, level).is_empty())
    }

    /// The old instances that are serving, or are unreachable and may be.
    fn at_stake<'a>(&'a self, row: &'a ServiceRow) -> impl Iterator<Item = &'a Placed> {
        let old = self
            .instances_of(row.number)
            .filter(|(_, it)| it.configured != row.configured);
        old.filter_map(|(_, it)| it.placed())
            .filter(|it| it.serves() || it.fate == Fate::Stays && it.lost.is_some())
    }

    /// The prefetches that deployments wait for, except those of disconnected sites.
    pub fn prefetches(&self, now: Context<'_>) -> Vec<Prefetch> {
        let gates = self.gates.closed.iter().filter(|(service, gate)| {
            gate.0.is_prefetching
                && !self.sites.is_dark(**service)
                && !self.is_paused_at_gate(**service)
        });
        let prefetches = gates.filter_map(|(service, gate)| {
            let row = self.numbered(*service)?;
            let mut hosts: BTreeMap<AgentId, u32> = BTreeMap::new();
            for placed in self.at_stake(row) {
                // An update does not wait for these instances either.
                let is_skipped = is_inactive(placed, &row.goal.spec, now.time)
                    || placed.lost.is_some() && row.spec.kind == ServiceKind::Everywhere;
                if !is_skipped {
                    *hosts.entry(placed.agent).or_default() += 1;
                }
            }
            let carried = self.volumes.carry_overs(row);
            if let Some(source) = self
                .volumes
                .carry_source(row.number)
                .filter(|_| !carried.is_empty())
            {
                hosts.entry(source.agent.into()).or_insert(1);
            }
            let needed = self.prerequisites(row, now.level).into_iter();
            let needed = needed.map(Download::Prerequisites);
            let carried = carried.into_iter().map(Download::CarryOver);
            let adopted = self.adoptions(row, now.level).into_iter();
            let carried = carried.chain(adopted.map(Download::Adoption));
            let may_move = !self.hands_over_directories(row.number, &row.spec);
            let spares = (may_move
                .then(|| spares(&row.spec, now.fleet))
                .into_iter()
                .flatten())
            .map(|it| (it, Recipient::Spare));
            let mut agents = BTreeMap::from_iter(spares);
            agents.extend(
                hosts
                    .into_iter()
                    .map(|(agent, count)| (agent, Recipient::Host(count))),
            );
            Some(Prefetch {
                deployment: gate.0.deployment,
                service: *service,
                version: row.version,
                downloads: needed.chain(carried).chain(missing(row)).collect(),
                agents,
            })
        });
        prefetches.collect()
    }

    /// Applies the result of a prefetch, unless its deployment has stopped waiting for it.
    pub(crate) fn prefetched(
        &mut self,
        result: Prefetched,
        now: Context<'_>,
        out: &mut Vec<Consequence>,
    ) {
        let service = result.service;
        let gate = self.gates.closed.get(&service).filter(|gate| {
            gate.0.deployment == result.deployment
                && gate.0.is_prefetching
                && !self.is_paused_at_gate(service)
        });
        match (gate.map(|gate| gate.0.needs_jobs), result.error) {
            (None, _) => {}
            (Some(_), Some(why)) => self.fail_gate(service, &why, now, out),
            (Some(true), None) => self.gates.update(service, |it| it.is_prefetching = false),
            (Some(false), None) => self.open_gate(service, now, out),
        }
    }
}

/// The agents that have room for a replacement.
fn spares(spec: &ServiceSpec, fleet: &dyn Fleet) -> Vec<AgentId> {
    if is_pinned(spec) {
        return Vec::new();
    }
    let spread = Spread::new(&spec.task.constraints).in_fleet(fleet);
    let agents = fleet.agents().into_iter().filter(|agent| {
        fleet.agent(*agent).is_some_and(|info| spread.allows(info))
            && system::has_room(fleet, *agent, spec, None)
    });
    agents.take(PREFETCH_SPARE_AGENTS).collect()
}
