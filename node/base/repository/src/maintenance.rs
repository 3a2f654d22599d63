//! Retention, verification and repair.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::mem::take;

use crate::format::{Backup, Blob, File, Id, Kind, TreeReferences};
use crate::limits::PACK_BYTES;
use crate::{Repository, Retention, pack};

impl Repository {
    /// Deletes the backups that the retention of their series does not keep, and rewrites the packs that are mostly unused.
    ///
    /// With `needs_space`, it deletes before it writes, and the chunks of interrupted uploads go even if no backup does.
    /// Returns whether it has deleted anything.
    ///
    /// # Errors
    /// The target's. No data is deleted while a remaining backup cannot be read.
    pub fn prune(
        mut self,
        retention: impl Fn(&str) -> Retention,
        needs_space: bool,
    ) -> io::Result<bool> {
        self.check_list()?;
        let expired = self.expired(retention);
        if expired.is_empty() && !needs_space && !self.has_stale_index {
            return Ok(false);
        }
        for id in &expired {
            self.delete(&format!("snapshots/{id}"))?;
        }
        self.backups.retain(|it| !expired.contains(&it.id));
        let used = self.used_blobs()?;
        let (mut sparse, mut unused) = (BTreeSet::new(), BTreeSet::new());
        for (id, blobs) in &self.packs {
            let live = blobs.iter().filter(|it| used.contains(&it.key()));
            let live: usize = live.map(|it| it.length).sum();
            if 2 * live < blobs.iter().map(|it| it.length).sum() {
                sparse.insert(*id);
                unused.extend((live == 0).then_some(*id));
            }
        }
        if expired.is_empty() && sparse.is_empty() && !self.has_stale_index {
            return Ok(false);
        }
        // Free space for the rewrite first. This is safe because an index may list missing packs.
        if needs_space {
            self.check_sole_writer()?;
            unused
                .iter()
                .try_for_each(|id| self.delete(&pack::path(*id)))?;
        }
        self.rewrite(&sparse, Some(&used)).map(|()| true)
    }

    fn expired(&self, retention: impl Fn(&str) -> Retention) -> BTreeSet<Id> {
        let mut by_series = BTreeMap::<&str, Vec<_>>::new();
        for backup in self.backups().filter(|it| !it.is_foreign) {
            by_series.entry(&backup.series).or_default().push(backup);
        }
        let all = by_series.into_iter().flat_map(|(series, backups)| {
            let times = Vec::from_iter(backups.iter().map(|it| it.moment.steady));
            backups.into_iter().zip(retention(series).select(&times))
        });
        all.filter(|(_, stays)| !stays).map(|it| it.0.id).collect()
    }

    fn used_blobs(&self) -> io::Result<BTreeSet<(Kind, Id)>> {
        let mut open = Vec::from_iter(self.backups().map(|it| it.tree));
        let mut used = BTreeSet::new();
        while let Some(tree) = open.pop() {
            if used.insert((Kind::Tree, tree)) {
                for node in self.tree::<TreeReferences>(tree)?.nodes {
                    used.extend(
                        node.content
                            .into_iter()
                            .flatten()
                            .map(|id| (Kind::Data, id)),
                    );
                    open.extend(node.subtree);
                }
            }
        }
        Ok(used)
    }

    fn check_sole_writer(&self) -> io::Result<()> {
        let known = BTreeSet::from_iter(self.backups().map(|it| it.id));
        match self.list("snapshots")?.is_subset(&known) {
            true => Ok(()),
            false => Err(io::Error::other(
                "another cluster or program writes to the target",
            )),
        }
    }

    /// Reads every object, and describes the damage. It writes nothing.
    pub fn verify(&self) -> io::Result<Vec<String>> {
        let mut paths = self.damaged.clone();
        paths.extend(self.damaged_packs()?.into_iter().map(pack::path));
        let mut found = Vec::from_iter(paths.iter().map(|it| self.damage(it).to_string()));
        // A backup that restic has taken by itself has no note, and may have directories.
        let own = self
            .backups()
            .filter(|it| !it.is_foreign || !it.note.is_empty());
        for backup @ Backup { series, time, .. } in own.map(|it| &**it) {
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

    /// Rewrites the packs in `old`, and the index. It keeps the `used` blobs, or all intact blobs
    /// if `used` is `None`.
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
        self.check_sole_writer()?;
        indexes
            .iter()
            .try_for_each(|id| self.delete(&format!("index/{id}")))?;
        old.iter().try_for_each(|id| self.delete(&pack::path(*id)))
    }
}
