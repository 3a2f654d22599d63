//! Wires an agent to its data plane, and to the proxy of its published ports.

use std::io;
use std::net::IpAddr;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

use shoal_agent_shell::runtime::network::private;
use shoal_agent_shell::runtime::{AgentHandle, AgentRuntime, RuntimeConfig, scope};
use shoal_api::Feature;
use shoal_api::member::MemberStatus;
use shoal_client::secrets::SecretName;
use shoal_config::node::NodeConfig;
use shoal_dataplane::Supervisor;
use shoal_dataplane::components::Ports;
use shoal_floating::Floating;
use shoal_gossip_shell::gossip::Gossip;
use shoal_gossip_shell::{masters, tags};
use shoal_host::stop::Stop;
use shoal_proxy::agent::{self, Settings};
use shoal_proxy::failed_agents::FailedAgents;
use shoal_proxy::follow::Feed;
use shoal_proxy::networks::{Channels, Sources};
use shoal_proxy::protocol::{Failure, Routes};
use tokio::sync::watch;

/// Starts the supervisor of the data plane in the agent's `directory`.
///
/// # Errors
/// No file descriptor is free.
pub fn supervise(
    config: &NodeConfig,
    directory: PathBuf,
    lifeline: Option<&OwnedFd>,
    stop: &Stop,
) -> io::Result<Supervisor> {
    let attributes = config.agent_attributes();
    let settings = shoal_dataplane::Settings {
        directory,
        lifeline: lifeline.map(OwnedFd::try_clone).transpose()?,
        detach: scope::detach,
        is_in_site: attributes
            .iter()
            .any(|it| &*it.name == shoal_api::site::ATTRIBUTE),
    };
    Ok(Supervisor::start(settings, stop.clone()))
}

/// Starts the proxy, which stops with the agent. Returns its link to the site.
pub fn start(
    config: &NodeConfig,
    agent: &RuntimeConfig,
    gossip: &Gossip,
    feed: &Feed,
    dataplane: &Supervisor,
    floating: &Floating,
    stop: &Stop,
) -> shoal_proxy::site::Link {
    let (sender, site_routes) = watch::channel(Routes::default());
    let (link, site_faults) = shoal_proxy::site::Link::new(sender);
    let settings = Settings {
        identity: agent.identity.clone(),
        info: agent.info.clone(),
        addresses: addresses(config.agent_http.bind.ip(), config.publish_extra_address),
        floating: floating.channels(),
        directory: agent.data.clone(),
        site_routes,
        site_faults,
        ingress: shoal_proxy::ingress::Channels {
            masters: feed.masters.clone(),
            dataplane: dataplane.component::<shoal_dataplane::components::Ingress>(),
        },
        failed_agents: watch_failed_agents(gossip),
        feed: feed.clone(),
        ports: dataplane.component::<Ports>(),
    };
    let has_secrets = agent.identity.trust.is_some() || agent.identity.dev_secrets_key.is_some();
    if let Some(directory) = config.isolation.secrets.clone().filter(|_| has_secrets) {
        tokio::spawn(report_secret_files(feed.clone(), directory));
    }
    // Masters of release 0.1.0 serve no routes.
    let masters = masters::watch_supporting(
        gossip.watch_members(),
        agent.info.node,
        Feature::PublishedPorts.level(),
    );
    tokio::spawn(agent::run(settings, masters, stop.clone()));
    link
}

fn watch_failed_agents(gossip: &Gossip) -> watch::Receiver<FailedAgents> {
    let (known, failed) = watch::channel(FailedAgents::default());
    let mut members = gossip.watch_members();
    members.mark_changed();
    tokio::spawn(async move {
        while members.changed().await.is_ok() {
            let all = members.borrow_and_update().clone();
            let failed = all.iter().filter(|it| it.status == MemberStatus::Failed);
            let hosts = failed.filter_map(|it| Some((it.id, tags::agent_http(it)?.host)));
            let new = FailedAgents(hosts.collect());
            known.send_if_modified(|old| std::mem::replace(old, new) != *old);
        }
    });
    failed
}

/// Reports the names in `secrets_dir` to the masters, because they hide cluster secrets.
async fn report_secret_files(feed: Feed, directory: PathBuf) {
    loop {
        let directory = directory.clone();
        let names = tokio::task::spawn_blocking(move || secret_files(&directory)).await;
        feed.report(|it| it.secret_files = names.unwrap_or_default());
        tokio::time::sleep(crate::limits::SECRET_FILES_INTERVAL).await;
    }
}

fn secret_files(root: &Path) -> Vec<String> {
    let (mut names, mut pending) = (Vec::new(), vec![(root.to_owned(), String::new())]);
    let mut room = shoal_proxy::limits::SECRET_FILES;
    while let Some((path, name)) = pending.pop() {
        if !path.is_dir() {
            names.extend(name.parse::<SecretName>().is_ok().then_some(name));
            continue;
        }
        for entry in path.read_dir().into_iter().flatten().flatten().take(room) {
            room -= 1;
            let name = format!("{name}/{}", entry.file_name().to_string_lossy());
            pending.push((entry.path(), name));
        }
    }
    names.sort_unstable();
    names
}

