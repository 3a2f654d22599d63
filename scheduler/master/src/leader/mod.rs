//! The leader's work: batching commands into entries, allocation, placement and timeouts.
//!
//! All its state is soft. A new leader derives it from the ledger.

mod clients;
pub(crate) mod drains;
mod edge;
mod job_pins;
mod jobs;
mod leases;
mod orphans;
pub(crate) mod queue;
mod scans;
mod scheduling;
mod services;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use shoal_api::job::JobRunId;
use shoal_api::offer::Offer;
use shoal_api::ring::Ring;
use shoal_api::{
    AgentId, Dice, FormatLevel, FrameworkId, Instant, NodeId, OfferId, RequestId, Role, Timestamp,
};
use shoal_builtin::{JobsCommand, ServicesCommand};
use shoal_ledger::ModuleNumber;
use shoal_offers::allocator::{Allocator, Explanation, limits};
use shoal_offers::{
    AgentOrder, DrainState, Effect, MaintenanceCommand, OffersCommand, RemovalCause, RescindCause,
};

use self::clients::Guests;
use self::drains::Supervisor;
use self::leases::Leases;
use self::queue::Queue;
use self::scans::Scans;
use self::scheduling::Round;
use crate::input::Conn;
use crate::ledger::built_in::is_built_in;
use crate::ledger::metadata::CharterCommand;
use crate::ledger::state::{LedgerCommand, Outcome, State};
use crate::limits::COMMAND_BYTES;
use crate::master::Master;
use crate::replication::proposals::{Decision, Waiter};

/// How often the leader checks its timeouts. Ours.
pub(crate) const LOOK: Duration = Duration::from_millis(100);
/// How often it checks offer timeouts and the hash ring, and runs its scans. Ours.
const LOOK_SELDOM: Duration = Duration::from_secs(1);

/// The state of one term of leadership.
#[derive(Debug)]
pub(crate) struct Lead {
    pub(crate) queue: Queue,
    pub(crate) leases: Leases,
    pub(crate) guests: Guests,
    pub(crate) migrations: Supervisor,
    pub(crate) edge: crate::leader::edge::Supervisor,
    pub(crate) scans: Scans,
    pub(crate) kv_expiry: shoal_kv::Expiry,
    allocator: Option<Allocator>,
    dice: Dice,
    /// The agents that return to the allocator when a command has been applied.
    pub(crate) promised: BTreeMap<RequestId, Vec<AgentId>>,
    removing: BTreeSet<FrameworkId>,
    /// Drained agents that are being marked gone.
    going: BTreeSet<AgentId>,
    /// The local time at which ledger time was `base`.
    pub(crate) since: Instant,
    base: Instant,
    look: Instant,
    look_seldom: Instant,
    pub(crate) round: Round,
    founding: bool,
    /// The highest format level that this leader has proposed.
    pub(crate) proposed_level: FormatLevel,
    /// Whether a tick of services or jobs is in flight.
    ticking: bool,
    /// The scheduled time of each job whose firing is in flight.
    pub(crate) fired: BTreeMap<u64, Timestamp>,
    /// Runs that were already reported as possibly lost.
    pub(crate) doubted: BTreeSet<JobRunId>,
    /// When each other master last responded to this leader.
    pub(crate) answered: BTreeMap<NodeId, Instant>,
    /// Since when each agent with an unconfirmed launch has been unresponsive.
    pub(crate) silent: BTreeMap<AgentId, Instant>,
}

impl Lead {
    pub(crate) fn new(now: Instant, dice: Dice) -> Lead {
        Lead {
            queue: Queue::default(),
            leases: Leases::default(),
            guests: Guests::default(),
            migrations: Supervisor::default(),
            edge: crate::leader::edge::Supervisor::default(),
            scans: Scans::default(),
            kv_expiry: shoal_kv::Expiry::default(),
            allocator: None,
            dice,
            promised: BTreeMap::new(),
            removing: BTreeSet::new(),
            going: BTreeSet::new(),
            since: now,
            base: Instant::ZERO,
            look: now,
            look_seldom: now,
            round: Round::new(),
            founding: false,
            proposed_level: FormatLevel::FIRST,
            ticking: false,
            fired: BTreeMap::new(),
            doubted: BTreeSet::new(),
            answered: BTreeMap::new(),
            silent: BTreeMap::new(),
        }
    }

