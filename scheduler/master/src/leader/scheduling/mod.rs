//! The leader's rounds of placement for services, jobs and runs.
//!
//! The allocator chooses whose turn it is on each agent, among built-in and external frameworks alike. The turn of a
//! built-in framework is *held* here and never committed by itself: the planner uses it as an offer, and one
//! [`Placed`] command records the offer and its tasks. The allocator counts a held offer in the framework's share.
//!
//! A round plans all held offers. The plan of services is committed in *slices*, each with all tasks of some agents.
//!
//! A large plan takes several steps of the master, which all read one snapshot of the ledger. Each slice is checked against
//! the current ledger. A round is *contested* when other work waits for it. It then ends early, and the next one is short.

pub(crate) mod allocation;
mod probes;
mod unanswered;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use serde::Serialize;
use shoal_api::call::{Filters, Launch};
use shoal_api::job::{Delivery, JobRunId};
use shoal_api::limits::TASKS_PER_ACCEPT;
use shoal_api::offer::Offer;
use shoal_api::{AgentId, AgentInfo, Feature, FrameworkId, Instant, OfferId, Origin};
use shoal_builtin::limits::PLACEMENTS_PER_PLAN;
use shoal_builtin::services::{self, Backlog, Claim, Moment, Planner};
use shoal_builtin::{Fleet as _, Placement, Plan};
use shoal_offers::allocator::NewOffer;
use shoal_offers::{Effect, OffersCommand, RescindCause};

use self::allocation::Allocation;
use self::probes::{OFFER_AGAIN, Probes, Standing};
use self::unanswered::Unanswered;
use super::jobs::JobDispatcher;
use crate::ledger::built_in::placed::{Accept, PLACED_MODULE, Placed};
use crate::ledger::built_in::{
    is_built_in, jobs_framework, runs_framework, services_framework, stream_of,
};
use crate::ledger::compat::level2;
use crate::ledger::state::{LedgerCommand, State, claim_of};
use crate::limits::{
    COMMAND_BYTES, PLANNING_INTERVAL, PLANNING_WORK, SLICES_GUARANTEED, SLICES_IN_FLIGHT,
};
use crate::replication::Replica;
use crate::replication::declines::without_id;
use crate::replication::proposals::Decision;

/// The leader's state of placement.
///
/// # Invariants
/// - each agent is in at most one held offer, slice or command in flight, so the number of agents bounds them;
/// - a round starts only when the ledger has applied all commands of the previous one.
#[derive(Debug, Default)]
pub(crate) struct Scheduler {
    pub(crate) allocation: Allocation,
    unanswered: Unanswered,
    pub(crate) probes: Probes,

    /// Offers that wait for the next round.
    held: Vec<NewOffer>,
    planning: Option<Planning>,
    /// Placements of services that wait for a slice, each with its agent as the planner saw it.
    planned: VecDeque<(Offer, Placement<Claim>, Arc<AgentInfo>)>,
    /// What they were planned for.
    backlog: Backlog,
    /// The slices that this round has built.
    slices: usize,
    is_contested: bool,
    /// Commands that the ledger has yet to apply.
    in_flight: usize,
    /// Whether this round answers committed offers, as all rounds do below format level 3.
    is_replicated: bool,
    /// Whether a built-in framework may have offers to answer.
    is_due: bool,
}

/// An unfinished plan of services.
#[derive(Debug)]
struct Planning {
    planner: Planner,
    offers: Vec<Offer>,
    moment: Moment,
    /// The ledger at the first step. A plan of one step needs no snapshot.
    snapshot: Option<Box<State>>,
    resume_at: Instant,
    /// Whether services have asked for offers since the first step.
    is_revived: bool,
}

impl Scheduler {
    /// The state of a new leader, which may find committed offers.
    pub(crate) fn new() -> Scheduler {
        Scheduler {
            is_due: true,
            ..Scheduler::default()
        }
    }
    /// Whether tasks are planned that the ledger does not have yet.
    pub(crate) fn is_active(&self) -> bool {
        self.in_flight > 0 || self.planning.is_some() || !self.planned.is_empty()
    }

