//! The uplink of a node in a remote site: whether it can open a TCP connection to the masters.

use std::collections::BTreeSet;
use std::net::TcpStream;

use shoal_api::HostPort;
use shoal_config::node::{NodeConfig, resolve};
use shoal_host::address::parse_host_port;
use shoal_pki::TrustStore;

use super::{Finding, ok, some, wrong};
use crate::limits::DOCTOR_ANSWER;

/// Tries the configured masters and those in the trust bundle.
pub fn look(config: &NodeConfig) -> Finding {
    let mut masters: BTreeSet<HostPort> = config.masters.iter().cloned().collect();
    if let Ok(trust) = TrustStore::open(&config.data) {
        let state = trust.current();
        let stored = state.bundle.masters.iter();
        masters.extend(stored.filter_map(|it| parse_host_port(it).ok()));
    }
    let unreachable = masters.iter().filter(|master| {
        let mut addresses = resolve(master).into_iter().flatten();
        !addresses.any(|address| TcpStream::connect_timeout(&address, DOCTOR_ANSWER).is_ok())
    });
    let unreachable: Vec<String> = unreachable.map(HostPort::to_string).collect();
    if unreachable.is_empty() {
        return ok("uplink", "every known master is reachable");
    }
    wrong(
        "uplink",
        format!("these masters are unreachable: {}", some(&unreachable)),
        "allow outbound TCP from the site to the peer port of every master",
    )
}
