//! Finds the instances that this agent's published ports and ingress cannot use, from failed traffic and from probes.
//!
//! A path that has worked is probed until it works again, even if its clients have given up. One that has only ever
//! been refused counts while clients keep trying it, and not at all while another path of the service serves clients.

use std::collections::{BTreeMap, BTreeSet};

use shoal_api::HostPort;

use crate::listeners::{Config, Status};
use crate::probes::is_refusal;
use crate::protocol::Failure;
use crate::{explain_failure, http, limits};

/// What this agent has learned about its paths.
#[derive(Debug, Default)]
pub(crate) struct Paths {
    /// By service and path. It outlives the instances.
    history: BTreeMap<(String, Name), History>,
    /// The addresses that are probed because a client has failed.
    suspected: BTreeSet<String>,
}

/// The result of [`Paths::judge`].
#[derive(Debug, Default)]
pub(crate) struct Verdict {
    /// One for each service that has any.
    pub failures: Vec<Failure>,
    /// The addresses that have never had a listener, although their service works.
    pub unused: BTreeSet<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Name {
    Port(u32),
    Route(String, String),
}

/// The strongest evidence so far that a path works.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum History {
    #[default]
    Nothing,
    AcceptedProbe,
    AcceptedClient,
}

#[derive(Debug)]
struct Path {
    history: History,
    addresses: Vec<String>,
}

impl Paths {
    /// Adds the instances to probe to `config`. `status` includes the findings of the ingress.
    pub fn judge(
        &mut self,
        config: &mut Config,
        hosts: &[http::Route],
        status: &Status,
    ) -> Verdict {
        let services = self.learn(config, hosts, status);
        let (before, mut verdict) = (std::mem::take(&mut self.suspected), Verdict::default());
        let suspects = BTreeSet::from_iter(
            (status.suspects.iter())
                .map(|it| (&it.service, &it.address, it.accepts, it.is_repeated)),
        );
        for (service, paths) in &services {
            let best = paths.iter().map(|it| it.history).max().unwrap_or_default();
            let (mut failures, mut is_in_doubt) = (Vec::new(), false);
            let all = paths.iter();
            for (path, address) in all.flat_map(|it| it.addresses.iter().map(move |to| (it, to))) {
                let is =
                    |accepts, repeated| suspects.contains(&(service, address, accepts, repeated));
                let refuses = is(false, false) || is(false, true);
                let error = status.unreachable.get(address);
                let is_unused =
                    path.history == History::Nothing && error.is_none_or(|it| is_refusal(it));
                if refuses || (!is_unused && error.is_some() && before.contains(address)) {
                    self.suspected.insert(address.clone());
                }
                if is_unused && error.is_some() && best > History::Nothing {
                    verdict.unused.insert(address.clone());
                }
                is_in_doubt |= refuses && best == History::Nothing;
                let counts = match is_unused {
                    true => is(false, true) && best < History::AcceptedClient,
                    false => self.suspected.contains(address),
                };
                if let Some(error) = error.filter(|_| counts) {
                    let is_minor = is_unused && best > History::Nothing;
                    failures.push((is_minor, explain_failure(address, error)));
                } else if is(true, false) || is(true, true) {
                    failures.push((false, format!("gets only errors or no response from {address}: the program may hang, or lack a dependency")));
                }
            }
            if is_in_doubt {
                // Probes the service's other paths, because their clients may all use other agents.
                let firsts = paths.iter().filter_map(|it| it.addresses.first());
                let others = firsts.filter(|it| !self.suspected.contains(*it));
                config.probed.extend(others.cloned());
            }
            let worst = failures.into_iter().min();
            verdict
                .failures
                .extend(worst.map(|(is_unused, error)| Failure {
                    service: service.clone(),
                    error,
                    is_unused,
                    ..Failure::default()
                }));
        }
        config.suspected = self.suspected.iter().cloned().collect();
        verdict.failures.truncate(limits::ROUTES_FAILURES);
        verdict
    }

