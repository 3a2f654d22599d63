//! Status updates: minted, sent once they are on disk, sent again until the ledger has them.

use std::sync::Arc;
use std::time::Duration;

use shoal_api::framework::{RUNS_FRAMEWORK, SERVICES_FRAMEWORK};
use shoal_api::session::AgentMessage;
use shoal_api::task::Exit;
use shoal_api::{
    Fence, Plant, Reason, Room, Source, StatusUpdate, TaskKey, TaskState, Timestamp, UpdateId,
    limits as words,
};
use shoal_lanes::worker::is_lane_task;

use crate::agent::Agent;
use crate::checkpoint::{Record, Ticket};
use crate::io::Timer;
use crate::limits;
use crate::status::exit_message;

/// A status update that has no sequence number yet.
#[derive(Clone, Debug)]
pub(crate) struct Minted {
    state: TaskState,
    source: Source,
    at: Timestamp,
    reason: Option<Reason>,
    message: String,
    exit: Option<Exit>,
    id: Option<UpdateId>,
}

impl Minted {
    pub fn of(state: TaskState, source: Source, at: Timestamp) -> Minted {
        Minted {
            state,
            source,
            at,
            reason: None,
            message: String::new(),
            exit: None,
            id: None,
        }
    }

    /// The terminal update for the tasks of an executor that ended with `self`. `fault` is why the agent killed it.
    pub fn of_executor(&self, fault: Option<Reason>, at: Timestamp) -> Minted {
        let minted = |state, reason| Minted::of(state, Source::Agent, at).because(reason);
        match (fault, self.reason) {
            (Some(fault @ Reason::ExecutorReregistrationTimeout), _) => {
                minted(TaskState::Gone, fault)
                    .saying("Executor did not subscribe again after the agent had restarted")
            }
            (Some(fault), _) => {
                minted(TaskState::Failed, fault).saying("Executor did not subscribe in time")
            }
            (
                None,
                Some(
                    reason @ (Reason::ContainerLaunchFailed
                    | Reason::ContainerLimitationMemory(_)
                    | Reason::ContainerLimitationDisk(_)
                    | Reason::ContainerLimitationPort(_)
                    | Reason::ContainerPreempted
                    | Reason::AgentRestarted),
                ),
            ) => minted(self.state, reason).saying(&self.message),
            (None, _) => {
                let how = self.exit.map(exit_message::describe).unwrap_or_default();
                let how = match how.as_str() {
                    "" => "Executor terminated".to_owned(),
                    how => format!("Executor terminated: {how}"),
                };
                minted(TaskState::Failed, Reason::ExecutorTerminated).saying(&how)
            }
        }
    }

    /// Keeps the id that the task's executor chose.
    pub fn known_as(mut self, id: UpdateId) -> Minted {
        self.id = Some(id);
        self
    }

    pub fn state(&self) -> TaskState {
        self.state
    }

    /// Whether a shutdown or a reboot caused it.
    pub fn is_interruption(&self) -> bool {
        self.reason == Some(Reason::AgentRestarted)
    }

    pub fn message(&self) -> &str {
        &self.message
    }

    pub fn killed(mut self) -> Minted {
        self.state = TaskState::Killed;
        self
    }

    pub fn because(mut self, reason: Reason) -> Minted {
        self.reason = Some(reason);
        self
    }

    pub fn saying(mut self, message: &str) -> Minted {
        let end = message.floor_char_boundary(words::STATUS_MESSAGE_BYTES);
        self.message = message[..end].to_owned();
        self
    }

    pub fn exiting(mut self, exit: Exit) -> Minted {
        self.exit = Some(exit);
        self
    }

    fn numbered(self, task: &TaskKey, sequence: u64, id: UpdateId) -> StatusUpdate {
        StatusUpdate {
            task: task.clone(),
            sequence,
            id: self.id.unwrap_or(id),
            state: self.state,
            source: self.source,
            reason: self.reason,
            message: Arc::from(self.message),
            timestamp: self.at,
            exit: self.exit,
        }
    }
}

/// An update that was sent and not answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Flight {
    pub sequence: u64,
    pub wait: Duration,
}

/// Whether the first update of a task may still wait for the second.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Hold {
    Allowed,
    Over,
}

/// Whether a first update may wait, so that it shares a commit with TASK_RUNNING.
///
/// An external framework must acknowledge it before it gets the next one, which is faster while the process starts. The
/// run of a job is repeated elsewhere if its start is not reported.
fn may_hold(first: &StatusUpdate) -> bool {
    !first.state.is_terminal()
        && matches!(
            first.task.framework.as_str(),
            SERVICES_FRAMEWORK | RUNS_FRAMEWORK
        )
}

/// The answer to a command about a task that this agent does not know: it will never run here.
///
/// It lives no longer than the session, as the master repeats the command in the next one.
#[derive(Clone, Debug)]
pub(crate) struct Tombstone {
    pub update: StatusUpdate,
    pub fenced: Ticket,
    pub flight: Option<Flight>,
}

