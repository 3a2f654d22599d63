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
mod outage;
pub(crate) mod queue;
mod scans;
mod scheduling;
mod services;

use std::collections::BTreeSet;
use std::time::Duration;

use shoal_api::{AgentId, FormatLevel, FrameworkId, Instant, Prng, RequestId};
use shoal_builtin::{JobsCommand, ServicesCommand};
use shoal_kv::Action;
use shoal_offers::{AgentOrder, DrainState, Effect, OffersCommand, RemovalCause};

use self::clients::Clients;
use self::cluster::{sync_region, sync_ring};
use self::drains::DrainSupervisor;
use self::edge::EdgeSupervisor;
use self::jobs::{JobDispatcher, rewind_jobs};
use self::leases::Leases;
use self::queue::Queue;
use self::scans::Scans;
use self::scheduling::Scheduler;
use self::scheduling::allocation::{rescind_overdue, send_inverse_offers};
use self::services::preempt;
use crate::ledger::state::{LedgerCommand, Outcome, State};
use crate::replication::Replica;
use crate::replication::autopilot::Autopilot;
use crate::replication::proposals::Decision;

/// How often the leader checks its timeouts. Ours.
pub(crate) const TICK: Duration = Duration::from_millis(100);
/// How often it checks offer timeouts and the hash ring, and runs its scans. Ours.
const SLOW_TICK: Duration = Duration::from_secs(1);

/// The state of one term of leadership.
#[derive(Debug, Default)]
pub(crate) struct Leader {
    pub(crate) scheduler: Scheduler,
    pub(crate) kv_expiry: shoal_kv::Expiry,
    pub(crate) clients: Clients,
    pub(crate) queue: Queue,
    pub(crate) leases: Leases,
    jobs: JobDispatcher,
    migrations: DrainSupervisor,
    edge: EdgeSupervisor,
    scans: Scans,
    /// The allocator's RNG, until [`Leader::take_over`] has started it.
    rng: Option<Prng>,
    /// Frameworks whose removal is in flight.
    removing: BTreeSet<FrameworkId>,
    /// Drained agents that are being marked gone.
    marking_gone: BTreeSet<AgentId>,
    /// The local time at which ledger time was `base`.
    since: Instant,
    base: Instant,
    next_tick: Instant,
    next_slow_tick: Instant,
    is_bootstrapping: bool,
    /// The highest format level that this leader has proposed.
    proposed_level: FormatLevel,
    /// Whether a tick of services or jobs is in flight.
    ticking: bool,
}

impl Leader {
    pub(crate) fn new(now: Instant, rng: Prng) -> Leader {
        Leader {
            scheduler: Scheduler::new(),
            rng: Some(rng),
            since: now,
            next_tick: now,
            next_slow_tick: now,
            proposed_level: FormatLevel::FIRST,
            ..Leader::default()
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

    /// Observes an effect of apply. Those before [`Leader::take_over`] are in the state that it reads.
    pub(crate) fn follow(&mut self, effect: &Effect, state: &State, now: Instant) {
        if self.rng.is_some() {
            return;
        }
        self.scheduler.follow(effect, now);
        if let Effect::SessionChanged { agent } = effect {
            match state.offers.agent(*agent) {
                Some(row) => self.leases.follow(*agent, row, now),
                None => {
                    self.leases.forget(*agent);
                    self.marking_gone.remove(agent);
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
    pub(crate) fn tick(&mut self, replica: &mut Replica, autopilot: &mut Autopilot) {
        if !replica.quorum.is_settled_leader() || !self.take_over(replica) {
            return;
        }
        let time = self.ledger_time(replica.now);
        if self.next_tick <= replica.now {
            self.next_tick = replica.now + TICK;
            self.remove_overdue(replica, time);
            self.leases.tick(replica, time);
            self.remove_drained(replica);
            self.expire_kv(replica);
            self.tick_built_in(replica, time);
            self.jobs.track_masters(replica);
            self.jobs.report_lost_launches(replica);
            let level = replica.state.level().max(self.proposed_level);
            autopilot.tick(replica, level);
        }
        if self.next_slow_tick <= replica.now {
            self.next_slow_tick = replica.now + SLOW_TICK;
            rescind_overdue(replica, time);
            send_inverse_offers(replica, time);
            self.scheduler.rescind_unanswered(replica, &self.jobs, time);
            sync_ring(replica);
            sync_region(replica);
            self.leases.replace_stateless(replica);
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
            self.bootstrap(replica);
            return false;
        }
        if let Some(rng) = self.rng.take() {
            self.base = replica.state.charter.time();
            self.since = replica.now;
            self.leases = Leases::from_ledger(&replica.state, replica.now);
            self.jobs = JobDispatcher::new(replica.now);
            let allocation = &mut self.scheduler.allocation;
            allocation.start(&replica.config, &replica.state, rng);
        }
        true
    }

    /// Marks empty agents gone if their drain asked for it.
    fn remove_drained(&mut self, replica: &mut Replica) {
        let offers = &replica.state.offers;
        let marked = offers
            .all_orders()
            .filter(|(_, orders)| orders.drain.is_some_and(|drain| drain.mark_gone))
            .map(|(agent, _)| agent);
        let empty = marked.filter(|agent| offers.drain_state(*agent) == Some(DrainState::Drained));
        let over: Vec<AgentId> = empty
            .filter(|agent| self.marking_gone.insert(*agent))
            .collect();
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

    pub(crate) fn decision_applied(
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
                self.marking_gone.clear();
            }
            Decision::Tick => self.ticking = false,
            Decision::Removal | Decision::Other => {}
        }
    }

    /// Proposes a tick when a timer of services or jobs is due.
    fn tick_built_in(&mut self, replica: &mut Replica, time: Instant) {
        let is_due = |due: Option<Instant>| due.is_some_and(|due| due <= time);
        let (jobs, wall) = (&replica.state.jobs, replica.wall);
        let command = if self.ticking {
            return;
        } else if is_due(replica.state.services.timers.next_due()) {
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
