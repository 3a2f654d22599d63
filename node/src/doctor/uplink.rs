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
    let unreachable: Vec<String> = masters
        .iter()
        .filter_map(|it| probe(config, it).err())
        .collect();
    if unreachable.is_empty() {
        return ok("uplink", "every known master is reachable");
    }
    wrong(
        "uplink",
        format!("these masters are unreachable: {}", some(&unreachable)),
        "allow outbound TCP from the site to the peer port of every master",
    )
}

/// The error names the master.
fn probe(config: &NodeConfig, master: &HostPort) -> Result<(), String> {
    let Some(proxy) = &config.uplink_proxy else {
        let mut addresses = resolve(master).into_iter().flatten();
        let open = addresses.find_map(|it| TcpStream::connect_timeout(&it, DOCTOR_ANSWER).ok());
        return open.map(drop).ok_or_else(|| master.to_string());
    };
    let runtime = shoal_host::io_runtime::runtime().map_err(|it| it.error)?;
    let open = runtime
        .block_on(async { tokio::time::timeout(DOCTOR_ANSWER, proxy.connect(master)).await? });
    open.map(drop)
        .map_err(|error| format!("{master} ({error})"))
}