impl Agent {
    /// Makes an update out of it; it goes out once it is on disk.
    pub(crate) fn mint(&mut self, task: &TaskKey, mut minted: Minted) -> Ticket {
        minted.source = self.complete(task, minted.source);
        if minted.state.is_terminal() {
            minted.source = self.with_usage(task, minted.source);
        }
        let sequence = self.store[task].next_sequence();
        let id = UpdateId(self.update_dice.next_u128());
        let ticket = self.record(Record::Updated(minted.numbered(task, sequence, id)));
        let runtime = self.runtime.get_mut(task).expect("each task has a runtime");
        runtime.unwritten.push_back((sequence, ticket));
        self.store.wait_for(ticket, task);
        self.settle_lane_task(task);
        if self.config.plants.has(Plant::ReportBeforeCheckpoint) {
            self.send_head(task);
        }
        ticket
    }

    /// The highest update of a task that is on disk.
    pub(crate) fn written_sequence(&mut self, task: &TaskKey) -> u64 {
        let Some(runtime) = self.runtime.get_mut(task) else {
            return 0;
        };
        while runtime
            .unwritten
            .front()
            .is_some_and(|(_, ticket)| self.store.is_written(*ticket))
        {
            runtime.unwritten.pop_front();
        }
        match runtime.unwritten.front() {
            Some((sequence, _)) => sequence - 1,
            None => self.store[task].next_sequence() - 1,
        }
    }

    /// Sends a task's updates that are on disk, unless earlier ones await their confirmation.
    pub(crate) fn send_head(&mut self, task: &TaskKey) {
        self.send_updates(task, Hold::Allowed);
    }

    fn send_updates(&mut self, task: &TaskKey, hold: Hold) {
        let Some(connection) = self
            .session
            .open()
            .filter(|_| !is_lane_task(task) && !task.is_interim())
        else {
            return;
        };
        let mut written = self.written_sequence(task);
        if self.config.plants.has(Plant::ReportBeforeCheckpoint) {
            written = u64::MAX;
        }
        let Some(standing) = self.store.get(task) else {
            return;
        };
        let Some(head) = standing.pending.front().filter(|u| u.sequence <= written) else {
            return;
        };
        let spec = standing.spec();
        if spec.local_run().is_some() {
            // The ledger hears of it by its pin.
            return;
        }
        let runtime = self.runtime.get_mut(task).expect("each task has a runtime");
        if runtime.flight.is_some_and(|f| f.sequence >= head.sequence) {
            return;
        }
        // The updates of executors and of pins can be long and many.
        let goes_alone = runtime.hosted || spec.local_job().is_some();
        let ready = standing
            .pending
            .iter()
            .take_while(|u| u.sequence <= written);
        let mut ready: Vec<StatusUpdate> = ready
            .take(if goes_alone { 1 } else { usize::MAX })
            .cloned()
            .collect();
        let sequence = ready.last().map_or(head.sequence, |last| last.sequence);
        if hold == Hold::Allowed && sequence == 1 && !goes_alone && may_hold(head) {
            let timer = Timer::Resend(task.clone());
            if !self.io.timers.is_set(&timer) {
                self.io.timers.set(timer, self.io.now + limits::START_HOLD);
            }
            return;
        }
        runtime.flight = Some(Flight {
            sequence,
            wait: limits::RESEND_FIRST,
        });
        self.io.counters.updates_sent += ready.len() as u64;
        let message = match ready.len() {
            1 => AgentMessage::Update(ready.remove(0)),
            _ => AgentMessage::Updates(ready),
        };
        self.io.send(connection, message);
        self.io
            .schedule(Timer::Resend(task.clone()), limits::RESEND_FIRST);
    }

    /// A new session: what its hello carried is under way, everything else that waits goes out.
    pub(crate) fn send_all(&mut self, reported: &[(TaskKey, u64)]) {
        for runtime in self.runtime.values_mut() {
            runtime.flight = None;
        }
        let again = self.io.now + limits::RESEND_FIRST;
        for (task, sequence) in reported {
            let Some(runtime) = self.runtime.get_mut(task) else {
                continue;
            };
            runtime.flight = Some(Flight {
                sequence: *sequence,
                wait: limits::RESEND_FIRST,
            });
            self.io.timers.set(Timer::Resend(task.clone()), again);
        }
        let waiting: Vec<TaskKey> = self
            .store
            .tasks
            .iter()
            .filter(|(_, standing)| !standing.pending.is_empty())
            .map(|(task, _)| task.clone())
            .collect();
        for task in waiting {
            self.send_updates(&task, Hold::Over);
        }
    }

