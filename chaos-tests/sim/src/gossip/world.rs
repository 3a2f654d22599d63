//! The members of one gossip, and the network between them.
//!
//! Datagrams are lost individually. Streams lose nothing: lost segments are retransmitted with
//! TCP's delays, and each sender has one gigabit per second for its streams.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use shoal_api::{Generation, Instant, Name, NodeId, Prng};
use shoal_membership::{
    Config, EncryptionConfig, EventBody, EventName, Input, KEY_BYTES, Key, Keyring, Label, Member,
    MemberEvent, MemberStatus, Membership, Output, Profile, Stats, StreamId, Traffic,
};

use crate::queue::Queue;

/// Bytes of IP and UDP in front of each datagram.
const DATAGRAM_HEAD: u64 = 28;
/// Bytes of a TCP segment.
const SEGMENT: usize = 1_400;
/// TCP's initial retransmission timeouts, for a connection attempt and for data.
const CONNECT_AGAIN: Duration = Duration::from_secs(1);
const SEND_AGAIN: Duration = Duration::from_millis(200);
/// The timeout of a connection attempt that gets no response.
const CONNECT_GIVEN_UP: Duration = Duration::from_secs(5);
/// Nanoseconds per byte on a stream: one gigabit per second.
const STREAM_BYTE_NANOS: u64 = 8;

#[derive(Debug)]
enum Event {
    Wake(u32),
    Start(u32, u32),
    Datagram {
        from: u32,
        to: u32,
        bytes: Bytes,
    },
    Frame {
        from: u32,
        to: u32,
        stream: StreamId,
        bytes: Bytes,
    },
    Closed {
        to: u32,
        stream: StreamId,
    },
}

#[derive(Debug)]
struct Node {
    machine: Option<Membership>,
    wake: Instant,
    side: u8,
    deaf: bool,
    mute: bool,
    /// When its last frame is on the wire.
    wire_free: Instant,
}

impl Default for Node {
    fn default() -> Node {
        Node {
            machine: None,
            wake: Instant::NEVER,
            side: 0,
            deaf: false,
            mute: false,
            wire_free: Instant::ZERO,
        }
    }
}

/// A status change of the watched member, as one member saw it.
#[derive(Clone, Copy, Debug)]
pub struct Seen {
    /// The observer.
    pub by: u32,
    /// The time of the observation.
    pub at: Instant,
    /// The observed status.
    pub status: MemberStatus,
}

/// The world.
#[derive(Debug)]
pub struct World {
    queue: Queue<Event>,
    nodes: Vec<Node>,
    profile: Profile,
    /// Lost datagrams, per mille.
    pub loss_per_mille: u16,
    rng: Prng,
    pipes: BTreeMap<(u32, StreamId), (u32, StreamId)>,
    accepted: u64,
    /// The member whose status changes are recorded.
    pub watched: Option<u32>,
    /// The recorded changes.
    pub seen: Vec<Seen>,
    /// When members received user events.
    pub heard: Vec<Instant>,
    /// The healthy members that a healthy member declared failed.
    pub wronged: BTreeMap<u32, u64>,
    busy: Duration,
    /// The real times at which the world started and last printed its progress.
    wall: [std::time::Instant; 2],
}

/// How often a large world prints its progress.
const SPEAK: Duration = Duration::from_secs(10);
/// The number of members from which a world counts as large.
const MANY: usize = 500;
/// The number of members that are preloaded between two progress reports.
const TOGETHER: usize = 256;

/// Preloads all members into some state machines. In a large world this is slow for each.
fn preload(machines: &mut [(u32, Membership)], members: &[Arc<Member>]) {
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    let share = machines.len().div_ceil(threads);
    std::thread::scope(|scope| {
        for some in machines.chunks_mut(share) {
            scope.spawn(move || {
                for (_, machine) in some {
                    machine.preload(members);
                }
            });
        }
    });
}

fn address(index: u32) -> SocketAddr {
    let [_, a, b, c] = (index + 1).to_be_bytes();
    SocketAddr::new(IpAddr::V4(Ipv4Addr::new(10, a, b, c)), 7946)
}

fn index_of(address: SocketAddr) -> Option<u32> {
    let IpAddr::V4(ip) = address.ip() else {
        return None;
    };
    let [_, a, b, c] = ip.octets();
    u32::from_be_bytes([0, a, b, c]).checked_sub(1)
}

fn index_of_node(node: NodeId) -> u32 {
    node.0 as u32
}

