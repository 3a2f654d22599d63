//! Deadlines at which the keeper stops a task by itself, unless its client has moved them.
//!
//! Leases are not in the journal, because a task with a lease dies with its keeper.

use std::collections::BTreeMap;
use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::time::Duration;

use rustix::io::dup;
use rustix::pipe::{PipeFlags, pipe_with};
use rustix::process::Signal;
use rustix::time::{ClockId, clock_gettime};

use crate::protocol::{Deadlines, State};
use crate::sys::descriptors;
use crate::tasks::supervisor::Table;
use crate::{limits, log_line};

/// What an in-place upgrade passes on: each task's deadlines, and the descriptors of its pipe.
pub(crate) type Inherited = BTreeMap<String, (Deadlines, Vec<i32>)>;

/// The leases, by task. One lasts until its task is forgotten.
#[derive(Debug, Default)]
pub(crate) struct Leases(BTreeMap<String, Lease>);

#[derive(Debug, Default)]
struct Lease {
    deadlines: Deadlines,
    /// Both ends of a pipe while the task runs. When one closes, the kernel kills the task's process group.
    pipe: Vec<OwnedFd>,
}

impl Leases {
    /// The leases of the previous program in this process.
    pub fn resume(inherited: Inherited) -> io::Result<Leases> {
        let leases = inherited.into_iter().map(|(key, (deadlines, pipe))| {
            let pipe = pipe
                .into_iter()
                .map(descriptors::inherited)
                .collect::<io::Result<_>>()?;
            Ok((key, Lease { deadlines, pipe }))
        });
        leases.collect::<io::Result<_>>().map(Leases)
    }

    /// Copies of the pipes that stay open across `exec`, and the state that names them.
    pub fn duplicate(&self) -> io::Result<(Vec<OwnedFd>, Inherited)> {
        let (mut copies, mut inherited) = (Vec::new(), Inherited::new());
        for (key, lease) in &self.0 {
            let pipe = lease.pipe.iter().map(dup).collect::<Result<Vec<_>, _>>()?;
            inherited.insert(
                key.clone(),
                (
                    lease.deadlines,
                    pipe.iter().map(OwnedFd::as_raw_fd).collect(),
                ),
            );
            copies.extend(pipe);
        }
        Ok((copies, inherited))
    }

    /// Sets or renews a lease. That of a task which is being stopped stays expired.
    pub fn set(&mut self, key: String, deadlines: Deadlines) {
        if self.0.len() < limits::TASKS || self.0.contains_key(&key) {
            let lease = self.0.entry(key).or_default();
            if lease.pipe.is_empty() || now() < lease.deadlines.term_at {
                lease.deadlines = deadlines;
            }
        }
    }

    pub fn remove(&mut self, key: &str) {
        self.0.remove(key);
    }

    /// Whether a task has a lease that has expired. In a full table, a missing lease may have been dropped.
    pub fn has_expired(&self, key: &str) -> bool {
        let lease = self.0.get(key);
        lease.map_or(self.0.len() >= limits::TASKS, |it| {
            it.deadlines.term_at <= now()
        })
    }

    /// The time until the first running task must be killed.
    pub fn remaining(&self) -> Option<Duration> {
        let running = self.0.values().filter(|it| !it.pipe.is_empty());
        running
            .map(|it| it.deadlines.kill_at.saturating_sub(now()))
            .min()
    }
}

/// Ties new processes to the keeper, and stops those whose lease has expired.
pub(crate) fn enforce(table: &mut Table) {
    let mut leases = std::mem::take(&mut table.leases);
    for (key, lease) in &mut leases.0 {
        let Some(State::Running { pid, .. }) = table.get(key).map(|task| task.state) else {
            lease.pipe.clear();
            continue;
        };
        if lease.pipe.is_empty() {
            match tie(pid) {
                Ok(pipe) => lease.pipe = pipe,
                Err(error) => {
                    log_line(format_args!(
                        "cannot enforce the lease of task {key}: {error}"
                    ));
                    lease.deadlines = Deadlines::default();
                }
            }
        }
        let (now, Deadlines { term_at, kill_at }) = (now(), lease.deadlines);
        if kill_at <= now {
            let _not_running = table.signal(key, Signal::KILL);
        } else if term_at <= now {
            let _not_running = table.terminate(key, kill_at.saturating_sub(now));
        }
    }
    table.leases = leases;
}

/// A dying process closes its descriptors in no defined order, so both ends are armed.
fn tie(group: u32) -> io::Result<Vec<OwnedFd>> {
    let (reader, writer) = pipe_with(PipeFlags::CLOEXEC)?;
    descriptors::kill_on_hangup(&reader, group)?;
    descriptors::kill_on_hangup(&writer, group)?;
    Ok(vec![reader, writer])
}

/// This clock counts the time for which the machine was suspended.
fn now() -> Duration {
    Duration::try_from(clock_gettime(ClockId::Boottime)).unwrap_or(Duration::MAX)
}
