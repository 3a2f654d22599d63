//! Reads the published ports and host names in a service's stored definition.

use std::collections::BTreeMap;

use serde_json::Value;
use shoal_api::extension::Exposure;
use shoal_api::service::Constraint;
use shoal_api::{AgentInfo, ServiceSpec};

/// The exposed ports of one definition, by name.
pub type Exposures = BTreeMap<String, Exposure>;

/// The ports of a definition that are published, have host names or are in a serverset.
pub fn exposures(spec: &ServiceSpec) -> Exposures {
    let decoded = shoal_workload::Decoded::of(spec);
    let ports = decoded.exposures().iter();
    ports
        .filter(|(_, port)| port.is_routed())
        .cloned()
        .collect()
}

/// The agents that `publish_on` selects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Selection(Option<Vec<Constraint>>);

impl Selection {
    /// Parses constraints. An invalid one selects no agent, so that it never exposes a service more widely.
    pub fn of<'a>(constraints: impl IntoIterator<Item = &'a Vec<String>>) -> Selection {
        let parse = |words: &Vec<String>| shoal_marathon::constraint(&Value::from(words.clone()));
        Selection(constraints.into_iter().map(|it| parse(it).ok()).collect())
    }

    /// Whether it selects every agent, present or future.
    pub fn is_everywhere(&self) -> bool {
        self.0.as_ref().is_some_and(Vec::is_empty)
    }

    /// A test for agents. Creating it compiles the patterns.
    pub fn filter(&self) -> impl Fn(&AgentInfo) -> bool {
        let filter = self.0.as_deref().map(shoal_builtin::agent_filter);
        move |agent| filter.as_ref().is_some_and(|filter| filter(agent))
    }
}

/// One entry of `hostnames`. Neither part can contain a quote.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Location {
    /// The host name or wildcard, in lower case.
    pub host: String,
    /// A path prefix without a trailing slash, or a path that ends in `*` or `$`. Empty for all paths.
    pub path: String,
}

impl Location {
    /// Reads `shop.example.org`, `shop.example.org/api`, `shop.example.org/api*` or `*.example.org`.
    pub fn parse(entry: &str) -> Option<Location> {
        let has_pattern = shoal_workload::model::has_path_pattern(entry);
        let entry = entry.strip_suffix('/').unwrap_or(entry);
        let (host, path) = entry.split_at(entry.find('/').unwrap_or(entry.len()));
        let is_segment = |segment: &str| {
            !matches!(segment, "" | "." | "..")
                && (segment.bytes()).all(|it| it.is_ascii_alphanumeric() || b"-._~".contains(&it))
        };
        let text = &path[..path.len() - usize::from(has_pattern)];
        let text = text
            .strip_suffix('/')
            .filter(|_| has_pattern)
            .unwrap_or(text);
        let is_path = path.len() <= crate::limits::ROUTE_PATH_BYTES
            && path != "/*"
            && text.split('/').skip(1).all(is_segment);
        ((is_hostname(host) || is_wildcard(host)) && is_path).then(|| Location {
            host: host.to_ascii_lowercase(),
            path: path.to_owned(),
        })
    }
}

/// Whether a string is a DNS host name. Such a name needs no escaping in a router's rule.
pub fn is_hostname(name: &str) -> bool {
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && !label.starts_with('-')
            && !label.ends_with('-')
            && (label.bytes()).all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
    };
    name.len() <= 253 && name.split('.').all(is_label)
}

/// Whether a string is a wildcard such as `*.example.org`. The star stands for one label, and at least two follow it.
pub fn is_wildcard(name: &str) -> bool {
    let domain = name.strip_prefix("*.");
    name.len() <= 253 && domain.is_some_and(|it| it.contains('.') && is_hostname(it))
}
