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
    /// The files that [`Options::basic_auth`] names.
    #[prost(message, repeated, tag = "123")]
    pub password_files: Vec<PasswordFile>,
    /// Hides the addresses of instances in cookies. Set by the agent, and the same on all agents.
    #[prost(bytes = "vec", tag = "124")]
    pub sticky_key: Vec<u8>,
    /// The directory of the access logs. Set by the agent. Empty for no logs.
    #[prost(string, tag = "125")]
    pub access_logs: String,
    /// Whether a connection from a trusted proxy may start with a header of the PROXY protocol.
    #[prost(bool, tag = "150")]
    pub proxy_protocol: bool,
    /// Whether allowlists refuse a request whose trusted proxy names no client. Otherwise they test the proxy's address.
    #[prost(bool, tag = "151")]
    pub refuses_unknown_clients: bool,
    /// The host whose certificate is presented to a client that sends no server name.
    #[prost(string, optional, tag = "152")]
    pub default_certificate: Option<String>,
}

/// The instances behind one path of one host.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Route {
    /// The service id.
    #[prost(string, tag = "1")]
    pub service: String,
    /// The host name, in lower case. `*.example.org` matches one label, unless that name has its own routes.
    #[prost(string, tag = "2")]
    pub host: String,
    /// A prefix of whole segments without a trailing slash, such as `/api`. Empty for all paths.
    /// `/api*` is a prefix of characters, and `/api$` is one path.
    #[prost(string, tag = "3")]
    pub path: String,
    /// Whether plain HTTP is redirected to HTTPS.
    #[prost(bool, tag = "4")]
    pub tls: bool,
    /// The ready instances, each as `HOST:PORT`.
    #[prost(string, repeated, tag = "5")]
    pub backends: Vec<String>,
    /// Set through [`Route::with_options`].
    #[prost(message, optional, boxed, tag = "123")]
    pub options: Option<Box<Options>>,
    /// Replaces `backends` in a protected route. Version 0.3.0 then sees a route without instances, and answers 503.
    #[prost(string, repeated, tag = "124")]
    pub protected_backends: Vec<String>,
    /// Replaces `backends` and `protected_backends` on a host where a route
    /// [has rules](Route::has_rules). Version 0.4.0 then answers 503 for that host.
    #[prost(string, repeated, tag = "150")]
    pub hidden_backends: Vec<String>,
}

impl Route {
    /// Sets the options. If they protect the route, hides its instances from versions that would ignore them.
    pub fn with_options(mut self, options: Options) -> Route {
        if options.is_protected() {
            self.protected_backends.append(&mut self.backends);
        }
        self.options = (options != Options::default()).then(|| Box::new(options));
        self
    }

    /// The ready instances, whether or not the route is protected.
    pub fn instances(&self) -> impl Iterator<Item = &String> {
        let known = self.backends.iter().chain(&self.protected_backends);
        known.chain(&self.hidden_backends)
    }

    /// Whether version 0.4.0 would route or change its requests differently.
    pub fn has_rules(&self) -> bool {
        self.path.ends_with(['*', '$'])
            || self.options.as_ref().is_some_and(|it| {
                it.priority.is_some()
                    || it.is_closed
                    || it.exempt_preflight
                    || it.redirect_to_slash
                    || it.keep_authorization
                    || it.user_header.is_some()
                    || !it.before_auth.is_empty()
                    || !it.after_auth.is_empty()
            })
    }
}

/// How the ingress treats the requests of one route.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Options {
    /// Whether a client stays with one instance.
    #[prost(bool, tag = "1")]
    pub sticky: bool,
    /// Whether instances speak HTTP/2 without TLS.
    #[prost(bool, tag = "2")]
    pub grpc: bool,
    /// Replaces [`Config::response_timeout_ms`].
    #[prost(uint64, optional, tag = "3")]
    pub response_timeout_ms: Option<u64>,
    /// Replaces [`Config::max_body_bytes`]. Zero removes the limit.
    #[prost(uint64, optional, tag = "4")]
    pub max_body_bytes: Option<u64>,
    /// Answers every request in place of the instances.
    #[prost(message, optional, tag = "5")]
    pub redirect: Option<Redirect>,
    /// Whether [`Route::path`] is removed from requests, and sent in `X-Forwarded-Prefix`.
    #[prost(bool, tag = "6")]
    pub strip_prefix: bool,
    /// Headers that are set in responses. An empty value removes the header.
    #[prost(btree_map = "string, string", tag = "7")]
    pub response_headers: BTreeMap<String, String>,
    /// The addresses or CIDR ranges of the allowed clients. Empty for all clients.
    #[prost(string, repeated, tag = "8")]
    pub allow: Vec<String>,
    /// The name of one of [`Config::password_files`]. While that is missing, requests get 503.
    #[prost(string, optional, tag = "9")]
    pub basic_auth: Option<String>,
    /// The service that approves each request.
    #[prost(message, optional, tag = "10")]
    pub forward_auth: Option<ForwardAuth>,
    /// Whether requests are left out of the access log.
    #[prost(bool, tag = "11")]
    pub no_access_log: bool,
    /// If this route is protected, it also takes the requests of the routes below its path that
    /// have the same or a lower priority.
    #[prost(uint32, optional, tag = "150")]
    pub priority: Option<u32>,
    /// Whether all routes of the host answer 503.
    #[prost(bool, tag = "151")]
    pub is_closed: bool,
    /// Whether CORS preflight requests need no authentication.
    #[prost(bool, tag = "152")]
    pub exempt_preflight: bool,
    /// Whether a request for exactly [`Route::path`] is redirected to that path with a final slash.
    #[prost(bool, tag = "153")]
    pub redirect_to_slash: bool,
    /// Whether instances receive the `Authorization` of basic authentication.
    #[prost(bool, tag = "154")]
    pub keep_authorization: bool,
    /// A further header for the user of basic authentication.
    #[prost(string, optional, tag = "155")]
    pub user_header: Option<String>,
    /// Applied in order before authentication.
    #[prost(message, repeated, tag = "156")]
    pub before_auth: Vec<Rewrite>,
    /// Applied in order after it.
    #[prost(message, repeated, tag = "157")]
    pub after_auth: Vec<Rewrite>,
}

