//! The master's side of copies of volumes and images: it sends orders to agents, and relays the streams between them.
//!
//! Nothing here retries. Dropping a future cancels its order, and a later pass resumes.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use http::{Method, Response, StatusCode};
use http_body_util::{BodyExt as _, Empty, Limited};
use hyper::body::Incoming;
use serde::de::DeserializeOwned;
use shoal_agent::image::Digest;
use shoal_api::AgentId;
use shoal_api::trash::OwnedVolume;
use shoal_client::copy::{
    CopyError, Failure, Fence, Order, PATH, Pass, Progress, Report, Snapshot, Source, Target,
};
use shoal_client::limits::COPY_STALL;
use shoal_client::trash::Installed;
use shoal_host::{clock, entropy};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_master_shell::drive::tunnels::{RequestBody, Tunnels};
use shoal_serve_core::blobs::{self, Offer};
use shoal_serve_core::limits::{BLOB_PIECE_BYTES, BLOB_PIECE_WAIT};
use tokio::time::timeout;

use super::inside::question;
use crate::limits;

/// Copies volumes through this master's tunnels. Every method can fail with a [`CopyError`].
#[derive(Clone, Debug)]
pub struct Copier {
    /// The connections to agents.
    pub tunnels: Tunnels,
    /// Asks agents to open them.
    pub master: Mailbox,
}

impl Copier {
    /// Brings the staging directories of the target volumes up to date with the source, verified and durably.
    pub async fn pass(
        &self,
        fence: Fence,
        from: (AgentId, &Source),
        to: (AgentId, &[OwnedVolume]),
        pass: Pass,
        progress: impl FnMut(Progress) + Send,
    ) -> Result<Progress, CopyError> {
        let target = Target::Volumes(fence, to.1.to_vec());
        self.relay(from, (to.0, target), pass, None, progress).await
    }

    /// Renames the final pass of a fence into the volumes. Their previous contents go to the trash.
    pub async fn install(
        &self,
        fence: Fence,
        to: (AgentId, &[OwnedVolume]),
    ) -> Result<(), CopyError> {
        self.run(to.0, Order::Install(fence, to.1.to_vec())).await
    }

    /// Takes a snapshot on `holder`, which then keeps the newest `keep` of its series.
    pub async fn snapshot(
        &self,
        from: (AgentId, &[OwnedVolume]),
        holder: AgentId,
        mut about: Snapshot,
        keep: u32,
        freeze: Duration,
        mut progress: impl FnMut(Progress) + Send,
    ) -> Result<Snapshot, CopyError> {
        about.id = format!("{:012x}", entropy::bits() >> 80);
        let from = (from.0, &Source::Volumes(from.1.to_vec()));
        // The second pass sends what changed during the first, which shortens the freeze.
        for pass in [Pass::Early, Pass::Early, Pass::Final] {
            about.taken = u64::try_from(clock::calendar().as_nanos() / 1_000_000_000).unwrap_or(0);
            let to = (
                holder,
                Target::Snapshot {
                    about: about.clone(),
                    keep,
                },
            );
            let done = self
                .relay(from, to, pass, Some(freeze), &mut progress)
                .await?;
            (about.size_bytes, about.frozen_ms) = (done.total_bytes, done.frozen_ms);
        }
        Ok(about)
    }

    /// The snapshots that an agent holds, oldest first.
    pub async fn snapshots(&self, holder: AgentId) -> Result<Vec<Snapshot>, CopyError> {
        match self.run(holder, Order::List).await {
            // An agent of release 0.2 holds none.
            Err(error) if error.kind == Failure::Invalid => Ok(Vec::new()),
            listed => listed,
        }
    }

    /// Deletes a snapshot permanently, if it exists.
    pub async fn delete_snapshot(&self, holder: AgentId, id: &str) -> Result<(), CopyError> {
        self.run(holder, Order::Delete(id.to_owned())).await
    }

    /// Starts the download of a consistent tar archive of one volume.
    pub async fn export(
        &self,
        from: (AgentId, &Source),
        freeze: Duration,
    ) -> Result<Response<Incoming>, CopyError> {
        let order = Order::Export(from.1.clone(), freeze);
        self.ask(from.0, order, Empty::<Bytes>::new()).await
    }

    /// Replaces the contents of a volume that no task uses with a tar archive.
    pub async fn import(
        &self,
        to: (AgentId, &OwnedVolume),
        archive: impl RequestBody,
    ) -> Result<Installed, CopyError> {
        let response = self.ask(to.0, Order::Import(to.1.clone()), archive).await?;
        outcome(to.0, response, drop).await
    }

    async fn relay(
        &self,
        (from, source): (AgentId, &Source),
        (to, target): (AgentId, Target),
        pass: Pass,
        freeze: Option<Duration>,
        progress: impl FnMut(Progress),
    ) -> Result<Progress, CopyError> {
        let (describe, source) = (Order::Describe(target.clone()), source.clone());
        let hashes = self.ask(to, describe, Empty::<Bytes>::new()).await?;
        let send = Order::Send {
            source,
            pass,
            freeze,
        };
        let difference = self.ask(from, send, hashes.into_body()).await?.into_body();
        let receive = Order::Receive(target, pass);
        outcome(to, self.ask(to, receive, difference).await?, progress).await
    }

