//! Reads the state of processes from `/proc`.

use std::fs::File;
use std::io::Read as _;
use std::ops::RangeInclusive;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::LazyLock;
use std::time::Duration;
use std::{fs, io, thread};

use rustix::process::{Pid, Signal};
use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};

use crate::limits;

/// The environment variable with a task's key. Recovery uses it to find a process whose start is not in the journal.
pub(crate) const MARKER: &str = "SHOAL_TASK_KEY";
/// Reads of the signal masks of a process that is forking, one millisecond apart.
const MASK_READS: usize = 50;
const NANOS: u64 = 1_000_000_000;

/// Identifies one boot of the host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BootId(pub u128);

impl BootId {
    /// Reads the id of the running kernel.
    ///
    /// # Errors
    /// `/proc` is not mounted, or is not Linux's procfs.
    pub fn current() -> io::Result<BootId> {
        let text = fs::read_to_string("/proc/sys/kernel/random/boot_id")?;
        let digits: String = text.chars().filter(char::is_ascii_hexdigit).collect();
        u128::from_str_radix(&digits, 16)
            .map(BootId)
            .map_err(|_| io::Error::new(io::ErrorKind::InvalidData, "the boot id is not a UUID"))
    }
}

/// Fields of `/proc/PID/stat`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Stat {
    pub parent: u32,
    pub group: u32,
    pub session: u32,
    /// In ticks since boot.
    pub started: u64,
    /// Whether it has exited and is not reaped yet.
    pub zombie: bool,
}

/// Returns `None` if the process does not exist.
pub(crate) fn stat(pid: u32) -> Option<Stat> {
    parse_stat(&read_small(Path::new(&format!("/proc/{pid}/stat")))?)
}

/// The current time in the unit of [`Stat::started`].
pub(crate) fn ticks() -> u64 {
    let now = clock_gettime(ClockId::Boottime);
    let each_second = rustix::param::clock_ticks_per_second();
    now.tv_sec.unsigned_abs() * each_second + now.tv_nsec.unsigned_abs() * each_second / NANOS
}

/// The start time of a child that was cloned within these [`ticks`]. They are usually equal, which saves a read of
/// `/proc` that blocks until the child's program is loaded.
pub(crate) fn started(child: Pid, within: RangeInclusive<u64>) -> u64 {
    match within.start() == within.end() {
        true => *within.start(),
        false => stat(number(child)).map_or(0, |stat| stat.started),
    }
}

/// Reads up to 2,048 bytes of a kernel file, which returns them in one call.
pub(crate) fn read_small(path: &Path) -> Option<String> {
    let mut bytes = [0; 2048];
    let length = File::open(path).ok()?.read(&mut bytes).ok()?;
    Some(String::from_utf8_lossy(&bytes[..length]).into_owned())
}

fn parse_stat(text: &str) -> Option<Stat> {
    // The command name is in parentheses, and can contain any character.
    let (_, rest) = text.rsplit_once(')')?;
    let mut fields = rest.split_ascii_whitespace();
    let state = fields.next()?;
    let parent = fields.next()?.parse().ok()?;
    let group = fields.next()?.parse().ok()?;
    let session = fields.next()?.parse().ok()?;
    let started = fields.nth(15)?.parse().ok()?;
    Some(Stat {
        parent,
        group,
        session,
        started,
        zombie: matches!(state, "Z" | "X"),
    })
}

/// Whether a signal has its usual effect. The kernel discards all but KILL for a namespace's PID 1 that has no handler.
pub(crate) fn accepts_signal(pid: u32, signal: Signal) -> bool {
    if signal == Signal::KILL {
        return true;
    }
    for _ in 0..MASK_READS {
        let text = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
        if let Some(accepts_signal) = status_accepts(&text, signal.as_raw()) {
            return accepts_signal;
        }
        thread::sleep(Duration::from_millis(1));
    }
    true
}

