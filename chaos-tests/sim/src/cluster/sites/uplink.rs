//! A model of many idle remote sites behind slow, lossy uplinks. It checks stability and measures their traffic.
//!
//! Sessions run over a model of TCP: a lost segment arrives later, after a timeout that doubles, and each
//! retransmission counts as traffic. Every message is sent in its own segments, and every segment is acknowledged by a
//! packet of its own. Bandwidth is unlimited.

use std::time::Duration;

use shoal_api::Prng;

use super::work::Shape;
use super::{SECOND, Sites};
use crate::cluster::traffic::Packet;
use crate::cluster::{Cluster, MASTERS};
use crate::invariants::{Fact, Watch};
use crate::network::{Out, Side, StreamNumber};
use crate::report::Report;

/// Half of the round trip.
const ONE_WAY: Duration = Duration::from_millis(300);
/// Lost packets in each direction, per mille.
const LOSS: u16 = 100;
/// The first retransmission timeout: the round trip, and Linux's margin of at least 200 ms.
const RETRANSMIT: Duration = Duration::from_millis(900);
/// How long a segment may stay unacknowledged before the kernel closes the connection.
const UNACKNOWLEDGED: Duration = shoal_api::site::REMOTE_SILENCE;
/// The IPv4 and TCP headers of a packet, with timestamps.
const HEADERS: usize = 52;
/// The payload of a full segment.
const SEGMENT: usize = 1_448;
/// What TLS 1.3 (22 bytes) and a peer frame (at most 10) add to a message.
const FRAMING: usize = 32;
/// The payload of each flight that opens a session: TCP's handshake, TLS with both certificates, and the peer handshake.
const HANDSHAKE: [usize; 6] = [0, 0, 1_500, 2_800, 1_600, 500];
/// The interval in seconds and the size of the heartbeat on an agent's trust connection: `TRUST_REMOTE_HEARTBEAT`.
const TRUST_HEARTBEAT: (u64, usize) = (30, 128);
/// The same for a refresh of secrets, which opens a connection: `REMOTE_REFRESH` of `shoal-secrets`.
const SECRETS_REFRESH: (u64, usize) = (1_800, 1_000);
/// The uplink traffic that an idle site may cause per day, in both directions together.
const BUDGET_BYTES: u64 = 20_000_000;

/// The uplinks of all sites.
#[derive(Debug)]
pub(super) struct Uplinks {
    rng: Prng,
    bytes: u64,
    /// What the model measured.
    pub(super) results: Vec<(&'static str, u64)>,
}

impl Uplinks {
    /// Sends a payload. Returns when all of it has arrived, and whether the sender gives up the connection.
    fn transmit(&mut self, payload: usize) -> (Duration, bool) {
        let (mut arrives, mut gives_up) = (ONE_WAY, false);
        for offset in (0..payload.max(1)).step_by(SEGMENT) {
            let (mut sent, mut timeout, mut first) = (Duration::ZERO, RETRANSMIT, None);
            while sent < UNACKNOWLEDGED {
                self.bytes += (HEADERS + SEGMENT.min(payload - offset)) as u64;
                if !self.rng.chance(LOSS) {
                    first.get_or_insert(sent);
                    self.bytes += HEADERS as u64;
                    if !self.rng.chance(LOSS) {
                        break;
                    }
                }
                (sent, timeout) = (sent + timeout, timeout * 2);
            }
            arrives = arrives.max(first.unwrap_or(sent) + ONE_WAY);
            gives_up |= sent >= UNACKNOWLEDGED;
        }
        (arrives, gives_up)
    }

    /// Opens a connection, and returns how long that takes.
    fn connect(&mut self) -> Duration {
        HANDSHAKE.iter().map(|one| self.transmit(*one).0).sum()
    }