    /// Copies the blobs that an agent lacks of a loaded image, from the first source that has them.
    pub async fn deliver_image(
        &self,
        id: &str,
        sources: &[AgentId],
        to: AgentId,
    ) -> Result<(), CopyError> {
        // The first round may bring only the manifest, which lists the other blobs.
        for _ in 0..2 {
            for (blob, size) in self
                .run::<BTreeMap<Digest, Option<u64>>>(to, Order::MissingBlobs(id.to_owned()))
                .await?
            {
                let mut copied = Err(Failure::Unavailable
                    .error("no connected agent has the image")
                    .into());
                for from in sources.iter().filter(|it| **it != to) {
                    copied = self
                        .copy_blob(&blob, size, *from, to)
                        .await
                        .map_err(|why| CopyError::from(Failure::Unavailable.error(why)));
                    if copied.is_ok() {
                        break;
                    }
                }
                copied?;
            }
        }
        Ok(())
    }

    async fn copy_blob(
        &self,
        blob: &Digest,
        size: Option<u64>,
        from: AgentId,
        to: AgentId,
    ) -> Result<(), String> {
        let read = |offset: u64, length: u64| async move {
            let order = Order::GetBlob(blob.to_string(), offset..offset.saturating_add(length));
            let response = self
                .ask(from, order, Empty::<Bytes>::new())
                .await
                .map_err(|it| it.message)?;
            let piece = Limited::new(response.into_body(), length as usize).collect();
            match timeout(BLOB_PIECE_WAIT, piece).await {
                Ok(Ok(piece)) => Ok(piece.to_bytes()),
                Ok(Err(_)) | Err(_) => Err(interrupted(from).message),
            }
        };
        let size = match size {
            Some(size) => size,
            // A manifest fits in one piece.
            None => read(0, BLOB_PIECE_BYTES).await?.len() as u64,
        };
        let offer = Offer {
            digest: blob.clone(),
            size,
            is_image: true,
        };
        blobs::deliver(&self.tunnels, &self.master, to, &offer, read).await
    }

    /// Executes an order that has a body, and returns its result.
    pub async fn send<T: DeserializeOwned>(
        &self,
        agent: AgentId,
        order: Order,
        body: impl RequestBody,
    ) -> Result<T, CopyError> {
        outcome(agent, self.ask(agent, order, body).await?, drop).await
    }

    async fn run<T: DeserializeOwned>(&self, agent: AgentId, order: Order) -> Result<T, CopyError> {
        self.send(agent, order, Empty::<Bytes>::new()).await
    }

    async fn ask(
        &self,
        agent: AgentId,
        order: Order,
        body: impl RequestBody,
    ) -> Result<Response<Incoming>, CopyError> {
        let order = serde_json::to_string(&order).expect("an order is plain data");
        if shoal_http::query::encode(&order).len() > limits::COPY_ORDER_BYTES {
            return Err(Failure::Failed
                .error("too many volumes for one copy")
                .into());
        }
        let mut request = question(PATH, &[("order", &order)]).map(|_| body);
        *request.method_mut() = Method::POST;
        let response = timeout(COPY_STALL, self.tunnels.ask(&self.master, agent, request)).await;
        let response = response.map_err(|_| interrupted(agent))?;
        let response = response.map_err(|error| Failure::Unavailable.error(error.to_string()))?;
        match response.status() {
            StatusCode::OK => Ok(response),
            StatusCode::NOT_FOUND => {
                let why = format!("agent {agent} is too old to copy volumes or images; upgrade it");
                Err(Failure::Invalid.error(why).into())
            }
            _ => outcome::<()>(agent, response, drop)
                .await
                .and(Err(interrupted(agent))),
        }
    }
}

/// Reads an agent's reports up to the last. Each heartbeat repeats the latest progress.
async fn outcome<T: DeserializeOwned>(
    agent: AgentId,
    response: Response<Incoming>,
    mut progress: impl FnMut(Progress),
) -> Result<T, CopyError> {
    let (mut body, mut text) = (response.into_body(), Vec::new());
    let mut latest = Progress::default();
    while text.len() <= limits::HTTP_BODY_BYTES {
        let Ok(Some(Ok(frame))) = timeout(COPY_STALL, body.frame()).await else {
            break;
        };
        text.extend_from_slice(&frame.into_data().unwrap_or_default());
        while let Some(end) = text.iter().position(|byte| *byte == b'\n') {
            match serde_json::from_slice(text.drain(..=end).as_slice()) {
                Ok(Report::Ended(result)) => return result,
                Ok(Report::Progress(reported)) => latest = reported,
                Err(_heartbeat) => {}
            }
            progress(latest);
        }
    }
    Err(interrupted(agent))
}

fn interrupted(agent: AgentId) -> CopyError {
    let why = format!("the stream to or from agent {agent} was interrupted");
    Failure::Unavailable.error(why).into()
}
