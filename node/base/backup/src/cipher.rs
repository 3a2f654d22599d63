//! Encrypts the chunks of one backup with XChaCha20-Poly1305, one at a time.
//!
//! A nonce is the file's random salt and the chunk's position, and the associated data is the file's header. The last
//! byte of each plaintext says whether the backup ends there. So no chunk can be changed, moved, dropped or taken
//! from another backup.

use std::fmt;

use bytes::Bytes;
use chacha20poly1305::aead::{AeadInOut, KeyInit};
use chacha20poly1305::{Tag, XChaCha20Poly1305, XNonce};

/// The key of a cluster's backups.
pub type BackupKey = [u8; 32];

/// Random bytes that no two backups share.
pub(crate) type Salt = [u8; 16];

/// An authentication tag.
pub(crate) type TagBytes = [u8; 16];

/// What one encrypted frame holds.
#[derive(Debug)]
pub(crate) enum Message {
    Chunk(Bytes),
    End,
}

/// The cipher of one file, at one position.
pub(crate) struct Cipher {
    aead: XChaCha20Poly1305,
    salt: Salt,
    header: Vec<u8>,
    /// The number of messages so far. Position 0 belongs to the key check.
    position: u64,
}

impl fmt::Debug for Cipher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Cipher")
    }
}

impl Cipher {
    pub(crate) fn new(key: &BackupKey, salt: Salt) -> Cipher {
        Cipher {
            aead: XChaCha20Poly1305::new(key.into()),
            salt,
            header: Vec::new(),
            position: 0,
        }
    }

    /// Binds all messages to this encoded header. Returns the salt and the key check, which follow it in the file.
    /// The check depends only on the key and the salt, which distinguishes a wrong key from a modified backup.
    pub(crate) fn begin(&mut self, header: &[u8]) -> (Salt, TagBytes) {
        header.clone_into(&mut self.header);
        let (nonce, mut empty) = (self.nonce(0), [0_u8; 0]);
        let check = self
            .aead
            .encrypt_inout_detached(&nonce, b"", (&mut empty[..]).into());
        let check = check.expect("an empty message is short enough");
        (self.salt, check.into())
    }

    /// Encrypts the next message.
    pub(crate) fn encrypt(&mut self, message: Message) -> Bytes {
        let (chunk, is_end) = match message {
            Message::Chunk(chunk) => (chunk, false),
            Message::End => (Bytes::new(), true),
        };
        let mut out = Vec::with_capacity(chunk.len() + 1 + size_of::<TagBytes>());
        out.extend_from_slice(&chunk);
        out.push(u8::from(is_end));
        self.position += 1;
        let (nonce, body) = (self.nonce(self.position), (&mut out[..]).into());
        let tag = self.aead.encrypt_inout_detached(&nonce, &self.header, body);
        out.extend_from_slice(&tag.expect("a chunk is short enough"));
        Bytes::from(out)
    }

    /// Decrypts the next message. `None` if it is not what was written at this position.
    pub(crate) fn decrypt(&mut self, frame: &[u8]) -> Option<Message> {
        let (body, tag): (_, &TagBytes) = frame.split_last_chunk()?;
        let (mut chunk, tag) = (body.to_vec(), Tag::from(*tag));
        self.position += 1;
        let nonce = self.nonce(self.position);
        self.aead
            .decrypt_inout_detached(&nonce, &self.header, (&mut chunk[..]).into(), &tag)
            .ok()?;
        Some(match chunk.pop()? {
            0 => Message::Chunk(Bytes::from(chunk)),
            _ => Message::End,
        })
    }

    fn nonce(&self, position: u64) -> XNonce {
        let mut nonce = [0_u8; 24];
        nonce[..16].copy_from_slice(&self.salt);
        nonce[16..].copy_from_slice(&position.to_le_bytes());
        XNonce::from(nonce)
    }
}
