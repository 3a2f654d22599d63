//! Authenticates, authorizes and audits each command as a request to the HTTP route that does the same.

use std::fmt::Display;
use std::net::SocketAddr;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::header::{AUTHORIZATION, HeaderValue};
use http::{Request, StatusCode};
use serde_json::Value;
use shoal_auth::audit::request as audit;
use shoal_auth::authorize::Caller;
use shoal_gossip_shell::gossip::Ended;
use shoal_http::reply::{self, Reply, ReplyBody};
use shoal_serve_core::route::{Door, route};
use shoal_serve_core::state::Api;
use shoal_serve_core::{access, authentication};

use crate::request::{Command, KeyChange};

/// Why a command failed.
#[derive(Debug)]
pub(crate) struct Refusal {
    /// The status for the audit log.
    pub status: StatusCode,
    pub message: String,
}

impl Refusal {
    pub fn invalid(message: impl Display) -> Refusal {
        Refusal {
            status: StatusCode::BAD_REQUEST,
            message: message.to_string(),
        }
    }
}

impl From<Ended> for Refusal {
    fn from(ended: Ended) -> Refusal {
        Refusal {
            status: StatusCode::SERVICE_UNAVAILABLE,
            message: ended.to_string(),
        }
    }
}

impl From<Box<Reply>> for Refusal {
    fn from(reply: Box<Reply>) -> Refusal {
        Refusal::from(*reply)
    }
}

impl From<Reply> for Refusal {
    fn from(reply: Reply) -> Refusal {
        let status = reply.status();
        let problem: Value = serde_json::from_slice(body_of(&reply)).unwrap_or_default();
        let parts = ["error", "detail", "hint"]
            .iter()
            .filter_map(|key| problem[*key].as_str());
        let parts: Vec<&str> = parts.filter(|part| !part.is_empty()).collect();
        let message = match parts.is_empty() {
            true => status.to_string(),
            false => parts.join("; "),
        };
        Refusal { status, message }
    }
}

/// The body of a response that is not streamed.
pub(crate) fn body_of(reply: &Reply) -> &[u8] {
    let ReplyBody::Whole(Some(bytes)) = reply.body() else {
        return &[];
    };
    bytes
}

/// The path of the route whose permissions a command needs; `None` if it concerns only its connection.
pub(crate) fn path_of(command: &Command) -> Option<&'static str> {
    Some(match command {
        Command::Handshake(_) | Command::Stop(_) | Command::Unsupported => return None,
        Command::Auth(_) | Command::Stats => "/shoal/v1/members/self",
        Command::Members(_) => "/shoal/v1/members",
        Command::Event(_) => "/shoal/v1/members/event",
        Command::Tags(_) => "/shoal/v1/members/tags",
        Command::Join(_) => "/shoal/v1/members/join",
        Command::Leave => "/shoal/v1/members/leave",
        Command::ForceLeave(_) => "/shoal/v1/members/remove",
        Command::Coordinate(_) => "/shoal/v1/members/rtt",
        Command::Stream(_) | Command::Monitor(_) => "/shoal/v1/members/stream",
        Command::Query(_) | Command::Respond(_) => "/shoal/v1/members/query",
        Command::ListKeys => "/shoal/v1/keyring",
        Command::ChangeKey(KeyChange::Install, _) => "/shoal/v1/keyring/install",
        Command::ChangeKey(KeyChange::Use, _) => "/shoal/v1/keyring/use",
        Command::ChangeKey(KeyChange::Remove, _) => "/shoal/v1/keyring/remove",
    })
}

/// The client of a connection.
#[derive(Clone)]
pub(crate) struct Client {
    pub api: Arc<Api>,
    pub from: SocketAddr,
    /// The auth key: an API token, or `PRINCIPAL:SECRET`.
    pub key: Option<String>,
}

impl Client {
    /// Runs `work` if the client may call the route at `path`, and audits it as the command `name`.
    pub async fn call<T, Work: Future<Output = Result<T, Refusal>>>(
        &self,
        name: &str,
        path: &'static str,
        work: impl FnOnce(Caller) -> Work,
    ) -> Result<T, Refusal> {
        let routed = route(Door::Node, path).expect("each command has a route");
        let request = Request::builder().method(routed.route.methods[0]).uri(path);
        let mut request = request.body(()).expect("the route table is valid");
        if let Some(key) = &self.key {
            request.headers_mut().insert(AUTHORIZATION, basic(key));
        }
        let checked = async {
            let caller =
                authentication::caller(&self.api, Door::Node, Some(&routed), self.from, &request)
                    .await;
            let caller = caller.map_err(|reply| self.unauthenticated(reply.into()))?;
            access::admit(&self.api, &caller, routed.route, &request)
                .map_err(|denied| Refusal::from(reply::forbidden(&denied)))?;
            work(caller).await
        };
        let audited = async {
            if routed.route.is_audited(request.method(), None) {
                audit::name_call("serf", name);
            }
            let result = checked.await;
            let status = result
                .as_ref()
                .map_or_else(|refusal| refusal.status, |_| StatusCode::OK);
            self.api.authenticator.count_forbidden(status);
            audit::finish(status);
            result
        };
        let line = (request.method().clone(), request.uri().clone());
        audit::track(line, self.from.ip(), |_| None, audited).await
    }

    fn unauthenticated(&self, refusal: Refusal) -> Refusal {
        // After exactly "Authentication required" the Go client reads no body, but serfclient waits for one.
        let message = match self.key {
            None => "Authentication required: set the auth key (-rpc-auth) to an API token, or to PRINCIPAL:SECRET".to_owned(),
            Some(_) => format!("Invalid authentication token: {}", refusal.message),
        };
        Refusal { message, ..refusal }
    }
}

/// The `Authorization` header of an auth key. The API accepts a token as the password of any user.
fn basic(key: &str) -> HeaderValue {
    let user = if key.contains(':') { "" } else { "serf:" };
    let header = format!("Basic {}", STANDARD.encode(format!("{user}{key}")));
    HeaderValue::try_from(header).expect("base64 is valid in a header")
}
