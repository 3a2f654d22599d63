//! The filter of a confined container, which is comparable to Docker's default profile.
//!
//! Unlike the built-in filter, it follows the container's capabilities, refuses a known call with EPERM, and runs
//! 32-bit programs.

use std::sync::{Mutex, PoisonError};

use libc::{BPF_JEQ, BPF_JSET, SECCOMP_RET_ERRNO};
use shoal_api::isolation::CapabilitySet;

use crate::builtin::{
    ARCHITECTURE, ARGUMENT, NAMESPACES, NEXT, NUMBER, PERSONALITIES, PROCESSOR, Program, SOCKETS,
};

/// The calls that no capability allows.
const REFUSED: &str = "_sysctl add_key bdflush io_uring_enter io_uring_register io_uring_setup kexec_file_load kexec_load \
    keyctl migrate_pages move_pages nfsservctl pciconfig_iobase pciconfig_read pciconfig_write pivot_root request_key \
    swapoff swapon sysfs uselib userfaultfd ustat vm86 vm86old";

/// The calls that need a capability. If several list a call, one of them is enough.
const GUARDED: [(&str, &str); 14] = [
    ("BPF", "bpf"),
    ("DAC_READ_SEARCH", "open_by_handle_at"),
    ("PERFMON", "perf_event_open"),
    ("SYSLOG", "syslog"),
    (
        "SYS_ADMIN",
        "bpf clone clone3 fanotify_init fsconfig fsmount fsopen fspick lookup_dcookie lsm_get_self_attr \
         lsm_list_modules lsm_set_self_attr mount mount_setattr move_mount open_tree perf_event_open quotactl \
         quotactl_fd setdomainname sethostname setns syslog umount umount2 unshare",
    ),
    ("SYS_BOOT", "reboot"),
    ("SYS_CHROOT", "chroot"),
    ("SYS_MODULE", "delete_module finit_module init_module"),
    (
        "SYS_NICE",
        "get_mempolicy mbind set_mempolicy set_mempolicy_home_node",
    ),
    ("SYS_PACCT", "acct"),
    ("SYS_PTRACE", "kcmp pidfd_getfd process_madvise"),
    ("SYS_RAWIO", "ioperm iopl"),
    (
        "SYS_TIME",
        "clock_settime clock_settime64 settimeofday stime",
    ),
    ("SYS_TTY_CONFIG", "vhangup"),
];

// Source: `linux/audit.h`.
const I386: u32 = 0x4000_0003;
const ARM: u32 = 0x4000_0028;
/// ARM's private calls, such as `set_tls` and `cacheflush`.
const ARM_PRIVATE: std::ops::Range<u32> = 0xf_0001..0xf_0007;

/// The filter for a container with this bounding set, in the keeper's encoding.
pub fn container_filter(capabilities: CapabilitySet) -> Vec<u64> {
    // Every command check needs the filter, and most containers have the same capabilities.
    static LAST: Mutex<Option<(u64, Vec<u64>)>> = Mutex::new(None);
    let mut last = LAST.lock().unwrap_or_else(PoisonError::into_inner);
    last.take_if(|it| it.0 != capabilities.0);
    let (_, filter) = last.get_or_insert_with(|| (capabilities.0, compile_native(capabilities)));
    filter.clone()
}

fn compile_native(capabilities: CapabilitySet) -> Vec<u64> {
    match std::env::consts::ARCH {
        "x86_64" => compile(&[I386, PROCESSOR], capabilities),
        "aarch64" => compile(&[ARM, PROCESSOR], capabilities),
        _ => compile(&[PROCESSOR], capabilities),
    }
}

fn compile(architectures: &[u32], capabilities: CapabilitySet) -> Vec<u64> {
    let has = |name| CapabilitySet::named(name).is_some_and(|it| it.is_within(capabilities));
    let calls = |is_held| {
        let rows = GUARDED.iter().filter(|(name, _)| has(name) == is_held);
        Vec::from_iter(rows.flat_map(|(_, calls)| calls.split(' ')))
    };
    let (granted, mut refused) = (calls(true), calls(false));
    refused.retain(|it| !granted.contains(it));
    refused.extend(REFUSED.split(' '));
    let mut program = Program::default();
    let mut next = program.end(libc::SECCOMP_RET_KILL_PROCESS);
    for &architecture in architectures {
        let own = add_calls(&mut program, architecture, &refused);
        next = program.test(BPF_JEQ, architecture, own, next);
    }
    program.load(ARCHITECTURE, next);
    program.finish()
}

