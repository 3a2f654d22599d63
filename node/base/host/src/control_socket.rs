//! Locates the Unix socket through which root controls an agent of a site.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd as _;
use std::path::{Path, PathBuf};

/// The data directory of a packaged node.
pub const PACKAGED_DATA: &str = "/var/lib/shoal";
/// The socket's directory within a data directory. Only the node's user can enter it.
pub const DIRECTORY: &str = "control";

/// The open directory of a socket. Its paths are short enough for a socket address, and valid while it lives.
#[derive(Debug)]
pub struct ControlSocket(File);

impl ControlSocket {
    /// Opens it in a data directory.
    ///
    /// # Errors
    /// The directory does not exist, or belongs to another user.
    pub fn open(data: &Path) -> io::Result<ControlSocket> {
        File::open(data.join(DIRECTORY).join(".")).map(ControlSocket)
    }

    /// The socket.
    pub fn path(&self) -> PathBuf {
        format!("/proc/self/fd/{}/agent.sock", self.0.as_raw_fd()).into()
    }

    /// This file exists if the node is also a master. Commands then use the socket only on request.
    pub fn master_marker(&self) -> PathBuf {
        self.path().with_file_name("master")
    }
}
