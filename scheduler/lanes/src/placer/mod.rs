//! The placer: probes agents for the batches of one caller in one lane, binds tasks to the slots that they offer, and
//! reports one result per task.
//!
//! It keeps nothing on disk. If it dies, its waiting tasks never start, and its running tasks end by themselves.

mod batch;
mod links;
mod port;
mod sample;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use shoal_api::{Instant, NodeId, Prng};

pub use self::port::{Batch, Input, Output, Refusal, TaskResult};

use self::batch::Placement;
use self::links::{Bound, Links};
use self::sample::{Fitness, Sampler};
use crate::message::{
    Ask, Attempt, BatchId, Bind, Busy, Fate, Finished, Invalid, Outcome, Reply, Request, Reserve,
};
use crate::{StreamId, limits};

const CANCELLED: &str = "the batch was cancelled";

/// Places the batches of one caller in one lane.
///
/// # Invariants
/// - An attempt is bound to at most one agent at a time, and is bound again only after that agent declined it.
/// - Each task of an accepted batch gets exactly one [`Output::Result`].
/// - `timers` holds the `widen_at` of each batch.
#[derive(Debug)]
pub struct Placer {
    now: Instant,
    sampler: Sampler,
    links: Links,
    check_links: Instant,
    batches: BTreeMap<BatchId, Placement>,
    timers: BTreeSet<(Instant, BatchId)>,
}

impl Placer {
    /// A placer that knows no agents yet.
    pub fn new(now: Instant, seed: u64) -> Placer {
        Placer {
            now,
            sampler: Sampler::new(Prng::new(seed)),
            links: Links::default(),
            check_links: now,
            batches: BTreeMap::new(),
            timers: BTreeSet::new(),
        }
    }

    /// Handles an input. `now` never decreases.
    pub fn step(&mut self, now: Instant, input: Input) {
        self.now = now;
        self.expire();
        match input {
            Input::Wake => {}
            Input::Workers(workers) => {
                if self.sampler.set_workers(workers) {
                    for (_, batch) in self.timers.clone() {
                        self.replace_probes(batch);
                    }
                }
            }
            Input::Submit(batch) => self.submit(batch),
            Input::Cancel(batch) => self.cancel(batch),
            Input::Message { stream, message } => self.receive(stream, message),
            Input::Closed { stream, why } => self.closed(stream, why),
            Input::Rejected { stream, why } => self.rejected(stream, why),
        }
    }

