//! Adopts orphaned descendants as a subreaper, and kills them when this process exits.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use rustix::process::{Pid, Signal, WaitOptions};
use tokio::signal::unix::{SignalKind, signal};

/// The maximum number of scans for remaining children. Each scan kills one more level of the
/// process tree.
const LOOKS: u32 = 200;
const PAUSE: Duration = Duration::from_millis(20);

/// Makes this process a subreaper: it becomes the parent of every orphaned descendant.
///
/// # Errors
/// The kernel does not support subreapers.
pub fn adopt() -> io::Result<()> {
    rustix::process::set_child_subreaper(Some(rustix::process::getpid()))?;
    Ok(())
}

/// The newest process of each node, by its data directory. Its supervisor waits for it.
static NODES: Mutex<BTreeMap<PathBuf, u32>> = Mutex::new(BTreeMap::new());

/// Starts the process of a node, which [`reap`] then leaves alone.
///
/// # Errors
/// `start` failed.
pub fn exempt(data: PathBuf, start: impl FnOnce() -> io::Result<u32>) -> io::Result<u32> {
    let mut nodes = NODES.lock().unwrap_or_else(PoisonError::into_inner);
    let pid = start()?;
    nodes.insert(data, pid);
    Ok(pid)
}

/// Reaps the adopted processes that exit, such as the guard of a fault that killed its node. All other children of
/// this process must be [`exempt`].
pub async fn reap() {
    let Ok(mut exited) = signal(SignalKind::child()) else {
        return;
    };
    while exited.recv().await.is_some() {
        let nodes = NODES.lock().unwrap_or_else(PoisonError::into_inner);
        let is_node = |pid: &Pid| {
            nodes
                .values()
                .any(|node| node.cast_signed() == pid.as_raw_pid())
        };
        for pid in children()
            .unwrap_or_default()
            .into_iter()
            .filter(|pid| !is_node(pid))
        {
            let _running = rustix::process::waitpid(Some(pid), WaitOptions::NOHANG);
        }
    }
}

/// Kills and reaps all remaining children. Call it only when no other code in this process waits
/// for a child.
///
/// # Errors
/// [`io::ErrorKind::TimedOut`] if some do not exit.
pub async fn end() -> io::Result<()> {
    for _ in 0..LOOKS {
        loop {
            match rustix::process::wait(WaitOptions::NOHANG) {
                Ok(Some(_)) => {}
                Ok(None) => break,
                Err(rustix::io::Errno::CHILD) => return Ok(()),
                Err(error) => return Err(error.into()),
            }
        }
        for pid in children()? {
            // A child that has just exited stays a zombie until the next scan.
            let _gone = rustix::process::kill_process(pid, Signal::KILL);
        }
        tokio::time::sleep(PAUSE).await;
    }
    Err(io::ErrorKind::TimedOut.into())
}

fn children() -> io::Result<Vec<Pid>> {
    let mut pids = Vec::new();
    for thread in fs::read_dir("/proc/self/task")? {
        // A thread may exit between the two reads.
        let Ok(text) = fs::read_to_string(thread?.path().join("children")) else {
            continue;
        };
        let numbers = text.split_whitespace().filter_map(|pid| pid.parse().ok());
        pids.extend(numbers.filter_map(Pid::from_raw));
    }
    Ok(pids)
}
