//! The agent's bridge network: a bridge with private addresses, and host ports that are mapped to
//! it.
//!
//! Tasks reach each other directly, and other hosts through NAT. Other hosts reach them only
//! through mapped ports. Each agent on a machine has its own bridge.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs::{self, File};
use std::io;
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use rustix::fs::FlockOperation;
use serde::{Deserialize, Serialize};
use shoal_api::network::{PortMapping, Transport};
use shoal_netlink::route::{Address, Link, Netlink, Route};

use super::forwarder::Forwarder;
use super::iptables;
use super::resolver::ResolvConf;
use super::tools::run;
use crate::settings::Subnet;
use crate::{limits, space};

/// The persisted state of one bridge.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bridge {
    /// The interface name, which is also the name of its nftables table.
    pub device: String,
    /// Its MAC address, which distinguishes it from another agent's bridge that has reused the
    /// name.
    pub hardware: String,
    /// Its own address, which is the default gateway of the tasks.
    pub gateway: Ipv4Addr,
    /// The prefix length of its subnet.
    pub prefix: u8,
    /// Whether it has iptables rules, which must be removed with it.
    opens: bool,
    /// Whether a task uses the gateway as its name server.
    #[serde(default)]
    pub forwards_dns: bool,
    /// The offset of the last assigned address. Assignment continues after it, because peers may
    /// still send to a recently released address.
    last: u32,
    /// The state of iptables in which its rules were last found in place.
    #[serde(skip)]
    verified: Option<iptables::Stamp>,
}

/// The routes of the calling thread's namespace.
pub const ROUTES_FILE: &str = "/proc/thread-self/net/route";
/// The lock file that serializes the choice of a bridge's subnet and name. Only root can open and
/// lock it.
const TURN: &str = "/run/shoal-bridges.lock";

impl Bridge {
    /// Creates a bridge in a part of `pool` that no route overlaps. `note` persists it before the
    /// device exists.
    ///
    /// # Errors
    /// No subnet or name is free, `note` fails, or the kernel refuses.
    pub fn make(
        pool: Subnet,
        hardware: &str,
        note: impl Fn(&Bridge) -> Result<(), String>,
    ) -> Result<Bridge, String> {
        let mut turn = File::options();
        let turn = turn.create(true).truncate(false).write(true).mode(0o600);
        let turn = turn.open(TURN);
        let turn = turn.map_err(|error| format!("cannot open {TURN}: {error}"))?;
        // Another agent on this machine may be choosing a subnet too.
        rustix::fs::flock(&turn, FlockOperation::LockExclusive)
            .map_err(|error| format!("cannot lock {TURN}: {error}"))?;
        let routes = fs::read_to_string(ROUTES_FILE).unwrap_or_default();
        let taken = subnets(&routes);
        let pools = [pool].into_iter().chain(pool.fallback());
        let mut parts = pools.flat_map(|it| it.parts(limits::BRIDGE_PREFIX));
        let free = parts.find(|part| !taken.iter().any(|route| route.overlaps(*part)));
        let free = free.ok_or_else(|| {
            format!(
                "the machine's routes overlap every subnet of {pool}, so tasks cannot get \
                 addresses there: choose another network_bridge_subnet"
            )
        })?;
        let gateway = free.address(1).expect("a subnet has addresses");
        let mut numbers = 0..limits::BRIDGES;
        let device = numbers.find_map(|number| {
            let device = format!("shoal{number}");
            (!is_device(&device)).then_some(device)
        });
        let bridge = Bridge {
            device: device.ok_or("this machine has too many agent bridges")?,
            hardware: hardware.to_owned(),
            gateway,
            prefix: free.prefix(),
            opens: false,
            forwards_dns: false,
            last: 1,
            verified: None,
        };
        note(&bridge)?;
        bridge.set_up(&routes).inspect_err(|_| bridge.remove())?;
        Ok(bridge)
    }

    fn set_up(&self, routes: &str) -> Result<(), String> {
        let mtu = way_out(routes).and_then(|it| link(&it)).map(|it| it.mtu);
        self.configure(|netlink| {
            netlink.add_bridge(&self.device, &self.hardware_bytes(), mtu)?;
            self.bring_up(netlink, &netlink.link(&self.device)?)
        })?;
        self.route_loopback().map(drop)
    }

