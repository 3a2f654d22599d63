//! The trash on disk: one directory per entry, with `entry.json` and the volume's contents in `data`.
//!
//! An entry exists exactly while its `data` exists. Data enters and leaves by one rename, so after a
//! crash it is intact, in the trash or in its volume. A sweep removes directories without `data`.
//!
//! The contents of a volume on a PATH or MOUNT disk stay on that disk. The entry then has a link, `disk`, to the
//! directory that holds its `data`.

mod ages;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, DirBuilder, File};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use shoal_client::copy::Failure;
use shoal_client::trash::{Entry, Reason};
use shoal_file_tree::remove_tree;
use shoal_host::telemetry::metrics::{catalogue, counter, gauge};
use shoal_host::{clock, entropy};

use self::ages::Ages;
use crate::tree::if_present;
use crate::{KnownVolumes, archive, limits};

const RECORD: &str = "entry.json";
const DATA: &str = "data";
/// A link to the directory on another disk that holds [`DATA`] and [`SCRATCH`].
const DISK: &str = "disk";
/// Contents that are being deleted or received.
const SCRATCH: &str = "scratch";
/// Hexadecimal digits in an entry's id.
const ID_DIGITS: usize = 12;

/// Why an operation on the trash failed. No data was lost.
#[derive(Debug, thiserror::Error)]
pub enum TrashError {
    /// The id is unknown.
    #[error("trash entry {0} does not exist")]
    NotFound(String),
    /// Another operation has claimed the entry.
    #[error("trash entry {0} is being restored or purged; try again when that has finished")]
    Busy(String),
    /// A task uses the target volume, or the volume was destroyed during the restore.
    #[error("the target volume is in use or was destroyed; scale its service to 0 and try again")]
    TargetInUse,
    /// A disk or stream error.
    #[error("the trash operation failed: {0}")]
    Io(#[from] io::Error),
}

impl From<TrashError> for io::Error {
    fn from(error: TrashError) -> io::Error {
        match error {
            TrashError::Io(error) => error,
            TrashError::NotFound(_) => Failure::NotFound.error(error.to_string()),
            TrashError::Busy(_) | TrashError::TargetInUse => {
                Failure::Unavailable.error(error.to_string())
            }
        }
    }
}

/// Why an entry is purged: the `reason` label of the metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Purge {
    Requested,
    Expired,
    Pressure,
}

impl Purge {
    fn count(self, entries: u64) {
        let reason = match self {
            Purge::Requested => "requested",
            Purge::Expired => "expired",
            Purge::Pressure => "pressure",
        };
        counter(&catalogue::TRASH_PURGED, &[reason]).increment(entries);
    }
}

/// The trash of one agent. Clones share it. All methods block on the disk.
#[derive(Clone, Debug)]
pub struct Trash {
    root: PathBuf,
    /// Where new entries keep their contents, if not in `root`.
    disk: Option<PathBuf>,
    /// Records the volumes that [`Trash::replace`] fills.
    known: Option<KnownVolumes>,
    retention: Duration,
    /// The ids that have a [`Claim`].
    claimed: Arc<Mutex<BTreeSet<String>>>,
    /// Disk usage by id. The contents of an entry never change.
    sizes: Arc<Mutex<BTreeMap<String, u64>>>,
    ages: Arc<Mutex<Ages>>,
    /// Held during a [`Trash::put`], so that a listing that follows it includes the new entry.
    adding: Arc<Mutex<()>>,
}

/// Exclusive use of one directory of the trash. Sweeps skip it.
#[derive(Debug)]
pub struct Claim {
    trash: Trash,
    id: String,
}

impl Trash {
    /// The trash in `root`, which must be on the file system of the volumes. It is created on first use.
    pub fn new(root: PathBuf, retention: Duration) -> Trash {
        for reason in [Purge::Requested, Purge::Expired, Purge::Pressure] {
            reason.count(0);
        }
        counter(&catalogue::TRASH_RESTORED, &[]).increment(0);
        Trash {
            root,
            disk: None,
            known: None,
            retention,
            claimed: Arc::default(),
            sizes: Arc::default(),
            ages: Arc::default(),
            adding: Arc::default(),
        }
    }

