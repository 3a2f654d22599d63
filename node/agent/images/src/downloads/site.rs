//! The messages with which the agents of a site share downloads. A [`Site`] carries and authenticates them.

use std::fmt::Debug;
use std::pin::Pin;

use serde::{Deserialize, Serialize};
use shoal_agent::image::sharing::Holding;
use shoal_api::NodeId;

use super::Blob;

/// An agent's site.
pub trait Site: Debug + Send + Sync {
    /// This agent's node.
    fn node(&self) -> NodeId;
    /// The other members that may be up.
    fn neighbours(&self) -> Vec<NodeId>;
    /// The limit for the whole site in bytes per second, or 0.
    fn bandwidth(&self) -> u64;
    /// Sends a query, with a time limit. `None` if it fails.
    fn ask(
        &self,
        node: NodeId,
        query: Query,
    ) -> Pin<Box<dyn Future<Output = Option<Answer>> + Send>>;
}

/// A request to a neighbour, as JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Query {
    /// The blob that the request is about.
    pub blob: Blob,
    /// What the neighbour should do.
    pub action: Action,
}

/// What a [`Query`] asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    /// Report how much of the blob is stored.
    Report,
    /// Send one piece from this offset.
    Read(u64),
    /// Keep a copy of the blob.
    Replicate,
}

/// A neighbour's response: a line of JSON, and then the piece.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Answer {
    pub(super) holding: Holding,
    /// Whether the neighbour downloads any blob over the uplink.
    pub(super) uses_uplink: bool,
    #[serde(skip)]
    pub(super) piece: Vec<u8>,
}

impl Answer {
    /// Serializes the response.
    pub fn encode(&self) -> Vec<u8> {
        let head = serde_json::to_vec(self).expect("it is plain data");
        [&head[..], b"\n", &self.piece].concat()
    }

    /// Parses a response. `None` if the bytes are malformed.
    pub fn decode(bytes: &[u8]) -> Option<Answer> {
        let end = bytes.iter().position(|byte| *byte == b'\n')?;
        let head: Answer = serde_json::from_slice(&bytes[..end]).ok()?;
        Some(Answer {
            piece: bytes[end + 1..].to_vec(),
            ..head
        })
    }
}