    /// Ledger time, which continues from the ledger's last value by this leader's monotonic clock.
    pub(crate) fn ledger_time(&self, now: Instant) -> Instant {
        self.base + now.since(self.since)
    }

    /// Returns the agents of held offers to the allocator.
    pub(crate) fn release(&mut self, agents: impl IntoIterator<Item = AgentId>) {
        if let Some(allocator) = &mut self.allocator {
            allocator.settled(
                agents
                    .into_iter()
                    .inspect(|_| self.round.has_released = true),
            );
        }
    }

    /// The same, and filters the offers as a committed decline would.
    pub(crate) fn decline(&mut self, offers: &[Offer], refuse: Duration, now: Instant) {
        if let Some(allocator) = &mut self.allocator {
            for it in offers {
                allocator.declined(
                    &it.framework,
                    &it.role,
                    it.agent,
                    &it.resources,
                    refuse,
                    now,
                );
            }
        }
        self.release(offers.iter().map(|offer| offer.agent));
    }

    /// Explains a framework's offers. `None` until the allocator has started.
    pub(crate) fn explain(
        &mut self,
        framework: &FrameworkId,
        now: Instant,
        state: &State,
    ) -> Option<Explanation> {
        let allocator = self.allocator.as_mut()?;
        allocator.explain(framework, now, &state.offers)
    }

    /// Observes an effect of apply. Effects arrive in log order.
    pub(crate) fn follow(&mut self, effect: &Effect, state: &State, now: Instant) {
        let Some(allocator) = &mut self.allocator else {
            return;
        };
        match effect {
            Effect::SessionChanged { agent } => {
                match state.offers.agent(*agent) {
                    Some(row) => self.leases.follow(*agent, row.presence, now),
                    None => {
                        self.leases.forget(*agent);
                        self.going.remove(agent);
                    }
                }
                allocator.touch(*agent);
            }
            Effect::AgentChanged { agent } => allocator.touch(*agent),
            Effect::AgentGone { agent, .. } => {
                self.leases.forget(*agent);
                allocator.touch(*agent);
            }
            Effect::FrameworkChanged { framework } => {
                self.round.is_due |= is_built_in(framework);
                allocator.framework_changed(framework);
            }
            Effect::FrameworkGone { framework } => {
                self.removing.remove(framework);
                allocator.framework_changed(framework);
            }
            Effect::Refused {
                framework,
                role,
                agent,
                resources,
                refuse,
            } => {
                allocator.declined(framework, role, *agent, resources, *refuse, now);
            }
            Effect::Hoarded {
                framework,
                agent,
                resources,
            } => allocator.hoarded(framework, *agent, resources, now),
            Effect::RolesChanged => allocator.roles_changed(),
            Effect::Revived { framework, roles } => {
                self.round.is_due |= is_built_in(framework);
                self.round.revived(framework);
                allocator.revived(framework, roles);
            }
            Effect::Notice { framework, .. } => {
                self.round.is_due |= is_built_in(framework);
            }
            Effect::AgentRunsChanged { .. }
            | Effect::AgentRoom { .. }
            | Effect::UpdateDurable { .. }
            | Effect::StreamEnded { .. }
            | Effect::TaskChanged { .. }
            | Effect::VolumeDestroyed { .. }
            | Effect::Operated(_)
            | Effect::GroupLaunched { .. }
            | Effect::TaskGone { .. } => {}
        }
    }
}

impl Master {
    /// The number of decline filters of each role. Only a leader has any.
    pub fn filters(&self) -> BTreeMap<Role, usize> {
        let lead = self.lead.as_ref();
        let allocator = lead.and_then(|lead| lead.allocator.as_ref());
        allocator
            .map(Allocator::filters_by_role)
            .unwrap_or_default()
    }

