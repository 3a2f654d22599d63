//! The router's links, routes and kernel settings.

use std::fs::{self, File};
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};

use shoal_netlink::nftables::{Generation, Redirect};
use shoal_netlink::route::{Address, LOOPBACK, Netlink, Route};

use super::plan::{gateway, resolver_alias};
use super::rules::TASK;
use crate::resolver::DNS_PORT;
use crate::settings::Subnet;
use crate::tools::run;
use crate::{bridge, limits, space};

/// The task's end of its link.
const INTERFACE: &str = "eth0";

/// The generation of the router's rules.
pub fn generation(router: &str) -> Result<Generation, String> {
    space::within(router, Generation::current)
        .map_err(|error| format!("cannot query nftables in {router}: {error}"))
}

/// Runs a script of `nft`. Returns the generation that results if no other program changes the rules.
pub fn nft(router: &str, script: &str) -> Result<Generation, String> {
    let before = generation(router)?;
    space::within(router, || Ok(run("nft", &["-f", "-"], script)))
        .map_err(|error| format!("cannot enter the network namespace {router}: {error}"))??;
    Ok(before.next())
}

/// Makes the DNS server answer at 127.0.0.11, which configurations written for Docker name. The translation is
/// stateless, so the task's namespace needs no connection tracking, and the task can bind port 53 itself.
pub fn redirect_dns(space: &str, subnet: Subnet, address: Ipv4Addr) -> Result<(), String> {
    let redirect = Redirect {
        loopback: SocketAddrV4::new(Ipv4Addr::new(127, 0, 0, 11), DNS_PORT),
        client: address,
        server: resolver_alias(subnet),
    };
    space::within(space, || redirect.install(c"shoal"))
        .map_err(|error| format!("cannot install the nftables rules of {space}: {error}"))
}

/// Turns a namespace into a router. Its rules must be installed first: they load connection tracking.
pub fn enable_routing(router: &str, subnet: Subnet) -> Result<(), String> {
    let address = Address::new(LOOPBACK, gateway(subnet), 32);
    space::within(router, || Netlink::open()?.add_address(&address))
        .map_err(|error| format!("cannot set the address of {router}: {error}"))?;
    let (idle, half_closed) = (
        limits::FLOW_IDLE.as_secs(),
        limits::FLOW_HALF_CLOSED.as_secs(),
    );
    let set = |key: &str, value: u64| {
        space::within(router, || {
            fs::write(format!("/proc/sys/net/{key}"), value.to_string())
        })
        .map_err(|error| format!("cannot set net/{key} in {router}: {error}"))
    };
    let _no_ipv6 = set("ipv6/conf/all/disable_ipv6", 1);
    for (key, value) in [
        ("ipv4/ip_forward", 1),
        ("ipv4/conf/all/send_redirects", 0),
        ("ipv4/conf/default/send_redirects", 0),
        // A segment is invalid, and causes a reset, only if its connection is unknown.
        ("netfilter/nf_conntrack_tcp_loose", 0),
        ("netfilter/nf_conntrack_tcp_be_liberal", 1),
        ("netfilter/nf_conntrack_tcp_timeout_established", idle),
        (
            "netfilter/nf_conntrack_tcp_timeout_unacknowledged",
            half_closed,
        ),
        ("netfilter/nf_conntrack_tcp_timeout_close_wait", half_closed),
        ("netfilter/nf_conntrack_tcp_timeout_fin_wait", half_closed),
    ] {
        set(key, value)?;
    }
    Ok(())
}

/// Links a task's namespace to the router, replacing what is left of an earlier link.
pub fn connect(
    router: &str,
    space: &str,
    subnet: Subnet,
    address: Ipv4Addr,
    mtu: u32,
) -> Result<(), String> {
    let gateway = gateway(subnet);
    let link = format!("{TASK}{}", address.to_bits() - subnet.first.to_bits());
    let connect = || -> io::Result<()> {
        let space = File::open(space::path(space))?;
        let outer = space::within(router, Netlink::open)?;
        let inner = space::visit(&space, Netlink::open)?;
        outer.delete_link(&link)?;
        inner.delete_link(INTERFACE)?;
        outer.add_veth(&link, mtu, INTERFACE, &space)?;
        let (near, far) = (outer.link(&link)?.index, inner.link(INTERFACE)?.index);
        outer.set_up(near, None)?;
        outer.add_address(&Address {
            peer: address,
            ..Address::new(near, gateway, 32)
        })?;
        inner.add_address(&Address::new(far, address, 32))?;
        inner.set_up(far, None)?;
        inner.add_route(&Route::via(far, gateway))
    };
    connect().map_err(|error| format!("cannot link {space} to {router}: {error}"))
}

/// The destinations of the router's routes.
pub fn routes(router: &str) -> Result<Vec<Subnet>, String> {
    let text = space::within(router, || fs::read_to_string(bridge::ROUTES_FILE));
    let text = text.map_err(|error| format!("cannot read the routes of {router}: {error}"))?;
    Ok(bridge::subnets(&text))
}