    /// Makes a round due, after the missing pins have been recomputed.
    pub(super) fn request_round(&mut self) {
        self.is_due = true;
    }

    /// Observes an effect of apply.
    pub(super) fn follow(&mut self, effect: &Effect, now: Instant) {
        self.allocation.follow(effect, now);
        if let Effect::FrameworkChanged { framework } | Effect::Notice { framework, .. } = effect {
            self.is_due |= is_built_in(framework);
        } else if let Effect::Revived { framework, .. } = effect {
            self.is_due |= is_built_in(framework);
            self.revived(framework);
        }
    }

    /// Runs the allocator, and holds the offers that need no commit.
    pub(super) fn allocate(&mut self, replica: &mut Replica) {
        let level = replica.state.level();
        self.allocation.make_offers(replica, |offers| {
            if !level2::replicates_built_in_offers(level) {
                let own = planned_frameworks();
                (self.held).extend(offers.extract_if(.., |it| own.contains(&it.framework)));
                self.is_due |= !self.held.is_empty();
            }
        });
    }

    /// Rescinds the unanswered offers that other frameworks have waited for too long.
    pub(super) fn rescind_unanswered(
        &mut self,
        replica: &mut Replica,
        jobs: &JobDispatcher,
        time: Instant,
    ) {
        self.allocation.rescind_hoarded(replica, time);
        self.unanswered
            .rescind_needed(replica, &mut self.allocation, jobs, time);
    }

    /// A framework has new work.
    fn revived(&mut self, framework: &FrameworkId) {
        if *framework != services_framework() {
            self.is_contested |= self.is_active();
        } else if let Some(planning) = &mut self.planning {
            planning.is_revived = true;
        }
    }

    /// Ends a contested round that has had its guaranteed slices. Returns the offers that it gives up.
    fn give_way(&mut self, state: &State, now: Instant) -> Vec<Offer> {
        if self.slices > 0 && !self.is_contested {
            let own = services_framework();
            self.is_contested = self.held.iter().any(|it| it.framework != own)
                || self.backlog.is_outdated(&state.services, now);
        }
        match self.is_contested && self.slices >= SLICES_GUARANTEED {
            true => self.planned.drain(..).map(|(offer, ..)| offer).collect(),
            false => Vec::new(),
        }
    }

    /// The ledger has applied a command of this round.
    pub(crate) fn applied(&mut self) {
        self.in_flight = self.in_flight.saturating_sub(1);
        self.is_due = true;
    }

    /// Continues the current round, or starts the next one. `answer_pins` returns the calls of the framework of pins.
    pub(super) fn place_built_in(
        &mut self,
        replica: &mut Replica,
        jobs: &JobDispatcher,
        time: Instant,
        answer_pins: impl FnOnce(&Replica) -> Vec<OffersCommand>,
    ) {
        if !replica.proposals.has_room() {
            return;
        }
        let now = Moment {
            level: replica.state.level(),
            ..Moment::new(time, replica.wall)
        };
        self.is_due |= self.probes.poll(replica.now);
        if self.is_due && !self.is_active() {
            self.is_due = false;
            self.is_replicated = level2::replicates_built_in_offers(replica.state.level());
            let offers = self.take_offers(replica, &runs_framework());
            if !offers.is_empty() {
                let plan =
                    shoal_builtin::plan(&replica.state.runs, &replica.state.fleet(), &offers);
                let placements = self.decline_rest(replica, offers, plan);
                self.accept(replica, placements);
            }
            self.plan_services(replica, now);
            self.place_jobs(replica, jobs);
            for call in answer_pins(replica) {
                self.decide_placement(replica, call);
            }
        }
        self.continue_planning(replica);
        while let Some(slice) = self.next_slice(replica, now) {
            self.accept(replica, slice);
        }
    }

