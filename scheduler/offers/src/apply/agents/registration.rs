//! Agent registration: reconciles the tasks and resources in a hello with the ledger.
//!
//! The whole hello is validated first, so a refused one changes nothing. Frameworks see the same updates as when a
//! Mesos agent reregisters.

use std::collections::BTreeMap;
use std::sync::Arc;

use shoal_api::session::{Hello, SessionRefusal, TaskReport};
use shoal_api::task::Assignment;
use shoal_api::{
    AgentId, Amount, Bugs, Epoch, FormatLevel, Incarnation, Index, Instant, Origin, RequestId,
    Resources, TaskKey, TaskState, Timestamp, Value,
};
use shoal_ledger::{Header, Sealed};

use crate::apply::tasks::status_updates::terminal_report;
use crate::compat::{level1, level2};
use crate::limits;
use crate::model::{AgentRow, Context, Effect, KillOrder, Report, Standing, TaskRow, notices};
use crate::resources::{carried_over, fitted, without_resized};
use crate::state::Offers;
use crate::state::tasks::Tasks;

/// The validated plan for a hello.
pub(crate) struct Registration {
    /// `None` if the agent needs a new id.
    pub(crate) agent: Option<AgentId>,
    pub(crate) epoch: Epoch,
    pub(crate) registered: Timestamp,
    /// The configured resources with dynamic reservations and volumes applied, without revocable ones.
    pub(crate) total: Resources,
    /// Whether its outstanding offers stay valid.
    pub(crate) keeps_offers: bool,
    /// The positions in the hello of the tasks that need a new row, in ascending order.
    pub(crate) unknown: Vec<usize>,
    /// Whether launches that never reached the agent are dropped.
    drops_launches: bool,
    /// Whether this is the agent's first session since a restore or a recovery.
    restored: bool,
}

/// What must fit in a registering agent's resources.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fit {
    /// All reservations and all launches must fit.
    Strict,
    /// Only running tasks must fit.
    Shrink,
}

impl Offers {
    /// Whether a restored ledger would refuse an agent's resources at `level`, but accept them at the newest level.
    pub fn needs_newest_level(
        &self,
        hello: &Hello,
        level: FormatLevel,
        incarnation: Incarnation,
        origin: Origin,
    ) -> bool {
        let plan = |level: FormatLevel| {
            let header = Header {
                version: level.0,
                time: Instant::ZERO,
                wall: Timestamp::from_nanos(0),
                principal: None,
                request: RequestId::default(),
                lowest: 0,
            };
            let context = Context {
                index: Index(0),
                position: 0,
                header: &header,
                incarnation,
                origin,
                bugs: Bugs::NONE,
            };
            self.plan_hello(&context, hello)
        };
        level < FormatLevel::NEWEST
            && matches!(plan(level), Err(SessionRefusal::ResourcesShrunk(_)))
            && plan(FormatLevel::NEWEST).is_ok_and(|plan| plan.restored)
    }

    /// Checks a hello against the ledger.
    pub(crate) fn plan_hello(
        &self,
        context: &Context<'_>,
        hello: &Hello,
    ) -> Result<Registration, SessionRefusal> {
        match self.plan_fit(context, hello, Fit::Strict) {
            Err(SessionRefusal::ResourcesShrunk(_))
                if !level1::refuses_shrunk_agents(context.header.level()) =>
            {
                self.plan_fit(context, hello, Fit::Shrink)
            }
            planned => planned,
        }
    }

