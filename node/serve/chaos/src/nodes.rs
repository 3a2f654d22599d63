//! Calls to the nodes of a fault: this node directly, another master at its API, and an agent through its tunnel.

use std::sync::Arc;

use bytes::Bytes;
use http::header::HOST;
use http::{HeaderMap, Method, Request};
use http_body_util::{BodyExt, Full, Limited};
use shoal_api::{AgentId, HostPort};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_serve_core::chaos::{self, NodeCall};
use shoal_serve_core::forward::forward;
use shoal_serve_core::state::Api;

use crate::fleet::Node;
use crate::limits;

/// How this master reaches a node. A fault starts in the order of the variants, because a call to
/// an agent can need other masters, and every call needs this one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Route {
    Tunnel(AgentId),
    Master(HostPort),
    Here,
}

impl Route {
    pub fn to(api: &Api, node: &Node) -> Route {
        match (&node.master, &node.agent) {
            (Some(master), _) if master.http == api.board.http() => Route::Here,
            (Some(master), _) => Route::Master(master.http.clone()),
            (None, Some(agent)) => Route::Tunnel(agent.id),
            (None, None) => unreachable!("a node of the fleet is a master or an agent"),
        }
    }
}

/// Why a call failed.
#[derive(Clone, Debug)]
pub(crate) enum Failed {
    /// The node has refused, and changed nothing.
    Refused(String),
    /// The node is a master that has not applied the fault yet, and has changed nothing.
    Lags(String),
    /// The node did not answer, and may have acted.
    Unreached(String),
}

/// Makes calls on behalf of one request.
#[derive(Clone, Debug)]
pub(crate) struct Dialer {
    pub api: Arc<Api>,
    pub master: Mailbox,
    /// The request's headers. Another master authenticates the caller again.
    pub headers: HeaderMap,
}

impl Dialer {
    pub async fn call(&self, route: &Route, call: NodeCall) -> Result<(), Failed> {
        let called = tokio::time::timeout(limits::NODE_CALL, self.exchange(route, call)).await;
        let (status, body) = called
            .unwrap_or_else(|_| Err("it did not answer in time".to_owned()))
            .map_err(Failed::Unreached)?;
        let text = String::from_utf8_lossy(&body[..body.len().min(limits::NODE_REASON_BYTES)]);
        match status {
            204 => Ok(()),
            425 => Err(Failed::Lags(text.into_owned())),
            404 => Err(Failed::Refused(
                "its release cannot inject faults; upgrade it".to_owned(),
            )),
            _ => Err(Failed::Refused(text.into_owned())),
        }
    }

    async fn exchange(&self, route: &Route, call: NodeCall) -> Result<(u16, Vec<u8>), String> {
        let body = serde_json::to_vec(&call).expect("a call is JSON");
        match route {
            Route::Here => Ok(match chaos::perform(&self.api, call).await {
                Ok(()) => (204, Vec::new()),
                Err(why) => (409, why.into_bytes()),
            }),
            Route::Master(address) => {
                let line = (Method::POST, "/shoal/v1/chaos/node");
                let answer = forward(&self.api, &self.headers, address, line, &body).await;
                answer.map_err(|failure| failure.error)
            }
            Route::Tunnel(agent) => {
                let request = Request::post(chaos::TUNNEL_PATH).header(HOST, "agent");
                let request = request
                    .body(Full::new(Bytes::from(body)))
                    .expect("it is well-formed");
                let response = self.api.tunnels.ask(&self.master, *agent, request).await;
                let (parts, body) = response.map_err(|error| error.to_string())?.into_parts();
                let body = Limited::new(body, 64 * limits::NODE_REASON_BYTES)
                    .collect()
                    .await;
                let body = body.map_err(|error| error.to_string())?;
                Ok((parts.status.as_u16(), body.to_bytes().to_vec()))
            }
        }
    }
}
