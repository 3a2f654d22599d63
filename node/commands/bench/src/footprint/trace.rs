//! Attributes the kernel's trace events to the boxes.
//!
//! Neither cgroups nor `/proc` can do that: Shoal's helpers run in the tasks' cgroups, and exit within milliseconds. A
//! thread is Shoal's from its creation by one of Shoal's threads until it executes a program of the image.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader};
use std::path::Path;
use std::str::FromStr;

use rustix::fs::{Mode, OFlags};

use super::{BOXES, CHECK_PROGRAM, CONTAINER_PROGRAM};

/// `site.sh` enables the forks and executions, which are needed from the start.
const EVENTS: [&str; 5] = [
    "sched/sched_stat_runtime",
    "syscalls/sys_enter_fsync",
    "syscalls/sys_enter_fdatasync",
    "syscalls/sys_enter_syncfs",
    "syscalls/sys_enter_sync",
];

/// A line begins with the thread's name, padded to 16 bytes, and a hyphen.
const NAME_BYTES: usize = 17;

/// What Shoal's processes did on one box.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Activity {
    /// Time on a CPU.
    pub cpu_ms: f64,
    /// Programs started, other than those of the image.
    pub programs: f64,
    /// Check commands started.
    pub checks: f64,
    /// Containers started.
    pub containers: f64,
    /// Calls of `fsync` and its relatives.
    pub syncs: f64,
}

/// The reader of a tracing instance.
#[derive(Debug)]
pub struct Trace {
    pipe: BufReader<File>,
    line: Vec<u8>,
    accounts: Accounts,
}

impl Trace {
    /// Starts counting. There is no filter by process, because the thread that preempts another may report its time.
    ///
    /// # Errors
    /// The kernel lacks a tracepoint.
    pub fn open(instance: &Path) -> io::Result<Trace> {
        for event in EVENTS {
            fs::write(instance.join(format!("events/{event}/enable")), "1")
                .map_err(|error| io::Error::other(format!("cannot trace {event}: {error}")))?;
        }
        let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let pipe = rustix::fs::open(instance.join("trace_pipe"), flags, Mode::empty())?;
        Ok(Trace {
            pipe: BufReader::new(File::from(pipe)),
            line: Vec::new(),
            accounts: Accounts::default(),
        })
    }

    /// Empties the kernel's buffer, and returns the totals of each box.
    ///
    /// # Errors
    /// The buffer has overflowed.
    pub fn totals(&mut self) -> io::Result<[Activity; BOXES]> {
        loop {
            match self.pipe.read_until(b'\n', &mut self.line) {
                Ok(0) => break,
                Ok(_) => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) => return Err(error),
            }
            if self.line.starts_with(b"CPU:") {
                return Err(io::Error::other(
                    "the kernel dropped trace events, because the machine is too busy",
                ));
            }
            let line = self.line.get(NAME_BYTES..).unwrap_or_default();
            self.accounts.record(&String::from_utf8_lossy(line));
            self.line.clear();
        }
        Ok(self.accounts.totals)
    }
}

#[derive(Debug, Default)]
struct Accounts {
    /// The box of each of Shoal's threads. An entry stays until its id is reused.
    threads: BTreeMap<u32, usize>,
    /// The box and the time, in seconds, of each thread that has just executed a program of the image.
    leaving: BTreeMap<u32, (usize, f64)>,
    totals: [Activity; BOXES],
}

impl Accounts {
    /// Returns `None` if the event concerns no box.
    fn record(&mut self, line: &str) -> Option<()> {
        let (header, event) = line.split_once(": ")?;
        let thread: u32 = header.split_once(' ')?.0.parse().ok()?;
        let now: f64 = header.rsplit_once(' ')?.1.parse().ok()?;
        match event.split([':', '(']).next()? {
            "tracing_mark_write" => {
                let index = field::<usize>(event, " box ")?.checked_sub(1);
                self.threads.insert(thread, index.filter(|it| *it < BOXES)?);
            }
            "sched_process_fork" => {
                let child: u32 = field(event, " child_pid=")?;
                self.threads.remove(&child);
                let index = *self.threads.get(&thread)?;
                self.threads.insert(child, index);
            }
            "sched_process_exec" => {
                let index = *self.threads.get(&thread)?;
                match field::<String>(event, " filename=")?.as_str() {
                    CHECK_PROGRAM => self.totals[index].checks += 1.0,
                    CONTAINER_PROGRAM => self.totals[index].containers += 1.0,
                    _ => {
                        self.totals[index].programs += 1.0;
                        return Some(());
                    }
                }
                self.threads.remove(&thread);
                self.leaving.insert(thread, (index, now));
            }
            "sched_stat_runtime" => {
                let thread: u32 = field(event, " pid=")?;
                let own = self.threads.get(&thread).map(|index| (*index, now));
                let (index, until) = own.or_else(|| self.leaving.remove(&thread))?;
                let ran_ms = field::<f64>(event, " runtime=")? / 1e6;
                self.totals[index].cpu_ms += (ran_ms - (now - until) * 1e3).max(0.0);
            }
            "sys_fsync" | "sys_fdatasync" | "sys_syncfs" | "sys_sync" => {
                self.totals[*self.threads.get(&thread)?].syncs += 1.0;
            }
            _ => return None,
        }
        Some(())
    }
}

/// The word after the last occurrence of `name`.
fn field<T: FromStr>(event: &str, name: &str) -> Option<T> {
    let (_, rest) = event.rsplit_once(name)?;
    rest.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_helper_counts_until_it_becomes_the_check() {
        let events = "\
10 [001] ...1. 1.000000: tracing_mark_write: box 2
10 [001] ..... 1.000000: sys_fdatasync(fd: 0x1c)
10 [001] ..... 1.000000: sched_process_fork: comm=a pid=10 child_comm=a child_pid=11
11 [001] ..... 1.000000: sched_process_exec: filename=/proc/self/exe pid=11 old_pid=11
99 [000] d..2. 1.250000: sched_stat_runtime: comm=a b pid=11 runtime=2000000 [ns]
11 [001] ..... 2.000000: sched_process_exec: filename=/workload/true pid=11 old_pid=11
11 [001] d..2. 2.500000: sched_stat_runtime: comm=true pid=11 runtime=503000000 [ns]
11 [001] d..2. 3.000000: sched_stat_runtime: comm=true pid=11 runtime=500000000 [ns]
11 [001] ..... 3.000000: sys_fsync(fd: 1)
99 [000] ..... 4.000000: sched_process_fork: comm=c pid=99 child_comm=c child_pid=10
10 [000] ..... 4.000000: sched_process_exec: filename=/bin/ls pid=10 old_pid=10";
        let mut accounts = Accounts::default();
        for line in events.lines() {
            accounts.record(line);
        }
        let second = Activity {
            cpu_ms: 5.0,
            programs: 1.0,
            checks: 1.0,
            containers: 0.0,
            syncs: 1.0,
        };
        let none = Activity::default();
        assert_eq!(accounts.totals, [none, second, none, none]);
    }
}
