//! The built-in filter of the `linux/seccomp` isolator. It allows the system calls that ordinary
//! programs need. The others fail with ENOSYS, as on an older kernel, so that programs fall back.
//!
//! It denies calls that administer the host, create namespaces or mounts, inspect other processes,
//! bypass a filter, or have enabled sandbox escapes. It also denies the calls of newer kernels
//! until they are reviewed. 32-bit programs are killed at their first call.

use std::sync::LazyLock;

use libc::{BPF_ABS, BPF_JEQ, BPF_JGE, BPF_JMP, BPF_JSET, BPF_K, BPF_LD, BPF_RET, BPF_W, c_long};

/// The calls that are always denied.
const REFUSED: [libc::c_long; 54] = [
    libc::SYS_acct,
    libc::SYS_add_key,
    libc::SYS_bpf,
    libc::SYS_clock_adjtime,
    libc::SYS_clock_settime,
    // A filter cannot read its flags, which are in memory. Programs fall back to `clone`.
    libc::SYS_clone3,
    libc::SYS_delete_module,
    libc::SYS_fanotify_init,
    libc::SYS_finit_module,
    libc::SYS_fsconfig,
    libc::SYS_fsmount,
    libc::SYS_fsopen,
    libc::SYS_fspick,
    libc::SYS_init_module,
    libc::SYS_io_uring_enter,
    libc::SYS_io_uring_register,
    libc::SYS_io_uring_setup,
    libc::SYS_kcmp,
    libc::SYS_kexec_file_load,
    libc::SYS_kexec_load,
    libc::SYS_keyctl,
    libc::SYS_lookup_dcookie,
    libc::SYS_migrate_pages,
    libc::SYS_mount,
    libc::SYS_mount_setattr,
    libc::SYS_move_mount,
    libc::SYS_move_pages,
    libc::SYS_nfsservctl,
    libc::SYS_open_by_handle_at,
    libc::SYS_open_tree,
    libc::SYS_perf_event_open,
    libc::SYS_pidfd_getfd,
    libc::SYS_pivot_root,
    libc::SYS_quotactl,
    libc::SYS_quotactl_fd,
    libc::SYS_reboot,
    libc::SYS_request_key,
    libc::SYS_setdomainname,
    libc::SYS_sethostname,
    libc::SYS_setns,
    libc::SYS_settimeofday,
    libc::SYS_swapoff,
    libc::SYS_swapon,
    libc::SYS_syslog,
    libc::SYS_umount2,
    libc::SYS_unshare,
    libc::SYS_userfaultfd,
    libc::SYS_vhangup,
    // These exist only on x86-64. Other architectures repeat `vhangup` as a placeholder.
    PORTS[0],
    PORTS[1],
    PORTS[2],
    PORTS[3],
    PORTS[4],
    PORTS[5],
];

#[cfg(target_arch = "x86_64")]
const PORTS: [libc::c_long; 6] = [
    libc::SYS_ioperm,
    libc::SYS_iopl,
    libc::SYS_uselib,
    libc::SYS_ustat,
    libc::SYS_sysfs,
    libc::SYS__sysctl,
];
#[cfg(not(target_arch = "x86_64"))]
const PORTS: [libc::c_long; 6] = [libc::SYS_vhangup; 6];

/// The address families that bypass the task's network: `AF_ALG` (kernel crypto) and `AF_VSOCK`
/// (the hypervisor).
pub(super) const SOCKETS: [u32; 2] = [libc::AF_ALG as u32, 40];
/// The allowed arguments of `personality`: the default, `PER_LINUX32`, `UNAME26`, both of those,
/// and the query.
pub(super) const PERSONALITIES: [u32; 5] = [0, 0x8, 0x2_0000, 0x2_0008, 0xffff_ffff];
/// The denied flags of `clone`: those that create a namespace.
pub(super) const NAMESPACES: u32 = (libc::CLONE_NEWNS
    | libc::CLONE_NEWCGROUP
    | libc::CLONE_NEWUTS
    | libc::CLONE_NEWIPC
    | libc::CLONE_NEWUSER
    | libc::CLONE_NEWPID
    | libc::CLONE_NEWNET) as u32;

/// The first system call number that the filter does not know.
pub(super) const NEXT: c_long = libc::SYS_mseal + 1;

/// The `AUDIT_ARCH_*` value of this architecture. Source: `linux/audit.h`.
pub(super) const PROCESSOR: u32 = if cfg!(target_arch = "x86_64") {
    0xc000_003e
} else if cfg!(target_arch = "aarch64") {
    0xc000_00b7
} else {
    0xc000_00f3
};
const _: () = assert!(
    cfg!(any(
        target_arch = "x86_64",
        target_arch = "aarch64",
        target_arch = "riscv64"
    )),
    "the processor needs its number above"
);

