//! The problems of the ingress: its certificates, its ports and its agents.

use crate::conditions::{
    INGRESS_CERTIFICATE_EXPIRING, INGRESS_CERTIFICATE_FAILING, INGRESS_WITHOUT_AGENTS, PORT_TAKEN,
    ROUTE_AUTH_UNAVAILABLE, ROUTE_CLIENT_UNKNOWN,
};
use shoal_pki::certificate::to_seconds;
use shoal_v1::ingress::IngressFailureCause;
use shoal_v1::status::Severity::{Error, Warning};
use shoal_v1::status::{Object, ObjectKind, Problem};

use super::{Inspector, problem};
use crate::ingress;

pub(super) fn problems(inspector: &Inspector<'_>) -> Vec<Problem> {
    let next = "shoal ingress status";
    let new = |severity, condition, text| problem(severity, condition, text, next.to_owned());
    let (mut problems, now) = (Vec::new(), to_seconds(inspector.observed.now));
    for host in ingress::hosts(
        inspector.inventory(),
        &inspector.view.state,
        inspector.sight,
    ) {
        let name = &host.name;
        let object = || {
            host.service
                .as_ref()
                .map_or_else(|| Object::new(ObjectKind::Host, name), Object::service)
        };
        if let Some(error) = &host.error {
            let (severity, verb) = if host.is_from_source {
                (Warning, "renewed")
            } else {
                (Error, "obtained")
            };
            let message = format!("the certificate of {name} cannot be {verb}: {error}");
            problems.push(new(severity, INGRESS_CERTIFICATE_FAILING, message).about(object()));
        }
        if let Some((_, validity)) = host.served.as_ref().filter(|(_, it)| it.is_expiring(now)) {
            let (severity, when) = match (validity.end - now).div_euclid(86_400) {
                ..0 => (Error, "has expired".to_owned()),
                0 | 1 => (Warning, "expires within 2 days".to_owned()),
                days => (Warning, format!("expires in {days} days")),
            };
            let message = format!("the certificate of {name} {when}");
            problems.push(new(severity, INGRESS_CERTIFICATE_EXPIRING, message).about(object()));
        }
    }
    let Some((agents, failures)) =
        ingress::agents(&inspector.observed.agents, &inspector.view.state)
            .filter(|_| inspector.sees_nodes())
    else {
        return problems;
    };
    if agents == 0 {
        let message =
            "the ingress is enabled, but selects no connected agent of release 0.3 or later";
        problems.push(new(Error, INGRESS_WITHOUT_AGENTS, message.to_owned()));
    }
    let mut ports = std::collections::BTreeSet::new();
    for first in failures
        .iter()
        .filter(|it| ports.insert((it.port, it.cause)))
    {
        let condition = match first.cause {
            Some(IngressFailureCause::Route) => ROUTE_AUTH_UNAVAILABLE,
            Some(IngressFailureCause::UnknownClient) => ROUTE_CLIENT_UNKNOWN,
            Some(IngressFailureCause::Certificate) => INGRESS_CERTIFICATE_FAILING,
            Some(IngressFailureCause::Port) | None => PORT_TAKEN,
        };
        let mut message = format!("the ingress on {}: {}", first.agent, first.error);
        if first.cause == Some(IngressFailureCause::UnknownClient) {
            message += "; make it send the PROXY protocol with `shoal ingress enable --proxy-protocol`, or `X-Forwarded-For` with `--proxy-protocol=false`";
        }
        problems.push(new(Error, condition, message));
    }
    problems
}
