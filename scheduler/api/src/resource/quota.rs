//! The weights and quotas of roles.
//!
//! The allocator tracks usage and enforces them.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::resource::Amount;

/// A role's relative fair share, in millionths.
///
/// From 0.000001 to 1,000,000. Mesos only requires it to be positive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Weight(u64);

impl Weight {
    /// The default.
    pub const ONE: Weight = Weight(1_000_000);
    pub const MOST: Weight = Weight(1_000_000_000_000);

    /// Rounds to six decimals. `None` if the result is out of range.
    pub fn from_f64(value: f64) -> Option<Weight> {
        let millionths = (value * 1e6).round();
        (millionths >= 1.0 && millionths <= Weight::MOST.0 as f64)
            .then_some(Weight(millionths as u64))
    }

    pub fn as_f64(self) -> f64 {
        self.0 as f64 / 1e6
    }

    /// The value in millionths; never zero.
    pub fn millionths(self) -> u64 {
        self.0
    }
}

impl Default for Weight {
    fn default() -> Weight {
        Weight::ONE
    }
}

impl fmt::Display for Weight {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.as_f64(), f)
    }
}

/// Scalar quantities, sorted by their unique names. Zero differs from absent: a limit of zero forbids the resource.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Amounts(Vec<(Arc<str>, Amount)>);

impl Amounts {
    pub const fn new() -> Amounts {
        Amounts(Vec::new())
    }

    pub fn get(&self, name: &str) -> Option<Amount> {
        let at = self.0.binary_search_by(|(own, _)| (**own).cmp(name)).ok()?;
        Some(self.0[at].1)
    }

    pub fn set(&mut self, name: &Arc<str>, amount: Amount) {
        match self.0.binary_search_by(|(own, _)| own.cmp(name)) {
            Ok(at) => self.0[at].1 = amount,
            Err(at) => self.0.insert(at, (Arc::clone(name), amount)),
        }
    }

    /// Adds to a quantity, saturating.
    pub fn add(&mut self, name: &Arc<str>, more: Amount) {
        let have = self.get(name).unwrap_or_default();
        self.set(name, Amount(have.0.saturating_add(more.0)));
    }

    /// Sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = (&Arc<str>, Amount)> {
        self.0.iter().map(|(name, amount)| (name, *amount))
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl FromIterator<(Arc<str>, Amount)> for Amounts {
    fn from_iter<T: IntoIterator<Item = (Arc<str>, Amount)>>(iter: T) -> Amounts {
        let mut amounts = Amounts::new();
        for (name, amount) in iter {
            amounts.set(&name, amount);
        }
        amounts
    }
}

/// As Mesos writes quantities: `cpus:1; mem:512`, and `{}` for none.
impl fmt::Display for Amounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return f.write_str("{}");
        }
        for (at, (name, amount)) in self.0.iter().enumerate() {
            let gap = if at == 0 { "" } else { "; " };
            write!(f, "{gap}{name}:{amount}")?;
        }
        Ok(())
    }
}

/// The guarantees and limits of a top-level role, including its descendants.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Quota {
    /// Held back for the role while it has less.
    pub guarantees: Amounts,
    /// A name that is absent is not limited.
    pub limits: Amounts,
}

impl Quota {
    /// Whether it has no limit and no positive guarantee.
    pub fn is_default(&self) -> bool {
        self.limits.is_empty() && self.guarantees.iter().all(|(_, amount)| amount.0 == 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn weights_have_six_decimals_and_are_positive() {
        for (value, text) in [
            (1.0, "1"),
            (2.5, "2.5"),
            (0.000_001, "0.000001"),
            (1e6, "1000000"),
        ] {
            let weight = Weight::from_f64(value).expect(text);
            assert_eq!(
                (weight.as_f64(), weight.to_string()),
                (value, text.to_owned())
            );
        }
        for bad in [
            0.0,
            -1.0,
            1e-7,
            1.1e6,
            f64::NAN,
            f64::INFINITY,
            f64::NEG_INFINITY,
        ] {
            assert_eq!(Weight::from_f64(bad), None, "{bad}");
        }
    }

    #[test]
    fn amounts_are_sorted_and_keep_zeros() {
        let name = |text: &str| -> Arc<str> { Arc::from(text) };
        let mut amounts: Amounts = [(name("mem"), Amount(512_000)), (name("cpus"), Amount(0))]
            .into_iter()
            .collect();
        assert_eq!(amounts.to_string(), "cpus:0; mem:512");
        assert_eq!(
            (amounts.get("cpus"), amounts.get("disk")),
            (Some(Amount(0)), None)
        );
        amounts.add(&name("cpus"), Amount(1500));
        assert_eq!(amounts.to_string(), "cpus:1.5; mem:512");
        assert_eq!(Amounts::new().to_string(), "{}");
    }
}
