//! Runs the controller of updates, has agents connect to instances as their data planes and neighbours do, and collects error rates.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use http_body_util::Full;
use shoal_api::private_network::{self, Membership, PrivateNetworks};
use shoal_api::service::ServiceSpec;
use shoal_api::{AgentId, Feature, HostPort, InstanceId, ServiceId};
use shoal_builtin::services::{Path, ServiceRow};
use shoal_client::copy::Order;
use shoal_consequences::IngressAgents;
use shoal_controllers::updates::{Attempt, Effect, Finding, Probe, Sample, Updates};
use shoal_host::telemetry::metrics::{catalogue, counter};
use shoal_master::State;
use shoal_master_shell::controllers::Driver;
use shoal_proxy::exposure::Selection;
use shoal_proxy::setup::Settings;
use shoal_proxy::traffic::Reading;
use shoal_routes::table::{Deriver, Endpoint};
use shoal_serve_core::state::Api;
use shoal_workload::model::Service;
use tokio::time::timeout;

use super::copy::Copier;
use crate::limits::{PROBE_WAIT, PROBED_PORTS, PROBING_AGENTS};

/// Runs the controller until it is dropped.
pub async fn run_updates(driver: Driver, api: Arc<Api>) {
    for result in ["ok", "failed"] {
        counter(&catalogue::UPDATE_PROBES, &[result]).increment(0);
        counter(&catalogue::UPDATE_MEASUREMENTS, &[result]).increment(0);
    }
    let driving = driver.run(Updates::default, |effect: Effect, tasks| {
        let copier = Copier {
            tunnels: api.tunnels.clone(),
            master: tasks.master.clone(),
        };
        tasks.spawn(async move {
            match effect {
                Effect::Connect(it) => (it.key, Finding::Attempts(perform(copier, it).await)),
                Effect::Measure(it) => (it.key, Finding::Samples(measure(copier, it).await)),
            }
        });
    });
    driving.await;
}

async fn measure(copier: Copier, probe: Probe) -> Vec<Sample> {
    let (state, id) = (&*probe.state, &probe.service);
    let Some(row) = state.services.service(id) else {
        return Vec::new();
    };
    let agents = IngressAgents::of(state, &row.spec);
    let (readings, _) = super::traffic::read(&agents, &copier, id).await;
    let silent = agents.asked.len() - readings.len();
    for (result, count) in [("ok", readings.len()), ("failed", silent)] {
        counter(&catalogue::UPDATE_MEASUREMENTS, &[result]).increment(count as u64);
    }
    let new = BTreeSet::from_iter(probe.instances.iter().copied());
    samples_of(state, id, row, &new, &readings)
}

/// What the readings have counted for the instances in `new`.
pub(super) fn samples_of(
    state: &State,
    id: &ServiceId,
    row: &ServiceRow,
    new: &BTreeSet<InstanceId>,
    readings: &[(AgentId, Reading)],
) -> Vec<Sample> {
    let mut samples = Vec::new();
    for endpoint in Deriver::default().endpoints_of(state, id, row) {
        let backends = endpoint.instances.iter().copied().zip(&endpoint.backends);
        for (instance, address) in backends.filter(|(it, _)| new.contains(it)) {
            let address = address.to_string();
            samples.extend(readings.iter().filter_map(|(agent, reading)| {
                let tally = reading.instances.get(&address)?;
                Some(Sample {
                    instance,
                    source: format!("{agent} {address}"),
                    requests: tally.requests,
                    errors: tally.errors,
                })
            }));
        }
    }
    samples
}

/// A connection that an agent is asked to open.
type Target = (Path, InstanceId, HostPort);

async fn perform(copier: Copier, probe: Probe) -> Vec<Attempt> {
    let mut running = tokio::task::JoinSet::new();
    for (agent, targets) in targets(&probe) {
        running.spawn(ask(
            copier.clone(),
            agent,
            probe.state.agent_label(agent).to_string(),
            targets,
        ));
    }
    running.join_all().await.into_iter().flatten().collect()
}

fn targets(probe: &Probe) -> BTreeMap<AgentId, Vec<Target>> {
    let (state, mut all) = (&*probe.state, BTreeMap::<_, Vec<_>>::new());
    let row = state.services.service(&probe.service);
    let endpoints = row.map(|row| Deriver::default().endpoints_of(state, &probe.service, row));
    for endpoint in endpoints.iter().flatten().take(PROBED_PORTS) {
        let paths = entrances(state, endpoint).into_iter().map(|agent| {
            (
                agent,
                Path {
                    port: endpoint.name.clone(),
                    agent: agent.to_string(),
                },
            )
        });
        let paths = paths.filter(|(_, it)| probe.paths.is_empty() || probe.paths.contains(it));
        for (agent, path) in paths.take(PROBING_AGENTS) {
            let backends = endpoint.instances.iter().zip(&endpoint.backends);
            for (instance, address) in backends.filter(|(it, _)| probe.instances.contains(it)) {
                all.entry(agent)
                    .or_default()
                    .push((path.clone(), *instance, address.clone()));
            }
        }
    }
    for (agent, target) in row
        .and_then(|it| private_targets(probe, it))
        .unwrap_or_default()
    {
        all.entry(agent).or_default().push(target);
    }
    all
}

