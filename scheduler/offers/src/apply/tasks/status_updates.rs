//! Status updates: from agents into the ledger, and their acknowledgements.

use std::sync::Arc;

use shoal_api::call::AgentName;
use shoal_api::notice::Notice;
use shoal_api::{
    AgentId, Bug, Capability, Epoch, Exit, FrameworkId, Reason, Source, StatusUpdate, StreamId,
    TaskId, TaskKey, TaskState, UpdateId,
};
use shoal_ledger::StateHash;

use crate::limits;
use crate::model::{
    Context, Dropped, Effect, Outcome, Refusal, Report, Standing, TaskRow, notices,
};
use crate::state::Offers;

impl Offers {
    pub(crate) fn report(
        &mut self,
        context: &Context<'_>,
        agent: AgentId,
        epoch: Epoch,
        updates: &[StatusUpdate],
        effects: &mut Vec<Effect>,
    ) -> Result<Outcome, Refusal> {
        self.agents.in_session(agent, epoch)?;
        for update in updates {
            self.apply_update(context, agent, update, effects);
        }
        Ok(Outcome::Done)
    }

    /// Applies one update. A duplicate is only confirmed again.
    pub(crate) fn apply_update(
        &mut self,
        context: &Context<'_>,
        agent: AgentId,
        update: &StatusUpdate,
        effects: &mut Vec<Effect>,
    ) {
        let key = &update.task;
        let confirmed = Effect::UpdateDurable {
            agent,
            task: key.clone(),
            sequence: update.sequence,
        };
        let Some(row) = self.tasks.get(key) else {
            effects.push(confirmed);
            notices::runs_changed(agent, key.clone(), effects);
            return;
        };
        if row.assignment.agent != agent {
            return;
        }
        if update.sequence <= row.sequence {
            effects.push(confirmed);
            return;
        }
        let counts = !row.reported.is_terminal() && is_reportable(update.state);
        effects.push(confirmed);
        if counts {
            self.advance(context, key, Report::from(update), effects);
        } else {
            self.update_task(key, |row| row.sequence = update.sequence);
        }
    }

    /// Moves a task to the reported state, and queues the update for its framework.
    pub(crate) fn advance(
        &mut self,
        context: &Context<'_>,
        key: &TaskKey,
        mut report: Report,
        effects: &mut Vec<Effect>,
    ) {
        let row = self.tasks.get(key).expect("the caller found the task");
        let agent = row.assignment.agent;
        let abandoned = row.standing == Standing::Abandoned;
        let framework = self.frameworks.get(&key.framework);
        let knows_killing = framework.is_none_or(|f| f.info.can(Capability::TaskKillingState));
        let is_executor = key.task.is_executor();
        let forwards =
            !abandoned && !is_executor && (report.state != TaskState::Killing || knows_killing);
        if abandoned && report.state == TaskState::Killed {
            report.reason = Some(Reason::FrameworkRemoved);
        }
        let ends = matches!(report.state, TaskState::Killing | TaskState::Killed);
        if let Some(drain) = self.agents.drained_by(row).filter(|_| ends && !abandoned) {
            report.reason = Some(Reason::AgentDraining);
            let aware = framework.is_some_and(|f| f.info.can(Capability::PartitionAware));
            if drain.mark_gone && aware && report.state == TaskState::Killed {
                report.state = TaskState::GoneByOperator;
            }
        }
        let (state, exit) = (report.state, report.exit);
        let mut is_first = false;
        let running = (state == TaskState::Running).then(|| Box::new(brief(&report)));
        self.update_task(key, |row| {
            row.reported = state;
            row.sequence = row.sequence.max(report.sequence);
            record_status(row, &report);
            if forwards {
                is_first = row.pending.is_empty();
                queue_pending(row, report);
            }
        });
        notices::task_changed(agent, key, state, running, effects);
        if state.is_terminal() {
            self.inject_accounting_bug(context, key);
            effects.push(Effect::AgentChanged { agent });
            effects.push(Effect::framework_changed(&key.framework));
        }
        if is_first {
            self.send_pending(key, effects);
        }
        if is_executor && state.is_terminal() {
            self.send_executor_exit(key, exit, effects);
        }
        if (abandoned || is_executor) && state.is_terminal() {
            self.finish(context, key, effects);
        }
    }

    /// Injected bugs: releases a terminal task's resources twice, or never.
    fn inject_accounting_bug(&mut self, context: &Context<'_>, key: &TaskKey) {
        let bugs = context.bugs;
        if !bugs.has(Bug::FreeTwice) && !bugs.has(Bug::NeverFree) {
            return;
        }
        let row = self.tasks.get(key).expect("the caller found the task");
        let (agent, held) = (row.assignment.agent, row.assignment.spec.resources.clone());
        if bugs.has(Bug::FreeTwice) {
            self.agents.release(agent, &held);
        } else {
            let taken = self.agents.allocate(agent, &held);
            assert!(taken, "the resources were just released");
        }
    }

    /// Sends the first unacknowledged update of a task to its framework.
    pub(crate) fn send_pending(&self, key: &TaskKey, effects: &mut Vec<Effect>) {
        let task = self.tasks.get(key).expect("the caller found the task");
        let head = task.pending.first().expect("the caller saw an update");
        self.frameworks.notify(&key.framework, effects, |info| {
            Notice::Update(notices::update_status(info, key, task, head))
        });
    }

