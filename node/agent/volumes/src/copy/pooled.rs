//! A replica in the form that snapshots use: a link to a pool, and a manifest.
//!
//! A pass writes to free pages, syncs them, and then replaces the manifest's root. A crash leaves the previous manifest.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;

use prost::Message as _;
use shoal_durable::{create_private, create_private_directory};
use shoal_file_tree::remove_read_only_tree;
use shoal_host::clock;
use xxhash_rust::xxh3::xxh3_128;

use super::blocks::{self, BLOCK, Contents, Hashes, Index};
use super::frame::{Frame, Summary, unexpected, verify};
use super::manifest::{Extent, Listing, Manifest, ROOT, Root};
use super::pool::{PAGE, POOL, Pool};
use super::replica::Meter;
use crate::limits;
use crate::tree::Node;

/// A regular file in a pool.
#[derive(Default)]
pub(super) struct Stored {
    /// It has no `source_stamp` unless it matches the blocks.
    pub summary: Summary,
    pub blocks: BTreeMap<u64, Extent>,
}

impl Stored {
    fn hashes(&self) -> Hashes {
        self.blocks
            .values()
            .map(|it| (it.number, it.checksum()))
            .collect()
    }
}

/// A manifest in memory.
#[derive(Default)]
pub(super) struct Pooled {
    /// Its chunks have been verified.
    root: Root,
    pub nodes: Vec<Node>,
    /// The regular files, by the hash of their path.
    pub files: BTreeMap<String, Stored>,
}

impl Pooled {
    /// Whether a replica has this form.
    pub fn is_at(directory: &Path) -> bool {
        directory.join(POOL).exists()
    }

    pub fn load(directory: &Path) -> io::Result<Pooled> {
        let (root, pool) = (Root::read(directory)?, File::open(directory.join(POOL))?);
        let mut manifest = Manifest::default();
        for chunk in &root.chunks {
            manifest.merge(&chunk.read(&pool)?[..])?;
        }
        let (mut extents, mut files) = (manifest.blocks.into_iter(), BTreeMap::new());
        for Listing { summary, blocks } in manifest.files {
            let own = extents.by_ref().take(blocks as usize);
            let blocks = own.map(|it| (it.number, it)).collect();
            files.insert(summary.key.clone(), Stored { summary, blocks });
        }
        Ok(Pooled {
            root,
            nodes: manifest.nodes,
            files,
        })
    }

    /// Creates the replica if it is missing, with the intact blocks of `latest`.
    pub fn prepare(directory: &Path, latest: Option<&Path>) -> io::Result<()> {
        let is_new = !Pooled::is_at(directory) || !directory.join(ROOT).exists();
        if is_new {
            remove_read_only_tree(directory)?;
            create_private_directory(directory)?;
            if let Some(latest) = latest.filter(|it| Pooled::is_at(it))
                && let Err(error) = share(latest, directory)
            {
                tracing::warn!(?latest, %error, "cannot reuse the blocks of a snapshot");
            }
            // A link to a shared pool must never be truncated.
            if !directory.join(POOL).try_exists()? {
                create_private(&directory.join(POOL))?;
            }
        }
        let mut pool = Pool::lock(directory)?;
        let is_clean = pool.is_clean()?;
        if is_clean && !is_new {
            return Ok(());
        }
        let mut pooled = Pooled::load(directory).unwrap_or_default();
        let budget = match is_clean {
            true => now()
                .abs_diff(pooled.root.scrubbed)
                .saturating_mul(limits::SCRUB_BYTES_PER_SECOND),
            false => u64::MAX,
        };
        let damaged = pooled.scrub(&pool.file, budget.max(limits::SCRUB_BYTES));
        if damaged > 0 {
            tracing::warn!(
                ?latest,
                damaged,
                "a snapshot has damaged blocks; copying them again"
            );
        }
        if let Err(error) = pooled.save(directory, &mut pool) {
            remove_read_only_tree(directory)?;
            return Err(error);
        }
        pool.mark_clean()
    }

    /// Reads the next `budget` bytes of blocks in rotation. Forgets the damaged ones, and returns their number.
    pub fn scrub(&mut self, pool: &File, mut budget: u64) -> usize {
        let mut extents: Vec<Extent> = self.extents().copied().collect();
        extents.sort_unstable_by_key(|it| it.offset.wrapping_sub(self.root.scrub_offset));
        let mut damaged = BTreeSet::new();
        for extent in extents {
            let Some(rest) = budget.checked_sub(extent.length.max(PAGE)) else {
                self.root.scrub_offset = extent.offset;
                break;
            };
            budget = rest;
            if extent.read(pool).is_err() {
                damaged.insert(extent.offset);
            }
        }
        for file in self.files.values_mut() {
            let before = file.blocks.len();
            file.blocks.retain(|_, it| !damaged.contains(&it.offset));
            if file.blocks.len() < before {
                file.summary.source_stamp = None;
            }
        }
        self.root.scrubbed = now();
        damaged.len()
    }

