//! What one task of a service, a job or a run needs, and which of it an agent lacks.

use std::collections::BTreeSet;

use shoal_api::network::Outside;
use shoal_api::service::{Constraint, TaskTemplate};
use shoal_api::{Amount, FormatLevel, Resources, Role, ServiceSpec, Value};
use shoal_builtin::services::feasibility;

use super::obstacle::{Obstacle, Scope};

/// The thing that is to be placed.
#[derive(Clone, Copy, Debug)]
pub enum Workload<'a> {
    /// An instance of a service.
    Service(&'a ServiceSpec),
    /// A run of a job.
    Job(&'a TaskTemplate),
    /// A task of `shoal run`.
    Run(&'a Resources),
}

impl<'a> Workload<'a> {
    pub(super) fn resources(self) -> &'a Resources {
        match self {
            Workload::Service(spec) => &spec.task.resources,
            Workload::Job(task) => &task.resources,
            Workload::Run(resources) => resources,
        }
    }

    pub(super) fn constraints(self) -> &'a [Constraint] {
        match self {
            Workload::Service(spec) => &spec.task.constraints,
            Workload::Job(task) => &task.constraints,
            Workload::Run(_) => &[],
        }
    }

    fn service(self) -> Option<&'a ServiceSpec> {
        match self {
            Workload::Service(spec) => Some(spec),
            Workload::Job(_) | Workload::Run(_) => None,
        }
    }

    pub(super) fn role(self) -> Role {
        self.service()
            .map_or_else(Role::any, |spec| spec.holding.role.clone())
    }

    /// The format level that its agent must support.
    pub(super) fn level(self) -> FormatLevel {
        self.service()
            .map_or(FormatLevel::FIRST, ServiceSpec::task_level)
    }

    /// What a task would take from `free`, if it fits.
    pub(super) fn claim(self, free: &Resources) -> Option<Resources> {
        match self.service() {
            Some(spec) => feasibility::claim(free, spec),
            None => free
                .contains(self.resources())
                .then(|| self.resources().clone()),
        }
    }

    fn usable(self, resources: &Resources) -> Resources {
        match self.service() {
            Some(spec) => feasibility::usable(resources, spec),
            None => resources.filter(|resource| resource.terms.is_none()),
        }
    }

    /// Everything that an agent with these resources lacks, each with the amount that it has.
    pub(super) fn shortages(self, total: &Resources, free: &Resources) -> Vec<(Obstacle, Amount)> {
        let (open, usable) = (self.usable(total), self.usable(free));
        let scopes = [
            (Scope::Total, total),
            (Scope::Role, &open),
            (Scope::Free, &usable),
        ];
        let needs = self.service().map(|spec| feasibility::needs(free, spec));
        let mut found = Vec::new();
        if matches!(needs, Some(None)) {
            found.push((Obstacle::NoDisk, Amount(0)));
        }
        let needs = needs.flatten();
        let mut check = |obstacle: &dyn Fn(Scope) -> Obstacle,
                         needed: Amount,
                         has: &dyn Fn(&Resources) -> Amount| {
            let mut amounts = scopes
                .iter()
                .map(|(scope, resources)| (*scope, has(resources)));
            let short = amounts.find(|(_, amount)| *amount < needed);
            found.extend(short.map(|(scope, amount)| (obstacle(scope), amount)));
        };
        for resource in needs.as_ref().unwrap_or(self.resources()) {
            if let Value::Scalar(needed) = resource.value {
                let obstacle = |scope| Obstacle::Short(scope, resource.name.clone(), needed);
                check(&obstacle, needed, &|all| all.scalar(&resource.name));
            }
        }
        let (fixed, dynamic) = self.ports();
        for port in &fixed {
            let has = |all: &Resources| count_ports(all, u64::from(*port), u64::from(*port));
            check(&|scope| Obstacle::Port(scope, *port), whole(1), &has);
        }
        if dynamic > 0 {
            let needed = whole(dynamic + fixed.len() as u64);
            let obstacle = |scope| Obstacle::Short(scope, "ports".into(), needed);
            check(&obstacle, needed, &|all| {
                count_ports(all, 0, u64::from(u16::MAX))
            });
        }
        found
    }

    /// Its fixed host ports, and how many others it needs.
    fn ports(self) -> (BTreeSet<u16>, u64) {
        let (mut fixed, mut dynamic) = (BTreeSet::new(), 0);
        for port in self.service().into_iter().flat_map(|spec| &spec.ports) {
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
fn count_ports(resources: &Resources, first: u64, last: u64) -> Amount {
    let ranges = resources
        .named("ports")
        .flat_map(|resource| match &resource.value {
            Value::Ranges(ranges) => &ranges[..],
            Value::Scalar(_) | Value::Set(_) => &[],
        });
    let overlaps =
        ranges.map(|range| (range.end.min(last) + 1).saturating_sub(range.begin.max(first)));
    whole(overlaps.sum())
}
