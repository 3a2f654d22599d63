//! What the security services use of the master that they run on.

use std::sync::Arc;

use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_master_shell::status_cache::StatusCache;
use shoal_pki::{ClusterKey, TrustStore};

/// A running master of a TLS cluster. A clone is cheap.
#[derive(Clone, Debug)]
pub struct Master {
    /// Its state machine.
    pub mailbox: Mailbox,
    /// Its applied records, and the leadership.
    pub board: Arc<StatusCache>,
    /// Its trust store.
    pub trust: TrustStore,
    /// The cluster key.
    pub cluster_key: ClusterKey,
}
