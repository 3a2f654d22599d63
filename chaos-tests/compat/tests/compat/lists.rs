//! Reads and records the text lists in `releases/`, for the schema and interface tests.

use std::path::{Path, PathBuf};
use std::{env, fs};

use shoal_api::FormatLevel;

/// The directory of one release.
pub struct Release {
    pub directory: PathBuf,
    /// Whether `SHOAL_RECORD_LISTS` names this release.
    pub recording: bool,
}

/// All releases, or only the one that is being recorded.
pub fn releases() -> Vec<Release> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("releases");
    let recorded = env::var_os("SHOAL_RECORD_LISTS");
    let recording = recorded.is_some();
    let mut directories: Vec<PathBuf> = match recorded {
        Some(version) => vec![root.join(version)],
        None => fs::read_dir(root)
            .unwrap()
            .map(|e| e.unwrap().path())
            .collect(),
    };
    directories.retain(|path| path.is_dir());
    assert!(!directories.is_empty(), "the release has no directory");
    let release = |directory| Release {
        directory,
        recording,
    };
    directories.into_iter().map(release).collect()
}

/// The newest release, whose interfaces this build keeps.
pub fn last() -> Release {
    releases().into_iter().max_by_key(Release::level).unwrap()
}

/// The source tree in `SHOAL_SOURCE`, or this workspace.
pub fn source() -> PathBuf {
    let workspace = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    env::var_os("SHOAL_SOURCE").map_or(workspace, PathBuf::from)
}

impl Release {
    /// The package version, such as `0.5.0`.
    pub fn version(&self) -> &str {
        self.directory.file_name().unwrap().to_str().unwrap()
    }

    /// The format level that the release added.
    pub fn level(&self) -> FormatLevel {
        FormatLevel::of_version(self.version())
    }

    /// Reads a list. When recording, first writes it if it does not exist; a list is never overwritten.
    pub fn list(&self, name: &str, observed: impl FnOnce() -> String) -> String {
        let path = self.directory.join(name);
        if self.recording && !path.exists() {
            fs::write(&path, observed()).unwrap();
        }
        fs::read_to_string(&path).unwrap_or_else(|why| panic!("{}: {why}", path.display()))
    }

    /// Fails the test with `advice` unless `missing` is empty.
    pub fn assert_kept(&self, missing: &[String], advice: &str) {
        assert!(
            missing.is_empty(),
            "changed or removed since {}:\n\n{}\n\n{advice}",
            self.directory.display(),
            missing.join("\n"),
        );
    }
}
