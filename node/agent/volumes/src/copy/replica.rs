//! The received form of a tree: `nodes` lists its names, `files` holds each regular file under the hash of its
//! path, and `index` has their block hashes. No name, mode or link from the source exists on disk until it is built.
//!
//! `index` lists only files whose data is durable. After a crash it is missing, and is computed from `files`.
//!
//! Snapshots of 0.3.0 have this form too, and are only read. The replicas of later snapshots are [`Pooled`].

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, Read, Write as _};
use std::path::{Path, PathBuf};

use shoal_client::copy::Progress;
use shoal_durable::{atomic_write, create_private, create_private_directory, sync_folder};
use shoal_file_tree::remove_read_only_tree;
use xxhash_rust::xxh3::xxh3_128;

use super::blocks::{self, Contents, Index};
use super::frame::{Frame, Summary, unexpected, verify};
use super::pooled::Pooled;
use crate::limits;
use crate::tree::{Node, VolumeWriter, if_present};

const FILES: &str = "files";
const INDEX: &str = "index";
const NODES: &str = "nodes";

/// The directory of a replica.
#[derive(Debug)]
pub(super) struct Replica(pub PathBuf);

/// Counts the bytes of a pass, and reports them periodically. A failed report ends the pass.
pub(super) struct Meter<'a> {
    pub progress: Progress,
    pub report: &'a mut dyn FnMut(Progress) -> io::Result<()>,
}

impl Meter<'_> {
    pub fn advance(&mut self, bytes: u64) -> io::Result<()> {
        let progress = &mut self.progress;
        let before = progress.scanned_bytes / limits::COPY_PROGRESS_BYTES;
        progress.scanned_bytes = progress.scanned_bytes.saturating_add(bytes);
        progress.total_bytes = progress.total_bytes.max(progress.scanned_bytes);
        if progress.scanned_bytes / limits::COPY_PROGRESS_BYTES > before {
            (self.report)(*progress)?;
        }
        Ok(())
    }
}

/// A file that is being written. It is not in the index meanwhile.
struct Open {
    file: File,
    contents: Contents,
}

impl Replica {
    pub fn file(&self, key: &str) -> PathBuf {
        self.0.join(FILES).join(key)
    }

    pub fn index(&self) -> io::Result<Index> {
        Index::read(&mut BufReader::new(File::open(self.0.join(INDEX))?))
    }

    fn save(&self, index: &Index) -> io::Result<()> {
        let mut bytes = Vec::new();
        index.write(&mut bytes)?;
        atomic_write(&self.0.join(INDEX), &bytes)
    }

    /// Calls `each` with the nodes, parents first, and returns their number.
    pub fn each_node(&self, mut each: impl FnMut(Node) -> io::Result<()>) -> io::Result<u64> {
        let (mut nodes, mut count) = (BufReader::new(File::open(self.0.join(NODES))?), 0);
        loop {
            let frame = Frame::read(&mut nodes)?;
            let Frame::Node(node) = frame else {
                return verify(frame == Frame::End(count), "a file is missing").map(|()| count);
            };
            each(node)?;
            count += 1;
        }
    }

    /// Creates the replica if it is missing, and hashes the files that the index lacks or that have changed.
    pub fn check(&self) -> io::Result<Index> {
        if Pooled::is_at(&self.0) {
            return Ok(Pooled::load(&self.0).unwrap_or_default().into_index());
        }
        create_private_directory(&self.0.join(FILES))?;
        let (mut stored, mut index) = (self.index().unwrap_or_default(), Index::default());
        let mut is_outdated = false;
        for entry in fs::read_dir(self.0.join(FILES))? {
            let entry = entry?;
            let (key, about) = (
                entry.file_name().to_string_lossy().into_owned(),
                entry.metadata()?,
            );
            let mut contents = stored.0.remove(&key).unwrap_or_default();
            let stamp = Some(blocks::stamp(&about));
            if contents.summary.replica_stamp != stamp {
                is_outdated = true;
                let size = about.len();
                let hashes = blocks::scan(&File::open(entry.path())?, size, |_, _| Ok(()))?;
                let digest = blocks::digest(&hashes);
                if (size, &digest) != (contents.summary.size, &contents.summary.digest) {
                    let summary = Summary {
                        key: key.clone(),
                        size,
                        digest,
                        ..Summary::default()
                    };
                    contents = Contents { summary, hashes };
                }
                contents.summary.replica_stamp = stamp;
            }
            index.0.insert(key, contents);
        }
        if is_outdated || !stored.0.is_empty() {
            rustix::fs::syncfs(File::open(&self.0)?)?;
            self.save(&index)?;
        }
        Ok(index)
    }

