//! The clocks for state machines: a monotonic clock that includes suspend, and the wall clock.

use std::sync::LazyLock;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use shoal_api::{Instant, Timestamp};

/// The monotonic time since boot.
#[cfg(target_os = "linux")]
pub fn now() -> Instant {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::Boottime);
    let seconds = u64::try_from(time.tv_sec).unwrap_or(0);
    let nanos = u64::try_from(time.tv_nsec).unwrap_or(0);
    Instant::from_nanos(seconds.saturating_mul(1_000_000_000).saturating_add(nanos))
}

/// The monotonic time, since the first call. Only nodes compare it across processes.
#[cfg(not(target_os = "linux"))]
pub fn now() -> Instant {
    static ORIGIN: LazyLock<std::time::Instant> = LazyLock::new(std::time::Instant::now);
    Instant::from_nanos(ORIGIN.elapsed().as_nanos() as u64)
}

/// The wall-clock time, which may jump.
pub fn calendar() -> Timestamp {
    let nanos = match SystemTime::now().duration_since(UNIX_EPOCH) {
        Ok(since) => i64::try_from(since.as_nanos()).unwrap_or(i64::MAX),
        Err(before) => i64::try_from(before.duration().as_nanos()).map_or(i64::MIN, |n| -n),
    };
    Timestamp::from_nanos(nanos)
}

/// The next multiple of `period`, which is not zero, on a grid that the whole process shares.
///
/// Waking a thread costs more than most periodic checks. Loops that sleep until this instant share one wake-up.
pub fn next_tick(period: Duration) -> tokio::time::Instant {
    static ORIGIN: LazyLock<tokio::time::Instant> = LazyLock::new(tokio::time::Instant::now);
    let (origin, now) = (*ORIGIN, tokio::time::Instant::now());
    let phase = now.saturating_duration_since(origin).as_nanos() % period.as_nanos();
    now + period - Duration::from_nanos(phase as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn loops_that_start_at_different_times_wake_together() {
        let second = Duration::from_secs(1);
        let slow = next_tick(3 * second);
        tokio::time::advance(Duration::from_millis(2_300)).await;
        assert_eq!(next_tick(second), slow);
        tokio::time::sleep_until(slow).await;
        assert_eq!(next_tick(second), slow + second);
    }

    #[test]
    fn the_clock_does_not_go_back() {
        let first = now();
        assert!(now() >= first);
        assert!(calendar().as_seconds() > 1.0e9);
    }
}
