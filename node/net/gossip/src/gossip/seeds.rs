//! Seeds by name: resolved in tasks of their own, again and again until they are.

use std::net::SocketAddr;

use shoal_api::HostPort;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tracing::warn;

use crate::limits;

/// The resolutions under way.
#[derive(Debug, Default)]
pub(super) struct Resolving {
    tasks: JoinSet<Vec<SocketAddr>>,
    /// Names that were given, at most as many as there may be seeds.
    names: Vec<HostPort>,
    /// When they were resolved last.
    begun: Option<Instant>,
}

impl Resolving {
    /// Takes seeds: the addresses among them, at once; names are resolved.
    pub fn take(&mut self, seeds: Vec<HostPort>) -> Vec<SocketAddr> {
        let mut addresses = Vec::new();
        for seed in seeds {
            match seed.ip() {
                Some(ip) => addresses.push(SocketAddr::new(ip, seed.port)),
                None if self.names.contains(&seed) => {}
                None if self.names.len() < shoal_membership::limits::SEEDS => {
                    self.begun = Some(Instant::now());
                    self.tasks.spawn(resolve(seed.clone()));
                    self.names.push(seed);
                }
                None => warn!(%seed, "too many seeds are host names"),
            }
        }
        addresses
    }

    /// Resolves all names anew, if they were resolved and that is long ago: for a node that has no
    /// company, since what a name means may have changed.
    pub fn renew(&mut self) {
        let old = (self.begun).is_some_and(|at| at.elapsed() >= limits::RESOLVE_ANEW);
        if old && self.tasks.is_empty() {
            self.begun = Some(Instant::now());
            for seed in &self.names {
                self.tasks.spawn(resolve(seed.clone()));
            }
        }
    }

    /// Waits for the addresses of a name; for ever if none is being resolved.
    pub async fn next(&mut self) -> Vec<SocketAddr> {
        match self.tasks.join_next().await {
            Some(addresses) => addresses.unwrap_or_default(),
            None => std::future::pending().await,
        }
    }
}

async fn resolve(seed: HostPort) -> Vec<SocketAddr> {
    let mut said = false;
    loop {
        let lookup = tokio::net::lookup_host((&*seed.host, seed.port));
        match timeout(limits::RESOLVE, lookup).await {
            Ok(Ok(found)) => {
                let found: Vec<_> = found.collect();
                if !found.is_empty() {
                    return found;
                }
            }
            Ok(Err(error)) if !said => {
                warn!(%seed, %error, "cannot resolve the seed yet");
                said = true;
            }
            Ok(Err(_)) | Err(_) => {}
        }
        sleep(limits::RESOLVE_AGAIN).await;
    }
}
