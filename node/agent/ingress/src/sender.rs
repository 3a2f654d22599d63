//! One connection to an instance, in either version of HTTP.
//!
//! An HTTP/2 connection also carries one request at a time. A call therefore never waits for the flow control window
//! of another client, or for the instance's limit on streams.

use std::thread::{self, ThreadId};

use http::header::{HOST, TRANSFER_ENCODING};
use http::uri::Scheme;
use http::{Request, Response, Uri, Version};
use hyper::body::Incoming;
use hyper::client::conn::{TrySendError, http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::net::TcpStream;
use tokio::sync::OwnedSemaphorePermit;

use crate::limits;
use crate::liveness::Monitored;
use crate::upload::Upload;

/// Sends requests on one connection.
#[derive(Debug)]
pub(crate) struct Sender {
    protocol: Protocol,
    /// The thread that opened the connection, and drives it.
    pub thread: ThreadId,
}

#[derive(Debug)]
enum Protocol {
    Http1(http1::SendRequest<Upload>),
    Http2(http2::SendRequest<Upload>),
}

impl Sender {
    /// The connection holds `slot` until it closes or is upgraded.
    pub async fn new(
        stream: TcpStream,
        version: Version,
        slot: OwnedSemaphorePermit,
    ) -> hyper::Result<Sender> {
        let stream = TokioIo::new(Monitored::new(stream));
        let with = |protocol| Sender {
            protocol,
            thread: thread::current().id(),
        };
        if version == Version::HTTP_2 {
            let (sender, connection) = http2::Builder::new(TokioExecutor::new())
                .initial_stream_window_size(limits::INGRESS_WINDOW_BYTES)
                .max_header_list_size(limits::INGRESS_BUFFER_BYTES as u32)
                .max_send_buf_size(limits::INGRESS_BUFFER_BYTES)
                .handshake(stream)
                .await?;
            tokio::spawn(drive(connection, slot));
            return Ok(with(Protocol::Http2(sender)));
        }
        let (sender, connection) = http1::Builder::new()
            .writev(false)
            .max_headers(limits::INGRESS_RESPONSE_HEADERS)
            .max_buf_size(limits::INGRESS_BUFFER_BYTES)
            .handshake(stream)
            .await?;
        tokio::spawn(drive(connection.with_upgrades(), slot));
        Ok(with(Protocol::Http1(sender)))
    }

    pub fn is_ready(&self, version: Version) -> bool {
        match &self.protocol {
            Protocol::Http1(sender) => version != Version::HTTP_2 && sender.is_ready(),
            Protocol::Http2(sender) => version == Version::HTTP_2 && sender.is_ready(),
        }
    }

    pub fn is_closed(&self) -> bool {
        match &self.protocol {
            Protocol::Http1(sender) => sender.is_closed(),
            Protocol::Http2(sender) => sender.is_closed(),
        }
    }

    #[expect(
        clippy::result_large_err,
        reason = "hyper returns the unsent request, which is retried"
    )]
    pub async fn send(
        &mut self,
        request: Request<Upload>,
    ) -> Result<Response<Incoming>, TrySendError<Request<Upload>>> {
        match &mut self.protocol {
            Protocol::Http1(sender) => sender.try_send_request(request).await,
            Protocol::Http2(sender) => sender.try_send_request(request).await,
        }
    }
}

/// Converts a rewritten request for an instance that speaks HTTP/2.
pub(crate) fn into_http2(request: Request<Upload>) -> Option<Request<Upload>> {
    let (mut head, mut body) = request.into_parts();
    let mut uri = head.uri.into_parts();
    uri.scheme = Some(Scheme::HTTP);
    uri.authority = Some(head.headers.remove(HOST)?.as_bytes().try_into().ok()?);
    head.uri = Uri::from_parts(uri).ok()?;
    head.version = Version::HTTP_2;
    head.headers.remove(TRANSFER_ENCODING);
    body.allow_pauses();
    Some(Request::from_parts(head, body))
}

async fn drive(connection: impl Future, slot: OwnedSemaphorePermit) {
    let _reported_to_the_request = connection.await;
    drop(slot);
}
