//! One configuration, indexed for requests.

use std::collections::{HashMap, HashSet};
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use http::HeaderMap;
use ipnet::IpNet;

use crate::access::Log;
use crate::backend::Backend;
use crate::basic_auth::Users;
use crate::config::{Cause, Challenge, Config, Options, Problem, Route};
use crate::limits;
use crate::refusal::Refusal;
use crate::rules::{Policy, Rules, decode, range};
use crate::silent::SilentInstances;
use crate::sticky::{Affinity, Sticky};
use crate::traffic::Traffic;

/// The routes and settings of one configuration.
#[derive(Debug, Default)]
pub(crate) struct Table {
    hosts: HashMap<String, Host>,
    /// By service and address, so that a service never inherits the connections of another.
    pub backends: HashMap<(String, String), Arc<Backend>>,
    /// By service.
    pub traffic: HashMap<String, Arc<Traffic>>,
    /// The [digest](crate::protection) of each service.
    pub protections: std::collections::BTreeMap<String, u64>,
    /// By service.
    logs: HashMap<String, Arc<Log>>,
    /// The valid password files, by name.
    users: HashMap<String, Arc<Users>>,
    /// The routes that refuse all requests.
    pub problems: Vec<Problem>,
    challenges: Vec<Challenge>,
    /// By service. Its program may trust them on its unprotected routes too.
    identity_headers: HashMap<String, HashSet<http::HeaderName>>,
    trusted_proxies: Vec<IpNet>,
    pub https_port: u16,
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
#[derive(Debug, Default)]
pub(crate) struct Target {
    pub rules: Arc<Rules>,
    is_protected: bool,
    /// The instances of its authentication service.
    approver: Option<Box<Target>>,
    backends: Vec<Arc<Backend>>,
    next: AtomicUsize,
}

impl Table {
    /// Instances that are also in `previous` keep their connections and their failures.
    pub fn new(config: &Config, previous: &Table) -> Table {
        let https = config.https.first().and_then(|it| it.parse().ok());
        let mut table = Table {
            protections: crate::protection::digests(&config.routes),
            challenges: config.challenges.clone(),
            trusted_proxies: config
                .trusted_proxies
                .iter()
                .filter_map(|it| range(it))
                .collect(),
            https_port: https.map_or(443, |it: SocketAddr| it.port()),
            ..Table::default()
        };
        for file in &config.password_files {
            let known = previous.users.get(&file.name);
            let known = known.filter(|it| it.htpasswd == file.htpasswd).cloned();
            if let Some(users) = known.or_else(|| Users::parse(&file.htpasswd).map(Arc::new)) {
                table.users.insert(file.name.clone(), users);
            }
        }
        for route in &config.routes {
            if let Some(auth) = route
                .options
                .as_ref()
                .and_then(|it| it.forward_auth.as_ref())
            {
                let names = table
                    .identity_headers
                    .entry(route.service.clone())
                    .or_default();
                names.extend(
                    auth.headers
                        .iter()
                        .filter_map(|it| crate::headers::settable(it)),
                );
            }
        }
        let defaults = Options::default();
        for route in &config.routes {
            let options = route.options.as_deref().unwrap_or(&defaults);
            let target = Target {
                rules: Arc::new(table.rules(config, route, options, previous)),
                is_protected: options.is_protected(),
                approver: options.forward_auth.as_ref().map(|it| {
                    Box::new(Target {
                        backends: table.instances(&it.service, it.backends.iter(), previous),
                        ..Target::default()
                    })
                }),
                backends: table.instances(&route.service, route.instances(), previous),
                next: AtomicUsize::new(0),
            };
            let host = table.hosts.entry(route.host.clone()).or_default();
            host.requires_tls |= route.tls;
            let at = (host.targets).partition_point(|it| it.rules.path.len() >= route.path.len());
            host.targets.insert(at, target);
        }
        table
    }

    fn instances<'a>(
        &mut self,
        service: &str,
        addresses: impl Iterator<Item = &'a String>,
        previous: &Table,
    ) -> Vec<Arc<Backend>> {
        let backends = addresses.map(|address| {
            let key = (service.to_owned(), address.clone());
            keep(&mut self.backends, &previous.backends, key, || {
                Backend::new(address.clone())
            })
        });
        backends.collect()
    }