/// Whether a process is in `sigtimedwait`, as an init process is. Its status does not show the signals that it waits for.
pub(crate) fn waits_for_signals(pid: u32) -> bool {
    let call = fs::read_to_string(format!("/proc/{pid}/syscall")).unwrap_or_default();
    call.starts_with(&format!("{} ", libc::SYS_rt_sigtimedwait))
}

/// Like [`accepts_signal`], but returns `None` if the status is ambiguous. A process that waits for a blocked signal sleeps. One
/// that is forking also blocks signals briefly, but does not sleep.
fn status_accepts(status: &str, signal: i32) -> Option<bool> {
    let field = |name: &str| {
        let mut lines = status.lines();
        lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
    };
    let has = |name: &str| {
        let mask = field(name).and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
        mask.is_some_and(|mask| mask >> (signal - 1) & 1 == 1)
    };
    let numbers: Vec<&str> = field("NSpid").unwrap_or("").split_whitespace().collect();
    let is_pid_1 = numbers.len() > 1 && numbers.last() == Some(&"1");
    if !is_pid_1 || has("SigCgt") || has("SigIgn") {
        return Some(true);
    }
    let sleeps = field("State").is_some_and(|state| state.trim_start().starts_with('S'));
    match has("SigBlk") {
        true => sleeps.then_some(true),
        false => Some(false),
    }
}

fn oom_score_path(pid: &str) -> String {
    format!("/proc/{pid}/oom_score_adj")
}

/// Resets a negative `oom_score_adj` that a child has inherited. A task must not be safer than the host's other
/// processes.
pub(crate) fn reset_oom_score(child: u32) {
    static OWN: LazyLock<Option<File>> = LazyLock::new(|| File::open(oom_score_path("self")).ok());
    let mut sign = [0];
    let is_read = |own: &File| own.read_exact_at(&mut sign, 0).is_ok();
    if OWN.as_ref().is_some_and(is_read) && sign == *b"-" {
        let _ended = fs::write(oom_score_path(&child.to_string()), "0");
    }
}

/// The pids of all processes.
pub(crate) fn all() -> impl Iterator<Item = u32> {
    fs::read_dir("/proc")
        .into_iter()
        .flatten()
        .filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok())
}

/// The task key in the environment of a process.
pub(crate) fn marker(pid: u32) -> Option<String> {
    let environment = fs::read(format!("/proc/{pid}/environ")).ok()?;
    let mut variables = environment.split(|&byte| byte == 0);
    let key = variables.find_map(|one| one.strip_prefix(MARKER.as_bytes())?.strip_prefix(b"="))?;
    String::from_utf8(key.to_vec()).ok()
}

/// The children of a process that have not ended.
pub(crate) fn living_children(parent: u32) -> Vec<u32> {
    all()
        .filter(|&pid| stat(pid).is_some_and(|s| s.parent == parent && !s.zombie))
        .collect()
}

/// Finds the running process group leader whose [`MARKER`] is `key`.
///
/// A child gets the marker only with `exec`. Before that it looks like the previous keeper. During `exec` it briefly
/// has no environment, although its parent has resumed. The scan repeats while such a process exists.
pub(crate) fn find_by_marker(key: &str) -> Option<(u32, Stat)> {
    let mark = format!("{MARKER}={key}");
    for _ in 0..limits::EXEC_TRIES {
        let mut is_loading = false;
        for pid in all() {
            match program(pid) {
                Program::Loaded(environment) => {
                    let Some(stat) = stat(pid).filter(|s| s.group == pid && !s.zombie) else {
                        continue;
                    };
                    let mut variables = environment.split(|&byte| byte == 0);
                    if variables.any(|variable| variable == mark.as_bytes()) {
                        return Some((pid, stat));
                    }
                }
                Program::Loading => is_loading = true,
                Program::None => {}
            }
        }
        if !is_loading {
            return None;
        }
        std::thread::sleep(limits::EXEC_PAUSE);
    }
    None
}

