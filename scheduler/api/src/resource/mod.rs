//! Resources: named scalars in thousandths, ranges and sets, with exact arithmetic.
//!
//! An unreserved resource has only a name and a value. Others also have [`Terms`] (reservations, a volume, shared,
//! revocable), which are part of their identity: amounts combine only if both the names and the terms are equal.

mod encoding;
pub mod host_ports;
mod parse;
pub mod quota;
pub mod terms;
#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::cmp::Ordering;
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::base::list::List;
use crate::limits;
use crate::resource::terms::Terms;

/// A scalar amount in thousandths: 1.5 cpus is 1500. Never negative in a valid [`Resources`].
///
/// Source: Mesos compares, adds and subtracts scalars as fixed point with three decimals.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Amount(pub i64);

impl Amount {
    pub const ZERO: Amount = Amount(0);

    /// Rounds to three decimals; `None` for NaN, infinities and what does not fit.
    pub fn from_f64(value: f64) -> Option<Amount> {
        let milli = (value * 1000.0).round();
        (milli.is_finite() && milli.abs() < 9.0e15).then_some(Amount(milli as i64))
    }

    pub fn as_f64(self) -> f64 {
        self.0 as f64 / 1000.0
    }
}

impl fmt::Display for Amount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.as_f64(), f)
    }
}

/// An inclusive range: `begin <= end`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Range {
    pub begin: u64,
    pub end: u64,
}

/// The quantity of a resource.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Value {
    /// A divisible amount.
    Scalar(Amount),
    /// Numbers: sorted, not overlapping, not adjacent.
    Ranges(Vec<Range>),
    /// Sorted and unique.
    Set(Vec<Arc<str>>),
}

/// One named resource.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Resource {
    /// `cpus`, `mem` (MB), `disk` (MB), `gpus`, `ports`, or a custom name.
    pub name: Arc<str>,
    pub value: Value,
    /// Default terms are always stored as `None`.
    pub terms: Option<Arc<Terms>>,
}

impl Resource {
    /// A resource without terms.
    pub fn plain(name: &str, value: Value) -> Resource {
        Resource {
            name: Arc::from(name),
            value,
            terms: None,
        }
    }

    /// A resource with terms. Default terms are normalized to `None`.
    pub fn on(name: Arc<str>, value: Value, terms: Terms) -> Resource {
        Resource {
            name,
            value,
            terms: (terms != Terms::default()).then(|| Arc::new(terms)),
        }
    }

    /// Whether allocating it consumes it. Only shared volumes are not consumed.
    pub fn is_consumable(&self) -> bool {
        !self.terms.as_ref().is_some_and(|terms| terms.shared)
    }

    pub fn is_revocable(&self) -> bool {
        self.terms.as_ref().is_some_and(|terms| terms.revocable)
    }

    /// Whether it is indivisible.
    fn is_whole(&self) -> bool {
        self.terms.as_ref().is_some_and(|terms| terms.is_whole())
    }

    fn order(&self, other: &Resource) -> Ordering {
        // Decoded names are usually interned.
        let names = match Arc::ptr_eq(&self.name, &other.name) {
            true => Ordering::Equal,
            false => self.name.cmp(&other.name),
        };
        names.then_with(|| self.terms.cmp(&other.terms))
    }

    fn contains(&self, other: &Resource) -> bool {
        if other.is_whole() {
            return self.value == other.value;
        }
        value_contains(&self.value, &other.value)
    }
}

