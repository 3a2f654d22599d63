//! The simulated network. Datagrams can be lost, duplicated and reordered. Streams are ordered and
//! reliable until they break. Hosts can be partitioned in one direction or in both.
//!
//! The network decides whether and when something arrives. The caller puts each [`Carried`] into
//! its own queue, and hands it back when it is due.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use shoal_api::{Instant, Prng};

/// A host on the network.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Host(pub usize);

/// One stream, numbered in the order of opening.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamNumber(pub u64);

/// Which end of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Side {
    /// The end that opened it.
    Dialler,
    /// The end that accepted it.
    Listener,
}

impl Side {
    /// The other end.
    pub fn other(self) -> Side {
        match self {
            Side::Dialler => Side::Listener,
            Side::Listener => Side::Dialler,
        }
    }

    fn lane(self) -> usize {
        match self {
            Side::Dialler => 0,
            Side::Listener => 1,
        }
    }
}

/// How the network behaves at the moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Weather {
    /// The minimum delay.
    pub delay_least: Duration,
    /// The maximum delay.
    pub delay_most: Duration,
    /// Lost datagrams, per mille.
    pub loss: u16,
    /// Duplicated datagrams, per mille.
    pub duplicates: u16,
}

impl Weather {
    /// A quiet local network.
    pub const FAIR: Weather = Weather {
        delay_least: Duration::from_micros(100),
        delay_most: Duration::from_micros(900),
        loss: 0,
        duplicates: 0,
    };

    /// A degraded network.
    pub const FOUL: Weather = Weather {
        delay_least: Duration::from_micros(200),
        delay_most: Duration::from_millis(80),
        loss: 150,
        duplicates: 50,
    };
}

/// A network event in flight.
#[derive(Clone, Debug)]
pub enum Carried<P> {
    /// A datagram arrives.
    Datagram {
        /// Sender.
        from: Host,
        /// Receiver.
        to: Host,
        /// Content.
        payload: P,
    },
    /// The next message in one direction of a stream arrives. Call [`Network::arrive`].
    Stream {
        /// The stream.
        stream: StreamNumber,
        /// The end where it arrives.
        side: Side,
        /// Content.
        payload: P,
    },
    /// The messages that a partition delayed arrive. Call [`Network::flush`].
    Flush {
        /// The stream.
        stream: StreamNumber,
        /// The end where it arrives.
        side: Side,
    },
    /// One end learns that the stream has closed. Call [`Network::lose`].
    Lost {
        /// The stream.
        stream: StreamNumber,
        /// The end that learns it.
        side: Side,
    },
    /// A partitioned stream may time out. Call [`Network::give_up`].
    GiveUp {
        /// The stream.
        stream: StreamNumber,
        /// When the cut began.
        since: Instant,
    },
}

/// How a host goes down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Death {
    /// The process dies, and its machine resets its connections.
    Process,
    /// The machine dies, and its peers are not notified.
    Machine,
}

#[derive(Debug)]
struct Lane<P> {
    last: Instant,
    parked: VecDeque<P>,
}

#[derive(Debug)]
struct Stream<P> {
    ends: [Host; 2],
    /// Which ends still consider it open.
    alive: [bool; 2],
    /// The two directions, indexed by the receiving end.
    lanes: [Lane<P>; 2],
    silent_since: Option<Instant>,
}

/// The events that the caller must queue.
pub type Out<P> = Vec<(Instant, Carried<P>)>;

/// The network.
///
/// # Invariants
/// - nothing arrives over a cut link, from the moment of the cut;
/// - what arrives on a stream arrives in the order of sending, without gaps.
#[derive(Debug)]
pub struct Network<P> {
    hosts: usize,
    cuts: Vec<u32>,
    weather: Weather,
    rng: Prng,
    streams: BTreeMap<StreamNumber, Stream<P>>,
    last_stream: u64,
}

/// The minimum duration of a partition before a stream across it times out.
const PATIENCE_LEAST: Duration = Duration::from_secs(1);
/// The maximum duration.
const PATIENCE_MOST: Duration = Duration::from_secs(12);

impl<P: Clone> Network<P> {
    /// A healthy network between this number of hosts.
    pub fn new(hosts: usize, rng: Prng) -> Network<P> {
        Network {
            hosts,
            cuts: vec![0; hosts * hosts],
            weather: Weather::FAIR,
            rng,
            streams: BTreeMap::new(),
            last_stream: 0,
        }
    }

