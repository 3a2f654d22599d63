//! What a caller of a TLS cluster sends before it is authenticated.

use shoal_auth::tokens::Presented;
use shoal_pki::token::Token;
use shoal_pki::{ClusterKey, NodeKey};

use super::PLAIN;
use crate::target::{Target, Verdict};

const TOKEN: &str = "shoal_api_0123456789ab_0123456789abcdef0123456789abcdef";

pub(super) const AUTHORIZATION: Target = Target {
    name: "authorization-header",
    covers: "the Authorization header, with API tokens and proofs of the cluster key",
    run: authorization,
    seeds: || {
        let seeds = [
            format!("Bearer {TOKEN}"),
            "Basic Y2k6c2hvYWxfYXBpXzAxMjM0NTY3ODlhYl8wMTIzNDU2Nzg5YWJjZGVmMDEyMzQ1Njc4OWFiY2RlZg==".to_owned(),
            format!("Bearer shoal_proof_{}", "A".repeat(64)),
            format!("Bearer {}", "A".repeat(43)),
        ];
        seeds.map(String::into_bytes).into()
    },
    memory: PLAIN,
};

fn authorization(input: &[u8]) -> Verdict {
    match Presented::parse(&String::from_utf8_lossy(input)) {
        Presented::Token(token) => {
            let again = Token::parse_api(&token.api_text()).expect("a token's text parses");
            assert!(again.id() == token.id() && again.matches(&token.hash()));
            Verdict::Accepted
        }
        Presented::Proof(proof) => {
            let master = NodeKey::generate().expect("a key can be generated");
            assert!(!proof.is_valid(&ClusterKey::derive(b"fuzz", "proof"), &master, 0));
            Verdict::Refused
        }
        Presented::Damaged | Presented::Executor | Presented::Password | Presented::Unknown => {
            Verdict::Refused
        }
    }
}
