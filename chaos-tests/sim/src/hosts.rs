//! Where nodes live: up or down, paused or not, each with a clock of its own.

use std::time::Duration;

use shoal_api::{Instant, Prng, Timestamp};

use crate::network::Host;

/// One host.
#[derive(Clone, Copy, Debug)]
pub struct HostState {
    /// Whether its node's process is there.
    pub up: bool,
    /// How often it was started; things addressed to an earlier life are void.
    pub life: u64,
    /// Until when it does not run although it is up.
    pub paused_until: Instant,
    /// How much slower its disk is than usual.
    pub disk_factor: u32,
    /// Whether its disk has no room.
    pub disk_full: bool,
    /// Whether its disk's next sync fails.
    pub disk_broken: bool,
    /// Nanoseconds by which its calendar was set ahead; that outlives its process.
    pub ahead: i64,
    /// By how many thousandths its monotonic clock runs fast.
    pub drift: i64,
    /// When the sync that began last ends.
    sync_end: Instant,
    /// When the sync after it ends, once something waits for that.
    next_end: Option<Instant>,
    clock: Duration,
    calendar: i64,
}

/// The calendar at the start of virtual time: some day in 2026.
const EPOCH: i64 = 1_780_000_000_000_000_000;

/// All hosts.
#[derive(Debug)]
pub struct Hosts {
    hosts: Vec<HostState>,
    rng: Prng,
    /// Whether all calendars agree.
    agree: bool,
}

impl Hosts {
    /// So many hosts, all down.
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

    /// Calendars agree with each other from here on, for whoever starts.
    pub fn let_calendars_agree(&mut self) {
        self.agree = true;
    }

    /// One host.
    pub fn get(&self, host: Host) -> &HostState {
        &self.hosts[host.0]
    }

    /// One host, to be changed.
    pub fn get_mut(&mut self, host: Host) -> &mut HostState {
        &mut self.hosts[host.0]
    }

    /// All of them.
    pub fn iter(&self) -> impl Iterator<Item = Host> + use<> {
        (0..self.hosts.len()).map(Host)
    }

    /// A process begins: its clock starts anywhere, its calendar is a little off.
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

    /// A process ends.
    pub fn stop(&mut self, host: Host) {
        self.hosts[host.0].up = false;
    }

    /// Whether that life of the host goes on.
    pub fn lives(&self, host: Host, life: u64) -> bool {
        let state = &self.hosts[host.0];
        state.up && state.life == life
    }

    /// What the host's monotonic clock says.
    pub fn clock(&self, host: Host, now: Instant) -> Instant {
        let host = &self.hosts[host.0];
        let nanos = u128::from(now.as_nanos()) * (1_000 + host.drift) as u128 / 1_000;
        Instant::from_nanos(nanos as u64) + host.clock
    }

    /// When the host's clock will say that.
    pub fn when(&self, host: Host, at: Instant) -> Instant {
        if at == Instant::NEVER {
            return at;
        }
        let host = &self.hosts[host.0];
        let nanos = u128::from((at - host.clock).as_nanos()) * 1_000;
        Instant::from_nanos(nanos.div_ceil((1_000 + host.drift) as u128) as u64)
    }

    /// What the host's calendar says.
    pub fn calendar(&self, host: Host, now: Instant) -> Timestamp {
        let nanos = i64::try_from(now.as_nanos()).unwrap_or(i64::MAX / 2);
        let host = &self.hosts[host.0];
        Timestamp::from_nanos(EPOCH + nanos + host.calendar + host.ahead)
    }

    /// When a write that begins at this moment will be synced: everything that arrives during one
    /// sync is synced together by the next.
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

    /// Nothing is written there any more.
    pub fn disk_idle(&mut self, host: Host) {
        self.hosts[host.0].sync_end = Instant::ZERO;
        self.hosts[host.0].next_end = None;
    }
}
