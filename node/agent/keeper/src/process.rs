//! What `/proc` says of processes.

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

/// The environment variable that marks a task's processes with its key, so that a process which was
/// started just before the keeper died is found again.
pub(crate) const MARKER: &str = "SHOAL_TASK_KEY";
/// How often a process is looked at that is busy with starting another one, a millisecond apart.
const LOOKS: usize = 50;
const NANOS: u64 = 1_000_000_000;

/// One life of the machine's kernel.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BootId(pub u128);

impl BootId {
    /// Of the running kernel.
    ///
    /// # Errors
    /// `/proc` is not there, or is not Linux'.
    pub fn current() -> io::Result<BootId> {
        let text = fs::read_to_string("/proc/sys/kernel/random/boot_id")?;
        let digits: String = text.chars().filter(char::is_ascii_hexdigit).collect();
        u128::from_str_radix(&digits, 16)
            .map(BootId)
            .map_err(|_| io::Error::new(io::ErrorKind::InvalidData, "the boot id is not a UUID"))
    }
}

/// What a process' `stat` says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Stat {
    pub parent: u32,
    pub group: u32,
    pub session: u32,
    /// In ticks since boot.
    pub started: u64,
    /// Whether it has ended and waits for its parent.
    pub zombie: bool,
}

/// Of a process, if there is one of that number.
pub(crate) fn stat(pid: u32) -> Option<Stat> {
    parse_stat(&short(Path::new(&format!("/proc/{pid}/stat")))?)
}

/// The present in the ticks of [`Stat::started`].
pub(crate) fn ticks() -> u64 {
    let now = clock_gettime(ClockId::Boottime);
    let each_second = rustix::param::clock_ticks_per_second();
    now.tv_sec.unsigned_abs() * each_second + now.tv_nsec.unsigned_abs() * each_second / NANOS
}

/// When a child started that was made within these [`ticks`]. Mostly they are one, and `/proc` need not be
/// asked, which answers only once the child's program is loaded.
pub(crate) fn started(child: Pid, within: RangeInclusive<u64>) -> u64 {
    match within.start() == within.end() {
        true => *within.start(),
        false => stat(child.as_raw_nonzero().get().unsigned_abs()).map_or(0, |stat| stat.started),
    }
}

/// What a file of a few lines says. The kernel gives it whole to the first read.
pub(crate) fn short(path: &Path) -> Option<String> {
    let mut bytes = [0; 2048];
    let length = File::open(path).ok()?.read(&mut bytes).ok()?;
    Some(String::from_utf8_lossy(&bytes[..length]).into_owned())
}

