//! The state machine: its public interface, and the dispatch of inputs and timers.
//!
//! Each part owns its state. The files here hold the steps that span parts, mostly because they call `foca`,
//! whose effects reach the table, the detector and the network (see `swim`).

mod detect;
mod direct;
mod join;
mod leave;
mod members;
mod merge;
mod receive;
mod send;
mod swim;

#[cfg(test)]
mod tests;

use std::net::SocketAddr;
use std::time::Duration;

use shoal_api::member::Member;
use shoal_api::{Instant, NodeId, Prng, Timestamp};

use crate::admission::{Challenges, JoinGate, RateLimiter, ReplayFilter, Seeds};
use crate::broadcast::Broadcaster;
use crate::config::{Config, ConfigError};
use crate::coordinates::{Coordinate, Vivaldi};
use crate::detector::{BulkProbe, Health, Prober, Suspicions, Swim, Witness};
use crate::io::{Input, Output};
use crate::members::{Fetcher, NameClaim, Notices, Table};
use crate::runtime::{Phase, Runtime, Timer, Via};
use crate::stats::Stats;
use crate::sync::PushPull;
use crate::wire::{Clocks, Identity, KeyId};

/// The gossip state machine of one node.
///
/// Its outputs depend only on its inputs, their times and its seed. The shell must wake it at
/// [`Membership::next_deadline`], and drain the outputs after each step, which keeps their queue bounded.
///
/// Invariants, checked after each step: the table is consistent; this node's row has `foca`'s identity and
/// the advertised metadata version; an ended machine has no deadline. Only debug builds check the table
/// and the version.
#[derive(Debug)]
pub struct Membership {
    config: Config,
    rt: Runtime,

    table: Table,
    fetcher: Fetcher,
    name: NameClaim,
    notices: Notices,

    seeds: Seeds,
    replays: ReplayFilter,
    gate: JoinGate,
    challenges: Challenges,
    limiter: RateLimiter,

    swim: Swim,
    prober: Prober,
    health: Health,
    suspicions: Suspicions,
    bulk_probe: BulkProbe,
    witness: Witness,

    push_pull: PushPull,
    broadcaster: Broadcaster,
    vivaldi: Vivaldi,

    inbound: receive::Inbound,
    /// The latest wall-clock reading, and when it was taken.
    calendar: Option<(Instant, Timestamp)>,
    /// The key of the latest packet that was dropped because the keyring lacks it.
    foreign_key: Option<KeyId>,
    /// Whether another member was up after the previous step.
    was_joined: bool,
    /// The retransmit limit in `foca`'s current configuration.
    transmissions: u8,
    left: bool,
}

impl Membership {
    /// A machine that knows only itself. `now` is the first instant of its clock.
    ///
    /// # Errors
    /// [`ConfigError`] if the configuration is invalid.
    pub fn new(config: Config, now: Instant) -> Result<Membership, ConfigError> {
        config.check()?;
        let identity = Identity::new(config.id, config.generation, config.gossip);
        let rng = Prng::new(config.seed);
        let tags = config.tags.get().clone();
        let table = Table::new(now, identity, config.name.clone(), tags);
        let mut rt = Runtime::new(&config, now, table.me().life(), rng.child("choices"));
        rt.set_timer(Timer::Reconnect, rt.timing.reconnect);
        rt.set_timer(Timer::Sync, rt.timing.sync);
        rt.set_timer(Timer::Reap, rt.timing.reap);
        let foca = rt.timing.foca(1);
        Ok(Membership {
            table,
            fetcher: Fetcher::default(),
            name: NameClaim::default(),
            notices: Notices::default(),
            seeds: Seeds::default(),
            replays: ReplayFilter::default(),
            gate: JoinGate::default(),
            challenges: Challenges::new(rng.child("doorstep")),
            limiter: RateLimiter::default(),
            swim: Swim::new(identity, foca, rng.child("swim"), config.bugs),
            prober: Prober::default(),
            health: Health::default(),
            suspicions: Suspicions::default(),
            bulk_probe: BulkProbe::default(),
            witness: Witness::default(),
            push_pull: PushPull::default(),
            broadcaster: Broadcaster::new(config.clocks, config.replay_events),
            vivaldi: Vivaldi::default(),
            inbound: receive::Inbound::default(),
            calendar: None,
            foreign_key: None,
            was_joined: false,
            transmissions: rt.timing.transmissions(1),
            left: false,
            rt,
            config,
        })
    }

