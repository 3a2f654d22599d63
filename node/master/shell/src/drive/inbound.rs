//! Serves incoming peer connections. A task per connection forwards received messages to the state
//! machine, and writes the messages that the state machine queues.

use bytes::Bytes;
use metrics::Counter;
use shoal_api::limits as words;
use shoal_api::session::{AgentMessage, MasterMessage, SessionRefusal};
use shoal_auth::purpose::Purpose;
use shoal_failpoint::{Point, pass};
use shoal_host::telemetry::metrics::{catalogue, counter, gauge};
use shoal_ledger::hash::append_postcard;
use shoal_master::{Conn, LedgerMessage, PeerMessage};
use shoal_peer::{Connection, FrameReader, FrameWriter, LinkEvent};
use shoal_pki::NodeIdentity;
use tokio::runtime::Handle;
use tokio::sync::mpsc;

use super::hello;
use super::mailbox::{Inbound, Mail, Mailbox, connection};
use super::tunnels::Tunnels;
use crate::limits;

/// Serves connections until `accepted` closes. Connections from other masters run on the runtime
/// `masters`.
pub async fn serve(
    mut accepted: mpsc::Receiver<Connection>,
    mailbox: Mailbox,
    tunnels: Tunnels,
    masters: Handle,
    security: mpsc::Sender<Connection>,
    routes: mpsc::Sender<Connection>,
    [ingress, upgrades]: [mpsc::Sender<Connection>; 2],
) {
    let here = Handle::current();
    while let Some(connection) = accepted.recv().await {
        let (mailbox, tunnels) = (mailbox.clone(), tunnels.clone());
        let runtime = match connection.purpose {
            Purpose::Raft | Purpose::Forward => &masters,
            Purpose::Session
            | Purpose::Tunnel
            | Purpose::Audit
            | Purpose::Inventory
            | Purpose::Bootstrap => &here,
            Purpose::Routes => {
                // The connection closes if the receiver is behind. The agent retries.
                drop(routes.try_send(connection));
                continue;
            }
            Purpose::Ingress => {
                drop(ingress.try_send(connection));
                continue;
            }
            Purpose::Upgrade => {
                drop(upgrades.try_send(connection));
                continue;
            }
            Purpose::Enroll | Purpose::Trust | Purpose::Secrets => {
                // The connection closes if the services are not running or are behind. Its client retries.
                drop(security.try_send(connection));
                continue;
            }
        };
        runtime.spawn(async move {
            let open = gauge(&catalogue::PEER_CONNECTIONS, &[connection.purpose.label()]);
            open.increment(1.0);
            match connection.purpose {
                Purpose::Raft => raft(connection, mailbox).await,
                Purpose::Forward => forward(connection, mailbox).await,
                Purpose::Session => session(connection, mailbox).await,
                Purpose::Tunnel => tunnels.arrived(connection).await,
                Purpose::Audit => shoal_peer::audit::receive(connection).await,
                Purpose::Inventory => super::inventory::receive(connection, mailbox).await,
                // The cluster is already bootstrapped.
                Purpose::Bootstrap => {}
                Purpose::Enroll
                | Purpose::Trust
                | Purpose::Secrets
                | Purpose::Routes
                | Purpose::Ingress
                | Purpose::Upgrade => {
                    unreachable!("passed on above")
                }
            }
            open.decrement(1.0);
        });
    }
}

/// Reports broken links to the state machine.
pub async fn links(mut events: mpsc::Receiver<LinkEvent>, mailbox: Mailbox) {
    while let Some(LinkEvent::Broken(peer)) = events.recv().await {
        if !mailbox.send(Mail::PeerBroken(peer)).await {
            return;
        }
    }
}

fn malformed() -> Counter {
    counter(&catalogue::PEER_DROPPED, &["malformed"])
}

async fn raft(connection: Connection, mailbox: Mailbox) {
    let Ok(connection) = connection.on_this_runtime() else {
        return;
    };
    let Connection {
        peer,
        mut reader,
        writer: _writer,
        ..
    } = connection;
    let Some(from) = peer.raft else {
        return;
    };
    while let Ok(Some(payload)) = reader.next().await {
        let Ok(message) = shoal_quorum::Message::from_bytes(payload) else {
            malformed().increment(1);
            break;
        };
        let mail = Mail::Peer {
            from,
            node: peer.node,
            message: PeerMessage::Raft(message),
        };
        if !mailbox.send(mail).await {
            return;
        }
    }
    mailbox.send(Mail::PeerBroken(from)).await;
}

