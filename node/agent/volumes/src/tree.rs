//! Creates a directory tree from untrusted descriptions of its files, and never writes through a link.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, DirBuilder, File, Metadata, Permissions};
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{
    DirBuilderExt as _, MetadataExt as _, PermissionsExt as _, lchown, symlink,
};
use std::path::{Component, Path, PathBuf};

use rustix::fs::{AtFlags, CWD, FileType, Mode, Timespec, Timestamps, XattrFlags};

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
    fn apply(&self, path: &Path) -> io::Result<()> {
        let (is_root, mut mode) = (rustix::process::geteuid().is_root(), self.mode & 0o7777);
        if is_root {
            // This clears set-id bits and capabilities, so it comes first.
            lchown(path, Some(self.uid), Some(self.gid))?;
        } else if self.kind() != FileType::Directory {
            mode &= 0o1777;
        }
        for Attribute { name, value } in self
            .attributes
            .iter()
            .filter(|it| is_root || it.is_unprivileged())
        {
            rustix::fs::lsetxattr(path, &name[..], value, XattrFlags::empty()).map_err(
                |error| {
                    io::Error::other(format!(
                        "cannot set the attribute {:?}: {error}",
                        as_path(name)
                    ))
                },
            )?;
        }
        if self.kind() != FileType::Symlink {
            fs::set_permissions(path, Permissions::from_mode(mode))?;
        }
        let time = Timespec {
            tv_sec: self.modified_seconds,
            tv_nsec: self.modified_nanos,
        };
        let times = Timestamps {
            last_access: time,
            last_modification: time,
        };
        Ok(rustix::fs::utimensat(
            CWD,
            path,
            &times,
            AtFlags::SYMLINK_NOFOLLOW,
        )?)
    }
}

/// A tree under construction. Every node is created in a directory that this value created.
pub(crate) struct Tree {
    root: PathBuf,
    handle: File,
    /// They stay private until [`Tree::finish`].
    directories: BTreeMap<PathBuf, Node>,
}

impl Tree {
    /// Starts in an empty or missing directory. A directory without a node takes the attributes of its parent, and
    /// the root those of `like` if that exists.
    pub fn new(root: &Path, like: &Path) -> io::Result<Tree> {
        fs::create_dir_all(root)?;
        let metadata = fs::metadata(like).or_else(|_| fs::metadata(root))?;
        fs::set_permissions(root, Permissions::from_mode(0o700))?;
        Ok(Tree {
            root: root.to_owned(),
            handle: File::open(root)?,
            directories: BTreeMap::from([(root.to_owned(), Node::of(&metadata))]),
        })
    }

    /// Adds a node. As in tar, a file replaces an earlier one. `create` puts a regular file at a free path.
    pub fn add(
        &mut self,
        node: &Node,
        create: impl FnOnce(&Path) -> io::Result<()>,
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
        create: impl FnOnce(&Path) -> io::Result<()>,
    ) -> io::Result<()> {
        let path = self.resolve(&node.path)?;
        if node.kind() == FileType::Directory {
            self.directory(&path)?;
            self.directories.insert(path, node.clone());
            return Ok(());
        }
        let first = node
            .same_as
            .as_ref()
            .map(|first| self.resolve(first))
            .transpose()?;
        // GNU tar stores a file that is listed twice as a link to itself.
        if first.as_ref() == Some(&path) {
            return Ok(());
        }
        if_present(fs::remove_file(&path))?;
        match (first, node.kind()) {
            (Some(first), _) => return fs::hard_link(first, &path),
            (None, FileType::RegularFile) => create(&path)?,
            (None, FileType::Symlink) => symlink(as_path(&node.target), &path)?,
            (None, kind) => rustix::fs::mknodat(CWD, &path, kind, Mode::RUSR, node.device)?,
        }
        node.apply(&path)
    }

    /// The full path of a name, whose parents then exist. As in tar, a leading slash is ignored.
    fn resolve(&mut self, name: &[u8]) -> io::Result<PathBuf> {
        let mut path = self.root.clone();
        for part in as_path(name).components() {
            match part {
                Component::CurDir | Component::RootDir => {}
                Component::Normal(part) => {
                    self.directory(&path)?;
                    path.push(part);
                }
                Component::ParentDir | Component::Prefix(_) => {
                    return Err(io::Error::new(
                        io::ErrorKind::InvalidData,
                        "a path contains '..'",
                    ));
                }
            }
        }
        Ok(path)
    }

    fn directory(&mut self, path: &Path) -> io::Result<()> {
        if !self.directories.contains_key(path) {
            // This fails if a link has the name.
            DirBuilder::new().mode(0o700).create(path)?;
            let mut node = self.directories[path.parent().expect("it is below the root")].clone();
            node.attributes.clear();
            self.directories.insert(path.to_owned(), node);
        }
        Ok(())
    }

    /// Sets the attributes of the directories, children first, and syncs the tree to disk.
    pub fn finish(self) -> io::Result<()> {
        for (path, node) in self.directories.iter().rev() {
            node.apply(path)?;
        }
        Ok(rustix::fs::syncfs(self.handle)?)
    }
}

/// Removes a tree that no task can reach. A user other than root must first make its directories writable.
pub(crate) fn remove_tree(root: &Path) -> io::Result<()> {
    match shoal_file_tree::remove_tree(root) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {}
        removed => return removed,
    }
    let mut open = vec![root.to_owned()];
    while let Some(directory) = open.pop() {
        fs::set_permissions(&directory, Permissions::from_mode(0o700))?;
        for entry in fs::read_dir(directory)? {
            let entry = entry?;
            open.extend(entry.file_type()?.is_dir().then(|| entry.path()));
        }
    }
    shoal_file_tree::remove_tree(root)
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