/// Sums over members, at one time.
#[derive(Clone, Copy, Debug, Default)]
pub struct Sums {
    /// Bytes sent, with those of the headers of IP and UDP.
    pub bytes: u64,
    /// Datagrams and frames sent.
    pub packets: u64,
    /// Suspicions raised.
    pub suspicions: u64,
    /// Probes that succeeded only through suspicion confirmation.
    pub vouched: u64,
    /// False suspicions that members refuted.
    pub refutations: u64,
    /// Renewed identities.
    pub renewals: u64,
    /// The time spent in the state machines.
    pub busy: Duration,
}

impl World {
    /// An empty world.
    pub fn new(seed: u64, profile: Profile) -> World {
        World {
            queue: Queue::default(),
            nodes: Vec::new(),
            profile,
            loss_per_mille: 0,
            rng: Prng::new(seed),
            pipes: BTreeMap::new(),
            accepted: 0,
            watched: None,
            seen: Vec::new(),
            heard: Vec::new(),
            wronged: BTreeMap::new(),
            busy: Duration::ZERO,
            wall: [std::time::Instant::now(); 2],
        }
    }

    /// Prints the progress.
    fn speak(&mut self) {
        if self.nodes.len() < MANY || self.wall[1].elapsed() < SPEAK {
            return;
        }
        self.wall[1] = std::time::Instant::now();
        eprintln!(
            "… {} members, {:.0} s of theirs in {:.0} s",
            self.nodes.len(),
            self.now().since(Instant::ZERO).as_secs_f64(),
            self.wall[0].elapsed().as_secs_f64()
        );
    }

    /// The current virtual time.
    pub fn now(&self) -> Instant {
        self.queue.now()
    }

    /// A random number below `below`.
    pub fn draw(&mut self, below: u32) -> u32 {
        self.rng.below(u64::from(below)) as u32
    }

    /// Adds members that start within that time, each joining through a given one or the first.
    pub fn start(&mut self, count: u32, within: Duration, through: Option<u32>) {
        for _ in 0..count {
            let index = self.nodes.len() as u32;
            self.nodes.push(Node::default());
            let after = Duration::from_nanos(self.rng.below(within.as_nanos() as u64 + 1));
            let at = self.now() + after;
            self.queue
                .push(at, Event::Start(index, through.unwrap_or(0)));
        }
    }

    /// Adds members that know each other from the start, as if all had met long ago.
    pub fn found(&mut self, count: u32) {
        let first = self.nodes.len() as u32;
        let machines: Vec<_> = (first..first + count)
            .map(|index| self.machine(index))
            .collect();
        let mut members: Vec<_> = machines
            .iter()
            .map(|one| Arc::new(one.me().clone()))
            .collect();
        // Sort in table order, so that no member has to sort them again.
        members.sort_unstable_by_key(|member| member.id);
        let mut machines = (first..).zip(machines);
        loop {
            let mut some: Vec<_> = machines.by_ref().take(TOGETHER).collect();
            if some.is_empty() {
                return;
            }
            preload(&mut some, &members);
            for (index, machine) in some {
                self.nodes.push(Node {
                    machine: Some(machine),
                    ..Node::default()
                });
                self.plan_wake(index);
            }
            self.speak();
        }
    }

    fn machine(&mut self, index: u32) -> Membership {
        let random = u128::from(self.rng.next_u64()) << 64;
        let config = Config::new(
            NodeId(random | u128::from(index) | 1 << 63),
            Generation(1),
            Name::new(&format!("n{index}")).expect("a name"),
            Label::new("sim").expect("a label"),
            address(index),
            self.rng.next_u64(),
        );
        let config = Config {
            profile: self.profile,
            secrecy: EncryptionConfig::required(Keyring::new(Key::new([7; KEY_BYTES]))),
            ..config
        };
        Membership::new(config, self.now()).expect("a good configuration")
    }

    fn begin(&mut self, index: u32, through: u32) {
        let machine = self.machine(index);
        self.nodes[index as usize].machine = Some(machine);
        let seeds = vec![address(through)];
        self.step(index, Input::Join { seeds });
    }

    /// Makes a member broadcast a user event.
    pub fn tell(&mut self, index: u32) {
        let name = EventName::new("deploy").expect("a name");
        let body = EventBody::new(name, Bytes::from_static(b"1.4.2"), false);
        self.step(index, Input::PublishEvent(body.expect("it is short")));
    }

    /// Kills a member's process without a leave.
    pub fn crash(&mut self, index: u32) {
        let node = &mut self.nodes[index as usize];
        node.machine = None;
        node.wake = Instant::NEVER;
    }

    /// Partitions these members from the rest.
    pub fn cut(&mut self, indexes: impl IntoIterator<Item = u32>) {
        for index in indexes {
            self.nodes[index as usize].side = 1;
        }
    }

    /// Ends all cuts and one-way losses.
    pub fn heal(&mut self) {
        for node in &mut self.nodes {
            node.side = 0;
            node.deaf = false;
            node.mute = false;
        }
    }

