//! Places instances with persistent volumes: each returns to its home, or reserves a new one.

use std::collections::BTreeMap;

use shoal_api::operation::Change;
use shoal_api::service::{ServiceKind, parse_uuid};
use shoal_api::{AgentId, AgentInfo, InstanceId, Resources, ServiceId, ServiceSpec, host_ports};

use super::planner::siblings;
use crate::fleet::Fleet;
use crate::placement::{Candidate, Filter, FixedPorts, Search};
use crate::plan::Plan;
use crate::services::launch::{Definition, Open, launch};
use crate::services::volumes::reservations::{NewHome, has_data, is_volume, label_of};
use crate::services::volumes::resize::{Resize, in_use};
use crate::services::{
    Claim, Context, ServiceRow, Services, choose_ports, kept, supports_level, with_ports,
};

/// Places at most `most` pending instances of a service with volumes, and returns how many it placed. An instance
/// returns to the home of its index, or waits for it. Only an index without a home gets a new one.
pub(crate) fn place(
    services: &Services,
    (id, row, definition): (&ServiceId, &ServiceRow, Definition<'_>),
    (open, search, fixed): (&mut [Open<'_>], &mut Search, &FixedPorts<'_>),
    now: Context<'_>,
    (most, plan): (usize, &mut Plan<Claim>),
) -> usize {
    let mut rules = filter(services, (row, definition.spec), open, now);
    let homes = waiting_homes(services, row, now.fleet);
    let offered = BTreeMap::from_iter(offered(&homes, open, definition.spec));
    let mut by_index = homes_by_index(services, homes, &offered);
    let occupied = services.indexes_with_volumes(row.number, now.fleet);
    let held_back = services.home_obstacle(row.number, definition.spec, now.fleet);
    let (mut returning, mut new, mut placed) = (Vec::new(), Vec::new(), 0);
    for (instance, definition) in services.pending(row, definition) {
        let service = (id, definition, instance);
        match by_index.get_mut(&definition.index).and_then(Vec::pop) {
            Some((home, agent)) => {
                if let Some(info) = now.fleet.agent(agent) {
                    // An agent may have several homes of a system service, but runs one instance at a time.
                    if row.goal.spec.kind == ServiceKind::Everywhere
                        && !rules.allows(instance, agent, info)
                    {
                        plan.unplaced += 1;
                        continue;
                    }
                    rules.add(agent, info);
                }
                returning.push((service, Some(home)));
            }
            None if definition.index.is_some_and(|own| occupied.contains(&own)) => {
                plan.unplaced += 1;
            }
            None => new.push((service, None)),
        }
    }
    // A new home takes a whole offer, so returning instances go first.
    for (service, home) in returning.into_iter().chain(new) {
        if placed == most {
            plan.deferred += 1;
            break;
        }
        let is_placed = match home {
            Some(home) if services.volumes.transfers.locks(home) => false,
            Some(home) => offered.get(&home).is_some_and(|at| {
                let agent = open[*at].target.agent;
                rules.volumes.obstacle(agent).is_none()
                    && search.take_subnet(&mut rules, agent)
                    && return_home(service, home, &mut open[*at], fixed, now.fleet).is_some()
            }),
            None => {
                services.prefer((service.2, service.1), &mut rules, open, &[], now);
                let found = search.find(open, &mut rules, service.2, |_, it| {
                    it.placement.is_empty() && held_back(it.target.agent).is_none()
                });
                found.is_some_and(|(at, _)| {
                    let info = create_home(service, &mut open[at], fixed);
                    info.map(|it| rules.add(open[at].target.agent, it))
                        .is_some()
                })
            }
        };
        placed += usize::from(is_placed);
        plan.unplaced += usize::from(!is_placed);
    }
    placed
}

/// At format level 1 nothing has an index, and an instance takes any home. The offered ones are last, and taken first.
fn homes_by_index(
    services: &Services,
    mut homes: Vec<(InstanceId, AgentId)>,
    offered: &BTreeMap<InstanceId, usize>,
) -> BTreeMap<Option<u32>, Vec<(InstanceId, AgentId)>> {
    homes.sort_by_key(|(home, _)| offered.contains_key(home));
    let mut by_index = BTreeMap::<_, Vec<_>>::new();
    for (home, agent) in homes {
        let index = services.volumes.index_of_home(home);
        by_index.entry(index).or_default().push((home, agent));
    }
    by_index
}

/// The filter of a definition, including the instances that the plan has placed for the service's other definition.
fn filter<'a>(
    services: &Services,
    (row, spec): (&ServiceRow, &'a ServiceSpec),
    open: &[Open<'_>],
    now: Context<'_>,
) -> Filter<'a> {
    let mut filter = services.filter(row, spec, now);
    for at in siblings(open, row) {
        filter.add_to_limits(open[at].target.agent, open[at].target.info);
    }
    filter
}

/// The vacant homes whose volumes still exist. An unregistered agent is assumed to return, because the homes on a
/// permanently removed one are dropped.
fn waiting_homes(
    services: &Services,
    row: &ServiceRow,
    fleet: &dyn Fleet,
) -> Vec<(InstanceId, AgentId)> {
    let exists = |(home, at): &(InstanceId, AgentId)| {
        let info = fleet.agent(*at);
        info.is_none_or(|info| has_data(&info.resources, *home))
    };
    services.volumes.vacant(row.number).filter(exists).collect()
}

/// The vacant homes that a pending instance may return to, by agent.
pub(super) fn pending_homes(
    services: &Services,
    row: &ServiceRow,
    instance: InstanceId,
    fleet: &dyn Fleet,
) -> BTreeMap<AgentId, InstanceId> {
    let homes = waiting_homes(services, row, fleet);
    let index = services.index_of(instance);
    let own = homes
        .into_iter()
        .filter(|(home, _)| services.volumes.index_of_home(*home) == index);
    own.map(|(home, agent)| (agent, home)).collect()
}

/// The offered homes, each with the position of its offer. A volume is in at most one offer.
fn offered(
    homes: &[(InstanceId, AgentId)],
    open: &[Open<'_>],
    spec: &ServiceSpec,
) -> Vec<(InstanceId, usize)> {
    let mut by_agent: BTreeMap<AgentId, Vec<InstanceId>> = BTreeMap::new();
    for (home, agent) in homes {
        by_agent.entry(*agent).or_default().push(*home);
    }
    let mut offered = Vec::new();
    let all = open.iter().enumerate();
    for (at, one) in all.filter(|(_, one)| one.is_open_to(&spec.holding.role)) {
        let on_agent = by_agent.get(&one.target.agent).into_iter().flatten();
        let used = |home| in_use(&kept(&one.target.info.resources, home), spec);
        let on_agent = on_agent.filter(|home| one.target.free.contains(&used(**home)));
        offered.extend(on_agent.map(|home| (*home, at)));
    }
    offered
}

/// Returns an instance to its home, after the [`Resize`] that its definition needs.
fn return_home<'a>(
    (id, definition, instance): (&ServiceId, Definition<'_>, InstanceId),
    home: InstanceId,
    open: &mut Open<'a>,
    fixed: &FixedPorts<'_>,
    fleet: &dyn Fleet,
) -> Option<&'a AgentInfo> {
    let info = open.target.info;
    if !supports_level(info, definition.spec.task_level())
        || definition.spec.needs_host_pid() && !info.permits_host_pid()
    {
        return None;
    }
    let (spec, total) = (definition.spec, &open.target.info.resources);
    let (ports, taken) = choose_ports(&open.target.free, spec, instance, Some(fixed))?;
    let resize = Resize::of(home, spec, total, &open.target.free)?;
    // The home may have got this volume after the backup.
    if (resize.changes.iter()).any(|it| matches!(it, Change::Create(_)))
        && (fleet.recovery()).is_some_and(|it| it.awaits_report(open.target.agent))
    {
        return None;
    }
    let needed = with_ports(&in_use(&kept(total, home), spec), &taken)?;
    let mut needed = host_ports::draw(needed, total)?;
    needed.add(&resize.growth).ok()?;
    // An accept with changes cannot be split, so it has one launch.
    if !open.is_open_to(&spec.holding.role)
        || (!resize.changes.is_empty() && !open.placement.is_empty())
    {
        return None;
    }
    open.target.free.subtract(&needed).ok()?;
    open.placement.changes = resize.changes;
    let wanted = host_ports::draw(with_ports(&resize.launch?, &taken)?, total)?;
    let place = (open.target.agent, open.target.info);
    let launch = launch(id, definition, instance, &ports, wanted, place)?;
    open.placement.launches.push(launch);
    open.placement.claims.push(Claim {
        instance,
        ports,
        home: Some(home),
    });
    Some(open.target.info)
}

/// Creates a home for an instance, if the offer has enough resources.
fn create_home<'a>(
    (id, definition, instance): (&ServiceId, Definition<'_>, InstanceId),
    open: &mut Open<'a>,
    fixed: &FixedPorts<'_>,
) -> Option<&'a AgentInfo> {
    let new_home = NewHome::of(instance, definition.spec, &open.target.free)?;
    if !open.target.free.contains(&new_home.plain) {
        return None;
    }
    let (ports, taken) = choose_ports(&open.target.free, definition.spec, instance, Some(fixed))?;
    let wanted = host_ports::draw(with_ports(&new_home.whole, &taken)?, &open.target.free)?;
    let place = (open.target.agent, open.target.info);
    let launch = launch(id, definition, instance, &ports, wanted, place)?;
    // No other instance uses this offer. Its remainder is offered again immediately.
    open.placement.changes = vec![
        Change::Reserve(new_home.reserved),
        Change::Create(new_home.volumes),
    ];
    open.placement.launches.push(launch);
    open.placement.claims.push(Claim {
        instance,
        ports,
        home: Some(instance),
    });
    Some(open.target.info)
}

/// Whether `free` has room for an instance of a service in one of its homes on an agent. `None` if it has none there.
pub(crate) fn can_return(
    agent: &AgentInfo,
    free: &Resources,
    service: u64,
    spec: &ServiceSpec,
) -> Option<bool> {
    let volumes = agent.resources.iter().filter(|it| is_volume(it));
    let homes = volumes.filter_map(|it| parse_uuid(label_of(it.terms.as_deref()?)?));
    let fits = homes.filter(|(own, _)| *own == service).map(|(_, number)| {
        let home = InstanceId { service, number };
        Resize::of(home, spec, &agent.resources, free).is_some_and(|it| free.contains(&it.growth))
            && choose_ports(free, spec, home, None).is_some()
    });
    fits.max()
}
