//! The plan file: an order with everything that its guard needs to know about this machine.
//!
//! The file exists exactly while its fault may be in effect, and its guard holds a lock on it. A file with the
//! extension `halt` beside it asks the guard to end the fault.

use std::collections::BTreeSet;
use std::fs::{self, OpenOptions};
use std::io;
use std::net::IpAddr;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::order::Order;
use crate::processes::{Process, Task};

const PLAN: &str = "json";
const HALT: &str = "halt";

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Plan {
    pub order: Order,
    pub node: Process,
    pub tasks: Vec<Task>,
    pub links: Links,
    pub trust: Option<Trust>,
    /// Whether the guard's standard input is the lifeline of `shoal dev`.
    pub has_lifeline: bool,
}

/// The resolved traffic of a network fault.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Links {
    pub peers: BTreeSet<IpAddr>,
    /// On loopback, the node's own address and the cluster's ports. All nodes, tasks and clients share that
    /// interface, so only the traffic between nodes can be attributed.
    pub loopback: Option<(IpAddr, BTreeSet<u16>)>,
    /// For a delay, the interfaces that lead to the peers.
    pub devices: BTreeSet<String>,
}

/// How a guard verifies the masters of a TLS cluster.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Trust {
    /// The name in the certificate of every master.
    pub name: String,
    /// The CA certificates, in DER.
    pub certificates: Vec<Vec<u8>>,
}

impl Plan {
    pub fn write(&self, path: &Path) -> io::Result<()> {
        let mut options = OpenOptions::new();
        let mut file = options
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(path)?;
        let written = io::Write::write_all(&mut file, &serde_json::to_vec(self)?);
        written.inspect_err(|_| remove(path))
    }

    pub fn read(path: &Path) -> io::Result<Plan> {
        Ok(serde_json::from_slice(&fs::read(path)?)?)
    }
}

pub(crate) fn path(directory: &Path, key: crate::Key) -> PathBuf {
    directory.join(format!("{key}.{PLAN}"))
}

pub(crate) fn halt_file(plan: &Path) -> PathBuf {
    plan.with_extension(HALT)
}

pub(crate) fn list(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let paths = entries.map(|entry| entry.path());
    paths
        .filter(|path| path.extension().is_some_and(|it| it == PLAN))
        .collect()
}

pub(crate) fn remove(plan: &Path) {
    for path in [plan, &halt_file(plan)] {
        let _absent = fs::remove_file(path);
    }
}
