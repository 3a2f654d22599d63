//! Detects changes to what an agent reports about its volumes.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::SystemTime;

use shoal_volumes::KnownVolumes;

use crate::lock::lock;

/// The sources of an agent's inventory. Clones share them.
#[derive(Clone, Debug)]
pub struct InventorySources {
    directories: [PathBuf; 3],
    /// At most one for each series of the site.
    failures: Arc<Mutex<BTreeMap<String, String>>>,
}

/// Changes with the inventory. An agent that has never had one has the default.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InventoryStamp {
    modified: [Option<SystemTime>; 3],
    /// Why the latest scheduled snapshot failed, by series.
    pub failures: BTreeMap<String, String>,
}

impl InventorySources {
    pub(super) fn new(data: &Path) -> InventorySources {
        InventorySources {
            directories: ["volumes/snapshots", super::TRASH, KnownVolumes::DIRECTORY]
                .map(|it| data.join(it)),
            failures: Arc::default(),
        }
    }

    /// Sets or clears the error of the latest snapshot that the site's schedule took of a series.
    pub fn set_failure(&self, series: &str, error: Option<String>) {
        let mut failures = lock(&self.failures);
        match error {
            Some(error) => failures.insert(series.to_owned(), error),
            None => failures.remove(series),
        };
    }

    /// The current stamp. It costs three `stat` calls.
    pub fn stamp(&self) -> InventoryStamp {
        let modified = self
            .directories
            .each_ref()
            .map(|it| it.metadata().ok()?.modified().ok());
        let failures = lock(&self.failures).clone();
        InventoryStamp { modified, failures }
    }
}