    /// Makes the decisions that are due, once this leader has applied all entries of earlier terms.
    pub(crate) fn lead_on(&mut self) {
        if !self.quorum.is_settled_leader() || !self.take_over() {
            return;
        }
        let Some(lead) = &mut self.lead else { return };
        if lead.look <= self.now {
            lead.look = self.now + LOOK;
            self.remove_overdue();
            self.keep_leases();
            self.keep_drains();
            self.expire_kv();
            self.keep_built_in();
            self.hear_masters();
            self.doubt_runs();
            self.keep_quorum();
        }
        let Some(lead) = &mut self.lead else { return };
        if lead.look_seldom <= self.now {
            lead.look_seldom = self.now + LOOK_SELDOM;
            self.rescind_overdue();
            self.ask_inverse();
            self.rescind_hoarded();
            self.keep_ring();
            self.keep_region();
            self.make_room();
            self.rewind_jobs();
            self.scan();
        }
        self.fire_jobs();
        self.allocate();
        self.place_built_in();
    }

    /// Bootstraps the cluster if necessary, and derives the soft state once. Returns whether that is done.
    fn take_over(&mut self) -> bool {
        if self.state.charter.identity().is_none() {
            self.found_cluster();
            return false;
        }
        let Some(lead) = &mut self.lead else {
            return false;
        };
        if lead.allocator.is_none() {
            lead.base = self.state.charter.time();
            lead.since = self.now;
            lead.leases = Leases::over(&self.state, self.now);
            let allocator = Allocator::new(lead.dice.clone(), &self.state.offers);
            let domain = self.config.domain.as_ref();
            let region = domain.map(|domain| Arc::clone(&domain.region));
            let allocator = allocator.in_region(region);
            let allocator = allocator.without_shares_of(&self.config.tuning.unshared);
            lead.allocator = Some(allocator.with_plants(self.config.plants));
        }
        true
    }

    /// Proposes the identity and the format level of a new cluster, once per leadership.
    fn found_cluster(&mut self) {
        let Some(level) = self.founding_level() else {
            return;
        };
        let Some(lead) = self.lead.as_mut().filter(|lead| !lead.founding) else {
            return;
        };
        lead.founding = true;
        let cluster = self.config.cluster;
        let command = LedgerCommand::Charter(CharterCommand::Founded { cluster });
        self.submit(command, Waiter::Decision(Decision::Other));
        if level > FormatLevel::FIRST {
            let command = LedgerCommand::LevelRaised(level);
            self.submit_at_any_level(command, Waiter::Decision(Decision::Other));
        }
    }

    /// Marks empty agents gone if their drain asked for it.
    fn keep_drains(&mut self) {
        let Some(lead) = &mut self.lead else { return };
        let offers = &self.state.offers;
        let marked = offers
            .all_orders()
            .filter(|(_, orders)| orders.drain.is_some_and(|drain| drain.mark_gone))
            .map(|(agent, _)| agent);
        let empty = marked.filter(|agent| offers.drain_state(*agent) == Some(DrainState::Drained));
        let over: Vec<AgentId> = empty.filter(|agent| lead.going.insert(*agent)).collect();
        for agent in over {
            let command = OffersCommand::AgentOrdered(AgentOrder::GoneDrained { agent });
            self.submit(
                LedgerCommand::Offers(command),
                Waiter::Decision(Decision::Removal),
            );
        }
    }

    /// Removes the frameworks whose failover timeout has expired.
    fn remove_overdue(&mut self) {
        let Some(lead) = &mut self.lead else { return };
        let time = lead.ledger_time(self.now);
        let mut overdue = Vec::new();
        for (deadline, framework) in self.state.offers.failover_deadlines() {
            if deadline > time {
                break;
            }
            if lead.removing.insert(framework.clone()) {
                overdue.push((deadline, framework.clone()));
            }
        }
        for (deadline, framework) in overdue {
            let cause = RemovalCause::FailoverTimeout { deadline };
            let command = OffersCommand::FrameworkRemoved { framework, cause };
            self.submit(
                LedgerCommand::Offers(command),
                Waiter::Decision(Decision::Removal),
            );
        }
    }

