//! Answers a master's requests about this agent's trash. The master has authorized the caller.

use std::io::{self, BufWriter};

use http::header::{CONTENT_TYPE, HeaderValue};
use http::{Request, StatusCode};
use hyper::body::Incoming;
use serde::Serialize;
use shoal_agent_shell::runtime::AgentHandle;
use shoal_agent_shell::runtime::trash::Source;
use shoal_api::trash::OwnedVolume;
use shoal_client::trash::Installed;
use shoal_http::query::query;
use shoal_http::reply::{self, Reply, ReplyBody};
use shoal_serve_core::blocking::{Outgoing, Received, view};
use shoal_serve_core::limits::TRASH_STALL;
use shoal_volumes::{TrashError, archive};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;

use crate::limits;

/// Lists the entries.
pub(super) async fn list(window: &AgentHandle) -> Reply {
    let store = window.trash.store.clone();
    respond(move || Ok(store.list()?)).await
}

/// Deletes the entry in the parameter `entry`.
pub(super) async fn purge(window: &AgentHandle, asked: Option<&str>) -> Reply {
    let (trash, id) = (window.trash.clone(), query(asked, "entry"));
    respond(move || trash.purge(&id.unwrap_or_default())).await
}

/// Streams the archive of the entry in the parameter `entry`.
pub(super) async fn export(window: &AgentHandle, asked: Option<&str>) -> Reply {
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
pub(super) async fn restore(window: &AgentHandle, request: Request<Incoming>) -> Reply {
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
        None => Source::Archive(Received::new(request.into_body(), TRASH_STALL)),
    };
    respond(move || {
        let view = || view(&runtime, window.clone());
        let replaced = window.trash.restore(source, &target, view)?;
        Ok(Installed { replaced })
    })
    .await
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
