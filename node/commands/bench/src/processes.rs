//! Reads the resource usage of a process and its keeper from the kernel.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::time::Duration;

use shoal_host::failure::Failure;

use crate::guest::failed;

/// The usage of one process, or the sum of several.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Usage {
    /// The proportional set size in bytes: private memory plus a share of the shared memory.
    pub pss: u64,
    /// The resident set size in bytes. It is the upper bound for the process on a machine of its
    /// own.
    pub rss: u64,
    /// CPU time, in seconds.
    pub cpu: f64,
    /// Bytes written to disk.
    pub written: u64,
    /// The number of threads.
    pub threads: u64,
}

impl Usage {
    fn add(&mut self, other: Usage) {
        self.pss += other.pss;
        self.rss += other.rss;
        self.cpu += other.cpu;
        self.written += other.written;
        self.threads += other.threads;
    }
}

/// The highest RSS that a process has had, in bytes.
///
/// # Errors
/// The process has exited.
pub fn peak(pid: i32) -> Result<u64, Failure> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).map_err(failed)?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let kilobytes = line.and_then(|line| line.split_whitespace().next()?.parse::<u64>().ok());
    kilobytes
        .map(|it| it * 1024)
        .ok_or_else(|| failed("the process has no VmHWM"))
}

/// The usage of a process and all its descendants.
///
/// # Errors
/// The process has exited.
pub fn family(pid: i32) -> Result<Usage, Failure> {
    let parents = parents();
    let mut sum = of(pid).map_err(failed)?;
    for child in parents.keys() {
        let mut at = *child;
        while let Some(parent) = parents.get(&at).copied().filter(|_| at != pid) {
            at = parent;
        }
        if at == pid && *child != pid {
            // A process that has exited meanwhile uses nothing.
            sum.add(of(*child).unwrap_or_default());
        }
    }
    Ok(sum)
}

/// The processes on a node's simulated machine: those with the node's directory in their arguments
/// or as their working directory, and their descendants.
pub fn on_machine(folder: &Path) -> BTreeSet<i32> {
    let parents = parents();
    let is_there = |pid: &i32| {
        let line = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        let line = String::from_utf8_lossy(&line).into_owned();
        let mut words = line.split('\0').map(|word| {
            let (_, path) = word.split_once('=').unwrap_or(("", word));
            Path::new(path)
        });
        let place = fs::read_link(format!("/proc/{pid}/cwd")).unwrap_or_default();
        place.starts_with(folder) || words.any(|path| path.starts_with(folder))
    };
    let mut found: BTreeSet<i32> = parents.keys().copied().filter(is_there).collect();
    loop {
        // Tasks may have a different view of the file system than this process.
        let below = parents.iter().filter(|(_, parent)| found.contains(*parent));
        let below: Vec<i32> = below.map(|(pid, _)| *pid).collect();
        let before = found.len();
        found.extend(below);
        if found.len() == before {
            return found;
        }
    }
}

/// The private memory of this process, in bytes.
///
/// # Errors
/// The kernel does not report it.
pub fn own_memory() -> Result<u64, Failure> {
    memory("self")
}

/// The private memory of the process with this pid, in bytes.
///
/// # Errors
/// The process has exited, or the kernel does not report it.
pub fn memory(process: &str) -> Result<u64, Failure> {
    let memory = fs::read_to_string(format!("/proc/{process}/smaps_rollup")).map_err(failed)?;
    Ok(field(&memory, "Anonymous:") * 1024)
}