/// Why resources cannot be combined. Nothing changed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ResourceError {
    /// A subtraction exceeds the available amount.
    #[error("resource '{name}' has less than what is to be taken")]
    NotContained { name: Arc<str> },
    /// One name is used with two types.
    #[error("resource '{name}' is used with two types")]
    TypeMismatch { name: Arc<str> },
    /// The value itself is not valid.
    #[error("resource '{name}' is invalid: {why}")]
    Invalid { name: Arc<str>, why: &'static str },
    /// The text is not a list of resources.
    #[error("resources '{text}' cannot be read: {why}")]
    Malformed { text: String, why: &'static str },
}

/// A set of resources, at most one per name and terms, sorted by both, none of them empty.
///
/// A shared volume is not consumed: adding it again or subtracting it changes nothing. Volumes and whole disks are
/// neither split nor merged. Clones are copy-on-write.
///
/// # Invariants
/// - names and terms strictly ascend, those without terms before others of the name;
/// - scalars are positive, ranges are sorted, disjoint and not adjacent, set items strictly ascend;
/// - no value is empty.
///
/// Decoding rejects input that violates them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(try_from = "Vec<Resource>")]
pub struct Resources(List<Resource>);

impl Resources {
    pub const fn new() -> Resources {
        Resources(List::new())
    }

    /// Sums resources in any order, and drops empty ones.
    ///
    /// # Errors
    /// A negative scalar, a reversed or overlapping range, a duplicate item, or one name with two types.
    pub fn from_list(list: impl IntoIterator<Item = Resource>) -> Result<Resources, ResourceError> {
        let mut all = Resources::new();
        for resource in list {
            let one = normalise(resource)?;
            if let Some(one) = one {
                all.add_one(&one)?;
            }
        }
        Ok(all)
    }

    /// One scalar, in thousandths.
    pub fn scalar_of(name: &str, amount: Amount) -> Resources {
        assert!(amount.0 >= 0, "resource {name} is negative");
        if amount.0 == 0 {
            return Resources::new();
        }
        Resources(vec![Resource::plain(name, Value::Scalar(amount))].into())
    }

    /// Sorted by name.
    pub fn iter(&self) -> std::slice::Iter<'_, Resource> {
        self.0.iter()
    }

    /// The number of distinct pairs of name and terms.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The value of the resource that has this name and no terms.
    pub fn get(&self, name: &str) -> Option<&Value> {
        let first = self.named(name).next()?;
        first.terms.is_none().then_some(&first.value)
    }

    /// The resources with this name, with any terms.
    pub fn named(&self, name: &str) -> impl Iterator<Item = &Resource> {
        let begin = self.0.partition_point(|r| *r.name < *name);
        self.0[begin..].iter().take_while(move |r| *r.name == *name)
    }

    /// The sum of the scalars with this name, with any terms. Zero if there are none.
    pub fn scalar(&self, name: &str) -> Amount {
        let sum = self.named(name).map(|r| match r.value {
            Value::Scalar(amount) => amount.0,
            Value::Ranges(_) | Value::Set(_) => 0,
        });
        Amount(sum.fold(0, i64::saturating_add))
    }

    /// Whether no resource has terms.
    pub fn is_plain(&self) -> bool {
        self.0.iter().all(|r| r.terms.is_none())
    }

    #[must_use]
    pub fn filter(&self, keep: impl Fn(&Resource) -> bool) -> Resources {
        let kept: Vec<Resource> = self.0.iter().filter(|r| keep(r)).cloned().collect();
        Resources(kept.into())
    }

    #[must_use]
    pub fn revocable(&self) -> Resources {
        self.filter(Resource::is_revocable)
    }

    /// The non-revocable part.
    #[must_use]
    pub fn non_revocable(&self) -> Resources {
        self.filter(|r| !r.is_revocable())
    }

    /// Replaces the terms of each resource, and merges those that become equal.
    ///
    /// # Errors
    /// Those of [`Resources::from_list`].
    pub fn on_terms(
        &self,
        change: impl Fn(&Resource) -> Terms,
    ) -> Result<Resources, ResourceError> {
        Resources::from_list(self.0.iter().map(|r| {
            let terms = change(r);
            Resource::on(Arc::clone(&r.name), r.value.clone(), terms)
        }))
    }

    /// Fills in the `created` number of each volume that lacks one, from the matching volume in `others`.
    #[must_use]
    pub fn resolved(&self, others: &Resources) -> Resources {
        let list = self.0.iter().map(|resource| {
            let unresolved = |terms: &&Arc<Terms>| terms.volume().is_some_and(|v| v.created == 0);
            let Some(terms) = resource.terms.as_ref().filter(unresolved) else {
                return resource.clone();
            };
            let meant = others.named(&resource.name).find(|other| {
                let other = other.terms.as_ref();
                other.is_some_and(|other| other.as_written() == **terms)
            });
            Resource {
                terms: meant.map_or(resource.terms.clone(), |meant| meant.terms.clone()),
                ..resource.clone()
            }
        });
        let mut list: Vec<Resource> = list.collect();
        list.sort_unstable_by(Resource::order);
        Resources(list.into())
    }

    /// The consumable part, [as configured](Resources::as_configured).
    pub fn taken(&self) -> Cow<'_, Resources> {
        if self.0.iter().all(Resource::is_consumable) {
            return self.as_configured();
        }
        let used_up = self.filter(Resource::is_consumable);
        Cow::Owned(used_up.as_configured().into_owned())
    }

    /// These resources as the agent's configuration declares them: without dynamic reservations and volumes.
    pub fn as_configured(&self) -> Cow<'_, Resources> {
        let by_operations = |r: &Resource| {
            let terms = r.terms.as_ref();
            terms.is_some_and(|terms| **terms != terms.as_configured())
        };
        if !self.0.iter().any(by_operations) {
            return Cow::Borrowed(self);
        }
        let configured = self.on_terms(|r| {
            let terms = r.terms.as_ref();
            terms.map(|terms| terms.as_configured()).unwrap_or_default()
        });
        Cow::Owned(configured.expect("resources of one agent do not overlap on any terms"))
    }

    /// Whether it is a superset of `other`.
    pub fn contains(&self, other: &Resources) -> bool {
        other.iter().all(|r| self.has(r))
    }

    fn has(&self, wanted: &Resource) -> bool {
        self.position(wanted)
            .is_ok_and(|at| self.0[at].contains(wanted))
    }

    fn position(&self, wanted: &Resource) -> Result<usize, usize> {
        self.0.binary_search_by(|r| r.order(wanted))
    }

    /// Adds `other`.
    ///
    /// # Errors
    /// [`ResourceError::TypeMismatch`], or an overlap of ranges or sets; `self` is then unchanged.
    pub fn add(&mut self, other: &Resources) -> Result<(), ResourceError> {
        if self.is_empty() {
            *self = other.clone();
            return Ok(());
        }
        let before = if other.0.len() > 1 {
            Some(self.0.clone())
        } else {
            None
        };
        for resource in other.iter() {
            if let Err(error) = self.add_one(resource) {
                if let Some(before) = before {
                    self.0 = before;
                }
                return Err(error);
            }
        }
        Ok(())
    }

    /// Subtracts `other`. Shared volumes stay.
    ///
    /// # Errors
    /// [`ResourceError::NotContained`]; `self` is then unchanged.
    pub fn subtract(&mut self, other: &Resources) -> Result<(), ResourceError> {
        if self == other && other.iter().all(Resource::is_consumable) {
            *self = Resources::new();
            return Ok(());
        }
        self.check_contains(other)?;
        for resource in other.iter().filter(|r| r.is_consumable()) {
            self.take_one(resource);
        }
        Ok(())
    }

    /// Subtracts `other`, including its shared volumes.
    ///
    /// # Errors
    /// [`ResourceError::NotContained`]; `self` is then unchanged.
    pub fn remove(&mut self, other: &Resources) -> Result<(), ResourceError> {
        self.check_contains(other)?;
        for resource in other.iter() {
            self.take_one(resource);
        }
        Ok(())
    }

    fn check_contains(&self, other: &Resources) -> Result<(), ResourceError> {
        match other.iter().find(|r| !self.has(r)) {
            None => Ok(()),
            Some(missing) => Err(ResourceError::NotContained {
                name: Arc::clone(&missing.name),
            }),
        }
    }

    fn take_one(&mut self, resource: &Resource) {
        let at = self
            .position(resource)
            .expect("a contained resource is present");
        let own = self.0.edit();
        if value_subtract(&mut own[at].value, &resource.value) {
            own.remove(at);
        }
    }

    fn add_one(&mut self, resource: &Resource) -> Result<(), ResourceError> {
        let at = match self.position(resource) {
            Ok(at) => at,
            Err(at) => {
                let before = at.checked_sub(1).and_then(|before| self.0.get(before));
                let is_other = |r: &&Resource| {
                    r.name == resource.name && value_type(&r.value) != value_type(&resource.value)
                };
                if before
                    .into_iter()
                    .chain(self.0.get(at))
                    .any(|r| is_other(&r))
                {
                    return Err(ResourceError::TypeMismatch {
                        name: Arc::clone(&resource.name),
                    });
                }
                self.0.edit().insert(at, resource.clone());
                return Ok(());
            }
        };
        let have = &mut self.0.edit()[at];
        if !resource.is_whole() {
            return value_add(&resource.name, &mut have.value, &resource.value);
        }
        if !resource.is_consumable() && have.value == resource.value {
            return Ok(());
        }
        Err(ResourceError::Invalid {
            name: Arc::clone(&resource.name),
            why: "one volume or disk stands twice",
        })
    }
}

