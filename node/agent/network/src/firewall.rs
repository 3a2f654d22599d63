//! Keeps the bridge's nftables table equal to its port mappings, and deletes the UDP flows that bypass them.
//!
//! The kernel applies NAT to the first packet of a flow only. A UDP client that keeps sending would therefore keep
//! the destination of a stopped task, or the lack of NAT during a firewall reload, indefinitely.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddrV4, UdpSocket};

use shoal_api::network::{PortMapping, Transport};
use shoal_host::telemetry::metrics::{catalogue, counter};

use super::bridge::Bridge;
use super::conntrack::{self, Flow};
use super::forwarder::Forwarder;
use super::listing::Listing;
use super::resolver::DNS_PORT;
use super::tools::run;
use crate::settings::Subnet;

/// What the agent has installed for its bridge since it started.
#[derive(Debug, Default)]
pub struct Firewall {
    forwarder: Option<Forwarder>,
    installed: Option<Installed>,
}

#[derive(Debug)]
struct Installed {
    rules: String,
    /// The table as `nft` listed it after the installation.
    listing: Option<Listing>,
    udp: UdpRoutes,
}

/// Where the rules send UDP.
#[derive(Debug, PartialEq, Eq)]
struct UdpRoutes {
    subnet: Subnet,
    /// The task behind each host port.
    ports: BTreeMap<u16, SocketAddrV4>,
    forwarder: Option<SocketAddrV4>,
}

/// A part of the host's configuration that the agent restores.
#[derive(Clone, Copy, Debug)]
pub enum Repair {
    Nftables,
    Iptables,
    Sysctl,
}

impl Repair {
    /// Exports the counters at zero, so that the first repair shows as an increase.
    pub fn register() {
        for part in [Repair::Nftables, Repair::Iptables, Repair::Sysctl] {
            counter(&catalogue::AGENT_FIREWALL_REPAIRS, &[part.label()]).increment(0);
        }
    }

    /// Logs and counts a repair.
    pub fn report(self, device: &str) {
        let part = self.label();
        tracing::warn!(
            part,
            device,
            "restored firewall settings after an external change"
        );
        counter(&catalogue::AGENT_FIREWALL_REPAIRS, &[part]).increment(1);
    }

    fn label(self) -> &'static str {
        match self {
            Repair::Nftables => "nftables",
            Repair::Iptables => "iptables",
            Repair::Sysctl => "sysctl",
        }
    }
}

impl Firewall {
    /// Installs the rules for these mappings, unless they are in place.
    ///
    /// # Errors
    /// `nft` failed, or the DNS forwarder cannot start.
    pub fn reconcile(
        &mut self,
        bridge: &Bridge,
        ports: &[(PortMapping, Ipv4Addr)],
    ) -> Result<(), String> {
        if bridge.forwards_dns && self.forwarder.is_none() {
            let started = Forwarder::start(bridge.gateway, bridge.subnet()).map_err(|error| {
                format!(
                    "cannot start the DNS forwarder on {}: {error}",
                    bridge.gateway
                )
            })?;
            self.forwarder = Some(started);
        }
        let rules = bridge.rules(ports, self.forwarder.as_ref());
        let listed = self.installed.as_mut().and_then(|old| old.listing.as_mut());
        let is_intact = listed.is_some_and(Listing::is_current);
        let intact = self.installed.as_ref().filter(|_| is_intact);
        if intact.is_some_and(|old| old.rules == rules) {
            return Ok(());
        }
        run("nft", &["-f", "-"], &rules)?;
        if intact.is_none() && self.installed.is_some() {
            Repair::Nftables.report(&bridge.device);
        }
        let listing = listing(bridge);
        let udp = UdpRoutes::new(bridge, ports, self.forwarder.as_ref());
        if intact.is_none_or(|old| old.udp != udp) {
            udp.delete_stale_flows();
        }
        self.installed = Some(Installed {
            rules,
            listing,
            udp,
        });
        Ok(())
    }

    /// Stops the forwarder, and deletes the flows into a bridge that was removed.
    pub fn release(&mut self, bridge: &Bridge) {
        *self = Firewall::default();
        UdpRoutes::new(bridge, &[], None).delete_stale_flows();
    }
}

/// The bridge's table; `None` if it is absent or was flushed.
fn listing(bridge: &Bridge) -> Option<Listing> {
    let listing = Listing::of(&bridge.device).ok();
    listing.filter(|it| it.text.contains("masquerade"))
}

