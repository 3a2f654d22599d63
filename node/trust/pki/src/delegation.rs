//! Lets a node act for the holder of an API token at another node, without disclosing the token.
//!
//! An Ed25519 key is derived from the token's secret, and the token's record has the public key. A signature is valid
//! for one path on one node, so the node that receives it cannot use it elsewhere.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::hmac;
use ring::signature::{ED25519, Ed25519KeyPair, KeyPair as _, UnparsedPublicKey};
use shoal_api::NodeId;

use crate::token::Token;

/// The scheme of the `Authorization` header.
const SCHEME: &str = "Shoal-Delegation ";

/// A signature, and the id of the token that it claims to be from.
#[derive(Clone)]
pub struct Delegation {
    token: String,
    signature: Vec<u8>,
}

impl std::fmt::Debug for Delegation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Delegation({})", self.token)
    }
}

impl Delegation {
    /// The public key to store in a token's record.
    pub fn public_key(token: &Token) -> Vec<u8> {
        key_pair(token).public_key().as_ref().to_vec()
    }

    /// The `Authorization` header for a request to `path` on `node`. Send it only after TLS has verified that node.
    pub fn header(token: &Token, node: NodeId, path: &str) -> String {
        let signature = key_pair(token).sign(message(node, path).as_bytes());
        let signature = URL_SAFE_NO_PAD.encode(signature);
        format!("{SCHEME}{}.{signature}", token.id())
    }

    /// Parses an `Authorization` header. It verifies nothing.
    pub fn parse(header: &str) -> Option<Delegation> {
        let (token, signature) = header.strip_prefix(SCHEME)?.split_once('.')?;
        Some(Delegation {
            token: token.to_owned(),
            signature: URL_SAFE_NO_PAD.decode(signature).ok()?,
        })
    }

    /// The id of the token.
    pub fn token_id(&self) -> &str {
        &self.token
    }

    /// Whether the holder of the token with this public key signed it for `path` on `node`.
    pub fn is_valid(&self, public_key: &[u8], node: NodeId, path: &str) -> bool {
        let key = UnparsedPublicKey::new(&ED25519, public_key);
        let message = message(node, path);
        key.verify(message.as_bytes(), &self.signature).is_ok()
    }
}

fn message(node: NodeId, path: &str) -> String {
    format!("shoal delegation 1\n{node}\n{path}")
}

/// The seed is an HMAC under the secret, so the hash in the token's record does not reveal it.
fn key_pair(token: &Token) -> Ed25519KeyPair {
    let key = hmac::Key::new(hmac::HMAC_SHA256, token.secret().as_bytes());
    let seed = hmac::sign(&key, b"shoal delegation key 1");
    Ed25519KeyPair::from_seed_unchecked(seed.as_ref()).expect("any 32 bytes are a seed")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_signature_is_valid_for_one_token_node_and_path() {
        let (token, other) = (Token::generate(), Token::generate());
        let (here, there) = (NodeId(1), NodeId(2));
        let header = Delegation::header(&token, here, "/a");
        assert!(!header.contains(token.secret()));
        let signed = Delegation::parse(&header).unwrap();
        let key = Delegation::public_key(&token);
        assert_eq!(signed.token_id(), token.id());
        assert!(signed.is_valid(&key, here, "/a"));
        assert!(!signed.is_valid(&key, there, "/a"));
        assert!(!signed.is_valid(&key, here, "/b"));
        assert!(!signed.is_valid(&Delegation::public_key(&other), here, "/a"));
        assert!(!signed.is_valid(&[], here, "/a"));
    }
}
