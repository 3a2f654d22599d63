//! The key that encrypts CA keys, gossip keys and secrets before they enter the ledger.

use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use chacha20poly1305::aead::{AeadInOut, KeyInit};
use chacha20poly1305::{Tag, XChaCha20Poly1305, XNonce};
use ring::hmac;
use zeroize::Zeroizing;

use crate::error::PkiError;
use crate::token::random;

const PREFIX: &str = "shoal_recovery_";
const NONCE_BYTES: usize = 24;
const TAG_BYTES: usize = 16;

/// An XChaCha20-Poly1305 key. Only masters hold the cluster's. Its text form is the recovery key.
#[derive(Clone)]
pub struct ClusterKey(Zeroizing<[u8; 32]>);

impl fmt::Debug for ClusterKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ClusterKey")
    }
}

impl ClusterKey {
    /// A new key.
    pub fn generate() -> ClusterKey {
        ClusterKey(Zeroizing::new(random()))
    }

    /// A key derived from secret material, separately for each purpose.
    pub fn derive(material: &[u8], purpose: &str) -> ClusterKey {
        let key = hmac::Key::new(hmac::HMAC_SHA256, material);
        let tag = hmac::sign(&key, purpose.as_bytes());
        let bytes = tag.as_ref().try_into().expect("SHA-256 has 32 bytes");
        ClusterKey(Zeroizing::new(bytes))
    }

    /// The key that encrypts backups of the ledger.
    pub fn backup_key(&self) -> Zeroizing<[u8; 32]> {
        ClusterKey::derive(&self.0[..], "ledger backup").0
    }

    /// Parses a recovery key. Blank lines and lines that start with `#` are ignored.
    ///
    /// # Errors
    /// The text is not a recovery key.
    pub fn parse(text: &str) -> Result<ClusterKey, PkiError> {
        let mut lines = text.lines().map(str::trim);
        let line = lines.find(|line| !line.is_empty() && !line.starts_with('#'));
        line.and_then(|line| URL_SAFE_NO_PAD.decode(line.strip_prefix(PREFIX)?).ok())
            .and_then(|bytes| bytes.try_into().ok())
            .map(|bytes| ClusterKey(Zeroizing::new(bytes)))
            .ok_or(PkiError::Malformed("the recovery key"))
    }

    /// The recovery key.
    pub fn text(&self) -> Zeroizing<String> {
        Zeroizing::new(format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(&self.0[..])))
    }

    /// Encrypts a value under a random nonce. It opens only with the same `context`, which names its use.
    pub fn seal(&self, context: &str, value: &[u8]) -> Vec<u8> {
        let nonce = random::<NONCE_BYTES>();
        let mut sealed = [&nonce[..], value].concat();
        let body = (&mut sealed[NONCE_BYTES..]).into();
        let tag =
            self.cipher()
                .encrypt_inout_detached(&XNonce::from(nonce), context.as_bytes(), body);
        sealed.extend_from_slice(&tag.expect("a value in memory is short enough"));
        sealed
    }

    /// Decrypts a sealed value.
    ///
    /// # Errors
    /// The key or the context differs, or the value was modified.
    pub fn open(&self, context: &str, sealed: &[u8]) -> Result<Zeroizing<Vec<u8>>, PkiError> {
        let parts = sealed.split_first_chunk::<NONCE_BYTES>();
        let (nonce, rest) = parts.ok_or(PkiError::WrongKey)?;
        let parts = rest.split_last_chunk::<TAG_BYTES>();
        let (body, tag) = parts.ok_or(PkiError::WrongKey)?;
        let (nonce, tag) = (XNonce::from(*nonce), Tag::from(*tag));
        let mut value = Zeroizing::new(body.to_vec());
        self.cipher()
            .decrypt_inout_detached(&nonce, context.as_bytes(), (&mut value[..]).into(), &tag)
            .map_err(|_| PkiError::WrongKey)?;
        Ok(value)
    }

    fn cipher(&self) -> XChaCha20Poly1305 {
        XChaCha20Poly1305::new((&*self.0).into())
    }
}
