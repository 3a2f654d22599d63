//! The certificates and ACME orders in the ledger. Times are seconds since 1970, and private keys are encrypted.

use std::hash::Hasher;
use std::time::Duration;

use shoal_ledger::records::Record;

use crate::{Inputs, limits};

/// Parts of the directory URLs of test servers: Let's Encrypt's, Google's and Buypass'.
const STAGING_URLS: [&str; 3] = ["staging", ".test-api.", ".test4."];
/// Phrases in Let's Encrypt's rate limits for one name or domain. ACME has no field for the scope of a limit.
const NAME_LIMITS: [&str; 3] = [
    "already issued",
    "failed authorizations",
    "temporarily prevented",
];

fn is_staging(directory: &str) -> bool {
    STAGING_URLS.iter().any(|it| directory.contains(it))
}

fn seconds(duration: Duration) -> i64 {
    duration.as_secs().cast_signed()
}

/// A private key that is encrypted with the cluster key, and bound to the name of its owner.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct EncryptedKey {
    /// The encrypted PEM.
    #[prost(bytes = "vec", tag = "1")]
    pub ciphertext: Vec<u8>,
}

/// When a certificate is valid, in seconds since 1970.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Validity {
    /// The first second.
    #[prost(int64, tag = "1")]
    pub start: i64,
    /// The last second.
    #[prost(int64, tag = "2")]
    pub end: i64,
}

impl Validity {
    /// Its length in seconds.
    pub fn lifetime(self) -> i64 {
        self.end - self.start
    }

    /// The seconds until its start or since its end. Zero while it is valid.
    pub fn distance(self, now: i64) -> i64 {
        (self.start - now).max(now - self.end).max(0)
    }

    /// The time from which the certificate is reported as expiring.
    pub fn expiring_at(self) -> i64 {
        self.end + 1 - (self.lifetime() / 6).min(seconds(limits::CERTIFICATE_EXPIRING))
    }

    /// Whether it should have been replaced by now.
    pub fn is_expiring(self, now: i64) -> bool {
        self.expiring_at() <= now
    }
}

/// A certificate from ACME or the private CA.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Issued {
    /// The certificates, in PEM.
    #[prost(string, tag = "1")]
    pub chain: String,
    /// Its private key.
    #[prost(message, required, tag = "2")]
    pub key: EncryptedKey,
    /// When it is valid.
    #[prost(message, required, tag = "3")]
    pub validity: Validity,
    /// The ACME directory. Absent for the private CA.
    #[prost(string, optional, tag = "4")]
    pub directory: Option<String>,
    /// When it is renewed.
    #[prost(int64, tag = "5")]
    pub renew_at: i64,
    /// The name of its ACME issuer. Empty for the default.
    #[prost(string, tag = "135")]
    pub issuer: String,
    /// When its server is next asked for renewal information (RFC 9773).
    #[prost(int64, tag = "150")]
    pub inquire_at: i64,
}

/// The result of a request for renewal information.
#[derive(Clone, Copy, Debug)]
pub struct Advice {
    /// When the server wants the certificate renewed. `None` if it has not said.
    pub window: Option<Validity>,
    /// The time until the next request.
    pub pause: Duration,
}

impl Issued {
    /// A certificate that is renewed after two thirds of its lifetime.
    pub fn new(
        chain: String,
        key: EncryptedKey,
        validity: Validity,
        directory: Option<String>,
    ) -> Issued {
        let renew_at = validity.end - validity.lifetime() / 3;
        Issued {
            chain,
            key,
            validity,
            directory,
            renew_at,
            issuer: String::new(),
            inquire_at: 0,
        }
    }

    /// A chain has a random serial number, so its hash spreads the renewals of names that were issued together.
    fn jitter(&self, most: i64) -> i64 {
        let random = Inputs::default().value(&self.chain).finish();
        random.cast_signed().rem_euclid(most.max(1))
    }