    /// The same trash, which records each volume that it fills.
    #[must_use]
    pub fn recording(self, known: KnownVolumes) -> Trash {
        counter(&catalogue::MISSING_VOLUME_REFUSALS, &[]).increment(0);
        Trash {
            known: Some(known),
            ..self
        }
    }

    /// The same trash, whose new entries keep their contents in `disk`, a directory on another file system.
    #[must_use]
    pub fn on_disk(&self, disk: Option<PathBuf>) -> Trash {
        Trash {
            disk,
            ..self.clone()
        }
    }

    /// Moves a directory into the trash, durably, and returns the id of the new entry.
    ///
    /// # Errors
    /// Disk IO failed. The data is intact, in one of the two places.
    pub fn put(&self, directory: &Path, entry: Entry) -> io::Result<String> {
        self.put_as(None, directory, entry)
    }

    /// As [`Trash::put`]. The entry gets `id`, unless another has it.
    ///
    /// # Errors
    /// Disk IO failed. The data is intact, in one of the two places.
    pub fn put_as(&self, id: Option<String>, directory: &Path, entry: Entry) -> io::Result<String> {
        let _adding = lock(&self.adding);
        // Dropping a claim removes what an interrupted attempt left.
        let id = id.filter(|id| {
            self.claim_directory(id).map(drop).is_ok() && !self.root.join(id).exists()
        });
        let claim = self.create_as(id.unwrap_or_else(random_id))?;
        let entry = Entry {
            deleted: now(),
            ..entry
        };
        let mut record = File::create(claim.path(RECORD))?;
        record.write_all(&serde_json::to_vec(&entry)?)?;
        record.sync_all()?;
        sync_parent(&claim.path(RECORD))?;
        rename(directory, &claim.data())?;
        self.remaining(&claim.id);
        Ok(claim.id.clone())
    }

    /// Renames the directory `data` to `volume`. Existing contents become a new entry, described by `previous`, whose
    /// id is returned.
    ///
    /// # Errors
    /// Disk IO failed. Both contents are intact.
    pub fn replace(
        &self,
        volume: &Path,
        data: &Path,
        previous: Entry,
    ) -> io::Result<Option<String>> {
        // This comes first, so that a crash between the renames leaves a missing volume and not a new one.
        if let Some(known) = &self.known {
            known.record(volume)?;
        }
        let is_empty = if_present(fs::read_dir(volume))?.is_none_or(|mut it| it.next().is_none());
        let replaced = (!is_empty).then(|| self.put(volume, previous));
        let replaced = replaced.transpose()?;
        let mut builder = DirBuilder::new();
        builder.recursive(true).mode(0o755);
        let parent = volume.parent().unwrap_or(volume);
        builder.create(parent)?;
        // The data may hold setuid programs. The start of a task restores access if its user needs it.
        fs::set_permissions(parent, fs::Permissions::from_mode(0o700))?;
        shoal_durable::sync_path(parent)?;
        // A rename replaces an empty directory, and no other.
        rename(data, volume)?;
        Ok(replaced)
    }

    /// Claims a new, empty directory. Its [`Claim::scratch`] can receive an archive.
    ///
    /// # Errors
    /// Disk IO failed.
    pub fn create(&self) -> io::Result<Claim> {
        self.create_as(random_id())
    }

    fn create_as(&self, id: String) -> io::Result<Claim> {
        let claim = self.claim_directory(&id).map_err(io::Error::other)?;
        let mut builder = DirBuilder::new();
        builder.recursive(true).mode(0o755).create(&self.root)?;
        // The contents of an entry are private to the agent.
        builder.recursive(false).mode(0o700);
        builder.create(self.root.join(&id))?;
        sync_parent(&self.root)?;
        sync_parent(&self.root.join(&id))?;
        if let Some(disk) = &self.disk {
            builder.recursive(true).create(disk)?;
            sync_parent(disk)?;
            // The link comes first, so that a sweep finds whatever a crash leaves.
            symlink(disk.join(&id), claim.path(DISK))?;
            sync_parent(&claim.path(DISK))?;
            builder.recursive(false).create(disk.join(&id))?;
            sync_parent(&disk.join(&id))?;
        }
        Ok(claim)
    }

