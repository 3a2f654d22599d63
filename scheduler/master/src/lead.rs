//! What only a leader does: stamp and pack commands, allocate, answer offers for the built-in
//! framework, and end what ran out of time.
//!
//! All its state is soft: a new leader recomputes it from the ledger.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;
use shoal_api::job::JobRunId;
use shoal_api::operation::{Operation, Step};
use shoal_api::ring::Ring;
use shoal_api::{
    AgentId, Dice, FormatLevel, FrameworkId, Instant, NodeId, OfferId, RequestId, Role, StreamId,
    Timestamp,
};
use shoal_builtin::services::{Moment, place};
use shoal_builtin::{JobsCommand, Placement, Plan, ServicesCommand};
use shoal_ledger::ModuleNumber;
use shoal_offers::allocator::{Allocator, Explanation, limits};
use shoal_offers::{
    AgentOrder, DrainState, Effect, MaintenanceCommand, OffersCommand, RemovalCause, RescindCause,
};

use crate::built_in::{
    RUNS_STREAM, SERVICES_STREAM, is_built_in, runs_framework, services_framework,
};
use crate::charter::CharterCommand;
use crate::drains::Supervisor;
use crate::guests::Guests;
use crate::leases::Leases;
use crate::limits::COMMAND_BYTES;
use crate::master::Master;
use crate::proposals::{Decision, Waiter};
use crate::queue::Queue;
use crate::state::{LedgerCommand, Outcome, State, claim_of};

/// How often the leader looks at what is due by the clock. Ours.
pub(crate) const LOOK: Duration = Duration::from_millis(100);
/// How often offers are looked at for their timeout, and the ring for its masters. Ours.
const LOOK_SELDOM: Duration = Duration::from_secs(1);

/// The soft state of a leadership.
#[derive(Debug)]
pub(crate) struct Lead {
    pub(crate) queue: Queue,
    pub(crate) leases: Leases,
    /// Askers that do not apply the ledger.
    pub(crate) guests: Guests,
    pub(crate) migrations: Supervisor,
    pub(crate) edge: crate::edge::Supervisor,
    pub(crate) kv_expiry: shoal_kv::Expiry,
    allocator: Option<Allocator>,
    dice: Dice,
    promised: BTreeMap<RequestId, Vec<AgentId>>,
    removing: BTreeSet<FrameworkId>,
    /// Drained agents that are being marked gone.
    going: BTreeSet<AgentId>,
    /// When it began.
    pub(crate) since: Instant,
    base: Instant,
    look: Instant,
    look_seldom: Instant,
    placing: usize,
    built_in_dirty: bool,
    founding: bool,
    /// The highest format level that this leader has proposed.
    pub(crate) proposed_level: FormatLevel,
    /// The ledger is being told that time has passed.
    ticking: bool,
    /// Jobs whose time was named to the ledger, which has not taken it so far.
    pub(crate) fired: BTreeMap<u64, Timestamp>,
    /// Runs of which the ledger was told that their agents are not heard of.
    pub(crate) doubted: BTreeSet<JobRunId>,
    /// When each other master answered this leader last.
    pub(crate) answered: BTreeMap<NodeId, Instant>,
    /// Agents of which nothing is heard and which were sent a run, since when.
    pub(crate) silent: BTreeMap<AgentId, Instant>,
}

impl Lead {
    /// A leadership that begins.
    pub(crate) fn new(now: Instant, dice: Dice) -> Lead {
        Lead {
            queue: Queue::default(),
            leases: Leases::default(),
            guests: Guests::default(),
            migrations: Supervisor::default(),
            edge: crate::edge::Supervisor::default(),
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
            placing: 0,
            built_in_dirty: true,
            founding: false,
            proposed_level: FormatLevel::FIRST,
            ticking: false,
            fired: BTreeMap::new(),
            doubted: BTreeSet::new(),
            answered: BTreeMap::new(),
            silent: BTreeMap::new(),
        }
    }

    /// Ledger time at that moment: it goes on from where the ledger stands, by this leader's clock.
    pub(crate) fn ledger_time(&self, now: Instant) -> Instant {
        self.base + now.since(self.since)
    }

    /// Whether an accept or a decline of a built-in framework has yet to be applied.
    pub(crate) fn is_placing(&self) -> bool {
        self.placing > 0
    }

    /// Has the offers of the built-in frameworks answered again.
    pub(crate) fn look_at_offers(&mut self) {
        self.built_in_dirty = true;
    }

