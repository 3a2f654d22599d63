//! Lists the entries of a local directory whose edits can be sent. Replacing some files of a database would corrupt it.

use std::path::{MAIN_SEPARATOR, Path};
use std::{fs, io};

use shoal_client::limits::{SYNC_BYTES, SYNC_ENTRIES, SYNC_PATH_BYTES};
use shoal_client::sync::Listing;

use super::fingerprint::of_local;

/// A directory that has one of these paths belongs to a database server.
const DATABASE_MARKERS: &str = "PG_VERSION ibdata1 aria_log_control mysql.ibd WiredTiger dump.rdb appendonly.aof appendonlydir member/wal CURRENT KEYREGISTRY chunks_head influxd.bolt node.lock meta.properties commitlog mnesia preprocessed_configs master.mdf _dbs.couch";
/// The extensions of databases in one file. Their journals append a suffix such as `-wal`.
const DATABASE_EXTENSIONS: &str = "aof bolt db db3 duckdb mdb rdb sqlite sqlite3 wal";

/// The state of a local directory.
#[derive(Debug, Default)]
pub struct Scan {
    /// The entries whose edits can be sent.
    pub files: Listing,
    /// The other paths, each with the reason. An empty path is the root.
    pub skipped: Vec<(String, String)>,
}

impl Scan {
    /// Reads all files below `root`, except `.git`.
    pub fn of(root: &Path) -> Scan {
        let (mut scan, mut next, mut bytes) = (Scan::default(), vec![String::new()], 0);
        let mut entries = Vec::new();
        while let Some(name) = next.pop() {
            bytes += name.len();
            if entries.len() + next.len() >= SYNC_ENTRIES || bytes > SYNC_PATH_BYTES {
                let why = format!(
                    "more than {SYNC_ENTRIES} entries, or {} MiB of paths",
                    SYNC_PATH_BYTES >> 20
                );
                return Scan {
                    files: Listing::new(),
                    skipped: vec![(String::new(), why)],
                };
            }
            match visit(root, &name, &mut next) {
                Ok(size) => entries.extend((!name.is_empty()).then_some((size, name))),
                Err(why) => scan.skipped.push((name, why)),
            }
        }
        entries.sort();
        let mut total = 0;
        for (size, name) in entries {
            total = size.saturating_add(total);
            let found = match total > SYNC_BYTES {
                true => Err(format!(
                    "beyond the {} GiB that are compared",
                    SYNC_BYTES >> 30
                )),
                false => of_local(&root.join(&name)).map_err(unreadable),
            };
            match found {
                Ok(found) => _ = scan.files.insert(name, found),
                Err(why) => scan.skipped.push((name, why)),
            }
        }
        scan.skipped.sort();
        scan
    }

    /// Reads one file, as the only entry of its directory.
    pub fn of_file(path: &Path) -> Scan {
        let name = path
            .file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .into_owned();
        let found = match path {
            _ if is_database(path) => Err("a database".to_owned()),
            _ if path.is_symlink() => Err("a symbolic link".to_owned()),
            _ => of_local(path).map_err(unreadable),
        };
        let mut scan = Scan::default();
        match found {
            Ok(found) => _ = scan.files.insert(name, found),
            Err(why) => scan.skipped.push((name, why)),
        }
        scan
    }

    /// Whether a path is at or below a skipped one.
    pub fn skips(&self, path: &str) -> bool {
        self.skipped
            .iter()
            .any(|it| Path::new(path).starts_with(&it.0))
    }
}

fn unreadable(error: io::Error) -> String {
    format!("unreadable: {error}")
}

/// Returns the size of an entry, and adds the children of a directory to `next`.
fn visit(root: &Path, name: &str, next: &mut Vec<String>) -> Result<u64, String> {
    let path = root.join(name);
    match fs::symlink_metadata(&path).map_err(unreadable)? {
        _ if is_database(&path) => Err("a database".to_owned()),
        it if it.is_file() || it.is_symlink() => Ok(it.len()),
        it if it.is_dir() => {
            for entry in fs::read_dir(&path).map_err(unreadable)? {
                let child = entry.map_err(unreadable)?.file_name();
                if child != ".git" {
                    let path = Path::new(name).join(child);
                    next.push(path.to_string_lossy().replace(MAIN_SEPARATOR, "/"));
                }
            }
            Ok(0)
        }
        _ => Err("not a regular file".to_owned()),
    }
}

fn is_database(path: &Path) -> bool {
    if path.is_dir() {
        return DATABASE_MARKERS.split(' ').any(|it| path.join(it).exists());
    }
    let extension = path
        .extension()
        .and_then(|it| it.to_str()?.split('-').next());
    DATABASE_EXTENSIONS
        .split(' ')
        .any(|it| Some(it) == extension)
}
