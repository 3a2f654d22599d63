//! Wires an agent to the proxy of its published ports.

use std::net::IpAddr;

use shoal_agent_shell::runtime::ExecutorConfig;
use shoal_api::FormatLevel;
use shoal_config::node::NodeConfig;
use shoal_gossip_shell::gossip::Gossip;
use shoal_gossip_shell::masters;
use shoal_host::stop::Stop;
use shoal_proxy::agent::{self, Settings};
use shoal_proxy::protocol::Routes;
use tokio::sync::watch;

/// Starts the proxy, which stops with the agent. Returns the sender for the routes of its site.
pub fn start(
    config: &NodeConfig,
    agent: &ExecutorConfig,
    gossip: &Gossip,
    stop: &Stop,
) -> watch::Sender<Routes> {
    let (sender, site_routes) = watch::channel(Routes::default());
    let settings = Settings {
        identity: agent.identity.clone(),
        info: agent.info.clone(),
        addresses: addresses(config.agent_http.bind.ip(), config.publish_extra_address),
        directory: agent.data.clone(),
        site_routes,
    };
    // Masters of release 0.1.0 serve no routes.
    let masters =
        masters::watch_supporting(gossip.watch_members(), agent.info.node, FormatLevel(2));
    tokio::spawn(agent::run(settings, masters, stop.clone()));
    sender
}

/// Both addresses, unless one includes the other. Linux cannot bind a port on both of those.
fn addresses(own: IpAddr, extra: Option<IpAddr>) -> Vec<IpAddr> {
    let includes =
        |a: IpAddr, b: IpAddr| a == b || (a.is_unspecified() && (a.is_ipv6() || b.is_ipv4()));
    match extra {
        Some(extra) if includes(extra, own) => vec![extra],
        Some(extra) if !includes(own, extra) => vec![own, extra],
        Some(_) | None => vec![own],
    }
}
