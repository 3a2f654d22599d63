//! The holders and the problems of floating addresses.

use shoal_host::telemetry::metrics::catalogue::conditions::FLOATING_ADDRESS_FAILED;
use shoal_v1::status::{Overview, Severity};

use super::problem;
use crate::floating::Reported;

pub(super) fn describe(reported: Reported, overview: &mut Overview) {
    for ((site, address), floating) in reported.0 {
        if let Some(first) = floating.problems.first() {
            let severity = match floating.holder {
                Some(_) => Severity::Warning,
                None => Severity::Error,
            };
            let message = format!("floating address {address} cannot be held by {first}");
            let next = match &site {
                Some(site) => format!("shoal site status {site}"),
                None => "ip address  # on that agent".to_owned(),
            };
            let problem = problem(severity, FLOATING_ADDRESS_FAILED, message, next);
            overview
                .problems
                .push(problem.about(site.as_deref().unwrap_or(&address)));
        }
        overview.floating.extend(site.is_none().then_some(floating));
    }
}
