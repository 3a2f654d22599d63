//! Arithmetic on quota consumption.

use std::sync::Arc;

use shoal_api::{Amount, Amounts, Resources, Value};

use crate::resources::{Quantities, is_uncharged};

/// The scalars that consume quota when they are allocated or offered.
fn counted(resources: &Resources) -> impl Iterator<Item = (&Arc<str>, Amount)> {
    let counted = resources.iter().filter(|resource| !is_uncharged(resource));
    counted.filter_map(|resource| match resource.value {
        Value::Scalar(amount) => Some((&resource.name, amount)),
        Value::Ranges(_) | Value::Set(_) => None,
    })
}

pub(crate) fn add_counted(sum: &mut Amounts, resources: &Resources) {
    for (name, amount) in counted(resources) {
        sum.add(name, amount);
    }
}

pub(crate) fn subtract_counted(sum: &mut Amounts, resources: &Resources) {
    for (name, amount) in counted(resources) {
        sum.add(name, Amount(-amount.0));
    }
}

pub(crate) fn add_all(sum: &mut Amounts, more: &Quantities) {
    for (name, amount) in more.iter() {
        sum.add(name, amount);
    }
}

pub(crate) fn subtract_all(sum: &mut Amounts, less: &Quantities) {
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
pub(crate) fn short_of(have: &Amounts, wanted: &Amounts) -> Vec<Arc<str>> {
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
pub(crate) fn display(amounts: &Amounts) -> String {
    let some = amounts.iter().filter(|(_, amount)| amount.0 != 0);
    let some = some.map(|(name, amount)| (Arc::clone(name), amount));
    some.collect::<Amounts>().to_string()
}