    /// Whether it is unexpired, and from an ACME server other than a staging server.
    pub fn is_trusted(&self, now: i64) -> bool {
        now < self.validity.end && self.directory.as_deref().is_some_and(|it| !is_staging(it))
    }

    /// Whether this directory must not replace it, because clients would reject the replacement.
    pub fn outranks(&self, directory: &str, now: i64) -> bool {
        self.is_trusted(now) && is_staging(directory)
    }

    /// Whether it counts as a certificate of this issuer. After a change of the issuer's server, it does until its renewal.
    pub fn satisfies(&self, issuer: &str, directory: &str) -> bool {
        self.directory
            .as_deref()
            .is_some_and(|own| own == directory || (self.issuer == issuer && !is_staging(own)))
    }
}

/// An HTTP-01 challenge (RFC 8555, section 8.3).
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Challenge {
    /// The last segment of the path.
    #[prost(string, tag = "1")]
    pub token: String,
    /// The body of the response.
    #[prost(string, tag = "2")]
    pub key_authorization: String,
}

/// An open ACME order. It is stored before it is validated, so that the next leader completes the same order.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct OpenOrder {
    /// Its URL at the server.
    #[prost(string, tag = "1")]
    pub url: String,
    /// The private key of the ordered certificate.
    #[prost(message, required, tag = "2")]
    pub key: EncryptedKey,
    /// What agents answer. Absent if the host is authorized already.
    #[prost(message, optional, tag = "3")]
    pub challenge: Option<Challenge>,
    /// The value of the TXT record, if the challenge is DNS-01.
    #[prost(string, optional, tag = "135")]
    pub dns_value: Option<String>,
}

/// The certificate of one host name, and the attempts to replace it. The record has the host's name.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct HostRecord {
    /// The current certificate.
    #[prost(message, optional, tag = "1")]
    pub issued: Option<Issued>,
    /// The order for the next one.
    #[prost(message, optional, tag = "2")]
    pub order: Option<OpenOrder>,
    /// Consecutive failed attempts.
    #[prost(uint32, tag = "3")]
    pub failures: u32,
    /// Why the last attempt failed.
    #[prost(string, optional, tag = "4")]
    pub error: Option<String>,
    /// The end of the backoff.
    #[prost(int64, tag = "5")]
    retry_at: i64,
    /// The end of the server's `Retry-After`.
    #[prost(int64, tag = "6")]
    limited_until: i64,
    /// The issuer that the order and the failures belong to. Empty for the default.
    #[prost(string, tag = "135")]
    pub issuer: String,
    /// Whether the previous certificate was replaced within the spacing of orders, without a request by an operator.
    #[prost(bool, tag = "150")]
    was_replaced_early: bool,
}

impl Record for HostRecord {
    const KIND: u32 = 29;
}

impl HostRecord {
    /// The time before which no ACME order is placed, if it is in the future.
    pub fn paused_until(&self, now: i64) -> Option<i64> {
        let plausible = now + 1..=now + seconds(limits::ACME_RETRY_AFTER);
        let times = [self.retry_at, self.limited_until].into_iter();
        times.filter(|time| plausible.contains(time)).max()
    }

    /// The end of a rate limit that this host has met, if it also applies to the account's other names.
    pub fn account_limited_until(&self, now: i64) -> Option<i64> {
        let error = self.error.as_ref()?;
        let is_active =
            (1..=seconds(limits::ACME_RETRY_AFTER)).contains(&(self.limited_until - now));
        (is_active && !NAME_LIMITS.iter().any(|it| error.contains(it)))
            .then_some(self.limited_until)
    }

    /// Whether its certificate is from the private CA.
    pub fn is_private(&self) -> bool {
        self.issued
            .as_ref()
            .is_some_and(|it| it.directory.is_none())
    }

    /// Makes the certificate due and ends the backoff. A rate limit stays.
    pub fn request_renewal(&mut self) {
        self.retry_at = 0;
        if let Some(issued) = &mut self.issued {
            issued.renew_at = 0;
        }
    }

