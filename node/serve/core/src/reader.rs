//! A client that is sent events of the ledger as they happen: nobody waits for it, and one that does not read is cut off.
//!
//! What deliberately does not live here: which events it is told, and in whose words.

use std::sync::Arc;

use bytes::Bytes;
use http::header::{CACHE_CONTROL, CONTENT_TYPE, HeaderValue};
use shoal_api::Index;
use shoal_http::reply::{Reply, ReplyBody};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio::time::{Instant, timeout};

use crate::followers::Ended;
use crate::limits;

/// The client, as long as there is somebody who writes to it.
#[derive(Debug)]
pub struct Reader {
    pieces: mpsc::Sender<Bytes>,
    /// The newest entry that did something.
    news: watch::Receiver<Index>,
    /// When something was sent last.
    sent: Instant,
    _seat: OwnedSemaphorePermit,
}

impl Reader {
    /// Takes a seat, if one is free; with the answer by which the client reads.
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

    /// Sends a piece.
    ///
    /// # Errors
    /// The client is gone, or does not read.
    pub async fn send(&mut self, piece: Vec<u8>) -> Result<(), Ended> {
        self.sent = Instant::now();
        match timeout(limits::UNREAD, self.pieces.send(Bytes::from(piece))).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(_)) => Err(Ended::Left),
            Err(_) => Err(Ended::Unread),
        }
    }

    /// Sends what was written so far once it is long, so that no more than [`limits::EVENTS_PIECE_BYTES`] and one event
    /// are ever in one piece.
    ///
    /// # Errors
    /// The client is gone, or does not read.
    pub async fn send_long(&mut self, piece: &mut Vec<u8>) -> Result<(), Ended> {
        match piece.len() >= limits::EVENTS_PIECE_BYTES {
            true => self.send(std::mem::take(piece)).await,
            false => Ok(()),
        }
    }

    /// Whether the client is due a sign of life.
    pub fn is_due(&self) -> bool {
        self.sent.elapsed() >= limits::EVENTS_HEARTBEAT
    }

    /// Waits for news, or until the client is due a sign of life.
    ///
    /// # Errors
    /// The client is gone, or there will be no news.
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
