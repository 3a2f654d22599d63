//! Drives each task from its start to its end, and orders the work of the parts that hold its resources.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use rustix::process::{Signal, WaitOptions, WaitStatus, kill_process_group, waitpid};

use crate::cgroups::Cgroups;
use crate::cgroups::accounting::Accountant;
use crate::limits;
use crate::protocol::{Account, End, Spent, Task};
use crate::runtime::launcher::{Launch, Launcher};
use crate::stdio::relay::Relays;
use crate::sys::procfs::{self, BootId};
use crate::sys::wait;
use crate::tasks::census::{Census, Member};
use crate::tasks::journal::{Journal, Record};
use crate::tasks::lease::Leases;
use crate::tasks::leftovers::Leftovers;
use crate::tasks::recovery;
use crate::tasks::registry::{Entry, Process, Registry, now};
use crate::tasks::termination::{Progress, Termination};

/// Starts, signals and reaps tasks.
///
/// # Invariants
/// - Every task in `children` or `terminations` is running in `registry`.
/// - A task's usage is read and its output is drained before its end is recorded.
#[derive(Debug)]
pub(crate) struct Supervisor {
    registry: Registry,
    /// The task keys of the keeper's unreaped children, by pid.
    children: BTreeMap<i32, String>,
    terminations: BTreeMap<String, Termination>,
    leftovers: Leftovers,
    /// Whether the keeper stops all tasks. Exit code 0 then does not mean that a task has completed.
    is_shutting_down: bool,
    pub launcher: Launcher,
    pub cgroups: Cgroups,
    pub relays: Relays,
    pub leases: Leases,
    /// Set while a client wants the resource usage of tasks.
    pub accountant: Option<Accountant>,
}

/// A task that has ended, with its usage if a client wants that.
type Exited = (Task, Option<Account>);

/// The task is unknown, or its first process has exited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct NotRunning;

impl Supervisor {
    /// Recovers the tasks of an earlier keeper, and compacts its journal.
    pub fn recover(journal: Journal, records: Vec<Record>, relays: Relays) -> io::Result<Self> {
        let mut tasks = Self::new(journal, records, BTreeMap::new(), BTreeMap::new(), relays)?;
        tasks.registry.compact(&tasks.cgroups)?;
        Ok(tasks)
    }

    /// Replays records, and cleans up after the tasks that have ended. Only an in-place upgrade has `children` and
    /// `terminations`.
    pub fn new(
        journal: Journal,
        records: Vec<Record>,
        children: BTreeMap<i32, String>,
        mut terminations: BTreeMap<String, Termination>,
        mut relays: Relays,
    ) -> io::Result<Self> {
        let (launcher, boot) = (Launcher::new()?, BootId::current()?);
        let (mut cgroups, mut leftovers) = (Cgroups::default(), Leftovers::default());
        let is_own = |key: &String, pid: u32| {
            let is_child = children.get(&pid.cast_signed()) == Some(key);
            is_child || terminations.get(key).is_some_and(|it| it.has_lost_leader())
        };
        let entries = recovery::replay(records, boot, is_own, &mut cgroups, &mut leftovers);
        let registry = Registry::new(journal, boot, entries);
        let runs = |key: &String| registry.process(key).is_some();
        terminations.retain(|key, _| runs(key));
        relays.retain(runs);
        cgroups.retain(runs);
        leftovers.kill(&children);
        Ok(Supervisor {
            registry,
            children,
            terminations,
            leftovers,
            is_shutting_down: false,
            launcher,
            cgroups,
            relays,
            leases: Leases::default(),
            accountant: None,
        })
    }

    pub fn registry(&self) -> &Registry {
        &self.registry
    }

    /// Starts a task unless its key is known, and returns its state.
    ///
    /// # Errors
    /// A message for the user. The key stays unknown, so the request can be repeated.
    pub fn spawn(&mut self, launch: Launch<'_>) -> Result<Task, String> {
        let key = launch.key;
        if let Some(task) = self.registry.get(key) {
            return Ok(task);
        }
        if self.registry.is_full() {
            let limit = limits::TASKS;
            return Err(format!("the keeper has reached its limit of {limit} tasks"));
        }
        if self.leases.has_expired(key) {
            return Err("the task's lease has expired".to_owned());
        }
        let paths = Vec::from_iter(launch.confinement.groups.iter().map(|it| it.folder.clone()));
        let intent = self.registry.record_intent(key, &paths);
        intent.map_err(|error| format!("cannot write the keeper's journal: {error}"))?;
        let (cgroups, relays) = (&mut self.cgroups, &mut self.relays);
        if !paths.is_empty() {
            cgroups.add(key, &paths);
        }
        let entry = match self.launcher.start(launch, cgroups, relays) {
            Ok((pid, started)) => {
                self.children.insert(pid.cast_signed(), key.into());
                cgroups.rank(key);
                let process = Process::new(Member { pid, started }, now());
                Entry::Running(process.expect("a child has a valid pid"))
            }
            Err(failure) => {
                cgroups.end(key, End::Unknown);
                relays.finish(key);
                Entry::NotStarted(failure, now())
            }
        };
        Ok(self.registry.record_start(key, entry))
    }