    /// Forgets the order and the failures.
    pub fn forget_attempts(&mut self) {
        *self = HostRecord {
            issued: self.issued.take(),
            issuer: std::mem::take(&mut self.issuer),
            ..HostRecord::default()
        };
    }

    /// Whether a certificate from this ACME directory is due.
    pub fn needs_order(&self, directory: &str, now: i64) -> bool {
        let is_due = |it: &Issued| {
            (now >= it.renew_at || !it.satisfies(&self.issuer, directory))
                && !it.outranks(directory, now)
        };
        self.issued.as_ref().is_some_and(is_due) && self.paused_until(now).is_none()
    }

    /// Whether this ACME directory should be asked when to renew the certificate that it has issued.
    pub fn needs_advice(&self, directory: &str, now: i64) -> bool {
        self.issued.as_ref().is_some_and(|it| {
            // A later time comes from a clock that has been corrected since.
            let waits = (1..=seconds(limits::ACME_INQUIRY_MAX)).contains(&(it.inquire_at - now));
            it.directory.as_deref() == Some(directory) && now < it.renew_at && !waits
        })
    }

    /// Moves the renewal into the server's window. A quarter of the lifetime always remains for failed attempts.
    pub fn follow(&mut self, advice: Advice, now: i64) {
        let Some(issued) = &mut self.issued else {
            return;
        };
        let pause = advice
            .pause
            .clamp(limits::ACME_INQUIRY_MIN, limits::ACME_INQUIRY_MAX);
        issued.inquire_at = now + seconds(pause);
        if let Some(window) = advice
            .window
            .filter(|it| it.start < it.end && now < issued.renew_at)
        {
            let chosen = window.start + issued.jitter(window.lifetime());
            issued.renew_at = chosen.min(issued.validity.end - issued.validity.lifetime() / 4);
            // A revoked certificate must not wait for the spacing of orders, unless its predecessor was as short-lived.
            if chosen <= now && self.failures == 0 && !self.was_replaced_early {
                self.retry_at = 0;
            }
        }
    }

    /// Stores a certificate from ACME, or a failure if only the current certificate is valid.
    pub fn succeed(&mut self, mut issued: Issued, now: i64) {
        let validity = issued.validity;
        let spaced = now + seconds(limits::ACME_SPACING).min(validity.lifetime() / 3);
        let has_valid = self
            .issued
            .as_ref()
            .is_some_and(|it| it.validity.distance(now) == 0);
        if !has_valid || validity.distance(now) <= seconds(limits::ACME_CLOCK_SKEW) {
            issued.renew_at -= issued.jitter(validity.lifetime() / 30);
            issued.issuer.clone_from(&self.issuer);
            let is_early = |old: &Issued| {
                old.renew_at > 0
                    && old.directory.is_some()
                    && now - old.validity.start < spaced - now
            };
            let was_replaced_early = self.issued.as_ref().is_some_and(is_early);
            self.forget_attempts();
            (self.issued, self.retry_at) = (Some(issued), spaced);
            self.was_replaced_early = was_replaced_early;
        } else if now < validity.start {
            // The order stays, so the next attempt downloads the same certificate.
            self.fail(
                "the new certificate is not valid yet; check the leader's clock",
                None,
                now,
            );
        } else {
            self.order = None;
            self.fail(
                "the new certificate has expired; check the leader's clock",
                None,
                now,
            );
            // The private CA signs with the leader's clock, so its certificate does not show that the clock is right.
            if self.is_private() {
                self.retry_at = self.retry_at.max(spaced);
            }
        }
    }

