//! Finds and kills the processes that a command leaves behind.
//!
//! A command runs in its own cgroup, below one of the task's. The host may have no cgroups, and a privileged task can
//! move processes to others. Processes are then recognized by their session, by the supervisor as their parent, or by
//! the command's [`Mark`]. Only the mark finds a daemon in a PID namespace, whose init adopts all orphans.

use std::collections::BTreeSet;
use std::fs::{self, OpenOptions};
use std::io::{self, ErrorKind, Write as _};
use std::path::{Path, PathBuf};
use std::time::Instant;

use rustix::event::{Timespec, poll};
use rustix::process::{Resource, Rlimit, Signal, WaitId, WaitIdOptions, getrlimit, setrlimit};
use shoal_host::process_stat::Stat;

use super::enter::pid;
use crate::limits;

/// Moves this single-threaded process to a cgroup.
///
/// # Errors
/// The cgroup has been removed.
pub fn join(group: &Path) -> io::Result<()> {
    // Under cgroups v1, moving a thread is immediate, but moving a process takes milliseconds.
    let threads = OpenOptions::new().write(true).open(group.join("tasks"));
    match threads {
        Ok(mut threads) => threads.write_all(b"0"),
        Err(_) => fs::write(group.join("cgroup.procs"), "0"),
    }
}

/// Keeps the OOM killer from choosing this process over its command. The kernel ranks by resident size, which includes
/// the mapped `shoal` binary although the task is not charged for it.
pub fn avoid_oom_kill(groups: &[PathBuf]) {
    // This needs the capability SYS_RESOURCE. Without it, v1 allows leaving only the memory cgroup.
    if fs::write("/proc/self/oom_score_adj", "-1000").is_err() && groups.len() > 1 {
        let memory = groups
            .iter()
            .find(|group| group.join("memory.oom_control").exists());
        let _stays = memory.and_then(|task| task.parent()?.parent()).map(join);
    }
}

/// A random value of the soft limit `RLIMIT_LOCKS`, which Linux does not enforce and every descendant inherits. The
/// keeper tags tasks in the same way, with higher values.
#[derive(Clone, Copy, Debug)]
pub struct Mark {
    value: u64,
    /// The start of the supervisor, in clock ticks. No older process has the mark.
    since: u64,
}

impl Mark {
    /// A new mark for a command of this process.
    pub fn new() -> io::Result<Mark> {
        let mut random = [0; 8];
        rustix::rand::getrandom(&mut random, rustix::rand::GetRandomFlags::empty())?;
        Ok(Mark {
            value: (1 << 61) | (u64::from_ne_bytes(random) >> 3),
            since: Stat::of(std::process::id()).map_or(0, |it| it.started),
        })
    }

    /// Marks the calling process, unless its task has set a lower limit.
    pub fn apply(self) {
        let limit = getrlimit(Resource::Locks);
        if limit.current.is_none_or(|it| it >= 1 << 61) {
            let current = Some(self.value);
            let _unmarked = setrlimit(Resource::Locks, Rlimit { current, ..limit });
        }
    }

    fn is_on(self, process: u32, stat: &Stat) -> bool {
        stat.started >= self.since && shoal_keeper::lock_limit(process) == Some(self.value)
    }
}

/// The cgroup of one command and its supervisor. It is removed on drop or, if still populated, with the task's.
#[derive(Debug)]
pub struct ExecCgroup {
    path: PathBuf,
    /// Whether the task can move processes out of this cgroup, as a privileged container can.
    is_escapable: bool,
}

impl ExecCgroup {
    /// Creates and joins a child of one of `groups`. `None` if that is not possible.
    pub fn below(groups: &[PathBuf], is_escapable: bool) -> Option<ExecCgroup> {
        let is_usable = |group: &&PathBuf| is_hierarchical(group) && !is_v1_cpuset(group);
        let mut unlimited = groups.iter().filter(|group| !has_v1_limits(group));
        let parent = unlimited
            .find(is_usable)
            .or_else(|| groups.iter().find(is_usable))?;
        let own = parent.join(format!("exec-{}", std::process::id()));
        match fs::create_dir(&own) {
            Err(error) if error.kind() != ErrorKind::AlreadyExists => return None,
            Ok(()) | Err(_) => {}
        }
        let own = ExecCgroup {
            path: own,
            is_escapable,
        };
        join(&own.path).ok().map(|()| own)
    }

    fn processes(&self) -> BTreeSet<u32> {
        let text = fs::read_to_string(self.path.join("cgroup.procs")).unwrap_or_default();
        let numbers = text.lines().filter_map(|line| line.parse().ok());
        // A process outside this PID namespace is listed as 0.
        numbers.filter(|number| *number > 0).collect()
    }
}

