//! The offers that frameworks hold, by the stream that delivered them.

use std::collections::{BTreeMap, BTreeSet};

use shoal_api::OfferId;
use shoal_api::notice::Notice;
use shoal_master::Conn;

use super::Cluster;
use crate::invariants::Fact;
use crate::network::Host;

/// The open streams, each with its master and its unanswered offers.
#[derive(Debug, Default)]
pub(super) struct Handed {
    streams: BTreeMap<Conn, (Host, BTreeSet<OfferId>)>,
}

impl Handed {
    /// Records a notice that a master sends on a stream.
    pub(super) fn told(&mut self, host: Host, conn: Conn, notice: &Notice) {
        let (_, held) = self
            .streams
            .entry(conn)
            .or_insert_with(|| (host, BTreeSet::new()));
        match notice {
            Notice::Offers(offers) => held.extend(offers.iter().map(|made| made.offer.id)),
            Notice::Rescind(id) => {
                held.remove(id);
            }
            Notice::Subscribed { .. }
            | Notice::Heartbeat
            | Notice::InverseOffers(_)
            | Notice::RescindInverse(_)
            | Notice::Operation(_)
            | Notice::Changed(_)
            | Notice::Failure { .. }
            | Notice::ExecutorEnded { .. }
            | Notice::Words { .. }
            | Notice::Update(_)
            | Notice::Error(_) => {}
        }
    }

    /// A framework answers offers.
    pub(super) fn answered(&mut self, offers: &[OfferId]) {
        for (_, held) in self.streams.values_mut() {
            for id in offers {
                held.remove(id);
            }
        }
    }

    /// Records that a stream has closed.
    pub(super) fn closed(&mut self, conn: Conn) {
        self.streams.remove(&conn);
    }

    /// Records that a master has died, which closes its streams.
    pub(super) fn died(&mut self, host: Host) {
        self.streams.retain(|_, (holder, _)| *holder != host);
    }
}

impl Cluster {
    /// Checks, after a master has emitted all its outputs, that none of its streams holds an offer
    /// that its ledger lacks.
    pub(super) fn check_handed(&mut self, host: Host) {
        let Some(machine) = &self.masters[host.0].machine else {
            return;
        };
        let offers = &machine.state().offers;
        let gone = self
            .handed
            .streams
            .iter()
            .find_map(|(conn, (holder, held))| {
                let mut gone = held.iter().filter(|id| offers.offer(**id).is_none());
                (*holder == host).then(|| gone.next().map(|id| (*conn, *id)))?
            });
        if let Some((conn, id)) = gone {
            let index = machine.applied();
            self.tell(&Fact::Unrescinded(format!(
                "master {} is at {index}, where offer {id} is gone, and stream {} does not know",
                host.0, conn.0
            )));
        }
    }
}