    /// Stores a failure, and extends the backoff.
    pub fn fail(&mut self, error: &str, retry_after: Option<Duration>, now: i64) {
        let backoff = limits::ACME_BACKOFF_MIN * 4u32.saturating_pow(self.failures);
        self.retry_at = now + seconds(backoff.min(limits::ACME_BACKOFF_MAX));
        if let Some(issued) = &self.issued {
            let longest =
                ((issued.validity.end - now).abs() / 10).max(seconds(limits::ACME_BACKOFF_URGENT));
            self.retry_at = self.retry_at.min(now + longest);
        }
        self.limited_until =
            retry_after.map_or(0, |it| now + seconds(it.min(limits::ACME_RETRY_AFTER)));
        self.failures = self.failures.saturating_add(1);
        let printable = error.chars().filter(|c| !c.is_control());
        self.error = Some(printable.take(limits::CERTIFICATE_ERROR_CHARS).collect());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: i64 = 86_400;

    fn issued(directory: &str, first_day: i64) -> Issued {
        let validity = Validity {
            start: first_day * DAY,
            end: (first_day + 90) * DAY,
        };
        Issued::new(
            directory.to_owned(),
            EncryptedKey::default(),
            validity,
            Some(directory.to_owned()),
        )
    }

    #[test]
    fn advice_moves_the_renewal_but_cannot_cause_a_loop_or_an_expiry() {
        let advise = |record: &mut HostRecord, start: i64, now: i64| {
            assert!(record.needs_advice("ca", now) && !record.needs_advice("other", now));
            let window = Some(Validity {
                start,
                end: start + 10,
            });
            record.follow(
                Advice {
                    window,
                    pause: Duration::ZERO,
                },
                now,
            );
            assert!(!record.needs_advice("ca", now));
        };
        let mut record = HostRecord::default();
        record.succeed(issued("ca", 0), 0);
        advise(&mut record, 1000 * DAY, 0);
        let own = record.issued.clone().unwrap();
        assert!(!own.validity.is_expiring(own.renew_at) && !record.needs_order("ca", 60 * DAY));
        advise(&mut record, 1, 60);
        assert!(record.needs_order("ca", 60));
        record.succeed(issued("ca", 0), 70);
        advise(&mut record, 1, 80);
        assert!(!record.needs_order("ca", DAY) && record.needs_order("ca", 3 * DAY));
    }

    fn record(directory: &str) -> HostRecord {
        let mut record = HostRecord::default();
        record.succeed(issued(directory, 0), 0);
        record
    }

    #[test]
    fn another_server_waits_for_the_renewal_and_a_staging_server_for_the_expiry() {
        for (old, issuer, new, expected) in [
            ("a", "", "b", [false, true, true]),
            ("a", "named", "b", [true; 3]),
            ("a", "named", "staging", [false, false, true]),
            ("staging", "", "a", [true; 3]),
        ] {
            let mut record = record(old);
            record.issuer = issuer.to_owned();
            assert_eq!(
                [5, 60, 90].map(|day| record.needs_order(new, day * DAY)),
                expected,
                "{old} to {new}"
            );
        }
    }

    #[test]
    fn an_expired_or_future_certificate_replaces_no_valid_one() {
        for (first_day, expected) in [(-40, 0), (61, 0), (60, 60)] {
            let mut record = record("a");
            record.succeed(issued("a", first_day), 60 * DAY);
            assert_eq!(record.error.is_some(), expected == 0);
            assert_eq!(record.issued.unwrap().validity.start, expected * DAY);
        }
    }

    #[test]
    fn renewals_are_spread_and_retried_sooner_near_the_expiry() {
        let times = ["a", "b"].map(|it| record(it).issued.unwrap().renew_at);
        assert_ne!(times[0], times[1]);
        assert!(times.iter().all(|it| (57 * DAY..=60 * DAY).contains(it)));
        let mut record = record("a");
        record.failures = 9;
        let minutes = [60, 89, 90, 120].map(|day| {
            record.fail("refused", None, day * DAY);
            (record.retry_at - day * DAY) / 60
        });
        assert_eq!(minutes, [720, 144, 20, 720]);
    }
}
