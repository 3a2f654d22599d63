//! The state of every known task, and its persistence in the journal. It neither starts nor signals processes.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::time::SystemTime;

use rustix::process::Pid;
use shoal_failpoint::{Point, pass};

use crate::cgroups::Cgroups;
use crate::protocol::{End, Failure, State, Task};
use crate::sys::procfs::{self, BootId};
use crate::tasks::census::Member;
use crate::tasks::journal::{Journal, Record};
use crate::{limits, log_line};

/// The first process of a running task.
#[derive(Debug)]
pub(crate) struct Process {
    pub pid: Pid,
    /// Its start time in [`procfs::ticks`].
    pub started: u64,
    /// Its start time in nanoseconds since 1970.
    pub since: i64,
    /// Only for a process that was adopted from an earlier keeper. It becomes readable when the process exits.
    pub pidfd: Option<OwnedFd>,
}

impl Process {
    /// Returns `None` for an invalid pid.
    pub fn new(leader: Member, since: i64) -> Option<Process> {
        Some(Process {
            pid: procfs::pid(leader.pid)?,
            started: leader.started,
            since,
            pidfd: None,
        })
    }

    pub fn member(&self) -> Member {
        let (pid, started) = (procfs::number(self.pid), self.started);
        Member { pid, started }
    }
}

/// The state of one task. Times are nanoseconds since 1970.
#[derive(Debug)]
pub(crate) enum Entry {
    Running(Process),
    Ended(End, i64),
    NotStarted(Failure, i64),
}

/// The tasks, by key.
///
/// # Invariants
/// - A start is journaled as intended before its process exists.
/// - Every later change is journaled before it is returned. If that write fails, the change still holds in memory.
/// - Until a key is forgotten, it starts at most once and ends at most once.
#[derive(Debug)]
pub(crate) struct Registry {
    journal: Journal,
    boot: BootId,
    entries: BTreeMap<String, Entry>,
    /// The size of the journal after its last compaction.
    compacted_bytes: u64,
}

impl Registry {
    pub fn new(journal: Journal, boot: BootId, entries: BTreeMap<String, Entry>) -> Registry {
        Registry {
            journal,
            boot,
            entries,
            compacted_bytes: 0,
        }
    }

    pub fn is_full(&self) -> bool {
        self.entries.len() >= limits::TASKS
    }

    /// Journals a start and its cgroups before they exist, so that the next keeper finds them after a crash.
    pub fn record_intent(&mut self, key: &str, cgroups: &[String]) -> io::Result<()> {
        self.journal.append(&Record::Intended { key: key.into() })?;
        pass(Point::KeeperIntended);
        if !cgroups.is_empty() {
            let (key, folders) = (key.to_owned(), cgroups.to_vec());
            self.journal.append(&Record::Grouped { key, folders })?;
        }
        Ok(())
    }

    /// Records the outcome of a start. If the write fails, the next keeper finds the process by its marker.
    pub fn record_start(&mut self, key: &str, entry: Entry) -> Task {
        debug_assert!(!self.entries.contains_key(key), "a task starts once");
        pass(Point::KeeperSpawned);
        let task = self.record("start", key, entry);
        pass(Point::KeeperStarted);
        task
    }

    pub fn record_end(&mut self, key: &str, end: End) -> Task {
        debug_assert!(self.process(key).is_some(), "only a running task ends");
        pass(Point::KeeperReaped);
        let task = self.record("end", key, Entry::Ended(end, now()));
        pass(Point::KeeperEnded);
        task
    }

    fn record(&mut self, event: &str, key: &str, entry: Entry) -> Task {
        let written = self.journal.append(&entry.to_record(key, self.boot));
        log_failure(event, key, written);
        self.entries.insert(key.to_owned(), entry);
        self.get(key).expect("it was inserted")
    }

