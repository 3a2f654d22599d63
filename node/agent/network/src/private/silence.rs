//! Detects a tunnel that loses its traffic, minutes before its session expires.

use std::collections::BTreeMap;

use shoal_wireguard::{PeerStatus, Status};

use crate::limits::SILENT_CHECKS;

/// A keepalive, which gets no reply.
const KEEPALIVE_BYTES: u64 = 32;

/// The traffic of each peer, by its address.
#[derive(Debug, Default)]
pub(super) struct Silence(BTreeMap<u32, Traffic>);

#[derive(Clone, Copy, Debug, Default)]
struct Traffic {
    sent: u64,
    received: u64,
    /// The checks since the first data that got no reply.
    unanswered: u32,
}

impl Silence {
    /// Probes the peers that have not replied to traffic, and returns those that are silent. It takes up to 3 s.
    pub async fn check(&mut self, status: Option<Status>) -> Option<Vec<PeerStatus>> {
        let mut status = status?;
        status.peers = Some(self.suspects(status.peers)).filter(|it| !it.is_empty())?;
        let probing = tokio::task::spawn_blocking(move || shoal_wireguard::probe(&status).ok());
        let probes = probing.await.ok()??.into_iter();
        Some(
            probes
                .filter(|it| it.largest.is_none())
                .map(|it| it.peer)
                .collect(),
        )
    }

    fn suspects(&mut self, mut peers: Vec<PeerStatus>) -> Vec<PeerStatus> {
        let before = std::mem::take(&mut self.0);
        peers.retain(|peer| {
            let (sent, received) = (peer.sent_bytes, peer.received_bytes);
            let old = before.get(&peer.address).copied().unwrap_or_default();
            let is_waiting = received <= old.received
                && (old.unanswered > 0 || sent > old.sent + KEEPALIVE_BYTES);
            let unanswered = if is_waiting {
                old.unanswered.saturating_add(1)
            } else {
                0
            };
            self.0.insert(
                peer.address,
                Traffic {
                    sent,
                    received,
                    unanswered,
                },
            );
            unanswered >= SILENT_CHECKS && !peer.down
        });
        peers
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_data_without_a_reply_causes_a_probe() {
        for (sent, received, expected) in
            [(0, 0, 0), (KEEPALIVE_BYTES, 0, 0), (60, 60, 0), (60, 0, 1)]
        {
            let (mut silence, mut peer, mut count) = (Silence::default(), PeerStatus::default(), 0);
            for _ in 0..SILENT_CHECKS {
                peer.sent_bytes += sent;
                peer.received_bytes += received;
                count += silence.suspects(vec![peer.clone()]).len();
            }
            assert_eq!(count, expected, "{sent} {received}");
        }
    }
}
