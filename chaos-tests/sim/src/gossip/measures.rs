//! The measurements of the gossip. Each builds its own world and returns its results.

use std::time::Duration;

use shoal_membership::{MemberStatus, Profile};

use super::world::{Sums, World};

const SECOND: Duration = Duration::from_secs(1);
const LOOK: Duration = Duration::from_millis(50);

/// The cluster size from which members know each other from the start. Cold starts are measured
/// separately.
const MANY: u32 = 500;

/// A world in which that many members know each other.
///
/// # Panics
/// When they do not within five minutes.
pub fn settled(seed: u64, members: u32, loss_per_mille: u16) -> World {
    let mut world = World::new(seed, Profile::Lan);
    if members < MANY {
        world.start(1, Duration::ZERO, None);
        world.run(SECOND);
        world.start(members - 1, 2 * SECOND, None);
        world.run(3 * SECOND);
    } else {
        world.found(members);
    }
    let met = world.run_till(300 * SECOND, SECOND, |world| {
        world.complete(members as usize)
    });
    assert!(met.is_some(), "{members} members do not meet");
    // Let all pending broadcasts finish.
    world.run(20 * SECOND);
    lose(&mut world, loss_per_mille);
    world
}

/// Sets the packet loss, per mille.
pub fn lose(world: &mut World, loss_per_mille: u16) {
    world.loss_per_mille = loss_per_mille;
    world.run(10 * SECOND);
    world.wronged.clear();
}

/// The time from a crash until the last member considers the victim failed. Returns `None` after a
/// minute.
pub fn crash(world: &mut World, victim: u32) -> Option<Duration> {
    world.watched = Some(victim);
    world.seen.clear();
    world.crash(victim);
    let start = world.now();
    let others = world.running();
    world.run_till(60 * SECOND, LOOK, |world| {
        let failed = |seen: &&super::world::Seen| seen.status == MemberStatus::Failed;
        world.seen.iter().filter(failed).count() >= others
    })?;
    let last = world.seen.iter().map(|seen| seen.at).max()?;
    Some(last.since(start))
}

/// The detection times of several crashes, each in its own world, sorted.
pub fn crashes(members: u32, loss_per_mille: u16, runs: u64) -> Vec<Option<Duration>> {
    let mut times: Vec<_> = (0..runs)
        .map(|seed| {
            let mut world = settled(seed, members, loss_per_mille);
            let wait = Duration::from_millis(u64::from(world.draw(1_000)));
            world.run(wait);
            let victim = 1 + world.draw(members - 1);
            crash(&mut world, victim)
        })
        .collect();
    times.sort_by_key(|time| time.unwrap_or(Duration::MAX));
    times
}

/// The statistics of a cluster without failures.
#[derive(Clone, Copy, Debug)]
pub struct Quiet {
    /// How often any member declared a healthy member failed.
    pub wronged: u64,
    /// The number of members that were falsely declared failed.
    pub victims: usize,
    /// The counters of the period, summed over all members.
    pub sums: Sums,
    /// How long it ran.
    pub time: Duration,
    /// The number of members.
    pub members: u32,
}

impl Quiet {
    /// Bytes sent per second and member.
    pub fn bytes(&self) -> f64 {
        self.sums.bytes as f64 / f64::from(self.members) / self.time.as_secs_f64()
    }

    /// Packets sent per second and member.
    pub fn packets(&self) -> f64 {
        self.sums.packets as f64 / f64::from(self.members) / self.time.as_secs_f64()
    }

    /// Microseconds spent in the state machine, per second and member.
    pub fn micros(&self) -> f64 {
        self.sums.busy.as_secs_f64() * 1e6 / f64::from(self.members) / self.time.as_secs_f64()
    }
}

/// Observes a world in which nothing should fail.
pub fn quiet(world: &mut World, time: Duration) -> Quiet {
    let before = world.sums();
    world.wronged.clear();
    world.run(time);
    let after = world.sums();
    Quiet {
        wronged: world.wronged.values().sum(),
        victims: world.wronged.len(),
        sums: Sums {
            bytes: after.bytes - before.bytes,
            packets: after.packets - before.packets,
            suspicions: after.suspicions - before.suspicions,
            vouched: after.vouched - before.vouched,
            refutations: after.refutations - before.refutations,
            renewals: after.renewals - before.renewals,
            busy: after.busy - before.busy,
        },
        time,
        members: world.running() as u32,
    }
}

/// How long a join took: until all others saw it, and until the joiner saw all.
pub fn join(world: &mut World) -> (Option<Duration>, Option<Duration>) {
    let others = world.running();
    let joiner = others as u32;
    world.watched = Some(joiner);
    world.seen.clear();
    let through = world.draw(joiner);
    let start = world.now();
    world.start(1, Duration::ZERO, Some(through));
    let mut sees_all = None;
    world.run_till(60 * SECOND, Duration::from_millis(10), |world| {
        if sees_all.is_none() && world.living(joiner) == others + 1 {
            sees_all = Some(world.now().since(start));
        }
        world.seen.len() >= others && sees_all.is_some()
    });
    let seen = world.seen.len() >= others;
    let last = world.seen.iter().map(|seen| seen.at).max();
    (last.filter(|_| seen).map(|at| at.since(start)), sees_all)
}

/// How long user events take to reach all members, sorted. Random members send them one at a time.
pub fn events(world: &mut World, count: u32) -> Vec<Option<Duration>> {
    let members = world.running();
    let mut times = Vec::new();
    for _ in 0..count {
        world.heard.clear();
        let start = world.now();
        let teller = world.draw(members as u32);
        world.tell(teller);
        let all = world.run_till(30 * SECOND, Duration::from_millis(10), |world| {
            world.heard.len() >= members
        });
        let last = world.heard.iter().max().filter(|_| all.is_some());
        times.push(last.map(|last| last.since(start)));
        world.run(SECOND);
    }
    times.sort_by_key(|time| time.unwrap_or(Duration::MAX));
    times
}

/// How long members that start simultaneously take until each knows all others.
pub fn cold_start(seed: u64, members: u32) -> Option<Duration> {
    let mut world = World::new(seed, Profile::Lan);
    world.start(1, Duration::ZERO, None);
    world.run(Duration::from_millis(100));
    world.start(members - 1, SECOND, None);
    world.run_till(300 * SECOND, LOOK, |world| {
        world.running() == members as usize && world.complete(members as usize)
    })
}

/// How long two halves take to merge after a partition of the duration `apart`.
pub fn halves(seed: u64, members: u32, apart: Duration) -> Option<Duration> {
    let mut world = settled(seed, members, 0);
    world.cut(0..members / 2);
    world.run(apart);
    world.heal();
    world.run_till(300 * SECOND, SECOND / 4, |world| {
        world.complete(members as usize)
    })
}

/// The false failures that healthy members declare while one member in a hundred cannot receive, or
/// cannot send.
pub fn one_way(seed: u64, members: u32, deaf: bool, time: Duration) -> Quiet {
    let mut world = settled(seed, members, 0);
    for _ in 0..(members / 100).max(1) {
        let index = world.draw(members);
        world.one_way(index, deaf);
    }
    quiet(&mut world, time)
}
