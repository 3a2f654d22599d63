//! Fixed-point arithmetic for dominant shares.

use std::sync::Arc;

use shoal_api::{Amount, Amounts, Resources, Value, Weight};

use crate::allocator::limits::SCALAR_KINDS;

/// The share of the whole cluster. Shares have 40 fractional bits.
pub(crate) const SHARE_UNIT: u64 = 1 << 40;
/// The fractional bits of the reciprocals that replace divisions.
const RECIPROCAL_BITS: u32 = 80;
/// Amounts are clamped to this for shares, so that a product fits 128 bits.
const AMOUNT_MAX: i64 = (1 << 47) - 1;

/// Scalar amounts in thousandths, by kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Scalars([i64; SCALAR_KINDS]);

impl Scalars {
    pub(crate) fn add(&mut self, other: &Scalars) {
        for (have, more) in self.0.iter_mut().zip(&other.0) {
            *have = have.saturating_add(*more);
        }
    }

    pub(crate) fn subtract(&mut self, other: &Scalars) {
        for (have, less) in self.0.iter_mut().zip(&other.0) {
            *have = have.saturating_sub(*less);
        }
    }

    /// Subtracts `less` and adds `more`. Both must be zero beyond the first `kinds` kinds.
    pub(crate) fn exchange(&mut self, less: &Scalars, more: &Scalars, kinds: usize) {
        let changes = less.0.iter().zip(&more.0);
        for (have, (less, more)) in self.0.iter_mut().zip(changes).take(kinds) {
            *have = have.saturating_sub(*less).saturating_add(*more);
        }
    }

    /// Unlimited.
    pub(crate) const MAX: Scalars = Scalars([i64::MAX; SCALAR_KINDS]);

    /// The difference, clamped at zero.
    pub(crate) fn less(&self, other: &Scalars) -> Scalars {
        self.with(other, |have, less| have.saturating_sub(less).max(0))
    }

    /// The element-wise minimum.
    pub(crate) fn least(&self, other: &Scalars) -> Scalars {
        self.with(other, i64::min)
    }

    /// Whether some kind is positive in both.
    pub(crate) fn meets(&self, other: &Scalars) -> bool {
        let mut both = self.0.iter().zip(&other.0);
        both.any(|(one, other)| *one > 0 && *other > 0)
    }

    fn with(&self, other: &Scalars, of: impl Fn(i64, i64) -> i64) -> Scalars {
        let mut all = *self;
        for (one, other) in all.0.iter_mut().zip(&other.0) {
            *one = of(*one, *other);
        }
        all
    }

    pub(crate) fn is_zero(&self) -> bool {
        self.0.iter().all(|amount| *amount == 0)
    }
}

/// The kinds of scalar seen so far, each with its total and the reciprocal of that.
///
/// # Invariants
/// - `names` has at most [`SCALAR_KINDS`] items and only ever grows;
/// - `reciprocals[i]` is 2^80 / `totals[i]`, or 0 if the total is zero or the name is excluded.
#[derive(Clone, Debug, Default)]
pub(crate) struct Totals {
    names: Vec<Arc<str>>,
    totals: Scalars,
    reciprocals: [u128; SCALAR_KINDS],
    /// Names that do not count for shares.
    excluded: Vec<Arc<str>>,
}

impl Totals {
    /// Converts resources, and registers new kinds. Also returns how many exceeded the limit on kinds.
    pub(crate) fn scalars(&mut self, resources: &Resources) -> (Scalars, usize) {
        let mut scalars = Scalars::default();
        let mut beyond = 0;
        for resource in resources {
            let amount = match &resource.value {
                Value::Scalar(amount) => amount.0,
                Value::Ranges(_) | Value::Set(_) => continue,
            };
            match self.kind(&resource.name) {
                Some(kind) => scalars.0[kind] += amount,
                None => beyond += 1,
            }
        }
        (scalars, beyond)
    }

    /// Converts resources, and ignores unregistered kinds.
    pub(crate) fn seen(&self, resources: &Resources) -> Scalars {
        let mut scalars = Scalars::default();
        for resource in resources {
            if let (Value::Scalar(amount), Some(kind)) =
                (&resource.value, self.known(&resource.name))
            {
                scalars.0[kind] += amount.0;
            }
        }
        scalars
    }

    /// As [`Totals::scalars`], with `absent` as the amount of every kind that is not listed.
    pub(crate) fn amounts(&mut self, amounts: &Amounts, absent: i64) -> (Scalars, usize) {
        let mut scalars = Scalars([absent; SCALAR_KINDS]);
        let mut beyond = 0;
        for (name, amount) in amounts.iter() {
            match self.kind(name) {
                Some(kind) => scalars.0[kind] = amount.0,
                None => beyond += 1,
            }
        }
        (scalars, beyond)
    }

    /// Zero for an unregistered name.
    pub(crate) fn amount(&self, scalars: &Scalars, name: &str) -> i64 {
        self.known(name).map_or(0, |kind| scalars.0[kind])
    }

    /// Takes up to `asked` from `left`. If `whole` is set, takes all of it or nothing.
    pub(crate) fn take(
        &self,
        left: &mut Scalars,
        name: &str,
        asked: Amount,
        whole: bool,
    ) -> Option<Amount> {
        let Some(kind) = self.known(name) else {
            return Some(asked);
        };
        let left = &mut left.0[kind];
        let given = asked.0.min(*left);
        if given <= 0 || (whole && given < asked.0) {
            return None;
        }
        *left -= given;
        Some(Amount(given))
    }

