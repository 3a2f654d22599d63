//! Writes the difference between one tree and the index of a replica.
//!
//! Every pass sends the metadata of all files. A file is not read if the index has its current stamp (inode, size and
//! ctime). Of any other file, only the blocks whose hashes differ are sent.
//!
//! A task may change a volume during the walk. Each name is therefore opened once, relative to its directory and
//! without following links, and everything else is read through that descriptor.

use std::collections::BTreeMap;
use std::fs::{self, File, Metadata};
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, FileType, Mode, OFlags};
use shoal_client::copy::{Failure, Pass};
use shoal_host::clock;

use super::blocks::{self, Contents, Index};
use super::frame::{Block, Frame, Summary, verify};
use super::pool::POOL;
use super::pooled::{Pooled, Stored};
use super::replica::Replica;
use crate::limits;
use crate::tree::{Attribute, Node, as_path, if_present, path_of};

/// The file systems on which a write through `mmap` to a synced page updates the change time: ext4, XFS, Btrfs, F2FS.
/// Source: `linux/magic.h`.
const STAMPING: [u32; 4] = [0xEF53, 0x5846_5342, 0x9123_683E, 0xF2F5_2010];

/// The state of the walk over one tree.
pub(super) struct Sender<'a> {
    out: &'a mut dyn Write,
    known: Index,
    pass: Pass,
    /// When the pass began, in nanoseconds since 1970.
    began: i64,
    /// The device on which every write after `began` changes a file's stamp.
    synced: Option<u64>,
    /// The first path of each file that has several, by device and inode.
    linked: BTreeMap<(u64, u64), Vec<u8>>,
    nodes: u64,
}

