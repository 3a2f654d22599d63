//! The DNS server: A, AAAA and SRV records of services, members and tasks, over UDP and TCP.
//!
//! It is authoritative for its own domain and never recurses, so a resolver can forward that domain
//! to it. Its answers are at most a few seconds old.

mod dotted;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
mod names;
mod query;
mod site;
mod udp;

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use shoal_master::{Answer, Request, View};
use shoal_serve_core::state::Api;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Mutex, Semaphore};
use tokio::time::timeout;
use tracing::debug;

use crate::limits;
use dotted::DottedIds;
use names::{Code, Place, Source, Tasks};
use query::Query;
use shoal_api::zone::Zone;
use udp::ReplySocket;

/// The sockets of a name server.
#[derive(Debug)]
pub struct Sockets {
    datagrams: ReplySocket,
    streams: TcpListener,
}

/// Binds the UDP and the TCP socket to one address.
///
/// Either socket cannot be bound.
pub async fn bind(address: SocketAddr) -> io::Result<Sockets> {
    Ok(Sockets {
        datagrams: ReplySocket::bind(address).await?,
        streams: TcpListener::bind(address).await?,
    })
}

/// Answers for names below a domain, until the runtime ends.
pub async fn serve(sockets: Sockets, domain: Zone, api: Arc<Api>) {
    let server = Arc::new(Server {
        domain: domain.labels().to_vec(),
        api,
        seen: Mutex::new(None),
    });
    let Sockets { datagrams, streams } = sockets;
    tokio::join!(
        Arc::clone(&server).answer_datagrams(datagrams),
        server.answer_streams(streams)
    );
}

struct Server {
    domain: Vec<String>,
    api: Arc<Api>,
    /// A cached view of the ledger, so that queries do not load the master.
    seen: Mutex<Option<Arc<Seen>>>,
}

struct Seen {
    at: Instant,
    view: Option<View>,
    tasks: OnceLock<Tasks>,
    dotted: OnceLock<DottedIds>,
}

impl Server {
    async fn answer_datagrams(self: Arc<Self>, socket: ReplySocket) {
        let socket = Arc::new(socket);
        let seats = Arc::new(Semaphore::new(limits::DNS_QUESTIONS));
        let mut buffer = vec![0; ReplySocket::BUFFER_BYTES];
        loop {
            // An error such as ICMP port unreachable affects only one datagram.
            let Ok((ends, datagrams)) = socket.receive(&mut buffer).await else {
                continue;
            };
            for datagram in datagrams {
                // A client that gets no response retries.
                let Ok(seat) = Arc::clone(&seats).try_acquire_owned() else {
                    break;
                };
                let (server, socket) = (Arc::clone(&self), Arc::clone(&socket));
                let query = datagram.to_vec();
                tokio::spawn(async move {
                    let _seat = seat;
                    if let Some(response) = server.answer(&query, None).await
                        && let Err(error) = socket.reply(ends, &response).await
                    {
                        debug!(client = %ends.client, %error, "cannot send a DNS response");
                    }
                });
            }
        }
    }

    async fn answer_streams(self: Arc<Self>, listener: TcpListener) {
        let seats = Arc::new(Semaphore::new(limits::DNS_STREAMS));
        loop {
            let seat = Arc::clone(&seats).acquire_owned().await;
            let Ok((stream, _)) = listener.accept().await else {
                tokio::time::sleep(limits::DNS_REST).await;
                continue;
            };
            let server = Arc::clone(&self);
            tokio::spawn(async move {
                let _seat = seat;
                // A client whose connection times out retries.
                let _ended = timeout(limits::DNS_STREAM, server.talk(stream)).await;
            });
        }
    }

    async fn talk(&self, mut stream: TcpStream) -> io::Result<()> {
        loop {
            let length = stream.read_u16().await?;
            let mut question = vec![0; usize::from(length)];
            stream.read_exact(&mut question).await?;
            let Some(answer) = self.answer(&question, Some(u16::MAX)).await else {
                return Ok(());
            };
            let length = u16::try_from(answer.len()).expect("it was given that room");
            stream
                .write_all(&[&length.to_be_bytes()[..], &answer].concat())
                .await?;
        }
    }

    /// The response to a message, within `limit` bytes or else within the client's limit for UDP.
    async fn answer(&self, message: &[u8], limit: Option<u16>) -> Option<Vec<u8>> {
        let query = match Query::read(message) {
            Ok(query) => query,
            Err(rejection) => return rejection,
        };
        let found = self.find(&query).await;
        let found = found.as_deref().map_err(|code| *code);
        let limit = limit.unwrap_or_else(|| query.datagram_bytes());
        query.respond(&self.domain, found, limit)
    }

    async fn find(&self, query: &Query) -> Result<Vec<Place>, Code> {
        let labels = query.labels.strip_suffix(&self.domain[..]);
        let labels = labels.ok_or(Code::Refused)?;
        let agent = self.api.agent.get();
        let own_site = agent.and_then(|agent| agent.site.borrow().clone());
        if let Some(places) = own_site.and_then(|view| site::find(&view, labels)) {
            return Ok(places);
        }
        let kind = labels.last().map_or("", String::as_str);
        let seen = match kind {
            "service" | "task" => Some(self.seen().await),
            // Names that gossip can resolve do not wait for a master.
            _ => None,
        };
        if let Some(seen) = seen.as_ref().filter(|_| kind == "task") {
            let all = Arc::clone(seen);
            let gather = move || {
                if let Some(view) = &all.view {
                    all.tasks.get_or_init(|| names::tasks(&view.state));
                }
            };
            // Indexing many tasks would block the other work of this thread.
            if seen.tasks.get().is_none() && tokio::task::spawn_blocking(gather).await.is_err() {
                return Err(Code::Failed);
            }
        }
        let members = self.api.board.members();
        let view = seen.as_ref().and_then(|seen| seen.view.as_ref());
        let source = Source {
            members: &members,
            state: view.map(|view| &*view.state),
            tasks: seen.as_ref().and_then(|seen| seen.tasks.get()),
            dotted: seen.as_ref().map(|seen| &seen.dotted),
        };
        names::find(source, labels)
    }

    async fn seen(&self) -> Arc<Seen> {
        let mut seen = self.seen.lock().await;
        if let Some(seen) = seen
            .as_ref()
            .filter(|seen| seen.at.elapsed() < limits::DNS_AGE)
        {
            return Arc::clone(seen);
        }
        let mut view = None;
        if let Some(master) = self.api.master.get() {
            let asked = timeout(limits::DNS_WAIT, master.ask(Request::ReadStale)).await;
            // A master that has just joined has an empty ledger, which must not yield NXDOMAIN.
            if let Ok(Answer::State(now)) = asked
                && now.state.charter.identity().is_some()
            {
                view = Some(now);
            }
        }
        let new = Arc::new(Seen {
            at: Instant::now(),
            view,
            tasks: OnceLock::new(),
            dotted: OnceLock::new(),
        });
        *seen = Some(Arc::clone(&new));
        new
    }
}