fn parse_stat(text: &str) -> Option<Stat> {
    // The name stands in parentheses and may hold anything, parentheses too.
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

/// Whether a signal does to a process what it does as a rule. To the first process of a namespace it does
/// nothing, unless that handles it; then only KILL is left to end it.
pub(crate) fn takes(pid: u32, signal: Signal) -> bool {
    if signal == Signal::KILL {
        return true;
    }
    for _ in 0..LOOKS {
        let text = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
        if let Some(takes) = status_takes(&text, signal.as_raw()) {
            return takes;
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

/// As [`takes`]; nothing if it is too early to say. Who waits for a signal that it blocks sleeps, but who starts
/// a child blocks all of them as well, for a moment in which it does not.
fn status_takes(status: &str, signal: i32) -> Option<bool> {
    let field = |name: &str| {
        let mut lines = status.lines();
        lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
    };
    let has = |name: &str| {
        let mask = field(name).and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
        mask.is_some_and(|mask| mask >> (signal - 1) & 1 == 1)
    };
    let numbers: Vec<&str> = field("NSpid").unwrap_or("").split_whitespace().collect();
    let is_first = numbers.len() > 1 && numbers.last() == Some(&"1");
    if !is_first || has("SigCgt") || has("SigIgn") {
        return Some(true);
    }
    let sleeps = field("State").is_some_and(|state| state.trim_start().starts_with('S'));
    match has("SigBlk") {
        true => sleeps.then_some(true),
        false => Some(false),
    }
}

/// Where the kernel is told whom to spare when the machine has no memory left.
fn spared(pid: &str) -> String {
    format!("/proc/{pid}/oom_score_adj")
}

/// A keeper may be spared when the machine has no memory left, and its children inherit that; a task is not
/// worth more than what else runs there.
pub(crate) fn do_not_spare(child: u32) {
    static OWN: LazyLock<Option<File>> = LazyLock::new(|| File::open(spared("self")).ok());
    let mut sign = [0];
    let is_read = |own: &File| own.read_exact_at(&mut sign, 0).is_ok();
    if OWN.as_ref().is_some_and(is_read) && sign == *b"-" {
        // It may have ended.
        let _ended = fs::write(spared(&child.to_string()), "0");
    }
}

/// All processes.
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

/// The leader of the process group that carries a task's mark, if it lives.
///
/// A process that is about to become its program does not carry the mark yet: it is what the keeper
/// before this one was, and then, for a moment, has no environment at all, though whoever started it
/// goes on already. Such a one is looked at again.
pub(crate) fn marked(key: &str) -> Option<(u32, Stat)> {
    let mark = format!("{MARKER}={key}");
    for _ in 0..limits::BECOMING_TRIES {
        let mut becoming = false;
        for pid in all() {
            match program(pid) {
                Program::With(environment) => {
                    let Some(stat) = stat(pid).filter(|s| s.group == pid && !s.zombie) else {
                        continue;
                    };
                    let mut variables = environment.split(|&byte| byte == 0);
                    if variables.any(|variable| variable == mark.as_bytes()) {
                        return Some((pid, stat));
                    }
                }
                Program::Becoming => becoming = true,
                Program::None => {}
            }
        }
        if !becoming {
            return None;
        }
        std::thread::sleep(limits::BECOMING_PAUSE);
    }
    None
}

/// What a process runs.
#[derive(Debug)]
enum Program {
    /// A program with these variables, each ended by a zero; none perhaps.
    With(Vec<u8>),
    /// None yet: it was cloned by a keeper of this folder, or the kernel is loading its program.
    Becoming,
    /// It has ended, is a thread of the kernel, or is not ours to look at.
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
        // Threads of the kernel stay without arguments, and have no program.
        match fs::read_link(format!("/proc/{pid}/exe")) {
            Ok(_) => Program::Becoming,
            Err(_) => Program::None,
        }
    } else if pid != std::process::id() && is_keeper() {
        Program::Becoming
    } else {
        read("environ").map_or(Program::None, Program::With)
    }
}

/// A number as the kernel's process id; no process has 0 or a number too large.
pub(crate) fn pid(number: u32) -> Option<Pid> {
    Pid::from_raw(i32::try_from(number).ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clock_says_when_a_child_started_as_the_kernel_does() {
        for _ in 0..200 {
            let before = ticks();
            let mut child = std::process::Command::new("true").spawn().unwrap();
            let told = started(Pid::from_child(&child), before..=ticks());
            assert_eq!(Some(told), stat(child.id()).map(|stat| stat.started));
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
    fn the_first_process_of_a_namespace_takes_what_it_expects() {
        let status = |numbers: &str, state: &str, blocked: &str, caught: &str| {
            let masks = format!("SigBlk:\t{blocked}\nSigIgn:\t0\nSigCgt:\t{caught}");
            format!("Name:\tx\nState:\t{state}\nNSpid:\t{numbers}\n{masks}\n")
        };
        let asleep = "S (sleeping)";
        let term = "0000000000004000";
        assert_eq!(status_takes(&status("7", asleep, "0", "0"), 15), Some(true));
        assert_eq!(
            status_takes(&status("7\t2", asleep, "0", "0"), 15),
            Some(true)
        );
        assert_eq!(
            status_takes(&status("7\t1", asleep, "0", "0"), 15),
            Some(false)
        );
        assert_eq!(
            status_takes(&status("7\t1", asleep, "0", term), 15),
            Some(true)
        );
        assert_eq!(
            status_takes(&status("7\t1", asleep, "0", term), 1),
            Some(false)
        );
        // It waits for the signal, or starts a child.
        assert_eq!(
            status_takes(&status("7\t1", asleep, term, "0"), 15),
            Some(true)
        );
        assert_eq!(
            status_takes(&status("7\t1", "D (disk sleep)", term, "0"), 15),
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
