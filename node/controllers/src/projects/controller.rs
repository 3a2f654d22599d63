//! Follows the stage in progress of each operation, and starts the next.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::time::Duration;

use bytes::Bytes;
use shoal_api::service::DeploymentId;
use shoal_api::{Instant, Timestamp};
use shoal_builtin::ServicesCommand;
use shoal_builtin::services::{Attribution, Done, Moment, ServiceChange};
use shoal_ledger::Proto;
use shoal_ledger::records::Transaction;
use shoal_master::batch::Step;
use shoal_master::{Answer, Refused, Request, View};
use shoal_spec::operations::{Action, State};
use shoal_spec::stability::{Detector, Stability};

use super::record::{Change, Operation};
use super::start::{changes_of, start};
use crate::limits::{
    ENDED_OPERATIONS, FAILED_OPERATION_KEEP, OPERATION_ERROR_BYTES, OPERATION_KEEP, OPERATION_TICK,
};
use crate::rollouts::record::Rollout;
use crate::updates::progress;
use crate::{Controller, Inputs, Round};

/// Checks the ports and host names of a stage again, because another service may have taken one since the request.
pub trait Admission: Debug {
    /// Why a token with this prefix could not make the changes now.
    fn conflict(
        &self,
        state: &shoal_master::State,
        prefix: Option<&str>,
        changes: &[ServiceChange],
    ) -> Option<String>;
}

/// The work on one volume: the id of its operation, and the volume's name.
pub type Task = (u64, String);

/// Edited files for a volume. Writing them twice is harmless.
#[derive(Debug)]
pub struct FileEdits {
    /// The key of its report.
    pub task: Task,
    /// The generation of the volume's files afterwards.
    pub generation: u64,
    /// The stream for the volume's agent.
    pub stream: Bytes,
}

/// What the shell does.
#[derive(Debug)]
pub enum Effect {
    /// Send the edits to the volume's agent, and report the result.
    WriteFiles(FileEdits),
    /// This operation has started a stage or has ended.
    Advanced(Box<Operation>),
}

/// What a request is for.
#[derive(Debug)]
pub enum Purpose {
    /// It stores this state of an operation.
    Advance(Box<Operation>),
    /// It removes a volume.
    Remove(Task),
    /// Its answer does not matter.
    Other,
}

/// The controller.
#[derive(Debug)]
pub struct ProjectOperations<A> {
    admission: A,
    /// By operation and deployment. A new leader watches from the beginning.
    watches: BTreeMap<(u64, DeploymentId), Watch>,
    /// The results that are not stored yet. `None` while files are being written.
    results: BTreeMap<Task, Option<Result<(), String>>>,
}

#[derive(Debug)]
struct Watch {
    detector: Detector,
    began: Instant,
    succeeded: Option<Instant>,
}

/// The state of a stage or of one change. Later variants are worse.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Progress {
    Succeeded,
    /// It has succeeded, but its instances have not been up for their watch time.
    Unproven,
    Pending(String),
    Failed(String),
}

impl<A: Admission> Controller for ProjectOperations<A> {
    const INTERVAL: Duration = OPERATION_TICK;
    type Purpose = Purpose;
    type Effect = Effect;
    type Report = (Task, Result<(), String>);

    fn inputs(&self, view: &View, _: Timestamp) -> Option<Inputs> {
        let version = view.state.records.version::<Operation>();
        (version.0 > 0).then(|| Inputs::default().value(version))
    }

    fn reconcile(&mut self, round: &mut Round<Self>) {
        let all = Operation::all(&round.view.state.records);
        let (running, ended): (Vec<_>, Vec<_>) = all.partition(|it| it.state() == State::Running);
        let is_running = |id: u64| running.iter().any(|it| it.id == id);
        self.watches.retain(|key, _| is_running(key.0));
        self.results.retain(|key, _| is_running(key.0));
        // Only one change of the records can succeed on this view.
        let mut has_written = false;
        for operation in running {
            round.wake.soon();
            if let Some((next, writes, mut steps)) =
                self.advance(round, operation).filter(|_| !has_written)
            {
                has_written = true;
                steps.push(Step::Records(Proto(writes)));
                round
                    .requests
                    .push_back((Request::Batch(steps), Purpose::Advance(Box::new(next))));
            }
        }
        let expired = prune(round, &ended);
        if !has_written && !expired.is_empty() {
            round
                .requests
                .push_back((Request::ChangeRecords(expired), Purpose::Other));
        }
    }

