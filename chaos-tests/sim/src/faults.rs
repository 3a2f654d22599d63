//! The plan of faults, drawn from the seed before the run: what fails, when, and for how long.
//!
//! Each seed also draws which kinds of fault occur, so some runs have many faults of a single kind.
//! All faults end before the plan's end.

use std::time::Duration;

use shoal_api::{Instant, Prng};

use crate::hosts::Hosts;
use crate::network::{Death, Host, Network, Out, Side, Weather, between};

/// One fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// A node dies and is started again.
    Crash {
        /// The node's host.
        host: Host,
        /// Whether its process or its machine dies.
        death: Death,
        /// Whether its disk is lost with it.
        wipe: bool,
    },
    /// A node is suspended for a while, without noticing.
    Pause {
        /// The node's host.
        host: Host,
    },
    /// A partition between two groups of hosts.
    Split {
        /// One group.
        group: Vec<Host>,
        /// The other group. Hosts in neither group reach both.
        rest: Vec<Host>,
    },
    /// A one-way partition between two hosts.
    Deaf {
        /// The sender whose packets are dropped.
        from: Host,
        /// The receiver.
        to: Host,
    },
    /// The network is degraded.
    Storm {
        /// Its delays, losses and duplicates.
        weather: Weather,
    },
    /// A disk is slow.
    SlowDisk {
        /// The disk's host.
        host: Host,
        /// How many times slower.
        factor: u32,
    },
    /// All streams between two hosts break, and can be opened again at once.
    Reset {
        /// One host.
        a: Host,
        /// The other host.
        b: Host,
    },
    /// Partitions the current leader from the other masters. All other links keep working.
    Depose,
    /// A master may crash right after it persists a vote, and restarts at once.
    Ambush,
    /// An agent may crash right after it starts a process, and restarts after a random delay.
    AmbushAgents,
    /// An old command is replayed to an agent.
    Echo {
        /// The agent's host.
        host: Host,
    },
    /// A node's wall clock is set wrong, and later corrected.
    Clock {
        /// The node's host.
        host: Host,
        /// The clock's offset in nanoseconds. It is negative if the clock is behind.
        ahead: i64,
    },
    /// A node's disk has a fault.
    Storage {
        /// The node's host.
        host: Host,
        /// The kind of fault.
        what: Storage,
    },
}

/// The disk faults other than slowness.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Storage {
    /// The power fails during a write, which tears the unsynced data.
    Torn,
    /// The node dies, and bytes of its last writes are corrupted. If they were synced, the node
    /// refuses to start, and its operator moves the data away.
    Rot,
    /// The disk is full for the duration of the fault.
    Full,
    /// The next sync fails. The node must stop, and unsynced data may be torn.
    Broken,
}

/// One fault with its time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Planned {
    /// When it begins.
    pub at: Instant,
    /// How long it lasts.
    pub lasts: Duration,
    /// The fault.
    pub fault: Fault,
}

/// The hosts that each kind of fault can affect.
#[derive(Clone, Copy, Debug)]
pub struct Targets {
    /// The number of hosts that can be partitioned.
    pub hosts: usize,
    /// How many of the first hosts can die.
    pub nodes: usize,
    /// How many of the first hosts can lose their disk.
    pub wipeable: usize,
}

