//! Drops privileges before `exec`: switches the user, and applies capabilities, Landlock and seccomp.
//!
//! It makes only system calls with prepared arguments, so a child that shares its parent's memory can use it. The agent
//! decides which privileges a task keeps.

#![expect(
    unsafe_code,
    reason = "Landlock and seccomp have no safe interface that allocates nothing"
)]

use std::ffi::{CString, NulError};
use std::os::fd::{AsFd as _, AsRawFd as _, FromRawFd as _, OwnedFd};
use std::{io, ptr};

use libc::{c_int, c_long, c_ulong};
use rustix::fs::{CWD, Mode, OFlags};
use rustix::io::Errno;
use rustix::process::{Gid, Uid};
use rustix::thread::{CapabilitiesSecureBits, CapabilitySet, CapabilitySets, LinkNameSpaceType};

use crate::protocol::{Capabilities, Identity, Place, Seclusion};
use crate::sys::errno;

/// Which step of a start failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Clone,
    Group,
    Mount,
    Fixture,
    Network,
    Output,
    Directory,
    Limit,
    User,
    Capabilities,
    Privileges,
    Landlock,
    Seccomp,
    Exec,
    Root,
    Sysctl,
}

impl Step {
    /// The error message for this step.
    pub fn message(self) -> &'static str {
        match self {
            Step::Clone => "cannot create the process",
            Step::Group => "cannot enter the task's cgroups",
            Step::Mount => "cannot mount the task's private file systems",
            Step::Fixture => "cannot mount a volume",
            Step::Network => "cannot set up the task's network namespace",
            Step::Output => "cannot redirect the task's output",
            Step::Directory => "cannot enter the working directory",
            Step::Sysctl => "the kernel refuses a name or a value in the task's `sysctls`",
            Step::Limit => "cannot set a resource limit",
            Step::User => "cannot switch to the task's user",
            Step::Capabilities => "cannot set the task's capabilities",
            Step::Privileges => "cannot restrict the task's privileges",
            Step::Landlock => "cannot restrict the paths that the task may write",
            Step::Seccomp => "cannot install the seccomp filter",
            Step::Exec => "cannot execute the program",
            Step::Root => "cannot assemble the root file system from the image",
        }
    }
}

/// A task's privileges, converted to system call arguments.
#[derive(Debug)]
pub(crate) struct Privileges {
    /// The user namespace to join first. The ids in `user` are relative to it.
    user_namespace: Option<OwnedFd>,
    user: Option<(Uid, Gid, Vec<Gid>)>,
    capabilities: Option<Capabilities>,
    writable: Option<Vec<(CString, u64)>>,
    filter: Vec<libc::sock_filter>,
    no_new_privileges: bool,
}

impl Privileges {
    /// # Errors
    /// A path has a NUL byte.
    pub fn new(
        identity: Option<&Identity>,
        no_new_privileges: bool,
        seclusion: &Seclusion,
        user_namespace: Option<OwnedFd>,
    ) -> Result<Privileges, NulError> {
        // The kernel rejects an id outside the namespace's range.
        let own = |id: u32| id.wrapping_sub(seclusion.users.unwrap_or(0));
        let user = identity.map(|identity| {
            let groups = (identity.groups.iter()).map(|group| Gid::from_raw(own(*group)));
            let (uid, gid) = (own(identity.uid), own(identity.gid));
            (Uid::from_raw(uid), Gid::from_raw(gid), groups.collect())
        });
        let place = |place: &Place| match place {
            Place::Folder(path) => {
                Ok::<_, NulError>((CString::new(path.as_str())?, DIRECTORY_ACCESS))
            }
            Place::File(path) => Ok((CString::new(path.as_str())?, FILE_ACCESS)),
        };
        let writable = seclusion.writes.as_ref();
        Ok(Privileges {
            user_namespace,
            user,
            capabilities: seclusion.capabilities,
            writable: writable
                .map(|writable| writable.iter().map(place).collect())
                .transpose()?,
            filter: seclusion.filter.iter().map(instruction).collect(),
            // A mount over one of the machine's files could mislead a setuid program. An image has no such program.
            no_new_privileges: no_new_privileges
                || (!seclusion.fixtures.is_empty() && seclusion.root.is_none()),
        })
    }

    /// The descriptor that [`Privileges::apply`] needs.
    pub fn descriptor(&self) -> Option<c_int> {
        self.user_namespace.as_ref().map(|it| it.as_raw_fd())
    }

