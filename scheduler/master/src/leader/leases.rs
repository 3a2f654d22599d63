//! Expires the leases of disconnected agents, and closes the sessions and streams of failed masters.
//!
//! A new leader restarts every timer, which can only extend a lease.

use std::collections::BTreeMap;
use std::time::Duration;

use shoal_api::{AgentId, Instant, NodeId, Plant};
use shoal_offers::{DisconnectCause, OffersCommand, Presence};

use super::LOOK;
use crate::ledger::built_in::RUNS_HOLDER;
use crate::ledger::state::{LedgerCommand, State};
use crate::master::Master;
use crate::replication::proposals::{Decision, Waiter};

/// The fewest disconnected agents that count as a mass outage, which pauses removal. Ours.
const VANISH_LEAST: usize = 5;
/// A mass outage must also affect more than one in this many agents. Ours.
const VANISH_PART: usize = 5;
/// The longest pause of removal. Ours.
const PAUSE_MOST: Duration = Duration::from_secs(600);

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
    pub(crate) fn over(state: &State, now: Instant) -> Leases {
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
            | Presence::Unreachable { .. } => {
                self.watches.remove(&agent);
            }
            Presence::Disconnected { restarting, .. } => {
                let restarting = restarting.unwrap_or_default();
                self.watches.insert(
                    agent,
                    Watch {
                        since: now,
                        restarting,
                        ending: false,
                    },
                );
            }
        }
    }

    pub(crate) fn forget(&mut self, agent: AgentId) {
        self.watches.remove(&agent);
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.paused_since.is_some()
    }
}

impl Master {
    /// Ends the expired leases, unless a mass outage has paused removal.
    pub(crate) fn keep_leases(&mut self) {
        self.watch_masters();
        let Some(lead) = &mut self.lead else { return };
        let away = lead.leases.watches.len();
        let many = away >= VANISH_LEAST && away * VANISH_PART > self.state.offers.agents().count();
        lead.leases.paused_since = many.then(|| lead.leases.paused_since.unwrap_or(self.now));
        if lead
            .leases
            .paused_since
            .is_some_and(|since| self.now.since(since) < PAUSE_MOST)
        {
            return;
        }
        if self.config.plants.has(Plant::LeasesForever) {
            return;
        }
        let tuning = &self.config.tuning;
        let rate = tuning.removal_rate;
        let mut over = Vec::new();
        let Leases {
            watches,
            next_removal,
            ..
        } = &mut lead.leases;
        // Unused rate does not accumulate into a burst.
        if self.now.since(*next_removal) > LOOK {
            *next_removal = self.now;
        }
        for (agent, watch) in watches {
            let Some(row) = self.state.offers.agent(*agent) else {
                continue;
            };
            // Gossip can only have an outdated entry for an agent of a remote site.
            let has_failed = self.members.has_failed(row.info.node) && !row.info.is_confined();
            let patience = match has_failed {
                true => tuning.lease_failed,
                false => tuning.lease_alive,
            };
            let due = self.now.since(watch.since) >= patience + watch.restarting;
            if due && !watch.ending && (rate.is_none() || *next_removal <= self.now) {
                if let Some(rate) = rate {
                    *next_removal = *next_removal + rate.interval();
                }
                watch.ending = true;
                over.push((*agent, row.epoch));
            }
        }
        for (agent, epoch) in over {
            self.stats.leases_ended += 1;
            let command = OffersCommand::LeaseEnded { agent, epoch };
            self.submit(
                LedgerCommand::Offers(command),
                Waiter::Decision(Decision::Other),
            );
        }
    }

    /// Closes the streams of a master that gossip reports as failed at once, and its sessions after `redial`.
    fn watch_masters(&mut self) {
        let nodes: Vec<NodeId> = self.state.charter.masters().map(|info| info.node).collect();
        for node in nodes {
            let gone =
                node != self.config.node && node != RUNS_HOLDER && self.members.has_failed(node);
            let Some(lead) = &mut self.lead else { return };
            if !gone {
                lead.leases.dead_masters.remove(&node);
                continue;
            }
            let first = !lead.leases.dead_masters.contains_key(&node);
            let since = *lead.leases.dead_masters.entry(node).or_insert(self.now);
            if first {
                for (framework, stream) in self.state.streams_of(node) {
                    let cause = DisconnectCause::HolderDied;
                    let command = OffersCommand::Disconnected {
                        framework,
                        stream,
                        cause,
                    };
                    self.submit(
                        LedgerCommand::Offers(command),
                        Waiter::Decision(Decision::Other),
                    );
                }
            }
            if self.now.since(since) >= self.config.tuning.redial {
                if let Some(lead) = &mut self.lead {
                    lead.leases.dead_masters.insert(node, self.now);
                }
                for (agent, epoch) in self.state.sessions_of(node) {
                    let command = OffersCommand::SessionClosed {
                        agent,
                        epoch,
                        restarting: None,
                    };
                    self.submit(
                        LedgerCommand::Offers(command),
                        Waiter::Decision(Decision::Other),
                    );
                }
            }
        }
    }
}
