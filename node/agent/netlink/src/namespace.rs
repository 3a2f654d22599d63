//! Moves the calling thread between network namespaces.

use std::fs::File;
use std::io;
use std::os::fd::AsFd as _;

use rustix::thread::LinkNameSpaceType;

/// The namespace of the calling thread.
pub const CURRENT: &str = "/proc/thread-self/ns/net";

/// Runs `work` in an open namespace. Sockets, threads and child processes that it creates stay there.
pub fn visit<T>(space: &File, work: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    visit_by(|| enter(space), work)
}

/// Runs `work` in the namespace into which `switch` moves this thread.
pub fn visit_by<T>(
    switch: impl FnOnce() -> io::Result<()>,
    work: impl FnOnce() -> io::Result<T>,
) -> io::Result<T> {
    let home = File::open(CURRENT)?;
    switch()?;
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
