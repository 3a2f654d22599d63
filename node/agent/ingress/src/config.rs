//! The desired state of an ingress, and what it reports.

use std::collections::BTreeMap;

/// Everything that an ingress serves.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Config {
    /// The socket addresses for plain HTTP.
    #[prost(string, repeated, tag = "1")]
    pub http: Vec<String>,
    /// The socket addresses for HTTPS. Redirects lead to the port of the first one.
    #[prost(string, repeated, tag = "2")]
    pub https: Vec<String>,
    /// If two routes have the same host and path, the first one applies.
    #[prost(message, repeated, tag = "3")]
    pub routes: Vec<Route>,
    /// If two certificates have the same host, the first one applies.
    #[prost(message, repeated, tag = "4")]
    pub certificates: Vec<Certificate>,
    /// The open ACME challenges.
    #[prost(message, repeated, tag = "5")]
    pub challenges: Vec<Challenge>,
    /// Replaces [`crate::limits::INGRESS_BODY_BYTES`]. Zero removes the limit.
    #[prost(uint64, optional, tag = "6")]
    pub max_body_bytes: Option<u64>,
    /// Replaces [`crate::limits::INGRESS_RESPONSE`].
    #[prost(uint64, optional, tag = "7")]
    pub response_timeout_ms: Option<u64>,
    /// The addresses or CIDR ranges of load balancers whose forwarding headers are kept.
    #[prost(string, repeated, tag = "8")]
    pub trusted_proxies: Vec<String>,
    /// An IPv4 address on which it listens even while the machine lacks it.
    #[prost(fixed32, optional, tag = "55")]
    pub floating: Option<u32>,
}

/// The instances behind one path of one host.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Route {
    /// The service id.
    #[prost(string, tag = "1")]
    pub service: String,
    /// The host name, in lower case.
    #[prost(string, tag = "2")]
    pub host: String,
    /// A prefix of whole segments without a trailing slash, such as `/api`. Empty for all paths.
    #[prost(string, tag = "3")]
    pub path: String,
    /// Whether plain HTTP is redirected to HTTPS.
    #[prost(bool, tag = "4")]
    pub tls: bool,
    /// The ready instances, each as `HOST:PORT`.
    #[prost(string, repeated, tag = "5")]
    pub backends: Vec<String>,
}

/// A certificate with its private key.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[prost(skip_debug)]
pub struct Certificate {
    /// The server names for which it is presented. `*.example.org` matches one label.
    #[prost(string, repeated, tag = "1")]
    pub hosts: Vec<String>,
    /// The certificate, followed by its intermediates.
    #[prost(string, tag = "2")]
    pub chain_pem: String,
    /// The private key.
    #[prost(string, tag = "3")]
    pub key_pem: String,
}

impl std::fmt::Debug for Certificate {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut fields = f.debug_struct("Certificate");
        fields.field("hosts", &self.hosts).finish_non_exhaustive()
    }
}

/// An HTTP-01 challenge (RFC 8555, section 8.3).
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Challenge {
    /// The last segment of the path.
    #[prost(string, tag = "1")]
    pub token: String,
    /// The body of the response.
    #[prost(string, tag = "2")]
    pub key_authorization: String,
}

/// The state of an ingress. Its counters start with the process.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Status {
    /// The parts of the configuration that are not in effect.
    #[prost(message, repeated, tag = "1")]
    pub problems: Vec<Problem>,
    /// Open client connections, including WebSockets.
    #[prost(uint64, tag = "2")]
    pub open_connections: u64,
    /// Responses by [class](crate::CLASSES) of status code.
    #[prost(btree_map = "string, uint64", tag = "3")]
    pub responses: BTreeMap<String, u64>,
    /// Errors by [reason](crate::REASONS).
    #[prost(btree_map = "string, uint64", tag = "4")]
    pub errors: BTreeMap<String, u64>,
    /// Attempts that failed and were repeated.
    #[prost(uint64, tag = "5")]
    pub retries: u64,
    /// The instances whose requests fail.
    #[prost(message, repeated, tag = "60")]
    pub suspects: Vec<crate::outcomes::Suspect>,
}

/// A port or a certificate that the ingress cannot use.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Problem {
    /// The port, or zero for a certificate.
    #[prost(uint32, tag = "1")]
    pub port: u32,
    /// The object and the cause.
    #[prost(string, tag = "2")]
    pub error: String,
}
