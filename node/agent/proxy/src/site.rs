//! Finds out which ports of a site's services do not lead from this agent to a healthy instance.

use std::collections::{BTreeMap, BTreeSet};

use shoal_api::HostPort;
use shoal_site::fault::{Fault, INGRESS, Kind};
use tokio::sync::watch;

use crate::listeners::Config;
use crate::protocol::{Failure, Routes};

/// The site's ends of its channels to the proxy.
#[derive(Debug)]
pub struct Link {
    /// The routes of the site's services.
    pub routes: watch::Sender<Routes>,
    /// What the proxy has found wrong with them.
    pub found: watch::Receiver<Vec<Fault>>,
    /// What the proxy reports to masters.
    pub reported: watch::Sender<Vec<Fault>>,
}

/// The proxy's ends of [`Link::found`] and [`Link::reported`].
pub type FaultChannels = (watch::Sender<Vec<Fault>>, watch::Receiver<Vec<Fault>>);

impl Link {
    /// A link for these routes, and the other ends of its channels of faults.
    pub fn new(routes: watch::Sender<Routes>) -> (Link, FaultChannels) {
        let ((find, found), (reported, report)) =
            (watch::channel(Vec::new()), watch::channel(Vec::new()));
        (
            Link {
                routes,
                found,
                reported,
            },
            (find, report),
        )
    }
}

/// The published ports and the ingress routes of a site, as one agent serves them.
#[derive(Debug)]
pub(crate) struct Entrances(Vec<Entrance>);

#[derive(Debug)]
struct Entrance {
    service: String,
    port: u32,
    is_selected: bool,
    is_tcp: bool,
    backends: Vec<String>,
}

impl Entrances {
    /// The ports and ingress routes of a `site`, on an agent that publishes `config`.
    pub fn of(site: &Routes, config: &Config, runs_ingress: bool) -> Entrances {
        let ports = site.routes.iter().map(|route| {
            let own = config
                .routes
                .iter()
                .find(|it| it.service == route.service && it.port == route.port);
            let backends = own.iter().flat_map(|it| &it.backends);
            Entrance {
                service: route.service.clone(),
                port: route.port,
                is_selected: own.is_some(),
                is_tcp: route.listener.as_ref().is_none_or(|it| !it.omits_tcp),
                backends: backends
                    .map(|it| HostPort::new(&it.host, it.port as u16).to_string())
                    .collect(),
            }
        });
        let hosts = site.http.iter().filter(|route| {
            route
                .options
                .as_ref()
                .is_none_or(|it| it.redirect.is_none() && !it.is_closed)
        });
        let hosts = hosts.map(|route| Entrance {
            service: route.service.clone(),
            port: INGRESS,
            is_selected: runs_ingress,
            is_tcp: true,
            backends: route.instances().cloned().collect(),
        });
        Entrances(ports.chain(hosts).collect())
    }

    /// The addresses that the data plane should probe.
    pub fn probed(&self) -> Vec<String> {
        let own = self.0.iter().filter(|it| it.is_selected && it.is_tcp);
        Vec::from_iter(
            own.flat_map(|it| it.backends.clone())
                .collect::<BTreeSet<_>>(),
        )
    }

    /// The first fault of each port and ingress route, given the sockets that failed and the
    /// results of the probes.
    pub fn faults(
        &self,
        failures: &[Failure],
        unreachable: &BTreeMap<String, String>,
    ) -> Vec<Fault> {
        let faults = self.0.iter().filter_map(|own| {
            let failure = failures.iter().find(|it| match own.port {
                INGRESS => it.service == crate::ingress::SERVICE,
                port => it.port == port && it.service == own.service,
            });
            let refusal = own
                .backends
                .iter()
                .find_map(|it| unreachable.get_key_value(it));
            let (kind, error) = match (failure, refusal) {
                _ if !own.is_selected => (Kind::Unselected, String::new()),
                (Some(failure), _) => (Kind::Unbound, failure.error.clone()),
                (None, Some((address, error))) => (
                    Kind::Unreachable,
                    format!("cannot connect to the instance at {address}: {error}"),
                ),
                (None, None) if own.backends.is_empty() => (Kind::NoInstance, String::new()),
                (None, None) => return None,
            };
            Some(Fault::new(kind, &own.service, own.port, &error))
        });
        let mut faults = Vec::from_iter(faults);
        faults.dedup();
        faults
    }
}
