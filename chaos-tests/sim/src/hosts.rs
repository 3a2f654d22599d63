//! The hosts of nodes: up or down, paused or not, each with its own clock.

use std::time::Duration;

use shoal_api::{Instant, Prng, Timestamp};

use crate::network::Host;

/// One host.
#[derive(Clone, Copy, Debug)]
pub struct HostState {
    /// Whether its node's process is running.
    pub up: bool,
    /// Its generation: the number of starts. Events for an earlier generation are ignored.
    pub life: u64,
    /// The end of its current pause.
    pub paused_until: Instant,
    /// How much slower its disk is than usual.
    pub disk_factor: u32,
    /// Whether its disk is full.
    pub disk_full: bool,
    /// Whether its disk's next sync fails.
    pub disk_broken: bool,
    /// The offset of its wall clock in nanoseconds. It outlives the process.
    pub ahead: i64,
    /// By how many thousandths its monotonic clock runs fast.
    pub drift: i64,
    /// When the latest sync ends.
    sync_end: Instant,
    /// When the following sync ends, if a write waits for it.
    next_end: Option<Instant>,
    clock: Duration,
    calendar: i64,
}

/// The wall-clock time at the start of virtual time: a day in 2026.
const EPOCH: i64 = 1_780_000_000_000_000_000;

/// All hosts.
#[derive(Debug)]
pub struct Hosts {
    hosts: Vec<HostState>,
    rng: Prng,
    /// Whether all wall clocks agree.
    agree: bool,
}

impl Hosts {
    /// Creates `count` hosts, all down.
    pub fn new(count: usize, rng: Prng) -> Hosts {
        let host = HostState {
            up: false,
            life: 0,
            paused_until: Instant::ZERO,
            disk_factor: 1,
            disk_full: false,
            disk_broken: false,
            ahead: 0,
            drift: 0,
            sync_end: Instant::ZERO,
            next_end: None,
            clock: Duration::ZERO,
            calendar: 0,
        };
        Hosts {
            hosts: vec![host; count],
            rng,
            agree: false,
        }
    }

    /// Gives all hosts that start from now on the same wall clock.
    pub fn let_calendars_agree(&mut self) {
        self.agree = true;
    }

    /// One host.
    pub fn get(&self, host: Host) -> &HostState {
        &self.hosts[host.0]
    }

    /// Mutable access to one host.
    pub fn get_mut(&mut self, host: Host) -> &mut HostState {
        &mut self.hosts[host.0]
    }

    /// All hosts.
    pub fn iter(&self) -> impl Iterator<Item = Host> + use<> {
        (0..self.hosts.len()).map(Host)
    }

    /// Starts a process. Its monotonic clock starts at a random value, and its wall clock is
    /// slightly off.
    pub fn start(&mut self, host: Host) -> u64 {
        let clock = Duration::from_nanos(self.rng.below(3_600_000_000_000));
        let calendar = self.rng.below(200_000_000) as i64 - 100_000_000;
        let state = &mut self.hosts[host.0];
        state.up = true;
        state.life += 1;
        state.clock = clock;
        state.calendar = if self.agree { 0 } else { calendar };
        state.paused_until = Instant::ZERO;
        state.life
    }

    /// Stops a process.
    pub fn stop(&mut self, host: Host) {
        self.hosts[host.0].up = false;
    }

    /// Whether this generation of the host is still running.
    pub fn lives(&self, host: Host, life: u64) -> bool {
        let state = &self.hosts[host.0];
        state.up && state.life == life
    }

    /// The host's monotonic time.
    pub fn clock(&self, host: Host, now: Instant) -> Instant {
        let host = &self.hosts[host.0];
        let nanos = u128::from(now.as_nanos()) * (1_000 + host.drift) as u128 / 1_000;
        Instant::from_nanos(nanos as u64) + host.clock
    }

    /// The virtual time at which the host's monotonic clock reaches `at`.
    pub fn when(&self, host: Host, at: Instant) -> Instant {
        if at == Instant::NEVER {
            return at;
        }
        let host = &self.hosts[host.0];
        let nanos = u128::from((at - host.clock).as_nanos()) * 1_000;
        Instant::from_nanos(nanos.div_ceil((1_000 + host.drift) as u128) as u64)
    }

    /// The time of a wall clock without any error.
    pub fn exact_calendar(now: Instant) -> Timestamp {
        Timestamp::from_nanos(EPOCH + i64::try_from(now.as_nanos()).unwrap_or(i64::MAX / 2))
    }

    /// The host's wall-clock time.
    pub fn calendar(&self, host: Host, now: Instant) -> Timestamp {
        let host = &self.hosts[host.0];
        Timestamp::from_nanos(Hosts::exact_calendar(now).as_nanos() + host.calendar + host.ahead)
    }

    /// When a write that starts now will be synced. All writes that arrive during one sync are
    /// synced together by the next.
    pub fn disk_done(&mut self, host: Host, now: Instant) -> Instant {
        let nanos = 150_000 + self.rng.below(1_500_000);
        let state = &mut self.hosts[host.0];
        let sync = Duration::from_nanos(nanos) * state.disk_factor;
        if let Some(next) = state.next_end
            && now >= state.sync_end
        {
            state.sync_end = next;
            state.next_end = None;
        }
        if now >= state.sync_end {
            state.sync_end = now + sync;
            return state.sync_end;
        }
        *state.next_end.get_or_insert(state.sync_end + sync)
    }

    /// Marks the host's disk as idle.
    pub fn disk_idle(&mut self, host: Host) {
        self.hosts[host.0].sync_end = Instant::ZERO;
        self.hosts[host.0].next_end = None;
    }
}