    /// Applies the difference of one tree, durably. After an error, what has arrived is kept for the next pass.
    pub fn receive(&self, from: &mut dyn Read, meter: &mut Meter) -> io::Result<()> {
        let Frame::Begin(bytes) = Frame::read(from)? else {
            return Err(unexpected());
        };
        if Pooled::is_at(&self.0) {
            return Pooled::receive(&self.0, bytes, from, meter);
        }
        let (mut index, handle) = (self.index().unwrap_or_default(), File::open(&self.0)?);
        let disk = rustix::fs::fstatvfs(&handle)?;
        let (needed, free) = (
            bytes.saturating_sub(index.bytes()),
            disk.f_bavail * disk.f_frsize,
        );
        if needed > free {
            let (needed, free) = (needed.div_ceil(1 << 20), free >> 20);
            let why =
                format!("the copy needs {needed} MiB, but the target disk has {free} MiB free");
            return Err(io::Error::new(io::ErrorKind::StorageFull, why));
        }
        if_present(fs::remove_file(self.0.join(INDEX)))?;
        sync_folder(&self.0)?;
        let applied = self.apply(from, &mut index, meter);
        if let Err(error) = rustix::fs::syncfs(handle) {
            // The page cache may hold data that the disk lacks.
            remove_read_only_tree(&self.0)?;
            return Err(error.into());
        }
        applied.and(self.save(&index))
    }

    fn apply(&self, from: &mut dyn Read, index: &mut Index, meter: &mut Meter) -> io::Result<()> {
        let mut nodes = BufWriter::new(create_private(&self.0.join(NODES))?);
        let (mut key, mut open, mut seen) = (String::new(), None, BTreeSet::new());
        loop {
            match Frame::read(from)? {
                Frame::Node(node) => {
                    verify(open.is_none(), "a file is incomplete")?;
                    key = blocks::key(&node.path);
                    Frame::Node(node).write(&mut nodes)?;
                }
                Frame::Write(block) => {
                    let open = self.open(&mut open, &key, index)?;
                    blocks::write(&open.file, &block)?;
                    open.contents
                        .hashes
                        .insert(block.number, xxh3_128(&block.data));
                    meter.progress.sent_bytes += block.data.len() as u64;
                    meter.advance(block.data.len() as u64)?;
                }
                Frame::Clear(number) => {
                    let open = self.open(&mut open, &key, index)?;
                    blocks::clear(&open.file, number)?;
                    open.contents.hashes.remove(&number);
                }
                Frame::Skipped(bytes) => meter.advance(bytes)?,
                Frame::Close(summary) => {
                    verify(summary.key == key, "a file has no name")?;
                    self.close(open.take(), summary, index)?;
                    seen.insert(key.clone());
                }
                Frame::End(count) => {
                    Frame::End(count).write(&mut nodes)?;
                    for (key, _) in index.0.extract_if(.., |key, _| !seen.contains(key)) {
                        fs::remove_file(self.file(&key))?;
                    }
                    return nodes.flush();
                }
                Frame::Total(_)
                | Frame::Begin(_)
                | Frame::Hashes(_)
                | Frame::Done(_)
                | Frame::Failed(_) => return Err(unexpected()),
            }
        }
    }

    fn open<'a>(
        &self,
        open: &'a mut Option<Open>,
        key: &str,
        index: &mut Index,
    ) -> io::Result<&'a mut Open> {
        if let Some(open) = open {
            return Ok(open);
        }
        let path = self.file(key);
        let Some(contents) = index.0.remove(key) else {
            if_present(fs::remove_file(&path))?;
            let (file, contents) = (create_private(&path)?, Contents::default());
            return Ok(open.insert(Open { file, contents }));
        };
        let file = File::options().write(true).open(&path)?;
        Ok(open.insert(Open { file, contents }))
    }

    /// Compares the hashes of a file with those that the source has computed.
    fn close(&self, mut open: Option<Open>, summary: Summary, index: &mut Index) -> io::Result<()> {
        let key = summary.key.clone();
        if index
            .0
            .get(&key)
            .is_none_or(|it| it.summary.size != summary.size)
        {
            self.open(&mut open, &key, index)?;
        }
        let mut contents = match open {
            Some(Open { file, mut contents }) => {
                file.set_len(summary.size)?;
                contents.summary.digest = blocks::digest(&contents.hashes);
                contents.summary.replica_stamp = Some(blocks::stamp(&file.metadata()?));
                contents
            }
            None => index.0.remove(&key).expect("a new file is open"),
        };
        verify(
            contents.summary.digest == summary.digest,
            "a file differs from its source",
        )?;
        let replica_stamp = contents.summary.replica_stamp;
        contents.summary = Summary {
            replica_stamp,
            ..summary
        };
        index.0.insert(key, contents);
        Ok(())
    }

    /// Turns a complete replica that is not pooled into the tree at `root`, durably. Without nodes, there is none.
    pub fn build(&self, root: &Path) -> io::Result<()> {
        remove_read_only_tree(root)?;
        let mut tree = VolumeWriter::new(root, root)?;
        let nodes = self.each_node(|node| {
            let source = self.file(&blocks::key(&node.path));
            tree.add(&node, |entry| entry.move_from(&source))
        })?;
        if nodes == 0 {
            fs::remove_dir(root)?;
            sync_folder(root.parent().unwrap_or(root))?;
        } else {
            tree.finish()?;
        }
        remove_read_only_tree(&self.0)
    }
}
