//! The proxy's part in a floating address: where it listens, how well it serves, and the reports to masters.

use std::net::{IpAddr, Ipv4Addr};

use shoal_api::NodeId;
use tokio::sync::watch;

use crate::follow::Feed;
pub use crate::protocol::FloatingReport as Report;

/// Connects the proxy to the election.
#[derive(Debug)]
pub struct Channels {
    /// The floating address. Every candidate listens on it in advance, so a new holder serves at once.
    pub address: watch::Receiver<Option<Ipv4Addr>>,
    /// What the agent serves.
    pub serving: watch::Sender<Serving>,
}

/// What the proxy knows about its agent's fitness to hold the address.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Serving {
    /// The published ports on which the data plane listens. The ingress counts as one.
    pub ports: u16,
    /// Whether the routes list the agent as drained.
    pub is_drained: bool,
}

/// The addresses to listen on. A wildcard includes the floating address.
pub(crate) fn listen_on(own: &[IpAddr], floating: Option<Ipv4Addr>) -> Vec<IpAddr> {
    let is_extra = |address: &IpAddr| own.iter().all(|it| it != address && !it.is_unspecified());
    own.iter()
        .copied()
        .chain(floating.map(IpAddr::V4).filter(is_extra))
        .collect()
}

/// Reports to the masters while the agent is the holder or has a problem.
pub async fn report(me: NodeId, feed: Feed, mut own: watch::Receiver<Option<Report>>) {
    while own.changed().await.is_ok() {
        let floating = own.borrow_and_update().clone();
        let floating = floating.filter(|it| it.holder == Some(me.into()) || it.problem.is_some());
        feed.report(|it| it.floating = floating);
    }
}
