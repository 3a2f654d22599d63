//! All tasks the keeper knows, and the journal that keeps it so.
//!
//! # Invariants
//! - what is said to a client is in the journal first;
//! - a key has at most one process in the life of its entry.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::time::{Duration, SystemTime};

use rustix::fs::{Mode, OFlags};
use rustix::process::{
    Pid, PidfdFlags, Signal, WaitOptions, WaitStatus, kill_process_group, pidfd_open, waitpid,
};
use shoal_failpoint::{Point, pass};

use crate::cgroups::accounting::Accountant;
use crate::cgroups::{self, Cgroups};
use crate::protocol::{
    Account, Confinement, End, Failure, Runtime, Seclusion, Spec, Spent, State, Task,
};
use crate::runtime::failure::describe;
use crate::runtime::network::SpareNamespaces;
use crate::runtime::overlay::SpareOverlay;
use crate::runtime::spawn::{self, Prepared};
use crate::stdio::log_file::open_output;
use crate::stdio::relay::Relays;
use crate::sys::procfs::{self, BootId};
use crate::sys::wait;
use crate::tasks::census::{Census, Member};
use crate::tasks::journal::{Journal, Record};
use crate::tasks::lease::Leases;
use crate::tasks::leftovers::Leftovers;
use crate::tasks::termination::{Progress, Termination};
use crate::{limits, log_line};

/// How a task is, as far as its keeper needs to know.
#[derive(Debug)]
struct Entry {
    state: State,
    /// Absent where no process runs.
    process: Option<Process>,
}

#[derive(Debug)]
struct Process {
    pid: Pid,
    started: u64,
    /// For a process that an earlier keeper started: readable once it has ended.
    adopted: Option<OwnedFd>,
}

impl Process {
    fn member(&self) -> Member {
        Member {
            pid: number(self.pid),
            started: self.started,
        }
    }
}

/// The tasks.
#[derive(Debug)]
pub(crate) struct Table {
    journal: Journal,
    boot: BootId,
    /// What tasks read from.
    nothing: OwnedFd,
    entries: BTreeMap<String, Entry>,
    /// Keys of our own children.
    children: BTreeMap<i32, String>,
    /// Running tasks that were asked to terminate.
    terminations: BTreeMap<String, Termination>,
    leftovers: Leftovers,
    pub leases: Leases,
    /// Whether the keeper stops all tasks. Exit code 0 then does not mean that a task has completed.
    is_ending: bool,
    /// Control groups that may be there, also of tasks that are forgotten.
    pub groups: Cgroups,
    /// Copies the output of tasks that do not write to files.
    pub relays: Relays,
    /// For a process without a network.
    pub spare: SpareNamespaces,
    /// For a process with a root.
    pub ahead: SpareOverlay,
    /// There if a client wants to know what tasks have used.
    pub accountant: Option<Accountant>,
    /// User namespaces, by the first of their users. Each agent has one, as a rule.
    users: BTreeMap<u32, OwnedFd>,
    /// Bytes of the journal that its shortest form had when it was last written anew.
    compact: u64,
}

/// Why a signal was not sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct NotRunning;

impl Table {
    /// The table of a journal; what an earlier keeper started is found again.
    pub fn recover(journal: Journal, records: Vec<Record>, relays: Relays) -> io::Result<Table> {
        let mut table = Table::of(journal, records, BTreeMap::new(), BTreeMap::new(), relays)?;
        table.shorten()?;
        Ok(table)
    }

    /// The table that this process had as another program, by its [`Table::records`] and [`Table::children`].
    pub fn resume(
        journal: Journal,
        records: Vec<Record>,
        children: BTreeMap<i32, String>,
        terminations: BTreeMap<String, Termination>,
        relays: Relays,
    ) -> io::Result<Table> {
        let mut table = Table::of(journal, records, children, terminations, relays)?;
        // Nobody is subscribed yet: those that have ended meanwhile are told with the first list.
        table.reap();
        Ok(table)
    }

