//! The document of `GET /shoal/v1/traefik`, in the format of Traefik's HTTP provider.
//!
//! Traefik rejects empty objects and lists in most places, so they are omitted.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Traefik's dynamic configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "TraefikConfiguration")]
pub struct Configuration {
    /// Its HTTP section.
    pub http: Http,
}

/// A router and a service for each port with host names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "TraefikHttp")]
pub struct Http {
    /// The routers, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub routers: BTreeMap<String, Router>,
    /// The services, by the name of their router.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub services: BTreeMap<String, Service>,
    /// The middlewares, by name.
    pub middlewares: BTreeMap<String, Middleware>,
}

/// Sends the requests for some host names to a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "TraefikRouter")]
pub struct Router {
    /// Matches the host names.
    pub rule: String,
    /// Present if the rule has a path or a wildcard. A longer path has a higher priority.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub priority: Option<u32>,
    /// A key of `services`.
    pub service: String,
    /// Keys of `middlewares`.
    pub middlewares: Vec<String>,
    /// Present if Traefik terminates TLS.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tls: Option<Tls>,
}

/// How a router terminates TLS.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "TraefikTls")]
pub struct Tls {
    /// The value of the parameter `cert_resolver`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cert_resolver: Option<String>,
}

/// The destination of a router.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "TraefikService")]
pub enum Service {
    /// Spreads requests over the instances.
    #[serde(rename_all = "camelCase")]
    LoadBalancer {
        /// The instances that receive requests.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        servers: Vec<Server>,
        /// Whether they get the client's `Host` header.
        pass_host_header: bool,
    },
}

/// One instance behind a load balancer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "TraefikServer")]
pub struct Server {
    /// `http://HOST:PORT`.
    pub url: String,
}

/// A step between a router and its service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "TraefikMiddleware")]
pub enum Middleware {
    /// Tries another instance if a request could not be sent.
    Retry {
        /// The maximum number of attempts.
        attempts: u32,
    },
}
