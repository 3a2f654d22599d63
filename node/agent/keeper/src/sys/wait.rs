//! Inspects children that have exited, before they are reaped.

#![expect(unsafe_code, reason = "these uses of waitid(2) have no safe interface")]

use std::mem::MaybeUninit;
use std::ptr;
use std::time::Duration;

use libc::{c_int, c_long, c_void};
use rustix::process::Pid;

use crate::protocol::Spent;

/// Finds a child that has exited, without reaping it. Its pid cannot be reused until then.
pub(crate) fn exited_child() -> Option<Pid> {
    loop {
        let mut info = MaybeUninit::<libc::siginfo_t>::zeroed();
        let options = libc::WEXITED | libc::WNOHANG | libc::WNOWAIT;
        // SAFETY: all zeroes are a valid `siginfo_t`. `waitid` fills in the variant for a child, which has a pid and a
        // status.
        let (pid, code, status) = unsafe {
            if libc::waitid(libc::P_ALL, 0, info.as_mut_ptr(), options) < 0 {
                return None;
            }
            let info = info.assume_init();
            (info.si_pid(), info.si_code, info.si_status())
        };
        if code != libc::CLD_TRAPPED {
            return Pid::from_raw(pid);
        }
        if !detach_tracee(pid, status) {
            // It was killed meanwhile, so another SIGCHLD follows.
            return None;
        }
    }
}

/// The resource usage of a child that has exited and is not reaped yet.
pub(crate) fn rusage(child: Pid) -> Option<Spent> {
    let mut info = MaybeUninit::<libc::siginfo_t>::zeroed();
    let mut used = MaybeUninit::<libc::rusage>::zeroed();
    let options = c_long::from(libc::WEXITED | libc::WNOHANG | libc::WNOWAIT);
    let (by, child) = (libc::P_PID as c_long, child.as_raw_nonzero().get());
    // SAFETY: all zeroes are valid for both structs, and the call only writes to them. The libc wrapper lacks the last
    // argument.
    let used = unsafe {
        let (info, to) = (info.as_mut_ptr(), used.as_mut_ptr());
        if libc::syscall(libc::SYS_waitid, by, c_long::from(child), info, options, to) < 0 {
            return None;
        }
        used.assume_init()
    };
    let count = |number: c_long| u64::try_from(number).unwrap_or(0);
    let time = |time: libc::timeval| {
        Duration::from_secs(count(time.tv_sec)) + Duration::from_micros(count(time.tv_usec))
    };
    Some(Spent {
        user: time(used.ru_utime),
        system: time(used.ru_stime),
        peak_bytes: count(used.ru_maxrss).saturating_mul(1024),
        read_bytes: count(used.ru_inblock).saturating_mul(512),
        written_bytes: count(used.ru_oublock).saturating_mul(512),
    })
}

/// Detaches from a stopped child that has called `PTRACE_TRACEME`, and delivers its signal. `waitid` reports such a
/// stop whatever its options.
fn detach_tracee(pid: libc::pid_t, signal: c_int) -> bool {
    // Only a tracer expects the SIGTRAP that follows `exec`.
    let signal = if signal == libc::SIGTRAP { 0 } else { signal };
    // SAFETY: the call reads and writes no memory of this process. It fails if the child was killed meanwhile.
    unsafe {
        let nowhere = ptr::null_mut::<c_void>();
        libc::ptrace(libc::PTRACE_DETACH, pid, nowhere, c_long::from(signal)) == 0
    }
}