    fn of(
        journal: Journal,
        records: Vec<Record>,
        children: BTreeMap<i32, String>,
        terminations: BTreeMap<String, Termination>,
        relays: Relays,
    ) -> io::Result<Table> {
        let nothing =
            rustix::fs::open("/dev/null", OFlags::RDONLY | OFlags::CLOEXEC, Mode::empty())?;
        let mut table = Table {
            journal,
            boot: BootId::current()?,
            nothing,
            entries: BTreeMap::new(),
            children,
            terminations,
            leftovers: Leftovers::default(),
            leases: Leases::default(),
            is_ending: false,
            groups: Cgroups::default(),
            relays,
            spare: SpareNamespaces::default(),
            ahead: SpareOverlay::default(),
            accountant: None,
            users: BTreeMap::new(),
            compact: 0,
        };
        let mut open: BTreeMap<String, Option<(u32, u64, BootId, i64)>> = BTreeMap::new();
        for record in records {
            table.replay(record, &mut open);
        }
        for (key, started) in open {
            let child = started.and_then(|(number, started, _, since)| {
                Some((table.child(&key, number)?, started, since))
            });
            match child {
                Some((pid, started, since)) => table.set_running(key, pid, started, since, None),
                None => table.find_again(key, started),
            }
        }
        let entries = &table.entries;
        let runs = |key: &String| entries.get(key).is_some_and(|e| e.process.is_some());
        table.terminations.retain(|key, _| runs(key));
        table.relays.retain(runs);
        table.end_groups();
        table.leftovers.kill(&table.children);
        Ok(table)
    }

    fn replay(
        &mut self,
        record: Record,
        open: &mut BTreeMap<String, Option<(u32, u64, BootId, i64)>>,
    ) {
        match record {
            Record::Intended { key } => {
                open.insert(key, None);
            }
            Record::Started {
                key,
                pid,
                started,
                boot,
                at,
            } => {
                open.insert(key, Some((pid, started, boot, at)));
            }
            Record::NotStarted { key, failure, at } => {
                open.remove(&key);
                self.set(key, State::NotStarted { failure, at }, None);
            }
            Record::Ended { key, end, at } => {
                open.remove(&key);
                self.set(key, State::Ended { end, at }, None);
            }
            Record::Forgotten { key } => {
                open.remove(&key);
                self.entries.remove(&key);
            }
            Record::Grouped { key, folders } => self.groups.add(&key, &folders),
        }
    }

    /// Ends what earlier keepers left in the control groups of tasks that do not run.
    fn end_groups(&mut self) {
        let runs = |key: &String| self.entries.get(key).is_some_and(|e| e.process.is_some());
        let keys: Vec<String> = self
            .groups
            .iter()
            .map(|(key, _)| key.clone())
            .filter(|key| !runs(key))
            .collect();
        for key in keys {
            self.groups.end(&key, End::Unknown);
        }
    }

    /// A task whose end is not in the journal: it runs, or it ended while no keeper watched.
    fn find_again(&mut self, key: String, started: Option<(u32, u64, BootId, i64)>) {
        let found = match started {
            Some((number, started, boot, since)) if boot == self.boot => procfs::stat(number)
                .filter(|stat| stat.started == started && !stat.zombie)
                .map(|stat| (number, stat, since)),
            Some(_) => None,
            None => procfs::find_by_marker(&key).map(|(number, stat)| (number, stat, now())),
        };
        let adopted = found.and_then(|(number, stat, since)| {
            let pid = procfs::pid(number)?;
            let watch = pidfd_open(pid, PidfdFlags::empty()).ok()?;
            // Between the look and the watch the number may have passed to another process.
            let same = procfs::stat(number)
                .is_some_and(|again| again.started == stat.started && !again.zombie);
            same.then_some((pid, stat.started, since, watch))
        });
        match adopted {
            Some((pid, started, since, watch)) => {
                self.set_running(key, pid, started, since, Some(watch));
            }
            None => {
                if let Some((pid, started, boot, _)) = started
                    && boot == self.boot
                {
                    self.leftovers.add_inherited(&key, Member { pid, started });
                }
                let (end, at) = (self.groups.end(&key, End::Unknown), now());
                self.set(key, State::Ended { end, at }, None);
            }
        }
    }