    /// Processes one input. A time before that of the previous step is clamped. The results are queued for
    /// [`Membership::poll_output`].
    pub fn step(&mut self, now: Instant, input: Input) {
        let (rt, table) = (&mut self.rt, &self.table);
        rt.now = rt.now.max(now);
        match input {
            Input::Wake => self.wake(),
            Input::Calendar(time) => self.calendar = Some((self.rt.now, time)),
            Input::Datagram { from, bytes } => self.receive(Via::Datagram(from), &bytes),
            Input::Frame {
                stream,
                from,
                bytes,
            } => self.receive_frame(stream, from, &bytes),
            Input::Closed { stream } => self.stream_closed(stream),
            Input::Join { seeds } => self.join(seeds),
            Input::Leave => self.begin_leaving(),
            Input::SetTags(tags) => self.set_tags(tags),
            Input::SetSecrecy(secrecy) => self.set_secrecy(secrecy),
            Input::PublishEvent(body) => self.broadcaster.publish(rt, table, body),
            Input::Ask { token, request } => self.broadcaster.ask(rt, table, token, &request),
            Input::Answer { query, body } => {
                self.broadcaster.queries.answer(rt, table, query, body)
            }
            Input::Direct { to, bytes } => self.send_direct(to, bytes),
            Input::Remove { node, prune } => self.remove_member(node, prune),
        }
        if self.rt.phase != Phase::Ended {
            self.finish_step();
        }
        self.assert_invariants();
    }

