//! The path and the name under which a node starts its own binary, for example as a keeper or inside a container.

use std::ffi::CStr;
use std::io::{self, ErrorKind};
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

/// What such processes are called, whatever path they were started by.
pub const NAME: &str = "shoal";
const THREAD: &CStr = c"shoal";
/// The program of whoever follows this link.
const OWN: &str = "/proc/self/exe";

/// By what path this process starts its own program: one that leads no task to a file that it could write to. It is
/// good for children of this process, also once another version has taken the program's place on disk.
pub fn path() -> PathBuf {
    static HELD: OnceLock<Option<OwnedFd>> = OnceLock::new();
    protect(&HELD, Path::new(OWN))
}

/// Whether [`path`] leads through a read-only mount.
pub fn is_protected() -> bool {
    path() != Path::new(OWN)
}

/// During a [trial](shoal_host::trial), the same for the previous binary. Processes that outlive the node must run that one.
pub fn previous() -> Option<PathBuf> {
    static HELD: OnceLock<Option<OwnedFd>> = OnceLock::new();
    shoal_host::trial::watcher().map(|pid| protect(&HELD, Path::new(&format!("/proc/{pid}/exe"))))
}

fn protect(held: &OnceLock<Option<OwnedFd>>, program: &Path) -> PathBuf {
    let held = held.get_or_init(|| {
        // Tasks of anybody else can do no more than their agent; and what rights the file gives, it gives on its own
        // mount only.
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
        // Such an agent runs no images; all its tasks see the machine's own files.
        ErrorKind::PermissionDenied | ErrorKind::Unsupported => {
            tracing::debug!(%error, "the shoal binary is not on a private read-only mount");
        }
        _ => {
            tracing::warn!(%error, "cannot protect the shoal binary: a task that runs as root in an image can overwrite it")
        }
    }
}

/// Gives this process its name: the kernel takes the last word of the path.
pub fn take_name() {
    let _cosmetic = rustix::thread::set_name(THREAD);
}
