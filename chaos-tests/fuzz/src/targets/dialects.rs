//! Definitions of services and jobs, in the formats of Marathon and Chronos.

use serde_json::{Map, Value};
use shoal_api::Timestamp;
use shoal_api::job::Trigger;
use shoal_builtin::jobs::calendar;
use shoal_chronos::Dialect;
use shoal_marathon::{App, Unparsed, merge, parse, read_group};

use crate::target::{Memory, Target, Verdict};

/// The patterns of constraints are compiled to validate them.
const PATTERNS: Memory = Memory {
    fixed: 64 * 1024 * 1024,
    per_byte: 1024,
};

pub(super) const APP: Target = Target {
    name: "marathon-json",
    covers: "apps and groups sent to /v2",
    run: app,
    seeds: || {
        [
            r#"{"id":"/a/b","cmd":"x","instances":3,"env":{"A":"b"},"labels":{"c":"d"},"ports":[0,8080],"constraints":[["hostname","LIKE","a.*"]]}"#,
            r#"{"id":"w","args":["a","b"],"healthChecks":[{"protocol":"TCP"}],"fetch":[{"uri":"http://a/b.tgz"}],"upgradeStrategy":{"minimumHealthCapacity":0.5}}"#,
            r#"{"id":"/g","dependencies":["/x"],"apps":[{"id":"a","cmd":"x"}],"groups":[{"id":"h","apps":[]}]}"#,
        ]
        .map(|text| text.as_bytes().to_vec())
        .to_vec()
    },
    memory: PATTERNS,
};

pub(super) const JOB: Target = Target {
    name: "chronos-json",
    covers: "jobs sent to /v1/scheduler and /scheduler, and when they are due",
    run: job,
    seeds: || {
        [
            r#"{"name":"a","command":"x","schedule":"R5/2026-01-31T00:00:00+01:00/P1M","epsilon":"PT5M","scheduleTimeZone":"Europe/Berlin"}"#,
            r#"{"name":7,"schedule":"*/5 0-3 29 feb sun","retries":3,"cpus":"0.5"}"#,
            r#"{"name":"b","parents":["a"],"shell":false,"arguments":["x"],"constraints":[["a","LIKE","b+"]]}"#,
        ]
        .map(|text| text.as_bytes().to_vec())
        .to_vec()
    },
    memory: PATTERNS,
};

fn app(input: &[u8]) -> Verdict {
    let Ok(Value::Object(given)) = parse(input) else {
        return Verdict::Refused;
    };
    let outline = Unparsed::new(input).ok().and_then(Unparsed::object);
    let group = read_group("/group", &outline.unwrap_or_default());
    let app = App::read_named(&given);
    if let Ok(app) = &app {
        // The stored definition must parse to the same app.
        let again = App::read(app.id.clone(), &merge(&app.spec, &Map::new()), "");
        assert_eq!(again.as_ref(), Ok(app));
    }
    Verdict::of(app.ok()).or(Verdict::of(group.ok()))
}

fn job(input: &[u8]) -> Verdict {
    let Ok(Value::Object(given)) = serde_json::from_slice(input) else {
        return Verdict::Refused;
    };
    let now = Timestamp::from_nanos(1_800_000_000_000_000_000);
    let read = [Dialect::Two, Dialect::Three].map(|dialect| {
        let job = shoal_chronos::read(&given, dialect, now).ok()?;
        if let (Trigger::Schedule(schedule), Some(next)) = (&job.spec.trigger, job.next) {
            let due = calendar::due(&job.spec, schedule, next, schedule.times, now);
            assert!(due.next.is_none_or(|later| later > next || next > now));
        }
        Some(job)
    });
    Verdict::of(read.into_iter().flatten().next())
}
