//! Opens, reads and appends to one repository.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read as _, Seek as _, SeekFrom, Write};
use std::ops::Range;
use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::catalog::{self, Description, Moment, OwnDescription, StoredBackup};
use crate::crypto::{Key, password, random};
use crate::format::{Backup, Blob, DatedFile, DatedTree, File, Id, Index, IndexedPack, Kind, Tree};
use crate::limits::{INDEX_PACKS, PACK_BYTES};
use crate::pack::{self, Pack};
use crate::store::{Store, if_present};

/// A repository, with its index in memory.
///
/// Invariants:
/// - Packs are stored before their index, and that before the backup. Deletions have the opposite order, except
///   that a full target loses its unused packs before their index.
/// - The index is only a cache. A pack that it lacks is read at the start, so an interrupted upload resumes.
#[derive(Debug)]
pub struct Repository {
    store: Arc<dyn Store>,
    name: String,
    pub(crate) key: Key,
    /// A pack with a damaged header has no blobs.
    pub(crate) packs: BTreeMap<Id, Vec<Blob>>,
    pub(crate) blobs: BTreeMap<(Kind, Id), (Id, Blob)>,
    pub(crate) indexes: BTreeSet<Id>,
    pub(crate) unindexed: BTreeSet<Id>,
    /// Whether an index lists a pack that does not exist.
    pub(crate) has_stale_index: bool,
    /// Oldest first.
    pub(crate) backups: Vec<StoredBackup>,
    /// The objects other than packs that cannot be decoded.
    pub(crate) damaged: Vec<String>,
    pending: Pack,
}

impl Repository {
    /// Opens the repository in the directory `name`, or creates it. Its key derives from `secret` and `name`.
    pub fn create(store: &Arc<dyn Store>, name: &str, secret: &str) -> io::Result<Repository> {
        if let Some(existing) = if_present(Repository::open(store, name, secret))? {
            return Ok(existing);
        }
        let new = Repository::empty(store, name, secret);
        let file = new.key.file(&password(secret, name));
        new.put(&format!("keys/{}", Id::of(&file)), &file)?;
        new.write_config()?;
        Ok(new)
    }

    /// Opens a repository without writing. Only a missing repository is `NotFound`.
    pub fn open(store: &Arc<dyn Store>, name: &str, secret: &str) -> io::Result<Repository> {
        let mut it = Repository::browse(store, name, secret)?;
        it.load_index()?;
        Ok(it)
    }

    /// Reads only the list of backups. Their files need [`Repository::load_index`].
    pub fn browse(store: &Arc<dyn Store>, name: &str, secret: &str) -> io::Result<Repository> {
        let mut it = Repository::empty(store, name, secret);
        let config = if_present(store.get(&format!("{name}/config"), None))?;
        for id in it.list("snapshots")? {
            let backup = it.load(format!("snapshots/{id}"))?;
            it.backups
                .extend(backup.map(|own| StoredBackup::new(id, own)));
        }
        catalog::arrange(&mut it.backups);
        if config.is_none() && it.backups.is_empty() && it.damaged.is_empty() {
            return Err(io::Error::new(
                io::ErrorKind::NotFound,
                format!("the target has no repository `{name}`"),
            ));
        }
        if config.is_none_or(|config| it.key.decrypt(&config).is_err()) {
            if it.backups.is_empty() {
                return Err(io::Error::other(format!(
                    "repository `{name}` belongs to another recovery key"
                )));
            }
            it.damaged.push("config".to_owned());
        }
        Ok(it)
    }

    /// Completes [`Repository::browse`]. Call it once.
    pub fn load_index(&mut self) -> io::Result<()> {
        (self.indexes, self.unindexed) = (self.list("index")?, self.list("data")?);
        for id in self.indexes.clone() {
            let index = self.load::<Index>(format!("index/{id}"))?;
            for pack in index.into_iter().flat_map(|index| index.packs) {
                if self.unindexed.remove(&pack.id) {
                    self.insert(pack.id, pack.blobs);
                }
                self.has_stale_index |= !self.packs.contains_key(&pack.id);
            }
        }
        for id in self.unindexed.clone() {
            let blobs = pack::header(&self.key, &self.get(&pack::path(id), None)?);
            self.insert(id, blobs.unwrap_or_default());
        }
        Ok(())
    }

