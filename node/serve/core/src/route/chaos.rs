//! The routes of fault injection and of the reports of experiments.

use super::{Endpoint, MakeEndpoint};

/// A route below `/shoal/v1/chaos/`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ChaosRoute {
    /// Lists the active faults.
    Faults,
    /// Shows, injects or ends the fault with this name.
    Fault(String),
    /// Ends all faults.
    Halt,
    /// Counts the healthy instances of this service.
    Health(String),
    /// Checks the ledger's invariants.
    Invariants,
    /// Lists the reports, or stores one.
    Reports,
    /// Shows one report.
    Report(String),
    /// Another master checks or starts a fault on this one.
    Node,
    /// A guard waits for a halt, or reports the end of its fault.
    Guard,
}

pub(super) const ROUTES: &[(&str, MakeEndpoint)] = &[
    ("chaos/faults", |_| Endpoint::Chaos(ChaosRoute::Faults)),
    ("chaos/faults/{fault}", |it| {
        Endpoint::Chaos(ChaosRoute::Fault(it))
    }),
    ("chaos/halt", |_| Endpoint::Chaos(ChaosRoute::Halt)),
    ("chaos/health/{service}", |it| {
        Endpoint::Chaos(ChaosRoute::Health(it))
    }),
    ("chaos/invariants", |_| {
        Endpoint::Chaos(ChaosRoute::Invariants)
    }),
    ("chaos/reports", |_| Endpoint::Chaos(ChaosRoute::Reports)),
    ("chaos/reports/{report}", |it| {
        Endpoint::Chaos(ChaosRoute::Report(it))
    }),
    ("chaos/node", |_| Endpoint::Chaos(ChaosRoute::Node)),
    ("chaos/guard", |_| Endpoint::Chaos(ChaosRoute::Guard)),
];

impl ChaosRoute {
    /// The methods that it takes.
    pub fn methods(&self) -> &'static [&'static str] {
        match self {
            ChaosRoute::Faults
            | ChaosRoute::Health(_)
            | ChaosRoute::Invariants
            | ChaosRoute::Report(_) => &["GET"],
            ChaosRoute::Fault(_) => &["GET", "PUT", "DELETE"],
            ChaosRoute::Reports => &["GET", "POST"],
            ChaosRoute::Halt | ChaosRoute::Node | ChaosRoute::Guard => &["POST"],
        }
    }
}
