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
    let results = masters.iter().map(|it| (it, probe(config, it)));
    judge(&config.masters, results.collect())
}

/// Turns the probe results into a finding. If a configured address is reachable, unreachable
/// addresses from the trust bundle are no error, because the configured master relays to them.
fn judge(configured: &[HostPort], results: Vec<(&HostPort, Result<(), String>)>) -> Finding {
    let has_gateway = (results.iter()).any(|(at, it)| it.is_ok() && configured.contains(at));
    let (mut unreachable, mut is_relayed) = (Vec::new(), false);
    for (at, result) in results {
        match result {
            Ok(()) => {}
            Err(_) if has_gateway && !configured.contains(at) => is_relayed = true,
            Err(why) => unreachable.push(why),
        }
    }
    match (unreachable.is_empty(), is_relayed) {
        (true, false) => ok("uplink", "every known master is reachable"),
        (true, true) => ok(
            "uplink",
            "the addresses in `masters` are reachable, and relay to the other masters",
        ),
        (false, _) => wrong(
            "uplink",
            format!("these masters are unreachable: {}", some(&unreachable)),
            "allow outbound TCP from the site to these addresses, or set `masters` to addresses that lead to a master's peer port",
        ),
    }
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
