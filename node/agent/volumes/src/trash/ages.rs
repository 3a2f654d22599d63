//! How long each entry has been in the trash while the agent ran. The wall clock may jump, so no purge depends on it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

/// The file in an entry's directory that holds its age in milliseconds. Without it, the age is 0.
pub(crate) const FILE: &str = "age";
/// An age is saved this many times per retention period. A restart loses the rest.
const SAVES: u32 = 1_000;

/// For each entry, its saved age and when it had that age.
#[derive(Debug, Default)]
pub(crate) struct Ages(BTreeMap<String, (Duration, Instant)>);

impl Ages {
    /// The age of the entry in a directory.
    pub(crate) fn of(&mut self, id: &str, directory: &Path, retention: Duration) -> Duration {
        let file = directory.join(FILE);
        let (saved, since) = self.0.entry(id.to_owned()).or_insert_with(|| {
            let millis = fs::read_to_string(&file)
                .ok()
                .and_then(|it| it.parse().ok());
            (Duration::from_millis(millis.unwrap_or(0)), Instant::now())
        });
        let age = *saved + since.elapsed();
        // A failed or torn write only makes the entry younger.
        let is_due = since.elapsed() >= retention / SAVES;
        if is_due && fs::write(file, age.as_millis().to_string()).is_ok() {
            (*saved, *since) = (age, Instant::now());
        }
        age
    }

    /// Forgets the entries that are gone.
    pub(crate) fn retain(&mut self, ids: &BTreeSet<String>) {
        self.0.retain(|id, _| ids.contains(id));
    }
}
