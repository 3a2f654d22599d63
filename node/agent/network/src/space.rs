//! Named network namespaces, by the convention of ip-netns(8): each is a bind mount in `/run/netns`.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use rustix::io::Errno;
use rustix::mount::{
    MountPropagationFlags, UnmountFlags, mount_bind, mount_bind_recursive, mount_change, unmount,
};
pub use shoal_netlink::namespace::visit;
use shoal_netlink::namespace::{CURRENT, visit_by};
use shoal_netlink::route::{LOOPBACK, Netlink};

use crate::limits;

const DIRECTORY: &str = "/run/netns";

/// The file that holds a namespace.
pub fn path(name: &str) -> PathBuf {
    Path::new(DIRECTORY).join(name)
}

/// Creates a namespace whose loopback device is up.
///
/// # Errors
/// The name is taken, or the kernel refuses.
pub fn make(name: &str) -> Result<(), String> {
    let explain = |error: io::Error| format!("cannot create the network namespace {name}: {error}");
    share_directory().map_err(explain)?;
    File::options()
        .write(true)
        .create_new(true)
        .mode(0o0)
        .open(path(name))
        .map_err(explain)?;
    let made = visit_by(shoal_keeper::unshare_network, || {
        Netlink::open()?.set_up(LOOPBACK, None)?;
        // No other program listens here, so any user may bind low ports. Old kernels lack the setting.
        let _kept = fs::write("/proc/sys/net/ipv4/ip_unprivileged_port_start", "0");
        Ok(mount_bind(CURRENT, path(name))?)
    });
    made.map_err(explain).inspect_err(|_| drop(remove(name)))
}

/// Makes the directory a shared mount, so that later mount namespaces see namespaces come and go.
fn share_directory() -> io::Result<()> {
    DirBuilder::new()
        .recursive(true)
        .mode(0o755)
        .create(DIRECTORY)?;
    let share = || {
        mount_change(
            DIRECTORY,
            MountPropagationFlags::SHARED | MountPropagationFlags::REC,
        )
    };
    if share().is_ok() {
        return Ok(());
    }
    // `ip` takes the same lock against a second bind mount. Any user can hold it, so the wait is bounded.
    let (directory, start) = (File::open(DIRECTORY)?, std::time::Instant::now());
    while let Err(error) = directory.try_lock() {
        if start.elapsed() > limits::TOOL_TIME {
            return Err(io::Error::other(format!(
                "cannot lock {DIRECTORY}: {error}"
            )));
        }
        std::thread::sleep(limits::ATTACH_POLL);
    }
    if share() == Err(Errno::INVAL) {
        mount_bind_recursive(DIRECTORY, DIRECTORY)?;
    }
    Ok(share()?)
}

/// Removes a name, if it exists. The kernel deletes the namespace after its last user.
///
/// # Errors
/// The file cannot be removed.
pub fn remove(name: &str) -> Result<(), String> {
    let _not_mounted = unmount(path(name), UnmountFlags::DETACH);
    match fs::remove_file(path(name)) {
        Err(error) if path(name).exists() => Err(format!(
            "cannot remove the network namespace {name}: {error}"
        )),
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Runs `work` in a namespace. Sockets and child processes that it creates stay in it.
pub fn within<T>(name: &str, work: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    visit(&File::open(path(name))?, work)
}
