//! The allocator's read-only view of the state.

use std::collections::{BTreeMap, BTreeSet};

use shoal_api::constraint::RoleConstraints;
use shoal_api::{AgentId, FrameworkId, FrameworkInfo, Quota, Role, Weight};

use crate::allocator::{AgentView, FrameworkView, QuotaView, Used, View};
use crate::state::Offers;

static NO_ROLES: BTreeSet<Role> = BTreeSet::new();

impl View for Offers {
    fn agent_ids(&self) -> Vec<AgentId> {
        self.agents.iter().map(|(id, _)| *id).collect()
    }

    fn framework_ids(&self) -> Vec<FrameworkId> {
        let known = self.frameworks.iter().map(|(id, _)| id);
        let using = self.allocations.used().iter().map(|((id, _), _)| id);
        let all: BTreeSet<&FrameworkId> = known.chain(using).collect();
        all.into_iter().cloned().collect()
    }

    fn agent(&self, id: AgentId) -> Option<AgentView<'_>> {
        let row = self.agents.get(&id)?;
        Some(AgentView {
            info: row.info.content(),
            counted: !row.is_unreachable(),
            connected: row.has_room() && !self.agents.orders().contains(&id),
            free: row.free.clone(),
        })
    }

    fn framework(&self, id: &FrameworkId) -> Option<FrameworkView<'_>> {
        let used: Vec<_> = self
            .allocations
            .used()
            .range((id.clone(), min_role())..)
            .take_while(|((framework, _), _)| framework == id)
            .map(|((_, role), usage)| Used {
                role: role.clone(),
                all: usage.quantities.to_resources(),
                uncharged: usage.uncharged.to_resources(),
            })
            .collect();
        if let Some(row) = self.frameworks.get(id) {
            return Some(FrameworkView {
                info: &row.info,
                suppressed: &row.suppressed,
                connected: row.stream().is_some(),
                used,
            });
        }
        if used.is_empty() {
            return None;
        }
        let info: &FrameworkInfo = &self.frameworks.completed().get(id)?.info;
        Some(FrameworkView {
            info,
            suppressed: &NO_ROLES,
            connected: false,
            used,
        })
    }

    fn constraints(&self, framework: &FrameworkId) -> &[RoleConstraints] {
        self.constraints_of(framework)
    }

    fn quotas(&self) -> Vec<QuotaView> {
        let quotas = self.quotas();
        let view = |(role, quota): (&Role, &Quota)| QuotaView {
            role: role.clone(),
            guarantees: quota.guarantees.clone(),
            limits: quota.limits.clone(),
            reserved: self.agents.reserved_for(role),
        };
        quotas.map(view).collect()
    }

    fn weights(&self) -> BTreeMap<Role, Weight> {
        let rows = self.weights.iter();
        rows.map(|(role, row)| (role.clone(), row.weight)).collect()
    }
}

/// A lower bound for all roles.
fn min_role() -> shoal_api::Role {
    shoal_api::Role::new("\0").expect("roles may have control characters")
}
