//! Detects a tunnel that loses its traffic, minutes before its session expires.
//!
//! Idle tunnels take turns to carry a probe. That finds a closed port at the same cost for any number of peers.

use std::collections::{BTreeMap, BTreeSet};

use shoal_wireguard::Status;

use crate::limits::{IDLE_TUNNEL_CHECKS, SILENT_CHECKS, SILENT_PROBES};

/// A keepalive, which gets no reply.
const KEEPALIVE_BYTES: u64 = 32;

/// The traffic of the tunnels. An address is that of a peer's router.
#[derive(Debug, Default)]
pub(super) struct Silence {
    traffic: BTreeMap<u32, Traffic>,
    checks: u64,
    /// The idle tunnel that was probed last.
    turn: Option<u32>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Traffic {
    sent: u64,
    received: u64,
    /// The checks since the first data that got no reply.
    unanswered: u32,
}

impl Silence {
    /// Reads the counters, and returns the peers to probe.
    pub fn check(&mut self, status: &Status) -> BTreeSet<u32> {
        let before = std::mem::take(&mut self.traffic);
        let mut idle = BTreeSet::new();
        for peer in &status.peers {
            let (sent, received) = (peer.sent_bytes, peer.received_bytes);
            let old = before.get(&peer.address).copied().unwrap_or_default();
            let is_waiting = received <= old.received
                && (old.unanswered > 0 || sent > old.sent + KEEPALIVE_BYTES);
            let unanswered = u32::from(is_waiting) * old.unanswered.saturating_add(1);
            let traffic = Traffic {
                sent,
                received,
                unanswered,
            };
            self.traffic.insert(peer.address, traffic);
            idle.extend((received == old.received && !is_waiting).then_some(peer.address));
        }
        let up = status.peers.iter().filter(|it| !it.down);
        let suspects = up.map(|it| it.address).filter(|it| self.is_suspect(*it));
        let mut probes = BTreeSet::from_iter(suspects.take(SILENT_PROBES));
        self.checks += 1;
        if self.checks.is_multiple_of(IDLE_TUNNEL_CHECKS) {
            // Each agent starts at its own address, so that they probe different peers.
            let last = self.turn.unwrap_or(status.address);
            let next = idle.iter().find(|it| **it > last).or(idle.first());
            self.turn = next.copied().or(self.turn);
            probes.extend(next);
        }
        probes
    }

    /// Whether traffic has been unanswered long enough that one lost probe marks the tunnel as
    /// silent.
    pub fn is_suspect(&self, peer: u32) -> bool {
        (self.traffic.get(&peer)).is_some_and(|it| it.unanswered >= SILENT_CHECKS)
    }
}

#[cfg(test)]
mod tests {
    use shoal_wireguard::PeerStatus;

    use super::*;

    fn tunnels(count: u32) -> Status {
        let peer = |address| PeerStatus {
            address,
            ..PeerStatus::default()
        };
        Status {
            peers: (1..=count).map(peer).collect(),
            ..Status::default()
        }
    }

    #[test]
    fn only_data_without_a_reply_makes_a_suspect() {
        for (sent, received, expected) in [
            (0, 0, false),
            (KEEPALIVE_BYTES, 0, false),
            (60, 60, false),
            (60, 0, true),
        ] {
            let (mut silence, mut status) = (Silence::default(), tunnels(1));
            for check in 1..=SILENT_CHECKS {
                status.peers[0].sent_bytes += sent;
                status.peers[0].received_bytes += received;
                let is_suspect = silence.check(&status).contains(&1) && silence.is_suspect(1);
                let is_due = check == SILENT_CHECKS;
                assert_eq!(is_suspect, expected && is_due, "{sent} {received}");
            }
        }
    }

    #[test]
    fn idle_tunnels_take_turns_at_one_rate_for_any_number_of_peers() {
        for count in [2, 20, 2000] {
            let (mut silence, mut status) = (Silence::default(), tunnels(count));
            status.address = 1;
            let checks = 0..30 * IDLE_TUNNEL_CHECKS;
            let probed = Vec::from_iter(checks.flat_map(|_| silence.check(&status)));
            assert_eq!(probed, Vec::from_iter((1..=30).map(|it| it % count + 1)));
        }
    }
}
