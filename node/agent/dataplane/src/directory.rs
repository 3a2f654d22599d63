//! The files of the data plane in an agent's directory: a lock, the control socket and a log.

use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{self, ErrorKind};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};

use prost::Message as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::limits;
use crate::protocol::{Connection, Report, Request};

/// Makes all data plane processes of an agent exit in about a second, and close their connections.
pub fn dismiss(agent: &Path) {
    let _absent = fs::remove_file(Directory::of(agent).lock_path());
}

/// The directory. Only the agent's user can enter it, which protects the control socket.
#[derive(Clone, Debug)]
pub(crate) struct Directory(PathBuf);

impl Directory {
    pub fn of(agent: &Path) -> Directory {
        Directory(agent.join("dataplane"))
    }

    pub fn create(&self) -> io::Result<()> {
        match DirBuilder::new().mode(0o700).create(&self.0) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
            result => result,
        }
    }

    pub fn log(&self) -> PathBuf {
        self.0.join("dataplane.log")
    }

    fn lock_path(&self) -> PathBuf {
        self.0.join("dataplane.lock")
    }

    /// Opens the lock file without locking it.
    pub fn open_lock(&self) -> io::Result<File> {
        File::options()
            .create(true)
            .append(true)
            .open(self.lock_path())
    }

    /// Whether the lock file was removed, moved or replaced, so that no agent can find its process.
    pub fn has_lost(&self, lock: &File) -> bool {
        match (fs::metadata(self.lock_path()), lock.metadata()) {
            (Ok(there), Ok(own)) => (there.dev(), there.ino()) != (own.dev(), own.ino()),
            (Err(error), _) => {
                matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory)
            }
            (Ok(_), Err(_)) => false,
        }
    }

    /// Whether the agent's keeper runs. Without an agent, it runs only while it has tasks.
    pub fn has_keeper(&self) -> bool {
        let lock = File::open(self.0.with_file_name("keeper/keeper.lock"));
        lock.is_ok_and(|lock| matches!(lock.try_lock(), Err(TryLockError::WouldBlock)))
    }

    /// Replaces the control socket. The caller holds the lock.
    pub fn listen(&self) -> io::Result<UnixListener> {
        self.with_socket(|path| {
            let _absent = fs::remove_file(&path);
            UnixListener::bind(path)
        })
    }

    pub fn connect(&self) -> io::Result<Connection> {
        Connection::new(self.with_socket(UnixStream::connect)?)
    }

    pub fn ask(&self, request: &Request) -> io::Result<Report> {
        let connection = self.connect()?;
        connection.send(request)?;
        connection.receive()
    }

    /// [`Directory::ask`] without a blocking thread. A timeout is `WouldBlock` here too.
    pub async fn ask_async(&self, request: &Request) -> io::Result<Report> {
        let exchange = async {
            let directory = File::open(&self.0)?;
            let mut stream = tokio::net::UnixStream::connect(socket_in(&directory)).await?;
            stream
                .write_all(&request.encode_length_delimited_to_vec())
                .await?;
            stream.shutdown().await?;
            let mut bytes = Vec::with_capacity(limits::DATAPLANE_READ_BYTES);
            stream
                .take(limits::DATAPLANE_MESSAGE_BYTES)
                .read_to_end(&mut bytes)
                .await?;
            Report::decode_length_delimited(&bytes[..]).map_err(io::Error::from)
        };
        let answer = tokio::time::timeout(limits::DATAPLANE_TIMEOUT, exchange).await;
        answer.unwrap_or_else(|_| Err(ErrorKind::WouldBlock.into()))
    }

    fn with_socket<T>(&self, open: impl FnOnce(String) -> io::Result<T>) -> io::Result<T> {
        let directory = File::open(&self.0)?;
        open(socket_in(&directory))
    }
}

/// The path of a socket has at most 107 bytes, so it leads through a descriptor.
fn socket_in(directory: &File) -> String {
    format!("/proc/self/fd/{}/dataplane.sock", directory.as_raw_fd())
}
