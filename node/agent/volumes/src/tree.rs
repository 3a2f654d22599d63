//! Creates a volume's tree from untrusted descriptions of its files. It keeps all metadata, and refuses links in paths.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, File, Metadata, Permissions};
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use rustix::fs::FileType;
use rustix::io::Errno;
use shoal_file_tree::{Entry, Links, Times, Tree, components};

/// One name in a tree, with everything but the contents of a regular file.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Node {
    /// Relative to the root, whose own path is empty.
    #[prost(bytes = "vec", tag = "1")]
    pub path: Vec<u8>,
    /// The type and permissions, as in `stat`.
    #[prost(uint32, tag = "2")]
    pub mode: u32,
    #[prost(uint32, tag = "3")]
    pub uid: u32,
    #[prost(uint32, tag = "4")]
    pub gid: u32,
    #[prost(int64, tag = "5")]
    pub modified_seconds: i64,
    #[prost(int64, tag = "6")]
    pub modified_nanos: i64,
    /// The target of a symbolic link.
    #[prost(bytes = "vec", tag = "7")]
    pub target: Vec<u8>,
    /// For a hard link, the path of an earlier node.
    #[prost(bytes = "vec", optional, tag = "8")]
    pub same_as: Option<Vec<u8>>,
    #[prost(uint64, tag = "9")]
    pub device: u64,
    #[prost(message, repeated, tag = "10")]
    pub attributes: Vec<Attribute>,
}

/// An extended attribute.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Attribute {
    #[prost(bytes = "vec", tag = "1")]
    pub name: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    pub value: Vec<u8>,
}

impl Attribute {
    /// Whether the owner of a file may set it.
    pub fn is_unprivileged(&self) -> bool {
        self.name.starts_with(b"user.") || self.name.starts_with(b"system.posix_acl_")
    }

    /// The attributes of a file, except its SELinux label, which belongs to the machine. Follows links.
    pub fn read(path: &Path) -> io::Result<Vec<Attribute>> {
        let all = shoal_transfer::attributes::read(path)?.into_iter();
        Ok(all.map(|(name, value)| Attribute { name, value }).collect())
    }
}

impl Node {
    pub fn of(metadata: &Metadata) -> Node {
        Node {
            mode: metadata.mode(),
            uid: metadata.uid(),
            gid: metadata.gid(),
            modified_seconds: metadata.mtime(),
            modified_nanos: metadata.mtime_nsec(),
            device: metadata.rdev(),
            ..Node::default()
        }
    }

    pub fn kind(&self) -> FileType {
        FileType::from_raw_mode(self.mode)
    }

    /// Only root can keep owners. For other users, files lose their set-id bits and privileged attributes.
    fn apply(&self, entry: &Entry) -> io::Result<()> {
        let (is_root, mut mode) = (rustix::process::geteuid().is_root(), self.mode & 0o7777);
        if is_root {
            entry.set_owner((self.uid, self.gid))?;
        } else if self.kind() != FileType::Directory {
            mode &= 0o1777;
        }
        let attributes = self.attributes.iter();
        for Attribute { name, value } in attributes.filter(|it| is_root || it.is_unprivileged()) {
            entry.set_attribute(name, value).map_err(|error| {
                let name = as_path(name);
                io::Error::other(format!("cannot set the attribute {name:?}: {error}"))
            })?;
        }
        entry.set_times(Times::Both, (self.modified_seconds, self.modified_nanos))?;
        // The mode comes last, because it can lock the owner out of the root.
        entry.set_mode(mode)
    }
}

/// A volume under construction.
pub(crate) struct VolumeWriter {
    tree: Tree,
    /// The directories, by their paths relative to the root. They stay private until [`VolumeWriter::finish`].
    directories: BTreeMap<Vec<u8>, Node>,
}

impl VolumeWriter {
    /// Starts in an empty or missing directory. A directory without a node takes the attributes of its parent, and
    /// the root those of `like` if that exists.
    pub fn new(root: &Path, like: &Path) -> io::Result<VolumeWriter> {
        fs::create_dir_all(root)?;
        let metadata = fs::metadata(like).or_else(|_| fs::metadata(root))?;
        fs::set_permissions(root, Permissions::from_mode(0o700))?;
        Ok(VolumeWriter {
            tree: Tree::open(root, Links::Refuse)?,
            directories: BTreeMap::from([(Vec::new(), Node::of(&metadata))]),
        })
    }

    /// Adds a node. As in tar, a file replaces an earlier one. `create` puts a regular file at a free entry.
    pub fn add(
        &mut self,
        node: &Node,
        create: impl FnOnce(&Entry) -> io::Result<()>,
    ) -> io::Result<()> {
        self.place(node, create).map_err(|error| {
            io::Error::new(
                error.kind(),
                format!("cannot create {:?}: {error}", as_path(&node.path)),
            )
        })
    }

    fn place(
        &mut self,
        node: &Node,
        create: impl FnOnce(&Entry) -> io::Result<()>,
    ) -> io::Result<()> {
        let entry = self.resolve(&node.path)?;
        if node.kind() == FileType::Directory {
            let path = components(&node.path).collect::<Vec<_>>().join(&b'/');
            if !self.directories.contains_key(&path) {
                entry.create_directory(0o700)?;
            }
            self.directories.insert(path, node.clone());
            return Ok(());
        }
        let first = node.same_as.as_ref().map(|first| self.resolve(first));
        let first = first.transpose()?;
        // GNU tar stores a file that is listed twice as a link to itself.
        if let Some(first) = &first
            && first.is_same(&entry)?
        {
            return Ok(());
        }
        if entry.clear()? == Some(FileType::Directory) {
            return Err(Errno::ISDIR.into());
        }
        match (first, node.kind()) {
            (Some(first), _) => return entry.create_hard_link(&first),
            (None, FileType::RegularFile) => create(&entry)?,
            (None, FileType::Symlink) => entry.create_symlink(&node.target)?,
            (None, kind) => entry.create_special(kind, 0o400, node.device)?,
        }
        node.apply(&entry)
    }

    /// The entry of a path, whose parents then exist. As in tar, a leading slash is ignored.
    fn resolve(&mut self, path: &[u8]) -> io::Result<Entry> {
        if components(path).any(|part| part == b"..") {
            let why = "a path contains '..'";
            return Err(io::Error::new(io::ErrorKind::InvalidData, why));
        }
        self.tree.entry(path, |entry, path, _| {
            // This fails if a link or a file has the name.
            entry.create_directory(0o700)?;
            let parent = &path[..path.iter().rposition(|byte| *byte == b'/').unwrap_or(0)];
            // A parent is unknown only if the root was not empty.
            let mut node = self.directories.get(parent).ok_or(Errno::EXIST)?.clone();
            node.attributes.clear();
            self.directories.insert(path.to_owned(), node);
            Ok(())
        })
    }

    /// Sets the attributes of the directories, children first, and syncs the tree to disk.
    pub fn finish(self) -> io::Result<()> {
        for (path, node) in self.directories.iter().rev() {
            node.apply(&self.tree.entry(path, |_, _, error| Err(error.into()))?)?;
        }
        self.tree.sync()
    }
}

pub(crate) fn as_path(bytes: &[u8]) -> &Path {
    Path::new(OsStr::from_bytes(bytes))
}

/// Turns the error for a missing file into `None`.
pub(crate) fn if_present<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// A path that leads to an open file, wherever a task moves it. If that is a symlink, the kernel does not follow it.
pub(crate) fn path_of(file: &File) -> PathBuf {
    format!("/proc/self/fd/{}", file.as_raw_fd()).into()
}