    fn extents(&self) -> impl Iterator<Item = &Extent> {
        self.files.values().flat_map(|it| it.blocks.values())
    }

    /// The disk space of its blocks.
    pub fn bytes(&self) -> u64 {
        self.extents()
            .map(|it| it.length.next_multiple_of(PAGE))
            .sum()
    }

    pub fn into_index(self) -> Index {
        let files = self.files.into_iter().map(|(key, file)| {
            let (hashes, summary) = (file.hashes(), file.summary);
            (key, Contents { summary, hashes })
        });
        Index(files.collect())
    }

    /// Applies the difference of a tree of about `bytes`, durably. After an error, what has arrived is kept.
    pub fn receive(
        directory: &Path,
        bytes: u64,
        from: &mut dyn Read,
        meter: &mut Meter,
    ) -> io::Result<()> {
        let mut pool = Pool::lock(directory)?;
        let (was_clean, mut pooled) = (
            pool.is_clean()?,
            Pooled::load(directory).unwrap_or_default(),
        );
        pool.budget.take(bytes.saturating_sub(pooled.bytes()))?;
        let applied = pooled.apply(&mut pool, from, meter);
        let saved = pooled.save(directory, &mut pool);
        if was_clean {
            pool.mark_clean()?;
        }
        saved.and(applied)
    }

    fn apply(&mut self, pool: &mut Pool, from: &mut dyn Read, meter: &mut Meter) -> io::Result<()> {
        let (mut key, mut nodes, mut closed) = (String::new(), Vec::new(), BTreeSet::new());
        let mut is_open = false;
        loop {
            match Frame::read(from)? {
                Frame::Node(node) => {
                    verify(!is_open, "a file is incomplete")?;
                    key = blocks::key(&node.path);
                    nodes.push(node);
                }
                Frame::Write(block) => {
                    verify(block.number < u64::MAX / BLOCK, "a file is too long")?;
                    let mut extent = pool.put(&block.data)?;
                    (extent.number, extent.has_holes) = (block.number, block.has_holes);
                    self.edit(&key).blocks.insert(block.number, extent);
                    is_open = true;
                    meter.progress.sent_bytes += extent.length;
                    meter.advance(extent.length)?;
                }
                Frame::Clear(number) => {
                    self.edit(&key).blocks.remove(&number);
                    is_open = true;
                }
                Frame::Skipped(bytes) => meter.advance(bytes)?,
                Frame::Close(summary) => {
                    verify(summary.key == key, "a file has no name")?;
                    let file = self.edit(&key);
                    verify(
                        blocks::digest(&file.hashes()) == summary.digest,
                        "a file differs from its source",
                    )?;
                    file.summary = summary;
                    closed.insert(key.clone());
                    is_open = false;
                }
                Frame::End(count) => {
                    verify(!is_open && count == nodes.len() as u64, "a file is missing")?;
                    self.files.retain(|key, _| closed.contains(key));
                    self.nodes = nodes;
                    return Ok(());
                }
                Frame::Total(_)
                | Frame::Begin(_)
                | Frame::Hashes(_)
                | Frame::Done(_)
                | Frame::Failed(_) => return Err(unexpected()),
            }
        }
    }

    fn edit(&mut self, key: &str) -> &mut Stored {
        let file = self.files.entry(key.to_owned()).or_default();
        key.clone_into(&mut file.summary.key);
        file.summary.source_stamp = None;
        file
    }

    /// Writes the chunks that have changed, and then the root.
    fn save(self, directory: &Path, pool: &mut Pool) -> io::Result<()> {
        let mut manifest = Manifest {
            nodes: self.nodes,
            ..Manifest::default()
        };
        for file in self.files.into_values() {
            let (summary, blocks) = (file.summary, file.blocks.len() as u64);
            manifest.files.push(Listing { summary, blocks });
            manifest.blocks.extend(file.blocks.into_values());
        }
        let mut root = self.root;
        let stored: BTreeMap<u128, Extent> = root
            .chunks
            .drain(..)
            .map(|it| (it.checksum(), it))
            .collect();
        for chunk in manifest.into_chunks() {
            root.chunks.push(match stored.get(&xxh3_128(&chunk)) {
                Some(extent) => *extent,
                None => pool.put(&chunk)?,
            });
        }
        pool.file.sync_all()?;
        root.write(directory)
    }
}

fn share(from: &Path, to: &Path) -> io::Result<()> {
    let _lock = Pool::lock(from)?;
    fs::hard_link(from.join(POOL), to.join(POOL))?;
    fs::hard_link(from.join(ROOT), to.join(ROOT))
}

fn now() -> i64 {
    clock::calendar().as_nanos() / 1_000_000_000
}
