//! Connects the streams of placers to the agent's worker, adds output to results, and removes lane sandboxes.

use std::collections::{BTreeMap, VecDeque};
use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use shoal_agent::{Agent, Input};
use shoal_api::session::FileRead;
use shoal_api::task::Assignment;
use shoal_api::{AgentId, ContainerId, TaskKey};
use shoal_lanes::StreamId;
use shoal_lanes::limits::OUTPUT_BYTES;
use shoal_lanes::message::{Outcome, Reply, Request};
use shoal_lanes::worker::{self, LaneView};
use tokio::sync::{mpsc, watch};

use super::sandbox::layout::Sandboxes;
use crate::limits;

/// A reply, and the task whose output belongs in it.
type Outgoing = (Reply, Option<TaskKey>);

/// The lanes of an agent. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Lanes {
    /// One entry per pin. It changes with every task.
    pub view: watch::Receiver<Vec<LaneView>>,
    events: mpsc::Sender<Event>,
    streams: Arc<AtomicU64>,
    sandboxes: Sandboxes,
}

/// An input for the worker. An opened stream brings the channel for its replies.
#[derive(Debug)]
pub struct Event(worker::Input, Option<mpsc::Sender<Outgoing>>);

impl Lanes {
    /// The pin to authorize a caller against: the lane's current pin, or else one that is being killed.
    pub fn pin(&self, lane: &str) -> Option<Arc<Assignment>> {
        let view = self.view.borrow();
        let pins = view.iter().filter(|pin| &*pin.lane == lane);
        let best = pins.max_by_key(|pin| (!pin.is_retired, pin.pin.key.launch));
        best.map(|best| Arc::clone(&best.pin))
    }

    /// Opens a stream to the worker for a caller that may use this pin.
    ///
    /// Dropping the sender closes the stream. The receiver ends when the worker closes it or the agent stops.
    pub fn open(
        &self,
        pin: Arc<Assignment>,
        caller: &str,
    ) -> (mpsc::Sender<Request>, mpsc::Receiver<Reply>) {
        let stream = StreamId(self.streams.fetch_add(1, Ordering::Relaxed));
        let (requests, mut requested) = mpsc::channel(limits::LANE_HANDOVER);
        let (replies, replied) = mpsc::channel(limits::LANE_HANDOVER);
        let (outbox, outgoing) = mpsc::channel(limits::LANE_REPLIES);
        let (events, caller) = (self.events.clone(), Arc::from(caller));
        tokio::spawn(forward(
            self.sandboxes.clone(),
            pin.agent,
            outgoing,
            replies,
        ));
        tokio::spawn(async move {
            let opened = worker::Input::Opened {
                stream,
                pin,
                caller,
            };
            events.send(Event(opened, Some(outbox))).await?;
            while let Some(message) = requested.recv().await {
                let input = worker::Input::Message { stream, message };
                events.send(Event(input, None)).await?;
            }
            events
                .send(Event(worker::Input::Closed { stream }, None))
                .await
        });
        (requests, replied)
    }
}

/// Passes the worker's replies on in order.
async fn forward(
    sandboxes: Sandboxes,
    agent: AgentId,
    mut outgoing: mpsc::Receiver<Outgoing>,
    replies: mpsc::Sender<Reply>,
) -> Option<()> {
    loop {
        let reply = match outgoing.recv().await? {
            (Reply::Finished(mut finished), Some(task)) => {
                let sandboxes = sandboxes.clone();
                let read = tokio::task::spawn_blocking(move || {
                    add_output(&sandboxes, agent, &task, &mut finished.outcome);
                    finished
                });
                Reply::Finished(read.await.ok()?)
            }
            (reply, _) => reply,
        };
        replies.send(reply).await.ok()?;
    }
}

