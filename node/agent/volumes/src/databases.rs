//! Finds the named volumes that hold the files of a database, which a second server would corrupt.
//!
//! Tasks control the contents, so a scan is bounded, follows no link and reads only regular files.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ffi::CString;
use std::fs::File;
use std::io::Read as _;
use std::os::fd::{AsFd, AsRawFd as _, OwnedFd};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Instant;

use rustix::fs::{AtFlags, CWD, Dir, FileType, Mode, OFlags, openat, statat};

use crate::limits::{
    DATABASE_DEPTH, DATABASE_DIRECTORY_ENTRIES, DATABASE_ENTRIES, DATABASE_HEADERS,
    DATABASE_PAUSE_MAX, DATABASE_PAUSE_MIN,
};

/// Each engine with names that are all in one of its directories. A name that ends with `*` is a prefix.
const MARKERS: &[(&str, &[&str])] = &[
    ("PostgreSQL", &["PG_VERSION"]),
    ("MariaDB", &["aria_log_control"]),
    ("MySQL", &["ibdata1"]),
    ("MySQL", &["mysql.ibd"]),
    ("SQL Server", &["master.mdf"]),
    ("MongoDB", &["WiredTiger"]),
    ("MongoDB", &["mongod.lock"]),
    ("Redis", &["dump.rdb"]),
    ("Redis", &["appendonly.aof*"]),
    ("etcd", &["snap", "wal"]),
    ("CockroachDB", &["COCKROACHDB_VERSION"]),
    ("RocksDB", &["CURRENT", "MANIFEST-*", "OPTIONS-*"]),
    ("LevelDB", &["CURRENT", "MANIFEST-*"]),
    ("Badger", &["KEYREGISTRY", "MANIFEST"]),
    ("LMDB", &["data.mdb", "lock.mdb"]),
    ("Elasticsearch", &["node.lock", "_state"]),
    ("Prometheus", &["chunks_head", "wal"]),
    ("InfluxDB", &["influxd.bolt"]),
    ("InfluxDB", &["data", "meta", "wal"]),
    ("ClickHouse", &["metadata", "store", "uuid"]),
    ("Cassandra", &["commitlog", "saved_caches"]),
    ("CouchDB", &["_dbs.couch"]),
    ("Neo4j", &["neostore*"]),
    ("Kafka", &["meta.properties", ".lock"]),
    ("RabbitMQ", &["mnesia"]),
];

/// The engines whose files have any name, each with the offset and the bytes of its signature.
const SIGNATURES: &[(&str, usize, &[u8])] = &[
    ("SQLite", 0, b"SQLite format 3\0"),
    ("DuckDB", 8, b"DUCK"),
    ("bbolt", 16, &0xED0C_DAED_u32.to_ne_bytes()),
];
/// The files of these engines consist of whole pages, whose sizes are multiples of this.
const PAGE_BYTES: i64 = 512;

/// The databases in an agent's named volumes. A volume is scanned often after its tasks have changed, and then ever
/// more rarely.
#[derive(Debug)]
pub struct Databases {
    root: PathBuf,
    /// By the volume's full name.
    volumes: BTreeMap<String, Watched>,
}

#[derive(Debug)]
struct Watched {
    engine: Option<&'static str>,
    /// When one of its tasks last changed.
    active: Instant,
    due: Instant,
}

impl Databases {
    /// `root` is the directory of the named volumes. It may not exist yet.
    pub fn new(root: PathBuf) -> Databases {
        Databases {
            root,
            volumes: BTreeMap::new(),
        }
    }

    /// Scans the volumes that are new or due, and the `active` ones, whose tasks have changed. It blocks on the disk.
    pub fn refresh(&mut self, now: Instant, active: &BTreeSet<String>) {
        let mut known = std::mem::take(&mut self.volumes);
        for entry in self.root.read_dir().into_iter().flatten().flatten() {
            let name = format!("/{}", entry.file_name().to_string_lossy().replace('+', "/"));
            let old = known.remove(&name).filter(|_| !active.contains(&name));
            let mut own = old.unwrap_or(Watched {
                engine: None,
                active: now,
                due: now,
            });
            if own.due <= now {
                // The volume's directory has one subdirectory for each of its copies.
                let mut copies = entry.path().read_dir().into_iter().flatten().flatten();
                own.engine = copies.find_map(|it| engine_in(&it.path()));
                let pause = match own.engine {
                    Some(_) => DATABASE_PAUSE_MAX,
                    None => (now - own.active) / 4,
                };
                own.due = now + pause.clamp(DATABASE_PAUSE_MIN, DATABASE_PAUSE_MAX);
            }
            self.volumes.insert(name, own);
        }
    }

    /// When the next scan is due.
    pub fn next_deadline(&self) -> Option<Instant> {
        self.volumes.values().map(|it| it.due).min()
    }

    /// The full name of each volume with a database, and its engine.
    pub fn found(&self) -> impl Iterator<Item = (&str, &'static str)> {
        let all = self.volumes.iter();
        all.filter_map(|(name, it)| Some((name.as_str(), it.engine?)))
    }
}

