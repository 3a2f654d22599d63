//! Streams new membership events and the node's log as server-sent events.

use bytes::Bytes;
use http::StatusCode;
use http::header::{CACHE_CONTROL, CONTENT_TYPE, HeaderValue};
use serde::Serialize;
use shoal_api::member::{MemberEvent, MemberStatus};
use shoal_auth::authorize::{Action, Caller, List, Object};
use shoal_gossip_shell::gossip::Notification;
use shoal_host::telemetry::log::LogFilter;
use shoal_host::telemetry::log::tail::{self, Followed};
use shoal_http::query::query;
use shoal_http::reply::{self, Reply, ReplyBody};
use shoal_serve_core::followers::{Ended, Follower, Kind};
use shoal_serve_core::state::Api;
use shoal_v1::member_events::{GossipDetails, GossipEvent, ReapedMember};
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::{broadcast, mpsc};
use tokio::time::{Instant, sleep_until, timeout};

use super::{Call, Outcome, bad, describe_payload};
use crate::limits;

/// Starts a stream of events, with the log if the client asks for it.
pub fn stream(call: &Call<'_>) -> Outcome {
    let filter = query(call.query, "log").unwrap_or_else(|| "off".to_owned());
    let filter = log_filter(call.api, call.caller, &filter)?;
    let seats = std::sync::Arc::clone(&call.api.event_clients);
    let Ok(seat) = seats.try_acquire_owned() else {
        return Err(Box::new(reply::problem(
            StatusCode::SERVICE_UNAVAILABLE,
            format!(
                "this node is at its limit of {} streaming clients",
                limits::EVENT_CLIENTS
            ),
            "",
            "connect to another node: every node receives all events",
        )));
    };
    let wanted = query(call.query, "type").unwrap_or_default();
    let wanted: Vec<String> = wanted.split(',').map(str::to_owned).collect();
    let mut source = Source {
        notifications: call.gossip.notifications(),
        wanted,
        log: tail::follow(&filter),
    };
    let (pieces, body) = mpsc::channel(limits::EVENTS_PIECES);
    let follower = call.api.followers.begin(Kind::Members);
    tokio::spawn(async move {
        let ended = pump(&mut source, pieces, &follower).await;
        follower.end(ended);
        drop(seat);
    });
    let mut reply = Reply::new(ReplyBody::Stream(body));
    let headers = reply.headers_mut();
    let kind = HeaderValue::from_static("text/event-stream");
    headers.insert(CONTENT_TYPE, kind);
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    Ok(reply)
}

/// Parses a log filter, if the caller may read the node's log.
///
/// # Errors
/// The response: 400 or 403.
pub fn log_filter(api: &Api, caller: &Caller, filter: &str) -> Result<LogFilter, Box<Reply>> {
    if filter != "off" {
        let action = Action::Ruled(List::AccessMesosLogs);
        let asked = api.policy.authorize(caller, action, Object::Everything);
        asked.map_err(|denied| Box::new(reply::forbidden(&denied)))?;
    }
    LogFilter::parse(filter).map_err(|why| {
        bad(
            format!("invalid log filter '{}': {why}", filter.escape_default()),
            "expected a level, then comma-separated TARGET=LEVEL pairs",
        )
    })
}

/// Where one client's events come from.
struct Source {
    notifications: broadcast::Receiver<Notification>,
    /// The event types, or prefixes of them, that the client wants.
    wanted: Vec<String>,
    log: tail::Follower,
}

/// Writes one client's events until either side is gone.
async fn pump(source: &mut Source, pieces: mpsc::Sender<Bytes>, follower: &Follower) -> Ended {
    let mut piece = Bytes::from_static(b": members\n\n");
    loop {
        match timeout(limits::UNREAD, pieces.send(piece)).await {
            Ok(Ok(())) => {}
            Ok(Err(_)) => return Ended::Left,
            Err(_) => return Ended::Unread,
        }
        piece = tokio::select! {
            next = source.next(follower) => match next {
                Some(piece) => piece.into(),
                // Gossip has stopped, so the node is shutting down.
                None => return Ended::Finished,
            },
            () = pieces.closed() => return Ended::Left,
        };
    }
}