impl TryFrom<Vec<Resource>> for Resources {
    type Error = &'static str;

    fn try_from(list: Vec<Resource>) -> Result<Resources, &'static str> {
        let ascend = |pair: &[Resource]| pair[0].order(&pair[1]).is_lt();
        if !list.windows(2).all(ascend) {
            return Err("resources are not in their order");
        }
        if !list.iter().all(|resource| is_normal(&resource.value)) {
            return Err("a resource has no valid value");
        }
        Ok(Resources(list.into()))
    }
}

impl<'a> IntoIterator for &'a Resources {
    type Item = &'a Resource;
    type IntoIter = std::slice::Iter<'a, Resource>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.iter()
    }
}

/// Converts a resource to its canonical form. `None` if it is empty.
fn normalise(resource: Resource) -> Result<Option<Resource>, ResourceError> {
    let Resource { name, value, terms } = resource;
    let invalid = |why| ResourceError::Invalid {
        name: Arc::clone(&name),
        why,
    };
    let value = match value {
        Value::Scalar(amount) if amount.0 < 0 => return Err(invalid("it is negative")),
        Value::Scalar(amount) if amount.0 == 0 => return Ok(None),
        Value::Scalar(amount) => Value::Scalar(amount),
        Value::Ranges(mut ranges) => {
            if ranges.len() > limits::RANGES_PER_RESOURCE {
                return Err(invalid("it has too many ranges"));
            }
            if ranges.iter().any(|r| r.begin > r.end) {
                return Err(invalid("a range ends before it begins"));
            }
            ranges.sort_unstable();
            if ranges.windows(2).any(|w| w[1].begin <= w[0].end) {
                return Err(invalid("its ranges overlap"));
            }
            coalesce(&mut ranges);
            if ranges.is_empty() {
                return Ok(None);
            }
            Value::Ranges(ranges)
        }
        Value::Set(mut items) => {
            items.sort_unstable();
            if items.windows(2).any(|w| w[0] == w[1]) {
                return Err(invalid("an item stands twice"));
            }
            if items.is_empty() {
                return Ok(None);
            }
            Value::Set(items)
        }
    };
    Ok(Some(Resource { name, value, terms }))
}