/// What a process runs.
#[derive(Debug)]
enum Program {
    /// The environment of a loaded program, as zero or more NUL-terminated variables.
    Loaded(Vec<u8>),
    /// A keeper of this directory has cloned it, or the kernel is loading its program.
    Loading,
    /// It has exited, is a kernel thread, or cannot be inspected.
    None,
}

fn program(pid: u32) -> Program {
    let read = |name: &str| fs::read(format!("/proc/{pid}/{name}"));
    // Arguments and environment appear together.
    let Ok(arguments) = read("cmdline") else {
        return Program::None;
    };
    let is_keeper = || fs::read("/proc/self/cmdline").is_ok_and(|own| own == arguments);
    if arguments.is_empty() {
        // Kernel threads have neither arguments nor an executable.
        match fs::read_link(format!("/proc/{pid}/exe")) {
            Ok(_) => Program::Loading,
            Err(_) => Program::None,
        }
    } else if pid != std::process::id() && is_keeper() {
        Program::Loading
    } else {
        read("environ").map_or(Program::None, Program::Loaded)
    }
}

/// Returns `None` for 0 and for numbers that do not fit in `pid_t`.
pub(crate) fn pid(number: u32) -> Option<Pid> {
    Pid::from_raw(i32::try_from(number).ok()?)
}

/// The inverse of [`pid`].
pub(crate) fn number(pid: Pid) -> u32 {
    pid.as_raw_nonzero().get().unsigned_abs()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_computed_start_time_matches_procfs() {
        for _ in 0..200 {
            let before = ticks();
            let mut child = std::process::Command::new("true").spawn().unwrap();
            let computed = started(Pid::from_child(&child), before..=ticks());
            assert_eq!(Some(computed), stat(child.id()).map(|stat| stat.started));
            child.wait().unwrap();
        }
    }

    #[test]
    fn names_do_not_confuse_the_fields() {
        let text = "12 (a) b (c) S 3 12 12 0 -1 4194304 1 2 3 4 5 6 7 8 20 0 1 0 4242 9 9";
        assert_eq!(
            parse_stat(text),
            Some(Stat {
                parent: 3,
                group: 12,
                session: 12,
                started: 4242,
                zombie: false
            })
        );
        assert_eq!(parse_stat("12 (x"), None);
    }

    #[test]
    fn pid_1_receives_only_signals_that_it_handles() {
        let status = |numbers: &str, state: &str, blocked: &str, caught: &str| {
            let masks = format!("SigBlk:\t{blocked}\nSigIgn:\t0\nSigCgt:\t{caught}");
            format!("Name:\tx\nState:\t{state}\nNSpid:\t{numbers}\n{masks}\n")
        };
        let asleep = "S (sleeping)";
        let term = "0000000000004000";
        assert_eq!(
            status_accepts(&status("7", asleep, "0", "0"), 15),
            Some(true)
        );
        assert_eq!(
            status_accepts(&status("7\t2", asleep, "0", "0"), 15),
            Some(true)
        );
        assert_eq!(
            status_accepts(&status("7\t1", asleep, "0", "0"), 15),
            Some(false)
        );
        assert_eq!(
            status_accepts(&status("7\t1", asleep, "0", term), 15),
            Some(true)
        );
        assert_eq!(
            status_accepts(&status("7\t1", asleep, "0", term), 1),
            Some(false)
        );
        // A process blocks the signal while it waits for it, and while it forks.
        assert_eq!(
            status_accepts(&status("7\t1", asleep, term, "0"), 15),
            Some(true)
        );
        assert_eq!(
            status_accepts(&status("7\t1", "D (disk sleep)", term, "0"), 15),
            None
        );
    }

    #[test]
    fn finds_itself() {
        let own = stat(std::process::id()).unwrap();
        assert!(own.started > 0 && !own.zombie);
        assert!(BootId::current().unwrap().0 != 0);
    }
}
