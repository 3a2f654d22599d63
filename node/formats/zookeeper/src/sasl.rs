//! The server's side of SASL DIGEST-MD5, without integrity or confidentiality layers. Source: RFC 2831.

use std::collections::BTreeMap;

use ctutils::CtEq;
use md5::{Digest, Md5};

use crate::limits;
use crate::wire::Malformed;

/// Source: ZooKeeper, `SecurityUtils`.
const REALM: &str = "zk-sasl-md5";
/// Every nonce is used once.
const NONCE_COUNT: &str = "00000001";

/// What the server stores for a user. It suffices to sign in, so it is as secret as the password.
pub fn verifier(user: &str, password: &str) -> Vec<u8> {
    Md5::digest(format!("{user}:{REALM}:{password}")).to_vec()
}

/// The server's first message. The nonce must be random and alphanumeric.
pub fn challenge(nonce: &str) -> String {
    format!(r#"realm="{REALM}",nonce="{nonce}",qop="auth",charset=utf-8,algorithm=md5-sess"#)
}

/// A client's answer to a [`challenge`].
#[derive(Debug)]
pub struct Response {
    /// The user that it claims to be.
    pub user: String,
    client_nonce: String,
    uri: String,
    proof: String,
    has_authorization_id: bool,
}

impl Response {
    /// Parses it.
    ///
    /// # Errors
    /// It is malformed, asks for a security layer, or asks to act as another user.
    pub fn parse(message: &[u8]) -> Result<Response, Malformed> {
        let text = str::from_utf8(message)
            .ok()
            .filter(|it| it.len() <= limits::SASL_BYTES);
        let mut all = text.and_then(directives).ok_or(Malformed)?;
        let mut take = |name: &str| all.remove(name).ok_or(Malformed);
        let (user, acts_as) = (take("username")?, take("authzid").ok());
        if take("nc")? != NONCE_COUNT
            || take("qop").is_ok_and(|it| it != "auth")
            || acts_as.as_ref().is_some_and(|it| *it != user)
        {
            return Err(Malformed);
        }
        Ok(Response {
            user,
            client_nonce: take("cnonce")?,
            uri: take("digest-uri")?,
            proof: take("response")?,
            has_authorization_id: acts_as.is_some(),
        })
    }

    /// The server's last message, if the client knows the password. The hash covers the realm and the nonce.
    pub fn verify(&self, verifier: &[u8], nonce: &str) -> Option<String> {
        let Response {
            user,
            client_nonce,
            uri,
            ..
        } = self;
        let mut secret = [verifier, nonce.as_bytes(), client_nonce.as_bytes()].join(&b':');
        if self.has_authorization_id {
            secret.extend(format!(":{user}").bytes());
        }
        let secret = md5_hex(secret);
        let proof = |method: &str| {
            let target = md5_hex(format!("{method}:{uri}"));
            md5_hex(format!(
                "{secret}:{nonce}:{NONCE_COUNT}:{client_nonce}:auth:{target}"
            ))
        };
        let is_right = proof("AUTHENTICATE")
            .as_bytes()
            .ct_eq(self.proof.as_bytes());
        is_right.to_bool().then(|| format!("rspauth={}", proof("")))
    }
}

fn md5_hex(input: impl AsRef<[u8]>) -> String {
    let digest: [u8; 16] = Md5::digest(input).into();
    format!("{:032x}", u128::from_be_bytes(digest))
}

/// Parses `name=value,name="value"`. No name may repeat.
fn directives(mut text: &str) -> Option<BTreeMap<String, String>> {
    let mut all = BTreeMap::new();
    loop {
        text = text.trim_start_matches(|c: char| c == ',' || c.is_ascii_whitespace());
        if text.is_empty() {
            return Some(all);
        }
        let (name, rest) = text.split_once('=')?;
        let (value, rest) = value(rest.trim_start())?;
        if all
            .insert(name.trim_end().to_ascii_lowercase(), value)
            .is_some()
        {
            return None;
        }
        text = rest;
    }
}

/// The first value, and the text after it.
fn value(text: &str) -> Option<(String, &str)> {
    let Some(quoted) = text.strip_prefix('"') else {
        let (value, rest) = text.split_once(',').unwrap_or((text, ""));
        return Some((value.trim_end().to_owned(), rest));
    };
    let (mut value, mut characters) = (String::new(), quoted.chars());
    loop {
        match characters.next()? {
            '"' => break,
            '\\' => value.push(characters.next()?),
            other => value.push(other),
        }
    }
    let rest = characters.as_str().trim_start();
    (rest.is_empty() || rest.starts_with(',')).then_some((value, rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Source: RFC 2831, section 4.
    const EXAMPLE: &str = r#"charset=utf-8,username="chris",realm="elwood.innosoft.com",
        nonce="OA6MG9tEQGm2hh",nc=00000001,cnonce="OA6MHXh6VqTrRk",
        digest-uri="imap/elwood.innosoft.com",response=d388dad90d4bbd760a152321f2143af7,qop=auth"#;

    #[test]
    fn a_response_is_valid_only_for_its_password_and_nonce() {
        let response = Response::parse(EXAMPLE.as_bytes()).unwrap();
        let right = Md5::digest("chris:elwood.innosoft.com:secret").to_vec();
        let last = response.verify(&right, "OA6MG9tEQGm2hh").unwrap();
        assert_eq!(last, "rspauth=ea40f60335c427b5527b84dbabcdfffd");
        assert_eq!(response.verify(&right, "other"), None);
        assert_eq!(
            response.verify(&verifier("chris", "wrong"), "OA6MG9tEQGm2hh"),
            None
        );
    }

    #[test]
    fn ambiguous_and_unsupported_responses_are_refused() {
        let padding = " ".repeat(limits::SASL_BYTES);
        for suffix in [
            ",Username=root",
            ",authzid=root",
            "-conf",
            ",a=\"b",
            ",a=\"b\"c=d",
            ",a",
            &padding,
        ] {
            let text = format!("{EXAMPLE}{suffix}");
            assert!(Response::parse(text.as_bytes()).is_err(), "{suffix}");
        }
        assert_eq!(value(r#""a\",b" ,c"#), Some(("a\",b".to_owned(), ",c")));
    }
}