/// The usage of an agent and its keeper, without their tasks. The keeper is the agent's child until
/// the agent restarts.
///
/// # Errors
/// The agent has exited, or has no keeper.
pub fn with_keeper(pid: i32) -> Result<(Usage, i32), Failure> {
    let parents = parents();
    let mut children = parents.iter().filter(|(_, parent)| **parent == pid);
    let keeper = children.find(|(child, _)| {
        let line = fs::read(format!("/proc/{child}/cmdline")).unwrap_or_default();
        line.split(|byte| *byte == 0).nth(1) == Some(&b"keeper"[..])
    });
    let (keeper, _) = keeper.ok_or_else(|| failed("the agent has no keeper"))?;
    let mut sum = of(pid).map_err(failed)?;
    sum.add(of(*keeper).map_err(failed)?);
    Ok((sum, *keeper))
}

/// The children of a process, each with its start time.
pub fn children(pid: i32) -> BTreeSet<(i32, u64)> {
    let all = parents().into_iter().filter(|(_, parent)| *parent == pid);
    let all = all.filter_map(|(child, _)| Some((child, stat(child).ok()?.started)));
    all.collect()
}

/// The time since a process started.
///
/// # Errors
/// The process has exited, or the kernel does not report it.
pub fn age(pid: i32) -> Result<Duration, Failure> {
    let uptime = fs::read_to_string("/proc/uptime").map_err(failed)?;
    let uptime = uptime.split_whitespace().next();
    let uptime: f64 = uptime.unwrap_or_default().parse().map_err(failed)?;
    let started = stat(pid).map_err(failed)?.started as f64;
    let age = uptime - started / rustix::param::clock_ticks_per_second() as f64;
    Ok(Duration::from_secs_f64(age.max(0.0)))
}

fn parents() -> BTreeMap<i32, i32> {
    let Ok(folder) = fs::read_dir("/proc") else {
        return BTreeMap::new();
    };
    let numbers = folder
        .flatten()
        .filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    numbers
        .filter_map(|pid: i32| Some((pid, stat(pid).ok()?.parent)))
        .collect()
}

struct Stat {
    parent: i32,
    ticks: u64,
    threads: u64,
    /// In ticks since the machine started.
    started: u64,
}

fn stat(pid: i32) -> std::io::Result<Stat> {
    let text = fs::read_to_string(format!("/proc/{pid}/stat"))?;
    // The name, in brackets, may hold anything.
    let rest = text.rsplit_once(')').map_or("", |(_, rest)| rest);
    let fields: Vec<&str> = rest.split_whitespace().collect();
    let number = |at: usize| fields.get(at).and_then(|field| field.parse().ok());
    Ok(Stat {
        parent: number(1).unwrap_or(0) as i32,
        ticks: number(11).unwrap_or(0) + number(12).unwrap_or(0),
        threads: number(17).unwrap_or(0),
        started: number(19).unwrap_or(0),
    })
}

pub fn of(pid: i32) -> std::io::Result<Usage> {
    let memory = fs::read_to_string(format!("/proc/{pid}/smaps_rollup"))?;
    let io = fs::read_to_string(format!("/proc/{pid}/io"))?;
    let stat = stat(pid)?;
    let per_second = rustix::param::clock_ticks_per_second();
    Ok(Usage {
        pss: field(&memory, "Pss:") * 1024,
        rss: field(&memory, "Rss:") * 1024,
        cpu: stat.ticks as f64 / per_second as f64,
        written: field(&io, "write_bytes:"),
        threads: stat.threads,
    })
}

/// The number after a name at the start of a line.
fn field(text: &str, name: &str) -> u64 {
    let line = text.lines().find_map(|line| line.strip_prefix(name));
    let number = line.and_then(|rest| rest.split_whitespace().next());
    number.and_then(|number| number.parse().ok()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn this_process_uses_memory_and_has_a_parent() {
        let own = i32::try_from(std::process::id()).unwrap();
        let usage = of(own).unwrap();
        assert!(usage.pss > 100_000 && usage.threads > 0);
        assert!(parents().contains_key(&own));
        let here = std::env::current_dir().unwrap();
        assert!(on_machine(&here).contains(&own));
        assert_eq!(field("a: 1 kB\nbc: 2 kB\n", "bc:"), 2);
    }
}