    /// The next action.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.links.outputs.pop_front()
    }

    /// When to step with [`Input::Wake`] at the latest.
    pub fn next_deadline(&self) -> Option<Instant> {
        let links = (!self.links.all.is_empty()).then_some(self.check_links);
        let batch = self.timers.first().map(|(at, _)| *at);
        links.into_iter().chain(batch).min()
    }

    /// Whether it has no batch and no stream, so that the shell can drop it.
    pub fn is_idle(&self) -> bool {
        self.batches.is_empty() && self.links.all.is_empty()
    }

    fn expire(&mut self) {
        if self.check_links <= self.now {
            self.check_links = self.now + limits::STREAM_CHECK;
            for stream in self.links.check(self.now) {
                self.links.outputs.push_back(Output::Close { stream });
                self.closed(stream, "the agent did not respond in time".to_owned());
            }
            for (node, attempt) in self.links.unreachable(self.now) {
                let (seconds, why) = (limits::UNREACHABLE.as_secs(), &self.links.get(node).why);
                let message = format!("the agent has been unreachable for {seconds} s: {why}");
                self.finish(node, attempt, Outcome::new(Fate::Unknown, message));
            }
        }
        while let Some(&(at, batch)) = self.timers.first()
            && at <= self.now
        {
            self.widen(batch);
        }
    }

    fn submit(&mut self, spec: Batch) {
        let batch = spec.id;
        let refusal = match spec.validate() {
            Err(why) => Refusal::Invalid(why),
            Ok(()) if self.batches.contains_key(&batch) => {
                Refusal::Invalid(format!("batch {batch} exists already"))
            }
            Ok(()) if self.batches.len() >= limits::BATCHES => Refusal::Full,
            Ok(()) => {
                self.batches.insert(batch, Placement::new(self.now, spec));
                return self.settle(batch);
            }
        };
        (self.links.outputs).push_back(Output::Refused { batch, refusal });
    }

    fn cancel(&mut self, batch: BatchId) {
        let Some(placement) = self.batches.get_mut(&batch) else {
            return;
        };
        placement.is_cancelled = true;
        for link in self.links.all.values_mut() {
            let bound = link.bound.iter_mut();
            for (attempt, bound) in bound.filter(|(attempt, _)| attempt.batch == batch) {
                bound.is_cancelled = true;
                if let Some(stream) = link.stream {
                    let message = Request::Cancel(*attempt);
                    (self.links.outputs).push_back(Output::Send { stream, message });
                }
            }
        }
        self.give_up(batch, CANCELLED);
    }

    /// Brings a batch's reservations in line with its waiting tasks, and removes the batch when it is done.
    fn settle(&mut self, batch: BatchId) {
        let placement = self.batches.get_mut(&batch).expect("the batch exists");
        if placement.waiting() > 0 {
            if placement.widen_at.is_none() {
                let wait = match placement.spec.key {
                    Some(_) => limits::KEY_SILENT,
                    None => limits::WIDEN,
                };
                self.set_timer(batch, Some(self.now + wait));
                self.replace_probes(batch);
            }
            return;
        }
        let is_done = placement.bound == 0;
        placement.forget_refusals();
        for node in std::mem::take(&mut placement.reserved) {
            self.links.get(node).batches.remove(&batch);
            self.links.send(self.now, node, Request::Withdraw(batch));
        }
        self.set_timer(batch, None);
        if is_done {
            self.batches.remove(&batch);
            self.links.outputs.push_back(Output::Done(batch));
        }
    }

    fn set_timer(&mut self, batch: BatchId, at: Option<Instant>) {
        let placement = self.batches.get_mut(&batch).expect("the batch exists");
        if let Some(old) = std::mem::replace(&mut placement.widen_at, at) {
            self.timers.remove(&(old, batch));
        }
        self.timers.extend(at.map(|at| (at, batch)));
    }

    /// Probes agents until the batch has as many reservations as a new batch of its size would.
    fn replace_probes(&mut self, batch: BatchId) {
        let placement = &self.batches[&batch];
        let missing = (placement.first_probes()).saturating_sub(placement.reserved.len());
        self.probe(batch, missing);
    }

    /// Tasks are still waiting: doubles the number of probed agents, or gives up.
    fn widen(&mut self, batch: BatchId) {
        let placement = &self.batches[&batch];
        let give_up_at = placement.give_up_at();
        if give_up_at.is_some_and(|at| at <= self.now) {
            let why = self.explain_wait(batch);
            return self.give_up(batch, &why);
        }
        let more = placement.reserved.len().max(placement.first_probes());
        let wait = match self.probe(batch, more) {
            0 => {
                let placement = self.batches.get_mut(&batch).expect("the batch exists");
                placement.forget_refusals();
                limits::PROBE_AGAIN
            }
            _ => limits::WIDEN,
        };
        let at = (self.now + wait).min(give_up_at.unwrap_or(Instant::NEVER));
        self.set_timer(batch, Some(at));
    }

    fn explain_wait(&self, batch: BatchId) -> String {
        let placement = &self.batches[&batch];
        let wait = placement.spec.wait;
        let workers = self.sampler.workers();
        let links = workers.iter().filter_map(|node| self.links.all.get(node));
        let failing: Vec<_> = links.filter(|link| link.failures > 0).collect();
        match failing.first() {
            _ if workers.is_empty() => format!("no agent offered the lane within {wait:?}"),
            Some(link) if failing.len() == workers.len() => {
                format!(
                    "no agent of the lane was reachable within {wait:?}: {}",
                    link.why
                )
            }
            Some(_) | None => format!("no slot became free within {wait:?}"),
        }
    }

    /// Reserves slots on up to `count` more agents. Returns how many it found.
    fn probe(&mut self, batch: BatchId, count: usize) -> usize {
        let (placement, links, now) = (&self.batches[&batch], &self.links, self.now);
        let count = count.min(limits::PROBES_MAX.saturating_sub(placement.reserved.len()));
        let fitness = |node| {
            let is_tried = placement.reserved.contains(&node) || placement.refused.contains(&node);
            if is_tried || !links.is_usable(now, node) {
                Fitness::Excluded
            } else if placement.spec.key.is_none() && links.is_stuck(now, node) {
                Fitness::Stuck
            } else {
                Fitness::Good
            }
        };
        let nodes = (self.sampler).choose(placement.spec.key.as_deref(), count, fitness);
        let agents = (placement.reserved.len() + nodes.len()).max(1);
        let slots = u32::try_from(placement.waiting().div_ceil(agents)).unwrap_or(u32::MAX);
        for node in &nodes {
            self.reserve(batch, *node, slots);
        }
        nodes.len()
    }

    fn reserve(&mut self, batch: BatchId, node: NodeId, slots: u32) {
        let placement = self.batches.get_mut(&batch).expect("the batch exists");
        placement.reserved.insert(node);
        (self.links).send(self.now, node, Request::Reserve(Reserve { batch, slots }));
        self.links.get(node).batches.insert(batch);
    }

    /// Reports all waiting tasks of a batch as not started.
    fn give_up(&mut self, batch: BatchId, why: &str) {
        let placement = self.batches.get_mut(&batch).expect("the batch exists");
        while let Some(attempt) = placement.pop() {
            self.links.outputs.push_back(Output::Result(TaskResult {
                attempt,
                node: None,
                waited: self.now.since(placement.submitted),
                outcome: Outcome::new(Fate::NotStarted, why),
            }));
        }
        self.settle(batch);
    }

    fn receive(&mut self, stream: StreamId, message: Reply) {
        let Some(node) = self.links.node(stream) else {
            return;
        };
        let link = self.links.get(node);
        (link.heard, link.pinged) = (self.now, None);
        if !matches!(message, Reply::Welcome(_)) {
            link.failures = 0;
        }
        match message {
            Reply::Welcome(agent) => self.welcomed(node, agent),
            Reply::Ask(ask) => self.asked(node, ask),
            Reply::Busy(busy) => self.busy(node, busy),
            Reply::Full(batch) => self.refused(node, batch, "the lane's queues are full"),
            Reply::Retired(batch) => {
                if let Some(placement) = self.batches.get_mut(&batch) {
                    placement.expects_pin = true;
                }
                self.refused(node, batch, "the lane is being removed");
            }
            Reply::Declined(attempt) => self.declined(node, attempt),
            Reply::Accepted(attempt) => drop(self.confirm(node, attempt)),
            Reply::Started(attempt) => {
                if let Some(bound) = self.confirm(node, attempt)
                    && !std::mem::replace(&mut bound.is_started, true)
                {
                    (self.links.outputs).push_back(Output::Started { attempt, node });
                }
            }
            Reply::Finished(Finished { attempt, outcome }) => {
                (self.links).send(self.now, node, Request::Acknowledge(attempt));
                self.finish(node, attempt, outcome);
            }
            Reply::Invalid(Invalid { attempt, message }) => {
                if self.unbind(node, attempt).is_some() {
                    let placement = self.batches.get_mut(&attempt.batch);
                    placement
                        .expect("the batch exists")
                        .again
                        .push_back(attempt);
                    self.give_up(attempt.batch, &message);
                }
            }
            Reply::Pong(()) => {}
        }
    }

    /// Another agent at the same address cannot know what its predecessor started.
    fn welcomed(&mut self, node: NodeId, agent: String) {
        let link = self.links.get(node);
        let previous = link.agent.replace(agent);
        if previous.is_some() && previous != link.agent {
            for attempt in link.bound.keys().copied().collect::<Vec<_>>() {
                let outcome =
                    Outcome::new(Fate::Unknown, "another agent has replaced the task's agent");
                self.finish(node, attempt, outcome);
            }
        }
    }

    fn asked(&mut self, node: NodeId, Ask { batch, ticket }: Ask) {
        self.links.get(node).stuck_until = Instant::ZERO;
        let placement = self.batches.get_mut(&batch);
        let Some((attempt, placement)) = placement.and_then(|one| Some((one.pop()?, one))) else {
            return self.links.send(self.now, node, Request::Nothing(ticket));
        };
        placement.bound += 1;
        let (work, has_more) = (placement.spec.work.clone(), placement.waiting() > 0);
        let bound = Bound {
            ticket,
            waited: self.now.since(placement.submitted),
            is_accepted: false,
            is_started: false,
            is_cancelled: false,
            in_doubt: None,
        };
        let bind = Bind {
            ticket,
            attempt,
            work,
        };
        self.links.send(self.now, node, Request::Bind(bind));
        self.links.get(node).bound.insert(attempt, bound);
        self.sampler.recent = Some(node);
        match has_more {
            true => self.reserve(batch, node, 1),
            false => self.settle(batch),
        }
    }

    fn busy(&mut self, node: NodeId, Busy { batch, is_stuck }: Busy) {
        if is_stuck {
            self.links.get(node).stuck_until = self.now + limits::STUCK_MEMORY;
        }
        let soon = self.now + limits::KEY_BUSY;
        let is_patient = |one: &Placement| one.spec.key.is_some() && one.widen_at > Some(soon);
        if self.batches.get(&batch).is_some_and(is_patient) {
            self.set_timer(batch, Some(soon));
        }
    }

    /// Returns whether the batch had a reservation on the agent.
    fn lose_reservation(&mut self, node: NodeId, batch: BatchId) -> bool {
        self.links.get(node).batches.remove(&batch);
        let placement = self.batches.get_mut(&batch);
        placement.is_some_and(|placement| placement.reserved.remove(&node))
    }

    /// Probes another agent instead. If all have refused, a batch without running tasks fails at once.
    fn refused(&mut self, node: NodeId, batch: BatchId, why: &str) {
        if !self.lose_reservation(node, batch) {
            return;
        }
        let placement = self.batches.get_mut(&batch).expect("the batch exists");
        placement.refused.insert(node);
        self.replace_probes(batch);
        let placement = &self.batches[&batch];
        if placement.reserved.is_empty() && placement.bound == 0 && !placement.expects_pin {
            self.give_up(batch, why);
        }
    }

    fn closed(&mut self, stream: StreamId, why: String) {
        let Some(node) = self.links.node(stream) else {
            return;
        };
        for batch in self.links.disconnect(self.now, node, why) {
            if self.lose_reservation(node, batch) {
                self.replace_probes(batch);
            }
        }
        if !self.links.get(node).bound.is_empty() && self.links.is_usable(self.now, node) {
            self.links.connect(self.now, node);
        }
    }

    fn rejected(&mut self, stream: StreamId, why: String) {
        let Some(node) = self.links.node(stream) else {
            return;
        };
        // Without backoff, the caller's next batch also gets the rejection at once.
        self.links.get(node).failures = 0;
        for batch in self.links.disconnect(self.now, node, why.clone()) {
            self.refused(node, batch, &why);
        }
    }

    /// The agent has the attempt.
    fn confirm(&mut self, node: NodeId, attempt: Attempt) -> Option<&mut Bound> {
        let bound = self.links.get(node).bound.get_mut(&attempt)?;
        (bound.is_accepted, bound.in_doubt) = (true, None);
        Some(bound)
    }

    fn unbind(&mut self, node: NodeId, attempt: Attempt) -> Option<Bound> {
        let bound = self.links.get(node).bound.remove(&attempt)?;
        let placement = self.batches.get_mut(&attempt.batch);
        placement.expect("a bound attempt has a batch").bound -= 1;
        Some(bound)
    }

    fn declined(&mut self, node: NodeId, attempt: Attempt) {
        let bound = self.links.get(node).bound.get(&attempt);
        if bound.is_some_and(|bound| bound.is_accepted) {
            let outcome = Outcome::new(Fate::Unknown, "the agent has lost its record of the task");
            return self.finish(node, attempt, outcome);
        }
        if self.unbind(node, attempt).is_some() {
            let placement = self
                .batches
                .get_mut(&attempt.batch)
                .expect("the batch exists");
            placement.again.push_back(attempt);
            match placement.is_cancelled {
                true => self.give_up(attempt.batch, CANCELLED),
                false => self.settle(attempt.batch),
            }
        }
    }

    fn finish(&mut self, node: NodeId, attempt: Attempt, outcome: Outcome) {
        let Some(bound) = self.unbind(node, attempt) else {
            return;
        };
        let placement = self
            .batches
            .get_mut(&attempt.batch)
            .expect("the batch exists");
        placement.progressed = self.now;
        let may_retry = attempt.number < placement.spec.retries && !placement.is_cancelled;
        let is_retried = may_retry && !outcome.is_success();
        let result = TaskResult {
            attempt,
            node: Some(node),
            waited: bound.waited,
            outcome,
        };
        if is_retried {
            let number = attempt.number + 1;
            placement.again.push_back(Attempt { number, ..attempt });
            self.links.outputs.push_back(Output::Retrying(result));
        } else {
            self.links.outputs.push_back(Output::Result(result));
        }
        self.settle(attempt.batch);
    }
}