    /// Changes the loss, the duplication and the delays.
    pub fn set_weather(&mut self, weather: Weather) {
        self.weather = weather;
    }

    /// Draws the delay of the next message.
    pub fn delay(&mut self) -> Duration {
        between(
            &mut self.rng,
            self.weather.delay_least,
            self.weather.delay_most,
        )
    }

    fn is_cut(&self, from: Host, to: Host) -> bool {
        self.cuts[from.0 * self.hosts + to.0] > 0
    }

    /// Whether two hosts reach each other in both directions.
    pub fn is_connected(&self, a: Host, b: Host) -> bool {
        !self.is_cut(a, b) && !self.is_cut(b, a)
    }

    /// Sends a datagram.
    pub fn datagram(&mut self, now: Instant, from: Host, to: Host, payload: P, out: &mut Out<P>) {
        if self.is_cut(from, to) || self.rng.chance(self.weather.loss) {
            return;
        }
        if self.rng.chance(self.weather.duplicates) {
            let at = now + self.delay();
            out.push((
                at,
                Carried::Datagram {
                    from,
                    to,
                    payload: payload.clone(),
                },
            ));
        }
        let at = now + self.delay();
        out.push((at, Carried::Datagram { from, to, payload }));
    }

    /// Whether an arriving datagram is delivered. A partition also drops those in flight.
    pub fn hears(&self, from: Host, to: Host) -> bool {
        !self.is_cut(from, to)
    }

    /// Opens a stream between two hosts that are up and reach each other.
    pub fn open(&mut self, now: Instant, dialler: Host, listener: Host) -> StreamNumber {
        self.last_stream += 1;
        let lane = || Lane {
            last: now,
            parked: VecDeque::new(),
        };
        let stream = Stream {
            ends: [dialler, listener],
            alive: [true, true],
            lanes: [lane(), lane()],
            silent_since: None,
        };
        self.streams.insert(StreamNumber(self.last_stream), stream);
        StreamNumber(self.last_stream)
    }

    /// Sends on a stream, from one of its ends.
    pub fn send(
        &mut self,
        now: Instant,
        number: StreamNumber,
        from: Side,
        payload: P,
        out: &mut Out<P>,
    ) {
        let at = now + self.delay();
        self.send_at(at, number, from, payload, out);
    }

    /// Sends on a stream. The payload arrives at `at`, or after what was sent before it.
    pub fn send_at(
        &mut self,
        at: Instant,
        number: StreamNumber,
        from: Side,
        payload: P,
        out: &mut Out<P>,
    ) {
        let Some(stream) = self.streams.get_mut(&number) else {
            return;
        };
        let side = from.other();
        if !stream.alive[from.lane()] {
            return;
        }
        let lane = &mut stream.lanes[side.lane()];
        lane.last = lane.last.max(at);
        out.push((
            lane.last,
            Carried::Stream {
                stream: number,
                side,
                payload,
            },
        ));
    }

    /// Returns an arriving message. During a partition, it holds the message until that ends.
    pub fn arrive(&mut self, number: StreamNumber, side: Side, payload: P) -> Option<P> {
        let stream = self.streams.get(&number)?;
        let cut = self.is_cut(stream.ends[side.other().lane()], stream.ends[side.lane()]);
        let stream = self.streams.get_mut(&number)?;
        if !stream.alive[side.lane()] {
            return None;
        }
        let lane = &mut stream.lanes[side.lane()];
        if cut || !lane.parked.is_empty() {
            lane.parked.push_back(payload);
            return None;
        }
        Some(payload)
    }

    /// The messages that a partition delayed, if it has ended.
    pub fn flush(&mut self, number: StreamNumber, side: Side) -> Vec<P> {
        let Some(stream) = self.streams.get(&number) else {
            return Vec::new();
        };
        if self.is_cut(stream.ends[side.other().lane()], stream.ends[side.lane()]) {
            return Vec::new();
        }
        let stream = self.streams.get_mut(&number).expect("it was found above");
        stream.lanes[side.lane()].parked.drain(..).collect()
    }

    /// Notifies one end that a stream has closed. Returns false if it already knew.
    pub fn lose(&mut self, number: StreamNumber, side: Side) -> bool {
        let Some(stream) = self.streams.get_mut(&number) else {
            return false;
        };
        let knew = !std::mem::replace(&mut stream.alive[side.lane()], false);
        if stream.alive == [false, false] {
            self.streams.remove(&number);
        }
        !knew
    }