impl Planned {
    /// Applies the beginning or the end of the fault to the network and the hosts. The world
    /// handles the effects on nodes.
    pub fn strike<P: Clone>(
        &self,
        begins: bool,
        now: Instant,
        network: &mut Network<P>,
        hosts: &mut Hosts,
        out: &mut Out<P>,
    ) {
        match &self.fault {
            Fault::Crash { .. }
            | Fault::Depose
            | Fault::Ambush
            | Fault::AmbushAgents
            | Fault::Echo { .. }
            | Fault::Storage { .. } => {}
            Fault::Pause { host } => {
                if begins {
                    let state = hosts.get_mut(*host);
                    state.paused_until = state.paused_until.max(now + self.lasts);
                }
            }
            Fault::Split { group, rest } => {
                for a in group {
                    for b in rest {
                        network.set_cut(now, (*a, *b), begins, out);
                        network.set_cut(now, (*b, *a), begins, out);
                    }
                }
            }
            Fault::Deaf { from, to } => network.set_cut(now, (*from, *to), begins, out),
            Fault::Storm { weather } => {
                network.set_weather(if begins { *weather } else { Weather::FAIR });
            }
            Fault::SlowDisk { host, factor } => {
                hosts.get_mut(*host).disk_factor = if begins { *factor } else { 1 };
            }
            Fault::Clock { host, ahead } => {
                hosts.get_mut(*host).ahead = if begins { *ahead } else { 0 };
            }
            Fault::Reset { a, b } => {
                if begins {
                    for number in network.streams_of(*a) {
                        let ends =
                            [Side::Dialler, Side::Listener].map(|side| network.end(number, side));
                        if ends.contains(&Some(*b)) {
                            network.break_stream(now, number, out);
                        }
                    }
                }
            }
        }
    }
}

const KINDS: usize = 9;

/// Draws a plan that ends at `end`.
pub fn draw(rng: &mut Prng, targets: Targets, begin: Instant, end: Instant) -> Vec<Planned> {
    let mut kinds: Vec<usize> = (0..KINDS).filter(|_| rng.chance(500)).collect();
    if kinds.is_empty() {
        kinds.push(rng.below(KINDS as u64) as usize);
    }
    let pace = between(rng, Duration::from_secs(2), Duration::from_secs(40));
    let mut plan = Vec::new();
    let mut at = begin + pace;
    while at < end {
        let kind = kinds[rng.below(kinds.len() as u64) as usize];
        let fault = one(rng, kind, targets);
        let lasts = lasts(rng, &fault).min(end.since(at));
        plan.push(Planned { at, lasts, fault });
        // Some faults come in bursts, because the worst cases arise when one hits the recovery from
        // another.
        at = at
            + if rng.chance(300) {
                between(rng, Duration::ZERO, Duration::from_millis(1_500))
            } else {
                between(rng, pace / 8, pace * 2)
            };
    }
    aim(&mut rng.child("elections"), begin, end, &mut plan);
    spoil(&mut rng.child("storage"), targets, begin, end, &mut plan);
    plan
}

/// Adds disk faults and replayed commands to every third plan. `rng` is a separate stream, so the
/// other faults of a seed do not depend on this function.
fn spoil(rng: &mut Prng, targets: Targets, begin: Instant, end: Instant, plan: &mut Vec<Planned>) {
    if rng.chance(667) {
        return;
    }
    let mut at = begin;
    loop {
        at = at + between(rng, Duration::from_secs(2), Duration::from_secs(20));
        if at >= end {
            return;
        }
        let host = node(rng, targets.nodes);
        let of = |what| Fault::Storage { host, what };
        let fault = match rng.below(5) {
            0 => of(Storage::Torn),
            1 => of(Storage::Rot),
            2 => of(Storage::Full),
            3 => of(Storage::Broken),
            4.. => Fault::Echo { host },
        };
        let lasts = between(rng, Duration::from_millis(200), Duration::from_secs(9));
        let lasts = lasts.min(end.since(at));
        // A node may also die while its disk is full.
        if fault == of(Storage::Full) && rng.chance(700) {
            let fault = if rng.chance(400) {
                of(Storage::Torn)
            } else {
                Fault::Crash {
                    host,
                    death: Death::Process,
                    wipe: false,
                }
            };
            let (at, lasts) = (at + lasts / 2, lasts / 4);
            plan.push(Planned { at, lasts, fault });
        }
        plan.push(Planned { at, lasts, fault });
    }
}

