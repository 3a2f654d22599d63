//! The operator's host submits batches to every lane, over the simulated network.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use shoal_api::session::AgentMessage;
use shoal_api::task::Assignment;
use shoal_api::{NodeId, TaskKey};
use shoal_lanes::message::{Reply, Work};
use shoal_lanes::placer::{Batch, Input, Output};
use shoal_lanes::{LaneRecord, Placer, StreamId, limits, worker};

use super::Phase;
use crate::cluster::operator::DESK;
use crate::cluster::{Cluster, Driver, Event, MASTERS, Packet};
use crate::lanes::checks::Checks;
use crate::network::{Host, Side, StreamNumber};

/// How often the placers are woken.
const TICK: Duration = Duration::from_millis(100);
/// The chance per mille that a lane gets a batch in one tick.
const BATCHES: u16 = 20;

/// The placers of all lanes, and what the invariants of lanes remember.
#[derive(Debug, Default)]
pub(in crate::cluster) struct LaneClients {
    pub(in crate::cluster) checks: Checks,
    placers: BTreeMap<Arc<str>, Placer>,
    /// The lane of each open stream, and its placer's id for the stream.
    streams: BTreeMap<StreamNumber, (Arc<str>, StreamId)>,
    /// The slots of each pin, from its launch until its agent reports its end.
    slots: BTreeMap<TaskKey, u32>,
    /// The lanes in which a task has succeeded.
    pub(super) succeeded: BTreeSet<Arc<str>>,
}

impl LaneClients {
    fn stream(&self, lane: &str, id: StreamId) -> Option<StreamNumber> {
        let mut all = self.streams.iter();
        let found = all.find(|(_, own)| *own.0 == *lane && own.1 == id);
        found.map(|(number, _)| *number)
    }

    /// An agent has received a task from a master.
    pub(in crate::cluster) fn launched(&mut self, task: &Assignment) {
        if let Some(pin) = task.spec.lane_pin() {
            self.slots.insert(task.key.clone(), pin.slots);
        }
    }
}

impl Cluster {
    /// Wakes the placers and submits batches. After the faults, a lane gets batches until one of its tasks succeeds.
    pub(in crate::cluster) fn operate_lanes(&mut self) {
        let now = self.queue.now();
        self.queue.push(now + TICK, Event::Operate(Driver::Lanes));
        self.lanes.checks.now = now;
        let placers = self.lanes.placers.iter();
        let due = placers.filter(|(_, it)| it.next_deadline().is_some_and(|at| at <= now));
        let mut inputs: Vec<_> = due.map(|(lane, _)| (lane.clone(), Input::Wake)).collect();
        let (Some(whole), state) = (&mut self.whole, &self.newest.1) else {
            return;
        };
        for (lane, _) in state.records.list::<LaneRecord>() {
            let is_wanted = whole.phase == Phase::Operating || !self.lanes.succeeded.contains(lane);
            let rng = &mut whole.rng;
            if !is_wanted || !rng.chance(BATCHES) {
                continue;
            }
            let lane: Arc<str> = Arc::from(lane);
            let pins = state.lane_pins().remove(&lane).unwrap_or_default();
            let agents =
                (pins.iter()).filter_map(|pin| state.offers.agent(pin.row.assignment.agent));
            let workers = agents.map(|row| row.info.node).collect();
            let batch = Batch {
                id: rng.next_u128().into(),
                count: 1 + rng.below(4) as u32,
                work: Work {
                    arguments: vec![format!("{} 0 0", rng.below(4_000))],
                    is_shell: true,
                    ..Work::default()
                },
                key: None,
                retries: 0,
                wait: limits::WAIT,
            };
            (self.lanes.checks.open).insert(batch.id, (0..batch.count).collect());
            let placer = self.lanes.placers.entry(lane.clone());
            placer.or_insert_with(|| Placer::new(now, rng.next_u64()));
            inputs.push((lane.clone(), Input::Workers(workers)));
            inputs.push((lane, Input::Submit(batch)));
        }
        for (lane, input) in inputs {
            self.step_placer(&lane, input);
        }
    }