    /// Sends a FAILURE event for an executor.
    fn send_executor_exit(&self, key: &TaskKey, exit: Option<Exit>, effects: &mut Vec<Effect>) {
        let row = self.tasks.get(key).expect("the caller found the executor");
        if row.standing == Standing::Abandoned {
            return;
        }
        self.frameworks
            .notify(&key.framework, effects, |_| Notice::ExecutorEnded {
                agent: row.assignment.agent,
                executor: key.task.executor(),
                exit,
            });
    }

    /// Completes a terminal task and lets its agent forget it.
    pub(crate) fn finish(
        &mut self,
        context: &Context<'_>,
        key: &TaskKey,
        effects: &mut Vec<Effect>,
    ) {
        let row = self.tasks.complete(key, context.wall(), &mut self.counters);
        let agent = row.assignment.agent;
        notices::runs_changed(agent, key.clone(), effects);
        effects.push(Effect::TaskGone {
            task: key.clone(),
            agent,
        });
    }

    /// ACKNOWLEDGE: sends the next update, or completes the task if this one was terminal.
    pub(crate) fn acknowledge(
        &mut self,
        context: &Context<'_>,
        (framework, stream): (&FrameworkId, StreamId),
        agent: &AgentName,
        task: &str,
        update: UpdateId,
        effects: &mut Vec<Effect>,
    ) -> Result<Outcome, Refusal> {
        self.check_stream(framework, stream)?;
        let matches = |row: &TaskRow| {
            AgentName::Id(row.assignment.agent) == *agent
                && row.pending.first().is_some_and(|head| head.id == update)
        };
        let key = TaskId::new(task).ok().and_then(|id| {
            self.tasks
                .with_id(framework, &id)
                .find(|task| matches(task.row))
                .map(|task| task.key.clone())
        });
        let Some(key) = key else {
            return Ok(Outcome::Dropped(Dropped::NotOutstanding));
        };
        let (mut ended, mut waits) = (false, false);
        self.update_task(&key, |row| {
            let head = row.pending.remove(0);
            if context.bugs.has(Bug::AcknowledgeAll) {
                row.pending.clear();
            }
            // Most tasks are long-running, so the spare capacity is worth freeing.
            row.pending.shrink_to_fit();
            ended = head.state.is_terminal();
            waits = !row.pending.is_empty();
        });
        if ended {
            self.finish(context, &key, effects);
        } else if waits {
            self.send_pending(&key, effects);
        }
        Ok(Outcome::Done)
    }
}

/// Whether an agent may report such a state.
fn is_reportable(state: TaskState) -> bool {
    match state {
        TaskState::Starting
        | TaskState::Running
        | TaskState::Killing
        | TaskState::Finished
        | TaskState::Failed
        | TaskState::Killed
        | TaskState::Error
        | TaskState::Lost
        | TaskState::Dropped
        | TaskState::Gone => true,
        TaskState::Staging
        | TaskState::Unreachable
        | TaskState::GoneByOperator
        | TaskState::Unknown => false,
    }
}

/// Keeps one status per distinct consecutive state: a repeated state replaces the last.
pub(crate) fn record_status(row: &mut TaskRow, report: &Report) {
    let mut report = brief(report);
    // Consecutive reports usually have equal sources, which then share one allocation.
    if let Some(last) = (row.statuses.last()).filter(|last| last.source == report.source) {
        report.source = last.source.clone();
    }
    match row.statuses.last_mut() {
        Some(last) if last.state == report.state => *last = report,
        Some(_) | None => {
            if row.statuses.len() == limits::STATUSES_PER_TASK {
                row.statuses.remove(0);
            }
            push_tight(&mut row.statuses, report);
        }
    }
}

/// A copy without the details that only the framework reads.
fn brief(report: &Report) -> Report {
    Report {
        source: report.source.brief(),
        ..report.clone()
    }
}

/// Queues a report for the framework. In a full queue it replaces the last one, which is neither outstanding (that is
/// the first) nor terminal (nothing follows a terminal report).
fn queue_pending(row: &mut TaskRow, report: Report) {
    if row.pending.len() == limits::PENDING_PER_TASK {
        row.pending.pop();
    }
    push_tight(&mut row.pending, report);
}

/// Pushes without spare capacity. Most tasks only ever have one or two reports, and `Vec` would allocate four.
fn push_tight(reports: &mut Vec<Report>, report: Report) {
    reports.reserve_exact(1);
    reports.push(report);
}

/// A terminal report for a task that its agent does not report. It is delivered reliably, like an agent's update, under
/// an id that is the same on every replica.
pub(crate) fn terminal_report(context: &Context<'_>, key: &TaskKey, state: TaskState) -> Report {
    let (reason, message) = if state == TaskState::Killed {
        let reason = Reason::TaskKilledDuringLaunch;
        (reason, "Killed before it was launched")
    } else {
        let reason = Reason::Reconciliation;
        (reason, "Reconciliation: Task is unknown to the agent")
    };
    let text = format!("{key} {state}");
    Report {
        sequence: 0,
        id: UpdateId(StateHash::of_row(u64::MAX, text.as_bytes()).0),
        state,
        source: Source::Agent,
        reason: Some(reason),
        message: Arc::from(message),
        timestamp: context.wall(),
        exit: None,
    }
}
