//! Finds the instances on the agents that gossip reports as failed.
//!
//! Tasks outlive their agent's process, so this is only a reason to probe them. The probes decide what is avoided.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

use shoal_api::{HostPort, NodeId};
use shoal_site::network::Table;

use crate::http;
use crate::protocol::Route;

/// The advertised host of each failed agent.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FailedAgents(pub BTreeMap<NodeId, Arc<str>>);

impl FailedAgents {
    /// Their instances behind published `ports` and routes of the ingress, each as `HOST:PORT`.
    pub(crate) fn instances(
        &self,
        ports: &[Route],
        hosts: &[http::Route],
        networks: Option<&Table>,
    ) -> Vec<String> {
        if self.0.is_empty() {
            return Vec::new();
        }
        let names = BTreeSet::from_iter(self.0.values().map(|it| &**it));
        let peers = networks.iter().flat_map(|it| &it.peers);
        let peers = Vec::from_iter(peers.filter(|it| self.0.contains_key(&it.node.into())));
        let is_private = |ip: Ipv4Addr| peers.iter().any(|it| it.subnet.contains(ip.to_bits()));
        let is_own = |address: &String| {
            let host = address.rsplit_once(':').unwrap_or_default().0;
            names.contains(host.trim_matches(['[', ']'])) || host.parse().is_ok_and(is_private)
        };
        let published = ports.iter().flat_map(|it| &it.backends);
        let published = published.map(|it| HostPort::new(&it.host, it.port as u16).to_string());
        let approvers = hosts
            .iter()
            .filter_map(|it| it.options.as_ref()?.forward_auth.as_ref());
        let hosted = hosts.iter().flat_map(http::Route::instances);
        let hosted = hosted.chain(approvers.flat_map(|it| &it.backends));
        let own = published.chain(hosted.cloned()).filter(is_own);
        Vec::from_iter(BTreeSet::from_iter(own))
    }
}

#[cfg(test)]
mod tests {
    use shoal_ingress::config::ForwardAuth;
    use shoal_site::network::Peer;

    use super::*;
    use crate::protocol::Address;

    #[test]
    fn instances_are_found_by_their_host_or_their_private_subnet() {
        let peers = [1, 2].map(|number| Peer {
            node: NodeId(number).into(),
            subnet: format!("10.213.{number}.0/24").parse().unwrap(),
            ..Peer::default()
        });
        let table = Table {
            peers: peers.into(),
            ..Table::default()
        };
        let backends = ["dead", "live", "10.213.1.3", "10.213.2.3"].map(|host| Address {
            host: host.to_owned(),
            port: 80,
        });
        let ports = [Route {
            backends: backends.into(),
            ..Route::default()
        }];
        let hosted = http::Route {
            backends: ["dead:81", "live:81"].map(str::to_owned).into(),
            ..http::Route::default()
        };
        let hosts = [hosted.with_options(http::Options {
            forward_auth: Some(ForwardAuth {
                backends: vec!["10.213.1.4:82".to_owned()],
                ..ForwardAuth::default()
            }),
            ..http::Options::default()
        })];
        let failed = FailedAgents([(NodeId(1), "dead".into())].into());
        assert_eq!(
            failed.instances(&ports, &hosts, Some(&table)),
            ["10.213.1.3:80", "10.213.1.4:82", "dead:80", "dead:81"]
        );
    }
}