    /// Removes a task that is not running. Compacts a large journal whose records are mostly obsolete.
    pub fn forget(&mut self, key: &str, cgroups: &Cgroups) {
        debug_assert!(self.process(key).is_none(), "a running task is kept");
        if self.entries.remove(key).is_some() {
            let mut written = self.journal.append(&Record::Forgotten { key: key.into() });
            if self.journal.length() > limits::JOURNAL_BYTES.max(4 * self.compacted_bytes) {
                written = written.and_then(|()| self.compact(cgroups));
            }
            log_failure("removal", key, written);
            pass(Point::KeeperForgotten);
        }
    }

    pub fn compact(&mut self, cgroups: &Cgroups) -> io::Result<()> {
        self.journal.replace(&self.snapshot(cgroups))?;
        self.compacted_bytes = self.journal.length();
        Ok(())
    }

    /// The shortest journal that describes the current state.
    pub fn snapshot(&self, cgroups: &Cgroups) -> Vec<Record> {
        let cgroups = cgroups.iter().map(|(key, paths)| Record::Grouped {
            key: key.clone(),
            folders: paths.iter().map(|it| it.display().to_string()).collect(),
        });
        let tasks = (self.entries.iter()).map(|(key, entry)| entry.to_record(key, self.boot));
        cgroups.chain(tasks).collect()
    }

    pub fn journal(&self) -> &File {
        self.journal.file()
    }

    pub fn get(&self, key: &str) -> Option<Task> {
        let state = match *self.entries.get(key)? {
            Entry::Running(Process { pid, since, .. }) => State::Running {
                pid: procfs::number(pid),
                since,
            },
            Entry::Ended(end, at) => State::Ended { end, at },
            Entry::NotStarted(ref failure, at) => State::NotStarted {
                failure: failure.clone(),
                at,
            },
        };
        let key = key.to_owned();
        Some(Task { key, state })
    }

    /// All tasks, sorted by key.
    pub fn list(&self) -> Vec<Task> {
        Vec::from_iter(self.entries.keys().filter_map(|key| self.get(key)))
    }

    /// Returns `None` unless the task is running.
    pub fn process(&self, key: &str) -> Option<&Process> {
        self.entries.get(key)?.process()
    }

    pub fn running(&self) -> impl Iterator<Item = (&String, &Process)> {
        (self.entries.iter()).filter_map(|(key, entry)| Some((key, entry.process()?)))
    }

    /// The pidfds of the adopted processes, by key.
    pub fn adopted(&self) -> impl Iterator<Item = (&str, &OwnedFd)> {
        self.running()
            .filter_map(|(key, it)| Some((key.as_str(), it.pidfd.as_ref()?)))
    }

    /// Stops watching an adopted process that has exited, because its pidfd stays readable.
    pub fn close_pidfd(&mut self, key: &str) {
        if let Some(Entry::Running(process)) = self.entries.get_mut(key) {
            process.pidfd = None;
        }
    }
}

impl Entry {
    fn process(&self) -> Option<&Process> {
        match self {
            Entry::Running(process) => Some(process),
            Entry::Ended(..) | Entry::NotStarted(..) => None,
        }
    }

    fn to_record(&self, key: &str, boot: BootId) -> Record {
        let key = key.to_owned();
        match *self {
            Entry::Running(ref process) => Record::Started {
                key,
                pid: procfs::number(process.pid),
                started: process.started,
                boot,
                at: process.since,
            },
            Entry::Ended(end, at) => Record::Ended { key, end, at },
            Entry::NotStarted(ref failure, at) => {
                let failure = failure.clone();
                Record::NotStarted { key, failure, at }
            }
        }
    }
}

fn log_failure(event: &str, key: &str, written: io::Result<()>) {
    if let Err(error) = written {
        log_line(format_args!(
            "cannot record the {event} of task {key} in the journal: {error}"
        ));
    }
}

/// Nanoseconds since 1970.
pub(super) fn now() -> i64 {
    let since = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    i64::try_from(since.as_nanos()).unwrap_or(i64::MAX)
}
