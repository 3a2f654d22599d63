//! The leases of exclusive services, which a majority of a site's members grants to one task at a time.
//!
//! [`Leases`] only computes deadlines. The agent starts no process without one, and the keeper enforces it.
//! `docs/internals/leases.md` gives the reasons.

mod claim;
pub mod message;
#[cfg(test)]
mod tests;
mod voter;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use shoal_api::{Bug, Instant, NodeId};

use crate::{Config, Plan, limits};
use claim::Claim;
use message::{Kind, Message, Request, Vote};
use voter::Voter;

/// An instance or a standby of this member that needs the lease of its service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Want {
    /// The service's id.
    pub service: String,
    /// Identifies it on this member, across restarts.
    pub task: String,
    /// How long each promise lasts.
    pub duration: Duration,
    /// Whether any of its processes runs or is being started.
    pub has_process: bool,
    /// Whether a standby that holds the lease should stop for it.
    pub asks_hand_back: bool,
}

/// Why a task lacks the lease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Wait {
    /// The site has fewer than [`limits::LEASE_MEMBERS`] members.
    TooFewMembers,
    /// Every member must answer once, and these have not.
    Unconfirmed(Vec<NodeId>),
    /// These members do not answer.
    NoMajority(Vec<NodeId>),
    /// A task on this member has it.
    Held(NodeId),
    /// The vote is in progress.
    Voting,
}

/// An event for [`Leases`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    /// [`Leases::next_deadline`] has passed.
    Wake,
    /// The member's plan and all its wants. Before the first one, the member does not vote.
    Local(Arc<Plan>, Vec<Want>),
    /// A message from another member.
    Message(NodeId, Message),
    /// The oldest unanswered [`Output::Store`] of this service is on disk.
    Stored(String),
}

/// A request of [`Leases`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Send a datagram to a member. It may be lost.
    Send(NodeId, Bytes),
    /// Store the state of a service for [`Leases::new`], or delete it if it is empty. Answer with [`Input::Stored`].
    Store(String, Bytes),
    /// Another task waits for the lease, and would get it if this member's task stopped.
    Contended {
        /// The [`Want::task`] that has processes.
        task: String,
        /// The other task's [`Want::asks_hand_back`].
        asks_hand_back: bool,
    },
}

/// One member's part in the leases of its site.
///
/// # Invariants
/// - a grant is sent only once its promise is on disk;
/// - while one of its tasks has a process, the member grants no other task of that service;
/// - a claim is released only while its task has no process.
#[derive(Debug)]
pub struct Leases {
    member: Member,
    services: BTreeMap<String, Lease>,
}

/// What the leases of all services share.
#[derive(Debug)]
struct Member {
    config: Config,
    now: Instant,
    plan: Option<Arc<Plan>>,
    /// When the member started, if it had no checkpoint then.
    new_since: Option<Instant>,
    last_claim: u64,
    /// See [`Leases::restrict`].
    holders: BTreeMap<String, Option<NodeId>>,
    next_tick: Instant,
    /// Its messages to itself. Empty between steps.
    loopback: VecDeque<Message>,
    outputs: VecDeque<Output>,
}

/// The state of one service.
#[derive(Debug, Default)]
struct Lease {
    voter: Voter,
    claims: Vec<Claim>,
    /// The last release, which is repeated until its promises have expired anyway.
    released: Option<Request>,
    /// A granted claim whose answer waits for the disk.
    deferred: Option<(NodeId, Request)>,
    /// When the last request arrived.
    asked: Instant,
}

impl Leases {
    /// A member with its stored states, or with `None` if it has no checkpoint.
    pub fn new(now: Instant, config: Config, stored: Option<&BTreeMap<String, Bytes>>) -> Leases {
        let services = stored.into_iter().flatten().map(|(service, bytes)| {
            let mut voter = Voter::recover(now, bytes);
            if config.bugs.has(Bug::ForgetPromises) {
                voter.expire(Instant::NEVER);
            }
            (
                service.clone(),
                Lease {
                    voter,
                    ..Lease::default()
                },
            )
        });
        let member = Member {
            config,
            now,
            plan: None,
            new_since: stored.is_none().then_some(now),
            last_claim: 0,
            holders: BTreeMap::new(),
            next_tick: now,
            loopback: VecDeque::new(),
            outputs: VecDeque::new(),
        };
        Leases {
            member,
            services: services.collect(),
        }
    }