    /// Claims an entry.
    ///
    /// # Errors
    /// [`TrashError::NotFound`] or [`TrashError::Busy`].
    pub fn claim(&self, id: &str) -> Result<Claim, TrashError> {
        let claim = self.claim_directory(id)?;
        match claim.data().is_dir() {
            true => Ok(claim),
            false => Err(TrashError::NotFound(id.to_owned())),
        }
    }

    fn claim_directory(&self, id: &str) -> Result<Claim, TrashError> {
        let id = id.to_owned();
        if !is_id(&id) {
            return Err(TrashError::NotFound(id));
        }
        if !lock(&self.claimed).insert(id.clone()) {
            return Err(TrashError::Busy(id));
        }
        let trash = self.clone();
        Ok(Claim { trash, id })
    }

    /// All entries, oldest first.
    ///
    /// # Errors
    /// Disk IO failed.
    pub fn list(&self) -> io::Result<Vec<Entry>> {
        drop(lock(&self.adding));
        let ids = self.ids()?;
        let mut entries: Vec<_> = ids.iter().filter_map(|id| self.entry(id)).collect();
        entries.sort_by_key(|(entry, recorded)| (entry.deleted, *recorded));
        let entries: Vec<Entry> = entries.into_iter().map(|(entry, _)| entry).collect();
        lock(&self.sizes).retain(|id, _| ids.contains(id));
        lock(&self.ages).retain(&ids);
        let bytes: u64 = entries.iter().map(|entry| entry.size_bytes).sum();
        gauge(&catalogue::TRASH_ENTRIES, &[]).set(entries.len() as f64);
        gauge(&catalogue::TRASH_BYTES, &[]).set(bytes as f64);
        Ok(entries)
    }

    /// The directory on another disk that holds the contents of an entry, if there is one.
    fn remote(&self, id: &str) -> Option<PathBuf> {
        fs::read_link(self.root.join(id).join(DISK)).ok()
    }

    /// The directory that holds the contents of an entry.
    fn contents(&self, id: &str) -> PathBuf {
        self.remote(id).unwrap_or_else(|| self.root.join(id))
    }

    fn ids(&self) -> io::Result<BTreeSet<String>> {
        let names = if_present(fs::read_dir(&self.root))?.into_iter().flatten();
        let names = names.collect::<io::Result<Vec<_>>>()?;
        let names = names.iter().map(|name| name.file_name().into_string());
        Ok(names.flatten().filter(|name| is_id(name)).collect())
    }

    /// An entry, and the time of its directory, which orders the entries of one second.
    fn entry(&self, id: &str) -> Option<(Entry, (i64, i64))> {
        let directory = self.root.join(id);
        let data = Some(self.contents(id).join(DATA)).filter(|data| data.is_dir())?;
        let metadata = fs::metadata(&directory).ok()?;
        let record = fs::read(directory.join(RECORD)).unwrap_or_default();
        let record = serde_json::from_slice::<Entry>(&record).ok();
        // Data with a damaged record stays restorable, and may have diverged.
        let is_kept = record
            .as_ref()
            .is_none_or(|it| it.reason == Reason::Diverged);
        let entry = record.unwrap_or_else(|| Entry {
            deleted: u64::try_from(metadata.mtime()).unwrap_or(0),
            users: vec![String::new()],
            ..Entry::default()
        });
        let known = lock(&self.sizes).get(id).copied();
        let size_bytes = known.unwrap_or_else(|| disk_usage(&data));
        lock(&self.sizes).insert(id.to_owned(), size_bytes);
        let planned = entry.deleted.saturating_add(self.retention.as_secs());
        let actual = now().saturating_add(self.remaining(id).as_secs());
        // The expiry times differ after the agent was down or the clock has jumped.
        let is_on_plan = planned.abs_diff(actual) < limits::EXPIRY_SLACK.as_secs();
        let entry = Entry {
            id: id.to_owned(),
            size_bytes,
            expires: match is_kept {
                true => Entry::NEVER,
                false if is_on_plan => planned,
                false => actual,
            },
            ..entry
        };
        Some((entry, (metadata.mtime(), metadata.mtime_nsec())))
    }

