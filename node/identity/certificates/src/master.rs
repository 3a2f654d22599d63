//! The parts of a master that this crate uses.

use std::sync::Arc;

use shoal_host::stop::Stop;
use shoal_master::{Answer, Request, State};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_master_shell::status_cache::StatusCache;
use shoal_pki::ClusterKey;

/// A running master.
#[derive(Clone, Debug)]
pub struct Master {
    /// Reads and changes the ledger.
    pub mailbox: Mailbox,
    /// Signals changes of the ledger and of the leader.
    pub board: Arc<StatusCache>,
    /// The key of the secrets. Without one there are no certificates.
    pub key: Option<ClusterKey>,
    /// Whether agents get private keys without a node certificate, as in a development cluster on loopback.
    pub trusts_unverified: bool,
    /// Set when the node stops.
    pub stop: Stop,
}

impl Master {
    pub(crate) async fn read(&self, request: Request) -> Option<Arc<State>> {
        let Answer::State(view) = self.mailbox.ask(request).await else {
            return None;
        };
        Some(view.state)
    }
}
