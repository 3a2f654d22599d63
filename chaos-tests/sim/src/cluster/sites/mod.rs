//! A cluster whose agents form sites, each with services, standbys, a job and a lane.
//!
//! Sites lose their uplink, their machines and their power while an operator deploys and scales. After the faults
//! everything must converge to its definition. Then all of it is removed.

mod data;
mod exclusive;
mod faults;
mod manual;
mod observe;
mod operate;
mod overrides;
mod sickness;
pub mod uplink;
mod work;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use shoal_api::job::JobName;
use shoal_api::site::{ATTRIBUTE, CONFINED};
use shoal_api::{Attribute, AttributeValue, Instant, Prng, ServiceId, ServiceSpec, TaskKey};

use super::builtin::any;
use super::whole::{Feature, Features};
use super::{Cluster, MASTERS};
use crate::bug::Bug;
use crate::faults::{Fault, Planned};
use crate::invariants::{Fact, MemberPicture, SitePicture, Watch};
use crate::network::Host;
use work::Shape;

const SECOND: Duration = Duration::from_secs(1);
/// When the jobs are first due and the faults begin. Everything is deployed by then.
const FIRST: Instant = Instant::from_nanos(20_000_000_000);
/// The time to converge after the faults. It exceeds the longest backoff of a pin plus a rolling update.
const CONVERGES_WITHIN: Duration = Duration::from_secs(300);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// The operator changes services and lanes.
    Operating,
    /// The operator only creates what is missing.
    Watching,
    Removing,
}

/// The state of this world.
#[derive(Debug)]
pub(super) struct Sites {
    rng: Prng,
    phase: Phase,
    all: Vec<Site>,
    /// The site of each agent.
    site_of: Vec<usize>,
    /// When each task's process started, until it is signalled.
    started: BTreeMap<TaskKey, Instant>,
    /// The tasks that masters have killed.
    killed: BTreeSet<TaskKey>,
    takeovers: u64,
    /// The acknowledged local commands.
    overrides: u64,
    has_lanes: bool,
    databases: Option<data::Databases>,
    sickness: Option<sickness::Sickness>,
    log: Vec<(Instant, String)>,
    /// Present in the model of slow uplinks, which injects no faults.
    uplink: Option<uplink::Uplinks>,
}

#[derive(Debug, Default)]
struct Site {
    name: Arc<str>,
    hosts: Vec<Host>,
    /// Whether its agents gossip only with each other and are confined to its work.
    is_remote: bool,
    /// Whether updates add and remove sidecars.
    toggles_sidecars: bool,
    services: Vec<Service>,
    /// The period of its job.
    period: Duration,
    picture: SitePicture,
    issued: Option<overrides::Issued>,
}

#[derive(Debug)]
struct Service {
    id: ServiceId,
    shape: Shape,
    after: Duration,
    /// Its first definition.
    spec: ServiceSpec,
    /// The number of instances in each member's plan, when that member last ran.
    planned: Vec<usize>,
    is_changing: bool,
}

impl Sites {
    /// Sites of these sizes, without work.
    fn new(rng: Prng, sizes: &[usize]) -> Sites {
        let (mut all, mut site_of) = (Vec::new(), Vec::new());
        for (number, size) in sizes.iter().enumerate() {
            let first = MASTERS + site_of.len();
            site_of.extend(std::iter::repeat_n(number, *size));
            all.push(Site {
                name: Arc::from(format!("shop-{number}")),
                hosts: (first..first + size).map(Host).collect(),
                is_remote: true,
                ..Site::default()
            });
        }
        Sites {
            rng,
            phase: Phase::Watching,
            all,
            site_of,
            started: BTreeMap::new(),
            killed: BTreeSet::new(),
            takeovers: 0,
            overrides: 0,
            has_lanes: true,
            databases: None,
            sickness: None,
            log: Vec::new(),
            uplink: None,
        }
    }