    fn known(&self, name: &str) -> Option<usize> {
        self.names.iter().position(|known| **known == *name)
    }

    fn kind(&mut self, name: &Arc<str>) -> Option<usize> {
        let known = self.names.iter().position(|known| known == name);
        known.or_else(|| {
            (self.names.len() < SCALAR_KINDS).then(|| {
                self.names.push(Arc::clone(name));
                self.names.len() - 1
            })
        })
    }

    /// Replaces what one agent adds to the totals.
    pub(crate) fn replace(&mut self, old: &Scalars, new: &Scalars) {
        self.totals.subtract(old);
        self.totals.add(new);
        self.divide();
    }

    /// Excludes these resources from shares.
    pub(crate) fn exclude(&mut self, names: &[Arc<str>]) {
        self.excluded = names.to_vec();
        self.divide();
    }

    fn divide(&mut self) {
        let all = self.reciprocals.iter_mut().zip(self.totals.0);
        for (kind, (reciprocal, total)) in all.enumerate() {
            let name = self.names.get(kind);
            let counts = name.is_none_or(|name| !self.excluded.contains(name));
            *reciprocal = match u128::try_from(total) {
                Ok(total) if total > 0 && counts => (1 << RECIPROCAL_BITS) / total,
                Ok(_) | Err(_) => 0,
            };
        }
    }

    /// The number of registered kinds. All amounts beyond them are zero.
    pub(crate) fn kinds(&self) -> usize {
        self.names.len()
    }

    /// The dominant share divided by the weight, in [`SHARE_UNIT`]s.
    pub(crate) fn share(&self, used: &Scalars, weight: Weight) -> u64 {
        weigh(self.dominant(used.0.iter().copied()), weight)
    }

    /// The unweighted dominant share of a sum.
    pub(crate) fn share_of_both(&self, one: &Scalars, other: &Scalars) -> u64 {
        let both = one.0.iter().zip(&other.0);
        let sums = both.map(|(one, other)| one.saturating_add(*other));
        weigh(self.dominant(sums), Weight::ONE)
    }

    fn dominant(&self, used: impl Iterator<Item = i64>) -> u128 {
        let kinds = self.reciprocals[..self.kinds()].iter().zip(used);
        let parts = kinds.map(|(reciprocal, used)| {
            u128::from(used.clamp(0, AMOUNT_MAX).unsigned_abs()) * reciprocal
        });
        parts.max().unwrap_or(0) >> (RECIPROCAL_BITS - SHARE_UNIT.trailing_zeros())
    }
}

fn weigh(share: u128, weight: Weight) -> u64 {
    if weight == Weight::ONE {
        return u64::try_from(share).unwrap_or(u64::MAX - 1);
    }
    let weighed = share.saturating_mul(1_000_000) / u128::from(weight.millionths());
    u64::try_from(weighed).unwrap_or(u64::MAX - 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Resources {
        Resources::parse(text).expect(text)
    }

    #[test]
    fn the_dominant_kind_is_the_share_and_ranges_do_not_count() {
        let mut totals = Totals::default();
        let (all, _) = totals.scalars(&parse("cpus:10;mem:1000;ports:[1-100]"));
        totals.replace(&Scalars::default(), &all);
        let (used, beyond) = totals.scalars(&parse("cpus:1;mem:500;ports:[1-100]"));
        assert_eq!(beyond, 0);
        let weight = |value| Weight::from_f64(value).unwrap();
        assert!(totals.share(&used, Weight::ONE).abs_diff(SHARE_UNIT / 2) < 2);
        assert!(totals.share(&used, weight(2.0)).abs_diff(SHARE_UNIT / 4) < 2);
        assert!(totals.share(&used, weight(0.5)).abs_diff(SHARE_UNIT) < 4);
        assert_eq!(totals.share(&Scalars::default(), Weight::ONE), 0);
    }

    #[test]
    fn a_share_of_two_amounts_is_that_of_their_sum() {
        let mut totals = Totals::default();
        let (all, _) = totals.scalars(&parse("cpus:10;mem:1000"));
        totals.replace(&Scalars::default(), &all);
        let (one, _) = totals.scalars(&parse("cpus:1;mem:100"));
        let (other, _) = totals.scalars(&parse("cpus:2;mem:500"));
        let mut sum = one;
        sum.add(&other);
        let share = totals.share(&sum, Weight::ONE);
        assert_eq!(totals.share_of_both(&one, &other), share);
        sum.exchange(&one, &other, totals.kinds());
        assert_eq!(sum, other.with(&other, i64::saturating_add));
    }

    #[test]
    fn kinds_beyond_the_limit_are_reported_and_ignored() {
        let mut totals = Totals::default();
        let text: Vec<String> = (0..SCALAR_KINDS + 3).map(|i| format!("k{i}:1")).collect();
        let (all, beyond) = totals.scalars(&parse(&text.join(";")));
        assert_eq!(beyond, 3);
        totals.replace(&Scalars::default(), &all);
        totals.replace(&all, &Scalars::default());
        assert_eq!(totals.share(&all, Weight::ONE), 0);
    }

    #[test]
    fn huge_amounts_do_not_overflow() {
        let mut totals = Totals::default();
        let (one, _) = totals.scalars(&parse("cpus:0.001"));
        totals.replace(&Scalars::default(), &one);
        let (huge, _) = totals.scalars(&parse("cpus:8000000000000"));
        let least = Weight::from_f64(0.000_001).unwrap();
        assert!(totals.share(&huge, least) < u64::MAX);
    }
}
