//! Explains why a framework receives no offers, by counting the agents that each rule excludes.
//!
//! It calls [`Allocator::consider`], as an allocation pass does, so the rules are not duplicated.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use shoal_api::{FrameworkId, Instant, Role};

use super::agents::is_offerable;
use super::drf::share::SHARE_UNIT;
use super::eligibility::quotas::Bound;
use super::{Allocator, Exclusion, View};

/// The allocator's view of one framework.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Explanation {
    /// The remaining penalty for leaving offers unanswered while other frameworks waited.
    pub hoarded_for: Option<Duration>,
    /// Its subscribed roles and those in which it still holds resources, in order of name.
    pub roles: Vec<RoleExplanation>,
}

/// The allocator's view of a framework in one role.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoleExplanation {
    pub role: Role,
    /// Whether it is connected and has not suppressed the role. Otherwise passes skip it.
    pub wants: bool,
    /// Its dominant share of the cluster, offers included, in millionths.
    pub share: u64,
    /// The number of active clients that precede it in fair-share order.
    pub ahead: u32,
    /// The agents, each counted once.
    pub agents: Reasons,
    /// The time until its first decline filter expires.
    pub filtered_for: Option<Duration>,
}

/// Agents, counted by the first reason that prevents an offer to the client.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reasons {
    /// Nothing prevents an offer, but another client may come first.
    pub offerable: u32,
    /// Disconnected or deactivated.
    pub not_connected: u32,
    /// An offer is pending.
    pub unsettled: u32,
    /// The free resources are below the minimum for an offer.
    pub too_small: u32,
    /// They do not meet the framework's offer constraints, or are confined to their sites.
    pub constraints: u32,
    /// They have GPUs, and the framework lacks the capability GPU_RESOURCES.
    pub gpus: u32,
    /// They are in another region than the masters, and the framework lacks the capability REGION_AWARE.
    pub region: u32,
    /// The free resources are reserved for other roles, or need a capability that the framework lacks.
    pub reserved: u32,
    /// The usable resources meet the default minimum, but not the framework's own.
    pub below_own_minimum: u32,
    /// The role's limit leaves less than an offer needs.
    pub limit: u32,
    /// The free resources are headroom for other roles' guarantees.
    pub guarantees: u32,
    /// A decline filter applies.
    pub filtered: u32,
}

impl Allocator {
    /// Explains a framework's offers; `None` if the ledger has no such framework.
    pub fn explain(
        &mut self,
        framework: &FrameworkId,
        now: Instant,
        view: &impl View,
    ) -> Option<Explanation> {
        self.refresh(view);
        self.sorter.refresh(&self.totals);
        self.quotas.refresh(&self.totals);
        let roles = self.frameworks.get(framework)?.iter();
        let explained = roles.filter_map(|role| {
            let client = self.sorter.find(framework, role)?;
            Some(self.explain_role(role, client, now))
        });
        Some(Explanation {
            hoarded_for: self.hoarders.left(framework, now),
            roles: explained.collect(),
        })
    }

    fn explain_role(&self, role: &Role, client: u32, now: Instant) -> RoleExplanation {
        let mut agents = Reasons::default();
        for slot in self.agents.slots() {
            *self.reason(slot, client, &mut agents) += 1;
        }
        let share = u128::from(self.sorter.share(client, &self.totals));
        let ends = self.filters.next_end_of(client);
        RoleExplanation {
            role: role.clone(),
            wants: self.sorter.active().contains(client),
            share: u64::try_from(share * 1_000_000 / u128::from(SHARE_UNIT)).unwrap_or(u64::MAX),
            ahead: self.sorter.ahead(client),
            agents,
            filtered_for: ends.map(|end| end.since(now)),
        }
    }

    /// The counter for the first reason that prevents offering an agent to a client.
    fn reason<'a>(&self, slot: u32, client: u32, reasons: &'a mut Reasons) -> &'a mut u32 {
        let agent = self.agents.get(slot).expect("a listed slot is in use");
        if self.is_closed(agent, client) {
            return &mut reasons.constraints;
        }
        if !agent.connected {
            return &mut reasons.not_connected;
        }
        if agent.pending.is_some() {
            return &mut reasons.unsettled;
        }
        if !self.minimums.is_met_for(client, &agent.free) && !is_offerable(&agent.free) {
            return &mut reasons.too_small;
        }
        match self.consider(slot, agent, client) {
            Ok(_) => &mut reasons.offerable,
            Err(Exclusion::Constraints) => &mut reasons.constraints,
            Err(Exclusion::Gpus) => &mut reasons.gpus,
            Err(Exclusion::Region) => &mut reasons.region,
            Err(Exclusion::Terms) => {
                let role = &self.sorter.client(client).role;
                let part = self.capabilities.part(client, role, &agent.free);
                match is_offerable(&part) {
                    true => &mut reasons.below_own_minimum,
                    false => &mut reasons.reserved,
                }
            }
            Err(Exclusion::Quota(Bound::Limit)) => &mut reasons.limit,
            Err(Exclusion::Quota(Bound::Guarantees)) => &mut reasons.guarantees,
            Err(Exclusion::Filtered) => &mut reasons.filtered,
        }
    }
}
