//! The identities of one connection: its address, digests, an API token as the digest user `token`, and a SASL user.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use shoal_auth::audit::{Event, Outcome};
use shoal_auth::authorize;
use shoal_auth::grant::TokenRole;
use shoal_auth::tokens::Rejected;
use shoal_kv::{Caller, Id};
use shoal_master::{Refused, State};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_master_shell::records;
use shoal_pki::token::{hex, random};
use shoal_serve_core::authentication;
use shoal_serve_core::lease::Lease;
use shoal_serve_core::route::Door;
use shoal_serve_core::state::Api;
use shoal_zookeeper::request::Call;
use shoal_zookeeper::sasl;

use super::holders;
use super::hub::Hub;
use crate::users::User;
use crate::{access, limits};

/// Completes when a credential is revoked or expires.
type Lapse = Pin<Box<dyn Future<Output = ()>>>;

/// A connection has at most one SASL exchange.
enum Exchange {
    Unused,
    Challenged { nonce: String },
    Finished,
}

pub(super) struct Credentials {
    pub caller: Caller,
    from: SocketAddr,
    exchange: Exchange,
    token: Option<Lapse>,
    user: Option<Lapse>,
}

fn unavailable(refused: Refused) -> io::Error {
    io::Error::other(refused.to_string())
}

fn master(api: &Api) -> io::Result<&Mailbox> {
    api.master
        .get()
        .ok_or_else(|| unavailable(Refused::Unavailable))
}

impl Credentials {
    pub fn new(hub: &Hub, from: SocketAddr) -> Credentials {
        let caller = Caller {
            ids: vec![Id::new("ip", from.ip().to_canonical().to_string())],
            scopes: hub.settings.anonymous.clone(),
            is_super: false,
        };
        Credentials {
            caller,
            from,
            exchange: Exchange::Unused,
            token: None,
            user: None,
        }
    }

    /// Replaces a call that presents a credential with its result.
    ///
    /// # Errors
    /// The credential cannot be checked now. Clients retry after a closed connection, but not after a refusal.
    pub async fn check(&mut self, api: &Arc<Api>, call: &mut Call) -> io::Result<()> {
        if let Call::Auth(scheme, credential) = call {
            let is_valid =
                scheme == "ip" || (scheme == "digest" && self.add_digest(api, credential).await?);
            *call = Call::Identified(is_valid.then(|| self.caller.clone()));
        } else if let Call::Sasl(message) = call {
            let answer = self.exchange(api, message).await?;
            *call = Call::SaslAnswered(answer.map(|it| (it, self.caller.clone())));
        }
        Ok(())
    }

    /// Any password is an identity, except that of the user `token` in a secure cluster.
    async fn add_digest(&mut self, api: &Arc<Api>, credential: &[u8]) -> io::Result<bool> {
        if credential.len() > limits::ZOOKEEPER_CREDENTIAL_BYTES {
            return Ok(false);
        }
        let text = String::from_utf8_lossy(credential);
        let (user, password) = text.split_once(':').unwrap_or((&text, ""));
        let hash = STANDARD.encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, credential));
        let (id, ids) = (format!("{user}:{hash}"), &mut self.caller.ids);
        if ids.iter().any(|it| it.id == id) {
            return Ok(true);
        } else if ids.iter().filter(|it| !it.is_alias).count() >= limits::ZOOKEEPER_IDENTITIES {
            return Ok(false);
        } else if user == "token" && api.trust.get().is_some() {
            // A connection has at most one token.
            return Ok(self.token.is_none() && self.add_token(api, password, &id).await?);
        }
        ids.push(Id::new("digest", id));
        Ok(true)
    }

    async fn add_token(&mut self, api: &Arc<Api>, token: &str, digest: &str) -> io::Result<bool> {
        let Some(grant) = authentication::verify_token(api, token, self.from.ip()).await else {
            return Ok(false);
        };
        let ids = holders::identities(master(api)?, &grant, digest).await;
        self.caller.ids.extend(ids.map_err(unavailable)?);
        access::grant(&mut self.caller, &grant);
        let holder = authorize::Caller {
            principal: grant.principal(),
            from: self.from,
            grant: Some(Arc::new(grant)),
        };
        let lease = Lease::of(api, Door::Node, &holder);
        self.token = Some(Box::pin(async move {
            lease.during(std::future::pending::<()>()).await;
        }));
        Ok(true)
    }

    /// The answer to a SASL message. Other mechanisms start with a message that is not empty.
    async fn exchange(&mut self, api: &Api, message: &[u8]) -> io::Result<Option<String>> {
        match (
            std::mem::replace(&mut self.exchange, Exchange::Finished),
            sasl::Response::parse(message),
        ) {
            (Exchange::Unused, response) if message.is_empty() || response.is_ok() => {
                let nonce = hex(&random::<16>());
                let challenge = sasl::challenge(&nonce);
                self.exchange = Exchange::Challenged { nonce };
                Ok(Some(challenge))
            }
            (Exchange::Challenged { nonce }, Ok(response)) => {
                self.add_user(api, &response, &nonce).await
            }
            (Exchange::Unused | Exchange::Challenged { .. }, _) => {
                self.audit("", "the message is not DIGEST-MD5 with qop=auth");
                Ok(None)
            }
            (Exchange::Finished, _) => Ok(None),
        }
    }

    async fn add_user(
        &mut self,
        api: &Api,
        response: &sasl::Response,
        nonce: &str,
    ) -> io::Result<Option<String>> {
        let name = response.user.as_str();
        let state = records::read(master(api)?).await.map_err(unavailable)?;
        let verified = api.authenticator.attempt(self.from.ip(), name, || {
            let user: User = state.records.get(name)?;
            Some((
                user.verify(api, response, nonce)?,
                TokenRole::named(&user.role)?,
                user,
            ))
        });
        match verified {
            Ok((answer, role, user)) => {
                access::permit(&mut self.caller, role, user.prefix.clone());
                self.caller.ids.push(Id::new("sasl", name));
                self.user = Some(revocation(api, &state, name.to_owned(), user));
                Ok(Some(answer))
            }
            Err(Rejected::Throttled) => Err(io::Error::other("too many wrong SASL passwords")),
            Err(Rejected::Missing | Rejected::Invalid | Rejected::Expired) => {
                self.audit(name, "the user or the password is wrong");
                Ok(None)
            }
        }
    }

    fn audit(&self, user: &str, why: &str) {
        let event = Event::new("zookeeper sasl", Outcome::Refused).source(self.from.ip());
        event.object(user).detail(why).record();
    }

    /// The connection must close when this returns.
    pub async fn lapsed(&mut self) {
        let wait = async |lapse: &mut Option<Lapse>| match lapse {
            Some(lapse) => lapse.await,
            None => std::future::pending::<()>().await,
        };
        tokio::select! {
            () = wait(&mut self.token) => {}
            () = wait(&mut self.user) => {}
        }
    }
}

/// Completes when records that are newer than `state` lack this user.
fn revocation(api: &Api, state: &State, name: String, user: User) -> Lapse {
    let mut applied = api.board.watch_records();
    let seen = (state.incarnation().0, state.records.revision());
    Box::pin(async move {
        let revoked = applied.wait_for(|it| {
            (it.incarnation.0, it.records.revision()) > seen
                && it.records.get::<User>(&name).as_ref() != Some(&user)
        });
        drop(revoked.await);
    })
}