    /// Updates the history, and returns the TCP paths of each service.
    fn learn(
        &mut self,
        config: &Config,
        hosts: &[http::Route],
        status: &Status,
    ) -> BTreeMap<String, Vec<Path>> {
        let tcp = config.routes.iter();
        let tcp = tcp.filter(|route| route.listener.as_ref().is_none_or(|it| !it.omits_tcp));
        let published = tcp.map(|route| {
            let backends = route.backends.iter();
            let addresses = backends.map(|it| HostPort::new(&it.host, it.port as u16).to_string());
            (&route.service, Name::Port(route.port), addresses.collect())
        });
        let hosted = hosts.iter().map(|route| {
            let name = Name::Route(route.host.clone(), route.path.clone());
            (
                &route.service,
                name,
                Vec::from_iter(route.instances().cloned()),
            )
        });
        let reached = status.reached.iter().map(|it| (it, History::AcceptedProbe));
        let served = status.served.iter().map(|it| (it, History::AcceptedClient));
        let mut current = BTreeMap::from_iter(reached);
        current.extend(served);
        let (before, mut all) = (
            std::mem::take(&mut self.history),
            BTreeMap::<_, Vec<_>>::new(),
        );
        for (service, name, addresses) in published.chain(hosted) {
            let key = (service.clone(), name);
            let known = addresses.iter().filter_map(|it| current.get(it));
            let history = known.chain(before.get(&key)).max().copied();
            let history = history.unwrap_or_default();
            self.history.insert(key, history);
            let path = Path { history, addresses };
            all.entry(service.clone()).or_default().push(path);
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use shoal_ingress::outcomes::Suspect;

    use super::*;

    const REFUSED: &str = "connection refused";

    /// The ports of the one instance of `/web`.
    struct World(Paths, &'static [&'static str]);

    /// A client's experience: none, one failed connection, several, or only errors.
    #[derive(Clone, Copy, PartialEq)]
    enum Clients {
        Absent,
        Stray,
        Refused,
        Failed,
    }

    impl World {
        /// Judges the first port. Returns the severity, and the numbers of suspected, probed and unused addresses.
        fn judge(
            &mut self,
            clients: Clients,
            error: &str,
            mut status: Status,
        ) -> (&'static str, [usize; 3]) {
            let routes = self.1.iter().enumerate().map(|(at, address)| http::Route {
                service: "/web".to_owned(),
                host: at.to_string(),
                backends: vec![(*address).to_owned()],
                ..Default::default()
            });
            let address = self.1[0].to_owned();
            status
                .suspects
                .extend((clients != Clients::Absent).then(|| Suspect {
                    service: "/web".to_owned(),
                    address: address.clone(),
                    accepts: clients == Clients::Failed,
                    is_repeated: clients == Clients::Refused,
                }));
            status
                .unreachable
                .extend((!error.is_empty()).then(|| (address, error.to_owned())));
            let mut config = Config::default();
            let verdict = self.0.judge(&mut config, &Vec::from_iter(routes), &status);
            let failure = verdict.failures.first();
            let severity = failure.map_or("", |it| if it.is_unused { "warning" } else { "error" });
            (
                severity,
                [
                    config.suspected.len(),
                    config.probed.len(),
                    verdict.unused.len(),
                ],
            )
        }

        fn see(&mut self, clients: Clients, error: &str) -> (&'static str, [usize; 3]) {
            self.judge(clients, error, Status::default())
        }
    }

    fn served(address: &str) -> Status {
        Status {
            served: vec![address.to_owned()],
            ..Status::default()
        }
    }

    #[test]
    fn a_path_that_has_worked_is_reported_while_probes_confirm_a_failed_connection() {
        let mut world = World(Paths::default(), &["old:80", "old:90"]);
        world.judge(Clients::Absent, "", served("old:80"));
        world.1 = &["new:80", "new:90"];
        assert_eq!(world.see(Clients::Absent, REFUSED), ("", [0, 0, 0]));
        assert_eq!(world.see(Clients::Stray, ""), ("", [1, 0, 0]));
        let found = world.judge(Clients::Absent, REFUSED, served("new:90"));
        assert_eq!(found, ("error", [1, 0, 0]));
        assert_eq!(world.see(Clients::Absent, ""), ("", [0, 0, 0]));
        assert_eq!(world.see(Clients::Failed, ""), ("error", [0, 0, 0]));
    }

    #[test]
    fn the_only_port_is_reported_while_clients_try_it() {
        let mut world = World(Paths::default(), &["a:80"]);
        assert_eq!(world.see(Clients::Stray, REFUSED), ("", [1, 0, 0]));
        assert_eq!(world.see(Clients::Refused, REFUSED), ("error", [1, 0, 0]));
        assert_eq!(world.see(Clients::Absent, REFUSED), ("", [0, 0, 0]));
    }

    #[test]
    fn a_port_that_never_had_a_listener_is_no_error_beside_one_that_works() {
        let mut world = World(Paths::default(), &["a:443", "a:80"]);
        assert_eq!(world.see(Clients::Stray, REFUSED), ("", [1, 1, 0]));
        let reached = Status {
            reached: vec!["a:80".to_owned()],
            ..Status::default()
        };
        let found = world.judge(Clients::Refused, REFUSED, reached);
        assert_eq!(found, ("warning", [1, 0, 1]));
        let found = world.judge(Clients::Refused, REFUSED, served("a:80"));
        assert_eq!(found, ("", [1, 0, 1]));
        assert_eq!(world.see(Clients::Absent, REFUSED), ("", [0, 0, 1]));
        assert_eq!(world.see(Clients::Stray, "timed out"), ("error", [1, 0, 0]));
    }
}
