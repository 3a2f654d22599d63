//! The proxy's part in a floating address: where it listens, how well it serves, and the reports to masters.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use shoal_api::AgentInfo;
use shoal_master::State;
use shoal_peer::{Connection, Identity};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;

pub use crate::protocol::FloatingReport as Report;
use crate::protocol::Greeting;
use crate::reports::Reports;
use crate::{follow, limits};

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

/// Keeps every master informed until it is dropped. It dials none unless the agent is the holder or has a problem.
pub async fn report(
    me: Identity,
    mut masters: follow::Masters,
    mut own: watch::Receiver<Option<Report>>,
) {
    loop {
        let floating = own.borrow_and_update().clone();
        let floating =
            floating.filter(|it| it.holder == Some(me.node.into()) || it.problem.is_some());
        let greeting = Greeting {
            floating,
            ..Greeting::default()
        };
        let all = masters.borrow_and_update().clone();
        let mut connections = JoinSet::new();
        for master in all.into_iter().filter(|_| greeting.floating.is_some()) {
            connections.spawn(follow::hold_report(me.clone(), master, greeting.clone()));
        }
        tokio::select! {
            Ok(()) = own.changed() => {}
            Ok(()) = masters.changed() => {}
            else => return,
        }
    }
}

/// The reports that a node has.
#[derive(Debug, Default)]
pub struct Hub {
    /// That of its own agent.
    pub own: watch::Sender<Option<Report>>,
    /// On a master, those of the agents, with the time of their arrival.
    received: Reports<(Instant, Arc<Report>)>,
}

impl Hub {
    /// The reports of connected agents, newest first.
    pub fn reports<'a>(&self, state: &'a State) -> Vec<(&'a AgentInfo, Arc<Report>)> {
        let mut received = Vec::from_iter(self.received.by_node());
        received.sort_by_key(|(_, it)| it.0);
        let connected = received.iter().rev().filter_map(|(node, it)| {
            let row = state.offers.agent(state.offers.agent_of(*node)?)?;
            row.is_connected().then(|| (&*row.info, Arc::clone(&it.1)))
        });
        connected.collect()
    }

    /// Keeps a report for as long as its connection is open.
    pub(crate) async fn hold_report(&self, mut connection: Connection, mut report: Report) {
        let node = connection.peer.node;
        report.holder.take_if(|it| *it != node.into());
        report.problem = report.problem.map(|text| {
            text.chars()
                .filter(|it| !it.is_control())
                .take(limits::ROUTES_FAILURE_CHARS)
                .collect()
        });
        let (entry, closed) = ((Instant::now(), Arc::new(report)), connection.reader.next());
        self.received.hold(node, entry, closed).await;
    }
}
