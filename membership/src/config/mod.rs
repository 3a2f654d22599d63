//! The gossip settings of a node: its identity, address and timing.

mod timing;

use std::net::SocketAddr;
use std::time::Duration;

use shoal_api::member::MemberStatus;
use shoal_api::{Bugs, Generation, Name, NodeId};
use thiserror::Error;

use crate::limits;
use crate::wire::{Clocks, EncryptionConfig, Label, NodeTags};

pub(crate) use timing::{Timing, jittered};

/// Why a configuration cannot work. Nothing was started; the caller must give other values.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ConfigError {
    /// The node id is all zeroes.
    #[error("node id is zero")]
    NoNode,
    /// The generation is zero or does not fit in 32 bits.
    #[error("generation {generation} is not between 1 and {limit}", limit = u32::MAX)]
    Generation { generation: Generation },
    /// The address is unspecified, or has port 0.
    #[error("gossip address {address} cannot be reached by other nodes")]
    Address { address: SocketAddr },
    /// A duration or a count is zero.
    #[error("{what} is zero")]
    Zero { what: &'static str },
    /// The stages of a probe do not fit the time between two probes.
    #[error(
        "a probe may wait {timeout:?} in each of three stages, which is too long for one every {interval:?}; raise the interval or lower the timeout"
    )]
    Probe {
        timeout: Duration,
        interval: Duration,
    },
}

/// A timing preset. Faster detection costs bandwidth and false positives.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Profile {
    /// One site: probes every second. All of 50 members learn of a failure in 3 to 4 s.
    #[default]
    Lan,
    /// Distant sites: probes every 3 s. All members learn of a failure in about 10 s.
    Wan,
    /// Loopback clusters for development: probes every 500 ms. All members learn of a failure in 3 to 4 s,
    /// even on a busy machine.
    Local,
}

/// Overrides of a [`Profile`]. All members should use the same values, but that is not required.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tuning {
    /// The time between probes. A shorter one detects a crash sooner and costs traffic.
    pub probe_interval: Option<Duration>,
    /// The timeout of each of a probe's three stages. A longer one tolerates slow members and networks.
    pub probe_timeout: Option<Duration>,
    /// The minimum suspicion timeout for up to 50 members; it grows logarithmically beyond that. A longer
    /// one tolerates longer pauses of a member.
    pub suspicion: Option<Duration>,
    /// The time between gossip rounds, while updates are queued.
    pub gossip_interval: Option<Duration>,
    /// The number of receivers per gossip round.
    pub gossip_fanout: Option<u32>,
    /// Each node sends an update `retransmit * log10(members + 1)` times. A higher value tolerates more
    /// loss and costs traffic.
    pub retransmit: Option<u32>,
    /// The time between state syncs with a random member, for up to 32 members.
    pub sync_interval: Option<Duration>,
    /// The time between attempts to reach a random failed member.
    pub reconnect_interval: Option<Duration>,
}

impl Tuning {
    /// Validates the overrides in combination with `profile`.
    ///
    /// # Errors
    /// [`ConfigError`] names the first value that cannot work.
    pub fn fits(&self, profile: Profile) -> Result<(), ConfigError> {
        self.check()?;
        Timing::tuned(profile, self).check()
    }

    fn check(&self) -> Result<(), ConfigError> {
        let counts = [
            ("gossip_fanout", self.gossip_fanout),
            ("retransmit", self.retransmit),
        ];
        let times = [
            ("probe_interval", self.probe_interval),
            ("probe_timeout", self.probe_timeout),
            ("suspicion", self.suspicion),
            ("gossip_interval", self.gossip_interval),
            ("sync_interval", self.sync_interval),
            ("reconnect_interval", self.reconnect_interval),
        ];
        let times = times.map(|(what, time)| (what, time.is_some_and(|time| time.is_zero())));
        let counts = counts.map(|(what, count)| (what, count == Some(0)));
        let zero = times.into_iter().chain(counts).find(|(_, zero)| *zero);
        zero.map_or(Ok(()), |(what, _)| Err(ConfigError::Zero { what }))
    }
}

