//! What lending needs of the machine: what tasks use, and that who borrows processors lets others pass.

use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;

use rustix::process::{Pid, setpriority_pgrp};
use shoal_agent::{Input, Use};
use shoal_api::TaskKey;
use tokio::sync::{Semaphore, mpsc};

use super::usage;

/// The lowest priority that a process can have.
const LAST: i32 = 19;

/// One measures at a time.
static MEASURING: Semaphore = Semaphore::const_new(1);

/// Measures tasks by their first processes and says what they use, unless that is being done.
pub fn measure(pids: BTreeMap<TaskKey, u32>, events: mpsc::Sender<Input>) {
    let Ok(turn) = MEASURING.try_acquire() else {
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
        drop(turn);
    });
}

/// Has a task's processes run only when no other wants to. Each task is a session, and kernels that group
/// by session weigh the group, not the processes in it.
pub fn stand_back(pid: u32) {
    let Some(group) = i32::try_from(pid).ok().and_then(Pid::from_raw) else {
        return;
    };
    // It may have ended by now, and without groups there is no such file.
    let _ended = setpriority_pgrp(Some(group), LAST);
    let _absent = fs::write(format!("/proc/{pid}/autogroup"), LAST.to_string());
}