    /// Sends a signal to all processes of a task: those in its cgroups, or else its process group.
    ///
    /// # Errors
    /// [`NotRunning`] if no process of that task runs.
    pub fn signal(&mut self, key: &str, signal: Signal) -> Result<(), NotRunning> {
        if signal == Signal::KILL
            && let Some(termination) = self.terminations.get_mut(key)
        {
            termination.shorten(Duration::ZERO);
            return Ok(());
        }
        self.send(key, signal)
    }

    /// Begins the graceful termination of a task, or shortens its grace period.
    ///
    /// # Errors
    /// [`NotRunning`] if no process of that task runs.
    pub fn terminate(&mut self, key: &str, grace: Duration) -> Result<(), NotRunning> {
        if let Some(termination) = self.terminations.get_mut(key) {
            termination.shorten(grace);
            return Ok(());
        }
        let leader = self.leader(key)?.member();
        let termination = Termination::new(leader, grace, self.relays.stop_signal(key));
        self.terminations.insert(key.to_owned(), termination);
        Ok(())
    }

    /// Sends the signals that are due, and returns the terminating tasks that have ended.
    pub fn advance_terminations(&mut self) -> Vec<Exited> {
        let (census, mut over) = (Census::default(), Vec::new());
        for (key, termination) in &mut self.terminations {
            debug_assert!(self.registry.process(key).is_some(), "{key} is running");
            match termination.advance((key, self.cgroups.of(key)), &census, &self.children) {
                Progress::Wait => {}
                Progress::Kill => over.push((key.clone(), None)),
                Progress::Ended(end, spent) => over.push((key.clone(), Some((end, spent)))),
            }
        }
        let mut ended = Vec::new();
        for (key, exit) in over {
            match exit {
                Some((end, spent)) => ended.extend(self.end(&key, end, spent)),
                None => _ = self.send(&key, Signal::KILL),
            }
        }
        self.leftovers.kill(&self.children);
        ended
    }

    /// The terminations in progress, by key.
    pub fn terminations(&self) -> &BTreeMap<String, Termination> {
        &self.terminations
    }

    /// Stops the running tasks whose lease has expired.
    pub fn enforce_leases(&mut self) {
        let mut leases = std::mem::take(&mut self.leases);
        for (key, lease) in leases.iter_mut() {
            let leader = self.registry.process(key).map(|it| it.member().pid);
            let _not_running = match lease.check(key, leader) {
                Some(Duration::ZERO) => self.signal(key, Signal::KILL),
                Some(grace) => self.terminate(key, grace),
                None => Ok(()),
            };
        }
        self.leases = leases;
    }

    /// The first process of a task, while its pid still belongs to it.
    fn leader(&self, key: &str) -> Result<&Process, NotRunning> {
        let process = self.registry.process(key).ok_or(NotRunning)?;
        let Member { pid, started } = process.member();
        // Another parent reaps an adopted process, so its pid can be reused at any time.
        let is_gone = (self.terminations.get(key)).is_some_and(Termination::has_lost_leader)
            || (process.pidfd.is_some()
                && procfs::stat(pid).is_none_or(|it| it.started != started));
        (!is_gone).then_some(process).ok_or(NotRunning)
    }

    fn send(&self, key: &str, signal: Signal) -> Result<(), NotRunning> {
        let process = self.leader(key)?;
        // The kernel discards a signal that a namespace's PID 1 does not handle.
        let signal = match procfs::accepts_signal(process.member().pid, signal) {
            true => signal,
            false => Signal::KILL,
        };
        if self.cgroups.signal(key, signal) {
            return Ok(());
        }
        kill_process_group(process.pid, signal).map_err(|_| NotRunning)
    }

    /// Begins the graceful termination of all running tasks.
    pub fn terminate_all(&mut self, grace: Duration) {
        self.is_shutting_down = true;
        for key in Vec::from_iter(self.registry.running().map(|(key, _)| key.clone())) {
            let _not_running = self.terminate(&key, grace);
        }
    }

    /// Sends KILL to all running tasks.
    pub fn kill_all(&mut self) {
        for key in Vec::from_iter(self.registry.running().map(|(key, _)| key.clone())) {
            let _not_running = self.signal(&key, Signal::KILL);
        }
    }

    /// Whether any task runs, or may still have processes in its cgroups.
    pub fn is_running(&self) -> bool {
        self.cgroups.has_pending_removals() || self.registry.running().next().is_some()
    }

