//! Calls an agent's HTTP port on behalf of a caller.

use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use http::header::{AUTHORIZATION, CONNECTION, HOST, UPGRADE};
use http::{HeaderMap, Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Empty, Limited};
use hyper::body::Incoming;
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use shoal_api::NodeId;
use shoal_api::member::Member;
use shoal_auth::tokens::Presented;
use shoal_client::lanes::{self, Usage};
use shoal_gossip_shell::tags;
use shoal_pki::TrustStore;
use shoal_pki::delegation::Delegation;
use shoal_pki::token::{Token, sha256};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

use crate::lane::frames::PROTOCOL;
use crate::lane::limits;

/// The credentials of one caller, and this node's trust store if it uses TLS.
#[derive(Clone)]
pub struct Dialer {
    trust: Option<TrustStore>,
    login: Login,
}

#[derive(Clone)]
enum Login {
    Anonymous,
    /// The `Authorization` header, which each agent checks against its own credentials file.
    Password(String),
    /// An API token. It never leaves this node: agents receive a [`Delegation`].
    Token(Token),
}

/// How a call to an agent is protected.
#[derive(Clone, Copy)]
enum Channel {
    Tls,
    /// This node has TLS, and the agent does not.
    Downgraded,
    /// This node has no TLS.
    Plain,
}

impl Login {
    /// The `Authorization` header that an agent receives.
    fn header(&self, channel: Channel, agent: NodeId, path: &str) -> Option<String> {
        match (self, channel) {
            (Login::Token(token), Channel::Tls) => Some(Delegation::header(token, agent, path)),
            (Login::Password(header), Channel::Tls | Channel::Plain) => Some(header.clone()),
            // A password that may have arrived over TLS must not be passed on in plain text.
            (Login::Password(_), Channel::Downgraded)
            | (Login::Token(_), Channel::Downgraded | Channel::Plain)
            | (Login::Anonymous, _) => None,
        }
    }
}

impl fmt::Debug for Dialer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Dialer")
    }
}

/// A call that failed.
#[derive(Clone, Debug)]
pub struct DialError {
    /// The cause.
    pub why: String,
    /// Whether the agent refused the caller.
    pub is_rejection: bool,
}

pub(crate) fn failed(error: impl fmt::Display) -> DialError {
    DialError {
        why: error.to_string(),
        is_rejection: false,
    }
}

impl Dialer {
    /// For the caller of a request with these headers.
    pub fn new(trust: Option<TrustStore>, headers: &HeaderMap) -> Dialer {
        let header = headers.get(AUTHORIZATION).and_then(|it| it.to_str().ok());
        let header = header.unwrap_or_default();
        let login = match Presented::parse(header) {
            Presented::Token(token) => Login::Token(token),
            Presented::Password => Login::Password(header.to_owned()),
            Presented::Damaged | Presented::Proof(_) | Presented::Executor | Presented::Unknown => {
                Login::Anonymous
            }
        };
        Dialer { trust, login }
    }

    /// Equal for callers with the same credentials, which may share streams.
    pub(crate) fn fingerprint(&self) -> [u8; 32] {
        match &self.login {
            Login::Anonymous => [0; 32],
            Login::Password(header) => sha256(header.as_bytes()),
            Login::Token(token) => sha256(token.api_text().as_bytes()),
        }
    }

    /// Opens a stream to the worker of an agent.
    pub(crate) async fn stream(&self, agent: &Member, lane: &str) -> Result<Upgraded, DialError> {
        let path = lanes::stream_path(lane);
        let request = Request::post(&path).header(CONNECTION, "upgrade");
        let request = request.header(UPGRADE, PROTOCOL);
        within(limits::DIAL, async {
            let response = self.send(agent, &path, request).await?;
            match response.status() == StatusCode::SWITCHING_PROTOCOLS {
                true => hyper::upgrade::on(response).await.map_err(failed),
                false => Err(refusal(response).await),
            }
        })
        .await
    }