    /// Places the waiting runs of jobs. The offer of an agent that has yet to answer its probe stays held.
    fn place_jobs(&mut self, replica: &mut Replica, jobs: &JobDispatcher) {
        let mut offers = self.take_offers(replica, &jobs_framework());
        let standing = |offer: &Offer| self.probes.standing(offer.agent);
        // Runs take the first fit, so this order keeps them with the agents that were probed for them.
        offers.sort_by_key(standing);
        let mut waiting =
            offers.split_off(offers.partition_point(|it| standing(it) != Standing::Silent));
        if !offers.is_empty() {
            let mut plan = jobs.plan_jobs(replica, &offers);
            let answered = offers
                .iter()
                .filter(|it| standing(it) == Standing::Answered);
            let answered = BTreeSet::from_iter(answered.map(|it| it.id));
            let unconfirmed = plan.placements.extract_if(.., |it| {
                !answered.contains(&it.offer) && needs_probe(&replica.state, it)
            });
            let unconfirmed = BTreeSet::from_iter(unconfirmed.map(|it| it.offer));
            waiting.extend(offers.extract_if(.., |it| unconfirmed.contains(&it.id)));
            if !unconfirmed.is_empty() {
                // The default filter would hide these agents for 5 s from a run whose probe fails.
                let used = BTreeSet::from_iter(plan.placements.iter().map(|it| it.offer));
                let unused = Vec::from_iter(offers.extract_if(.., |it| !used.contains(&it.id)));
                self.allocation.decline(&unused, OFFER_AGAIN, replica.now);
            }
            let placements = self.decline_rest(replica, offers, plan);
            self.accept(replica, placements);
        }
        let held = BTreeSet::from_iter(waiting.iter().map(|it| it.agent));
        self.probes.retain(&held);
        for agent in held {
            self.probes.ask(agent, replica.now);
        }
        self.held.extend(waiting.iter().map(without_id));
    }

    /// The offers that a framework may plan with.
    fn take_offers(&mut self, replica: &mut Replica, framework: &FrameworkId) -> Vec<Offer> {
        let committed = replica.state.offers.offers_of(framework);
        if self.is_replicated {
            return committed.map(|row| row.offer.clone()).collect();
        }
        // They date from before the upgrade.
        let offers: Vec<OfferId> = committed.map(|row| row.offer.id).collect();
        if !offers.is_empty() {
            let cause = RescindCause::Wanted;
            self.decide_placement(replica, OffersCommand::Rescinded { offers, cause });
        }
        let own = (self.held).extract_if(.., |it| it.framework == *framework);
        let (fresh, stale): (Vec<_>, Vec<_>) = own.partition(|it| is_fresh(&replica.state, it));
        self.allocation
            .release(stale.iter().map(|offer| offer.agent));
        numbered(fresh)
    }

    fn plan_services(&mut self, replica: &mut Replica, now: Moment) {
        debug_assert!(self.planning.is_none() && self.planned.is_empty());
        let offers = self.take_offers(replica, &services_framework());
        if offers.is_empty() {
            return;
        }
        let limit = match std::mem::take(&mut self.is_contested) {
            true => SLICES_GUARANTEED * replica.config.tuning.slice_tasks,
            false => usize::MAX,
        };
        self.planning = Some(Planning {
            planner: Planner::new(&replica.state.services, now.time, limit),
            offers,
            moment: now,
            snapshot: None,
            resume_at: replica.now,
            is_revived: false,
        });
        self.continue_planning(replica);
    }

    /// When the next step of planning is due.
    pub(super) fn next_planning(&self, replica: &Replica) -> Option<Instant> {
        let planning = self.planning.as_ref()?;
        replica.proposals.has_room().then_some(planning.resume_at)
    }

    /// Takes one step of planning, if one is due.
    fn continue_planning(&mut self, replica: &mut Replica) {
        let Some(mut own) = self.planning.take_if(|it| it.resume_at <= replica.now) else {
            return;
        };
        let state = own.snapshot.as_deref().unwrap_or(&replica.state);
        let fleet = state.fleet();
        let budget = PLANNING_WORK * replica.config.tuning.slice_tasks;
        let now = own.moment.with(&fleet);
        let Some((plan, backlog)) = own.planner.step(&state.services, now, &own.offers, budget)
        else {
            own.snapshot
                .get_or_insert_with(|| Box::new(replica.state.clone()));
            own.resume_at = replica.now + PLANNING_INTERVAL;
            self.planning = Some(own);
            return;
        };
        if own.is_revived {
            // A decline would hide the unused offers from instances that the snapshot lacks.
            let used = BTreeSet::from_iter(plan.placements.iter().map(|it| it.offer));
            let unused = Vec::from_iter(own.offers.extract_if(.., |it| !used.contains(&it.id)));
            self.postpone(unused);
        }
        let placements = self.decline_rest(replica, own.offers, plan);
        let state = own.snapshot.as_deref().unwrap_or(&replica.state);
        let planned = placements.into_iter().map(|(offer, placement)| {
            let row = state
                .offers
                .agent(offer.agent)
                .expect("the planner knows the agent");
            (offer, placement, Arc::clone(row.info.content()))
        });
        self.planned = planned.collect();
        (self.backlog, self.slices) = (backlog, 0);
    }

