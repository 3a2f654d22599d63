//! Freezes tasks for a snapshot: with the cgroup freezer where a task has one, and otherwise with SIGSTOP.
//!
//! A record lists the tasks exactly while they may be frozen. A guard process thaws them at the time limit, or when
//! the agent dies. If the guard dies with it, the agent thaws them at its next start.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Mutex, PoisonError, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde::{Deserialize, Serialize};

use crate::limits;
use crate::processes::Task;

/// The hidden command of the guard. Its argument is the record.
pub const COMMAND: &str = "freeze-guard";

#[derive(Serialize, Deserialize)]
struct Record {
    tasks: Vec<Task>,
    limit: Duration,
}

/// Freezes the tasks of one agent, one set at a time.
#[derive(Debug)]
pub struct Freezer {
    record: Mutex<PathBuf>,
}

impl Freezer {
    /// Thaws the tasks that an earlier agent process has left in the file `record`.
    pub fn recover(record: PathBuf) -> Freezer {
        if let Ok(left) = Record::read(&record) {
            left.thaw();
            let _absent = fs::remove_file(&record);
        }
        Freezer {
            record: Mutex::new(record),
        }
    }

    /// Runs `work` while the tasks are frozen, and returns how long they were. It blocks.
    ///
    /// # Errors
    /// The tasks cannot be frozen, `work` failed, or the limit was reached. The tasks are running.
    pub fn during(
        &self,
        tasks: Vec<Task>,
        limit: Duration,
        work: impl FnOnce() -> io::Result<()>,
    ) -> io::Result<Duration> {
        let path = self.record.lock().unwrap_or_else(PoisonError::into_inner);
        let record = Record { tasks, limit };
        fs::write(&*path, serde_json::to_vec(&record)?)?;
        let mut command = Command::new(shoal_program::path());
        command
            .arg0(shoal_program::NAME)
            .arg(COMMAND)
            .arg(&*path)
            .process_group(0);
        let mut guard = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let ready = guard
            .stdout
            .take()
            .expect("it is piped")
            .read_exact(&mut [0]);
        // The guard's timer starts later, when it reads the byte written below. So the guard never
        // thaws the tasks before `start + limit`.
        let start = Instant::now();
        let outcome = ready
            .and_then(|()| guard.stdin.as_ref().expect("it is piped").write_all(b"\n"))
            .map_err(|error| io::Error::other(format!("cannot start the freeze guard: {error}")))
            .and_then(|()| record.freeze(start + limit))
            .and_then(|()| work());
        let is_late = start.elapsed() >= limit;
        record.thaw();
        let frozen = start.elapsed();
        guard.wait()?;
        fs::remove_file(&*path)?;
        if is_late {
            let why = format!(
                "the changes could not be captured within the freeze limit of {limit:?}; the tasks are running again"
            );
            return Err(io::Error::other(why));
        }
        outcome.map(|()| frozen)
    }
}

/// Runs the guard.
///
/// # Errors
/// The record cannot be read, or the agent has died before it froze a task.
pub fn guard(record: &Path) -> Result<(), String> {
    let run = || {
        let record = Record::read(record)?;
        io::stdout().write_all(b"\n")?;
        io::stdin().read_exact(&mut [0])?;
        record.watch(io::stdin());
        io::Result::Ok(())
    };
    run().map_err(|error| format!("cannot guard a freeze: {error}"))
}

impl Record {
    fn read(path: &Path) -> io::Result<Record> {
        Ok(serde_json::from_slice(&fs::read(path)?)?)
    }

    /// Thaws the tasks at the time limit, and when the agent closes its end of `lifeline`.
    fn watch(&self, mut lifeline: impl Read + Send + 'static) {
        let (open, closed) = mpsc::sync_channel::<()>(0);
        thread::spawn(move || {
            let _closed = io::copy(&mut lifeline, &mut io::sink());
            drop(open);
        });
        while closed.recv_timeout(self.limit) == Err(mpsc::RecvTimeoutError::Timeout) {
            self.thaw();
        }
        self.thaw();
    }

    /// Returns when no thread of the tasks is in the middle of a write.
    fn freeze(&self, deadline: Instant) -> io::Result<()> {
        let mut patience = limits::FREEZE_RETRY;
        while Instant::now() < deadline {
            for task in self.tasks.iter().filter(|task| task.leader.is_alive()) {
                if !set_freezer(task, ["1", "FROZEN"]) {
                    task.signal(Signal::STOP).map_err(io::Error::other)?;
                }
            }
            let retry = deadline.min(Instant::now() + patience);
            while Instant::now() < retry {
                if self.tasks.iter().all(is_frozen) {
                    return Ok(());
                }
                thread::sleep(limits::FREEZE_POLL);
            }
            // A parent in `vfork` cannot stop while its child is stopped.
            self.thaw();
            thread::sleep(limits::FREEZE_POLL);
            patience *= 2;
        }
        Err(io::ErrorKind::TimedOut.into())
    }

