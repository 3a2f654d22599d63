//! The network namespace of a device.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd as _, AsRawFd as _, RawFd};
use std::os::unix::fs::MetadataExt as _;
use std::sync::Arc;
use std::thread;

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

/// An open network namespace. The default is that of the calling thread.
#[derive(Clone, Default)]
pub struct Namespace {
    file: Option<Arc<File>>,
    /// Distinguishes namespaces that had the same path.
    pub inode: u64,
}

impl Namespace {
    /// An empty path selects the default.
    pub fn open(path: &str) -> io::Result<Self> {
        if path.is_empty() {
            return Ok(Self::default());
        }
        let file =
            File::open(path).map_err(|it| io::Error::new(it.kind(), format!("{path}: {it}")))?;
        Ok(Self {
            inode: file.metadata()?.ino(),
            file: Some(Arc::new(file)),
        })
    }

    pub fn descriptor(&self) -> Option<RawFd> {
        self.file.as_ref().map(|it| it.as_raw_fd())
    }

    /// Runs `open` in the namespace. A socket or a device that it opens stays there.
    pub fn enter<T: Send>(&self, open: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
        let Some(file) = &self.file else {
            return open();
        };
        thread::scope(|scope| {
            let thread = thread::Builder::new().spawn_scoped(scope, || {
                move_into_link_name_space(file.as_fd(), Some(LinkNameSpaceType::Network))?;
                open()
            });
            thread?
                .join()
                .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }
}