    /// Irreversibly restricts the calling thread to these privileges.
    pub fn apply(&self) -> Result<(), (Step, Errno)> {
        let failed = |step| move |error| (step, error);
        // The paths are opened as root, because the task's user may be unable to traverse them.
        let writable = self.writable.as_deref().map(landlock_ruleset).transpose();
        let writable = writable.map_err(failed(Step::Landlock))?;
        if let Some(user_namespace) = &self.user_namespace {
            let kind = Some(LinkNameSpaceType::User);
            rustix::thread::move_into_link_name_space(user_namespace.as_fd(), kind)
                .map_err(failed(Step::User))?;
        }
        self.limit_capabilities()
            .map_err(failed(Step::Capabilities))?;
        let no_new_privileges = self.no_new_privileges || writable.is_some();
        // Without `no_new_privs`, installing a filter needs SYS_ADMIN.
        if !no_new_privileges && !self.filter.is_empty() {
            filter(&self.filter).map_err(failed(Step::Seccomp))?;
        }
        if let Some((uid, gid, groups)) = &self.user {
            switch_user(*uid, *gid, groups).map_err(failed(Step::User))?;
        }
        self.keep_capabilities()
            .map_err(failed(Step::Capabilities))?;
        // Without `no_new_privs`, Landlock and seccomp need SYS_ADMIN.
        if no_new_privileges {
            rustix::thread::set_no_new_privs(true).map_err(failed(Step::Privileges))?;
        }
        if let Some(writable) = writable {
            call(
                libc::SYS_landlock_restrict_self,
                [writable.as_raw_fd().into(), 0, 0, 0],
            )
            .map_err(failed(Step::Landlock))?;
        }
        if no_new_privileges && !self.filter.is_empty() {
            filter(&self.filter).map_err(failed(Step::Seccomp))?;
        }
        Ok(())
    }

    fn is_root(&self) -> bool {
        self.user.as_ref().is_none_or(|(uid, _, _)| uid.is_root())
    }

    /// Reduces the bounding set. This needs root, so it precedes the switch of user.
    fn limit_capabilities(&self) -> Result<(), Errno> {
        let Some(capabilities) = self.capabilities else {
            return Ok(());
        };
        for number in 0..u64::BITS {
            if capabilities.bounding >> number & 1 == 1 {
                continue;
            }
            let one = CapabilitySet::from_bits_retain(1 << number);
            match rustix::thread::remove_capability_from_bounding_set(one) {
                // The number is past the kernel's last capability.
                Err(Errno::INVAL) => break,
                done => done?,
            }
        }
        if capabilities.effective.is_some() {
            if self.is_root() {
                // Otherwise `exec` would give uid 0 all capabilities again.
                let bits = CapabilitiesSecureBits::NO_ROOT | CapabilitiesSecureBits::NO_ROOT_LOCKED;
                rustix::thread::set_capabilities_secure_bits(bits)?;
            }
            rustix::thread::set_keep_capabilities(true)?;
        }
        Ok(())
    }

    /// Sets the capabilities that the program starts with, whatever its user.
    fn keep_capabilities(&self) -> Result<(), Errno> {
        let Some(Capabilities {
            bounding,
            effective,
        }) = self.capabilities
        else {
            return Ok(());
        };
        let Some(effective) = effective else {
            // The program is looked up with the task's capabilities. The permitted set stays until it runs, so that
            // the task's other processes cannot trace this one.
            let mut sets = rustix::thread::capabilities(None)?;
            sets.effective &= CapabilitySet::from_bits_retain(bounding);
            sets.inheritable &= CapabilitySet::from_bits_retain(bounding);
            return rustix::thread::set_capabilities(None, sets);
        };
        let set = CapabilitySet::from_bits_retain(effective);
        let sets = CapabilitySets {
            effective: set,
            permitted: set,
            inheritable: set,
        };
        rustix::thread::set_capabilities(None, sets)?;
        for number in (0..u64::BITS).filter(|number| effective >> number & 1 == 1) {
            let one = CapabilitySet::from_bits_retain(1 << number);
            rustix::thread::configure_capability_in_ambient_set(one, true)?;
        }
        Ok(())
    }
}

