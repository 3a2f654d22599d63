//! The bounds of the allocator: what one pass may plan and what its memory may hold.

use std::time::Duration;

/// Kinds of scalar resource that count toward fair shares, in the order first seen. Further kinds are still
/// offered and counted in the allocator's report, but do not affect shares. Ours.
pub const SCALAR_KINDS: usize = 16;
/// Offers in one allocation pass; the remaining agents wait for the next pass. Ours: it keeps the ledger
/// entry small.
pub const OFFERS_PER_PLAN: usize = 16_384;
/// Decline filters in the cluster; at the limit, the one that would expire first is expired early and
/// counted. Ours.
pub const FILTERS: usize = 1_000_000;
/// The longest duration of a decline filter. Source: Mesos, 365 days.
pub const FILTER_LIFE_MAX: Duration = Duration::from_secs(365 * 24 * 60 * 60);
/// The shortest duration of a non-zero decline filter. Source: Mesos, one allocation interval.
pub const FILTER_LIFE_MIN: Duration = Duration::from_secs(1);
/// Decline filters expire together at this interval, so that the freed resources are offered in one ledger
/// entry. Ours.
pub const FILTER_TICK: Duration = Duration::from_secs(1);
/// Delay before the allocator revisits an agent whose resources were withheld because of a quota. Source:
/// Mesos, one allocation interval.
pub const HELD_INTERVAL: Duration = Duration::from_secs(1);
/// How long an offer may stay unanswered before it can be rescinded for other waiting frameworks. Ours:
/// longer than frameworks hold offers on purpose (two minutes in Fenzo).
pub const HOARDING_TIMEOUT: Duration = Duration::from_secs(150);
/// How long a service, job or run waits for resources in an unanswered offer before that offer is rescinded. Ours: a
/// working framework answers within seconds.
pub const BUILT_IN_PATIENCE: Duration = Duration::from_secs(20);
/// How long other frameworks take precedence over a framework whose unanswered offer was rescinded. Ours: as
/// long as they waited.
pub const HOARDING_PENALTY: Duration = HOARDING_TIMEOUT;
/// Candidates tried in fair-share order before the allocator scans the rest linearly. Ours.
pub const ORDERED_ATTEMPTS: usize = 16;
/// Minimum CPU in an offer, in thousandths of a CPU, unless the offer has [`MIN_MEM`]. Source: Mesos,
/// `cpus:0.01|mem:32`.
pub const MIN_CPUS: i64 = 10;
/// Minimum memory in an offer, in thousandths of a MB, unless the offer has [`MIN_CPUS`]. Source: Mesos.
pub const MIN_MEM: i64 = 32_000;

const _: () = assert!(FILTER_LIFE_MIN.as_nanos() <= FILTER_LIFE_MAX.as_nanos());
const _: () = assert!(FILTER_TICK.as_nanos() <= FILTER_LIFE_MIN.as_nanos());
const _: () = assert!(ORDERED_ATTEMPTS > 0 && OFFERS_PER_PLAN > 0 && FILTERS > 0);
