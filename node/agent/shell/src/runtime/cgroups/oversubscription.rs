//! Supports oversubscription: measures the usage of tasks, and lowers the priority of those on revocable CPUs.

use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;

use rustix::process::{Pid, setpriority_pgrp};
use shoal_agent::{Input, Use};
use shoal_api::TaskKey;
use tokio::sync::{Semaphore, mpsc};

use super::usage;

/// The highest nice value.
const NICE_MAX: i32 = 19;

/// Allows one measurement at a time.
static MEASURING: Semaphore = Semaphore::const_new(1);

/// Measures tasks on a blocking thread and reports their usage, unless a measurement is in progress.
pub fn measure(pids: BTreeMap<TaskKey, u32>, events: mpsc::Sender<Input>) {
    let Ok(permit) = MEASURING.try_acquire() else {
        return;
    };
    tokio::task::spawn_blocking(move || {
        let measured = usage::measure(&pids).into_iter().map(|(task, usage)| {
            let used = Use {
                cpu_time: Duration::from_secs_f64(usage.user_seconds + usage.system_seconds),
                memory_bytes: usage.resident_bytes,
            };
            (task, used)
        });
        // An error means that the agent has stopped.
        let _stopped = events.blocking_send(Input::Measured(measured.collect()));
        drop(permit);
    });
}

/// Gives a task the lowest CPU priority. Each task is a session, and with autogroup scheduling the kernel weighs the
/// session, not its processes.
pub fn deprioritize(pid: u32) {
    let Some(group) = i32::try_from(pid).ok().and_then(Pid::from_raw) else {
        return;
    };
    // The task may have exited, and a kernel without autogroups lacks the file.
    let _ended = setpriority_pgrp(Some(group), NICE_MAX);
    let _absent = fs::write(format!("/proc/{pid}/autogroup"), NICE_MAX.to_string());
}
