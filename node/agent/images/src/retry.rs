//! Which failed requests of a download are repeated, and after how long.

use std::time::{Duration, SystemTime};

use http::header::RETRY_AFTER;
use jiff::fmt::rfc2822::DateTimeParser;
use shoal_host::telemetry::metrics::{catalogue, counter};
use shoal_http::client::{self, Response};

use crate::limits;

/// Why an attempt failed.
#[derive(Debug)]
pub enum Failure {
    /// The registry has not answered any request of this pull. The next source is tried at once.
    Unreachable(String),
    /// Another attempt may succeed, perhaps after the delay that the server asked for.
    Transient(String, Option<Duration>),
    /// Another attempt would fail too.
    Refused(String),
}

impl Failure {
    /// Classifies a response with an unexpected status.
    pub fn of_response(response: &Response, message: String) -> Failure {
        if !matches!(response.status().as_u16(), 408 | 429 | 500 | 502..=504) {
            return Failure::Refused(message);
        }
        let header = response.headers().get(RETRY_AFTER);
        let delay = header.and_then(|value| delay(value.to_str().ok()?, SystemTime::now()));
        Failure::Transient(message, delay)
    }

    /// The message for the task's status.
    pub fn into_message(self) -> String {
        match self {
            Failure::Unreachable(why) | Failure::Transient(why, _) | Failure::Refused(why) => why,
        }
    }
}

impl From<String> for Failure {
    fn from(why: String) -> Failure {
        Failure::Refused(why)
    }
}

impl From<std::io::Error> for Failure {
    fn from(error: std::io::Error) -> Failure {
        Failure::Refused(error.to_string())
    }
}

impl From<client::Error> for Failure {
    fn from(error: client::Error) -> Failure {
        match error.is_transient() {
            true => Failure::Transient(error.to_string(), None),
            false => Failure::Refused(error.to_string()),
        }
    }
}

/// Counts the retries for one manifest or blob, including those of its token.
#[derive(Clone, Copy, Debug)]
pub struct Retries {
    failed: u32,
    attempts: u32,
    is_registry: bool,
}

/// The retries for a registry.
impl Default for Retries {
    fn default() -> Retries {
        Retries {
            is_registry: true,
            ..Retries::up_to(limits::TRIES)
        }
    }
}

impl Retries {
    /// Allows this many attempts in total.
    pub fn up_to(attempts: u32) -> Retries {
        Retries {
            failed: 0,
            attempts,
            is_registry: false,
        }
    }

    /// Allows one more retry, if it allows any.
    pub(crate) fn extend(&mut self) {
        self.failed = self.failed.min(self.attempts.saturating_sub(2));
    }

    /// Waits until the next attempt is due.
    ///
    /// # Errors
    /// The failure is final.
    pub async fn wait(&mut self, failure: Failure) -> Result<(), Failure> {
        tokio::time::sleep(self.next(failure)?).await;
        Ok(())
    }

    fn next(&mut self, failure: Failure) -> Result<Duration, Failure> {
        let Failure::Transient(error, asked) = failure else {
            return Err(failure);
        };
        let pause = (limits::RETRY_BACKOFF * (1 << self.failed)).max(asked.unwrap_or_default());
        self.failed += 1;
        if pause > limits::RETRY_AFTER {
            let why = format!("{error} (Retry-After is {} s)", pause.as_secs());
            return Err(Failure::Transient(why, asked));
        }
        if self.failed >= self.attempts {
            let why = format!("{error} (after {} attempts)", self.failed);
            return Err(Failure::Transient(why, asked));
        }
        counter(&catalogue::AGENT_REGISTRY_RETRIES, &[]).increment(self.is_registry.into());
        tracing::info!(error, ?pause, "retrying a download");
        Ok(pause)
    }
}

/// Reads `Retry-After`: seconds or a date. Source: RFC 9110, 10.2.3.
fn delay(value: &str, now: SystemTime) -> Option<Duration> {
    if let Ok(seconds) = value.parse() {
        return Some(Duration::from_secs(seconds));
    }
    let date = DateTimeParser::new().parse_timestamp(value).ok()?;
    let date = SystemTime::UNIX_EPOCH + Duration::from_secs(date.as_second().try_into().ok()?);
    date.duration_since(now).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_is_seconds_or_a_date() {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(100);
        let seconds = |value| delay(value, now).map(|delay| delay.as_secs());
        assert_eq!(seconds("7"), Some(7));
        assert_eq!(seconds("Thu, 01 Jan 1970 00:02:00 GMT"), Some(20));
        assert_eq!(seconds("Thu, 01 Jan 1970 00:01:00 GMT"), None);
        assert_eq!(seconds("soon"), None);
    }

    #[test]
    fn retries_back_off_and_end() {
        let busy = |seconds: Option<u64>| {
            Failure::Transient("busy".to_owned(), seconds.map(Duration::from_secs))
        };
        let mut retries = Retries::default();
        let pauses = [None, Some(9), Some(0), None].map(|asked| retries.next(busy(asked)).unwrap());
        assert_eq!(
            pauses.map(|pause| pause.as_millis()),
            [500, 9000, 2000, 4000]
        );
        let why = retries.next(busy(None)).unwrap_err().into_message();
        assert_eq!(why, "busy (after 5 attempts)");
        let why = Retries::default().next(busy(Some(3600))).unwrap_err();
        assert_eq!(why.into_message(), "busy (Retry-After is 3600 s)");
        assert!(Retries::default().next("denied".to_owned().into()).is_err());
    }
}