/// Adds the end of a task's stdout and stderr. A file that cannot be read counts as empty.
fn add_output(sandboxes: &Sandboxes, agent: AgentId, task: &TaskKey, outcome: &mut Outcome) {
    let length = u32::try_from(OUTPUT_BYTES).expect("the limit is small");
    for (file, bytes) in [
        ("stdout", &mut outcome.stdout),
        ("stderr", &mut outcome.stderr),
    ] {
        let read = |offset| {
            let read = FileRead {
                request: 0,
                task: task.clone(),
                file: Arc::from(file),
                offset,
                length,
            };
            sandboxes.read(Some(agent), &read, true).ok()
        };
        let tail = read(0).and_then(|head| match head.size.saturating_sub(length.into()) {
            0 => Some(head),
            offset => read(offset),
        });
        if let Some(tail) = tail {
            outcome.is_truncated |= tail.offset > 0;
            *bytes = tail.bytes.to_vec();
        }
    }
}

/// The agent loop's side of [`Lanes`].
#[derive(Debug)]
pub struct LaneStreams {
    /// What the streams received.
    pub events: mpsc::Receiver<Event>,
    view: watch::Sender<Vec<LaneView>>,
    outboxes: BTreeMap<StreamId, mpsc::Sender<Outgoing>>,
    sandboxes: Sandboxes,
    /// The forgotten tasks whose sandboxes are kept, oldest first.
    kept: VecDeque<TaskKey>,
}

impl LaneStreams {
    /// Returns the event loop's side and the API's side.
    pub fn new(sandboxes: &Sandboxes) -> (LaneStreams, Lanes) {
        let (sender, events) = mpsc::channel(limits::EVENTS);
        let (view, viewer) = watch::channel(Vec::new());
        let streams = LaneStreams {
            events,
            view,
            outboxes: BTreeMap::new(),
            sandboxes: sandboxes.clone(),
            kept: VecDeque::new(),
        };
        let lanes = Lanes {
            view: viewer,
            events: sender,
            streams: Arc::default(),
            sandboxes: sandboxes.clone(),
        };
        (streams, lanes)
    }

    /// The agent's inputs for an event and for those that wait behind it.
    pub fn admit(&mut self, first: Event) -> Vec<Input> {
        let more = std::iter::from_fn(|| self.events.try_recv().ok());
        let events = std::iter::once(first).chain(more.take(limits::EVENTS_AT_ONCE));
        let admit = |Event(input, outbox)| {
            match &input {
                worker::Input::Opened { stream, .. } => {
                    self.outboxes.extend(outbox.map(|outbox| (*stream, outbox)));
                }
                worker::Input::Closed { stream } => drop(self.outboxes.remove(stream)),
                worker::Input::Message { .. } => {}
            }
            Input::Lane(input)
        };
        events.map(admit).collect()
    }

    /// Performs an output. Returns the agent's input if the stream's reader is gone or too slow.
    pub fn perform(&mut self, output: worker::Output) -> Option<Input> {
        match output {
            worker::Output::Send {
                stream,
                message,
                output_of,
            } => {
                let outbox = self.outboxes.get(&stream)?;
                outbox.try_send((message, output_of)).err()?;
                self.outboxes.remove(&stream);
                Some(Input::Lane(worker::Input::Closed { stream }))
            }
            worker::Output::Close { stream } => {
                self.outboxes.remove(&stream);
                None
            }
        }
    }

    /// Publishes the view if it has changed.
    pub fn show(&self, agent: &Agent) {
        let view = agent.lanes();
        if *self.view.borrow() != view {
            self.view.send_replace(view);
        }
    }

    /// Removes the oldest sandboxes of lane tasks. The sweep by age would keep millions of them for days.
    pub fn forget(&mut self, agent: Option<AgentId>, task: &TaskKey) {
        let Some(agent) = agent.filter(|_| worker::is_lane_task(task)) else {
            return;
        };
        self.kept.push_back(task.clone());
        if self.kept.len() < limits::LANE_SANDBOXES {
            return;
        }
        let old: Vec<TaskKey> = self.kept.drain(..limits::LANE_SANDBOXES / 8).collect();
        let sandboxes = self.sandboxes.clone();
        tokio::task::spawn_blocking(move || {
            for task in old {
                let sandbox = sandboxes.path(agent, &task, ContainerId::of(agent, task.launch));
                // The sweep by age retries whatever fails here.
                let _retried = shoal_file_tree::remove_tree(&sandbox);
                let _retried = fs::remove_file(sandbox.with_file_name("latest"));
                for empty in sandbox.ancestors().skip(1).take(2) {
                    let _retried = fs::remove_dir(empty);
                }
            }
        });
    }
}