    /// Its directory in the target.
    pub fn name(&self) -> &str {
        &self.name
    }

    fn empty(store: &Arc<dyn Store>, name: &str, secret: &str) -> Repository {
        Repository {
            store: Arc::clone(store),
            name: name.to_owned(),
            key: Key::of(&password(secret, name)),
            packs: BTreeMap::new(),
            blobs: BTreeMap::new(),
            indexes: BTreeSet::new(),
            unindexed: BTreeSet::new(),
            has_stale_index: false,
            backups: Vec::new(),
            damaged: Vec::new(),
            pending: Pack::default(),
        }
    }

    /// The backups, newest first.
    pub fn backups(&self) -> impl Iterator<Item = &StoredBackup> {
        self.backups.iter().rev()
    }

    /// Fails if [`Repository::backups`] omits a damaged backup, which may be the newest.
    pub fn check_list(&self) -> io::Result<()> {
        let damaged = self.damaged.iter().find(|it| it.starts_with("snapshots/"));
        damaged.map_or(Ok(()), |it| Err(self.damage(it)))
    }

    /// The files of a backup, in the order of their names.
    pub fn files(&self, backup: &Backup) -> io::Result<Vec<File>> {
        Ok(self.tree::<Tree>(backup.tree)?.nodes)
    }

    pub(crate) fn tree<T: DeserializeOwned>(&self, id: Id) -> io::Result<T> {
        let mut text = Vec::new();
        self.copy(&[self.locate(Kind::Tree, id)?], &mut text)?;
        Ok(serde_json::from_slice(&text)?)
    }

    /// Writes a file. Each chunk is verified first.
    pub fn read(&self, file: &File, out: &mut dyn Write) -> io::Result<()> {
        self.copy(&self.chunks(file)?, out)
    }

