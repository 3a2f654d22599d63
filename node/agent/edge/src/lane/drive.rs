//! Drives one placer: that of one caller in one lane.

use std::collections::BTreeMap;
use std::sync::Arc;

use hyper_util::rt::TokioIo;
use shoal_api::member::{Member, MemberStatus};
use shoal_api::{Instant, NodeId};
use shoal_gossip_shell::tags;
use shoal_host::telemetry::metrics::{catalogue, counter, histogram};
use shoal_lanes::limits::IDLE;
use shoal_lanes::message::{BatchId, Fate, Reply, Request};
use shoal_lanes::placer::{Batch, Input, Output, TaskResult};
use shoal_lanes::{Placer, StreamId};
use tokio::io::BufReader;
use tokio::sync::{OwnedSemaphorePermit, mpsc, watch};

use crate::lane::dial::{DialError, Dialer, failed};
use crate::lane::{frames, limits};

/// An event of a batch. Its channel closes after the last one.
#[derive(Debug)]
pub enum Progress {
    /// The process of a task is running. This is skipped for a caller that reads slowly.
    Started {
        /// The task's position in the batch.
        index: u32,
        /// Its agent.
        node: NodeId,
    },
    /// The final result of a task.
    Result(TaskResult),
}

/// A request from a handler.
#[derive(Debug)]
pub enum Command {
    Submit(Batch, mpsc::Sender<Progress>, OwnedSemaphorePermit),
    Cancel(BatchId),
}

/// The live members that announce a lane.
pub fn workers<'a>(members: &'a [Member], lane: &'a str) -> impl Iterator<Item = &'a Member> {
    members.iter().filter(move |member| {
        matches!(member.status, MemberStatus::Alive | MemberStatus::Suspect)
            && tags::may_have_lane(member, lane)
    })
}

/// A placer with its streams and callers.
#[derive(Debug)]
pub struct Drive {
    lane: Arc<str>,
    dialer: Dialer,
    placer: Placer,
    origin: tokio::time::Instant,
    members: watch::Receiver<Arc<[Member]>>,
    streams: BTreeMap<StreamId, mpsc::Sender<Request>>,
    batches: BTreeMap<BatchId, (mpsc::Sender<Progress>, OwnedSemaphorePermit)>,
    inbox: mpsc::Receiver<Input>,
    to_inbox: mpsc::Sender<Input>,
}

impl Drive {
    pub fn new(lane: Arc<str>, dialer: Dialer, members: watch::Receiver<Arc<[Member]>>) -> Drive {
        let (to_inbox, inbox) = mpsc::channel(limits::INBOX);
        let seed = u64::from_le_bytes(shoal_pki::token::random());
        Drive {
            lane,
            dialer,
            placer: Placer::new(Instant::ZERO, seed),
            origin: tokio::time::Instant::now(),
            members,
            streams: BTreeMap::new(),
            batches: BTreeMap::new(),
            inbox,
            to_inbox,
        }
    }

    /// Runs until it is idle and `retire` returns true, or until the gossip ends.
    pub async fn run(
        mut self,
        mut commands: mpsc::Receiver<Command>,
        retire: impl Fn(&mpsc::Receiver<Command>) -> bool,
    ) {
        self.refresh();
        let mut used = self.origin;
        loop {
            let deadline = self.placer.next_deadline();
            let deadline = deadline.map(|at| self.origin + at.since(Instant::ZERO));
            let is_idle = self.batches.is_empty() && self.placer.is_idle();
            tokio::select! {
                biased;
                changed = self.members.changed() => match changed {
                    Ok(()) => self.refresh(),
                    Err(_) => return,
                },
                () = tokio::time::sleep_until(deadline.unwrap_or(used)), if deadline.is_some() => {
                    self.step(Input::Wake);
                }
                Some(input) = self.inbox.recv() => self.step(input),
                Some(command) = commands.recv() => {
                    used = tokio::time::Instant::now();
                    self.obey(command);
                }
                () = tokio::time::sleep_until(used + IDLE), if is_idle => {
                    if retire(&commands) {
                        return;
                    }
                }
            }
        }
    }

    fn obey(&mut self, command: Command) {
        match command {
            Command::Submit(batch, progress, permit) => {
                self.batches.insert(batch.id, (progress, permit));
                self.step(Input::Submit(batch));
            }
            Command::Cancel(batch) => self.step(Input::Cancel(batch)),
        }
    }

