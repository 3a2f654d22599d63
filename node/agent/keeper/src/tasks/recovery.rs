//! Rebuilds the state of tasks from journal records, and adopts the processes that still run.

use std::collections::BTreeMap;

use rustix::process::{PidfdFlags, pidfd_open};

use crate::cgroups::Cgroups;
use crate::protocol::End;
use crate::sys::procfs::{self, BootId, Stat};
use crate::tasks::census::Member;
use crate::tasks::journal::Record;
use crate::tasks::leftovers::Leftovers;
use crate::tasks::registry::{Entry, Process, now};

/// The journaled start of a task whose end is not journaled.
#[derive(Clone, Copy)]
struct Start {
    leader: Member,
    boot: BootId,
    at: i64,
}

/// Replays records, and registers their cgroups and leftovers.
///
/// `is_own` says whether this process tracked a task's leader before an in-place upgrade. Such a task counts as running,
/// because its exit status is still available. Any other task is adopted, or ends without an exit status.
pub(super) fn replay(
    records: Vec<Record>,
    boot: BootId,
    is_own: impl Fn(&String, u32) -> bool,
    cgroups: &mut Cgroups,
    leftovers: &mut Leftovers,
) -> BTreeMap<String, Entry> {
    let (mut entries, mut unfinished) = (BTreeMap::new(), BTreeMap::new());
    for record in records {
        match record {
            Record::Intended { key } => _ = unfinished.insert(key, None),
            Record::Started {
                key,
                pid,
                started,
                boot,
                at,
            } => {
                let leader = Member { pid, started };
                unfinished.insert(key, Some(Start { leader, boot, at }));
            }
            Record::NotStarted { key, failure, at } => {
                unfinished.remove(&key);
                entries.insert(key, Entry::NotStarted(failure, at));
            }
            Record::Ended { key, end, at } => {
                unfinished.remove(&key);
                entries.insert(key, Entry::Ended(end, at));
            }
            Record::Forgotten { key } => {
                unfinished.remove(&key);
                entries.remove(&key);
            }
            Record::Grouped { key, folders } => cgroups.add(&key, &folders),
        }
    }
    for (key, start) in unfinished {
        let process = match start {
            Some(start) if is_own(&key, start.leader.pid) => Process::new(start.leader, start.at),
            Some(start) if start.boot == boot => adopt(start.leader, start.at),
            Some(_) => None,
            None => procfs::find_by_marker(&key)
                .and_then(|(pid, Stat { started, .. })| adopt(Member { pid, started }, now())),
        };
        let entry = if let Some(process) = process {
            cgroups.rank(&key);
            Entry::Running(process)
        } else {
            if let Some(start) = start.filter(|start| start.boot == boot) {
                leftovers.add_inherited(&key, start.leader);
            }
            Entry::Ended(cgroups.end(&key, End::Unknown), now())
        };
        entries.insert(key, entry);
    }
    entries
}

/// Opens a pidfd for a process that is not a child, if it still runs.
fn adopt(leader: Member, since: i64) -> Option<Process> {
    let mut process = Process::new(leader, since)?;
    process.pidfd = Some(pidfd_open(process.pid, PidfdFlags::empty()).ok()?);
    // This check comes last, because the pid can be reused until the pidfd is open.
    leader.stat().map(|_| process)
}
