//! Contacts seeds, which are known only by address.
//!
//! A hello asks a seed for its identity. The welcome returns it and echoes the hello's challenge. Seeds that are
//! not members are retried indefinitely, so clusters that formed separately merge.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use crate::io::Output;
use crate::limits;
use crate::members::Table;
use crate::runtime::{Purpose, Runtime, Timer};
use crate::wire::{kind, proto};

/// Rounds in which a newly given seed is retried quickly, even if this node has joined.
const QUICK_ROUNDS: u32 = 4;

/// Invariants: there are at most [`limits::SEEDS`] seeds, and they include the unanswered ones.
#[derive(Debug, Default)]
pub(crate) struct Seeds {
    /// Oldest first.
    seeds: Vec<SocketAddr>,
    /// Seeds that have not answered since their latest `add`, each with its remaining rounds of hellos. While
    /// there are any, a joined node retries at the interval `join` instead of the longer `join_again`.
    unanswered: BTreeMap<SocketAddr, u32>,
    /// The challenges of the last two rounds, newest first.
    challenges: [u64; 2],
    /// Rounds since the last welcome. It drives the backoff and selects the key.
    failed_rounds: u32,
}

impl Seeds {
    pub fn is_empty(&self) -> bool {
        self.seeds.is_empty()
    }

    /// The number of unanswered rounds and the seeds, after at least one such round.
    pub fn silent(&self) -> Option<(u32, &[SocketAddr])> {
        (self.failed_rounds > 0 && !self.is_empty()).then_some((self.failed_rounds, &self.seeds))
    }

    /// Adds a seed, which the next round contacts even if it is a member.
    pub fn add(&mut self, rt: &mut Runtime, table: &Table, seed: SocketAddr) {
        if !self.seeds.contains(&seed) {
            if self.seeds.len() == limits::SEEDS && !self.evict(table) {
                rt.stats.seeds_ignored += 1;
                return;
            }
            self.seeds.push(seed);
        }
        self.unanswered.insert(seed, QUICK_ROUNDS);
        debug_assert!(self.unanswered.len() <= self.seeds.len());
    }

    /// Removes the oldest seed that has been tried and is not a live member.
    fn evict(&mut self, table: &Table) -> bool {
        let is_up = |seed| (table.rows()).any(|row| row.is_up() && row.member().gossip == seed);
        let dead = (self.seeds.iter())
            .position(|seed| !self.unanswered.contains_key(seed) && !is_up(*seed));
        dead.map(|at| self.seeds.remove(at)).is_some()
    }

    /// Resets the backoff, and starts a round within `delay`.
    pub fn retry(&mut self, rt: &mut Runtime, delay: Duration) {
        if rt.is_running() && !self.is_empty() {
            self.failed_rounds = 0;
            rt.schedule.hasten(rt.now + delay, Timer::Join);
        }
    }

    /// Sends one round of hellos, and schedules the next.
    pub fn on_timer(&mut self, rt: &mut Runtime, table: &Table) {
        if !rt.is_running() {
            return;
        }
        self.challenges = [rt.rng.next_u64(), self.challenges[0]];
        let hello = self.hello(rt, table);
        // After an unanswered round, also try a stream in case UDP is filtered, and the next key in case
        // this node has missed a rotation.
        let by_stream = !table.is_joined() && self.failed_rounds > 0;
        rt.cipher.select_key(self.failed_rounds);
        self.failed_rounds = self.failed_rounds.saturating_add(1);
        for seed in self.targets(table) {
            rt.send_message(seed, kind::HELLO, &hello);
            let again = (self.unanswered.get(&seed)).is_some_and(|left| *left < QUICK_ROUNDS);
            if (by_stream || again)
                && let Some(via) = rt.open_stream(seed, Purpose::Join)
            {
                rt.send_message(via, kind::HELLO, &hello);
            }
        }
        rt.cipher.select_key(0);
        self.unanswered.retain(|_, left| {
            *left -= 1;
            *left > 0
        });
        let time = match (table.is_joined(), self.unanswered.is_empty()) {
            (false, _) => rt.timing.join_interval(self.failed_rounds),
            (true, false) => rt.timing.join,
            (true, true) => rt.timing.join_again,
        };
        rt.set_timer(Timer::Join, time);
    }

    /// The seeds that are newly given, or are not live members.
    fn targets(&self, table: &Table) -> Vec<SocketAddr> {
        let mut absent: BTreeSet<SocketAddr> = self.seeds.iter().copied().collect();
        for row in table.rows().filter(|row| row.is_up()) {
            if absent.is_empty() {
                break;
            }
            absent.remove(&row.member().gossip);
        }
        let is_target =
            |seed: &&SocketAddr| self.unanswered.contains_key(*seed) || absent.contains(*seed);
        self.seeds.iter().filter(is_target).copied().collect()
    }

    /// A hello with the current round's challenge.
    pub fn hello(&mut self, rt: &mut Runtime, table: &Table) -> proto::Hello {
        if self.challenges[0] == 0 {
            self.challenges[0] = rt.rng.next_u64();
        }
        proto::Hello {
            identity: table.me().identity().to_bytes(),
            name: table.name().as_str().to_owned(),
            challenge: self.challenges[0],
            seeks: None,
        }
    }

    /// Records a welcome. Returns false if it answers no recent hello.
    pub fn on_welcome(&mut self, rt: &mut Runtime, seed: SocketAddr, challenge: u64) -> bool {
        if challenge == 0 || !self.challenges.contains(&challenge) {
            return false;
        }
        if self.unanswered.remove(&seed).is_some() {
            rt.emit(Output::SeedAnswered { seed });
        }
        self.failed_rounds = 0;
        true
    }
}
