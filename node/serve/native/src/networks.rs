//! A master's part in private networks: runs the controller, registers tunnels, and offers the table to agents.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use shoal_api::{AgentInfo, NodeId};
use shoal_controllers::Inputs;
use shoal_controllers::limits::NETWORK_PAUSE;
use shoal_controllers::networks::{self, Agents, Networks};
use shoal_host::telemetry::metrics::{catalogue, gauge};
use shoal_ledger::records::Records;
use shoal_master::State;
use shoal_master::networks::CLUSTER;
use shoal_master_shell::controllers::Driver;
use shoal_master_shell::records::update;
use shoal_pki::records::NodeRecord;
use shoal_proxy::exposure::{Selection, exposures};
use shoal_proxy::protocol::Routes;
use shoal_proxy::setup::Settings;
use shoal_routes::hub::Hub;
use shoal_serve_core::state::Api;
use shoal_site::network::Subnet;
use tokio::time::sleep;

/// Offers the cluster's table, and names its peers in `routes`. Returns whether any entry can change it.
pub(crate) fn offer(api: &Api, state: &State, routes: &mut Routes) -> bool {
    let workloads = state.private_workloads().remove(CLUSTER);
    let table = state.network_table(CLUSTER, workloads.iter().flatten().copied());
    let is_in_use = workloads.is_some() || table.is_some();
    let peers = table.iter().flat_map(|it| &it.peers);
    (routes.network_nodes, routes.network_subnets) =
        peers.map(|it| (it.node, it.subnet.address)).unzip();
    api.routes.networks.offer(table);
    is_in_use
}

/// Runs the controller until it is dropped.
pub async fn run(driver: Driver, hub: Arc<Hub>) {
    let driving = driver.run(
        || Networks::new(Fleet(Arc::clone(&hub))),
        |usage, _| {
            gauge(&catalogue::NETWORK_ADDRESSES_USED, &["agents"]).set(usage.agents);
            gauge(&catalogue::NETWORK_ADDRESSES_USED, &["services"]).set(usage.services);
        },
    );
    driving.await;
}

/// Commits the tunnels that agents report to this master.
pub(crate) async fn register_tunnels(api: &Api) {
    let pending = &api.routes.networks.tunnels;
    let mut reported = pending.subscribe();
    while let Ok(tunnels) = reported
        .wait_for(|it| !it.is_empty())
        .await
        .map(|it| it.clone())
    {
        let write = |records: &Records, writes: &mut _| {
            networks::register(&tunnels, records, writes);
            Ok::<(), ()>(())
        };
        if let Some(master) = api.master.get()
            && update(master, write).await.is_ok()
        {
            pending.send_modify(|all| all.retain(|node, it| tunnels.get(node) != Some(it)));
        }
        sleep(NETWORK_PAUSE).await;
    }
}

#[derive(Debug)]
struct Fleet(Arc<Hub>);

impl Agents for Fleet {
    fn inputs(&self, records: &Records) -> Inputs {
        Inputs::default()
            .records::<NodeRecord>(records)
            .records::<Settings>(records)
    }

    fn is_evicted(&self, records: &Records, node: NodeId) -> bool {
        let record = records.get::<NodeRecord>(&node.to_string());
        record.is_some_and(|it| it.evicted.is_some())
    }

    fn occupied(&self) -> BTreeMap<NodeId, Arc<Vec<Subnet>>> {
        self.0.networks.occupied.by_node()
    }

    fn gateways(&self, state: &State) -> BTreeSet<NodeId> {
        // The agents that route to the services of each site, and to those without a site.
        let mut routers = BTreeMap::<Option<Arc<str>>, Vec<&AgentInfo>>::new();
        for (_, row) in state.offers.agents() {
            let sites = row.info.site().map(Some).into_iter();
            for site in sites.chain((!row.info.is_confined()).then_some(None)) {
                routers.entry(site).or_default().push(&row.info);
            }
        }
        let private: BTreeSet<&str> = state.private_workloads().into_values().flatten().collect();
        let ingress = Settings::of(&state.records);
        let runs_ingress = ingress.as_ref().map(|it| it.filter(state));
        let mut gateways = BTreeSet::new();
        let services = state
            .services
            .services()
            .filter(|it| private.contains(it.0.as_str()));
        let ports = services.flat_map(|(_, row)| {
            let site = row.spec.site();
            exposures(&row.spec)
                .into_values()
                .map(move |port| (site.map(|it| Arc::clone(&it.site)), port))
        });
        for id in state.auth_services() {
            let row = state
                .services
                .service(&id)
                .filter(|_| private.contains(id.as_str()));
            let agents =
                row.and_then(|row| routers.get(&row.spec.site().map(|it| Arc::clone(&it.site))));
            let agents = agents.into_iter().flatten();
            let serving = agents.filter(|agent| runs_ingress.as_ref().is_some_and(|it| it(agent)));
            gateways.extend(serving.map(|it| it.node));
        }
        for (site, port) in ports {
            let Some(others) = routers.get_mut(&site) else {
                continue;
            };
            let selection = Selection::of(&port.publish_on);
            let publishes = port.publish.map(|_| selection.filter());
            let serves = runs_ingress.as_ref().filter(|_| !port.hostnames.is_empty());
            let found = others.extract_if(.., |agent| {
                publishes.as_ref().is_some_and(|it| it(agent)) || serves.is_some_and(|it| it(agent))
            });
            gateways.extend(found.map(|it| it.node));
        }
        gateways
    }
}