    /// Drops all packets to a member if `deaf` is set, and otherwise all packets from it.
    pub fn one_way(&mut self, index: u32, deaf: bool) {
        let node = &mut self.nodes[index as usize];
        node.deaf = deaf;
        node.mute = !deaf;
    }

    /// The number of running members.
    pub fn running(&self) -> usize {
        let machines = self.nodes.iter().filter(|node| node.machine.is_some());
        machines.count()
    }

    /// Whether every running member considers `count` members alive, including itself.
    pub fn complete(&self, count: usize) -> bool {
        let mut machines = self.nodes.iter().filter_map(|node| node.machine.as_ref());
        machines.all(|machine| machine.living() == count)
    }

    /// The number of members that one member considers alive, including itself.
    pub fn living(&self, index: u32) -> usize {
        let machine = self.nodes[index as usize].machine.as_ref();
        machine.map_or(0, Membership::living)
    }

    /// The sums of all members' counters.
    pub fn sums(&self) -> Sums {
        let mut sums = Sums {
            busy: self.busy,
            ..Sums::default()
        };
        for stats in self.stats() {
            for traffic in Traffic::ALL {
                let volume = stats.sent(traffic);
                sums.packets += volume.packets;
                sums.bytes += volume.bytes + volume.packets * DATAGRAM_HEAD;
            }
            sums.suspicions += stats.suspicions;
            sums.vouched += stats.vouched;
            sums.refutations += stats.refutations;
            sums.renewals += stats.renewals;
        }
        sums
    }

    fn stats(&self) -> impl Iterator<Item = &Stats> {
        let machines = self.nodes.iter().filter_map(|node| node.machine.as_ref());
        machines.map(Membership::stats)
    }

    /// Runs for that long.
    pub fn run(&mut self, time: Duration) {
        let end = self.now() + time;
        let mut happened = 0_u32;
        while let Some(event) = self.queue.pop(end) {
            self.happen(event);
            happened += 1;
            if happened.is_multiple_of(1 << 14) {
                self.speak();
            }
        }
    }

    /// Runs until a condition holds or a timeout expires, and checks it at an interval.
    pub fn run_till(
        &mut self,
        most: Duration,
        every: Duration,
        mut holds: impl FnMut(&World) -> bool,
    ) -> Option<Duration> {
        let start = self.now();
        while self.now().since(start) < most {
            self.run(every);
            if holds(self) {
                return Some(self.now().since(start));
            }
        }
        None
    }

    fn happen(&mut self, event: Event) {
        match event {
            Event::Start(index, through) => self.begin(index, through),
            Event::Wake(index) => {
                let node = &mut self.nodes[index as usize];
                if node.wake <= self.queue.now() {
                    node.wake = Instant::NEVER;
                    self.step(index, Input::Wake);
                }
            }
            Event::Datagram { from, to, bytes } => {
                if self.passes(from, to) {
                    let from = address(from);
                    self.step(to, Input::Datagram { from, bytes });
                }
            }
            Event::Frame {
                from,
                to,
                stream,
                bytes,
            } => {
                if self.passes(from, to) {
                    let from = address(from);
                    let input = Input::Frame {
                        stream,
                        from,
                        bytes,
                    };
                    self.step(to, input);
                } else if let Some((_, theirs)) = self.unpipe(to, stream) {
                    let at = self.now() + CONNECT_GIVEN_UP;
                    let closed = Event::Closed {
                        to: from,
                        stream: theirs,
                    };
                    self.queue.push(at, closed);
                }
            }
            Event::Closed { to, stream } => {
                self.unpipe(to, stream);
                self.step(to, Input::Closed { stream });
            }
        }
    }

    fn passes(&self, from: u32, to: u32) -> bool {
        let (Some(sender), Some(receiver)) =
            (self.nodes.get(from as usize), self.nodes.get(to as usize))
        else {
            return false;
        };
        sender.side == receiver.side && !sender.mute && !receiver.deaf
    }

    fn unpipe(&mut self, at: u32, stream: StreamId) -> Option<(u32, StreamId)> {
        let other = self.pipes.remove(&(at, stream))?;
        self.pipes.remove(&other);
        Some(other)
    }

    fn step(&mut self, index: u32, input: Input) {
        let now = self.queue.now();
        let node = &mut self.nodes[index as usize];
        let Some(machine) = &mut node.machine else {
            return;
        };
        let began = std::time::Instant::now();
        machine.step(now, input);
        self.busy += began.elapsed();
        let mut outputs = Vec::new();
        while let Some(output) = machine.poll_output() {
            outputs.push(output);
        }
        self.plan_wake(index);
        for output in outputs {
            self.carry_out(index, output);
        }
    }