/// The offsets in `seccomp_data` of the call number, the architecture, and the low half of the
/// first argument. Source: `linux/seccomp.h`.
pub(super) const NUMBER: u32 = 0;
pub(super) const ARCHITECTURE: u32 = 4;
pub(super) const ARGUMENT: u32 = 16;

/// The built-in filter, in the keeper's encoding.
pub fn filter() -> Vec<u64> {
    static FILTER: LazyLock<Vec<u64>> = LazyLock::new(program);
    FILTER.clone()
}

/// Builds the filter as a binary search. Before a task starts, the kernel compiles the filter and
/// evaluates it for every system call, which takes ten times as long with a linear search.
fn program() -> Vec<u64> {
    let mut program = Program::default();
    let allowed = program.end(libc::SECCOMP_RET_ALLOW);
    let unknown = program.end(libc::SECCOMP_RET_ERRNO | libc::ENOSYS as u32);
    let killed = program.end(libc::SECCOMP_RET_KILL_PROCESS);
    let kinds = (SOCKETS.iter()).fold(allowed, |next, &kind| {
        program.test(BPF_JEQ, kind, unknown, next)
    });
    let socket = program.load(ARGUMENT, kinds);
    let some = (PERSONALITIES.iter()).fold(unknown, |next, &one| {
        program.test(BPF_JEQ, one, allowed, next)
    });
    let personality = program.load(ARGUMENT, some);
    let plain = program.test(BPF_JSET, NAMESPACES, unknown, allowed);
    let clone = program.load(ARGUMENT, plain);
    let place = |call: c_long| match call {
        libc::SYS_socket => socket,
        libc::SYS_personality => personality,
        libc::SYS_clone => clone,
        _ if is_known(call) && !REFUSED.contains(&call) => allowed,
        _ => unknown,
    };
    let mut cases: Vec<(u32, usize)> = Vec::new();
    for call in 0..=NEXT {
        let to = place(call);
        if cases.last().is_none_or(|(_, last)| *last != to) {
            cases.push((call as u32, to));
        }
    }
    let first = program.find(&cases);
    let number = program.load(NUMBER, first);
    let own = program.test(BPF_JEQ, PROCESSOR, number, killed);
    program.load(ARCHITECTURE, own);
    program.finish()
}

/// Whether a number is in the architecture's own range, or in the later range that all
/// architectures share.
fn is_known(call: c_long) -> bool {
    (0..=libc::SYS_rseq).contains(&call) || (libc::SYS_pidfd_send_signal..NEXT).contains(&call)
}

/// A BPF program under construction. It is built backwards, because jumps only go forward. From the
/// highest bit, an instruction has 16 bits of opcode, 8 for each jump and 32 of operand.
#[derive(Debug, Default)]
pub(super) struct Program(Vec<u64>);

impl Program {
    /// Prepends an instruction, and returns its position.
    fn add(&mut self, code: u32, jumps: [u8; 2], operand: u32) -> usize {
        let [then, or] = jumps.map(u64::from);
        let instruction = u64::from(code) << 48 | then << 40 | or << 32 | u64::from(operand);
        self.0.push(instruction);
        self.0.len() - 1
    }

    /// Adds an instruction that returns `answer`.
    pub fn end(&mut self, answer: u32) -> usize {
        self.add(BPF_RET | BPF_K, [0; 2], answer)
    }

    /// Loads the word at offset `from`, and falls through to `next`, which must be the instruction
    /// added last.
    pub fn load(&mut self, from: u32, next: usize) -> usize {
        assert_eq!(next + 1, self.0.len(), "it cannot jump");
        self.add(BPF_LD | BPF_W | BPF_ABS, [0; 2], from)
    }

    /// Like [`Program::load`], but keeps only the bits of `mask`.
    pub fn load_masked(&mut self, from: u32, mask: u32, next: usize) -> usize {
        assert_eq!(next + 1, self.0.len(), "it cannot jump");
        let masked = self.add(libc::BPF_ALU | libc::BPF_AND | BPF_K, [0; 2], mask);
        self.load(from, masked)
    }

    /// The instructions, in the order in which they run.
    pub fn finish(mut self) -> Vec<u64> {
        self.0.reverse();
        self.0
    }

    /// Compares the loaded word with `operand`, and jumps to `then` or `or`.
    pub fn test(&mut self, how: u32, operand: u32, then: usize, or: usize) -> usize {
        let at = self.0.len();
        let jumps = [then, or].map(|to| {
            let over = at - to - 1;
            u8::try_from(over).expect("the filter is short, as a test makes sure")
        });
        self.add(BPF_JMP | how | BPF_K, jumps, operand)
    }

