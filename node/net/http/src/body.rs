//! Reads request bodies, with limits on their size, their duration and their total memory.
//!
//! Every handler reads its body here. A body that is not small waits until few others are being processed, which
//! bounds the memory of their decoded forms, and its handler continues off the I/O threads.

use bytes::Bytes;
use http::header::{CONTENT_ENCODING, CONTENT_LENGTH, EXPECT};
use http::{HeaderMap, StatusCode};
use http_body_util::BodyExt;
use hyper::body::{Body as _, Incoming};
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::bounds::{Bounds, Excess};
use crate::{limits, offload, server};

/// The memory budget of all bodies that are not small, in units of
/// [`limits::HTTP_SMALL_BODY_BYTES`].
static ROOM: Semaphore =
    Semaphore::const_new(limits::HTTP_BODIES_BYTES / limits::HTTP_SMALL_BODY_BYTES);

/// Bytes of the bodies that are being processed. Small bodies have their own queue, so that large ones do not delay them.
static PROCESSING_SMALL: Semaphore = Semaphore::const_new(limits::HTTP_PROCESSING_BYTES);
static PROCESSING_LARGE: Semaphore = Semaphore::const_new(limits::HTTP_PROCESSING_BYTES);

/// Why a body was not read. The connection cannot be reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BodyError {
    /// It has a `Content-Encoding`, such as compression.
    #[error("Expecting 'Content-Encoding' to be absent: send the body uncompressed")]
    Encoded,
    /// More than [`Bounds::bytes`].
    #[error("the body is larger than {0} bytes")]
    TooLarge(usize),
    /// Too many JSON values or objects.
    #[error("the body has {0}")]
    TooComplex(#[from] Excess),
    /// It did not arrive within [`limits::HTTP_BODY`].
    #[error("the body did not arrive within {} s", limits::HTTP_BODY.as_secs())]
    TooSlow,
    /// The connection broke, or the chunked encoding is malformed.
    #[error("the body is truncated or malformed")]
    Broken,
    /// Other bodies take all of [`limits::HTTP_BODIES_BYTES`].
    #[error(
        "the bodies of concurrent requests have reached the limit of {} bytes; try again soon",
        limits::HTTP_BODIES_BYTES
    )]
    NoRoom,
    /// It waited for [`limits::HTTP_PROCESSING_WAIT`].
    #[error(
        "the request waited for the limit of {} s behind other large requests; try again soon",
        limits::HTTP_PROCESSING_WAIT.as_secs()
    )]
    Busy,
}

impl BodyError {
    /// The status of the error response.
    pub fn status(self) -> StatusCode {
        match self {
            BodyError::Encoded => StatusCode::UNSUPPORTED_MEDIA_TYPE,
            BodyError::TooLarge(_) | BodyError::TooComplex(_) => StatusCode::PAYLOAD_TOO_LARGE,
            BodyError::TooSlow => StatusCode::REQUEST_TIMEOUT,
            BodyError::Broken => StatusCode::BAD_REQUEST,
            BodyError::NoRoom | BodyError::Busy => StatusCode::SERVICE_UNAVAILABLE,
        }
    }
}

/// Reads a body that is parsed as a whole: [`read_within`] with [`Bounds::DOCUMENT`].
///
/// # Errors
/// A [`BodyError`], which names the exceeded limit.
pub async fn read(headers: &HeaderMap, body: Incoming) -> Result<Bytes, BodyError> {
    read_within(Bounds::DOCUMENT, headers, body).await
}

