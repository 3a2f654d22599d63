//! Quota guarantees and limits of top-level roles. Behaviour and messages follow Mesos.
//!
//! A role *consumes* the unreserved, non-revocable resources that are allocated or offered to it and its descendants,
//! and all their reservations, used or not. Apply checks limits again for every offer. Headroom for guarantees is the
//! allocator's job.

use std::collections::BTreeMap;
use std::sync::Arc;

use shoal_api::{Amount, Amounts, OfferId, Quota, Resources, Role, Value};

use crate::limits;
use crate::model::{AgentRow, Effect, Outcome, QuotaChange, QuotaRow, Refusal};
use crate::resources::{Quantities, is_apart};
use crate::state::Offers;

/// Checks the offers of one command against quota limits.
pub(crate) struct Ceilings {
    /// Each role's limits and consumption.
    roles: BTreeMap<Role, (Amounts, Amounts)>,
}

impl Ceilings {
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

/// The scalars that consume quota when they are allocated or offered.
fn counted(resources: &Resources) -> impl Iterator<Item = (&Arc<str>, Amount)> {
    let counted = resources.iter().filter(|resource| !is_apart(resource));
    counted.filter_map(|resource| match resource.value {
        Value::Scalar(amount) => Some((&resource.name, amount)),
        Value::Ranges(_) | Value::Set(_) => None,
    })
}

fn add_counted(sum: &mut Amounts, resources: &Resources) {
    for (name, amount) in counted(resources) {
        sum.add(name, amount);
    }
}

fn subtract_counted(sum: &mut Amounts, resources: &Resources) {
    for (name, amount) in counted(resources) {
        sum.add(name, Amount(-amount.0));
    }
}

fn add_all(sum: &mut Amounts, more: &Quantities) {
    for (name, amount) in more.iter() {
        sum.add(name, amount);
    }
}

fn subtract_all(sum: &mut Amounts, less: &Quantities) {
    for (name, amount) in less.iter() {
        sum.add(name, Amount(-amount.0));
    }
}

/// The resources whose consumption exceeds their limit.
pub(crate) fn exceeded(limits: &Amounts, consumed: &Amounts) -> Vec<Arc<str>> {
    let over = |(name, limit): (&Arc<str>, Amount)| {
        (consumed.get(name).unwrap_or_default() > limit).then(|| Arc::clone(name))
    };
    limits.iter().filter_map(over).collect()
}

/// The resources of which `have` contains less than `wanted`.
fn short_of(have: &Amounts, wanted: &Amounts) -> Vec<Arc<str>> {
    exceeded(have, wanted)
        .into_iter()
        .chain(wanted.iter().filter_map(|(name, wanted)| {
            let absent = have.get(name).is_none() && wanted.0 > 0;
            absent.then(|| Arc::clone(name))
        }))
        .collect()
}

/// Whether any resource with one of these names consumes quota.
pub(crate) fn has_any(resources: &Resources, names: &[Arc<str>]) -> bool {
    !names.is_empty() && counted(resources).any(|(name, _)| names.contains(name))
}

/// Formats quantities as Mesos does, without zeros.
fn shown(amounts: &Amounts) -> String {
    let some = amounts.iter().filter(|(_, amount)| amount.0 != 0);
    let some = some.map(|(name, amount)| (Arc::clone(name), amount));
    some.collect::<Amounts>().to_string()
}

impl Offers {
    /// All quotas, in order of role.
    pub fn quotas(&self) -> impl Iterator<Item = (&Role, &Quota)> {
        self.quotas.iter().map(|(role, row)| (role, &row.quota))
    }

    /// The consumption of each role with a quota, including offers.
    pub fn consumption(&self) -> BTreeMap<Role, Amounts> {
        let with_quota = self.quotas.iter().map(|(role, _)| role.clone());
        self.consumption_of(with_quota)
    }