    /// The host at one end of a stream that either end still considers open.
    pub fn end(&self, number: StreamNumber, side: Side) -> Option<Host> {
        self.streams
            .get(&number)
            .map(|stream| stream.ends[side.lane()])
    }

    /// Closes a stream at one end, at once. The other end learns of it after the earlier messages.
    pub fn close(&mut self, now: Instant, number: StreamNumber, side: Side, out: &mut Out<P>) {
        let delay = self.delay();
        let other = side.other();
        if let Some(stream) = self.streams.get_mut(&number) {
            let lane = &mut stream.lanes[other.lane()];
            lane.last = lane.last.max(now + delay);
            if stream.alive[other.lane()] {
                out.push((
                    lane.last,
                    Carried::Lost {
                        stream: number,
                        side: other,
                    },
                ));
            }
            self.lose(number, side);
        }
    }

    /// Notifies both ends that a stream has broken.
    pub fn break_stream(&mut self, now: Instant, number: StreamNumber, out: &mut Out<P>) {
        for side in [Side::Dialler, Side::Listener] {
            let at = now + self.delay();
            out.push((
                at,
                Carried::Lost {
                    stream: number,
                    side,
                },
            ));
        }
    }

    /// Breaks a stream if its ends are still in the partition that began at `since`.
    pub fn give_up(
        &mut self,
        now: Instant,
        number: StreamNumber,
        since: Instant,
        out: &mut Out<P>,
    ) {
        let silent = self
            .streams
            .get(&number)
            .and_then(|stream| stream.silent_since);
        if silent == Some(since) {
            self.break_stream(now, number, out);
        }
    }

    /// Takes a host down. Its streams close at once for it, and later for its peers.
    pub fn down(&mut self, now: Instant, host: Host, death: Death, out: &mut Out<P>) {
        for number in self.streams_of(host) {
            let stream = &self.streams[&number];
            let side = if stream.ends[0] == host {
                Side::Dialler
            } else {
                Side::Listener
            };
            let other = stream.ends[side.other().lane()];
            let wait = match death {
                Death::Process if self.is_connected(host, other) => self.delay(),
                Death::Process | Death::Machine => {
                    between(&mut self.rng, PATIENCE_LEAST, PATIENCE_MOST)
                }
            };
            out.push((
                now + wait,
                Carried::Lost {
                    stream: number,
                    side: side.other(),
                },
            ));
            self.lose(number, side);
        }
    }

    /// The streams in which a host takes part.
    pub fn streams_of(&self, host: Host) -> Vec<StreamNumber> {
        let mine = self.streams.iter().filter(|(_, stream)| {
            (stream.ends[0] == host && stream.alive[0])
                || (stream.ends[1] == host && stream.alive[1])
        });
        mine.map(|(number, _)| *number).collect()
    }

    /// Cuts or heals one direction.
    pub fn set_cut(&mut self, now: Instant, way: (Host, Host), cut: bool, out: &mut Out<P>) {
        if cut {
            self.cut(now, way.0, way.1, out);
        } else {
            self.heal(now, way.0, way.1, out);
        }
    }

    /// Drops all traffic from `from` to `to`. Overlapping cuts are counted.
    pub fn cut(&mut self, now: Instant, from: Host, to: Host, out: &mut Out<P>) {
        self.cuts[from.0 * self.hosts + to.0] += 1;
        let numbers: Vec<StreamNumber> = self.between_hosts(from, to);
        for number in numbers {
            let wait = between(&mut self.rng, PATIENCE_LEAST, PATIENCE_MOST);
            let stream = self.streams.get_mut(&number).expect("it was listed");
            if stream.silent_since.is_none() {
                stream.silent_since = Some(now);
                out.push((
                    now + wait,
                    Carried::GiveUp {
                        stream: number,
                        since: now,
                    },
                ));
            }
        }
    }

    /// One cut between two hosts ends.
    pub fn heal(&mut self, now: Instant, from: Host, to: Host, out: &mut Out<P>) {
        let cut = &mut self.cuts[from.0 * self.hosts + to.0];
        *cut = cut.saturating_sub(1);
        if !self.is_connected(from, to) {
            return;
        }
        for number in self.between_hosts(from, to) {
            let at = now + self.delay();
            let stream = self.streams.get_mut(&number).expect("it was listed");
            stream.silent_since = None;
            for side in [Side::Dialler, Side::Listener] {
                out.push((
                    at,
                    Carried::Flush {
                        stream: number,
                        side,
                    },
                ));
            }
        }
    }

