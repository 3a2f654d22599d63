//! The network namespace of a device.

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::sync::Arc;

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

    pub fn file(&self) -> Option<&File> {
        self.file.as_deref()
    }

    /// Runs `open` in the namespace. A socket or a device that it opens stays there.
    pub fn enter<T>(&self, open: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        match self.file() {
            Some(file) => shoal_netlink::namespace::visit(file, open),
            None => open(),
        }
    }
}
