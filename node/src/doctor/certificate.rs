//! The node's certificate: whether it has one, whether renewal works, and whether its keys are private.

use shoal_api::Timestamp;
use shoal_config::node::NodeConfig;
use shoal_gossip_shell::keyring::file;
use shoal_host::clock;
use shoal_pki::certificate::to_seconds;
use shoal_pki::limits::CERTIFICATE_LIFETIME;
use shoal_pki::store::DIRECTORY;

use super::{Finding, note, ok, wrong};
use crate::security;

const CHECK: &str = "certificate";
const DAY: i64 = 24 * 60 * 60;
const LIFETIME_DAYS: i64 = CERTIFICATE_LIFETIME.as_secs().cast_signed() / DAY;

/// Checks the trust store of a node that uses TLS.
pub fn look(config: &NodeConfig) -> Vec<Finding> {
    let state = match security::open(config) {
        Ok(Some(trust)) => trust.current(),
        Ok(None) => return Vec::new(),
        Err(failure) => return vec![wrong(CHECK, failure.error, failure.hint)],
    };
    let mut findings = vec![expiry(state.info.expires, clock::calendar())];
    if state.bundle.authority.permissive {
        findings.push(note(
            CHECK,
            "the cluster still accepts plaintext and callers without a token",
            "run `shoal cluster enforce` when every node has a certificate",
        ));
    }
    let directory = config.data.join(DIRECTORY);
    if file::is_open(&directory) {
        let directory = directory.display();
        let found = format!("other users can access {directory}");
        findings.push(wrong(CHECK, found, format!("chmod 700 {directory}")));
    }
    findings
}

fn expiry(expires: Timestamp, now: Timestamp) -> Finding {
    const RENEW: &str = "check this machine's clock, and that the node runs and reaches the peer port of a master; \
                         it then renews the certificate by itself";
    let days = (to_seconds(expires) - to_seconds(now)).div_euclid(DAY);
    if days < 0 {
        wrong(CHECK, format!("expired at {expires}"), RENEW)
    } else if days < LIFETIME_DAYS * 2 / 3 - 1 {
        let found = format!("expires in {days} days, and its renewal is overdue");
        wrong(CHECK, found, RENEW)
    } else if days > LIFETIME_DAYS {
        let found = format!("expires in {days} days, but certificates last {LIFETIME_DAYS} days");
        let remedy = "check the clocks of this machine and of the masters";
        note(CHECK, found, remedy)
    } else {
        ok(CHECK, format!("expires in {days} days"))
    }
}

#[cfg(test)]
mod tests {
    use shoal_pki::certificate::from_seconds;

    use super::super::Status;
    use super::*;

    #[test]
    fn an_overdue_renewal_is_reported_long_before_expiry() {
        let status =
            |days: i64| expiry(from_seconds((1000 + days) * DAY), from_seconds(1000 * DAY));
        let (ok, wrong) = (Status::Ok, Status::Wrong);
        assert_eq!(
            [400, 90, 60, 58, -1].map(|days| status(days).status),
            [Status::Note, ok, ok, wrong, wrong]
        );
    }
}
