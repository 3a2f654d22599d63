//! The configuration of a quorum state machine. Fixed limits are in `limits.rs`.

use std::time::Duration;

use shoal_api::{Generation, RaftId};
use thiserror::Error;

use crate::limits;

/// The settings of one replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// The replica's Raft id. It is generated with the data directory and never reused.
    pub id: RaftId,
    /// The node's generation, which makes read contexts unique across restarts.
    pub generation: Generation,
    /// The seed from which the replica derives its election timeouts.
    pub seed: u64,
    /// The interval of Raft's logical clock. Default 50 ms. Source: ours.
    pub tick: Duration,
    /// Ticks between heartbeats. Default 2.
    pub heartbeat_ticks: u32,
    /// The minimum election timeout in ticks; the maximum is twice that. Default 16, which gives
    /// 800 to 1 600 ms. A crashed leader is detected sooner, by its broken connection.
    pub election_ticks: u32,
    /// The number of entries in memory that triggers a snapshot; their bytes have a separate limit.
    /// Default [`limits::TAIL_ENTRIES_WANT`]. A lower value gives faster restarts and more
    /// snapshots.
    pub snapshot_after: usize,
    /// The number of entries before a snapshot that stay in memory for lagging peers. Default
    /// [`limits::TAIL_ENTRIES_KEPT`]. With a lower value, peers need a full snapshot sooner.
    pub entries_kept: usize,
}

/// Why a configuration is invalid.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ConfigError {
    /// Raft ids are never zero.
    #[error("raft id is zero")]
    NoId,
    /// The clock would not advance.
    #[error("tick is zero")]
    NoTick,
    /// The heartbeat interval is zero, or not shorter than the election timeout.
    #[error("election timeout of {election} ticks is not above the heartbeat of {heartbeat} ticks")]
    ElectionTooShort {
        /// Configured election ticks.
        election: u32,
        /// Configured heartbeat ticks.
        heartbeat: u32,
    },
}

impl Config {
    /// The default configuration of this master.
    pub fn new(id: RaftId, generation: Generation, seed: u64) -> Config {
        Config {
            id,
            generation,
            seed,
            tick: Duration::from_millis(50),
            heartbeat_ticks: 2,
            election_ticks: 16,
            snapshot_after: limits::TAIL_ENTRIES_WANT,
            entries_kept: limits::TAIL_ENTRIES_KEPT,
        }
    }

    /// The minimum election timeout.
    pub fn election_timeout(&self) -> Duration {
        self.tick * self.election_ticks
    }

    pub(crate) fn check(&self) -> Result<(), ConfigError> {
        if self.id == RaftId(0) {
            return Err(ConfigError::NoId);
        }
        if self.tick.is_zero() {
            return Err(ConfigError::NoTick);
        }
        if self.heartbeat_ticks == 0 || self.election_ticks <= self.heartbeat_ticks {
            return Err(ConfigError::ElectionTooShort {
                election: self.election_ticks,
                heartbeat: self.heartbeat_ticks,
            });
        }
        Ok(())
    }
}