    /// A part of a file.
    pub fn read_range(&self, file: &File, range: Range<u64>) -> io::Result<Vec<u8>> {
        let (mut reader, mut bytes) = (self.reader(file)?, Vec::new());
        reader.seek(SeekFrom::Start(range.start))?;
        reader
            .take(range.end - range.start)
            .read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    /// Makes stored files a backup.
    pub fn commit(
        &mut self,
        series: &str,
        moment: Moment,
        note: Vec<u8>,
        mut nodes: Vec<File>,
    ) -> io::Result<()> {
        nodes.sort_by(|a, b| a.name.cmp(&b.name));
        let paths = nodes.iter().map(|it| format!("/{}", it.name)).collect();
        let time = jiff::Timestamp::from_second(moment.taken.cast_signed())
            .unwrap_or_default()
            .to_string();
        let dated = nodes.iter().map(|file| DatedFile {
            file,
            mtime: &time,
            atime: &time,
            ctime: &time,
        });
        let tree = serde_json::to_vec(&DatedTree {
            nodes: dated.collect(),
        })?;
        let tree = self.add(Kind::Tree, &tree)?;
        self.write_index()?;
        let sequence = self.backups().next().map_or(0, |it| it.sequence + 1);
        let backup = Backup {
            series: series.to_owned(),
            note,
            sequence,
            time,
            tree,
            paths,
        };
        let shoal_steady = Some(moment.steady);
        let own = OwnDescription {
            backup,
            shoal_steady,
        };
        let id = self.save("snapshots", &own)?;
        self.backups
            .push(StoredBackup::new(id, Description::Own(own)));
        Ok(())
    }

    pub(crate) fn add(&mut self, kind: Kind, plain: &[u8]) -> io::Result<Id> {
        let (key, pending) = ((kind, Id::of(plain)), &self.pending.blobs);
        if !self.blobs.contains_key(&key) && pending.iter().all(|it| it.key() != key) {
            // Restic keeps trees and data in separate packs.
            if self.pending.bytes.len() >= PACK_BYTES
                || pending.last().is_some_and(|it| it.kind != kind)
            {
                self.flush()?;
            }
            self.pending.add(&self.key, key, plain)?;
        }
        Ok(key.1)
    }

    pub(crate) fn flush(&mut self) -> io::Result<()> {
        let pack = std::mem::take(&mut self.pending);
        if !pack.blobs.is_empty() {
            let bytes = pack.finish(&self.key);
            let id = Id::of(&bytes);
            self.put(&pack::path(id), &bytes)?;
            self.insert(id, pack.blobs);
            self.unindexed.insert(id);
        }
        Ok(())
    }

    pub(crate) fn write_index(&mut self) -> io::Result<()> {
        self.flush()?;
        for ids in Vec::from_iter(&self.unindexed).chunks(INDEX_PACKS) {
            let packs = ids
                .iter()
                .map(|&&id| IndexedPack {
                    id,
                    blobs: self.packs[&id].clone(),
                })
                .collect();
            self.indexes.insert(self.save("index", &Index { packs })?);
        }
        self.unindexed.clear();
        Ok(())
    }

    pub(crate) fn write_config(&self) -> io::Result<()> {
        // Restic requires an irreducible polynomial, which only its own chunker uses.
        let config = serde_json::json!({"version": 2, "id": Id(random()), "chunker_polynomial": "25b468838dcb75"});
        self.put("config", &self.key.encrypt(config.to_string().as_bytes()))
    }

    pub(crate) fn insert(&mut self, pack: Id, blobs: Vec<Blob>) {
        self.blobs
            .extend(blobs.iter().map(|it| (it.key(), (pack, *it))));
        self.packs.insert(pack, blobs);
    }

    pub(crate) fn chunks(&self, file: &File) -> io::Result<Vec<(Id, Blob)>> {
        file.content
            .iter()
            .map(|id| self.locate(Kind::Data, *id))
            .collect()
    }

    fn locate(&self, kind: Kind, id: Id) -> io::Result<(Id, Blob)> {
        let missing = || io::Error::other(format!("repository `{}` lacks blob {id}", self.name));
        self.blobs.get(&(kind, id)).copied().ok_or_else(missing)
    }

    /// Adjacent blobs share a request.
    pub(crate) fn copy(&self, blobs: &[(Id, Blob)], out: &mut dyn Write) -> io::Result<()> {
        for run in blobs
            .chunk_by(|a, b| a.0 == b.0 && (a.1.end() == b.1.offset || a.1.offset == b.1.offset))
        {
            let (path, start) = (pack::path(run[0].0), run[0].1.offset);
            let bytes = self.get(&path, Some(start..run[run.len() - 1].1.end()))?;
            for (_, blob) in run {
                let plain = pack::extract(&self.key, &bytes, start, blob);
                out.write_all(&plain.ok_or_else(|| self.damage(&path))?)?;
            }
        }
        Ok(())
    }

    fn load<T: DeserializeOwned>(&mut self, path: String) -> io::Result<Option<T>> {
        let plain = self.key.decrypt(&self.get(&path, None)?);
        let text = plain.and_then(|plain| match plain.split_first() {
            Some((2, compressed)) => zstd::decode_all(compressed),
            Some(_) | None => Ok(plain),
        });
        let document = text.ok().and_then(|it| serde_json::from_slice(&it).ok());
        self.damaged.extend(document.is_none().then_some(path));
        Ok(document)
    }

    fn save(&self, directory: &str, document: &impl Serialize) -> io::Result<Id> {
        let compressed = zstd::bulk::compress(&serde_json::to_vec(document)?, 1)?;
        let bytes = self.key.encrypt(&[&[2], &compressed[..]].concat());
        let id = Id::of(&bytes);
        self.put(&format!("{directory}/{id}"), &bytes).map(|()| id)
    }

    pub(crate) fn damage(&self, path: &str) -> io::Error {
        io::Error::other(format!("{}/{path} is damaged", self.name))
    }

    pub(crate) fn list(&self, directory: &str) -> io::Result<BTreeSet<Id>> {
        let names = self
            .store
            .list(&format!("{}/{directory}", self.name))
            .map_err(io::Error::other)?;
        Ok(names
            .into_iter()
            .filter_map(|it| it.try_into().ok())
            .collect())
    }

    pub(crate) fn get(&self, path: &str, range: Option<Range<usize>>) -> io::Result<Vec<u8>> {
        self.store
            .get(&format!("{}/{path}", self.name), range)
            .map_err(io::Error::other)
    }

    fn put(&self, path: &str, bytes: &[u8]) -> io::Result<()> {
        self.store.put(&format!("{}/{path}", self.name), bytes)
    }

    pub(crate) fn delete(&self, path: &str) -> io::Result<()> {
        self.store.delete(&format!("{}/{path}", self.name))
    }
}
