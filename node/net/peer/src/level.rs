//! The format level that a node's handshakes enforce.

use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};

use shoal_api::{FormatLevel, Protocol};
use shoal_auth::purpose::Purpose;

/// The format level of this node's ledger, shared by all its connections. Starts at level 1.
#[derive(Clone, Debug, Default)]
pub struct SharedLevel(Arc<AtomicU16>);

impl SharedLevel {
    /// Starts at the given level.
    pub fn new(level: FormatLevel) -> SharedLevel {
        SharedLevel(Arc::new(AtomicU16::new(level.0)))
    }

    /// Applies the level to all later handshakes. A lower level is ignored.
    pub fn raise(&self, level: FormatLevel) {
        self.0.fetch_max(level.0, Ordering::Relaxed);
    }

    /// The oldest protocol accepted for a purpose: masters must support the level, agents need not.
    pub(super) fn oldest_protocol(&self, purpose: Purpose) -> Protocol {
        match purpose {
            Purpose::Raft | Purpose::Forward | Purpose::Bootstrap => {
                let level = FormatLevel(self.0.load(Ordering::Relaxed));
                level.max(FormatLevel::FIRST).protocol()
            }
            Purpose::Session
            | Purpose::Tunnel
            | Purpose::Enroll
            | Purpose::Trust
            | Purpose::Secrets
            | Purpose::Routes
            | Purpose::Ingress
            | Purpose::Upgrade
            | Purpose::Inventory
            | Purpose::Audit => Protocol::FIRST,
        }
    }
}
