//! Finds settings that are valid individually but contradict each other.

use std::net::SocketAddr;

use shoal_agent_shell::settings::isolation::Isolator;
use shoal_host::roles::NodeRoles;
use shoal_membership::{Policy, Profile};

use crate::problem::Problem;
use crate::settings::Settings;
use crate::settings::layers::Layers;

/// A key, its error and a hint.
pub(crate) type Found = (&'static str, String, String);

/// All contradictions among the settings.
pub fn contradictions(settings: &Settings, layers: &Layers) -> Vec<Problem> {
    let listeners = listeners(settings);
    let mut found = Vec::new();
    // The DNS address is never advertised.
    let dns = settings.dns.map(|address| ("dns", address));
    let all: Vec<(&'static str, SocketAddr)> = listeners.iter().copied().chain(dns).collect();
    if !settings.insecure && !settings.tls {
        // If encryption is required, a peer without a key can do nothing on the gossip port.
        let sealed = settings.gossip_encryption.0 == Policy::Required;
        let mut reachable = all.clone();
        reachable.retain(|(key, _)| !(sealed && *key == "gossip"));
        found.extend(open(&reachable));
    }
    found.extend(shared(&all));
    found.extend(exposed_secrets(settings));
    found.extend(exposed_tokens(settings));
    found.extend(unreachable(settings, &listeners));
    let usual = match settings.gossip.ip().is_loopback() {
        true => Profile::Local,
        false => Profile::Lan,
    };
    let profile = settings.gossip_profile.map_or(usual, |profile| profile.0);
    if let Err(error) = crate::node::tuning(settings).fits(profile) {
        found.push((
            "gossip_probe_interval",
            format!("the gossip timing settings conflict: {error}"),
            "unset gossip_probe_interval and gossip_probe_timeout, or choose a timeout of at most a third of the \
             interval"
                .to_owned(),
        ));
    }
    if settings.bootstrap_expect.is_some() && !NodeRoles::of(&settings.roles).master {
        found.push((
            "bootstrap_expect",
            "bootstrap_expect is for masters only, and this node is not a master".to_owned(),
            "add master to roles, or remove bootstrap_expect".to_owned(),
        ));
    }
    if !settings.authenticate.is_empty() && settings.credentials.is_none() {
        found.push((
            "authenticate",
            "authenticate is set, but credentials is not".to_owned(),
            "set credentials to a file with principals and their secrets".to_owned(),
        ));
    }
    found.extend(capabilities(settings));
    found.extend(default_user(settings));
    found.extend(crate::site::contradiction(settings));
    found.extend(crate::https::incomplete(settings));
    if settings.gossip_key.is_some() && settings.gossip_key_file.is_some() {
        found.push((
            "gossip_key",
            "gossip_key and gossip_key_file are both set".to_owned(),
            "remove one of them".to_owned(),
        ));
    }
    let problem = |(key, error, hint)| Problem {
        origin: layers.origin(key),
        key: Some(key),
        error,
        hint,
    };
    found.into_iter().map(problem).collect()
}

/// Reports a `default_user` that has no effect, because `switch_user` is false.
fn default_user(settings: &Settings) -> Option<Found> {
    let is_ignored = settings.default_user.is_some() && !settings.switch_user;
    is_ignored.then(|| {
        (
            "default_user",
            "default_user is set, but switch_user is false".to_owned(),
            "remove one of them".to_owned(),
        )
    })
}

/// Capabilities that exceed the bounding set, or that no isolator applies.
fn capabilities(settings: &Settings) -> Option<Found> {
    let both = (
        settings.effective_capabilities,
        settings.bounding_capabilities,
    );
    let isolators = settings.isolation.as_deref().unwrap_or_default();
    let (key, error, hint) = match both {
        (None, None) => return None,
        (Some(own), Some(most)) if !own.is_within(most) => (
            "effective_capabilities",
            format!("effective_capabilities '{own}' are not among bounding_capabilities '{most}'"),
            "add them to bounding_capabilities, or remove them from effective_capabilities",
        ),
        (own, _)
            if isolators
                .iter()
                .all(|it| it.isolator != Isolator::Capabilities) =>
        {
            (
                own.map_or("bounding_capabilities", |_| "effective_capabilities"),
                "task capabilities are set, but isolation does not include linux/capabilities"
                    .to_owned(),
                "add linux/capabilities to isolation",
            )
        }
        (_, _) => return None,
    };
    Some((key, error, hint.to_owned()))
}

/// Listeners that unauthenticated remote clients can reach.
fn open(listeners: &[(&'static str, SocketAddr)]) -> Vec<Found> {
    let open = listeners
        .iter()
        .filter(|(_, address)| !address.ip().is_loopback());
    let told = open.map(|(key, address)| {
        (
            *key,
            format!("{key} {address} can be reached by other machines, and nothing authenticates them"),
            "any host that reaches these ports can run commands as this user: listen on loopback, or add \
             --insecure (insecure = true) if the network is trusted"
                .to_owned(),
        )
    });
    told.collect()
}

/// Listeners whose ports conflict.
fn shared(listeners: &[(&'static str, SocketAddr)]) -> Vec<Found> {
    let mut found = Vec::new();
    for (at, (key, address)) in listeners.iter().enumerate() {
        let mut before = listeners[..at].iter();
        if let Some((other, taken)) = before.find(|(_, other)| clash(*address, *other)) {
            found.push((
                *key,
                format!("{key} is {address}, and so is {other} ({taken})"),
                format!("give {key} another port"),
            ));
        }
    }
    found
}

/// Advertised addresses that other nodes could not reach.
fn unreachable(settings: &Settings, listeners: &[(&'static str, SocketAddr)]) -> Vec<Found> {
    let mut found = Vec::new();
    for (key, address) in listeners {
        let (advertise, unset) = match *key {
            "gossip" => ("advertise_gossip", settings.advertise_gossip.is_none()),
            "peer" => ("advertise_peer", settings.advertise_peer.is_none()),
            "http" if *address != settings.http.primary => continue,
            "plain_http" | "serf_rpc" => continue,
            "http" => ("advertise_http", settings.advertise_http.is_none()),
            _ => (
                "advertise_agent_http",
                settings.advertise_agent_http.is_none(),
            ),
        };
        if unset && address.ip().is_unspecified() {
            found.push((
                *key,
                format!("{key} is {address}, which other nodes cannot reach"),
                format!("set {advertise} to an address at which they can reach this node"),
            ));
        }
    }
    let gossip = settings.advertise_gossip;
    if let Some(address) = gossip.filter(|address| address.ip().is_unspecified()) {
        found.push((
            "advertise_gossip",
            format!("advertise_gossip is {address}, which other nodes cannot reach"),
            "set it to an address at which they can reach this node".to_owned(),
        ));
    }
    found
}

/// The listeners of a node with these roles.
pub fn listeners(settings: &Settings) -> Vec<(&'static str, SocketAddr)> {
    let roles = NodeRoles::of(&settings.roles);
    let mut list = vec![("gossip", settings.gossip), ("peer", settings.peer)];
    list.extend(settings.http.all().map(|address| ("http", address)));
    list.extend(settings.plain_http.map(|address| ("plain_http", address)));
    list.extend(settings.serf_rpc.map(|address| ("serf_rpc", address)));
    if roles.agent {
        list.push(("agent_http", settings.agent_http));
    }
    list
}

/// Whether two listen addresses conflict. Port 0 selects any free port.
fn clash(one: SocketAddr, other: SocketAddr) -> bool {
    // `[::]` also takes the port on IPv4, but `0.0.0.0` leaves IPv6 alone.
    let covers = |wide: SocketAddr, narrow: SocketAddr| {
        wide.ip().is_unspecified() && (wide.is_ipv6() || narrow.is_ipv4())
    };
    let everywhere = covers(one, other) || covers(other, one);
    one.port() != 0 && one.port() == other.port() && (one.ip() == other.ip() || everywhere)
}

/// Serf's RPC protocol has no TLS, so its clients send their tokens unencrypted even in a TLS cluster.
fn exposed_tokens(settings: &Settings) -> Option<Found> {
    let address = settings.serf_rpc.filter(|it| !it.ip().is_loopback())?;
    (settings.tls && !settings.insecure).then(|| {
        (
            "serf_rpc",
            format!("serf_rpc {address} can be reached by other machines, whose API tokens would not be encrypted"),
            "listen on loopback, or add --insecure (insecure = true) if the network is trusted".to_owned(),
        )
    })
}

/// Secrets without TLS are safe only on loopback. Without `insecure` and `tls`, other addresses are refused.
fn exposed_secrets(settings: &Settings) -> Option<Found> {
    let has_access_control =
        settings.tls || settings.credentials.is_some() || settings.acls.is_some();
    (settings.dev_secrets_key_file.is_some() && (settings.insecure || has_access_control)).then(|| {
        (
            "dev_secrets_key_file",
            "dev_secrets_key_file cannot be combined with insecure, tls, credentials or acls".to_owned(),
            "remove it; for secrets outside development, create the cluster with `shoal cluster init`".to_owned(),
        )
    })
}
