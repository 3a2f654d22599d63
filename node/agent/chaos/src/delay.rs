//! Delays outgoing packets with the kernel's netem queueing discipline.
//!
//! An HTB root sends the packets for the peers through netem, and all others directly. It takes the place only of an
//! interface's default discipline, which returns when the root is deleted.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::net::IpAddr;
use std::time::Duration;

use crate::firewall::run;
use crate::plan::{Links, Plan};

/// The interfaces that lead to these addresses.
pub(crate) fn devices(peers: &BTreeSet<IpAddr>) -> Result<BTreeSet<String>, String> {
    let queries: String = peers.iter().map(|ip| format!("route get {ip}\n")).collect();
    let routes = run("ip", &["-batch", "-"], &queries)?;
    let devices = routes
        .lines()
        .filter_map(|line| line.split_once(" dev ")?.1.split(' ').next());
    Ok(devices.map(str::to_owned).collect())
}

pub(crate) fn check(links: &Links) -> Result<(), String> {
    // A network namespace of its own tries the kernel without touching this machine's interfaces.
    let probe = "--net tc qdisc add dev lo root netem delay 1ms";
    run("unshare", &probe.split(' ').collect::<Vec<_>>(), "").map_err(|why| {
        match why.contains("qdisc kind is unknown") {
            true => "its kernel has no netem, which delays packets; install the module sch_netem"
                .to_owned(),
            false => why,
        }
    })?;
    links
        .devices
        .iter()
        .try_for_each(|device| match root_handle(device)?.as_str() {
            "0:" => Ok(()),
            _ => Err(format!(
                "interface {device} already has a queueing discipline, which a delay would replace"
            )),
        })
}

pub(crate) fn apply(plan: &Plan, latency: Duration) -> Result<(), String> {
    let (root, mut script) = (handle(plan), String::new());
    for device in &plan.links.devices {
        let _ = writeln!(
            script,
            "qdisc add dev {device} root handle {root} htb\n\
             class add dev {device} parent {root} classid {root}1 htb rate 100gbit quantum 65536\n\
             qdisc add dev {device} parent {root}1 netem delay {}ms limit 100000",
            latency.as_millis()
        );
        for peer in &plan.links.peers {
            let (protocol, family, priority) = if peer.is_ipv4() {
                ("ip", "ip", 1)
            } else {
                ("ipv6", "ip6", 2)
            };
            let conditions = match &plan.links.loopback {
                None => vec![String::new()],
                Some((own, ports)) => {
                    let ends = ports
                        .iter()
                        .flat_map(|port| [("sport", port), ("dport", port)]);
                    let each = |(end, port)| {
                        format!(" match {family} src {own} match {family} {end} {port} 0xffff")
                    };
                    ends.map(each).collect()
                }
            };
            for condition in conditions {
                let _ = writeln!(
                    script,
                    "filter add dev {device} parent {root} protocol {protocol} prio {priority} \
                     u32 match {family} dst {peer}{condition} flowid {root}1"
                );
            }
        }
    }
    run("tc", &["-batch", "-"], &script).map(drop)
}

pub(crate) fn revert(plan: &Plan) -> Result<(), String> {
    let root = handle(plan);
    let outcomes = plan
        .links
        .devices
        .iter()
        .map(|device| match root_handle(device)? == root {
            true => run(
                "tc",
                &["qdisc", "del", "dev", device, "root", "handle", &root],
                "",
            )
            .map(drop),
            false => Ok(()),
        });
    outcomes.collect::<Vec<_>>().into_iter().collect()
}

/// Identifies this fault's root, so that a revert never deletes another one. The kernel assigns handles from 0x8000.
fn handle(plan: &Plan) -> String {
    format!("{:x}:", 0x4000 | (plan.order.key.0 & 0x3fff))
}

/// The handle of an interface's root discipline. That of a default discipline is `0:`.
fn root_handle(device: &str) -> Result<String, String> {
    let listing = run("tc", &["qdisc", "show", "dev", device, "root"], "")?;
    Ok(listing.split(' ').nth(2).unwrap_or("0:").to_owned())
}
