//! The hierarchical allocator: plans offers by weighted dominant resource fairness (DRF). Source: Mesos.
//!
//! The allocator is soft state of the leader. It rereads the ledger through [`View`] only where the caller reported a
//! change, and returns a [`Plan`] that is proposed as one entry. Offers, their timeouts, suppression, weights and
//! quotas are ledger state.
//!
//! A *client* is a framework in one role. A pass visits the *touched* agents in random order. On each:
//!
//! - `eligibility` excludes clients by capabilities, offer constraints, minimums, quotas and decline filters.
//! - `drf` sorts the role tree by weighted dominant share, then by past allocations, then by name. A share counts
//!   everything that is allocated or offered to a role and its descendants, reserved or not. Roles with an unmet quota
//!   guarantee go first.
//! - The first eligible client is offered all the free resources that it may use. Other roles' reservations wait for
//!   the next pass. If a quota withheld resources, the agent is visited again after one second.

mod agents;
mod bitset;
mod drf;
mod eligibility;
mod explain;
mod hoarding;
pub mod limits;
mod plan;
#[cfg(test)]
mod quota_tests;
#[cfg(test)]
mod tests;
mod view;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use shoal_api::{AgentId, Bug, Bugs, FrameworkId, Instant, Prng, Resources, Role};

use agents::{Agent, Agents, PendingOffer, is_offerable, is_remote};
use bitset::Bitset;
use drf::share::{Scalars, Totals};
use drf::sorter::Sorter;
use eligibility::capabilities::Capabilities;
use eligibility::constraints::Constraints;
use eligibility::filters::Filters;
use eligibility::minimums::Minimums;
use eligibility::quotas::{self, Bound, Quotas};
use hoarding::Hoarders;
use limits::{HELD_INTERVAL, OFFERS_PER_PLAN};

pub use explain::{Explanation, Reasons, RoleExplanation};
pub use plan::{NewOffer, Plan, Report};
pub use view::{AgentView, FrameworkView, QuotaView, Used, View};

/// The resources of an agent that a client may be offered.
struct Candidate {
    part: Resources,
    offer: PendingOffer,
}

/// Why a client is offered none of an agent's free resources.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Exclusion {
    /// The agent does not meet the constraints of the framework, or is confined to its site.
    Constraints,
    /// The agent has GPUs, and the framework lacks GPU_RESOURCES.
    Gpus,
    /// The agent is in another region than the leader, and the framework lacks REGION_AWARE.
    Region,
    /// The resources that the client's role and capabilities allow are below its minimum.
    Terms,
    /// Quotas leave less than the minimum.
    Quota(Bound),
    /// A decline filter applies.
    Filtered,
}

/// The allocator of one leader's term.
///
/// # Invariants
/// - an agent with a pending offer is in no further plan;
/// - a client's pending resources are the sum of its pending offers on all agents;
/// - while quotas exist, the available headroom is the sum of the agents' headroom;
/// - a client without a subscription, allocation or pending offer has no slot.
#[derive(Clone, Debug)]
pub struct Allocator {
    rng: Prng,
    agents: Agents,
    frameworks: BTreeMap<FrameworkId, BTreeSet<Role>>,
    sorter: Sorter,
    filters: Filters,
    hoarders: Hoarders,
    totals: Totals,
    capabilities: Capabilities,
    constraints: Constraints,
    minimums: Minimums,
    quotas: Quotas,
    touched: Bitset,
    /// Agents on which a quota withheld resources.
    held: Bitset,
    /// When those agents are visited again.
    revisit_at: Option<Instant>,
    dirty_agents: BTreeSet<AgentId>,
    dirty_frameworks: BTreeSet<FrameworkId>,
    uncounted_kinds: usize,
    roles_dirty: bool,
    reservations_dirty: bool,
    eligible: Bitset,
    /// The leader's region, if configured.
    region: Option<Arc<str>>,
    bugs: Bugs,
}

