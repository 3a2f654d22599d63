//! Expires the leases of disconnected agents, and closes the sessions and streams of failed masters.
//!
//! An agent whose lease expires is marked unreachable. This module calls that *removal*, as Mesos does.
//! A new leader restarts every timer, which can only extend a lease. `outage` decides when many agents have
//! disconnected together.

use std::collections::BTreeMap;
use std::time::Duration;

use shoal_api::{AgentId, Bug, Instant, NodeId};
use shoal_builtin::services::OutagePhase;
use shoal_offers::{AgentRow, DisconnectCause, OffersCommand, Presence};

use super::TICK;
use super::outage::{Absence, OutageWatch};
use crate::ledger::built_in::BUILT_IN_HOLDER;
use crate::ledger::state::{LedgerCommand, State};
use crate::replication::Replica;
use crate::replication::proposals::Decision;

/// An agent that returns sooner has only changed its master, so its return is no sign of a heal. Ours.
const BRIEF_ABSENCE: Duration = Duration::from_secs(5);

/// One agent without a session.
#[derive(Clone, Copy, Debug)]
struct Watch {
    /// When this leader first saw it disconnected, in local time.
    since: Instant,
    /// When its session closed, in ledger time.
    closed: Instant,
    /// Whether it is outside the remote sites.
    is_local: bool,
    restarting: Duration,
    ending: bool,
}

/// The timers of disconnected agents and failed masters.
#[derive(Debug, Default)]
pub(crate) struct Leases {
    watches: BTreeMap<AgentId, Watch>,
    dead_masters: BTreeMap<NodeId, Instant>,
    outage: OutageWatch,
    is_paused: bool,
    /// The earliest time of the next removal under `removal_rate`.
    next_removal: Instant,
}

impl Leases {
    /// Starts a timer for each disconnected agent in the ledger.
    pub(crate) fn from_ledger(state: &State, now: Instant) -> Leases {
        let mut leases = Leases {
            outage: OutageWatch::from_ledger(state),
            ..Leases::default()
        };
        for (agent, row) in state.offers.agents() {
            leases.follow(agent, row, now);
        }
        leases
    }

    /// Starts or stops an agent's timer after its presence has changed.
    pub(crate) fn follow(&mut self, agent: AgentId, row: &AgentRow, now: Instant) {
        match row.presence {
            Presence::Connected { .. }
            | Presence::Full { .. }
            | Presence::ReadOnly { .. }
            | Presence::ShuttingDown { .. } => {
                let watch = self.watches.remove(&agent);
                if watch.is_some_and(|it| it.is_local && now.since(it.since) >= BRIEF_ABSENCE) {
                    self.outage.note_return(agent, now);
                }
            }
            Presence::Unreachable { .. } => self.forget(agent),
            Presence::Disconnected { since, restarting } => {
                let watch = Watch {
                    since: now,
                    closed: since,
                    is_local: !row.info.is_confined(),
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

    /// Whether a mass outage keeps leases from expiring.
    pub(crate) fn is_paused(&self) -> bool {
        self.is_paused
    }

    /// Ends the expired leases, unless a mass outage has paused removal. `time` is ledger time.
    pub(super) fn tick(&mut self, replica: &mut Replica, time: Instant) {
        self.watch_masters(replica);
        let away = self.absences(replica);
        self.outage.update(replica, time, &away);
        let outage = self.outage.current();
        self.is_paused = outage.is_some_and(|it| it.is_waiting(time));
        if replica.config.bugs.has(Bug::LeasesForever) {
            return;
        }
        // The timers start again at the end of a wait, unless an operator has ended it.
        let waited = outage.filter(|it| it.phase() != OutagePhase::Ended);
        let resumed = waited.map_or(Duration::MAX, |it| time.since(it.until()));
        let rate = replica.config.tuning.removal_rate;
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
            let timeout = timeout(replica, row);
            let is_held = watch.is_local && (self.is_paused || resumed < timeout);
            let due = !is_held && replica.now.since(watch.since) >= timeout + watch.restarting;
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

    /// Has stateless instances replaced during a mass outage.
    pub(super) fn replace_stateless(&mut self, replica: &mut Replica) {
        let away = self.absences(replica);
        self.outage.replace(replica, &away);
    }

    /// The disconnected agents outside the remote sites.
    fn absences(&self, replica: &Replica) -> Vec<Absence> {
        let all = self.watches.iter().filter_map(|(agent, watch)| {
            let row = replica.state.offers.agent(*agent)?;
            watch.is_local.then(|| Absence {
                agent: *agent,
                closed: watch.closed,
                lasted: replica.now.since(watch.since),
                has_failed: has_failed(replica, row),
                restarting: watch.restarting,
            })
        });
        all.collect()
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

/// Gossip can only have an outdated entry for an agent of a remote site.
fn has_failed(replica: &Replica, row: &AgentRow) -> bool {
    replica.members.has_failed(row.info.node) && !row.info.is_confined()
}

/// How long an agent keeps its lease without a session.
fn timeout(replica: &Replica, row: &AgentRow) -> Duration {
    match has_failed(replica, row) {
        true => replica.config.tuning.lease_failed,
        false => replica.config.tuning.lease_alive,
    }
}
