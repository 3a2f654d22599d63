//! Connections to masters: dialled, written in batches, read message by message.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock};

use bytes::Bytes;
use shoal_agent::{ConnectionId, Input};
use shoal_api::limits::SESSION_MESSAGE_BYTES;
use shoal_api::session::{AgentMessage, MasterMessage, Tunnel};
use shoal_api::{ClusterId, HostPort, Protocol};
use shoal_auth::purpose::Purpose;
use shoal_failpoint::{Point, pass};
use shoal_host::backlog::Backlog;
use shoal_peer::{DialError, FrameReader, FrameWriter, Identity, Stream, tunnel};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::limits;

/// All connections of an agent.
#[derive(Debug)]
pub struct Connections {
    identity: Identity,
    events: mpsc::Sender<Input>,
    writers: BTreeMap<ConnectionId, Writer>,
    tasks: JoinSet<()>,
    /// Passes opened tunnels to the API server.
    tunnels: mpsc::Sender<Stream>,
    refusals: Refusals,
}

#[derive(Debug)]
struct Writer {
    queue: mpsc::Sender<(Protocol, Bytes)>,
    /// Set by the handshake.
    protocol: Arc<OnceLock<Protocol>>,
    backlog: Backlog,
}

/// The last refusal of each master, so that it is logged once. A successful connection clears all.
type Refusals = Arc<Mutex<BTreeMap<HostPort, String>>>;

impl Connections {
    /// Connection events and received messages go to `events`.
    pub fn new(
        identity: Identity,
        events: mpsc::Sender<Input>,
        tunnels: mpsc::Sender<Stream>,
    ) -> Connections {
        Connections {
            identity,
            events,
            writers: BTreeMap::new(),
            tasks: JoinSet::new(),
            tunnels,
            refusals: Refusals::default(),
        }
    }

    /// Sets the cluster id for future handshakes.
    pub fn set_cluster(&self, cluster: ClusterId) {
        // It is set once: an agent stays with the first cluster that admits it.
        let _known = self.identity.cluster.set(cluster);
    }

    pub fn dial(&mut self, connection: ConnectionId, to: HostPort) {
        while self.tasks.try_join_next().is_some() {}
        let (queue, messages) = mpsc::channel(limits::MESSAGES);
        let protocol = Arc::new(OnceLock::new());
        let writer = Writer {
            queue,
            protocol: Arc::clone(&protocol),
            backlog: Backlog::default(),
        };
        self.writers.insert(connection, writer);
        let (identity, events) = (self.identity.clone(), self.events.clone());
        let refusals = Arc::clone(&self.refusals);
        self.tasks.spawn(async move {
            let why = serve(
                &identity, connection, &to, messages, &protocol, &events, &refusals,
            )
            .await;
            if let Some(why) = why {
                report(&events, Input::Disconnected { connection, why }).await;
            }
        });
    }

    /// Opens a connection for a master's request, and passes it to the API server.
    pub fn open_tunnel(&mut self, tunnel: Tunnel) {
        let Ok(permit) = self.tunnels.clone().try_reserve_owned() else {
            tracing::warn!("refused a request from a master: too many requests are in progress");
            return;
        };
        let identity = self.identity.clone();
        // Not in `tasks`, so that it does not delay the agent's shutdown.
        tokio::spawn(async move {
            match tunnel::dial(&identity, &tunnel).await {
                Ok(stream) => drop(permit.send(stream)),
                Err(error) => tracing::debug!(%error, "cannot open a tunnel to a master"),
            }
        });
    }

    /// Queues a message. If that fails, closes the connection and returns the input that reports this.
    #[must_use]
    pub fn send(&mut self, connection: ConnectionId, message: &AgentMessage) -> Option<Input> {
        let writer = self.writers.get(&connection)?;
        let bytes = postcard::to_vec(message).expect("a message is always encodable");
        let mut bytes = Bytes::from(bytes);
        if matches!(message, AgentMessage::Words(_)) {
            // Framework messages are best effort, and are dropped if the backlog is full.
            bytes = writer.backlog.hold(bytes)?;
        }
        let why = if bytes.len() > SESSION_MESSAGE_BYTES {
            format!(
                "a message of {} bytes is longer than the {SESSION_MESSAGE_BYTES} allowed",
                bytes.len()
            )
        } else {
            match writer.queue.try_send((message.protocol(), bytes)) {
                Ok(()) => return None,
                Err(_) => "the master is not reading messages".to_owned(),
            }
        };
        self.close(connection);
        tracing::error!(why, "closing the session with a master");
        Some(Input::Disconnected {
            connection,
            why: Arc::from(why),
        })
    }

