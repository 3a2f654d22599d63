//! Chooses how a remote site reaches a master whose address it has learned: directly, or through a *gateway*.
//!
//! The gateways are the addresses in `masters`. They may be the only ones that the site's firewall permits, and each
//! leads to some master, which [relays](crate::relay) to the others.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Mutex, MutexGuard, PoisonError};

use shoal_api::HostPort;
use shoal_auth::purpose::Purpose;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use crate::limits;

/// The gateways of a node, and what it has learned about the paths to masters.
#[derive(Debug, Default)]
pub(crate) struct Gateways {
    addresses: Vec<HostPort>,
    /// By advertised address. At most [`limits::RELAY_PATHS`].
    paths: Mutex<BTreeMap<String, Path>>,
}

#[derive(Clone, Debug)]
enum Path {
    /// This address led to the master itself.
    Direct(HostPort),
    /// This gateway relayed, first at that time.
    Relayed(HostPort, Instant),
    /// A gateway answered at that time, and did not relay.
    Refused(Instant),
}

impl Gateways {
    pub fn new(addresses: Vec<HostPort>) -> Gateways {
        Gateways {
            addresses,
            paths: Mutex::default(),
        }
    }

    /// Whether a dial of this address may use a gateway.
    pub fn can_relay(&self, to: &HostPort) -> bool {
        !self.addresses.is_empty() && !self.addresses.contains(to)
    }

    /// Records that `hop` led to the master with this advertised address.
    pub fn reached(&self, master: String, hop: &HostPort) {
        self.set(master, Path::Direct(hop.clone()));
    }

    /// Records that `hop` has relayed to a master.
    pub fn relayed(&self, master: &HostPort, hop: &HostPort) {
        if self.known_hop(master).as_ref() != Some(hop) {
            let path = Path::Relayed(hop.clone(), Instant::now());
            self.set(master.to_string(), path);
        }
    }

