//! Tests of the placer's decisions. The simulator covers its interplay with agents.

use std::time::Duration;

use shoal_api::ring::Ring;

use super::*;
use crate::message::{Query, Work};

struct Rig {
    placer: Placer,
    now: Instant,
    streams: BTreeMap<NodeId, StreamId>,
    sent: Vec<(NodeId, Request)>,
    results: Vec<TaskResult>,
}

fn id() -> BatchId {
    BatchId::from(7)
}

fn batch(count: u32) -> Batch {
    Batch {
        id: id(),
        count,
        work: Work::default(),
        key: None,
        retries: 0,
        wait: limits::WAIT,
    }
}

impl Rig {
    fn new(agents: u128, batch: Batch) -> Rig {
        let mut rig = Rig {
            placer: Placer::new(Instant::ZERO, 1),
            now: Instant::ZERO,
            streams: BTreeMap::new(),
            sent: Vec::new(),
            results: Vec::new(),
        };
        rig.step(Input::Workers((0..agents).map(NodeId).collect()));
        rig.step(Input::Submit(batch));
        rig
    }

    fn step(&mut self, input: Input) {
        self.placer.step(self.now, input);
        while let Some(output) = self.placer.poll_output() {
            if let Output::Dial { stream, to } = output {
                self.streams.insert(to, stream);
            } else if let Output::Send { stream, message } = output {
                let (node, _) = self
                    .streams
                    .iter()
                    .find(|(_, own)| **own == stream)
                    .unwrap();
                self.sent.push((*node, message));
            } else if let Output::Result(result) = output {
                self.results.push(result);
            }
        }
    }

    fn wait(&mut self, time: Duration) {
        let end = self.now + time;
        while let Some(at) = self.placer.next_deadline().filter(|at| *at <= end) {
            self.now = self.now.max(at);
            self.step(Input::Wake);
        }
        self.now = end;
    }

    fn reply(&mut self, node: NodeId, message: Reply) {
        let stream = self.streams[&node];
        self.step(Input::Message { stream, message });
    }

    fn close(&mut self, node: NodeId) {
        let (stream, why) = (self.streams[&node], "reset".to_owned());
        self.step(Input::Closed { stream, why });
    }

    /// The agents that got a reservation since the last call.
    fn probed(&mut self) -> Vec<NodeId> {
        let sent = self.sent.drain(..);
        let sent = sent.filter(|(_, message)| matches!(message, Request::Reserve(_)));
        sent.map(|(node, _)| node).collect()
    }

    /// Offers a slot, and returns the attempt that is bound to it.
    fn offer(&mut self, node: NodeId) -> Option<Attempt> {
        self.sent.clear();
        let (batch, ticket) = (id(), 9);
        self.reply(node, Reply::Ask(Ask { batch, ticket }));
        let Request::Bind(bind) = &self.sent[0].1 else {
            return None;
        };
        Some(bind.attempt)
    }

    fn fates(&self) -> Vec<(Fate, &str)> {
        let outcomes = self.results.iter().map(|result| &result.outcome);
        outcomes.map(|one| (one.fate(), &*one.message)).collect()
    }
}

#[test]
fn the_first_offer_gets_the_task_and_the_other_reservations_are_withdrawn() {
    let mut rig = Rig::new(100, batch(1));
    let probed = rig.probed();
    assert_eq!(probed.len(), 4);
    assert!(rig.offer(probed[2]).is_some());
    let withdrawn = rig
        .sent
        .iter()
        .filter(|(_, one)| *one == Request::Withdraw(id()));
    assert_eq!(withdrawn.count(), 4);
    assert_eq!(rig.offer(probed[0]), None);
}

