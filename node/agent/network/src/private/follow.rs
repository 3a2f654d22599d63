//! Reconciles the router after each change and periodically, and reports its problems.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use shoal_host::clock::next_tick;
use shoal_host::stop::Stop;
use shoal_site::network::{self, DEFAULT_RANGES};
use shoal_wireguard::PeerStatus;
use tokio::net::lookup_host;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use super::plan::subnet_of;
use super::protocol::Status;
use super::router::{Channels, Router};
use super::silence::Silence;
use crate::settings::Subnet;
use crate::{Networks, bridge, limits, lock, space};

const DOCKER_CONFIG: &str = "/etc/docker/daemon.json";

/// Runs the agent's side of private networks until `stop` is set. The router stays as it is then.
pub async fn follow(networks: Arc<Networks>, channels: Channels, mut stop: Stop) {
    let channels = networks.router.channels.get_or_init(|| channels);
    tokio::select! {
        () = reconcile(&networks, channels) => {}
        () = watch_tunnels(&networks.router, channels) => {}
        () = probe_peers(&networks, channels) => {}
        () = resolve_hosts(&networks, channels) => {}
        () = stop.wanted() => {}
    }
}

async fn reconcile(networks: &Arc<Networks>, channels: &Channels) {
    let mut table = channels.table.clone();
    let mut next_check = Instant::now();
    loop {
        table.mark_unchanged();
        let (own, is_due) = (Arc::clone(networks), Instant::now() >= next_check);
        let refusals = channels.refusals.clone();
        let outcome = tokio::task::spawn_blocking(move || {
            let is_needed = own.router.reconcile(&own);
            if is_due || is_needed == Ok(false) {
                let new = own.router.refusals(&own.leases);
                refusals.send_if_modified(|old| std::mem::replace(old, new) != *old);
            }
            let is_needed = is_needed?;
            if is_due {
                own.router.repair(&own)?;
            }
            is_needed.then(|| check_bridge(&own)).transpose()
        });
        let outcome = outcome.await.unwrap_or_else(|error| Err(error.to_string()));
        if is_due {
            next_check = next_tick(limits::ROUTER_CHECK);
        }
        let is_idle = matches!(outcome, Ok(None));
        let routes = outcome.clone().ok().flatten().or_else(host_routes);
        let unrepaired = lock(&networks.leases.failure).clone();
        let problems = unrepaired.into_iter().chain(outcome.err()).collect();
        let silent = lock(&networks.router.silent).clone();
        report(channels, &routes.unwrap_or_default(), problems, &silent);
        tokio::select! {
            changed = table.changed() => if changed.is_err() { return },
            () = networks.leases.changed.notified() => {}
            () = sleep_until(next_check), if !is_idle => {}
            () = sleep(limits::RANGE_CHECK), if is_idle => {}
        }
    }
}

/// Keeps the router's list of silent tunnels. It sleeps while there are no tunnels.
async fn watch_tunnels(router: &Router, channels: &Channels) {
    let (mut status, mut silence) = (channels.status.clone(), Silence::default());
    loop {
        let current = status.borrow_and_update().clone();
        let Some(tunnels) = current.and_then(|it| it.wireguard) else {
            lock(&router.silent).clear();
            match status.changed().await {
                Ok(()) => continue,
                Err(_) => break,
            }
        };
        let (next, mut probes) = (next_tick(limits::ROUTER_CHECK), JoinSet::new());
        for peer in silence.check(&tunnels) {
            let space = router.space.clone();
            probes.spawn(async move { (peer, super::dial::answers(&space, peer.into()).await) });
        }
        let answers = BTreeMap::from_iter(probes.join_all().await);
        let lost = (tunnels.peers.iter()).filter(|it| answers.get(&it.address) == Some(&false));
        let (silent, idle): (Vec<_>, Vec<_>) = lost.partition(|it| silence.is_suspect(it.address));
        *lock(&router.silent) = silent.iter().map(|it| it.address.into()).collect();
        for tunnel in idle {
            lock(&router.reachability).record(tunnel, false);
        }
        sleep_until(next).await;
    }
    std::future::pending().await
}

/// Probes peers while there are tunnels. The next check of the router acts on the results.
async fn probe_peers(networks: &Networks, channels: &Channels) {
    let mut flows: Option<super::flows::OpenFlows> = None;
    let (router, mut status) = (&networks.router, channels.status.clone());
    let has_peers =
        |status: &Option<Status>| status.as_ref().is_some_and(|it| !it.peers().is_empty());
    while status.wait_for(has_peers).await.is_ok() {
        let (next, mut probes) = (next_tick(limits::ROUTER_CHECK), JoinSet::new());
        if lock(&router.reachability).needs_flows() {
            let (name, last) = (router.space.clone(), flows.unwrap_or_default());
            let listing = move || space::within(&name, || last.refreshed()).ok();
            flows = tokio::task::spawn_blocking(listing).await.ok().flatten();
            lock(&router.reachability).set_flows(flows.as_ref().map(|it| &it.ends));
        }
        let (current, members) = (status.borrow().clone(), channels.members.borrow().clone());
        let tunnels = current.as_ref().map_or(&[][..], Status::peers);
        for peer in lock(&router.reachability).next_round(tunnels, &members) {
            let space = router.space.clone();
            probes.spawn(async move { (peer.to_bits(), super::dial::answers(&space, peer).await) });
        }
        let answers = BTreeMap::from_iter(probes.join_all().await);
        let current = status.borrow().clone();
        for tunnel in current.iter().flat_map(Status::peers) {
            if let Some(has_answered) = answers.get(&tunnel.address)
                && lock(&router.reachability).record(tunnel, *has_answered)
            {
                // A probe ends just after a periodic check.
                networks.leases.changed.notify_one();
            }
        }
        sleep_until(next).await;
    }
    std::future::pending().await
}

