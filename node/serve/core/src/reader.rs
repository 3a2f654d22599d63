//! Streams ledger events to one client. The client never blocks the master, and is disconnected if
//! it stops reading.
//!
//! The caller selects and formats the events.

use std::sync::Arc;

use bytes::Bytes;
use http::header::{CACHE_CONTROL, CONTENT_TYPE, HeaderValue};
use shoal_api::Index;
use shoal_http::reply::{Reply, ReplyBody};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio::time::{Instant, timeout};

use crate::followers::Ended;
use crate::limits;

/// The sending side of one client's stream.
#[derive(Debug)]
pub struct Reader {
    pieces: mpsc::Sender<Bytes>,
    /// The index of the newest entry that produced events.
    news: watch::Receiver<Index>,
    /// The time of the last send.
    sent: Instant,
    _seat: OwnedSemaphorePermit,
}

impl Reader {
    /// Takes a connection slot, if one is free. Also returns the streaming response for the client.
    pub fn sit(seats: &Arc<Semaphore>, news: watch::Receiver<Index>) -> Option<(Reader, Reply)> {
        let seat = Arc::clone(seats).try_acquire_owned().ok()?;
        let (pieces, body) = mpsc::channel(limits::EVENTS_PIECES);
        let mut reply = Reply::new(ReplyBody::Stream(body));
        let headers = reply.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/event-stream"));
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        let reader = Reader {
            pieces,
            news,
            sent: Instant::now(),
            _seat: seat,
        };
        Some((reader, reply))
    }

    /// Sends a chunk.
    ///
    /// # Errors
    /// The client has disconnected or stopped reading.
    pub async fn send(&mut self, piece: Vec<u8>) -> Result<(), Ended> {
        self.sent = Instant::now();
        match timeout(limits::UNREAD, self.pieces.send(Bytes::from(piece))).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(_)) => Err(Ended::Left),
            Err(_) => Err(Ended::Unread),
        }
    }

    /// Sends the buffer once it is large, so that a chunk never exceeds
    /// [`limits::EVENTS_PIECE_BYTES`] plus one event.
    ///
    /// # Errors
    /// The client has disconnected or stopped reading.
    pub async fn send_long(&mut self, piece: &mut Vec<u8>) -> Result<(), Ended> {
        match piece.len() >= limits::EVENTS_PIECE_BYTES {
            true => self.send(std::mem::take(piece)).await,
            false => Ok(()),
        }
    }

    /// Whether a heartbeat is due.
    pub fn is_due(&self) -> bool {
        self.sent.elapsed() >= limits::EVENTS_HEARTBEAT
    }

    /// Waits for new events, or until a heartbeat is due.
    ///
    /// # Errors
    /// The client has disconnected, or no more events will arrive.
    pub async fn wait(&mut self) -> Result<(), Ended> {
        let left = limits::EVENTS_HEARTBEAT.saturating_sub(self.sent.elapsed());
        tokio::select! {
            news = timeout(left, self.news.changed()) => match news {
                Ok(Err(_)) => Err(Ended::Left),
                Ok(Ok(())) | Err(_) => Ok(()),
            },
            () = self.pieces.closed() => Err(Ended::Left),
        }
    }
}
