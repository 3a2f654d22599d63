//! The options of a port's routes in the ingress.

use std::collections::BTreeMap;

use shoal_api::ServiceId;

use super::forms::{Short, Shorthand};
use super::scalar::{Duration, Limit, Size};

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
        /// Headers that are set in every response. An empty value removes the header.
        pub response_headers: BTreeMap<String, String>,
        /// The IP addresses or CIDR ranges of the allowed clients. Default: all clients.
        pub allow: Option<Vec<String>>,
        /// The secret with the users of basic authentication, as `htpasswd -B` writes them.
        pub basic_auth: Option<String>,
        /// The service that approves each request.
        pub forward_auth: Option<Short<ForwardAuth>>,
        /// Whether requests are written to the access log. Default: true.
        pub access_log: Option<bool>,
    }
}

impl HttpOptions {
    /// Whether the options restrict access.
    pub fn is_protected(&self) -> bool {
        self.allow.is_some() || self.basic_auth.is_some() || self.forward_auth.is_some()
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
