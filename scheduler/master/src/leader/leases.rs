//! Expires the leases of disconnected agents, and closes the sessions and streams of failed masters.
//!
//! An agent whose lease expires is marked unreachable. This module calls that *removal*, as Mesos does.
//! A new leader restarts every timer, which can only extend a lease.

use std::collections::BTreeMap;
use std::time::Duration;

use shoal_api::{AgentId, Bug, Instant, NodeId};
use shoal_offers::{DisconnectCause, OffersCommand, Presence};

use super::TICK;
use crate::ledger::built_in::BUILT_IN_HOLDER;
use crate::ledger::state::{LedgerCommand, State};
use crate::replication::Replica;
use crate::replication::proposals::Decision;

/// The fewest disconnected agents that count as a mass outage, which pauses removal. Ours.
const OUTAGE_MIN_AGENTS: usize = 5;
/// A mass outage must also affect more than one in this many agents. Ours.
const OUTAGE_DIVISOR: usize = 5;
/// The longest pause of removal. Ours.
const PAUSE_MAX: Duration = Duration::from_secs(600);

/// One agent without a session.
#[derive(Clone, Copy, Debug)]
struct Watch {
    since: Instant,
    restarting: Duration,
    ending: bool,
}

/// The timers of disconnected agents and failed masters.
#[derive(Debug, Default)]
pub(crate) struct Leases {
    watches: BTreeMap<AgentId, Watch>,
    dead_masters: BTreeMap<NodeId, Instant>,
    paused_since: Option<Instant>,
    /// The earliest time of the next removal under `removal_rate`.
    next_removal: Instant,
}

impl Leases {
    /// Starts a timer for each disconnected agent in the ledger.
    pub(crate) fn from_ledger(state: &State, now: Instant) -> Leases {
        let mut leases = Leases::default();
        for (agent, row) in state.offers.agents() {
            leases.follow(agent, row.presence, now);
        }
        leases
    }

    /// Starts or stops an agent's timer after its presence has changed.
    pub(crate) fn follow(&mut self, agent: AgentId, presence: Presence, now: Instant) {
        match presence {
            Presence::Connected { .. }
            | Presence::Full { .. }
            | Presence::ReadOnly { .. }
            | Presence::ShuttingDown { .. }
            | Presence::Unreachable { .. } => self.forget(agent),
            Presence::Disconnected { restarting, .. } => {
                let watch = Watch {
                    since: now,
                    restarting: restarting.unwrap_or_default(),
                    ending: false,
                };
                self.watches.insert(agent, watch);
            }
        }
    }

    pub(crate) fn forget(&mut self, agent: AgentId) {
        self.watches.remove(&agent);
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.paused_since.is_some()
    }

    /// Ends the expired leases, unless a mass outage has paused removal.
    pub(super) fn tick(&mut self, replica: &mut Replica) {
        self.watch_masters(replica);
        let away = self.watches.len();
        let many = away >= OUTAGE_MIN_AGENTS
            && away * OUTAGE_DIVISOR > replica.state.offers.agents().count();
        self.paused_since = many.then(|| self.paused_since.unwrap_or(replica.now));
        let pause = self.paused_since.map(|since| replica.now.since(since));
        if pause.is_some_and(|it| it < PAUSE_MAX) || replica.config.bugs.has(Bug::LeasesForever) {
            return;
        }
        let tuning = &replica.config.tuning;
        let rate = tuning.removal_rate;
        let mut over = Vec::new();
        let next_removal = &mut self.next_removal;
        // Unused rate does not accumulate into a burst.
        if replica.now.since(*next_removal) > TICK {
            *next_removal = replica.now;
        }
        for (agent, watch) in &mut self.watches {
            let Some(row) = replica.state.offers.agent(*agent) else {
                continue;
            };
            // Gossip can only have an outdated entry for an agent of a remote site.
            let has_failed = replica.members.has_failed(row.info.node) && !row.info.is_confined();
            let timeout = match has_failed {
                true => tuning.lease_failed,
                false => tuning.lease_alive,
            };
            let due = replica.now.since(watch.since) >= timeout + watch.restarting;
            if due && !watch.ending && (rate.is_none() || *next_removal <= replica.now) {
                if let Some(rate) = rate {
                    *next_removal = *next_removal + rate.interval();
                }
                watch.ending = true;
                over.push((*agent, row.epoch));
            }
        }
        for (agent, epoch) in over {
            replica.stats.leases_ended += 1;
            let command = OffersCommand::LeaseEnded { agent, epoch };
            replica.submit_decision(LedgerCommand::Offers(command), Decision::Other);
        }
    }

    /// Closes the streams of a master that gossip reports as failed at once, and its sessions after `redial`.
    fn watch_masters(&mut self, replica: &mut Replica) {
        for node in Vec::from_iter(replica.state.charter.masters().map(|info| info.node)) {
            let gone = node != replica.config.node
                && node != BUILT_IN_HOLDER
                && replica.members.has_failed(node);
            if !gone {
                self.dead_masters.remove(&node);
                continue;
            }
            let first = !self.dead_masters.contains_key(&node);
            let since = *self.dead_masters.entry(node).or_insert(replica.now);
            if first {
                for (framework, stream) in replica.state.streams_of(node) {
                    let cause = DisconnectCause::HolderDied;
                    let command = OffersCommand::Disconnected {
                        framework,
                        stream,
                        cause,
                    };
                    replica.submit_decision(LedgerCommand::Offers(command), Decision::Other);
                }
            }
            if replica.now.since(since) >= replica.config.tuning.redial {
                self.dead_masters.insert(node, replica.now);
                for (agent, epoch) in replica.state.sessions_of(node) {
                    let command = OffersCommand::SessionClosed {
                        agent,
                        epoch,
                        restarting: None,
                    };
                    replica.submit_decision(LedgerCommand::Offers(command), Decision::Other);
                }
            }
        }
    }
}