    /// Counts the connections that the shell keeps beside the session, for that many seconds of one agent.
    fn add_shell_traffic(&mut self, seconds: u64) {
        for _ in 0..seconds / TRUST_HEARTBEAT.0 {
            self.transmit(TRUST_HEARTBEAT.1 + FRAMING);
        }
        for _ in 0..seconds / SECRETS_REFRESH.0 {
            self.connect();
            self.transmit(SECRETS_REFRESH.1 + FRAMING);
        }
    }
}

/// The counters that must not move in a stable cluster, and the number of sessions, which may.
#[derive(Clone, Copy, Debug)]
struct Counters {
    term: u64,
    processes: u64,
    sessions: u64,
}

/// Deploys a service with two instances and a standby to each of `sites` sites of three, and observes them for `idle`.
pub fn model(seed: u64, sites: usize, idle: Duration) -> Report {
    let mut rng = Prng::new(seed).child("uplinks");
    let mut sites = Sites::new(rng.child("operator"), &vec![3; sites]);
    for site in &mut sites.all {
        site.add_service(&mut rng, "till", Shape::FixedPort, (2, 1));
    }
    sites.uplink = Some(Uplinks {
        rng,
        bytes: 0,
        results: Vec::new(),
    });
    let mut world = Cluster::with_sites(seed, Vec::new(), None, sites);
    world.watch = Watch::of_replicas();
    world.run(idle)
}

impl Cluster {
    fn uplinks(&mut self) -> Option<&mut Uplinks> {
        self.sites.as_mut()?.uplink.as_mut()
    }

    pub(super) fn has_slow_uplinks(&self) -> bool {
        (self.sites.as_ref()).is_some_and(|sites| sites.uplink.is_some())
    }

    /// How long an agent takes to connect to a master, if its uplink is slow.
    pub(in crate::cluster) fn slow_dial(&mut self) -> Option<Duration> {
        self.uplinks().map(Uplinks::connect)
    }

    /// Sends a message of a session over a slow uplink. False for any other packet or link.
    pub(in crate::cluster) fn send_slowly(
        &mut self,
        stream: StreamNumber,
        from: Side,
        packet: &Packet,
    ) -> bool {
        let (Packet::ToMaster(bytes) | Packet::ToAgent(bytes)) = packet else {
            return false;
        };
        let Some(uplinks) = self.uplinks() else {
            return false;
        };
        let (delay, gives_up) = uplinks.transmit(bytes.len() + FRAMING);
        let (now, mut out) = (self.queue.now(), Out::new());
        (self.network).send_at(now + delay, stream, from, packet.clone(), &mut out);
        if gives_up {
            (self.network).break_stream(now + UNACKNOWLEDGED, stream, &mut out);
        }
        self.carry(out);
        true
    }

    fn stability_counters(&self) -> Counters {
        let masters = self.masters.iter().flat_map(|master| &master.machine);
        let terms = masters.map(|machine| machine.leadership().term.0);
        let agents = self.agents.iter().flat_map(|agent| &agent.machine);
        Counters {
            term: terms.max().unwrap_or(0),
            processes: self.last_run,
            sessions: agents.map(|machine| machine.counters().sessions).sum(),
        }
    }

    /// What has happened since `before` that must not happen in a stable cluster.
    fn instability(&self, before: Counters) -> Option<String> {
        let now = self.stability_counters();
        if now.term != before.term {
            return Some("the masters held an election".to_owned());
        }
        if now.processes != before.processes {
            return Some("a standby took over, or an instance was replaced".to_owned());
        }
        let sites = self.newest.1.sites();
        let (name, _) = sites.iter().find(|(_, site)| site.is_dark())?;
        Some(format!("{name} is dark"))
    }

    pub(super) fn measure_uplinks(&mut self, idle: Duration) {
        self.expect_within(600 * SECOND, Cluster::unconverged_sites);
        let (began, before) = (self.queue.now(), self.stability_counters());
        let sent = self.uplinks().map_or(0, |uplinks| uplinks.bytes);
        let (seconds, agents) = (idle.as_secs().max(1), self.nodes() - MASTERS);
        for second in 1..=seconds {
            self.run_until(began + SECOND * second as u32);
            if let Some(what) = self.instability(before) {
                return self.tell(&Fact::Unsettled(what));
            }
        }
        let reconnects = self.stability_counters().sessions - before.sessions;
        let Some(uplinks) = self.uplinks() else {
            return;
        };
        uplinks.add_shell_traffic(agents as u64 * seconds);
        let per_day = (uplinks.bytes - sent) * 86_400 / seconds / (agents as u64 / 3);
        uplinks.results = vec![
            ("seconds to deploy", began.as_nanos() / 1_000_000_000),
            ("reconnects", reconnects),
            ("bytes per site and day", per_day),
        ];
        if per_day > BUDGET_BYTES {
            let what = format!("an idle site causes {per_day} bytes of traffic per day");
            self.tell(&Fact::Unsettled(what));
        }
    }
}