    fn answered(&mut self, round: &mut Round<Self>, purpose: Purpose, answer: Answer) {
        match purpose {
            Purpose::Advance(operation) => {
                let Answer::Batch(started) = answer else {
                    return;
                };
                if let Some(author) = operation.author.clone().filter(|_| !started.is_empty()) {
                    let versions = started.iter().map(|it| it.version.as_nanos()).collect();
                    let request = Request::ChangeServices(
                        Attribution {
                            author,
                            versions,
                            ..Attribution::default()
                        }
                        .into(),
                    );
                    round.requests.push_back((request, Purpose::Other));
                }
                round.effects.push(Effect::Advanced(operation));
            }
            Purpose::Remove(task) => {
                // A repeated request finds no stopped service.
                if let Answer::Refused(Refused::Service(why)) = answer
                    && !matches!(why, shoal_api::ServiceRefusal::NotFound(_))
                {
                    self.results.insert(task, Some(Err(why.to_string())));
                }
            }
            Purpose::Other => {}
        }
    }

    fn reported(&mut self, (task, result): Self::Report) {
        self.results.insert(task, Some(result));
    }

    fn reset(&mut self) -> Vec<Effect> {
        self.watches.clear();
        self.results.clear();
        Vec::new()
    }
}

impl<A: Admission> ProjectOperations<A> {
    /// A controller that follows nothing yet.
    pub fn new(admission: A) -> Self {
        ProjectOperations {
            admission,
            watches: BTreeMap::new(),
            results: BTreeMap::new(),
        }
    }

    /// The next state of an operation, and the writes and commands that lead to it. `None` while it waits.
    fn advance(
        &mut self,
        round: &mut Round<Self>,
        mut operation: Operation,
    ) -> Option<(Operation, Transaction, Vec<Step>)> {
        let progress = match operation.incarnation == round.view.state.incarnation().0 {
            true => self.progress(round, &mut operation),
            false => Progress::Failed(
                "the cluster was restored or recovered during the operation".to_owned(),
            ),
        };
        let (view, is_last) = (&round.view, operation.started() == operation.stages.len());
        let (deadline, position) = (operation.time(), operation.started().saturating_sub(1));
        let is_restored = operation.incarnation != view.state.incarnation().0;
        let stage = operation.stages.get_mut(position)?;
        let is_late = view.time >= stage.patience.map_or(deadline, Instant::from_nanos);
        let mut failure = match progress {
            Progress::Unproven | Progress::Pending(_) if !is_late => return None,
            Progress::Succeeded | Progress::Unproven => None,
            Progress::Pending(what) => Some(format!("timed out waiting for {what}")),
            Progress::Failed(why) => Some(format!("{why:.OPERATION_ERROR_BYTES$}")),
        };
        if stage.patience.is_some() && !is_restored {
            stage.overtaken = failure.take();
        }
        let (mut writes, mut steps) = (Transaction::new(&view.state.records), Vec::new());
        if failure.is_none() && !is_last {
            match self.start_next(round, &operation) {
                Ok(started) => (operation, writes, steps) = started,
                Err(why) => failure = Some(why),
            }
        }
        if failure.is_some() || is_last {
            operation.end(
                view,
                failure.as_ref().map_or(State::Finished, |_| State::Failed),
            );
            operation.error = failure;
        }
        writes.put(&Operation::key(operation.id), &operation);
        Some((operation, writes, steps))
    }

    /// Tries the next stage on a copy of the ledger, so that only a race can make the ledger refuse it.
    fn start_next(
        &self,
        round: &Round<Self>,
        operation: &Operation,
    ) -> Result<(Operation, Transaction, Vec<Step>), String> {
        let (state, mut next) = (&round.view.state, operation.clone());
        let mut writes = Transaction::new(&state.records);
        let steps = start(&mut next, &round.view, &mut writes).map_err(|it| it.to_string())?;
        let changes = Vec::from_iter(changes_of(&steps).cloned());
        if let Some(conflict) = self
            .admission
            .conflict(state, next.prefix.as_deref(), &changes)
        {
            return Err(conflict);
        }
        let mut now = Moment::new(round.view.time, round.calendar);
        now.level = state.level();
        state
            .stage(steps.clone(), now)
            .map_err(|(_, refused)| refused.to_string())?;
        Ok((next, writes, steps))
    }

