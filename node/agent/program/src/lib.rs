//! The path and the name under which a node starts its own binary, for example as a keeper or inside a container.

use std::ffi::CStr;
use std::io::{self, ErrorKind};
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

/// The name of such processes, regardless of the path that started them.
pub const NAME: &str = "shoal";
const THREAD: &CStr = c"shoal";
/// The link to the binary of the calling process.
const OWN: &str = "/proc/self/exe";

/// The path through which this process starts its own binary. If possible, it leads through a
/// read-only mount, so that no task can overwrite the binary. It is valid for children of this
/// process, even after an upgrade has replaced the file.
pub fn path() -> PathBuf {
    static HELD: OnceLock<Option<OwnedFd>> = OnceLock::new();
    protect(&HELD, Path::new(OWN))
}

/// Whether [`path`] leads through a read-only mount.
pub fn is_protected() -> bool {
    path() != Path::new(OWN)
}

/// During a [trial](shoal_host::trial), the equivalent of [`path`] for the previous binary.
/// Processes that outlive the node must run that one.
pub fn previous() -> Option<PathBuf> {
    static HELD: OnceLock<Option<OwnedFd>> = OnceLock::new();
    shoal_host::trial::watcher().map(|pid| protect(&HELD, Path::new(&format!("/proc/{pid}/exe"))))
}

fn protect(held: &OnceLock<Option<OwnedFd>>, program: &Path) -> PathBuf {
    let held = held.get_or_init(|| {
        // Only root needs this: the tasks of another user have no more privileges than their agent.
        // Also, a file's privileges apply only on its original mount.
        let is_root = rustix::process::getuid().is_root();
        let file = is_root.then(|| shoal_keeper::read_only(program));
        file?.inspect_err(complain).ok()
    });
    match held {
        Some(file) => format!("/proc/self/fd/{}", file.as_raw_fd()).into(),
        None => program.into(),
    }
}

fn complain(error: &io::Error) {
    match error.kind() {
        // An agent that cannot mount runs no images, so its tasks see the host's files anyway.
        ErrorKind::PermissionDenied | ErrorKind::Unsupported => {
            tracing::debug!(%error, "the shoal binary is not on a private read-only mount");
        }
        _ => {
            tracing::warn!(%error, "cannot protect the shoal binary: a task that runs as root in an image can overwrite it")
        }
    }
}

/// Sets the process name. By default the kernel uses the last component of the path.
pub fn take_name() {
    let _cosmetic = rustix::thread::set_name(THREAD);
}