/// The engine whose files are in a tree. The search is breadth-first, and names take precedence over signatures.
fn engine_in(root: &Path) -> Option<&'static str> {
    let top = Rc::new(open_directory(CWD, root)?);
    let mut pending = VecDeque::from([(top, c".".to_owned(), 0)]);
    let (mut entries, mut headers, mut signed) = (DATABASE_ENTRIES, DATABASE_HEADERS, None);
    while let Some((parent, name, depth)) = pending.pop_front().filter(|_| entries > 0) {
        let Some(directory) = open_directory(&*parent, &name).map(Rc::new) else {
            continue;
        };
        let listed = Dir::read_from(&*directory).into_iter().flatten();
        let names = listed
            .map_while(Result::ok)
            .map(|it| it.file_name().to_owned());
        let names = names.filter(|it| !matches!(it.to_bytes(), b"." | b".."));
        let names = Vec::from_iter(names.take(entries.min(DATABASE_DIRECTORY_ENTRIES)));
        entries -= names.len();
        let mut markers = MARKERS.iter();
        if let Some((engine, _)) = markers.find(|it| it.1.iter().all(|it| has(&names, it))) {
            return Some(engine);
        }
        for name in names {
            let Ok(stat) = statat(&*directory, &name, AtFlags::SYMLINK_NOFOLLOW) else {
                continue;
            };
            let kind = FileType::from_raw_mode(stat.st_mode);
            let has_pages = stat.st_size > 0 && stat.st_size % PAGE_BYTES == 0;
            if kind == FileType::Directory && depth < DATABASE_DEPTH {
                pending.push_back((Rc::clone(&directory), name, depth + 1));
            } else if kind == FileType::RegularFile && has_pages && headers > 0 {
                headers -= 1;
                signed = signed.or_else(|| signature(&directory, &name));
            }
        }
    }
    signed
}

fn has(names: &[CString], marker: &str) -> bool {
    names.iter().any(|name| match marker.strip_suffix('*') {
        Some(prefix) => name.to_bytes().starts_with(prefix.as_bytes()),
        None => name.to_bytes() == marker.as_bytes(),
    })
}

fn open_directory(parent: impl AsFd, name: impl rustix::path::Arg) -> Option<OwnedFd> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    openat(parent, name, flags, Mode::empty()).ok()
}

fn signature(directory: &OwnedFd, name: &CString) -> Option<&'static str> {
    // A task may have replaced the file with a FIFO or a device, which `O_PATH` does not open.
    let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let pinned = File::from(openat(directory, name, flags, Mode::empty()).ok()?);
    pinned.metadata().ok().filter(|it| it.is_file())?;
    let path = format!("/proc/self/fd/{}", pinned.as_raw_fd());
    // A blocking open would wait for a task's lease on the file.
    let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let mut header = [0; 32];
    let mut file = File::from(openat(CWD, path, flags, Mode::empty()).ok()?);
    file.read_exact(&mut header).ok()?;
    let mut all = SIGNATURES.iter();
    all.find(|(_, at, bytes)| header[*at..].starts_with(bytes))
        .map(|it| it.0)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::time::Duration;

    use super::*;

    fn write(root: &Path, path: &str, header: &[u8]) {
        let (path, mut page) = (root.join(path), header.to_vec());
        page.resize(4096, 0);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, page).unwrap();
    }

    #[test]
    fn engines_are_known_by_their_names_and_signatures() {
        let cases: [(&[&str], _); 7] = [
            (&["18/docker/PG_VERSION"], Some("PostgreSQL")),
            (&["ibdata1", "aria_log_control"], Some("MariaDB")),
            (&["appendonlydir/appendonly.aof.manifest"], Some("Redis")),
            (&["member/snap/db", "member/wal/0.wal"], Some("etcd")),
            (&["db/CURRENT", "db/MANIFEST-000004"], Some("LevelDB")),
            (&["CURRENT", "uploads/notes.db", "wal/1"], None),
            (&["1/2/3/4/5/PG_VERSION"], None),
        ];
        for (paths, engine) in cases {
            let root = tempfile::tempdir().unwrap();
            paths.iter().for_each(|it| write(root.path(), it, b"text"));
            assert_eq!(engine_in(root.path()), engine, "{paths:?}");
            write(root.path(), "app/state", b"SQLite format 3\0");
            assert_eq!(engine_in(root.path()), engine.or(Some("SQLite")));
        }
    }

    #[test]
    fn links_and_fifos_are_not_opened() {
        let [root, outside] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        write(outside.path(), "PG_VERSION", b"SQLite format 3\0");
        let (file, fifo) = (outside.path().join("PG_VERSION"), root.path().join("fifo"));
        std::os::unix::fs::symlink(outside.path(), root.path().join("directory")).unwrap();
        std::os::unix::fs::symlink(file, root.path().join("file")).unwrap();
        rustix::fs::mknodat(CWD, &fifo, FileType::Fifo, Mode::RWXU, 0).unwrap();
        assert_eq!(engine_in(root.path()), None);
        let directory = open_directory(CWD, root.path()).unwrap();
        for name in [c"fifo", c"file"] {
            assert_eq!(signature(&directory, &name.to_owned()), None);
        }
    }

    #[test]
    fn scans_back_off_until_a_task_changes() {
        let (root, start) = (tempfile::tempdir().unwrap(), Instant::now());
        write(root.path(), "shop+db/7/rows", b"text");
        let (mut all, none) = (Databases::new(root.path().to_owned()), BTreeSet::new());
        let (mut now, mut scans) = (start, 0);
        while now < start + Duration::from_secs(3600) {
            all.refresh(now, &none);
            (now, scans) = (all.next_deadline().unwrap(), scans + 1);
        }
        assert!((20..50).contains(&scans), "{scans}");
        write(root.path(), "shop+db/7/PG_VERSION", b"17");
        now -= Duration::from_secs(1);
        all.refresh(now, &none);
        assert_eq!(all.found().count(), 0);
        all.refresh(now, &BTreeSet::from(["/shop/db".to_owned()]));
        assert_eq!(Vec::from_iter(all.found()), [("/shop/db", "PostgreSQL")]);
        fs::remove_dir_all(root.path().join("shop+db")).unwrap();
        all.refresh(now, &none);
        assert_eq!((all.found().count(), all.next_deadline()), (0, None));
    }
}
