//! Supervises running tasks: runs their checks, and kills those that are unhealthy or exceed a limit.

use std::sync::Arc;
use std::time::Duration;

use shoal_api::check::{CheckKind, Found};
use shoal_api::{Reason, Source, TaskKey, TaskState};

use crate::agent::Agent;
use crate::checkpoint::{Record, Violation};
use crate::io::Use;
use crate::limits;
use crate::tasks::{Notice, Stage};

impl Agent {
    /// Kills a task at its maximum run time. A job's run gets its grace period. As in Mesos, other tasks get none.
    pub(crate) fn completion_due(&mut self, task: &TaskKey) {
        if self.tasks.is_in(task, Stage::Running) {
            self.record(Record::Overdue { task: task.clone() });
            let is_job = task.framework.as_str() == shoal_api::job::FRAMEWORK_ID;
            let grace = (!is_job).then_some(Duration::ZERO);
            self.kill(self.store.fence, task, grace, Notice::Terminal);
        }
    }

    pub(crate) fn probed(&mut self, task: &TaskKey, kind: CheckKind, found: Found, why: &str) {
        if !self.tasks.is_in(task, Stage::Running) {
            return;
        }
        let (io, stored) = (&mut self.io, &self.store[task]);
        let Some(verdict) = self.checks.evaluate(io, stored, kind, found, why) else {
            return;
        };
        let reason = match kind {
            CheckKind::State => Reason::CheckStatusUpdated,
            CheckKind::Health(_) => Reason::HealthCheckStatusUpdated,
        };
        let source = Source::Checked(verdict.findings);
        let draft = self.draft(TaskState::Running, source);
        self.report(
            task,
            draft.with_reason(reason).with_message(&verdict.message),
        );
        if verdict.is_fatal {
            self.kill_or_hold(task);
        }
    }

    /// Kills a task that exceeds its allocation. It gets no grace period, during which the violation would continue.
    pub(crate) fn exceeded(&mut self, task: &TaskKey, excess: Violation, why: Arc<str>) {
        // It may have ended since, or is about to.
        if !self.tasks.is_up(task) {
            return;
        }
        self.record(excess.record(task.clone(), why));
        let grace = Some(Duration::ZERO);
        self.kill(self.store.fence, task, grace, Notice::Terminal);
    }

    /// Preempts revocable tasks if a usage sample requires it.
    pub(crate) fn measured(&mut self, tasks: &[(TaskKey, Use)]) {
        if self.stopping {
            return;
        }
        let (now, config) = (self.io.now, &self.config);
        let (victims, has_changed) = self.revocable.sample(now, config, &self.store, tasks);
        for task in victims {
            // A task that has not started is preempted after a later sample.
            if !self.tasks.is_up(&task) {
                continue;
            }
            let own = self.store[&task].spec().kill_grace;
            let grace = own.unwrap_or(limits::KILL_GRACE).min(limits::PREEMPT_GRACE);
            self.io.counters.preempted += 1;
            let host = self.store[&task].assignment.host();
            let task = host.filter(|_| self.tasks[&task].hosted).unwrap_or(task);
            self.record(Record::Preempted { task: task.clone() });
            self.kill(self.store.fence, &task, Some(grace), Notice::Terminal);
        }
        if has_changed {
            self.revocable.report(&self.session, &mut self.io);
        }
    }
}
