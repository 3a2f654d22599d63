//! Gossip keys, the keyring and the encryption policy.

use std::fmt;

use chacha20poly1305::aead::{AeadInOut, KeyInit};
use chacha20poly1305::{ChaCha20Poly1305, Nonce, Tag};
use thiserror::Error;

use crate::limits;

/// Bytes in a key.
pub const KEY_BYTES: usize = 32;
/// No packet uses this nonce, because packet nonces start with a zero bit.
const ID_NONCE: [u8; 12] = [0xff; 12];

/// A non-zero fingerprint of a key. It does not reveal the key, and is sent unencrypted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyId(pub u32);

impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}", self.0)
    }
}

/// A key of the cluster: 32 secret bytes for ChaCha20-Poly1305 (RFC 8439). Shown as its id only, and
/// erased from memory when it is dropped.
#[derive(Clone)]
pub struct Key {
    id: KeyId,
    cipher: ChaCha20Poly1305,
    bytes: zeroize::Zeroizing<[u8; KEY_BYTES]>,
}

impl Key {
    pub fn new(bytes: [u8; KEY_BYTES]) -> Key {
        let bytes = zeroize::Zeroizing::new(bytes);
        let cipher = ChaCha20Poly1305::new((&*bytes).into());
        let tag = cipher
            .encrypt_inout_detached(&ID_NONCE.into(), b"shoal key id", (&mut [][..]).into())
            .expect("an empty text is short enough");
        let [a, b, c, d, ..] = <[u8; 16]>::from(tag);
        let id = KeyId(u32::from_be_bytes([a, b, c, d]).max(1));
        Key { id, cipher, bytes }
    }

    pub fn id(&self) -> KeyId {
        self.id
    }

    /// The secret itself.
    pub fn bytes(&self) -> &[u8; KEY_BYTES] {
        &self.bytes
    }

    /// Encrypts in place. The returned tag authenticates the text and `aad`. A nonce must never be used
    /// twice with one key.
    pub(crate) fn encrypt(&self, nonce: [u8; 12], aad: &[u8], text: &mut [u8]) -> [u8; 16] {
        let encrypted = self
            .cipher
            .encrypt_inout_detached(&Nonce::from(nonce), aad, text.into());
        encrypted.expect("a datagram is short enough").into()
    }

    /// Decrypts in place. Returns false if authentication fails.
    pub(crate) fn open(&self, nonce: [u8; 12], aad: &[u8], text: &mut [u8], tag: [u8; 16]) -> bool {
        let (nonce, tag) = (Nonce::from(nonce), Tag::from(tag));
        self.cipher
            .decrypt_inout_detached(&nonce, aad, text.into(), &tag)
            .is_ok()
    }
}

impl PartialEq for Key {
    fn eq(&self, other: &Key) -> bool {
        // The id derives from the secret, so the secrets are compared only if the ids match.
        self.id == other.id && self.bytes == other.bytes
    }
}

impl Eq for Key {}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Key({})", self.id)
    }
}

/// Why a keyring operation was refused. The keyring is unchanged.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum KeyringError {
    /// The keyring has [`limits::KEYS`] keys.
    #[error("keyring has {limit} keys already, at most {limit} are allowed", limit = limits::KEYS)]
    Full,
    /// The key must be installed before it can be used.
    #[error("keyring has no key {id}")]
    Unknown { id: KeyId },
    /// The primary key cannot be removed.
    #[error("key {id} is the primary key, which this node encrypts with")]
    Primary { id: KeyId },
    /// No key was given.
    #[error("keyring is empty")]
    Empty,
}

/// The keys of one node. It encrypts with the primary key, and decrypts with any.
///
/// Holds 1 to [`limits::KEYS`] distinct keys. Source: Serf's keyring.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Keyring {
    /// The primary one first.
    keys: Vec<Key>,
}

impl Keyring {
    /// A keyring of one key.
    pub fn new(primary: Key) -> Keyring {
        Keyring {
            keys: vec![primary],
        }
    }

    /// The first key becomes the primary one. Duplicates are ignored.
    ///
    /// # Errors
    /// [`KeyringError::Empty`] or [`KeyringError::Full`].
    pub fn of(keys: impl IntoIterator<Item = Key>) -> Result<Keyring, KeyringError> {
        let mut keys = keys.into_iter();
        let mut ring = Keyring::new(keys.next().ok_or(KeyringError::Empty)?);
        keys.try_for_each(|key| ring.install(key).map(drop))?;
        Ok(ring)
    }

    /// The encryption key.
    pub fn primary(&self) -> &Key {
        &self.keys[0]
    }

    /// All keys, the primary one first.
    pub fn keys(&self) -> &[Key] {
        &self.keys
    }

    pub fn has(&self, key: &Key) -> bool {
        self.keys.contains(key)
    }

    /// Adds a decryption key. Returns whether it is new.
    ///
    /// # Errors
    /// [`KeyringError::Full`].
    pub fn install(&mut self, key: Key) -> Result<bool, KeyringError> {
        if self.has(&key) {
            return Ok(false);
        }
        if self.keys.len() == limits::KEYS {
            return Err(KeyringError::Full);
        }
        self.keys.push(key);
        Ok(true)
    }

    /// Makes a key the primary one. Returns whether that is a change.
    ///
    /// # Errors
    /// [`KeyringError::Unknown`] if it is not installed.
    pub fn use_key(&mut self, key: &Key) -> Result<bool, KeyringError> {
        let at = self.keys.iter().position(|known| known == key);
        let at = at.ok_or(KeyringError::Unknown { id: key.id() })?;
        let chosen = self.keys.remove(at);
        self.keys.insert(0, chosen);
        Ok(at > 0)
    }

