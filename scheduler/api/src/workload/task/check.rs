//! The definitions and results of health checks and informational checks.
//!
//! The agent schedules the probes, runs them and acts on failures.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::workload::task::Command;

/// Identifies one of a task's checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum CheckKind {
    /// The health check at this index.
    Health(u8),
    /// The informational check.
    State,
}

/// The test that a check performs.
///
/// From release 0.2, an unspecified IP address (`0.0.0.0` or `::`) stands for the task's host address, with the loopback
/// address of that family as the fallback.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Probe {
    /// Runs a command in the task's sandbox. Exit code 0 passes.
    Command {
        command: Command,
        /// Added to the task's environment. The last value of a name wins.
        environment: Vec<(Arc<str>, Arc<str>)>,
    },
    /// Sends a GET request. A status from 200 to 399 passes.
    Http {
        /// Where the task listens.
        to: SocketAddr,
        /// Begins with a slash.
        path: Arc<str>,
    },
    /// Passes if a TCP connection can be opened.
    Tcp {
        /// Where the task listens.
        to: SocketAddr,
    },
    /// As [`Probe::Http`], over TLS. The certificate is not verified.
    Https {
        /// Where the task listens.
        to: SocketAddr,
        /// Begins with a slash.
        path: Arc<str>,
    },
}

/// The timing of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pace {
    /// From the start of the process to the first probe.
    pub delay: Duration,
    /// From the end of one probe to the start of the next.
    pub interval: Duration,
    /// A probe that takes longer fails.
    pub timeout: Duration,
}

/// A check whose repeated failure kills the task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HealthCheck {
    pub probe: Probe,
    pub pace: Pace,
    /// Failures within this time of the process's start are ignored, until the first success.
    pub grace: Duration,
    /// The number of consecutive failures that kills the task. At least 1.
    pub failures: u32,
}

/// An informational check: its result is reported, and never kills the task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Check {
    pub probe: Probe,
    pub pace: Pace,
}

/// The latest result of a check. `None` before the first probe and after a timeout.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Found {
    /// The exit code, or 128 plus the number of the fatal signal.
    Command(Option<i32>),
    /// The response's status code.
    Http(Option<u16>),
    /// Whether the connection was accepted.
    Tcp(Option<bool>),
}

/// The latest results of the task's checks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Findings {
    /// `None` until a health check has a result that counts.
    pub healthy: Option<bool>,
    /// `None` if the task has no informational check.
    pub check: Option<Found>,
}

impl Probe {
    /// The empty result for this kind of probe.
    pub fn nothing(&self) -> Found {
        match self {
            Probe::Command { .. } => Found::Command(None),
            Probe::Http { .. } | Probe::Https { .. } => Found::Http(None),
            Probe::Tcp { .. } => Found::Tcp(None),
        }
    }
}

impl Found {
    /// Whether the probe passed.
    pub fn is_good(self) -> bool {
        match self {
            Found::Command(code) => code == Some(0),
            Found::Http(status) => status.is_some_and(|status| (200..400).contains(&status)),
            Found::Tcp(taken) => taken == Some(true),
        }
    }
}
