//! The nftables rules of the router, and those in a task's namespace.

use std::net::Ipv4Addr;

use super::plan::{Plan, gateway, resolver_alias};
use super::ruleset::{Ruleset, with_set};
use crate::settings::Subnet;

/// The router's WireGuard device.
pub const TUNNEL: &str = "tunnel";
/// The router's port on the agent's bridge.
pub const UPLINK: &str = "uplink";
/// The prefix of the router's links to tasks.
pub const TASK: &str = "task";

/// The whole table of the router.
pub fn of_router(plan: &Plan) -> Ruleset {
    let networks = plan.networks.values().enumerate();
    let networks = networks.map(|(at, all)| (format!("network{at}"), all.clone()));
    let services = plan.services.values().enumerate();
    let balancers =
        services.map(|(at, all)| (format!("service{at}"), all.iter().copied().collect()));
    Ruleset {
        fixed: fixed_chains(plan),
        sets: networks
            .chain([("tasks".to_owned(), plan.tasks.clone())])
            .collect(),
        balancers: balancers.collect(),
    }
}

/// `leaving` keeps private traffic off the uplink while the tunnel has no route.
fn fixed_chains(plan: &Plan) -> String {
    let Plan { range, subnet, .. } = plan;
    let (gateway, alias) = (gateway(*subnet), resolver_alias(*subnet));
    let pairs = plan
        .members
        .iter()
        .map(|it| format!("{0} . {0}", it.address));
    let hairpin = with_set(pairs, |set| {
        format!("ip saddr . ip daddr {set} snat to {gateway}")
    });
    let forward = forward_chain(plan);
    let translations = translations(plan).join("\n");
    format!(
        r#"table ip shoal {{
  chain refuse {{
    meta l4proto tcp reject with tcp reset
    reject
  }}
  chain leaving {{
    ip daddr {subnet} goto refuse
    oifname "{UPLINK}" ip daddr {range} ct state established,related drop
    oifname "{UPLINK}" ip daddr {range} goto refuse
  }}
  chain sources {{
    type filter hook prerouting priority raw; policy accept;
    iifname "{UPLINK}" ip saddr {range} drop
    iifname "{UPLINK}" ip daddr {range} drop
    iifname "{TASK}*" fib saddr . iif oif missing drop
  }}
  chain destinations {{
    type nat hook prerouting priority dstnat; policy accept;
    ip daddr {alias} dnat to {gateway}
    {translations}
  }}
  {forward}
  chain input {{
    type filter hook input priority filter; policy accept;
    iifname "{UPLINK}" goto refuse
    iifname "{TASK}*" ct state new meta l4proto {{ tcp, udp }} th dport != 53 goto refuse
  }}
  chain output {{
    type filter hook output priority filter; policy accept;
    ct state invalid tcp flags & rst == 0 goto refuse
    oifname != "{TASK}*" oifname != "lo" jump leaving
  }}
  chain senders {{
    type nat hook postrouting priority srcnat; policy accept;
    oifname "{UPLINK}" masquerade
    {hairpin}
  }}
}}
"#
    )
}

/// The sender's router enforces membership, because it knows a new task before the table does. The receiver's router
/// checks again if it knows the sender.
fn forward_chain(plan: &Plan) -> String {
    let range = plan.range;
    let open = plan
        .members
        .iter()
        .filter(|it| !it.is_internal)
        .map(|it| it.address);
    let outbound = with_set(open, |set| {
        format!("ip daddr != {range} ip saddr {set} accept")
    });
    let neighbours = (0..plan.networks.len())
        .map(|at| format!("ip saddr @network{at} ip daddr @network{at} accept"));
    let neighbours = neighbours.collect::<Vec<_>>().join("\n");
    format!(
        r#"chain forward {{
    type filter hook forward priority filter; policy drop;
    tcp flags & (syn | rst) == syn tcp option maxseg size set rt mtu
    oifname != "{TASK}*" jump leaving
    ct state established,related accept
    ct state invalid goto refuse
    iifname "{UPLINK}" ct status dnat accept
    iifname "{UPLINK}" drop
    {neighbours}
    {outbound}
    ip saddr @tasks goto refuse
    iifname "{TUNNEL}" oifname "{TASK}*" accept
    goto refuse
  }}"#
    )
}

/// The rules for virtual addresses and host ports. The host forwards a port to the same port of the uplink.
fn translations(plan: &Plan) -> Vec<String> {
    let mut rules = Vec::new();
    for (at, address) in plan.services.keys().enumerate() {
        rules.push(format!(
            "iifname \"{TASK}*\" ip daddr {address} jump service{at}"
        ));
    }
    for member in &plan.members {
        rules.extend(member.ports.iter().map(|port| {
            let (protocol, from, to) = (port.transport.as_str(), port.host, port.container);
            format!(
                "iifname \"{UPLINK}\" {protocol} dport {from} dnat to {}:{to}",
                member.address
            )
        }));
    }
    rules
}

/// Makes the DNS server answer at 127.0.0.11, which configurations written for Docker name. The translation is
/// stateless, so the task's namespace needs no connection tracking, and the task can bind port 53 itself.
pub fn of_task(subnet: Subnet, address: Ipv4Addr) -> String {
    let alias = resolver_alias(subnet);
    format!(
        "table ip shoal {{
  chain queries {{
    type route hook output priority raw;
    ip daddr 127.0.0.11 meta l4proto {{ tcp, udp }} th dport 53 ip saddr set {address} ip daddr set {alias}
  }}
  chain responses {{
    type filter hook input priority raw;
    ip saddr {alias} ip saddr set 127.0.0.11 ip daddr set 127.0.0.1
  }}
}}
"
    )
}