impl<'a> Sender<'a> {
    pub fn new(out: &'a mut dyn Write, known: Index, pass: Pass, began: i64) -> Sender<'a> {
        Sender {
            out,
            known,
            pass,
            began,
            synced: None,
            linked: BTreeMap::new(),
            nodes: 0,
        }
    }

    /// Sends a directory. A missing one has no nodes.
    pub fn directory(mut self, root: &Path) -> io::Result<()> {
        if let Some(handle) = open(CWD, root)? {
            let metadata = handle.metadata()?;
            verify(metadata.is_dir(), "the volume is not a directory")?;
            let kind = rustix::fs::fstatfs(&handle)?.f_type as u32;
            if self.pass == Pass::Early && STAMPING.contains(&kind) {
                rustix::fs::syncfs(File::open(path_of(&handle))?)?;
                self.synced = Some(metadata.dev());
            }
            self.visit(&handle, Path::new(""))?;
        }
        Frame::End(self.nodes).write(self.out)
    }

    /// Sends the tree in a replica, and verifies it against the replica's index.
    pub fn replica(mut self, replica: &Replica) -> io::Result<()> {
        if Pooled::is_at(&replica.0) {
            return self.pooled(&replica.0);
        }
        let stored = replica.index()?;
        let nodes = replica.each_node(|node| {
            let (key, name) = (blocks::key(&node.path), as_path(&node.path).to_owned());
            Frame::Node(node).write(self.out)?;
            let Some(stored) = stored.0.get(&key) else {
                return Ok(());
            };
            let file = File::open(replica.file(&key))?;
            let summary = self.contents(&file, key, stored.summary.size, Some(stored))?;
            verify(
                summary.digest == stored.summary.digest,
                &format!("{name:?} is damaged in the snapshot"),
            )?;
            Frame::Close(summary).write(self.out)
        })?;
        Frame::End(nodes).write(self.out)
    }

    fn pooled(mut self, directory: &Path) -> io::Result<()> {
        let (pooled, pool) = (Pooled::load(directory)?, File::open(directory.join(POOL))?);
        for node in &pooled.nodes {
            Frame::Node(node.clone()).write(self.out)?;
            if let Some(file) = pooled.files.get(&blocks::key(&node.path)) {
                self.stored(&pool, file, as_path(&node.path))?;
            }
        }
        Frame::End(pooled.nodes.len() as u64).write(self.out)
    }

    /// Reads only the blocks that the target lacks.
    fn stored(&mut self, pool: &File, file: &Stored, name: &Path) -> io::Result<()> {
        let mut known = self
            .known
            .0
            .remove(&file.summary.key)
            .unwrap_or_default()
            .hashes;
        let mut skipped = 0;
        for extent in file.blocks.values() {
            if known.remove(&extent.number) == Some(extent.checksum()) {
                skipped += extent.length;
                continue;
            }
            let data = extent.read(pool).map_err(|error| {
                io::Error::other(format!("{name:?} is damaged in the snapshot: {error}"))
            })?;
            let block = Block {
                number: extent.number,
                data,
                has_holes: extent.has_holes,
            };
            Frame::Write(block).write(self.out)?;
        }
        Frame::Skipped(skipped).write(self.out)?;
        for number in known.into_keys() {
            Frame::Clear(number).write(self.out)?;
        }
        let summary = Summary {
            source_stamp: None,
            ..file.summary.clone()
        };
        Frame::Close(summary).write(self.out)
    }

    fn visit(&mut self, handle: &File, path: &Path) -> io::Result<()> {
        let context = |error: io::Error| match error.raw_os_error() {
            Some(_) => io::Error::other(format!("cannot copy {path:?}: {error}")),
            None => error,
        };
        if path.iter().count() > limits::COPY_DEPTH
            || path.as_os_str().len() > limits::COPY_PATH_BYTES
        {
            return Err(context(rustix::io::Errno::NAMETOOLONG.into()));
        }
        let metadata = handle.metadata()?;
        self.node(handle, path, &metadata).map_err(context)?;
        if metadata.is_dir() {
            for entry in if_present(fs::read_dir(path_of(handle)))
                .map_err(context)?
                .into_iter()
                .flatten()
            {
                let Some(entry) = if_present(entry)? else {
                    break;
                };
                let name = PathBuf::from(entry.file_name());
                if let Some(child) = open(handle, &name).map_err(context)? {
                    self.visit(&child, &path.join(name))?;
                }
            }
        }
        if self.pass == Pass::Final {
            let after = handle.metadata()?;
            let is_recent = (self.began..=clock::calendar().as_nanos()).contains(&changed(&after));
            if is_recent || blocks::stamp(&after) != blocks::stamp(&metadata) {
                let why = format!(
                    "{:?} changed during the final pass; another process writes to the volume",
                    Path::new(".").join(path)
                );
                return Err(Failure::Unavailable.error(why));
            }
        }
        Ok(())
    }

    fn node(&mut self, handle: &File, path: &Path, metadata: &Metadata) -> io::Result<()> {
        let mut node = Node::of(metadata);
        if node.kind() == FileType::Socket {
            return Ok(());
        }
        self.nodes += 1;
        node.path = path.as_os_str().as_bytes().to_vec();
        if !metadata.is_dir() && metadata.nlink() > 1 {
            let first = self
                .linked
                .entry((metadata.dev(), metadata.ino()))
                .or_insert_with(|| node.path.clone());
            if *first != node.path {
                node.same_as = Some(first.clone());
                return Frame::Node(node).write(self.out);
            }
        }
        if metadata.is_symlink() {
            node.target = rustix::fs::readlinkat(handle, "", Vec::new())?.into_bytes();
        }
        node.attributes = Attribute::read(&path_of(handle))?;
        let (key, stamp) = (blocks::key(&node.path), Some(blocks::stamp(metadata)));
        Frame::Node(node).write(self.out)?;
        if !metadata.is_file() {
            return Ok(());
        }
        if let Some(known) = self
            .known
            .0
            .get(&key)
            .filter(|it| it.summary.source_stamp == stamp)
        {
            Frame::Skipped(known.bytes()).write(self.out)?;
            return Frame::Close(known.summary.clone()).write(self.out);
        }
        let mut summary =
            self.contents(&File::open(path_of(handle))?, key, metadata.len(), None)?;
        let is_settled = changed(metadata) < self.began - limits::COPY_SETTLE.as_nanos() as i64;
        summary.source_stamp = stamp.filter(|_| is_settled && self.synced == Some(metadata.dev()));
        Frame::Close(summary).write(self.out)
    }

    /// Sends the blocks that differ. For a file of a replica, `stored` decides which blocks are holes.
    fn contents(
        &mut self,
        file: &File,
        key: String,
        size: u64,
        stored: Option<&Contents>,
    ) -> io::Result<Summary> {
        let known = self.known.0.remove(&key).unwrap_or_default().hashes;
        let mut skipped = 0;
        let each = |block: &Block, hash| {
            if known.get(&block.number) != Some(&hash) {
                return Frame::Write(block.clone()).write(self.out);
            }
            skipped += block.data.len() as u64;
            if skipped >= limits::COPY_PROGRESS_BYTES {
                Frame::Skipped(std::mem::take(&mut skipped)).write(self.out)?;
                self.out.flush()?;
            }
            Ok(())
        };
        let hashes = match stored {
            Some(stored) => blocks::reread(file, stored, each)?,
            None => blocks::scan(file, size, each)?,
        };
        Frame::Skipped(skipped).write(self.out)?;
        for number in known.keys().filter(|number| !hashes.contains_key(number)) {
            Frame::Clear(*number).write(self.out)?;
        }
        Ok(Summary {
            key,
            size,
            digest: blocks::digest(&hashes),
            ..Summary::default()
        })
    }
}

/// A descriptor of the name itself, whatever its type. `None` if it has vanished.
fn open(directory: impl AsFd, name: &Path) -> io::Result<Option<File>> {
    let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let opened = rustix::fs::openat(directory, name, flags, Mode::empty());
    if_present(opened.map(File::from).map_err(Into::into))
}

fn changed(metadata: &Metadata) -> i64 {
    metadata
        .ctime()
        .saturating_mul(1_000_000_000)
        .saturating_add(metadata.ctime_nsec())
}
