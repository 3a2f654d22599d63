//! Deadlines at which the keeper stops a task by itself, unless its client has moved them.
//!
//! Leases are not in the journal, because a task with a lease dies with its keeper.

use std::collections::BTreeMap;
use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::time::Duration;

use rustix::io::dup;
use rustix::pipe::{PipeFlags, pipe_with};
use rustix::time::{ClockId, clock_gettime};

use crate::protocol::Deadlines;
use crate::sys::descriptors;
use crate::{limits, log_line};

/// What an in-place upgrade passes on: each task's deadlines, and the descriptors of its pipe.
pub(crate) type Inherited = BTreeMap<String, (Deadlines, Vec<i32>)>;

/// The leases, by task. One lasts until its task is forgotten.
#[derive(Debug, Default)]
pub(crate) struct Leases(BTreeMap<String, Lease>);

#[derive(Debug, Default)]
pub(crate) struct Lease {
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
            let numbers = pipe.iter().map(OwnedFd::as_raw_fd).collect();
            inherited.insert(key.clone(), (lease.deadlines, numbers));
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

    pub fn iter_mut(&mut self) -> impl Iterator<Item = (&String, &mut Lease)> {
        self.0.iter_mut()
    }
}

impl Lease {
    /// Ties a new process to the keeper. `leader` is the task's pid while it runs.
    ///
    /// If the lease of a running task has expired, returns the time that is left until KILL.
    pub fn check(&mut self, key: &str, leader: Option<u32>) -> Option<Duration> {
        let Some(pid) = leader else {
            self.pipe.clear();
            return None;
        };
        if self.pipe.is_empty() {
            match tie(pid) {
                Ok(pipe) => self.pipe = pipe,
                Err(error) => {
                    log_line(format_args!(
                        "cannot enforce the lease of task {key}: {error}"
                    ));
                    self.deadlines = Deadlines::default();
                }
            }
        }
        let (now, Deadlines { term_at, kill_at }) = (now(), self.deadlines);
        (term_at.min(kill_at) <= now).then(|| kill_at.saturating_sub(now))
    }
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
