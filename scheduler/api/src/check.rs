//! Checks: how a running task is looked at again and again, and what that found.
//!
//! What deliberately does not live here: when a check is due and what a failure means, which the agent
//! decides, and the probing itself.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::task::Command;

/// Which of a task's checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum CheckKind {
    /// One of those that decide over its health, by its place among them.
    Health(u8),
    /// The one whose result is only told.
    State,
}

/// One way to look at a task.
///
/// From release 0.2, an unspecified IP address (`0.0.0.0` or `::`) stands for the task's host address, with the loopback
/// address of that family as the fallback.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Probe {
    /// Run a command in the task's sandbox; exit code 0 is good.
    Command {
        /// What.
        command: Command,
        /// Beside the task's own environment; a later name wins.
        environment: Vec<(Arc<str>, Arc<str>)>,
    },
    /// Ask by HTTP with GET; a status from 200 to 399 is good.
    Http {
        /// Where the task listens.
        to: SocketAddr,
        /// Begins with a slash.
        path: Arc<str>,
    },
    /// Connect by TCP; that it can be done is good.
    Tcp {
        /// Where the task listens.
        to: SocketAddr,
    },
    /// As [`Probe::Http`], by TLS. Whom the certificate is for, and who signed it, does not matter.
    Https {
        /// Where the task listens.
        to: SocketAddr,
        /// Begins with a slash.
        path: Arc<str>,
    },
}

/// When a task is looked at.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pace {
    /// From the start of its process to the first time.
    pub delay: Duration,
    /// From the end of one time to the next.
    pub interval: Duration,
    /// What takes longer has failed.
    pub timeout: Duration,
}

/// A check that ends its task when it fails.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HealthCheck {
    /// How.
    pub probe: Probe,
    /// When.
    pub pace: Pace,
    /// Failures so soon after the start of the process do not count, until the first success.
    pub grace: Duration,
    /// After so many failures in a row the task is ended; at least 1.
    pub failures: u32,
}

/// A check whose result is only told.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Check {
    /// How.
    pub probe: Probe,
    /// When.
    pub pace: Pace,
}

/// What a check found last; `None` is nothing yet, or that it took too long.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Found {
    /// The exit code of the command; 128 and the signal's number if one ended it.
    Command(Option<i32>),
    /// The status of the answer.
    Http(Option<u16>),
    /// Whether a connection was taken.
    Tcp(Option<bool>),
}

/// What is known of a task by its checks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Findings {
    /// By its health check; absent before that has a result that counts.
    pub healthy: Option<bool>,
    /// By its other check; absent if it has none.
    pub check: Option<Found>,
}

impl Probe {
    /// The result of a probe of this kind that has none.
    pub fn nothing(&self) -> Found {
        match self {
            Probe::Command { .. } => Found::Command(None),
            Probe::Http { .. } | Probe::Https { .. } => Found::Http(None),
            Probe::Tcp { .. } => Found::Tcp(None),
        }
    }
}

impl Found {
    /// Whether that is good.
    pub fn is_good(self) -> bool {
        match self {
            Found::Command(code) => code == Some(0),
            Found::Http(status) => status.is_some_and(|status| (200..400).contains(&status)),
            Found::Tcp(taken) => taken == Some(true),
        }
    }
}
