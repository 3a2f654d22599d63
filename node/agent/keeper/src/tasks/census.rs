//! Finds the processes that belong to a task.
//!
//! A task with cgroups owns exactly the processes in them. Without cgroups, membership is inferred from `/proc`: the
//! session of the first process, processes with the task's tag, the keeper's orphans with the task's marker in their
//! environment, and the descendants of all these.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use rustix::process::{Signal, kill_process};
use serde::{Deserialize, Serialize};

use crate::cgroups::cgroupfs;
use crate::sys::procfs::{self, Stat};
use crate::sys::tag::Tag;

/// One process. The start time distinguishes it from a later process with the same pid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Member {
    pub pid: u32,
    pub started: u64,
}

impl Member {
    /// The current status of the process, unless it has exited.
    pub fn stat(self) -> Option<Stat> {
        procfs::stat(self.pid).filter(|stat| stat.started == self.started && !stat.zombie)
    }

    /// Sends a signal, unless the process has exited.
    pub fn signal(self, signal: Signal) {
        if let Some(pid) = self.stat().and(procfs::pid(self.pid)) {
            let _exited = kill_process(pid, signal);
        }
    }
}

/// A list of all processes. It reads `/proc` at most once, and only if a task has no cgroups.
#[derive(Debug, Default)]
pub(crate) struct Census(OnceCell<Listing>);

#[derive(Debug, Default)]
struct Listing {
    stats: BTreeMap<u32, Stat>,
    children: BTreeMap<u32, Vec<u32>>,
    sessions: BTreeMap<u32, Vec<u32>>,
    /// The keeper's adopted orphans, by the key of their task.
    orphans: BTreeMap<String, Vec<u32>>,
    /// Tagged processes whose parent is in another session, as the parent of every orphan is.
    tagged: BTreeMap<Tag, Vec<u32>>,
}

/// What identifies the processes of one task.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Family<'a> {
    pub key: &'a str,
    /// The first process, which may have exited.
    pub leader: Member,
    pub cgroups: &'a [PathBuf],
    /// Processes that an earlier census found.
    pub known: &'a [Member],
}

impl Census {
    /// The running processes of a task other than its first. `leaders` has the first processes of all tasks.
    pub fn followers(&self, family: Family<'_>, leaders: &BTreeMap<i32, String>) -> Vec<Member> {
        let mut members = match family.cgroups {
            [] => self.0.get_or_init(|| Listing::read(leaders)).of(family),
            cgroups => {
                let pids = cgroupfs::members(&cgroups[0]).into_iter();
                let stats = pids.filter_map(|pid| Some((pid, procfs::stat(pid)?)));
                stats.filter_map(|(pid, stat)| running(pid, stat)).collect()
            }
        };
        members.retain(|member| *member != family.leader);
        members
    }

    /// The running processes with the tag of a task, and their descendants.
    pub fn tagged(
        &self,
        key: &str,
        leader: Member,
        leaders: &BTreeMap<i32, String>,
    ) -> Vec<Member> {
        let listing = self.0.get_or_init(|| Listing::read(leaders));
        listing.with_descendants(listing.tagged(key, leader).collect())
    }
}

impl Listing {
    fn read(leaders: &BTreeMap<i32, String>) -> Listing {
        let (mut listing, keeper) = (Listing::default(), std::process::id());
        for (pid, stat) in procfs::all().filter_map(|pid| Some((pid, procfs::stat(pid)?))) {
            listing.stats.insert(pid, stat);
            listing.children.entry(stat.parent).or_default().push(pid);
            listing.sessions.entry(stat.session).or_default().push(pid);
            let is_orphan = stat.parent == keeper && !leaders.contains_key(&pid.cast_signed());
            if let Some(key) = is_orphan.then(|| procfs::marker(pid)).flatten() {
                listing.orphans.entry(key).or_default().push(pid);
            }
        }
        for (pid, stat) in &listing.stats {
            let parent = listing.stats.get(&stat.parent);
            let is_detached = parent.is_none_or(|parent| parent.session != stat.session)
                && !leaders.contains_key(&pid.cast_signed());
            if let Some(tag) = is_detached.then(|| Tag::of_process(*pid)).flatten() {
                listing.tagged.entry(tag).or_default().push(*pid);
            }
        }
        listing
    }

    fn tagged(&self, key: &str, leader: Member) -> impl Iterator<Item = u32> + use<'_> {
        let tag = Tag::of_key(key).led_by(leader.pid);
        self.tagged.get(&tag).into_iter().flatten().copied()
    }

    fn of(&self, family: Family<'_>) -> Vec<Member> {
        let is_reused = |member: &Member| {
            let stat = self.stats.get(&member.pid);
            stat.is_some_and(|stat| stat.started != member.started)
        };
        let known = family.known.iter().filter(|member| !is_reused(member));
        let mut open: Vec<u32> = known.map(|member| member.pid).collect();
        if !is_reused(&family.leader) {
            open.extend(self.sessions.get(&family.leader.pid).into_iter().flatten());
        }
        open.extend(self.orphans.get(family.key).into_iter().flatten());
        open.extend(self.tagged(family.key, family.leader));
        self.with_descendants(open)
    }

    fn with_descendants(&self, mut open: Vec<u32>) -> Vec<Member> {
        let mut found = BTreeSet::new();
        while let Some(pid) = open.pop() {
            if found.insert(pid) {
                open.extend(self.children.get(&pid).into_iter().flatten());
            }
        }
        let found = found.into_iter();
        found
            .filter_map(|pid| running(pid, *self.stats.get(&pid)?))
            .collect()
    }
}

fn running(pid: u32, stat: Stat) -> Option<Member> {
    let started = stat.started;
    (!stat.zombie).then_some(Member { pid, started })
}

/// Sends TERM to the descendants of a container's PID 1 if that process has no handler for it.
///
/// The kernel discards such a signal, so a program behind `sh -c` would never receive it.
pub fn terminate_behind_init(init: u32) {
    if !procfs::accepts_signal(init, Signal::TERM) {
        for member in Listing::read(&BTreeMap::new()).with_descendants(vec![init]) {
            member.signal(Signal::TERM);
        }
    }
}
