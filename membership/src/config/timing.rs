//! The intervals and timeouts of each profile, and how they scale with the cluster.

use std::num::{NonZeroU8, NonZeroUsize};
use std::time::Duration;

use shoal_api::Prng;

use super::{Config, ConfigError, Profile, Tuning};
use crate::limits;

/// Source: memberlist's defaults, where they exist and held up in tests; otherwise ours.
#[derive(Clone, Debug)]
pub(crate) struct Timing {
    /// One member is probed per period.
    pub probe_period: Duration,
    /// The timeout of a probe's first stage, the direct ping.
    pub probe_rtt: Duration,
    /// The timeout of the second stage, the indirect and stream pings.
    pub indirect: Duration,
    /// How long a witness tries to reach the target.
    pub witness: Duration,
    /// The minimum suspicion timeout for up to 50 members.
    pub suspicion: Duration,
    /// The ratio of the maximum suspicion timeout to the minimum.
    pub suspicion_stretch: u32,
    /// Confirmations that reduce the suspicion timeout to its minimum.
    pub confirmations: usize,
    /// The interval of gossip rounds, while anything is queued.
    pub gossip: Duration,
    /// Receivers per gossip round.
    pub fanout: usize,
    /// The multiplier in [`Timing::transmissions`].
    pub retransmit: u32,
    /// The sync interval for up to 32 members.
    pub sync: Duration,
    /// The sync interval after a join, and while syncs change the table.
    pub sync_quick: Duration,
    /// The interval of attempts to reach a random failed member.
    pub reconnect: Duration,
    /// The initial interval of hellos while joining.
    pub join: Duration,
    /// The interval of hellos to seeds that are not members, after joining.
    pub join_again: Duration,
    /// The initial retry interval of a metadata fetch.
    pub pull: Duration,
    /// The initial retransmission timeout of a query reply.
    pub receipt: Duration,
    /// How long the intent to leave is gossiped.
    pub leave_spread: Duration,
    /// How long the leave itself is gossiped before the machine stops.
    pub leave_linger: Duration,
    /// The interval of scans for expired members.
    pub reap: Duration,
}

/// The default query timeout in gossip rounds, per power of ten members. Source: Serf.
const QUERY_ROUNDS: f64 = 16.0;
/// Members that an indirect probe goes through. Source: memberlist.
const RELAYS: usize = 3;
/// log10(50): the suspicion timeout is constant up to 50 members.
const BASE_SIZE_LOG: f64 = 1.7;
/// Unanswered join rounds after which their interval doubles.
const BACKOFF_ROUNDS: u32 = 8;

impl Timing {
    pub fn new(config: &Config) -> Timing {
        let keep = config.keep_failed.min(config.keep_left);
        let reap = (keep / 10).clamp(Duration::from_millis(100), Duration::from_secs(15));
        Timing {
            reap,
            ..Timing::tuned(config.profile, &config.tuning)
        }
    }

    pub fn tuned(profile: Profile, tuning: &Tuning) -> Timing {
        let mut timing = Timing::of(profile);
        timing.tune(tuning);
        timing
    }

    fn tune(&mut self, tuning: &Tuning) {
        if let Some(interval) = tuning.probe_interval {
            let scale = interval.as_secs_f64() / self.probe_period.as_secs_f64();
            self.probe_period = interval;
            for stage in [&mut self.probe_rtt, &mut self.indirect, &mut self.witness] {
                *stage = stage.mul_f64(scale);
            }
        }
        if let Some(timeout) = tuning.probe_timeout {
            self.probe_rtt = timeout;
            self.indirect = timeout;
            self.witness = timeout;
        }
        for (own, tuned) in [
            (&mut self.suspicion, tuning.suspicion),
            (&mut self.gossip, tuning.gossip_interval),
            (&mut self.sync, tuning.sync_interval),
            (&mut self.reconnect, tuning.reconnect_interval),
        ] {
            *own = tuned.unwrap_or(*own);
        }
        if let Some(fanout) = tuning.gossip_fanout {
            self.fanout = fanout as usize;
        }
        self.retransmit = tuning.retransmit.unwrap_or(self.retransmit);
    }