/// Adds faults that target elections to every second plan. `rng` is a separate stream, so the other
/// faults of a seed do not depend on this function.
fn aim(rng: &mut Prng, begin: Instant, end: Instant, plan: &mut Vec<Planned>) {
    if rng.chance(500) {
        return;
    }
    let mut at = begin;
    loop {
        at = at + between(rng, Duration::from_secs(3), Duration::from_secs(25));
        if at >= end {
            return;
        }
        let fault = match rng.below(3) {
            0 => Fault::Depose,
            1 => Fault::Ambush,
            2.. => Fault::AmbushAgents,
        };
        let lasts = between(rng, Duration::from_millis(400), Duration::from_secs(8));
        let lasts = lasts.min(end.since(at));
        plan.push(Planned { at, lasts, fault });
    }
}

fn node(rng: &mut Prng, count: usize) -> Host {
    Host(rng.below(count as u64) as usize)
}

fn pair(rng: &mut Prng, hosts: usize) -> (Host, Host) {
    let a = rng.below(hosts as u64) as usize;
    let b = rng.below(hosts as u64 - 1) as usize;
    (Host(a), Host(if b >= a { b + 1 } else { b }))
}

fn one(rng: &mut Prng, kind: usize, targets: Targets) -> Fault {
    let death = if rng.chance(500) {
        Death::Process
    } else {
        Death::Machine
    };
    match kind {
        0 | 1 => Fault::Crash {
            host: node(rng, targets.nodes),
            death,
            wipe: false,
        },
        2 => Fault::Crash {
            host: node(rng, targets.wipeable),
            death,
            wipe: true,
        },
        3 => Fault::Pause {
            host: node(rng, targets.nodes),
        },
        4 => {
            // Half of the time, the clients reach both sides.
            let hosts = if rng.chance(500) {
                targets.hosts
            } else {
                targets.nodes
            };
            let (group, rest) = (0..hosts).map(Host).partition(|_| rng.chance(400));
            Fault::Split { group, rest }
        }
        5 => {
            let (from, to) = pair(rng, targets.hosts);
            Fault::Deaf { from, to }
        }
        6 => Fault::Storm {
            weather: Weather {
                delay_least: Duration::from_micros(200),
                delay_most: between(rng, Duration::from_millis(1), Duration::from_millis(400)),
                loss: rng.below(300) as u16,
                duplicates: rng.below(100) as u16,
            },
        },
        7 => Fault::SlowDisk {
            host: node(rng, targets.nodes),
            factor: 10 + rng.below(400) as u32,
        },
        8.. => {
            let (a, b) = pair(rng, targets.hosts);
            Fault::Reset { a, b }
        }
    }
}

fn lasts(rng: &mut Prng, fault: &Fault) -> Duration {
    let (least, most) = match fault {
        Fault::Crash { .. } => (100, 20_000),
        Fault::Pause { .. } => (200, 12_000),
        Fault::Split { .. } | Fault::Deaf { .. } => (300, 30_000),
        Fault::Storm { .. } | Fault::SlowDisk { .. } => (1_000, 40_000),
        Fault::Reset { .. }
        | Fault::Depose
        | Fault::Ambush
        | Fault::AmbushAgents
        | Fault::Echo { .. }
        | Fault::Clock { .. }
        | Fault::Storage { .. } => (0, 0),
    };
    let long = between(
        rng,
        Duration::from_millis(least),
        Duration::from_millis(most),
    );
    if rng.chance(700) {
        long.min(Duration::from_millis(least + (most - least) / 4))
    } else {
        long
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plans_end_in_time_and_repeat() {
        let targets = Targets {
            hosts: 9,
            nodes: 8,
            wipeable: 3,
        };
        let end = Instant::ZERO + Duration::from_secs(600);
        for seed in 0..200 {
            let plan = draw(&mut Prng::new(seed), targets, Instant::ZERO, end);
            assert_eq!(
                plan,
                draw(&mut Prng::new(seed), targets, Instant::ZERO, end)
            );
            assert!(!plan.is_empty());
            assert!(plan.iter().all(|planned| planned.at + planned.lasts <= end));
        }
    }
}