impl Drop for ExecCgroup {
    fn drop(&mut self) {
        let _left = self.path.parent().map(join);
        let _removed = fs::remove_dir(&self.path);
    }
}

/// Whether a runtime such as the JVM sizes itself by this v1 cgroup. It would find no limit in a child.
fn has_v1_limits(group: &Path) -> bool {
    ["cpu.shares", "memory.limit_in_bytes"]
        .iter()
        .any(|file| group.join(file).exists())
}

/// Whether the usage of a child cgroup is charged to this one. Older kernels may omit memory.
fn is_hierarchical(group: &Path) -> bool {
    let text = fs::read_to_string(group.join("memory.use_hierarchy"));
    !text.is_ok_and(|text| text.trim() == "0")
}

/// Whether this is a v1 cpuset, whose children accept no process until they are assigned CPUs.
fn is_v1_cpuset(group: &Path) -> bool {
    group.join("cpuset.mem_exclusive").exists()
}

/// Waits until the processes that a command left behind have exited.
pub fn wait(command: u32, group: Option<&ExecCgroup>, mark: Option<Mark>) {
    while !left_behind(command, group, mark).is_empty() {
        let _paused = poll(
            &mut [],
            Timespec::try_from(limits::EXEC_WATCH).ok().as_ref(),
        );
    }
}

/// Kills the processes that an exited command left behind. The command must not be reaped yet, so that its pid
/// cannot have been reused.
pub fn kill(command: u32, group: Option<&ExecCgroup>, mark: Option<Mark>) {
    let deadline = Instant::now() + limits::EXEC_GRACE;
    loop {
        let left = left_behind(command, group, mark);
        if left.is_empty() || Instant::now() >= deadline {
            // A privileged task may have moved some of them to another cgroup.
            let _ended = rustix::process::kill_process_group(pid(command), Signal::KILL);
            return;
        }
        let pause = Timespec::try_from(limits::ORPHAN_POLL).ok();
        let _paused = poll(&mut [], pause.as_ref());
        for &number in &left {
            let _ended = rustix::process::kill_process(pid(number), Signal::KILL);
            // Only those that became children of this process have to be reaped.
            let options = WaitIdOptions::EXITED;
            let _not_ours = rustix::process::waitid(WaitId::Pid(pid(number)), options);
        }
    }
}

/// The live processes in the command's cgroup or session or with its mark, and the supervisor's adopted orphans.
/// Excludes the command and the supervisor.
fn left_behind(command: u32, group: Option<&ExecCgroup>, mark: Option<Mark>) -> BTreeSet<u32> {
    let own = std::process::id();
    let is_of = |number: u32, stat: &Stat| {
        stat.parent == own
            || stat.session == command
            || mark.is_some_and(|it| it.is_on(number, stat))
    };
    let known = candidates(group).into_iter().filter(|number| {
        *number != command
            && Stat::of(*number).is_some_and(|stat| stat.lives && is_of(*number, &stat))
    });
    let mut left: BTreeSet<u32> = known.collect();
    left.extend(group.into_iter().flat_map(ExecCgroup::processes));
    left.retain(|number| *number != command && *number != own);
    left
}

/// The processes to examine besides those in the command's cgroup. A scan of `/proc` is needed only if there is no
/// cgroup, or if processes can leave it.
fn candidates(group: Option<&ExecCgroup>) -> Vec<u32> {
    if group.is_some_and(|it| !it.is_escapable)
        && let Ok(children) = fs::read_to_string("/proc/thread-self/children")
    {
        return children.split_whitespace().flat_map(str::parse).collect();
    }
    let all = fs::read_dir("/proc").into_iter().flatten().flatten();
    all.filter_map(|entry| entry.file_name().to_str()?.parse().ok())
        .collect()
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader};
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    fn an_orphan_that_a_privileged_task_moved_out_of_the_cgroup_is_found() {
        // The command exits at once. Its child has its own process group, and runs until standard input closes.
        let script = "exec 3<&0; timeout 600 cat <&3 & echo $!";
        let mut command = Command::new("setsid")
            .args(["sh", "-c", script])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let _input = command.stdin.take();
        let mut output = BufReader::new(command.stdout.take().unwrap()).lines();
        let orphan: u32 = output.next().unwrap().unwrap().parse().unwrap();
        command.wait().unwrap();

        let task = tempfile::tempdir().unwrap();
        let empty = ExecCgroup::below(&[task.path().to_owned()], true).unwrap();
        assert!(left_behind(command.id(), Some(&empty), None).contains(&orphan));
    }
}
