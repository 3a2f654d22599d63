//! Lists lanes: their records if this node is a master, and the usage that the agents report.

use std::collections::BTreeMap;
use std::sync::Arc;

use http::{HeaderMap, StatusCode};
use shoal_api::TaskState;
use shoal_api::member::Member;
use shoal_auth::authorize::{Caller, user_of};
use shoal_client::lanes::{LaneRow, Lanes, Usage};
use shoal_edge_shell::lane::dial::Dialer;
use shoal_edge_shell::lane::worker;
use shoal_gossip_shell::gossip::Gossip;
use shoal_gossip_shell::tags;
use shoal_http::reply::{self, Reply};
use shoal_lanes::LaneRecord;
use shoal_master::State;
use shoal_master_shell::records;
use shoal_serve_core::state::Api;
use shoal_serve_native::v1::paging::Paging;
use tokio::task::JoinSet;

use super::{Outcome, fallbacks, is_live, name_of, require_token};
use crate::limits;

/// `GET /shoal/v1/lane-usage`.
pub(super) fn own(api: &Api, caller: &Caller) -> Reply {
    let (sight, mut lanes) = (api.policy.sight(caller), Vec::new());
    if let Some(agent) = api.agent.get() {
        let view = agent.lanes.view.borrow();
        let seen = view
            .iter()
            .filter(|it| sight.covers_name(&it.lane) && sight.built_in(Some(user_of(&it.pin))));
        lanes.extend(seen.filter_map(worker::usage));
    }
    respond(&lanes)
}

/// `GET /shoal/v1/lanes`.
pub(super) async fn all(
    api: &Api,
    caller: &Caller,
    gossip: &Gossip,
    parameters: Option<&str>,
    headers: &HeaderMap,
) -> Outcome {
    require_token(api, caller)?;
    let paging = Paging::of(parameters)?;
    let dialer = Dialer::new(api.trust.get().cloned(), headers);
    let ((defined, state), (mut used, mut warnings)) =
        tokio::join!(defined(api), usage(&dialer, gossip));
    let (sight, mut rows) = (api.policy.sight(caller), BTreeMap::new());
    for (name, record) in &defined {
        let user = record.spec().and_then(|spec| spec.task.user);
        if sight.built_in(user.as_deref()) {
            rows.insert(name.clone(), LaneRow::default());
        }
    }
    let mut remote = state.map_or_else(Vec::new, |state| remote(&state, &gossip.members()));
    remote.retain(|lane| rows.contains_key(&lane.name) && sight.covers_name(&lane.name));
    if !remote.is_empty() {
        let warning =
            "busy slots and queues in remote sites are not counted; ask a node of the site";
        warnings.push(warning.to_owned());
    }
    used.extend(remote);
    for lane in used {
        let record = defined.get(&lane.name);
        let row = rows.entry(lane.name).or_default();
        row.agents += 1;
        row.outdated += u32::from(record.is_some_and(|it| it.version != lane.version));
        row.slots = row.slots.saturating_add(lane.slots);
        row.busy = row.busy.saturating_add(lane.busy);
        row.queued = row.queued.saturating_add(lane.queued);
    }
    rows.retain(|name, _| sight.covers_name(name) && paging.matches(&[name]));
    warnings.sort();
    let named = rows.into_iter().map(|(name, row)| LaneRow { name, ..row });
    let (lanes, total) = paging.page(named);
    Ok(respond(&Lanes {
        lanes,
        total,
        warnings,
        nodes: fallbacks(gossip),
    }))
}

/// The lanes in the ledger, and its state. A master without a quorum returns only the lanes that it has applied, and
/// another node returns nothing.
pub(super) async fn defined(api: &Api) -> (BTreeMap<String, LaneRecord>, Option<Arc<State>>) {
    let Some(master) = api.master.get() else {
        return (BTreeMap::new(), None);
    };
    let state = tokio::time::timeout(limits::LANE_READ, records::read(master)).await;
    let state = state.ok().and_then(Result::ok);
    let records = match &state {
        Some(state) => state.records.clone(),
        None => api.board.watch_records().borrow().records.clone(),
    };
    let all = records.list().map(|(name, lane)| (name.to_owned(), lane));
    (all.collect(), state)
}

/// The slots that the ledger shows on agents outside this node's gossip, which it cannot ask.
fn remote(state: &State, members: &[Member]) -> Vec<Usage> {
    let pins = state.lane_pins().into_values().flatten();
    let usage = pins.filter_map(|task| {
        let (row, assignment) = (task.row, &task.row.assignment);
        let node = state.offers.agent(assignment.agent)?.info.node;
        let is_remote = members.binary_search_by_key(&node, |it| it.id).is_err();
        let is_held = row.kill.is_none() && row.reported == TaskState::Running;
        let pin = assignment
            .spec
            .lane_pin()
            .filter(|_| is_remote && is_held)?;
        Some(Usage {
            name: pin.lane.to_string(),
            version: pin.version,
            slots: pin.slots,
            busy: 0,
            queued: 0,
        })
    });
    usage.collect()
}

/// Asks every agent that announces a lane. Returns their answers, and a warning for each failure.
async fn usage(dialer: &Dialer, gossip: &Gossip) -> (Vec<Usage>, Vec<String>) {
    let members = gossip.members();
    let mut agents = (members.iter()).filter(|it| is_live(it) && tags::has_lanes(it));
    let (mut calls, mut used, mut warnings) = (JoinSet::new(), Vec::new(), Vec::new());
    loop {
        while calls.len() < limits::LANE_USAGE_CALLS
            && let Some(agent) = agents.next()
        {
            let (dialer, agent) = (dialer.clone(), agent.clone());
            calls.spawn(async move { (dialer.usage(&agent).await, name_of(&agent)) });
        }
        match calls.join_next().await {
            Some(Ok((Ok(lanes), _))) => used.extend(lanes),
            Some(Ok((Err(error), agent))) => {
                warnings.push(format!("agent {agent} is not counted: {}", error.why));
            }
            Some(Err(_)) | None => return (used, warnings),
        }
    }
}

fn respond(document: &impl serde::Serialize) -> Reply {
    let json = serde_json::to_vec(document).expect("the document is plain data");
    reply::whole(StatusCode::OK, "application/json", json)
}
