//! Hashes each bundle of a Compose project once, although a command translates the project several times.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

type Id = Result<String, String>;

/// The cached id of each local path and bundle name: at most one entry for each mount.
static IDS: Mutex<BTreeMap<(PathBuf, String), Id>> = Mutex::new(BTreeMap::new());

/// The id of a local path as the bundle with this name.
pub(super) fn identify(path: &Path, name: &str) -> Id {
    let hash = || shoal_transfer::bundle::identify(name, path).map_err(|it| it.to_string());
    let mut ids = IDS.lock().unwrap_or_else(PoisonError::into_inner);
    ids.entry((path.to_owned(), name.to_owned()))
        .or_insert_with(hash)
        .clone()
}
