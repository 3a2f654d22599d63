//! Tasks that take what they do not have: more of the disk, or a port. What deliberately does not live here: measuring
//! that, which the driver does.

use std::sync::Arc;
use std::time::Duration;

use shoal_api::{Source, TaskKey, TaskState, Timestamp};

use crate::agent::Agent;
use crate::agent::lifecycle::{Saying, Stage};
use crate::checkpoint::Excess;
use crate::io::End;
use crate::status::Minted;

impl Agent {
    /// Kills a task that exceeds its allocation. It gets no grace period, during which the violation would continue.
    pub(crate) fn exceeded(&mut self, task: &TaskKey, excess: Excess, why: Arc<str>) {
        let runtime = self.runtime.get(task);
        // It may have ended since, or is about to.
        if runtime.is_none_or(|runtime| runtime.stage != Stage::Running || runtime.kill.is_some()) {
            return;
        }
        self.record(excess.record(task.clone(), why));
        self.kill(
            self.store.fence,
            task,
            Some(Duration::ZERO),
            Saying::Nothing,
        );
    }

    /// How such a task ended.
    pub(crate) fn over_quota(&self, task: &TaskKey, end: &End, at: Timestamp) -> Minted {
        let exceeded = self.store[task].exceeded.as_ref();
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
