//! The messages of terminal updates, worded as by Mesos' command executor.

use shoal_api::Amount;
use shoal_api::task::Exit;

/// The message of a terminal update.
pub(crate) fn describe(exit: Exit) -> String {
    match exit {
        Exit::Code(code) => format!("Command exited with status {code}"),
        Exit::Signal(signal) => match signal_name(signal) {
            Some(name) => format!("Command terminated with signal {name}"),
            None => format!("Command terminated with signal Unknown signal {signal}"),
        },
    }
}

/// The message for an OOM kill, from sizes in bytes. Source: Mesos' memory isolator.
///
/// `limit` is 0 if the host ran out of memory, and `used` is 0 if it is unknown.
pub(crate) fn out_of_memory(limit: u64, used: u64) -> String {
    if limit == 0 {
        let usage = match used.div_ceil(1024 * 1024) {
            0 => String::new(),
            peak => format!(" after using up to {peak}MB"),
        };
        return format!(
            "The host ran out of memory, and the task was killed{usage}; reserve the memory that it needs, or limit the task that grows"
        );
    }
    format!(
        "Memory limit exceeded: Requested: {}MB Maximum Used: {}MB",
        megabytes(limit),
        megabytes(used)
    )
}

/// The message of a task that failed after it was refused a process.
pub(crate) fn out_of_processes(limit: u64, exit: Exit) -> String {
    let ended = describe(exit);
    format!("{ended}, after reaching its limit of {limit} processes and threads")
}

/// Bytes in the unit of the resource `mem`.
pub(crate) fn megabytes(bytes: u64) -> Amount {
    let thousandths = u128::from(bytes) * 1000 / (1024 * 1024);
    Amount(i64::try_from(thousandths).unwrap_or(i64::MAX))
}

/// As the C library names signals on Linux. Source: signal(7), strsignal(3).
fn signal_name(signal: u8) -> Option<&'static str> {
    const NAMES: [&str; 31] = [
        "Hangup",
        "Interrupt",
        "Quit",
        "Illegal instruction",
        "Trace/breakpoint trap",
        "Aborted",
        "Bus error",
        "Floating point exception",
        "Killed",
        "User defined signal 1",
        "Segmentation fault",
        "User defined signal 2",
        "Broken pipe",
        "Alarm clock",
        "Terminated",
        "Stack fault",
        "Child exited",
        "Continued",
        "Stopped (signal)",
        "Stopped",
        "Stopped (tty input)",
        "Stopped (tty output)",
        "Urgent I/O condition",
        "CPU time limit exceeded",
        "File size limit exceeded",
        "Virtual timer expired",
        "Profiling timer expired",
        "Window changed",
        "I/O possible",
        "Power failure",
        "Bad system call",
    ];
    NAMES.get(usize::from(signal).checked_sub(1)?).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_is_reported_in_megabytes() {
        assert_eq!(
            out_of_memory(33_554_432, 33_030_144),
            "Memory limit exceeded: Requested: 32MB Maximum Used: 31.5MB"
        );
    }

    #[test]
    fn a_shortage_of_the_host_is_not_blamed_on_a_limit() {
        let known = out_of_memory(0, 33_030_144);
        assert!(known.contains("host ran out of memory") && known.contains("32MB"));
        assert!(!out_of_memory(0, 0).contains("MB"));
    }

    #[test]
    fn messages_match_mesos() {
        assert_eq!(describe(Exit::Code(3)), "Command exited with status 3");
        assert_eq!(
            describe(Exit::Signal(15)),
            "Command terminated with signal Terminated"
        );
        assert_eq!(
            describe(Exit::Signal(9)),
            "Command terminated with signal Killed"
        );
        assert_eq!(
            describe(Exit::Signal(64)),
            "Command terminated with signal Unknown signal 64"
        );
    }
}
