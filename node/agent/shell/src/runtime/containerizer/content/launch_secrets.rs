//! The secrets with which each running process started. Its checks, its hook and `exec` get the same values.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard};

use shoal_api::TaskKey;

use crate::lock::lock;

/// The secrets of one task.
#[derive(Default)]
pub struct SecretValues {
    /// Its secret variables.
    pub variables: Vec<(String, String)>,
    /// The values of all its secrets, for redaction.
    pub values: Vec<Vec<u8>>,
}

/// At most one entry for each task with a process. It is only in memory.
#[derive(Default)]
pub struct LaunchSecrets(Mutex<BTreeMap<TaskKey, Arc<SecretValues>>>);

impl LaunchSecrets {
    pub fn lock(&self) -> MutexGuard<'_, BTreeMap<TaskKey, Arc<SecretValues>>> {
        lock(&self.0)
    }
}

impl fmt::Debug for LaunchSecrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("LaunchSecrets")
    }
}
