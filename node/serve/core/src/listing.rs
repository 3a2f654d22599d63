//! What the read endpoints of all dialects share: reading the ledger, finding the leader, and writing
//! long responses off the IO threads.

use std::sync::Arc;

use bytes::Bytes;
use http::StatusCode;
use http::header::HeaderValue;
use shoal_api::call::InverseAnswer;
use shoal_api::member::Member;
use shoal_api::{FrameworkId, Machine, Timestamp};
use shoal_gossip_shell::tags;
use shoal_http::query::query;
use shoal_http::reply::{self, Held, Reply};
use shoal_master::{Answer, MasterInfo, State, View};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_mesos::listing::{Build, Identity};
use shoal_mesos::master::Master;

use crate::limits;
use crate::lines::Written;
use crate::state::Api;

/// The start time of the leader's process, from its gossip tags.
fn leader_started(api: &Api) -> Option<Timestamp> {
    leader_says(api, Some(api.board.started()), tags::started)
}

/// Returns `own` if this node is the leader, and otherwise reads the value from the leader's gossip
/// tags.
fn leader_says<T>(api: &Api, own: Option<T>, told: fn(&Member) -> Option<T>) -> Option<T> {
    let leadership = api.board.leadership()?;
    if leadership.leading {
        return own;
    }
    let members = api.board.members();
    let leads = |member: &&Member| tags::raft_id(member) == leadership.leader;
    told(members.iter().find(leads)?)
}

/// The leader, as far as this master knows.
pub fn leader(api: &Api) -> Option<MasterInfo> {
    let leader = api.board.leadership()?.leader?;
    let masters = api.board.masters();
    masters.iter().find(|info| info.raft == leader).cloned()
}

/// A short v0 document, as JSON or, with the parameter `jsonp`, as JSONP.
pub fn document(asked: Option<&str>, body: impl Into<Bytes>) -> Reply {
    match callback(asked) {
        Ok(callback) => finished(callback, vec![body.into()], None),
        Err(refusal) => *refusal,
    }
}

/// The JSONP callback. Unlike Mesos, this rejects anything that is not a plain name.
///
/// # Errors
/// 400.
pub fn callback(asked: Option<&str>) -> Result<Option<String>, Box<Reply>> {
    let Some(name) = query(asked, "jsonp") else {
        return Ok(None);
    };
    let is_name = |c: char| c.is_ascii_alphanumeric() || "_$.[]".contains(c);
    let begins = |c: char| c.is_ascii_alphabetic() || "_$".contains(c);
    if !name.starts_with(begins)
        || name.len() > limits::CALLBACK_BYTES
        || !name.chars().all(is_name)
    {
        let why = "'jsonp' must name a function: letters, digits, '_', '$', '.', '[' and ']', the first a letter, '_' or '$'";
        return Err(Box::new(reply::text(StatusCode::BAD_REQUEST, why)));
    }
    Ok(Some(name))
}

/// Builds a JSON or JSONP response.
pub fn finished(callback: Option<String>, mut pieces: Vec<Bytes>, held: Option<Held>) -> Reply {
    let Some(callback) = callback else {
        return reply::pieces(StatusCode::OK, "application/json", pieces, held);
    };
    pieces.insert(0, Bytes::from(format!("{callback}(")));
    pieces.push(Bytes::from_static(b")"));
    let mut reply = reply::pieces(StatusCode::OK, "text/javascript", pieces, held);
    let sniff = HeaderValue::from_static("nosniff");
    reply
        .headers_mut()
        .insert(http::header::X_CONTENT_TYPE_OPTIONS, sniff);
    reply
}

/// A current view of the ledger.
///
/// # Errors
/// 503: there is no leader, or a disk is full.
pub async fn view(master: &Mailbox) -> Result<View, Box<Reply>> {
    let view = read(master, "No leader can be reached").await;
    view.map_err(|why| Box::new(reply::text(StatusCode::SERVICE_UNAVAILABLE, why)))
}

