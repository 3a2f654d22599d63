//! The DNS listeners of a development cluster. They are a convenience, so a cluster also starts without them.

use std::net::{SocketAddr, TcpListener, UdpSocket};

use shoal_cli::say;
use shoal_config::settings::Settings;

/// Turns DNS off on each node whose port is taken.
pub fn skip_taken(nodes: &mut [Settings]) {
    for node in nodes {
        let Some(address) = node.dns else { continue };
        if let Err(error) = TcpListener::bind(address).and_then(|_| UdpSocket::bind(address)) {
            say(format_args!("shoal: not serving DNS on {address}: {error}"));
            node.dns = None;
        }
    }
}

/// The first address of a master that serves DNS.
pub fn address(nodes: &[Settings]) -> Option<SocketAddr> {
    let mut central = nodes.iter().filter(|node| node.site.is_none());
    central.find_map(|node| node.dns)
}
