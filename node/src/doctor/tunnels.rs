//! The WireGuard tunnels of private networks: whether full-size packets reach each peer and return.

use std::io;

use shoal_config::node::NodeConfig;
use shoal_dataplane::components::Networks;
use shoal_disk::DataDirectory;
use shoal_wireguard::{Probe, Status};

use super::{Finding, note, ok, some, wrong};

const CHECK: &str = "tunnels";
/// The IPv4, UDP and WireGuard headers around a probe.
const OVERHEAD_BYTES: u32 = 60;

/// Probes every peer. A node without tunnels has no finding.
pub fn look(config: &NodeConfig, findings: &mut Vec<Finding>) {
    if let Err(error) = probe(config, findings) {
        let found = format!("not probed: {error}");
        findings.push(match error.kind() {
            io::ErrorKind::PermissionDenied => note(CHECK, found, "run `shoal doctor` as root"),
            _ => wrong(
                CHECK,
                found,
                "look for errors of the data plane in the node's log",
            ),
        });
    }
}

fn probe(config: &NodeConfig, findings: &mut Vec<Finding>) -> io::Result<()> {
    let directory = DataDirectory::agent_of(&config.data);
    if !directory.is_dir() {
        return Ok(());
    }
    let networks = shoal_dataplane::status::<Networks>(&directory)?;
    let Some(status) = networks.and_then(|it| it.wireguard) else {
        return Ok(());
    };
    if !status.error.is_empty() {
        let remedy = "tunnels need root, a free `wireguard_port`, and the kernel's WireGuard or /dev/net/tun";
        findings.push(wrong(CHECK, &status.error, remedy));
    }
    if !status.peers.is_empty() {
        findings.extend(assess(&status, &shoal_wireguard::probe(&status)?));
    }
    Ok(())
}

/// One finding for each broken tunnel, and one for all others.
fn assess(status: &Status, probes: &[Probe]) -> Vec<Finding> {
    let (mtu, mut findings, mut healthy) = (status.mtu, Vec::new(), Vec::new());
    for Probe { peer, largest } in probes {
        let (name, endpoint) = (&peer.name, &peer.endpoint);
        let reachable = format!(
            "check that {name} is up, and allow UDP to {endpoint} and to port {} of this host",
            status.port
        );
        let (found, remedy) = match (*largest, peer.handshake_age_seconds) {
            (Some(size), _) if size >= mtu => {
                healthy.push(name);
                continue;
            }
            (Some(size), _) => (
                format!("packets of {size} bytes reach {name}, but those of {mtu} bytes are lost"),
                format!(
                    "on this host and on {name}, set the MTU of the route to the other host to {}",
                    size + OVERHEAD_BYTES
                ),
            ),
            (None, _) if endpoint.is_empty() => (
                format!("the address of {name} is unknown"),
                format!("check that this host can resolve the address that {name} advertises"),
            ),
            (None, None) => (format!("no handshake with {name} at {endpoint}"), reachable),
            (None, Some(age)) => (
                format!("{name} answers no probe; the last handshake was {age}s ago"),
                format!("{reachable}; then run `shoal doctor` on {name}"),
            ),
        };
        findings.push(wrong(format!("tunnel {name}"), found, remedy));
    }
    if !healthy.is_empty() {
        let kind = if status.kernel {
            "kernel"
        } else {
            "user-space"
        };
        let peers = some(&healthy);
        findings.push(ok(
            CHECK,
            format!("packets of {mtu} bytes reach {peers} ({kind} WireGuard)"),
        ));
    }
    findings
}
