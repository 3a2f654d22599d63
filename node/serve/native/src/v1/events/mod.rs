//! `GET /shoal/v1/events`: streams the ledger's events as server-sent events, from any master.
//!
//! A client chooses a start position, and receives every event from there on. If it falls behind
//! the retained events, it is notified and must start again. A slow client blocks nothing: it reads
//! from the ring buffer at its own pace (`reader`), and is disconnected if it stops reading.

mod filter;
mod form;

use std::sync::Arc;

use http::StatusCode;
use http::header::HeaderName;
use shoal_api::Index;
use shoal_auth::authorize::Sight;
use shoal_http::reply::{self, Reply};
use shoal_master::{Answer, EventKind, Position, View};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_master_shell::events::ring::start_of;
use shoal_master_shell::status_cache::StatusCache;
use shoal_serve_core::followers::{Ended, Follower, Kind};
use shoal_serve_core::reader::Reader;
use shoal_serve_core::visibility::Seen;
use shoal_v1::events::EventsGone;
use shoal_v1::responses::ErrorBody;

use super::names::{agent_named, framework_named};
use super::{Call, Outcome};
use crate::limits;

pub use filter::Filter;
pub use form::{object, status};
use shoal_master_shell::events::ring::Gone;

/// The header with which a reconnecting client names the last event that it received.
const LAST_EVENT_ID: HeaderName = HeaderName::from_static("last-event-id");

/// The start position that a client requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum From {
    Oldest,
    Now,
    At(Position),
}

fn number(text: &str) -> Option<Position> {
    let (index, number) = text.split_once('.').unwrap_or((text, "0"));
    Some(Position {
        index: Index(index.parse().ok()?),
        number: number.parse().ok()?,
    })
}

/// The position after an event id. `INDEX.NUMBER` is one event, and `INDEX` a whole log entry.
fn after(seen: &str) -> Option<Position> {
    let at = number(seen)?;
    Some(match seen.contains('.') {
        true => Position {
            number: at.number.checked_add(1)?,
            ..at
        },
        false => start_of(Index(at.index.0.checked_add(1)?)),
    })
}

pub(super) async fn events(call: &Call<'_>) -> Outcome {
    let from = where_from(call)?;
    let filter = event_filter(call).await?;
    let follow = match call.parameter("follow").as_deref() {
        None | Some("true" | "") => true,
        Some("false") => false,
        Some(other) => {
            let error = format!("follow must be true or false, not '{other}'");
            return Err(bad(
                error,
                "true keeps the stream open; false ends it after the retained events",
            ));
        }
    };
    let ring = call.api.board.events();
    let news = ring.listen();
    // This master may lag behind the requested position. A position beyond the current ledger is
    // refused.
    let ahead = matches!(from, From::At(at) if at.index > ring.end().index);
    let until = if ahead || !follow {
        let index = call.view().await?.index;
        if let From::At(at) = from
            && at.index.0 > index.0 + 1
        {
            return Err(beyond(at, index));
        }
        (!follow).then(|| start_of(Index(index.0 + 1)))
    } else {
        None
    };
    let from = match from {
        From::Oldest => ring.oldest(),
        From::Now => ring.end(),
        From::At(at) => at,
    };
    ring.read(from, 0).map_err(|gone| {
        call.api.followers.gap(Kind::Ledger);
        gone_reply(from, gone)
    })?;
    let (reader, reply) = Reader::sit(&call.api.event_clients, news).ok_or_else(full)?;
    let pump = Pump {
        board: Arc::clone(&call.api.board),
        filter,
        at: from,
        until,
        reader,
        eyes: Some((call.sight(), call.master.clone())).filter(|(sight, _)| sight.is_limited()),
    };
    tokio::spawn(pump.run(call.api.followers.begin(Kind::Ledger)));
    Ok(reply)
}

fn where_from(call: &Call<'_>) -> Result<From, Box<Reply>> {
    let seen = call.headers.get(&LAST_EVENT_ID);
    if let Some(seen) = seen.filter(|seen| !seen.is_empty()) {
        let text = seen.to_str().unwrap_or("?");
        return after(text).map(From::At).ok_or_else(|| {
            let error = format!("Last-Event-ID '{text}' is not a valid position");
            bad(error, "send the id of the last event that was received")
        });
    }
    match call.parameter("from").as_deref() {
        None | Some("now") => Ok(From::Now),
        Some("oldest") => Ok(From::Oldest),
        Some(text) => number(text).map(From::At).ok_or_else(|| {
            let error = format!("from '{text}' is not a valid position");
            bad(error, "use INDEX, INDEX.NUMBER, oldest or now")
        }),
    }
}

