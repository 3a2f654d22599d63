//! The messages on a feed connection. Its purpose defines the tables, by position, and the type of the report.

use bytes::Bytes;

use crate::table::{Update, Version};

/// From an agent: first on a connection, and again for each report.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct FeedRequest {
    /// The version of each table when the agent dialled. Empty on a connection that only carries reports.
    #[prost(message, repeated, tag = "1")]
    pub versions: Vec<Version>,
    /// Grows with each report of one process.
    #[prost(uint64, tag = "2")]
    pub number: u64,
    /// The encoded report, which replaces all earlier ones.
    #[prost(bytes = "bytes", tag = "3")]
    pub report: Bytes,
}

/// From a master: first for each table, even if it is current, and again for each change.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct FeedResponse {
    /// A position in [`FeedRequest::versions`].
    #[prost(uint32, tag = "1")]
    pub table: u32,
    /// The change.
    #[prost(message, required, tag = "2")]
    pub update: Update,
}