    /// The process of a task, if it is a child of ours. That may have ended, and waits for us or was reaped
    /// during a termination.
    fn child(&self, key: &str, number: u32) -> Option<Pid> {
        let pid = procfs::pid(number)?;
        if self.has_lost_leader(key) {
            return Some(pid);
        }
        let child = self.children.get(&pid.as_raw_nonzero().get())?;
        (child == key).then_some(pid)
    }

    fn set_running(
        &mut self,
        key: String,
        pid: Pid,
        started: u64,
        since: i64,
        adopted: Option<OwnedFd>,
    ) {
        let state = State::Running {
            pid: number(pid),
            since,
        };
        let process = Process {
            pid,
            started,
            adopted,
        };
        self.groups.rank(&key);
        self.set(key, state, Some(process));
    }

    fn set(&mut self, key: String, state: State, process: Option<Process>) {
        self.entries.insert(key, Entry { state, process });
    }

    /// Starts a task, unless its key is known; says how it is.
    ///
    /// # Errors
    /// A text for people: the task is not known afterwards, and may be asked for again.
    pub fn spawn(
        &mut self,
        key: &str,
        spec: &Spec,
        confinement: &Confinement,
        seclusion: &Seclusion,
        runtime: &Runtime,
    ) -> Result<Task, String> {
        if let Some(task) = self.get(key) {
            return Ok(task);
        }
        if self.entries.len() >= limits::TASKS {
            return Err(format!(
                "the keeper has reached its limit of {} tasks",
                limits::TASKS
            ));
        }
        if self.leases.has_expired(key) {
            return Err("the task's lease has expired".to_owned());
        }
        let journal = |error: io::Error| format!("cannot write the keeper's journal: {error}");
        let intended = Record::Intended { key: key.into() };
        self.journal.append(&intended).map_err(journal)?;
        pass(Point::KeeperIntended);
        self.note_groups(key, confinement).map_err(journal)?;
        let record = match self.start(key, spec, confinement, seclusion, runtime) {
            Ok((pid, started)) => {
                let since = now();
                let record = Record::Started {
                    key: key.to_owned(),
                    pid: number(pid),
                    started,
                    boot: self.boot,
                    at: since,
                };
                self.children.insert(pid.as_raw_nonzero().get(), key.into());
                self.set_running(key.to_owned(), pid, started, since, None);
                record
            }
            Err(failure) => {
                let at = now();
                self.groups.end(key, End::Unknown);
                self.relays.finish(key);
                let state = State::NotStarted {
                    failure: failure.clone(),
                    at,
                };
                self.set(key.to_owned(), state, None);
                Record::NotStarted {
                    key: key.to_owned(),
                    failure,
                    at,
                }
            }
        };
        pass(Point::KeeperSpawned);
        if let Err(error) = self.journal.append(&record) {
            // The intention is written; a later keeper finds the process by its mark.
            log_line(format_args!(
                "cannot record the start of task {key} in the journal: {error}"
            ));
        }
        pass(Point::KeeperStarted);
        Ok(self.get(key).expect("it was just set"))
    }

    /// Takes note of groups before they are made: whoever comes after this keeper removes them.
    fn note_groups(&mut self, key: &str, confinement: &Confinement) -> io::Result<()> {
        let folders = confinement.groups.iter().map(|group| group.folder.clone());
        let folders: Vec<String> = folders.collect();
        if !folders.is_empty() {
            self.journal.append(&Record::Grouped {
                key: key.to_owned(),
                folders: folders.clone(),
            })?;
            self.groups.add(key, &folders);
        }
        Ok(())
    }

