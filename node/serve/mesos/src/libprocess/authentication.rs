//! The CRAM-MD5 exchange that precedes a scheduler's subscription, and how long its result stays
//! valid.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use shoal_api::Principal;
use shoal_auth::credentials::{Credentials, Realm, Unproven};
use shoal_http::server::Held;
use shoal_serve_core::identity;
use shoal_serve_core::state::Api;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use crate::libprocess::link::{Link, Outgoing};
use crate::libprocess::message::{Message, Refused};
use crate::libprocess::pid::{Peer, Pid};
use crate::libprocess::registry::{Registry, lock};
use crate::libprocess::wire::{Fields, Writer};
use crate::libprocess::{cram, limits};

const MECHANISM: &str = "CRAM-MD5";

/// The exchanges in progress, and their results until the drivers subscribe.
#[derive(Debug)]
pub(crate) struct Authentication {
    exchanges: Registry<Exchange>,
    proofs: Mutex<BTreeMap<Peer, (Identity, Instant)>>,
}

#[derive(Debug)]
struct Exchange {
    link: Link,
    /// The driver for which the result holds. Another actor conducts the exchange.
    scheduler: Peer,
    /// Taken by the first response, so that each challenge permits one guess.
    challenge: Mutex<Option<String>>,
    finished: Notify,
}

