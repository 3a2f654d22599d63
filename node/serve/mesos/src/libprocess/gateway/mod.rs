//! `shoal mesos-gateway`: a master to the schedulers on its machine, and a v1 client to the real masters.
//!
//! This file decides which messages may use the gateway's token. A driver must run as the configured user and pass
//! CRAM-MD5. Its session then accepts messages only on the connection that subscribed. `relay` serves and checks
//! HTTP schedulers.

mod framework;
mod masters;
mod owner;
mod relay;
mod session;

use std::net::SocketAddr;
use std::sync::Arc;

use http::{HeaderMap, Method, Request, StatusCode};
use hyper::body::Incoming;
use shoal_auth::credentials::Credentials;
use shoal_host::stop::Stop;
use shoal_http::reply::{self, Reply};
use shoal_http::server::{self, Held};
use shoal_mesos::codec::Codec;
use tokio::net::TcpListener;

use super::authentication::{Authentication, Verifier};
use super::link::Link;
use super::message::{self, Message, Refused};
use super::registry::Registry;
use super::scheduler::calls::{self, Translated};
use super::scheduler::events;
use super::wire::Writer;
use super::{limits, read_body};
use framework::Framework;
pub use masters::Masters;
use session::Session;

/// The schedulers that may use a gateway.
#[derive(Debug)]
pub struct Callers {
    /// A scheduler must prove one of these. Without them, only HTTP schedulers are served.
    pub credentials: Option<Credentials>,
    /// The user that must own a connection to a loopback address.
    pub uid: u32,
}

struct Gateway {
    callers: Callers,
    masters: Arc<Masters>,
    authentication: Authentication,
    sessions: Registry<Session>,
    stop: Stop,
}

/// Serves drivers until `stop` is set, and then makes them abort.
pub async fn serve(socket: TcpListener, callers: Callers, masters: Masters, stop: Stop) {
    let masters = Arc::new(masters);
    let gateway = Arc::new(Gateway {
        callers,
        masters: Arc::clone(&masters),
        authentication: Authentication::new(),
        sessions: Registry::new(limits::GATEWAY_SCHEDULERS),
        stop: stop.clone(),
    });
    let handler = move |from, request| Arc::clone(&gateway).answer(from, request);
    tokio::select! {
        () = server::serve(socket, handler, stop) => {}
        () = masters.refresh() => {}
    }
    tokio::time::sleep(limits::LINGER).await;
}

impl Gateway {
    async fn answer(self: Arc<Self>, from: SocketAddr, request: Request<Incoming>) -> Reply {
        if relay::handles(&request) {
            return relay::answer(&self.callers, &self.masters, from, request).await;
        }
        // mesos-go looks up its master here.
        if request.method() == Method::GET && request.uri().path() == "/state" {
            return reply::json(
                StatusCode::OK,
                &serde_json::json!({"leader": own_pid(request.headers())}),
            );
        }
        if request.method() != Method::POST {
            return reply::method_not_allowed("POST");
        }
        // Once its first connection has broken, libmesos closes each new one right after a message.
        let _held = Held::current();
        let Err(refused) = self.receive(from, request).await else {
            return reply::empty(StatusCode::ACCEPTED);
        };
        refused.report(from)
    }

    async fn receive(&self, from: SocketAddr, request: Request<Incoming>) -> Result<(), Refused> {
        let message = read(from, request).await?;
        if let Some(session) = self.sessions.get(&message.peer) {
            return session.receive(&message).await;
        }
        let (peer, receiver) = (&message.peer, &message.receiver);
        if message.name.starts_with("Authenticat") {
            return match self.credentials_for(from).await {
                Ok(known) => {
                    let verifier = Verifier::Gateway(known);
                    self.authentication.receive(verifier, &message).await
                }
                Err(why) => {
                    Link::refuse(peer, receiver, ("AuthenticationFailed", Writer::new())).await;
                    Err(Refused::dropped(why))
                }
            };
        }
        let result = match calls::translate(&message.name, &message.body) {
            None => return Err(Refused::malformed(&message.name)),
            Some(Translated::Subscribe { call, .. }) => self.subscribe(from, &message, &call).await,
            // A driver sends this when it aborts.
            Some(Translated::Deactivate(_)) => Ok(()),
            Some(Translated::Call(_)) => Err("Framework disconnected: the gateway has no session for this driver; restart the framework".to_owned()),
        };
        if let Err(why) = &result {
            Link::refuse(peer, receiver, events::error(why)).await;
        }
        result.map_err(Refused::dropped)
    }

    /// The credentials that a driver must prove, if its user may use the gateway.
    async fn credentials_for(&self, from: SocketAddr) -> Result<&Credentials, String> {
        owner::check(from, self.callers.uid).await?;
        let missing = "a v0 driver must authenticate: start the gateway with --credentials";
        Ok(self.callers.credentials.as_ref().ok_or(missing)?)
    }

    async fn subscribe(
        &self,
        from: SocketAddr,
        message: &Message,
        call: &Writer,
    ) -> Result<(), String> {
        let peer = &message.peer;
        self.credentials_for(from).await?;
        let Some(principal) = self.authentication.proof(peer).and_then(|it| it.principal) else {
            return Err(format!("Framework at {} is not authenticated", peer.pid));
        };
        self.authentication.forget(peer);
        let framework = Framework::new(framework::decode(Codec::Protobuf, call.as_ref())?);
        let (session, calls) = Session::open(message, framework);
        let session = self.sessions.insert(peer, || session);
        let session = session.ok_or("the gateway has too many drivers")?;
        tracing::info!(driver = %peer.pid, %principal, "a driver authenticated");
        tokio::spawn(session.run(calls, Arc::clone(&self.masters), self.stop.clone()));
        Ok(())
    }
}

async fn read(from: SocketAddr, request: Request<Incoming>) -> Result<Message, Refused> {
    let (parts, incoming) = request.into_parts();
    let body = read_body(&parts.headers, incoming).await?;
    let peer = message::sender(&parts.headers, from.ip(), &[]).map_err(|mut refused| {
        if refused.status == StatusCode::FORBIDDEN {
            refused.why = format!(
                "the gateway dials only the caller's address: set LIBPROCESS_IP={}",
                from.ip()
            );
        }
        refused
    })?;
    Ok(Message {
        peer,
        receiver: own_pid(&parts.headers),
        name: message::name_in(parts.uri.path()).to_owned(),
        body,
    })
}

fn own_pid(headers: &HeaderMap) -> String {
    let address = message::dialled(headers, server::local_address(), None);
    format!("master@{address}")
}
