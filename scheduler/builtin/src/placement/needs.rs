//! What one task needs, and which of it a set of resources lacks.

use std::collections::BTreeSet;

use shoal_api::job::JobSpec;
use shoal_api::named::{self, NamedMount};
use shoal_api::network::Outside;
use shoal_api::private_network::PrivateNetworks;
use shoal_api::reservation::{Accepts, Holding};
use shoal_api::service::Constraint;
use shoal_api::task::Demand;
use shoal_api::{
    Amount, FormatLevel, InstanceId, Range, Resources, Role, RunSpec, ServiceSpec, Terms, Value,
    host_ports,
};

use super::{ANY_INSTANCE, FixedPorts, Obstacle, Scope};
use crate::services::{choose_ports, is_open, needs_with_volumes, on_their_terms, with_ports};

/// What one task requires of its agent.
#[derive(Clone, Debug)]
pub struct Needs<'a> {
    /// Its resources, apart from a service's ports and volumes.
    pub resources: &'a Resources,
    pub constraints: &'a [Constraint],
    /// The role whose offers and reservations it uses.
    pub role: Role,
    /// The format level that the agent must support.
    pub level: FormatLevel,
    /// Whether the agent must permit `pid = "host"`. Only services set it.
    pub host_pid: bool,
    /// The `platform` of a job or a run. A service has its own in `service`.
    pub platform: Option<&'a str>,
    /// Whether the agent needs a subnet for private networks.
    pub subnet: bool,
    /// Its service, which adds ports and volumes.
    pub service: Option<&'a ServiceSpec>,
    /// Whether the `ports` in `resources` may come from `host_ports`. Port grants do not cover runs and lanes.
    pub draws_host_ports: bool,
    /// Its named volumes.
    pub volumes: Vec<&'a NamedMount>,
    /// What its dynamic ports avoid. This never decides whether it fits, and apply leaves it unset.
    pub avoided_ports: Option<&'a FixedPorts<'a>>,
}

/// What a task takes from an agent.
#[derive(Clone, Debug)]
pub struct Fit {
    /// The ports of an instance, in the order of its service.
    pub ports: Vec<u16>,
    /// The resources, with their reservations and including the ports.
    pub resources: Resources,
}

/// The role of a job or a run with these demands.
pub fn role_in(demands: &[Demand]) -> Role {
    for demand in demands {
        if let Demand::Role(role) = demand {
            return role.clone();
        }
    }
    Role::any()
}

