//! The nftables rules of the router.

use super::plan::{Plan, gateway, resolver_alias};
use super::ruleset::{HAIRPIN, Ruleset};
use crate::limits::{HANDSHAKE_MEMORY, HANDSHAKE_PORTS};

/// The router's WireGuard device.
pub const TUNNEL: &str = "tunnel";
/// The router's port on the agent's bridge.
pub const UPLINK: &str = "uplink";
/// The prefix of the router's links to tasks.
pub const TASK: &str = "task";
/// The set of the TCP ports of this agent's tasks that a neighbour has recently tried.
pub const TRIED: &str = "tried";
/// The set of those that have recently accepted a connection from anywhere.
pub const ACCEPTED: &str = "accepted";

/// The whole table of the router.
pub fn of_router(plan: &Plan) -> Ruleset {
    let networks = plan.networks.values().enumerate();
    let networks = networks.map(|(at, all)| (format!("network{at}"), all.clone()));
    let services = plan.services.values().enumerate();
    let balancers =
        services.map(|(at, all)| (format!("service{at}"), all.iter().copied().collect()));
    let own = plan.members.iter().map(|it| it.address);
    let open = plan.members.iter().filter(|it| !it.is_internal);
    let sets = [
        ("tasks".to_owned(), plan.tasks.clone()),
        ("outbound".to_owned(), open.map(|it| it.address).collect()),
        (HAIRPIN.to_owned(), own.collect()),
    ];
    Ruleset {
        fixed: fixed_chains(plan),
        sets: networks.chain(sets).collect(),
        balancers: balancers.collect(),
    }
}

/// `leaving` keeps private traffic off the uplink while the tunnel has no route. `deliveries` sees only the
/// connections that `forward` has allowed.
fn fixed_chains(plan: &Plan) -> String {
    let Plan { range, subnet, .. } = plan;
    let (gateway, alias) = (gateway(*subnet), resolver_alias(*subnet));
    let forward = forward_chain(plan);
    let translations = translations(plan).join("\n");
    let seconds = HANDSHAKE_MEMORY.as_secs();
    let ports = format!(
        "type ipv4_addr . inet_service; flags dynamic,timeout; timeout {seconds}s; size {HANDSHAKE_PORTS};"
    );
    format!(
        r#"table ip shoal {{
  set {TRIED} {{ {ports} }}
  set {ACCEPTED} {{ {ports} }}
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
    tcp flags & (syn | ack) == syn | ack iifname "{TASK}*" update @{ACCEPTED} {{ ip saddr . tcp sport }}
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
  chain deliveries {{
    type filter hook postrouting priority filter; policy accept;
    tcp flags & (syn | ack) == syn oifname "{TASK}*" ip saddr @tasks update @{TRIED} {{ ip daddr . tcp dport }}
  }}
  chain senders {{
    type nat hook postrouting priority srcnat; policy accept;
    oifname "{UPLINK}" masquerade
    ip saddr . ip daddr @{HAIRPIN} snat to {gateway}
  }}
}}
"#
    )
}

/// The sender's router enforces membership, because it knows a new task before the table does. The receiver's router
/// checks again if it knows the sender.
fn forward_chain(plan: &Plan) -> String {
    let range = plan.range;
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
    ip daddr != {range} ip saddr @outbound accept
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
