//! SUBSCRIBE: the event stream of the operator API.
//!
//! A stream starts with the ledger's state at one index, followed by every later event. The events
//! are read from the state machine's ring buffer at the client's pace. A client never blocks the
//! master: its stream is closed if it falls behind the buffer or stops reading.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{CONTENT_TYPE, HeaderValue};
use shoal_api::Index;
use shoal_auth::authorize::Caller;
use shoal_http::reply::{Reply, ReplyBody};
use shoal_master::{Answer, EntryEvents, Position, View};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_mesos::codec::Codec;
use shoal_mesos::event::HEARTBEAT_SECONDS;
use shoal_mesos::operator::events;
use shoal_serve_core::followers::{Ended, Kind};
use shoal_serve_core::lines::Written;
use shoal_serve_core::listing::{self, aside};
use shoal_serve_core::moment::Moment;
use shoal_serve_core::state::Api;
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::{MissedTickBehavior, timeout};

use super::translate::{Rows, Translator};
use crate::limits;

/// Heartbeats without a leader after which a stream is closed, so that its client does not assume
/// that it is up to date. Ours.
const LEADERLESS: u32 = 2;

/// Opens a stream.
pub async fn subscribe(api: &Arc<Api>, caller: &Caller, master: &Mailbox, codec: Codec) -> Reply {
    // Listen before reading the view, so that no event between the two is missed.
    let news = api.board.events().listen();
    let view = match listing::view(master).await {
        Ok(view) => view,
        Err(refusal) => return *refusal,
    };
    let (at, state) = (after(view.index), Arc::clone(&view.state));
    let sight = api.policy.sight(caller);
    let translator = Translator::new(&state, sight.clone());
    let scheme = api.scheme();
    let write =
        move || events::subscribed(&Moment::new(&view.state, &sight).with_scheme(scheme), codec);
    let first = match aside(api, write).await {
        Ok(first) => first,
        Err(refusal) => return *refusal,
    };
    let (pieces, body) = mpsc::channel(limits::EVENTS_PIECES);
    let pump = Pump {
        at,
        api: Arc::clone(api),
        master: master.clone(),
        codec,
        news,
        pieces,
        seat: api.operator_streams.take(),
    };
    tokio::spawn(pump.run(first, translator));
    let mut reply = Reply::new(ReplyBody::Stream(body));
    let content_type = HeaderValue::from_static(codec.media_type());
    reply.headers_mut().insert(CONTENT_TYPE, content_type);
    reply
}

fn after(index: Index) -> Position {
    Position {
        index: Index(index.0 + 1),
        number: 0,
    }
}

/// Writes one client's stream until either side closes.
struct Pump {
    api: Arc<Api>,
    master: Mailbox,
    codec: Codec,
    /// All events before this position have been sent.
    at: Position,
    news: watch::Receiver<Index>,
    pieces: mpsc::Sender<Bytes>,
    seat: Arc<Notify>,
}

impl Pump {
    async fn run(mut self, first: Written, translator: Translator) {
        let seat = Arc::clone(&self.seat);
        let follower = self.api.followers.begin(Kind::Operator);
        let ended = match self.write(first, translator).await {
            Ok(never) => match never {},
            Err(ended) => ended,
        };
        self.api.operator_streams.leave(&seat);
        follower.end(ended);
    }

    async fn write(
        &mut self,
        first: Written,
        mut translator: Translator,
    ) -> Result<Infallible, Ended> {
        self.begin(first).await?;
        let every = Duration::from_secs_f64(HEARTBEAT_SECONDS);
        let mut beat = tokio::time::interval(every);
        beat.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let heartbeat = events::record(&events::heartbeat(), self.codec);
        let mut leaderless = 0;
        loop {
            tokio::select! {
                // The first tick fires immediately.
                _ = beat.tick() => {
                    let leadership = self.api.board.leadership();
                    let led = leadership.is_some_and(|l| l.leader.is_some());
                    leaderless = if led { 0 } else { leaderless + 1 };
                    if leaderless >= LEADERLESS {
                        return Err(Ended::Leaderless);
                    }
                    self.send(heartbeat.clone()).await?;
                }
                news = self.news.changed() => news.map_err(|_| Ended::Left)?,
                () = self.pieces.closed() => return Err(Ended::Left),
                () = self.seat.notified() => return Err(Ended::Replaced),
            }
            while self.catch_up(&mut translator).await? {}
        }
    }