    fn start(
        &mut self,
        key: &str,
        spec: &Spec,
        confinement: &Confinement,
        seclusion: &Seclusion,
        runtime: &Runtime,
    ) -> Result<(Pid, u64), Failure> {
        let size: usize = spec.arguments.iter().map(String::len).sum::<usize>()
            + spec
                .environment
                .iter()
                .map(|(name, value)| name.len() + value.len())
                .sum::<usize>();
        if size > limits::SPEC_BYTES {
            return Err(Failure::Setup(format!(
                "the command and its environment have {size} bytes, at most {} are allowed",
                limits::SPEC_BYTES
            )));
        }
        let users = seclusion.users.map(|first| self.users(first)).transpose();
        let users = users.map_err(|error| {
            Failure::Setup(format!("cannot create the task's user namespace: {error}"))
        })?;
        let prepared = Prepared::new(key, spec, confinement, seclusion, users)
            .map_err(|_| Failure::Setup("the command or its environment has a NUL byte".into()))?;
        let space = match seclusion.no_network {
            true => self.spare.take(),
            false => None,
        };
        let root = seclusion.root.as_ref();
        let stack = root.and_then(|root| self.ahead.take(&root.folder, root.layers));
        let failed = |error| Failure::Setup(format!("cannot set up its output or IPC: {error}"));
        let pipes = self.relays.open(key, spec, runtime).map_err(failed)?;
        let prepared = prepared.with_spares(space, stack).with(runtime, spec);
        let prepared = prepared.map_err(failed)?;
        let output = open_output(&spec.stdout, spec)?;
        let errors = open_output(&spec.stderr, spec)?;
        let groups = self.groups.create(key, &confinement.groups);
        let groups = groups.map_err(Failure::Setup)?;
        crate::cgroups::devices::enforce(seclusion).map_err(Failure::Setup)?;
        let _joined =
            crate::runtime::pid_namespace::Joined::of(seclusion).map_err(Failure::Setup)?;
        let (stdout, stderr) = pipes
            .first()
            .zip(pipes.last())
            .unwrap_or((&output, &errors));
        let (pid, started) = spawn::spawn(&prepared, &self.nothing, stdout, stderr, &groups)
            .map_err(|error| describe(spec, &error, &errors))?;
        if let Some(terminal) = &prepared.terminal {
            self.relays.attach(key, terminal);
        }
        procfs::reset_oom_score(number(pid));
        if let Err(why) = cgroups::write_deferred(&confinement.groups) {
            // The agent has tried that out, so it is the machine that changed.
            log_line(format_args!("task {key}: {why}"));
        }
        Ok((pid, started))
    }

    /// A user namespace, made with the first task in it.
    fn users(&mut self, first: u32) -> io::Result<OwnedFd> {
        if let Some(known) = self.users.get(&first) {
            return known.try_clone();
        }
        let made = spawn::create_user_namespace(first)?;
        let own = made.try_clone()?;
        self.users.insert(first, made);
        Ok(own)
    }

