//! What the endpoints of the Mesos v1 API share: request headers and error responses.

use std::borrow::Cow;

use bytes::Bytes;
use http::header::{ACCEPT, ALLOW, CONTENT_TYPE, HeaderName, HeaderValue};
use http::{HeaderMap, StatusCode};
use hyper::body::Incoming;
use shoal_api::Principal;
use shoal_auth::authorize::Caller;
use shoal_http::body::{self, BodyError};
use shoal_http::bounds::Bounds;
use shoal_http::reply::{self, Reply};
use shoal_mesos::call::Head;
use shoal_mesos::codec::{Codec, DecodeError};
use shoal_mesos::json::Message;
use shoal_mesos::limits::CALL_BYTES;
use shoal_mesos::refusal::Refusal;

/// The header that names a subscription.
pub const STREAM_ID: HeaderName = HeaderName::from_static("mesos-stream-id");

/// Reads the body of a call. [`Codec::decode`] bounds the memory of its decoded form.
///
/// # Errors
/// The body exceeds a limit or does not arrive.
pub async fn read_call(headers: &HeaderMap, incoming: Incoming) -> Result<Bytes, Box<Reply>> {
    let bounds = Bounds {
        bytes: CALL_BYTES,
        ..Bounds::BULK
    };
    let is_binary = |kind: Cow<'_, str>| {
        let kind = kind.to_ascii_lowercase();
        kind.contains("protobuf") || kind.contains("recordio")
    };
    let read = match text(headers, &CONTENT_TYPE).is_some_and(is_binary) {
        true => body::read_within(bounds, headers, incoming).await,
        false => body::read_text(bounds, headers, incoming).await,
    };
    read.map_err(|error| match error == BodyError::TooLarge(CALL_BYTES) {
        true => Box::new(refused(&DecodeError::TooLarge.into())),
        false => Box::new(reply::text(error.status(), error.to_string())),
    })
}

/// The relevant headers of a request, as strings.
#[derive(Debug)]
pub struct Heading<'a> {
    method: &'a str,
    content_type: Option<Cow<'a, str>>,
    accept: Option<Cow<'a, str>>,
    stream: Option<Cow<'a, str>>,
    principal: Option<&'a Principal>,
}

impl<'a> Heading<'a> {
    /// Reads them from a request.
    pub fn of(parts: &'a http::request::Parts) -> Heading<'a> {
        let headers = &parts.headers;
        Heading {
            method: parts.method.as_str(),
            content_type: text(headers, &CONTENT_TYPE),
            accept: text(headers, &ACCEPT),
            stream: text(headers, &STREAM_ID),
            principal: None,
        }
    }

    /// Adds the caller's principal.
    pub fn by(mut self, caller: &'a Caller) -> Heading<'a> {
        self.principal = caller.principal.as_ref();
        self
    }

    /// Converts them to the type that `shoal-mesos` takes.
    pub fn head(&self) -> Head<'_> {
        Head {
            method: self.method,
            content_type: self.content_type.as_deref(),
            accept: self.accept.as_deref(),
            stream: self.stream.as_deref(),
            principal: self.principal,
        }
    }
}

/// The value of a header. Repeated lines are joined into one list. Invalid UTF-8 is replaced, so
/// that the parser rejects such a value rather than treating it as absent.
pub fn text<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Option<Cow<'a, str>> {
    let mut lines = headers.get_all(name).into_iter();
    let first = String::from_utf8_lossy(lines.next()?.as_bytes());
    Some(lines.fold(first, |all, line| {
        let line = String::from_utf8_lossy(line.as_bytes());
        Cow::Owned(format!("{all}, {line}"))
    }))
}

/// An error response in the format of Mesos.
pub fn refused(refusal: &Refusal) -> Reply {
    let status = StatusCode::from_u16(refusal.status()).unwrap_or(StatusCode::BAD_REQUEST);
    let mut reply = reply::text(status, refusal.to_string());
    if status == StatusCode::METHOD_NOT_ALLOWED {
        let post = HeaderValue::from_static("POST");
        reply.headers_mut().insert(ALLOW, post);
    }
    reply
}

/// A response with one short message.
pub fn message<M: Message>(codec: Codec, message: &M) -> Reply {
    reply::whole(StatusCode::OK, codec.media_type(), codec.encode(message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_of_one_header_are_a_list() {
        let mut request = http::Request::new(());
        let headers = request.headers_mut();
        headers.append(ACCEPT, HeaderValue::from_static("text/html"));
        headers.append(ACCEPT, HeaderValue::from_static("application/json"));
        headers.append(CONTENT_TYPE, HeaderValue::from_bytes(b"\xff").unwrap());
        let (parts, ()) = request.into_parts();
        let heading = Heading::of(&parts);
        let head = heading.head();
        assert_eq!(head.accept, Some("text/html, application/json"));
        assert_eq!(head.content_type, Some("\u{fffd}"));
        assert_eq!((head.method, head.stream), ("GET", None));
    }
}