    /// How much of its retention an entry has left.
    fn remaining(&self, id: &str) -> Duration {
        let age = lock(&self.ages).of(id, &self.root.join(id), self.retention);
        self.retention.saturating_sub(age)
    }

    /// Purges expired entries, and the oldest ones beyond [`limits::TRASH_ENTRIES`]. Low disk space triggers no purge.
    /// Diverged entries and those with a damaged record stay, and do not count towards the limit.
    ///
    /// # Errors
    /// The trash cannot be listed.
    pub fn sweep(&self) -> io::Result<()> {
        for id in self.ids()? {
            if !self.contents(&id).join(DATA).exists() {
                // Dropping a claim removes what a crash left.
                drop(self.claim_directory(&id));
            }
        }
        let mut entries = self.list()?;
        entries.retain(|entry| entry.expires != Entry::NEVER);
        for (position, entry) in entries.iter().enumerate() {
            let is_surplus = entries.len() - position > limits::TRASH_ENTRIES;
            let why = match self.remaining(&entry.id).is_zero() {
                true => Purge::Expired,
                false if is_surplus => Purge::Pressure,
                false => continue,
            };
            let (id, service, bytes) = (&entry.id, &entry.service, entry.size_bytes);
            let Ok(claim) = self.claim(id) else {
                continue;
            };
            match (claim.delete(why), why) {
                (Err(error), _) => tracing::warn!(id, %error, "cannot purge a trash entry"),
                (Ok(()), Purge::Pressure) => tracing::warn!(
                    id,
                    service,
                    bytes,
                    "purged a trash entry before its expiry because the trash has too many entries"
                ),
                (Ok(()), Purge::Expired | Purge::Requested) => {
                    tracing::info!(id, service, bytes, "purged an expired trash entry");
                }
            }
        }
        self.list().map(drop)
    }
}

impl Claim {
    /// The contents of the entry.
    pub fn data(&self) -> PathBuf {
        self.trash.contents(&self.id).join(DATA)
    }

    /// Whether the contents are on the disk that the claim's trash was [chosen for](Trash::on_disk).
    pub fn is_on_disk(&self) -> bool {
        self.trash.remote(&self.id) == self.trash.disk.as_ref().map(|disk| disk.join(&self.id))
    }

    /// Copies the contents to a new claim on that disk.
    ///
    /// # Errors
    /// Either disk fails or is full. The entry is unchanged.
    pub fn copy_to_disk(&self) -> io::Result<Claim> {
        let copy = self.trash.create()?;
        let (reader, writer) = io::pipe()?;
        thread::scope(|scope| {
            // An error truncates the archive, so unpacking fails.
            scope.spawn(|| archive::pack(&self.data(), writer));
            archive::unpack(reader, &copy.scratch())
        })?;
        Ok(copy)
    }

    /// A path for contents that are not an entry. They are removed with the claim.
    pub fn scratch(&self) -> PathBuf {
        self.trash.contents(&self.id).join(SCRATCH)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.trash.root.join(&self.id).join(name)
    }

    /// Deletes the entry permanently.
    ///
    /// # Errors
    /// Disk IO failed. A later sweep removes what is left.
    pub fn purge(self) -> io::Result<()> {
        self.delete(Purge::Requested)
    }

    fn delete(self, why: Purge) -> io::Result<()> {
        // A partly deleted entry must never look restorable.
        rename(&self.data(), &self.scratch())?;
        why.count(1);
        remove_tree(&self.scratch())
    }

    /// Makes the claimed contents the contents of a volume. Existing contents become a new entry,
    /// described by `previous`, whose id is returned.
    ///
    /// # Errors
    /// Disk IO failed. Both contents are intact, in the trash or in the volume.
    pub fn install(&self, volume: &Path, previous: Entry) -> io::Result<Option<String>> {
        let data = Some(self.data()).filter(|data| data.is_dir());
        let data = data.unwrap_or_else(|| self.scratch());
        let replaced = self.trash.replace(volume, &data, previous)?;
        counter(&catalogue::TRASH_RESTORED, &[]).increment(1);
        Ok(replaced)
    }

