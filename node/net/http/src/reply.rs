//! HTTP responses, whose body is one buffer, a list of chunks, or a stream from a bounded channel.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use http::header::{ALLOW, CONTENT_TYPE, HeaderValue};
use http::{Response, StatusCode};
use hyper::body::{Body, Frame, SizeHint};
use serde::Serialize;
use shoal_auth::authorize::Denied;
pub use shoal_host::failure::ErrorCode;
use tokio::sync::mpsc;

/// The body of a response.
#[derive(Debug)]
pub enum ReplyBody {
    /// A complete body. `None` once it is sent.
    Whole(Option<Bytes>),
    /// Chunks until the sender is dropped, sent without a `Content-Length`.
    Stream(mpsc::Receiver<Bytes>),
    /// A complete body in several chunks.
    Pieces(Pieces),
    /// A finite body that is still being produced, sent in chunks, with its memory permit.
    Growing(mpsc::Receiver<Bytes>, Held),
}

/// A permit for the memory of a long body. It is released when its last clone is dropped.
pub type Held = Arc<dyn std::fmt::Debug + Send + Sync>;

/// A long body, stored as a list of chunks.
#[derive(Debug)]
pub struct Pieces {
    left: VecDeque<Bytes>,
    bytes: u64,
    /// The memory permit, which is released with the last chunk.
    held: Option<Held>,
}

impl Pieces {
    /// Creates a body from chunks. `held` is released once they are sent.
    pub fn new(pieces: Vec<Bytes>, held: Option<Held>) -> Pieces {
        Pieces {
            bytes: pieces.iter().map(Bytes::len).sum::<usize>() as u64,
            left: pieces.into(),
            held,
        }
    }

    /// The total length in bytes.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Replaces the chunks with the result of `write`, and keeps the memory permit.
    pub fn rewritten(self, write: impl FnOnce(VecDeque<Bytes>) -> Vec<Bytes>) -> Pieces {
        Pieces::new(write(self.left), self.held)
    }
}

impl Body for ReplyBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        match self.get_mut() {
            ReplyBody::Whole(bytes) => {
                let bytes = bytes.take().filter(|bytes| !bytes.is_empty());
                Poll::Ready(bytes.map(|bytes| Ok(Frame::data(bytes))))
            }
            ReplyBody::Stream(pieces) | ReplyBody::Growing(pieces, _) => pieces
                .poll_recv(context)
                .map(|piece| piece.map(|bytes| Ok(Frame::data(bytes)))),
            ReplyBody::Pieces(pieces) => {
                let next = pieces.left.pop_front();
                pieces.bytes -= next.as_ref().map_or(0, Bytes::len) as u64;
                Poll::Ready(next.map(|bytes| Ok(Frame::data(bytes))))
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            ReplyBody::Whole(bytes) => bytes.as_ref().is_none_or(Bytes::is_empty),
            ReplyBody::Stream(_) | ReplyBody::Growing(..) => false,
            ReplyBody::Pieces(pieces) => pieces.left.is_empty(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            ReplyBody::Whole(bytes) => {
                SizeHint::with_exact(bytes.as_ref().map_or(0, Bytes::len) as u64)
            }
            ReplyBody::Stream(_) | ReplyBody::Growing(..) => SizeHint::default(),
            ReplyBody::Pieces(pieces) => SizeHint::with_exact(pieces.bytes),
        }
    }
}

/// An HTTP response.
pub type Reply = Response<ReplyBody>;

/// A response with a complete body.
pub fn whole(status: StatusCode, content_type: &'static str, body: impl Into<Bytes>) -> Reply {
    let mut reply = Response::new(ReplyBody::Whole(Some(body.into())));
    *reply.status_mut() = status;
    let content_type = HeaderValue::from_static(content_type);
    reply.headers_mut().insert(CONTENT_TYPE, content_type);
    reply
}

/// A response with a long body. `held` is released once it is sent.
pub fn pieces(
    status: StatusCode,
    content_type: &'static str,
    pieces: Vec<Bytes>,
    held: Option<Held>,
) -> Reply {
    let mut reply = Response::new(ReplyBody::Pieces(Pieces::new(pieces, held)));
    *reply.status_mut() = status;
    let content_type = HeaderValue::from_static(content_type);
    reply.headers_mut().insert(CONTENT_TYPE, content_type);
    reply
}