/// A current view of the ledger.
///
/// # Errors
/// The message about a full disk if that is the cause, and otherwise `no_leader`.
pub async fn read(master: &Mailbox, no_leader: &str) -> Result<View, String> {
    match master.ask(shoal_master::Request::Read).await {
        Answer::State(view) => Ok(view),
        Answer::Refused(refused) if refused.is_disk_full() => Err(refused.to_string()),
        Answer::Refused(_)
        | Answer::Done
        | Answer::RunCreated(_)
        | Answer::Deployed(_)
        | Answer::Batch(_)
        | Answer::File(_)
        | Answer::Explained(_) => Err(no_leader.to_owned()),
    }
}

/// Why this master knows no leader: its full disk if it has one, and otherwise `usual`.
pub fn why_no_leader(api: &Api, usual: &str) -> String {
    match api.board.is_disk_full() {
        true => shoal_master::Refused::NoRoom.to_string(),
        false => usual.to_owned(),
    }
}

/// Acquires a permit to hold a long response in memory.
///
/// # Errors
/// 503: too many are being written or sent.
pub async fn room(api: &Api) -> Result<Held, Box<Reply>> {
    let room = Arc::clone(&api.listings).acquire_owned();
    match tokio::time::timeout(limits::LISTING_WAIT, room).await {
        Ok(held) => Ok(Arc::new(held.expect("the semaphore is never closed"))),
        Err(_) => Err(busy()),
    }
}

fn busy() -> Box<Reply> {
    let why = "Too many list requests are in progress; retry in a moment";
    Box::new(reply::text(StatusCode::SERVICE_UNAVAILABLE, why))
}

/// Serializes a long response on a separate thread, so that it blocks neither the state machine nor
/// other connections.
///
/// # Errors
/// 503: too many are being written or sent.
pub async fn aside(
    api: &Api,
    write: impl FnOnce() -> Vec<Bytes> + Send + 'static,
) -> Result<Written, Box<Reply>> {
    let held = room(api).await?;
    let pieces = tokio::task::spawn_blocking(write).await;
    let pieces = pieces.map_err(|_| busy())?;
    Ok(Written { pieces, held })
}

/// Serializes a native, Marathon or Chronos listing on a separate thread. A short listing releases
/// its permit early, so that a slow client cannot hold it.
///
/// # Errors
/// 503: too many are being written or sent.
pub async fn written(
    api: &Api,
    content_type: &'static str,
    write: impl FnOnce() -> String + Send + 'static,
) -> Result<Reply, Box<Reply>> {
    let write = move || vec![Bytes::from(write())];
    let Written { pieces, held } = aside(api, write).await?;
    let bytes: usize = pieces.iter().map(Bytes::len).sum();
    let held = (bytes > limits::LISTING_SHORT_BYTES).then_some(held);
    Ok(reply::pieces(StatusCode::OK, content_type, pieces, held))
}

/// Calls `then` with the identities of this master and the leader.
pub fn with_identity<T>(api: &Api, view: &View, then: impl FnOnce(&Identity<'_>) -> T) -> T {
    let id: Arc<str> = Arc::from(view.state.origin().to_string());
    then(&Identity {
        master: Master {
            id: Arc::clone(&id),
            http: api.board.http(),
            domain: api.facts.domain.clone(),
        },
        leader: leader(api).map(|info| Master {
            id,
            http: info.http,
            domain: leader_says(api, api.facts.domain.clone(), tags::domain),
        }),
        cluster: &api.facts.cluster,
        started: api.board.started(),
        leader_started: leader_started(api),
        elected: api.board.elected(),
        flags: &api.facts.master_flags,
        build: Build::default(),
    })
}

/// The frameworks' responses to the inverse offers for a machine, with their times.
pub fn answers<'a>(
    state: &'a State,
    machine: &Machine,
) -> Vec<(&'a FrameworkId, InverseAnswer, Timestamp)> {
    let agents = state.offers.agents_at(machine);
    let rows = agents.flat_map(|agent| state.offers.inverse_responses(agent));
    rows.collect()
}