/// The connections to the ports that the new definition declares in its private networks.
fn private_targets(probe: &Probe, row: &ServiceRow) -> Option<Vec<(AgentId, Target)>> {
    let (state, spec) = (&*probe.state, &row.goal.spec);
    if !state.level().supports(Feature::NeighbourFailures) || spec.supervision().is_oneshot {
        return None;
    }
    let own = spec.private_networks()?;
    let ports = Service::stored(&spec.definition)?.private_tcp_ports(own);
    let (agents, mut all) = (neighbours(state, row.number, own), Vec::new());
    for port in ports.into_iter().take(PROBED_PORTS) {
        let path = Path {
            port: port.to_string(),
            agent: String::new(),
        };
        let is_wanted = probe.paths.is_empty() || probe.paths.contains(&path);
        for instance in probe.instances.iter().filter(|_| is_wanted) {
            let placed = state
                .services
                .instance(*instance)
                .and_then(|it| it.placed());
            if let Some(ip) = placed.and_then(|it| private_network::address(&it.networks)) {
                let target = (
                    path.clone(),
                    *instance,
                    HostPort::new(&ip.to_string(), port),
                );
                all.extend(agents.iter().map(|it| (*it, target.clone())));
            }
        }
    }
    Some(all)
}

/// Connected agents that run an instance in one of a service's networks. Those of other services come first.
fn neighbours(state: &State, service: u64, own: &PrivateNetworks) -> Vec<AgentId> {
    let is_shared = |it: &Membership| own.networks.iter().any(|own| own.name == it.name);
    let is_member = |spec: &ServiceSpec| {
        (spec.private_networks()).is_some_and(|it| it.networks.iter().any(is_shared))
    };
    let rows = state.services.services().map(|(_, row)| row);
    let mut rows = Vec::from_iter(rows.filter(|row| is_member(&row.spec)));
    rows.sort_by_key(|it| it.number == service);
    // An update can change the networks, as a move into a site does. The old instances are then in other ones.
    let instances = rows.iter().flat_map(|row| {
        let all = state.services.instances_of(row.number);
        all.filter(|(_, it)| is_member(row.goal.definition(it.configured)))
    });
    let routed = instances.filter_map(|(_, it)| it.placed()).filter(|it| {
        let agent = state.offers.agent(it.agent);
        it.serves()
            && private_network::address(&it.networks).is_some()
            && agent.is_some_and(|it| it.is_connected() && it.info.supports(Feature::UpdateProbes))
    });
    let mut seen = BTreeSet::new();
    let agents = routed.map(|it| it.agent).filter(|it| seen.insert(*it));
    agents.take(PROBING_AGENTS).collect()
}

/// The connected agents that forward TCP connections to a port, and can probe it.
fn entrances(state: &State, endpoint: &Endpoint) -> Vec<AgentId> {
    let (exposure, selection) = (
        &endpoint.exposure,
        Selection::of(&endpoint.exposure.publish_on),
    );
    let is_tcp =
        exposure.publish.is_some() && endpoint.listener.as_ref().is_none_or(|it| !it.omits_tcp);
    let ingress = Settings::of(&state.records).filter(|_| !exposure.hostnames.is_empty());
    let (publishes, routes) = (selection.filter(), ingress.map(|it| it.filter(state)));
    let all = state.offers.agents().filter(|(_, row)| {
        let info = &*row.info;
        row.is_connected()
            && info.supports(Feature::UpdateProbes)
            && endpoint
                .site
                .as_ref()
                .map_or(!info.is_confined(), |it| info.site().as_ref() == Some(it))
            && (is_tcp && publishes(info) || routes.as_ref().is_some_and(|it| it(info)))
    });
    all.map(|(id, _)| id).collect()
}

async fn ask(copier: Copier, agent: AgentId, name: String, targets: Vec<Target>) -> Vec<Attempt> {
    // Several paths can share one connection.
    let addresses = BTreeSet::from_iter(targets.iter().map(|it| it.2.to_string()));
    let body = Bytes::from(serde_json::to_vec(&addresses).expect("addresses are strings"));
    let sending = copier.send::<Vec<Option<String>>>(agent, Order::Connect, Full::new(body));
    let errors = timeout(PROBE_WAIT, sending)
        .await
        .ok()
        .and_then(Result::ok)
        .unwrap_or_default();
    let errors = BTreeMap::from_iter(addresses.into_iter().zip(errors));
    let attempts = targets.into_iter().map(|(path, instance, address)| {
        let error = match errors.get(&address.to_string()) {
            None => Some(format!("agent {name} does not answer")),
            Some(error) => error.as_ref().map(|it| {
                format!(
                    "agent {name} {}",
                    shoal_proxy::explain_failure(&address.to_string(), it)
                )
            }),
        };
        counter(
            &catalogue::UPDATE_PROBES,
            &[if error.is_none() { "ok" } else { "failed" }],
        )
        .increment(1);
        Attempt {
            path,
            instance,
            error,
        }
    });
    attempts.collect()
}
