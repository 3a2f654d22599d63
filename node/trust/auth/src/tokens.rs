//! Parses the `Authorization` header of a TLS cluster, and verifies API tokens and proofs of the cluster key.

use std::net::IpAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use shoal_pki::records::ApiTokenRecord;
use shoal_pki::token::{Token, hex, sha256};
use shoal_pki::{ClusterKey, NodeKey};
use tokio::time::Instant;

use crate::credentials::Guesses;
use crate::grant::Grant;
use crate::limits::KEY_PROOF_LIFETIME;

const TOKEN_PREFIX: &str = "shoal_api_";
const PROOF_PREFIX: &str = "shoal_proof_";
const PROOF_CONTEXT: &str = "admin token request";
/// An executor's token is an HMAC-SHA256 tag.
const EXECUTOR_TOKEN_BYTES: usize = 32;

/// What an `Authorization` header contains.
#[derive(Clone, Debug)]
pub enum Presented {
    /// An API token, as a Bearer token or a Basic password.
    Token(Token),
    /// The start of an API token, with a malformed rest.
    Damaged,
    /// A proof of the cluster key.
    Proof(KeyProof),
    /// A Bearer token with the form of an executor's.
    Executor,
    /// Other Basic credentials.
    Password,
    /// Anything else.
    Unknown,
}

impl Presented {
    /// Parses the value of the header.
    pub fn parse(header: &str) -> Presented {
        let (scheme, value) = header.trim().split_once(' ').unwrap_or_default();
        let value = value.trim();
        if scheme.eq_ignore_ascii_case("basic") {
            let both = STANDARD.decode(value).unwrap_or_default();
            // The last colon, so that the user name can be the token's principal.
            return match String::from_utf8_lossy(&both).rsplit_once(':') {
                Some((_, password)) => Presented::token(password).unwrap_or(Presented::Password),
                None => Presented::Unknown,
            };
        }
        if !scheme.eq_ignore_ascii_case("bearer") {
            return Presented::Unknown;
        }
        let decode = |text| URL_SAFE_NO_PAD.decode(text).unwrap_or_default();
        Presented::token(value).unwrap_or_else(|| match value.strip_prefix(PROOF_PREFIX) {
            Some(proof) => Presented::Proof(KeyProof(decode(proof))),
            None if decode(value).len() == EXECUTOR_TOKEN_BYTES => Presented::Executor,
            None => Presented::Unknown,
        })
    }

    fn token(text: &str) -> Option<Presented> {
        let parse = || Token::parse_api(text.trim()).map_or(Presented::Damaged, Presented::Token);
        text.starts_with(TOKEN_PREFIX).then(parse)
    }
}

/// The id of a whole token, or else the text itself. Keeps a secret that was typed in place of a name out of URLs.
pub fn public_part(text: &str) -> &str {
    let rest = text.strip_prefix(TOKEN_PREFIX);
    rest.and_then(|rest| rest.split_once('_'))
        .map_or(text, |(id, _)| id)
}

/// Why a request is not authenticated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Rejected {
    /// It has no `Authorization` header.
    #[error("this request needs an API token")]
    Missing,
    /// The token is malformed, unknown or revoked.
    #[error("the token is not valid in this cluster, or was revoked")]
    Invalid,
    /// The token is genuine, but has expired.
    #[error("the token has expired")]
    Expired,
    /// It is invalid, like too many before it.
    #[error("too many invalid tokens came from this address")]
    Throttled,
}

/// Checks a token against the record with its id, from records of that version. `now` is in seconds since 1970.
///
/// # Errors
/// [`Rejected::Invalid`] or [`Rejected::Expired`].
pub fn verify(
    token: &Token,
    record: Option<&ApiTokenRecord>,
    version: (u64, u64),
    now: i64,
) -> Result<Grant, Rejected> {
    let record = record.filter(|record| token.matches(&record.hash));
    let grant = record.and_then(|record| Grant::of(record, version));
    let grant = grant.ok_or(Rejected::Invalid)?;
    match grant.expires.is_some_and(|expires| expires <= now) {
        true => Err(Rejected::Expired),
        false => Ok(grant),
    }
}

/// The current time, encrypted with the cluster key. It lets root on a master request an admin
/// token.
///
/// It is bound to the private key of the master that receives it, because an evicted master keeps
/// the cluster key.
#[derive(Clone)]
pub struct KeyProof(Vec<u8>);

