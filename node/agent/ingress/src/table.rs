//! One configuration, indexed for requests.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use ipnet::IpNet;

use crate::backend::Backend;
use crate::config::{Challenge, Config};
use crate::limits;
use crate::refusal::Refusal;

/// The routes and settings of one configuration.
#[derive(Debug, Default)]
pub(crate) struct Table {
    hosts: HashMap<String, Host>,
    /// By service and address, so that a service never inherits the connections of another.
    backends: HashMap<(String, String), Arc<Backend>>,
    challenges: Vec<Challenge>,
    trusted_proxies: Vec<IpNet>,
    pub https_port: u16,
    pub max_body_bytes: u64,
    pub response_timeout: Duration,
}

/// The routes of one host name.
#[derive(Debug, Default)]
pub(crate) struct Host {
    /// Whether any route has `tls`. Browsers send a host's cookies to all of its paths.
    pub requires_tls: bool,
    /// Longest path first.
    targets: Vec<Target>,
}

/// The instances of one route.
#[derive(Debug)]
pub(crate) struct Target {
    path: String,
    backends: Vec<Arc<Backend>>,
    next: AtomicUsize,
}

impl Table {
    /// Instances that are also in `previous` keep their connections and their failures.
    pub fn new(config: &Config, previous: &Table) -> Table {
        let range = |it: &String| (it.parse().ok()).or(it.parse::<IpAddr>().ok().map(IpNet::from));
        let https = config.https.first().and_then(|it| it.parse().ok());
        let mut table = Table {
            challenges: config.challenges.clone(),
            trusted_proxies: config.trusted_proxies.iter().filter_map(range).collect(),
            https_port: https.map_or(443, |it: SocketAddr| it.port()),
            max_body_bytes: match config.max_body_bytes {
                Some(0) => u64::MAX,
                bytes => bytes.unwrap_or(limits::INGRESS_BODY_BYTES),
            },
            response_timeout: (config.response_timeout_ms)
                .map_or(limits::INGRESS_RESPONSE, Duration::from_millis),
            ..Table::default()
        };
        for route in &config.routes {
            let backends = route.backends.iter().map(|address| {
                let key = (route.service.clone(), address.clone());
                let known = previous.backends.get(&key).cloned();
                let create = || known.unwrap_or_else(|| Backend::new(address.clone()));
                Arc::clone(table.backends.entry(key).or_insert_with(create))
            });
            let target = Target {
                path: route.path.clone(),
                backends: backends.collect(),
                next: AtomicUsize::new(0),
            };
            let host = table.hosts.entry(route.host.clone()).or_default();
            host.requires_tls |= route.tls;
            let at = (host.targets).partition_point(|it| it.path.len() >= route.path.len());
            host.targets.insert(at, target);
        }
        table
    }

    /// Sorted, so that an unchanged list does not wake the agent.
    pub fn suspects(&self) -> Vec<crate::outcomes::Suspect> {
        let mut all = Vec::from_iter(
            self.backends
                .iter()
                .filter_map(|((service, _), it)| it.suspect(service)),
        );
        all.sort();
        all
    }

    pub fn host(&self, name: &str) -> Result<&Host, Refusal> {
        self.hosts.get(name).ok_or(Refusal::NoRoute)
    }

    /// The answer to the ACME challenge at a path.
    pub fn challenge(&self, path: &str) -> Option<&str> {
        let token = path.strip_prefix("/.well-known/acme-challenge/")?;
        let found = self.challenges.iter().find(|it| it.token == token)?;
        Some(&found.key_authorization)
    }

    pub fn trusts(&self, client: IpAddr) -> bool {
        self.trusted_proxies.iter().any(|it| it.contains(&client))
    }
}

impl Host {
    /// The route with the longest prefix of whole segments.
    pub fn target(&self, path: &str) -> Result<&Target, Refusal> {
        if let Some(only) = self.targets.first().filter(|it| it.path.is_empty()) {
            return Ok(only);
        }
        let path = decode(path);
        // An instance could resolve such a path to one outside its route.
        let mut segments = path.split(|byte| b"/\\;".contains(byte));
        if segments.any(|it| it == b"." || it == b"..") {
            return Err(Refusal::Malformed("the path has a `.` or `..` segment"));
        }
        let matches = |target: &&Target| {
            let rest = path.strip_prefix(target.path.as_bytes());
            matches!(rest, Some([] | [b'/', ..]))
        };
        self.targets.iter().find(matches).ok_or(Refusal::NoRoute)
    }
}

impl Target {
    /// The next instance that is neither suspended nor `avoided`, or simply the next one.
    pub fn pick(&self, avoided: Option<&Arc<Backend>>) -> Result<Arc<Backend>, Refusal> {
        let (count, next) = (self.backends.len(), self.next.fetch_add(1, Relaxed));
        let at = |step: usize| &self.backends[next.wrapping_add(step) % count];
        if count == 0 {
            return Err(Refusal::NoInstance);
        }
        let is_good =
            |it| avoided.is_none_or(|bad| !Arc::ptr_eq(bad, it)) && !Backend::is_suspended(it);
        let skipped = (0..count).position(|step| is_good(at(step))).unwrap_or(0);
        self.next.fetch_add(skipped, Relaxed);
        Ok(Arc::clone(at(skipped)))
    }
}

/// Decodes percent escapes and merges repeated slashes.
fn decode(path: &str) -> Vec<u8> {
    let digit = |byte: &u8| char::from(*byte).to_digit(16);
    let (mut rest, mut decoded) = (path.as_bytes(), Vec::with_capacity(path.len()));
    while let [first, tail @ ..] = rest {
        let mut byte = *first;
        rest = tail;
        if let (b'%', [high, low, tail @ ..]) = (byte, tail)
            && let Some((high, low)) = digit(high).zip(digit(low))
        {
            (byte, rest) = ((high * 16 + low) as u8, tail);
        }
        if byte != b'/' || decoded.last() != Some(&b'/') {
            decoded.push(byte);
        }
    }
    decoded
}