async fn forward(connection: Connection, mailbox: Mailbox) {
    let Ok(connection) = connection.on_this_runtime() else {
        return;
    };
    let Connection {
        peer,
        mut reader,
        writer,
        ..
    } = connection;
    let Some(from) = peer.raft else {
        return;
    };
    let (out, answers) = mpsc::channel(limits::PEER_QUEUE);
    if !mailbox.send(Mail::Guest { from, out }).await {
        return;
    }
    let writing = tokio::spawn(write_all(writer, answers));
    while let Ok(Some(payload)) = reader.next().await {
        let Ok(message) = postcard::from_bytes::<LedgerMessage>(&payload) else {
            malformed().increment(1);
            break;
        };
        let mail = Mail::Peer {
            from,
            node: peer.node,
            message: PeerMessage::Ledger(message),
        };
        if !mailbox.send(mail).await {
            break;
        }
    }
    writing.abort();
}

async fn write_all(mut writer: FrameWriter, mut waiting: mpsc::Receiver<Bytes>) {
    let mut batch = Vec::new();
    while waiting.recv_many(&mut batch, limits::PEER_BATCH).await > 0 {
        if writer.write(&mut batch).await.is_err() {
            return;
        }
    }
}

async fn session(open: Connection, mailbox: Mailbox) {
    let protocol = open.peer.protocol;
    let certified = open.peer.certificate.map(|info| info.identity);
    let (reader, mut writer) = (open.reader, open.writer);
    let conn = mailbox.conn();
    let (out, inbound) = connection(limits::AGENT_MESSAGES);
    if !mailbox
        .send(Mail::SessionOpened {
            conn,
            protocol,
            out,
        })
        .await
    {
        return;
    }
    let refusal = tokio::select! {
        refusal = read_session(reader, certified.as_ref(), conn, &mailbox) => refusal,
        () = write_session(&mut writer, inbound) => None,
    };
    mailbox.send(Mail::SessionClosed(conn)).await;
    if let Some(why) = refusal {
        tracing::warn!(node = %open.peer.node, why, "an agent's hello contradicts its certificate");
        counter(&catalogue::PEER_REVOKED, &["hello"]).increment(1);
        let event =
            shoal_auth::audit::Event::new("peer connect", shoal_auth::audit::Outcome::Refused);
        event
            .object(&open.peer.node.to_string())
            .detail(&why)
            .record();
        let mut bytes = Vec::new();
        let message = MasterMessage::Refused(SessionRefusal::Invalid(why.into()));
        append_postcard(&message, &mut bytes);
        let mut payloads = vec![bytes.into()];
        drop(tokio::time::timeout(limits::PEER_HANDSHAKE, writer.write(&mut payloads)).await);
    }
}

/// Reads until the session ends. Returns why a hello is refused, if one is.
async fn read_session(
    mut reader: FrameReader,
    certified: Option<&NodeIdentity>,
    conn: Conn,
    mailbox: &Mailbox,
) -> Option<String> {
    while let Ok(Some(payload)) = reader.next().await {
        let Ok(message) = postcard::from_bytes::<AgentMessage>(&payload) else {
            malformed().increment(1);
            break;
        };
        if let (AgentMessage::Hello(hello), Some(certified)) = (&message, certified)
            && let Err(why) = hello::check(&hello.info, certified)
        {
            return Some(why);
        }
        if !mailbox.send(Mail::Session { conn, message }).await {
            break;
        }
    }
    None
}

async fn write_session(writer: &mut FrameWriter, mut inbound: Inbound<MasterMessage>) {
    let mut batch = Vec::new();
    let mut payloads = Vec::new();
    let give_up = inbound.give_up();
    loop {
        let count = tokio::select! {
            count = inbound.queue.recv_many(&mut batch, limits::PEER_BATCH) => count,
            () = give_up.notified() => return,
        };
        if count == 0 {
            return;
        }
        let commands = batch.iter().any(|message| *message != MasterMessage::Ping);
        for message in batch.drain(..) {
            let mut bytes = Vec::with_capacity(limits::PEER_MESSAGE_BYTES);
            append_postcard(&message, &mut bytes);
            if bytes.len() > words::SESSION_MESSAGE_BYTES {
                tracing::error!(bytes = bytes.len(), "a message to an agent is too long");
                return;
            }
            payloads.push(Bytes::from(bytes));
        }
        if commands {
            pass(Point::CommandSend);
        }
        if writer.write(&mut payloads).await.is_err() {
            return;
        }
        if commands {
            pass(Point::CommandSent);
        }
    }
}
