//! Curve25519 keys.

use std::io;

use boringtun::x25519::{PublicKey, StaticSecret};
use rustix::rand::{GetRandomFlags, getrandom};

/// A private or a public key.
pub type Key = [u8; 32];

/// Generates a private key.
///
/// # Errors
/// The kernel provides no random bytes.
pub fn generate_key() -> io::Result<Key> {
    let mut key = Key::default();
    let length = rustix::io::retry_on_intr(|| getrandom(&mut key[..], GetRandomFlags::empty()))?;
    assert_eq!(length, key.len(), "reads of up to 256 bytes are complete");
    Ok(key)
}

/// The public key of a private key.
pub fn public_key(private: &Key) -> Key {
    PublicKey::from(&StaticSecret::from(*private)).to_bytes()
}