    /// Reaps all exited children, including orphans. Returns the tasks that have ended, with their usage.
    pub fn reap(&mut self) -> Vec<Exited> {
        let mut ended = Vec::new();
        while let Some(pid) = wait::exited_child() {
            let key = self.children.remove(&pid.as_raw_nonzero().get());
            let is_terminating = |key: &String| self.terminations.contains_key(key);
            if key.as_ref().is_some_and(|key| !is_terminating(key)) {
                // Kills the rest of its process group. The pid cannot be reused before `waitpid`.
                let _ = kill_process_group(pid, Signal::KILL);
            }
            let is_accounted = self.accountant.is_some() && key.is_some();
            let spent = is_accounted.then(|| wait::rusage(pid)).flatten();
            let status = match waitpid(Some(pid), WaitOptions::NOHANG) {
                Ok(Some((_, status))) => status,
                Ok(None) | Err(_) => break,
            };
            let Some(key) = key else {
                continue;
            };
            match self.terminations.get_mut(&key) {
                Some(termination) => termination.leader_exited(end_of(status), spent),
                None => ended.extend(self.end(&key, end_of(status), spent)),
            }
        }
        self.leftovers.kill(&self.children);
        ended
    }

    /// Handles the exit of an adopted process. Returns its task if that has ended.
    pub fn adopted_ended(&mut self, key: &str) -> Option<Task> {
        if let Some(termination) = self.terminations.get_mut(key) {
            termination.leader_exited(End::Unknown, None);
            self.registry.close_pidfd(key);
            return None;
        }
        // The leader's pid is not reused while its process group has members.
        let _ = kill_process_group(self.registry.process(key)?.pid, Signal::KILL);
        self.end(key, End::Unknown, None).map(|(task, _)| task)
    }

    /// Reads the usage of a running task, releases its resources, and records its end.
    fn end(&mut self, key: &str, end: End, spent: Option<Spent>) -> Option<Exited> {
        let (leader, cgroups) = (self.registry.process(key)?.member(), self.cgroups.of(key));
        let account = self.accountant.as_ref().zip(spent);
        let account = account.map(|(accountant, spent)| accountant.account(spent, cgroups));
        if cgroups.is_empty() {
            // Only the exit status of a child is known.
            match end == End::Unknown {
                true => self.leftovers.add_inherited(key, leader),
                false => self.leftovers.add_own(key, leader),
            }
        }
        let mut end = self.cgroups.end(key, end);
        if self.is_shutting_down && end == End::Code(0) {
            end = End::Unknown;
        } else if end == End::Code(0) && self.leases.has_expired(key) {
            end = End::Signal(15);
        }
        self.relays.finish(key);
        self.terminations.remove(key);
        Some((self.registry.record_end(key, end), account))
    }

    /// Forgets a task and its lease. Returns false, and changes nothing, if it is running.
    pub fn forget(&mut self, key: &str) -> bool {
        if self.registry.process(key).is_some() {
            return false;
        }
        self.leases.remove(key);
        self.registry.forget(key, &self.cgroups);
        true
    }

    pub fn children(&self) -> &BTreeMap<i32, String> {
        &self.children
    }
}

fn end_of(status: WaitStatus) -> End {
    let byte = |number: i32| u8::try_from(number & 0xff).expect("eight bits fit");
    match (status.exit_status(), status.terminating_signal()) {
        (Some(code), _) => End::Code(byte(code)),
        (None, Some(signal)) => End::Signal(byte(signal)),
        (None, None) => End::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::CommandExt as _;
    use std::process::{Child, Command, Stdio};

    use super::*;
    use crate::protocol::State;

    /// A process that does not outlive its test.
    struct Sleeper(Child);

    impl Drop for Sleeper {
        fn drop(&mut self) {
            // The test may have killed it already.
            let (_, _) = (self.0.kill(), self.0.wait());
        }
    }

    #[test]
    fn a_process_whose_start_was_not_journaled_is_found_by_its_mark() {
        let dir = tempfile::tempdir().unwrap();
        let key = format!("f/marked {}@1", std::process::id());
        let mut command = Command::new("sleep");
        command.arg("1000").env(procfs::MARKER, &key);
        command.stdin(Stdio::null()).stdout(Stdio::null());
        let mut process = Sleeper(command.process_group(0).spawn().unwrap());
        let (mut journal, _) = Journal::open(&dir.path().join("journal")).unwrap();
        let intended = |key: &str| Record::Intended { key: key.into() };
        let records = vec![intended(&key), intended("f/never started@2")];
        for record in &records {
            journal.append(record).unwrap();
        }
        let relays = Relays::recover(dir.path(), &BTreeMap::new()).unwrap();
        let mut tasks = Supervisor::recover(journal, records, relays).unwrap();
        let found = tasks.registry.get(&key).unwrap();
        assert!(
            matches!(found.state, State::Running { pid, .. } if pid == process.0.id()),
            "{found:?}"
        );
        assert_eq!(tasks.registry.adopted().count(), 1);
        let never = tasks.registry.get("f/never started@2").unwrap();
        assert!(matches!(
            never.state,
            State::Ended {
                end: End::Unknown,
                ..
            }
        ));
        tasks.signal(&key, Signal::KILL).unwrap();
        process.0.wait().unwrap();
        assert_eq!(tasks.signal(&key, Signal::KILL), Err(NotRunning));
    }
}
