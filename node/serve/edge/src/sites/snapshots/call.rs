//! The requests from the owner of volumes to the holders of their snapshots.
//!
//! With TLS, a node proof authenticates the sender. Without it, the body starts with a signature by the gossip key.

use std::io;

use http::header::{AUTHORIZATION, HeaderValue};
use http::{HeaderMap, Method, StatusCode};
use ring::digest::SHA256_OUTPUT_LEN;
use ring::hmac;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use shoal_api::NodeId;
use shoal_api::site_volumes::Rank;
use shoal_client::copy::{CopyError, Failure, Pass, Snapshot, Ticket};
use shoal_peer::node_proof;
use shoal_serve_core::copy::reports::outcome;
use shoal_serve_core::state::Api;
use shoal_site::plan::Member;

use super::super::neighbours;
use super::super::sharing::keys;
use crate::limits;

const PATH: &str = "/shoal/snapshots";

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Call {
    pub claim: Claim,
    pub action: Action,
}

/// The sender's statement that it owns the volumes of a series.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Claim {
    pub owner: NodeId,
    pub series: String,
    pub generation: Rank,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Action {
    /// Lists the snapshots of the series.
    List,
    /// Pulls one pass from the owner. The result is its progress.
    Pull(Box<Snapshot>, Pass, Ticket),
    /// Deletes the snapshot of the series that has this id.
    Delete(String),
}

impl Call {
    pub async fn send<T: DeserializeOwned>(self, api: &Api, to: &Member) -> Result<T, CopyError> {
        let request = self.sign(api, to.node.into())?;
        let response = neighbours::open(api, to, request)
            .await
            .map_err(|why| Failure::Unavailable.error(why.to_string()))?;
        match response.status() {
            StatusCode::OK => outcome(to.name.clone(), response, drop).await,
            status => Err(Failure::Unavailable
                .error(format!("it refused the request: {status}"))
                .into()),
        }
    }

    fn sign(&self, api: &Api, to: NodeId) -> io::Result<neighbours::Request> {
        let (mut headers, mut body) = (HeaderMap::new(), serde_json::to_vec(self)?);
        let unsigned = || {
            io::Error::other(
                "this agent cannot authenticate itself; enable TLS or set a gossip key",
            )
        };
        if let Some(trust) = api.trust.get() {
            let proof = node_proof::sign(trust, to, PATH).ok_or_else(unsigned)?;
            headers.insert(
                AUTHORIZATION,
                HeaderValue::from_str(&proof).map_err(io::Error::other)?,
            );
        } else {
            let tag = hmac::sign(keys(api, to).first().ok_or_else(unsigned)?, &body);
            body = [tag.as_ref(), &body[..]].concat();
        }
        Ok(neighbours::Request {
            method: Method::POST,
            target: PATH.to_owned(),
            headers,
            body: body.into(),
            timeout: limits::NEIGHBOUR_RESPONSE,
        })
    }

    /// The call in a request to the node `own`, if it is authentic.
    pub fn verify(api: &Api, own: NodeId, headers: &HeaderMap, body: &[u8]) -> Option<Call> {
        let Some(trust) = api.trust.get() else {
            let (tag, text) = body.split_at_checked(SHA256_OUTPUT_LEN)?;
            keys(api, own)
                .iter()
                .find(|key| hmac::verify(key, text, tag).is_ok())?;
            return serde_json::from_slice(text).ok();
        };
        let sender = node_proof::verify(trust, headers.get(AUTHORIZATION)?.to_str().ok()?, PATH)?;
        serde_json::from_slice::<Call>(body)
            .ok()
            .filter(|it| it.claim.owner == sender)
    }
}