impl std::fmt::Debug for KeyProof {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("KeyProof")
    }
}

impl KeyProof {
    /// A new proof, as a Bearer token. `now` is in seconds since 1970.
    pub fn create(key: &ClusterKey, master: &NodeKey, now: i64) -> String {
        let sealed = key.seal(&KeyProof::context(master), &now.to_be_bytes());
        format!("{PROOF_PREFIX}{}", URL_SAFE_NO_PAD.encode(sealed))
    }

    /// Whether it was created with these keys, and recently.
    pub fn is_valid(&self, key: &ClusterKey, master: &NodeKey, now: i64) -> bool {
        let opened = key.open(&KeyProof::context(master), &self.0).ok();
        let created = opened.and_then(|bytes| Some(i64::from_be_bytes(bytes[..].try_into().ok()?)));
        created.is_some_and(|created| created.abs_diff(now) <= KEY_PROOF_LIFETIME.as_secs())
    }

    fn context(master: &NodeKey) -> String {
        format!("{PROOF_CONTEXT} {}", hex(&sha256(master.private_der())))
    }
}

/// Counts invalid tokens by address and token id. Valid tokens are never checked against it.
#[derive(Debug, Default)]
pub struct Throttle(Mutex<Guesses>);

impl Throttle {
    /// Whether the address has attempts left for this id.
    pub fn allows(&self, from: IpAddr, id: &str) -> bool {
        let whose = Guesses::whose(from, id);
        self.lock().may_try(whose, Instant::now())
    }

    /// Counts an invalid token, and returns the reason to report.
    pub fn reject(&self, from: IpAddr, id: &str) -> Rejected {
        if !self.allows(from, id) {
            return Rejected::Throttled;
        }
        self.lock().wrong(Guesses::whose(from, id), Instant::now());
        Rejected::Invalid
    }

    fn lock(&self) -> MutexGuard<'_, Guesses> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use shoal_api::Timestamp;

    use super::*;

    #[test]
    fn a_token_is_a_bearer_token_or_any_users_password() {
        let text = Token::generate().api_text();
        let basic = |user| format!("Basic {}", STANDARD.encode(format!("{user}:{text}")));
        let bearer = format!("bearer  {text} ");
        for header in [bearer, basic(""), basic("marathon"), basic("token:ci")] {
            let Presented::Token(token) = Presented::parse(&header) else {
                panic!("{header}");
            };
            assert_eq!(token.api_text(), text);
        }
        for (header, expected) in [
            (format!("Bearer {text}0"), "Damaged"),
            (format!("Bearer {}", "A".repeat(43)), "Executor"),
            ("Basic b3BzOm5v".to_owned(), "Password"),
            (format!("Basic {text}"), "Unknown"),
            (format!("Token {text}"), "Unknown"),
            ("Bearer".to_owned(), "Unknown"),
        ] {
            assert_eq!(format!("{:?}", Presented::parse(&header)), expected);
        }
    }

    #[test]
    fn only_the_right_secret_learns_of_the_expiry() {
        let token = Token::generate();
        let record = ApiTokenRecord {
            expires: Some(100),
            ..ApiTokenRecord::admin(&token, "ops", Timestamp::default())
        };
        let forged = Token::from_parts(token.id(), Token::generate().secret()).unwrap();
        let check = |token, now| verify(token, Some(&record), (0, 1), now).map(|it| it.name);
        assert_eq!(check(&token, 99), Ok("ops".to_owned()));
        assert_eq!(check(&token, 100), Err(Rejected::Expired));
        assert_eq!(check(&forged, 99), Err(Rejected::Invalid));
        assert_eq!(check(&forged, 100), Err(Rejected::Invalid));
    }

    #[test]
    fn a_proof_needs_both_keys_and_expires() {
        let (key, master) = (ClusterKey::generate(), NodeKey::generate().unwrap());
        let header = format!("Bearer {}", KeyProof::create(&key, &master, 1000));
        let Presented::Proof(proof) = Presented::parse(&header) else {
            panic!("not a proof");
        };
        assert!(proof.is_valid(&key, &master, 1010));
        assert!(!proof.is_valid(&key, &master, 2000) && !proof.is_valid(&key, &master, 0));
        assert!(!proof.is_valid(&ClusterKey::generate(), &master, 1010));
        assert!(!proof.is_valid(&key, &NodeKey::generate().unwrap(), 1010));
    }
}
