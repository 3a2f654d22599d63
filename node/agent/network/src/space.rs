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

/// Does something in a namespace, on a thread of its own: it cannot come back.
fn within<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let space = File::open(path(name))?;
    let thread = std::thread::spawn(move || {
        let kind = Some(LinkNameSpaceType::Network);
        rustix::thread::move_into_link_name_space(space.as_fd(), kind)?;
        work()
    });
    let done = thread.join();
    done.unwrap_or_else(|_| Err(io::Error::other("the thread panicked")))
}