impl Allocator {
    /// Reads the whole ledger, and touches all agents.
    pub fn new(rng: Prng, view: &impl View) -> Allocator {
        let mut allocator = Allocator {
            rng,
            agents: Agents::default(),
            frameworks: BTreeMap::new(),
            sorter: Sorter::default(),
            filters: Filters::default(),
            hoarders: Hoarders::default(),
            totals: Totals::default(),
            capabilities: Capabilities::default(),
            constraints: Constraints::default(),
            minimums: Minimums::default(),
            quotas: Quotas::default(),
            touched: Bitset::default(),
            held: Bitset::default(),
            revisit_at: None,
            dirty_agents: view.agent_ids().into_iter().collect(),
            dirty_frameworks: view.framework_ids().into_iter().collect(),
            uncounted_kinds: 0,
            roles_dirty: true,
            reservations_dirty: true,
            eligible: Bitset::default(),
            region: None,
            bugs: Bugs::NONE,
        };
        allocator.refresh(view);
        allocator
    }

    /// Enables injected bugs, for the simulator.
    #[must_use]
    pub fn with_bugs(self, bugs: Bugs) -> Allocator {
        Allocator { bugs, ..self }
    }

    /// Sets the leader's region. Agents in other regions are offered only to REGION_AWARE frameworks. An agent is local
    /// if either region is unset. Source: Mesos.
    #[must_use]
    pub fn in_region(mut self, region: Option<Arc<str>>) -> Allocator {
        let slots: Vec<u32> = self.agents.slots().collect();
        for slot in slots {
            let agent = self.agents.get_mut(slot).expect("a listed slot is in use");
            agent.is_remote = is_remote(region.as_deref(), &agent.info);
        }
        Allocator { region, ..self }
    }

    /// Excludes resources from fair shares, for those that only some frameworks need. Source: Mesos.
    #[must_use]
    pub fn without_shares_of(mut self, names: &[Arc<str>]) -> Allocator {
        self.totals.exclude(names);
        self.sorter.totals_changed();
        self
    }

    /// Reports a change to an agent's session or resources. The next pass visits it.
    pub fn touch(&mut self, agent: AgentId) {
        self.dirty_agents.insert(agent);
    }

    /// All agents are visited by the next pass.
    pub fn touch_all(&mut self) {
        for slot in self.agents.slots() {
            self.touched.insert(slot);
        }
    }

    /// Reports a change to a framework's stream, roles, suppression or allocation. A role that becomes active touches
    /// all agents.
    pub fn framework_changed(&mut self, framework: &FrameworkId) {
        self.dirty_frameworks.insert(framework.clone());
    }

    /// Reports a change to weights or quotas. Changed quotas touch all agents.
    pub fn roles_changed(&mut self) {
        self.roles_dirty = true;
    }

    /// Installs a decline filter that lasts for `refuse`.
    pub fn declined(
        &mut self,
        framework: &FrameworkId,
        role: &Role,
        agent: AgentId,
        resources: &Resources,
        refuse: Duration,
        now: Instant,
    ) {
        let client = self.sorter.find(framework, role);
        if let (Some(client), Some(slot)) = (client, self.agents.find(agent)) {
            let evicted = self.filters.refuse(client, slot, resources, refuse, now);
            if let Some(evicted) = evicted {
                self.touched.insert(evicted);
            }
        }
    }

    /// Clears a framework's decline filters for `roles`, or for all roles if it is empty.
    pub fn revived(&mut self, framework: &FrameworkId, roles: &BTreeSet<Role>) {
        let own = self.frameworks.get(framework).cloned().unwrap_or_default();
        for role in own
            .iter()
            .filter(|role| roles.is_empty() || roles.contains(role))
        {
            if let Some(client) = self.sorter.find(framework, role) {
                self.filters.forget_client(client);
            }
        }
        self.hoarders.forget(framework);
        self.framework_changed(framework);
        self.touch_all();
    }