    /// A site of three and a site of two. The second also runs work that names no site.
    pub(super) fn of_whole(mut rng: Prng, features: &Features) -> Sites {
        let mut sites = Sites::new(rng.child("operator"), &[3, 2]);
        sites.phase = Phase::Operating;
        sites.has_lanes = features.has(Feature::Lanes);
        sites.add_work(&mut rng);
        sites.all[1].is_remote = false;
        for site in &mut sites.all {
            site.toggles_sidecars = features.has(Feature::Combinations);
        }
        sites
    }

    fn add_work(&mut self, rng: &mut Prng) {
        for site in &mut self.all {
            site.is_remote = rng.chance(500);
            site.period = any(rng, [25, 30, 45]) * SECOND;
            let shapes = [Shape::DynamicPort, Shape::FixedPort, Shape::UniqueHostname];
            let till = any(rng, shapes);
            let controlled = any(rng, [Shape::Worker, Shape::DynamicPort]);
            let shapes = [
                ("till", till),
                ("sync", Shape::Worker),
                (overrides::SERVICE, controlled),
            ];
            for (name, shape) in shapes {
                let counts = shape.counts(rng, site.hosts.len());
                site.add_service(rng, name, shape, counts);
            }
        }
    }

    /// The number of sites.
    pub(super) fn count(&self) -> usize {
        self.all.len()
    }

    /// Episodes of faults that begin before `end`.
    pub(super) fn faults(&self, rng: &mut Prng, end: Instant) -> Vec<Planned> {
        faults::draw(rng, &self.all, end)
    }

    /// Whether a service is one of a site.
    pub(super) fn owns(&self, id: &ServiceId) -> bool {
        let mut services = self.all.iter().flat_map(|site| &site.services);
        services.any(|service| service.id == *id)
    }

    /// Whether a job is that of a site.
    pub(super) fn owns_job(&self, name: &JobName) -> bool {
        self.all.iter().any(|site| site.job() == *name)
    }

    /// What the report counts.
    pub(super) fn counts(&self) -> Vec<(&'static str, u64)> {
        let mut counts = vec![
            ("takeovers", self.takeovers),
            ("local commands", self.overrides),
        ];
        counts.extend(self.databases.iter().flat_map(|it| it.counts.clone()));
        counts.extend(self.uplink.iter().flat_map(|uplink| uplink.results.clone()));
        counts
    }

    /// The faults and what agents did until `end`, one per line.
    pub(super) fn timeline(&self, plan: &[Planned], end: Instant) -> String {
        let faults = plan.iter().map(|planned| {
            let until = planned.at + planned.lasts;
            (planned.at, format!("until {until}: {:?}", planned.fault))
        });
        let mut lines: Vec<_> = self.log.iter().cloned().chain(faults).collect();
        lines.retain(|(at, _)| *at <= end && self.uplink.is_none());
        lines.sort_by_key(|(at, _)| *at);
        let lines = lines.iter().map(|(at, line)| format!("\n  {at} {line}"));
        lines.collect()
    }
}

impl Site {
    fn job(&self) -> JobName {
        JobName::new(&format!("report-{}", self.name)).expect("it is a name")
    }

    fn add_service(&mut self, rng: &mut Prng, name: &str, shape: Shape, counts: (u32, u32)) {
        let after = any(rng, [15, 15, 20, 30]) * SECOND;
        self.services.push(Service {
            id: ServiceId::new(&format!("/{}/{name}", self.name)).expect("it is a path"),
            shape,
            after,
            spec: work::service(rng, &self.name, shape, counts, after),
            planned: vec![0; self.hosts.len()],
            is_changing: true,
        });
    }
}

impl Cluster {
    /// A cluster of sites, with episodes of faults that begin within `faulty`.
    pub fn of_sites(seed: u64, faulty: Duration, bug: Option<Bug>) -> Cluster {
        let mut rng = Prng::new(seed).child("sites");
        let sizes = any::<&[usize], 4>(&mut rng, [&[3, 2], &[3, 2], &[3, 2], &[5]]);
        let mut sites = Sites::new(rng.child("operator"), sizes);
        sites.phase = any(&mut rng, [Phase::Operating, Phase::Watching]);
        sites.add_work(&mut rng);
        let mut plan = sites.faults(&mut rng.child("faults"), FIRST + faulty);
        sites.add_lasting_fault(&mut rng.child("lasting"), &mut plan);
        let mut world = Cluster::with_sites(seed, plan, bug, sites);
        world.watch = Watch::of_sites();
        world
    }