    /// Removes an entry that has no data.
    fn remove_remains(&self) -> io::Result<()> {
        if let Some(remote) = self.trash.remote(&self.id) {
            // Keeps the entry while its disk is not mounted, because the data may still be there.
            if !remote.parent().is_some_and(Path::is_dir) {
                return Ok(());
            }
            if remote.try_exists()? {
                remove_tree(&remote)?;
            }
        }
        remove_tree(&self.trash.root.join(&self.id))
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        let data = fs::symlink_metadata(self.data());
        if data.is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
            && let Err(error) = self.remove_remains()
        {
            tracing::warn!(id = self.id, %error, "cannot remove the remains of a trash entry");
        }
        lock(&self.trash.claimed).remove(&self.id);
    }
}

fn random_id() -> String {
    format!("{:032x}", entropy::bits())[..ID_DIGITS].to_owned()
}

pub(crate) fn is_id(text: &str) -> bool {
    text.len() == ID_DIGITS && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn now() -> u64 {
    u64::try_from(clock::calendar().as_nanos() / 1_000_000_000).unwrap_or(0)
}

pub(crate) fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    sync_parent(to)?;
    sync_parent(from)
}

fn sync_parent(path: &Path) -> io::Result<()> {
    File::open(path.parent().unwrap_or(path))?.sync_all()
}

