//! What a command leaves behind when it ends: found wherever it went, and ended with it.
//!
//! All that it started is in a control group of its own, below one of its task's. Where the task has none, a
//! process is known by the command's session or as an orphan; in namespaces of the task's own an orphan becomes
//! the child of somebody there, and one in a session of its own stays until the task ends.

use std::collections::BTreeSet;
use std::fs::{self, OpenOptions};
use std::io::{self, ErrorKind, Write as _};
use std::path::{Path, PathBuf};
use std::time::Instant;

use rustix::event::{Timespec, poll};
use rustix::process::{Signal, WaitId, WaitIdOptions};
use shoal_host::process_stat::Stat;

use super::enter::pid;
use crate::limits;

/// This process, which has one thread, enters a control group.
///
/// # Errors
/// The group is gone.
pub fn join(group: &Path) -> io::Result<()> {
    // Version 1 takes a thread at once, and a process only after milliseconds.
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

/// A control group for one command and its parent, which is this process. It goes when this is dropped; one that
/// somebody is still in goes with the task's.
#[derive(Debug)]
pub struct OwnGroup(PathBuf);

impl OwnGroup {
    /// Makes one below one of these groups and enters it; none where that cannot be had.
    pub fn below(groups: &[PathBuf]) -> Option<OwnGroup> {
        let is_usable = |group: &&PathBuf| counts_below(group) && !keeps_to_processors(group);
        let mut unlimited = groups.iter().filter(|group| !has_v1_limits(group));
        let around = unlimited
            .find(is_usable)
            .or_else(|| groups.iter().find(is_usable))?;
        let own = around.join(format!("exec-{}", std::process::id()));
        match fs::create_dir(&own) {
            Err(error) if error.kind() != ErrorKind::AlreadyExists => return None,
            Ok(()) | Err(_) => {}
        }
        let own = OwnGroup(own);
        join(&own.0).ok().map(|()| own)
    }

    fn processes(&self) -> BTreeSet<u32> {
        let text = fs::read_to_string(self.0.join("cgroup.procs")).unwrap_or_default();
        let numbers = text.lines().filter_map(|line| line.parse().ok());
        // 0 stands for one that this process cannot see.
        numbers.filter(|number| *number > 0).collect()
    }
}

impl Drop for OwnGroup {
    fn drop(&mut self) {
        let _left = self.0.parent().map(join);
        let _removed = fs::remove_dir(&self.0);
    }
}

/// Whether a runtime such as the JVM sizes itself by this v1 cgroup. It would find no limit in a child.
fn has_v1_limits(group: &Path) -> bool {
    ["cpu.shares", "memory.limit_in_bytes"]
        .iter()
        .any(|file| group.join(file).exists())
}

/// Whether what is used in a group below this one counts for this one, too: older kernels may leave memory out.
fn counts_below(group: &Path) -> bool {
    let told = fs::read_to_string(group.join("memory.use_hierarchy"));
    !told.is_ok_and(|told| told.trim() == "0")
}

/// Whether it is one of version 1 below which a group takes nobody before it is told which processors it has.
fn keeps_to_processors(group: &Path) -> bool {
    group.join("cpuset.mem_exclusive").exists()
}

/// Waits until the processes that a command left behind have exited.
pub fn wait(command: u32, group: Option<&OwnGroup>) {
    while !left_behind(command, group).is_empty() {
        let _paused = poll(
            &mut [],
            Timespec::try_from(limits::EXEC_WATCH).ok().as_ref(),
        );
    }
}

/// Ends whatever a command left behind that has ended itself. Its number is its own still, so that nobody else's
/// are meant.
pub fn end(command: u32, group: Option<&OwnGroup>) {
    let deadline = Instant::now() + limits::EXEC_GRACE;
    loop {
        let left = left_behind(command, group);
        if left.is_empty() || Instant::now() >= deadline {
            // A privileged task may have moved some of them to another cgroup.
            let _ended = rustix::process::kill_process_group(pid(command), Signal::KILL);
            return;
        }
        let pause = Timespec::try_from(limits::EXEC_LOOK).ok();
        let _paused = poll(&mut [], pause.as_ref());
        for &number in &left {
            let _ended = rustix::process::kill_process(pid(number), Signal::KILL);
            // Only those that became children of this process have to be reaped.
            let options = WaitIdOptions::EXITED;
            let _not_ours = rustix::process::waitid(WaitId::Pid(pid(number)), options);
        }
    }
}

/// Processes that live, other than the command and this one: of its group, of its session, and orphans that came
/// to this process.
fn left_behind(command: u32, group: Option<&OwnGroup>) -> BTreeSet<u32> {
    let own = std::process::id();
    let is_of = |stat: Stat| stat.parent == own || stat.session == command;
    let known = candidates(group).into_iter().filter(|number| {
        *number != command && Stat::of(*number).is_some_and(|stat| stat.lives && is_of(stat))
    });
    let mut left: BTreeSet<u32> = known.collect();
    left.extend(group.into_iter().flat_map(OwnGroup::processes));
    left.retain(|number| *number != command && *number != own);
    left
}

/// The processes to examine besides those in the command's cgroup. Only a command without one needs a scan of `/proc`.
fn candidates(group: Option<&OwnGroup>) -> Vec<u32> {
    if group.is_some()
        && let Ok(children) = fs::read_to_string("/proc/thread-self/children")
    {
        return children.split_whitespace().flat_map(str::parse).collect();
    }
    let all = fs::read_dir("/proc").into_iter().flatten().flatten();
    all.filter_map(|entry| entry.file_name().to_str()?.parse().ok())
        .collect()
}