    fn set(&self, master: String, path: Path) {
        let mut paths = self.lock();
        if paths.len() >= limits::RELAY_PATHS {
            paths.clear();
        }
        paths.insert(master, path);
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Path>> {
        self.paths.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn known_hop(&self, to: &HostPort) -> Option<HostPort> {
        match self.lock().get(&to.to_string())? {
            Path::Direct(hop) => Some(hop.clone()),
            Path::Relayed(hop, since) => {
                (since.elapsed() < limits::RELAY_MEMORY).then(|| hop.clone())
            }
            Path::Refused(_) => None,
        }
    }

    /// The addresses to try: the one that worked last, the master's own, and the gateways, `preferred` first.
    fn hops(&self, to: &HostPort, purpose: Purpose, preferred: Option<&HostPort>) -> Vec<HostPort> {
        let path = self.lock().get(&to.to_string()).cloned();
        let is_down = matches!(path, Some(Path::Refused(at)) if at.elapsed() < limits::RELAY_PAUSE);
        // Despite a recent refusal, try the gateways for a tunnel: its master has just asked for
        // it.
        if is_down && purpose != Purpose::Tunnel {
            return vec![to.clone()];
        }
        let known = self.known_hop(to);
        let mut hops = Vec::from_iter(self.addresses.iter().chain([to]).cloned());
        hops.sort_by_key(|it| (Some(it) != known.as_ref(), it != to, Some(it) != preferred));
        hops
    }

    /// Starts an `attempt` through one hop after another, and returns the first success. Attempts overlap, because a
    /// firewall drops packets silently. The caller limits the time.
    ///
    /// # Errors
    /// That of the direct attempt, once all have failed.
    pub async fn race<T: Send + 'static, E: Send + 'static, F>(
        &self,
        (to, purpose): (&HostPort, Purpose),
        preferred: Option<&HostPort>,
        attempt: impl Fn(HostPort) -> F,
        is_unreachable: fn(&E) -> bool,
    ) -> Result<T, E>
    where
        F: Future<Output = Result<T, E>> + Send + 'static,
    {
        let mut waiting = VecDeque::from(self.hops(to, purpose, preferred));
        let mut head_start = self.known_hop(to).map(|_| limits::RELAY_HEAD_START);
        let (mut attempts, mut next, mut direct_error) = (JoinSet::new(), Instant::now(), None);
        let mut has_started_all = false;
        loop {
            tokio::select! {
                () = sleep_until(next), if !waiting.is_empty() => {
                    let hop = waiting.pop_front().expect("it is not empty");
                    let attempt = attempt(hop.clone());
                    attempts.spawn(async move { (hop, attempt.await) });
                    has_started_all |= waiting.is_empty();
                    next = Instant::now() + head_start.take().unwrap_or(limits::RELAY_STAGGER);
                }
                Some(ended) = attempts.join_next() => {
                    match ended.expect("a dial does not panic") {
                        (_, Ok(opened)) => return Ok(opened),
                        (hop, Err(error)) if hop == *to => direct_error = Some(error),
                        // Retry the gateway, which may restart long before the direct attempt times
                        // out.
                        (hop, Err(error)) if is_unreachable(&error) => {
                            waiting.extend(direct_error.is_none().then_some(hop));
                        }
                        (_, Err(_)) => self.set(to.to_string(), Path::Refused(Instant::now())),
                    }
                    if !has_started_all {
                        next = Instant::now();
                    }
                }
                else => return Err(direct_error.expect("the direct attempt has ended")),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn at(host: &str) -> HostPort {
        HostPort::new(host, 1)
    }

    /// Dials the master `m`. A hop succeeds (`+`), is unreachable (`x`), refuses (`!`) or drops packets (`.`).
    /// Returns the attempts with their start in seconds, and whether one succeeded.
    async fn dial(
        gateways: &Gateways,
        purpose: Purpose,
        behaviour: impl Fn(&str, u64) -> char,
    ) -> (String, bool) {
        let (start, tried, master) = (Instant::now(), Mutex::new(String::new()), at("m"));
        let attempt = |to: HostPort| {
            let second = start.elapsed().as_secs();
            *tried.lock().unwrap() += &format!("{}{second} ", to.host);
            let outcome = behaviour(&to.host, second);
            async move {
                match outcome {
                    '+' => Ok(to),
                    '.' => std::future::pending().await,
                    failure => Err(failure),
                }
            }
        };
        let race = gateways.race((&master, purpose), None, attempt, |it| *it == 'x');
        let won = tokio::time::timeout(Duration::from_secs(15), race).await;
        let won = won.ok().and_then(Result::ok);
        match &won {
            Some(hop) if *hop == master => gateways.reached(master.to_string(), hop),
            Some(hop) => gateways.relayed(&master, hop),
            None => {}
        }
        (tried.into_inner().unwrap().trim().to_owned(), won.is_some())
    }

    fn only(host: &'static str, outcome: char) -> impl Fn(&str, u64) -> char {
        move |hop, _| if hop == host { outcome } else { '.' }
    }

    #[tokio::test(start_paused = true)]
    async fn the_path_that_worked_comes_first_and_a_relay_is_reconsidered() {
        let gateways = Gateways::new(vec![at("a"), at("b")]);
        let through = async |host| dial(&gateways, Purpose::Tunnel, only(host, '+')).await;
        assert_eq!(through("b").await, ("m0 a1 b2".into(), true));
        assert_eq!(through("b").await, ("b0".into(), true));
        assert_eq!(through("a").await, ("b0 m3 a4".into(), true));
        tokio::time::advance(limits::RELAY_MEMORY).await;
        assert_eq!(through("m").await, ("m0".into(), true));
    }

    #[tokio::test(start_paused = true)]
    async fn a_gateway_that_restarts_is_tried_again_while_the_direct_attempt_hangs() {
        let gateways = Gateways::new(vec![at("a")]);
        let restarts = |hop: &str, second| match hop {
            "a" if second < 3 => 'x',
            "a" => '+',
            _ => '.',
        };
        let outcome = dial(&gateways, Purpose::Session, restarts).await;
        assert_eq!(outcome, ("m0 a1 a2 a3".into(), true));
        let gateways = Gateways::new(vec![at("a")]);
        let outcome = dial(&gateways, Purpose::Session, |_, _| 'x').await;
        assert_eq!(outcome, ("m0 a0".into(), false));
    }

    #[tokio::test(start_paused = true)]
    async fn a_dead_master_costs_one_handshake_in_each_pause() {
        let gateways = Gateways::new(vec![at("a")]);
        let dead = |hop: &str, _| if hop == "a" { '!' } else { 'x' };
        let tried = async |purpose| dial(&gateways, purpose, dead).await.0;
        assert_eq!(tried(Purpose::Routes).await, "m0 a0");
        assert_eq!(tried(Purpose::Routes).await, "m0");
        assert_eq!(tried(Purpose::Tunnel).await, "m0 a0");
        tokio::time::advance(limits::RELAY_PAUSE).await;
        assert_eq!(tried(Purpose::Routes).await, "m0 a0");
    }
}
