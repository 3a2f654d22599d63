//! Announces the healthy instances of services as serversets, in the format of Aurora and Finagle.
//!
//! The leader writes the members. They are persistent nodes, so that a change of leader does not disturb clients.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use serde::Serialize;
use shoal_api::InstanceId;
use shoal_host::stop::Stop;
use shoal_kv::{
    Acl, Action, Caller, Kind, Kv, Mode, Operation, Permission, Transaction, Write, path,
};
use shoal_master::{Answer, KvRequest, Request, State};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_proxy::table::Deriver;
use shoal_serve_core::state::Api;
use tokio::time::sleep;

use crate::limits;

/// The port that is a member's `serviceEndpoint`, if it is announced. Otherwise the first by name is.
const PRIMARY_PORT: &str = "http";

/// The path of a serverset, and the value of one member.
type Members = BTreeSet<(String, Bytes)>;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Member<'a> {
    service_endpoint: Address<'a>,
    additional_endpoints: BTreeMap<&'a str, Address<'a>>,
    status: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    shard: Option<u32>,
}

#[derive(Clone, Copy, Serialize)]
struct Address<'a> {
    host: &'a str,
    port: u16,
}

/// Runs on every master until it stops, and acts while that master leads.
pub(super) async fn keep(api: Arc<Api>, master: Mailbox, root: String, mut stop: Stop) {
    let (mut applied, mut deriver) = (api.board.watch_applied(), Deriver::external());
    let work = async {
        loop {
            let began = Instant::now();
            let is_leading = api.board.leadership().is_some_and(|it| it.leading);
            if is_leading && let Answer::State(view) = master.ask(Request::ReadStale).await {
                let wanted = members(&mut deriver, &view.state, &root);
                let transactions = changes(&view.state.kv, &root, wanted);
                drop(view);
                if !transactions.is_empty() && !commit(&master, transactions).await {
                    applied.mark_changed();
                }
            }
            sleep(limits::SERVERSET_PAUSE.max(began.elapsed() * 4)).await;
            if applied.changed().await.is_err() {
                return;
            }
        }
    };
    tokio::select! {
        () = work => {}
        () = stop.wanted() => {}
    }
}

/// Returns whether the command was applied.
async fn commit(master: &Mailbox, transactions: Vec<Transaction>) -> bool {
    let write = Write {
        caller: Caller::admin(),
        transactions,
        ..Write::default()
    };
    let Ok(outcome) = master.kv(KvRequest::Internal(Action::Write(write))).await else {
        return false;
    };
    if let Some(error) = outcome.verdicts.iter().find_map(|it| it.failure()) {
        tracing::warn!(%error, "cannot update a serverset");
        sleep(limits::SERVERSET_RETRY).await;
    }
    outcome.refusal().is_none()
}

fn members(deriver: &mut Deriver, state: &State, root: &str) -> Members {
    let endpoints = deriver.endpoints(state);
    let mut ports: BTreeMap<(&str, InstanceId), BTreeMap<&str, Address<'_>>> = BTreeMap::new();
    for endpoint in endpoints.iter().filter(|it| it.exposure.serverset) {
        for (instance, backend) in endpoint.instances.iter().zip(&endpoint.backends) {
            let (host, port) = (&*backend.host, backend.port);
            let own = ports.entry((endpoint.service.as_str(), *instance));
            own.or_default()
                .insert(&endpoint.name, Address { host, port });
        }
    }
    let members = ports
        .into_iter()
        .filter_map(|((service, instance), ports)| {
            let member = Member {
                service_endpoint: *ports.get(PRIMARY_PORT).or(ports.values().next())?,
                additional_endpoints: ports,
                status: "ALIVE",
                shard: state.services.index_of(instance),
            };
            Some((
                format!("{root}{service}"),
                serde_json::to_vec(&member).ok()?.into(),
            ))
        });
    members.collect()
}

/// The second entry grants nothing. It distinguishes Shoal's members from those of other announcers.
fn member_acl() -> Vec<Acl> {
    let marker = Acl {
        permissions: 0,
        scheme: "digest".to_owned(),
        id: "shoal:serverset".to_owned(),
    };
    [Acl::world(Permission::Read as i32), vec![marker]].concat()
}

fn changes(kv: &Kv, root: &str, mut missing: Members) -> Vec<Transaction> {
    let acl = member_acl();
    let mut stale = Vec::new();
    for (path, node) in kv.descendants(root) {
        if node.acl[..] == acl[..] && node.stat.children == 0 {
            let set = path::parent(path).unwrap_or_default().to_owned();
            if !missing.remove(&(set, node.data.clone().unwrap_or_default())) {
                stale.push(vec![Operation::new(Kind::Delete, &**path)]);
            }
        }
    }
    let new = missing.into_iter().map(|(set, value)| {
        let path = format!("{set}/member_");
        let create = Operation {
            data: Some(value),
            mode: Mode::Sequential.into(),
            acl: acl.clone(),
            ..Operation::new(Kind::Create, &path)
        };
        vec![Operation::new(Kind::CreateParents, path), create]
    });
    let all = stale.into_iter().chain(new).take(limits::SERVERSET_CHANGES);
    all.map(|operations| Transaction { operations }).collect()
}