    /// An update had no answer for too long, or has been held long enough.
    pub(crate) fn resend(&mut self, task: &TaskKey) {
        let Some(connection) = self.session.open() else {
            return;
        };
        let (flight, update) = if let Some(tombstone) = self.tombstones.get_mut(task) {
            (&mut tombstone.flight, &tombstone.update)
        } else {
            let Some(runtime) = self.runtime.get_mut(task) else {
                return;
            };
            let Some(head) = self.store[task].pending.front() else {
                return;
            };
            (&mut runtime.flight, head)
        };
        let Some(flight) = flight else {
            return self.send_updates(task, Hold::Over);
        };
        // The unanswered message may have carried more than the head; from here on it is the head alone.
        flight.sequence = update.sequence;
        flight.wait = (flight.wait * 2).min(limits::RESEND_MAX);
        let again = self.io.now + flight.wait;
        let message = AgentMessage::Update(update.clone());
        self.io.timers.set(Timer::Resend(task.clone()), again);
        self.io.counters.updates_sent += 1;
        self.io.counters.updates_resent += 1;
        self.io.send(connection, message);
    }

    /// The ledger has a task's updates up to this one.
    pub(crate) fn update_durable(&mut self, task: &TaskKey, sequence: u64) {
        self.drop_tombstone(task);
        let Some(standing) = self.store.get(task) else {
            return;
        };
        let news = standing
            .pending
            .front()
            .is_some_and(|u| u.sequence <= sequence);
        if !news {
            return;
        }
        self.record(Record::Durable {
            task: task.clone(),
            sequence,
        });
        let runtime = self.runtime.get_mut(task).expect("each task has a runtime");
        if runtime.flight.is_some_and(|f| f.sequence <= sequence) {
            runtime.flight = None;
            self.io.timers.stop(&Timer::Resend(task.clone()));
        }
        // Masters do not restart a standby's process, so its agent does, whether or not they have the update.
        if !self.is_standby(task) {
            self.heard_of(task, sequence);
        }
        self.send_head(task);
    }

    /// Answers the kill of a task that is not here.
    pub(crate) fn bury(&mut self, fence: Fence, task: &TaskKey) {
        if self.tombstones.contains_key(task) {
            return;
        }
        if self.tombstones.len() >= limits::TOMBSTONES {
            self.tombstones.pop_first();
        }
        let fenced = self.record(Record::Fenced(fence));
        let minted = Minted::of(TaskState::Killed, Source::Agent, self.timestamp())
            .because(Reason::TaskKilledDuringLaunch)
            .saying("the task was killed before it reached its agent");
        self.put_tombstone(task, minted, fenced);
        self.store.wait_for(fenced, task);
    }

    /// The update that rejects a launch, if the agent cannot start tasks.
    pub(crate) fn no_room(&self) -> Option<Minted> {
        let why = match self.admission() {
            Room::Free => return None,
            Room::ShuttingDown => "the agent's machine is shutting down",
            Room::Full => "the agent's disk is full: it starts no tasks until space is freed",
            Room::ReadOnly => {
                "the agent's disk is not writable: it starts no tasks until that is fixed"
            }
        };
        let minted = Minted::of(TaskState::Dropped, Source::Agent, self.timestamp())
            .because(Reason::ContainerLaunchFailed)
            .saying(why);
        Some(minted)
    }

    /// Answers the launch of a task that never will be one here. The answer waits for nothing: a later life
    /// that lacks this fence opens a session first, whose fence is higher.
    pub(crate) fn turn_away(&mut self, fence: Fence, task: &TaskKey, minted: Minted) {
        if self.tombstones.len() >= limits::TOMBSTONES {
            self.tombstones.pop_first();
        }
        self.record(Record::Fenced(fence));
        self.put_tombstone(task, minted, Ticket(0));
        self.send_tombstone(task);
    }

    fn put_tombstone(&mut self, task: &TaskKey, minted: Minted, fenced: Ticket) {
        let id = UpdateId(self.update_dice.next_u128());
        let tombstone = Tombstone {
            update: minted.numbered(task, 1, id),
            fenced,
            flight: None,
        };
        self.tombstones.insert(task.clone(), tombstone);
    }

    /// Sends the answer to the kill of a task that is not here, once the kill's fence is on disk.
    pub(crate) fn send_tombstone(&mut self, task: &TaskKey) {
        let (Some(connection), Some(tombstone)) =
            (self.session.open(), self.tombstones.get_mut(task))
        else {
            return;
        };
        if !self.store.is_written(tombstone.fenced) || tombstone.flight.is_some() {
            return;
        }
        tombstone.flight = Some(Flight {
            sequence: 1,
            wait: limits::RESEND_FIRST,
        });
        let message = AgentMessage::Update(tombstone.update.clone());
        self.io.counters.updates_sent += 1;
        self.io.send(connection, message);
        self.io
            .schedule(Timer::Resend(task.clone()), limits::RESEND_FIRST);
    }

    pub(crate) fn drop_tombstone(&mut self, task: &TaskKey) {
        if self.tombstones.remove(task).is_some() {
            self.io.timers.stop(&Timer::Resend(task.clone()));
        }
    }
}