    /// Builds the tasks of the next agents, if the ledger has applied enough of the earlier slices.
    fn next_slice(&mut self, replica: &mut Replica, now: Moment) -> Option<Placements<Claim>> {
        let fleet = replica.state.fleet();
        if self.planned.is_empty() || self.in_flight >= SLICES_IN_FLIGHT {
            return None;
        }
        let (mut slice, mut tasks) = (Vec::new(), 0);
        let (mut unusable, mut outdated) = (Vec::new(), self.give_way(&replica.state, now.time));
        self.slices += 1;
        while tasks < replica.config.tuning.slice_tasks
            && let Some((offer, mut placement, info)) = self.planned.pop_front()
        {
            // An agent may have registered again with other attributes.
            let row = replica.state.offers.agent(offer.agent);
            if row.is_none_or(|it| *it.info.content() != info) {
                outdated.push(offer);
                continue;
            }
            placement.unbuilt.truncate(PLACEMENTS_PER_PLAN);
            tasks += placement.launches.len() + placement.unbuilt.len();
            let is_current = services::build_tasks(
                &replica.state.services,
                now.with(&fleet),
                offer.agent,
                &mut placement,
            );
            match placement.is_empty() {
                true if is_current => unusable.push(offer),
                true => outdated.push(offer),
                false => slice.push((offer, placement)),
            }
        }
        self.decline_unused(replica, unusable);
        self.postpone(outdated);
        Some(slice)
    }

    /// Returns the placements of a plan with their offers, and gives up the other offers.
    fn decline_rest<C>(
        &mut self,
        replica: &mut Replica,
        offers: Vec<Offer>,
        plan: Plan<C>,
    ) -> Placements<C> {
        let mut offers = BTreeMap::from_iter(offers.into_iter().map(|it| (it.id, it)));
        let placements = plan.placements.into_iter();
        let placements: Vec<_> =
            (placements.filter_map(|it| Some((offers.remove(&it.offer)?, it)))).collect();
        // A full plan is followed by another, which may use the other offers. A decline would filter them for 5 s.
        if plan.deferred == 0 || placements.is_empty() {
            self.decline_unused(replica, offers.into_values().collect());
        } else {
            self.postpone(offers.into_values());
        }
        placements
    }

    /// Leaves offers to a later round. The allocator decides again about held ones.
    fn postpone(&mut self, offers: impl IntoIterator<Item = Offer>) {
        if !self.is_replicated {
            self.allocation
                .release(offers.into_iter().map(|offer| offer.agent));
        }
    }

    /// Declines offers of one framework with the default filter.
    fn decline_unused(&mut self, replica: &mut Replica, offers: Vec<Offer>) {
        let filters = Filters::default();
        if !self.is_replicated {
            self.allocation
                .decline(&offers, filters.refuse, replica.now);
        } else if let Some(first) = offers.first() {
            let call = OffersCommand::Declined {
                framework: first.framework.clone(),
                stream: stream_of(&first.framework),
                offers: offers.iter().map(|offer| offer.id).collect(),
                filters,
            };
            self.decide_placement(replica, call);
        }
    }

