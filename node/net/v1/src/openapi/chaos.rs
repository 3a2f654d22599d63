//! The operations of fault injection and experiments.

use super::Operation;
use crate::chaos::{Fault, FaultList, FaultSpec, Halted, Invariants, ServiceHealth};
use crate::experiments::{ExperimentReport, ExperimentSummary, ReportList};

const JSON: &str = "application/json";
const CONSISTENT: &str = "Without a quorum, answer 503 instead of reading this master's copy.";

pub(super) fn operations() -> Vec<Operation> {
    vec![
        Operation::get("chaos/faults", "List active faults").returns::<FaultList>(),
        Operation::get("chaos/faults/{fault}", "Get an active fault").returns::<Fault>(),
        Operation::new("PUT", "chaos/faults/{fault}", "Inject a fault")
            .query::<bool>("dry_run", "Only select and check the targets.")
            .takes::<FaultSpec>()
            .returns::<Fault>()
            .responds::<Fault>(201, JSON),
        Operation::new("DELETE", "chaos/faults/{fault}", "End a fault").returns::<Halted>(),
        Operation::post("chaos/halt", "End all faults").returns::<Halted>(),
        Operation::get("chaos/health/{service}", "Count healthy instances")
            .query::<String>(
                "wait",
                "Wait this long for a steady service, such as `30s`.",
            )
            .query::<bool>("consistent", CONSISTENT)
            .returns::<ServiceHealth>(),
        Operation::get("chaos/invariants", "Check the invariants of the ledger")
            .query::<bool>("consistent", CONSISTENT)
            .returns::<Invariants>(),
        Operation::get("chaos/reports", "List the reports of experiments").returns::<ReportList>(),
        Operation::post("chaos/reports", "Store the report of an experiment")
            .takes::<ExperimentReport>()
            .responds::<ExperimentSummary>(201, JSON),
        Operation::get("chaos/reports/{report}", "Get the report of an experiment")
            .returns::<ExperimentReport>(),
        Operation::post("chaos/node", "Start a fault on a master, between nodes")
            .responds_raw(204, ""),
        Operation::post("chaos/guard", "Wait for the halt of a fault, between nodes")
            .responds_raw(204, ""),
    ]
}
