//! Loads, stores and changes this node's gossip keys.
//!
//! This module passes the keys to the state machine, which does the encryption. It also saves every
//! change, so that a restarted node has the same keys. Operators change the keys of all members
//! through `cluster`; in a TLS cluster the masters distribute them, through `managed`.

mod back;
pub mod cluster;
pub mod file;
mod managed;

use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use shoal_auth::key_text;
use shoal_host::failure::{Exit, Failure};
use shoal_membership::{EncryptionConfig, Key, KeyId, Keyring, KeyringError, Policy};

use crate::gossip::Gossip;
use crate::limits::KEYS_FORGOTTEN_SENT;

pub use back::follow;
pub use managed::{Managed, Slot};

/// The keyring's file in the data directory.
pub const FILE: &str = "keyring.json";
/// The file in the data directory that lists the ids of removed keys.
pub const FORGOTTEN: &str = "keyring-forgotten.json";

/// The encryption settings from the configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Given {
    /// Which traffic must be encrypted.
    pub policy: Policy,
    /// A key that is given directly. It takes precedence over `file`.
    pub key: Option<Key>,
    /// The path of a key file.
    pub file: Option<PathBuf>,
}

/// The keys that a node starts with, and whether they still need to be saved.
#[derive(Clone, Debug)]
pub struct Found {
    /// The effective keys and policy.
    pub secrecy: EncryptionConfig,
    /// The node's own keys and policy. They equal `secrecy` unless the masters prescribe keys.
    own: EncryptionConfig,
    managed: Managed,
    fresh: bool,
}

impl Found {
    /// Saves the node's own keys in its data directory, if they have changed.
    ///
    /// # Errors
    /// The write fails.
    pub fn keep(self, data: &Path) -> Result<Found, Failure> {
        if let (true, Some(ring)) = (self.fresh, self.own.keyring()) {
            file::store(&data.join(FILE), ring)?;
        }
        Ok(self)
    }
}

/// Determines the keys that a node starts with, from its saved keyring and its configuration.
/// Writes nothing.
///
/// # Errors
/// A key file cannot be read, the configured keys are all unknown to the saved keyring, or
/// encryption is on and there is no key.
pub fn find(data: &Path, given: &Given) -> Result<Found, Failure> {
    merge_keys(
        file::load(&data.join(FILE))?,
        configured_keys(given)?,
        data,
        given,
    )
}

/// As [`find`], for a node of a TLS cluster. It needs no key of its own if the masters prescribe one.
///
/// # Errors
/// As for [`find`], while the masters prescribe no key.
pub fn find_managed(data: &Path, given: &Given, managed: Managed) -> Result<Found, Failure> {
    let found = managed.uses_configured().then(|| find(data, given));
    let (own, fresh) = match found {
        Some(Ok(found)) => (found.own, found.fresh),
        Some(Err(failure)) if !managed.is_active() => return Err(failure),
        Some(Err(_)) => {
            let ring = managed
                .secrecy(&EncryptionConfig::default())
                .keyring()
                .cloned();
            (
                EncryptionConfig::required(ring.expect("it is active")),
                false,
            )
        }
        None => (EncryptionConfig::default(), false),
    };
    Ok(Found {
        secrecy: managed.secrecy(&own),
        own,
        managed,
        fresh,
    })
}

/// Like [`find`], with the saved and the configured keys already loaded.
fn merge_keys(
    kept: Option<Keyring>,
    configured: Option<Keyring>,
    data: &Path,
    given: &Given,
) -> Result<Found, Failure> {
    let (ring, fresh) = match (kept, configured) {
        (Some(mut ring), configured) => {
            let configured = configured.filter(|_| given.policy != Policy::Off);
            let fresh = match configured {
                Some(configured) => take_new(data, &mut ring, &configured)?,
                None => false,
            };
            (Some(ring), fresh)
        }
        (None, Some(ring)) => (Some(ring), true),
        (None, None) => (None, false),
    };
    if ring.is_some() && given.policy == Policy::Off {
        tracing::warn!(
            "there is a key, but gossip_encryption is off: gossip is sent in plain text"
        );
    }
    let secrecy = EncryptionConfig::new(given.policy, ring).map_err(|_| no_key())?;
    Ok(Found {
        own: secrecy.clone(),
        secrecy,
        managed: Managed::default(),
        fresh,
    })
}

