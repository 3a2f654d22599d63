//! Limits the devices of a cgroup: through its files under cgroups v1, and with an eBPF program under v2.
//!
//! Source: the kernel's `cgroup-v1/devices.rst` and `linux/bpf.h`.

#![expect(unsafe_code, reason = "bpf(2) has no safe interface")]

use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd as _, FromRawFd as _, OwnedFd};
use std::path::Path;

use libc::{c_int, c_long};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::cgroups::cgroupfs::write;
use crate::protocol::{DeviceRule, Part, Seclusion};

const PROG_LOAD: c_long = 5;
const PROG_ATTACH: c_long = 8;
const PROG_TYPE_CGROUP_DEVICE: u32 = 15;
const ATTACH_CGROUP_DEVICE: u32 = 6;
/// The programs of the cgroups above stay in effect.
const ALLOW_MULTI: u32 = 2;

const LOAD_WORD: u8 = 0x61;
const JUMP_IF_ANY_BIT: u8 = 0x45;
const JUMP_IF_UNEQUAL: u8 = 0x55;
const MOVE: u8 = 0xb7;
const EXIT: u8 = 0x95;

// The bits of the first word of a request.
const BLOCK: u32 = 1;
const CHARACTER: u32 = 2;
const CREATE: u32 = 1 << 16;
const WRITE: u32 = 4 << 16;

/// The operation, the source and destination registers, an offset and an operand.
#[repr(C)]
struct Instruction(u8, u8, u16, u32);

#[repr(C)]
struct Load {
    kind: u32,
    length: u32,
    instructions: u64,
    licence: u64,
}

/// Enforces the rules of a confined container, whose cgroups exist and are empty.
pub(crate) fn enforce(seclusion: &Seclusion) -> Result<(), String> {
    for part in seclusion.parts() {
        if let Part::Confined { cgroup, devices } = part {
            restrict(Path::new(cgroup), devices).map_err(|error| {
                format!(
                    "cannot confine the container: cannot limit the devices of {cgroup}: {error}"
                )
            })?;
        }
    }
    Ok(())
}

fn restrict(cgroup: &Path, rules: &[DeviceRule]) -> io::Result<()> {
    let deny = cgroup.join("devices.deny");
    if !deny.exists() {
        let (program, cgroup) = (load(&program(rules))?, File::open(cgroup)?);
        let [to, what] = [cgroup.as_raw_fd(), program.as_raw_fd()].map(i32::cast_unsigned);
        return bpf(PROG_ATTACH, &[to, what, ATTACH_CGROUP_DEVICE, ALLOW_MULTI]).map(drop);
    }
    write(&deny, "a")?;
    for rule in rules {
        match write(&cgroup.join("devices.allow"), &line(rule)) {
            // The agent's own cgroup lacks the device.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {}
            written => written?,
        }
    }
    Ok(())
}

fn line(rule: &DeviceRule) -> String {
    let kind = if rule.is_block { 'b' } else { 'c' };
    let minor = rule.minor.map_or("*".to_owned(), |it| it.to_string());
    let write = if rule.may_write { "w" } else { "" };
    let create = if rule.may_create { "m" } else { "" };
    format!("{kind} {}:{minor} r{write}{create}", rule.major)
}

/// Returns 1 for a request that a rule allows, and else 0.
fn program(rules: &[DeviceRule]) -> Vec<Instruction> {
    let answer = |value| [Instruction(MOVE, 0, 0, value), Instruction(EXIT, 0, 0, 0)];
    let mut all = Vec::new();
    for rule in rules {
        let mut refused = if rule.is_block { CHARACTER } else { BLOCK };
        refused |= if rule.may_write { 0 } else { WRITE };
        refused |= if rule.may_create { 0 } else { CREATE };
        // One test for each word of the request. A jump leads to the next rule.
        let mut tests = vec![(JUMP_IF_ANY_BIT, refused), (JUMP_IF_UNEQUAL, rule.major)];
        tests.extend(rule.minor.map(|minor| (JUMP_IF_UNEQUAL, minor)));
        let count = tests.len() as u16;
        for (word, (jump, operand)) in (0..count).zip(tests) {
            // Register 1 points to the request, and register 2 takes the word.
            all.push(Instruction(LOAD_WORD, 0x12, 4 * word, 0));
            all.push(Instruction(jump, 2, 2 * (count - word), operand));
        }
        all.extend(answer(1));
    }
    all.extend(answer(0));
    all
}

fn load(program: &[Instruction]) -> io::Result<OwnedFd> {
    let request = Load {
        kind: PROG_TYPE_CGROUP_DEVICE,
        length: program.len() as u32,
        instructions: program.as_ptr() as u64,
        licence: c"".as_ptr() as u64,
    };
    // Before Linux 5.11, all programs of a user count towards this limit. Tasks inherit it, so it is restored.
    let before = getrlimit(Resource::Memlock);
    let _optional = setrlimit(
        Resource::Memlock,
        Rlimit {
            current: None,
            maximum: None,
        },
    );
    // SAFETY: the kernel has just created the descriptor, so it has no other owner.
    let loaded = bpf(PROG_LOAD, &request).map(|it| unsafe { OwnedFd::from_raw_fd(it) });
    setrlimit(Resource::Memlock, before)?;
    loaded
}

fn bpf<T>(command: c_long, request: &T) -> io::Result<c_int> {
    // SAFETY: both commands only read the request and the memory that it points to.
    match unsafe {
        libc::syscall(
            libc::SYS_bpf,
            command,
            std::ptr::from_ref(request),
            size_of::<T>(),
        )
    } {
        -1 => Err(io::Error::last_os_error()),
        result => Ok(result as c_int),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::process::Command;

    use super::*;

    fn check(mounts: &[&str], file: &str) {
        let mount = mounts
            .iter()
            .map(Path::new)
            .find(|it| it.join(file).exists());
        let cgroup = mount.map(|it| it.join(format!("shoal-devices.{}", std::process::id())));
        let Some(cgroup) = cgroup.filter(|it| fs::create_dir(it).is_ok()) else {
            return shoal_testkit::skip("needs root, and this version of cgroups");
        };
        let rule = |is_block, minor, is_full| DeviceRule {
            is_block,
            major: 1,
            minor,
            may_write: is_full,
            may_create: is_full,
        };
        let rules = [
            rule(true, None, true),
            rule(false, Some(3), true),
            rule(false, Some(5), false),
        ];
        let (restricted, directory) = (restrict(&cgroup, &rules), tempfile::tempdir().unwrap());
        let works = |line: &str| {
            let script = format!("echo 0 > {}/cgroup.procs && {line}", cgroup.display());
            let output = Command::new("sh")
                .args(["-c", &script])
                .current_dir(&directory)
                .output();
            output.unwrap().status.success()
        };
        let allowed = [": > /dev/null", ": < /dev/zero", "mknod null c 1 3"].map(works);
        let refused = [": > /dev/zero", ": < /dev/full", "mknod zero c 1 5"].map(works);
        fs::remove_dir(&cgroup).unwrap();
        restricted.unwrap();
        assert_eq!((allowed, refused), ([true; 3], [false; 3]));
    }

    #[test]
    fn a_v1_cgroup_allows_only_the_listed_access() {
        check(&["/sys/fs/cgroup/devices"], "devices.deny");
    }

    #[test]
    fn a_v2_cgroup_allows_only_the_listed_access() {
        check(
            &["/sys/fs/cgroup", "/sys/fs/cgroup/unified"],
            "cgroup.controllers",
        );
    }
}
