//! A master's part in private networks: runs the allocator, and offers the table to agents.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use shoal_api::{AgentInfo, NodeId};
use shoal_controllers::networks::{self, Agents, Range};
use shoal_host::clock;
use shoal_host::telemetry::metrics::{catalogue, gauge};
use shoal_master::networks::{CLUSTER, Pool};
use shoal_master::{Answer, Request, State};
use shoal_pki::records::NodeRecord;
use shoal_proxy::exposure::Selection;
use shoal_proxy::limits::ROUTES_INTERVAL;
use shoal_proxy::protocol::Routes;
use shoal_proxy::table::Deriver;
use shoal_serve_core::state::Api;
use shoal_site::network::Tunnel;
use tokio::time::sleep;

use crate::limits::NETWORK_TICK;

/// Offers the cluster's table, and names its peers in `routes`. Returns whether any entry can change it.
pub(crate) fn offer(api: &Api, state: &State, routes: &mut Routes) -> bool {
    let workloads = state.private_workloads().remove(CLUSTER);
    let table = state.network_table(CLUSTER, workloads.iter().flatten().copied());
    let is_in_use = workloads.is_some() || table.is_some();
    routes.network_nodes = table
        .iter()
        .flat_map(|it| &it.peers)
        .map(|it| it.node)
        .collect();
    api.routes.networks.offer(table);
    is_in_use
}

/// Runs the allocator while this master leads, and whenever an agent registers a tunnel with it.
pub(crate) async fn allocate(api: &Api) {
    let (mut definitions, mut records) = (api.board.watch_definitions(), api.board.watch_records());
    let (mut tunnels, mut deriver) = (api.routes.networks.tunnels.subscribe(), Deriver::default());
    loop {
        let mut applied = Some(api.board.watch_applied());
        if round(api, &mut deriver).await == Some(false) {
            applied = None;
        }
        let is_in_use = applied.is_some();
        tokio::select! {
            _ = definitions.changed() => {}
            _ = records.changed() => {}
            _ = tunnels.changed() => {}
            Some(_) = async { Some(applied.as_mut()?.changed().await) } => {}
            () = sleep(NETWORK_TICK), if is_in_use => {}
        }
    }
}

/// Returns whether private networks are in use, if the ledger could be read.
async fn round(api: &Api, deriver: &mut Deriver) -> Option<bool> {
    let (master, pending) = (api.master.get()?, &api.routes.networks.tunnels);
    let tunnels = pending.borrow().clone();
    let Answer::State(view) = master.ask(Request::ReadStale).await else {
        return None;
    };
    let (began, state) = (Instant::now(), view.state);
    export(&state);
    let is_in_use = networks::is_in_use(&state);
    let leads = api.board.leadership().is_some_and(|it| it.leading);
    let mut requests = Vec::new();
    if is_in_use && (leads || !tunnels.is_empty()) {
        let writes = networks::allocate(
            &state,
            &Fleet::of(&state, &tunnels, deriver),
            clock::calendar(),
        );
        if !writes.is_empty() {
            requests.push(Request::ChangeRecords(writes));
        } else if leads {
            requests = networks::kill_misaddressed(&state);
        }
    }
    drop(state);
    // This keeps the computation below a fifth of one CPU.
    let pause = sleep(ROUTES_INTERVAL.max(began.elapsed() * 4));
    let mut is_done = true;
    for request in requests {
        is_done &= matches!(master.ask(request).await, Answer::Done);
    }
    if is_done && !tunnels.is_empty() {
        pending.send_modify(|all| all.retain(|node, it| tunnels.get(node) != Some(it)));
    }
    pause.await;
    Some(is_in_use)
}

fn export(state: &State) {
    let (mut agents, mut services) = (0.0_f64, 0.0_f64);
    for (_, pool) in state.records.list::<Pool>() {
        let range = Range { all: pool.range };
        agents = agents.max(pool.leases.len() as f64 / f64::from(range.agents()));
        services = services.max(pool.addresses.len() as f64 / f64::from(range.services()));
    }
    gauge(&catalogue::NETWORK_ADDRESSES_USED, &["agents"]).set(agents);
    gauge(&catalogue::NETWORK_ADDRESSES_USED, &["services"]).set(services);
}

struct Fleet<'a> {
    state: &'a State,
    tunnels: &'a BTreeMap<NodeId, Tunnel>,
    gateways: BTreeSet<NodeId>,
}

impl<'a> Fleet<'a> {
    fn of(
        state: &'a State,
        tunnels: &'a BTreeMap<NodeId, Tunnel>,
        deriver: &mut Deriver,
    ) -> Fleet<'a> {
        // The agents that route to the services of each site, and to those without a site.
        let mut routers = BTreeMap::<Option<Arc<str>>, Vec<&AgentInfo>>::new();
        for (_, row) in state.offers.agents() {
            let sites = row.info.site().map(Some).into_iter();
            for site in sites.chain((!row.info.is_confined()).then_some(None)) {
                routers.entry(site).or_default().push(&row.info);
            }
        }
        let private: BTreeSet<&str> = state.private_workloads().into_values().flatten().collect();
        let ingress = shoal_proxy::setup::Settings::of(&state.records);
        let runs_ingress = ingress.as_ref().map(|it| it.filter(state));
        let mut gateways = BTreeSet::new();
        for endpoint in deriver.endpoints(state) {
            let others = routers.get_mut(&endpoint.site);
            let Some(others) = others.filter(|_| private.contains(endpoint.service.as_str()))
            else {
                continue;
            };
            let port = &endpoint.exposure;
            let selection = Selection::of(&port.publish_on);
            let publishes = port.publish.map(|_| selection.filter());
            let serves = runs_ingress.as_ref().filter(|_| !port.hostnames.is_empty());
            let found = others.extract_if(.., |agent| {
                publishes.as_ref().is_some_and(|it| it(agent)) || serves.is_some_and(|it| it(agent))
            });
            gateways.extend(found.map(|it| it.node));
        }
        Fleet {
            state,
            tunnels,
            gateways,
        }
    }
}

impl Agents for Fleet<'_> {
    fn is_gateway(&self, agent: &AgentInfo) -> bool {
        self.gateways.contains(&agent.node)
    }

    fn is_evicted(&self, node: NodeId) -> bool {
        let record = self.state.records.get::<NodeRecord>(&node.to_string());
        record.is_some_and(|it| it.evicted.is_some())
    }

    fn tunnel(&self, node: NodeId) -> Option<Tunnel> {
        self.tunnels.get(&node).cloned()
    }
}
