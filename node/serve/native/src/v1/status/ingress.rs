//! The problems of the ingress: its certificates, its ports and its agents.

use shoal_certificates::delivery::largest_table;
use shoal_certificates::inventory::Inventory;
use shoal_certificates::records::now;
use shoal_host::telemetry::metrics::catalogue::conditions::{
    INGRESS_CERTIFICATE_EXPIRING, INGRESS_CERTIFICATE_FAILING, INGRESS_WITHOUT_AGENTS, PORT_TAKEN,
    ROUTE_AUTH_UNAVAILABLE,
};
use shoal_serve_core::state::Api;
use shoal_v1::ingress::IngressFailureCause;
use shoal_v1::status::Problem;
use shoal_v1::status::Severity::{Error, Warning};

use super::{Inspector, capacity, problem};
use crate::ingress;

impl Inspector<'_> {
    pub(super) fn ingress_problems(&self, api: &Api) -> Vec<Problem> {
        let next = "shoal ingress status";
        let new = |severity, condition, text| problem(severity, condition, text, next.to_owned());
        let (mut problems, now) = (Vec::new(), now());
        let inventory = Inventory::of(&self.view.state, api.secrets_key(), now);
        if let Some(all) = inventory.as_ref().filter(|_| self.sees_nodes()) {
            let bytes = largest_table(&self.view.state, all);
            problems.extend(capacity::large_certificates(bytes));
        }
        for host in ingress::hosts(inventory, &self.view.state, self.sight) {
            let name = &host.name;
            let service = &host
                .service
                .as_ref()
                .map_or_else(|| name.clone(), ToString::to_string);
            if let Some(error) = &host.error {
                let (severity, verb) = if host.is_from_source {
                    (Warning, "renewed")
                } else {
                    (Error, "obtained")
                };
                let message = format!("the certificate of {name} cannot be {verb}: {error}");
                problems.push(new(severity, INGRESS_CERTIFICATE_FAILING, message).about(service));
            }
            if let Some((_, validity)) = host.served.as_ref().filter(|(_, it)| it.is_expiring(now))
            {
                let (severity, when) = match (validity.end - now).div_euclid(86_400) {
                    ..0 => (Error, "has expired".to_owned()),
                    0 | 1 => (Warning, "expires within 2 days".to_owned()),
                    days => (Warning, format!("expires in {days} days")),
                };
                let message = format!("the certificate of {name} {when}");
                problems.push(new(severity, INGRESS_CERTIFICATE_EXPIRING, message).about(service));
            }
        }
        let Some((agents, failures)) =
            ingress::agents(api, &self.view.state).filter(|_| self.sees_nodes())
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
                Some(IngressFailureCause::Certificate) => INGRESS_CERTIFICATE_FAILING,
                Some(IngressFailureCause::Port) | None => PORT_TAKEN,
            };
            problems.push(new(
                Error,
                condition,
                format!("the ingress on {}: {}", first.agent, first.error),
            ));
        }
        problems
    }
}