    /// Sends the initial state, and releases its memory permit.
    async fn begin(&mut self, first: Written) -> Result<(), Ended> {
        let Written { pieces, held } = first;
        // A record that fits into one piece is sent as one chunk.
        let mut pieces = pieces.into_iter();
        let (length, start) = (pieces.next(), pieces.next());
        let start = [length.unwrap_or_default(), start.unwrap_or_default()].concat();
        self.send(start.into()).await?;
        for piece in pieces {
            self.send(piece).await?;
        }
        drop(held);
        Ok(())
    }

    /// Sends the next events. Returns false if there are none.
    async fn catch_up(&mut self, translator: &mut Translator) -> Result<bool, Ended> {
        let ring = self.api.board.events();
        let entries = ring.read(self.at, limits::OPERATOR_ENTRIES_AT_ONCE);
        let entries = entries.map_err(|_| Ended::Behind)?;
        let Some(last) = entries.last() else {
            return Ok(false);
        };
        self.at = after(last.index);
        let all = || entries.iter().flat_map(|entry| &entry.events);
        let view = match all().any(|event| translator.needs_rows(event)) {
            true => Some(self.now().await?),
            false => None,
        };
        let piece = translate(self.codec, translator, &entries, view.as_ref());
        if !piece.is_empty() {
            self.send(piece.into()).await?;
        }
        Ok(true)
    }

    /// The local view of the ledger, which includes every event in the ring buffer.
    async fn now(&self) -> Result<View, Ended> {
        let asked = self.master.ask(shoal_master::Request::ReadStale);
        let Answer::State(view) = asked.await else {
            return Err(Ended::Leaderless);
        };
        Ok(view)
    }

    /// Sends a chunk. It fails if the client stops reading.
    async fn send(&mut self, piece: Bytes) -> Result<(), Ended> {
        match timeout(limits::UNREAD, self.pieces.send(piece)).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(_)) => Err(Ended::Left),
            Err(_) => Err(Ended::Unread),
        }
    }
}

/// Translates the events of some entries to consecutive records.
fn translate(
    codec: Codec,
    translator: &mut Translator,
    entries: &[Arc<EntryEvents>],
    view: Option<&View>,
) -> Vec<u8> {
    let sight = translator.sight().clone();
    let rows = view.map(|view| Rows::new(&view.state, &sight));
    let (mut told, mut out) = (Vec::new(), Vec::new());
    for event in entries.iter().flat_map(|entry| &entry.events) {
        translator.tell(event, rows.as_ref(), &mut told);
        for event in told.drain(..) {
            out.extend_from_slice(&events::record(&event, codec));
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use shoal_serve_core::streams::Seats;

    #[tokio::test]
    async fn the_oldest_stream_makes_room() {
        let seats = Seats::default();
        let first = seats.take();
        let mut others: Vec<_> = (1..shoal_serve_core::limits::OPERATOR_STREAMS)
            .map(|_| seats.take())
            .collect();
        assert_eq!(seats.count(), shoal_serve_core::limits::OPERATOR_STREAMS);
        others.push(seats.take());
        first.notified().await;
        seats.leave(&first);
        assert_eq!(seats.count(), shoal_serve_core::limits::OPERATOR_STREAMS);
        others.iter().for_each(|seat| seats.leave(seat));
        assert_eq!(seats.count(), 0);
    }
}