    /// Clears the pending offers on these agents, once their plan is applied or has failed.
    pub fn settled(&mut self, agents: impl IntoIterator<Item = AgentId>) {
        for id in agents {
            self.touch(id);
            let Some(slot) = self.agents.find(id) else {
                continue;
            };
            let agent = self.agents.get_mut(slot).expect("a found slot is in use");
            let before = self.quotas.headroom_of(agent);
            if let Some(offer) = agent.pending.take() {
                self.quotas.free_changed(before, agent);
                self.settle(&offer);
            }
        }
    }

    fn settle(&mut self, offer: &PendingOffer) {
        self.sorter.settle(offer.client, &offer.all, &self.totals);
        self.quotas.settle(offer.client, offer.unreserved());
        let framework = self.sorter.client(offer.client).framework.clone();
        self.dirty_frameworks.insert(framework);
    }

    /// When a filter expires, or resources that a quota withheld are due for another visit.
    pub fn next_deadline(&self) -> Option<Instant> {
        let filters = self.filters.next_end();
        filters.into_iter().chain(self.revisit_at).min()
    }

    /// Whether a pass has changes to read or agents to visit.
    pub fn is_wanted(&self) -> bool {
        self.roles_dirty
            || !self.dirty_agents.is_empty()
            || !self.dirty_frameworks.is_empty()
            || self.touched.len() > 0
    }

    /// The number of active decline filters.
    pub fn filters(&self) -> usize {
        self.filters.len()
    }

    /// The number of decline filters for each role that has a client.
    pub fn filters_by_role(&self) -> BTreeMap<Role, usize> {
        let mut found: BTreeMap<Role, usize> = BTreeMap::new();
        for (framework, roles) in &self.frameworks {
            for role in roles {
                let client = self.sorter.find(framework, role);
                let count = client.map_or(0, |client| self.filters.count_of(client));
                *found.entry(role.clone()).or_default() += count;
            }
        }
        found
    }

    /// One pass over the touched agents.
    ///
    /// The caller proposes the plan, and calls [`Allocator::settled`] with the result. Until then, passes skip the
    /// plan's agents.
    pub fn allocate(&mut self, now: Instant, view: &impl View) -> Plan {
        let touched = &mut self.touched;
        self.filters.expire(now, |agent| touched.insert(agent));
        if self.revisit_at.is_some_and(|until| until <= now) {
            self.revisit_at = None;
            self.touched.union(&self.held);
            self.held.clear();
        }
        self.refresh(view);
        self.sorter.refresh(&self.totals);
        self.quotas.refresh(&self.totals);
        let mut plan = Plan {
            offers: Vec::with_capacity(self.touched.len().min(OFFERS_PER_PLAN)),
            report: Report::default(),
        };
        let mut visits: Vec<Option<u32>> = (self.touched.iter())
            .map(|slot| self.has_offerable(slot, &mut plan.report).then_some(slot))
            .collect();
        self.touched.clear();
        self.rng.shuffle(&mut visits);
        for slot in visits.into_iter().flatten() {
            if plan.offers.len() == OFFERS_PER_PLAN {
                self.touched.insert(slot);
                plan.report.postponed += 1;
                continue;
            }
            self.visit(slot, &mut plan);
        }
        if self.held.len() > 0 && self.revisit_at.is_none() {
            self.revisit_at = Some(now + HELD_INTERVAL);
        }
        plan.report.uncounted_kinds = self.uncounted_kinds;
        plan.report.dropped_filters = self.filters.dropped();
        plan
    }

    /// Whether an agent has resources to offer. If not, counts it as visited in the report.
    ///
    /// A pass calls this in slot order, before it shuffles the agents, so that the CPU can prefetch them.
    fn has_offerable(&self, slot: u32, report: &mut Report) -> bool {
        let agent = self.agents.get(slot).filter(|agent| agent.connected);
        let why_not = match agent {
            None => &mut report.not_connected,
            Some(agent) if agent.pending.is_some() => &mut report.unsettled,
            Some(agent) if !agent.is_offerable && !self.minimums.is_any_met(&agent.free) => {
                &mut report.too_small
            }
            Some(_) => return true,
        };
        *why_not += 1;
        report.visited += 1;
        false
    }

