//! The versions of secrets in the ledger's record store. A value is encrypted before it enters a transaction.

use prost::Message;
use shoal_api::Timestamp;
use shoal_client::limits::SECRET_VALUE_BYTES;
use shoal_client::secrets::{Revealed, SecretName, SecretValue, Summary};
use shoal_ledger::records::{Record, Records, Transaction};
use shoal_pki::ClusterKey;

use crate::limits::{SECRETS, STORED_BYTES, VERSIONS};

/// Why the store rejects a request. Nothing changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// The name is unknown.
    #[error("secret {0} does not exist")]
    NotFound(SecretName),
    /// The version was never set, or newer ones displaced it.
    #[error("secret {} has no version {wanted}; it has versions {} to {}", .secret.name, .secret.oldest_version, .secret.version)]
    NoVersion {
        /// The secret.
        secret: Summary,
        /// The requested version.
        wanted: u64,
    },
    /// An empty value is usually the result of a failed pipeline.
    #[error("the value of secret {0} is empty")]
    Empty(SecretName),
    /// The value exceeds its limit.
    #[error("the value of secret {0} has more than {SECRET_VALUE_BYTES} bytes")]
    TooLarge(SecretName),
    /// The store is full.
    #[error(
        "a cluster stores at most {SECRETS} secrets and {STORED_BYTES} bytes of their versions"
    )]
    Full,
    /// The key is another cluster's, or the record was modified.
    #[error("this master's cluster key does not decrypt secret {0}")]
    Undecryptable(SecretName),
}

/// The metadata of a secret. The record's name is the secret's.
#[derive(Clone, PartialEq, Message)]
struct Head {
    #[prost(uint64, tag = "1")]
    version: u64,
    /// Seconds since 1970.
    #[prost(uint64, tag = "2")]
    updated: u64,
    /// The size of each stored version, oldest first.
    #[prost(uint64, repeated, tag = "3")]
    sizes: Vec<u64>,
}

impl Record for Head {
    const KIND: u32 = 6;
}

impl Head {
    fn oldest(&self) -> u64 {
        (self.version + 1).saturating_sub(self.sizes.len() as u64)
    }

    fn bytes(&self) -> u64 {
        self.sizes.iter().sum()
    }

    fn summary(&self, name: SecretName) -> Summary {
        Summary {
            name,
            version: self.version,
            oldest_version: self.oldest(),
            updated: self.updated,
        }
    }
}

/// One encrypted value, under the name that [`version_name`] returns.
#[derive(Clone, PartialEq, Message)]
struct Version {
    #[prost(bytes = "vec", tag = "1")]
    sealed: Vec<u8>,
}

impl Record for Version {
    const KIND: u32 = 7;
}

/// It is unambiguous, because a secret's name has no `@`.
fn version_name(name: &SecretName, version: u64) -> String {
    format!("{name}@{version}")
}

/// The associated data, which binds a ciphertext to its name and version.
fn context(name: &SecretName, version: u64) -> String {
    format!("secret {}", version_name(name, version))
}

fn head(records: &Records, name: &SecretName) -> Result<Head, StoreError> {
    let head = records.get(name.as_str());
    head.ok_or_else(|| StoreError::NotFound(name.clone()))
}

/// All secrets, sorted by name.
pub fn list(records: &Records) -> impl Iterator<Item = Summary> {
    let heads = records.list::<Head>();
    heads.filter_map(|(name, head)| Some(head.summary(name.parse().ok()?)))
}

/// Whether the cluster has a secret of this name.
pub fn exists(records: &Records, name: &SecretName) -> bool {
    head(records, name).is_ok()
}

/// Decrypts one version of a secret; the latest by default.
///
/// # Errors
/// The secret or the version does not exist, or the key is wrong.
pub fn get(
    records: &Records,
    key: &ClusterKey,
    name: &SecretName,
    version: Option<u64>,
) -> Result<Revealed, StoreError> {
    let head = head(records, name)?;
    let version = version.unwrap_or(head.version);
    let Some(Version { sealed }) = records.get(&version_name(name, version)) else {
        return Err(StoreError::NoVersion {
            secret: head.summary(name.clone()),
            wanted: version,
        });
    };
    let value = key.open(&context(name, version), &sealed);
    let value = value.map_err(|_| StoreError::Undecryptable(name.clone()))?;
    Ok(Revealed {
        name: name.clone(),
        version,
        value: SecretValue::new(value.to_vec()),
    })
}

