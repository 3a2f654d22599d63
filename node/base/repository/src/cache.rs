//! Keeps the descriptions of backups in memory, so that listing them again costs one request.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::Store;
use crate::format::Id;
use crate::limits::CACHED_DESCRIPTIONS;

/// A description is named by its hash and never changes, so one cache serves every target. It stays encrypted.
fn cache() -> MutexGuard<'static, BTreeMap<Id, Vec<u8>>> {
    static CACHE: Mutex<BTreeMap<Id, Vec<u8>>> = Mutex::new(BTreeMap::new());
    CACHE.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A store for readers. It cannot write, and does not notice damage to a description that it has read before.
#[derive(Debug)]
pub struct CachedReads(pub Arc<dyn Store>);

impl Store for CachedReads {
    fn get(&self, name: &str, range: Option<Range<usize>>) -> io::Result<Vec<u8>> {
        let id = name
            .rsplit_once("/snapshots/")
            .and_then(|it| Id::try_from(it.1.to_owned()).ok());
        if let Some(known) = id.and_then(|id| cache().get(&id).cloned()) {
            return Ok(known);
        }
        let bytes = self.0.get(name, range)?;
        if let Some(id) = id.filter(|it| *it == Id::of(&bytes)) {
            let mut all = cache();
            if all.len() >= CACHED_DESCRIPTIONS {
                all.pop_first();
            }
            all.insert(id, bytes.clone());
        }
        Ok(bytes)
    }

    fn put(&self, _: &str, _: &[u8]) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn delete(&self, _: &str) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn list(&self, directory: &str) -> io::Result<Vec<String>> {
        self.0.list(directory)
    }
}