    /// Takes one input.
    pub fn step(&mut self, now: Instant, input: Input) {
        self.member.now = now;
        match input {
            Input::Local(plan, wants) => self.set_local(plan, &wants),
            Input::Wake | Input::Message(..) | Input::Stored(_) if self.member.plan.is_none() => {}
            Input::Wake => self.advance_all(),
            Input::Message(from, message) => self.receive(from, message),
            Input::Stored(service) => {
                let lease = self
                    .services
                    .get_mut(&service)
                    .expect("a lease outlives its writes");
                lease.voter.written();
                lease.advance(&mut self.member, &service);
            }
        }
        while let Some(message) = self.member.loopback.pop_front() {
            self.receive(self.member.config.node, message);
        }
    }

    /// Ties the leases of these services to their volumes: this member grants each to the given member at most.
    pub fn restrict(&mut self, holders: BTreeMap<String, Option<NodeId>>) {
        self.member.holders = holders;
    }

    /// The next request.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.member.outputs.pop_front()
    }

    /// When [`Input::Wake`] is due. A site without exclusive services has no deadline.
    pub fn next_deadline(&self) -> Option<Instant> {
        let claims = self.services.values().flat_map(|lease| &lease.claims);
        let next = claims
            .map(|claim| claim.next)
            .fold(self.member.next_tick, Instant::min);
        (self.member.plan.is_some() && !self.services.is_empty()).then_some(next)
    }

    /// When the processes of a task must be dead. [`Instant::ZERO`] if it has not had the lease.
    pub fn deadline(&self, want: &Want) -> Instant {
        self.claim(want)
            .map_or(Instant::ZERO, |(_, claim)| claim.until)
    }

    /// Why a task lacks the lease.
    pub fn wait(&self, want: &Want) -> Wait {
        self.claim(want).map_or(Wait::Voting, |(lease, claim)| {
            claim.wait(self.member.now, &lease.voter)
        })
    }

    fn claim(&self, want: &Want) -> Option<(&Lease, &Claim)> {
        let lease = self.services.get(&want.service)?;
        Some((
            lease,
            lease.claims.iter().find(|it| it.want.task == want.task)?,
        ))
    }

    fn set_local(&mut self, plan: Arc<Plan>, wants: &[Want]) {
        let planned = plan
            .services
            .iter()
            .filter(|it| it.is_exclusive)
            .map(|it| &it.id);
        for service in planned.chain(wants.iter().map(|it| &it.service)) {
            self.services.entry(service.clone()).or_default();
        }
        let nodes: Vec<NodeId> = plan.nodes().collect();
        let is_first = self.member.plan.replace(plan).is_none();
        for (service, lease) in &mut self.services {
            let held = lease.claims.iter().map(|claim| claim.until).max();
            lease.voter.adopt(&nodes, held.unwrap_or_default());
            lease.set_wants(
                &mut self.member,
                wants.iter().filter(|it| it.service == *service),
            );
            if is_first {
                lease.release_recovered(&mut self.member);
            }
        }
        self.advance_all();
    }

    fn advance_all(&mut self) {
        let member = &mut self.member;
        let (now, is_tick) = (member.now, member.next_tick <= member.now);
        if is_tick {
            member.next_tick = now + limits::LEASE_RENEWAL;
        }
        self.services.retain(|service, lease| {
            lease
                .released
                .take_if(|it| Instant::from_nanos(it.sent) + it.duration() <= now);
            if let Some(release) = lease.released.as_ref().filter(|_| is_tick) {
                member.broadcast(&lease.voter, release);
            }
            let is_unused = !member.is_informed(service)
                && lease.claims.is_empty()
                && lease.released.is_none()
                && lease.voter.promise().is_none()
                && lease.asked + limits::SILENCE <= now;
            if is_unused {
                lease.voter.clear();
            }
            lease.advance(member, service);
            !is_unused || !lease.voter.is_durable()
        });
    }

    fn receive(&mut self, from: NodeId, message: Message) {
        let member = &mut self.member;
        let (Some(request), Some(plan)) = (message.request, &member.plan) else {
            return;
        };
        // A task needs renewals until it has stopped, even if the plan has dropped its service.
        if request.kind() == Kind::Claim
            && !self.services.contains_key(&request.service)
            && self.services.len() < limits::LEASES
            && plan.nodes().any(|node| node == from)
        {
            let lease = self.services.entry(request.service.clone()).or_default();
            lease
                .voter
                .adopt(&Vec::from_iter(plan.nodes()), Instant::ZERO);
        }
        let lease = self.services.get_mut(&request.service);
        let Some(lease) = lease.filter(|it| it.voter.electorate().contains(&from)) else {
            return;
        };
        if message.is_confirmed && message.members == lease.voter.digest() {
            lease.voter.confirm();
        }
        match message.vote {
            Some(vote) => lease.count(member, from, &request, (vote, message.members)),
            None => lease.answer(member, from, &request),
        }
        lease.advance(member, &request.service);
    }
}