    fn bring_up(&self, netlink: &Netlink, own: &Link) -> io::Result<()> {
        netlink.add_address(&Address::new(own.index, self.gateway, self.prefix))?;
        netlink.set_up(own.index, None)
    }

    fn configure<T>(&self, work: impl FnOnce(&Netlink) -> io::Result<T>) -> Result<T, String> {
        let done = Netlink::open().and_then(|it| work(&it));
        done.map_err(|error| format!("cannot configure the bridge {}: {error}", self.device))
    }

    fn hardware_bytes(&self) -> Vec<u8> {
        let bytes = self.hardware.split(':');
        Vec::from_iter(bytes.filter_map(|it| u8::from_str_radix(it, 16).ok()))
    }

    /// Restores the device, its address and route, and the ports of these addresses. Returns whether any was missing.
    ///
    /// # Errors
    /// The kernel refuses, or another program has taken the bridge's name or subnet.
    pub fn restore_links(&self, addresses: &[Ipv4Addr]) -> Result<bool, String> {
        let (device, subnet) = (&self.device, self.subnet());
        let routes = fs::read_to_string(ROUTES_FILE)
            .map_err(|error| format!("cannot read the routes: {error}"))?;
        let own = (
            device.as_str(),
            subnet.first.to_bits(),
            Subnet::mask(self.prefix),
        );
        let is_routed = routes.lines().any(|it| route(it) == Some(own));
        let is_taken = !is_routed && subnets(&routes).contains(&subnet);
        if is_taken || (is_device(device) && !self.is_there()) {
            return Err(format!(
                "another program has taken {device} or {subnet}: remove its device or route"
            ));
        }
        if !is_device(device) {
            self.set_up(&routes)?;
        }
        self.configure(|netlink| {
            let (own, mut has_changed) = (netlink.link(device)?, !is_routed);
            if !is_routed {
                self.bring_up(netlink, &own)?;
                let is_subnet =
                    |it: &Route| (it.destination, it.prefix) == (subnet.first, self.prefix);
                if !netlink.routes(own.index)?.iter().any(is_subnet) {
                    netlink.add_route(&Route::new(own.index, subnet.first, self.prefix))?;
                }
            }
            for address in addresses {
                if let Ok(port) = netlink.link(&self.port_of(*address))
                    && (!port.is_up || port.master != Some(own.index))
                {
                    netlink.attach(port.index, &own)?;
                    has_changed = true;
                }
            }
            Ok(has_changed)
        })
    }

    /// The host's end of the link to an address.
    fn port_of(&self, address: Ipv4Addr) -> String {
        format!(
            "{}-{}",
            self.device,
            address.to_bits() & !Subnet::mask(self.prefix)
        )
    }

    /// Lets the host reach mapped ports through 127.0.0.1. Returns whether the sysctl had to change.
    ///
    /// # Errors
    /// It cannot be written.
    pub fn route_loopback(&self) -> Result<bool, String> {
        let path = format!("/proc/sys/net/ipv4/conf/{}/route_localnet", self.device);
        if fs::read_to_string(&path).is_ok_and(|value| value.trim() == "1") {
            return Ok(false);
        }
        fs::write(&path, "1").map(|()| true).map_err(|error| {
            format!("cannot set {path}, so tasks are not reachable through 127.0.0.1: {error}")
        })
    }

    /// Sets `forwards_dns` if the host's name servers need it, and has `note` record that. Returns whether it changed.
    ///
    /// # Errors
    /// `note` failed.
    pub fn enable_forwarder(
        &mut self,
        note: impl Fn(&Bridge) -> Result<(), String>,
    ) -> Result<bool, String> {
        let starts = !self.forwards_dns && ResolvConf::of_host().needs_forwarder();
        if starts {
            self.forwards_dns = true;
            note(self).inspect_err(|_| self.forwards_dns = false)?;
        }
        Ok(starts)
    }

