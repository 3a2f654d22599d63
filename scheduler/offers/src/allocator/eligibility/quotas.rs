//! Quota limits and headroom. Source: Mesos.
//!
//! Two bounds apply to the unreserved, non-revocable resources in an offer. One is the rest of the role's limit. The
//! other is the role's unmet guarantee, plus the free resources that no unmet guarantee needs.

use std::collections::BTreeMap;

use shoal_api::{Resource, Resources, Role, Value};

use crate::allocator::agents::Agent;
use crate::allocator::bitset::Bitset;
use crate::allocator::drf::share::{Scalars, Totals};
use crate::allocator::limits::{MIN_CPUS, MIN_MEM};
use crate::allocator::view::QuotaView;
use crate::resources::is_uncharged;

/// The bound that reduced an offer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Bound {
    /// Its role's limit.
    Limit,
    /// The headroom for other roles' guarantees.
    Guarantees,
}

/// The quota and consumption of a top-level role.
#[derive(Clone, Debug, Default)]
struct RoleQuota {
    guarantees: Scalars,
    /// [`Scalars::MAX`] for an unlimited resource.
    limits: Scalars,
    /// Reserved for the role and its descendants, used or not.
    reserved: Scalars,
    /// Its clients' allocated, offered and pending unreserved resources.
    unreserved: Scalars,
    /// Includes the clients of descendant roles.
    clients: Bitset,
    /// The quota names an untracked kind of resource, so no offer is known to be within the limit.
    uncounted: bool,
}

impl RoleQuota {
    fn consumed(&self) -> Scalars {
        let mut consumed = self.reserved;
        consumed.add(&self.unreserved);
        consumed
    }

    fn missing(&self) -> Scalars {
        self.guarantees.less(&self.consumed())
    }

    fn room(&self) -> Scalars {
        match self.uncounted {
            true => Scalars::default(),
            false => self.limits.less(&self.consumed()),
        }
    }
}

/// All quotas.
///
/// # Invariants
/// - a client with a quota is in exactly one role's `clients`, and `of` says which;
/// - a role's `unreserved` is the sum of its clients' `used` and pending offers;
/// - `required`, `unmet`, `full` and `with_quota` follow the roles whenever `stale` is false.
#[derive(Clone, Debug, Default)]
pub(crate) struct Quotas {
    given: Vec<QuotaView>,
    roles: Vec<RoleQuota>,
    by_role: BTreeMap<Role, usize>,
    of: BTreeMap<u32, usize>,
    used: BTreeMap<u32, Scalars>,
    /// The available headroom, summed over agents. Maintained only while quotas exist.
    free: Scalars,
    /// The required headroom: the sum of all unmet guarantees.
    required: Scalars,
    unmet: Bitset,
    full: Bitset,
    with_quota: Bitset,
    stale: bool,
}

impl Quotas {
    pub(crate) fn is_empty(&self) -> bool {
        self.roles.is_empty()
    }

    /// Loads the quotas. Returns true if the caller must report every client's usage again.
    pub(crate) fn read(&mut self, given: Vec<QuotaView>, totals: &mut Totals) -> bool {
        if given == self.given {
            return false;
        }
        self.stale = true;
        let same = |(one, other): (&QuotaView, &QuotaView)| {
            one.role == other.role
                && one.guarantees == other.guarantees
                && one.limits == other.limits
        };
        let only_reserved =
            given.len() == self.given.len() && given.iter().zip(&self.given).all(same);
        if only_reserved {
            for (role, view) in self.roles.iter_mut().zip(&given) {
                role.reserved = totals.amounts(&view.reserved, 0).0;
            }
            self.given = given;
            return false;
        }
        self.roles.clear();
        self.by_role.clear();
        self.of.clear();
        self.used.clear();
        for view in &given {
            let (guarantees, beyond) = totals.amounts(&view.guarantees, 0);
            let (limits, more) = totals.amounts(&view.limits, i64::MAX);
            self.by_role.insert(view.role.clone(), self.roles.len());
            self.roles.push(RoleQuota {
                guarantees,
                limits,
                reserved: totals.amounts(&view.reserved, 0).0,
                uncounted: beyond + more > 0,
                ..RoleQuota::default()
            });
        }
        self.given = given;
        true
    }

    /// Sets a client's allocated and offered unreserved resources.
    pub(crate) fn set_used(&mut self, client: u32, role: &Role, used: Scalars) {
        if self.roles.is_empty() {
            return;
        }
        let Some(&at) = self.by_role.get(&role.top()) else {
            return;
        };
        let new = self.of.insert(client, at).is_none();
        let quota = &mut self.roles[at];
        quota.clients.insert(client);
        let before = self.used.insert(client, used).unwrap_or_default();
        if before != used {
            quota.unreserved.subtract(&before);
            quota.unreserved.add(&used);
        }
        self.stale |= new || before != used;
    }

    /// Forgets a client that holds nothing.
    pub(crate) fn remove(&mut self, client: u32) {
        let Some(at) = self.of.remove(&client) else {
            return;
        };
        let quota = &mut self.roles[at];
        quota.clients.remove(client);
        let used = self.used.remove(&client).unwrap_or_default();
        quota.unreserved.subtract(&used);
        self.stale = true;
    }

