//! What the command line, a master and an agent exchange to bring local edits into a named volume.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Identifies the type and the contents of a file. It is below 2^53, and its lowest bit says whether the file is executable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "FileFingerprint")]
pub struct Fingerprint(pub u64);

impl Fingerprint {
    /// Nothing has the path.
    pub const MISSING: Fingerprint = Fingerprint(0);
    /// Any directory.
    pub const DIRECTORY: Fingerprint = Fingerprint(2);
    /// A special file, a file above the size limit, or a path that leads through a link or a file.
    pub const OTHER: Fingerprint = Fingerprint(4);

    /// Compares without permissions, which entrypoints often change.
    pub fn has_contents_of(self, other: Fingerprint) -> bool {
        self.0 >> 1 == other.0 >> 1
    }
}

/// Fingerprints by relative path.
pub type Listing = BTreeMap<String, Fingerprint>;

/// The state of some paths in a volume.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Found {
    /// The version of the local directory that the volume has received: 0 for none, and absent if its file system cannot
    /// store that.
    pub generation: Option<u64>,
    /// In the order of the request.
    pub files: Vec<Fingerprint>,
}

impl Found {
    /// The generation of a volume that started with the files of a definition, and has received no edits. A rollback can have
    /// made those the files of any recorded generation.
    pub const SEEDED: u64 = u64::MAX;
}