    fn visit(&mut self, slot: u32, plan: &mut Plan) {
        let report = &mut plan.report;
        report.visited += 1;
        let agent = self.agents.get_mut(slot).expect("a visited slot is in use");
        self.eligible.copy_from(self.sorter.active());
        if agent.has_gpus {
            self.eligible.intersect(self.capabilities.of_gpus());
        }
        if agent.is_remote {
            self.eligible.intersect(self.capabilities.of_regions());
        }
        if agent.is_confined {
            self.eligible.intersect(self.capabilities.of_sites());
        }
        self.constraints.apply(slot, &mut self.eligible);
        self.minimums.apply(&agent.free, &mut self.eligible);
        if self.eligible.len() == 0 {
            report.no_taker += 1;
            return;
        }
        let found = if agent.is_plain && self.quotas.is_empty() {
            self.filters.apply(slot, &agent.free, &mut self.eligible);
            self.sorter.first(&self.eligible).map(|client| Candidate {
                part: std::mem::take(&mut agent.free),
                offer: PendingOffer {
                    client,
                    all: agent.free_scalars,
                    unreserved_part: None,
                },
            })
        } else {
            self.first_eligible(slot)
        };
        let Some(pick) = found else {
            if self.held.contains(slot) {
                plan.report.held += 1;
            } else {
                plan.report.filtered += 1;
            }
            return;
        };
        let agent = self.agents.get_mut(slot).expect("a visited slot is in use");
        let (before, client) = (self.quotas.headroom_of(agent), pick.offer.client);
        let offer = agent.pending.insert(pick.offer);
        self.sorter.charge(client, &offer.all, &self.totals);
        self.quotas.charge(offer.client, offer.unreserved());
        self.quotas.free_changed(before, agent);
        self.held.remove(slot);
        let client = self.sorter.client(client);
        plan.offers.push(NewOffer {
            framework: client.framework.clone(),
            role: client.role.clone(),
            agent: agent.id,
            resources: pick.part,
        });
    }

    /// The first eligible client in fair-share order, with the resources that it may use. Roles with an unmet guarantee
    /// for any of the free resources go first.
    fn first_eligible(&mut self, slot: u32) -> Option<Candidate> {
        let mut eligible = std::mem::take(&mut self.eligible);
        let mut found = None;
        if !self.quotas.is_empty() {
            let agent = self.agents.get(slot).expect("a visited slot is in use");
            let mut unmet = Bitset::default();
            self.quotas.unmet_for(agent.unreserved(), &mut unmet);
            unmet.intersect(&eligible);
            found = self.first_among(slot, &mut unmet);
            let agent = self.agents.get(slot).expect("a visited slot is in use");
            if found.is_none()
                && agent.is_plain
                && self.minimums.exempt_own(&mut eligible, |eligible| {
                    self.quotas
                        .exclude(agent.unreserved(), &self.totals, eligible)
                })
            {
                self.held.insert(slot);
            }
        }
        if found.is_none() {
            found = self.first_among(slot, &mut eligible);
        }
        self.eligible = eligible;
        found
    }

    fn first_among(&mut self, slot: u32, among: &mut Bitset) -> Option<Candidate> {
        while let Some(client) = self.sorter.first(among) {
            let agent = self.agents.get(slot).expect("a visited slot is in use");
            match self.consider(slot, agent, client) {
                Ok(pick) => return Some(pick),
                Err(Exclusion::Quota(_)) => {
                    if agent.is_plain && !self.minimums.has_own(client) {
                        let rule = |among: &mut Bitset| self.quotas.exclude_like(client, among);
                        self.minimums.exempt_own(among, rule);
                    } else {
                        among.remove(client);
                    }
                    self.held.insert(slot);
                }
                Err(
                    Exclusion::Constraints
                    | Exclusion::Gpus
                    | Exclusion::Region
                    | Exclusion::Terms
                    | Exclusion::Filtered,
                ) => among.remove(client),
            }
        }
        None
    }

    /// Whether an agent is confined to its site, and the client cannot place work by site.
    fn is_closed(&self, agent: &Agent, client: u32) -> bool {
        agent.is_confined && !self.capabilities.of_sites().contains(client)
    }

