//! Holds writes to `kv_write_rate` by delaying them. Connections that wait take turns.

use std::collections::VecDeque;

use shoal_api::Instant;
use shoal_kv::Rate;
use shoal_master::Conn;

use crate::limits;

#[derive(Debug, Default)]
pub(crate) struct Pacer {
    /// `None` is unlimited.
    pub per_second: Option<u32>,
    rate: Rate,
    /// Each open connection at most once.
    pub waiting: VecDeque<Conn>,
}

impl Pacer {
    /// The next waiting connection, if it may write now.
    pub fn next_turn(&mut self, now: Instant) -> Option<Conn> {
        self.waiting.pop_front_if(|_| self.rate.is_open(now))
    }

    /// The cost at which a connection's batch ends, or 0 if it must wait. A batch uses the rate for about one tick.
    pub fn allowance(&self, now: Instant, has_turn: bool) -> usize {
        if !self.rate.is_open(now) || !(has_turn || self.waiting.is_empty()) {
            return 0;
        }
        let per_tick = (limits::TICK * self.per_second.unwrap_or(u32::MAX)).as_secs();
        (per_tick as usize).clamp(1, limits::BATCH_OPERATIONS)
    }

    pub fn charge(&mut self, now: Instant, cost: usize) {
        if let Some(per_second) = self.per_second {
            self.rate.admit(now, cost, per_second);
        }
    }
}
