//! HTTP Basic authentication against a credentials file in Mesos' format.
//!
//! Authorization is in `authorize`.

use std::collections::BTreeMap;
use std::fmt;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::net::{IpAddr, Ipv6Addr};
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ctutils::CtEq as _;
use serde::Deserialize;
use shoal_api::Principal;
use shoal_portable::MetadataExt as _;
use tokio::time::Instant;

use crate::limits::{CREDENTIALS, CREDENTIALS_BYTES, GUESSERS, GUESSES, SECRET_BYTES};

/// A group of endpoints that can require authentication, as in Mesos.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Realm {
    /// The calls of frameworks.
    Frameworks,
    /// Read-only requests.
    ReadOnly,
    /// Changes, and all of Mesos' operator API.
    ReadWrite,
    /// The calls of executors, which authenticate with a token and have no principal.
    Executors,
}

impl Realm {
    /// All realms.
    pub const ALL: [Realm; 4] = [
        Realm::Frameworks,
        Realm::ReadOnly,
        Realm::ReadWrite,
        Realm::Executors,
    ];
    /// The realms whose callers have a principal.
    pub const OF_PRINCIPALS: [Realm; 3] = [Realm::Frameworks, Realm::ReadOnly, Realm::ReadWrite];

    /// Its name in the configuration.
    pub fn as_str(self) -> &'static str {
        match self {
            Realm::Frameworks => "frameworks",
            Realm::ReadOnly => "readonly",
            Realm::ReadWrite => "readwrite",
            Realm::Executors => "executors",
        }
    }
}

/// A principal with its secret, as one line of the file.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Credential {
    principal: String,
    secret: String,
}

impl fmt::Debug for Credential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Credential({})", self.principal)
    }
}

impl Credential {
    /// Reads a file with one credential, in the format of Mesos' `--credential`.
    ///
    /// # Errors
    /// The file is unreadable or invalid. The message never contains the secret.
    pub fn read(file: &Path) -> Result<Credential, String> {
        let text = read(file)?;
        let credential: Credential = serde_json::from_str(&text).map_err(|error| {
            let form = r#"{"principal": "ops", "secret": "…"}"#;
            format!("{} is not {form}: {}", file.display(), place(&error))
        })?;
        credential.check()?;
        Ok(credential)
    }

    /// Its principal.
    pub fn principal(&self) -> &str {
        &self.principal
    }

    /// The value of the `Authorization` header.
    pub fn header(&self) -> String {
        let both = format!("{}:{}", self.principal, self.secret);
        format!("Basic {}", STANDARD.encode(both))
    }

    fn check(&self) -> Result<Principal, String> {
        let principal = Principal::new(&self.principal).map_err(|error| error.to_string())?;
        if self.principal.contains(':') {
            return Err(format!("principal '{principal}' contains a colon"));
        }
        match self.secret.len() {
            0 => Err(format!("principal '{principal}' has an empty secret")),
            1..=SECRET_BYTES => Ok(principal),
            _ => Err(format!(
                "the secret of principal '{principal}' exceeds {SECRET_BYTES} bytes"
            )),
        }
    }
}

/// A secret padded for constant-time comparison: a length byte, and room for the longest secret.
#[derive(Clone)]
struct Secret([u8; SECRET_BYTES + 1]);

impl Secret {
    /// `None` if it exceeds the length limit.
    fn of(text: &str) -> Option<Secret> {
        let mut room = [0; SECRET_BYTES + 1];
        room[0] = u8::try_from(text.len()).ok()?;
        room.get_mut(1..=text.len())?
            .copy_from_slice(text.as_bytes());
        Some(Secret(room))
    }
}

/// A node's known principals, and the realms that require authentication.
pub struct Credentials {
    known: BTreeMap<Principal, Secret>,
    realms: Vec<Realm>,
    guesses: Mutex<Guesses>,
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let known = self.known.keys();
        f.debug_set().entries(known).finish()
    }
}

/// Why authentication failed. Nothing changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unproven {
    /// The request has no Basic credentials.
    #[error("this request needs a principal and its secret")]
    Nobody,
    /// The principal is unknown, or the secret is wrong.
    #[error("the principal or its secret is wrong")]
    Wrong,
    /// There were too many failures for this principal from this address. Attempts are rejected
    /// briefly.
    #[error(
        "too many failed authentications for this principal from this address; try again in a \
         moment"
    )]
    TooMany,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Document {
    credentials: Vec<Credential>,
}