    /// The protocol that a connection has negotiated.
    pub fn protocol(&self, connection: ConnectionId) -> Option<Protocol> {
        self.writers.get(&connection)?.protocol.get().copied()
    }

    /// Closes a connection after its queued messages, or forgets a broken one.
    pub fn close(&mut self, connection: ConnectionId) {
        self.writers.remove(&connection);
    }

    /// Closes all connections, and waits for their queued messages.
    pub async fn finish(mut self) {
        self.writers.clear();
        let all = async { while self.tasks.join_next().await.is_some() {} };
        // A master that does not read in time misses the last messages.
        let _late = tokio::time::timeout(limits::SHUTDOWN_FLUSH, all).await;
    }
}

async fn report(events: &mpsc::Sender<Input>, event: Input) {
    // An error means that the agent has stopped.
    let _stopped = events.send(event).await;
}

/// Logs a refusal, which indicates a misconfiguration. An unreachable master is not logged here.
fn log_refusal(to: &HostPort, error: &DialError, refusals: &Refusals) {
    match error {
        DialError::Unreachable { .. } | DialError::TooSlow { .. } => {}
        DialError::Refused { .. } | DialError::Handshake { .. } => {
            let why = error.to_string();
            let mut logged = refusals.lock().expect("the lock is not poisoned");
            if logged.get(to) != Some(&why) {
                tracing::warn!(
                    master = %to,
                    why,
                    "a master rejected this agent; run `shoal doctor` on this node to find the cause"
                );
                logged.insert(to.clone(), why);
            }
        }
    }
}

/// Dials and serves a connection. Returns why it broke, or `None` if the agent closed it.
async fn serve(
    identity: &Identity,
    connection: ConnectionId,
    to: &HostPort,
    mut messages: mpsc::Receiver<(Protocol, Bytes)>,
    protocol: &OnceLock<Protocol>,
    events: &mpsc::Sender<Input>,
    refusals: &Refusals,
) -> Option<Arc<str>> {
    let opened = tokio::select! {
        opened = shoal_peer::dial(identity, to, Purpose::Session) => opened,
        () = closed(&mut messages) => return None,
    };
    let opened = match opened {
        Ok(opened) => opened,
        Err(error) => {
            log_refusal(to, &error, refusals);
            return Some(Arc::from(error.to_string()));
        }
    };
    refusals.lock().expect("the lock is not poisoned").clear();
    protocol.get_or_init(|| opened.peer.protocol);
    report(events, Input::Connected { connection }).await;
    tokio::select! {
        why = read(connection, opened.reader, events) => Some(why),
        why = write(opened.writer, opened.peer.protocol, messages) => why,
    }
}

/// Waits until the agent abandons the dial. It sends nothing before it is connected.
async fn closed(messages: &mut mpsc::Receiver<(Protocol, Bytes)>) {
    while messages.recv().await.is_some() {}
}

async fn read(
    connection: ConnectionId,
    mut reader: FrameReader,
    events: &mpsc::Sender<Input>,
) -> Arc<str> {
    loop {
        let bytes = match reader.next().await {
            Ok(Some(bytes)) => bytes,
            Ok(None) => return Arc::from("the master closed the session"),
            Err(error) => return Arc::from(error.to_string()),
        };
        match postcard::from_bytes::<MasterMessage>(&bytes) {
            Ok(message) => {
                let input = Input::Message {
                    connection,
                    message,
                };
                report(events, input).await;
            }
            Err(error) => return Arc::from(format!("the master sent an invalid message: {error}")),
        }
    }
}

/// Writes until this side closes (`None`) or the connection breaks.
async fn write(
    mut writer: FrameWriter,
    protocol: Protocol,
    mut messages: mpsc::Receiver<(Protocol, Bytes)>,
) -> Option<Arc<str>> {
    let (mut queued, mut batch) = (Vec::new(), Vec::new());
    while messages
        .recv_many(&mut queued, limits::MESSAGES_AT_ONCE)
        .await
        > 0
    {
        // An older master closes the session on a message that it cannot decode.
        let decodable = queued.drain(..).filter(|(needed, _)| *needed <= protocol);
        batch.extend(decodable.map(|(_, bytes)| bytes));
        pass(Point::ReportSend);
        if let Err(error) = writer.write(&mut batch).await {
            return Some(Arc::from(error.to_string()));
        }
        pass(Point::ReportSent);
    }
    None
}
