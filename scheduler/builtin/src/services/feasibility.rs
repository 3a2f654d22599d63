//! The planner's rules for one instance on one agent, for code that explains or predicts a placement. Writes nothing.

use shoal_api::{AgentId, InstanceId, Resources, Role, ServiceSpec, Terms};

use super::eligible::Eligibility;
use super::{Context, ServiceRow, Services, homes, plan, reserved};
use crate::fleet::Fleet;
use crate::spread::Spread;

/// The choice of instance affects only which ports are picked.
const ANY: InstanceId = InstanceId {
    service: 0,
    number: 0,
};

/// The part of `resources` that the service's role may use, with the reservations removed.
pub fn usable(resources: &Resources, spec: &ServiceSpec) -> Resources {
    let holding = &spec.holding;
    if holding.role == Role::any() || spec.is_resident() {
        return resources.filter(|resource| resource.terms.is_none());
    }
    let open = resources.filter(|resource| reserved::is_open(resource, holding));
    open.on_terms(|_| Terms::default()).unwrap_or_default()
}

/// What a new instance needs besides ports, including volumes on the root disk. `None` if `resources` lacks a PATH or
/// MOUNT disk that a volume selects.
pub fn needs(resources: &Resources, spec: &ServiceSpec) -> Option<Resources> {
    match spec.is_resident() {
        true => homes::needs(ANY, spec, resources),
        false => Some(spec.task.resources.clone()),
    }
}

/// What a new instance would take from `free`, including ports. `None` if it does not fit.
pub fn claim(free: &Resources, spec: &ServiceSpec) -> Option<Resources> {
    if !spec.is_resident() {
        return reserved::fit(free, spec, ANY).map(|(_, taken)| taken);
    }
    let (_, ports) = plan::choose_ports(free, spec, ANY)?;
    plan::with_ports(&needs(free, spec)?, &ports).filter(|taken| free.contains(taken))
}

/// The state of a service's constraints, with its instances counted as the planner counts them.
pub fn spread<'a>(services: &Services, row: &'a ServiceRow, now: Context<'a>) -> Spread<'a> {
    Eligibility::new(services, row, &row.goal.spec, now).into_spread()
}

/// The agents that hold the volumes of the service's next pending instance. Empty if it has none yet.
pub fn volume_agents(services: &Services, row: &ServiceRow, fleet: &dyn Fleet) -> Vec<AgentId> {
    let mut all = services.instances_of(row.number);
    let next = all.find(|(_, one)| one.placed().is_none());
    next.map_or_else(Vec::new, |(next, _)| {
        homes::pending_agents(services, row, next, fleet)
    })
}