fn host_routes() -> Option<Vec<Subnet>> {
    Some(bridge::subnets(
        &fs::read_to_string(bridge::ROUTES_FILE).ok()?,
    ))
}

/// Returns the host's routes.
///
/// The host loses its route to the bridge if that is deleted, set down or left without its address.
fn check_bridge(networks: &Networks) -> Result<Vec<Subnet>, String> {
    let held = lock(&networks.leases.bridge);
    let routes = host_routes();
    match held.as_ref().zip(routes.as_ref()) {
        Some((own, routes)) if !routes.contains(&own.subnet()) => Err(format!(
            "the bridge {} is missing, down or without its address {}/{}, so tasks reach nothing outside their networks",
            own.device, own.gateway, own.prefix
        )),
        Some(_) | None => Ok(routes.unwrap_or_default()),
    }
}

/// Looks up the peers that advertise a host name. A failed lookup keeps the last address.
async fn resolve_hosts(networks: &Networks, channels: &Channels) {
    let mut table = channels.table.clone();
    loop {
        let current = table.borrow_and_update().clone();
        let hosts = current
            .iter()
            .flat_map(|it| &it.peers)
            .map(|it| it.host.clone());
        let names: BTreeSet<String> = hosts.filter(|it| it.parse::<IpAddr>().is_err()).collect();
        lock(&networks.router.hosts).retain(|name, _| names.contains(name));
        for name in &names {
            let found = lookup_host((name.as_str(), 0)).await.into_iter().flatten();
            if let Some(ip) = found.map(|address| address.ip()).min()
                && lock(&networks.router.hosts).insert(name.clone(), ip) != Some(ip)
            {
                networks.leases.changed.notify_one();
            }
        }
        let is_new = |host: &String| host.parse::<IpAddr>().is_err() && !names.contains(host);
        let has_new = table.wait_for(|it| {
            it.iter()
                .flat_map(|it| &it.peers)
                .any(|it| is_new(&it.host))
        });
        tokio::select! {
            is_closed = async { has_new.await.is_err() } => if is_closed { return },
            () = sleep(limits::PEER_LOOKUP), if !names.is_empty() => {}
        }
    }
}

fn report(
    channels: &Channels,
    routes: &[Subnet],
    mut problems: Vec<String>,
    silent: &BTreeSet<Ipv4Addr>,
) {
    let mut down = Vec::new();
    let range = channels
        .table
        .borrow()
        .as_ref()
        .map(|it| subnet_of(it.range));
    let occupied = match range {
        Some(_) => Vec::new(),
        None => occupied(
            routes,
            &fs::read_to_string(DOCKER_CONFIG).unwrap_or_default(),
        ),
    };
    if let Some(range) = range {
        problems.extend(clash(range, routes));
        if let Some(status) = &*channels.status.borrow() {
            problems.push(status.error.clone());
            problems.extend(status.wireguard.iter().map(|it| it.error.clone()));
            let is_down = |it: &&PeerStatus| it.down || silent.contains(&it.address.into());
            down.extend(status.peers().iter().filter(is_down).cloned());
        }
    }
    problems.retain(|problem| !problem.is_empty());
    let names = down.iter().filter(|_| problems.is_empty());
    let silent_peers = Vec::from_iter(names.map(|it| it.name.clone()));
    problems.extend(tunnel_problem(&down));
    channels.report.send_if_modified(|report| {
        for problem in problems.iter().filter(|it| !report.problems.contains(it)) {
            tracing::warn!(problem, "private networks are impaired");
        }
        let has_changed = report.problems != problems
            || report.occupied != occupied
            || report.silent_peers != silent_peers;
        report.silent_peers = silent_peers;
        (report.problems, report.occupied) = (problems, occupied);
        has_changed
    });
}

/// The default ranges that overlap a route, or a pool in Docker's configuration.
fn occupied(routes: &[Subnet], docker: &str) -> Vec<network::Subnet> {
    let docker: serde_json::Value = serde_json::from_str(docker).unwrap_or_default();
    let pools = docker["default-address-pools"]
        .as_array()
        .into_iter()
        .flatten();
    let pools = pools.filter_map(|it| it["base"].as_str()?.parse::<network::Subnet>().ok());
    let used = Vec::from_iter(pools.map(subnet_of).chain(routes.iter().copied()));
    DEFAULT_RANGES
        .into_iter()
        .filter(|range| used.iter().any(|it| it.overlaps(subnet_of(*range))))
        .collect()
}

fn clash(range: Subnet, routes: &[Subnet]) -> Option<String> {
    let route = routes.iter().find(|route| route.overlaps(range))?;
    Some(format!(
        "the private range {range} overlaps the host's route to {route}, and hides those addresses from \
         tasks: choose another range with `shoal networks`"
    ))
}

fn tunnel_problem(down: &[PeerStatus]) -> Option<String> {
    let (first, others) = down.split_first()?;
    let more = match others.len() {
        0 => String::new(),
        count => format!(" (and {count} more)"),
    };
    Some(format!(
        "the tunnel to {}{more} is down: allow UDP to {}",
        first.name, first.endpoint
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn routes_and_docker_pools_occupy_default_ranges() {
        let routes = [Subnet::around([10, 213, 7, 0].into(), 24)];
        let docker = r#"{"default-address-pools": [{"base": "10.214.0.0/15", "size": 24}]}"#;
        assert_eq!(occupied(&routes, ""), DEFAULT_RANGES[3..4]);
        assert_eq!(occupied(&routes, docker), DEFAULT_RANGES[3..5]);
    }
}