    /// Whether the stages of a probe fit the time between two probes.
    pub fn check(&self) -> Result<(), ConfigError> {
        let stages = self.probe_rtt + self.indirect + self.witness;
        if stages > self.probe_period {
            return Err(ConfigError::Probe {
                timeout: self.probe_rtt,
                interval: self.probe_period,
            });
        }
        Ok(())
    }

    fn of(profile: Profile) -> Timing {
        let millis = Duration::from_millis;
        let lan = Timing {
            probe_period: millis(1_000),
            probe_rtt: millis(300),
            indirect: millis(250),
            witness: millis(250),
            suspicion: millis(1_100),
            suspicion_stretch: 4,
            confirmations: 3,
            gossip: millis(200),
            fanout: 3,
            retransmit: 8,
            sync: millis(30_000),
            sync_quick: millis(500),
            reconnect: millis(10_000),
            join: millis(1_000),
            join_again: millis(30_000),
            pull: millis(500),
            receipt: millis(300),
            leave_spread: millis(1_000),
            leave_linger: millis(800),
            reap: millis(15_000),
        };
        match profile {
            Profile::Lan => lan,
            Profile::Wan => Timing {
                probe_period: millis(3_000),
                probe_rtt: millis(1_000),
                indirect: millis(1_000),
                witness: millis(800),
                suspicion: millis(5_000),
                gossip: millis(500),
                fanout: 4,
                sync: millis(60_000),
                sync_quick: millis(1_500),
                reconnect: millis(30_000),
                join: millis(3_000),
                pull: millis(1_500),
                receipt: millis(1_000),
                leave_spread: millis(3_000),
                leave_linger: millis(2_000),
                ..lan
            },
            Profile::Local => Timing {
                probe_period: millis(500),
                probe_rtt: millis(170),
                indirect: millis(150),
                witness: millis(150),
                suspicion: millis(2_000),
                suspicion_stretch: 2,
                gossip: millis(100),
                sync: millis(5_000),
                sync_quick: millis(200),
                reconnect: millis(2_000),
                join: millis(300),
                join_again: millis(5_000),
                pull: millis(200),
                receipt: millis(150),
                leave_spread: millis(300),
                leave_linger: millis(300),
                ..lan
            },
        }
    }

    #[cfg(test)]
    pub fn sample() -> Timing {
        Timing::of(Profile::Lan)
    }

    /// The minimum and maximum suspicion timeout.
    pub fn suspicion(&self, members: usize) -> (Duration, Duration) {
        let scale = (members.max(1) as f64).log10().max(BASE_SIZE_LOG) / BASE_SIZE_LOG;
        let min = self.suspicion.mul_f64(scale);
        (min, min * self.suspicion_stretch)
    }

    /// The delay of the first gossip round after an idle period: short, so that updates spread quickly, but
    /// long enough to batch those that arrive together.
    pub fn gossip_first(&self) -> Duration {
        self.gossip / 10
    }

    /// How often each node transmits an update. It is twice memberlist's number, because lost gossip causes
    /// false positives.
    pub fn transmissions(&self, members: usize) -> u8 {
        let wanted = f64::from(self.retransmit) * (members as f64 + 1.0).log10();
        (wanted.ceil() as u64).clamp(4, 250) as u8
    }

    /// The interval of join rounds. It doubles after every eight unanswered rounds, up to `join_again`.
    pub fn join_interval(&self, failed_rounds: u32) -> Duration {
        let doublings = (failed_rounds / BACKOFF_ROUNDS).min(16);
        (self.join * (1 << doublings)).min(self.join_again)
    }

