//! Where an agent forwards to, and the files with its credentials.

use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use http::{HeaderMap, HeaderName, HeaderValue};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use shoal_http::client::{self, Trust, Url};

use crate::limits;
use crate::record::Labels;

/// The `forward_*` keys of a node.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The OTLP/HTTP receiver of logs.
    pub otlp: Option<HttpUrl>,
    /// The file with the headers for it.
    pub otlp_headers: Option<PathBuf>,
    /// The syslog receiver of logs.
    pub syslog: Option<SyslogUrl>,
    /// The remote write receiver of metrics.
    pub metrics: Option<HttpUrl>,
    /// The file with the headers for it.
    pub metrics_headers: Option<PathBuf>,
    /// The time between two samples.
    pub metrics_interval: Duration,
    /// The size of each destination's buffer.
    pub buffer_bytes: u64,
    /// Added to all lines and samples.
    pub labels: Labels,
    /// CA certificates that are trusted in addition to the machine's.
    pub ca: Option<PathBuf>,
    /// A client certificate chain and its key.
    pub client_certificate: Option<PathBuf>,
}

impl Settings {
    /// Whether there is any destination.
    pub fn is_enabled(&self) -> bool {
        self.otlp.is_some() || self.syslog.is_some() || self.metrics.is_some()
    }

    /// Reads every file once.
    ///
    /// # Errors
    /// Names the first file that cannot be used.
    pub fn check_files(&self) -> Result<(), String> {
        read_headers(self.otlp_headers.as_deref())?;
        read_headers(self.metrics_headers.as_deref())?;
        self.trust()?.config().map(drop)
    }

    pub(crate) fn trust(&self) -> Result<Trust, String> {
        let mut trust = Trust::default();
        if let Some(path) = &self.ca {
            trust.certificates = read_certificates(path)?;
        }
        if let Some(path) = &self.client_certificate {
            let key = PrivateKeyDer::from_pem_slice(read(path)?.as_bytes());
            let key = key.map_err(|_| format!("{} has no PEM private key", path.display()))?;
            trust.identity = Some((read_certificates(path)?, key));
        }
        Ok(trust)
    }
}

fn read(path: &Path) -> Result<String, String> {
    let failed = |why: &dyn fmt::Display| format!("cannot read {}: {why}", path.display());
    let found = path.metadata().map_err(|error| failed(&error))?;
    if !found.is_file() || found.len() > limits::FILE_BYTES {
        return Err(failed(&"it is too large, or not a regular file"));
    }
    std::fs::read_to_string(path).map_err(|error| failed(&error))
}

fn read_certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(read(path)?.as_bytes()).collect();
    let all = all.ok().filter(|all| !all.is_empty());
    all.ok_or_else(|| format!("{} has no valid PEM certificate", path.display()))
}

/// Reads lines of `Name: value`. An error never repeats a line, which may be a secret.
pub(crate) fn read_headers(path: Option<&Path>) -> Result<HeaderMap, String> {
    let mut headers = HeaderMap::new();
    let Some(path) = path else { return Ok(headers) };
    for (line, number) in read(path)?.lines().map(str::trim).zip(1..) {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let added = line.split_once(':').and_then(|(name, value)| {
            let mut value = HeaderValue::from_str(value.trim()).ok()?;
            value.set_sensitive(true);
            headers
                .try_append(name.parse::<HeaderName>().ok()?, value)
                .ok()
        });
        added.ok_or_else(|| format!("{}:{number}: expected `Name: value`", path.display()))?;
    }
    Ok(headers)
}

/// The URL of an HTTP receiver, without credentials.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpUrl(pub(crate) Url);

impl HttpUrl {
    /// # Errors
    /// It is no HTTP or HTTPS URL, or has credentials.
    pub fn parse(text: &str) -> Result<HttpUrl, String> {
        let url = client::url(text).map_err(|error| error.to_string())?;
        match url.authority().contains('@') {
            true => Err("the URL must not contain credentials; use a headers file".to_owned()),
            false => Ok(HttpUrl(url)),
        }
    }
}

impl fmt::Display for HttpUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The address of a syslog receiver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SyslogUrl {
    pub(crate) is_tls: bool,
    pub(crate) name: ServerName<'static>,
    /// `HOST:PORT`.
    pub(crate) address: String,
}

impl SyslogUrl {
    /// The default port is 514 for TCP and 6514 for TLS.
    ///
    /// # Errors
    /// It is neither `tcp://HOST[:PORT]` nor `tls://HOST[:PORT]`.
    pub fn parse(text: &str) -> Result<SyslogUrl, String> {
        let parsed = Url::parse(text).ok().and_then(|url| {
            let (is_tls, port) = match url.scheme() {
                "tcp" => (false, 514),
                "tls" => (true, 6514),
                _ => return None,
            };
            let (host, port) = (url.host_str()?, url.port().unwrap_or(port));
            let name = host.trim_matches(['[', ']']).to_owned().try_into().ok()?;
            let address = format!("{host}:{port}");
            let is_bare = url.path().len() <= 1 && !text.contains(['@', '?', '#']);
            (is_bare && port > 0).then_some(SyslogUrl {
                is_tls,
                name,
                address,
            })
        });
        parsed.ok_or_else(|| "expected tcp://HOST:PORT or tls://HOST:PORT".to_owned())
    }
}

impl fmt::Display for SyslogUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.is_tls { "tls" } else { "tcp" };
        write!(f, "{scheme}://{}", self.address)
    }
}

/// Labels whose names are valid in all three protocols.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExtraLabels(pub Labels);

impl ExtraLabels {
    /// # Errors
    /// There are too many, or one is not `NAME=VALUE`.
    pub fn parse(texts: &[String]) -> Result<ExtraLabels, String> {
        if texts.len() > limits::LABELS {
            return Err(format!("at most {} labels are allowed", limits::LABELS));
        }
        let is_name = |name: &str| {
            name.len() <= 32
                && name.starts_with(|c: char| c.is_ascii_alphabetic())
                && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
        };
        let labels = texts.iter().map(|text| match text.split_once('=') {
            Some((name, value)) if is_name(name) && !value.is_empty() => {
                Ok((name.to_owned(), value.to_owned()))
            }
            Some(_) | None => Err(format!(
                "'{text}' is not NAME=VALUE; a name starts with a letter and has at most 32 letters, digits and underscores"
            )),
        });
        labels.collect::<Result<_, _>>().map(ExtraLabels)
    }
}