impl Source {
    /// The next chunk for the client, or `None` once gossip has stopped.
    async fn next(&mut self, follower: &Follower) -> Option<String> {
        let beat = Instant::now() + limits::EVENTS_HEARTBEAT;
        loop {
            tokio::select! {
                biased;
                notification = self.notifications.recv() => match notification {
                    Ok(notification) if !wants(&self.wanted, word(&notification)) => {}
                    Ok(notification) => return Some(event(word(&notification), &document(&notification))),
                    Err(RecvError::Lagged(count)) => {
                        follower.gap();
                        return Some(missed(count, "events"));
                    }
                    Err(RecvError::Closed) => return None,
                },
                line = self.log.next() => return Some(match line {
                    Followed::Line(line) => event("log", &line.document),
                    Followed::Missed(count) => {
                        follower.gap();
                        missed(count, "log")
                    }
                }),
                () = sleep_until(beat) => return Some(": alive\n\n".to_owned()),
            }
        }
    }
}

/// The event that reports how much a slow client has missed.
fn missed(count: u64, of: &str) -> String {
    let of = of.to_owned();
    let details = GossipDetails::Missed { count, of };
    event(
        "missed",
        &GossipEvent {
            time: None,
            details,
        },
    )
}

/// Whether a client wants an event type. Its filter may be a prefix, such as `member`.
fn wants(wanted: &[String], word: &str) -> bool {
    let named = |text: &String| {
        let rest = word.strip_prefix(text.as_str());
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('-') || text.is_empty())
    };
    wanted.iter().any(named)
}

fn event(kind: &str, document: &impl Serialize) -> String {
    let data = serde_json::to_string(document).expect("an event is plain data");
    format!("event: {kind}\ndata: {data}\n\n")
}

/// Serf's name for an event type.
pub fn word(notification: &Notification) -> &'static str {
    match notification {
        Notification::Member(event) => match event {
            MemberEvent::Joined(_) => "member-join",
            MemberEvent::StatusChanged(member) => match member.status {
                MemberStatus::Alive => "member-alive",
                MemberStatus::Suspect => "member-suspect",
                MemberStatus::Leaving => "member-leaving",
                MemberStatus::Left => "member-leave",
                MemberStatus::Failed => "member-failed",
            },
            MemberEvent::Updated(_) => "member-update",
            MemberEvent::Reaped(_) => "member-reap",
        },
        Notification::Event(_) => "user",
        Notification::Query(_) => "query",
    }
}

fn document(notification: &Notification) -> GossipEvent {
    let details = match notification {
        Notification::Member(event) => member_details(event),
        Notification::Event(event) => GossipDetails::User {
            name: event.name.as_str().to_owned(),
            ltime: event.ltime.0,
            coalesce: event.coalesce,
            payload: describe_payload(&event.payload),
        },
        Notification::Query(query) => GossipDetails::Query {
            name: query.name.as_str().to_owned(),
            ltime: query.key.ltime.0,
            from: query.from.to_string(),
            payload: describe_payload(&query.payload),
        },
    };
    let time = Some(shoal_host::clock::calendar().as_seconds());
    GossipEvent { time, details }
}

fn member_details(event: &MemberEvent) -> GossipDetails {
    match event {
        MemberEvent::Joined(joined) => GossipDetails::MemberJoin {
            member: super::row(joined),
        },
        MemberEvent::StatusChanged(changed) => {
            let member = super::row(changed);
            match changed.status {
                MemberStatus::Alive => GossipDetails::MemberAlive { member },
                MemberStatus::Suspect => GossipDetails::MemberSuspect { member },
                MemberStatus::Leaving => GossipDetails::MemberLeaving { member },
                MemberStatus::Left => GossipDetails::MemberLeave { member },
                MemberStatus::Failed => GossipDetails::MemberFailed { member },
            }
        }
        MemberEvent::Updated(updated) => GossipDetails::MemberUpdate {
            member: super::row(updated),
        },
        MemberEvent::Reaped(id) => GossipDetails::MemberReap {
            member: ReapedMember { id: id.to_string() },
        },
    }
}
