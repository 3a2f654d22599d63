//! Separates the OOM kills of commands in a task (`exec`, checks and hooks) from those of the task itself.
//!
//! A command shares its task's memory limit, and with it the kernel's count of OOM kills. Agents, their helper processes
//! and the keeper restart independently, so the shared state is on the cgroup's directory: a shared lock while a command
//! runs, and an extended attribute with the number of kills during commands.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::thread;

use rustix::fs::{XattrFlags, fgetxattr, fsetxattr};
use rustix::time::{ClockId, clock_gettime};

use crate::cgroups::{cgroupfs, memory};
use crate::limits;
use crate::protocol::Exit;
use crate::sys::procfs;

/// Under cgroups v2, whether an OOM kill takes all processes of the cgroup.
const KILL_ALL: &str = "memory.oom.group";
/// Stores a [`CommandKills`].
const ATTRIBUTE: &str = "trusted.shoal.command_oom_kills";

/// While it exists, an OOM kill in a task takes only one process, and is attributed to a command.
///
/// If its process is killed, the next shield of the task restores `memory.oom.group`.
#[derive(Debug)]
pub struct OomShield {
    cgroup: PathBuf,
    directory: File,
    kills_before: u64,
    /// Whether an OOM kill takes the whole task again afterwards.
    pub restores_group_kill: bool,
}

impl OomShield {
    /// Shields the task with these cgroups. Returns `None` if it has no memory cgroup. May block briefly.
    pub fn raise(cgroups: &[PathBuf]) -> Option<OomShield> {
        let (cgroup, kills_before) = cgroups.iter().find_map(|one| Some((one, kills(one)?)))?;
        let directory = File::open(cgroup).ok()?;
        // The task can lock the directory too, so the wait is bounded.
        for _ in 0..limits::OOM_LOCK_TRIES {
            if directory.try_lock_shared().is_ok() {
                break;
            }
            thread::sleep(limits::OOM_LOCK_PAUSE);
        }
        let _absent_in_v1 = cgroupfs::write(&cgroup.join(KILL_ALL), "0");
        Some(OomShield {
            cgroup: cgroup.clone(),
            directory,
            kills_before,
            restores_group_kill: true,
        })
    }
}

impl Drop for OomShield {
    fn drop(&mut self) {
        if let Some(total) = kills(&self.cgroup).filter(|total| *total > self.kills_before) {
            // Overlapping commands see the same kills.
            let count =
                total.min(CommandKills::of(&self.directory).count + total - self.kills_before);
            let text = format!("{count} {}", uptime_seconds());
            let _removed = fsetxattr(
                &self.directory,
                ATTRIBUTE,
                text.as_bytes(),
                XattrFlags::empty(),
            );
        }
        if self.restores_group_kill
            && self.directory.unlock().is_ok()
            && self.directory.try_lock().is_ok()
        {
            let _absent_in_v1 = cgroupfs::write(&self.cgroup.join(KILL_ALL), "1");
        }
    }
}

/// Makes a process and its future children the first victims of the OOM killer. `process` is its name in `/proc`.
pub fn prefer_as_oom_victim(process: &str) {
    let _exited = fs::write(format!("/proc/{process}/oom_score_adj"), "1000");
}

/// Sets `oom_score_adj` of a task's processes. Commands (1000) and their supervisors (-1000) keep theirs.
pub(crate) fn set_scores(processes: &BTreeSet<u32>, score: u64) {
    let score = score.to_string();
    for pid in processes {
        let file = PathBuf::from(format!("/proc/{pid}/oom_score_adj"));
        let kept = ["1000", "-1000", score.as_str()];
        if procfs::read_small(&file).is_some_and(|old| !kept.contains(&old.trim())) {
            let _exited = cgroupfs::write(&file, &score);
        }
    }
}

/// The OOM kills in a cgroup while commands ran.
#[derive(Default)]
struct CommandKills {
    count: u64,
    /// The uptime at which the last of those commands ended.
    at_seconds: u64,
}

impl CommandKills {
    fn of(directory: &File) -> CommandKills {
        let read = || {
            let mut bytes = [0; 64];
            let length = fgetxattr(directory, ATTRIBUTE, &mut bytes[..]).ok()?;
            let (count, at) = str::from_utf8(&bytes[..length]).ok()?.split_once(' ')?;
            Some(CommandKills {
                count: count.parse().ok()?,
                at_seconds: at.parse().ok()?,
            })
        };
        read().unwrap_or_default()
    }
}

/// Whether the kernel has killed a process of the task itself. `exit` is how the task ended, if that is known.
pub(crate) fn has_hit_task(cgroup: &Path, exit: Option<Exit>) -> bool {
    let Some(total) = kills(cgroup).filter(|total| *total > 0) else {
        return false;
    };
    let Ok(directory) = File::open(cgroup) else {
        return true;
    };
    // A task that outgrows its limit during a command is killed right after that command. A shell reports that as 137.
    let was_killed = matches!(exit, Some(Exit::Signal(9) | Exit::Code(137)));
    if directory.try_lock().is_err() {
        return was_killed;
    }
    let commands = CommandKills::of(&directory);
    let is_recent = uptime_seconds() <= commands.at_seconds + limits::OOM_AFTER_COMMAND.as_secs();
    total > commands.count || (was_killed && is_recent)
}

/// The number of OOM kills in a memory cgroup of either version.
fn kills(cgroup: &Path) -> Option<u64> {
    let read = |name| procfs::read_small(&cgroup.join(name));
    let events = read("memory.events").or_else(|| read("memory.oom_control"))?;
    memory::field(&events, "oom_kill ")
}

fn uptime_seconds() -> u64 {
    clock_gettime(ClockId::Monotonic).tv_sec.unsigned_abs()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set_kills(cgroup: &Path, count: u64) {
        fs::write(cgroup.join("memory.events"), format!("oom_kill {count}\n")).unwrap();
    }

    #[test]
    fn the_last_command_restores_the_group_kill() {
        let cgroup = tempfile::tempdir().unwrap();
        let file = cgroup.path().join(KILL_ALL);
        fs::write(&file, "1").unwrap();
        set_kills(cgroup.path(), 0);
        let raise = || OomShield::raise(&[cgroup.path().to_owned()]).unwrap();
        let (first, second) = (raise(), raise());
        drop(first);
        assert_eq!(fs::read_to_string(&file).unwrap(), "0");
        drop(second);
        assert_eq!(fs::read_to_string(&file).unwrap(), "1");
    }

    #[test]
    fn kills_during_commands_do_not_count_for_the_task() {
        let directory = tempfile::tempdir().unwrap();
        let cgroup = directory.path();
        let record = |text: &str| {
            rustix::fs::setxattr(cgroup, ATTRIBUTE, text.as_bytes(), XattrFlags::empty())
        };
        if record("0 0").is_err() {
            return shoal_testkit::skip("needs root and extended attributes");
        }
        let (failed, killed) = (Some(Exit::Code(3)), Some(Exit::Signal(9)));
        set_kills(cgroup, 0);
        let overlapping = [(); 2].map(|()| OomShield::raise(&[cgroup.to_owned()]));
        set_kills(cgroup, 1);
        assert!(!has_hit_task(cgroup, failed) && has_hit_task(cgroup, killed));
        drop(overlapping);
        assert!(!has_hit_task(cgroup, failed));
        set_kills(cgroup, 2);
        assert!(has_hit_task(cgroup, failed));
        for (at, is_blamed) in [(0, false), (u32::MAX, true)] {
            record(&format!("2 {at}")).unwrap();
            assert_eq!(has_hit_task(cgroup, killed), is_blamed);
        }
    }
}
