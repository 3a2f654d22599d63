//! The floating addresses that no agent, or not every agent, can hold.

use shoal_v1::status::{Object, ObjectKind, Problem, Severity};

use super::{FLOATING_ADDRESS_FAILED, Inspector, problem};
use crate::floating::Reported;

pub(super) fn problems(inspector: &Inspector<'_>) -> Vec<Problem> {
    let reported = Reported::of(&inspector.observed.agents, &inspector.view.state);
    let problems = reported
        .0
        .into_iter()
        .filter_map(|((site, address), floating)| {
            let first = floating.problems.first()?;
            let severity = match floating.holder {
                Some(_) => Severity::Warning,
                None => Severity::Error,
            };
            let message = format!("floating address {address} cannot be held by {first}");
            let (next, object) = match &site {
                Some(site) => (format!("shoal site status {site}"), Object::site(site)),
                None => (
                    "ip address  # on that agent".to_owned(),
                    Object::new(ObjectKind::Address, address),
                ),
            };
            Some(problem(severity, FLOATING_ADDRESS_FAILED, message, next).about(object))
        });
    problems.collect()
}