    /// Why a framework is offered what it is offered; `None` before this leadership has begun.
    pub(crate) fn explain(
        &mut self,
        framework: &FrameworkId,
        now: Instant,
        state: &State,
    ) -> Option<Explanation> {
        let allocator = self.allocator.as_mut()?;
        allocator.explain(framework, now, &state.offers)
    }

    /// An effect of the ledger, in order.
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
                self.built_in_dirty |= is_built_in(framework);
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
                self.built_in_dirty |= is_built_in(framework);
                allocator.revived(framework, roles);
            }
            Effect::Notice { framework, .. } => {
                self.built_in_dirty |= is_built_in(framework);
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
    /// How many decline filters stand, by role. Only a leader has any.
    pub fn filters(&self) -> BTreeMap<Role, usize> {
        let lead = self.lead.as_ref();
        let allocator = lead.and_then(|lead| lead.allocator.as_ref());
        allocator
            .map(Allocator::filters_by_role)
            .unwrap_or_default()
    }

    /// Does what a leader does; nothing before it holds all that was ever acknowledged.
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
            self.keep_system_services();
            self.make_room();
            self.supervise_migrations();
            self.rewind_jobs();
            self.kill_duplicate_orphans();
            self.pin_jobs();
            self.supervise_edge();
        }
        self.fire_jobs();
        self.place_built_in();
        self.allocate();
    }

    /// The first act of a leadership; true once it is done.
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

    /// Agents that were drained to be gone, and are empty.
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

    /// Frameworks that stayed away for too long.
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

    /// Offers that were out for too long, if there is such a thing.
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

    /// Offers that lie unanswered while frameworks that have none could use them.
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

    /// Frameworks that have something where a machine will be away are asked what they say to that.
    fn ask_inverse(&mut self) {
        let Some(lead) = &self.lead else { return };
        let mut to = self.state.offers.unasked(lead.ledger_time(self.now));
        to.retain(|(_, framework)| !is_built_in(framework));
        if !to.is_empty() {
            let command = OffersCommand::Maintenance(MaintenanceCommand::Asked { to });
            self.decide(LedgerCommand::Offers(command), Decision::Other);
        }
    }

    /// One pass of the allocator, if anything changed that it looks at.
    fn allocate(&mut self) {
        let Some(lead) = &mut self.lead else { return };
        let Some(allocator) = &mut lead.allocator else {
            return;
        };
        let due = allocator.next_deadline().is_some_and(|due| due <= self.now);
        if !due && !allocator.is_wanted() || !self.proposals.has_room() {
            return;
        }
        let plan = allocator.allocate(self.now, &self.state.offers);
        if plan.offers.is_empty() {
            return;
        }
        self.stats.offers += plan.offers.len() as u64;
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

    /// Submits a decision; `None` if too much waits.
    pub(crate) fn decide(
        &mut self,
        command: LedgerCommand,
        decision: Decision,
    ) -> Option<RequestId> {
        self.decide_encoded(command.encode(), decision)
    }

    fn decide_encoded(
        &mut self,
        command: (ModuleNumber, Bytes),
        decision: Decision,
    ) -> Option<RequestId> {
        // What no entry holds would be proposed for ever, and everything behind it waits.
        if !self.proposals.has_room() || command.1.len() > COMMAND_BYTES {
            return None;
        }
        let waiter = Waiter::Decision(decision);
        Some(self.proposals.submit(None, command, waiter, Instant::NEVER))
    }

    pub(crate) fn decision_settled(
        &mut self,
        request: RequestId,
        decision: Decision,
        outcome: &Outcome,
    ) {
        let Some(lead) = &mut self.lead else { return };
        match decision {
            Decision::Offers => {
                if let (Some(agents), Some(allocator)) =
                    (lead.promised.remove(&request), &mut lead.allocator)
                {
                    allocator.settled(agents);
                }
            }
            Decision::BuiltIn => {
                lead.placing = lead.placing.saturating_sub(1);
                lead.built_in_dirty = true;
            }
            // Who came back just then may stay away another time. What is asked twice is refused once.
            Decision::Removal if matches!(outcome, Outcome::Offers(Err(_))) => {
                lead.removing.clear();
                lead.going.clear();
            }
            Decision::Tick => lead.ticking = false,
            Decision::Removal | Decision::Other => {}
        }
    }

    /// Answers the offers of the built-in frameworks.
    fn place_built_in(&mut self) {
        let Some(lead) = &mut self.lead else { return };
        if !lead.built_in_dirty || lead.placing > 0 || !self.proposals.has_room() {
            return;
        }
        lead.built_in_dirty = false;
        let time = lead.ledger_time(self.now);
        if self.state.runs.is_waiting() {
            let framework = runs_framework();
            let offers = self.state.offers.offers_of(&framework);
            let offers: Vec<_> = offers.map(|row| &row.offer).collect();
            let plan = shoal_builtin::plan(&self.state.runs, &self.state.fleet(), offers);
            self.answer_offers(&framework, RUNS_STREAM, plan);
        }
        if self.state.services.asks() {
            let framework = services_framework();
            let rows = &self.state.offers;
            let offers = rows.offers_of(&framework).map(|row| &row.offer);
            let fleet = self.state.fleet();
            let now = Moment {
                level: self.state.level(),
                ..Moment::new(time, self.wall)
            }
            .with(&fleet);
            let plan = place(&self.state.services, now, offers);
            self.answer_offers(&framework, SERVICES_STREAM, plan);
        }
        self.place_jobs();
        self.place_pins();
    }

    /// Submits an accept or a decline of a built-in framework. No offer is answered until it has been applied.
    pub(crate) fn decide_placement(&mut self, command: LedgerCommand) {
        if self.decide(command, Decision::BuiltIn).is_some()
            && let Some(lead) = &mut self.lead
        {
            lead.placing += 1;
        }
    }

    pub(crate) fn answer_offers<C: Serialize>(
        &mut self,
        framework: &FrameworkId,
        stream: StreamId,
        plan: Plan<C>,
    ) {
        // A full plan is followed by another, which may use the other offers. A decline would filter them for 5 s.
        let keeps_rest = plan.deferred > 0 && !plan.placements.is_empty();
        for placement in plan.placements {
            let command = accept(framework, stream, placement);
            if self.decide_encoded(command, Decision::BuiltIn).is_some()
                && let Some(lead) = &mut self.lead
            {
                lead.placing += 1;
            }
        }
        if !plan.declines.is_empty() && !keeps_rest {
            let command = OffersCommand::Declined {
                framework: framework.clone(),
                stream,
                offers: plan.declines,
                filters: shoal_api::call::Filters::default(),
            };
            // Until then they look as if they were still out, and the next plan would use them.
            self.decide_placement(LedgerCommand::Offers(command));
        }
    }

    /// Tells the ledger that time has passed which services or jobs wait for.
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

    /// The ring holds the voters that the gossip sees.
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

    /// The ring is another: agents whose home is elsewhere are pointed there.
    pub(crate) fn ring_changed(&mut self) {
        let ring = Ring::new(self.state.charter.ring());
        let open: Vec<_> = self.sessions.open().collect();
        for (agent, conn) in open {
            self.point_home(&ring, agent, conn);
        }
    }

    /// Points an agent to its home master, if that is another one that is there.
    pub(crate) fn point_home(&mut self, ring: &Ring, agent: AgentId, conn: crate::input::Conn) {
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
            self.tell_agent(conn, shoal_api::session::MasterMessage::Move { peer });
        }
    }
}