impl Credentials {
    /// Reads a credentials file in Mesos' format. An empty one is rejected, because it would lock
    /// out all callers.
    ///
    /// # Errors
    /// The file is unreadable or invalid. The message never contains a secret.
    pub fn read(file: &Path, realms: &[Realm]) -> Result<Credentials, String> {
        let text = read(file)?;
        let document: Document = serde_json::from_str(&text).map_err(|error| {
            let form = r#"{"credentials": [{"principal": "ops", "secret": "…"}]}"#;
            format!("{} is not {form}: {}", file.display(), place(&error))
        })?;
        let count = document.credentials.len();
        if !(1..=CREDENTIALS).contains(&count) {
            let file = file.display();
            return Err(format!(
                "{file} has {count} credentials; expected 1 to {CREDENTIALS}"
            ));
        }
        let mut known = BTreeMap::new();
        for credential in document.credentials {
            let principal = credential.check()?;
            let secret = Secret::of(&credential.secret).expect("its length was checked");
            if known.insert(principal, secret).is_some() {
                return Err(format!(
                    "principal '{}' appears twice",
                    credential.principal
                ));
            }
        }
        Ok(Credentials {
            known,
            realms: realms.to_vec(),
            guesses: Mutex::default(),
        })
    }

    /// Whether a realm requires authentication.
    pub fn asks_for(&self, realm: Realm) -> bool {
        self.realms.contains(&realm)
    }

    /// Authenticates a caller by its `Authorization` header. `None` if no authentication is
    /// required.
    ///
    /// # Errors
    /// [`Unproven`].
    pub fn identify(
        &self,
        realm: Realm,
        header: Option<&str>,
        from: IpAddr,
    ) -> Result<Option<Principal>, Unproven> {
        if !self.asks_for(realm) {
            return Ok(None);
        }
        let (principal, secret) = header.and_then(basic).ok_or(Unproven::Nobody)?;
        let proved = self.attempt(from, &principal, || self.prove(&principal, &secret));
        proved.map(Some)
    }

    /// Verifies the response to a challenge. `expected` computes the right response from a secret.
    ///
    /// # Errors
    /// [`Unproven`]. Failures count towards the same limit as those of [`Credentials::identify`].
    pub fn verify_response(
        &self,
        from: IpAddr,
        principal: &str,
        response: &[u8; 16],
        expected: impl FnOnce(&[u8]) -> [u8; 16],
    ) -> Result<Principal, Unproven> {
        self.attempt(from, principal, || {
            let named = Principal::new(principal).ok();
            let known = named.as_ref().and_then(|named| self.known.get(named));
            // The digest is computed for an unknown principal too, so that timing does not reveal it.
            let secret = known.map_or(&[][..], |Secret(room)| &room[1..=usize::from(room[0])]);
            let same = expected(secret).ct_eq(response);
            named.filter(|_| same.to_bool() && known.is_some())
        })
    }

    fn attempt(
        &self,
        from: IpAddr,
        principal: &str,
        prove: impl FnOnce() -> Option<Principal>,
    ) -> Result<Principal, Unproven> {
        let now = Instant::now();
        let whose = Guesses::whose(from, principal);
        if !self.guesses().may_try(whose, now) {
            return Err(Unproven::TooMany);
        }
        match prove() {
            Some(principal) => Ok(principal),
            None => {
                self.guesses().wrong(whose, now);
                tracing::warn!(%from, "authentication failed");
                Err(Unproven::Wrong)
            }
        }
    }

    /// Takes as long for an unknown principal as for a wrong secret.
    fn prove(&self, principal: &str, secret: &str) -> Option<Principal> {
        // A length that no secret has.
        let nobody = Secret([u8::MAX; SECRET_BYTES + 1]);
        let given = Secret::of(secret)?;
        let named = Principal::new(principal).ok();
        let known = named.as_ref().and_then(|named| self.known.get(named));
        let same = known.unwrap_or(&nobody).0.ct_eq(&given.0);
        named.filter(|_| same.to_bool())
    }

    fn guesses(&self) -> MutexGuard<'_, Guesses> {
        // No code can panic while it holds this lock.
        self.guesses.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Reads a secrets file of bounded length, and warns if other users can read it.
pub fn read(file: &Path) -> Result<String, String> {
    let name = file.display();
    let found = std::fs::metadata(file);
    let found = found.map_err(|error| format!("cannot read {name}: {error}"))?;
    if cfg!(unix) && found.mode() & 0o077 != 0 {
        tracing::warn!(file = %name, "other users can read this secrets file: run chmod 600 on it");
    }
    let text = shoal_host::text::read_file(file, CREDENTIALS_BYTES);
    text.map_err(|error| format!("cannot read {name}: {error}"))
}

/// The position of a parse error. The parser's own message may contain a secret.
pub fn place(error: &serde_json::Error) -> String {
    format!("line {}, column {}", error.line(), error.column())
}

/// Decodes the principal and the secret from `Basic BASE64`.
fn basic(header: &str) -> Option<(String, String)> {
    let (scheme, encoded) = header.trim().split_once(' ')?;
    if !scheme.eq_ignore_ascii_case("basic") {
        return None;
    }
    let both = String::from_utf8(STANDARD.decode(encoded.trim()).ok()?).ok()?;
    let (principal, secret) = both.split_once(':')?;
    Some((principal.to_owned(), secret.to_owned()))
}

/// The key for counting failures: an address, and one of 256 hash buckets of principals, known or
/// not. An attacker then does not lock out all other callers at its address.
type Whose = (IpAddr, u8);

/// Rate-limits failed authentications: a burst, and then one per second. Successes are not counted.
#[derive(Debug, Default)]
pub(crate) struct Guesses(BTreeMap<Whose, (u32, Instant)>);

impl Guesses {
    /// IPv6 addresses count by their /64, because one host can use all of it.
    pub(crate) fn whose(from: IpAddr, principal: &str) -> Whose {
        let from = match from.to_canonical() {
            IpAddr::V4(four) => IpAddr::V4(four),
            IpAddr::V6(six) => IpAddr::V6(Ipv6Addr::from_bits(six.to_bits() >> 64 << 64)),
        };
        let mut hasher = DefaultHasher::new();
        principal.hash(&mut hasher);
        (from, hasher.finish() as u8)
    }

