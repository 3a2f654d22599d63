//! `GET /v2/events`: app events in Marathon's format and framing. Source: Marathon.

use std::convert::Infallible;
use std::sync::Arc;

use http::StatusCode;
use serde_json::{Value, json};
use shoal_api::Index;
use shoal_host::clock;
use shoal_http::query::{queries, query};
use shoal_master::Position;
use shoal_master_shell::status_cache::StatusCache;
use shoal_serve_core::followers::{Ended, Follower, Kind};
use shoal_serve_core::reader::Reader;
use shoal_serve_core::values;

use super::news::{Plans, tell};
use super::{Call, Outcome, told};
use crate::limits;

impl Call<'_> {
    pub(super) fn events(&self) -> Outcome {
        if !self.accepts_events {
            let why = "the Accept header must include text/event-stream";
            return Err(Box::new(told(StatusCode::METHOD_NOT_ALLOWED, why)));
        }
        let sight = self.sight();
        if sight.is_limited() {
            let why = "this stream reports on all apps, and your token or the ACLs hide some from you: \
                       use /shoal/v1/events";
            return Err(Box::new(told(StatusCode::FORBIDDEN, why)));
        }
        let ring = self.api.board.events();
        let Some((reader, reply)) = Reader::sit(&self.api.event_clients, ring.listen()) else {
            let why = "this master has too many event stream clients; connect to another master";
            return Err(Box::new(told(StatusCode::SERVICE_UNAVAILABLE, why)));
        };
        let pump = Pump {
            board: Arc::clone(&self.api.board),
            at: ring.end(),
            kinds: queries(self.query, "event_type"),
            plans: match query(self.query, "plan-format").as_deref() {
                Some("light") => Plans::Light,
                Some(_) | None => Plans::Whole,
            },
            hides_values: sight.hides_values(),
            reader,
        };
        let attached = json!({
            "eventType": "event_stream_attached",
            "remoteAddress": self.caller.from.ip().to_string(),
            "timestamp": clock::calendar().to_string(),
        });
        tokio::spawn(pump.run(attached, self.api.followers.begin(Kind::Marathon)));
        Ok(reply)
    }
}

/// Writes one client's events until either side closes, or the client falls too far behind.
struct Pump {
    board: Arc<StatusCache>,
    at: Position,
    kinds: Vec<String>,
    plans: Plans,
    hides_values: bool,
    reader: Reader,
}

impl Pump {
    async fn run(mut self, attached: Value, follower: Follower) {
        match self.write(&attached).await {
            Ok(never) => match never {},
            Err(ended) => follower.end(ended),
        }
    }

    async fn write(&mut self, attached: &Value) -> Result<Infallible, Ended> {
        let mut piece = Vec::new();
        self.put(attached, &mut piece);
        loop {
            let entries = self.board.events().read(self.at, limits::EVENTS_AT_ONCE);
            let entries = entries.map_err(|_| Ended::Behind)?;
            for entry in &entries {
                for event in &entry.events {
                    for mut told in tell(event, self.plans) {
                        if self.hides_values {
                            values::hide(&mut told);
                        }
                        self.put(&told, &mut piece);
                    }
                    self.reader.send_long(&mut piece).await?;
                }
                self.at = Position {
                    index: Index(entry.index.0 + 1),
                    number: 0,
                };
            }
            if piece.is_empty() && self.reader.is_due() {
                piece.extend_from_slice(b"\r\n");
            }
            if !piece.is_empty() {
                self.reader.send(std::mem::take(&mut piece)).await?;
            } else if entries.is_empty() {
                self.reader.wait().await?;
            }
        }
    }

    /// Appends an event that the client wants, framed as Jetty does.
    fn put(&self, event: &Value, out: &mut Vec<u8>) {
        let kind = event["eventType"].as_str().unwrap_or_default();
        let is_wanted = self.kinds.is_empty() || self.kinds.iter().any(|one| one == kind);
        if is_wanted {
            out.extend_from_slice(format!("event: {kind}\r\ndata: {event}\r\n\r\n").as_bytes());
        }
    }
}

#[cfg(test)]
mod tests {
    use shoal_api::agent::HostPort;
    use shoal_api::service::DeploymentId;
    use shoal_api::{ServiceId, Timestamp};
    use shoal_builtin::services::{Action, ActionKind, DeploymentEvent, Turn};
    use shoal_master::{EntryEvents, Event, EventKind};
    use tokio::sync::Semaphore;

    use super::*;
    use shoal_http::reply::ReplyBody;
    use shoal_serve_core::followers::Followers;

    /// A deployment that removes a service.
    fn ended(number: u64) -> Event {
        let action = Action {
            kind: ActionKind::Stop,
            service: ServiceId::new("/shop/web").unwrap(),
            number,
            pod: false,
        };
        let story = DeploymentEvent {
            deployment: DeploymentId(number),
            version: Timestamp::default(),
            steps: Arc::new(vec![vec![action]]),
            written: Vec::new(),
            before: Vec::new(),
            current: 0,
            turn: Turn::StepDone,
        };
        Event {
            wall: None,
            what: EventKind::Deployment(Box::new(story)),
        }
    }

    #[tokio::test]
    async fn one_entry_with_much_in_it_is_many_pieces() {
        let address = HostPort::new("127.0.0.1", 5050);
        let board = Arc::new(StatusCache::new(address, Timestamp::default()));
        board.events().put(EntryEvents {
            index: Index(1),
            events: (0..2_000).map(ended).collect(),
        });
        let seats = Arc::new(Semaphore::new(1));
        let (reader, reply) = Reader::sit(&seats, board.events().listen()).unwrap();
        let ReplyBody::Stream(mut body) = reply.into_body() else {
            panic!("events are a stream");
        };
        let pump = Pump {
            board: Arc::clone(&board),
            at: Position {
                index: Index(1),
                number: 0,
            },
            kinds: vec!["app_terminated_event".to_owned()],
            plans: Plans::Light,
            hides_values: false,
            reader,
        };
        let attached = json!({ "eventType": "event_stream_attached" });
        let follower = Followers::new().begin(Kind::Marathon);
        let pump = tokio::spawn(pump.run(attached, follower));
        let (mut told, mut pieces) = (0, 0);
        while told < 2_000 {
            let piece = String::from_utf8(body.recv().await.unwrap().to_vec()).unwrap();
            assert!(piece.len() < shoal_serve_core::limits::EVENTS_PIECE_BYTES + 1_000);
            assert!(
                !piece.contains("event_stream_attached"),
                "it was not asked for"
            );
            told += piece.matches("event: app_terminated_event\r\n").count();
            pieces += 1;
        }
        assert!(told == 2_000 && pieces > 2, "{told} in {pieces} pieces");
        drop(body);
        pump.await.unwrap();
    }
}