    /// Asks an agent about its lanes.
    ///
    /// # Errors
    /// The agent cannot be reached, or refuses the caller.
    pub async fn usage(&self, agent: &Member) -> Result<Vec<Usage>, DialError> {
        let path = lanes::USAGE_PATH;
        within(limits::USAGE, async {
            let response = self.send(agent, path, Request::get(path)).await?;
            match response.status() == StatusCode::OK {
                true => serde_json::from_slice(&body(response).await?).map_err(failed),
                false => Err(refusal(response).await),
            }
        })
        .await
    }

    async fn send(
        &self,
        agent: &Member,
        path: &str,
        mut request: http::request::Builder,
    ) -> Result<Response<Incoming>, DialError> {
        let address = tags::agent_http(agent).ok_or_else(|| failed("its address is unknown"))?;
        let socket = TcpStream::connect((&*address.host, address.port)).await;
        let socket = socket.map_err(|error| failed(format!("cannot reach {address}: {error}")))?;
        socket.set_nodelay(true).map_err(failed)?;
        request = request.header(HOST, socket.peer_addr().map_err(failed)?.to_string());
        // During a migration to TLS, some agents have no certificate yet.
        let uses_tls = |trust: &&TrustStore| {
            tags::uses_tls(agent) || !trust.current().bundle.authority.permissive
        };
        let trust = self.trust.as_ref().filter(uses_tls);
        let channel = match (trust, &self.trust) {
            (Some(_), _) => Channel::Tls,
            (None, Some(_)) => Channel::Downgraded,
            (None, None) => Channel::Plain,
        };
        if let Some(authorization) = self.login.header(channel, agent.id, path) {
            request = request.header(AUTHORIZATION, authorization);
        }
        let request = request.body(Empty::new()).map_err(failed)?;
        let Some(trust) = trust else {
            return exchange(socket, request).await;
        };
        let socket = shoal_peer::connect_node(trust, agent.id, socket).await;
        let socket = socket.map_err(|error| failed(format!("TLS with {address} failed: {error}")));
        exchange(socket?, request).await
    }
}

async fn within<T>(
    limit: Duration,
    call: impl Future<Output = Result<T, DialError>>,
) -> Result<T, DialError> {
    let answered = tokio::time::timeout(limit, call).await;
    answered.map_err(|_| failed(format!("no response within {} s", limit.as_secs())))?
}

async fn exchange(
    socket: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    request: Request<Empty<Bytes>>,
) -> Result<Response<Incoming>, DialError> {
    let handshake = hyper::client::conn::http1::handshake(TokioIo::new(socket)).await;
    let (mut sender, connection) = handshake.map_err(failed)?;
    // The connection's result is dropped, because `send_request` reports the same errors.
    tokio::spawn(async move { drop(connection.with_upgrades().await) });
    sender.send_request(request).await.map_err(failed)
}

async fn body(response: Response<Incoming>) -> Result<Bytes, DialError> {
    let body = Limited::new(response.into_body(), limits::RESPONSE_BYTES);
    Ok(body.collect().await.map_err(failed)?.to_bytes())
}

async fn refusal(response: Response<Incoming>) -> DialError {
    let status = response.status();
    let body = body(response).await.unwrap_or_default();
    let problem: serde_json::Value = serde_json::from_slice(&body).unwrap_or_default();
    let why = match (problem["error"].as_str(), problem["hint"].as_str()) {
        (Some(error), None | Some("")) => error.to_owned(),
        (Some(error), Some(hint)) => format!("{error}; {hint}"),
        (None, _) => format!("the agent answered {status}"),
    };
    DialError {
        why,
        is_rejection: matches!(status.as_u16(), 401 | 403 | 429),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_with_tls_sends_no_password_in_cleartext() {
        let password = "Basic b3BzOm9uZQ==";
        let login = Login::Password(password.to_owned());
        let sent = |channel| login.header(channel, NodeId(1), lanes::USAGE_PATH);
        assert_eq!(sent(Channel::Downgraded), None);
        assert_eq!(sent(Channel::Tls).as_deref(), Some(password));
        assert_eq!(sent(Channel::Plain).as_deref(), Some(password));
    }
}
