//! The keeper's limit on open files.
//!
//! Each relayed task costs two descriptors, so the keeper raises its soft limit. Tasks get the original one, because
//! programs that use `select` fail with descriptors above 1023.

use std::sync::atomic::{AtomicU64, Ordering};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::protocol::Limit;

/// The soft limit before the last [`raise`]; 0 if it was never raised.
static ORIGINAL: AtomicU64 = AtomicU64::new(0);

/// Raises the soft limit to the hard limit. The agent lowers it shortly after the keeper starts, so once is not enough.
pub(crate) fn raise() {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    if current != maximum && set(maximum) {
        ORIGINAL.store(current.unwrap_or(0), Ordering::Relaxed);
    }
}

/// Undoes [`raise`].
pub(crate) fn restore() {
    if let Some(original) = for_tasks() {
        set(Some(original.soft));
    }
}

/// The limit that a task starts with, if it differs from the keeper's.
pub(crate) fn for_tasks() -> Option<Limit> {
    let soft = Some(ORIGINAL.load(Ordering::Relaxed)).filter(|soft| *soft > 0)?;
    let hard = getrlimit(Resource::Nofile).maximum.unwrap_or(u64::MAX);
    Some(Limit {
        resource: Resource::Nofile as u32,
        soft: soft.min(hard),
        hard,
    })
}

fn set(current: Option<u64>) -> bool {
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current, maximum }).is_ok()
}
