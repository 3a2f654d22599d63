//! Delays outgoing packets with the kernel's netem queueing discipline.
//!
//! An HTB root sends the packets for the peers through netem, and all others directly. It takes the place only of an
//! interface's default discipline, which returns when the root is deleted. Nodes can share an interface, as in
//! `shoal dev`, so each fault has its own class and filters, and the last one deletes the root.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::fs::File;
use std::net::IpAddr;
use std::os::unix::fs::OpenOptionsExt;
use std::time::Duration;

use shoal_netlink::route::Netlink;

use crate::firewall::run;
use crate::plan::Plan;

/// The handle of the shared root.
const ROOT: &str = "35a0:";
/// The handle of a default discipline.
const DEFAULT: &str = "0:";
/// Serializes the changes of all guards on this machine.
const LOCK: &str = "/run/shoal-chaos-delay.lock";
/// The names of IPv4 and IPv6 as a `protocol` and in a `match`. Each needs its own filter priority.
const FAMILIES: [(&str, &str); 2] = [("ip", "ip"), ("ipv6", "ip6")];

/// The interfaces that lead to these addresses.
pub(crate) fn devices(peers: &BTreeSet<IpAddr>) -> Result<BTreeSet<String>, String> {
    let device = |ip: &IpAddr| match Netlink::open().and_then(|it| it.link_towards(*ip)) {
        Ok(link) => Ok(link.name),
        Err(error) => Err(format!("cannot find the route to {ip}: {error}")),
    };
    peers.iter().map(device).collect()
}

pub(crate) fn check(plan: &Plan, latency: Duration) -> Result<(), String> {
    // Probes the kernel's support in a new network namespace, so no real interface changes.
    let probe = root_script(plan, "lo") + &class_script(plan, "lo", latency);
    run("unshare", &["--net", "tc", "-batch", "-"], &probe).map_err(|why| {
        match why.contains("qdisc kind is unknown") || why.contains("classifier not found") {
            true => "its kernel cannot delay packets; install the modules sch_netem, sch_htb and cls_u32"
                .to_owned(),
            false => why,
        }
    })?;
    let listing = tc("qdisc show\n")?;
    let mut devices = plan.links.devices.iter();
    devices.try_for_each(|device| match root_handle(&listing, device) {
        DEFAULT | ROOT => Ok(()),
        _ => Err(format!(
            "interface {device} already has a queueing discipline, which a delay would replace"
        )),
    })
}

pub(crate) fn apply(plan: &Plan, latency: Duration) -> Result<(), String> {
    let _lock = lock()?;
    let (listing, mut script) = (tc("qdisc show\n")?, String::new());
    for device in &plan.links.devices {
        if root_handle(&listing, device) != ROOT {
            script += &root_script(plan, device);
        }
        script += &class_script(plan, device, latency);
    }
    tc(&script).map(drop)
}

pub(crate) fn revert(plan: &Plan) -> Result<(), String> {
    // A fault must end even if the lock file cannot be opened.
    let _lock = lock();
    let listing = tc("qdisc show\n")?;
    let devices = plan.links.devices.iter();
    let outcomes = devices.map(|device| revert_on(device, root_handle(&listing, device), id(plan)));
    outcomes.collect::<Vec<_>>().into_iter().collect()
}

fn revert_on(device: &str, root: &str, id: usize) -> Result<(), String> {
    // In 0.2.0, the id of a fault is the handle of its root.
    if root != ROOT && root != format!("{id:x}:") {
        return Ok(());
    }
    let own = format!("{ROOT}{id:x}");
    let classes = tc(&format!("class show dev {device}\n"))?;
    let mut classes = classes
        .lines()
        .filter_map(|line| line.strip_prefix("class htb ")?.split(' ').next());
    if root != ROOT || classes.clone().all(|class| class == own) {
        tc(&format!("qdisc del dev {device} root handle {root}\n"))?;
    } else if classes.any(|class| class == own) {
        for priority in [2 * id, 2 * id + 1] {
            let _absent = tc(&format!(
                "filter del dev {device} parent {ROOT} prio {priority}\n"
            ));
        }
        // This fails if a filter remains.
        tc(&format!("class del dev {device} classid {own}\n"))?;
    }
    Ok(())
}

/// Guards and operators halt a fault through the API ports of the masters, so those are exempt. HTB sends a packet
/// directly if its `flowid` is the root.
fn root_script(plan: &Plan, device: &str) -> String {
    let mut script = format!("qdisc add dev {device} root handle {ROOT} htb\n");
    let api = plan.order.masters.iter().map(|(_, port)| *port).collect();
    for (priority, (protocol, family)) in (1..).zip(FAMILIES) {
        for port in port_matches(family, &api) {
            let _ = writeln!(
                script,
                "filter add dev {device} parent {ROOT} protocol {protocol} prio {priority} \
                 u32 match {family} protocol 6 0xff {port} flowid {ROOT}"
            );
        }
    }
    script
}

fn class_script(plan: &Plan, device: &str, latency: Duration) -> String {
    let id = id(plan);
    let mut script = format!(
        "class add dev {device} parent {ROOT} classid {ROOT}{id:x} htb rate 100gbit quantum 65536\n\
         qdisc add dev {device} parent {ROOT}{id:x} netem delay {}ms limit 100000\n",
        latency.as_millis()
    );
    for peer in &plan.links.peers {
        let version = usize::from(peer.is_ipv6());
        let ((protocol, family), priority) = (FAMILIES[version], 2 * id + version);
        let conditions = match &plan.links.loopback {
            None => vec![String::new()],
            Some((own, _)) if own.is_ipv6() != peer.is_ipv6() => Vec::new(),
            Some((own, ports)) => port_matches(family, ports)
                .map(|port| format!(" match {family} src {own} {port}"))
                .collect(),
        };
        for condition in conditions {
            let _ = writeln!(
                script,
                "filter add dev {device} parent {ROOT} protocol {protocol} prio {priority} \
                 u32 match {family} dst {peer}{condition} flowid {ROOT}{id:x}"
            );
        }
    }
    script
}

fn port_matches(family: &str, ports: &BTreeSet<u16>) -> impl Iterator<Item = String> {
    ports.iter().flat_map(move |port| {
        ["sport", "dport"].map(|end| format!("match {family} {end} {port} 0xffff"))
    })
}

/// The number `n` of a fault's class. Its filters have the priorities `2n` and `2n + 1`.
fn id(plan: &Plan) -> usize {
    0x4000 | (plan.order.key.0 & 0x3fff) as usize
}

/// The handle of an interface's root in the output of `tc qdisc show`. The interface may have been deleted.
fn root_handle<'a>(listing: &'a str, device: &str) -> &'a str {
    let place = format!(" dev {device} root ");
    let root = listing.lines().find(|line| line.contains(&place));
    root.and_then(|line| line.split(' ').nth(2))
        .unwrap_or(DEFAULT)
}

fn lock() -> Result<File, String> {
    let file = File::options()
        .append(true)
        .create(true)
        .mode(0o600)
        .open(LOCK);
    file.and_then(|file| file.lock().map(|()| file))
        .map_err(|error| format!("cannot lock {LOCK}: {error}"))
}

fn tc(script: &str) -> Result<String, String> {
    run("tc", &["-batch", "-"], script)
}