impl UdpRoutes {
    fn new(
        bridge: &Bridge,
        ports: &[(PortMapping, Ipv4Addr)],
        forwarder: Option<&Forwarder>,
    ) -> UdpRoutes {
        let udp = ports
            .iter()
            .filter(|(port, _)| port.transport == Transport::Udp);
        let udp = udp.map(|(port, task)| (port.host, SocketAddrV4::new(*task, port.container)));
        UdpRoutes {
            subnet: bridge.subnet(),
            ports: udp.collect(),
            forwarder: forwarder.map(|own| SocketAddrV4::new(bridge.gateway, own.udp_port)),
        }
    }

    fn delete_stale_flows(&self) {
        let mut known = BTreeMap::new();
        let mut is_local = |ip| {
            *known
                .entry(ip)
                .or_insert_with(|| UdpSocket::bind((ip, 0)).is_ok())
        };
        let is_stale =
            |transport, flow| transport == Transport::Udp && self.is_stale(flow, &mut is_local);
        if let Err(error) = conntrack::delete(is_stale) {
            tracing::warn!(%error, "cannot delete stale UDP flows; load the kernel module nf_conntrack_netlink");
        }
    }

    /// Whether the rules would translate the first packet of this flow differently.
    fn is_stale(&self, flow: Flow, mut is_local: impl FnMut(Ipv4Addr) -> bool) -> bool {
        let (client, asked) = (flow.original.source, flow.original.destination);
        let reached = flow.reply.source;
        let task = self
            .ports
            .get(&asked.port())
            .filter(|_| is_local(*asked.ip()));
        let forwarder = self.forwarder.as_ref();
        let forwarder = forwarder.filter(|own| own.ip() == asked.ip() && asked.port() == DNS_PORT);
        if let Some(target) = task.or(forwarder) {
            return reached != *target;
        }
        let is_inside = |address: SocketAddrV4| self.subnet.contains(*address.ip());
        if is_inside(reached) {
            return reached != asked;
        }
        let is_masqueraded = flow.reply.destination != client;
        is_inside(client) && !is_masqueraded && !is_local(*reached.ip())
    }
}

#[cfg(test)]
mod tests {
    use shoal_netlink::conntrack::Tuple;

    use super::*;

    #[test]
    fn a_flow_is_stale_if_the_rules_would_send_it_elsewhere() {
        let routes = UdpRoutes {
            subnet: Subnet::around(Ipv4Addr::new(10, 9, 0, 0), 24),
            ports: BTreeMap::from([(700, "10.9.0.3:70".parse().unwrap())]),
            forwarder: "10.9.0.1:40000".parse().ok(),
        };
        let host = ["192.0.2.1", "10.9.0.1"].map(|ip| ip.parse::<Ipv4Addr>().unwrap());
        // The source and destination of the first packet, those of the reply, and the case.
        let stale = [
            "192.0.2.9:5 192.0.2.1:700 10.9.0.2:70 192.0.2.9:5, previous task",
            "192.0.2.9:5 192.0.2.1:700 192.0.2.1:700 192.0.2.9:5, before the mapping",
            "192.0.2.9:5 192.0.2.1:701 10.9.0.2:70 192.0.2.9:5, removed mapping",
            "10.9.0.2:5 192.0.2.9:700 192.0.2.9:700 10.9.0.2:5, outbound without NAT",
            "10.9.0.2:5 10.9.0.1:53 10.9.0.1:39999 10.9.0.2:5, previous forwarder",
        ];
        let current = [
            "192.0.2.9:5 192.0.2.1:700 10.9.0.3:70 192.0.2.9:5, current task",
            "192.0.2.1:5 192.0.2.9:700 192.0.2.9:700 192.0.2.1:5, another host",
            "10.9.0.2:5 192.0.2.9:700 192.0.2.9:700 192.0.2.1:5, outbound",
            "10.9.0.2:5 10.9.0.3:70 10.9.0.3:70 10.9.0.2:5, between tasks",
            "10.9.0.2:5 192.0.2.1:9 192.0.2.1:9 10.9.0.2:5, to the host",
            "10.9.0.2:5 10.9.0.1:53 10.9.0.1:40000 10.9.0.2:5, current forwarder",
        ];
        for line in stale.iter().chain(&current) {
            let (addresses, case) = line.split_once(", ").unwrap();
            let mut addresses = addresses.split(' ').map(|text| text.parse().unwrap());
            let [original, reply] = [(); 2].map(|()| Tuple {
                source: addresses.next().unwrap(),
                destination: addresses.next().unwrap(),
            });
            let found = routes.is_stale(Flow { original, reply }, |ip| host.contains(&ip));
            assert_eq!(found, stale.contains(line), "{case}");
        }
    }
}
