//! The problems of the cluster as a whole: credentials that expire, orphans, the key-value store and published ports.

use shoal_host::clock;
use shoal_host::telemetry::metrics::catalogue::conditions::{
    self, CA_DAYS, CERTIFICATE_DAYS, TOKEN_DAYS,
};
use shoal_pki::certificate::to_seconds;
use shoal_pki::limits::CA_LIFETIME;
use shoal_pki::records::ApiTokenRecord;
use shoal_serve_core::state::Api;
use shoal_v1::status::{Problem, Severity};

use super::super::published;
use super::super::security::sso;
use super::{Inspector, problem};
use crate::limits::{STORE_FULL_BYTES, STORE_WARNING_PERCENT};

pub(super) const DAY: i64 = 86_400;

impl Inspector<'_> {
    /// This master's certificate, the CA and the API tokens, if they expire soon.
    pub(super) fn expiring_credentials(&self, api: &Api) -> Vec<Problem> {
        let Some(trust) = api.trust.get().map(|trust| trust.current()) else {
            return Vec::new();
        };
        let now = to_seconds(clock::calendar());
        let ca = trust.bundle.authority.current().ok();
        let ca = ca.map(|ca| ca.created + CA_LIFETIME.as_secs().cast_signed());
        let tokens = self.view.state.records.list::<ApiTokenRecord>();
        let token = tokens
            .filter_map(|(_, token)| token_expiry(&token, now))
            .min();
        // Token names are not shown, because only an admin may list them.
        let all = [
            (
                (conditions::CERTIFICATE_EXPIRING, CERTIFICATE_DAYS),
                ("this master's certificate", "shoal doctor"),
                Some(to_seconds(trust.info.expires)),
            ),
            (
                (conditions::CA_EXPIRING, CA_DAYS),
                ("the cluster's CA", "shoal cluster rotate-ca"),
                ca,
            ),
            (
                (conditions::TOKEN_EXPIRING, TOKEN_DAYS),
                ("an API token", "shoal token list"),
                token,
            ),
        ];
        let expiring =
            all.into_iter()
                .filter_map(|((condition, days), (subject, next), expires)| {
                    let left = expires
                        .map(|at| at - now)
                        .filter(|left| *left < days * DAY)?;
                    let (severity, message) = match left / DAY {
                        _ if left <= 0 => (Severity::Error, format!("{subject} has expired")),
                        0 | 1 => (
                            Severity::Warning,
                            format!("{subject} expires within 2 days"),
                        ),
                        days => (
                            Severity::Warning,
                            format!("{subject} expires in {days} days"),
                        ),
                    };
                    Some(problem(severity, condition, message, next.to_owned()))
                });
        expiring.collect()
    }

    /// One problem for each service whose tasks run although a restored ledger does not know it.
    pub(super) fn unmanaged_tasks(&self) -> impl Iterator<Item = Problem> {
        let services = &self.view.state.services;
        services.unmanaged().map(|orphans| {
            let remedy = match (orphans.is_replaced, services.service(&orphans.path)) {
                (Some(_), _) => "they stop when its new instances are healthy; if those cannot start, use `shoal kill`",
                (None, Some(_)) => "stop them with `shoal kill`",
                (None, None) => "apply the service again to take them over",
            };
            let path = &orphans.path;
            let message =
                format!("tasks of {path} from after the restored backup run unmanaged; {remedy}");
            let next = "shoal tasks".to_owned();
            problem(
                Severity::Warning,
                conditions::ORPHANS_RUNNING,
                message,
                next,
            )
        })
    }

    pub(super) fn full_store(&self, api: &Api) -> Option<Problem> {
        let (used, quota) = (self.view.state.kv.bytes(), api.facts.kv_quota);
        let percent = (100 * used).checked_div(quota)?;
        let (severity, effect) = match () {
            () if percent < STORE_WARNING_PERCENT => return None,
            () if used + STORE_FULL_BYTES > quota => (Severity::Error, "are refused"),
            () => (Severity::Warning, "will soon be refused"),
        };
        let message = format!(
            "the key-value store uses {percent} % of its quota: new nodes and locks {effect}; delete nodes, or raise \
             `kv_quota` on every master"
        );
        let next = "shoal kv list /".to_owned();
        Some(problem(severity, conditions::STORE_FULL, message, next))
    }

    /// One problem for each visible published port that an agent cannot listen on.
    pub(super) fn taken_ports(&self, api: &Api) -> impl Iterator<Item = Problem> {
        let endpoints = published::endpoints(&self.view.state, self.sight);
        let ports = published::describe(&self.view.state, &api.routes, endpoints);
        ports.into_iter().filter_map(|port| {
            let Some(first) = port.taken.first() else {
                return super::paths::unpublished(&port);
            };
            let others = match port.taken.len() - 1 {
                0 => String::new(),
                more => format!(" and {more} more"),
            };
            let (service, number, agent) = (&port.service, port.port, &first.agent);
            let message = format!(
                "service {service} cannot publish port {number} on {agent}{others}: {}",
                first.error
            );
            let flags = if port.udp { "-ltunp" } else { "-ltnp" };
            let next = format!("ss {flags} 'sport = :{number}'  # on {agent}");
            Some(problem(Severity::Error, conditions::PORT_TAKEN, message, next).about(service))
        })
    }
}

/// The providers of single sign-on that this master cannot use.
pub(super) fn unavailable_providers(api: &Api) -> Vec<Problem> {
    let warn = |message| {
        problem(
            Severity::Warning,
            conditions::SSO_UNAVAILABLE,
            message,
            "shoal sso provider list".to_owned(),
        )
    };
    sso::failures(api).into_iter().map(warn).collect()
}

/// The expiry of a valid token, unless it was meant to be short-lived.
fn token_expiry(token: &ApiTokenRecord, now: i64) -> Option<i64> {
    let expires = token.expires.filter(|expires| *expires > now)?;
    (expires - token.created > 2 * TOKEN_DAYS * DAY + 1).then_some(expires)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_valid_long_lived_token_is_reported() {
        let token = |days: Option<i64>| ApiTokenRecord {
            expires: days.map(|days| days * DAY),
            ..ApiTokenRecord::default()
        };
        assert_eq!(token_expiry(&token(Some(90)), 80 * DAY), Some(90 * DAY));
        assert_eq!(token_expiry(&token(Some(90)), 91 * DAY), None);
        assert_eq!(token_expiry(&token(Some(7)), DAY), None);
        assert_eq!(token_expiry(&token(None), DAY), None);
    }
}