    /// Puts the bridge's iptables rules in place, after `note` has recorded that they must be removed with it.
    /// Returns whether any was missing or misplaced.
    ///
    /// # Errors
    /// `note` or `iptables` failed.
    pub fn open(&mut self, note: impl Fn(&Bridge) -> Result<(), String>) -> Result<bool, String> {
        let changes = iptables::changes(&self.device, self.forwards_dns, &mut self.verified);
        if !changes.is_empty() && !self.opens {
            self.opens = true;
            note(self).inspect_err(|_| self.opens = false)?;
        }
        changes.iter().try_for_each(iptables::Change::apply)?;
        Ok(!changes.is_empty())
    }

    /// Whether the device exists and belongs to this agent.
    pub fn is_there(&self) -> bool {
        link(&self.device).is_some_and(|it| it.hardware == self.hardware_bytes())
    }

    /// Removes the device and its firewall rules, if they exist.
    pub fn remove(&self) {
        let (device, is_there) = (&self.device, self.is_there());
        if !is_there && is_device(device) {
            // The device belongs to another agent.
            return;
        }
        let mut done = vec![run("nft", &["-f", "-"], &cleared(device)).map(drop)];
        if self.opens {
            done.extend(iptables::remove(device));
        }
        if is_there {
            done.push(self.configure(|it| it.delete_link(device)));
        }
        for why in done.into_iter().filter_map(Result::err) {
            tracing::warn!(why, "cannot fully remove the task bridge");
        }
    }

    /// The subnet of the bridge.
    pub fn subnet(&self) -> Subnet {
        Subnet::around(self.gateway, self.prefix)
    }

    /// Assigns the next address that is not in `taken`.
    pub fn give(&mut self, taken: &BTreeSet<Ipv4Addr>) -> Option<Ipv4Addr> {
        let (subnet, count) = (self.subnet(), 1_u32 << (32 - self.prefix));
        let places = (1..=count).map(|step| (self.last + step) % count);
        let mut free = places.filter_map(|place| Some((place, subnet.address(place)?)));
        let found = free.find(|(_, address)| *address != self.gateway && !taken.contains(address));
        found.map(|(place, address)| {
            self.last = place;
            address
        })
    }

    /// Connects a namespace to the bridge with this address. `is_way_out` adds a default route.
    ///
    /// # Errors
    /// The namespace is missing, or the kernel refuses.
    pub fn join(
        &self,
        space: &str,
        interface: &str,
        address: Ipv4Addr,
        is_way_out: bool,
    ) -> Result<(), String> {
        let port = self.port_of(address);
        self.configure(|outer| {
            let (own, space) = (outer.link(&self.device)?, File::open(space::path(space))?);
            // The kernel may not have deleted the namespace that last had this address.
            outer.delete_link(&port)?;
            outer.add_veth(&port, own.mtu, interface, &space)?;
            outer.attach(outer.link(&port)?.index, &own)?;
            let inner = space::visit(&space, Netlink::open)?;
            let end = inner.link(interface)?.index;
            inner.add_address(&Address::new(end, address, self.prefix))?;
            inner.set_up(end, None)?;
            if is_way_out {
                inner.add_route(&Route::via(end, self.gateway))?;
            }
            Ok(())
        })
    }