    /// The default query timeout. Source: Serf.
    pub fn query(&self, members: usize) -> Duration {
        let magnitude = (members as f64 + 1.0).log10().ceil().max(1.0);
        self.gossip.mul_f64(QUERY_ROUNDS * magnitude)
    }

    /// The sync interval, which grows above 32 members as in memberlist.
    pub fn sync_interval(&self, members: usize) -> Duration {
        if members <= 32 {
            return self.sync;
        }
        let doublings = (members as f64).log2().ceil() as u32;
        self.sync * (doublings - 5 + 1)
    }

    /// `foca`'s configuration. The machine schedules suspicion timeouts, reaping and gossip itself, so
    /// `foca`'s settings for them have no effect.
    pub fn foca(&self, members: usize) -> foca::Config {
        foca::Config {
            probe_period: self.probe_period,
            probe_rtt: self.probe_rtt,
            num_indirect_probes: NonZeroUsize::new(RELAYS).expect("not zero"),
            max_transmissions: NonZeroU8::new(self.transmissions(members)).expect("not zero"),
            suspect_to_down_after: self.suspicion(members).1,
            remove_down_after: None,
            max_packet_size: NonZeroUsize::new(limits::SWIM_BYTES).expect("not zero"),
            notify_down_members: false,
            periodic_announce: None,
            periodic_announce_to_down_members: None,
            periodic_gossip: None,
        }
    }
}

/// Adds up to 10%, so that the timers of different nodes do not synchronize.
pub(crate) fn jittered(rng: &mut Prng, time: Duration) -> Duration {
    let tenth = u64::try_from(time.as_nanos() / 10).unwrap_or(u64::MAX - 1);
    time + Duration::from_nanos(rng.below(tenth + 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tuning_overrides_the_profile_and_is_validated() {
        let mut timing = Timing::of(Profile::Lan);
        timing.tune(&Tuning {
            probe_interval: Some(Duration::from_secs(2)),
            gossip_fanout: Some(5),
            ..Tuning::default()
        });
        assert_eq!(timing.probe_rtt, Duration::from_millis(600));
        assert_eq!((timing.fanout, timing.retransmit), (5, 8));
        assert!(timing.check().is_ok());
        timing.tune(&Tuning {
            probe_timeout: Some(Duration::from_secs(1)),
            ..Tuning::default()
        });
        assert!(matches!(timing.check(), Err(ConfigError::Probe { .. })));
    }

    #[test]
    fn timeouts_grow_with_the_cluster() {
        let grows = |f: &dyn Fn(usize) -> Duration| f(5) == f(10) && f(10) < f(100);
        for profile in [Profile::Lan, Profile::Wan, Profile::Local] {
            let timing = Timing::of(profile);
            assert!(grows(&|n| timing.suspicion(n).0));
            assert!(grows(&|n| timing.suspicion(n).1));
            assert!(grows(&|n| timing.sync_interval(n)));
            let stages = timing.probe_rtt + timing.indirect + timing.witness;
            assert!(stages < timing.probe_period, "all stages fit one period");
        }
        let lan = Timing::of(Profile::Lan);
        assert_eq!(
            [1, 6, 50, 1_000].map(|n| lan.transmissions(n)),
            [4, 7, 14, 25]
        );
    }

    #[test]
    fn join_retries_back_off_to_a_maximum() {
        let lan = Timing::of(Profile::Lan);
        let seconds =
            [0, 7, 8, 16, 24, 32, 40, u32::MAX].map(|rounds| lan.join_interval(rounds).as_secs());
        assert_eq!(seconds, [1, 1, 2, 4, 8, 16, 30, 30]);
    }

    #[test]
    fn jitter_only_adds() {
        let mut rng = Prng::new(1);
        for _ in 0..1_000 {
            let time = jittered(&mut rng, Duration::from_millis(100));
            assert!((100..=110).contains(&time.as_millis()));
        }
    }
}
