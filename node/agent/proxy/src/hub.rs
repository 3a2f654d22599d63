//! A master's side of the connections for routes: sends routes to agents, and collects their reports.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use shoal_api::NodeId;
use shoal_host::telemetry::metrics::{catalogue, gauge};
use shoal_peer::Connection;
use shoal_site::fault::Fault;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::limits;
use crate::protocol::{Failure, Forwarding, Greeting, Routes};
use crate::reports::Reports;

/// The routes that one master offers, and the failures that agents have reported to it.
#[derive(Debug, Default)]
pub struct Hub {
    /// Encoded once for all agents. `None` while this master cannot keep them current.
    routes: watch::Sender<Option<Bytes>>,
    reports: Reports<(Arc<[Failure]>, Vec<Fault>)>,
    /// The same for private networks.
    pub networks: crate::networks::Hub,
    /// The problems of agents with forwarding logs and metrics.
    pub forwarding: Reports<Forwarding>,
    /// The holders of floating addresses.
    pub floating: crate::floating::Hub,
}

impl Hub {
    /// Sends routes to all followers, if they have changed.
    pub fn offer(&self, routes: &Routes) {
        let encoded = Bytes::from(routes.encode_to_vec());
        if encoded.len() > limits::ROUTES_BYTES {
            let bytes = encoded.len();
            return tracing::error!(bytes, "the routes of published ports are too large to send");
        }
        self.routes.send_if_modified(|offered| {
            let previous = offered.replace(encoded);
            previous != *offered
        });
    }

    /// Disconnects all followers. They keep their routes and dial another master.
    pub fn withdraw(&self) {
        self.routes.send_replace(None);
        self.networks.withdraw();
    }

    /// The ports that agents cannot publish, by node.
    pub fn failures(&self) -> BTreeMap<NodeId, Arc<[Failure]>> {
        self.reports
            .by_node()
            .iter()
            .map(|(node, it)| (*node, Arc::clone(&it.0)))
            .collect()
    }

    /// The faults that a member of a site has reported.
    pub fn site_faults(&self, node: NodeId) -> Vec<Fault> {
        self.reports
            .get(node)
            .map(|it| it.1.clone())
            .unwrap_or_default()
    }

    /// Serves one agent. The offered routes must come from a linearizable read that began after it connected.
    pub async fn serve(self: Arc<Self>, mut connection: Connection) {
        let greeting = connection.receive::<Greeting>();
        let Ok(Ok(greeting)) = timeout(shoal_peer::limits::PEER_HANDSHAKE, greeting).await else {
            return;
        };
        if let Some(report) = greeting.forwarding {
            return crate::forwarding::hold_report(&self.forwarding, connection, report).await;
        }
        let certificate = connection.peer.certificate.as_ref();
        if certificate.is_some_and(|it| it.identity.site.is_some()) && !is_open_to_sites(&greeting)
        {
            return;
        }
        let open = gauge(&catalogue::PEER_CONNECTIONS, &[connection.purpose.label()]);
        open.increment(1.0);
        match (greeting.follows, greeting.network) {
            (true, None) => self.send_routes(connection).await,
            (false, None) => match greeting.floating {
                Some(report) => self.floating.hold_report(connection, report).await,
                None => {
                    self.hold_report(connection, greeting.failures, greeting.faults)
                        .await
                }
            },
            (true, Some(_)) => self.networks.send_table(connection).await,
            (false, Some(report)) => self.networks.hold_report(connection, report).await,
        }
        open.decrement(1.0);
    }

    async fn send_routes(&self, mut connection: Connection) {
        let mut routes = self.routes.subscribe();
        loop {
            let Some(newest) = routes.borrow_and_update().clone() else {
                return;
            };
            if connection.writer.write(&mut vec![newest]).await.is_err() {
                return;
            }
            tokio::select! {
                _ = routes.changed() => {}
                _ = connection.reader.next() => return,
            }
        }
    }

    async fn hold_report(
        &self,
        mut connection: Connection,
        mut failures: Vec<Failure>,
        faults: Vec<Fault>,
    ) {
        let faults = faults.into_iter().take(shoal_site::limits::FAULTS);
        let faults = faults
            .map(|it| Fault::new(it.kind(), &it.subject, it.port, &it.error))
            .collect();
        failures.truncate(limits::ROUTES_FAILURES);
        for failure in &mut failures {
            let printable = failure.error.chars().filter(|c| !c.is_control());
            failure.error = printable.take(limits::ROUTES_FAILURE_CHARS).collect();
        }
        let (node, closed) = (connection.peer.node, connection.reader.next());
        self.reports
            .hold(node, (failures.into(), faults), closed)
            .await;
    }
}

/// The routes and the table list the instances of the whole cluster, which an agent of a remote site must not learn.
fn is_open_to_sites(greeting: &Greeting) -> bool {
    !greeting.follows
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_agent_of_a_remote_site_may_report_but_not_follow() {
        let is_open = |(follows, is_network): (bool, bool)| {
            is_open_to_sites(&Greeting {
                follows,
                network: is_network.then(Default::default),
                ..Greeting::default()
            })
        };
        let greetings = [(false, true), (true, true), (true, false), (false, false)];
        assert_eq!(greetings.map(is_open), [true, false, false, true]);
    }
}