    /// The resources of an agent that a client may be offered, or the reason for none.
    fn consider(&self, slot: u32, agent: &Agent, client: u32) -> Result<Candidate, Exclusion> {
        if self.constraints.excludes(slot, client) || self.is_closed(agent, client) {
            return Err(Exclusion::Constraints);
        }
        if agent.has_gpus && !self.capabilities.of_gpus().contains(client) {
            return Err(Exclusion::Gpus);
        }
        if agent.is_remote && !self.capabilities.of_regions().contains(client) {
            return Err(Exclusion::Region);
        }
        let mut part = match agent.is_plain {
            true => agent.free.clone(),
            false => {
                let role = &self.sorter.client(client).role;
                self.capabilities.part(client, role, &agent.free)
            }
        };
        if !self.minimums.is_met_for(client, &part) {
            return Err(Exclusion::Terms);
        }
        if !self.quotas.is_empty() {
            let unreserved = match agent.is_plain {
                true => *agent.unreserved(),
                false => self.totals.seen(&quotas::unreserved(&part)),
            };
            let (allowed, bound) = self.quotas.allowed(client, &unreserved);
            if let Some(bound) = bound {
                part = quotas::cut(&part, &allowed, &self.totals);
                if !self.minimums.is_met_for(client, &part) {
                    return Err(Exclusion::Quota(bound));
                }
            }
        }
        if self.filters.blocks(slot, client, &part) {
            return Err(Exclusion::Filtered);
        }
        let all = self.totals.seen(&part);
        let unreserved = || Box::new(self.totals.seen(&quotas::unreserved(&part)));
        let unreserved_part = (!part.is_plain()).then(unreserved);
        let offer = PendingOffer {
            client,
            all,
            unreserved_part,
        };
        Ok(Candidate { part, offer })
    }

    /// Rereads the agents, frameworks and roles that changed.
    fn refresh(&mut self, view: &impl View) {
        if std::mem::take(&mut self.roles_dirty) {
            self.sorter.set_weights(view.weights());
            self.reservations_dirty = true;
        }
        for id in std::mem::take(&mut self.dirty_agents) {
            self.refresh_agent(id, view);
        }
        let recount = std::mem::take(&mut self.reservations_dirty)
            && self.quotas.read(view.quotas(), &mut self.totals);
        if recount {
            self.dirty_frameworks
                .extend(self.frameworks.keys().cloned());
            self.touch_all();
        }
        for id in std::mem::take(&mut self.dirty_frameworks) {
            self.refresh_framework(&id, view);
        }
        if recount {
            let mut free = Scalars::default();
            for slot in self.agents.slots() {
                let agent = self.agents.get(slot).expect("a listed slot is in use");
                free.add(&agent.headroom());
                if let Some(offer) = &agent.pending {
                    self.quotas.charge(offer.client, offer.unreserved());
                }
            }
            self.quotas.set_free(free);
        }
    }

    fn refresh_agent(&mut self, id: AgentId, view: &impl View) {
        let found = self.agents.find(id);
        let Some(seen) = view.agent(id) else {
            if let Some(slot) = found {
                self.forget_agent(slot);
            }
            return;
        };
        let slot = found.unwrap_or_else(|| {
            let slot = self.agents.add(id, &seen);
            self.constraints.agent_changed(slot, seen.info);
            slot
        });
        let (free_scalars, beyond) = self.totals.scalars(&seen.free);
        let counted = if seen.counted {
            self.totals.scalars(&seen.info.resources).0
        } else {
            Scalars::default()
        };
        self.uncounted_kinds += beyond;
        let is_plain = seen.free.is_plain();
        let unreserved = || Box::new(self.totals.seen(&quotas::unreserved(&seen.free)));
        let unreserved_part = (!is_plain).then(unreserved);
        let agent = self.agents.get_mut(slot).expect("a found slot is in use");
        let before = self.quotas.headroom_of(agent);
        let reserves = |info: &shoal_api::AgentInfo| !info.resources.is_plain();
        self.reservations_dirty |= reserves(&agent.info) || reserves(seen.info);
        if !Arc::ptr_eq(&agent.info, seen.info) {
            if agent.info.attributes != seen.info.attributes {
                self.filters.forget_agent(slot);
            }
            agent.info = Arc::clone(seen.info);
            self.constraints.agent_changed(slot, seen.info);
        }
        if *agent.counted != counted {
            self.totals.replace(&agent.counted, &counted);
            *agent.counted = counted;
            self.sorter.totals_changed();
        }
        agent.connected = seen.connected;
        agent.is_remote = is_remote(self.region.as_deref(), seen.info);
        agent.is_confined = seen.info.is_confined();
        agent.has_gpus = seen.info.resources.named("gpus").next().is_some();
        agent.is_plain = is_plain;
        agent.is_offerable = is_offerable(&seen.free);
        agent.free = seen.free;
        agent.free_scalars = free_scalars;
        agent.unreserved_part = unreserved_part;
        self.quotas.free_changed(before, agent);
        self.touched.insert(slot);
    }