    /// Rescinds offers and inverse offers that are older than `offer_timeout`.
    fn rescind_overdue(&mut self) {
        let Some(timeout) = self.config.tuning.offer_timeout else {
            return;
        };
        let Some(lead) = &self.lead else { return };
        let time = lead.ledger_time(self.now);
        let overdue = |made| time.since(made) >= timeout;
        let offers = self.state.offers.offers();
        let offers = offers.filter(|row| !is_built_in(&row.offer.framework) && overdue(row.made));
        let inverse = self.state.offers.inverse_offers();
        let inverse = inverse.filter(|(_, _, row)| overdue(row.made));
        let offers: Vec<_> = offers
            .map(|row| row.offer.id)
            .chain(inverse.filter_map(|(_, _, row)| row.out))
            .collect();
        self.rescind(offers, RescindCause::Timeout);
    }

    /// Rescinds old unanswered offers that a framework without offers could use.
    fn rescind_hoarded(&mut self) {
        let offers = &self.state.offers;
        let waits = |id: &FrameworkId| offers.offers_of(id).next().is_none();
        let wanting = offers.frameworks().filter(|(_, row)| row.wants_offers());
        let waiting = wanting
            .filter(|(id, _)| waits(id))
            .map(|(id, _)| id.clone());
        let waiting: BTreeSet<FrameworkId> = waiting.collect();
        let Some(lead) = self.lead.as_mut().filter(|_| !waiting.is_empty()) else {
            return;
        };
        let time = lead.ledger_time(self.now);
        let Some(allocator) = &mut lead.allocator else {
            return;
        };
        let old = offers.offers().filter(|row| {
            !is_built_in(&row.offer.framework) && time.since(row.made) >= limits::OFFER_PATIENCE
        });
        let hoarded = allocator.awaited(old.map(|row| &row.offer), &waiting, offers);
        self.rescind(hoarded, RescindCause::Hoarded);
    }

    fn rescind(&mut self, offers: Vec<OfferId>, cause: RescindCause) {
        if !offers.is_empty() {
            let command = OffersCommand::Rescinded { offers, cause };
            self.submit(
                LedgerCommand::Offers(command),
                Waiter::Decision(Decision::Other),
            );
        }
    }

    /// Sends inverse offers to the frameworks that use machines with scheduled maintenance.
    fn ask_inverse(&mut self) {
        let Some(lead) = &self.lead else { return };
        let mut to = self.state.offers.unasked(lead.ledger_time(self.now));
        to.retain(|(_, framework)| !is_built_in(framework));
        if !to.is_empty() {
            let command = OffersCommand::Maintenance(MaintenanceCommand::Asked { to });
            self.decide(LedgerCommand::Offers(command), Decision::Other);
        }
    }

    /// Runs the allocator if its inputs have changed or its deadline has passed.
    fn allocate(&mut self) {
        let Some(lead) = &mut self.lead else { return };
        let Some(allocator) = &mut lead.allocator else {
            return;
        };
        lead.round.has_released = false;
        let due = allocator.next_deadline().is_some_and(|due| due <= self.now);
        if !due && !allocator.is_wanted() || !self.proposals.has_room() {
            return;
        }
        let mut plan = allocator.allocate(self.now, &self.state.offers);
        self.stats.offers += plan.offers.len() as u64;
        lead.round.hold(&self.state, &mut plan.offers);
        if plan.offers.is_empty() {
            return;
        }
        let agents: Vec<AgentId> = plan.agents().collect();
        let command = LedgerCommand::Offers(OffersCommand::OffersMade {
            offers: plan.offers,
        });
        if let Some(request) = self.decide(command, Decision::Offers)
            && let Some(lead) = &mut self.lead
        {
            lead.promised.insert(request, agents);
        }
    }

    /// Submits a decision that the leader can derive again. `None` if too many commands are pending or it is too large.
    pub(crate) fn decide(
        &mut self,
        command: LedgerCommand,
        decision: Decision,
    ) -> Option<RequestId> {
        self.decide_encoded(command.encode(), decision)
    }

    pub(crate) fn decide_encoded(
        &mut self,
        command: (ModuleNumber, Bytes),
        decision: Decision,
    ) -> Option<RequestId> {
        // A command that fits in no entry would be retried forever, and block those behind it.
        if !self.proposals.has_room() || command.1.len() > COMMAND_BYTES {
            return None;
        }
        let waiter = Waiter::Decision(decision);
        Some(self.proposals.submit(command, waiter, Instant::NEVER))
    }