/// Bytes allocated below a directory. Links are not followed, and what cannot be read counts as 0.
pub(crate) fn disk_usage(directory: &Path) -> u64 {
    let (mut bytes, mut linked) = (0, BTreeSet::new());
    let mut open = vec![directory.to_owned()];
    while let Some(directory) = open.pop() {
        for file in fs::read_dir(directory).into_iter().flatten().flatten() {
            let Ok(metadata) = file.metadata() else {
                continue;
            };
            if metadata.is_dir() {
                open.push(file.path());
            }
            if metadata.is_dir() || metadata.nlink() == 1 || linked.insert(metadata.ino()) {
                bytes += metadata.blocks() * 512;
            }
        }
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Disk {
        home: tempfile::TempDir,
        trash: Trash,
    }

    impl Disk {
        fn new() -> Disk {
            let home = tempfile::tempdir().unwrap();
            let trash = Trash::new(home.path().join("trash"), Duration::from_secs(100));
            Disk { home, trash }
        }

        fn volume(&self, name: &str) -> PathBuf {
            let volume = self.home.path().join(name);
            fs::create_dir(&volume).unwrap();
            fs::write(volume.join("file"), name).unwrap();
            volume
        }

        /// Adds an entry that is `age` seconds old.
        fn add(&self, name: &str, age: u64) -> String {
            let id = self.trash.put(&self.volume(name), of(name)).unwrap();
            let entry = Entry {
                deleted: now() - age,
                ..of(name)
            };
            let record = self.trash.root.join(&id).join(RECORD);
            fs::write(&record, serde_json::to_vec(&entry).unwrap()).unwrap();
            let millis = (age * 1_000).to_string();
            fs::write(record.with_file_name(ages::FILE), millis).unwrap();
            *lock(&self.trash.ages) = Ages::default();
            id
        }

        fn services(&self) -> Vec<String> {
            let entries = self.trash.list().unwrap().into_iter();
            entries.map(|entry| entry.service).collect()
        }
    }

    fn of(service: &str) -> Entry {
        Entry {
            service: service.to_owned(),
            ..Entry::default()
        }
    }

    #[test]
    fn a_restore_moves_the_previous_contents_to_the_trash() {
        let disk = Disk::new();
        let (id, volume) = (disk.add("old", 0), disk.volume("new"));
        let claim = disk.trash.claim(&id).unwrap();
        let replaced = claim.install(&volume, of("new")).unwrap().unwrap();
        drop(claim);
        assert_eq!(fs::read(volume.join("file")).unwrap(), b"old");
        assert_eq!(disk.services(), ["new"]);

        let claim = disk.trash.claim(&replaced).unwrap();
        let unused = disk.home.path().join("never/used");
        assert_eq!(claim.install(&unused, of("none")).unwrap(), None);
        drop(claim);
        assert_eq!(fs::read(unused.join("file")).unwrap(), b"new");
        assert!(disk.trash.ids().unwrap().is_empty());
    }

    #[test]
    fn a_sweep_purges_expired_entries_whatever_the_clock_says() {
        let disk = Disk::new();
        for (name, age) in [("b", 40), ("expired", 100), ("c", 30), ("a", 50)] {
            disk.add(name, age);
        }
        disk.trash.sweep().unwrap();
        assert_eq!(disk.services(), ["a", "b", "c"]);

        // As after a jump of the clock: deleted long ago, and in the trash for a moment.
        let id = disk.add("new", 400 * 86_400);
        fs::remove_file(disk.trash.root.join(id).join(ages::FILE)).unwrap();
        disk.trash.sweep().unwrap();
        assert_eq!(disk.services(), ["new", "a", "b", "c"]);
        assert!(disk.trash.list().unwrap()[0].expires > now());
    }

    #[test]
    fn a_claimed_entry_is_neither_swept_nor_claimed_again() {
        let disk = Disk::new();
        let id = disk.add("a", 200);
        let claim = disk.trash.claim(&id).unwrap();
        disk.trash.sweep().unwrap();
        assert!(matches!(disk.trash.claim(&id), Err(TrashError::Busy(_))));
        assert_eq!(disk.services(), ["a"]);
        claim.purge().unwrap();
        assert!(disk.trash.ids().unwrap().is_empty());
    }

    #[test]
    fn a_sweep_removes_what_a_crash_left_and_keeps_data_with_a_damaged_record() {
        let disk = Disk::new();
        let (half_purged, damaged) = (disk.add("a", 0), disk.add("b", 0));
        let half_purged = disk.trash.root.join(half_purged);
        fs::rename(half_purged.join(DATA), half_purged.join(SCRATCH)).unwrap();
        fs::write(disk.trash.root.join(&damaged).join(RECORD), "{").unwrap();
        assert_eq!(disk.services(), [""]);
        disk.trash.sweep().unwrap();
        assert_eq!(disk.trash.ids().unwrap(), BTreeSet::from([damaged]));
    }

    #[test]
    fn an_id_is_never_a_path() {
        let disk = Disk::new();
        disk.add("a", 0);
        let outside = disk.volume("elsewhere");
        for id in ["", ".", "..", "../elsewhere", "0123456789ab"] {
            let claimed = disk.trash.claim(id);
            assert!(matches!(claimed, Err(TrashError::NotFound(_))), "{id}");
        }
        assert!(outside.join("file").exists());
        assert_eq!(disk.services(), ["a"]);
    }

    #[test]
    fn contents_on_another_disk_stay_there() {
        let disk = Disk::new();
        let (other, away) = (disk.home.path().join("mnt"), disk.home.path().join("away"));
        let there = disk.trash.on_disk(Some(other.join("trash")));
        let id = there.put(&disk.volume("db"), of("db")).unwrap();
        let file = other.join("trash").join(&id).join("data/file");
        assert_eq!(fs::read(file).unwrap(), b"db");
        // Neither an unmounted disk nor a full root disk loses the entry.
        fs::rename(&other, &away).unwrap();
        disk.trash.sweep().unwrap();
        fs::rename(&away, &other).unwrap();
        disk.trash.sweep().unwrap();
        assert_eq!(disk.services(), ["db"]);

        assert!(there.claim(&id).unwrap().is_on_disk());
        let claim = disk.trash.claim(&id).unwrap();
        assert!(!claim.is_on_disk());
        let volume = disk.home.path().join("new");
        claim
            .copy_to_disk()
            .unwrap()
            .install(&volume, of("new"))
            .unwrap();
        assert_eq!(fs::read(volume.join("file")).unwrap(), b"db");
        claim.purge().unwrap();
        assert!(disk.trash.ids().unwrap().is_empty());
        assert_eq!(fs::read_dir(other.join("trash")).unwrap().count(), 0);
    }
}