    /// Submits placements. Tasks beyond the limits of one command wait for the next round.
    fn accept<C: Serialize>(&mut self, replica: &mut Replica, placements: Placements<C>) {
        if self.is_replicated {
            for one in placements {
                let command = encode_within_limits(vec![one], |all| {
                    let (offer, placement) = &all[0];
                    let stream = stream_of(&offer.framework);
                    let call = accept_of(placement).call(offer.framework.clone(), stream, offer.id);
                    LedgerCommand::Offers(call).encode()
                });
                self.submit_placement(replica, command, Vec::new());
            }
        } else if !placements.is_empty() {
            let agents = placements.iter().map(|(offer, _)| offer.agent).collect();
            let command = encode_within_limits(placements, |all| {
                let accepts = all.iter().map(|it| (without_id(&it.0), accept_of(&it.1)));
                (PLACED_MODULE, Placed(accepts.collect()).encode())
            });
            self.submit_placement(replica, command, agents);
        }
    }

    /// Submits a call of a built-in framework. No offer is answered until it has been applied.
    fn decide_placement(&mut self, replica: &mut Replica, call: OffersCommand) {
        self.submit_placement(replica, LedgerCommand::Offers(call).encode(), Vec::new());
    }

    /// The agents of the command's held offers return to the allocator when it has been applied.
    fn submit_placement(&mut self, replica: &mut Replica, command: Encoded, agents: Vec<AgentId>) {
        let request = replica.decide_encoded(command, Decision::BuiltIn);
        match request {
            Some(request) => {
                self.in_flight += 1;
                self.allocation.promise(request, agents);
            }
            None => self.allocation.release(agents),
        }
    }
}

/// Whether a placement has a run that can never move to another agent.
fn needs_probe(state: &State, placement: &Placement<JobRunId>) -> bool {
    let mut jobs = (placement.claims.iter()).filter_map(|run| state.jobs.numbered(run.job));
    state.level().supports(Feature::AgentProbes)
        && jobs.any(|(_, row)| row.spec.delivery == Delivery::AtMostOnce)
}

/// The framework of pins is not among them: it numbers its tasks by the ids of committed offers.
fn planned_frameworks() -> [FrameworkId; 3] {
    [runs_framework(), services_framework(), jobs_framework()]
}

/// Offers for a planner. The number of each is its position.
fn numbered(offers: Vec<NewOffer>) -> Vec<Offer> {
    let offers = offers.into_iter().zip(0..).map(|(new, number)| Offer {
        id: OfferId {
            origin: Origin::default(),
            number,
        },
        framework: new.framework,
        agent: new.agent,
        role: new.role,
        resources: new.resources,
    });
    offers.collect()
}

type Placements<C> = Vec<(Offer, Placement<C>)>;
type Encoded = (shoal_ledger::ModuleNumber, bytes::Bytes);

/// Whether apply would still make an offer that was held during a round.
fn is_fresh(state: &State, offer: &NewOffer) -> bool {
    let (framework, agent) = (
        state.offers.framework(&offer.framework),
        state.offers.agent(offer.agent),
    );
    framework.is_some_and(|it| {
        it.info.roles.contains(&offer.role) && !it.suppressed.contains(&offer.role)
    }) && agent.is_some_and(|it| it.free.contains(&offer.resources))
        && state.fleet().is_schedulable(offer.agent)
}

fn accept_of<C: Serialize>(placement: &Placement<C>) -> Accept {
    Accept {
        claim: claim_of(&placement.claims),
        changes: placement.changes.clone(),
        launches: placement.launches.clone(),
    }
}

/// Encodes placements, and halves them until a ledger entry holds them.
fn encode_within_limits<C>(
    mut all: Placements<C>,
    encode: impl Fn(&[(Offer, Placement<C>)]) -> Encoded,
) -> Encoded {
    let halve = |placement: &mut Placement<C>| {
        let half = placement.launches.len().div_ceil(2);
        placement.launches.truncate(half);
        placement.claims.truncate(half);
    };
    for (_, placement) in &mut all {
        while placement.launches.iter().map(Launch::tasks).sum::<usize>() > TASKS_PER_ACCEPT
            && placement.launches.len() > 1
        {
            halve(placement);
        }
    }
    loop {
        let command = encode(&all);
        match &mut all[..] {
            _ if command.1.len() <= COMMAND_BYTES => return command,
            [(_, only)] if only.launches.len() > 1 => halve(only),
            [] | [_] => return command,
            _ => all.truncate(all.len() / 2),
        }
    }
}
