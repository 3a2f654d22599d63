//! The leader's work: batching commands into entries, allocation, placement and timeouts.
//!
//! All its state is soft. A new leader derives it from the ledger.

pub(crate) mod admission;
mod clients;
mod cluster;
mod drains;
mod edge;
mod job_pins;
mod jobs;
mod leases;
mod orphans;
pub(crate) mod queue;
mod scans;
mod scheduling;
mod services;

use std::collections::BTreeSet;
use std::time::Duration;

use shoal_api::{AgentId, Dice, FormatLevel, FrameworkId, Instant, RequestId};
use shoal_builtin::{JobsCommand, ServicesCommand};
use shoal_kv::Action;
use shoal_offers::{AgentOrder, DrainState, Effect, OffersCommand, RemovalCause};

use self::clients::Guests;
use self::cluster::{keep_region, keep_ring};
use self::drains::DrainSupervisor;
use self::edge::EdgeSupervisor;
use self::jobs::{JobDispatcher, rewind_jobs};
use self::leases::Leases;
use self::queue::Queue;
use self::scans::Scans;
use self::scheduling::Round;
use self::scheduling::allocation::{ask_inverse, rescind_overdue};
use self::services::preempt;
use crate::ledger::state::{LedgerCommand, Outcome, State};
use crate::replication::Replica;
use crate::replication::autopilot::Autopilot;
use crate::replication::proposals::Decision;

/// How often the leader checks its timeouts. Ours.
pub(crate) const LOOK: Duration = Duration::from_millis(100);
/// How often it checks offer timeouts and the hash ring, and runs its scans. Ours.
const LOOK_SELDOM: Duration = Duration::from_secs(1);

/// The state of one term of leadership.
#[derive(Debug, Default)]
pub(crate) struct Lead {
    pub(crate) scheduler: Round,
    pub(crate) kv_expiry: shoal_kv::Expiry,
    pub(crate) guests: Guests,
    pub(crate) queue: Queue,
    pub(crate) leases: Leases,
    jobs: JobDispatcher,
    migrations: DrainSupervisor,
    edge: EdgeSupervisor,
    scans: Scans,
    /// The allocator's RNG, until [`Lead::take_over`] has started it.
    dice: Option<Dice>,
    /// Frameworks whose removal is in flight.
    removing: BTreeSet<FrameworkId>,
    /// Drained agents that are being marked gone.
    going: BTreeSet<AgentId>,
    /// The local time at which ledger time was `base`.
    since: Instant,
    base: Instant,
    look: Instant,
    look_seldom: Instant,
    founding: bool,
    /// The highest format level that this leader has proposed.
    proposed_level: FormatLevel,
    /// Whether a tick of services or jobs is in flight.
    ticking: bool,
}

impl Lead {
    pub(crate) fn new(now: Instant, dice: Dice) -> Lead {
        Lead {
            scheduler: Round::new(),
            dice: Some(dice),
            since: now,
            look: now,
            look_seldom: now,
            proposed_level: FormatLevel::FIRST,
            ..Lead::default()
        }
    }

    /// The earliest time at which this leader has work, apart from its periodic checks.
    pub(crate) fn next_deadline(&self, replica: &Replica) -> Option<Instant> {
        let entry = match self.scheduler.allocation.has_released() {
            true => Some(replica.now),
            false => self.queue.next_deadline(),
        };
        let planning = self.scheduler.next_planning(replica);
        let job = self.jobs.next_job(replica);
        [entry, planning, job].into_iter().flatten().min()
    }

    /// Observes an effect of apply. Those before [`Lead::take_over`] are in the state that it reads.
    pub(crate) fn follow(&mut self, effect: &Effect, state: &State, now: Instant) {
        if self.dice.is_some() {
            return;
        }
        self.scheduler.follow(effect, now);
        if let Effect::SessionChanged { agent } = effect {
            match state.offers.agent(*agent) {
                Some(row) => self.leases.follow(*agent, row.presence, now),
                None => {
                    self.leases.forget(*agent);
                    self.going.remove(agent);
                }
            }
        } else if let Effect::AgentGone { agent, .. } = effect {
            self.leases.forget(*agent);
        } else if let Effect::FrameworkGone { framework } = effect {
            self.removing.remove(framework);
        }
    }

    /// Ledger time, which continues from the ledger's last value by this leader's monotonic clock.
    fn ledger_time(&self, now: Instant) -> Instant {
        self.base + now.since(self.since)
    }