    fn thaw(&self) {
        for task in &self.tasks {
            // The cgroup of an ended task is thawed too, because another task may reuse it.
            if !set_freezer(task, ["0", "THAWED"])
                && let Err(error) = task.signal(Signal::CONT)
            {
                tracing::error!(task = task.id, error, "cannot thaw a task");
            }
        }
    }
}

/// Writes the state for cgroups v2 or the one for v1. Returns whether the task has a freezer.
fn set_freezer(task: &Task, states: [&str; 2]) -> bool {
    ["cgroup.freeze", "freezer.state"]
        .into_iter()
        .zip(states)
        .any(|(name, state)| {
            task.cgroups.iter().any(|group| {
                let file = File::options().write(true).open(group.join(name));
                file.and_then(|mut file| file.write_all(state.as_bytes()))
                    .is_ok()
            })
        })
}

fn is_frozen(task: &Task) -> bool {
    let text = |path: PathBuf| fs::read_to_string(path).unwrap_or_default();
    let is_group_frozen = |group: &PathBuf| {
        text(group.join("cgroup.events")).contains("frozen 1")
            || text(group.join("freezer.state")).contains("FROZEN")
    };
    let is_stopped = |pid: u32| {
        let mut threads = fs::read_dir(format!("/proc/{pid}/task"))
            .into_iter()
            .flatten()
            .flatten();
        threads.all(|thread| {
            let stat = text(thread.path().join("stat"));
            stat.rsplit_once(") ")
                .is_none_or(|(_, state)| state.starts_with(['T', 't', 'Z', 'X']))
        })
    };
    !task.leader.is_alive()
        || task.cgroups.iter().any(is_group_frozen)
        || task.members().iter().all(|process| is_stopped(process.pid))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Freezes `cat`, in a cgroup if one is given, and waits for its echo after `thaw`.
    fn freeze_and<T>(cgroups: &[PathBuf], thaw: impl FnOnce(Record) -> T) -> T {
        let mut cat = Command::new("cat")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        for group in cgroups {
            fs::write(group.join("cgroup.procs"), cat.id().to_string()).unwrap();
        }
        let tasks = vec![Task::new("cat", cat.id(), cgroups.to_vec(), PathBuf::new()).unwrap()];
        let record = Record {
            tasks,
            limit: Duration::from_secs(3600),
        };
        assert!(!is_frozen(&record.tasks[0]));
        record
            .freeze(Instant::now() + Duration::from_secs(60))
            .unwrap();
        cat.stdin.take().unwrap().write_all(b"echo").unwrap();
        assert!(is_frozen(&record.tasks[0]));
        let kept = thaw(record);
        assert_eq!(cat.wait_with_output().unwrap().stdout, b"echo");
        kept
    }

    #[test]
    fn a_freeze_ends_with_the_agent_at_its_limit_or_at_the_next_start() {
        freeze_and(&[], |record| record.watch(io::empty()));
        freeze_and(&[], |mut record| {
            let (lifeline, agent) = io::pipe().unwrap();
            record.limit = Duration::from_millis(5);
            thread::spawn(move || record.watch(lifeline));
            agent
        });
        freeze_and(&[], |record| {
            let file = tempfile::NamedTempFile::new().unwrap();
            serde_json::to_writer(&file, &record).unwrap();
            Freezer::recover(file.path().to_owned())
        });
    }

    #[test]
    fn the_cgroup_freezers_are_used() {
        for hierarchy in ["", "unified", "freezer"] {
            let root = Path::new("/sys/fs/cgroup").join(hierarchy);
            let group = [root.join(format!("shoal-freeze-test-{}", std::process::id()))];
            if !root.join("cgroup.procs").exists() || fs::create_dir(&group[0]).is_err() {
                let _unread = writeln!(io::stderr(), "skipped: cannot create a cgroup in {root:?}");
                continue;
            }
            let is_unsignalled = freeze_and(&group, |record| {
                let stat = fs::read_to_string(format!("/proc/{}/stat", record.tasks[0].leader.pid));
                record.thaw();
                !stat.unwrap().contains(") T")
            });
            fs::remove_dir(&group[0]).unwrap();
            assert!(is_unsignalled);
        }
    }
}