    pub(crate) fn decision_settled(
        &mut self,
        request: RequestId,
        decision: Decision,
        outcome: &Outcome,
    ) {
        let Some(lead) = &mut self.lead else { return };
        if let (Some(agents), Some(allocator)) =
            (lead.promised.remove(&request), &mut lead.allocator)
        {
            allocator.settled(agents);
        }
        match decision {
            Decision::BuiltIn => lead.round.applied(),
            // A framework or agent that returned just in time may need removal later. Apply refuses a duplicate
            // removal.
            Decision::Removal if matches!(outcome, Outcome::Offers(Err(_))) => {
                lead.removing.clear();
                lead.going.clear();
            }
            Decision::Tick => lead.ticking = false,
            Decision::Offers | Decision::Removal | Decision::Other => {}
        }
    }

    /// Proposes a tick when a timer of services or jobs is due.
    fn keep_built_in(&mut self) {
        let Some(lead) = &mut self.lead else { return };
        let time = lead.ledger_time(self.now);
        let is_due = |due: Option<Instant>| due.is_some_and(|due| due <= time);
        let command = if lead.ticking {
            return;
        } else if is_due(self.state.services.next_due()) {
            LedgerCommand::Services(ServicesCommand::Tick)
        } else if is_due(self.state.jobs.next_due())
            || self
                .state
                .jobs
                .next_late()
                .is_some_and(|at| at <= self.wall)
        {
            LedgerCommand::Jobs(JobsCommand::Tick)
        } else {
            return;
        };
        let ticks = self.decide(command, Decision::Tick).is_some();
        if let Some(lead) = &mut self.lead {
            lead.ticking = ticks;
        }
    }

    /// Keeps the hash ring equal to the voters that are alive in gossip.
    fn keep_ring(&mut self) {
        let membership = &self.status.membership;
        let mut nodes: Vec<NodeId> = self
            .state
            .charter
            .masters()
            .filter(|info| membership.voters.contains(&info.raft))
            .map(|info| info.node)
            .filter(|node| *node == self.config.node || self.members.is_alive(*node))
            .collect();
        nodes.sort_unstable();
        if !nodes.is_empty() && self.state.charter.ring().ne(nodes.iter().copied()) {
            let command = LedgerCommand::Charter(CharterCommand::RingSet(nodes));
            self.submit(command, Waiter::Decision(Decision::Other));
        }
    }

    /// Rebalances the sessions after a change of the hash ring.
    pub(crate) fn ring_changed(&mut self) {
        let ring = Ring::new(self.state.charter.ring());
        let open: Vec<_> = self.sessions.open().collect();
        for (agent, conn) in open {
            self.point_home(&ring, agent, conn);
        }
    }

    /// Redirects an agent if the ring assigns it to another live master.
    pub(crate) fn point_home(&mut self, ring: &Ring, agent: AgentId, conn: Conn) {
        let Some(row) = self.state.offers.agent(agent) else {
            return;
        };
        // A move would cost an agent of a remote site a second handshake. Those agents spread out by themselves.
        let Some(home) = ring.home(row.info.node).filter(|_| !row.info.is_confined()) else {
            return;
        };
        if home == self.config.node || !self.members.is_alive(home) {
            return;
        }
        if let Some(info) = self.state.charter.master_on(home) {
            let peer = info.peer.clone();
            self.sessions.redirect(conn, self.now);
            self.tell_agent(conn, shoal_api::session::MasterMessage::Move { peer });
        }
    }
}

impl Master {
    /// Records the leader's region in the ledger.
    pub(crate) fn keep_region(&mut self) {
        let own = self.config.domain.as_ref().map(|domain| &domain.region);
        if own.map(|region| &**region) == self.state.charter.region() {
            return;
        }
        let command = LedgerCommand::Charter(CharterCommand::RegionSet(own.cloned()));
        if command.required_level() <= self.state.level() {
            self.decide(command, Decision::Other);
        }
    }
}