    fn plan_wake(&mut self, index: u32) {
        let node = &mut self.nodes[index as usize];
        let deadline = node.machine.as_ref().and_then(Membership::next_deadline);
        if let Some(deadline) = deadline.filter(|deadline| *deadline < node.wake) {
            node.wake = deadline;
            self.queue.push(deadline, Event::Wake(index));
        }
    }

    fn latency(&mut self) -> Duration {
        Duration::from_micros(200 + self.rng.below(800))
    }

    fn carry_out(&mut self, index: u32, output: Output) {
        match output {
            Output::Datagram { to, bytes } => {
                let Some(to) = index_of(to) else { return };
                if !self.rng.chance(self.loss_per_mille) {
                    let at = self.now() + self.latency();
                    let from = index;
                    self.queue.push(at, Event::Datagram { from, to, bytes });
                }
            }
            Output::Open { stream, to } => self.open(index, stream, to),
            Output::Frame { stream, bytes } => self.send_frame(index, stream, bytes),
            Output::Close { stream } => {
                let wire_free = self.nodes[index as usize].wire_free;
                if let Some((to, theirs)) = self.pipes.get(&(index, stream)).copied() {
                    let at = wire_free.max(self.now()) + Duration::from_millis(2);
                    let closed = Event::Closed { to, stream: theirs };
                    self.queue.push(at, closed);
                }
            }
            Output::Event(event) => self.note(index, &event),
            Output::UserEvent(_) => self.heard.push(self.queue.now()),
            Output::Query(_)
            | Output::Reply { .. }
            | Output::QueryEnded { .. }
            | Output::NameRefused { .. }
            | Output::Direct { .. }
            | Output::SeedAnswered { .. }
            | Output::PrimaryKeyChanged { .. }
            | Output::Time { .. }
            | Output::Superseded { .. }
            | Output::Left => {}
        }
    }

    /// The delay from retransmitting lost segments. The timeout doubles with each attempt.
    fn resent(&mut self, segments: usize, first: Duration) -> Duration {
        let mut late = Duration::ZERO;
        for _ in 0..segments.min(4) {
            let mut wait = first;
            let mut own = Duration::ZERO;
            while self.rng.chance(self.loss_per_mille) {
                own += wait;
                wait *= 2;
            }
            late = late.max(own);
        }
        late
    }

    fn open(&mut self, index: u32, stream: StreamId, to: SocketAddr) {
        let to = index_of(to).filter(|to| {
            let there = self.nodes.get(*to as usize);
            let there = there.is_some_and(|node| node.machine.is_some());
            there && self.passes(index, *to) && self.passes(*to, index)
        });
        let Some(to) = to else {
            let at = self.now() + CONNECT_GIVEN_UP;
            let closed = Event::Closed { to: index, stream };
            self.queue.push(at, closed);
            return;
        };
        // Two segments can be lost: the connection request and its answer.
        let late = self.resent(2, CONNECT_AGAIN);
        let free = self.now() + late + 2 * self.latency();
        let node = &mut self.nodes[index as usize];
        node.wire_free = node.wire_free.max(free);
        self.accepted += 1;
        let theirs = StreamId::Accepted(self.accepted);
        self.pipes.insert((index, stream), (to, theirs));
        self.pipes.insert((to, theirs), (index, stream));
    }

    fn send_frame(&mut self, index: u32, stream: StreamId, bytes: Bytes) {
        let Some((to, theirs)) = self.pipes.get(&(index, stream)).copied() else {
            return;
        };
        let late = self.resent(bytes.len().div_ceil(SEGMENT), SEND_AGAIN);
        let wire = Duration::from_nanos(bytes.len() as u64 * STREAM_BYTE_NANOS);
        let now = self.now();
        let node = &mut self.nodes[index as usize];
        node.wire_free = node.wire_free.max(now) + wire;
        let at = node.wire_free + late + Duration::from_millis(1);
        let frame = Event::Frame {
            from: index,
            to,
            stream: theirs,
            bytes,
        };
        self.queue.push(at, frame);
    }

    fn note(&mut self, by: u32, event: &MemberEvent) {
        let (MemberEvent::Joined(member) | MemberEvent::StatusChanged(member)) = event else {
            return;
        };
        let of = index_of_node(member.id);
        let status = member.status;
        if self.watched == Some(of) {
            let at = self.queue.now();
            self.seen.push(Seen { by, at, status });
        }
        let well = |index: u32| {
            let node = &self.nodes[index as usize];
            node.machine.is_some() && !node.deaf && !node.mute
        };
        let apart = self.nodes[by as usize].side != self.nodes[of as usize].side;
        if status == MemberStatus::Failed && well(by) && well(of) && !apart {
            *self.wronged.entry(of).or_default() += 1;
        }
    }
}
