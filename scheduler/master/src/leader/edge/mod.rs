//! The leader's part in sites and lanes: what the ledger delegates to agents in advance.
//!
//! Standbys and the slots of lanes are *pins*: tasks of a built-in framework that hold resources without a process.
//! That framework has no rows of its own. The leader compares the wanted pins with its tasks.

mod lanes;
mod outages;
mod pins;
mod ports;
mod standbys;

use std::collections::BTreeMap;
use std::sync::Arc;

use shoal_api::{AgentId, FormatLevel, Instant};

use super::scans::Deadlines;
use super::scheduling::Scheduler;
use crate::replication::Replica;

/// The leader's timers. A new leader restarts them.
#[derive(Debug, Default)]
pub(crate) struct EdgeSupervisor {
    /// Since when each site with paused services has had at least half of its agents connected.
    recovering: BTreeMap<Arc<str>, Instant>,
    /// Since when each member of a site with jobs has been disconnected while its site was not dark.
    absent: BTreeMap<AgentId, Instant>,
    pins: pins::Pins,
    /// Since when each dark site has had a connected agent.
    surviving: BTreeMap<Arc<str>, Instant>,
}

impl EdgeSupervisor {
    /// Pauses the services of dark sites, and launches and kills pins.
    pub(super) fn supervise(
        &mut self,
        replica: &mut Replica,
        scheduler: &mut Scheduler,
        deadlines: &mut Deadlines,
    ) {
        if replica.state.level() == FormatLevel::FIRST {
            return;
        }
        let state = replica.state.clone();
        let sites = state.sites_with_work();
        self.mark_dark_sites(replica, &sites, deadlines);
        self.track_absent_members(replica, &sites);
        self.reconcile_pins(replica, scheduler, &state, &sites, deadlines);
    }
}