impl Options {
    /// Whether the options restrict access.
    pub fn is_protected(&self) -> bool {
        self.is_closed
            || !self.allow.is_empty()
            || self.basic_auth.is_some()
            || self.forward_auth.is_some()
    }
}

/// A change of a request. Its parts apply in the order of the fields.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Rewrite {
    /// Whether repeated slashes are merged, needless escapes are decoded, and a path with a `.` or `..` segment is refused.
    #[prost(bool, tag = "1")]
    pub clean_path: bool,
    /// A regular expression for the whole URL. A request that matches is redirected.
    #[prost(string, optional, tag = "2")]
    pub url_regex: Option<String>,
    /// What replaces each match in the location.
    #[prost(string, tag = "3")]
    pub redirect: String,
    /// Whether that redirect is permanent.
    #[prost(bool, tag = "4")]
    pub is_permanent: bool,
    /// The first of these that starts the path is removed.
    #[prost(string, repeated, tag = "5")]
    pub strip_prefixes: Vec<String>,
    /// Put before the path.
    #[prost(string, tag = "6")]
    pub add_prefix: String,
    /// Headers that are set. An empty value removes the header.
    #[prost(btree_map = "string, string", tag = "7")]
    pub headers: BTreeMap<String, String>,
}

/// A redirect of a whole route.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Redirect {
    /// A URL without a query. The path after [`Route::path`] and the query are appended to it.
    #[prost(string, tag = "1")]
    pub to: String,
    /// The status code, or zero for 308.
    #[prost(uint32, tag = "2")]
    pub status: u32,
}

/// A service that receives the headers of each request, and approves it with a 2xx status.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ForwardAuth {
    /// The service id.
    #[prost(string, tag = "1")]
    pub service: String,
    /// Its ready instances, each as `HOST:PORT`. While there are none, requests get 503.
    #[prost(string, repeated, tag = "2")]
    pub backends: Vec<String>,
    /// The path and query to request. Empty for `/`.
    #[prost(string, tag = "3")]
    pub path: String,
    /// The identity headers, which are removed from the request and copied from the approval.
    #[prost(string, repeated, tag = "4")]
    pub headers: Vec<String>,
}

/// The users of basic authentication.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[prost(skip_debug)]
pub struct PasswordFile {
    /// The name by which routes refer to it.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Lines of `USER:HASH`, as `htpasswd` writes them.
    #[prost(string, tag = "2")]
    pub htpasswd: String,
}

impl std::fmt::Debug for PasswordFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut fields = f.debug_struct("PasswordFile");
        fields.field("name", &self.name).finish_non_exhaustive()
    }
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
    /// The instances that have accepted a client, each as `HOST:PORT`.
    #[prost(string, repeated, tag = "61")]
    pub served: Vec<String>,
}

/// A port, a certificate or a route that the ingress cannot use.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Problem {
    /// The port, or zero for a certificate or a route.
    #[prost(uint32, tag = "1")]
    pub port: u32,
    /// The object and the cause.
    #[prost(string, tag = "2")]
    pub error: String,
    /// What cannot be used.
    #[prost(enumeration = "Cause", tag = "3")]
    pub cause: i32,
}

/// The kind of object that a [`Problem`] is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub enum Cause {
    /// Releases before 0.5 report no cause.
    Unknown = 0,
    /// A port cannot be bound.
    Port = 1,
    /// A certificate cannot be loaded.
    Certificate = 2,
    /// A route answers 503, because its protection cannot be enforced.
    Route = 3,
    /// An allowlist has refused a request, because a trusted proxy named no client.
    UnknownClient = 4,
}
