//! Weighs the refusals of the models against the consents of a change.

use shoal_api::ServiceId;
use shoal_v1::warning::{Severity, Warning};

use crate::definition::Id;
use crate::world::Comparison;

/// Turns the accepted refusals into warnings. All sites of a definition with `sites` share one consent, which has its name.
pub(crate) fn weigh(both: &Comparison<'_>, all: &mut [Warning]) {
    for finding in all {
        let Some((_, object)) = finding.consent.split_once(':') else {
            continue;
        };
        let object = definition_of(both, object).unwrap_or_else(|| object.to_owned());
        finding.consent = finding.code.consent(&object);
        if both.after.change.consents.accepts(finding.code, &object) {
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
