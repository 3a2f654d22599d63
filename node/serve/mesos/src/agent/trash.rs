//! Answers a master's requests about this agent's trash. The master has authorized the caller.

use std::io::{self, BufWriter, Read, Write};
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use http::header::{CONTENT_TYPE, HeaderValue};
use http::{Request, StatusCode};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use serde::Serialize;
use shoal_agent::AgentView;
use shoal_agent_shell::runtime::Window;
use shoal_agent_shell::runtime::trash::Source;
use shoal_api::trash::OwnedVolume;
use shoal_client::trash::Installed;
use shoal_http::query::query;
use shoal_http::reply::{self, Reply, ReplyBody};
use shoal_trash::{TrashError, archive};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;

use crate::limits;

/// Lists the entries.
pub(super) async fn list(window: &Window) -> Reply {
    let store = window.trash.store.clone();
    respond(move || Ok(store.list()?)).await
}

/// Deletes the entry in the parameter `entry`.
pub(super) async fn purge(window: &Window, asked: Option<&str>) -> Reply {
    let (trash, id) = (window.trash.clone(), query(asked, "entry"));
    respond(move || trash.purge(&id.unwrap_or_default())).await
}

/// Streams the archive of the entry in the parameter `entry`.
pub(super) async fn export(window: &Window, asked: Option<&str>) -> Reply {
    let (store, id) = (window.trash.store.clone(), query(asked, "entry"));
    let claim = match blocking(move || store.claim(&id.unwrap_or_default())).await {
        Ok(claim) => claim,
        Err(error) => return refusal(&error),
    };
    let (pieces, stream) = mpsc::channel(limits::HTTP_STREAM_PIECES);
    spawn_blocking(move || {
        let out = Outgoing(pieces.clone(), Handle::current());
        let out = BufWriter::with_capacity(limits::TRASH_PIECE_BYTES, out);
        if let Err(error) = archive::pack(&claim.data(), out) {
            tracing::warn!(%error, "cannot send the archive of a trash entry");
        }
        // The receiver may use the entry again as soon as the stream ends.
        drop(claim);
        drop(pieces);
    });
    let mut reply = Reply::new(ReplyBody::Stream(stream));
    let tar = HeaderValue::from_static("application/x-tar");
    reply.headers_mut().insert(CONTENT_TYPE, tar);
    reply
}

/// Restores into the volume in the parameter `target`: the entry in `entry`, or else the archive in the body.
pub(super) async fn restore(window: &Window, request: Request<Incoming>) -> Reply {
    let asked = request.uri().query();
    let target = query(asked, "target").unwrap_or_default();
    let target: OwnedVolume = match serde_json::from_str(&target) {
        Ok(target) => target,
        Err(error) => {
            let why = "cannot parse the target volume";
            return reply::problem(StatusCode::BAD_REQUEST, why, error.to_string(), "");
        }
    };
    let (window, runtime) = (window.clone(), Handle::current());
    let source = match query(asked, "entry") {
        Some(id) => Source::Entry(id),
        None => Source::Archive(Received::new(request.into_body(), limits::TRASH_STALL)),
    };
    respond(move || {
        let view = || view(&runtime, window.clone());
        let replaced = window.trash.restore(source, &target, view)?;
        Ok(Installed { replaced })
    })
    .await
}

/// The agent's tasks. The caller holds a lock that can block the runtime, so the timeout must not need the runtime.
pub(super) fn view(runtime: &Handle, window: Window) -> Option<AgentView> {
    let (send, seen) = std::sync::mpsc::sync_channel(1);
    runtime.spawn(async move { drop(send.send(window.view().await)) });
    seen.recv_timeout(limits::TRASH_VIEW).ok()?
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, TrashError> + Send + 'static,
) -> Result<T, TrashError> {
    spawn_blocking(work).await.map_err(io::Error::other)?
}

async fn respond<T: Serialize + Send + 'static>(
    work: impl FnOnce() -> Result<T, TrashError> + Send + 'static,
) -> Reply {
    match blocking(work).await {
        Ok(document) => {
            let text = serde_json::to_vec(&document).expect("the document is plain data");
            reply::whole(StatusCode::OK, "application/json", text)
        }
        Err(error) => refusal(&error),
    }
}

fn refusal(error: &TrashError) -> Reply {
    let status = match error {
        TrashError::NotFound(_) => StatusCode::NOT_FOUND,
        TrashError::Busy(_) | TrashError::TargetInUse => StatusCode::CONFLICT,
        TrashError::Io(_) => StatusCode::INTERNAL_SERVER_ERROR,
    };
    reply::problem(status, error.to_string(), "", "")
}

/// Waits on a blocking thread for the other end of a stream.
fn wait<T>(runtime: &Handle, stall: Duration, other_end: impl Future<Output = T>) -> io::Result<T> {
    let waited = async { tokio::time::timeout(stall, other_end).await };
    Ok(runtime.block_on(waited)?)
}

/// The body of a response, as a blocking writer.
pub(super) struct Outgoing(pub mpsc::Sender<Bytes>, pub Handle);

impl Write for Outgoing {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let sent = wait(
            &self.1,
            limits::TRASH_STALL,
            self.0.send(Bytes::copy_from_slice(bytes)),
        )?;
        sent.map_err(|_| io::ErrorKind::BrokenPipe)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The body of a request, as a blocking reader.
pub(super) struct Received {
    body: Incoming,
    piece: Bytes,
    runtime: Handle,
    stall: Duration,
}

impl Received {
    /// A read fails if nothing arrives for the time `stall`.
    pub fn new(body: Incoming, stall: Duration) -> Received {
        Received {
            body,
            piece: Bytes::new(),
            runtime: Handle::current(),
            stall,
        }
    }
}

impl Read for Received {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.piece.is_empty() {
            let Some(frame) = wait(&self.runtime, self.stall, self.body.frame())? else {
                return Ok(0);
            };
            let frame = frame.map_err(io::Error::other)?;
            self.piece = frame.into_data().unwrap_or_default();
        }
        let length = buffer.len().min(self.piece.len());
        self.piece.copy_to_slice(&mut buffer[..length]);
        Ok(length)
    }
}