    fn rules(
        &mut self,
        config: &Config,
        route: &Route,
        options: &Options,
        previous: &Table,
    ) -> Rules {
        let Route {
            service,
            host,
            path,
            ..
        } = route;
        let is_logged = !options.no_access_log && !config.access_logs.is_empty();
        let new_log = || Log::new(&config.access_logs, service);
        let mut rules = Rules {
            service: service.clone(),
            host: host.clone(),
            path: path.clone(),
            is_approver: false,
            identity_headers: self
                .identity_headers
                .get(service)
                .into_iter()
                .flatten()
                .cloned()
                .collect(),
            is_grpc: options.grpc,
            max_body_bytes: match options.max_body_bytes.or(config.max_body_bytes) {
                Some(0) => u64::MAX,
                bytes => bytes.unwrap_or(limits::INGRESS_BODY_BYTES),
            },
            response_timeout: (options.response_timeout_ms.or(config.response_timeout_ms))
                .map_or(limits::INGRESS_RESPONSE, Duration::from_millis),
            traffic: keep(
                &mut self.traffic,
                &previous.traffic,
                service.clone(),
                Arc::default,
            ),
            log: is_logged.then(|| keep(&mut self.logs, &previous.logs, service.clone(), new_log)),
            sticky: options
                .sticky
                .then(|| Sticky::new(&config.sticky_key, route)),
            policy: None,
        };
        let users = options
            .basic_auth
            .as_ref()
            .and_then(|it| self.users.get(it));
        let policy = match options.is_protected() || route.protected_backends.is_empty() {
            true => Policy::new(options, &rules, users.cloned()),
            false => Err("this agent does not know its protection".to_owned()),
        };
        match policy {
            Ok(policy) => rules.policy = Some(policy),
            Err(why) => self.problems.push(Problem {
                port: 0,
                error: format!("{host}{path} answers 503: {why}"),
                cause: Cause::Route.into(),
            }),
        }
        rules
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

    /// The addresses of the instances that have accepted a client.
    pub fn served(&self) -> Vec<String> {
        let all = self.backends.values();
        let all = all.filter(|it| it.outcomes.has_accepted());
        let mut all = Vec::from_iter(all.map(|it| it.address.clone()));
        all.sort();
        all
    }

    /// A name with routes of its own never uses those of a wildcard.
    pub fn host(&self, name: &str) -> Result<&Host, Refusal> {
        let wildcard = || {
            let (_, parent) = name.split_once('.').filter(|it| !it.0.is_empty())?;
            self.hosts.get(&format!("*.{parent}"))
        };
        self.hosts
            .get(name)
            .or_else(wildcard)
            .ok_or(Refusal::NoRoute)
    }

    /// The current instances of the route that admitted a request. A retry must not reach another route.
    pub fn target(&self, rules: &Rules) -> Result<&Target, Refusal> {
        let mut targets = self
            .hosts
            .get(&rules.host)
            .into_iter()
            .flat_map(|it| &it.targets);
        let found =
            targets.find(|it| it.rules.path == rules.path && it.rules.service == rules.service);
        let found = found.ok_or(Refusal::NoRoute)?;
        match rules.is_approver {
            true => found.approver.as_deref().ok_or(Refusal::NoApprover),
            false => Ok(found),
        }
    }

    /// The last address in a rewritten request's chain that is not a trusted proxy. `::` if that one is invalid.
    pub fn client(&self, peer: IpAddr, headers: &HeaderMap) -> IpAddr {
        if !self.trusts(peer) {
            return peer;
        }
        let (mut client, chain) = (peer, headers.get("x-forwarded-for").into_iter());
        for hop in chain.flat_map(|it| it.as_bytes().rsplit(|byte| *byte == b',')) {
            let hop = str::from_utf8(hop).unwrap_or_default().trim();
            let with_port = |_| hop.parse::<SocketAddr>().map(|it| it.ip());
            let Ok(address) = hop.parse::<IpAddr>().or_else(with_port) else {
                return Ipv6Addr::UNSPECIFIED.into();
            };
            client = address.to_canonical();
            if !self.trusts(client) {
                break;
            }
        }
        client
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
        if let Some(only) = self.targets.first().filter(|it| it.rules.path.is_empty()) {
            return Ok(only);
        }
        let path = decode(path);
        // An instance could resolve such a path to one outside its route.
        let mut segments = path.split(|byte| b"/\\;".contains(byte));
        if segments.any(|it| it == b"." || it == b"..") {
            return Err(Refusal::Malformed("the path has a `.` or `..` segment"));
        }
        for target in &self.targets {
            let prefix = &target.rules.path;
            if matches!(path.strip_prefix(prefix.as_bytes()), Some([] | [b'/', ..])) {
                return Ok(target);
            }
            if target.is_protected && resembles(&path, prefix) {
                return Err(Refusal::Malformed(
                    "the path is another spelling of a protected path",
                ));
            }
        }
        Err(Refusal::NoRoute)
    }
}

impl Target {
    /// The next instance, preferably one that is not suspended or `avoided`. A `silent` one is the last resort. An
    /// affinity sets the order.
    pub fn pick(
        &self,
        affinity: Option<Affinity>,
        avoided: Option<&Arc<Backend>>,
        silent: &SilentInstances,
    ) -> Result<Arc<Backend>, Refusal> {
        let (count, next) = (self.backends.len(), self.next.fetch_add(1, Relaxed));
        let at = |step: usize| &self.backends[next.wrapping_add(step) % count];
        if count == 0 {
            return Err(Refusal::NoInstance);
        }
        let answers = |it: &Arc<Backend>| !silent.contains(&it.address);
        let is_good = |it: &Arc<Backend>| {
            avoided.is_none_or(|bad| !Arc::ptr_eq(bad, it)) && !it.is_suspended() && answers(it)
        };
        if let Some((sticky, affinity)) = self.rules.sticky.as_ref().zip(affinity)
            && let Some(index) = sticky.choose(affinity, |index| is_good(&self.backends[index]))
        {
            return Ok(Arc::clone(&self.backends[index]));
        }
        let skipped = (0..count).position(|step| is_good(at(step)));
        let skipped = skipped.or_else(|| (0..count).position(|step| answers(at(step))));
        let skipped = skipped.unwrap_or(0);
        self.next.fetch_add(skipped, Relaxed);
        Ok(Arc::clone(at(skipped)))
    }
}

/// The value for a key, which is taken from the previous table if that has one.
fn keep<K: Eq + std::hash::Hash, V>(
    current: &mut HashMap<K, Arc<V>>,
    previous: &HashMap<K, Arc<V>>,
    key: K,
    create: impl FnOnce() -> Arc<V>,
) -> Arc<V> {
    let known = previous.get(&key).cloned();
    Arc::clone(
        current
            .entry(key)
            .or_insert_with(|| known.unwrap_or_else(create)),
    )
}

/// Whether a decoded path is below `prefix` for a server that ignores case or `;parameters`, or splits at backslashes.
fn resembles(path: &[u8], prefix: &str) -> bool {
    let segments = path.split(|byte| b"/\\".contains(byte));
    let names = segments.filter_map(|it| it.split(|byte| *byte == b';').next());
    let mut names = names.filter(|it| !it.is_empty());
    let mut wanted = prefix.split('/').skip(1).map(str::as_bytes);
    wanted.all(|wanted| {
        names
            .next()
            .is_some_and(|it| it.eq_ignore_ascii_case(wanted))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn route(host: &str, path: &str) -> Route {
        Route {
            host: host.to_owned(),
            path: path.to_owned(),
            backends: vec!["a:1".to_owned()],
            ..Route::default()
        }
    }

    fn table(routes: Vec<Route>) -> Table {
        let trusted_proxies = vec!["10.0.0.0/8".to_owned()];
        Table::new(
            &Config {
                routes,
                trusted_proxies,
                ..Config::default()
            },
            &Table::default(),
        )
    }

    #[test]
    fn a_wildcard_matches_one_label_of_names_without_routes() {
        let table = table(vec![route("*.a.test", ""), route("b.a.test", "/b")]);
        let serves = |name: &str| table.host(name).is_ok_and(|it| it.target("/").is_ok());
        assert!(serves("c.a.test"));
        assert!(
            !["b.a.test", "a.test", ".a.test", "d.c.a.test"]
                .into_iter()
                .any(serves)
        );
    }

    #[test]
    fn a_route_with_broken_protection_keeps_its_path_and_serves_nothing() {
        let protect = |options| route("a", "/admin").with_options(options);
        let missing = protect(Options {
            basic_auth: Some("absent".to_owned()),
            ..Options::default()
        });
        let invalid = protect(Options {
            allow: vec!["office".to_owned()],
            ..Options::default()
        });
        let unknown = Route {
            options: None,
            ..missing.clone()
        };
        for protected in [missing.clone(), invalid, unknown] {
            assert!(protected.backends.is_empty(), "version 0.3.0 reads these");
            let table = table(vec![route("a", ""), protected]);
            let target = table.host("a").unwrap().target("//%61dmin/a").unwrap();
            assert!(target.rules.policy.is_none() && table.problems.len() == 1);
        }
        let table = table(vec![route("a", ""), missing]);
        for path in ["/Admin", "/admin;a/b", "/;/admin", "/admin%5ca"] {
            assert!(table.host("a").unwrap().target(path).is_err(), "{path}");
        }
    }

    #[test]
    fn a_silent_instance_is_picked_only_if_all_are() {
        let mut route = route("a", "");
        route.backends = ["a:1", "b:1", "c:1"].map(str::to_owned).into();
        let (table, silent) = (table(vec![route]), SilentInstances::default());
        let target = table.host("a").unwrap().target("/").unwrap();
        let picks = |avoided| {
            let picks = (0..3).map(|_| target.pick(None, avoided, &silent).unwrap());
            String::from_iter(picks.map(|it| it.address[..1].to_owned()))
        };
        let marks = ["a:1", "b:1", "b:1"].map(|it| silent.mark(it));
        assert_eq!(picks(None), "ccc");
        assert_eq!(picks(target.backends.last()), "ccc", "a retry");
        let last = silent.mark("c:1");
        assert_eq!(picks(None), "abc");
        let [first, one_of_two, _kept] = marks;
        drop((first, one_of_two, last));
        assert_eq!(picks(None), "aca");
    }

    #[test]
    fn only_trusted_proxies_name_the_client() {
        for (peer, chain, client) in [
            ("192.0.2.1", "192.0.2.2", "192.0.2.1"),
            ("10.0.0.1", "192.0.2.3, 192.0.2.2:80, 10.0.0.1", "192.0.2.2"),
            ("10.0.0.1", "192.0.2.3, unknown, 10.0.0.1", "::"),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert("x-forwarded-for", chain.parse().unwrap());
            let found = table(Vec::new()).client(peer.parse().unwrap(), &headers);
            assert_eq!(found.to_string(), client);
        }
    }
}
