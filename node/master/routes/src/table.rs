//! Derives the exposed ports of all services, with their instances, from a master's applied state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use shoal_api::extension::Exposure;
use shoal_api::{AgentId, HostPort, InstanceId, NodeId, ServiceId, ServiceSpec};
use shoal_builtin::services::{Pace, ServiceRow};
use shoal_master::networks::{Pool, SUBNET_PREFIX, scope_of};
use shoal_master::{State, services_framework};
use shoal_proxy::exposure::{Exposures, exposures};
use shoal_proxy::http;
use shoal_proxy::protocol::{Address, Listener, Route, Routes, Selector};
use shoal_site::network::Subnet;
use shoal_workload::Decoded;

/// One port of a service that is published, has host names or is in a serverset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// The service.
    pub service: ServiceId,
    /// The service's number, which is lower for an older service.
    pub number: u64,
    /// The service's site. Only the agents of that site route to it.
    pub site: Option<Arc<str>>,
    /// The name of the port.
    pub name: String,
    /// How clients reach it.
    pub exposure: Exposure,
    /// The options of the published port, if it has any.
    pub listener: Option<Listener>,
    /// The options of its routes in the ingress.
    pub options: http::Options,
    /// The instances that are healthy, ready and not being killed.
    pub backends: Vec<HostPort>,
    /// The instance of each backend.
    pub instances: Vec<InstanceId>,
}

impl Endpoint {
    /// Its routes in the ingress.
    pub fn http_routes(&self) -> Vec<http::Route> {
        let port = http::Port {
            service: self.service.as_str(),
            hostnames: &self.exposure.hostnames,
            tls: self.exposure.tls,
            backends: &self.backends,
        };
        port.routes(&self.options)
    }
}

/// Parsed definitions by their address in memory. Holding the definition keeps that address unique.
type Parsed = BTreeMap<usize, (Arc<ServiceSpec>, Arc<Ports>)>;

/// The exposed ports of one definition.
#[derive(Debug)]
struct Ports {
    exposures: Exposures,
    listeners: BTreeMap<String, Listener>,
}

/// Derives endpoints. It parses a definition once for as long as consecutive calls use it.
#[derive(Debug, Default)]
pub struct Deriver {
    previous: Parsed,
    current: Parsed,
    /// The instances with a committed kill, on the agents that this call has examined.
    killed: BTreeMap<AgentId, BTreeSet<InstanceId>>,
    /// The holder of each subnet, in the scopes that this call has examined.
    holders: BTreeMap<Arc<str>, BTreeMap<u32, NodeId>>,
    /// Whether the clients cannot reach private networks.
    is_external: bool,
}

impl Deriver {
    /// For clients such as Traefik, which reach a task in a private network only through a host port.
    pub fn external() -> Deriver {
        Deriver {
            is_external: true,
            ..Deriver::default()
        }
    }

    /// All endpoints, oldest service first.
    pub fn endpoints(&mut self, state: &State) -> Vec<Endpoint> {
        self.previous = std::mem::take(&mut self.current);
        let mut all = Vec::new();
        for (id, row) in state.services.services() {
            all.extend(self.endpoints_of(state, id, row));
        }
        self.previous.clear();
        self.killed.clear();
        self.holders.clear();
        all.sort_by_key(|endpoint| endpoint.number);
        all
    }

    /// The endpoints of one service.
    pub fn endpoints_of(
        &mut self,
        state: &State,
        id: &ServiceId,
        row: &ServiceRow,
    ) -> Vec<Endpoint> {
        let mut all = Vec::new();
        let ports = self.ports(&row.spec);
        // Agents of release 0.2 cannot reach a private network, and skip a port with options.
        let implied = row.spec.private_networks().map(|_| Listener::default());
        for (name, exposure) in &ports.exposures {
            let options = self.options(state, &row.spec, name);
            let (instances, backends) = match options.is_closed && exposure.publish.is_none() {
                true => Default::default(),
                false => self.backends(state, row, name, exposure),
            };
            all.push(Endpoint {
                service: id.clone(),
                number: row.number,
                site: row.spec.site().map(|policy| Arc::clone(&policy.site)),
                name: name.clone(),
                exposure: exposure.clone(),
                listener: ports.listeners.get(name).or(implied.as_ref()).cloned(),
                options,
                backends,
                instances,
            });
        }
        all
    }

    fn options(&mut self, state: &State, spec: &ServiceSpec, port: &str) -> http::Options {
        let decoded = Decoded::of(spec);
        let Some(own) = decoded.http(port) else {
            return http::Options::default();
        };
        let backends = own.forward_auth.as_ref().and_then(|auth| {
            let (_, row) = state.auth_service(spec, &auth.0).ok()?;
            let (_, backends) = self.backends(state, row, auth.0.port_name(), &Exposure::default());
            Some(backends)
        });
        http::options(&state.effective_options(own), &backends.unwrap_or_default())
    }

    fn ports(&mut self, spec: &Arc<ServiceSpec>) -> Arc<Ports> {
        let key = Arc::as_ptr(spec).addr();
        let (_, parsed) = self.current.entry(key).or_insert_with(|| {
            let known = self.previous.remove(&key);
            known.unwrap_or_else(|| {
                let ports = Ports {
                    exposures: exposures(spec),
                    listeners: shoal_master::listeners::of(spec),
                };
                (Arc::clone(spec), Arc::new(ports))
            })
        });
        Arc::clone(parsed)
    }

