//! The reports of chaos experiments.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::chaos::words;

/// `GET` returns a [`ReportList`], and `POST` stores an [`ExperimentReport`]. With a slash and an id, `GET` returns one.
pub const PATH: &str = "/shoal/v1/chaos/reports";

words! {
    /// The result of an experiment.
    pub enum Verdict {
        /// The steady state held, and recovered in time.
        Held = "held",
        /// The steady state was violated, or did not recover in time.
        Violated = "violated",
        /// An abort condition stopped the experiment.
        Aborted = "aborted",
        /// A fault could not be injected or ended early, or the command of a step failed.
        NotInjected = "not_injected",
        /// The steady state did not hold before the first step.
        NotSteady = "not_steady",
        /// A signal stopped the experiment.
        Interrupted = "interrupted",
    }
}

/// The report of one experiment.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ExperimentReport {
    /// Its outcome.
    #[serde(flatten)]
    pub summary: ExperimentSummary,
    /// The probes of the steady state, then the abort conditions.
    pub probes: Vec<ProbeReport>,
    /// In the order of time.
    pub timeline: Vec<ExperimentEvent>,
}

/// The outcome of an experiment.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ExperimentSummary {
    /// The number under which the cluster stores the report. Null if it is not stored.
    #[serde(default)]
    pub id: Option<u64>,
    /// The experiment's title.
    pub title: String,
    /// Its result.
    pub verdict: Verdict,
    /// The cause of any verdict but `held`.
    pub reason: Option<String>,
    /// The seed that selects the same targets again.
    pub seed: u32,
    /// When it began.
    pub started: f64,
    /// How long it took, in seconds.
    pub seconds: f64,
    /// The number of faults that it injected.
    pub faults: u32,
    /// The lowest availability of a probe of the steady state, from 0 to 1. Null without a verdict on the steady state.
    pub availability: Option<f64>,
    /// The longest time to recover of those probes, in seconds. Null if one did not recover, or without such a verdict.
    pub recovery_seconds: Option<f64>,
}

/// What one probe observed from the first step on.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ProbeReport {
    /// Its name.
    pub name: String,
    /// Whether it is an abort condition.
    pub aborts: bool,
    /// Why it counts as violated. Null if it held.
    pub violation: Option<String>,
    /// The number of samples.
    pub samples: u32,
    /// The share of the observed time in which it held, from 0 to 1. Null if it was never observed.
    pub availability: Option<f64>,
    /// How long it could not be observed, in seconds.
    pub unobserved_seconds: f64,
    /// Its longest stretch away from the full steady state, in seconds. Null if it did not recover.
    pub recovery_seconds: Option<f64>,
}

/// One line of a timeline.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ExperimentEvent {
    /// Seconds since the experiment began.
    pub at: f64,
    /// `phase`, `fault`, `step`, `error`, or the new state of a probe: `ok`, `degraded`, `failed` or `unobserved`.
    pub kind: String,
    /// What happened.
    pub message: String,
}

/// The stored reports.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ReportList {
    /// The newest first.
    pub reports: Vec<ExperimentSummary>,
}