impl Member {
    fn is_informed(&self, service: &str) -> bool {
        self.plan
            .as_ref()
            .is_some_and(|plan| plan.is_exclusive(service))
    }

    fn new_claim(&mut self, want: Want, delay: Duration) -> Claim {
        self.last_claim += 1;
        Claim::new(want, self.last_claim, self.now + delay)
    }

    fn request(&self, claim: &Claim, kind: Kind) -> Request {
        let duration = claim
            .want
            .duration
            .clamp(limits::TAKEOVER_MIN, limits::LEASE_MAX);
        Request {
            service: claim.want.service.clone(),
            task: claim.want.task.clone(),
            generation: self.config.generation.0,
            number: claim.number,
            sent: self.now.as_nanos(),
            duration_ms: duration.as_millis() as u32,
            kind: kind.into(),
        }
    }

    fn broadcast(&mut self, voter: &Voter, request: &Request) {
        for to in voter.electorate() {
            self.send(to, voter, request, None);
        }
    }

    fn send(&mut self, to: NodeId, voter: &Voter, request: &Request, vote: Option<Vote>) {
        let message = Message {
            request: Some(request.clone()),
            vote,
            members: voter.digest(),
            is_confirmed: voter.is_confirmed(),
        };
        match to == self.config.node {
            true => self.loopback.push_back(message),
            false => self
                .outputs
                .push_back(Output::Send(to, message.encode_to_vec().into())),
        }
    }
}