/// A response with a long body that is still being produced.
pub fn growing(content_type: &'static str, pieces: mpsc::Receiver<Bytes>, held: Held) -> Reply {
    let mut reply = Response::new(ReplyBody::Growing(pieces, held));
    let content_type = HeaderValue::from_static(content_type);
    reply.headers_mut().insert(CONTENT_TYPE, content_type);
    reply
}

/// An empty `text/plain` response, as Mesos sends for a missing resource.
pub fn empty_text(status: StatusCode) -> Reply {
    whole(status, "text/plain; charset=utf-8", Bytes::new())
}

/// A response without a body.
pub fn empty(status: StatusCode) -> Reply {
    let mut reply = Response::new(ReplyBody::Whole(None));
    *reply.status_mut() = status;
    reply
}

/// A JSON response of the native API.
pub fn json(status: StatusCode, document: &impl Serialize) -> Reply {
    let mut text = serde_json::to_string(document).expect("a response is plain data");
    text.push('\n');
    whole(status, "application/json", text)
}

/// A plain-text response, as Mesos sends for errors.
pub fn text(status: StatusCode, text: impl Into<String>) -> Reply {
    whole(status, "text/plain; charset=utf-8", text.into())
}

/// The start of an error message that may quote much of a body. The rest is never formatted.
pub fn excerpt(error: &impl std::fmt::Display) -> String {
    use std::io::Write as _;
    let mut buffer = [0; crate::limits::ERROR_BYTES];
    let mut rest = &mut buffer[..];
    let end = write!(rest, "{error}").map_or("…", |()| "");
    let length = crate::limits::ERROR_BYTES - rest.len();
    String::from_utf8_lossy(&buffer[..length]).into_owned() + end
}

/// A 405 response that names the allowed method.
pub fn method_not_allowed(allow: &'static str) -> Reply {
    let mut reply = text(
        StatusCode::METHOD_NOT_ALLOWED,
        format!("Expecting one of {{ '{allow}' }}"),
    );
    reply
        .headers_mut()
        .insert(ALLOW, HeaderValue::from_static(allow));
    reply
}

/// The native API's 403 response.
pub fn forbidden(denied: &Denied) -> Reply {
    problem(StatusCode::FORBIDDEN, denied.to_string(), "", denied.hint())
}

/// The native API's error for a node that is unavailable and has changed nothing. The client may
/// retry on another node immediately.
pub fn unchanged(error: impl Into<String>, hint: impl Into<String>) -> Reply {
    unchanged_as(ErrorCode::Unavailable, error, hint)
}

/// As [`unchanged`], from a node that is not a master of a running cluster.
pub fn not_master(hint: impl Into<String>) -> Reply {
    // Command lines before release 0.5 match this sentence.
    unchanged_as(
        ErrorCode::NotMaster,
        "this node is not a master of a running cluster",
        hint,
    )
}

fn unchanged_as(code: ErrorCode, error: impl Into<String>, hint: impl Into<String>) -> Reply {
    let document = serde_json::json!({
        "code": code.as_str(),
        "error": error.into(),
        "detail": "",
        "hint": hint.into(),
        "unchanged": true,
    });
    json(StatusCode::SERVICE_UNAVAILABLE, &document)
}

/// An error of the native API, with the general code of its status.
pub fn problem(
    status: StatusCode,
    error: impl Into<String>,
    detail: impl Into<String>,
    hint: impl Into<String>,
) -> Reply {
    coded(
        ErrorCode::of_status(status.as_u16()),
        status,
        error,
        detail,
        hint,
    )
}

/// As [`problem`], for an error that a client must distinguish from others with the same status.
pub fn coded(
    code: ErrorCode,
    status: StatusCode,
    error: impl Into<String>,
    detail: impl Into<String>,
    hint: impl Into<String>,
) -> Reply {
    let document = serde_json::json!({
        "code": code.as_str(),
        "error": error.into(),
        "detail": detail.into(),
        "hint": hint.into(),
    });
    json(status, &document)
}