    /// Charges the unreserved part of a pending offer.
    pub(crate) fn charge(&mut self, client: u32, more: &Scalars) {
        let Some(&at) = self.of.get(&client) else {
            return;
        };
        let quota = &mut self.roles[at];
        let missed = quota.missing();
        quota.unreserved.add(more);
        self.required.subtract(&missed);
        self.required.add(&quota.missing());
        self.stale = true;
    }

    /// Removes the charge for a pending offer.
    pub(crate) fn settle(&mut self, client: u32, less: &Scalars) {
        if let Some(&at) = self.of.get(&client) {
            self.roles[at].unreserved.subtract(less);
            self.stale = true;
        }
    }

    /// Counts the unreserved part of a client's offer as free. This is for a trial, after which the caller restores a copy.
    pub(crate) fn assume_returned(&mut self, client: u32, offered: &Scalars) {
        self.settle(client, offered);
        self.free.add(offered);
    }

    /// Sets the available headroom.
    pub(crate) fn set_free(&mut self, free: Scalars) {
        self.free = free;
    }

    /// An agent's headroom before a change, for [`Quotas::free_changed`]; `None` without quotas.
    pub(crate) fn headroom_of(&self, agent: &Agent) -> Option<Scalars> {
        (!self.is_empty()).then(|| agent.headroom())
    }

    /// Updates the available headroom after a change to an agent.
    pub(crate) fn free_changed(&mut self, before: Option<Scalars>, agent: &Agent) {
        if let Some(before) = before {
            self.free.subtract(&before);
            self.free.add(&agent.headroom());
        }
    }

    /// Brings sums up to date before a pass.
    pub(crate) fn refresh(&mut self, totals: &Totals) {
        if !std::mem::take(&mut self.stale) {
            return;
        }
        self.required = Scalars::default();
        self.unmet.clear();
        self.full.clear();
        self.with_quota.clear();
        for quota in &self.roles {
            self.with_quota.union(&quota.clients);
            let missing = quota.missing();
            if !missing.is_zero() {
                self.required.add(&missing);
                self.unmet.union(&quota.clients);
            }
            if !is_offerable(&quota.room(), totals) {
                self.full.union(&quota.clients);
            }
        }
    }

    /// Finds the clients whose role has an unmet guarantee for any resource in `free`.
    pub(crate) fn unmet_for(&self, free: &Scalars, unmet: &mut Bitset) {
        unmet.clear();
        if self.required.is_zero() {
            return;
        }
        for quota in &self.roles {
            if quota.missing().meets(free) {
                unmet.union(&quota.clients);
            }
        }
    }

    /// Removes the clients that quotas exclude from an agent with only plain resources. Returns whether there were any.
    pub(crate) fn exclude(&self, free: &Scalars, totals: &Totals, eligible: &mut Bitset) -> bool {
        let before = eligible.len();
        eligible.subtract(&self.full);
        let beyond = self.free.less(&self.required).least(free);
        if !is_offerable(&beyond, totals) {
            eligible.intersect(&self.unmet);
        }
        eligible.len() < before
    }

    /// Removes the clients that share this client's bounds, for an agent with only plain resources.
    pub(crate) fn exclude_like(&self, client: u32, eligible: &mut Bitset) {
        match self.of.get(&client) {
            Some(&at) => eligible.subtract(&self.roles[at].clients),
            None => eligible.intersect(&self.with_quota),
        }
    }

    /// The part of the unreserved `free` resources that a client may have, and the bound that reduced it.
    pub(crate) fn allowed(&self, client: u32, free: &Scalars) -> (Scalars, Option<Bound>) {
        let beyond = self.free.less(&self.required);
        let (room, mut unheld) = match self.of.get(&client) {
            Some(&at) => (self.roles[at].room(), self.roles[at].missing()),
            None => (Scalars::MAX, Scalars::default()),
        };
        unheld.add(&beyond);
        let limited = free.least(&room);
        let allowed = limited.least(&unheld);
        let bound = if limited != *free {
            Some(Bound::Limit)
        } else if allowed != *free {
            Some(Bound::Guarantees)
        } else {
            None
        };
        (allowed, bound)
    }
}

/// Whether the amounts meet the default minimum for an offer.
fn is_offerable(scalars: &Scalars, totals: &Totals) -> bool {
    totals.amount(scalars, "cpus") >= MIN_CPUS || totals.amount(scalars, "mem") >= MIN_MEM
}

/// The resources that are neither reserved nor revocable.
pub(crate) fn unreserved(resources: &Resources) -> Resources {
    resources.filter(|resource| !is_uncharged(resource))
}

/// Shrinks the unreserved scalars to `allowed`. An indivisible resource is omitted if it is too large.
pub(crate) fn cut(resources: &Resources, allowed: &Scalars, totals: &Totals) -> Resources {
    let mut left = *allowed;
    let cut_one = |resource: &Resource| {
        let (Value::Scalar(amount), false) = (&resource.value, is_uncharged(resource)) else {
            return Some(resource.clone());
        };
        let whole = resource
            .terms
            .as_ref()
            .is_some_and(|terms| terms.is_whole());
        let given = totals.take(&mut left, &resource.name, *amount, whole)?;
        Some(Resource {
            value: Value::Scalar(given),
            ..resource.clone()
        })
    };
    let list = resources.iter().filter_map(cut_one).collect::<Vec<_>>();
    Resources::from_list(list).expect("parts of valid resources are valid")
}
