//! Lists lanes: their records if this node is a master, and the usage that the agents report.

use std::collections::BTreeMap;

use http::{HeaderMap, StatusCode};
use shoal_auth::authorize::{Caller, user_of};
use shoal_client::lanes::{LaneRow, Lanes, Usage};
use shoal_gossip_shell::gossip::Gossip;
use shoal_gossip_shell::tags;
use shoal_http::reply::{self, Reply};
use shoal_lane_shell::dial::Dialer;
use shoal_lane_shell::worker;
use shoal_lanes::LaneRecord;
use shoal_master_shell::records;
use shoal_serve_core::state::Api;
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
    headers: &HeaderMap,
) -> Outcome {
    require_token(api, caller)?;
    let dialer = Dialer::new(api.trust.get().cloned(), headers);
    let (defined, (used, mut warnings)) = tokio::join!(defined(api), usage(&dialer, gossip));
    let (sight, mut rows) = (api.policy.sight(caller), BTreeMap::new());
    for (name, record) in &defined {
        let user = record.spec().and_then(|spec| spec.task.user);
        if sight.built_in(user.as_deref()) {
            rows.insert(name.clone(), LaneRow::default());
        }
    }
    for lane in used {
        let record = defined.get(&lane.name);
        let row = rows.entry(lane.name).or_default();
        row.agents += 1;
        row.outdated += u32::from(record.is_some_and(|it| it.version != lane.version));
        row.slots = row.slots.saturating_add(lane.slots);
        row.busy = row.busy.saturating_add(lane.busy);
        row.queued = row.queued.saturating_add(lane.queued);
    }
    rows.retain(|name, _| sight.covers_name(name));
    warnings.sort();
    let named = rows.into_iter().map(|(name, row)| LaneRow { name, ..row });
    Ok(respond(&Lanes {
        lanes: named.collect(),
        warnings,
        nodes: fallbacks(gossip),
    }))
}

/// The lanes in the ledger. A master without a quorum returns those that it has applied, and another node none.
pub(super) async fn defined(api: &Api) -> BTreeMap<String, LaneRecord> {
    let Some(master) = api.master.get() else {
        return BTreeMap::new();
    };
    let records = match tokio::time::timeout(limits::LANE_READ, records::read(master)).await {
        Ok(Ok(state)) => state.records.clone(),
        Ok(Err(_)) | Err(_) => api.board.watch_records().borrow().records.clone(),
    };
    let all = records.list().map(|(name, lane)| (name.to_owned(), lane));
    all.collect()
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
