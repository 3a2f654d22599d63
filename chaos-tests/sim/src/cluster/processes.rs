//! The simulated processes, and the keepers that are their parents.
//!
//! A keeper outlives its agent, and a machine failure kills both. A task's command encodes its
//! behaviour: its run time, its exit code, and whether it ignores SIGTERM.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use shoal_agent::{BootId, End, KeeperTask, Process as Seen, Signal, Use};
use shoal_api::task::{Assignment, Exit};
use shoal_api::{Command, Instant, TaskKey, Timestamp};

/// What a simulated command does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Script {
    /// How long it runs unless it is killed.
    pub runs: Duration,
    /// Its exit code.
    pub code: u8,
    /// Whether it ignores SIGTERM.
    pub stubborn: bool,
}

impl Script {
    /// The command of that script.
    pub fn command(self) -> Command {
        let millis = self.runs.as_millis();
        Command::Shell(Arc::from(format!(
            "{millis} {} {}",
            self.code,
            u8::from(self.stubborn)
        )))
    }

    /// The script of a command made by [`Script::command`].
    pub fn of(command: Option<&Command>) -> Option<Script> {
        let Some(Command::Shell(text)) = command else {
            return None;
        };
        let mut words = text.split(' ');
        let millis = words.next()?.parse().ok()?;
        let code = words.next()?.parse().ok()?;
        let stubborn = words.next()? == "1";
        Some(Script {
            runs: Duration::from_millis(millis),
            code,
            stubborn,
        })
    }
}

/// One process.
#[derive(Clone, Debug)]
pub struct Process {
    /// Its number among all processes of the run.
    pub run: u64,
    /// The task that it runs.
    pub assignment: Arc<Assignment>,
    /// What it does.
    pub script: Script,
    /// Its state.
    pub seen: Seen,
}

impl Process {
    /// Whether it runs.
    pub fn runs(&self) -> bool {
        matches!(self.seen, Seen::Running { .. })
    }

    /// Its usage: the maximum for one minute, then little for two, with a phase of its own.
    pub fn uses(&self, now: Instant) -> Use {
        const BUSY: u64 = 60;
        const ROUND: u64 = 180;
        let seconds = now.since(Instant::ZERO).as_secs() + self.run % ROUND;
        let (rounds, within) = (seconds / ROUND, seconds % ROUND);
        Use {
            cpu_time: Duration::from_secs(rounds * BUSY + within.min(BUSY)),
            memory_bytes: if within < BUSY { 256 << 20 } else { 8 << 20 },
        }
    }
}

/// The keeper of one agent, with its journal.
#[derive(Debug)]
pub struct Keeper {
    /// The boot id of its machine.
    pub boot: BootId,
    /// The generation of the agent that it is connected to.
    pub listener: Option<u64>,
    /// When it kills each task that has a lease, in virtual time.
    pub leases: BTreeMap<TaskKey, Instant>,
    known: BTreeMap<TaskKey, Process>,
}

impl Keeper {
    /// A keeper of a machine that was just switched on.
    pub fn new(boot: BootId) -> Keeper {
        Keeper {
            boot,
            listener: None,
            leases: BTreeMap::new(),
            known: BTreeMap::new(),
        }
    }

    /// All its tasks, as it reports them to an agent.
    pub fn list(&self) -> Vec<KeeperTask> {
        self.known
            .keys()
            .filter_map(|task| self.tell(task))
            .collect()
    }

    /// One task, as it reports it to an agent.
    pub fn tell(&self, task: &TaskKey) -> Option<KeeperTask> {
        let process = self.known.get(task)?;
        Some(KeeperTask {
            task: task.clone(),
            process: process.seen.clone(),
        })
    }

    /// The processes that it knows.
    pub fn processes(&self) -> impl Iterator<Item = &Process> {
        self.known.values()
    }

    /// Starts a process unless its key is known. Returns whether it started one.
    pub fn spawn(&mut self, run: u64, assignment: &Arc<Assignment>, now: Timestamp) -> bool {
        if self.known.contains_key(&assignment.key) {
            return false;
        }
        let script = Script::of(assignment.spec.command.as_ref()).unwrap_or(Script {
            runs: Duration::from_millis(1),
            code: 127,
            stubborn: false,
        });
        let process = Process {
            run,
            assignment: Arc::clone(assignment),
            script,
            seen: Seen::Running { since: now },
        };
        self.known.insert(assignment.key.clone(), process);
        true
    }

    /// The process of a task, if it runs.
    pub fn running(&self, task: &TaskKey) -> Option<&Process> {
        self.known.get(task).filter(|process| process.runs())
    }

    /// Records the exit of a process. Returns false if it had already exited, or belongs to another
    /// run.
    pub fn end(&mut self, task: &TaskKey, run: u64, end: End, at: Timestamp) -> bool {
        match self.known.get_mut(task) {
            Some(process) if process.run == run && process.runs() => {
                process.seen = Seen::Ended { end, at };
                true
            }
            Some(_) | None => false,
        }
    }

    /// The effect of a signal: how the process will exit, and how soon.
    pub fn signal(&self, task: &TaskKey, signal: Signal) -> Option<(u64, Exit, Duration)> {
        let process = self.running(task)?;
        match signal {
            Signal::Term if process.script.stubborn => None,
            Signal::Term => Some((process.run, Exit::Signal(15), Duration::from_millis(40))),
            Signal::Kill => Some((process.run, Exit::Signal(9), Duration::from_millis(1))),
        }
    }

    /// Forgets a task that has exited.
    pub fn forget(&mut self, task: &TaskKey) {
        if self.known.get(task).is_some_and(|process| !process.runs()) {
            self.known.remove(task);
            self.leases.remove(task);
        }
    }

    /// An injected bug: the journal is gone.
    pub fn forget_all(&mut self) {
        self.known.clear();
    }

    /// Kills all processes, because the machine fails. Returns their tasks.
    pub fn power_off(&mut self, boot: BootId, at: Timestamp) -> Vec<TaskKey> {
        self.boot = boot;
        self.leases.clear();
        self.listener = None;
        let mut ended = Vec::new();
        for (task, process) in &mut self.known {
            if process.runs() {
                process.seen = Seen::Ended {
                    end: End::Unknown,
                    at,
                };
                ended.push(task.clone());
            }
        }
        ended
    }
}
