//! A context file: the addresses of a cluster's masters, its CA and an API token.

use std::fmt;
use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::path::Path;

use serde::{Deserialize, Serialize};
use shoal_host::failure::{Exit, Failure};
use shoal_host::text;
use shoal_pki::token::{Token, hex, random};
use shoal_portable::OpenOptionsExt as _;

use crate::limits::{CONTEXT_BYTES, TOKEN_BYTES};
use crate::transport::{Endpoint, Scheme};
use crate::verifier::Anchors;

/// How to reach one cluster. Its `Debug` form omits the token.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Context {
    /// The masters, as `https://HOST:PORT`. Only [`Context::readdress`] changes this list.
    pub addresses: Vec<String>,
    /// The other masters, as a master last reported them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub discovered: Vec<String>,
    /// The address to try first, after a failover.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub preferred: Option<String>,
    /// The cluster's CA certificates in PEM. Without them, the machine's CA certificates apply.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ca: Option<String>,
    /// The API token.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// The id of the token that `shoal login` stored. The next sign-in may replace only that token.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub login_id: Option<String>,
}

impl fmt::Debug for Context {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Context({:?})", self.addresses)
    }
}

impl Context {
    /// The context of a TLS cluster. Each address is `https://HOST:PORT`, and `ca` is PEM.
    pub fn new(addresses: Vec<String>, ca: String, token: Option<String>) -> Context {
        Context {
            addresses,
            ca: Some(ca),
            token,
            ..Context::default()
        }
    }

    /// Whether its token is from `shoal login`.
    pub fn is_signed_in(&self) -> bool {
        let token = self.token.as_deref().and_then(Token::parse_api);
        token.is_some_and(|token| Some(token.id()) == self.login_id.as_deref())
    }

    /// Reads and validates a file.
    ///
    /// # Errors
    /// [`Exit::Usage`]: it cannot be read or is invalid. The message never quotes the token.
    pub fn load(path: &Path) -> Result<Context, Failure> {
        let text = text::read_file(path, CONTEXT_BYTES).map_err(|error| {
            let why = format!("cannot read context {}: {error}", path.display());
            Failure::new(Exit::Usage, why, "")
        })?;
        Context::parse(&text).map_err(|why| invalid(&path.display(), &why))
    }

    /// Parses and validates the text of a file.
    ///
    /// # Errors
    /// What is wrong. The message never quotes the token.
    pub fn parse(text: &str) -> Result<Context, String> {
        let mut context: Context = toml::from_str(text).map_err(|error| {
            // Redact the error, because its source line and its quoted values may hold the token.
            let message = error.message().split('"').step_by(2);
            let message = message.collect::<Vec<_>>().join("…");
            match error.span().filter(|span| *span != (0..0)) {
                Some(span) => {
                    let line = text.bytes().take(span.start).filter(|c| *c == b'\n');
                    format!("line {}: {message}", line.count() + 1)
                }
                None => message,
            }
        })?;
        context.token = context.token.as_deref().map(parse_token).transpose()?;
        context.validate()?;
        Ok(context)
    }

    /// Checks the addresses and the CA.
    ///
    /// # Errors
    /// What is wrong.
    pub fn validate(&self) -> Result<(), String> {
        self.endpoints()?;
        self.anchors().map(drop)
    }

    /// Replaces the file atomically. Only its owner can read it.
    ///
    /// # Errors
    /// It cannot be written.
    pub fn save(&self, path: &Path) -> Result<(), Failure> {
        self.write(path, 0o600)
    }

    /// Like [`Context::save`], but omits the token and lets every user read the file.
    ///
    /// # Errors
    /// It cannot be written.
    pub fn save_public(&self, path: &Path) -> Result<(), Failure> {
        let mut public = self.clone();
        public.token = None;
        public.write(path, 0o644)
    }

    /// Replaces the former addresses of a master in a file, which keeps its owner and mode.
    ///
    /// # Errors
    /// The file cannot be read or written.
    #[cfg(unix)]
    pub fn readdress(path: &Path, former: &[String], current: &str) -> Result<(), Failure> {
        use std::os::unix::fs::{MetadataExt as _, chown};
        let old = Context::load(path)?;
        let mut new = old.clone();
        let all = new
            .addresses
            .iter_mut()
            .chain(&mut new.discovered)
            .chain(&mut new.preferred);
        for address in all.filter(|it| former.contains(it)) {
            current.clone_into(address);
        }
        if new == old {
            return Ok(());
        }
        let failed = |error| {
            Failure::new(
                Exit::Failed,
                format!("cannot update context {}: {error}", path.display()),
                "",
            )
        };
        let path = path.canonicalize().map_err(failed)?;
        let file = path.metadata().map_err(failed)?;
        new.write(&path, 0o600)?;
        chown(&path, Some(file.uid()), Some(file.gid())).map_err(failed)?;
        fs::set_permissions(&path, file.permissions()).map_err(failed)
    }

    pub(crate) fn write(&self, path: &Path, mode: u32) -> Result<(), Failure> {
        let text = toml::to_string(self).expect("a context is plain data");
        replace(path, &text, mode).map_err(|error| {
            let why = format!("cannot write context {}: {error}", path.display());
            Failure::new(Exit::Failed, why, "")
        })
    }

