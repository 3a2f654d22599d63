//! Allocates the subnets and virtual addresses of private networks.
//!
//! The search for an address starts at a hash of its owner. A restored ledger and a recreated service therefore
//! usually get the same address again, and another owner rarely does.

mod controller;
mod range;
mod scope;

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

use shoal_api::service::Unreachable;
use shoal_api::{AgentId, Feature, InstanceId, Instant, NodeId};
use shoal_ledger::records::{Records, Transaction};
use shoal_master::networks::{Pool, Vacancies, address_of, scope_of};
use shoal_master::{Request, State, View, services_framework};
use shoal_offers::{Presence, TaskRef};
use shoal_site::network::Tunnel;

pub use self::controller::{Agents, Networks, Usage};
pub use self::range::Range;
use self::scope::{Absence, Candidate, Scope};

type Scopes<'a> = BTreeMap<Arc<str>, Scope<'a>>;

/// Records the tunnels that peers have reported. Any master may commit this.
pub fn register(tunnels: &BTreeMap<NodeId, Tunnel>, records: &Records, writes: &mut Transaction) {
    for (scope, mut pool) in records.list::<Pool>() {
        let mut has_changed = false;
        for lease in pool.leases.iter_mut().filter(|it| !it.is_released) {
            if let Some(tunnel) = tunnels.get(&lease.node.into()) {
                has_changed |= lease.tunnel.replace(tunnel.clone()) != lease.tunnel;
            }
        }
        if has_changed {
            writes.put(scope, &pool);
        }
    }
}

/// What each scope needs. A scope with a configured range is listed before its first workload, for its [`Vacancies`].
fn scopes<'a>(view: &'a View, agents: &impl Agents, long_absent: &BTreeSet<NodeId>) -> Scopes<'a> {
    let (state, mut scopes) = (&*view.state, Scopes::new());
    let pools = state.records.list::<Pool>().map(|it| it.0);
    let names = pools.chain(state.records.list::<Vacancies>().map(|it| it.0));
    scopes.extend(names.map(|it| (it.into(), Scope::default())));
    for (scope, workloads) in state.private_workloads() {
        scopes.entry(scope).or_default().workloads = workloads;
    }
    let gateways = std::cell::LazyCell::new(|| agents.gateways(state));
    for (agent, row) in state.offers.agents() {
        let (node, name) = (row.info.node, scope_of(&row.info));
        if (scopes.contains_key(&name) || Range::configured(&state.records, &name).is_some())
            && state.offers.agent_of(node) == Some(agent)
            && row.info.supports(Feature::PrivateNetworks)
            && !agents.is_evicted(&state.records, node)
        {
            let mut tasks = state.private_tasks(agent).peekable();
            let has_tasks = tasks.peek().is_some();
            let candidate = Candidate {
                has_tasks,
                is_gateway: !has_tasks && gateways.contains(&node),
                is_connected: row.is_connected(),
                claim: tasks.find_map(|it| address_of(&it)),
                host: row.info.http.host.parse().ok().map(Ipv4Addr::to_bits),
                absence: absence(view, agent, long_absent),
            };
            scopes
                .entry(name)
                .or_default()
                .agents
                .insert(node, candidate);
        }
    }
    scopes
}

fn absence(view: &View, agent: AgentId, long_absent: &BTreeSet<NodeId>) -> Option<Absence> {
    let state = &view.state;
    let row = state.offers.agent(agent)?;
    // An agent of a site keeps its subnet: the site's agents keep working without masters, and
    // learn their routes from each other.
    if !matches!(row.presence, Presence::Unreachable { .. })
        || !state.level().supports(Feature::SubnetReuse)
        || row.info.site().is_some()
    {
        return None;
    }
    // An agent without `SubnetReuse` keeps its subnet. If it returned after a reuse, it would
    // forward traffic for the subnet's new tasks to its own old tasks.
    if !row.info.supports(Feature::SubnetReuse) || state.services.hold().is_some() {
        return Some(Absence::Awaited);
    }
    let mut tasks = state.private_tasks(agent);
    let is_replaced = tasks.all(|it| is_replaced(state, &it, view.time));
    Some(match (is_replaced, long_absent.contains(&row.info.node)) {
        (false, false) => Absence::Awaited,
        (true, false) | (false, true) => Absence::Dispensable,
        (true, true) => Absence::Abandoned,
    })
}

/// Whether a task of an unreachable agent is being killed, or is due to be replaced.
fn is_replaced(state: &State, task: &TaskRef<'_>, now: Instant) -> bool {
    let id = InstanceId::parse(task.key.task.as_str());
    let instance = id
        .filter(|_| task.key.framework == services_framework())
        .and_then(|id| {
            let lost = state.services.instance(id)?.placed()?.lost?;
            Some((&state.services.numbered(id.service)?.goal.spec, lost))
        });
    task.row.kill.is_some()
        || instance.is_some_and(|(spec, lost)| match spec.unreachable {
            Unreachable::Replace { inactive, .. } => spec.is_stateless() && lost + inactive <= now,
            Unreachable::Wait => false,
        })
}

/// Kills the tasks whose address is outside their agent's subnet: after a restore, a change of the range or an absence.
/// Call it only if nothing is left to allocate, so that an agent without a subnet is one that can get none.
fn kill_misaddressed(state: &State, scopes: &Scopes<'_>) -> Vec<Request> {
    let mut subnets = Vec::new();
    for (name, pool) in state.records.list::<Pool>() {
        let lacking = scopes[name].lacking(&pool).filter(|it| it.1.is_connected);
        let lacking = lacking.filter(|_| state.level().supports(Feature::SubnetReuse));
        subnets.extend(lacking.map(|(node, _)| (*node, None)));
        let leases = pool.leases.iter().filter(|it| !it.is_released);
        subnets.extend(leases.map(|it| (it.node.into(), Some(it.subnet))));
    }
    let agents = subnets
        .into_iter()
        .filter_map(|(node, subnet)| Some((state.offers.agent_of(node)?, subnet)));
    let tasks = agents.flat_map(|(agent, subnet)| {
        let is_outside = move |own| subnet.is_none_or(|it| !it.contains(own));
        state
            .private_tasks(agent)
            .filter(move |it| it.row.kill.is_none() && address_of(it).is_some_and(is_outside))
    });
    tasks
        .map(|it| Request::KillTask {
            framework: it.key.framework.clone(),
            task: it.key.task.clone(),
            grace: None,
        })
        .collect()
}
