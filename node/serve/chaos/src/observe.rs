//! The routes that probes read: the health of a service, and the ledger's invariants.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use http::StatusCode;
use shoal_api::ServiceId;
use shoal_http::query::query;
use shoal_http::reply::{self, Reply};
use shoal_master::View;
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_serve_core::listing;
use shoal_serve_core::state::Api;
use shoal_v1::chaos::{FaultAction, FaultTarget, Invariants, ServiceHealth};
use tokio::time::{Instant, sleep};

use crate::fleet::{Fleet, NodeKey, Service, service_id};
use crate::ledger::best_view;
use crate::limits;
use crate::record::FaultRecord;
use crate::replies::{Served, problem};
use crate::select::Hits;

/// With `consistent=true`, a master without a quorum answers 503, so that the client can ask another one.
async fn view(master: &Mailbox, parameters: Option<&str>) -> Result<View, Box<Reply>> {
    let view = best_view(master).await?;
    match view.leader.is_none() && query(parameters, "consistent").as_deref() == Some("true") {
        true => Err(Box::new(reply::unchanged("no leader can be reached", ""))),
        false => Ok(view),
    }
}

pub(crate) async fn health(
    api: &Api,
    master: &Mailbox,
    name: &str,
    parameters: Option<&str>,
) -> Served {
    let wait = query(parameters, "wait");
    let wait = wait.map_or(Some(0.0), |text| shoal_api::units::seconds(&text));
    let wait = wait.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    let invalid = || {
        problem(
            StatusCode::BAD_REQUEST,
            "`wait` is a duration of at most 60s, such as 30s",
            "",
        )
    };
    let deadline = Instant::now()
        + wait
            .filter(|it| *it <= limits::HEALTH_WAIT)
            .ok_or_else(invalid)?;
    loop {
        let view = view(master, parameters).await?;
        let service = ServiceId::new(&service_id(name))
            .ok()
            .and_then(|id| Service::of(&view.state, &id));
        let service = service.ok_or_else(|| {
            problem(
                StatusCode::NOT_FOUND,
                format!("no service is named '{name:.200}'"),
                "",
            )
        })?;
        let records = FaultRecord::all(&view.state.records, &api.halts);
        let is_connected = |node: &NodeKey| {
            let offers = &view.state.offers;
            let agent = node
                .parse()
                .ok()
                .and_then(|node| offers.agent(offers.agent_of(node)?));
            agent.is_some_and(|row| row.is_connected())
        };
        let health = count(
            &service,
            records.iter().map(|(_, record)| record),
            is_connected,
        );
        if health.steady || Instant::now() >= deadline {
            return Ok(reply::json(StatusCode::OK, &health));
        }
        sleep(limits::HEALTH_POLL).await;
    }
}

/// Counts the healthy instances of a service. The active faults take precedence over the ledger,
/// which learns of a silent failure only after a timeout.
pub(crate) fn count<'a>(
    service: &Service,
    faults: impl Iterator<Item = &'a FaultRecord>,
    is_connected: impl Fn(&NodeKey) -> bool,
) -> ServiceHealth {
    let (mut stopped, mut isolated, mut cut) = (Hits::default(), BTreeSet::new(), BTreeSet::new());
    for (record, spec) in faults.filter_map(|record| Some((record, record.read_spec()?))) {
        let hits = record.hits();
        match (spec.action, spec.target) {
            (FaultAction::Kill | FaultAction::Pause | FaultAction::Outage, _) => {
                stopped.tasks.extend(hits.tasks)
            }
            (FaultAction::Partition, target)
                if spec.peers.is_empty()
                    && !(service.is_in_site && target == FaultTarget::Sites) =>
            {
                isolated.extend(hits.nodes);
            }
            (FaultAction::Partition, _) => cut.extend(hits.nodes),
            (
                FaultAction::Loss
                | FaultAction::Delay
                | FaultAction::Cpu
                | FaultAction::Memory
                | FaultAction::Disk,
                _,
            ) => {}
        }
    }
    stopped.nodes = isolated;
    let mut health = ServiceHealth {
        wanted: service.wanted,
        ..ServiceHealth::default()
    };
    for instance in service.instances.iter().filter(|it| !stopped.has(it)) {
        if service.is_in_site && (cut.contains(&instance.node) || !is_connected(&instance.node)) {
            health.unobserved += 1;
        } else if instance.is_healthy {
            health.healthy += 1;
        }
    }
    health.steady = health.healthy >= health.wanted;
    health
}

pub(crate) async fn invariants(
    api: &Arc<Api>,
    master: &Mailbox,
    parameters: Option<&str>,
) -> Served {
    let view = view(master, parameters).await?;
    let (masters, members) = (api.board.masters(), api.board.members());
    listing::written(api, "application/json", move || {
        let fleet = Fleet::of_nodes(&view, &masters, &members);
        let down = fleet
            .nodes
            .into_values()
            .filter(|node| !node.is_up() && (node.agent.is_some() || node.is_voter()));
        let invariants = Invariants {
            violation: view
                .state
                .check()
                .err()
                .map(|violation| violation.to_string()),
            has_leader: view.leader.is_some(),
            down: down.map(|node| node.name).collect(),
        };
        serde_json::to_string(&invariants).expect("it is JSON")
    })
    .await
}
