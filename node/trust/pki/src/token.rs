//! The secret part of API tokens and join tokens, and the random values and hashes that they are made of.

use std::fmt::{self, Write};

use ctutils::CtEq;
use ring::digest::{SHA256, digest};
use ring::rand::{SecureRandom, SystemRandom};

/// What an API token starts with. It lets secret scanners find one.
const API_PREFIX: &str = "shoal_api_";
const ID_BYTES: usize = 6;
const SECRET_BYTES: usize = 16;

/// A public id and a 128-bit secret, both in hexadecimal. The ledger stores only the hash of the secret.
#[derive(Clone)]
pub struct Token {
    id: String,
    secret: String,
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Token({})", self.id)
    }
}

impl Token {
    /// A new token.
    pub fn generate() -> Token {
        Token {
            id: hex(&random::<ID_BYTES>()),
            secret: hex(&random::<SECRET_BYTES>()),
        }
    }

    /// A token from its two parts, if both are well formed.
    pub fn from_parts(id: &str, secret: &str) -> Option<Token> {
        (is_hex(id, ID_BYTES) && is_hex(secret, SECRET_BYTES)).then(|| Token {
            id: id.to_owned(),
            secret: secret.to_owned(),
        })
    }

    /// Parses the text of an API token.
    pub fn parse_api(text: &str) -> Option<Token> {
        let (id, secret) = text.strip_prefix(API_PREFIX)?.split_once('_')?;
        Token::from_parts(id, secret)
    }

    /// Its text as an API token. It contains the secret.
    pub fn api_text(&self) -> String {
        format!("{API_PREFIX}{}_{}", self.id, self.secret)
    }

    /// The name of its record.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// The secret.
    pub fn secret(&self) -> &str {
        &self.secret
    }

    /// The hash to store. The secret is random, so a slow hash would add nothing.
    pub fn hash(&self) -> Vec<u8> {
        sha256(self.secret.as_bytes()).to_vec()
    }

    /// Compares with a stored hash in constant time.
    pub fn matches(&self, hash: &[u8]) -> bool {
        self.hash()[..].ct_eq(hash).to_bool()
    }
}

/// Bytes from the kernel's random number generator.
pub fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    let filled = SystemRandom::new().fill(&mut bytes);
    filled.expect("the kernel has entropy once the system runs");
    bytes
}

/// The SHA-256 digest.
pub fn sha256(bytes: &[u8]) -> [u8; 32] {
    let digest = digest(&SHA256, bytes);
    digest.as_ref().try_into().expect("SHA-256 has 32 bytes")
}

/// Lowercase hexadecimal.
pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        write!(text, "{byte:02x}").expect("a string accepts any write");
        text
    })
}

/// Whether a string is the lowercase hexadecimal form of that many bytes.
pub fn is_hex(text: &str, bytes: usize) -> bool {
    text.len() == 2 * bytes && text.bytes().all(|c| matches!(c, b'0'..=b'9' | b'a'..=b'f'))
}