impl Lease {
    fn set_wants<'a>(&mut self, member: &mut Member, wants: impl Iterator<Item = &'a Want>) {
        let mut earlier = std::mem::take(&mut self.claims);
        for want in wants {
            let mut claim = match earlier.iter().position(|it| it.want.task == want.task) {
                Some(at) => earlier.remove(at),
                None => member.new_claim(want.clone(), Duration::ZERO),
            };
            claim.want.clone_from(want);
            self.claims.push(claim);
        }
        for claim in earlier.iter().filter(|it| it.claiming_since.is_some()) {
            self.release(member, member.request(claim, Kind::Release));
        }
    }

    fn release(&mut self, member: &mut Member, request: Request) {
        member.broadcast(&self.voter, &request);
        self.released = Some(request);
    }

    /// Releases the claim of an earlier generation, unless its task still wants the lease.
    fn release_recovered(&mut self, member: &mut Member) {
        if let Some(promise) = self.voter.promise()
            && NodeId::from(promise.node) == member.config.node
            && self
                .claims
                .iter()
                .all(|it| it.want.task != promise.claim.task)
        {
            let (sent, kind) = (member.now.as_nanos(), Kind::Release.into());
            self.release(
                member,
                Request {
                    sent,
                    kind,
                    ..promise.claim.clone()
                },
            );
        }
    }

    fn answer(&mut self, member: &mut Member, from: NodeId, request: &Request) {
        let (now, own, kind) = (member.now, member.config.node, request.kind());
        self.voter.expire(now);
        if kind == Kind::Release {
            if self.voter.release(from, request) {
                self.deferred = None;
                // A claim that backs off keeps its delay.
                let probing = self
                    .claims
                    .iter_mut()
                    .filter(|it| it.kind(now, &self.voter) != Kind::Probe);
                probing.for_each(|it| it.next = it.next.min(now + limits::NOTE_GAP));
            }
            return;
        }
        if self.voter.members().all(|node| node != from) {
            return;
        }
        self.asked = now;
        let mut running = self.claims.iter().filter(|it| it.want.has_process);
        let rival = running
            .clone()
            .find(|it| from != own || it.want.task != request.task);
        let owner = member
            .holders
            .get(&request.service)
            .copied()
            .filter(|it| *it != Some(from));
        if let Some(rival) =
            rival.filter(|_| owner.is_none() && matches!(kind, Kind::Contend | Kind::HandBack))
        {
            let (task, asks_hand_back) = (rival.want.task.clone(), kind == Kind::HandBack);
            member.outputs.push_back(Output::Contended {
                task,
                asks_hand_back,
            });
        }
        let holder = rival
            .map(|_| own.into())
            .or(self.voter.obstacle(from, request))
            .or(owner.map(|it| it.unwrap_or(own).into()));
        if kind == Kind::Claim && holder.is_none() {
            self.voter.grant(now, from, request);
            if !self.voter.is_durable() {
                self.deferred = Some((from, request.clone()));
                return;
            }
        }
        let is_informed = member.is_informed(&request.service);
        let vote = Vote {
            holder,
            is_informed,
            is_new: member
                .new_since
                .is_some_and(|since| now < since + request.duration()),
            confirms: is_informed
                && self.voter.can_confirm(now)
                && running.all(|it| now < it.until),
        };
        member.send(from, &self.voter, request, Some(vote));
    }

    fn count(&mut self, member: &Member, from: NodeId, request: &Request, answer: (Vote, u64)) {
        let (sent, duration) = (Instant::from_nanos(request.sent), request.duration());
        let is_meant = |it: &&mut Claim| request.id() == (member.config.generation.0, it.number);
        let Some(claim) = self
            .claims
            .iter_mut()
            .find(is_meant)
            .filter(|_| sent <= member.now)
        else {
            return;
        };
        // The promise began after the request was sent, however long either message took.
        let margin = match member.config.bugs.has(Bug::IgnoreClockDrift) {
            true => Duration::ZERO,
            false => duration / limits::LEASE_DRIFT_DIVISOR + limits::LEASE_MARGIN,
        };
        claim.count(
            from,
            request,
            answer,
            sent + duration.saturating_sub(margin),
        );
        if !self.voter.is_confirmed() && claim.is_confirmed_by_all(&self.voter) {
            self.voter.confirm();
            claim.next = member.now;
        }
    }

    fn advance(&mut self, member: &mut Member, service: &str) {
        let now = member.now;
        self.voter.expire(now);
        if let Some((from, request)) = self.deferred.take_if(|_| self.voter.is_durable()) {
            self.answer(member, from, &request);
        }
        let mut claims = std::mem::take(&mut self.claims);
        for claim in &mut claims {
            claim.advance(now, &self.voter);
            if claim.has_failed(now) {
                self.release(member, member.request(claim, Kind::Release));
                let ahead = self
                    .voter
                    .members()
                    .filter(|node| *node <= member.config.node);
                let delay = ahead.map(|_| limits::LEASE_STAGGER).sum();
                *claim = member.new_claim(claim.want.clone(), delay);
            }
            if claim.next <= now {
                claim.next = now + limits::LEASE_RENEWAL;
                member.broadcast(
                    &self.voter,
                    &member.request(claim, claim.kind(now, &self.voter)),
                );
            }
        }
        self.claims = claims;
        if let Some(state) = self.voter.take_write() {
            member
                .outputs
                .push_back(Output::Store(service.to_owned(), state));
        }
    }
}