    fn backends(
        &mut self,
        state: &State,
        row: &ServiceRow,
        name: &str,
        exposure: &Exposure,
    ) -> (Vec<InstanceId>, Vec<HostPort>) {
        let skips_old = moves_sessions(state, row, name);
        let instances = state.services.instances_of(row.number);
        let instances =
            instances.filter(|(_, it)| !skips_old || it.configured == row.goal.configured);
        let backends = instances.filter_map(|(id, instance)| {
            let placed = instance.placed().filter(|placed| placed.serves())?;
            if self.is_killed(state, placed.agent, id) {
                return None;
            }
            // During an update, an old instance has the ports of its own definition.
            let spec = row.goal.definition(instance.configured);
            let position = position(spec, name).or_else(|| self.renamed(spec, exposure))?;
            let (address, port) = match spec.private_networks().filter(|_| !self.is_external) {
                Some(own) => {
                    let address = shoal_api::private_network::address(&placed.networks)?;
                    if self.is_misaddressed(state, placed.agent, address.into()) {
                        return None;
                    }
                    (Some(address.into()), own.ports.get(position).map(|it| it.1))
                }
                None => placed.place(spec, position),
            };
            let host = address.map_or_else(|| placed.host.clone(), |own| own.to_string().into());
            Some((id, HostPort { host, port: port? }))
        });
        backends.collect()
    }

    /// The position of the port that an older definition exposes in the same way under another name.
    fn renamed(&mut self, spec: &Arc<ServiceSpec>, wanted: &Exposure) -> Option<usize> {
        let old = self.ports(spec);
        let (name, _) = old.exposures.iter().find(|(_, old)| {
            (old.publish.is_some() && old.publish == wanted.publish)
                || (old.hostnames.iter()).any(|name| wanted.hostnames.contains(name))
        })?;
        position(spec, name)
    }

    /// Whether an address leads to another agent, which got the subnet during an absence or after a restore.
    fn is_misaddressed(&mut self, state: &State, agent: AgentId, address: u32) -> bool {
        let Some(row) = state.offers.agent(agent) else {
            return false;
        };
        let holders = self
            .holders
            .entry(scope_of(&row.info))
            .or_insert_with_key(|scope| {
                let leases = state.records.get::<Pool>(scope).unwrap_or_default().leases;
                BTreeMap::from_iter(leases.iter().map(|it| (it.subnet.address, it.node.into())))
            });
        let holder = holders.get(&Subnet::around(address, SUBNET_PREFIX).address);
        holder.is_some_and(|it| *it != row.info.node)
    }

    /// `shoal kill` and Mesos' drain mark the task, and the instance's row changes only when the task ends.
    fn is_killed(&mut self, state: &State, agent: AgentId, instance: InstanceId) -> bool {
        let killed = self.killed.entry(agent).or_insert_with(|| {
            let services = services_framework();
            let tasks = state.offers.tasks_of_agent(agent);
            tasks
                .filter(|task| task.row.kill.is_some() && task.key.framework == services)
                .filter_map(|task| InstanceId::parse(task.key.task.as_str()))
                .collect()
        });
        killed.contains(&instance)
    }
}

/// Whether a sticky port leaves its old instances early, because all new ones are verified. Its clients would otherwise
/// reach the new instances only after the update, and `max_error_rate` would measure nothing.
fn moves_sessions(state: &State, row: &ServiceRow, port: &str) -> bool {
    let goal = &row.goal;
    if goal.former.is_none() || goal.pace != Pace::Goes {
        return false;
    }
    let decoded = Decoded::of(&goal.spec);
    let verified = state.services.instances_of(row.number).filter(|(_, it)| {
        it.configured == goal.configured
            && it
                .placed()
                .is_some_and(|it| it.serves() && it.steady.is_some())
    });
    decoded.max_error_rate().is_some()
        && decoded.http(port).is_some_and(|it| it.sticky)
        && verified.count() >= goal.instances as usize
}

fn position(spec: &ServiceSpec, name: &str) -> Option<usize> {
    let mut ports = spec.ports.iter();
    ports.position(|port| port.name.as_deref() == Some(name))
}

/// The message for agents. It leaves out site services.
pub fn routes(endpoints: &[Endpoint]) -> Routes {
    let selector = |words: &Vec<String>| Selector {
        words: words.clone(),
    };
    let address = |backend: &HostPort| Address {
        host: backend.host.to_string(),
        port: backend.port.into(),
    };
    let endpoints = endpoints.iter().filter(|endpoint| endpoint.site.is_none());
    let mut http = Vec::from_iter(endpoints.clone().flat_map(Endpoint::http_routes));
    http::hide_hosts_with_rules(&mut http);
    let routes = endpoints.filter_map(|endpoint| {
        Some(Route {
            service: endpoint.service.to_string(),
            port: Listener::encode_port(endpoint.exposure.publish?, endpoint.listener.as_ref()),
            listener: endpoint.listener.clone(),
            publish_on: endpoint.exposure.publish_on.iter().map(selector).collect(),
            backends: endpoint.backends.iter().map(address).collect(),
        })
    });
    Routes {
        routes: routes.collect(),
        http,
        ..Routes::default()
    }
}
