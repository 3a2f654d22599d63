//! Targeted faults: a leader is partitioned from its peers, a voter crashes right after it votes,
//! and an agent crashes as its task starts.

use std::collections::BTreeMap;
use std::time::Duration;

use shoal_api::{Instant, Prng, RaftId, Term};
use shoal_quorum::Batch;

use crate::faults::{Fault, Planned};
use crate::network::{Host, Network, Out};

/// The state of the active targeted faults.
#[derive(Debug)]
pub struct Aimed {
    /// The partitioned leaders, by fault number.
    deposed: BTreeMap<usize, Host>,
    /// The number of active ambushes on voters.
    ambushes: u32,
    /// The number of active ambushes on agents.
    agents: u32,
    /// The term and the vote that each host wrote last.
    votes: BTreeMap<Host, (Term, Option<RaftId>)>,
    rng: Prng,
}

impl Aimed {
    /// Creates the state without active faults.
    pub fn new(rng: Prng) -> Aimed {
        Aimed {
            deposed: BTreeMap::new(),
            ambushes: 0,
            agents: 0,
            votes: BTreeMap::new(),
            rng,
        }
    }

    /// Applies the beginning or the end of a targeted fault. The hosts below `masters` are the
    /// masters.
    pub fn strike<P: Clone>(
        &mut self,
        (number, planned, begins): (usize, &Planned, bool),
        (leader, masters): (Option<Host>, usize),
        now: Instant,
        network: &mut Network<P>,
        out: &mut Out<P>,
    ) {
        let waits = match planned.fault {
            Fault::Ambush => Some(&mut self.ambushes),
            Fault::AmbushAgents => Some(&mut self.agents),
            Fault::Crash { .. }
            | Fault::Pause { .. }
            | Fault::Split { .. }
            | Fault::Deaf { .. }
            | Fault::Storm { .. }
            | Fault::SlowDisk { .. }
            | Fault::Reset { .. }
            | Fault::Echo { .. }
            | Fault::Clock { .. }
            | Fault::Storage { .. }
            | Fault::Depose => None,
        };
        if let Some(waits) = waits {
            *waits = if begins { *waits + 1 } else { *waits - 1 };
        }
        if planned.fault != Fault::Depose {
            return;
        }
        let deposed = if begins {
            leader.inspect(|leader| {
                self.deposed.insert(number, *leader);
            })
        } else {
            self.deposed.remove(&number)
        };
        let Some(deposed) = deposed else { return };
        for other in (0..masters).map(Host).filter(|other| *other != deposed) {
            network.set_cut(now, (deposed, other), begins, out);
            network.set_cut(now, (other, deposed), begins, out);
        }
    }

    /// Records that a host's write is durable. Returns the time of the resulting crash, if there is
    /// one.
    pub fn written(&mut self, host: Host, batch: &Batch, now: Instant) -> Option<Instant> {
        let state = batch.hard_state?;
        let vote = (state.term, state.vote);
        let before = self.votes.insert(host, vote);
        if self.ambushes == 0 || before == Some(vote) || !self.rng.chance(500) {
            return None;
        }
        Some(now + Duration::from_micros(self.rng.below(8_000)))
    }

    /// Records that an agent starts a process. Returns the time of the resulting crash, if there is
    /// one.
    pub fn started(&mut self, now: Instant) -> Option<Instant> {
        if self.agents == 0 || !self.rng.chance(300) {
            return None;
        }
        Some(now + Duration::from_micros(self.rng.below(2_000)))
    }

    /// Draws the downtime of a host that crashed in an ambush.
    pub fn back(&mut self, is_agent: bool) -> Duration {
        let most = match (is_agent, self.rng.chance(500)) {
            (false, _) | (true, true) => 100,
            (true, false) => 25_000,
        };
        Duration::from_millis(5 + self.rng.below(most))
    }
}