impl<'a> Needs<'a> {
    /// A task that uses unreserved resources, on an agent of any version.
    pub fn new(resources: &'a Resources, constraints: &'a [Constraint]) -> Needs<'a> {
        Needs {
            resources,
            constraints,
            role: Role::any(),
            level: FormatLevel::FIRST,
            host_pid: false,
            platform: None,
            subnet: false,
            service: None,
            draws_host_ports: false,
            volumes: Vec::new(),
            avoided_ports: None,
        }
    }

    /// An instance of a service.
    pub fn service(spec: &'a ServiceSpec) -> Needs<'a> {
        Needs {
            role: spec.holding.role.clone(),
            level: spec.task_level(),
            host_pid: spec.needs_host_pid(),
            subnet: spec.private_networks().is_some(),
            service: Some(spec),
            volumes: spec.named_volumes().collect(),
            ..Needs::new(&spec.task.resources, &spec.task.constraints)
        }
    }

    /// A run or a pin of a job.
    pub fn job(spec: &'a JobSpec, demands: &'a [Demand]) -> Needs<'a> {
        let mut needs = Needs::new(&spec.task.resources, &spec.task.constraints);
        needs.draws_host_ports = true;
        needs.level = Demand::Secrets(spec.secrets.clone()).required_level();
        needs.with(demands)
    }

    /// A task of `shoal run`.
    pub fn run(spec: &'a RunSpec, demands: &'a [Demand]) -> Needs<'a> {
        Needs::new(&spec.resources, &[]).with(demands)
    }

    fn with(mut self, demands: &'a [Demand]) -> Needs<'a> {
        self.volumes.extend(named::mounts(demands));
        self.platform = shoal_api::container::Settings::among(demands).platform;
        self.subnet = PrivateNetworks::among(demands).is_some();
        for demand in demands {
            if let Demand::Role(role) = demand {
                self.role = role.clone();
            } else if let Demand::Constraints(all) = demand {
                self.constraints = all;
            } else {
                self.level = self.level.max(demand.required_level());
            }
        }
        self
    }

    /// What a new task takes from `free`: its role's reservations first. `instance` affects only the choice of ports.
    /// Apply calls this for system services, so its results for them must not change.
    pub fn fit(&self, free: &Resources, instance: InstanceId) -> Option<Fit> {
        if let Some(spec) = self.resident() {
            return self.take(&needs_with_volumes(instance, spec, free)?, free, instance);
        }
        let only_reserved = self
            .service
            .is_some_and(|it| it.holding.accepts == Accepts::Reserved);
        if self.role == Role::any() || (free.is_plain() && !only_reserved) {
            return self.take(self.resources, free, instance);
        }
        let open = self.open(free);
        let plain = open.on_terms(|_| Terms::default()).ok()?;
        let mut fit = self.take(self.resources, &plain, instance)?;
        fit.resources = on_their_terms(&fit.resources, &open)?;
        Some(fit)
    }

    fn take(&self, wanted: &Resources, free: &Resources, instance: InstanceId) -> Option<Fit> {
        let drawn = match self.draws_host_ports {
            true => Some(host_ports::draw(wanted.clone(), free)?),
            false => None,
        };
        let wanted = drawn.as_ref().unwrap_or(wanted);
        let mut fit = free.contains(wanted).then(|| Fit {
            ports: Vec::new(),
            resources: wanted.clone(),
        })?;
        if let Some(spec) = self.service.filter(|spec| !spec.ports.is_empty()) {
            let (ports, taken) = choose_ports(free, spec, instance, self.avoided_ports)?;
            fit.resources = host_ports::draw(with_ports(wanted, &taken)?, free)?;
            fit.ports = ports;
        }
        Some(fit)
    }

    fn resident(&self) -> Option<&'a ServiceSpec> {
        self.service.filter(|spec| spec.is_resident())
    }

    /// The part of `resources` that is unreserved or reserved for the role, as far as the task accepts it.
    fn open(&self, resources: &Resources) -> Resources {
        let both = Holding {
            role: self.role.clone(),
            ..Holding::default()
        };
        let holding = self.service.map_or(&both, |spec| &spec.holding);
        resources.filter(|resource| is_open(resource, holding))
    }

    /// The part of `resources` that a new task may use. New volumes are made of unreserved resources.
    pub(crate) fn usable(&self, resources: &Resources) -> Resources {
        match self.role == Role::any() || self.resident().is_some() {
            true => resources.filter(|resource| resource.terms.is_none()),
            false => self.open(resources),
        }
    }

    /// Why the task does not [fit](Needs::fit): everything that the agent lacks, each with the amount that it has.
    pub(crate) fn shortages(&self, total: &Resources, free: &Resources) -> Vec<(Obstacle, Amount)> {
        let (open, usable) = (self.usable(total), self.usable(free));
        let scopes = [
            (Scope::Total, total),
            (Scope::Role, &open),
            (Scope::Free, &usable),
        ];
        let needs = self
            .resident()
            .map(|spec| needs_with_volumes(ANY_INSTANCE, spec, free));
        let mut found = Vec::new();
        if matches!(needs, Some(None)) {
            found.push((Obstacle::NoDisk, Amount(0)));
        }
        let needs = needs.flatten();
        let mut check = |obstacle: &dyn Fn(Scope) -> Obstacle,
                         needed: Amount,
                         has: &dyn Fn(&Resources) -> Amount| {
            let mut amounts = scopes.iter().map(|(scope, all)| (*scope, has(all)));
            let short = amounts.find(|(_, amount)| *amount < needed);
            found.extend(short.map(|(scope, amount)| (obstacle(scope), amount)));
        };
        for resource in needs.as_ref().unwrap_or(self.resources) {
            if let Value::Scalar(needed) = resource.value {
                let obstacle = |scope| Obstacle::Short(scope, resource.name.clone(), needed);
                check(&obstacle, needed, &|all| all.scalar(&resource.name));
            }
        }
        let (fixed, dynamic) = self.ports();
        let may_draw = self.draws_host_ports || self.service.is_some();
        let is_drawn = |all: &Resources, port: u16| {
            may_draw && host_ports::includes(all, host_ports::NAME, port)
        };
        for port in &fixed {
            let has = |all: &Resources| match is_drawn(all, *port) {
                true => whole(1),
                false => count_ports(all, *port, *port),
            };
            check(&|scope| Obstacle::Port(scope, *port), whole(1), &has);
        }
        if dynamic > 0 {
            let others = fixed.iter().filter(|it| !is_drawn(total, **it));
            let needed = whole(dynamic + others.count() as u64);
            let obstacle = |scope| Obstacle::Short(scope, "ports".into(), needed);
            check(&obstacle, needed, &|all| count_ports(all, 0, u16::MAX));
        }
        if found.is_empty() {
            found.push((Obstacle::ValuesTaken, Amount(0)));
        }
        found
    }

    /// Its fixed host ports, and how many others it needs. Of a range, only the ends are listed.
    fn ports(&self) -> (BTreeSet<u16>, u64) {
        let ends =
            host_ports::ranges(self.resources, "ports").flat_map(|range| [range.begin, range.end]);
        let (mut fixed, mut dynamic) = (BTreeSet::from_iter(ends.flat_map(u16::try_from)), 0);
        for port in self.service.into_iter().flat_map(|spec| &spec.ports) {
            match port.outside() {
                Outside::Number(number) => drop(fixed.insert(number)),
                Outside::Any => dynamic += 1,
                Outside::Nothing => {}
            }
        }
        (fixed, dynamic)
    }
}

fn whole(count: u64) -> Amount {
    Amount::from_f64(count as f64).unwrap_or_default()
}

/// How many of the ports from `first` to `last` are among the resources.
fn count_ports(resources: &Resources, first: u16, last: u16) -> Amount {
    let (first, last) = (u64::from(first), u64::from(last));
    let overlap = |range: Range| (range.end.min(last) + 1).saturating_sub(range.begin.max(first));
    whole(host_ports::ranges(resources, "ports").map(overlap).sum())
}
