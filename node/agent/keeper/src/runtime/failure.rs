//! Explains why a process did not start.

use std::os::fd::OwnedFd;

use crate::protocol::{Failure, Spec};
use crate::runtime::privileges::Step;
use crate::runtime::spawn::SpawnError;

/// Builds the message for the client. As in a shell, a failed `exec` is also reported on the task's stderr.
pub(crate) fn describe(spec: &Spec, error: &SpawnError, errors: &OwnedFd) -> Failure {
    let cause = &error.error;
    match error.step {
        Step::Mount | Step::Fixture | Step::Root if cause.raw_os_error() == Some(libc::ENOSYS) => {
            Failure::Setup(format!(
                "{}: open_tree, move_mount or fsopen is not available; these system calls need Linux 5.2 and no \
                 seccomp filter that blocks them",
                error.step.message()
            ))
        }
        Step::Root if cause.raw_os_error() == Some(libc::ELOOP) => Failure::Setup(format!(
            "{}: /proc, /sys, /dev or the path of a mount is a symbolic link that cannot be followed",
            error.step.message()
        )),
        Step::Exec => {
            let text = format!("cannot execute '{}': {cause}", spec.program.escape_debug());
            // Best effort: the task's status has the same message.
            let _ = rustix::io::write(errors, format!("{text}\n").as_bytes());
            Failure::Exec(text)
        }
        Step::Directory => Failure::Setup(format!(
            "cannot enter directory {}: {cause}",
            spec.directory.escape_debug()
        )),
        Step::User => Failure::Setup(format!(
            "cannot switch to user {}: {cause}",
            spec.identity.as_ref().map_or(0, |i| i.uid)
        )),
        Step::Clone
        | Step::Group
        | Step::Mount
        | Step::Fixture
        | Step::Network
        | Step::Root
        | Step::Output
        | Step::Limit
        | Step::Sysctl
        | Step::Capabilities
        | Step::Privileges
        | Step::Landlock
        | Step::Seccomp => Failure::Setup(format!("{}: {cause}", error.step.message())),
    }
}