    /// The next output, in order. Poll until `None` before the next step.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.rt.poll_output()
    }

    /// When the machine needs [`Input::Wake`]; `None` once it has stopped.
    pub fn next_deadline(&self) -> Option<Instant> {
        self.rt.schedule.next()
    }

    /// All members in order of node id, including this node and departed members.
    pub fn members(&self) -> impl Iterator<Item = &Member> {
        self.table.rows().map(|row| row.member())
    }

    pub fn member(&self, id: NodeId) -> Option<&Member> {
        self.table.get(id).map(|row| row.member())
    }

    /// This node, as it sees itself.
    pub fn me(&self) -> &Member {
        self.table.me().member()
    }

    /// The number of members that are up, including this node.
    pub fn living(&self) -> usize {
        self.table.living()
    }

    /// The number of unanswered join rounds and the seeds, while this node has not joined.
    pub fn silent_seeds(&self) -> Option<(u32, &[SocketAddr])> {
        self.seeds.silent().filter(|_| !self.is_joined())
    }

    /// The id of a key that inbound packets use and the keyring lacks, while this node has not joined.
    pub fn foreign_key(&self) -> Option<KeyId> {
        self.foreign_key.filter(|_| !self.is_joined())
    }

    /// Whether another member is up.
    pub fn is_joined(&self) -> bool {
        self.table.is_joined()
    }

    /// Whether leaving is complete.
    pub fn has_left(&self) -> bool {
        self.left
    }

    /// The live node that holds this node's name, if one is known.
    pub fn name_holder(&self) -> Option<NodeId> {
        self.name.holder()
    }

    /// The live node to which this node has lost its name. A member loses it only to a member with a lower
    /// id, because a joining node with that name is refused.
    pub fn name_lost_to(&self) -> Option<NodeId> {
        self.name.lost_to(&self.table)
    }

    /// The Lamport clocks to persist. They exclude events that are not delivered yet.
    pub fn clocks(&self) -> Clocks {
        Clocks {
            event: self.broadcaster.events.delivered(),
            query: self.broadcaster.queries.clock(),
        }
    }

    /// The numbers of notices and of broadcasts queued for gossip.
    pub fn queued(&self) -> (usize, usize) {
        (self.notices.len(), self.broadcaster.queue.len())
    }

    /// The number of SWIM updates queued for gossip.
    pub fn updates_queued(&self) -> usize {
        self.swim.backlog()
    }

    /// The numbers of local queries in progress, and of queries that this node may answer.
    pub fn queries_open(&self) -> (usize, usize) {
        self.broadcaster.queries.counts()
    }

    pub fn stats(&self) -> &Stats {
        &self.rt.stats
    }

    /// Estimates the round-trip time between two members; `None` if a coordinate is unknown. Source: Serf.
    pub fn rtt(&self, a: NodeId, b: NodeId) -> Option<Duration> {
        Some(self.coordinate(a)?.distance(self.coordinate(b)?))
    }

    /// The network coordinate of this node, or the latest one that another member reported.
    pub fn coordinate(&self, node: NodeId) -> Option<&Coordinate> {
        match node == self.config.id {
            true => Some(self.vivaldi.coordinate()),
            false => self.table.get(node)?.coordinate(),
        }
    }

    /// This node's health score: 0 is healthy, 7 is worst.
    pub fn health(&self) -> u32 {
        self.health.score()
    }

    fn wake(&mut self) {
        let due = self.rt.schedule.next().unwrap_or(self.rt.now);
        let late = self.rt.now.since(due);
        if late >= self.rt.timing.probe_period / 2 {
            // The process has stalled and may have missed replies, so the detector's deadlines move by the
            // length of the stall.
            self.rt.stats.stalls += 1;
            self.health.worsen(1);
            self.rt.schedule.postpone_swim(late);
            self.suspicions.postpone(late);
            self.bulk_probe.restart();
        }
        while let Some(timer) = self.rt.schedule.take_due(self.rt.now) {
            let (rt, table) = (&mut self.rt, &self.table);
            match timer {
                Timer::Swim(timer) => self.fire_swim(timer),
                Timer::Join => self.seeds.on_timer(rt, table),
                Timer::Gossip => self.gossip(),
                Timer::Reconnect => self.reconnect(),
                Timer::ThirdStage => self.prober.third_stage(rt, table, self.health, &self.swim),
                Timer::Suspicion => self.expire_suspicions(),
                Timer::BulkProbe => self.run_bulk_probe(),
                Timer::Witness => self.witness.on_timer(rt, self.health),
                Timer::Sync => self.push_pull.on_timer(rt, table, &self.broadcaster),
                Timer::Pull => {}
                Timer::Broadcast => self.broadcaster.on_timer(rt, table),
                Timer::Reap => self.reap(),
                Timer::Leave => self.leave(),
                Timer::Ended => self.end_leaving(),
            }
        }
    }

    /// Reacts to the state that a step has left: sends due fetches, and adapts to the size of the cluster.
    fn finish_step(&mut self) {
        if self.gate.is_overdue(self.rt.now) {
            self.open_gate();
            // A held packet may have superseded this node.
            if self.rt.phase == Phase::Ended {
                return;
            }
        }
        self.fetcher.send_due(&mut self.rt, &mut self.table);
        let is_joined = self.is_joined();
        if !is_joined {
            self.table.suppress_deaths();
        }
        if self.was_joined && !is_joined {
            let delay = self.rt.timing.join;
            self.seeds.retry(&mut self.rt, delay);
        } else if is_joined && !self.was_joined {
            self.limiter.suspend(self.rt.now);
        }
        self.was_joined = is_joined;
        if self.wants_gossip() && matches!(self.rt.phase, Phase::Running | Phase::Leaving) {
            let soon = self.rt.after(self.rt.timing.gossip_first());
            self.rt.schedule.ensure(soon, Timer::Gossip);
        }
        let transmissions = self.rt.timing.transmissions(self.living());
        if transmissions != self.transmissions {
            self.transmissions = transmissions;
            self.swim.set_config(self.rt.timing.foca(self.living()));
        }
    }

    fn assert_invariants(&self) {
        if cfg!(debug_assertions) {
            self.table.assert_invariants();
        }
        debug_assert_eq!(self.table.me().life(), self.rt.me());
        assert_eq!(self.table.me().identity(), self.swim.identity());
        assert!(self.rt.phase != Phase::Ended || self.rt.schedule.next().is_none());
    }
}