/// The settings of a [`crate::Membership`]. Only the tags and the keys can change later.
#[derive(Clone, Debug)]
pub struct Config {
    /// Never zero.
    pub id: NodeId,
    /// 1 to `u32::MAX`. The caller must raise and persist it before each start.
    pub generation: Generation,
    /// Should be unique among the live members.
    pub name: Name,
    pub label: Label,
    /// The advertised address; neither unspecified nor port 0.
    pub gossip: SocketAddr,
    /// The initial tags.
    pub tags: NodeTags,
    /// Default: [`Profile::Lan`].
    pub profile: Profile,
    pub tuning: Tuning,
    /// How long a failed member is retained and retried. Default: 24 h, as in Serf.
    pub keep_failed: Duration,
    /// How long a member that left is remembered. Default: 24 h, as in Serf.
    pub keep_left: Duration,
    /// The Lamport clocks that the previous run saved, or zeroes. Later events and queries are delivered.
    pub clocks: Clocks,
    /// Whether a new node delivers the retained events from before its join. Default: false, as in Serf.
    pub replay_events: bool,
    /// The RNG seed. The same seed and inputs give the same outputs.
    pub seed: u64,
    /// The encryption policy and keys. Default: plaintext, which a production node should override.
    pub secrecy: EncryptionConfig,
    /// The start of the nonce counter: 64 bits from the operating system, drawn at each start. Default: the
    /// seed, which is safe only in a simulation.
    pub entropy: u64,
    /// Injected bugs that test the simulator's checks; none in a real node.
    pub bugs: Bugs,
}

impl Config {
    /// The default retention of departed members. Source: Serf's reconnect and tombstone timeouts.
    pub const KEEP: Duration = Duration::from_secs(24 * 60 * 60);

    /// A configuration with the defaults for everything that has one.
    pub fn new(
        id: NodeId,
        generation: Generation,
        name: Name,
        label: Label,
        gossip: SocketAddr,
        seed: u64,
    ) -> Config {
        Config {
            id,
            generation,
            name,
            label,
            gossip,
            tags: NodeTags::default(),
            profile: Profile::default(),
            tuning: Tuning::default(),
            keep_failed: Config::KEEP,
            keep_left: Config::KEEP,
            secrecy: EncryptionConfig::default(),
            entropy: seed,
            clocks: Clocks::default(),
            replay_events: false,
            seed,
            bugs: Bugs::NONE,
        }
    }

    /// Validates the configuration.
    ///
    /// # Errors
    /// [`ConfigError`] names the first value that cannot work.
    pub fn check(&self) -> Result<(), ConfigError> {
        if self.id == NodeId(0) {
            return Err(ConfigError::NoNode);
        }
        if self.generation == Generation(0) || u32::try_from(self.generation.0).is_err() {
            return Err(ConfigError::Generation {
                generation: self.generation,
            });
        }
        if self.gossip.ip().is_unspecified() || self.gossip.port() == 0 {
            return Err(ConfigError::Address {
                address: self.gossip,
            });
        }
        self.tuning.fits(self.profile)?;
        for (what, time) in [
            ("keep_failed", self.keep_failed),
            ("keep_left", self.keep_left),
        ] {
            if time.is_zero() {
                return Err(ConfigError::Zero { what });
            }
        }
        Ok(())
    }

    /// How long a member with this status stays in the table. Short-lived members are reaped sooner.
    pub(crate) fn retention(&self, status: MemberStatus, is_short_lived: bool) -> Duration {
        let keep = match status {
            MemberStatus::Failed => self.keep_failed,
            MemberStatus::Left => self.keep_left,
            MemberStatus::Alive | MemberStatus::Suspect | MemberStatus::Leaving => {
                return Duration::MAX;
            }
        };
        match is_short_lived {
            true => keep.min(limits::SHORT_RETENTION),
            false => keep,
        }
    }
}