    fn refresh(&mut self) {
        let members = Arc::clone(&self.members.borrow_and_update());
        let ids = workers(&members, &self.lane).map(|it| it.id).collect();
        self.step(Input::Workers(ids));
    }

    fn step(&mut self, input: Input) {
        let now = Instant::ZERO + self.origin.elapsed();
        self.placer.step(now, input);
        while let Some(output) = self.placer.poll_output() {
            if let Some(input) = self.perform(output) {
                self.placer.step(now, input);
            }
        }
    }

    fn perform(&mut self, output: Output) -> Option<Input> {
        match output {
            Output::Dial { stream, to } => return self.dial(stream, to),
            Output::Send { stream, message } => {
                // A stream that has ended reports its own cause.
                let error = self.streams.get(&stream)?.try_send(message).err()?;
                self.streams.remove(&stream);
                let why = "the agent does not read its stream".to_owned();
                let is_full = matches!(error, mpsc::error::TrySendError::Full(_));
                return is_full.then_some(Input::Closed { stream, why });
            }
            Output::Close { stream } => drop(self.streams.remove(&stream)),
            Output::Refused { batch, .. } | Output::Done(batch) => {
                drop(self.batches.remove(&batch))
            }
            Output::Started { attempt, node } => {
                let (progress, _) = self.batches.get(&attempt.batch)?;
                if progress.capacity() > limits::UNREAD_RESULTS {
                    let index = attempt.index;
                    progress.try_send(Progress::Started { index, node }).ok()?;
                }
            }
            Output::Retrying(_) => {}
            Output::Result(result) => {
                count(&result);
                let batch = result.attempt.batch;
                let (progress, _) = self.batches.get(&batch)?;
                progress.try_send(Progress::Result(result)).err()?;
                self.batches.remove(&batch);
                return Some(Input::Cancel(batch));
            }
        }
        None
    }

    fn dial(&mut self, stream: StreamId, to: NodeId) -> Option<Input> {
        let members = Arc::clone(&self.members.borrow());
        let Ok(at) = members.binary_search_by_key(&to, |member| member.id) else {
            let why = "the agent has left the cluster".to_owned();
            return Some(Input::Closed { stream, why });
        };
        let (sender, requests) = mpsc::channel(limits::OUTBOX);
        self.streams.retain(|_, sender| !sender.is_closed());
        self.streams.insert(stream, sender);
        let (dialer, lane) = (self.dialer.clone(), Arc::clone(&self.lane));
        let inbox = self.to_inbox.clone();
        tokio::spawn(async move {
            let carried = carry(&dialer, (&members[at], &lane), stream, requests, &inbox).await;
            let DialError { why, is_rejection } = carried.err()?;
            let input = match is_rejection {
                true => Input::Rejected { stream, why },
                false => Input::Closed { stream, why },
            };
            inbox.send(input).await.ok()
        });
        None
    }
}

/// Opens a stream and moves its messages until the placer closes it, or it breaks.
async fn carry(
    dialer: &Dialer,
    (agent, lane): (&Member, &str),
    stream: StreamId,
    requests: mpsc::Receiver<Request>,
    inbox: &mpsc::Sender<Input>,
) -> Result<(), DialError> {
    let socket = TokioIo::new(dialer.stream(agent, lane).await?);
    let (reader, writer) = tokio::io::split(socket);
    let mut reader = BufReader::new(reader);
    let broke = |error| failed(format!("the connection broke: {error}"));
    let receive = async {
        loop {
            let bytes = frames::read(&mut reader).await.map_err(broke)?;
            let Some(message) = Reply::from_bytes(&bytes).map_err(failed)? else {
                continue;
            };
            if inbox
                .send(Input::Message { stream, message })
                .await
                .is_err()
            {
                return Ok(());
            }
        }
    };
    tokio::select! {
        received = receive => received,
        sent = frames::write_all(writer, requests, Request::into_bytes) => sent.map_err(broke),
    }
}

fn count(result: &TaskResult) {
    let label = match result.outcome.fate() {
        Fate::Ended => "ended",
        Fate::NotStarted => "not_started",
        Fate::Unknown => "unknown",
    };
    counter(&catalogue::LANE_TASKS, &[label]).increment(1);
    if result.node.is_some() {
        histogram(&catalogue::LANE_WAIT, &[]).record(result.waited);
    }
}
