//! The node's end of the `Trust` connection: finds a master with a quorum, and installs its updates.

use std::collections::BTreeSet;
use std::convert::Infallible;

use shoal_api::{HostPort, Prng};
use shoal_auth::purpose::Purpose;
use shoal_host::address::parse_host_port;
use shoal_peer::masters::backoff;
use shoal_peer::{Connection, Identity, dial};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::wire::{Hello, Pace, Update, Verdict};
use super::{Local, Standing};
use crate::limits;

/// The loop that keeps a node's certificate and bundle current.
#[derive(Debug)]
pub struct Syncer {
    /// This node.
    pub me: Identity,
    /// Its trust store.
    pub local: Local,
    /// Its own peer address, if it is a master.
    pub own: Option<HostPort>,
    /// The gossip addresses in its `join` configuration.
    pub join: Vec<HostPort>,
    /// The peer addresses of the masters that gossip reports alive; in a remote site, all known ones.
    pub gossiped: watch::Receiver<Vec<HostPort>>,
    /// Spreads nodes over masters.
    pub rng: Prng,
}

impl Syncer {
    /// Runs until the node is evicted.
    pub async fn run(mut self) {
        let mut backoff = backoff(limits::TRUST_RETRY_FIRST, limits::TRUST_RETRY_MAX);
        let mut warn_at = limits::TRUST_WARNING;
        while self.local.standing() != Standing::Evicted {
            let cause = match self.connect().await {
                Ok((to, connection)) => {
                    let since = Instant::now();
                    let Err(cause) = self.follow(&to, connection).await;
                    if since.elapsed() >= limits::TRUST_HEARTBEAT {
                        backoff.reset();
                    }
                    cause
                }
                Err(cause) => cause,
            };
            tracing::debug!(cause, "no trust connection");
            let age = self.local.age().await;
            if age < limits::TRUST_WARNING {
                warn_at = limits::TRUST_WARNING;
            } else if age >= warn_at {
                let seconds = age.as_secs();
                tracing::warn!(seconds, cause, "cannot update the trust bundle");
                warn_at = age * 2;
            }
            tokio::select! {
                () = sleep(backoff.pause()) => {}
                Ok(()) = self.gossiped.changed() => {}
            }
        }
    }

    /// Returns a connection to the first master that is current. Attempts overlap, so that an address that drops
    /// packets delays the next one only briefly.
    async fn connect(&mut self) -> Result<(HostPort, Connection), String> {
        let mut candidates = self.candidates().into_iter().peekable();
        let (mut attempts, mut causes) = (JoinSet::new(), Vec::new());
        loop {
            if let Some(to) = candidates.next() {
                let hosts = self.local.hosts().to_vec();
                attempts.spawn(attempt(self.me.clone(), to, Hello { hosts }));
            }
            let ended = tokio::select! {
                ended = attempts.join_next() => ended,
                () = sleep(pace(&self.me).stagger), if candidates.peek().is_some() => continue,
            };
            match ended {
                Some(Ok(Ok((to, connection, update)))) => match self.take(&to, update).await {
                    Ok(()) => return Ok((to, connection)),
                    Err(cause) => causes.push(cause),
                },
                Some(Ok(Err(cause))) => causes.push(cause),
                Some(Err(error)) => causes.push(error.to_string()),
                None if causes.is_empty() => return Err("no other master is known".to_owned()),
                None => return Err(causes.join("; ")),
            }
        }
    }

    async fn follow(
        &self,
        to: &HostPort,
        mut connection: Connection,
    ) -> Result<Infallible, String> {
        tracing::debug!(master = %to, "receiving trust updates");
        loop {
            self.take(to, receive(&self.me, to, &mut connection).await?)
                .await?;
        }
    }

    /// Installs an update. An error is the reason to leave its master.
    async fn take(&self, from: &HostPort, update: Update) -> Result<(), String> {
        let verdict = self.local.install(update).await;
        self.local.age().await;
        match verdict {
            Verdict::Current => Ok(()),
            Verdict::Stale => Err(format!("{from} has no quorum")),
            Verdict::Evicted => Err(format!("{from} reports that this node was evicted")),
            Verdict::Unknown => Err(format!(
                "{from} has no record of this node; if no master has, run `shoal reset` and join again"
            )),
        }
    }

    /// Peer addresses to try: those from gossip, then the bundle's, then the hosts in `join`.
    fn candidates(&mut self) -> Vec<HostPort> {
        let mut candidates = self.gossiped.borrow_and_update().clone();
        let state = self.local.trust().current();
        let stored = state.bundle.masters.iter();
        let mut stored: Vec<_> = stored.filter_map(|it| parse_host_port(it).ok()).collect();
        self.rng.shuffle(&mut stored);
        let seeds = peers_of_seeds(&self.join, &stored);
        candidates.extend(stored.into_iter().chain(seeds));
        let mut seen: BTreeSet<HostPort> = self.own.iter().cloned().collect();
        candidates.retain(|address| seen.insert(address.clone()));
        candidates.truncate(limits::TRUST_CANDIDATES);
        candidates
    }
}

/// A seed is a gossip address. If it is a master, it listens on the same peer port as the known masters, or on the
/// port after its gossip port, as it does by default.
fn peers_of_seeds(seeds: &[HostPort], known: &[HostPort]) -> Vec<HostPort> {
    let ports = |seed: &HostPort| {
        let ports = known.iter().map(|peer| peer.port);
        let ports: BTreeSet<u16> = ports.chain(seed.port.checked_add(1)).collect();
        let host = seed.host.clone();
        ports
            .into_iter()
            .map(move |port| HostPort::new(&host, port))
    };
    seeds.iter().flat_map(ports).collect()
}

/// Dials a master and waits for its first update.
async fn attempt(
    me: Identity,
    to: HostPort,
    hello: Hello,
) -> Result<(HostPort, Connection, Update), String> {
    let dialled = dial(&me, &to, Purpose::Trust).await;
    let mut connection = dialled.map_err(|error| error.to_string())?;
    let certificate = connection.peer.certificate.as_ref();
    let identity = certificate.map(|certificate| &certificate.identity);
    if !identity.is_some_and(|it| it.roles.master && it.node != me.node) {
        return Err(format!("{to} is not another master with a certificate"));
    }
    let sent = connection.send(&hello).await;
    sent.map_err(|error| format!("{to}: {error}"))?;
    let update = receive(&me, &to, &mut connection).await?;
    Ok((to, connection, update))
}

fn pace(me: &Identity) -> Pace {
    me.uplink.as_ref().map_or(Pace::NEAR, |_| Pace::REMOTE)
}

async fn receive(
    me: &Identity,
    from: &HostPort,
    connection: &mut Connection,
) -> Result<Update, String> {
    let received = timeout(pace(me).silence, connection.receive()).await;
    let received = received.map_err(|_| format!("{from} sends no heartbeat"))?;
    received.map_err(|error| format!("{from}: {error}"))
}