#[test]
fn probes_double_until_the_batch_gives_up() {
    let wait = Duration::from_secs(1);
    let mut rig = Rig::new(100, Batch { wait, ..batch(5) });
    for expected in [10, 10, 20, 40, 20, 0] {
        assert_eq!(rig.probed().len(), expected);
        rig.wait(limits::WIDEN);
    }
    assert_eq!(rig.fates(), []);
    rig.wait(limits::WIDEN * 4);
    assert_eq!(
        rig.fates(),
        [(Fate::NotStarted, "no slot became free within 1s"); 5]
    );
}

#[test]
fn a_key_follows_the_ring_when_its_agent_is_busy() {
    let order: Vec<NodeId> = Ring::new((0..8).map(NodeId)).order("cache").collect();
    let key = Some("cache".to_owned());
    let mut rig = Rig::new(8, Batch { key, ..batch(1) });
    rig.wait(limits::WIDEN * 2);
    assert_eq!(rig.probed(), order[..1]);
    let (batch, is_stuck) = (id(), false);
    rig.reply(order[0], Reply::Busy(Busy { batch, is_stuck }));
    rig.wait(limits::KEY_BUSY);
    assert_eq!(rig.probed(), order[1..2]);
}

#[test]
fn a_batch_fails_at_once_when_every_queue_is_full() {
    let mut rig = Rig::new(6, batch(1));
    while !rig.sent.is_empty() {
        for node in rig.probed() {
            assert_eq!(rig.fates(), []);
            rig.reply(node, Reply::Full(id()));
        }
    }
    assert_eq!(rig.streams.len(), 6);
    assert_eq!(
        rig.fates(),
        [(Fate::NotStarted, "the lane's queues are full")]
    );
}

#[test]
fn after_a_broken_stream_only_a_declined_attempt_is_bound_again() {
    let (mut rig, first, second) = (Rig::new(2, batch(1)), NodeId(0), NodeId(1));
    let attempt = rig.offer(first).unwrap();
    rig.sent.clear();
    rig.close(first);
    assert_eq!(
        rig.sent,
        [(first, Request::Query(Query { ticket: 9, attempt }))]
    );
    assert_eq!(rig.offer(second), None);
    rig.reply(first, Reply::Declined(attempt));
    assert_eq!(rig.offer(second), Some(attempt));
    rig.close(second);
    rig.wait(limits::UNREACHABLE - limits::STREAM_CHECK);
    assert_eq!(rig.fates(), []);
    rig.wait(limits::STREAM_CHECK * 2);
    assert_eq!(rig.fates()[0].0, Fate::Unknown);
}

#[test]
fn another_agent_at_the_same_address_cannot_decline() {
    let (mut rig, node) = (Rig::new(1, batch(1)), NodeId(0));
    rig.reply(node, Reply::Welcome("old".to_owned()));
    rig.offer(node).unwrap();
    rig.close(node);
    rig.reply(node, Reply::Welcome("new".to_owned()));
    assert_eq!(rig.fates()[0].0, Fate::Unknown);
}

#[test]
fn a_failure_is_retried_only_as_often_as_requested() {
    for retries in [0, 2] {
        let (mut rig, node) = (
            Rig::new(
                1,
                Batch {
                    retries,
                    ..batch(1)
                },
            ),
            NodeId(0),
        );
        while let Some(attempt) = rig.offer(node) {
            let mut outcome = Outcome::new(Fate::Ended, "");
            outcome.exit_code = Some(1);
            rig.reply(node, Reply::Finished(Finished { attempt, outcome }));
        }
        let numbers: Vec<u32> = rig.results.iter().map(|one| one.attempt.number).collect();
        assert_eq!(numbers, [retries]);
    }
}

#[test]
fn cancelling_kills_running_tasks_and_drops_waiting_ones() {
    let (mut rig, node) = (Rig::new(1, batch(3)), NodeId(0));
    let attempt = rig.offer(node).unwrap();
    rig.step(Input::Cancel(id()));
    assert!(rig.sent.contains(&(node, Request::Cancel(attempt))));
    assert_eq!(rig.fates(), [(Fate::NotStarted, CANCELLED); 2]);
}
