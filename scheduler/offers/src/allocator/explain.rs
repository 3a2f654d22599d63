//! Why a framework is offered nothing: what decides in a pass, asked about every agent and counted.
//!
//! No second set of rules is here: whether a client may have something of an agent is what
//! [`Allocator::consider`] says.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use shoal_api::{FrameworkId, Instant, Role};

use super::agents::is_offerable;
use super::quotas::Bound;
use super::share::SHARE_UNIT;
use super::{Allocator, Obstacle, View};

/// Why a framework gets what it gets, role by role.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Explanation {
    /// How long others still come first where it let offers lie while they waited.
    pub hoarded_for: Option<Duration>,
    /// In order of name; those that it subscribed with, and those in which it still has something.
    pub roles: Vec<RoleExplanation>,
}

/// The same in one role.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoleExplanation {
    /// Which.
    pub role: Role,
    /// Whether it has a stream and did not suppress the role; else nobody asks for it.
    pub wants: bool,
    /// Its dominant share of the cluster, offers included, in millionths.
    pub share: u64,
    /// Clients that want offers and come before it in order, where both may have something.
    pub ahead: u32,
    /// The agents, each counted once.
    pub agents: Reasons,
    /// Until the first of its filters ends.
    pub filtered_for: Option<Duration>,
}

/// Agents by what keeps a client from an offer of them, whichever comes first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reasons {
    /// Nothing does: they are offered to it unless somebody comes first.
    pub offerable: u32,
    /// They have no session, or are not to be used.
    pub not_connected: u32,
    /// An offer of them is being made at this moment.
    pub unsettled: u32,
    /// What tasks and offers leave is less than an offer needs.
    pub too_small: u32,
    /// They do not meet the framework's offer constraints, or are confined to their sites.
    pub constraints: u32,
    /// They have GPUs, and the framework lacks the capability GPU_RESOURCES.
    pub gpus: u32,
    /// They are in another region than the masters, and the framework lacks the capability REGION_AWARE.
    pub region: u32,
    /// What is free is reserved for other roles, or on terms that the framework does not know.
    pub reserved: u32,
    /// What it may have is worth an offer to others, and less than the least offer that it asks for.
    pub below_own_minimum: u32,
    /// The role's limit leaves less than an offer needs.
    pub limit: u32,
    /// The rest is held back for what other roles are guaranteed.
    pub guarantees: u32,
    /// It declined as much before, and the filter has not ended.
    pub filtered: u32,
}

impl Allocator {
    /// Why a framework gets what it gets; `None` if the ledger has no such framework.
    pub fn explain(
        &mut self,
        framework: &FrameworkId,
        now: Instant,
        view: &impl View,
    ) -> Option<Explanation> {
        self.refresh(view);
        self.ranking.refresh(&self.totals);
        self.quotas.refresh(&self.totals);
        let roles = self.frameworks.get(framework)?.iter();
        let explained = roles.filter_map(|role| {
            let client = self.ranking.find(framework, role)?;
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
        let share = u128::from(self.ranking.share(client, &self.totals));
        let ends = self.filters.next_end_of(client);
        RoleExplanation {
            role: role.clone(),
            wants: self.ranking.active().contains(client),
            share: u64::try_from(share * 1_000_000 / u128::from(SHARE_UNIT)).unwrap_or(u64::MAX),
            ahead: self.ranking.ahead(client),
            agents,
            filtered_for: ends.map(|end| end.since(now)),
        }
    }

    /// The counter of what keeps a client from an offer of an agent.
    fn reason<'a>(&self, slot: u32, client: u32, reasons: &'a mut Reasons) -> &'a mut u32 {
        let agent = self.agents.get(slot).expect("a listed slot is in use");
        if self.is_closed(agent, client) {
            return &mut reasons.constraints;
        }
        if !agent.connected {
            return &mut reasons.not_connected;
        }
        if agent.promised.is_some() {
            return &mut reasons.unsettled;
        }
        if !self.minimums.suits(client, &agent.free) && !is_offerable(&agent.free) {
            return &mut reasons.too_small;
        }
        match self.consider(slot, agent, client) {
            Ok(_) => &mut reasons.offerable,
            Err(Obstacle::Constraints) => &mut reasons.constraints,
            Err(Obstacle::Gpus) => &mut reasons.gpus,
            Err(Obstacle::Region) => &mut reasons.region,
            Err(Obstacle::Terms) => {
                let role = &self.ranking.client(client).role;
                let part = self.abilities.part(client, role, &agent.free);
                match is_offerable(&part) {
                    true => &mut reasons.below_own_minimum,
                    false => &mut reasons.reserved,
                }
            }
            Err(Obstacle::Quota(Bound::Limit)) => &mut reasons.limit,
            Err(Obstacle::Quota(Bound::Guarantees)) => &mut reasons.guarantees,
            Err(Obstacle::Filtered) => &mut reasons.filtered,
        }
    }
}