async fn event_filter(call: &Call<'_>) -> Result<Filter, Box<Reply>> {
    let kinds = call.parameter("type").unwrap_or_default();
    let sight = call.sight();
    let mut filter = Filter {
        kinds: Filter::kinds(&kinds).map_err(|word| {
            let kinds = shoal_master::EventKind::NAMES.join(", ");
            bad(format!("'{word}' is not an event type"), &kinds)
        })?,
        task: call.parameter("task"),
        agent: None,
        framework: None,
    };
    if let Some(task) = &filter.task
        && let Some((framework, task)) = task.clone().split_once('/')
    {
        filter.framework = Some(framework_named(
            &call.stale().await?.state,
            &sight,
            framework,
        )?);
        filter.task = Some(task.to_owned());
    }
    if let Some(name) = call.parameter("agent") {
        filter.agent = Some(agent_named(&call.stale().await?.state, &name)?);
    }
    if let Some(name) = call.parameter("framework") {
        filter.framework = Some(framework_named(&call.stale().await?.state, &sight, &name)?);
    }
    Ok(filter)
}

fn bad(error: String, hint: &str) -> Box<Reply> {
    // The error quotes the client's input, which can be long.
    let error: String = error.chars().take(200).collect();
    Box::new(reply::problem(StatusCode::BAD_REQUEST, error, "", hint))
}

fn beyond(at: Position, index: Index) -> Box<Reply> {
    Box::new(reply::problem(
        StatusCode::BAD_REQUEST,
        format!(
            "position {at} is beyond the ledger, which ends at index {}",
            index.0
        ),
        "the position is from another cluster, or from this cluster before it was restored",
        "fetch the lists again, then follow with from=now; or use from=oldest",
    ))
}

fn gone_reply(asked: Position, gone: Gone) -> Box<Reply> {
    let oldest = gone.oldest.to_string();
    let detail =
        "a master retains only recent events, in memory, and none from before its last snapshot";
    let problem = ErrorBody {
        code: reply::ErrorCode::Gone.as_str().to_owned(),
        error: format!(
            "position {asked} was requested, but events before {oldest} are no longer retained"
        ),
        detail: detail.to_owned(),
        hint: format!("fetch the lists again, then resume with from={oldest}"),
        ..ErrorBody::default()
    };
    Box::new(reply::json(
        StatusCode::GONE,
        &EventsGone { problem, oldest },
    ))
}

fn full() -> Box<Reply> {
    Box::new(reply::problem(
        StatusCode::SERVICE_UNAVAILABLE,
        format!(
            "this master is at its limit of {} event stream clients",
            limits::EVENT_CLIENTS
        ),
        "",
        "connect to another master: every master has all events",
    ))
}

/// Writes one client's events until either side is gone.
struct Pump {
    board: Arc<StatusCache>,
    filter: Filter,
    /// The position of the next event to examine.
    at: Position,
    /// Where the stream ends. `None` if it follows new events.
    until: Option<Position>,
    reader: Reader,
    /// For a client with limited visibility: its filter, and the master whose ledger shows the
    /// owner of each event.
    eyes: Option<(Sight, Mailbox)>,
}

impl Pump {
    async fn run(mut self, follower: Follower) {
        let ended = self.write().await;
        follower.end(ended.map_or_else(|ended| ended, |()| Ended::Finished));
    }

