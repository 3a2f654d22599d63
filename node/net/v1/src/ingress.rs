//! The routes and documents of `/shoal/v1/ingress`. Times are seconds since 1970.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `GET` returns an [`Ingress`], and so does a `POST` to `enable`, `disable` or `renew` below it.
pub const PATH: &str = "/shoal/v1/ingress";

/// The settings to change. The others keep their values.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct IngressChange {
    /// The port for HTTP, or 0 for none. At first 80.
    pub http_port: Option<u16>,
    /// The port for HTTPS, or 0 for none. At first 443.
    pub https_port: Option<u16>,
    /// Comparisons such as `edge == true` that select the agents. Empty for all.
    pub on: Option<Vec<String>>,
    /// The URL of an ACME directory, `letsencrypt` or `letsencrypt-staging`, whose terms this accepts; or `off`.
    pub acme: Option<String>,
    /// The contact address of the ACME account. Empty for none.
    pub acme_email: Option<String>,
    /// The CA certificates of the ACME server's HTTPS, in PEM. Empty for only those of the machine.
    pub acme_ca: Option<String>,
    /// The largest request body, or 0 for no limit.
    pub max_body_bytes: Option<u64>,
    /// How long an instance may take to begin its response.
    pub response_timeout_ms: Option<u64>,
    /// The addresses or CIDR ranges of load balancers whose forwarding headers are kept.
    pub trusted_proxies: Option<Vec<String>>,
}

/// The certificates to replace now, with new keys.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct IngressRenewal {
    /// Their host names.
    pub hostnames: Vec<String>,
    /// Replaces the private CA and all its certificates.
    pub ca: bool,
}

/// The settings and the state of the ingress.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Ingress {
    /// Whether it is enabled.
    pub enabled: bool,
    /// The port for HTTP, or 0.
    pub http_port: u32,
    /// The port for HTTPS, or 0.
    pub https_port: u32,
    /// The comparisons that select its agents.
    pub on: Vec<String>,
    /// The URL of the ACME directory.
    pub acme: Option<String>,
    /// The largest request body, if it was set.
    pub max_body_bytes: Option<u64>,
    /// The response timeout, if it was set.
    pub response_timeout_ms: Option<u64>,
    /// The load balancers whose forwarding headers are kept.
    pub trusted_proxies: Vec<String>,
    /// The certificate of the private CA, in PEM. Absent before the ingress is first enabled, and without TLS.
    pub ca: Option<String>,
    /// The number of selected agents that are connected or in a site.
    pub agents: u32,
    /// What those agents report. Empty for a token with a prefix.
    pub failures: Vec<IngressFailure>,
    /// The visible host names with `tls = true`, in alphabetical order.
    pub certificates: Vec<IngressCertificate>,
}

/// A port or a certificate that an agent cannot use.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct IngressFailure {
    /// The agent's name.
    pub agent: String,
    /// The port, or 0 for a certificate.
    pub port: u32,
    /// Why.
    pub error: String,
}

/// The certificate of one host name.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct IngressCertificate {
    /// The host name.
    pub hostname: String,
    /// A service that uses it.
    pub service: String,
    /// `private`, `acme` or `secret`.
    pub source: String,
    /// `valid`, `pending`, `failing` or `expiring`.
    pub state: String,
    /// When the certificate from that source expires. Absent until there is one.
    pub expires: Option<f64>,
    /// Why it is failing.
    pub error: Option<String>,
    /// When a failed ACME order is tried again.
    pub retry: Option<f64>,
}