/// Reads all of a body. It counts as being processed for as long as its bytes live, so drop them before a long wait.
///
/// # Errors
/// A [`BodyError`], which names the exceeded limit.
pub async fn read_within(
    bounds: Bounds,
    headers: &HeaderMap,
    mut body: Incoming,
) -> Result<Bytes, BodyError> {
    if let Err(error) = check_head(headers, bounds.bytes) {
        // A client that waits for 100 Continue sends no body.
        if !headers.contains_key(EXPECT) {
            discard(body);
        }
        return Err(error);
    }
    let gathering = tokio::time::timeout(limits::HTTP_BODY, gather(&mut body, bounds.bytes));
    let gathered = server::body(gathering).await;
    let gathered = gathered.map_err(|_| BodyError::TooSlow)?;
    let bytes = gathered.inspect_err(|_| discard(body))?;
    if bytes.len() <= limits::HTTP_INLINE_BODY_BYTES {
        return Ok(bytes);
    }
    let bytes = admit(bytes).await?;
    offload::begin().await;
    bounds.check(&bytes)?;
    Ok(bytes)
}

/// [`read_within`] for a body that may be a file from an editor: removes a byte order mark and converts UTF-16.
///
/// # Errors
/// A [`BodyError`], which names the exceeded limit.
pub async fn read_text(
    bounds: Bounds,
    headers: &HeaderMap,
    body: Incoming,
) -> Result<Bytes, BodyError> {
    let sent = read_within(bounds, headers, body).await?;
    let text = shoal_host::text::to_utf8(&sent);
    if std::ptr::eq(&*text, &*sent) {
        return Ok(sent);
    }
    // Check again, because the first check cannot count JSON values in UTF-16.
    bounds.check(&text)?;
    let bytes = Bytes::from(text.into_owned());
    Ok(Bytes::from_owner(Roomy { bytes, _room: sent }))
}

fn check_head(headers: &HeaderMap, limit: usize) -> Result<(), BodyError> {
    let mut encodings = headers.get_all(CONTENT_ENCODING).into_iter();
    if !encodings.all(|encoding| encoding.as_bytes().eq_ignore_ascii_case(b"identity")) {
        return Err(BodyError::Encoded);
    }
    let announced = headers
        .get(CONTENT_LENGTH)
        .and_then(|value| value.to_str().ok())
        .and_then(|value| value.parse::<usize>().ok());
    match announced.is_some_and(|bytes| bytes > limit) {
        true => Err(BodyError::TooLarge(limit)),
        false => Ok(()),
    }
}

/// Discards the rest of a refused body. Closing with unread bytes would reset the connection, and a client that is
/// still sending would never read the refusal.
fn discard(mut body: Incoming) {
    tokio::spawn(tokio::time::timeout(limits::HTTP_BODY, async move {
        while let Ok(Some(Ok(_))) = tokio::time::timeout(limits::HTTP_REFUSAL, body.frame()).await {
        }
    }));
}

/// Waits until the body may be processed.
async fn admit(bytes: Bytes) -> Result<Bytes, BodyError> {
    let queue = match bytes.len() <= limits::HTTP_SMALL_BODY_BYTES {
        true => &PROCESSING_SMALL,
        false => &PROCESSING_LARGE,
    };
    let share = bytes.len().min(limits::HTTP_PROCESSING_BYTES / 2) as u32;
    match tokio::time::timeout(limits::HTTP_PROCESSING_WAIT, queue.acquire_many(share)).await {
        Ok(Ok(room)) => Ok(Bytes::from_owner(Roomy { bytes, _room: room })),
        Ok(Err(_)) | Err(_) => Err(BodyError::Busy),
    }
}

async fn gather(body: &mut Incoming, limit: usize) -> Result<Bytes, BodyError> {
    let mut gathered = Gathered::default();
    while let Some(frame) = body.frame().await {
        // Other frames are trailers, which are ignored.
        if let Ok(data) = frame.map_err(|_| BodyError::Broken)?.into_data() {
            gathered.push(data, limit)?;
            // Growing by doubling would leave as much freed memory behind as the body takes.
            let rest = body.size_hint().lower() as usize;
            if gathered.bytes.len() > limit / 16 {
                gathered.bytes.reserve_exact(rest.min(limit));
            }
        }
    }
    Ok(gathered.whole())
}

/// The part of a body that has arrived.
#[derive(Debug, Default)]
struct Gathered {
    /// The first chunk, which is usually the whole body.
    first: Bytes,
    /// All chunks, once there is more than one.
    bytes: Vec<u8>,
    room: Option<SemaphorePermit<'static>>,
}

