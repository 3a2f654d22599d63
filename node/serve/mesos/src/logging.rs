//! The node's log level: `/logging/toggle`, GET_LOGGING_LEVEL and SET_LOGGING_LEVEL of Mesos.
//!
//! Source: libprocess, including the response messages.

use std::time::Duration;

use http::StatusCode;
use shoal_auth::authorize::{Action, Caller, List, Object};
use shoal_host::telemetry::log::Log;
use shoal_http::query::query;
use shoal_http::reply::{self, Reply};
use shoal_mesos::proto::v1::DurationInfo;
use shoal_serve_core::state::Api;

/// `/logging/toggle`: returns the level, or sets it temporarily.
pub fn toggle(api: &Api, caller: &Caller, asked: Option<&str>) -> Reply {
    let (level, time) = match (query(asked, "level"), query(asked, "duration")) {
        (None, None) => return reply::text(StatusCode::OK, format!("{}\n", level())),
        (Some(level), Some(time)) => (level, time),
        (Some(_), None) => return bad("Expecting 'duration=value' in query.\n"),
        (None, Some(_)) => return bad("Expecting 'level=value' in query.\n"),
    };
    if let Err(denied) =
        api.policy
            .authorize(caller, Action::Ruled(List::SetLogLevel), Object::Everything)
    {
        return reply::forbidden(&denied);
    }
    let number = match level.parse::<i32>() {
        Ok(number) => number,
        Err(_) => {
            let shown: String = level.chars().take(64).collect();
            return bad(format!("Failed to convert '{shown}' to number.\n"));
        }
    };
    let Ok(level) = u32::try_from(number) else {
        return bad(format!("Invalid level '{number}'.\n"));
    };
    match shoal_mesos::duration::parse(&time) {
        Ok(time) => set(level, time),
        Err(why) => bad(format!("{why}.\n")),
    }
}

/// The current level. The default is 0.
pub fn level() -> u32 {
    Log::of_process().map_or(0, Log::level)
}

/// SET_LOGGING_LEVEL.
pub fn call(level: u32, time: Option<DurationInfo>) -> Reply {
    let nanoseconds = time.unwrap_or_default().nanoseconds();
    set(
        level,
        Duration::from_nanos(u64::try_from(nanoseconds).unwrap_or(0)),
    )
}

fn set(level: u32, time: Duration) -> Reply {
    if let Some(log) = Log::of_process() {
        log.set_level(level, time);
    }
    reply::empty(StatusCode::OK)
}

fn bad(why: impl Into<String>) -> Reply {
    reply::text(StatusCode::BAD_REQUEST, why)
}