    fn consumption_of(&self, roles: impl Iterator<Item = Role>) -> BTreeMap<Role, Amounts> {
        let mut all: BTreeMap<Role, Amounts> = BTreeMap::new();
        for role in roles {
            let reserved = self.reserved_for(&role);
            all.insert(role, reserved);
        }
        if all.is_empty() {
            return all;
        }
        for ((_, role), usage) in self.derived.used.iter() {
            if let Some(consumed) = all.get_mut(&role.top()) {
                add_all(consumed, &usage.quantities);
                subtract_all(consumed, &usage.apart);
            }
        }
        all
    }

    /// The consumption of a top-level role, excluding offers.
    pub fn consumed(&self, role: &Role) -> Amounts {
        let mut all = self.consumption_of(std::iter::once(role.clone()));
        let mut consumed = all.remove(role).unwrap_or_default();
        for (_, row) in self.offers.iter() {
            if row.offer.role.top() == *role {
                subtract_counted(&mut consumed, &row.offer.resources);
            }
        }
        consumed
    }

    /// The reservations of a top-level role and its descendants, except on unreachable agents.
    pub(crate) fn reserved_for(&self, role: &Role) -> Amounts {
        let mut sum = Amounts::new();
        if let Some(reserved) = self.derived.reserved.get(role) {
            add_all(&mut sum, reserved);
        }
        sum
    }

    pub(crate) fn ceilings(&self) -> Ceilings {
        let consumption = self.consumption().into_iter();
        let roles = consumption.filter_map(|(role, consumed)| {
            let limits = &self.quotas.get(&role)?.quota.limits;
            (!limits.is_empty()).then(|| (role, (limits.clone(), consumed)))
        });
        Ceilings {
            roles: roles.collect(),
        }
    }

    pub(crate) fn change_quotas(
        &mut self,
        change: QuotaChange,
        effects: &mut Vec<Effect>,
    ) -> Result<Outcome, Refusal> {
        match change {
            QuotaChange::Update { quotas, force } => self.update_quotas(quotas, force, effects),
            QuotaChange::Set {
                role,
                amounts,
                force,
            } => self.set_quota(role, amounts, force, effects),
            QuotaChange::Remove { role } => self.remove_quota(&role, effects),
        }
    }

    /// UPDATE_QUOTA, applied atomically.
    fn update_quotas(
        &mut self,
        quotas: Vec<(Role, Quota)>,
        force: bool,
        effects: &mut Vec<Effect>,
    ) -> Result<Outcome, Refusal> {
        let refused = |why: String| Refusal::InvalidOperation(Arc::from(why));
        let mut after = self.all_quotas();
        for (role, quota) in quotas {
            let consumed = self.consumed(&role);
            if !force && !exceeded(&quota.limits, &consumed).is_empty() {
                return Err(refused(format!(
                    "Invalid QuotaConfig: Role '{role}' is already consuming '{}'; this is more than \
                     the requested limits '{}' (use 'force' flag to bypass this check)",
                    shown(&consumed),
                    quota.limits
                )));
            }
            after.insert(role, quota);
        }
        if let Some((total, capacity)) = self.overcommit(&after).filter(|_| !force) {
            return Err(refused(format!(
                "Invalid QuotaConfig: total quota guarantees '{total}' exceed cluster capacity \
                 '{capacity}' (use 'force' flag to bypass this check)"
            )));
        }
        self.keep_quotas(after, effects)
    }

    /// SET_QUOTA: the guarantee is also the limit.
    fn set_quota(
        &mut self,
        role: Role,
        amounts: Amounts,
        force: bool,
        effects: &mut Vec<Effect>,
    ) -> Result<Outcome, Refusal> {
        if self.quotas.contains(&role) {
            let why = format!(
                "Failed to validate set quota request: Cannot set quota for role '{role}' which \
                 already has quota"
            );
            return Err(Refusal::InvalidOperation(Arc::from(why)));
        }
        let mut after = self.all_quotas();
        let quota = Quota {
            guarantees: amounts.clone(),
            limits: amounts,
        };
        after.insert(role, quota);
        if let Some((total, capacity)) = self.overcommit(&after).filter(|_| !force) {
            let why = format!(
                "Quota guarantees overcommit the cluster (use 'force' to bypass this check): Total \
                 quota guarantees '{total}' exceed cluster capacity '{capacity}'"
            );
            return Err(Refusal::Conflict(Arc::from(why)));
        }
        self.keep_quotas(after, effects)
    }

