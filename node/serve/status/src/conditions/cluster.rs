//! The problems of the cluster as a whole: credentials that expire, orphans and the key-value store.

use shoal_catalogue::{CA_DAYS, CERTIFICATE_DAYS};
use shoal_pki::certificate::to_seconds;
use shoal_pki::records::ApiTokenRecord;
use shoal_v1::status::{Object, Problem, Severity};

use super::{Inspector, problem};
use crate::conditions;
use crate::limits::{STORE_FULL_BYTES, STORE_WARNING_PERCENT, TOKEN_DAYS};
use crate::observed::Expiries;

pub(super) const DAY: i64 = 86_400;

/// This master's certificate, the CA and the API tokens, if they expire soon.
pub(super) fn expiring_credentials(inspector: &Inspector<'_>) -> Vec<Problem> {
    let Some(Expiries { certificate, ca }) = inspector.observed.expiries else {
        return Vec::new();
    };
    let now = to_seconds(inspector.observed.now);
    let tokens = inspector.view.state.records.list::<ApiTokenRecord>();
    let token = tokens
        .filter_map(|(_, token)| token_expiry(&token, now))
        .min();
    // Token names are not shown, because only an admin may list them.
    let all = [
        (
            (conditions::CERTIFICATE_EXPIRING, CERTIFICATE_DAYS),
            ("this master's certificate", "shoal doctor"),
            Some(certificate),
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
    let expiring = all
        .into_iter()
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
pub(super) fn unmanaged_tasks(inspector: &Inspector<'_>) -> impl Iterator<Item = Problem> {
    let services = &inspector.view.state.services;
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
        ).naming(Object::service(path))
    })
}

pub(super) fn full_store(inspector: &Inspector<'_>) -> Option<Problem> {
    let (used, quota) = (inspector.view.state.kv.bytes(), inspector.observed.kv_quota);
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

/// The providers of single sign-on that this master cannot use.
pub(super) fn unavailable_providers(inspector: &Inspector<'_>) -> Vec<Problem> {
    let (condition, next) = (conditions::SSO_UNAVAILABLE, "shoal sso provider list");
    let all = inspector.observed.sso_failures.iter();
    all.map(|it| problem(Severity::Warning, condition, it.clone(), next.to_owned()))
        .collect()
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
