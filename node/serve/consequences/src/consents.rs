//! The harms that a caller has accepted.

use std::collections::BTreeSet;

use shoal_api::ServiceId;
use shoal_v1::warning::{Code, Severity, Warning};

use crate::definition::Id;
use crate::world::Comparison;

/// The refusals that count as warnings. One without [`Warning::consent`] is never among them.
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
}

/// Turns the accepted refusals into warnings. All sites of a definition with `sites` share one consent, which has its name.
pub(crate) fn apply(both: &Comparison<'_>, all: &mut [Warning]) {
    let given = &both.after.change.consents;
    for finding in all {
        let Some((code, object)) = finding.consent.split_once(':') else {
            continue;
        };
        let object = definition_of(both, object).unwrap_or_else(|| object.to_owned());
        finding.consent = format!("{code}:{object}");
        if given.named.contains(&finding.consent)
            || given.codes.contains(&finding.code)
            || given.objects.contains(&object)
        {
            finding.severity = Severity::Warning;
        }
    }
}

/// The name of the definition with `sites` that has created a service.
fn definition_of(both: &Comparison<'_>, service: &str) -> Option<String> {
    let id = Id::Service(ServiceId::new(service).ok()?);
    let own = both.after.get(&id).or_else(|| both.before.get(&id));
    Some(
        own.filter(|it| it.is_member())?
            .service()?
            .0
            .parent()?
            .to_string(),
    )
}