fn name(architecture: u32, number: u32) -> Option<&'static str> {
    let number = number as usize;
    match architecture {
        I386 => syscalls::x86::Sysno::new(number).map(|it| it.name()),
        ARM => syscalls::arm::Sysno::new(number).map(|it| it.name()),
        _ => syscalls::Sysno::new(number).map(|it| it.name()),
    }
}

/// Adds the decisions for one architecture, and returns their start.
fn add_calls(program: &mut Program, architecture: u32, refused: &[&str]) -> usize {
    let allowed = program.end(libc::SECCOMP_RET_ALLOW);
    let denied = program.end(SECCOMP_RET_ERRNO | libc::EPERM as u32);
    let unknown = program.end(SECCOMP_RET_ERRNO | libc::ENOSYS as u32);
    let mut by_argument = |how, values: &[u32], then, or| {
        let first = values
            .iter()
            .fold(or, |next, it| program.test(how, *it, then, next));
        program.load(ARGUMENT, first)
    };
    let socket = by_argument(BPF_JEQ, &SOCKETS, denied, allowed);
    let personality = by_argument(BPF_JEQ, &PERSONALITIES, allowed, denied);
    let clone = by_argument(BPF_JSET, &[NAMESPACES], denied, allowed);
    let decide = |number| match name(architecture, number) {
        Some("socket") => socket,
        Some("personality") => personality,
        Some(name) if !refused.contains(&name) => allowed,
        Some("clone") => clone,
        // A filter cannot read the flags of `clone3`. After ENOSYS, libc falls back to `clone`.
        Some("clone3") | None => unknown,
        Some(_) => denied,
    };
    let mut cases = Vec::from_iter((0..NEXT as u32).map(|it| (it, decide(it))));
    cases.push((NEXT as u32, unknown));
    if architecture == ARM {
        cases.extend([(ARM_PRIVATE.start, allowed), (ARM_PRIVATE.end, unknown)]);
    }
    cases.dedup_by_key(|(_, to)| *to);
    let first = program.find(&cases);
    program.load(NUMBER, first)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::builtin::tests::answer;

    fn number(architecture: u32, call: &str) -> Option<u32> {
        (0..NEXT as u32).find(|it| name(architecture, *it) == Some(call))
    }

    #[test]
    fn a_capability_allows_its_calls_on_every_architecture() {
        let (yes, denied, unknown) = (
            libc::SECCOMP_RET_ALLOW,
            SECCOMP_RET_ERRNO | 1,
            SECCOMP_RET_ERRNO | 38,
        );
        let (all, admin) = (
            [ARM, I386, PROCESSOR],
            CapabilitySet::named("SYS_ADMIN").unwrap(),
        );
        let filters = [CapabilitySet(0), admin].map(|it| compile(&all, it));
        for architecture in all {
            for (call, argument, expected) in [
                ("read", 0, [yes, yes]),
                ("unshare", 0, [denied, yes]),
                ("bpf", 0, [denied, yes]),
                ("clone", libc::SIGCHLD, [yes, yes]),
                ("clone", libc::CLONE_NEWUSER, [denied, yes]),
                ("clone3", 0, [unknown, yes]),
                ("socket", libc::AF_INET, [yes, yes]),
                ("socket", libc::AF_VSOCK, [denied, denied]),
                ("open_by_handle_at", 0, [denied, denied]),
                ("keyctl", 0, [denied, denied]),
            ] {
                let number = number(architecture, call).unwrap();
                let found = filters
                    .each_ref()
                    .map(|it| answer(it, architecture, number, argument as u32));
                assert_eq!(found, expected, "{call} on {architecture:#x}");
            }
            assert_eq!(answer(&filters[0], architecture, 0x4000_0000, 0), unknown);
        }
        assert_eq!(answer(&filters[0], 1, 0, 0), libc::SECCOMP_RET_KILL_PROCESS);
    }

    #[test]
    fn every_name_in_the_tables_exists() {
        assert!(
            GUARDED
                .iter()
                .all(|(it, _)| CapabilitySet::named(it).is_some())
        );
        let calls = GUARDED.iter().map(|(_, calls)| *calls).chain([REFUSED]);
        for call in calls.flat_map(|it| it.split(' ')) {
            assert!(number(I386, call).or(number(ARM, call)).is_some(), "{call}");
        }
    }
}
