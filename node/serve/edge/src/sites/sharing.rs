//! Carries the queries about downloads between the agent ports of a site. It never uses a proxy.
//!
//! TLS authenticates the agent that answers. The agent that asks signs its query with the gossip key.

use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderMap, Method, Request, StatusCode};
use hyper::body::Incoming;
use ring::digest::SHA256_OUTPUT_LEN;
use ring::hmac;
use shoal_agent_shell::runtime::AgentHandle;
use shoal_api::NodeId;
use shoal_http::body;
use shoal_http::bounds::Bounds;
use shoal_http::reply::{self, Reply};
use shoal_images::downloads::{Action, Answer, Query, Site};
use shoal_serve_core::state::Api;
use shoal_site::{MemberState, View};
use tokio::sync::watch;

use super::neighbours;
use crate::limits;

const _: () = assert!(shoal_images::limits::SHARED_PIECE_BYTES < limits::NEIGHBOUR_BYTES as u64);

/// Connects the downloads of an agent to its site, if it has one.
pub fn start(api: &Arc<Api>, window: &AgentHandle) {
    if window.info.site().is_some() {
        let lan = Lan {
            api: Arc::clone(api),
            node: window.info.node,
            view: window.site.clone(),
        };
        window.images().downloads().join(lan);
    }
}

#[derive(Clone)]
struct Lan {
    api: Arc<Api>,
    node: NodeId,
    view: watch::Receiver<Option<Arc<View>>>,
}

/// Omits `api`, which refers back to the downloads.
impl std::fmt::Debug for Lan {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Lan").field(&self.node).finish()
    }
}

impl Site for Lan {
    fn node(&self) -> NodeId {
        self.node
    }

    fn neighbours(&self) -> Vec<NodeId> {
        let view = self.view.borrow();
        let members = view.iter().flat_map(|it| &it.members);
        members
            .filter(|it| it.node != self.node && it.state != MemberState::Down)
            .map(|it| it.node)
            .collect()
    }

    fn bandwidth(&self) -> u64 {
        let view = self.view.borrow();
        view.as_ref()
            .and_then(|it| it.plan.settings.as_ref())
            .map_or(0, |it| it.bandwidth)
    }

    fn ask(
        &self,
        node: NodeId,
        query: Query,
    ) -> Pin<Box<dyn Future<Output = Option<Answer>> + Send>> {
        Box::pin(self.clone().send(node, query))
    }
}

impl Lan {
    async fn send(self, node: NodeId, query: Query) -> Option<Answer> {
        let view = self.view.borrow().clone()?;
        let member = view.plan.members.iter().find(|it| it.node == node.into())?;
        let request = neighbours::Request {
            method: Method::POST,
            target: "/shoal/downloads".to_owned(),
            headers: HeaderMap::new(),
            body: sign(keys(&self.api, node).first()?, &query),
            timeout: match query.action {
                Action::Read(_) => limits::NEIGHBOUR_RESPONSE,
                Action::Report | Action::Replicate => limits::SHARING_REPORT,
            },
        };
        let error = match neighbours::send(&self.api, member, request).await {
            Ok((response, _)) if response.status().is_success() => {
                return Answer::decode(response.body());
            }
            Ok((response, _)) => response.status().to_string(),
            Err(error) => error.to_string(),
        };
        tracing::debug!(
            member = member.name,
            error,
            "cannot ask a neighbour about a download"
        );
        None
    }
}

/// The keys for queries to a node, the primary one first. An open cluster without gossip keys has a public one.
pub(super) fn keys(api: &Api, to: NodeId) -> Vec<hmac::Key> {
    let secrecy = api.keys.get().map(|it| it.secrecy());
    match secrecy.as_ref().and_then(|it| it.keyring()) {
        Some(ring) => ring
            .keys()
            .iter()
            .map(|it| derive(it.bytes(), to))
            .collect(),
        None if api.requires_tokens() || api.credentials.get().is_some() => Vec::new(),
        None => vec![derive(&[], to)],
    }
}

fn derive(secret: &[u8], to: NodeId) -> hmac::Key {
    let key = |bytes: &[u8]| hmac::Key::new(hmac::HMAC_SHA256, bytes);
    key(hmac::sign(&key(secret), format!("shoal downloads {to}").as_bytes()).as_ref())
}

fn sign(key: &hmac::Key, query: &Query) -> Bytes {
    let text = serde_json::to_vec(query).expect("it is plain data");
    [hmac::sign(key, &text).as_ref(), &text].concat().into()
}

fn verify(keys: &[hmac::Key], body: &[u8]) -> Option<Query> {
    let (tag, text) = body.split_at_checked(SHA256_OUTPUT_LEN)?;
    keys.iter()
        .find(|key| hmac::verify(key, text, tag).is_ok())?;
    serde_json::from_slice(text).ok()
}

/// Answers a neighbour's query.
pub async fn answer(api: &Api, request: Request<Incoming>) -> Reply {
    let Some(window) = api.agent.get().filter(|it| it.info.site().is_some()) else {
        return reply::problem(
            StatusCode::FORBIDDEN,
            "this node is not an agent of a site",
            "",
            "",
        );
    };
    let (parts, incoming) = request.into_parts();
    let bounds = Bounds {
        bytes: limits::SHARING_QUERY_BYTES,
        ..Bounds::DOCUMENT
    };
    let body = body::read_within(bounds, &parts.headers, incoming)
        .await
        .unwrap_or_default();
    let Some(query) = verify(&keys(api, window.info.node), &body) else {
        return reply::problem(
            StatusCode::FORBIDDEN,
            "the query is not signed with the site's gossip key",
            "",
            "",
        );
    };
    let downloads = Arc::clone(window.images().downloads());
    let answer = tokio::task::spawn_blocking(move || downloads.answer(query)).await;
    match answer.unwrap_or_else(|error| Err(error.into())) {
        Ok(answer) => reply::whole(StatusCode::OK, "application/octet-stream", answer.encode()),
        Err(error) => reply::problem(StatusCode::CONFLICT, error.to_string(), "", ""),
    }
}

#[cfg(test)]
mod tests {
    use shoal_images::Digest;
    use shoal_images::downloads::Blob;

    use super::*;

    #[test]
    fn a_query_is_valid_for_one_key_and_one_receiver() {
        let blob = Blob::delivered(&Digest::of_hexadecimal(&"0".repeat(64)).unwrap(), None);
        let query = Query {
            blob,
            action: Action::Read(0),
        };
        let keys = [b"new", b"old"].map(|it| derive(it, NodeId(1)));
        let is_valid =
            |secret: &[u8], to| verify(&keys, &sign(&derive(secret, NodeId(to)), &query)).is_some();
        assert!(is_valid(b"new", 1) && is_valid(b"old", 1));
        assert!(!is_valid(b"", 1) && !is_valid(b"new", 2));
        assert_eq!(verify(&keys, b"short"), None);
    }
}
