//! How a node finds other members: seeds, a seed file and multicast DNS.

use shoal_agent_shell::runtime::AgentHandle;
use shoal_api::{HostPort, Prng};
use shoal_config::node::NodeConfig;
use shoal_gossip_shell::gossip::memory::Memory;
use shoal_gossip_shell::gossip::{self, Gossip, mdns};
use tokio::sync::watch;

/// The configured seed addresses, plus those of remembered members unless this node has left the
/// cluster.
pub fn whom_to_join(config: &NodeConfig, memory: &Memory) -> Vec<HostPort> {
    let mut addresses = config.join.clone();
    if memory.left && !config.serf.rejoin_after_leave {
        tracing::info!(
            "this node left the cluster permanently; not rejoining previously known members"
        );
        return addresses;
    }
    addresses.extend(memory.addresses());
    addresses
}

/// Starts the discovery of members that may appear later.
pub fn discover(config: &NodeConfig, gossip: &Gossip, rng: &Prng) {
    if let Some(file) = &config.join_file {
        tokio::spawn(gossip::join_file::watch(gossip.clone(), file.clone()));
    }
    for interface in &config.mdns {
        let (scope, rng) = (
            mdns::Scope::Cluster(interface.clone()),
            rng.child(interface),
        );
        tokio::spawn(mdns::serve(
            gossip.clone(),
            scope,
            config.gossip_label(),
            rng,
        ));
    }
}

/// Searches the LAN for missing members of the agent's site. An agent that only has a `site`
/// attribute, and is not a member of a site, does not search.
pub fn discover_neighbours(config: &NodeConfig, window: &AgentHandle, gossip: &Gossip, rng: &Prng) {
    if !config.site_discovery || !config.mdns.is_empty() || window.info.site().is_none() {
        return;
    }
    let (sender, neighbours) = watch::channel(Vec::new());
    let (label, rng) = (config.gossip_label(), rng.child("mdns"));
    tokio::spawn(mdns::serve_site(gossip.clone(), neighbours, label, rng));
    let (mut views, is_remote) = (window.site.clone(), window.info.is_confined());
    views.mark_changed();
    tokio::spawn(async move {
        while views.changed().await.is_ok() {
            let view = views.borrow_and_update().clone();
            let view =
                view.filter(|it| is_remote || !it.services.is_empty() || !it.jobs.is_empty());
            sender.send_replace(view.iter().flat_map(|it| it.plan.nodes()).collect());
        }
    });
}
