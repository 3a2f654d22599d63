//! The document of `GET /shoal/v1/targets`, in the format of Prometheus' HTTP service discovery.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A node, or one port of a running instance.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ScrapeTarget {
    /// Its address as `HOST:PORT`, in a list of one.
    pub targets: Vec<String>,
    /// Its labels. A node has `__meta_shoal_node`, and an instance has `__meta_shoal_service`.
    pub labels: BTreeMap<String, String>,
}