    fn plan_fit(
        &self,
        context: &Context<'_>,
        hello: &Hello,
        fit: Fit,
    ) -> Result<Registration, SessionRefusal> {
        if let Some(id) = hello.agent.filter(|id| self.agents.gone().contains(id)) {
            return Err(SessionRefusal::Gone(id));
        }
        check_amounts(&hello.info.resources)?;
        if self.must_wait(hello, context.header.level()) {
            return Err(SessionRefusal::MachineDown);
        }
        let next = self.counters.peek().agent;
        let (agent, row) = self.agents.identify(context, hello, next)?;
        if let Some(row) = row
            && (row.generation, row.hello) >= (hello.generation, hello.number)
        {
            return Err(SessionRefusal::Superseded(row.epoch));
        }
        let down = hello.agent.and_then(|id| self.agents.down().get(&id));
        let restored = match (row, down) {
            (Some(row), _) => row.incarnation < context.incarnation,
            (None, Some(down)) => down.incarnation < context.incarnation,
            (None, None) => hello.agent.is_some_and(|id| id.origin != context.origin),
        };
        let unknown = self.find_unknown(agent, hello, restored, context.header.level())?;
        let drops_launches = restored || fit == Fit::Shrink;
        let mut held = Resources::new();
        if let Some(agent) = agent {
            add_surviving(&self.tasks, agent, hello, drops_launches, &mut held)?;
        }
        let new = unknown.iter().map(|at| &hello.tasks[*at]);
        for report in new.filter(|report| !report.state.is_terminal()) {
            hold(&mut held, &report.assignment.spec.resources)?;
        }
        let configured = &hello.info.resources.non_revocable();
        let before = down.map_or(configured, |row| &row.resources);
        let before = row.map_or(before, |row| &row.info.resources);
        let (lasting, revocable) = (held.non_revocable(), held.revocable());
        check_amounts(&revocable)?;
        let before = &without_resized(before, &lasting, context.header.level());
        let total = match fit {
            Fit::Strict => carried_over(configured, before, &lasting),
            Fit::Shrink => fitted(configured, before, &lasting, context.header.level()),
        };
        let total = total.and_then(|total| {
            total.clone().subtract(&lasting)?;
            total.clone().add(&revocable)?;
            Ok(total)
        });
        let total = total.map_err(|why| SessionRefusal::ResourcesShrunk(why.to_string().into()))?;
        let same = |row: &AgentRow| {
            let (before, after) = (&*row.info, &hello.info);
            before.resources.non_revocable() == total
                && before.attributes == after.attributes
                && before.http == after.http
        };
        Ok(Registration {
            agent,
            epoch: self.agents.last_epoch(context, hello, row).next(),
            registered: row.map_or(context.wall(), |row| row.registered),
            // Unknown tasks may hold offered resources, which invalidates the offers.
            keeps_offers: row.is_some_and(same) && unknown.is_empty(),
            total,
            unknown,
            drops_launches,
            restored,
        })
    }

    /// The positions of the reported tasks that need a new row.
    ///
    /// A terminal task without a row was already acknowledged, and the agent should forget it. After a restore the
    /// framework may not have seen its update, so it gets a row unless the ledger lists it as completed.
    fn find_unknown(
        &self,
        agent: Option<AgentId>,
        hello: &Hello,
        restored: bool,
        level: FormatLevel,
    ) -> Result<Vec<usize>, SessionRefusal> {
        let invalid = |why: String| Err(SessionRefusal::Invalid(Arc::from(why)));
        let mut keys: Vec<&TaskKey> = hello.tasks.iter().map(|t| &t.assignment.key).collect();
        keys.sort_unstable();
        if let Some(twice) = keys.windows(2).find(|pair| pair[0] == pair[1]) {
            return invalid(format!("task {} is reported twice", twice[0]));
        }
        let mut unknown = Vec::new();
        for (at, report) in hello.tasks.iter().enumerate() {
            let key = &report.assignment.key;
            let row = self.tasks.get(key);
            if report.updates.iter().any(|update| update.task != *key) {
                return invalid(format!("task {key} is reported with another task's update"));
            }
            if row.is_some_and(|row| Some(row.assignment.agent) != agent) {
                return invalid(format!("task {key} is of another agent"));
            }
            let ended = report.state.is_terminal();
            // The exit of an unknown executor is not reported.
            let must_report = restored
                && !key.task.is_executor()
                && !self.frameworks.completed().contains(&key.framework);
            let is_completed = || {
                !level2::ends_completed_tasks_again(level)
                    && (self.tasks.completed().iter()).any(|(_, task)| task.assignment.key == *key)
            };
            if row.is_none() && (!ended || (must_report && !is_completed())) {
                unknown.push(at);
            }
        }
        // The agent can retry after other tasks have completed.
        if self.tasks.len() + unknown.len() > limits::TASKS {
            return Err(SessionRefusal::Unavailable);
        }
        Ok(unknown)
    }

    /// Reconciles all tasks except those that need a new row.
    pub(crate) fn merge_known(
        &mut self,
        context: &Context<'_>,
        agent: AgentId,
        hello: &Hello,
        plan: &Registration,
        effects: &mut Vec<Effect>,
    ) {
        self.merge_missing(context, agent, hello, plan.drops_launches, effects);
        for (at, report) in hello.tasks.iter().enumerate() {
            if plan.unknown.binary_search(&at).is_err() {
                self.merge_report(context, agent, report, effects);
            }
        }
    }

