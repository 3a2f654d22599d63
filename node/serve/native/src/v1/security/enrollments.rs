//! Lists, approves and rejects the machines that ask to join with an enrollment token.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use http::{Method, StatusCode};
use shoal_api::Feature;
use shoal_auth::audit::limits::NODE_WAIT;
use shoal_host::clock;
use shoal_host::roles::NodeRoles;
use shoal_http::reply::{self, Reply};
use shoal_ledger::records::{Records, Transaction};
use shoal_master::State;
use shoal_pki::certificate::{is_site, to_seconds};
use shoal_pki::fingerprint::Fingerprint;
use shoal_pki::limits::SITE_CHARACTERS;
use shoal_pki::records::{ApprovalRecord, NodeRecord};
use shoal_security::enroll::waiting::WAITING;
use shoal_security::eviction::{self, Voters};
use shoal_security::limits::{
    APPROVAL_ATTRIBUTES, APPROVAL_LIFETIME, APPROVALS, REJECTION_LIFETIME,
};
use shoal_serve_core::audit;
use shoal_serve_core::forward::{PASSED_ON, forward};
use shoal_serve_core::review::made;
use shoal_serve_core::route::security::EnrollmentRoute;
use shoal_v1::enrollments::{Approval, EnrollmentDecision, EnrollmentList, PATH, WaitingMachine};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::cluster::not_evicted;
use super::warnings;
use super::{Call, Outcome, problem};
use crate::v1::volume_data;

pub(super) async fn enrollments(call: &Call<'_>, route: EnrollmentRoute) -> Outcome {
    super::trust(call)?;
    match route {
        EnrollmentRoute::List => list_enrollments(call).await,
        EnrollmentRoute::Approve(text) => approve(call, &fingerprint(&text)?).await,
        EnrollmentRoute::Reject(text) => reject(call, &fingerprint(&text)?).await,
    }
}

/// Merges the lists of all masters, because a site may reach only one of them.
async fn list_enrollments(call: &Call<'_>) -> Outcome {
    let mut list = own_list();
    if call.headers.contains_key(PASSED_ON) {
        return Ok(reply::json(StatusCode::OK, &list));
    }
    let (state, mut asked) = (call.view().await?.state, JoinSet::new());
    let masters = call.api.board.masters();
    for master in masters.iter().filter(|it| it.http != call.api.board.http()) {
        let (api, headers, master) = (Arc::clone(call.api), call.headers.clone(), master.clone());
        asked.spawn(async move {
            let forwarded = forward(&api, &headers, &master.http, (Method::GET, PATH), &[]);
            let body = timeout(NODE_WAIT, forwarded)
                .await
                .ok()
                .and_then(Result::ok);
            let theirs = body.and_then(|it| serde_json::from_slice::<EnrollmentList>(&it.1).ok());
            theirs.ok_or_else(|| master.name.to_string())
        });
    }
    for answer in asked.join_all().await {
        match answer {
            Ok(theirs) => {
                list.waiting.extend(theirs.waiting);
                list.overflow |= theirs.overflow;
            }
            Err(name) => list.unreachable.push(name),
        }
    }
    let (decisions, joined) = (decisions(&state.records), joined(&state.records));
    (list.waiting).retain(|it| {
        !decisions.contains_key(&it.fingerprint) && !joined.contains_key(&it.fingerprint)
    });
    (list.waiting)
        .sort_by(|a, b| (&a.fingerprint, a.age_seconds).cmp(&(&b.fingerprint, b.age_seconds)));
    list.waiting.dedup_by(|a, b| a.fingerprint == b.fingerprint);
    list.decisions = Vec::from_iter(
        decisions
            .into_iter()
            .map(|(own, it)| EnrollmentDecision::of(&own, it)),
    );
    Ok(reply::json(StatusCode::OK, &list))
}

