//! The settings of a master.

use shoal_api::{FaultDomain, HostPort};
use shoal_master::Tuning;

/// The part of a node's configuration that its master needs.
#[derive(Clone, Debug)]
pub struct MasterSettings {
    /// The advertised address of the HTTP API.
    pub http: HostPort,
    /// The advertised address of the peer port.
    pub peer: HostPort,
    /// The master's region and zone, if configured.
    pub domain: Option<FaultDomain>,
    /// Timeouts and rates of the master's state machine.
    pub tuning: Tuning,
}
