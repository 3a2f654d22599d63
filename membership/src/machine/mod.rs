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
use shoal_api::{Dice, Instant, NodeId, Timestamp};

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

/// One node's view of the gossip.
///
/// Everything it does follows from its inputs, their times and its seed. It must be woken at
/// [`Membership::next_deadline`], and all outputs must be taken after each step: they are bounded
/// by what one step may produce.
///
/// Invariants, checked after each step: the table agrees with itself (see `table`); this node's row
/// has SWIM's identity; an ended machine has no deadline.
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
    /// [`ConfigError`] when the configuration cannot work; nothing was made.
    pub fn new(config: Config, now: Instant) -> Result<Membership, ConfigError> {
        config.check()?;
        let identity = Identity::new(config.id, config.generation, config.gossip);
        let dice = Dice::new(config.seed);
        let tags = config.tags.get().clone();
        let table = Table::new(now, identity, config.name.clone(), tags);
        let mut rt = Runtime::new(&config, now, table.me().life(), dice.child("choices"));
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
            challenges: Challenges::new(dice.child("doorstep")),
            limiter: RateLimiter::default(),
            swim: Swim::new(identity, foca, dice.child("swim"), config.plants),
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

    /// Takes one input at its time; a time before the last one counts as the last one. Outputs wait
    /// in [`Membership::poll_output`].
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
            Input::TellEvent(body) => self.broadcaster.publish(rt, table, body),
            Input::Ask { token, request } => self.broadcaster.ask(rt, table, token, &request),
            Input::Answer { query, body } => {
                self.broadcaster.queries.answer(rt, table, query, body)
            }
            Input::Direct { to, bytes } => self.send_direct(to, bytes),
            Input::Remove { node, prune } => self.remove_member(node, prune),
        }
        if self.rt.phase != Phase::Ended {
            self.settle();
        }
        self.assert_sound();
    }

    /// The next thing to do, in order; poll until there is none before the next step.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.rt.poll_output()
    }

    /// When to wake the machine, if nothing happens before. None once it is silent.
    pub fn next_deadline(&self) -> Option<Instant> {
        self.rt.schedule.next()
    }

    /// All members by node id, this node and the gone ones too.
    pub fn members(&self) -> impl Iterator<Item = &Member> {
        self.table.rows().map(|row| row.member())
    }

    /// One member.
    pub fn member(&self, id: NodeId) -> Option<&Member> {
        self.table.get(id).map(|row| row.member())
    }

    /// This node, as it sees itself.
    pub fn me(&self) -> &Member {
        self.table.me().member()
    }

    /// How many members this node holds for living, itself too.
    pub fn living(&self) -> usize {
        self.table.living()
    }

    /// How often the seeds were asked in vain, and who they are, while this node is alone.
    pub fn silent_seeds(&self) -> Option<(u32, &[SocketAddr])> {
        self.seeds.silent().filter(|_| !self.is_joined())
    }

    /// The key that others seal with and this node lacks, as far as it was sent anything while it is alone.
    pub fn foreign_key(&self) -> Option<KeyId> {
        self.foreign_key.filter(|_| !self.is_joined())
    }

    /// Whether another living member is known.
    pub fn is_joined(&self) -> bool {
        self.table.is_joined()
    }

    /// Whether leaving is complete.
    pub fn has_left(&self) -> bool {
        self.left
    }

    /// The living node that holds this node's name, if one is known.
    pub fn name_holder(&self) -> Option<NodeId> {
        self.name.holder()
    }

    /// The living node to which this node's name is lost, by what is known now. A member loses it only to a
    /// member with a lower id: who is outside does not get in by that name.
    pub fn name_lost_to(&self) -> Option<NodeId> {
        self.name.lost_to(&self.table)
    }

    /// How far this node has heard of events and queries, and said what it heard.
    pub fn clocks(&self) -> Clocks {
        Clocks {
            event: self.broadcaster.events.delivered(),
            query: self.broadcaster.queries.clock(),
        }
    }

    /// Pieces of news and broadcasts that wait to be spread.
    pub fn queued(&self) -> (usize, usize) {
        (self.notices.len(), self.broadcaster.queue.len())
    }

    /// Updates of members that wait to be spread.
    pub fn updates_queued(&self) -> usize {
        self.swim.backlog()
    }

    /// Queries of this node's own that wait for answers, and queries that it may answer.
    pub fn queries_open(&self) -> (usize, usize) {
        self.broadcaster.queries.counts()
    }

    /// The counters.
    pub fn stats(&self) -> &Stats {
        &self.rt.stats
    }

    /// The round trip time between two members, as their coordinates tell it; none while one of
    /// them is not known. *Source*: Serf.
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
            // This process stood still: what it waited for may have come and gone meanwhile, so
            // the others get that time on top before anyone is blamed.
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
                Timer::Jury => self.prober.third_stage(rt, table, self.health, &self.swim),
                Timer::Suspicion => self.look_at_suspicions(),
                Timer::RollCall => self.call_roll(),
                Timer::Errand => self.witness.on_timer(rt, self.health),
                Timer::Sync => self.push_pull.on_timer(rt, table, &self.broadcaster),
                Timer::Pull => {}
                Timer::Talk => self.broadcaster.on_timer(rt, table),
                Timer::Reap => self.reap(),
                Timer::Leave => self.leave(),
                Timer::Ended => self.end_leaving(),
            }
        }
    }

    /// Reacts to the state that a step has left: sends due fetches, and adapts to the size of the cluster.
    fn settle(&mut self) {
        if self.gate.is_overdue(self.rt.now) {
            self.open_gate();
        }
        self.fetcher.send_due(&mut self.rt, &mut self.table);
        let is_joined = self.is_joined();
        if !is_joined {
            self.table.doubt_deaths();
        }
        if self.was_joined && !is_joined {
            let delay = self.rt.timing.join;
            self.seeds.retry(&mut self.rt, delay);
        } else if is_joined && !self.was_joined {
            self.limiter.open(self.rt.now);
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

    fn assert_sound(&self) {
        if cfg!(debug_assertions) {
            self.table.assert_sound();
        }
        debug_assert_eq!(self.table.me().life(), self.rt.me());
        assert_eq!(self.table.me().identity(), self.swim.identity());
        assert!(self.rt.phase != Phase::Ended || self.rt.schedule.next().is_none());
    }
}
