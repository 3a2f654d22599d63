//! Checks, before anything is created, that a node could start on this machine.

use std::fs::{File, TryLockError};
use std::io;
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::path::Path;

use rustix::fs::{Access, access};
use shoal_config::node::NodeConfig;
use shoal_disk::DataDirectory;
use shoal_host::failure::{Exit, Failure};

use crate::files::cannot;

/// Checks that this user can write in a directory, or create it.
///
/// # Errors
/// It cannot.
pub fn writable(directory: &Path) -> Result<(), Failure> {
    let existing = directory.ancestors().find(|path| path.exists());
    let existing = existing.unwrap_or(directory);
    let checked = match existing.is_dir() {
        true => access(existing, Access::WRITE_OK | Access::EXEC_OK).map_err(io::Error::from),
        false => Err(io::ErrorKind::NotADirectory.into()),
    };
    checked.map_err(cannot("write to", directory))
}

/// Checks that the node can open all its ports.
///
/// # Errors
/// Names the first port that it cannot open.
pub fn ports(node: &NodeConfig) -> Result<(), Failure> {
    let mut listeners = vec![("gossip", node.gossip), ("http", node.http.bind)];
    listeners.extend(node.other_http.iter().map(|address| ("http", *address)));
    listeners.extend(node.roles.master.then_some(("peer", node.peer.bind)));
    let agent = ("agent-http", node.agent_http.bind);
    listeners.extend(node.roles.agent.then_some(agent));
    for (name, address) in listeners {
        TcpListener::bind(address).map_err(|error| cannot_listen(name, address, &error))?;
    }
    let gossip = UdpSocket::bind(node.gossip).map(drop);
    gossip.map_err(|error| cannot_listen("gossip", node.gossip, &error))
}

fn cannot_listen(name: &str, address: SocketAddr, error: &io::Error) -> Failure {
    let hint = match error.kind() {
        io::ErrorKind::AddrInUse => {
            format!("stop the program that uses the port, or choose another with --{name}-port")
        }
        io::ErrorKind::PermissionDenied => format!("choose a port above 1023 with --{name}-port"),
        _ => "pass an address of this machine to --bind".to_owned(),
    };
    let error = format!("cannot listen on {address}: {error}");
    Failure::new(Exit::Failed, error, hint)
}

/// Whether a node runs on a data directory.
pub fn is_running(data: &Path) -> bool {
    let lock = File::open(DataDirectory::lock_of(data));
    lock.is_ok_and(|lock| matches!(lock.try_lock(), Err(TryLockError::WouldBlock)))
}