    /// Adds a binary search for the loaded word. Each case applies from its number up to that of
    /// the next case.
    pub fn find(&mut self, cases: &[(u32, usize)]) -> usize {
        if let [(_, to)] = cases {
            return *to;
        }
        let (low, high) = cases.split_at(cases.len() / 2);
        let (low, from, high) = (self.find(low), high[0].0, self.find(high));
        self.test(BPF_JGE, from, high, low)
    }
}

#[cfg(test)]
pub(super) mod tests {
    use std::collections::BTreeMap;

    use seccompiler::{
        BackendError, BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition,
        SeccompFilter, SeccompRule, TargetArch,
    };

    use super::*;

    /// The same filter, built by `seccompiler` from one rule per call.
    fn rules() -> Result<BpfProgram, BackendError> {
        let known = (0..NEXT).filter(|call| is_known(*call) && !REFUSED.contains(call));
        let mut rules: BTreeMap<i64, Vec<SeccompRule>> =
            known.map(|call| (call, Vec::new())).collect();
        let is = |operator, value: u32| {
            SeccompCondition::new(0, SeccompCmpArgLen::Dword, operator, value.into())
        };
        let others = SOCKETS.map(|kind| is(SeccompCmpOp::Ne, kind));
        let others = others.into_iter().collect::<Result<_, _>>()?;
        rules.insert(libc::SYS_socket, vec![SeccompRule::new(others)?]);
        let plain = is(SeccompCmpOp::MaskedEq(NAMESPACES.into()), 0)?;
        rules.insert(libc::SYS_clone, vec![SeccompRule::new(vec![plain])?]);
        let some = PERSONALITIES.map(|one| SeccompRule::new(vec![is(SeccompCmpOp::Eq, one)?]));
        let some = some.into_iter().collect::<Result<_, _>>()?;
        rules.insert(libc::SYS_personality, some);
        let unknown = SeccompAction::Errno(libc::ENOSYS as u32);
        let processor = TargetArch::try_from(std::env::consts::ARCH)?;
        SeccompFilter::new(rules, unknown, SeccompAction::Allow, processor)?.try_into()
    }

    /// Interprets a filter for one call, as the kernel would.
    pub fn answer(program: &[u64], processor: u32, call: u32, argument: u32) -> u32 {
        const AND: u32 = libc::BPF_ALU | libc::BPF_AND;
        const GO: u32 = BPF_JMP | libc::BPF_JA;
        let (mut at, mut taken) = (0, 0);
        loop {
            let instruction = program[at];
            let (code, operand) = ((instruction >> 48) as u32, instruction as u32);
            let [_, _, then, or, ..] = instruction.to_be_bytes();
            at += 1;
            let holds = match (code & 7, code) {
                (BPF_RET, _) => return operand,
                (BPF_LD, _) => {
                    taken = match operand {
                        NUMBER => call,
                        ARCHITECTURE => processor,
                        ARGUMENT => argument,
                        _ if operand == ARGUMENT + 4 => 0,
                        _ => panic!("nothing is to be taken from {operand}"),
                    };
                    continue;
                }
                (_, AND) => {
                    taken &= operand;
                    continue;
                }
                (_, GO) => {
                    at += operand as usize;
                    continue;
                }
                (BPF_JMP, _) => match code & 0xf0 {
                    BPF_JEQ => taken == operand,
                    BPF_JGE => taken >= operand,
                    libc::BPF_JGT => taken > operand,
                    BPF_JSET => taken & operand != 0,
                    _ => panic!("there is no test {code:#x}"),
                },
                _ => panic!("there is no instruction {code:#x}"),
            };
            at += usize::from(if holds { then } else { or });
        }
    }

    #[test]
    fn the_filter_does_what_its_rules_say() {
        let (filter, rules) = (filter(), rules().unwrap());
        let rules: Vec<u64> = rules
            .iter()
            .map(|one| {
                let jumps = u64::from(one.jt) << 40 | u64::from(one.jf) << 32;
                u64::from(one.code) << 48 | jumps | u64::from(one.k)
            })
            .collect();
        assert!(filter.len() < rules.len() / 10, "{}", filter.len());
        let mut arguments = vec![0, 1, 2, libc::CLONE_NEWNS as u32, libc::SIGCHLD as u32];
        arguments.extend(SOCKETS.iter().chain(&PERSONALITIES));
        let calls = (0..2000).chain([0x4000_0000, 0x4000_0001, u32::MAX]);
        for call in calls {
            for &argument in &arguments {
                let of = |program: &[u64]| answer(program, PROCESSOR, call, argument);
                assert_eq!(of(&filter), of(&rules), "{call} with {argument:#x}");
            }
        }
        assert_eq!(
            answer(&filter, PROCESSOR ^ 1, 0, 0),
            libc::SECCOMP_RET_KILL_PROCESS
        );
        assert_eq!(
            answer(&filter, PROCESSOR, libc::SYS_read as u32, 0),
            libc::SECCOMP_RET_ALLOW
        );
    }
}
