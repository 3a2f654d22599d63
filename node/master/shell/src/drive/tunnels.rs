//! Reverse connections over which this master sends HTTP requests to agents, for files, processes
//! and commands. Masters never dial agents, so agents work behind NAT and firewalls.
//!
//! The master requests a tunnel over the agent's session, with a random number. The agent connects,
//! sends that number, and then serves HTTP. Callers define and authorize the requests.

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::{Arc, Mutex, PoisonError};

use http::{Request, Response};
use hyper::body::{Body, Incoming};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use shoal_api::session::Tunnel;
use shoal_api::{AgentId, HostPort, NodeId};
use shoal_host::entropy;
use shoal_master::Answer;
use shoal_peer::{Connection, Stream};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use crate::drive::mailbox::Mailbox;
use crate::limits;

/// Why a request did not reach an agent.
#[derive(Debug, thiserror::Error)]
pub enum TunnelError {
    /// The agent did not connect in time.
    #[error("agent {0} cannot be reached: it opened no connection")]
    Silent(AgentId),
    /// Too many requests are waiting for a tunnel.
    #[error("too many requests are waiting for agents; try again in a moment")]
    Busy,
    /// The agent connected, and then the connection failed.
    #[error("the connection to agent {0} failed: {1}")]
    Broken(AgentId, hyper::Error),
}

/// The body of a request to an agent: whole, or streamed from another agent.
pub trait RequestBody: Body<Data: Send, Error: Error + Send + Sync> + Send + 'static {}

impl<B: Body<Data: Send, Error: Error + Send + Sync> + Send + 'static> RequestBody for B {}

/// The requests that wait for a tunnel, by the number that the agent must send.
type Waiting = BTreeMap<u128, oneshot::Sender<Arrival>>;

/// A connection, and the node in its certificate if it has one.
type Arrival = (Stream, Option<NodeId>);

/// The tunnels of one master. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Tunnels {
    /// The peer address at which agents reach this node.
    here: HostPort,
    waiting: Arc<Mutex<Waiting>>,
}

impl Tunnels {
    /// Creates the tunnels of the master with this peer address.
    pub fn new(here: HostPort) -> Tunnels {
        Tunnels {
            here,
            waiting: Arc::default(),
        }
    }

    /// Hands an agent's incoming connection to the request that waits for it.
    pub async fn arrived(&self, mut connection: Connection) {
        // The first frame is the tunnel's number.
        let first = timeout(limits::PEER_HANDSHAKE, connection.reader.next()).await;
        let Ok(Ok(Some(number))) = first else {
            return;
        };
        let number = <[u8; 16]>::try_from(&number[..]).map(u128::from_be_bytes);
        let waits = number.ok().and_then(|number| self.lock().remove(&number));
        let certificate = connection.peer.certificate.as_ref();
        let node = certificate.map(|info| info.identity.node);
        if let (Some(waits), Ok(stream)) = (waits, connection.into_stream()) {
            // If the request was cancelled, this closes the connection.
            drop(waits.send((stream, node)));
        }
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Waiting> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sends an HTTP request to an agent. The tunnel is requested repeatedly, in case the agent
    /// moves to another master meanwhile.
    ///
    /// # Errors
    /// [`TunnelError`].
    pub async fn ask<B: RequestBody>(
        &self,
        master: &Mailbox,
        agent: AgentId,
        request: Request<B>,
    ) -> Result<Response<Incoming>, TunnelError> {
        let mut asker = self.open(master, agent).await?;
        let broken = |error| TunnelError::Broken(agent, error);
        asker.send_request(request).await.map_err(broken)
    }

    async fn open<B: RequestBody>(
        &self,
        master: &Mailbox,
        agent: AgentId,
    ) -> Result<SendRequest<B>, TunnelError> {
        let number = entropy::bits();
        let (send, mut stream) = oneshot::channel();
        {
            let mut waiting = self.lock();
            if waiting.len() >= limits::TUNNELS {
                return Err(TunnelError::Busy);
            }
            waiting.insert(number, send);
        }
        // Removes the entry even if this future is cancelled.
        let _guard = WaitGuard(self, number);
        let tunnel = Tunnel {
            to: self.here.clone(),
            number,
        };
        let deadline = Instant::now() + limits::TUNNEL_WAIT;
        while Instant::now() < deadline {
            let tunnel = tunnel.clone();
            let told = shoal_master::Request::OpenTunnel { agent, tunnel };
            // The answer is irrelevant: only the agent's connection proves success.
            let _told = master.ask(told).await;
            if let Ok(Ok((stream, node))) = timeout(limits::TUNNEL_RESEND, &mut stream).await {
                if let Some(node) = node
                    && !runs_on(master, agent, node).await
                {
                    tracing::warn!(%agent, %node, "another node answered for an agent");
                    break;
                }
                return start_http_client(stream)
                    .await
                    .map_err(|error| TunnelError::Broken(agent, error));
            }
        }
        Err(TunnelError::Silent(agent))
    }
}

/// Whether the ledger has this agent on this node.
async fn runs_on(master: &Mailbox, agent: AgentId, node: NodeId) -> bool {
    let answer = master.ask(shoal_master::Request::ReadStale).await;
    matches!(answer, Answer::State(view) if view.state.offers.agent_of(node) == Some(agent))
}

/// Starts an HTTP/1 client on a stream. It runs until either side closes the connection.
async fn start_http_client<B: RequestBody>(stream: Stream) -> Result<SendRequest<B>, hyper::Error> {
    let (asker, connection) = handshake(TokioIo::new(stream)).await?;
    tokio::spawn(async move {
        if let Err(error) = connection.with_upgrades().await {
            tracing::debug!(%error, "a tunnel to an agent failed");
        }
    });
    Ok(asker)
}

/// Removes a waiting request from the table when dropped.
struct WaitGuard<'a>(&'a Tunnels, u128);

impl Drop for WaitGuard<'_> {
    fn drop(&mut self) {
        self.0.lock().remove(&self.1);
    }
}