    fn step_placer(&mut self, lane: &Arc<str>, input: Input) {
        self.note(format_args!("lane {lane}: {input:?}"));
        let now = self.queue.now();
        if let Some(placer) = self.lanes.placers.get_mut(lane) {
            placer.step(now, input);
        }
        while let Some(output) = (self.lanes.placers.get_mut(lane)).and_then(Placer::poll_output) {
            match output {
                Output::Dial { stream, to } => self.dial_worker(lane, stream, to),
                Output::Send { stream, message } => {
                    if let Some(stream) = self.lanes.stream(lane, stream) {
                        self.send_stream(
                            stream,
                            Side::Dialler,
                            Packet::ToWorker(Box::new(message)),
                        );
                    }
                }
                Output::Close { stream } => {
                    if let Some(stream) = self.lanes.stream(lane, stream) {
                        self.lanes.streams.remove(&stream);
                        self.close_stream(stream, Side::Dialler);
                    }
                }
                Output::Refused { refusal, .. } => panic!("a batch was refused: {refusal:?}"),
                Output::Started { .. } => {}
                Output::Retrying(result) => self.lanes.checks.reported(&result),
                Output::Result(result) => {
                    self.lanes.checks.reported(&result);
                    self.lanes.checks.concluded(result.attempt);
                    if result.outcome.is_success() {
                        self.lanes.checks.count("succeeded");
                        self.lanes.succeeded.insert(lane.clone());
                    }
                }
                Output::Done(batch) => self.lanes.checks.done(batch),
            }
        }
    }

    /// An agent that is down or cut off does not answer, and the placer's timeout closes the stream.
    fn dial_worker(&mut self, lane: &Arc<str>, id: StreamId, to: NodeId) {
        let position = self.agents.iter().position(|agent| agent.node == to);
        let host = Host(MASTERS + position.expect("workers are agents"));
        if self.hosts.get(host).up && self.network.is_connected(DESK, host) {
            let stream = self.network.open(self.queue.now(), DESK, host);
            self.lanes.streams.insert(stream, (lane.clone(), id));
            self.send_stream(stream, Side::Dialler, Packet::OpenLane(lane.clone()));
        }
    }

    pub(in crate::cluster) fn open_lane(&mut self, host: Host, stream: StreamNumber, lane: &str) {
        let agent = self.agents[host.0 - MASTERS].machine.iter();
        let pins = agent
            .flat_map(|it| it.lanes())
            .filter(|it| *it.lane == *lane);
        let Some(view) = pins.max_by_key(|view| !view.is_retired) else {
            return self.close_stream(stream, Side::Listener);
        };
        let opened = worker::Input::Opened {
            stream: StreamId(stream.0),
            pin: view.pin,
            caller: Arc::from("operator"),
        };
        self.step_agent(host, shoal_agent::Input::Lane(opened));
    }

    pub(in crate::cluster) fn worker_output(&mut self, output: worker::Output) {
        match output {
            worker::Output::Send {
                stream, message, ..
            } => {
                let packet = Packet::ToPlacer(Box::new(message));
                self.send_stream(StreamNumber(stream.0), Side::Listener, packet);
            }
            worker::Output::Close { stream } => {
                self.close_stream(StreamNumber(stream.0), Side::Listener);
            }
        }
    }

    pub(in crate::cluster) fn placer_receives(&mut self, stream: StreamNumber, message: Reply) {
        if let Some((lane, stream)) = self.lanes.streams.get(&stream).cloned() {
            self.step_placer(&lane, Input::Message { stream, message });
        }
    }

    /// One end of a stream between a placer and an agent learns that it has closed.
    pub(in crate::cluster) fn lane_stream_lost(&mut self, host: Host, stream: StreamNumber) {
        if host != DESK {
            let stream = StreamId(stream.0);
            self.step_agent(
                host,
                shoal_agent::Input::Lane(worker::Input::Closed { stream }),
            );
        } else if let Some((lane, stream)) = self.lanes.streams.remove(&stream) {
            let why = "the connection was reset".to_owned();
            self.step_placer(&lane, Input::Closed { stream, why });
        }
    }

    /// A keeper has started a process.
    pub(in crate::cluster) fn check_lane_slots(&mut self, host: Host, task: &Assignment) {
        if let Some(lane_task) = task.spec.lane_task() {
            let slots = self.lanes.slots.get(&lane_task.pin).copied();
            let keeper = &self.agents[host.0 - MASTERS].keeper;
            self.lanes.checks.spawned(task, keeper, slots);
        }
    }

    /// An agent sends a message to a master. The end of a pin frees its slots.
    pub(in crate::cluster) fn check_freed_slots(&mut self, host: Host, message: &AgentMessage) {
        if let Some(update) = message.updates().last()
            && update.state.is_terminal()
            && self.lanes.slots.remove(&update.task).is_some()
        {
            let keeper = &self.agents[host.0 - MASTERS].keeper;
            self.lanes.checks.freed(&update.task, keeper);
        }
    }

    /// Reports a lane in which no task has succeeded since the faults, or a batch without a result.
    pub(super) fn stuck_lane(&self) -> Option<String> {
        let mut lanes = self.newest.1.records.list::<LaneRecord>();
        if let Some((lane, _)) = lanes.find(|(lane, _)| !self.lanes.succeeded.contains(*lane)) {
            return Some(format!("no task of the lane {lane} succeeds"));
        }
        let (batch, tasks) = self.lanes.checks.open.first_key_value()?;
        Some(format!("batch {batch} has no results for {tasks:?}"))
    }
}
