//! The agents' reports about floating addresses.

use std::sync::Arc;

use shoal_api::{AgentInfo, NodeId};
use shoal_feed::Stamp;
use shoal_master::State;
use shoal_proxy::floating::Report;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::reports::{Reports, printable};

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

    pub(crate) fn store(&self, node: NodeId, stamp: Stamp, report: Option<Report>) {
        let entry = report.map(|mut report| {
            report.holder.take_if(|it| *it != node.into());
            report.problem = report.problem.as_deref().map(printable);
            (Instant::now(), Arc::new(report))
        });
        self.received.set(node, stamp, entry);
    }
}
