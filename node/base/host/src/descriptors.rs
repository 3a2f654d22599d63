//! The limit on this process's open file descriptors.
//!
//! The default soft limit is far below the hard one, because some programs cannot handle
//! descriptors above 1024. Tasks may be such programs, so they do not inherit the raised limit.

use std::sync::OnceLock;

use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit, setrlimit};

/// The limits that the process was started with.
static STARTED_WITH: OnceLock<Rlimit> = OnceLock::new();

/// Raises the soft limit to the hard limit.
pub fn raise() {
    let before = getrlimit(Resource::Nofile);
    let raised = Rlimit {
        current: before.maximum,
        maximum: before.maximum,
    };
    match setrlimit(Resource::Nofile, raised) {
        Ok(()) => {
            let _raised_before = STARTED_WITH.set(before);
        }
        Err(error) => tracing::warn!(%error, "cannot raise the open file limit"),
    }
    tracing::debug!(limit = limit(), "open files");
}

/// The current soft limit.
pub fn limit() -> usize {
    let current = getrlimit(Resource::Nofile).current;
    current.map_or(usize::MAX, |limit| {
        usize::try_from(limit).unwrap_or(usize::MAX)
    })
}

/// Resets a child's limit to the one that this process started with. Its later children inherit it.
pub fn restore(child: u32) {
    let pid = i32::try_from(child).ok().and_then(Pid::from_raw);
    let (Some(pid), Some(before)) = (pid, STARTED_WITH.get()) else {
        return;
    };
    if let Err(error) = prlimit(Some(pid), Resource::Nofile, *before) {
        tracing::warn!(%error, "a child process keeps the raised open file limit");
    }
}