    /// REMOVE_QUOTA.
    fn remove_quota(&mut self, role: &Role, effects: &mut Vec<Effect>) -> Result<Outcome, Refusal> {
        if self.quotas.remove(role).is_none() {
            let why = format!("Failed to remove quota: Role '{role}' has no quota set");
            return Err(Refusal::InvalidOperation(Arc::from(why)));
        }
        effects.push(Effect::RolesChanged);
        Ok(Outcome::Done)
    }

    fn all_quotas(&self) -> BTreeMap<Role, Quota> {
        let all = self.quotas();
        all.map(|(role, quota)| (role.clone(), quota.clone()))
            .collect()
    }

    /// The total guarantees and the cluster's capacity, formatted, if the guarantees exceed it.
    fn overcommit(&self, quotas: &BTreeMap<Role, Quota>) -> Option<(String, String)> {
        let mut total = Amounts::new();
        for (name, amount) in quotas.values().flat_map(|quota| quota.guarantees.iter()) {
            total.add(name, amount);
        }
        let mut capacity = Amounts::new();
        for (_, row) in self.agents.iter().filter(|(_, row)| !row.is_unreachable()) {
            for resource in &row.info.resources {
                let revocable = resource.terms.as_ref().is_some_and(|t| t.revocable);
                if let (false, Value::Scalar(amount)) = (revocable, &resource.value) {
                    capacity.add(&resource.name, *amount);
                }
            }
        }
        let short = short_of(&capacity, &total);
        (!short.is_empty()).then(|| (shown(&total), shown(&capacity)))
    }

    fn keep_quotas(
        &mut self,
        after: BTreeMap<Role, Quota>,
        effects: &mut Vec<Effect>,
    ) -> Result<Outcome, Refusal> {
        let kept = after.values().filter(|quota| !quota.is_default()).count();
        if kept > limits::QUOTAS {
            return Err(Refusal::too_many("quotas", limits::QUOTAS));
        }
        for (role, quota) in after {
            if quota.is_default() {
                self.quotas.remove(&role);
            } else {
                self.quotas.insert(role, QuotaRow { quota });
            }
        }
        self.enforce_limits(effects);
        self.make_room(effects);
        effects.push(Effect::RolesChanged);
        Ok(Outcome::Done)
    }

    /// Rescinds offers of a limited resource from roles that exceed the limit, newest first.
    pub(crate) fn enforce_limits(&mut self, effects: &mut Vec<Effect>) {
        for (role, mut consumed) in self.consumption() {
            let limits = self.limits_of(&role);
            let mut over = exceeded(&limits, &consumed);
            if over.is_empty() {
                continue;
            }
            let own = self.offers_where(|offered| offered.top() == role);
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

    fn limits_of(&self, role: &Role) -> Amounts {
        let row = self.quotas.get(role);
        row.map_or_else(Amounts::new, |row| row.quota.limits.clone())
    }

    /// Rescinds offers from roles without a guarantee until the free resources cover all unmet guarantees.
    fn make_room(&mut self, effects: &mut Vec<Effect>) {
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
        for id in self.offers_where(|offered| !guaranteed.contains(&offered.top())) {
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

    fn offers_where(&self, matches: impl Fn(&Role) -> bool) -> Vec<OfferId> {
        let own = self.offers.iter();
        let own = own.filter(|(_, row)| matches(&row.offer.role));
        own.map(|(id, _)| *id).collect()
    }
}