async fn approve(call: &Call<'_>, fingerprint: &str) -> Outcome {
    let (request, (_, key)): (Approval, _) = (call.json()?, super::trust(call)?);
    let view = volume_data::view_with(call, Feature::Approvals).await?;
    let old = request
        .replace
        .as_deref()
        .map(|it| replaced(&view.state, it))
        .transpose()?;
    let record = approval(request, old.as_ref().map(|it| &it.1))?;
    let (old, voters) = (old.map(|it| it.0), Voters::of(&view));
    let write = |records: &Records, writes: &mut Transaction| {
        check_name(records, (fingerprint, &record.name), old.as_deref())?;
        store(records, writes, fingerprint, &record)?;
        let evicted = old
            .as_ref()
            .map(|id| eviction::request(id, &voters, (records, writes), key, clock::calendar()));
        evicted.transpose().map_err(not_evicted)
    };
    write(
        &view.state.records,
        &mut Transaction::new(&view.state.records),
    )?;
    let findings = match &old {
        Some(id) => warnings::eviction_warnings(call, &view, id).await?,
        None => Vec::new(),
    };
    let findings = call.review.conclude(findings)?;
    old.iter().for_each(|it| audit::name_object(it));
    super::update_records(call, write).await?;
    Ok(made(EnrollmentDecision::of(fingerprint, record), findings))
}

async fn reject(call: &Call<'_>, fingerprint: &str) -> Outcome {
    volume_data::view_with(call, Feature::Approvals).await?;
    let record = ApprovalRecord {
        is_rejected: true,
        expires: after(REJECTION_LIFETIME),
        ..ApprovalRecord::default()
    };
    super::update_records(call, |records, writes| {
        store(records, writes, fingerprint, &record)
    })
    .await?;
    Ok(reply::json(
        StatusCode::OK,
        &EnrollmentDecision::of(fingerprint, record),
    ))
}

fn fingerprint(text: &str) -> Result<String, Box<Reply>> {
    let hint = "the machine shows it on its console and in `shoal doctor`";
    let parsed = text.parse::<Fingerprint>().map(|it| it.to_string());
    parsed.map_err(|why| problem(StatusCode::BAD_REQUEST, why, hint))
}

fn after(time: Duration) -> i64 {
    to_seconds(clock::calendar() + time)
}

fn own_list() -> EnrollmentList {
    let now = clock::now();
    let entries = WAITING.entries(now);
    let waiting = entries
        .requests
        .into_iter()
        .map(|(own, it)| WaitingMachine {
            fingerprint: own.to_string(),
            host_name: it.host_name,
            serial: it.serial,
            addresses: it.addresses,
            source: it.source.map(|it| it.to_canonical()),
            token: it.token,
            age_seconds: now.since(it.seen).as_secs(),
        });
    EnrollmentList {
        waiting: waiting.collect(),
        overflow: entries.overflow.is_some(),
        ..EnrollmentList::default()
    }
}

/// The decisions that have not expired, by fingerprint.
fn decisions(records: &Records) -> BTreeMap<String, ApprovalRecord> {
    let (all, now) = (records.list::<ApprovalRecord>(), after(Duration::ZERO));
    BTreeMap::from_iter(
        all.filter(|it| now < it.1.expires)
            .map(|(own, it)| (own.to_owned(), it)),
    )
}

/// The names of the nodes that have joined, by fingerprint.
fn joined(records: &Records) -> BTreeMap<String, String> {
    let all = records.list::<NodeRecord>();
    all.map(|(_, it)| (Fingerprint::of(&it.public_key).to_string(), it.name))
        .collect()
}

/// The id and the record of a node that a new machine may replace.
fn replaced(state: &State, name: &str) -> Result<(String, NodeRecord), Box<Reply>> {
    let (id, record) = eviction::find(&state.records, name).map_err(not_evicted)?;
    let agent = id.parse().ok().and_then(|it| state.offers.agent_of(it));
    let (why, hint) = if NodeRoles::from_bits(record.roles).master {
        (
            "it is a master",
            "run `shoal cluster evict`, and add a master with a join token",
        )
    } else if agent.is_some_and(|it| state.has_session(it)) {
        (
            "it is connected",
            "run `shoal drain --move-volumes`, and switch it off first",
        )
    } else {
        return Ok((id, record));
    };
    Err(problem(
        StatusCode::CONFLICT,
        format!("cannot replace {}: {why}", record.name),
        hint,
    ))
}

