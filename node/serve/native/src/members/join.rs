//! The join route: contacts seed addresses, and reports which of them responded.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use http::StatusCode;
use shoal_api::HostPort;
use shoal_host::address::parse_host_port;
use shoal_http::reply;
use shoal_v1::members::{JoinMembers, JoinResult};
use tokio::net::lookup_host;
use tokio::sync::broadcast::error::RecvError;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use super::{Call, Outcome, bad, ended};
use crate::limits;

/// Joins through any of the addresses, and retries in the background until that succeeds. The
/// response lists the seeds that answered in time.
pub async fn join(call: &Call<'_>) -> Outcome {
    let JoinMembers { addresses } = call.json()?;
    if addresses.is_empty() {
        return Err(bad("at least one join address is required", ""));
    }
    let limit = shoal_membership::limits::SEEDS;
    if addresses.len() > limit {
        let error = format!(
            "{} addresses were given, but the limit is {limit}",
            addresses.len()
        );
        return Err(bad(error, ""));
    }
    let seeds: Result<Vec<_>, _> = addresses.iter().map(|a| parse_host_port(a)).collect();
    let seeds = seeds.map_err(|error| bad(error, ""))?;
    let until = Instant::now() + limits::JOIN_ANSWERS;
    let mut answers = call.gossip.answers();
    // Host names are kept as seeds too, because their addresses may change before the join
    // succeeds.
    let names = seeds.iter().filter(|seed| seed.ip().is_none());
    let joined = call.gossip.join(names.cloned().collect()).await;
    joined.map_err(|error| ended(&error))?;
    let mut silent = resolve(&seeds, until).await;
    let found = silent.iter().flat_map(|(_, found)| found);
    let found = found.map(|at| HostPort::new(&at.ip().to_string(), at.port()));
    let joined = call.gossip.join(found.collect()).await;
    joined.map_err(|error| ended(&error))?;
    while !silent.is_empty() {
        match timeout_at(until, answers.recv()).await {
            Ok(Ok(seed)) => silent.retain(|(_, found)| !found.contains(&seed)),
            Ok(Err(RecvError::Lagged(_))) => {}
            Ok(Err(RecvError::Closed)) | Err(_) => break,
        }
    }
    let local_status = call
        .gossip
        .local_status()
        .await
        .map_err(|error| ended(&error))?;
    let document = JoinResult {
        contacted: seeds.len() - silent.len(),
        silent: silent
            .iter()
            .map(|(at, _)| addresses[*at].clone())
            .collect(),
        name_taken_by: local_status.name_holder.map(|id| id.to_string()),
    };
    Ok(reply::json(StatusCode::OK, &document))
}

/// Resolves each seed, by its position. A name that does not resolve in time has no address.
async fn resolve(seeds: &[HostPort], until: Instant) -> Vec<(usize, BTreeSet<SocketAddr>)> {
    let mut lookups = JoinSet::new();
    for (number, seed) in seeds.iter().cloned().enumerate() {
        lookups.spawn(async move {
            let found = timeout_at(until, lookup_host((&*seed.host, seed.port))).await;
            let found = found.ok().and_then(Result::ok).into_iter().flatten();
            (number, found.collect())
        });
    }
    let mut all = lookups.join_all().await;
    all.sort_unstable_by_key(|(number, _)| *number);
    all
}
