//! The options of a port's routes in the ingress.

use std::collections::BTreeMap;
use std::sync::Arc;

use shoal_api::ServiceId;

use super::forms::{Short, Shorthand};
use super::scalar::{Duration, Limit, Size};
use crate::Decoded;

/// Starts the label in which a service defines a middleware of Traefik. The middleware's name follows.
pub const MIDDLEWARE_LABEL: &str = "shoal.middleware.";

/// Whether an entry of `hostnames` has a path that ends in `*` or `$`.
pub fn has_path_pattern(entry: &str) -> bool {
    entry.contains('/') && entry.ends_with(['*', '$'])
}

table! {
    /// How the ingress treats the requests for the `hostnames` of a port.
    pub struct HttpOptions {
        /// Whether each client stays with one instance. Default: false.
        pub sticky: bool,
        /// The protocol between the ingress and the instances. Default: `"http"`.
        pub protocol: Option<HttpProtocol>,
        /// How long an instance may take to start its response. Default: the setting of the ingress.
        pub response_timeout: Option<Duration>,
        /// The largest request body. Default: the setting of the ingress.
        pub max_body: Option<Limit<Size>>,
        /// Answers every request with a redirect.
        pub redirect: Option<Short<Redirect>>,
        /// Whether the path in `hostnames` is removed from requests, and sent in `X-Forwarded-Prefix`. Default: false.
        pub strip_prefix: bool,
        /// With `strip_prefix`, whether `/api` is redirected to `/api/`, so that relative links work. Default: false.
        pub redirect_to_slash: bool,
        /// Headers that are set in every response. An empty value removes the header.
        pub response_headers: BTreeMap<String, String>,
        /// The IP addresses or CIDR ranges of the allowed clients. Default: all clients.
        pub allow: Option<Vec<String>>,
        /// The secret with the users of basic authentication, as `htpasswd` writes them.
        pub basic_auth: Option<String>,
        /// With `basic_auth`, whether the instance receives the header `Authorization`. Default: false.
        pub keep_authorization: bool,
        /// With `basic_auth`, a header for the user's name, in addition to `X-Forwarded-User`.
        pub user_header: Option<String>,
        /// The service that approves each request.
        pub forward_auth: Option<Short<ForwardAuth>>,
        /// Whether CORS preflight requests pass without authentication. `allow` still applies. Default: false.
        pub exempt_preflight: bool,
        /// Changes of each request, in order, after `allow` and before authentication.
        pub before_auth: Vec<Rewrite>,
        /// Changes of each request, in order, before the instance receives it.
        pub after_auth: Vec<Rewrite>,
        /// A protected route also receives the requests for longer paths that have the same `priority` or a lower one.
        pub priority: Option<u32>,
        /// Why all routes of these host names answer 503. `shoal status` reports it.
        pub closed: Option<String>,
        /// The Traefik middlewares of other projects that these options come from, by service and name. `shoal apply`
        /// sets it. The route is closed while one of them has another definition.
        pub middlewares: BTreeMap<String, BTreeMap<String, String>>,
        /// Whether requests are written to the access log. Default: true.
        pub access_log: Option<bool>,
    }
}

impl HttpOptions {
    /// Whether the options restrict access.
    pub fn is_protected(&self) -> bool {
        self.closed.is_some()
            || self.allow.is_some()
            || self.basic_auth.is_some()
            || self.forward_auth.is_some()
    }

    /// Whether it has an option that agents of release 0.4 lack.
    pub fn has_rules(&self) -> bool {
        self.redirect_to_slash
            || self.keep_authorization
            || self.exempt_preflight
            || self.priority.is_some()
            || self.user_header.is_some()
            || self.closed.is_some()
            || !(self.before_auth.is_empty() && self.after_auth.is_empty())
            || !self.middlewares.is_empty()
    }

    /// The services that define its `middlewares`.
    pub fn middleware_services(&self) -> impl Iterator<Item = ServiceId> {
        (self.middlewares.keys()).filter_map(|it| ServiceId::new(it).ok())
    }

