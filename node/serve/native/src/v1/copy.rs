//! The master's side of copies of volumes and images: it sends orders to agents, and relays the streams of those
//! that cannot reach each other.
//!
//! Nothing here retries. Dropping a future cancels its order, and a later pass resumes.

use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Method, Response, StatusCode};
use http_body_util::{BodyExt as _, Empty, Limited};
use hyper::body::Incoming;
use serde::de::DeserializeOwned;
use shoal_agent::image::Digest;
use shoal_api::trash::OwnedVolume;
use shoal_api::{AgentId, Feature, HostPort, NodeId};
use shoal_client::copy::{
    self, CopyError, Failure, Fence, Order, PATH, Pass, Progress, Pull, Snapshot, Source, Target,
    Uplink,
};
use shoal_client::limits::COPY_STALL;
use shoal_client::trash::Installed;
use shoal_host::{clock, entropy};
use shoal_master::{State, site_settings};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_master_shell::drive::tunnels::{RequestBody, Tunnels};
use shoal_master_shell::records;
use shoal_serve_core::blobs::{self, Offer};
use shoal_serve_core::copy::pace;
use shoal_serve_core::copy::reports::{interrupted, outcome};
use shoal_serve_core::limits::{BLOB_PIECE_BYTES, BLOB_PIECE_WAIT};
use tokio::time::timeout;

use super::inside::question;
use crate::limits;

/// Copies volumes through this master's tunnels. Every method can fail with a [`CopyError`].
#[derive(Clone, Debug)]
pub struct Copier {
    /// The connections to agents.
    pub tunnels: Tunnels,
    /// The mailbox through which an agent is asked to open a tunnel.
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
        self.transfer(from, (to.0, target), pass, None, progress)
            .await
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
        let mut passes = vec![Pass::Final, Pass::Early, Pass::Early];
        while let Some(pass) = passes.pop() {
            if pass == Pass::Final {
                about.serial = self.next_serial(from.0, holder, &about).await?;
            }
            about.taken = u64::try_from(clock::calendar().as_nanos() / 1_000_000_000).unwrap_or(0);
            let to = (
                holder,
                Target::Snapshot {
                    about: about.clone(),
                    keep,
                },
            );
            let done = self
                .transfer(from, to, pass, Some(freeze), &mut progress)
                .await?;
            (about.size_bytes, about.frozen_ms) = (done.total_bytes, done.frozen_ms);
            passes.retain(|it| *it == Pass::Final || done.was_bulk());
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

    async fn next_serial(
        &self,
        source: AgentId,
        holder: AgentId,
        about: &Snapshot,
    ) -> Result<u64, CopyError> {
        let held = self.snapshots(holder).await?;
        let floor = held
            .iter()
            .filter(|it| it.series == about.series)
            .map(|it| it.serial)
            .fold(about.serial, u64::max);
        let state = self.state().await?;
        match direct_address(&state, source) {
            Some(_) => self.run(source, Order::NextSerial(floor)).await,
            None => Ok(floor.saturating_add(1)),
        }
    }

    async fn state(&self) -> Result<Arc<State>, CopyError> {
        let state = records::read(&self.master).await;
        state.map_err(|why| Failure::Unavailable.error(why.to_string()).into())
    }

    /// Runs one pass, directly if possible.
    async fn transfer(
        &self,
        (from, source): (AgentId, &Source),
        (to, target): (AgentId, Target),
        pass: Pass,
        freeze: Option<Duration>,
        mut progress: impl FnMut(Progress),
    ) -> Result<Progress, CopyError> {
        let state = self.state().await?;
        let direct = direct_address(&state, to).and(direct_address(&state, from));
        let uplinks = Vec::from_iter(uplink(&state, from).into_iter().chain(uplink(&state, to)));
        drop(state);
        if let Some((node, address)) = direct {
            let offer = copy::Offer {
                source: source.clone(),
                pass,
                freeze,
            };
            let is_local = matches!(&uplinks[..], [one, other] if one.site == other.site);
            let order = Order::Pull(Box::new(Pull {
                node,
                address,
                ticket: self.run(from, Order::Offer(offer)).await?,
                target: target.clone(),
                pass,
                uplinks: if is_local {
                    Vec::new()
                } else {
                    uplinks.clone()
                },
            }));
            let response = self.ask(to, order, Empty::<Bytes>::new()).await?;
            if let Some(done) = outcome::<Option<Progress>>(to, response, &mut progress).await? {
                return Ok(done);
            }
            tracing::info!(%from, %to, "relaying a copy, because its target cannot reach its source");
        }
        let (describe, source) = (Order::Describe(target.clone()), source.clone());
        let hashes = self.ask(to, describe, Empty::<Bytes>::new()).await?;
        let hashes = pace::relay(hashes.into_body(), uplinks.clone());
        let send = Order::Send {
            source,
            pass,
            freeze,
        };
        let difference = pace::relay(self.ask(from, send, hashes).await?.into_body(), uplinks);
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

    /// Sends an order, and returns its response unread.
    pub async fn ask(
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

/// How other agents reach an agent, if it knows the orders of level 4.
fn direct_address(state: &State, agent: AgentId) -> Option<(NodeId, HostPort)> {
    let info = &state.offers.agent(agent)?.info;
    (info.supports(Feature::VolumeGenerations)).then(|| (info.node, info.http.clone()))
}

fn uplink(state: &State, agent: AgentId) -> Option<Uplink> {
    let site = state.offers.agent(agent)?.info.site()?.to_string();
    let bandwidth = NonZeroU64::new(site_settings::of(&state.records, &site).bandwidth)?;
    Some(Uplink { site, bandwidth })
}
