//! Ends faults early, and answers their guards. None of it needs a leader.

use std::collections::BTreeSet;
use std::future::pending;

use http::StatusCode;
use shoal_api::NodeId;
use shoal_chaos::limits::{GUARD_WAIT, HALT_WAIT};
use shoal_chaos::{GuardReport, Key};
use shoal_http::reply::{self, Reply};
use shoal_ledger::records::Records;
use shoal_master::{Answer, Request};
use shoal_serve_core::chaos::NodeCall;
use shoal_serve_core::state::Api;
use shoal_v1::chaos::Halted;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::ledger::applied;
use crate::limits;
use crate::nodes::{Dialer, Route};
use crate::record::FaultRecord;

/// Ends these faults. A node confirms through its guard's connection to this master, or in answer to a call.
pub(crate) async fn faults(dialer: &Dialer, records: &[FaultRecord]) -> Halted {
    let nodes = || records.iter().flat_map(FaultRecord::open_nodes);
    dialer.api.halts.halt(nodes().map(|node| node.key()));
    let mut halts = JoinSet::new();
    for node in nodes() {
        let (dialer, key, id) = (dialer.clone(), node.key(), node.id.parse().ok());
        halts.spawn(timeout(HALT_WAIT, async move {
            tokio::select! {
                () = dialer.api.halts.ended(key) => {}
                () = call(&dialer, id, key) => dialer.api.halts.end(key, None),
            }
        }));
    }
    halts.join_all().await;
    let unreached = nodes().filter(|node| !dialer.api.halts.has_ended(node.key()));
    let unreached: BTreeSet<String> = unreached.map(|node| node.name.clone()).collect();
    Halted {
        faults: records.iter().map(|record| record.name.clone()).collect(),
        unreached: unreached.into_iter().collect(),
    }
}

/// Returns only if the node confirms.
async fn call(dialer: &Dialer, node: Option<NodeId>, key: Key) {
    let masters = dialer.api.board.masters();
    let route = match masters.iter().find(|master| Some(master.node) == node) {
        Some(master) if master.http == dialer.api.board.http() => Some(Route::Here),
        Some(master) => Some(Route::Master(master.http.clone())),
        None => match dialer.master.ask(Request::ReadStale).await {
            Answer::State(view) => node
                .and_then(|node| view.state.offers.agent_of(node))
                .map(Route::Tunnel),
            _ => None,
        },
    };
    match route {
        Some(route) if dialer.call(&route, NodeCall::Halt(key)).await.is_ok() => {}
        Some(_) | None => pending().await,
    }
}

/// The record of the fault with this key.
pub(crate) fn find(records: &Records, key: Key) -> Option<FaultRecord> {
    let mut all = records.list::<FaultRecord>().map(|(_, record)| record);
    all.find(|record| record.nodes.iter().any(|node| node.key() == key))
}

/// Holds a guard's request until its fault must end. A fault whose record is gone must end too.
pub(crate) async fn serve_guard(api: &Api, report: GuardReport) -> Reply {
    let key = report.key;
    if report.has_ended {
        if find(&applied(api), key).is_some() {
            let cut =
                |why: String| why[..why.floor_char_boundary(limits::NODE_REASON_BYTES)].to_owned();
            api.halts.end(key, report.error.map(cut));
        }
        return reply::empty(StatusCode::NO_CONTENT);
    }
    let mut ledger = api.board.watch_records();
    let is_over = |records: &Records| {
        records.revision() >= report.revision
            && find(records, key).is_none_or(|record| record.is_halted)
    };
    let halted = async {
        tokio::select! {
            () = api.halts.halted(key) => {}
            Ok(()) = async { ledger.wait_for(|applied| is_over(&applied.records)).await.map(drop) } => {}
        }
    };
    match timeout(GUARD_WAIT, halted).await {
        Ok(()) => reply::problem(StatusCode::GONE, "the fault is not active", "", ""),
        Err(_) => reply::empty(StatusCode::NO_CONTENT),
    }
}