    /// Why its host names answer 503. `find` returns the definition of a service.
    pub fn why_closed(&self, find: impl Fn(&ServiceId) -> Option<Arc<Decoded>>) -> Option<String> {
        let outdated = self.middlewares.iter().find_map(|(service, used)| {
            let decoded = ServiceId::new(service).ok().and_then(|it| find(&it));
            let current = |name: &str| decoded.as_ref()?.native()?.middlewares.get(name);
            let (name, _) = used.iter().find(|it| current(it.0) != Some(it.1))?;
            Some(format!(
                "the middleware `{name}` of {service} was changed or removed"
            ))
        });
        self.closed.clone().or(outdated)
    }

    /// The same as [`HttpOptions::encode`], but with a key that makes release 0.4 refuse the options.
    pub fn encode_with_rules(&self) -> String {
        let mut keys = serde_json::to_value(self).expect("options are plain data");
        keys["keep_authorization"] = self.keep_authorization.into();
        keys.to_string()
    }

    /// The form in a site's plan.
    pub fn encode(&self) -> String {
        serde_json::to_string(self).expect("options are plain data")
    }

    /// `None` if the text has an option that this release lacks.
    pub fn decode(text: &str) -> Option<HttpOptions> {
        serde_json::from_str(text).ok()
    }
}

table! {
    /// A change of a request. Its keys apply in this order: `clean_path`, `url_regex`, `strip_prefixes`, `add_prefix`, `headers`.
    pub struct Rewrite {
        /// Whether repeated slashes are merged, needless escapes are decoded, and a path with a `.` or `..` segment is refused. Default: false.
        pub clean_path: bool,
        /// A regular expression for the whole URL. A request that matches is redirected.
        pub url_regex: Option<String>,
        /// What replaces each match of `url_regex` in the redirect's location. `${1}` is the first group.
        pub redirect: Option<String>,
        /// Whether that redirect is permanent. Default: false.
        pub permanent: bool,
        /// The first of these that starts the path is removed, and sent in `X-Forwarded-Prefix`.
        pub strip_prefixes: Vec<String>,
        /// Put before the path.
        pub add_prefix: Option<String>,
        /// Headers that are set in the request. An empty value removes the header.
        pub headers: BTreeMap<String, String>,
    }
}

words! {
    /// The protocol between the ingress and an instance.
    pub enum HttpProtocol {
        /// HTTP/1.1.
        Http,
        /// HTTP/2 without TLS, as gRPC servers expect.
        Grpc,
    }
}

table! {
    /// A redirect. A string is short for `{ to = "..." }`.
    #[schemars(extend("required" = ["to"]))]
    pub struct Redirect {
        /// A URL without a query. The rest of the request's path and its query are appended.
        pub to: String,
        /// 301, 302, 303, 307 or 308. Default: 308.
        pub status: Option<u16>,
    }
}

impl Shorthand for Redirect {
    fn expand(text: &str) -> Redirect {
        Redirect {
            to: text.to_owned(),
            status: None,
        }
    }

    fn key(&self) -> &str {
        &self.to
    }
}

table! {
    /// A service that approves a request with a 2xx status. A string is short for `{ service = "..." }`.
    #[schemars(extend("required" = ["service"]))]
    pub struct ForwardAuth {
        /// Its full name, such as `"shop/auth"`. It must be within the token's prefix, and in the same site if there is one.
        pub service: String,
        /// The name of its port. Default: `"http"`.
        pub port: Option<String>,
        /// The path to request. Default: `"/"`.
        pub path: Option<String>,
        /// The identity headers. They are removed from the client's request, and copied from the approval.
        pub headers: Vec<String>,
    }
}

impl ForwardAuth {
    /// The id of the service, if its name is valid.
    pub fn id(&self) -> Option<ServiceId> {
        let name = self.service.strip_prefix('/').unwrap_or(&self.service);
        ServiceId::new(&format!("/{name}")).ok()
    }

    /// The name of the port.
    pub fn port_name(&self) -> &str {
        self.port.as_deref().unwrap_or("http")
    }
}

impl Shorthand for ForwardAuth {
    fn expand(text: &str) -> ForwardAuth {
        ForwardAuth {
            service: text.to_owned(),
            ..ForwardAuth::default()
        }
    }

    fn key(&self) -> &str {
        &self.service
    }
}