    /// An `nft` script that atomically replaces the bridge's whole table.
    pub fn rules(&self, ports: &[(PortMapping, Ipv4Addr)], dns: Option<&Forwarder>) -> String {
        let (device, gateway, subnet) = (&self.device, self.gateway, self.subnet());
        let mut rules = cleared(device);
        let _infallible = write!(
            rules,
            r#"table ip {device} {{
  map tcp_ports {{ type inet_service : ipv4_addr . inet_service; {tcp}}}
  map udp_ports {{ type inet_service : ipv4_addr . inet_service; {udp}}}
  chain strangers {{
    type filter hook prerouting priority raw;
    iifname "{device}" ip daddr 127.0.0.0/8 drop
  }}
  chain incoming {{
    type nat hook prerouting priority dstnat;
    fib daddr type local dnat ip to tcp dport map @tcp_ports
    fib daddr type local dnat ip to udp dport map @udp_ports
  }}
  chain own {{
    type nat hook output priority -100;
    fib daddr type local dnat ip to tcp dport map @tcp_ports
    fib daddr type local dnat ip to udp dport map @udp_ports
  }}
  chain outgoing {{
    type nat hook postrouting priority srcnat;
    oifname "{device}" ip saddr 127.0.0.0/8 masquerade
    oifname "{device}" ip saddr {subnet} ct status dnat masquerade
    oifname != "{device}" ip saddr {subnet} masquerade
  }}
  chain passing {{
    type filter hook forward priority filter;
    oifname "{device}" ct state established,related accept
    oifname "{device}" ct status dnat accept
    iifname != "{device}" oifname "{device}" drop
  }}
}}
"#,
            tcp = elements(ports, Transport::Tcp),
            udp = elements(ports, Transport::Udp),
        );
        let redirects = dns.map(|dns| [("udp", dns.udp_port), ("tcp", dns.tcp_port)]);
        for (protocol, port) in redirects.into_iter().flatten() {
            let _infallible = writeln!(
                rules,
                "add rule ip {device} incoming iifname \"{device}\" ip daddr {gateway} {protocol} dport 53 \
                 dnat to {gateway}:{port}"
            );
        }
        rules
    }
}

/// Checks that no host process listens on these ports, because the mappings would take its traffic.
///
/// # Errors
/// The message names the port that is in use.
pub fn check_free(ports: &[PortMapping]) -> Result<(), String> {
    for port in ports {
        let place = (Ipv4Addr::UNSPECIFIED, port.host);
        let (bound, kind) = match port.transport {
            Transport::Tcp => (TcpListener::bind(place).map(drop), "TCP"),
            Transport::Udp => (UdpSocket::bind(place).map(drop), "UDP"),
        };
        if bound.is_err_and(|error| error.kind() == io::ErrorKind::AddrInUse) {
            return Err(format!(
                "host port {} ({kind}) is in use by another program: stop that program, or remove \
                 the port from the agent's resources",
                port.host
            ));
        }
    }
    Ok(())
}

/// An `nft` script that deletes a bridge's table. It adds the table first, because deleting a
/// missing one fails.
fn cleared(device: &str) -> String {
    format!("add table ip {device}\ndelete table ip {device}\n")
}

fn elements(ports: &[(PortMapping, Ipv4Addr)], transport: Transport) -> String {
    let own = ports.iter().filter(|(port, _)| port.transport == transport);
    let own = own.map(|(port, to)| format!("{} : {to} . {}", port.host, port.container));
    let own: Vec<String> = own.collect();
    match own.is_empty() {
        true => String::new(),
        false => format!("elements = {{ {} }}; ", own.join(", ")),
    }
}

fn is_device(name: &str) -> bool {
    Path::new("/proc/sys/net/ipv4/conf").join(name).exists()
}

fn link(name: &str) -> Option<Link> {
    Netlink::open().ok()?.link(name).ok()
}

/// Parses the device, the destination and the mask of a route. Source: `/proc/net/route`, whose
/// numbers are in host byte order.
fn route(line: &str) -> Option<(&str, u32, u32)> {
    let columns: Vec<&str> = line.split_whitespace().collect();
    let number = |at: usize| {
        let number = u32::from_str_radix(columns.get(at)?, 16).ok()?;
        Some(u32::from_be_bytes(number.to_ne_bytes()))
    };
    let device = *columns.first()?;
    Some((device, number(1)?, number(7)?))
}

/// The destinations of the host's routes, except default routes. Prefixes below /8 count as default
/// routes, because some VPNs split theirs into halves.
pub fn subnets(routes: &str) -> Vec<Subnet> {
    let routes = routes.lines().filter_map(route);
    let routes = routes.filter(|(_, _, mask)| mask.count_ones() >= 8);
    routes
        .map(|(_, to, mask)| Subnet::around(Ipv4Addr::from(to), mask.count_ones() as u8))
        .collect()
}

impl Subnet {
    /// Whether an address may belong to a task on a bridge of this pool. The fallback counts only where a bridge uses it.
    pub fn is_on_bridge(self, address: Ipv4Addr) -> bool {
        let routes = || std::fs::read_to_string(ROUTES_FILE).unwrap_or_default();
        let is_fallback = self.fallback().is_some_and(|it| it.contains(address));
        self.contains(address) || (is_fallback && is_bridged(&routes(), address))
    }
}