    /// Adds the unknown tasks. Their resources must be free.
    pub(crate) fn merge_unknown(
        &mut self,
        context: &Context<'_>,
        agent: AgentId,
        tasks: &[TaskReport],
        unknown: &[usize],
        effects: &mut Vec<Effect>,
    ) {
        for report in unknown.iter().map(|at| &tasks[*at]) {
            if !report.state.is_terminal() {
                let fits = self
                    .agents
                    .allocate(agent, &report.assignment.spec.resources);
                assert!(fits, "the validated total covers unknown tasks");
            }
            self.add_unknown(context, agent, report, effects);
            self.merge_report(context, agent, report, effects);
        }
    }

    /// Adds a reported task as an orphan, or as abandoned if its framework was removed.
    ///
    /// The caller then applies a live task's updates as usual. A terminal task gets a row only to deliver its last
    /// update.
    fn add_unknown(
        &mut self,
        context: &Context<'_>,
        agent: AgentId,
        report: &TaskReport,
        effects: &mut Vec<Effect>,
    ) {
        let key = report.assignment.key.clone();
        let removed = self.frameworks.completed().contains(&key.framework);
        let assignment = Assignment {
            agent,
            ..(*report.assignment).clone()
        };
        let since = context.wall();
        let mut row = TaskRow {
            assignment: Sealed::new(Arc::new(assignment)),
            reported: report.state,
            sequence: 0,
            statuses: Vec::new(),
            pending: Vec::new(),
            kill: removed.then(|| Box::new(KillOrder { grace: None, since })),
            unreachable_since: None,
            standing: if removed {
                Standing::Abandoned
            } else {
                Standing::Orphan
            },
            launched: since,
        };
        let first = report.updates.first().map(|update| update.sequence);
        if row.holds() {
            // A sequence of 0 would mean that it may never have been launched.
            let confirmed = first.map_or(1, |first| first.saturating_sub(1));
            row.sequence = if report.state == TaskState::Staging {
                0
            } else {
                confirmed
            };
        } else {
            queue_terminal(context, report, &mut row);
        }
        let (state, over) = (row.reported, !row.holds());
        self.allocations.charge_task(&row);
        self.tasks.insert(key.clone(), row);
        if over {
            self.send_pending(&key, effects);
        }
        notices::task_changed(agent, &key, state, None, effects);
    }

    /// Terminates the ledger's tasks that the agent does not report, except for pending launches.
    fn merge_missing(
        &mut self,
        context: &Context<'_>,
        agent: AgentId,
        hello: &Hello,
        drops_launches: bool,
        effects: &mut Vec<Effect>,
    ) {
        let reports = by_key(&hello.tasks);
        let mut ends = Vec::new();
        for task in self.tasks.live_on(agent) {
            if !reports.contains_key(task.key)
                && let Some(state) = state_of_missing(task.row, drops_launches)
            {
                ends.push((task.key.clone(), state));
            }
        }
        for (key, state) in ends {
            self.update_task(&key, |row| row.unreachable_since = None);
            let end = terminal_report(context, &key, state);
            self.advance(context, &key, end, effects);
        }
    }

    /// Applies a reported task's new updates, and marks it as reachable again.
    fn merge_report(
        &mut self,
        context: &Context<'_>,
        agent: AgentId,
        report: &TaskReport,
        effects: &mut Vec<Effect>,
    ) {
        let key = &report.assignment.key;
        let Some(row) = self.tasks.get(key) else {
            notices::runs_changed(agent, key.clone(), effects);
            return;
        };
        let was_unreachable = row.unreachable_since.is_some();
        if was_unreachable {
            self.update_task(key, |row| row.unreachable_since = None);
        }
        for update in &report.updates {
            self.apply_update(context, agent, update, effects);
        }
        self.adopt_state(context, report, effects);
        let Some(row) = self.tasks.get(key) else {
            return;
        };
        if was_unreachable && row.holds() && !key.task.is_executor() {
            self.report_return(key, context.wall(), effects);
            notices::task_changed(agent, key, row.reported, None, effects);
        }
    }