/// Whether a value is as [`normalise`] leaves it.
fn is_normal(value: &Value) -> bool {
    match value {
        Value::Scalar(amount) => amount.0 > 0,
        Value::Ranges(ranges) => {
            let apart = |pair: &[Range]| pair[0].end.saturating_add(1) < pair[1].begin;
            !ranges.is_empty()
                && ranges.iter().all(|range| range.begin <= range.end)
                && ranges.windows(2).all(apart)
        }
        Value::Set(items) => !items.is_empty() && items.windows(2).all(|pair| pair[0] < pair[1]),
    }
}

/// Joins adjacent ranges of a sorted, disjoint list.
fn coalesce(ranges: &mut Vec<Range>) {
    ranges.dedup_by(|next, last| {
        let joins = last.end.checked_add(1) == Some(next.begin);
        if joins {
            last.end = next.end;
        }
        joins
    });
}

fn value_type(value: &Value) -> u8 {
    match value {
        Value::Scalar(_) => 0,
        Value::Ranges(_) => 1,
        Value::Set(_) => 2,
    }
}

fn value_contains(have: &Value, want: &Value) -> bool {
    match (have, want) {
        (Value::Scalar(have), Value::Scalar(want)) => have >= want,
        (Value::Ranges(have), Value::Ranges(want)) => want.iter().all(|w| {
            let at = have.partition_point(|h| h.end < w.begin);
            have.get(at)
                .is_some_and(|h| h.begin <= w.begin && w.end <= h.end)
        }),
        (Value::Set(have), Value::Set(want)) => {
            want.iter().all(|item| have.binary_search(item).is_ok())
        }
        (Value::Scalar(_) | Value::Ranges(_) | Value::Set(_), _) => false,
    }
}