    fn with_sites(seed: u64, plan: Vec<Planned>, bug: Option<Bug>, sites: Sites) -> Self {
        let mut world = Cluster::assemble(seed, plan, bug, sites.site_of.len());
        world.add_sites(sites);
        world.begin();
        world
    }

    /// Makes the agents members of these sites.
    pub(super) fn add_sites(&mut self, mut sites: Sites) {
        for site in &mut sites.all {
            let size = site.hosts.len();
            for host in &site.hosts {
                let agent = &mut self.agents[host.0 - MASTERS];
                let names = std::iter::once(ATTRIBUTE).chain(site.is_remote.then_some(CONFINED));
                agent.info.attributes.extend(names.map(|name| Attribute {
                    name: Arc::from(name),
                    value: AttributeValue::Text(Arc::clone(&site.name)),
                }));
                agent.info.version = Arc::from(env!("CARGO_PKG_VERSION"));
                agent.lends = None;
                site.picture.members.push(MemberPicture {
                    node: agent.node,
                    up_since: None,
                    hears: vec![true; size],
                    last_note: vec![Instant::ZERO; size],
                    sees_alive: vec![false; size],
                });
            }
            site.picture.has_wrong_clocks = self.plan.iter().any(|planned| {
                matches!(planned.fault, Fault::Clock { host, .. } if site.hosts.contains(&host))
            });
            let (name, hosts, is_remote) = (&site.name, &site.hosts, site.is_remote);
            let line = format!("{name}: {hosts:?}, remote: {is_remote}");
            sites.log.push((Instant::ZERO, line));
        }
        self.sites = Some(sites);
    }

    fn site_at(&self, host: Host) -> Option<&Site> {
        let sites = self.sites.as_ref()?;
        Some(&sites.all[sites.position(host)?.0])
    }

    /// The name of a host's site, if that is remote.
    pub(super) fn remote_site(&self, host: Host) -> Option<&str> {
        let site = self.site_at(host).filter(|site| site.is_remote)?;
        Some(&site.name)
    }

    /// The hosts of a host's site.
    pub(super) fn neighbours(&self, host: Host) -> &[Host] {
        self.site_at(host).map_or(&[], |site| &site.hosts)
    }

    /// Runs the faults, the convergence and the removal.
    pub(super) fn live_in_sites(&mut self, calm: Instant) {
        if self.has_slow_uplinks() {
            return self.measure_uplinks(calm.since(Instant::ZERO));
        }
        let ends = self.plan.iter().map(|planned| planned.at + planned.lasts);
        let ends = ends.chain(self.sites.as_ref().and_then(Sites::cured));
        self.run_until(ends.fold(calm, Instant::max));
        self.enter_phase(Phase::Watching);
        self.expect_within(CONVERGES_WITHIN, Cluster::unconverged_sites);
        self.settled_at = self.queue.now();
        self.enter_phase(Phase::Removing);
        self.expect_within(CONVERGES_WITHIN, |world| {
            world.unsettled_tasks().or_else(|| world.unsettled_world())
        });
        self.tell(&Fact::AllTold);
    }

    /// Reports a violation unless `open` finds nothing within the limit.
    pub(super) fn expect_within(&mut self, limit: Duration, open: fn(&Cluster) -> Option<String>) {
        if let Some(what) = self.settle_by(self.queue.now() + limit, open) {
            self.tell(&Fact::Unsettled(what));
        }
    }

    pub(super) fn enter_phase(&mut self, phase: Phase) {
        if let Some(sites) = &mut self.sites {
            sites.phase = phase;
        }
    }
}