    /// Adopts the agent's state of a task. After a restore, the row may lack updates that were already confirmed.
    fn adopt_state(
        &mut self,
        context: &Context<'_>,
        report: &TaskReport,
        effects: &mut Vec<Effect>,
    ) {
        let key = &report.assignment.key;
        let Some(row) = self.tasks.get(key).filter(|row| row.holds()) else {
            return;
        };
        if report.state.is_terminal() {
            let end = confirmed_terminal(context, report);
            self.advance(context, key, end, effects);
        } else if row.sequence == 0 && report.state != TaskState::Staging {
            self.update_task(key, |row| {
                row.sequence = 1;
                row.reported = report.state;
            });
        } else if (row.reported, report.state) == (TaskState::Starting, TaskState::Running)
            && !level1::keeps_stale_starting_state(context.header.level())
        {
            self.update_task(key, |row| row.reported = report.state);
        } else if (row.reported, report.state) == (TaskState::Running, TaskState::Starting)
            && report.assignment.spec.is_standby()
        {
            // Only a standby goes back to STARTING, when it returns to idle.
            self.update_task(key, |row| row.reported = TaskState::Starting);
        }
    }
}

fn by_key(tasks: &[TaskReport]) -> BTreeMap<&TaskKey, &TaskReport> {
    tasks.iter().map(|t| (&t.assignment.key, t)).collect()
}

/// The terminal state of a task that its agent does not report, or `None` if it should still be launched.
///
/// A task that has run, or was killed or unreachable meanwhile, must never be launched again. After a restore it is
/// unknown whether a task ran, and after a shrink it may not fit: both set `drops_launches`.
fn state_of_missing(row: &TaskRow, drops_launches: bool) -> Option<TaskState> {
    let never_ran = row.sequence == 0;
    if !never_ran {
        Some(TaskState::Gone)
    } else if row.kill.is_some() {
        Some(TaskState::Killed)
    } else if drops_launches || row.unreachable_since.is_some() {
        Some(TaskState::Dropped)
    } else {
        None
    }
}

/// Queues the terminal update of a task that ended before the ledger knew it.
fn queue_terminal(context: &Context<'_>, report: &TaskReport, row: &mut TaskRow) {
    let end = report.updates.last().filter(|u| u.state.is_terminal());
    let end = end.map_or_else(|| confirmed_terminal(context, report), Report::from);
    row.reported = end.state;
    row.sequence = end.sequence;
    row.statuses.push(end.clone());
    row.pending.push(end);
}

/// A terminal report for a task whose own update an earlier incarnation confirmed.
fn confirmed_terminal(context: &Context<'_>, report: &TaskReport) -> Report {
    Report {
        reason: None,
        message: Arc::from("Found after its end was confirmed"),
        ..terminal_report(context, &report.assignment.key, report.state)
    }
}

/// Bounds an agent's scalars, so that sums over all agents cannot overflow.
fn check_amounts(resources: &Resources) -> Result<(), SessionRefusal> {
    let mut sums: BTreeMap<&str, i128> = BTreeMap::new();
    for resource in resources {
        if let Value::Scalar(amount) = resource.value {
            *sums.entry(&resource.name).or_default() += i128::from(amount.0);
        }
    }
    let most = limits::AMOUNT_PER_AGENT;
    match sums.iter().find(|(_, sum)| **sum > i128::from(most)) {
        Some((name, _)) => {
            let most = Amount(most);
            let why = format!("the agent offers more {name} than {most}, which is the most");
            Err(SessionRefusal::Invalid(Arc::from(why)))
        }
        None => Ok(()),
    }
}

fn hold(held: &mut Resources, more: &Resources) -> Result<(), SessionRefusal> {
    held.add(more)
        .map_err(|why| SessionRefusal::Invalid(Arc::from(why.to_string())))
}

/// Adds to `held` the resources of the known tasks that stay live after the registration.
fn add_surviving(
    tasks: &Tasks,
    agent: AgentId,
    hello: &Hello,
    drops_launches: bool,
    held: &mut Resources,
) -> Result<(), SessionRefusal> {
    let reports = by_key(&hello.tasks);
    for task in tasks.live_on(agent) {
        let ends = match reports.get(task.key) {
            Some(report) => report.state.is_terminal(),
            None => state_of_missing(task.row, drops_launches).is_some(),
        };
        if !ends {
            hold(held, &task.row.assignment.spec.resources)?;
        }
    }
    Ok(())
}