/// Adds a version, and removes the oldest one if there are too many.
///
/// # Errors
/// The value is empty, or it exceeds a limit.
pub fn set(
    records: &Records,
    transaction: &mut Transaction,
    key: &ClusterKey,
    name: &SecretName,
    value: &SecretValue,
    now: Timestamp,
) -> Result<Summary, StoreError> {
    let size = value.expose().len();
    if size == 0 {
        return Err(StoreError::Empty(name.clone()));
    }
    if size > SECRET_VALUE_BYTES {
        return Err(StoreError::TooLarge(name.clone()));
    }
    let mut head = head(records, name).unwrap_or_default();
    let displaced = (head.sizes.len() >= VERSIONS).then(|| head.oldest());
    if displaced.is_some() {
        head.sizes.remove(0);
    }
    head.sizes.push(size as u64);
    head.version += 1;
    head.updated = u64::try_from(now.as_nanos() / 1_000_000_000).unwrap_or_default();
    let others = records.list::<Head>();
    let others = others.filter(|(other, _)| *other != name.as_str());
    let (count, bytes) = others.fold((1, head.bytes()), |(count, bytes), (_, other)| {
        (count + 1, bytes + other.bytes())
    });
    if count > SECRETS || bytes > STORED_BYTES {
        return Err(StoreError::Full);
    }
    if let Some(version) = displaced {
        transaction.delete::<Version>(&version_name(name, version));
    }
    let sealed = key.seal(&context(name, head.version), value.expose());
    transaction.put(&version_name(name, head.version), &Version { sealed });
    transaction.put(name.as_str(), &head);
    Ok(head.summary(name.clone()))
}

/// Deletes a secret with all its versions.
///
/// # Errors
/// It does not exist.
pub fn delete(
    records: &Records,
    transaction: &mut Transaction,
    name: &SecretName,
) -> Result<Summary, StoreError> {
    let head = head(records, name)?;
    for version in head.oldest()..=head.version {
        transaction.delete::<Version>(&version_name(name, version));
    }
    transaction.delete::<Head>(name.as_str());
    Ok(head.summary(name.clone()))
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    fn name(text: &str) -> SecretName {
        text.parse().unwrap()
    }

    fn change<T>(records: &mut Records, write: impl FnOnce(&Records, &mut Transaction) -> T) -> T {
        let mut transaction = Transaction::new(records);
        let result = write(records, &mut transaction);
        assert!(records.apply(transaction));
        result
    }

    pub fn store(
        records: &mut Records,
        key: &ClusterKey,
        text: &str,
        value: &[u8],
    ) -> Result<Summary, StoreError> {
        let (value, now) = (SecretValue::new(value.to_vec()), Timestamp::from_nanos(1));
        change(records, |records, transaction| {
            set(records, transaction, key, &name(text), &value, now)
        })
    }

    #[test]
    fn the_newest_versions_are_kept_until_the_secret_is_deleted() {
        let (mut records, key, db) = (Records::default(), ClusterKey::generate(), name("db"));
        for number in 1..=12 {
            store(&mut records, &key, "db", &[0, number]).unwrap();
        }
        let value = |version| get(&records, &key, &db, version).map(|v| v.value.expose().to_vec());
        assert_eq!(value(None), Ok(vec![0, 12]));
        assert_eq!(value(Some(3)), Ok(vec![0, 3]));
        assert_eq!(
            value(Some(2)).unwrap_err().to_string(),
            "secret /db has no version 2; it has versions 3 to 12"
        );
        change(&mut records, |records, writes| delete(records, writes, &db)).unwrap();
        assert_eq!(records.list::<Version>().count(), 0);
        assert_eq!(list(&records).count(), 0);
    }

    #[test]
    fn a_ciphertext_opens_only_under_its_name_version_and_key() {
        let (mut records, key) = (Records::default(), ClusterKey::generate());
        for text in ["bank", "bank", "shop"] {
            store(&mut records, &key, text, b"plain text").unwrap();
        }
        let first: Version = records.get("/bank@1").unwrap();
        assert!(!first.sealed.windows(5).any(|bytes| bytes == b"plain"));
        change(&mut records, |_, transaction| {
            transaction.put("/bank@2", &first);
            transaction.put("/shop@1", &first);
        });
        let other = ClusterKey::generate();
        for (key, text, version) in [(&key, "bank", 2), (&key, "shop", 1), (&other, "bank", 1)] {
            let result = get(&records, key, &name(text), Some(version));
            assert_eq!(result, Err(StoreError::Undecryptable(name(text))));
        }
    }

    #[test]
    fn limits_reject_a_value_but_allow_one_that_replaces_as_much() {
        let (mut records, key) = (Records::default(), ClusterKey::generate());
        let mut set = |value: &[u8]| store(&mut records, &key, "a", value);
        assert_eq!(set(b""), Err(StoreError::Empty(name("a"))));
        let large = vec![0; SECRET_VALUE_BYTES + 1];
        assert_eq!(set(&large), Err(StoreError::TooLarge(name("a"))));
        for _ in 0..VERSIONS {
            set(b"x").unwrap();
        }
        let rest = Head {
            sizes: vec![STORED_BYTES - VERSIONS as u64],
            ..Head::default()
        };
        change(&mut records, |_, writes| writes.put("/rest", &rest));
        assert_eq!(store(&mut records, &key, "b", b"x"), Err(StoreError::Full));
        assert_eq!(store(&mut records, &key, "a", b"y").unwrap().version, 11);
    }
}
