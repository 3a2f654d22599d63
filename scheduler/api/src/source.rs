//! Who made a status update, and what it knew beside the task's state.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::check::Findings;
use crate::executor::Told;
use crate::local::LocalReport;
use crate::network::{Attached, Joined};
use crate::usage::{Measured, Used};

/// Who made a status update.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Source {
    /// A master.
    Master,
    /// The agent itself.
    Agent,
    /// The part of the agent that runs the command.
    Executor,
    /// The same, of a task that it checks: with what it found last.
    Checked(Findings),
    /// An executor of the task's framework, with all that it said.
    Told(Arc<Told>),
    /// The part of the agent that runs the command, of a task in networks of its own.
    Attached(Arc<Attached>),
    /// The agent, of a job that it runs by itself: what became of one of its times.
    Ran(Arc<LocalReport>),
    /// The agent, or the part of it that runs the command, of a task that has ended: with what it used.
    Measured(Arc<Measured>),
}

impl Source {
    /// The name on the wire, as in Mesos' v1 API.
    pub fn as_str(&self) -> &'static str {
        match self {
            Source::Master => "SOURCE_MASTER",
            Source::Agent | Source::Ran(_) => "SOURCE_AGENT",
            Source::Measured(measured) if measured.executor.is_none() => "SOURCE_AGENT",
            Source::Executor
            | Source::Checked(_)
            | Source::Told(_)
            | Source::Attached(_)
            | Source::Measured(_) => "SOURCE_EXECUTOR",
        }
    }

    /// What the task's checks found.
    pub fn findings(&self) -> Findings {
        match self {
            Source::Checked(findings) => *findings,
            Source::Attached(attached) => attached.findings,
            Source::Measured(measured) => (measured.executor.as_ref())
                .map(|told| told.findings)
                .unwrap_or_default(),
            Source::Told(told) => Findings {
                healthy: told.healthy,
                check: None,
            },
            Source::Master | Source::Agent | Source::Executor | Source::Ran(_) => {
                Findings::default()
            }
        }
    }

    /// The networks that the task is in, if it has any of its own.
    pub fn networks(&self) -> &[Joined] {
        match self {
            Source::Attached(attached) => &attached.networks,
            Source::Measured(measured) => {
                (measured.executor.as_ref()).map_or(&[], |told| &told.networks)
            }
            Source::Master
            | Source::Agent
            | Source::Executor
            | Source::Checked(_)
            | Source::Told(_)
            | Source::Ran(_) => &[],
        }
    }

    /// What the task has used, if its agent measured that at its end.
    pub fn used(&self) -> Option<&Used> {
        if let Source::Measured(measured) = self {
            return Some(&measured.used);
        }
        None
    }

    /// The same for people, without what only a framework reads.
    #[must_use]
    pub fn brief(&self) -> Source {
        match self {
            Source::Told(told) if !told.raw.is_empty() => Source::Told(Arc::new(Told {
                healthy: told.healthy,
                raw: Bytes::new(),
            })),
            Source::Ran(_) => Source::Agent,
            other => other.clone(),
        }
    }
}
