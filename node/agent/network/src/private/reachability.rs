//! Finds the peers that this agent can no longer reach, without help from the masters.
//!
//! A client that waits for a response sends nothing, so only a probe reveals that its server's host is gone.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use shoal_wireguard::PeerStatus;

use crate::limits::{PEER_MISSES, PEER_PROBES};

/// The peers that share a network with a task of this agent, by the address of their router.
#[derive(Debug, Default)]
pub struct Reachability {
    peers: BTreeMap<Ipv4Addr, Peer>,
    round: u64,
}

#[derive(Debug, Default)]
struct Peer {
    /// The round of its last probe.
    probed: u64,
    received_bytes: u64,
    misses: u32,
}

impl Reachability {
    /// Sets the peers, and returns those that are unreachable.
    pub fn watch(&mut self, routers: BTreeSet<Ipv4Addr>) -> Vec<Ipv4Addr> {
        self.peers.retain(|router, _| routers.contains(router));
        let is_lost =
            |router: &Ipv4Addr| self.peers.entry(*router).or_default().misses >= PEER_MISSES;
        routers.into_iter().filter(is_lost).collect()
    }

    /// The peers to probe now. Those in doubt come first.
    pub fn next_round(&mut self) -> Vec<Ipv4Addr> {
        self.round += 1;
        let mut all = Vec::from_iter(&self.peers);
        all.sort_by_key(|(_, it)| (!(1..PEER_MISSES).contains(&it.misses), it.probed));
        all.into_iter()
            .take(PEER_PROBES)
            .map(|(router, _)| *router)
            .collect()
    }

    /// Records the result of a probe. Traffic excuses a lost probe, but only an answer brings a peer back.
    pub fn record(&mut self, tunnel: &PeerStatus, has_answered: bool) {
        let Some(peer) = self.peers.get_mut(&Ipv4Addr::from(tunnel.address)) else {
            return;
        };
        let was_lost = peer.misses >= PEER_MISSES;
        let is_alive = has_answered || (!was_lost && tunnel.received_bytes > peer.received_bytes);
        *peer = Peer {
            probed: self.round,
            received_bytes: tunnel.received_bytes,
            misses: if is_alive {
                0
            } else {
                peer.misses.saturating_add(1)
            },
        };
        if peer.misses == PEER_MISSES {
            tracing::warn!(
                peer = tunnel.name,
                "a peer is unreachable; resetting its connections"
            );
        } else if was_lost && is_alive {
            tracing::info!(peer = tunnel.name, "a peer is reachable again");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_is_lost_from_a_long_silence_until_its_next_answer() {
        let (mut all, mut tunnel) = (Reachability::default(), PeerStatus::default());
        let routers = BTreeSet::from([Ipv4Addr::from(tunnel.address)]);
        all.watch(routers.clone());
        for (rounds, bytes, has_answered, lost) in [
            (PEER_MISSES, 60, false, 0),
            (PEER_MISSES - 1, 0, false, 0),
            (1, 0, false, 1),
            (1, 60, false, 1),
            (1, 60, true, 0),
        ] {
            for _ in 0..rounds {
                assert_eq!(all.next_round().len(), 1);
                tunnel.received_bytes += bytes;
                all.record(&tunnel, has_answered);
            }
            assert_eq!(all.watch(routers.clone()).len(), lost);
        }
    }
}
