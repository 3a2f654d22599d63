//! Streams the input and output of nested containers over their callers' connections.

use std::sync::Arc;

use bytes::Bytes;
use http::header::{ACCEPT, CONTENT_TYPE, HeaderName, HeaderValue};
use http::request::Parts;
use http::{Method, StatusCode};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use shoal_agent_shell::runtime::nested::{Container, InputWriter};
use shoal_auth::authorize::List;
use shoal_client::exec::Size;
use shoal_http::body::BodyError;
use shoal_http::reply::{self, Reply, ReplyBody};
use shoal_http::server;
use shoal_mesos::codec::Codec;
use shoal_mesos::nested::talk::{self, Form, HEARTBEAT, Input, Piece};
use shoal_mesos::record_io::Decoder;
use shoal_mesos::refusal::Refusal;
use tokio::sync::mpsc;
use tokio::time::{Instant, interval_at, timeout};

use super::containers::{self, By};
use crate::{limits, v1};

/// The header that selects the encoding of the messages in a response stream.
pub const MESSAGE_ACCEPT: HeaderName = HeaderName::from_static("message-accept");
/// The header that names the encoding of the messages in a stream.
const MESSAGE_CONTENT_TYPE: HeaderName = HeaderName::from_static("message-content-type");

/// The response that streams a container's output.
pub fn streamed(form: Form, output: mpsc::Receiver<Piece>) -> Reply {
    let (records, body) = mpsc::channel(limits::HTTP_STREAM_PIECES);
    tokio::spawn(pump(output, form.codec, records));
    let mut reply = Reply::new(ReplyBody::Stream(body));
    let (content_type, of_messages) = form.headers();
    let headers = reply.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    if let Some(codec) = of_messages {
        headers.insert(MESSAGE_CONTENT_TYPE, HeaderValue::from_static(codec));
    }
    reply
}

/// Writes a container's output as records, until either side closes.
async fn pump(mut output: mpsc::Receiver<Piece>, codec: Codec, records: mpsc::Sender<Bytes>) {
    let mut heartbeat = interval_at(Instant::now() + HEARTBEAT, HEARTBEAT);
    loop {
        let record = tokio::select! {
            piece = output.recv() => match piece {
                Some(piece) => talk::written(&piece, codec),
                None => return,
            },
            _ = heartbeat.tick() => talk::heartbeat(codec),
            () = records.closed() => return,
        };
        if records.send(record).await.is_err() {
            return;
        }
    }
}

type Outcomes<T> = Result<T, Box<Reply>>;

fn refused(refusal: Refusal) -> Box<Reply> {
    Box::new(v1::refused(&refusal))
}

fn text(status: StatusCode, why: impl Into<String>) -> Box<Reply> {
    Box::new(reply::text(status, why))
}

/// Handles an input stream, and responds when the stream or its container ends.
pub async fn attach_input(by: &By<'_>, parts: &Parts, incoming: Incoming) -> Reply {
    match listen(by, parts, incoming).await {
        Ok(()) => reply::empty(StatusCode::OK),
        Err(refusal) => *refusal,
    }
}

async fn listen(by: &By<'_>, parts: &Parts, incoming: Incoming) -> Outcomes<()> {
    if parts.method != Method::POST {
        let method = parts.method.to_string();
        return Err(refused(Refusal::Method { method }));
    }
    let header = |name: &HeaderName| v1::text(&parts.headers, name);
    let codec = talk::codec_of(header(&MESSAGE_CONTENT_TYPE).as_deref()).map_err(refused)?;
    let (accept, of_messages) = (header(&ACCEPT), header(&MESSAGE_ACCEPT));
    let form = Form::of(accept.as_deref(), of_messages.as_deref()).map_err(refused)?;
    if form.records {
        let why = "Streaming response is not supported for ATTACH_CONTAINER_INPUT call";
        return Err(text(StatusCode::NOT_ACCEPTABLE, why));
    }
    let mut records = Records {
        body: incoming,
        decoder: Decoder::new(),
    };
    let late = BodyError::TooSlow;
    let first = server::body(timeout(limits::HTTP_BODY, records.next())).await;
    let first = first.map_err(|_| text(late.status(), late.to_string()))??;
    let why = "Received EOF while reading request body";
    let first = first.ok_or_else(|| text(StatusCode::BAD_REQUEST, why))?;
    let path = talk::begins(&first, codec).map_err(refused)?;
    shoal_auth::audit::request::name_call("agent", "ATTACH_CONTAINER_INPUT");
    shoal_auth::audit::request::name_object(&path.to_string());
    let container = by.heard(&path, List::SpeakToContainers).await?;
    let input_writer = containers::attachable(&container)?.attach_input();
    let why = "Multiple input connections are not allowed";
    let input_writer = input_writer.ok_or_else(|| text(StatusCode::CONFLICT, why))?;
    hand_on(records, codec, input_writer, container).await
}

/// Forwards input to a container, until the input ends or the container exits.
async fn hand_on(
    mut records: Records,
    codec: Codec,
    mut input_writer: InputWriter,
    container: Arc<Container>,
) -> Outcomes<()> {
    loop {
        let record = tokio::select! {
            record = records.next() => record?,
            _ended = container.ended() => None,
        };
        let Some(record) = record else {
            return Ok(());
        };
        match talk::input(&record, codec).map_err(refused)? {
            Input::Data(bytes) => input_writer.write(bytes).await,
            Input::Heartbeat => {}
            Input::Resized(window) => {
                let size = Size {
                    columns: window.columns,
                    rows: window.rows,
                };
                if !input_writer.resize(size) {
                    let why = "Unable to set the window size: the container has no terminal";
                    return Err(text(StatusCode::BAD_REQUEST, why));
                }
            }
        }
    }
}

/// Splits a body into records as it arrives.
struct Records {
    body: Incoming,
    decoder: Decoder,
}

impl Records {
    /// The next record, or `None` at the end. It is safe to cancel.
    async fn next(&mut self) -> Outcomes<Option<Bytes>> {
        let broken = || text(StatusCode::BAD_REQUEST, BodyError::Broken.to_string());
        loop {
            let next = self.decoder.next_record();
            let next = next.map_err(|error| text(StatusCode::BAD_REQUEST, error.to_string()))?;
            if next.is_some() {
                return Ok(next);
            }
            if self.decoder.held() > limits::CONTAINER_RECORD_BYTES {
                let most = limits::CONTAINER_RECORD_BYTES;
                let why = format!("a record exceeds {most} bytes: send smaller records");
                return Err(text(StatusCode::PAYLOAD_TOO_LARGE, why));
            }
            match self.body.frame().await {
                // Frames without data are trailers, which are ignored.
                Some(Ok(frame)) => {
                    if let Ok(data) = frame.into_data() {
                        self.decoder.push(&data);
                    }
                }
                None if self.decoder.is_between_records() => return Ok(None),
                Some(Err(_)) | None => return Err(broken()),
            }
        }
    }
}
