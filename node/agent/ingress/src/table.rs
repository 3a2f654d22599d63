//! One configuration, indexed for requests.

use std::collections::{HashMap, HashSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use crate::access::Log;
use crate::backend::Backend;
use crate::basic_auth::Users;
use crate::client_address::Proxies;
use crate::config::{Cause, Challenge, Config, Options, Problem, Route};
use crate::limits;
use crate::paths::{Pattern, decode, refuse_dots};
use crate::refusal::Refusal;
use crate::rewrite::Regexes;
use crate::rules::{Policy, Rules};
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
    /// The headers that authentication sets, by service. An instance may trust them on the
    /// service's unprotected routes too.
    identity_headers: HashMap<String, HashSet<http::HeaderName>>,
    pub proxies: Proxies,
    regexes: Regexes,
    pub https_port: u16,
}

/// The routes of one host name.
#[derive(Debug, Default)]
pub(crate) struct Host {
    /// Whether any route has `tls`. Browsers send a host's cookies to all of its paths.
    pub requires_tls: bool,
    is_closed: bool,
    /// Longest path first.
    targets: Vec<Target>,
}

/// The instances of one route.
#[derive(Debug, Default)]
pub(crate) struct Target {
    pub rules: Arc<Rules>,
    is_protected: bool,
    priority: Option<u32>,
    /// The instances of its authentication service.
    approver: Option<Box<Target>>,
    backends: Vec<Arc<Backend>>,
    next: AtomicUsize,
}

impl Table {
    /// Instances that are also in `previous` keep their connections and their failures.
    pub fn new(config: &Config, previous: &Table) -> Table {
        let https = config.https.first().and_then(|it| it.parse().ok());
        let options = config.routes.iter().flat_map(|it| &it.options);
        let rewrites = options.flat_map(|it| it.before_auth.iter().chain(&it.after_auth));
        let mut table = Table {
            protections: crate::protection::digests(&config.routes),
            challenges: config.challenges.clone(),
            proxies: Proxies::new(config),
            regexes: Regexes::new(rewrites, &previous.regexes),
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
            let names = route.options.iter().flat_map(|it| {
                let approved = it.forward_auth.iter().flat_map(|it| &it.headers);
                approved.chain(&it.user_header)
            });
            for name in names.filter_map(|it| crate::headers::settable(it)) {
                let own = table.identity_headers.entry(route.service.clone());
                own.or_default().insert(name);
            }
        }
        let defaults = Options::default();
        for route in &config.routes {
            let options = route.options.as_deref().unwrap_or(&defaults);
            let target = Target {
                rules: Arc::new(table.rules(config, route, options, previous)),
                is_protected: options.is_protected(),
                priority: options.priority,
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
            host.is_closed |= options.is_closed;
            let own = target.pattern().specificity();
            let at = (host.targets).partition_point(|it| it.pattern().specificity() >= own);
            host.targets.insert(at, target);
        }
        table.hosts.values_mut().for_each(Host::remove_outranked);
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
            true => Policy::new(options, &rules, users.cloned(), &self.regexes),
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
        match self.hosts.get(name).or_else(wildcard) {
            Some(host) if host.is_closed => Err(Refusal::Misconfigured),
            found => found.ok_or(Refusal::NoRoute),
        }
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

    /// The answer to the ACME challenge at a path.
    pub fn challenge(&self, path: &str) -> Option<&str> {
        let token = path.strip_prefix("/.well-known/acme-challenge/")?;
        let found = self.challenges.iter().find(|it| it.token == token)?;
        Some(&found.key_authorization)
    }
}

impl Host {
    /// Removes each route that a protected route covers with at least the same priority.
    /// Unprotected routes never outrank another, so a priority cannot bypass access control.
    fn remove_outranked(&mut self) {
        let ranked = self.targets.iter().filter(|it| it.is_protected);
        let ranked = Vec::from_iter(ranked.filter_map(|it| Some((it.priority?, it.rules.clone()))));
        self.targets.retain(|own| {
            !ranked.iter().any(|(priority, rules)| {
                own.priority.is_some_and(|it| it <= *priority)
                    && Pattern::of(&rules.path).covers(own.pattern())
            })
        });
    }

    /// The route with the longest path that matches.
    pub fn target(&self, path: &str) -> Result<&Target, Refusal> {
        if let Some(only) = self.targets.first().filter(|it| it.rules.path.is_empty()) {
            return Ok(only);
        }
        let decoded = decode(path);
        refuse_dots(&decoded)?;
        for target in &self.targets {
            if target.pattern().matches(path, &decoded) {
                return Ok(target);
            }
            if target.is_protected && target.pattern().resembles(&decoded) {
                return Err(Refusal::Malformed(
                    "the path is another spelling of a protected path",
                ));
            }
        }
        Err(Refusal::NoRoute)
    }
}

impl Target {
    fn pattern(&self) -> Pattern<'_> {
        Pattern::of(&self.rules.path)
    }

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
        Table::new(
            &Config {
                routes,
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
    fn patterns_match_characters_or_one_path_and_priorities_only_protect() {
        let ranked = |path, priority, allow: &[&str]| {
            route("a", path).with_options(Options {
                priority: Some(priority),
                allow: allow.iter().map(|it| (*it).to_owned()).collect(),
                ..Options::default()
            })
        };
        let mut routes = vec![
            ranked("", 99, &[]),
            ranked("/adm*", 5, &["::1"]),
            ranked("/adm/low*", 5, &[]),
            ranked("/adm/high/*", 6, &[]),
            ranked("/adm$", 6, &[]),
            ranked("/one$", 1, &["::1"]),
        ];
        let open = table(routes.clone());
        for (path, expected) in [
            ("/admin", Some("/adm*")),
            ("/adm", Some("/adm$")),
            ("/adm/low", Some("/adm*")),
            ("/adm/high/a", Some("/adm/high/*")),
            ("/adm/high%2Fa", Some("/adm*")),
            ("//%6fne", Some("/one$")),
            ("/one/a", Some("")),
            ("/ADMin", None),
            ("/one;a", None),
        ] {
            let target = open.host("a").unwrap().target(path).ok();
            assert_eq!(target.map(|it| &*it.rules.path), expected, "{path}");
        }
        routes.push(route("a", "/closed").with_options(Options {
            is_closed: true,
            ..Options::default()
        }));
        assert_eq!(table(routes).host("a").err(), Some(Refusal::Misconfigured));
    }
}
