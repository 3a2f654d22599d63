//! Settings that are valid but probably a mistake. They never keep a node from starting.

use std::net::IpAddr;

use shoal_api::agent::HostPort;
use shoal_gossip_shell::gossip::join_file;
use shoal_host::roles::NodeRoles;

use crate::Loaded;
use crate::node::listen;
use crate::problem::{Origin, Problem};
use crate::settings::Settings;

/// Loopback addresses that the node would advertise to other machines.
pub fn advertised_loopback(loaded: &Loaded) -> Vec<Problem> {
    let settings = &loaded.settings;
    let Some(evidence) = other_machines(settings) else {
        return Vec::new();
    };
    let evidence = loaded.name_address(&evidence);
    let roles = NodeRoles::of(&settings.roles);
    let gossip = settings.advertise_gossip.unwrap_or(settings.gossip);
    let gossip = listen(gossip, None);
    let peer = listen(settings.peer, settings.advertise_peer.clone());
    let http = listen(settings.http.primary, settings.advertise_http.clone());
    let agent_http = listen(settings.agent_http, settings.advertise_agent_http.clone());
    let mut used = vec![("gossip", "advertise_gossip", gossip, "this node")];
    if roles.master {
        used.push(("peer", "advertise_peer", peer, "this master"));
        used.push(("http", "advertise_http", http, "this master's API"));
    }
    if roles.agent {
        let what = "this agent and its tasks";
        used.push(("agent_http", "advertise_agent_http", agent_http, what));
    }
    used.retain(|(_, _, listener, _)| is_loopback(&listener.advertise));
    let problems = used.into_iter().map(|(key, advertise, listener, what)| {
        let is_set = |key| loaded.layers.origin(key) != Origin::Default;
        let key = if is_set(advertise) { advertise } else { key };
        let address = listener.advertise;
        Problem {
            origin: loaded.layers.origin(key),
            key: Some(key),
            error: format!(
                "{key} advertises the loopback address {address}, but {evidence}: other machines cannot reach {what}"
            ),
            hint: match is_set(key) {
                true => format!("use this machine's network address in bind or {key}"),
                false => "set bind to this machine's network address".to_owned(),
            },
        }
    });
    problems.collect()
}

/// Warns if an agent of a TLS cluster runs as root without `default_user`. Its tasks then run as
/// root, even for tokens that lack the permission to request root.
pub fn root_by_default(loaded: &Loaded, is_root: bool) -> Option<Problem> {
    let settings = &loaded.settings;
    let is_exposed = is_root && settings.tls && NodeRoles::of(&settings.roles).agent;
    (is_exposed && settings.default_user.is_none()).then(|| Problem {
        origin: loaded.layers.origin("tls"),
        key: Some("default_user"),
        error: "default_user is not set, so any deployer token can run tasks as root on this agent"
            .to_owned(),
        hint: "set default_user to an unprivileged user such as shoal-task or nobody".to_owned(),
    })
}

/// What is wrong with the join file now. It can change while the node runs, and the node logs the same.
pub fn join_file(loaded: &Loaded) -> Vec<Problem> {
    let Some(file) = &loaded.settings.join_file else {
        return Vec::new();
    };
    let problem = |why| Problem {
        origin: loaded.layers.origin("join_file"),
        key: Some("join_file"),
        error: format!("join_file {file}: {why}"),
        hint: "write one gossip address HOST:PORT on each line".to_owned(),
    };
    let problems = join_file::problems(&file.0);
    problems.into_iter().map(problem).collect()
}

/// The setting that shows that the cluster spans several machines.
fn other_machines(settings: &Settings) -> Option<String> {
    let gossip = settings.advertise_gossip.unwrap_or(settings.gossip);
    if !gossip.ip().to_canonical().is_loopback() {
        return Some(format!("the node gossips on {gossip}"));
    }
    let seed = settings.join.iter().find(|seed| !is_loopback(seed));
    seed.map(|seed| format!("the node joins {seed}"))
}

fn is_loopback(address: &HostPort) -> bool {
    match address.host.parse::<IpAddr>() {
        Ok(ip) => ip.to_canonical().is_loopback(),
        Err(_) => address.host.eq_ignore_ascii_case("localhost"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::flags::NodeFlags;

    fn load(line: &str) -> Loaded {
        let words = ["--config=", "--insecure"].into_iter();
        let words: Vec<&str> = words.chain(line.split(' ')).collect();
        crate::load(&NodeFlags::of(&words)).unwrap()
    }

    #[test]
    fn loopback_is_reported_only_where_other_machines_need_the_address() {
        for (line, expected) in [
            ("--roles=master,agent --join=localhost:1,[::1]:2", ""),
            ("--roles=master,agent --bind=10.0.0.1", ""),
            ("--gossip=10.0.0.1:1", ""),
            ("--gossip=10.0.0.1:1 --roles=master", "peer http"),
            ("--gossip=[fd00::1]:1 --roles=agent", "agent_http"),
            ("--join=seed.example:7946", "gossip"),
            (
                "--bind=10.0.0.1 --roles=master --advertise-peer=localhost:1",
                "advertise_peer",
            ),
        ] {
            let found = advertised_loopback(&load(line));
            let keys: Vec<&str> = found.iter().filter_map(|it| it.key).collect();
            assert_eq!(keys.join(" "), expected, "{line}");
        }
    }

    #[test]
    fn a_root_agent_with_tls_needs_a_default_user() {
        for (line, is_root, warns) in [
            ("--roles=agent --tls", true, true),
            ("--roles=agent --tls", false, false),
            ("--roles=agent --tls --default-user=nobody", true, false),
            ("--roles=master --tls", true, false),
            ("--roles=agent", true, false),
        ] {
            let found = root_by_default(&load(line), is_root);
            assert_eq!(found.is_some(), warns, "{line}");
        }
    }

    #[test]
    fn a_bad_line_of_the_join_file_is_reported() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "10.0.0.1:7946\n10.0.0.2\n").unwrap();
        let found = join_file(&load(&format!("--join-file={}", file.path().display())));
        assert_eq!(found.len(), 1);
        assert!(found[0].error.contains("line 2: '10.0.0.2' has no port"));
    }
}
