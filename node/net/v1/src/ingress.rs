//! The routes and documents of `/shoal/v1/ingress`. Times are seconds since 1970.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `GET` returns an [`Ingress`], and so does every `POST` below it.
pub const PATH: &str = "/shoal/v1/ingress";

/// The route that sets or removes an `issuer` or a `wildcard`.
pub fn grant_path(kind: &str, name: &str, verb: &str) -> String {
    format!("{PATH}/{kind}s/{}/{verb}", shoal_http::query::encode(name))
}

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
    /// Whether trusted proxies may name the client with the PROXY protocol, version 1 or 2.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proxy_protocol: Option<bool>,
    /// Whether allowlists test the address of a trusted proxy that names no client. Otherwise they refuse its requests.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proxy_as_client: Option<bool>,
    /// The host name whose certificate a client without SNI receives. Empty for none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub default_certificate: Option<String>,
    /// Whether Compose projects get routes from Traefik's labels.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub traefik_labels: Option<bool>,
    /// The external account of the ACME server. One with an empty id removes it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub acme_eab: Option<ExternalAccount>,
}

/// The credentials for external account binding (RFC 8555, section 7.3.4).
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ExternalAccount {
    /// The key's identifier.
    pub id: String,
    /// The HMAC key, in Base64. No route returns it.
    pub key: String,
}

impl std::fmt::Debug for ExternalAccount {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ExternalAccount").finish_non_exhaustive()
    }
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
    /// Whether they may use the PROXY protocol.
    #[serde(default)]
    pub proxy_protocol: bool,
    /// Whether allowlists test the address of one that names no client.
    #[serde(default)]
    pub proxy_as_client: bool,
    /// The host name whose certificate a client without SNI receives.
    #[serde(default)]
    pub default_certificate: Option<String>,
    /// Whether Compose projects get routes from Traefik's labels.
    #[serde(default)]
    pub traefik_labels: bool,
    /// The certificate of the private CA, in PEM. Absent before the ingress is first enabled, and without TLS.
    pub ca: Option<String>,
    /// The number of selected agents that are connected or in a site.
    pub agents: u32,
    /// What those agents report. Empty for a token with a prefix.
    pub failures: Vec<IngressFailure>,
    /// The visible host names with `tls = true`, in alphabetical order.
    pub certificates: Vec<IngressCertificate>,
    /// The named issuers. A token with a prefix sees those that are granted to it.
    #[serde(default)]
    pub issuers: BTreeMap<String, IngressIssuer>,
    /// The granted wildcards, likewise.
    #[serde(default)]
    pub wildcards: BTreeMap<String, IngressWildcard>,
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
    /// What cannot be used.
    #[serde(default)]
    pub cause: Option<IngressFailureCause>,
}

/// What an agent's ingress cannot use.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum IngressFailureCause {
    /// A port.
    Port,
    /// A certificate.
    Certificate,
    /// A route, which answers 503.
    Route,
    /// A trusted proxy that names no client, so that an allowlist refuses its requests.
    UnknownClient,
}

/// The certificate of one host name.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct IngressCertificate {
    /// The host name.
    pub hostname: String,
    /// A service that uses it. Empty for the certificate of a granted wildcard.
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
    /// The issuer that its port or its wildcard selects.
    #[serde(default)]
    pub issuer: Option<String>,
    /// The wildcard whose certificate it shares.
    #[serde(default)]
    pub wildcard: Option<String>,
}

/// All settings of a named issuer.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct IssuerDefinition {
    /// The URL of an ACME directory, `letsencrypt` or `letsencrypt-staging`, whose terms this accepts.
    pub acme: String,
    /// The contact address of the ACME account.
    pub acme_email: Option<String>,
    /// The CA certificates of the ACME server's HTTPS, in PEM.
    pub acme_ca: Option<String>,
    /// The services that may select it. `/` covers all.
    #[serde(default)]
    pub prefixes: Vec<String>,
    /// The zone whose names it validates with DNS-01. Absent for HTTP-01.
    pub dns_zone: Option<String>,
    /// The `HOST` or `HOST:PORT` that accepts RFC 2136 updates over TCP.
    pub dns_server: Option<String>,
    /// That server's key, as `ALGORITHM:NAME:SECRET`. No route returns it.
    pub tsig_key: Option<String>,
    /// Whether the program in the leader's `dns_hook` changes the zone.
    #[serde(default)]
    pub dns_hook: bool,
    /// How long a record takes to reach all name servers of the zone. Default: 30 s.
    pub dns_wait_ms: Option<u64>,
    /// Whether a CNAME at `_acme-challenge` is followed into the zone. The names may then be in any zone.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dns_follow_cname: bool,
    /// The `HOST` or `HOST:PORT` that is asked for the CNAME over TCP. Default: the leader's resolver.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dns_resolver: Option<String>,
    /// The external account of the ACME server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub acme_eab: Option<ExternalAccount>,
}

/// A named issuer.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct IngressIssuer {
    /// The URL of its ACME directory.
    pub acme: String,
    /// `http`, `rfc2136` or `hook`.
    pub challenge: String,
    /// The zone whose names it validates with DNS-01.
    pub dns_zone: Option<String>,
    /// The services that may select it.
    pub prefixes: Vec<String>,
}

/// The grant of a name such as `*.example.org`.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct IngressWildcard {
    /// The services that may use it. `/` covers all.
    pub prefixes: Vec<String>,
    /// A DNS-01 issuer or `private`, for one certificate that their names under it share.
    pub issuer: Option<String>,
    /// The site whose agents hold its key. Absent for the agents that are not confined to a site.
    pub site: Option<String>,
    /// Always true, whatever a request says: other services are refused the names that it matches.
    #[serde(default)]
    pub reserved: bool,
}
