//! A tag that identifies the processes of a task without cgroups.
//!
//! The tag is the soft limit `RLIMIT_LOCKS`, which Linux has not enforced since 2.4.25. Every descendant inherits it,
//! and unlike a session, a parent or an environment variable it survives daemonizing and `env -i`.

use std::fs;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Set in every tag, so that no tag looks like a real limit.
const BASE: u64 = 1 << 62;
/// Linux has at most 2^22 pids.
const PID_BITS: u32 = 22;

/// The tag of one task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Tag(u64);

impl Tag {
    /// The part of a tag that is known before the task has a process.
    pub fn of_key(key: &str) -> Tag {
        Tag(BASE | (u64::from(crc32fast::hash(key.as_bytes())) << PID_BITS))
    }

    /// Adds the pid of the task's first process: two agents on a machine can use the same key.
    pub fn led_by(self, leader: u32) -> Tag {
        Tag(self.0 | u64::from(leader))
    }

    /// The tag of a process, if it has one.
    pub fn of_process(pid: u32) -> Option<Tag> {
        lock_limit(pid).filter(|soft| soft & BASE != 0).map(Tag)
    }

    /// Tags the calling process as the first one of its task. It makes only system calls.
    pub fn apply(self) {
        let leader = rustix::process::getpid().as_raw_nonzero().get();
        let limit = Rlimit {
            current: Some(self.led_by(leader.unsigned_abs()).0),
            ..getrlimit(Resource::Locks)
        };
        // Under a lower hard limit the task stays untagged, and its session and environment identify it.
        let _untagged = setrlimit(Resource::Locks, limit);
    }
}

/// The soft limit `RLIMIT_LOCKS` of a process. `None` if it is unlimited, or if the process does not exist.
pub fn lock_limit(pid: u32) -> Option<u64> {
    let limits = fs::read_to_string(format!("/proc/{pid}/limits")).ok()?;
    let (_, values) = limits.split_once("Max file locks")?;
    values.split_whitespace().next()?.parse().ok()
}
