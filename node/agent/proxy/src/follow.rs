//! An agent's feed for routes: receives the routes and the table of private networks, and sends the agent's report.

use std::sync::Arc;

use prost::Message;
use shoal_api::HostPort;
use shoal_feed::{FeedRequest, Table};
use shoal_peer::feed::{Follower, LegacyStream, deliver};
use shoal_peer::limits::PEER_HANDSHAKE;
use shoal_peer::masters::Masters;
use tokio::sync::{Notify, watch};

use crate::protocol::{Greeting, NETWORKS, Networks, ROUTES, Routes};

/// Connects the parts of an agent to its feed. A clone shares the state.
#[derive(Clone, Debug)]
pub struct Feed {
    /// The peer addresses of all masters, the preferred one first.
    pub masters: watch::Receiver<Vec<HostPort>>,
    /// The masters' table of private networks, at first the stored one.
    pub networks: watch::Sender<Networks>,
    /// The address of the router through which the data plane forwards clients, or 0. `None` until it is known.
    pub router: watch::Sender<Option<u32>>,
    report: watch::Sender<Greeting>,
    reconnect: Arc<Notify>,
}

impl Feed {
    /// A feed with nothing to report.
    pub fn new(masters: watch::Receiver<Vec<HostPort>>) -> Feed {
        Feed {
            masters,
            networks: watch::Sender::default(),
            router: watch::Sender::default(),
            report: watch::Sender::default(),
            reconnect: Arc::default(),
        }
    }

    /// Changes a part of the report. While the report is not empty, the agent is connected to every master.
    pub fn report(&self, change: impl FnOnce(&mut Greeting)) {
        self.report.send_if_modified(|report| {
            let before = report.clone();
            change(report);
            before != *report
        });
    }

    pub(crate) fn repeat_report(&self) {
        self.report.send_modify(|_| ());
    }

    /// Replaces all connections, because an outage may have broken them unnoticed.
    pub fn reconnect(&self) {
        self.reconnect.notify_one();
    }

    /// Runs until it is dropped. Without `routes` it only reports. Tables stay unchanged while no master answers.
    ///
    /// Routes that give this agent's subnet to another wait until the router has left it.
    pub async fn run(&self, masters: Masters, routes: Option<&watch::Sender<Routes>>) {
        let tables = routes.map(|it| {
            vec![
                Table::of(&*it.borrow()),
                Table::of(&*self.networks.borrow()),
            ]
        });
        let (me, mut router) = (masters.me.node, self.router.subscribe());
        let stored = (self.networks.borrow().table.as_ref())
            .and_then(|it| Some(it.peer(me)?.subnet.address));
        let (latest, mut received) = watch::channel(Routes::default());
        let mut follower = Follower::new(
            masters,
            tables.unwrap_or_default(),
            Some(PEER_HANDSHAKE),
            legacy_streams,
        );
        let mut report = self.report.subscribe();
        report.mark_changed();
        loop {
            tokio::select! {
                (position, table) = follower.changed() => match position == ROUTES {
                    true => deliver(&table, &latest),
                    false => deliver(&table, &self.networks),
                },
                _ = router.changed() => {}
                _ = report.changed() => follower.report(&*report.borrow_and_update()),
                () = self.reconnect.notified() => follower.reconnect(),
            }
            let own = router.borrow().or(stored).unwrap_or(0);
            if let Some(routes) = routes
                && received.has_changed().is_ok_and(|it| it)
                && !received.borrow().contradicts(me, own)
            {
                routes.send_replace(received.borrow_and_update().clone());
            }
        }
    }
}

/// A master without the feed takes one table or one kind of report from each greeting.
fn legacy_streams(request: &FeedRequest) -> Vec<LegacyStream> {
    let mut rest =
        Greeting::decode(request.report.clone()).expect("this agent has encoded the report");
    let [mut network, mut forwarding, mut floating] = <[Greeting; 3]>::default();
    network.network = rest.network.take();
    forwarding.forwarding = rest.forwarding.take();
    floating.floating = rest.floating.take();
    // A master without the feed ignores these fields, so they must not cause a connection.
    rest.databases.clear();
    rest.failed_neighbours.clear();
    let reports = [rest, network, forwarding, floating]
        .into_iter()
        .filter(|it| it.encoded_len() > 0);
    let tables = (0..request.versions.len() as u32).map(|table| {
        let greeting = Greeting {
            follows: true,
            network: (table == NETWORKS).then(Default::default),
            ..Greeting::default()
        };
        (Some(table), greeting)
    });
    let all = tables.chain(reports.map(|it| (None, it)));
    all.map(|(table, greeting)| LegacyStream {
        greeting: Some(greeting.encode_to_vec().into()),
        table,
    })
    .collect()
}
