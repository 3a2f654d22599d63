//! Rate limits for the calls of frameworks, by principal, in the format of Mesos' `--rate-limits`.
//!
//! A call above the rate is queued. If the queue is full, the call is rejected and its framework
//! gets an ERROR event. Each master counts only the calls that it receives.
//!
//! Source: Mesos, framework rate limiting. Mesos applies it only to drivers, and Shoal to every
//! framework.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use serde::Deserialize;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep_until};

use crate::document;
use crate::limits::{RATE_LIMITED_PRINCIPALS, RATE_LIMITS_BYTES};

/// A parsed rate limits document.
#[derive(Clone, Debug, PartialEq)]
pub struct RateLimits {
    text: String,
    by_principal: BTreeMap<String, Option<Rate>>,
    others: Option<Rate>,
}

/// A rate, and the capacity of its queue.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Rate {
    between: Duration,
    capacity: u64,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Document {
    limits: Vec<Limit>,
    aggregate_default_qps: Option<f64>,
    aggregate_default_capacity: Option<u64>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Limit {
    principal: String,
    qps: Option<f64>,
    capacity: Option<u64>,
}

impl RateLimits {
    /// Parses Mesos' JSON, inline or from a file.
    ///
    /// # Errors
    /// The document is unreadable or invalid.
    pub fn parse(text: &str) -> Result<RateLimits, String> {
        let json = &*document::read(text, RATE_LIMITS_BYTES)?;
        if json.len() > RATE_LIMITS_BYTES {
            return Err(format!("the rate limits exceed {RATE_LIMITS_BYTES} bytes"));
        }
        let document: Document = serde_json::from_str(json).map_err(|error| {
            format!("not in the Mesos format: {error}; for example, {{\"limits\": []}}")
        })?;
        if document.limits.len() > RATE_LIMITED_PRINCIPALS {
            return Err(format!("more than {RATE_LIMITED_PRINCIPALS} principals"));
        }
        let mut by_principal = BTreeMap::new();
        for limit in document.limits {
            let rate = Rate::of(limit.qps, limit.capacity)
                .map_err(|why| format!("principal '{}': {why}", limit.principal))?;
            if by_principal.insert(limit.principal.clone(), rate).is_some() {
                return Err(format!("principal '{}' appears twice", limit.principal));
            }
        }
        let (qps, capacity) = (
            document.aggregate_default_qps,
            document.aggregate_default_capacity,
        );
        Ok(RateLimits {
            text: text.to_owned(),
            by_principal,
            others: Rate::of(qps, capacity).map_err(|why| format!("aggregate_default: {why}"))?,
        })
    }
}

impl fmt::Display for RateLimits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl Rate {
    /// Without a rate there is no limit; without a capacity any number may wait.
    fn of(qps: Option<f64>, capacity: Option<u64>) -> Result<Option<Rate>, String> {
        match (qps, capacity) {
            (None, None) => Ok(None),
            (None, Some(_)) => Err("a capacity needs a qps".to_owned()),
            (Some(qps), _) if !(0.001..=1_000_000.0).contains(&qps) => {
                Err(format!("qps is {qps}; expected 0.001 to 1000000"))
            }
            (Some(qps), capacity) => Ok(Some(Rate {
                between: Duration::from_secs_f64(1.0 / qps),
                capacity: capacity.unwrap_or(u64::MAX),
            })),
        }
    }
}

/// The queue is full.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("Message mesos.scheduler.Call dropped: capacity({capacity}) exceeded")]
pub struct Exceeded {
    capacity: u64,
}

/// Enforces the rate limits.
#[derive(Debug, Default)]
pub struct Limiter {
    by_principal: BTreeMap<String, Option<Queue>>,
    others: Option<Queue>,
}

/// The calls that wait under one rate.
#[derive(Debug)]
struct Queue {
    rate: Rate,
    /// When the next call may pass. The first waiter holds this lock, and it passes on in FIFO
    /// order, so a cancelled call leaves no gap.
    next: Mutex<Option<Instant>>,
    waiting: AtomicU64,
}

/// A slot in a queue, which is released on drop.
struct Place<'a>(&'a Queue);

/// The timer delay that is compensated, so that late timers do not lower the rate. Ours.
const LATE: Duration = Duration::from_millis(5);

impl Limiter {
    /// Creates a limiter. Without `limits`, it delays no call.
    pub fn new(limits: Option<&RateLimits>) -> Limiter {
        let Some(limits) = limits else {
            return Limiter::default();
        };
        let queues = limits.by_principal.iter();
        Limiter {
            by_principal: queues
                .map(|(principal, rate)| (principal.clone(), rate.map(Queue::new)))
                .collect(),
            others: limits.others.map(Queue::new),
        }
    }