    /// Returns whether the key was installed.
    ///
    /// # Errors
    /// [`KeyringError::Primary`]: another one must be used first.
    pub fn remove(&mut self, key: &Key) -> Result<bool, KeyringError> {
        match self.keys.iter().position(|known| known == key) {
            Some(0) => Err(KeyringError::Primary { id: key.id() }),
            Some(at) => {
                self.keys.remove(at);
                Ok(true)
            }
            None => Ok(false),
        }
    }
}

/// Whether this node sends and accepts plaintext. A running cluster migrates to encryption by applying each
/// policy in order. Source: Serf's flags for incoming and outgoing gossip.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Policy {
    /// Sends and accepts plaintext: any host that reaches the port can join.
    #[default]
    Off,
    /// Sends plaintext, and accepts both forms.
    Incoming,
    /// Encrypts, and accepts both forms.
    Outgoing,
    /// Encrypts, and rejects plaintext.
    Required,
}

impl Policy {
    /// Whether outbound packets are encrypted.
    pub fn encrypts(self) -> bool {
        matches!(self, Policy::Outgoing | Policy::Required)
    }

    /// Whether inbound packets may be unencrypted.
    pub fn accepts_plaintext(self) -> bool {
        !matches!(self, Policy::Required)
    }
}

/// The policy needs a key, and none was given.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("encrypted gossip needs a key")]
pub struct NoKey;

/// A policy, and the keys that it needs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EncryptionConfig {
    policy: Policy,
    keyring: Option<Keyring>,
}

impl EncryptionConfig {
    /// Every policy except [`Policy::Off`] needs a keyring. [`Policy::Off`] still decrypts with one if it
    /// is given.
    ///
    /// # Errors
    /// [`NoKey`].
    pub fn new(policy: Policy, keyring: Option<Keyring>) -> Result<EncryptionConfig, NoKey> {
        match (policy, &keyring) {
            (Policy::Off, _) | (_, Some(_)) => Ok(EncryptionConfig { policy, keyring }),
            (Policy::Incoming | Policy::Outgoing | Policy::Required, None) => Err(NoKey),
        }
    }

    /// Uses [`Policy::Required`].
    pub fn required(keyring: Keyring) -> EncryptionConfig {
        EncryptionConfig {
            policy: Policy::Required,
            keyring: Some(keyring),
        }
    }

    pub fn policy(&self) -> Policy {
        self.policy
    }

    pub fn keyring(&self) -> Option<&Keyring> {
        self.keyring.as_ref()
    }

    /// The key at index `key_index`, wrapping around, if the policy encrypts.
    pub(crate) fn encryption_key(&self, key_index: u32) -> Option<&Key> {
        let ring = self.keyring.as_ref().filter(|_| self.policy.encrypts())?;
        let keys = ring.keys();
        keys.get(key_index as usize % keys.len())
    }

    /// Makes an installed key the primary one, if the policy encrypts. Returns whether that is a change.
    pub(crate) fn prefer(&mut self, id: KeyId) -> bool {
        let encrypts = self.policy.encrypts();
        let Some(ring) = self.keyring.as_mut().filter(|_| encrypts) else {
            return false;
        };
        let key = ring.keys().iter().find(|key| key.id() == id).cloned();
        key.is_some_and(|key| ring.use_key(&key) == Ok(true))
    }

    /// The keys with this id: at most one, unless ids collide.
    pub(crate) fn decryption_keys(&self, id: u32) -> impl Iterator<Item = &Key> {
        let keys = self.keyring.as_ref().map_or(&[][..], Keyring::keys);
        keys.iter().filter(move |key| key.id().0 == id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(byte: u8) -> Key {
        Key::new([byte; KEY_BYTES])
    }

    #[test]
    fn a_key_is_not_shown() {
        let shown = format!("{:?} {}", Keyring::new(key(0xab)), key(0xab).id());
        assert!(!shown.contains("ab, ") && !shown.contains("171"), "{shown}");
        assert!(shown.contains("Key("), "{shown}");
        assert_ne!(key(1).id(), key(2).id());
    }

    #[test]
    fn a_keyring_rotates_and_keeps_its_primary() {
        let mut ring = Keyring::new(key(1));
        assert_eq!(
            ring.use_key(&key(2)),
            Err(KeyringError::Unknown { id: key(2).id() })
        );
        assert_eq!(ring.install(key(2)), Ok(true));
        assert_eq!(ring.install(key(2)), Ok(false));
        assert_eq!(ring.primary(), &key(1));
        assert_eq!(
            ring.remove(&key(1)),
            Err(KeyringError::Primary { id: key(1).id() })
        );
        assert_eq!(ring.use_key(&key(2)), Ok(true));
        assert_eq!(ring.use_key(&key(2)), Ok(false));
        assert_eq!(ring.remove(&key(1)), Ok(true));
        assert_eq!(ring.remove(&key(1)), Ok(false));
        assert_eq!(ring.keys(), [key(2)]);
    }

    #[test]
    fn a_keyring_is_bounded() {
        let mut ring = Keyring::of((1..=limits::KEYS as u8).map(key)).expect("they fit");
        assert_eq!(ring.install(key(200)), Err(KeyringError::Full));
        assert_eq!(ring.install(key(1)), Ok(false), "it is already installed");
        assert_eq!(Keyring::of([]), Err(KeyringError::Empty));
    }

    #[test]
    fn only_plain_gossip_needs_no_key() {
        assert!(EncryptionConfig::new(Policy::Off, None).is_ok());
        for policy in [Policy::Incoming, Policy::Outgoing, Policy::Required] {
            assert_eq!(EncryptionConfig::new(policy, None), Err(NoKey));
            assert!(EncryptionConfig::new(policy, Some(Keyring::new(key(1)))).is_ok());
        }
    }
}