/// Restricts this process, which must have one thread, to a task's privileges. `user_namespace` is the task's user namespace, if
/// it has one.
///
/// # Errors
/// A message for the failed step, and the kernel's error. Earlier steps stay in effect.
pub fn drop_privileges(
    identity: Option<&Identity>,
    no_new_privileges: bool,
    seclusion: &Seclusion,
    user_namespace: Option<OwnedFd>,
) -> Result<(), (&'static str, io::Error)> {
    if seclusion.users.is_some() != user_namespace.is_some() {
        // In the wrong namespace, the ids would mean another user.
        let why = "the task's user does not belong to the user namespace";
        return Err((why, io::ErrorKind::NotFound.into()));
    }
    let privileges = Privileges::new(identity, no_new_privileges, seclusion, user_namespace)
        .map_err(|error| ("a path has a NUL byte", error.into()))?;
    privileges
        .apply()
        .map_err(|(step, error)| (step.message(), error.into()))
}

/// The kernel's Landlock ABI version, or `None` if Landlock is disabled.
pub fn landlock_abi() -> Option<u32> {
    const VERSION: c_long = 1;
    let version = call(libc::SYS_landlock_create_ruleset, [0, 0, VERSION, 0]);
    version.ok().and_then(|version| version.try_into().ok())
}

/// Uses the per-thread system calls. The libc wrappers change all threads that libc knows, which in a cloned child are
/// those of its parent.
fn switch_user(uid: Uid, gid: Gid, groups: &[Gid]) -> Result<(), Errno> {
    rustix::thread::set_thread_groups(groups)?;
    rustix::thread::set_thread_res_gid(gid, gid, gid)?;
    rustix::thread::set_thread_res_uid(uid, uid, uid)
}

/// The access rights to write and truncate a file. Source of these constants: `linux/landlock.h`.
const FILE_ACCESS: u64 = 1 << 1 | 1 << 14;
/// The same, and the access rights to create, move and remove everything but devices.
const DIRECTORY_ACCESS: u64 =
    FILE_ACCESS | 1 << 4 | 1 << 5 | 1 << 7 | 1 << 8 | 1 << 9 | 1 << 10 | 1 << 12 | 1 << 13;
/// The access rights to create character and block devices.
const DEVICES: u64 = 1 << 6 | 1 << 11;
/// `LANDLOCK_RULE_PATH_BENEATH`.
const PATH_BENEATH: c_long = 1;

#[repr(C, packed)]
struct Rule {
    allowed: u64,
    place: c_int,
}

/// Builds a ruleset that allows writes only to these paths.
fn landlock_ruleset(writable: &[(CString, u64)]) -> Result<OwnedFd, Errno> {
    let handled: u64 = DIRECTORY_ACCESS | DEVICES;
    let arguments = [
        ptr::from_ref(&handled) as c_long,
        size_of::<u64>() as c_long,
        0,
        0,
    ];
    let number = call(libc::SYS_landlock_create_ruleset, arguments)?;
    // SAFETY: the kernel has just created the descriptor, so it has no other owner.
    let rules = unsafe { OwnedFd::from_raw_fd(number as c_int) };
    for (path, allowed) in writable {
        let flags = OFlags::PATH | OFlags::CLOEXEC;
        let place = rustix::fs::openat(CWD, path.as_c_str(), flags, Mode::empty())?;
        let rule = Rule {
            allowed: *allowed,
            place: place.as_raw_fd(),
        };
        let rule = ptr::from_ref(&rule) as c_long;
        call(
            libc::SYS_landlock_add_rule,
            [rules.as_raw_fd().into(), PATH_BENEATH, rule, 0],
        )?;
    }
    Ok(rules)
}

/// Decodes one instruction of [`Seclusion::filter`].
fn instruction(sent: &u64) -> libc::sock_filter {
    let [c1, c0, jt, jf, k3, k2, k1, k0] = sent.to_be_bytes();
    libc::sock_filter {
        code: u16::from_be_bytes([c1, c0]),
        jt,
        jf,
        k: u32::from_be_bytes([k3, k2, k1, k0]),
    }
}

fn filter(program: &[libc::sock_filter]) -> Result<(), Errno> {
    let program = libc::sock_fprog {
        len: u16::try_from(program.len()).map_err(|_| Errno::INVAL)?,
        filter: program.as_ptr().cast_mut(),
    };
    let mode = c_ulong::from(libc::SECCOMP_SET_MODE_FILTER) as c_long;
    let program = ptr::from_ref(&program) as c_long;
    call(libc::SYS_seccomp, [mode, 0, program, 0]).map(drop)
}

/// Makes a system call that only reads the memory behind its arguments.
fn call(number: c_long, [a, b, c, d]: [c_long; 4]) -> Result<c_long, Errno> {
    // SAFETY: each caller keeps that memory alive and in the kernel's layout, and the kernel only reads it.
    unsafe {
        match libc::syscall(number, a, b, c, d) {
            -1 => Err(errno()),
            result => Ok(result),
        }
    }
}