fn value_add(name: &Arc<str>, have: &mut Value, more: &Value) -> Result<(), ResourceError> {
    let invalid = |why| ResourceError::Invalid {
        name: Arc::clone(name),
        why,
    };
    match (have, more) {
        (Value::Scalar(have), Value::Scalar(more)) => {
            have.0 = have
                .0
                .checked_add(more.0)
                .ok_or_else(|| invalid("the sum is too large"))?;
            Ok(())
        }
        (Value::Ranges(have), Value::Ranges(more)) => {
            let mut all: Vec<Range> = have.iter().chain(more).copied().collect();
            all.sort_unstable();
            if all.windows(2).any(|w| w[1].begin <= w[0].end) {
                return Err(invalid("its ranges overlap"));
            }
            coalesce(&mut all);
            *have = all;
            Ok(())
        }
        (Value::Set(have), Value::Set(more)) => {
            if more.iter().any(|item| have.binary_search(item).is_ok()) {
                return Err(invalid("an item stands twice"));
            }
            have.extend(more.iter().cloned());
            have.sort_unstable();
            Ok(())
        }
        (Value::Scalar(_) | Value::Ranges(_) | Value::Set(_), _) => {
            Err(ResourceError::TypeMismatch {
                name: Arc::clone(name),
            })
        }
    }
}

/// Subtracts a contained value. Returns whether the result is empty.
fn value_subtract(have: &mut Value, less: &Value) -> bool {
    match (have, less) {
        (Value::Scalar(have), Value::Scalar(less)) => {
            have.0 -= less.0;
            have.0 == 0
        }
        (Value::Ranges(have), Value::Ranges(less)) => {
            let mut left = Vec::with_capacity(have.len() + less.len());
            let mut cuts = less.iter().peekable();
            for range in have.iter() {
                let mut begin = range.begin;
                let mut open = true;
                while let Some(cut) = cuts.next_if(|cut| cut.end <= range.end) {
                    if cut.begin > begin {
                        left.push(Range {
                            begin,
                            end: cut.begin - 1,
                        });
                    }
                    match cut.end.checked_add(1) {
                        Some(next) if next <= range.end => begin = next,
                        Some(_) | None => open = false,
                    }
                }
                if open {
                    left.push(Range {
                        begin,
                        end: range.end,
                    });
                }
            }
            *have = left;
            have.is_empty()
        }
        (Value::Set(have), Value::Set(less)) => {
            have.retain(|item| less.binary_search(item).is_err());
            have.is_empty()
        }
        (Value::Scalar(_) | Value::Ranges(_) | Value::Set(_), _) => {
            unreachable!("types were compared before the subtraction")
        }
    }
}
