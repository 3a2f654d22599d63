//! The routes of fault injection and of the reports of experiments.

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