/// Reports failing NFS servers to the masters.
pub fn report_nfs(feed: Feed, agent: &AgentRuntime) {
    let mut problem = agent.window.nfs_problem();
    tokio::spawn(async move {
        while problem.changed().await.is_ok() {
            let found = problem.borrow_and_update().clone();
            feed.report(|it| it.nfs = found);
        }
    });
}

/// Reports the named volumes that hold database files to the masters, which refuse a second writer.
pub fn report_databases(feed: Feed, agent: &AgentRuntime) {
    tokio::spawn(agent.window.clone().watch_databases(move |all| {
        let found = all.found().take(shoal_proxy::limits::DATABASE_VOLUMES);
        let found = found.map(|(volume, engine)| (volume.to_owned(), engine.to_owned()));
        feed.report(|it| it.databases = found.collect());
    }));
}

/// Reconnects the feed whenever the session returns, because TCP can take minutes to notice the outage.
pub fn follow_session(feed: Feed, agent: &AgentRuntime) {
    let mut status = agent.window.status.clone();
    tokio::spawn(async move {
        let _stopping = status.wait_for(|it| it.connected).await.is_err();
        while status.wait_for(|it| !it.connected).await.is_ok()
            && status.wait_for(|it| it.connected).await.is_ok()
        {
            feed.reconnect();
        }
    });
}

/// Enters the agent in the election for its floating address.
pub fn float(
    floating: &Floating,
    me: &shoal_peer::Identity,
    feed: &Feed,
    agent: &AgentRuntime,
    gossip: &Gossip,
    api: &shoal_serve_core::state::Api,
) {
    let own = api.routes.floating.own.subscribe();
    tokio::spawn(shoal_proxy::floating::report(me.node, feed.clone(), own));
    floating.start(shoal_floating::Parts {
        identity: me.clone(),
        window: agent.window.clone(),
        gossip: gossip.clone(),
        report: api.routes.floating.own.clone(),
    });
}

/// Starts the agent's router of private networks, and reports the instances that fail their neighbours.
pub fn route(
    agent: &AgentRuntime,
    masters: Channels,
    feed: &Feed,
    dataplane: &Supervisor,
    gossip: &Gossip,
    stop: &Stop,
) {
    let reporter = feed.clone();
    let (refusals, mut found) = watch::channel(Vec::<private::Refusal>::new());
    tokio::spawn(async move {
        while found.changed().await.is_ok() {
            let all = found.borrow_and_update().clone().into_iter();
            let all = all.map(|it| Failure {
                service: it.service,
                error: it.error,
                ..Failure::default()
            });
            reporter.report(|it| it.failed_neighbours = all.collect());
        }
    });
    let Channels { table, report } = masters;
    let (config, status) = dataplane.component::<shoal_dataplane::components::Networks>();
    let (mut configured, router) = (config.subscribe(), feed.router.clone());
    tokio::spawn(async move {
        while configured.changed().await.is_ok() {
            let own = (configured.borrow().as_ref())
                .map(|it| if it.is_detached { 0 } else { it.gateway });
            router.send_if_modified(|old| std::mem::replace(old, own) != own);
        }
    });
    let channels = private::Channels {
        table,
        report,
        refusals,
        config,
        status,
        members: gossip.watch_members(),
    };
    tokio::spawn(private::follow(
        agent.networks.clone(),
        channels,
        stop.clone(),
    ));
}

/// Where an agent learns the table of private networks.
pub fn sources(me: &shoal_peer::Identity, window: &AgentHandle) -> Sources {
    Sources {
        identity: me.clone(),
        boot: shoal_keeper::BootId::current().map_or(0, |it| it.0 as u64),
        site: window.site.clone(),
        is_remote: window.info.is_confined(),
    }
}

/// The addresses on which to publish ports. If one is a wildcard that includes the other, only the
/// wildcard is returned, because Linux cannot bind the same port on both.
fn addresses(own: IpAddr, extra: Option<IpAddr>) -> Vec<IpAddr> {
    let includes =
        |a: IpAddr, b: IpAddr| a == b || (a.is_unspecified() && (a.is_ipv6() || b.is_ipv4()));
    match extra {
        Some(extra) if includes(extra, own) => vec![extra],
        Some(extra) if !includes(own, extra) => vec![own, extra],
        Some(_) | None => vec![own],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_listed_by_their_secret_names() {
        let root = tempfile::tempdir().unwrap();
        std::fs::create_dir(root.path().join("shop")).unwrap();
        for name in ["shop/db", "key", "not a name"] {
            std::fs::write(root.path().join(name), "x").unwrap();
        }
        assert_eq!(secret_files(root.path()), ["/key", "/shop/db"]);
        assert!(secret_files(&root.path().join("none")).is_empty());
    }
}