    /// Whether any caller has a rate limit.
    pub fn limits_anybody(&self) -> bool {
        self.others.is_some() || self.by_principal.values().any(Option::is_some)
    }

    /// Waits until a call may be served. Calls without a principal share the default rate.
    ///
    /// # Errors
    /// [`Exceeded`]: the call is rejected.
    pub async fn pass(&self, principal: Option<&str>) -> Result<(), Exceeded> {
        let own = principal.and_then(|principal| self.by_principal.get(principal));
        let queue = match own {
            Some(own) => own.as_ref(),
            None => self.others.as_ref(),
        };
        match queue {
            Some(queue) => queue.pass().await,
            None => Ok(()),
        }
    }
}

impl Queue {
    fn new(rate: Rate) -> Queue {
        Queue {
            rate,
            next: Mutex::new(None),
            waiting: AtomicU64::new(0),
        }
    }

    async fn pass(&self) -> Result<(), Exceeded> {
        let place = Place(self);
        if self.waiting.fetch_add(1, Relaxed) >= self.rate.capacity {
            drop(place);
            let capacity = self.rate.capacity;
            return Err(Exceeded { capacity });
        }
        let mut next = self.next.lock().await;
        let now = Instant::now();
        let turn = match *next {
            Some(turn) => turn.max(now.checked_sub(LATE).unwrap_or(now)),
            None => now,
        };
        if turn > now {
            sleep_until(turn).await;
        }
        *next = Some(turn + self.rate.between);
        Ok(())
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        self.0.waiting.fetch_sub(1, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_makes_no_sense_is_told() {
        for (text, why) in [
            ("{}", "missing field `limits`"),
            ("{", "not in the Mesos format"),
            ("/nonexistent/limits", "cannot read '/nonexistent/limits'"),
            (r#"{"limits": [], "more": 1}"#, "unknown field `more`"),
            (
                r#"{"limits": [{"principal": "a", "qps": 0}]}"#,
                "principal 'a': qps is 0",
            ),
            (
                r#"{"limits": [{"principal": "a", "qps": -1}]}"#,
                "qps is -1",
            ),
            (
                r#"{"limits": [{"principal": "a", "capacity": 5}]}"#,
                "needs a qps",
            ),
            (
                r#"{"limits": [{"principal": "a"}, {"principal": "a"}]}"#,
                "'a' appears twice",
            ),
            (
                r#"{"limits": [], "aggregate_default_qps": 1e9}"#,
                "aggregate_default: qps",
            ),
        ] {
            let told = RateLimits::parse(text).unwrap_err();
            assert!(told.contains(why), "{text}: {told}");
        }
        let none = RateLimits::parse(r#"{"limits": []}"#).unwrap();
        assert!(!Limiter::new(Some(&none)).limits_anybody());
    }

    #[tokio::test(start_paused = true)]
    async fn calls_wait_for_their_turn_and_too_many_are_refused() {
        let text = r#"{"limits": [{"principal": "slow", "qps": 2, "capacity": 2},
            {"principal": "free"}], "aggregate_default_qps": 1}"#;
        let limiter = Limiter::new(Some(&RateLimits::parse(text).unwrap()));
        let start = Instant::now();
        for _ in 0..100 {
            limiter.pass(Some("free")).await.unwrap();
        }
        assert_eq!(start.elapsed(), Duration::ZERO);
        for _ in 0..3 {
            limiter.pass(Some("slow")).await.unwrap();
        }
        assert_eq!(start.elapsed().as_secs(), 1, "the first at once");
        let (one, two, three) = tokio::join!(
            limiter.pass(Some("slow")),
            limiter.pass(Some("slow")),
            limiter.pass(Some("slow"))
        );
        assert_eq!((one, two), (Ok(()), Ok(())));
        let why = three.unwrap_err().to_string();
        assert_eq!(
            why,
            "Message mesos.scheduler.Call dropped: capacity(2) exceeded"
        );
        // A cancelled call leaves no gap, and frees its slot.
        for _ in 0..20 {
            drop(tokio::time::timeout(Duration::from_millis(1), limiter.pass(Some("slow"))).await);
        }
        let start = Instant::now();
        limiter.pass(Some("slow")).await.unwrap();
        assert!(start.elapsed() < Duration::from_secs(1));
        // Unlisted principals share one rate.
        let start = Instant::now();
        for principal in [None, Some("other"), None] {
            limiter.pass(principal).await.unwrap();
        }
        assert_eq!(start.elapsed().as_secs(), 2);
    }
}