    fn forget_agent(&mut self, slot: u32) {
        let mut agent = self.agents.remove(slot);
        let before = self.quotas.headroom_of(&agent);
        agent.connected = false;
        self.quotas.free_changed(before, &agent);
        if let Some(offer) = &agent.pending {
            self.settle(offer);
        }
        self.reservations_dirty |= !agent.info.resources.is_plain();
        self.filters.forget_agent(slot);
        self.constraints.forget_agent(slot);
        self.touched.remove(slot);
        self.held.remove(slot);
        self.totals.replace(&agent.counted, &Scalars::default());
        self.sorter.totals_changed();
    }

    fn refresh_framework(&mut self, id: &FrameworkId, view: &impl View) {
        let seen = view.framework(id);
        if !seen.as_ref().is_some_and(|seen| seen.connected) {
            self.hoarders.forget(id);
        }
        let mut roles = self.frameworks.remove(id).unwrap_or_default();
        let mut used = BTreeMap::new();
        if let Some(seen) = &seen {
            roles.extend(seen.info.roles.iter().cloned());
            for Used {
                role,
                all,
                uncharged,
            } in &seen.used
            {
                roles.insert(role.clone());
                let all = self.totals.scalars(all).0;
                let uncharged = self.totals.scalars(uncharged).0;
                used.insert(role.clone(), (all, all.less(&uncharged)));
            }
        }
        let mut kept = BTreeSet::new();
        for role in roles {
            let connected = seen.as_ref().filter(|seen| seen.connected);
            let subscribed = connected.is_some_and(|seen| seen.info.roles.contains(&role));
            let wants = subscribed && seen.as_ref().is_some_and(|s| !s.suppressed.contains(&role));
            let slot = self.sorter.slot(id, &role);
            let (amounts, unreserved) = used.get(&role).copied().unwrap_or_default();
            self.sorter.set_used(slot, amounts, &self.totals);
            self.quotas.set_used(slot, &role, unreserved);
            self.capabilities
                .set(slot, id, connected.map(|seen| seen.info));
            if !subscribed && !self.bugs.has(Bug::FiltersOutliveFramework) {
                self.filters.forget_client(slot);
            }
            let constraints = view.constraints(id).iter().find(|own| own.role == role);
            let constraints = constraints.filter(|_| wants);
            let changed = self.constraints.set(slot, constraints, self.agents.infos());
            let least = constraints.and_then(|own| own.least.as_deref());
            let changed = self.minimums.set(slot, least) || changed;
            if self.sorter.set_active(slot, wants) || changed {
                self.touch_all();
            }
            let idle = amounts.is_zero() && self.sorter.client(slot).pending.is_zero();
            let known = seen.as_ref().is_some_and(|s| s.info.roles.contains(&role));
            if !known && idle {
                self.sorter.remove(slot);
                self.quotas.remove(slot);
            } else {
                kept.insert(role);
            }
        }
        if !kept.is_empty() {
            self.frameworks.insert(id.clone(), kept);
        }
    }
}
