//! Detects a mass outage, and chooses the instances that are replaced during it.
//!
//! When many agents disconnect together, a network fault is likelier than their death, so `leases` lets no lease expire for
//! a time. Stateless instances need not wait: a needless replacement costs only resources, and the original stays until
//! its replacement serves. Agents of remote sites take no part, because an uplink says nothing about the data centre.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use shoal_api::service::Unreachable;
use shoal_api::{AgentId, Feature, InstanceId, Instant};
use shoal_builtin::ServicesCommand;
use shoal_builtin::services::{Fate, Moment, Outage, OutageCommand, OutagePhase, Placed};
use shoal_ledger::Proto;

use crate::ledger::state::{LedgerCommand, State};
use crate::limits::{OUTAGE_DIVISOR, OUTAGE_HEALING, OUTAGE_PAUSE, OUTAGE_REPLACEMENTS};
use crate::replication::Replica;
use crate::replication::proposals::Decision;

/// How often the record is written again. Only entries advance ledger time, so a new leader would otherwise extend the
/// wait by the time since the last entry. Ours.
const RECORD_INTERVAL: Duration = Duration::from_secs(10);
/// How long a failed agent has to reconnect before its instances are replaced, in case gossip is wrong. Ours.
const REFUTATION: Duration = Duration::from_secs(2);
/// How long no agent must have returned before instances are replaced. Agents redial within a few seconds of a heal. Ours.
const AFTER_RETURN: Duration = Duration::from_secs(15);
/// How long no agent must have disconnected before the extent of an outage counts as known. Ours.
const AFTER_LOSS: Duration = Duration::from_secs(4);
/// How long further losses can delay a replacement while most agents are connected. Ours.
const DELAY_MAX: Duration = Duration::from_secs(12);
/// How long the replacements of services that are down have the free resources to themselves. Ours.
const HEAD_START: Duration = Duration::from_secs(2);

/// A disconnected agent outside the remote sites.
#[derive(Clone, Copy, Debug)]
pub(super) struct Absence {
    pub(super) agent: AgentId,
    /// When its session closed, in ledger time.
    pub(super) closed: Instant,
    /// For how long this leader has seen it disconnected.
    pub(super) lasted: Duration,
    /// Whether gossip reports it as failed.
    pub(super) has_failed: bool,
    /// The time that it has asked for, for a planned restart.
    pub(super) restarting: Duration,
}

/// The leader's view of a mass outage.
#[derive(Debug, Default)]
pub(super) struct OutageWatch {
    /// It is ahead of the ledger's record, and is the only one below the format level that has the record.
    current: Option<Outage>,
    /// The local time at which the record is written again.
    next_record: Instant,
    /// The agents that have returned during the outage. Each delays replacements once, so flapping cannot starve them.
    returned: BTreeSet<AgentId>,
    /// The local time before which nothing is replaced.
    next_replacement: Instant,
    /// The local time before which only services that are down get replacements.
    head_start: Instant,
}

impl OutageWatch {
    pub(super) fn from_ledger(state: &State) -> OutageWatch {
        OutageWatch {
            current: state.services.outage().copied(),
            ..OutageWatch::default()
        }
    }

    pub(super) fn current(&self) -> Option<&Outage> {
        self.current.as_ref()
    }

    /// Records the return of an agent that was away for long enough to be part of the outage.
    pub(super) fn note_return(&mut self, agent: AgentId, now: Instant) {
        if self.current.is_some() && self.returned.insert(agent) {
            self.next_replacement = now + AFTER_RETURN;
        }
    }

    /// Starts, advances or removes the outage, and records the change in the ledger.
    pub(super) fn update(&mut self, replica: &mut Replica, time: Instant, away: &[Absence]) {
        let stored = replica.state.services.outage();
        if let Some(ended) = stored.filter(|it| self.current.is_some_and(|own| it.has_ended(&own)))
        {
            self.current = Some(*ended);
        }
        let is_many = |count: usize| {
            count >= replica.config.tuning.outage_agents
                && count * OUTAGE_DIVISOR > connected(&replica.state) + away.len()
        };
        let next = match self.current {
            _ if away.is_empty() => None,
            Some(outage) if outage.is_waiting(time) => {
                let latest = outage.since() + OUTAGE_PAUSE;
                Some(match (is_many(away.len()), outage.phase()) {
                    (true, _) => outage.in_phase(OutagePhase::Paused, latest),
                    (false, OutagePhase::Paused) => {
                        outage.in_phase(OutagePhase::Healing, latest.min(time + OUTAGE_HEALING))
                    }
                    (false, OutagePhase::Healing | OutagePhase::Ended) => outage,
                })
            }
            // The agents of a wait that is over do not start another.
            over => {
                let is_new = |it: &&Absence| over.is_none_or(|over| it.closed > over.until());
                match away.iter().filter(is_new).count() {
                    new if is_many(new) => {
                        Some(Outage::new(Moment::new(time, replica.wall), OUTAGE_PAUSE))
                    }
                    new => over.filter(|_| new < away.len()),
                }
            }
        };
        if next == self.current && (next.is_none() || replica.now < self.next_record) {
            return;
        }
        self.next_record = replica.now + RECORD_INTERVAL;
        if next.map(|it| it.since()) != self.current.map(|it| it.since()) {
            self.returned.clear();
        }
        self.current = next;
        let record = next.map(|it| Proto(it.dated(Moment::new(time, replica.wall))));
        submit(replica, OutageCommand::Record(record));
    }