/// Holds the secrets against which a response is checked.
#[derive(Clone, Copy)]
pub(crate) enum Verifier<'a> {
    Node(&'a Api),
    Gateway(&'a Credentials),
}

/// The principal of a driver, and the connection on which it sends.
#[derive(Clone, Debug, Default)]
pub(crate) struct Identity {
    pub(crate) principal: Option<Principal>,
    connection: Option<Arc<Held>>,
}

impl Identity {
    /// Whether the current request may use this identity; if so, the identity moves to its connection.
    ///
    /// CRAM-MD5 protects no later message. So while the connection of an authenticated driver is open, no other
    /// connection can use its pid.
    pub(crate) fn claim(&mut self) -> bool {
        match &self.connection {
            Some(held) if held.is_current() => return true,
            Some(held) if held.is_open() && self.principal.is_some() => return false,
            Some(_) | None => {}
        }
        self.connection = Held::current().map(Arc::new);
        true
    }
}

/// Whether frameworks must authenticate on this node.
pub(crate) fn is_required(api: &Api) -> bool {
    let credentials = api.credentials.get();
    credentials.is_some_and(|known| known.asks_for(Realm::Frameworks))
}

impl Authentication {
    pub(crate) fn new() -> Authentication {
        Authentication {
            exchanges: Registry::new(limits::EXCHANGES),
            proofs: Mutex::default(),
        }
    }

    /// The identity that a driver has proved, if the current request may use it.
    pub(crate) fn proof(&self, peer: &Peer) -> Option<Identity> {
        let mut proofs = lock(&self.proofs);
        let (identity, used) = proofs.get_mut(peer)?;
        (used.elapsed() < limits::PROOF && identity.claim()).then(|| {
            *used = Instant::now();
            identity.clone()
        })
    }

    /// Forgets a proof that a subscription has taken over.
    pub(crate) fn forget(&self, peer: &Peer) {
        lock(&self.proofs).remove(peer);
    }

    /// Handles a message whose name starts with `Authenticat`.
    pub(crate) async fn receive(
        &self,
        verifier: Verifier<'_>,
        message: &Message,
    ) -> Result<(), Refused> {
        let malformed = || Refused::malformed(&message.name);
        let fields = Fields::of(&message.body).ok_or_else(malformed)?;
        let first = fields.bytes(1).ok_or_else(malformed)?;
        if message.name == "Authenticate" {
            let pid = str::from_utf8(first).ok().and_then(Pid::parse);
            return self.begin(message, pid.ok_or_else(malformed)?).await;
        }
        let Some(exchange) = self.exchanges.get(&message.peer) else {
            return Err(Refused::dropped("no authentication is in progress"));
        };
        let (answer, result) = match message.name.as_str() {
            "AuthenticationStart" if first == MECHANISM.as_bytes() => {
                let bits = shoal_host::entropy::bits();
                let challenge = format!("<{}.{}@shoal>", bits >> 64, bits as u64);
                let step = Writer::new().bytes(1, &challenge);
                *lock(&exchange.challenge) = Some(challenge);
                exchange.link.send(("AuthenticationStep", step)).await;
                return Ok(());
            }
            "AuthenticationStart" => error("the only supported mechanism is CRAM-MD5"),
            "AuthenticationStep" => self.conclude(verifier, &exchange, first),
            _ => return Err(malformed()),
        };
        exchange.link.send(answer).await;
        exchange.finished.notify_one();
        result
    }

    async fn begin(&self, message: &Message, pid: Pid) -> Result<(), Refused> {
        let source = message.peer.source;
        let from_there = self.exchanges.count(|it| it.scheduler.source == source);
        let full = || Refused::dropped("too many authentications are in progress");
        if from_there >= limits::EXCHANGES_PER_ADDRESS {
            return Err(full());
        }
        if let Some(older) = self.exchanges.get(&message.peer) {
            older.finished.notify_one();
            return Err(Refused::dropped("this pid is authenticating already"));
        }
        let exchange = self.exchanges.insert(&message.peer, || Exchange {
            link: Link::open(&message.peer, &message.receiver),
            scheduler: Peer { source, pid },
            challenge: Mutex::default(),
            finished: Notify::new(),
        });
        let exchange = exchange.ok_or_else(full)?;
        let offer = (
            "AuthenticationMechanisms",
            Writer::new().bytes(1, MECHANISM),
        );
        exchange.link.send(offer).await;
        tokio::spawn(async move {
            let _expired = timeout(limits::EXCHANGE, exchange.finished.notified()).await;
            drop(exchange);
        });
        Ok(())
    }

    fn conclude(&self, verifier: Verifier<'_>, exchange: &Exchange, data: &[u8]) -> Conclusion {
        let challenge = lock(&exchange.challenge).take();
        let (Some(challenge), Some((name, digest))) = (challenge, cram::response(data)) else {
            return error("the response is malformed, or answers no challenge");
        };
        let completed = (("AuthenticationCompleted", Writer::new()), Ok(()));
        let expected = |secret: &[u8]| cram::digest(secret, challenge.as_bytes());
        let source = exchange.scheduler.source;
        let verified = match verifier {
            Verifier::Node(api) => identity::of_driver(api, source, name, &digest, expected),
            Verifier::Gateway(known) => known
                .verify_response(source, name, &digest, expected)
                .map(Some),
        };
        let principal = match verified {
            Ok(Some(principal)) => principal,
            // As in v1, a credential is ignored where none is required.
            Ok(None) => return completed,
            Err(why @ Unproven::TooMany) => return error(&why.to_string()),
            Err(why @ (Unproven::Nobody | Unproven::Wrong)) => {
                let refused = Refused::dropped(why.to_string());
                return (("AuthenticationFailed", Writer::new()), Err(refused));
            }
        };
        let mut identity = Identity {
            principal: Some(principal),
            connection: None,
        };
        // mesos-go authenticates from a second port, on a connection that its scheduler does not use.
        if exchange.link.peer().pid.address == exchange.scheduler.pid.address {
            identity.claim();
        }
        let mut proofs = lock(&self.proofs);
        proofs.retain(|_, (_, used)| used.elapsed() < limits::PROOF);
        if proofs.len() >= limits::PROOFS {
            return error("too many drivers have authenticated without subscribing");
        }
        proofs.insert(exchange.scheduler.clone(), (identity, Instant::now()));
        completed
    }
}

/// The last message of an exchange, and its outcome.
type Conclusion = (Outgoing, Result<(), Refused>);

/// Ends an exchange in a way that makes the driver try again.
fn error(why: &str) -> Conclusion {
    let message = ("AuthenticationError", Writer::new().bytes(1, why));
    (message, Err(Refused::dropped(why)))
}
