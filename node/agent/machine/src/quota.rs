//! Tasks that take what they do not have: more of the disk, or a port. What deliberately does not live here: measuring
//! that, which the driver does.

use std::sync::Arc;
use std::time::Duration;

use shoal_api::{Amount, Reason, Source, TaskKey, TaskState, Timestamp};

use crate::machine::Agent;
use crate::port::End;
use crate::process::{Saying, Stage};
use crate::record::Record;
use crate::updates::Minted;

/// A use of resources beyond a task's allocation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Excess {
    /// It exceeded this disk quota.
    Disk(Amount),
    /// It listens on this port.
    Port(u16),
}

impl Excess {
    pub fn record(self, task: TaskKey, why: Arc<str>) -> Record {
        match self {
            Excess::Disk(quota) => Record::DiskExceeded { task, quota, why },
            Excess::Port(port) => Record::PortTaken { task, port, why },
        }
    }

    fn reason(self) -> Reason {
        match self {
            Excess::Disk(quota) => Reason::ContainerLimitationDisk(quota),
            Excess::Port(port) => Reason::ContainerLimitationPort(port),
        }
    }
}

impl Agent {
    /// Kills a task that exceeds its allocation. It gets no grace period, during which the violation would continue.
    pub(crate) fn exceeded(&mut self, task: &TaskKey, excess: Excess, why: Arc<str>) {
        let runtime = self.runtime.get(task);
        // It may have ended since, or is about to.
        if runtime.is_none_or(|runtime| runtime.stage != Stage::Running || runtime.kill.is_some()) {
            return;
        }
        self.record(excess.record(task.clone(), why));
        self.kill(self.book.fence, task, Some(Duration::ZERO), Saying::Nothing);
    }

    /// How such a task ended.
    pub(crate) fn over_quota(&self, task: &TaskKey, end: &End, at: Timestamp) -> Minted {
        let exceeded = self.book.tasks[task].exceeded.as_ref();
        let (excess, why) = exceeded.expect("the caller looked");
        let minted = Minted::of(TaskState::Failed, Source::Agent, at)
            .because(excess.reason())
            .saying(why);
        match end {
            End::Exit(exit) | End::OutOfProcesses { exit, .. } => minted.exiting(*exit),
            End::OutOfMemory { .. } | End::Unknown => minted,
        }
    }
}