    /// Has the stateless instances of failed agents replaced, first one of each service that is down.
    pub(super) fn replace(&mut self, replica: &mut Replica, away: &[Absence]) {
        let (state, now) = (&replica.state, replica.now);
        if self.current.is_none()
            || now < self.next_replacement
            || replica.config.tuning.removal_rate.is_some()
            || state.services.hold().is_some()
        {
            return;
        }
        let connected = connected(state);
        let is_majority = connected > away.len();
        let is_settled = away.iter().all(|it| it.lasted >= AFTER_LOSS);
        // If the masters are cut off, the agents that still look connected are only the last to be noticed.
        if connected == 0 || !(is_majority || is_settled) {
            return;
        }
        let failed = BTreeSet::from_iter(away.iter().filter(|it| it.has_failed).map(|it| it.agent));
        let (mut urgent, mut others) = (Vec::new(), Vec::new());
        for (service, instances) in candidates(state, away) {
            let survivors = Survivors::of(state, service, &failed);
            if !survivors.has_any {
                urgent.extend(instances.first().map(|(id, _)| *id));
            } else if is_majority || survivors.is_below_half {
                let due =
                    (instances.iter()).filter(|(_, lasted)| is_settled || *lasted >= DELAY_MAX);
                others.extend(due.map(|(id, _)| *id));
            }
        }
        let mut chosen = match urgent.is_empty() {
            true if now < self.head_start => return,
            true => others,
            false => {
                self.head_start = now + HEAD_START;
                urgent
            }
        };
        chosen.truncate(OUTAGE_REPLACEMENTS);
        if !chosen.is_empty() {
            submit(replica, OutageCommand::Replace(chosen));
        }
    }
}

/// The instances of a service outside the failed agents.
struct Survivors {
    /// Whether any is serving, starting or pending.
    has_any: bool,
    /// Whether fewer than half of the wanted instances are serving.
    is_below_half: bool,
}

impl Survivors {
    fn of(state: &State, service: u64, failed: &BTreeSet<AgentId>) -> Survivors {
        let survives = |it: &Placed| is_active(it) && !failed.contains(&it.agent);
        let all = || {
            state
                .services
                .instances_of(service)
                .map(|(_, it)| it.placed())
        };
        let serving = all().flatten().filter(|it| survives(it) && it.serves());
        let wanted = (state.services.numbered(service)).map_or(0, |it| it.goal.instances);
        Survivors {
            has_any: all().any(|it| it.is_none_or(survives)),
            is_below_half: 2 * serving.count() < wanted as usize,
        }
    }
}

fn is_active(placed: &Placed) -> bool {
    placed.fate == Fate::Stays && placed.lost.is_none()
}

/// By service, the stateless instances of the failed agents, each with the time of its agent's absence.
fn candidates(state: &State, away: &[Absence]) -> BTreeMap<u64, Vec<(InstanceId, Duration)>> {
    let is_replaceable = |id: InstanceId| {
        let (row, instance) = (
            state.services.numbered(id.service)?,
            state.services.instance(id)?,
        );
        let specs = [&row.goal.spec, row.goal.definition(instance.configured)];
        // A service that asks for a delay gets the whole wait too.
        let is_prompt = matches!(row.goal.spec.unreachable, Unreachable::Replace { inactive, .. } if inactive.is_zero());
        Some(is_active(instance.placed()?) && is_prompt && specs.iter().all(|it| it.is_stateless()))
    };
    let mut found: BTreeMap<u64, Vec<_>> = BTreeMap::new();
    for absence in away
        .iter()
        .filter(|it| it.has_failed && it.lasted >= REFUTATION + it.restarting)
    {
        let instances = BTreeSet::from_iter(state.instances_on(absence.agent).map(|(id, _)| id));
        for id in instances
            .into_iter()
            .filter(|id| is_replaceable(*id) == Some(true))
        {
            found
                .entry(id.service)
                .or_default()
                .push((id, absence.lasted));
        }
    }
    found
}

/// The number of agents outside the remote sites that have a session.
fn connected(state: &State) -> usize {
    let all = state.offers.agents();
    all.filter(|(_, it)| it.presence.master().is_some() && !it.info.is_confined())
        .count()
}

fn submit(replica: &mut Replica, command: OutageCommand) {
    if replica.state.level().supports(Feature::MassOutages) {
        let command = LedgerCommand::Services(ServicesCommand::Outage(command));
        replica.submit_decision(command, Decision::Other);
    }
}
