//! Measures the cost of an agent's usage history. It writes too rarely for a short measurement, so
//! a whole day is replayed.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use shoal_agent_shell::runtime::{measure, sample};
use shoal_api::ServiceId;
use shoal_host::failure::Failure;
use shoal_usage::limits::SAMPLE;
use shoal_usage::{Clock, History, Host, Process, Reading};

use crate::processes::{family, own_memory};
use crate::tls::failed;

const DAY: Duration = Duration::from_secs(86_400);
pub(crate) const SERVICES: u32 = 6;

/// The cost of a day.
#[derive(Debug)]
pub(crate) struct DailyCost {
    pub cpu_seconds: f64,
    /// The growth of this process.
    pub memory_bytes: u64,
    /// The pages that it made dirty. A file system's journal is not included.
    pub written_bytes: u64,
}

/// Records a day in `directory`, with the readings that an agent would take of this host, and no pause between them.
///
/// It calls `each_minute` after each reading.
pub(crate) fn replay_day(
    directory: &Path,
    mut each_minute: impl FnMut() -> std::io::Result<()>,
) -> Result<DailyCost, Failure> {
    let own = rustix::process::getpid().as_raw_pid();
    let group = rustix::process::getpgrp().as_raw_pid().unsigned_abs();
    let tasks = BTreeMap::from([(sample::assignment(None, &[]).key, group)]);
    let cpu = || {
        let time = clock_gettime(ClockId::ThreadCPUTime);
        time.tv_sec as f64 + time.tv_nsec as f64 / 1e9
    };
    let (start, written) = (Clock::now(), family(own)?.written);
    let (memory, cpu_before) = (own_memory()?, cpu());
    let mut history = History::new(directory.to_owned());
    for minute in 0..=(DAY.as_secs() / SAMPLE.as_secs()) as u32 {
        let usage = measure(&tasks).into_values().next();
        let process = |number: u32| {
            let process = Process {
                service: ServiceId::new(&format!("/shop/service-{number}")).expect("it is valid"),
                cpu_seconds: minute.into(),
                memory_bytes: usage.as_ref().map_or(0, |it| it.resident_bytes),
            };
            (number, process)
        };
        let uptime = SAMPLE * minute;
        let time = start.time + uptime.as_secs() as i64;
        history.record(Reading {
            clock: Clock {
                uptime,
                time,
                ..start
            },
            host: Host::read(),
            processes: Some((0..SERVICES).map(process).collect()),
        });
        each_minute().map_err(failed)?;
    }
    if History::bytes_in(directory) == 0 {
        return Err(failed("the usage history was not written"));
    }
    Ok(DailyCost {
        cpu_seconds: cpu() - cpu_before,
        memory_bytes: own_memory()?.saturating_sub(memory),
        written_bytes: family(own)?.written.saturating_sub(written),
    })
}
