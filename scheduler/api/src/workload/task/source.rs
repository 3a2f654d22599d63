//! The source of a status update, with the details that it adds to the task's state.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::workload::job::local::LocalReport;
use crate::workload::network::{Attached, Joined};
use crate::workload::task::check::Findings;
use crate::workload::task::executor::Told;
use crate::workload::task::usage::{Measured, Used};

/// The component that generated a status update.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Source {
    Master,
    /// The agent itself.
    Agent,
    /// The agent's built-in command executor.
    Executor,
    /// The command executor, with the results of the task's checks.
    Checked(Findings),
    /// A custom executor, with its whole update.
    Told(Arc<Told>),
    /// The command executor, for a task in container networks.
    Attached(Arc<Attached>),
    /// The agent, with the result of a local job's run.
    Ran(Arc<LocalReport>),
    /// The agent or the command executor, with the resource usage of a terminated task.
    Measured(Arc<Measured>),
    /// An executor, with the id of its first process. Needs format level 2.
    Process(Arc<ProcessSource>),
}

/// One of the executor's sources, and the id of the executor's first process on its agent.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ProcessSource {
    pid: u32,
    source: ExecutorSource,
}

/// The sources that can have a pid. It is not a [`Source`], so that decoding does not recurse.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
enum ExecutorSource {
    Executor,
    Checked(Findings),
    Told(Arc<Told>),
    Attached(Arc<Attached>),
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
            | Source::Measured(_)
            | Source::Process(_) => "SOURCE_EXECUTOR",
        }
    }

    /// The latest results of the task's checks.
    pub fn findings(&self) -> Findings {
        match self {
            Source::Checked(findings) => *findings,
            Source::Process(_) => self.without_pid().findings(),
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

    /// The task's container networks.
    pub fn networks(&self) -> &[Joined] {
        match self {
            Source::Attached(attached) => &attached.networks,
            Source::Measured(measured) => networks_of(measured),
            Source::Process(process) => match &process.source {
                ExecutorSource::Attached(attached) => &attached.networks,
                ExecutorSource::Measured(measured) => networks_of(measured),
                ExecutorSource::Executor | ExecutorSource::Checked(_) | ExecutorSource::Told(_) => {
                    &[]
                }
            },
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
        if let Source::Process(process) = self
            && let ExecutorSource::Measured(measured) = &process.source
        {
            return Some(&measured.used);
        }
        None
    }

    /// The id of the executor's first process, if its agent reported it.
    pub fn pid(&self) -> Option<u32> {
        if let Source::Process(process) = self {
            return Some(process.pid);
        }
        None
    }

    /// The same with the id of the executor's first process. A source other than an executor has none.
    #[must_use]
    pub fn with_pid(&self, pid: u32) -> Source {
        let source = match self.clone() {
            Source::Executor => ExecutorSource::Executor,
            Source::Checked(findings) => ExecutorSource::Checked(findings),
            Source::Told(told) => ExecutorSource::Told(told),
            Source::Attached(attached) => ExecutorSource::Attached(attached),
            Source::Measured(measured) if measured.executor.is_some() => {
                ExecutorSource::Measured(measured)
            }
            Source::Process(process) => process.source.clone(),
            Source::Master | Source::Agent | Source::Ran(_) | Source::Measured(_) => {
                return self.clone();
            }
        };
        Source::Process(Arc::new(ProcessSource { pid, source }))
    }

    /// The same without a pid, as format level 1 stores it.
    #[must_use]
    pub fn without_pid(&self) -> Source {
        let Source::Process(process) = self else {
            return self.clone();
        };
        match process.source.clone() {
            ExecutorSource::Executor => Source::Executor,
            ExecutorSource::Checked(findings) => Source::Checked(findings),
            ExecutorSource::Told(told) => Source::Told(told),
            ExecutorSource::Attached(attached) => Source::Attached(attached),
            ExecutorSource::Measured(measured) => Source::Measured(measured),
        }
    }

    /// A copy for display, without the data that only a framework reads.
    #[must_use]
    pub fn brief(&self) -> Source {
        match self {
            Source::Told(told) if !told.raw.is_empty() => Source::Told(Arc::new(Told {
                healthy: told.healthy,
                raw: Bytes::new(),
            })),
            Source::Ran(_) => Source::Agent,
            Source::Process(process)
                if matches!(
                    process.source,
                    ExecutorSource::Told(_) | ExecutorSource::Measured(_)
                ) =>
            {
                self.without_pid().brief().with_pid(process.pid)
            }
            other => other.clone(),
        }
    }
}

fn networks_of(measured: &Measured) -> &[Joined] {
    (measured.executor.as_ref()).map_or(&[], |executor| &executor.networks)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_decoded_pid_without_an_executor_is_not_stored() {
        let measured = Arc::new(Measured {
            executor: None,
            used: Used::default(),
        });
        let source = ExecutorSource::Measured(Arc::clone(&measured));
        let decoded = Source::Process(Arc::new(ProcessSource { pid: 41, source }));
        assert_eq!(decoded.brief(), Source::Measured(measured));
    }

    #[test]
    fn a_pid_changes_nothing_else_about_a_source() {
        let told = Source::Told(Arc::new(Told {
            healthy: Some(false),
            raw: Bytes::from_static(b"data"),
        }));
        let measured = Source::Measured(Arc::new(Measured {
            executor: Some(Attached {
                findings: told.findings(),
                networks: Vec::new(),
            }),
            used: Used::default(),
        }));
        for plain in [Source::Executor, told, measured] {
            let source = plain.with_pid(41);
            assert_eq!(
                (source.pid(), source.without_pid()),
                (Some(41), plain.clone())
            );
            assert_eq!(
                (source.findings(), source.used()),
                (plain.findings(), plain.used())
            );
            assert_eq!(source.brief(), plain.brief().with_pid(41));
        }
        assert_eq!(Source::Agent.with_pid(41), Source::Agent);
    }
}
