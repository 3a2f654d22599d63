//! Namespaces of the kernel for networks, by name: `ip netns list` shows them to people.

use std::fs::{self, File};
use std::io;
use std::os::fd::AsFd as _;
use std::path::{Path, PathBuf};

use rustix::thread::LinkNameSpaceType;

use super::tools::run;

/// Where `ip` keeps those that have names.
const FOLDER: &str = "/run/netns";

/// The file that holds one.
pub fn path(name: &str) -> PathBuf {
    Path::new(FOLDER).join(name)
}

/// Makes one, in which whoever is in it finds itself.
///
/// # Errors
/// For people.
pub fn make(name: &str) -> Result<(), String> {
    run("ip", &["netns", "add", name], "")?;
    run("ip", &["-n", name, "link", "set", "lo", "up"], "")?;
    // Nobody else listens there whom the low ports have to be kept for. A kernel that knows no such thing keeps them.
    let _kept = within(name, || {
        fs::write("/proc/sys/net/ipv4/ip_unprivileged_port_start", "0")
    });
    Ok(())
}

/// Removes one, with all that is in it, if it is there.
///
/// # Errors
/// For people.
pub fn remove(name: &str) -> Result<(), String> {
    match path(name).exists() {
        true => run("ip", &["netns", "delete", name], "").map(drop),
        false => Ok(()),
    }
}

/// Does something in a namespace. Sockets and child processes that `work` creates stay in it.
pub fn within<T>(name: &str, work: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    visit(&File::open(path(name))?, work)
}

/// Moves this thread into an open namespace for the duration of `work`.
pub fn visit<T>(space: &File, work: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    let home = File::open("/proc/thread-self/ns/net")?;
    enter(space)?;
    let _return = Return(home);
    work()
}

/// Moves the thread back, also after a panic.
struct Return(File);

impl Drop for Return {
    fn drop(&mut self) {
        if let Err(error) = enter(&self.0) {
            // Every later socket of this thread would open in the wrong network.
            tracing::error!(%error, "cannot return to the host's network namespace");
            std::process::abort();
        }
    }
}

fn enter(space: &File) -> io::Result<()> {
    let kind = Some(LinkNameSpaceType::Network);
    Ok(rustix::thread::move_into_link_name_space(
        space.as_fd(),
        kind,
    )?)
}
