//! Delivers a blob from a master to an agent, through the agent's tunnel.
//!
//! The agent's response asks for one piece at a time, and the master appends each to the body of its request. So the
//! agent resumes, shares and limits a delivery like any other download.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use http::{Request, StatusCode};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use serde::{Deserialize, Serialize};
use shoal_agent_shell::runtime::AgentHandle;
use shoal_api::AgentId;
use shoal_http::query::{encode, query};
use shoal_http::reply::{self, Reply, ReplyBody};
use shoal_images::Digest;
use shoal_images::blocking::block_on;
use shoal_images::downloads::{Blob, Failure, Origin, Retries, Sink};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_master_shell::drive::tunnels::Tunnels;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use crate::limits::{
    BLOB_HEARTBEAT, BLOB_LINE_BYTES, BLOB_PIECE_BYTES, BLOB_PIECE_WAIT, BLOB_STALL,
};

/// The path on an agent's tunnel. The parameter `offer` holds an [`Offer`] as JSON.
pub const PATH: &str = "/blob";
const INTERRUPTED: &str = "the delivery was interrupted";

/// A blob that a master can read.
#[derive(Debug, Serialize, Deserialize)]
pub struct Offer {
    /// Its digest.
    pub digest: Digest,
    /// Its size in bytes.
    pub size: u64,
    /// Whether it is part of a loaded image.
    pub is_image: bool,
}

/// One line of the agent's response.
#[derive(Debug, Serialize, Deserialize)]
enum Line {
    Heartbeat,
    Send { offset: u64, length: u64 },
    Ended(Result<(), String>),
}

impl Line {
    /// Returns whether the master is still connected.
    async fn send(self, to: &mpsc::Sender<Bytes>) -> bool {
        let text = serde_json::to_string(&self).expect("it is plain data") + "\n";
        to.send(text.into()).await.is_ok()
    }
}

/// Returns when the agent has a verified copy of a file with this hexadecimal SHA-256.
///
/// # Errors
/// As [`deliver`].
pub async fn deliver_file(
    tunnels: &Tunnels,
    master: &Mailbox,
    agent: AgentId,
    sha256: &str,
    path: &Path,
) -> Result<(), String> {
    let failed = |error: std::io::Error| format!("cannot read {}: {error}", path.display());
    let file = Arc::new(File::open(path).map_err(failed)?);
    let offer = Offer {
        digest: Digest::of_hexadecimal(sha256)?,
        size: file.metadata().map_err(failed)?.len(),
        is_image: false,
    };
    let read = |offset, length| {
        let (file, mut piece) = (Arc::clone(&file), vec![0; length as usize]);
        let reading = spawn_blocking(move || {
            file.read_exact_at(&mut piece, offset)
                .map(|()| Bytes::from(piece))
        });
        async move { reading.await.map_err(|it| it.to_string())?.map_err(failed) }
    };
    deliver(tunnels, master, agent, &offer, read).await
}

/// Returns when the agent has a verified copy of a blob. `read` takes an offset and a length.
///
/// # Errors
/// The delivery failed or stalled. The agent keeps its progress for the next call.
pub async fn deliver<Piece: Future<Output = Result<Bytes, String>>>(
    tunnels: &Tunnels,
    master: &Mailbox,
    agent: AgentId,
    offer: &Offer,
    read: impl Fn(u64, u64) -> Piece,
) -> Result<(), String> {
    let (pieces, body) = mpsc::channel(1);
    let offer = encode(&serde_json::to_string(offer).expect("it is plain data"));
    let request =
        Request::post(format!("{PATH}?offer={offer}")).header(http::header::HOST, "agent");
    let request = request
        .body(ReplyBody::Stream(body))
        .expect("it is well-formed");
    let response = timeout(BLOB_STALL, tunnels.ask(master, agent, request)).await;
    let response = response
        .or(Err(INTERRUPTED))?
        .map_err(|it| it.to_string())?;
    if response.status() != StatusCode::OK {
        return Err(format!(
            "agent {agent} is too old to receive files; upgrade it"
        ));
    }
    let (mut lines, mut text) = (response.into_body(), Vec::new());
    while text.len() <= BLOB_LINE_BYTES
        && let Ok(Some(Ok(frame))) = timeout(BLOB_STALL, lines.frame()).await
    {
        text.extend_from_slice(&frame.into_data().unwrap_or_default());
        while let Some(end) = text.iter().position(|byte| *byte == b'\n') {
            let line = serde_json::from_slice(text.drain(..=end).as_slice());
            match line.or(Err(INTERRUPTED))? {
                Line::Heartbeat => {}
                Line::Send { offset, length } => {
                    let piece = read(offset, length.min(BLOB_PIECE_BYTES)).await?;
                    if piece.len() as u64 != length || pieces.try_send(piece).is_err() {
                        return Err(INTERRUPTED.to_owned());
                    }
                }
                Line::Ended(result) => return result,
            }
        }
    }
    Err(INTERRUPTED.to_owned())
}

/// The agent's side of [`deliver`].
pub fn receive(window: &AgentHandle, request: Request<Incoming>) -> Reply {
    let offer = query(request.uri().query(), "offer").unwrap_or_default();
    let Ok(offer) = serde_json::from_str::<Offer>(&offer) else {
        return reply::text(StatusCode::BAD_REQUEST, "an offer is required");
    };
    let ((lines, response), downloads) =
        (mpsc::channel(1), Arc::clone(window.images().downloads()));
    let mut master = Master {
        lines: lines.clone(),
        body: request.into_body(),
        is_sending: false,
    };
    spawn_blocking(move || {
        let _stopped = block_on(async {
            let obtaining = async {
                let blob = Blob::delivered(&offer.digest, Some(offer.size));
                let entry = downloads
                    .obtain(&blob, &mut master, Retries::up_to(1))
                    .await?;
                if offer.is_image {
                    downloads.keep_loaded(entry)?;
                }
                Ok(())
            };
            let heartbeats = async {
                while Line::Heartbeat.send(&lines).await {
                    sleep(BLOB_HEARTBEAT).await;
                }
            };
            let result = tokio::select! {
                result = obtaining => result.map_err(Failure::into_message),
                () = heartbeats => return,
            };
            Line::Ended(result).send(&lines).await;
        });
    });
    Reply::new(ReplyBody::Stream(response))
}

struct Master {
    lines: mpsc::Sender<Bytes>,
    body: Incoming,
    /// Whether a piece is outstanding. After a cancelled request, the body is at an unknown offset.
    is_sending: bool,
}

impl Origin for Master {
    async fn request(&mut self, sink: &mut Sink<'_, '_>) -> Result<bool, Failure> {
        let (offset, length) = (sink.offset(), sink.wanted().min(BLOB_PIECE_BYTES));
        let line = Line::Send { offset, length };
        if std::mem::replace(&mut self.is_sending, true) || !line.send(&self.lines).await {
            return Err(INTERRUPTED.to_owned().into());
        }
        while sink.offset() < offset + length {
            let Ok(Some(Ok(frame))) = timeout(BLOB_PIECE_WAIT, self.body.frame()).await else {
                return Err(INTERRUPTED.to_owned().into());
            };
            sink.write(&frame.into_data().unwrap_or_default()).await?;
        }
        self.is_sending = false;
        Ok(false)
    }
}