    /// The current number of failures. It decreases by one per second.
    fn count(&self, whose: Whose, now: Instant) -> u32 {
        let Some((count, since)) = self.0.get(&whose) else {
            return 0;
        };
        let seconds = now.duration_since(*since).as_secs();
        count.saturating_sub(u32::try_from(seconds).unwrap_or(u32::MAX))
    }

    pub(crate) fn may_try(&self, whose: Whose, now: Instant) -> bool {
        self.count(whose, now) < GUESSES
    }

    pub(crate) fn wrong(&mut self, whose: Whose, now: Instant) {
        let count = self.count(whose, now) + 1;
        if self.0.len() >= GUESSERS {
            let over = Duration::from_secs(u64::from(GUESSES));
            self.0
                .retain(|_, (_, since)| now.duration_since(*since) < over);
        }
        if self.0.len() < GUESSERS || self.0.contains_key(&whose) {
            self.0.insert(whose, (count, now));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FROM: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);

    fn file(text: &str) -> (tempfile::TempDir, std::path::PathBuf) {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("credentials");
        std::fs::write(&path, text).unwrap();
        (folder, path)
    }

    fn known(realms: &[Realm]) -> Credentials {
        let text = r#"{"credentials": [{"principal": "ops", "secret": "a:b"}]}"#;
        Credentials::read(&file(text).1, realms).unwrap_or_else(|why| panic!("{why}"))
    }

    fn header(both: &str) -> String {
        format!("Basic {}", STANDARD.encode(both))
    }

    #[test]
    fn a_broken_file_lets_nobody_in_and_tells_no_secret() {
        let cases = [
            ("", "is not {"),
            (r#"{"credentials": []}"#, "has 0 credentials"),
            (
                r#"{"credentials": [{"principal": "a", "secret": ""}]}"#,
                "empty secret",
            ),
            (
                r#"{"credentials": [{"principal": "a:b", "secret": "hush"}]}"#,
                "colon",
            ),
            (
                r#"{"credentials": [{"principal": "a", "secret": "hush"}, {"principal": "a", "secret": "x"}]}"#,
                "appears twice",
            ),
            (r#"{"credentials": "hush"}"#, "is not {"),
        ];
        for (text, word) in cases {
            let (_folder, path) = file(text);
            let why = Credentials::read(&path, &Realm::ALL).unwrap_err();
            assert!(why.contains(word) && !why.contains("hush"), "{text}: {why}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_who_knows_the_secret_is_somebody() {
        let credentials = known(&[Realm::ReadWrite]);
        let ask = |header: Option<&str>| credentials.identify(Realm::ReadWrite, header, FROM);
        let ops = Principal::new("ops").unwrap();
        assert_eq!(ask(Some(&header("ops:a:b"))), Ok(Some(ops)));
        for wrong in ["ops:a", "ops:", "ops:a:b ", "root:a:b", "ops:a:b\0"] {
            assert_eq!(ask(Some(&header(wrong))), Err(Unproven::Wrong), "{wrong}");
        }
        for nothing in [None, Some("Bearer x"), Some("Basic ?"), Some("Basic b3Bz")] {
            assert_eq!(ask(nothing), Err(Unproven::Nobody), "{nothing:?}");
        }
        let open = credentials.identify(Realm::ReadOnly, None, FROM);
        assert_eq!(open, Ok(None), "nothing has to be proven for this");
    }

    #[tokio::test(start_paused = true)]
    async fn guessing_is_slow_and_disturbs_nobody_elsewhere() {
        let credentials = known(&Realm::ALL);
        let ask = |both: &str, from| {
            let header = header(both);
            credentials.identify(Realm::ReadOnly, Some(&header), from)
        };
        for _ in 0..GUESSES {
            assert_eq!(ask("ops:no", FROM), Err(Unproven::Wrong));
        }
        assert_eq!(ask("ops:a:b", FROM), Err(Unproven::TooMany));
        assert_eq!(
            ask("other:no", FROM),
            Err(Unproven::Wrong),
            "others may call from there"
        );
        let elsewhere = "10.0.0.1".parse().unwrap();
        assert!(ask("ops:a:b", elsewhere).is_ok());
        tokio::time::advance(Duration::from_secs(1)).await;
        assert!(ask("ops:a:b", FROM).is_ok());
    }
}
