//! Retention, verification and repair.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::mem::take;

use crate::format::{Backup, Blob, File, Id, Kind};
use crate::limits::PACK_BYTES;
use crate::{Repository, pack};

impl Repository {
    /// Keeps the newest `keep(series)` backups of each series, and rewrites the packs that are mostly unused.
    ///
    /// # Errors
    /// The target's. No data is deleted while a remaining backup cannot be read.
    pub fn prune(mut self, keep: impl Fn(&str) -> usize) -> io::Result<()> {
        self.check_list()?;
        let (mut counts, mut kept) = (BTreeMap::new(), Vec::new());
        for (id, backup) in self.backups.iter().rev() {
            let count = counts.entry(&backup.series).or_insert(0);
            *count += 1;
            match *count > keep(&backup.series) {
                true => self.delete(&format!("snapshots/{id}"))?,
                false => kept.push(backup),
            }
        }
        if kept.len() == self.backups.len() {
            return Ok(());
        }
        let mut used = BTreeSet::new();
        for backup in kept {
            if used.insert((Kind::Tree, backup.tree)) {
                let chunks = self.files(backup)?.into_iter().flat_map(|it| it.content);
                used.extend(chunks.map(|id| (Kind::Data, id)));
            }
        }
        let mut sparse = BTreeSet::new();
        for (id, blobs) in &self.packs {
            let live = blobs.iter().filter(|it| used.contains(&it.key()));
            let size = blobs.iter().map(|it| it.length).sum();
            if live.map(|it| 2 * it.length).sum::<usize>() < size {
                sparse.insert(*id);
            }
        }
        self.rewrite(&sparse, Some(&used))
    }

    /// Reads every object, and describes the damage. It writes nothing.
    pub fn verify(&self) -> io::Result<Vec<String>> {
        let mut paths = self.damaged.clone();
        paths.extend(self.damaged_packs()?.into_iter().map(pack::path));
        let mut found = Vec::from_iter(paths.iter().map(|it| self.damage(it).to_string()));
        for backup @ Backup { series, time, .. } in self.backups() {
            if let Err(error) = self.check(backup) {
                found.push(format!(
                    "the backup of {series} at {time} is incomplete: {error}"
                ));
            }
        }
        Ok(found)
    }

    /// Checks that all chunks of a backup exist, without reading them.
    pub fn check(&self, backup: &Backup) -> io::Result<()> {
        self.files(backup)?
            .iter()
            .try_for_each(|it| self.chunks(it).map(drop))
    }

    /// Reads a stored file, and checks that its name is its hexadecimal SHA-256.
    pub fn check_digest(&self, file: &File) -> io::Result<()> {
        let mut digest = ring::digest::Context::new(&ring::digest::SHA256);
        for start in (0..file.size).step_by(PACK_BYTES) {
            digest.update(&self.read_range(file, start..start + PACK_BYTES as u64)?);
        }
        match hex::encode(digest.finish()) == file.name {
            true => Ok(()),
            false => Err(io::Error::other(format!(
                "the sender's copy of {} is damaged",
                file.name
            ))),
        }
    }

    /// Deletes damaged objects and keeps their intact chunks. The next backup uploads the others again.
    pub fn repair(mut self) -> io::Result<()> {
        for path in &self.damaged {
            if path == "config" {
                self.write_config()?;
            } else if self.key.decrypt(&self.get(path, None)?).is_err() {
                self.delete(path)?;
            }
        }
        self.rewrite(&self.damaged_packs()?, None)
    }

    fn damaged_packs(&self) -> io::Result<BTreeSet<Id>> {
        let mut damaged = BTreeSet::new();
        for (id, blobs) in &self.packs {
            let bytes = self.get(&pack::path(*id), None)?;
            let is_damaged = |it| pack::extract(&self.key, &bytes, 0, it).is_none();
            if Id::of(&bytes) != *id || blobs.iter().any(is_damaged) {
                damaged.insert(*id);
            }
        }
        Ok(damaged)
    }

    /// Replaces packs and the index. It keeps the `used` blobs, or else all that are intact.
    fn rewrite(
        &mut self,
        old: &BTreeSet<Id>,
        used: Option<&BTreeSet<(Kind, Id)>>,
    ) -> io::Result<()> {
        let removed = Vec::from_iter(self.packs.extract_if(.., |id, _| old.contains(id)));
        self.blobs.clear();
        for (id, blobs) in take(&mut self.packs) {
            self.insert(id, blobs);
        }
        for (id, mut blobs) in removed {
            blobs.retain(|it: &Blob| used.is_none_or(|used| used.contains(&it.key())));
            if blobs.is_empty() {
                continue;
            }
            let bytes = self.get(&pack::path(id), None)?;
            for blob in blobs {
                match pack::extract(&self.key, &bytes, 0, &blob) {
                    Some(plain) => _ = self.add(blob.kind, &plain)?,
                    None if used.is_some() => return Err(self.damage(&pack::path(id))),
                    None => {}
                }
            }
        }
        let indexes = take(&mut self.indexes);
        self.unindexed = self.packs.keys().copied().collect();
        self.write_index()?;
        let is_known = |id: &Id| self.backups.iter().any(|it| it.0 == *id);
        if !self.list("snapshots")?.iter().all(is_known) {
            return Err(io::Error::other(
                "another cluster or program writes to the target",
            ));
        }
        indexes
            .iter()
            .try_for_each(|id| self.delete(&format!("index/{id}")))?;
        old.iter().try_for_each(|id| self.delete(&pack::path(*id)))
    }
}
