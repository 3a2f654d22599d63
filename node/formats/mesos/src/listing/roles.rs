//! `/roles`: the frameworks and the resource usage of each role.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use shoal_api::terms::is_below;
use shoal_api::{FrameworkId, Quota, Resource, Role, Terms, Value, Weight};

use super::stream::Stream;
use super::values::{self, Sum};
use super::{Presence, Source};
use crate::json::write;

/// A role that is in use or configured, or is an ancestor of such a role.
#[derive(Clone, Debug, Default)]
pub struct RoleEntry<'a> {
    /// The frameworks that subscribed with it.
    pub frameworks: BTreeSet<&'a FrameworkId>,
    /// Its fair-share weight.
    pub weight: Weight,
    /// Its quota, if it has one.
    pub quota: Option<&'a Quota>,
    /// Scalars that it and the roles below it have consumed: allocated unreserved, or reserved.
    pub consumed: Sum,
    /// The resources reserved for it, used or not.
    pub reserved: Sum,
    /// The resources allocated to its tasks.
    pub allocated: Sum,
    /// The resources offered to it.
    pub offered: Sum,
}

/// All roles that may be listed, in order of name.
pub fn role_entries(source: &dyn Source) -> BTreeMap<Role, RoleEntry<'_>> {
    let mut roles: BTreeMap<Role, RoleEntry<'_>> = BTreeMap::new();
    for framework in source.frameworks() {
        for role in &framework.info.roles {
            let entry = roles.entry(role.clone()).or_default();
            entry.frameworks.insert(framework.id);
        }
        for (role, sum) in framework.used.iter() {
            roles
                .entry(role.clone())
                .or_default()
                .allocated
                .add_sum(sum);
        }
        for (role, sum) in framework.offered.iter() {
            roles.entry(role.clone()).or_default().offered.add_sum(sum);
        }
    }
    for agent in source
        .agents()
        .filter(|agent| agent.presence != Presence::Unreachable)
    {
        for resource in &agent.info.resources {
            if let Some(role) = resource.terms.as_ref().and_then(|terms| terms.role()) {
                let entry = roles.entry(role.clone()).or_default();
                entry.reserved.add([resource]);
            }
        }
    }
    for (role, weight) in source.weights() {
        roles.entry(role.clone()).or_default().weight = weight;
    }
    for (role, quota) in source.quotas() {
        roles.entry(role.clone()).or_default().quota = Some(quota);
    }
    let named: Vec<Role> = roles.keys().cloned().collect();
    for role in named {
        let mut name = role.as_str();
        while let Some((parent, _)) = name.rsplit_once('/') {
            if let Ok(parent) = Role::new(parent) {
                roles.entry(parent).or_default();
            }
            name = parent;
        }
    }
    for role in roles.keys().cloned().collect::<Vec<Role>>() {
        let own = roles.range(role.clone()..);
        let own = own.filter(|(other, _)| **other == role || is_below(other, &role));
        let mut consumed = Sum::default();
        for (_, entry) in own {
            consumed.add_sum(&scalars(&entry.reserved, |_| true));
            consumed.add_sum(&scalars(&entry.allocated, |terms| {
                !terms.revocable && terms.role().is_none()
            }));
        }
        roles.entry(role).or_default().consumed = consumed;
    }
    roles.retain(|role, _| source.shows_role(role));
    roles
}

/// The scalars of a sum that have no terms, or terms that `counts` accepts.
fn scalars(sum: &Sum, counts: impl Fn(&Terms) -> bool) -> Sum {
    let mut scalars = Sum::default();
    for (name, terms, value) in sum.on_terms() {
        if matches!(value, Value::Scalar(_)) && terms.is_none_or(&counts) {
            scalars.add([&Resource::plain(name, value.clone())]);
        }
    }
    scalars
}

/// Writes the body of `/roles`, in chunks.
pub fn roles(source: &dyn Source, sink: &mut dyn FnMut(Bytes)) {
    let mut out = Stream::new(sink);
    out.open('{');
    out.key("roles");
    out.open('[');
    for (role, entry) in role_entries(source) {
        out.item();
        out.open('{');
        write::text(out.key("name"), role.as_str());
        write::double(out.key("weight"), entry.weight.as_f64());
        out.key("quota");
        out.open('{');
        write::text(out.key("role"), role.as_str());
        let quota = entry.quota.cloned().unwrap_or_default();
        values::amounts(out.key("guarantee"), &quota.guarantees);
        values::amounts(out.key("limit"), &quota.limits);
        values::quantities(out.key("consumed"), &entry.consumed);
        out.close('}');
        let mut all = entry.allocated.clone();
        all.add_sum(&entry.offered);
        values::quantities(out.key("resources"), &all);
        values::quantities(out.key("allocated"), &entry.allocated);
        values::quantities(out.key("offered"), &entry.offered);
        values::quantities(out.key("reserved"), &entry.reserved);
        let ids: Vec<&FrameworkId> = entry.frameworks.into_iter().collect();
        write::list(out.key("frameworks"), &ids, |out, id| {
            write::text(out, id.as_str());
        });
        out.close('}');
    }
    out.close(']');
    out.close('}');
    out.finish();
}
