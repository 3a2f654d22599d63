//! The certificates and ACME orders in the ledger. Times are seconds since 1970, and private keys are encrypted.

use std::time::Duration;

use shoal_ledger::records::Record;

use crate::limits;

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
        }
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
            ..HostRecord::default()
        };
    }

    /// Whether a certificate from this ACME directory is due.
    pub fn needs_order(&self, directory: &str, now: i64) -> bool {
        let is_due = |it: &Issued| it.directory.as_deref() != Some(directory) || now >= it.renew_at;
        self.issued.as_ref().is_some_and(is_due) && self.paused_until(now).is_none()
    }

    /// Stores a certificate from ACME.
    pub fn succeed(&mut self, issued: Issued, now: i64) {
        self.forget_attempts();
        self.retry_at = now + seconds(limits::ACME_SPACING).min(issued.validity.lifetime() / 3);
        self.issued = Some(issued);
    }

    /// Stores a failure, and extends the backoff.
    pub fn fail(&mut self, error: &str, retry_after: Option<Duration>, now: i64) {
        let backoff = limits::ACME_BACKOFF_MIN * 4u32.saturating_pow(self.failures);
        self.retry_at = now + seconds(backoff.min(limits::ACME_BACKOFF_MAX));
        self.limited_until =
            retry_after.map_or(0, |it| now + seconds(it.min(limits::ACME_RETRY_AFTER)));
        self.failures = self.failures.saturating_add(1);
        let printable = error.chars().filter(|c| !c.is_control());
        self.error = Some(printable.take(limits::CERTIFICATE_ERROR_CHARS).collect());
    }
}