    /// Sends a signal to all processes of a task: those in its control groups, or else its process group.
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
    pub fn advance_terminations(&mut self) -> Vec<(Task, Option<Account>)> {
        let (census, mut over) = (Census::default(), Vec::new());
        for (key, termination) in &mut self.terminations {
            match termination.advance((key, self.groups.of(key)), &census, &self.children) {
                Progress::Wait => {}
                Progress::Kill => over.push((key.clone(), None)),
                Progress::Ended(end, spent) => over.push((key.clone(), Some((end, spent)))),
            }
        }
        let mut ended = Vec::new();
        for (key, exit) in over {
            match exit {
                Some((end, spent)) => ended.extend(self.end_accounted(&key, end, spent)),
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

    fn has_lost_leader(&self, key: &str) -> bool {
        let termination = self.terminations.get(key);
        termination.is_some_and(Termination::has_lost_leader)
    }

    /// The first process of a task, while its pid still belongs to it.
    fn leader(&self, key: &str) -> Result<&Process, NotRunning> {
        let process = self
            .entries
            .get(key)
            .and_then(|entry| entry.process.as_ref())
            .filter(|_| !self.has_lost_leader(key))
            .ok_or(NotRunning)?;
        if process.adopted.is_some() {
            // Not our child, so its number is not ours to keep.
            let same = procfs::stat(number(process.pid))
                .is_some_and(|stat| stat.started == process.started);
            if !same {
                return Err(NotRunning);
            }
        }
        Ok(process)
    }

    fn send(&self, key: &str, signal: Signal) -> Result<(), NotRunning> {
        let process = self.leader(key)?;
        // The kernel keeps from the first process of a namespace what that does not expect.
        let signal = match procfs::accepts_signal(number(process.pid), signal) {
            true => signal,
            false => Signal::KILL,
        };
        if self.groups.signal(key, signal) {
            return Ok(());
        }
        kill_process_group(process.pid, signal).map_err(|_| NotRunning)
    }

    /// Begins the graceful termination of all running tasks.
    pub fn terminate_all(&mut self, grace: Duration) {
        self.is_ending = true;
        for key in self.entries.keys().cloned().collect::<Vec<_>>() {
            let _not_running = self.terminate(&key, grace);
        }
    }

    /// Sends KILL to all running tasks.
    pub fn kill_all(&mut self) {
        for key in self.entries.keys().cloned().collect::<Vec<_>>() {
            let _not_running = self.signal(&key, Signal::KILL);
        }
    }

    /// Whether any task's process runs, or something that one left behind is still to end.
    pub fn is_running(&self) -> bool {
        self.groups.has_pending_removals()
            || self.entries.values().any(|entry| entry.process.is_some())
    }

    /// Takes all ended children in, and all orphans of ours; says whose task ended, and what it used.
    pub fn reap(&mut self) -> Vec<(Task, Option<Account>)> {
        let mut ended = Vec::new();
        while let Some(pid) = wait::exited_child() {
            let key = self.children.remove(&pid.as_raw_nonzero().get());
            let is_terminating = |key: &String| self.terminations.contains_key(key);
            if key.as_ref().is_some_and(|key| !is_terminating(key)) {
                // What the task left behind in its group ends with it. Its number is still its own.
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
                None => ended.extend(self.end_accounted(&key, end_of(status), spent)),
            }
        }
        self.leftovers.kill(&self.children);
        ended
    }

    /// Reads a task's resource usage from its cgroups, and then ends it.
    fn end_accounted(
        &mut self,
        key: &str,
        end: End,
        spent: Option<Spent>,
    ) -> Option<(Task, Option<Account>)> {
        let account = self.accountant.as_ref().zip(spent);
        let account = account.map(|(by, spent)| by.account(spent, self.groups.of(key)));
        Some((self.end(key, end)?, account))
    }

    /// A process that an earlier keeper started has ended.
    pub fn adopted_ended(&mut self, key: &str) -> Option<Task> {
        if let Some(termination) = self.terminations.get_mut(key) {
            termination.leader_exited(End::Unknown, None);
            self.entries.get_mut(key)?.process.as_mut()?.adopted = None;
            return None;
        }
        if let Some(process) = self.entries.get(key).and_then(|e| e.process.as_ref()) {
            // The leader is gone, but its group may live, and then the number is still the group's.
            let _ = kill_process_group(process.pid, Signal::KILL);
        }
        self.end(key, End::Unknown)
    }

    fn end(&mut self, key: &str, end: End) -> Option<Task> {
        let entry = self.entries.get_mut(key)?;
        if let Some(process) = entry
            .process
            .as_ref()
            .filter(|_| self.groups.of(key).is_empty())
        {
            // Only the exit status of a child is known.
            match end == End::Unknown {
                true => self.leftovers.add_inherited(key, process.member()),
                false => self.leftovers.add_own(key, process.member()),
            }
        }
        let mut end = self.groups.end(key, end);
        if self.is_ending && end == End::Code(0) {
            end = End::Unknown;
        } else if end == End::Code(0) && self.leases.has_expired(key) {
            end = End::Signal(15);
        }
        self.relays.finish(key);
        let at = now();
        entry.state = State::Ended { end, at };
        entry.process = None;
        self.terminations.remove(key);
        let key = key.to_owned();
        pass(Point::KeeperReaped);
        if let Err(error) = self.journal.append(&Record::Ended {
            key: key.clone(),
            end,
            at,
        }) {
            log_line(format_args!(
                "cannot record the end of task {key} in the journal: {error}"
            ));
        }
        pass(Point::KeeperEnded);
        self.get(&key)
    }

    /// What is to be watched: the processes that are not our children.
    pub fn adopted(&self) -> impl Iterator<Item = (&str, &OwnedFd)> {
        self.entries.iter().filter_map(|(key, entry)| {
            let watch = entry.process.as_ref()?.adopted.as_ref()?;
            Some((key.as_str(), watch))
        })
    }

    /// Forgets a task that does not run; true if it did not run.
    pub fn forget(&mut self, key: &str) -> bool {
        match self.entries.get(key) {
            Some(entry) if entry.process.is_some() => return false,
            Some(_) | None => self.leases.remove(key),
        }
        if self.entries.remove(key).is_none() {
            return true;
        }
        let record = Record::Forgotten { key: key.into() };
        let written = self.journal.append(&record);
        let shortened = written.and_then(|()| {
            let long = self.journal.length() > limits::JOURNAL_BYTES.max(4 * self.compact);
            if long { self.shorten() } else { Ok(()) }
        });
        if let Err(error) = shortened {
            log_line(format_args!(
                "cannot record the removal of task {key} in the journal: {error}"
            ));
        }
        pass(Point::KeeperForgotten);
        true
    }

    /// Writes the journal anew, with what is still known only.
    fn shorten(&mut self) -> io::Result<()> {
        self.journal.replace(&self.records())?;
        self.compact = self.journal.length();
        Ok(())
    }

    /// The journal's file.
    pub fn journal(&self) -> &File {
        self.journal.file()
    }

    /// The keys of our own children, by process.
    pub fn children(&self) -> &BTreeMap<i32, String> {
        &self.children
    }

    /// All that is known, as a journal has it at its shortest.
    pub fn records(&self) -> Vec<Record> {
        let mut records = Vec::with_capacity(self.entries.len());
        for (key, folders) in self.groups.iter() {
            let folders = folders.iter().map(|folder| folder.display().to_string());
            records.push(Record::Grouped {
                key: key.clone(),
                folders: folders.collect(),
            });
        }
        for (key, entry) in &self.entries {
            let key = key.clone();
            records.push(match (&entry.state, &entry.process) {
                (State::Running { pid, since }, Some(process)) => Record::Started {
                    key,
                    pid: *pid,
                    started: process.started,
                    boot: self.boot,
                    at: *since,
                },
                (State::Running { .. }, None) => unreachable!("what runs has a process"),
                (State::Ended { end, at }, _) => Record::Ended {
                    key,
                    end: *end,
                    at: *at,
                },
                (State::NotStarted { failure, at }, _) => Record::NotStarted {
                    key,
                    failure: failure.clone(),
                    at: *at,
                },
            });
        }
        records
    }

    /// How one task is.
    pub fn get(&self, key: &str) -> Option<Task> {
        let entry = self.entries.get(key)?;
        Some(Task {
            key: key.to_owned(),
            state: entry.state.clone(),
        })
    }

    /// How all tasks are, by key.
    pub fn list(&self) -> Vec<Task> {
        self.entries
            .iter()
            .map(|(key, entry)| Task {
                key: key.clone(),
                state: entry.state.clone(),
            })
            .collect()
    }
}

fn number(pid: Pid) -> u32 {
    pid.as_raw_nonzero().get().unsigned_abs()
}

/// Nanoseconds since 1970.
fn now() -> i64 {
    let since = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    i64::try_from(since.as_nanos()).unwrap_or(i64::MAX)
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
        let mut table = Table::recover(journal, records, relays).unwrap();
        let found = table.get(&key).unwrap();
        assert!(
            matches!(found.state, State::Running { pid, .. } if pid == process.0.id()),
            "{found:?}"
        );
        assert_eq!(table.adopted().count(), 1);
        let never = table.get("f/never started@2").unwrap();
        assert!(matches!(
            never.state,
            State::Ended {
                end: End::Unknown,
                ..
            }
        ));
        table.signal(&key, Signal::KILL).unwrap();
        process.0.wait().unwrap();
        assert_eq!(table.signal(&key, Signal::KILL), Err(NotRunning));
    }
}
