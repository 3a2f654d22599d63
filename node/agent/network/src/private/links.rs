//! The router's links, routes and kernel settings.

use std::fs;
use std::net::Ipv4Addr;

use super::plan::gateway;
use super::rules::TASK;
use crate::settings::Subnet;
use crate::tools::run;
use crate::{bridge, limits, space};

/// Runs `nft` in a namespace.
pub fn nft(space: &str, arguments: &[&str], input: &str) -> Result<String, String> {
    space::within(space, || Ok(run("nft", arguments, input)))
        .map_err(|error| format!("cannot enter the network namespace {space}: {error}"))?
}

/// Turns a namespace into a router. Its rules must be installed first: they load connection tracking.
pub fn enable_routing(router: &str, subnet: Subnet) -> Result<(), String> {
    let address = format!("{}/32", gateway(subnet));
    run(
        "ip",
        &["-n", router, "address", "replace", &address, "dev", "lo"],
        "",
    )?;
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
    let outer = format!(
        "link add name {link} up mtu {mtu} type veth peer name eth0 mtu {mtu} netns {space}\n\
         address add {gateway} peer {address} dev {link}\n"
    );
    let add = || run("ip", &["-n", router, "-batch", "-"], &outer);
    if add().is_err() {
        let _absent = run("ip", &["-n", router, "link", "delete", &link], "");
        let _absent = run("ip", &["-n", space, "link", "delete", "eth0"], "");
        add()?;
    }
    let inner = format!(
        "address add {address}/32 dev eth0\n\
         link set eth0 up\n\
         route add default via {gateway} dev eth0 onlink\n"
    );
    run("ip", &["-n", space, "-batch", "-"], &inner).map(drop)
}

/// The destinations of the router's routes.
pub fn routes(router: &str) -> Result<Vec<Subnet>, String> {
    let text = space::within(router, || fs::read_to_string(bridge::ROUTES_FILE));
    let text = text.map_err(|error| format!("cannot read the routes of {router}: {error}"))?;
    Ok(bridge::subnets(&text))
}
