//! Drops packets with an nftables table for each fault.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::io::ErrorKind;
use std::net::IpAddr;
use std::process::Command;

use shoal_host::cancel::Cancel;

use crate::limits;
use crate::order::Direction;
use crate::plan::Plan;

pub(crate) fn check(plan: &Plan, direction: Direction, percent: u32) -> Result<(), String> {
    run(
        "nft",
        &["--check", "-f", "-"],
        &rules(plan, direction, percent),
    )
    .map(drop)
}

pub(crate) fn apply(plan: &Plan, direction: Direction, percent: u32) -> Result<(), String> {
    run("nft", &["-f", "-"], &rules(plan, direction, percent)).map(drop)
}

pub(crate) fn revert(plan: &Plan) -> Result<(), String> {
    let table = table(plan);
    run(
        "nft",
        &["-f", "-"],
        &format!("add {table}\ndelete {table}\n"),
    )
    .map(drop)
}

fn table(plan: &Plan) -> String {
    format!("table inet shoal_chaos_{}", plan.order.key)
}

fn list<T: ToString>(items: impl IntoIterator<Item = T>) -> String {
    let items: Vec<String> = items.into_iter().map(|it| it.to_string()).collect();
    format!("{{ {} }}", items.join(", "))
}

/// The hooks see forwarded packets too, so the fault includes tasks on a bridge. The kernel expires the addresses by
/// itself, in case both the guard and the node are killed.
fn rules(plan: &Plan, direction: Direction, percent: u32) -> String {
    let mut text = format!("{} {{\n", table(plan));
    let (mut inbound, mut outbound) = (String::new(), String::new());
    let timeout = plan.order.duration.as_millis() + 500;
    let chance = match percent {
        100.. => String::new(),
        _ => format!(" numgen random mod 100 < {percent}"),
    };
    for (family, kind, is_v4) in [("ip", "ipv4_addr", true), ("ip6", "ipv6_addr", false)] {
        let peers: Vec<&IpAddr> = plan
            .links
            .peers
            .iter()
            .filter(|ip| ip.is_ipv4() == is_v4)
            .collect();
        if peers.is_empty() {
            continue;
        }
        let peers = list(peers);
        let _ = writeln!(
            text,
            "set {kind}s {{ type {kind}; timeout {timeout}ms; elements = {peers}; }}"
        );
        for (chain, far, near) in [
            (&mut inbound, "saddr", "daddr"),
            (&mut outbound, "daddr", "saddr"),
        ] {
            let conditions = match &plan.links.loopback {
                None => vec![String::new()],
                Some((own, _)) if own.is_ipv4() != is_v4 => Vec::new(),
                Some((own, ports)) => Vec::from(["sport", "dport"].map(|port| {
                    format!(
                        " {family} {near} {own} meta l4proto {{ tcp, udp }} th {port} {}",
                        list(ports)
                    )
                })),
            };
            // A packet between two gossip ports matches both conditions. The `accept` rule keeps it
            // from facing the random drop twice.
            for condition in conditions {
                let rule = format!("{family} {far} @{kind}s{condition}");
                let _ = writeln!(chain, "{rule}{chance} drop\n{rule} accept");
            }
        }
    }
    // Guards and operators halt a fault through the API ports of the masters.
    let api = list(
        plan.order
            .masters
            .iter()
            .map(|(_, port)| port)
            .collect::<BTreeSet<_>>(),
    );
    for (hook, rules, skipped) in [
        ("prerouting", inbound, Direction::Out),
        ("postrouting", outbound, Direction::In),
    ] {
        if direction != skipped {
            let _ = writeln!(
                text,
                "chain {hook} {{\ntype filter hook {hook} priority -300;\n\
                 tcp dport {api} accept\ntcp sport {api} accept\n{rules}}}"
            );
        }
    }
    text + "}\n"
}

/// Runs a network tool, and returns its output.
pub(crate) fn run(program: &str, arguments: &[&str], input: &str) -> Result<String, String> {
    if !rustix::process::geteuid().is_root() {
        return Err("network faults need a node that runs as root".to_owned());
    }
    let mut command = Command::new(program);
    let output = shoal_network::finish_within(
        command.args(arguments),
        input.as_bytes(),
        limits::NETWORK_TOOL,
        &Cancel::default(),
    );
    let output = output.map_err(|error| match error.kind() {
        ErrorKind::NotFound => {
            format!("network faults need the program `{program}`, which is not installed")
        }
        _ => format!("cannot run `{program}`: {error}"),
    })?;
    let errors = String::from_utf8_lossy(&output.stderr);
    match output.status.success() {
        true => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        false => Err(format!(
            "`{program}` failed: {}",
            errors.lines().next().unwrap_or_default()
        )),
    }
}
