//! The certificates and ACME orders in the ledger. Times are seconds since 1970, and private keys are encrypted.

use std::time::Duration;

use rcgen::KeyPair;
use shoal_ingress::config::Challenge;
use shoal_ledger::records::Record;
use shoal_pki::ClusterKey;

use crate::limits;
use crate::pem::{self, Validity};

/// The current time.
pub fn now() -> i64 {
    shoal_pki::certificate::to_seconds(shoal_host::clock::calendar())
}

fn seconds(duration: Duration) -> i64 {
    duration.as_secs().cast_signed()
}

/// A private key that is encrypted with the cluster key, and bound to the name of its owner.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct EncryptedKey {
    #[prost(bytes = "vec", tag = "1")]
    ciphertext: Vec<u8>,
}

impl EncryptedKey {
    pub fn generate(key: &ClusterKey, owner: &str) -> Result<EncryptedKey, String> {
        // An ACME account needs this curve, and it makes the fastest handshakes.
        let pair = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
            .map_err(|error| error.to_string())?;
        let ciphertext = key.seal(&format!("ingress {owner}"), pair.serialize_pem().as_bytes());
        Ok(EncryptedKey { ciphertext })
    }

    pub fn pem(&self, key: &ClusterKey, owner: &str) -> Result<String, String> {
        let text = key.open(&format!("ingress {owner}"), &self.ciphertext);
        let text = text.map_err(|_| {
            format!("this master's cluster key does not decrypt the key of {owner}")
        })?;
        Ok(String::from_utf8_lossy(&text).into_owned())
    }

    pub fn pair(&self, key: &ClusterKey, owner: &str) -> Result<KeyPair, String> {
        KeyPair::from_pem(&self.pem(key, owner)?).map_err(|error| error.to_string())
    }
}

/// The key of the cluster's account at an ACME server, named by the directory's URL.
#[derive(Clone, prost::Message)]
pub(crate) struct AccountRecord {
    #[prost(message, required, tag = "1")]
    pub key: EncryptedKey,
}

impl Record for AccountRecord {
    const KIND: u32 = 30;
}

/// A certificate from ACME or the private CA.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct Issued {
    #[prost(string, tag = "1")]
    pub chain: String,
    #[prost(message, required, tag = "2")]
    pub key: EncryptedKey,
    #[prost(message, required, tag = "3")]
    pub validity: Validity,
    /// The ACME directory. Absent for the private CA.
    #[prost(string, optional, tag = "4")]
    pub directory: Option<String>,
    #[prost(int64, tag = "5")]
    pub renew_at: i64,
}

impl Issued {
    pub fn new(
        cluster_key: &ClusterKey,
        host: &str,
        chain: String,
        key: EncryptedKey,
        directory: Option<String>,
    ) -> Result<Issued, String> {
        let validity = pem::check(host, &chain, &key.pem(cluster_key, host)?);
        let validity = validity.map_err(|why| format!("the issued chain {why}"))?;
        let renew_at = validity.end - validity.lifetime() / 3;
        Ok(Issued {
            chain,
            key,
            validity,
            directory,
            renew_at,
        })
    }
}

/// An open ACME order. It is stored before it is validated, so that the next leader completes the same order.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct OpenOrder {
    #[prost(string, tag = "1")]
    pub url: String,
    #[prost(message, required, tag = "2")]
    pub key: EncryptedKey,
    #[prost(message, optional, tag = "3")]
    pub challenge: Option<Challenge>,
}

/// The certificate of one host name, and the attempts to replace it. The record has the host's name.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct HostRecord {
    #[prost(message, optional, tag = "1")]
    pub(crate) issued: Option<Issued>,
    #[prost(message, optional, tag = "2")]
    pub(crate) order: Option<OpenOrder>,
    /// Consecutive failed attempts.
    #[prost(uint32, tag = "3")]
    pub(crate) failures: u32,
    #[prost(string, optional, tag = "4")]
    pub(crate) error: Option<String>,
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

    pub(crate) fn needs_order(&self, directory: &str, now: i64) -> bool {
        let is_due = |it: &Issued| it.directory.as_deref() != Some(directory) || now >= it.renew_at;
        self.issued.as_ref().is_some_and(is_due) && self.paused_until(now).is_none()
    }

    pub(crate) fn succeed(&mut self, issued: Issued, now: i64) {
        self.forget_attempts();
        self.retry_at = now + seconds(limits::ACME_SPACING).min(issued.validity.lifetime() / 3);
        self.issued = Some(issued);
    }

    pub(crate) fn fail(&mut self, error: &str, retry_after: Option<Duration>, now: i64) {
        let backoff = limits::ACME_BACKOFF_MIN * 4u32.saturating_pow(self.failures);
        self.retry_at = now + seconds(backoff.min(limits::ACME_BACKOFF_MAX));
        self.limited_until =
            retry_after.map_or(0, |it| now + seconds(it.min(limits::ACME_RETRY_AFTER)));
        self.failures = self.failures.saturating_add(1);
        let printable = error.chars().filter(|c| !c.is_control());
        self.error = Some(printable.take(limits::ERROR_CHARS).collect());
    }
}
