//! Locates the Unix socket through which root controls an agent of a site.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

/// The data directory of a packaged node.
pub const PACKAGED_DATA: &str = "/var/lib/shoal";
/// The socket's directory within a data directory. Only the node's user can enter it.
pub const DIRECTORY: &str = "control";

/// The open directory of a socket. Its paths are short enough for a socket address, and valid while it lives.
#[derive(Debug)]
pub struct ControlSocket {
    _directory: File,
    path: PathBuf,
}

impl ControlSocket {
    /// Opens it in a data directory.
    ///
    /// # Errors
    /// The directory does not exist, or belongs to another user.
    #[cfg(target_os = "linux")]
    pub fn open(data: &Path) -> io::Result<ControlSocket> {
        use std::os::fd::AsRawFd as _;
        let directory = File::open(data.join(DIRECTORY).join("."))?;
        Ok(ControlSocket {
            path: format!("/proc/self/fd/{}/agent.sock", directory.as_raw_fd()).into(),
            _directory: directory,
        })
    }

    /// # Errors
    /// Only Linux runs agents.
    #[cfg(not(target_os = "linux"))]
    pub fn open(_data: &Path) -> io::Result<ControlSocket> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// The socket.
    pub fn path(&self) -> PathBuf {
        self.path.clone()
    }

    /// Whether an agent accepts connections.
    pub fn is_listening(&self) -> bool {
        #[cfg(unix)]
        return std::os::unix::net::UnixStream::connect(&self.path).is_ok();
        #[cfg(windows)]
        false
    }

    /// This file exists if the node is also a master. Commands then use the socket only on request.
    pub fn master_marker(&self) -> PathBuf {
        self.path().with_file_name("master")
    }
}