    async fn write(&mut self) -> Result<(), Ended> {
        self.reader.send(form::opening(self.at).into()).await?;
        loop {
            let ring = self.board.events();
            let entries = match ring.read(self.at, limits::EVENTS_AT_ONCE) {
                Ok(entries) => entries,
                Err(gone) => {
                    let piece = form::gap(self.at, gone.oldest);
                    self.reader.send(piece.into()).await?;
                    return Err(Ended::Behind);
                }
            };
            let mut piece = Vec::new();
            let idle = entries.is_empty();
            let view = match &self.eyes {
                Some((sight, master)) if !idle => Some((sight.clone(), now(master).await?)),
                Some(_) | None => None,
            };
            let seen = view
                .as_ref()
                .map(|(sight, view)| Seen::new(&view.state, sight));
            let sees = |what: &EventKind| seen.as_ref().is_none_or(|seen| seen.event(what));
            for entry in entries {
                if self.until.is_some_and(|end| entry.index >= end.index) {
                    return self.reader.send(piece).await;
                }
                for (number, event) in entry.events.iter().enumerate() {
                    let at = Position {
                        index: entry.index,
                        number: u32::try_from(number).unwrap_or(u32::MAX),
                    };
                    if at >= self.at && self.filter.wants(&event.what) && sees(&event.what) {
                        form::sent(at, event, &mut piece);
                        self.reader.send_long(&mut piece).await?;
                    }
                }
                self.at = start_of(Index(entry.index.0 + 1));
            }
            if !piece.is_empty() {
                self.reader.send(piece).await?;
            }
            if self.until.is_some_and(|end| idle || self.at >= end) {
                return Ok(());
            }
            // The client's position must advance even if no event passes the filter for a long
            // time.
            if self.reader.is_due() {
                self.reader.send(form::heartbeat(self.at).into()).await?;
            }
            if idle {
                self.reader.wait().await?;
            }
        }
    }
}

/// This master's copy of the ledger, which is at least as recent as the ring buffer.
async fn now(master: &Mailbox) -> Result<View, Ended> {
    let Answer::State(view) = master.ask(shoal_master::Request::ReadStale).await else {
        return Err(Ended::Leaderless);
    };
    Ok(view)
}

#[cfg(test)]
mod tests {
    use shoal_api::agent::HostPort;
    use shoal_api::{RunId, Timestamp};
    use shoal_master::{EntryEvents, Event};

    use super::*;
    use shoal_http::reply::ReplyBody;
    use shoal_serve_core::followers::Followers;

    fn at(index: u64, number: u32) -> Position {
        Position {
            index: Index(index),
            number,
        }
    }

    fn entry(index: u64) -> EntryEvents {
        let what = EventKind::RunKillOrdered { run: RunId(index) };
        EntryEvents {
            index: Index(index),
            events: vec![Event { wall: None, what }],
        }
    }

    #[tokio::test]
    async fn a_client_that_falls_behind_is_told_where_to_begin() {
        let board = Arc::new(StatusCache::new(
            HostPort::new("127.0.0.1", 5050),
            Timestamp::default(),
        ));
        board.events().put(entry(4));
        let seats = Arc::new(tokio::sync::Semaphore::new(1));
        let (reader, reply) = Reader::sit(&seats, board.events().listen()).unwrap();
        assert!(Reader::sit(&seats, board.events().listen()).is_none());
        let ReplyBody::Stream(mut body) = reply.into_body() else {
            panic!("events are a stream");
        };
        let pump = Pump {
            board: Arc::clone(&board),
            filter: Filter::default(),
            at: at(4, 0),
            until: None,
            reader,
            eyes: None,
        };
        let follower = Followers::new().begin(Kind::Ledger);
        let pump = tokio::spawn(pump.run(follower));
        let mut next = async || {
            let piece = body.recv().await?;
            Some(String::from_utf8(piece.to_vec()).unwrap())
        };
        assert!(next().await.unwrap().ends_with("id: 3\n\n"));
        assert!(
            next()
                .await
                .unwrap()
                .starts_with("id: 4.0\nevent: run_kill_ordered\n")
        );
        board.events().put(entry(5));
        assert!(next().await.unwrap().contains("\"run\":5"));
        board.events().skip(Index(9));
        let gap = next().await.unwrap();
        assert!(gap.starts_with("event: gap\n"), "{gap}");
        assert!(gap.contains("\"oldest\":\"10.0\""), "{gap}");
        assert_eq!(next().await, None);
        pump.await.unwrap();
        assert_eq!(seats.available_permits(), 1);
    }

    #[test]
    fn positions_are_read_in_both_forms() {
        assert_eq!(number("7"), Some(at(7, 0)));
        assert_eq!(number("7.3"), Some(at(7, 3)));
        assert_eq!(after("7"), Some(at(8, 0)));
        assert_eq!(after("7.3"), Some(at(7, 4)));
        for bad in ["", "x", "7.", ".3", "-1", "7.3.1", "18446744073709551616"] {
            assert_eq!(number(bad), None, "{bad}");
        }
        assert_eq!(after("18446744073709551615"), None);
    }
}