    /// The addresses in the order in which they are tried.
    pub(crate) fn endpoints(&self) -> Result<Vec<Endpoint>, String> {
        if self.addresses.is_empty() {
            return Err("`addresses` is empty".to_owned());
        }
        let mut endpoints = Vec::new();
        for text in self.addresses.iter().chain(&self.discovered) {
            let endpoint = self.endpoint(text)?;
            if !endpoints.contains(&endpoint) {
                endpoints.push(endpoint);
            }
        }
        let preferred = self.preferred.as_ref();
        let preferred = preferred.and_then(|text| self.endpoint(text).ok());
        endpoints.sort_by_key(|endpoint| Some(endpoint) != preferred.as_ref());
        Ok(endpoints)
    }

    pub(crate) fn endpoint(&self, text: &str) -> Result<Endpoint, String> {
        let mut endpoint =
            Endpoint::parse(text.trim()).map_err(|why| format!("`addresses`: {why}"))?;
        if self.ca.is_some() || self.token.is_some() {
            if endpoint.scheme == Scheme::Http {
                return Err(format!(
                    "a context with a CA or a token needs TLS; write https://{endpoint}"
                ));
            }
            endpoint.scheme = Scheme::Https;
        }
        Ok(endpoint)
    }

    pub(crate) fn anchors(&self) -> Result<Option<Anchors>, String> {
        let anchors = self.ca.as_deref().map(Anchors::parse).transpose();
        anchors.map_err(|why| format!("`ca` {why}"))
    }
}

/// The error for a context that does not parse.
pub fn invalid(source: &impl fmt::Display, why: &str) -> Failure {
    Failure::new(
        Exit::Usage,
        format!("context {source} is invalid: {why}"),
        "a context is TOML with the keys addresses = [\"https://HOST:PORT\"], ca and token",
    )
}

/// Trims a token, and checks that it can be sent in a header.
pub(crate) fn parse_token(text: &str) -> Result<String, String> {
    match text.trim() {
        "" => Err("the token is empty".to_owned()),
        token if token.len() > TOKEN_BYTES || !token.chars().all(|c| c.is_ascii_graphic()) => {
            Err("the token must be one word of printable ASCII characters".to_owned())
        }
        token => Ok(token.to_owned()),
    }
}

/// Replaces a file through a temporary one with a random name, because several commands can write at once.
pub(crate) fn replace(path: &Path, text: &str, mode: u32) -> io::Result<()> {
    let temporary = path.with_file_name(format!(".shoal-{}.tmp", hex(&random::<8>())));
    let mut options = OpenOptions::new();
    let options = options.write(true).create_new(true).mode(0o600);
    let mut file = options.open(&temporary)?;
    let written = file
        .write_all(text.as_bytes())
        .and_then(|()| set_mode(&file, mode))
        .and_then(|()| file.sync_all())
        .and_then(|()| fs::rename(&temporary, path))
        .and_then(|()| shoal_portable::sync_directory(&path.with_file_name(".")));
    written.inspect_err(|_| drop(fs::remove_file(&temporary)))
}

#[cfg(unix)]
fn set_mode(file: &fs::File, mode: u32) -> io::Result<()> {
    file.set_permissions(std::os::unix::fs::PermissionsExt::from_mode(mode))
}

#[cfg(windows)]
fn set_mode(_file: &fs::File, _mode: u32) -> io::Result<()> {
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn a_saved_context_is_private_and_reads_back() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("admin.toml");
        let context = Context::parse("addresses = ['m:1']\ntoken = ' s3cret '").unwrap();
        let mode = || fs::metadata(&path).unwrap().permissions().mode() & 0o777;
        context.save_public(&path).unwrap();
        assert_eq!((mode(), Context::load(&path).unwrap().token), (0o644, None));
        context.save(&path).unwrap();
        assert_eq!(mode(), 0o600);
        assert_eq!(Context::load(&path).unwrap().token.unwrap(), "s3cret");
        assert_eq!(context.endpoints().unwrap()[0].to_string(), "https://m:1");
    }

    #[test]
    fn an_error_names_the_problem_and_never_the_token() {
        for (text, expected) in [
            ("token = 's3cret'", "missing field `addresses`"),
            ("addresses = []", "`addresses` is empty"),
            ("addresses = 's3cret'", "line 1: invalid type"),
            ("addresses = ['m:1']\ntoken = s3cret", "line 2: "),
            ("addresses = ['m:1']\ntoken = \"s3cret", "line 2: "),
            (
                "addresses = ['m:1']\ntokn = 's3cret'",
                "unknown field `tokn`",
            ),
            ("addresses = ['m:1']\ntoken = 'Bearer s3cret'", "one word"),
            ("addresses = ['http://m:1']\ntoken = 's3cret'", "needs TLS"),
            ("addresses = ['m:1']\nca = 's3cret'", "no PEM certificate"),
        ] {
            let error = Context::parse(text).unwrap_err();
            assert!(error.contains(expected), "{error}");
            assert!(!error.contains("s3cret"), "{error}");
        }
    }
}
