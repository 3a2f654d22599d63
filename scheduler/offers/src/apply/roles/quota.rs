//! Quota guarantees and limits of top-level roles. Behaviour and messages follow Mesos.
//!
//! A role *consumes* the unreserved, non-revocable resources that are allocated or offered to it and its descendants,
//! and all their reservations, used or not. Apply checks limits again for every offer. Headroom for guarantees is the
//! allocator's job.

use std::collections::BTreeMap;

use shoal_api::{Amount, Amounts, Resources, Role};

use crate::model::{AgentRow, Effect, Outcome, QuotaChange, Refusal};
use crate::resources::{add_counted, exceeded, has_any, short_of, subtract_counted};
use crate::state::Offers;
use crate::state::offers::offer_ids;

/// Checks the offers of one command against quota limits.
pub(crate) struct QuotaLimits {
    /// Each role's limits and consumption.
    roles: BTreeMap<Role, (Amounts, Amounts)>,
}

impl QuotaLimits {
    /// Whether the role stays within its limits with these additional resources.
    pub(crate) fn admit(&self, role: &Role, resources: &Resources) -> bool {
        if self.roles.is_empty() {
            return true;
        }
        let Some((limits, consumed)) = self.roles.get(&role.top()) else {
            return true;
        };
        let mut after = consumed.clone();
        add_counted(&mut after, resources);
        !has_any(resources, &exceeded(limits, &after))
    }

    /// Charges an offer to its role.
    pub(crate) fn add(&mut self, role: &Role, resources: &Resources) {
        if self.roles.is_empty() {
            return;
        }
        if let Some((_, consumed)) = self.roles.get_mut(&role.top()) {
            add_counted(consumed, resources);
        }
    }
}

impl Offers {
    pub(crate) fn quota_limits(&self) -> QuotaLimits {
        let consumption = self.consumption().into_iter();
        let roles = consumption.filter_map(|(role, consumed)| {
            let limits = &self.quotas.get(&role)?.quota.limits;
            (!limits.is_empty()).then(|| (role, (limits.clone(), consumed)))
        });
        QuotaLimits {
            roles: roles.collect(),
        }
    }

    pub(crate) fn change_quotas(
        &mut self,
        change: QuotaChange,
        effects: &mut Vec<Effect>,
    ) -> Result<Outcome, Refusal> {
        let is_removal = matches!(change, QuotaChange::Remove { .. });
        match change {
            QuotaChange::Update { quotas, force } => {
                let roles = quotas.iter().map(|(role, _)| role);
                let consumed = roles.map(|it| (it.clone(), self.consumed(it))).collect();
                self.quotas.update(quotas, force, &consumed, &self.agents)?;
            }
            QuotaChange::Set {
                role,
                amounts,
                force,
            } => self.quotas.set(role, amounts, force, &self.agents)?,
            QuotaChange::Remove { role } => self.quotas.remove(&role)?,
        }
        if !is_removal {
            self.enforce_limits(effects);
            self.free_headroom(effects);
        }
        effects.push(Effect::RolesChanged);
        Ok(Outcome::Done)
    }

    /// Rescinds offers of a limited resource from roles that exceed the limit, newest first.
    pub(crate) fn enforce_limits(&mut self, effects: &mut Vec<Effect>) {
        for (role, mut consumed) in self.consumption() {
            let row = self.quotas.get(&role).expect("the role has a quota");
            let limits = row.quota.limits.clone();
            let mut over = exceeded(&limits, &consumed);
            if over.is_empty() {
                continue;
            }
            let own = offer_ids(self.offers(), |offer| offer.role.top() == role);
            for id in own.into_iter().rev() {
                let offer = &self.offers.get(&id).expect("it was found").offer;
                if !has_any(&offer.resources, &over) {
                    continue;
                }
                subtract_counted(&mut consumed, &offer.resources);
                self.rescind_one(id, effects);
                over = exceeded(&limits, &consumed);
                if over.is_empty() {
                    break;
                }
            }
        }
    }

    /// Rescinds offers from roles without a guarantee until the free resources cover all unmet guarantees.
    fn free_headroom(&mut self, effects: &mut Vec<Effect>) {
        let mut missing = Amounts::new();
        for (role, consumed) in self.consumption() {
            let quota = &self.quotas.get(&role).expect("the role has a quota").quota;
            for (name, guarantee) in quota.guarantees.iter() {
                let have = consumed.get(name).unwrap_or_default();
                missing.add(name, Amount((guarantee.0 - have.0).max(0)));
            }
        }
        let mut free = Amounts::new();
        let connected = |(_, row): &(_, &AgentRow)| row.is_connected();
        for (_, row) in self.agents.iter().filter(connected) {
            add_counted(&mut free, &row.free);
        }
        let guaranteed: Vec<Role> = self
            .quotas()
            .filter(|(_, quota)| !quota.guarantees.is_empty())
            .map(|(role, _)| role.clone())
            .collect();
        for id in offer_ids(self.offers(), |offer| {
            !guaranteed.contains(&offer.role.top())
        }) {
            let short = short_of(&free, &missing);
            if short.is_empty() {
                return;
            }
            let offer = &self.offers.get(&id).expect("it was found").offer;
            if has_any(&offer.resources, &short) {
                add_counted(&mut free, &offer.resources);
                self.rescind_one(id, effects);
            }
        }
    }
}