    fn between_hosts(&self, a: Host, b: Host) -> Vec<StreamNumber> {
        let both = self
            .streams
            .iter()
            .filter(|(_, s)| s.ends == [a, b] || s.ends == [b, a]);
        both.map(|(number, _)| *number).collect()
    }
}

/// A uniformly random duration between two bounds, inclusive.
pub fn between(rng: &mut Prng, least: Duration, most: Duration) -> Duration {
    let span = most.saturating_sub(least).as_nanos() as u64;
    least + Duration::from_nanos(rng.below(span + 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: Host = Host(0);
    const B: Host = Host(1);

    fn network() -> Network<u32> {
        Network::new(2, Prng::new(3))
    }

    fn seconds(count: u64) -> Instant {
        Instant::ZERO + Duration::from_secs(count)
    }

    fn received(network: &mut Network<u32>, out: Out<u32>) -> Vec<u32> {
        let mut out = out;
        out.sort_by_key(|(at, _)| *at);
        let mut heard = Vec::new();
        for (_, carried) in out {
            match carried {
                Carried::Stream {
                    stream,
                    side,
                    payload,
                } => {
                    heard.extend(network.arrive(stream, side, payload));
                }
                Carried::Flush { stream, side } => heard.extend(network.flush(stream, side)),
                Carried::Datagram { payload, .. } => heard.push(payload),
                Carried::Lost { .. } | Carried::GiveUp { .. } => {}
            }
        }
        heard
    }

    #[test]
    fn a_stream_keeps_its_order_over_a_short_cut() {
        let mut network = network();
        let stream = network.open(seconds(0), A, B);
        let mut out = Out::new();
        for payload in 0..20 {
            network.send(seconds(0), stream, Side::Dialler, payload, &mut out);
        }
        let mut cut = Out::new();
        network.cut(seconds(0), A, B, &mut cut);
        assert!(received(&mut network, out).is_empty());
        let mut late = Out::new();
        network.send(seconds(1), stream, Side::Dialler, 20, &mut late);
        network.heal(seconds(1), A, B, &mut late);
        assert!(received(&mut network, late).into_iter().eq(0..21));
        let (_, Carried::GiveUp { stream, since }) = cut[0].clone() else {
            panic!("a cut warns the stream");
        };
        let mut nothing = Out::new();
        network.give_up(seconds(13), stream, since, &mut nothing);
        assert!(nothing.is_empty());
    }

    #[test]
    fn a_long_cut_breaks_it_and_a_death_is_noticed() {
        let mut network = network();
        let stream = network.open(seconds(0), A, B);
        let mut out = Out::new();
        network.cut(seconds(0), B, A, &mut out);
        network.give_up(seconds(12), stream, seconds(0), &mut out);
        assert_eq!(out.len(), 3);
        assert!(network.lose(stream, Side::Dialler));
        assert!(!network.lose(stream, Side::Dialler));
        assert!(network.lose(stream, Side::Listener));
        network.heal(seconds(13), B, A, &mut out);
        let stream = network.open(seconds(13), A, B);
        let mut out = Out::new();
        network.down(seconds(13), B, Death::Process, &mut out);
        assert!(matches!(
            out[..],
            [(
                _,
                Carried::Lost {
                    side: Side::Dialler,
                    ..
                }
            )]
        ));
        network.send(seconds(13), stream, Side::Dialler, 1, &mut out);
        assert_eq!(out.len(), 2, "who does not know yet still sends");
        assert!(received(&mut network, out).is_empty());
    }

    #[test]
    fn datagrams_are_lost_and_doubled() {
        let mut network = network();
        network.set_weather(Weather::FOUL);
        let mut out = Out::new();
        for payload in 0..1_000 {
            network.datagram(seconds(0), A, B, payload, &mut out);
        }
        let mut heard = received(&mut network, out);
        assert!((800..1_000).contains(&heard.len()), "{}", heard.len());
        assert!(!heard.is_sorted(), "some overtake others");
        heard.sort_unstable();
        let all = heard.len();
        heard.dedup();
        assert!(heard.len() < all, "some arrive twice");
    }
}