/// Installs the new keys from the configuration, and returns whether there were any.
///
/// At least one configured key must be in the keyring or among its removed keys, which shows that
/// they belong to this cluster. New keys only decrypt; the cluster decides the primary key.
fn take_new(data: &Path, ring: &mut Keyring, configured: &Keyring) -> Result<bool, Failure> {
    let forgotten = file::load_forgotten(&data.join(FORGOTTEN))?;
    let is_new = |key: &&Key| !ring.has(key) && !forgotten.contains(&key.id());
    let new: Vec<Key> = configured.keys().iter().filter(is_new).cloned().collect();
    if new.len() == configured.keys().len() {
        return Err(foreign(data, ring, configured));
    }
    let mut taken = false;
    for key in new {
        let id = key.id();
        match ring.install(key) {
            Ok(new) => taken |= new,
            Err(error) => tracing::warn!(%id, %error, "cannot install a configured gossip key"),
        }
    }
    Ok(taken)
}

/// The error for configured keys that are all unknown. If it started, the node would stay in the
/// cluster that its data directory belongs to.
fn foreign(data: &Path, ring: &Keyring, configured: &Keyring) -> Failure {
    let (id, kept) = (configured.primary().id(), data.join(FILE));
    let kept = kept.display();
    let old = ring.primary().id();
    Failure::new(
        Exit::Failed,
        format!(
            "the configured key {id} is new to this node, and {kept} holds other keys ({old}): the data belongs to \
             another cluster, or the key was rotated while this node was offline"
        ),
        format!(
            "for another cluster, choose another --data; after a key rotation, run `mv {kept} {kept}.old` and \
             restart; to keep the old keys, remove the new key from the configuration"
        ),
    )
}

/// The keys of the configuration.
fn configured_keys(given: &Given) -> Result<Option<Keyring>, Failure> {
    match (&given.key, &given.file) {
        (Some(key), _) => Ok(Some(Keyring::new(key.clone()))),
        (None, Some(path)) => file::read_given(path).map(Some),
        (None, None) => Ok(None),
    }
}

fn no_key() -> Failure {
    Failure::new(
        Exit::Usage,
        "gossip is encrypted, and this node has no key",
        "create one with `shoal keyring generate` and pass it to every node with --gossip-key-file \
         (gossip_key_file) or SHOAL_GOSSIP_KEY; --gossip-encryption off needs no key, but lets any host that \
         reaches the gossip port join",
    )
}

/// Why a keyring change failed. Nothing changed.
#[derive(Debug, thiserror::Error)]
pub enum ChangeError {
    /// The change is invalid for this keyring.
    #[error(transparent)]
    Refused(#[from] KeyringError),
    /// There is no keyring to change.
    #[error("gossip is not encrypted here: this node has no keyring")]
    NoKeyring,
    /// The masters prescribe the keys.
    #[error("the masters of a TLS cluster manage its gossip keys")]
    Managed,
    /// The keyring cannot be saved.
    #[error("{0}")]
    Disk(String),
}

/// A change to a keyring.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Adds a key for decryption.
    Install(Key),
    /// Makes the key with this id the primary key, which encrypts.
    Use(KeyId),
    /// Removes the key with this id.
    Remove(KeyId),
}

fn apply(ring: &mut Keyring, change: &Change) -> Result<bool, KeyringError> {
    let of = |ring: &Keyring, id: KeyId| {
        let found = ring.keys().iter().find(|key| key.id() == id);
        found.cloned()
    };
    match change {
        Change::Install(key) => ring.install(key.clone()),
        Change::Use(id) => match of(ring, *id) {
            Some(key) => ring.use_key(&key),
            None => Err(KeyringError::Unknown { id: *id }),
        },
        Change::Remove(id) => match of(ring, *id) {
            Some(key) => ring.remove(&key),
            None => Ok(false),
        },
    }
}

/// The keys of a running node.
#[derive(Debug)]
pub struct Keys {
    file: PathBuf,
    /// The node's own keys and policy.
    secrecy: Mutex<EncryptionConfig>,
    /// Locked after `secrecy`.
    managed: Mutex<Managed>,
    gossip: Gossip,
}

impl Keys {
    /// Wraps the keys with which gossip was started.
    pub fn new(data: &Path, found: Found, gossip: Gossip) -> Keys {
        Keys {
            file: data.join(FILE),
            secrecy: Mutex::new(found.own),
            managed: Mutex::new(found.managed),
            gossip,
        }
    }

    /// The effective keys and policy.
    pub fn secrecy(&self) -> EncryptionConfig {
        let own = self.lock();
        self.managed().secrecy(&own)
    }