/// Whether the route of an agent's bridge contains an address.
fn is_bridged(routes: &str, address: Ipv4Addr) -> bool {
    let mut routes = routes.lines().filter_map(route);
    routes.any(|(device, to, mask)| device.starts_with("shoal") && address.to_bits() & mask == to)
}

/// The device of the default route.
pub fn way_out(routes: &str) -> Option<String> {
    let mut routes = routes.lines().filter_map(route);
    let found = routes.find(|(_, _, mask)| *mask == 0);
    found.map(|(device, ..)| device.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROUTES: &str = "Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT\n\
        eth0\t00000000\t0100A8C0\t0003\t0\t0\t0\t00000000\t0\t0\t0\n\
        eth0\t0000A8C0\t00000000\t0001\t0\t0\t0\t00FFFFFF\t0\t0\t0\n\
        tun0\t00000080\t0100A8C0\t0003\t0\t0\t0\t00000080\t0\t0\t0\n";

    fn bridge() -> Bridge {
        Bridge {
            device: "shoal0".to_owned(),
            hardware: "02:00:00:00:00:01".to_owned(),
            gateway: Ipv4Addr::new(10, 0, 0, 1),
            prefix: 29,
            opens: false,
            forwards_dns: false,
            last: 1,
            verified: None,
        }
    }

    #[test]
    fn routes_are_read_as_the_kernel_writes_them() {
        if cfg!(target_endian = "big") {
            return shoal_testkit::skip("needs a little-endian host");
        }
        let known = subnets(ROUTES);
        let shown: Vec<String> = known.iter().map(ToString::to_string).collect();
        assert_eq!(shown, ["192.168.0.0/24"]);
        assert_eq!(way_out(ROUTES).as_deref(), Some("eth0"));
        let address = Ipv4Addr::new(192, 168, 0, 2);
        assert!(!is_bridged(ROUTES, address));
        assert!(is_bridged(
            &ROUTES.replace("eth0\t0000A8", "shoal0\t0000A8"),
            address
        ));
    }

    #[test]
    fn an_address_is_given_once() {
        let (mut bridge, mut taken) = (bridge(), BTreeSet::new());
        while let Some(address) = bridge.give(&taken) {
            assert!(taken.insert(address), "{address} is given twice");
        }
        assert_eq!(taken.len(), 5, "the others are the bridge's and nobody's");
        let free = Ipv4Addr::new(10, 0, 0, 3);
        taken.remove(&free);
        assert_eq!(bridge.give(&taken), Some(free));
        // Assignment continues upwards before it reuses a lower address.
        let (low, high) = (Ipv4Addr::new(10, 0, 0, 2), Ipv4Addr::new(10, 0, 0, 5));
        taken.remove(&low);
        taken.remove(&high);
        assert_eq!(bridge.give(&taken), Some(high));
    }

    #[test]
    fn a_port_that_a_program_has_is_not_free() {
        let program = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let port = PortMapping {
            host: program.local_addr().unwrap().port(),
            container: 80,
            transport: Transport::Tcp,
        };
        let why = check_free(&[port]).unwrap_err();
        assert!(why.contains(&port.host.to_string()), "{why}");
    }

    #[test]
    fn ports_lead_to_their_tasks() {
        let port = |host, container, transport| PortMapping {
            host,
            container,
            transport,
        };
        let to = Ipv4Addr::new(10, 0, 0, 2);
        let ports = [
            (port(31000, 80, Transport::Tcp), to),
            (port(31001, 81, Transport::Tcp), to),
        ];
        let rules = bridge().rules(&ports, None);
        let expected = "elements = { 31000 : 10.0.0.2 . 80, 31001 : 10.0.0.2 . 81 }";
        assert!(rules.contains(expected), "{rules}");
        assert_eq!(rules.matches("elements").count(), 1);
        assert!(rules.starts_with("add table ip shoal0\ndelete table ip shoal0\n"));
    }
}