impl Gathered {
    fn push(&mut self, data: Bytes, limit: usize) -> Result<(), BodyError> {
        if self.first.is_empty() {
            self.first = data;
            return Ok(());
        }
        let length = self.first.len().max(self.bytes.len()) + data.len();
        if length > limit {
            return Err(BodyError::TooLarge(limit));
        }
        self.make_room(length / limits::HTTP_SMALL_BODY_BYTES)?;
        if self.bytes.is_empty() {
            self.bytes.extend_from_slice(&self.first);
        }
        self.bytes.extend_from_slice(&data);
        Ok(())
    }

    fn make_room(&mut self, units: usize) -> Result<(), BodyError> {
        let held = self.room.as_ref().map_or(0, SemaphorePermit::num_permits);
        let more = u32::try_from(units.saturating_sub(held)).map_err(|_| BodyError::NoRoom)?;
        if more == 0 {
            return Ok(());
        }
        let more = ROOM.try_acquire_many(more).map_err(|_| BodyError::NoRoom)?;
        match &mut self.room {
            Some(room) => room.merge(more),
            None => self.room = Some(more),
        }
        Ok(())
    }

    fn whole(self) -> Bytes {
        match (self.bytes.is_empty(), self.room) {
            (true, _) => self.first,
            (false, None) => Bytes::from(self.bytes),
            (false, Some(room)) => Bytes::from_owner(Roomy {
                bytes: Bytes::from(self.bytes),
                _room: room,
            }),
        }
    }
}

/// Bytes with the permit that accounts for their memory.
struct Roomy<R> {
    bytes: Bytes,
    _room: R,
}

impl<R> AsRef<[u8]> for Roomy<R> {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PIECE: usize = limits::HTTP_SMALL_BODY_BYTES / 2;

    fn pieces(count: usize) -> Result<Bytes, BodyError> {
        let mut gathered = Gathered::default();
        for number in 0..count {
            gathered.push(
                Bytes::from(vec![number as u8; PIECE]),
                limits::HTTP_BODY_BYTES,
            )?;
        }
        Ok(gathered.whole())
    }

    #[tokio::test(start_paused = true)]
    async fn two_large_bodies_are_processed_at_a_time_and_small_ones_pass_them() {
        let large = Bytes::from(vec![0; limits::HTTP_PROCESSING_BYTES]);
        let first = admit(large.clone()).await.unwrap();
        let _second = admit(large.clone()).await.unwrap();
        assert_eq!(admit(large.clone()).await.err(), Some(BodyError::Busy));
        assert!(admit(large.slice(..PIECE)).await.is_ok());
        drop(first);
        assert!(admit(large).await.is_ok());
    }

    /// A single test, because the budget is global to the process.
    #[test]
    fn large_bodies_share_a_room() {
        let all = ROOM.available_permits();
        assert_eq!(pieces(0), Ok(Bytes::new()));
        let small = pieces(1).expect("it fits");
        assert_eq!((small.len(), ROOM.available_permits()), (PIECE, all));
        let large = pieces(8).expect("it fits");
        assert_eq!(large.len(), 8 * PIECE);
        assert_eq!((large[0], large[PIECE], large[8 * PIECE - 1]), (0, 1, 7));
        assert_eq!(ROOM.available_permits(), all - 4);
        let too_many = limits::HTTP_BODY_BYTES / PIECE + 1;
        assert_eq!(
            pieces(too_many),
            Err(BodyError::TooLarge(limits::HTTP_BODY_BYTES))
        );

        let others = u32::try_from(all - 6).expect("it is few");
        let others = ROOM.try_acquire_many(others).expect("they are free");
        assert_eq!(pieces(8), Err(BodyError::NoRoom));
        assert_eq!(ROOM.available_permits(), 2);
        drop((large, others));
        assert_eq!(ROOM.available_permits(), all);
    }
}