    /// Whether the masters prescribe the keys, so that every [`Change`] is refused.
    pub fn is_managed(&self) -> bool {
        self.managed().is_active()
    }

    /// Applies the keys that the masters prescribe. They are kept in the trust store, not in [`FILE`].
    pub fn manage(&self, new: Managed) {
        let own = self.lock();
        let mut managed = self.managed();
        if *managed != new {
            let secrecy = new.secrecy(&own);
            let ring = secrecy.keyring();
            tracing::info!(
                primary = ring.map(|ring| ring.primary().id().to_string()),
                keys = ring.map_or(0, |ring| ring.keys().len()),
                encryption = key_text::policy(secrecy.policy()),
                "received gossip keys from a master"
            );
            self.gossip.set_secrecy(secrecy);
            *managed = new;
        }
    }

    /// Saves a change to the keyring and then applies it. Returns whether the keyring changed.
    ///
    /// # Errors
    /// [`ChangeError`].
    pub fn change(&self, change: &Change) -> Result<bool, ChangeError> {
        let mut secrecy = self.lock();
        if self.is_managed() {
            return Err(ChangeError::Managed);
        }
        let mut ring = secrecy.keyring().cloned().ok_or(ChangeError::NoKeyring)?;
        let changed = apply(&mut ring, change)?;
        if changed {
            if let Change::Remove(id) = change {
                // Record the removal first: a key in neither file would look like another
                // cluster's.
                let path = self.file.with_file_name(FORGOTTEN);
                file::forget(&path, *id).map_err(|why| ChangeError::Disk(why.error))?;
            }
            file::store(&self.file, &ring).map_err(|why| ChangeError::Disk(why.error))?;
            tracing::info!(primary = %ring.primary().id(), keys = ring.keys().len(), "keyring changed");
            let new = EncryptionConfig::new(secrecy.policy(), Some(ring)).expect("it has a key");
            self.gossip.set_secrecy(new.clone());
            *secrecy = new;
        }
        Ok(changed)
    }

    /// Checks a change without applying it.
    ///
    /// # Errors
    /// There is no keyring, or the change is invalid for it.
    pub fn check(&self, change: &Change) -> Result<(), ChangeError> {
        let ring = self.secrecy().keyring().cloned();
        apply(&mut ring.ok_or(ChangeError::NoKeyring)?, change)?;
        Ok(())
    }

    /// The ids of the keys, primary key first.
    pub fn ids(&self) -> Vec<String> {
        let secrecy = self.secrecy();
        let keys = secrecy.keyring().map_or(&[][..], Keyring::keys);
        keys.iter().map(|key| key.id().to_string()).collect()
    }

    /// The ids of the most recently removed keys that were not installed again, at most
    /// [`KEYS_FORGOTTEN_SENT`].
    pub fn forgotten(&self) -> Vec<String> {
        let path = self.file.with_file_name(FORGOTTEN);
        let forgotten = file::load_forgotten(&path).unwrap_or_else(|failure| {
            tracing::warn!(error = %failure.error, "cannot read the list of removed keys");
            Vec::new()
        });
        let held = self.ids();
        let ids = forgotten.iter().rev().map(KeyId::to_string);
        let ids = ids.filter(|id| !held.contains(id));
        ids.take(KEYS_FORGOTTEN_SENT).collect()
    }

    /// Applies a reloaded configuration: its policy, and its new keys if they belong to this
    /// cluster.
    ///
    /// # Errors
    /// As for [`find`] and [`Found::keep`]. Nothing changes.
    pub fn reload(&self, given: &Given) -> Result<(), Failure> {
        let data = self.file.parent().expect("it is below the data");
        if self.is_managed() {
            return Ok(());
        }
        // Read before locking, because the file may be a pipe or on a slow disk.
        let configured = configured_keys(given)?;
        let mut secrecy = self.lock();
        let kept = secrecy.keyring().cloned();
        let new = merge_keys(kept, configured, data, given)?.keep(data)?.own;
        if new != *secrecy {
            tracing::info!(
                encryption = key_text::policy(new.policy()),
                keys = new.keyring().map_or(0, |ring| ring.keys().len()),
                "gossip encryption changed"
            );
            self.gossip.set_secrecy(self.managed().secrecy(&new));
            *secrecy = new;
        }
        Ok(())
    }

    fn managed(&self) -> MutexGuard<'_, Managed> {
        self.managed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn lock(&self) -> MutexGuard<'_, EncryptionConfig> {
        // The value is only ever replaced whole, so it is valid even after a panic.
        self.secrecy.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
