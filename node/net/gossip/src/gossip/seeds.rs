//! Resolves the seeds that are DNS names, repeatedly, because their addresses may change.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;

use shoal_api::HostPort;
use shoal_api::member::{Member, MemberStatus};
use shoal_membership::limits::SEEDS;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};
use tracing::warn;

use crate::limits;

type Lookup = (HostPort, io::Result<BTreeSet<SocketAddr>>);

/// At most [`SEEDS`] names, each with at most one running lookup.
#[derive(Debug, Default)]
pub(super) struct Resolving {
    lookups: JoinSet<Lookup>,
    names: BTreeMap<HostPort, Resolved>,
}

#[derive(Debug, Default)]
struct Resolved {
    addresses: BTreeSet<SocketAddr>,
    /// When the last lookup ended. `None` while one runs.
    at: Option<Instant>,
    has_failed: bool,
    /// Lookups since the name last led to a live member.
    misses: u32,
}

impl Resolving {
    /// Returns the addresses among the seeds, and starts to resolve the names.
    pub fn take(&mut self, seeds: Vec<HostPort>) -> Vec<SocketAddr> {
        let mut addresses = Vec::new();
        for seed in seeds {
            match seed.ip() {
                Some(ip) => addresses.push(SocketAddr::new(ip, seed.port)),
                None if self.names.contains_key(&seed) => {}
                None if self.names.len() < SEEDS => {
                    self.lookups.spawn(resolve(seed.clone()));
                    self.names.insert(seed, Resolved::default());
                }
                None => warn!(%seed, "too many seeds are host names"),
            }
        }
        addresses
    }

    /// Starts the lookups that are due. A name that leads to a live member is still resolved now and then: that member
    /// may have taken the seed's previous address.
    pub fn renew(&mut self, members: &[Member]) {
        for (seed, resolved) in &mut self.names {
            let age = resolved.at.map(|at| at.elapsed());
            let Some(age) = age.filter(|age| *age >= limits::RESOLVE_AGAIN) else {
                continue;
            };
            let is_seed = |it: &Member| {
                it.status == MemberStatus::Alive && resolved.addresses.contains(&it.gossip)
            };
            let is_live = members.iter().any(is_seed);
            if age >= limits::RESOLVE_REFRESH
                || (!is_live && resolved.misses < limits::RESOLVE_QUICKLY)
            {
                resolved.misses = if is_live {
                    0
                } else {
                    resolved.misses.saturating_add(1)
                };
                resolved.at = None;
                self.lookups.spawn(resolve(seed.clone()));
            }
        }
    }

    /// Waits until a name has new addresses.
    pub async fn next(&mut self) -> Vec<SocketAddr> {
        while let Some(Ok((seed, found))) = self.lookups.join_next().await {
            let resolved = self.names.entry(seed.clone()).or_default();
            resolved.at = Some(Instant::now());
            let had_failed = std::mem::replace(&mut resolved.has_failed, found.is_err());
            match found {
                Ok(found) if found != resolved.addresses => {
                    resolved.addresses.clone_from(&found);
                    return found.into_iter().collect();
                }
                Err(error) if !had_failed => warn!(%seed, %error, "cannot resolve the seed yet"),
                Ok(_) | Err(_) => {}
            }
        }
        std::future::pending().await
    }
}

async fn resolve(seed: HostPort) -> Lookup {
    let lookup = tokio::net::lookup_host((seed.host.to_string(), seed.port));
    let found = timeout(limits::RESOLVE, lookup).await;
    let found = found.unwrap_or_else(|elapsed| Err(elapsed.into()));
    (seed, found.map(|found| found.take(SEEDS).collect()))
}
