//! `GET /shoal/v1/traffic/{service}`: asks the agents of the ingress what they have counted.

use std::collections::BTreeSet;

use bytes::Bytes;
use http_body_util::Empty;
use shoal_api::{AgentId, ServiceId};
use shoal_client::copy::Order;
use shoal_consequences::IngressAgents;
use shoal_controllers::limits::ERROR_RATE_REQUESTS;
use shoal_proxy::traffic::{BOUNDS_MS, Reading, TrafficReport, protection};
use shoal_routes::table::{Deriver, Endpoint};
use shoal_v1::traffic::ServiceTraffic;
use shoal_workload::Decoded;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::copy::Copier;
use super::rollouts;
use super::updates::samples_of;
use super::{Call, Outcome, busy, listing};
use crate::limits::{TRAFFIC_REQUESTS, TRAFFIC_WAIT};

pub(super) async fn traffic(call: &Call<'_>, name: &str) -> Outcome {
    static SLOTS: Semaphore = Semaphore::const_new(TRAFFIC_REQUESTS);
    let view = call.view().await?;
    let (id, row) = rollouts::visible_service(call, &view, name)?;
    let agents = IngressAgents::of(&view.state, &row.spec);
    let copier = Copier {
        tunnels: call.api.tunnels.clone(),
        master: call.master.clone(),
    };
    let _slot = timeout(TRAFFIC_WAIT, SLOTS.acquire())
        .await
        .map_err(|_| busy())?;
    let (readings, digests) = read(&agents, &copier, &id).await;
    let mut traffic = summarize(agents.total, readings.iter().map(|it| &it.1));
    let endpoints = Deriver::default().endpoints_of(&view.state, &id, row);
    let routes = Vec::from_iter(endpoints.iter().flat_map(Endpoint::http_routes));
    let wanted = protection::digests(&routes).remove(id.as_str());
    traffic.outdated_agents = outdated(&agents, &digests, wanted);
    if let Some(limit) = Decoded::of(&row.spec).max_error_rate() {
        let all = view.state.services.instances_of(row.number);
        let new = all.filter(|(_, it)| it.configured == row.goal.configured);
        let new = BTreeSet::from_iter(new.map(|(id, _)| id));
        let (mut requests, mut errors) = (0_u64, 0_u64);
        for sample in samples_of(&view.state, &id, row, &new, &readings) {
            requests = requests.saturating_add(sample.requests);
            errors = errors.saturating_add(sample.errors);
        }
        traffic.unconfirmed = unconfirmed(&traffic, (requests, errors), limit.0);
    }
    Ok(listing(&view, &traffic))
}

/// The readings of the agents that answer in time and have a route to the service, and their digests of its access control.
pub(super) async fn read(
    agents: &IngressAgents,
    copier: &Copier,
    service: &ServiceId,
) -> (Vec<(AgentId, Reading)>, Vec<Option<u64>>) {
    let mut running = tokio::task::JoinSet::new();
    for agent in &agents.asked {
        running.spawn(ask(
            copier.clone(),
            *agent,
            Order::Traffic(service.to_string()),
        ));
    }
    let reports = running.join_all().await.into_iter().flatten();
    reports
        .map(|(agent, it)| ((agent, it.reading), it.protection))
        .unzip()
}

async fn ask(copier: Copier, agent: AgentId, order: Order) -> Option<(AgentId, TrafficReport)> {
    let sending = copier.send::<Option<TrafficReport>>(agent, order, Empty::<Bytes>::new());
    let reading = timeout(TRAFFIC_WAIT, sending).await.ok()?.ok()??;
    Some((agent, reading))
}

/// Counts the agents that are disconnected, do not answer, or report another digest of the access control.
fn outdated(agents: &IngressAgents, digests: &[Option<u64>], wanted: Option<u64>) -> usize {
    let current = digests
        .iter()
        .filter(|it| it.is_none() || **it == wanted)
        .count();
    agents.disconnected + agents.asked.len() - current
}

fn summarize<'a>(agents: usize, readings: impl Iterator<Item = &'a Reading>) -> ServiceTraffic {
    let (mut buckets, mut errors) = ([0.0_f64; BOUNDS_MS.len() + 1], 0.0_f64);
    let mut reporting_agents = 0;
    for reading in readings {
        let seconds = reading.recent_ms.max(1000) as f64 / 1e3;
        for (rate, count) in buckets.iter_mut().zip(&reading.recent.buckets) {
            *rate += *count as f64 / seconds;
        }
        errors += reading.recent.errors as f64 / seconds;
        reporting_agents += 1;
    }
    let requests: f64 = buckets.iter().sum();
    let has_requests = requests > 0.0;
    let quantile = |share: f64| has_requests.then(|| seconds_at(&buckets, share * requests));
    ServiceTraffic {
        agents,
        reporting_agents,
        outdated_agents: 0,
        requests_per_second: requests,
        // A gRPC stream can fail long after its request has left the window.
        error_rate: if has_requests {
            (errors / requests).min(1.0)
        } else {
            0.0
        },
        p50_seconds: quantile(0.5),
        p99_seconds: quantile(0.99),
        unconfirmed: None,
    }
}

/// Why the totals of the newest instances do not show an error rate within `limit` percent.
fn unconfirmed(
    traffic: &ServiceTraffic,
    (requests, errors): (u64, u64),
    limit: f64,
) -> Option<String> {
    let (reporting, agents) = (traffic.reporting_agents, traffic.agents);
    let counted = format!("the new instances failed {errors} of {requests} requests");
    if agents == 0 {
        Some("no agent runs the ingress for it".to_owned())
    } else if reporting < agents {
        Some(format!(
            "{counted}, and only {reporting} of {agents} ingress agents reported"
        ))
    } else if requests < ERROR_RATE_REQUESTS {
        Some(format!("{counted}, too few to judge; raise `update.watch`"))
    } else {
        (100.0 * errors as f64 / requests as f64 > limit).then_some(counted)
    }
}

/// Interpolates within the bucket that contains a positive rank.
fn seconds_at(buckets: &[f64], mut rank: f64) -> f64 {
    let mut lower = 0.0;
    for (size, upper) in buckets.iter().zip(BOUNDS_MS.map(|it| it as f64 / 1e3)) {
        if rank <= *size {
            return lower + (upper - lower) * rank / size;
        }
        (rank, lower) = (rank - size, upper);
    }
    lower
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_full_sample_from_all_agents_confirms_the_limit() {
        for (agents, totals, is_confirmed) in [
            (1, (20, 1), true),
            (1, (20, 2), false),
            (1, (19, 0), false),
            (2, (99, 0), false),
        ] {
            let traffic = summarize(agents, [Reading::default()].iter());
            let why = unconfirmed(&traffic, totals, 5.0);
            assert_eq!(why.is_none(), is_confirmed, "{totals:?}: {why:?}");
        }
    }

    #[test]
    fn the_rates_of_agents_add_up_although_their_windows_differ() {
        let mut all = [Reading::default(), Reading::default()];
        assert_eq!(summarize(2, all.iter()).p50_seconds, None);
        (all[0].recent_ms, all[0].recent.buckets) = (60_000, vec![120]);
        (all[1].recent_ms, all[1].recent.buckets) = (10_000, vec![0, 0, 20]);
        all[1].recent.errors = 10;
        let sum = summarize(2, all.iter());
        assert_eq!(
            (sum.requests_per_second, sum.error_rate, sum.p50_seconds),
            (4.0, 0.25, Some(0.001))
        );
        assert!((0.009..0.01).contains(&sum.p99_seconds.unwrap()));
    }
}
