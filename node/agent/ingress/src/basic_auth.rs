//! Basic authentication (RFC 7617) against a password file.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_TYPE, WWW_AUTHENTICATE};
use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode};
use ring::hmac;
use tokio::sync::{Mutex, Semaphore};
use tokio::task::spawn_blocking;

use crate::refusal::Refusal;
use crate::{limits, password_hash};

/// Wrong passwords can occupy only one CPU.
static HASHING: Semaphore = Semaphore::const_new(1);

/// One password file.
pub(crate) struct Users {
    pub htpasswd: String,
    users: BTreeMap<Vec<u8>, User>,
    queue: Semaphore,
    /// Files take turns, so that wrong passwords for one do not lock out the users of another.
    turn: Mutex<()>,
}

/// What an instance receives besides `X-Forwarded-User`.
#[derive(Debug)]
pub(crate) struct Passing {
    pub keep_authorization: bool,
    pub user_header: Option<HeaderName>,
}

struct User {
    hash: String,
    key: hmac::Key,
    /// A fast hash of the password, once the stored hash has accepted it.
    verified: OnceLock<hmac::Tag>,
}

impl std::fmt::Debug for Users {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Users").finish_non_exhaustive()
    }
}

impl Users {
    /// `None` if the file has no user or an invalid line.
    pub fn parse(htpasswd: &str) -> Option<Users> {
        let text = htpasswd.trim_start_matches('\u{feff}');
        let (mut users, lines) = (BTreeMap::new(), text.lines().map(str::trim));
        for line in lines.filter(|it| !it.is_empty() && !it.starts_with('#')) {
            let (name, hash) = line.split_once(':')?;
            // A third field is a comment.
            let hash = hash.split(':').next()?;
            if !password_hash::is_supported(hash) {
                return None;
            }
            let user = User {
                hash: hash.to_owned(),
                key: hmac::Key::new(hmac::HMAC_SHA256, hash.as_bytes()),
                verified: OnceLock::new(),
            };
            users.insert(name.as_bytes().to_vec(), user);
        }
        (!users.is_empty()).then(|| Users {
            htpasswd: htpasswd.to_owned(),
            users,
            queue: Semaphore::new(limits::BCRYPT_QUEUE),
            turn: Mutex::new(()),
        })
    }

    /// Adds the name of a valid user. Otherwise returns the response that asks for credentials.
    pub async fn check(
        &self,
        passing: &Passing,
        headers: &mut HeaderMap,
    ) -> Result<Option<Response<Bytes>>, Refusal> {
        let given = headers.remove(AUTHORIZATION);
        if let Some((name, password)) = given.as_ref().and_then(credentials)
            && self.verify(name.as_bytes(), password).await?
        {
            let kept = given.filter(|_| passing.keep_authorization);
            headers.extend(kept.map(|it| (AUTHORIZATION, it)));
            headers.extend(passing.user_header.clone().map(|it| (it, name.clone())));
            headers.insert("x-forwarded-user", name);
            return Ok(None);
        }
        let challenge = Response::builder()
            .status(StatusCode::UNAUTHORIZED)
            .header(
                WWW_AUTHENTICATE,
                "Basic realm=\"restricted\", charset=\"UTF-8\"",
            )
            .header(CONTENT_TYPE, "text/plain")
            .body(Bytes::from_static(
                b"a valid user name and password are required\n",
            ));
        Ok(Some(challenge.expect("it is well-formed")))
    }

    async fn verify(&self, name: &[u8], password: Vec<u8>) -> Result<bool, Refusal> {
        let user = self.users.get(name);
        if user.is_some_and(|it| it.remembers(&password)) {
            return Ok(true);
        }
        let _slot = self
            .queue
            .try_acquire()
            .map_err(|_| Refusal::ManyPasswords)?;
        let _turn = self.turn.lock().await;
        // A browser sends several requests at once.
        if user.is_some_and(|it| it.remembers(&password)) {
            return Ok(true);
        }
        // An unknown name takes as long as a wrong password.
        let compared = user
            .or(self.users.values().next())
            .ok_or(Refusal::Misconfigured)?;
        let (hash, tag) = (compared.hash.clone(), hmac::sign(&compared.key, &password));
        let permit = HASHING.acquire().await;
        let hashed = spawn_blocking(move || {
            let _held_even_if_the_client_leaves = permit;
            password_hash::verify(&password, &hash)
        });
        let is_valid = hashed.await.unwrap_or(false) && user.is_some();
        if is_valid {
            compared.verified.get_or_init(|| tag);
        }
        Ok(is_valid)
    }
}

impl User {
    fn remembers(&self, password: &[u8]) -> bool {
        (self.verified.get())
            .is_some_and(|tag| hmac::verify(&self.key, password, tag.as_ref()).is_ok())
    }
}

/// Whether the ingress accepts a string as a password file.
pub fn is_password_file(text: &str) -> bool {
    Users::parse(text).is_some()
}

fn credentials(header: &HeaderValue) -> Option<(HeaderValue, Vec<u8>)> {
    let (scheme, encoded) = header.to_str().ok()?.split_once(' ')?;
    let decoded = BASE64_STANDARD.decode(encoded.trim()).ok()?;
    let colon = decoded.iter().position(|it| *it == b':')?;
    let name = HeaderValue::from_bytes(&decoded[..colon]).ok()?;
    (scheme.eq_ignore_ascii_case("basic")).then(|| (name, decoded[colon + 1..].to_vec()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_byte_order_mark_line_ends_and_comments_are_ignored() {
        let hash = bcrypt::hash_with_salt("right", 4, [0; 16])
            .unwrap()
            .to_string();
        let text = format!("\u{feff}ann:{hash}\r\n\r\n# guests\r\nbob:{hash}:Bob\r\n");
        let users = Users::parse(&text).unwrap().users;
        for name in ["ann", "bob"] {
            assert_eq!(users[name.as_bytes()].hash, hash);
        }
    }

    #[tokio::test]
    async fn only_the_right_password_passes_and_a_full_queue_spares_known_users() {
        let hash = bcrypt::hash_with_salt("right", 4, [0; 16]).unwrap();
        let users = Users::parse(&format!("# staff\nann:{hash}\n")).unwrap();
        assert_eq!(users.verify(b"bob", b"right".to_vec()).await, Ok(false));
        assert_eq!(users.verify(b"ann", b"right".to_vec()).await, Ok(true));
        assert_eq!(users.verify(b"ann", b"wrong".to_vec()).await, Ok(false));
        users.queue.forget_permits(limits::BCRYPT_QUEUE);
        assert_eq!(users.verify(b"ann", b"right".to_vec()).await, Ok(true));
        assert_eq!(
            users.verify(b"ann", Vec::new()).await,
            Err(Refusal::ManyPasswords)
        );
        assert!(Users::parse("").is_none() && Users::parse("ann:right").is_none());
    }
}
