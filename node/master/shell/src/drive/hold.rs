//! Logs and exports the hold on services after a restore.

use metrics::Gauge;
use shoal_host::telemetry::metrics::{catalogue, gauge};
use shoal_master::State;

/// Follows the hold in this master's ledger.
pub struct HoldWatch {
    was_held: bool,
    awaited: Gauge,
}

impl HoldWatch {
    /// Starts without a hold.
    pub fn new() -> HoldWatch {
        HoldWatch {
            was_held: false,
            awaited: gauge(&catalogue::RECOVERY_AWAITED, &[]),
        }
    }

    /// Logs the start and the end of a hold.
    pub fn show(&mut self, state: &State) {
        let hold = state.services.hold();
        match (self.was_held, hold) {
            (false, Some(hold)) => tracing::info!(
                agents = hold.agents,
                seconds = hold.until.since(state.charter.time()).as_secs(),
                "services are on hold after a restore until the known agents have reported"
            ),
            (true, None) => {
                let agents = state.offers.agents();
                let silent = agents.filter(|(_, row)| row.incarnation < state.incarnation());
                let unreported_agents = silent.count();
                tracing::info!(unreported_agents, "services resume after the restore");
            }
            (false, None) | (true, Some(_)) => {}
        }
        self.was_held = hold.is_some();
        self.awaited.set(hold.map_or(0, |hold| hold.agents) as f64);
    }
}
