//! The harms that a caller has accepted.

use std::collections::BTreeSet;

use shoal_v1::warning::Code;

/// The refusals that count as warnings. One without a `consent` is never among them.
#[derive(Clone, Debug, Default)]
pub struct Consents {
    /// As `CODE:OBJECT`.
    named: BTreeSet<String>,
    /// The codes that are accepted for every object.
    codes: BTreeSet<Code>,
    /// The objects for which every code is accepted.
    objects: BTreeSet<String>,
}

impl Consents {
    /// The values of `accept`.
    pub fn named(values: impl IntoIterator<Item = String>) -> Consents {
        Consents {
            named: values.into_iter().collect(),
            ..Consents::default()
        }
    }

    /// Accepts codes for every object, as `rollback --force` does.
    pub fn add_codes(&mut self, codes: impl IntoIterator<Item = Code>) {
        self.codes.extend(codes);
    }

    /// Accepts every code for one object.
    pub fn add_object(&mut self, name: &str) {
        self.objects.insert(name.to_owned());
    }

    /// Adds the consents of another set.
    pub fn extend(&mut self, other: &Consents) {
        self.named.extend(other.named.iter().cloned());
        self.codes.extend(&other.codes);
        self.objects.extend(other.objects.iter().cloned());
    }

    /// Whether it accepts a code for an object.
    pub(crate) fn accepts(&self, code: Code, object: &str) -> bool {
        self.named.contains(&code.consent(object))
            || self.codes.contains(&code)
            || self.objects.contains(object)
    }
}