/// Validates a request. The machine writes these values into its configuration.
fn approval(request: Approval, old: Option<&NodeRecord>) -> Result<ApprovalRecord, Box<Reply>> {
    let invalid = |error: String| problem(StatusCode::BAD_REQUEST, error, "");
    let name = request.name.or_else(|| Some(old?.name.clone()));
    let name = name.ok_or_else(|| invalid("an approval needs `name` or `replace`".to_owned()))?;
    let site = request.site.or_else(|| old?.site.clone());
    let mut attributes = old.map(|it| it.attributes.clone()).unwrap_or_default();
    attributes.extend(request.attributes);
    let word = [&name]
        .into_iter()
        .chain(&site)
        .chain(attributes.keys())
        .chain(attributes.values())
        .find(|it| !is_site(it));
    if let Some(word) = word {
        return Err(invalid(format!(
            "'{word:.100}' is invalid: a name, a site and an attribute have 1 to {SITE_CHARACTERS} letters, digits, `-`, `_` and `.`, and start with a letter or a digit"
        )));
    }
    let is_reserved =
        |name: &String| name == shoal_api::site::ATTRIBUTE || name.starts_with("shoal_");
    if attributes.len() > APPROVAL_ATTRIBUTES || attributes.keys().any(is_reserved) {
        return Err(invalid(format!(
            "an approval has at most {APPROVAL_ATTRIBUTES} attributes, and none is named `site` or `shoal_*`"
        )));
    }
    Ok(ApprovalRecord {
        is_rejected: false,
        name,
        site,
        attributes,
        expires: after(APPROVAL_LIFETIME),
    })
}

/// Refuses the name of a node that stays, or of another approved machine.
fn check_name(
    records: &Records,
    (fingerprint, name): (&str, &str),
    old: Option<&str>,
) -> Result<(), Box<Reply>> {
    let mut nodes = records.list::<NodeRecord>();
    if nodes.any(|(id, it)| it.name == name && it.evicted.is_none() && Some(id) != old) {
        let hint = format!("choose another name, or replace that node with `--replace {name}`");
        return Err(problem(
            StatusCode::CONFLICT,
            format!("a node named {name} exists"),
            &hint,
        ));
    }
    let other = decisions(records)
        .into_iter()
        .find(|(own, it)| own != fingerprint && it.name == name);
    other.map_or(Ok(()), |(other, _)| {
        let hint = format!("choose another name, or run `shoal cluster approve --reject {other}`");
        Err(problem(
            StatusCode::CONFLICT,
            format!("{other} is already approved as {name}"),
            &hint,
        ))
    })
}

/// Writes a decision. An expired one is deleted only at the limit, because the clock may be wrong.
fn store(
    records: &Records,
    writes: &mut Transaction,
    fingerprint: &str,
    record: &ApprovalRecord,
) -> Result<(), Box<Reply>> {
    if let Some(name) = joined(records).get(fingerprint) {
        let hint = format!(
            "`shoal cluster evict {name}` removes it, and `shoal reset` on the machine gives it a new key"
        );
        return Err(problem(
            StatusCode::CONFLICT,
            format!("{fingerprint} has already joined as {name}"),
            &hint,
        ));
    }
    let others = Vec::from_iter(
        records
            .list::<ApprovalRecord>()
            .filter(|it| it.0 != fingerprint),
    );
    if others.len() >= APPROVALS {
        let now = after(Duration::ZERO);
        // A rejection only hides a machine from the list.
        let needless = others
            .iter()
            .filter(|(_, it)| it.is_rejected || it.expires <= now);
        let (oldest, _) = needless.min_by_key(|it| it.1.expires).ok_or_else(|| {
            problem(
                StatusCode::CONFLICT,
                format!("{APPROVALS} approved machines have not joined yet"),
                "reject one of them",
            )
        })?;
        writes.delete::<ApprovalRecord>(oldest);
    }
    writes.put(fingerprint, record);
    Ok(())
}