    /// The state of the newest started stage. It records the results of the work on volumes in `operation`.
    fn progress(&mut self, round: &mut Round<Self>, operation: &mut Operation) -> Progress {
        let (id, position) = (operation.id, operation.started().checked_sub(1));
        let Some(stage) = position.map(|it| &mut operation.stages[it]) else {
            return Progress::Succeeded;
        };
        let (mut worst, mut deployments) = (Progress::Succeeded, Vec::new());
        for change in &stage.changes {
            deployments.extend(
                stage
                    .deployment(change, &round.view.state.services)
                    .map(|it| it.deployment),
            );
            if change.has_sites && change.action() == Action::Remove {
                worst = worst.max(removal(&round.view, &change.name));
            }
        }
        deployments.sort_unstable();
        deployments.dedup();
        for deployment in deployments {
            worst = worst.max(self.watch(round, id, deployment));
        }
        let mut is_working = false;
        for change in stage.changes.iter_mut().filter(|it| it.is_open_task()) {
            match self.work(round, id, change) {
                Some(result) => (change.is_done, change.message) = (true, result.err()),
                None => is_working = true,
            }
        }
        // A failed volume fails the stage only after the work on all other volumes has ended.
        let failed = stage
            .changes
            .iter()
            .filter(|it| it.has_failed())
            .find_map(|it| it.message.clone());
        match failed {
            _ if is_working => Progress::Pending("its volumes".to_owned()),
            Some(why) => Progress::Failed(why),
            None => worst,
        }
    }

    /// Writes to a volume or removes it, and returns the result once there is one.
    fn work(
        &mut self,
        round: &mut Round<Self>,
        id: u64,
        change: &Change,
    ) -> Option<Result<(), String>> {
        let task = (id, change.name.clone());
        let (volumes, sized) = (&round.view.state.services.volumes, change.sized_volumes());
        let is_gone = match &sized {
            Some(id) => volumes
                .stopped
                .get(id)
                .is_none_or(|it| it.number != change.known),
            None => volumes.named.get(&change.name).is_none(),
        };
        if change.action() == Action::Remove && is_gone {
            return Some(Ok(()));
        }
        if let Some(result) = self.results.get(&task) {
            return result.clone();
        }
        if change.action() == Action::Remove {
            // Send a separate request: in a batch, the ledger would not check if the volume is in
            // use.
            let named = || ServicesCommand::RemoveVolume(change.name.clone());
            let request =
                Request::ChangeServices(sized.map_or_else(named, ServicesCommand::DiscardStopped));
            round.requests.push_back((request, Purpose::Remove(task)));
        } else {
            self.results.insert(task.clone(), None);
            round.effects.push(Effect::WriteFiles(FileEdits {
                task,
                generation: change.known,
                stream: change.payload.clone(),
            }));
        }
        None
    }

    /// Judges a deployment by the rules of `--wait`.
    fn watch(&mut self, round: &Round<Self>, operation: u64, id: DeploymentId) -> Progress {
        let (services, now) = (&round.view.state.services, round.now);
        let Some(row) = services.deployment(id) else {
            return Progress::Succeeded;
        };
        let new = || Watch {
            detector: Detector::default(),
            began: now,
            succeeded: None,
        };
        let watch = self.watches.entry((operation, id)).or_insert_with(new);
        match &row.done {
            Done::Failed(why) => return Progress::Failed(format!("deployment {id} failed: {why}")),
            Done::Not if row.paused.is_some() || services.awaits_promotion(id) => {
                return Progress::Failed(format!("deployment {id} is paused"));
            }
            Done::Not => {}
            Done::Now | Done::All => _ = watch.succeeded.get_or_insert(now),
        }
        let rollouts = Vec::from_iter(progress::of_deployment(&round.view, row).into_values());
        let since_success = watch.succeeded.map_or(Duration::ZERO, |at| now.since(at));
        match watch
            .detector
            .observe(&rollouts, now.since(watch.began), since_success)
        {
            Stability::CrashLoop(why) => Progress::Failed(why),
            Stability::Stable if !row.runs() => Progress::Succeeded,
            Stability::Unproven if !row.runs() => Progress::Unproven,
            Stability::Stable | Stability::Unproven | Stability::Crashed(_) => {
                Progress::Pending(format!("deployment {id}"))
            }
        }
    }
}

fn removal(view: &View, name: &str) -> Progress {
    match view.state.records.get::<Rollout>(name) {
        None => Progress::Succeeded,
        Some(it) if it.is_removing => {
            Progress::Pending(format!("the removal of {name} from its sites"))
        }
        Some(_) => Progress::Failed(format!("{name} was applied again during its removal")),
    }
}

/// Deletes the ended operations that have expired or exceed the limit.
fn prune<A: Admission>(
    round: &mut Round<ProjectOperations<A>>,
    ended: &[Operation],
) -> Transaction {
    let mut writes = Transaction::new(&round.view.state.records);
    for (position, operation) in ended.iter().enumerate() {
        let keep = if operation.state() == State::Failed {
            FAILED_OPERATION_KEEP
        } else {
            OPERATION_KEEP
        };
        let left = (operation.time() + keep).since(round.view.time);
        match left.is_zero() || position + ENDED_OPERATIONS < ended.len() {
            true => writes.delete::<Operation>(&Operation::key(operation.id)),
            false => round.wake.at(round.now + left),
        }
    }
    writes
}
