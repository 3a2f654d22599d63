//! Restic's encryption: AES-256-CTR, authenticated with Poly1305-AES.

use std::io;

use aes::cipher::{BlockCipherEncrypt as _, KeyInit as _, KeyIvInit as _, StreamCipher as _};
use aes::{Aes128, Aes256};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ctutils::CtEq as _;
use poly1305::Poly1305;
use ring::{hmac, rand};
use serde_json::json;

/// The key for AES-256, then `k` and `r` of the authenticator.
pub(crate) struct Key([u8; 64]);

impl std::fmt::Debug for Key {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Key")
    }
}

impl Key {
    /// Derives the master key from the password, so that repeated or concurrent attempts to create
    /// a repository get the same key.
    pub fn of(password: &str) -> Key {
        let key = hmac::Key::new(hmac::HMAC_SHA512, password.as_bytes());
        Key(array(hmac::sign(&key, b"master key").as_ref()))
    }

    /// The file from which restic learns this key. The password has 256 random bits, so it needs no stretching.
    pub fn file(&self, password: &str) -> Vec<u8> {
        let (salt, mut outer) = (random::<64>(), Key([0; 64]));
        let cost = scrypt::Params::new(4, 8, 1).expect("the parameters are valid");
        scrypt::scrypt(password.as_bytes(), &salt, &cost, &mut outer.0)
            .expect("the length is valid");
        let text = |bytes: &[u8]| STANDARD.encode(bytes);
        let mac = json!({"k": text(&self.0[32..48]), "r": text(&self.0[48..])});
        let inner = json!({"encrypt": text(&self.0[..32]), "mac": mac});
        let data = text(&outer.encrypt(inner.to_string().as_bytes()));
        let file = json!({"kdf": "scrypt", "N": cost.n(), "r": cost.r(), "p": cost.p(), "salt": text(&salt), "data": data});
        file.to_string().into_bytes()
    }

    pub fn encrypt(&self, plain: &[u8]) -> Vec<u8> {
        let nonce = random();
        let body = self.apply(nonce, plain);
        [&nonce[..], &body, &self.tag(nonce, &body)].concat()
    }

    pub fn decrypt(&self, stored: &[u8]) -> io::Result<Vec<u8>> {
        if let Some((nonce, rest)) = stored.split_first_chunk()
            && let Some((body, tag)) = rest.split_last_chunk::<16>()
            && self.tag(*nonce, body).ct_eq(tag).to_bool()
        {
            return Ok(self.apply(*nonce, body));
        }
        Err(io::Error::other("authentication failed"))
    }

    fn apply(&self, nonce: [u8; 16], bytes: &[u8]) -> Vec<u8> {
        let (key, mut bytes) = (array::<32>(&self.0), bytes.to_vec());
        ctr::Ctr128BE::<Aes256>::new(&key.into(), &nonce.into()).apply_keystream(&mut bytes);
        bytes
    }

    fn tag(&self, nonce: [u8; 16], body: &[u8]) -> [u8; 16] {
        let mut pad = aes::Block::from(nonce);
        Aes128::new(&array::<16>(&self.0[32..]).into()).encrypt_block(&mut pad);
        let key = array::<32>(&[&self.0[48..], &pad[..]].concat());
        Poly1305::new(&key.into()).compute_unpadded(body).into()
    }
}

/// The password of one repository.
pub(crate) fn password(secret: &str, repository: &str) -> String {
    let key = hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());
    hex::encode(hmac::sign(&key, format!("backup:{repository}").as_bytes()))
}

pub(crate) fn random<const N: usize>() -> [u8; N] {
    let bytes = rand::generate(&rand::SystemRandom::new());
    bytes.expect("the kernel supplies entropy").expose()
}

pub(crate) fn array<const N: usize>(bytes: &[u8]) -> [u8; N] {
    *bytes.first_chunk().expect("the length is known")
}