    /// Makes the decisions that are due, once this leader has applied all entries of earlier terms.
    pub(crate) fn lead_on(&mut self, replica: &mut Replica, autopilot: &mut Autopilot) {
        if !replica.quorum.is_settled_leader() || !self.take_over(replica) {
            return;
        }
        let time = self.ledger_time(replica.now);
        if self.look <= replica.now {
            self.look = replica.now + LOOK;
            self.remove_overdue(replica, time);
            self.leases.keep_leases(replica);
            self.keep_drains(replica);
            self.expire_kv(replica);
            self.keep_built_in(replica, time);
            self.jobs.hear_masters(replica);
            self.jobs.doubt_runs(replica);
            let level = replica.state.level().max(self.proposed_level);
            autopilot.keep_quorum(replica, level);
        }
        if self.look_seldom <= replica.now {
            self.look_seldom = replica.now + LOOK_SELDOM;
            rescind_overdue(replica, time);
            ask_inverse(replica, time);
            self.scheduler.allocation.rescind_hoarded(replica, time);
            keep_ring(replica);
            keep_region(replica);
            preempt(replica, time);
            rewind_jobs(replica);
            self.scan(replica, time);
        }
        self.jobs.fire_jobs(replica);
        self.scheduler.allocate(replica);
        let pins = |replica: &Replica| self.edge.place_pins(replica);
        self.scheduler
            .place_built_in(replica, &self.jobs, time, pins);
    }

    /// Bootstraps the cluster if necessary, and derives the soft state once. Returns whether that is done.
    fn take_over(&mut self, replica: &mut Replica) -> bool {
        if replica.state.charter.identity().is_none() {
            self.found_cluster(replica);
            return false;
        }
        if let Some(dice) = self.dice.take() {
            self.base = replica.state.charter.time();
            self.since = replica.now;
            self.leases = Leases::over(&replica.state, replica.now);
            self.jobs = JobDispatcher::new(replica.now);
            let allocation = &mut self.scheduler.allocation;
            allocation.start(&replica.config, &replica.state, dice);
        }
        true
    }

    /// Marks empty agents gone if their drain asked for it.
    fn keep_drains(&mut self, replica: &mut Replica) {
        let offers = &replica.state.offers;
        let marked = offers
            .all_orders()
            .filter(|(_, orders)| orders.drain.is_some_and(|drain| drain.mark_gone))
            .map(|(agent, _)| agent);
        let empty = marked.filter(|agent| offers.drain_state(*agent) == Some(DrainState::Drained));
        let over: Vec<AgentId> = empty.filter(|agent| self.going.insert(*agent)).collect();
        for agent in over {
            let command = OffersCommand::AgentOrdered(AgentOrder::GoneDrained { agent });
            replica.submit_decision(LedgerCommand::Offers(command), Decision::Removal);
        }
    }

    /// Removes the frameworks whose failover timeout has expired.
    fn remove_overdue(&mut self, replica: &mut Replica, time: Instant) {
        let mut overdue = Vec::new();
        for (deadline, framework) in replica.state.offers.failover_deadlines() {
            if deadline > time {
                break;
            }
            if self.removing.insert(framework.clone()) {
                overdue.push((deadline, framework.clone()));
            }
        }
        for (deadline, framework) in overdue {
            let cause = RemovalCause::FailoverTimeout { deadline };
            let command = OffersCommand::FrameworkRemoved { framework, cause };
            replica.submit_decision(LedgerCommand::Offers(command), Decision::Removal);
        }
    }

    pub(crate) fn decision_settled(
        &mut self,
        request: RequestId,
        decision: Decision,
        outcome: &Outcome,
    ) {
        self.scheduler.allocation.applied(request);
        match decision {
            Decision::BuiltIn => self.scheduler.applied(),
            // A framework or agent that returned just in time may need removal later. Apply refuses a duplicate
            // removal.
            Decision::Removal if matches!(outcome, Outcome::Offers(Err(_))) => {
                self.removing.clear();
                self.going.clear();
            }
            Decision::Tick => self.ticking = false,
            Decision::Removal | Decision::Other => {}
        }
    }

    /// Proposes a tick when a timer of services or jobs is due.
    fn keep_built_in(&mut self, replica: &mut Replica, time: Instant) {
        let is_due = |due: Option<Instant>| due.is_some_and(|due| due <= time);
        let (jobs, wall) = (&replica.state.jobs, replica.wall);
        let command = if self.ticking {
            return;
        } else if is_due(replica.state.services.next_due()) {
            LedgerCommand::Services(ServicesCommand::Tick)
        } else if is_due(jobs.next_due()) || jobs.next_late().is_some_and(|at| at <= wall) {
            LedgerCommand::Jobs(JobsCommand::Tick)
        } else {
            return;
        };
        self.ticking = replica.decide(command, Decision::Tick).is_some();
    }

    /// Expires silent sessions, empty containers and TTL nodes.
    fn expire_kv(&mut self, replica: &mut Replica) {
        let kv = &replica.state.kv;
        if let Some(expire) = self.kv_expiry.due(kv, replica.now, replica.wall) {
            replica.submit_decision(LedgerCommand::Kv(Action::Expire(expire)), Decision::Other);
        }
    }
}
