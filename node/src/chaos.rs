//! Connects a node to fault injection.

use std::os::fd::OwnedFd;
use std::sync::Arc;

use shoal_chaos::{Host, Injector};
use shoal_config::node::NodeConfig;
use shoal_serve_core::state::Api;

/// Starts the node's injector. It runs even without `chaos`, to end the faults from before a restart.
pub fn start(api: &Api, config: &NodeConfig, lifeline: Option<&Arc<OwnedFd>>) {
    let host = Host {
        is_enabled: config.chaos.is_enabled,
        is_supervised: config.chaos.is_supervised,
        data: config.data.clone(),
        address: config.gossip_advertise.ip(),
        ports: vec![config.gossip_advertise.port(), config.peer.advertise.port],
        masters: config
            .masters
            .iter()
            .map(|it| it.host.to_string())
            .collect(),
        lifeline: lifeline.map(Arc::downgrade).unwrap_or_default(),
    };
    api.chaos.get_or_init(|| Injector::start(host));
}