/// The accept of a placement, with as many of its launches as an entry holds: the others wait for the next offers.
fn accept<C: Serialize>(
    framework: &FrameworkId,
    stream: StreamId,
    mut placement: Placement<C>,
) -> (ModuleNumber, Bytes) {
    if !placement.changes.is_empty() {
        return accept_with_changes(framework, stream, placement);
    }
    loop {
        let accept = OffersCommand::Accepted {
            framework: framework.clone(),
            stream,
            offers: vec![Ok(placement.offer)],
            launches: placement.launches.clone(),
            filters: placement.filters,
            claim: None,
        };
        let claim = claim_of(&placement.claims);
        let command = LedgerCommand::Claim { claim, accept }.encode();
        let half = placement.launches.len() / 2;
        if command.1.len() <= COMMAND_BYTES || half == 0 {
            return command;
        }
        placement.launches.truncate(half);
        placement.claims.truncate(half);
    }
}

/// The accept of a placement that changes what resources are reserved for before it launches.
fn accept_with_changes<C: Serialize>(
    framework: &FrameworkId,
    stream: StreamId,
    placement: Placement<C>,
) -> (ModuleNumber, Bytes) {
    let claim = claim_of(&placement.claims);
    let changes = placement.changes.into_iter().map(|change| {
        Step::Operation(Operation {
            id: None,
            change: Ok(change),
            allocated: None,
        })
    });
    let launches = placement.launches.into_iter();
    let launches = launches.map(|launch| Step::Launch(Box::new(launch)));
    let command = OffersCommand::Operated {
        framework: framework.clone(),
        stream,
        offers: vec![Ok(placement.offer)],
        steps: changes.chain(launches).collect(),
        filters: placement.filters,
        claim: Some(claim),
    };
    LedgerCommand::Offers(command).encode()
}
