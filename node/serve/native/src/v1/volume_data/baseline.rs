//! The ledger's record of what a local directory contained at each `shoal apply`, for a three-way comparison.
//!
//! A volume stores the generation that it has received. After a restore or an interrupted upload, the comparison therefore
//! starts from the older generation.

use std::path::Path;

use shoal_client::limits::{SYNC_ENTRIES, SYNC_PATH_BYTES};
use shoal_client::sync::{Fingerprint, Listing};
use shoal_controllers::images::record::Baseline;
use shoal_v1::volumes::{CompareFiles, FileComparison};

use crate::limits::BASELINE_VERSIONS;

/// Compares directories with a baseline, and updates it.
#[derive(Default)]
pub struct Merger(pub Baseline);

/// Whether this many paths are within the limits.
pub fn fits<'a>(paths: impl ExactSizeIterator<Item = &'a String>) -> bool {
    paths.len() <= SYNC_ENTRIES && paths.map(String::len).sum::<usize>() <= SYNC_PATH_BYTES
}

fn overwrites(request: &CompareFiles, path: &str) -> bool {
    request
        .overwrite
        .iter()
        .any(|it| Path::new(path).starts_with(it))
}

impl Merger {
    fn at(&self, path: &str, generation: u64) -> Fingerprint {
        let version = self
            .0
            .files
            .get(path)
            .and_then(|it| it.versions.range(..=generation).next_back());
        version.map_or(Fingerprint::MISSING, |it| Fingerprint(*it.1))
    }

    /// The local paths that are new or edited since a generation, or are to be overwritten.
    pub fn edited<'a>(
        &self,
        request: &'a CompareFiles,
        since: u64,
    ) -> impl Iterator<Item = &'a String> {
        let all = request.files.iter();
        all.filter(move |(path, it)| self.at(path, since) != **it || overwrites(request, path))
            .map(|it| it.0)
    }

    /// The local paths that have had other contents, and are not edited since the newest generation.
    pub fn revised<'a>(&self, request: &'a CompareFiles) -> impl Iterator<Item = &'a String> {
        request.files.iter().filter_map(move |(path, local)| {
            let has_history = self
                .0
                .files
                .get(path)
                .is_some_and(|it| it.versions.len() > 1);
            let is_edited = self.at(path, self.0.generation) != *local || overwrites(request, path);
            (has_history && !is_edited).then_some(path)
        })
    }

    /// As [`Merger::merge`], for a volume that started with the files of any generation. `volume` has the revised paths too. A
    /// file that equals a recorded version has no writes of a task.
    pub fn merge_seeded(&mut self, request: &CompareFiles, mut volume: Listing) -> FileComparison {
        let is_recorded = |path: &String, found: Fingerprint| {
            let mut versions = self
                .0
                .files
                .get(path)
                .into_iter()
                .flat_map(|it| it.versions.values());
            found != Fingerprint::DIRECTORY
                && versions.any(|it| found.has_contents_of(Fingerprint(*it)))
        };
        for path in self.revised(request) {
            if volume.get(path).is_some_and(|it| !is_recorded(path, *it)) {
                volume.remove(path);
            }
        }
        let mut request = request.clone();
        let unwritten = volume
            .iter()
            .filter(|(path, it)| is_recorded(path, **it) && request.files.contains_key(*path));
        let unwritten = Vec::from_iter(unwritten.map(|it| it.0.clone()));
        request.overwrite.extend(unwritten);
        self.merge(&request, self.0.generation, volume)
    }

    /// The recorded paths that the local directory lacks.
    pub fn removed<'a>(&'a self, local: &Listing) -> impl Iterator<Item = &'a String> {
        self.0.files.keys().filter(|it| !local.contains_key(*it))
    }

    /// Decides about the edited and the removed paths, given their state in a volume of generation `since`. Then it
    /// records the local directory.
    ///
    /// A deletion needs `overwrite`, because a fresh checkout lacks the data that another machine has imported.
    pub fn merge(&mut self, request: &CompareFiles, since: u64, volume: Listing) -> FileComparison {
        let mut result = FileComparison::default();
        for (path, found) in volume {
            let (base, wins) = (self.at(&path, since), overwrites(request, &path));
            match request.files.get(&path).copied() {
                None if [
                    Fingerprint::MISSING,
                    Fingerprint::DIRECTORY,
                    Fingerprint::OTHER,
                ]
                .contains(&found) =>
                {
                    _ = self.0.files.remove(&path)
                }
                None if wins => _ = result.send.insert(path, found),
                None => result.kept.push(path),
                Some(local) if local == found => {}
                Some(local)
                    if found != Fingerprint::DIRECTORY
                        && (wins
                            || found.has_contents_of(base)
                            || found.has_contents_of(local)) =>
                {
                    _ = result.send.insert(path, found)
                }
                Some(_) => result.conflicts.push(path),
            }
        }
        self.record(&request.files);
        result.generation =
            (since != self.0.generation || !result.send.is_empty()).then_some(self.0.generation);
        result
    }

    /// Adds a generation, if a file differs from the newest one.
    pub fn record(&mut self, local: &Listing) {
        let next = self.0.generation + 1;
        for (path, Fingerprint(new)) in local {
            let versions = &mut self.0.files.entry(path.clone()).or_default().versions;
            if versions.values().next_back() != Some(new) {
                versions.insert(next, *new);
                self.0.generation = next;
            }
            if versions.len() > BASELINE_VERSIONS {
                versions.pop_first();
            }
        }
        if !fits(self.0.files.keys()) {
            self.0.files.retain(|path, _| local.contains_key(path));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The fate of a file that was 10 in generation 1, and 20 in generation 2. A missing file is 0.
    fn fate(since: u64, local: u64, volume: u64, overwrite: &str) -> &'static str {
        let listing =
            |it| Listing::from_iter((it != 0).then(|| ("d/f".to_owned(), Fingerprint(it))));
        let mut baseline = Merger::default();
        baseline.record(&listing(10));
        baseline.record(&listing(20));
        let request = CompareFiles {
            files: listing(local),
            overwrite: vec![overwrite.to_owned()],
            ..CompareFiles::default()
        };
        let paths = baseline
            .edited(&request, since)
            .chain(baseline.removed(&request.files));
        let found = paths.map(|it| (it.clone(), Fingerprint(volume))).collect();
        let result = baseline.merge(&request, since, found);
        match (result.send.len(), result.conflicts.len(), result.kept.len()) {
            (0, 0, 0) => "nothing",
            (1, 0, 0) => "sent",
            (0, 1, 0) => "conflict",
            (0, 0, 1) => "kept",
            _ => panic!("{result:?}"),
        }
    }

    #[test]
    fn a_seeded_volume_keeps_its_writes_and_catches_up_after_a_rollback() {
        for (case, local, volume, expected) in [
            ("a write", 20, 40, (0, 0)),
            ("a deletion", 20, 0, (0, 0)),
            ("an earlier seed", 20, 10, (1, 0)),
            ("an edit of an earlier seed", 30, 10, (1, 0)),
            ("an edit and a write", 30, 40, (0, 1)),
        ] {
            let listing = |it| Listing::from([("f".to_owned(), Fingerprint(it))]);
            let mut baseline = Merger::default();
            baseline.record(&listing(10));
            baseline.record(&listing(20));
            let request = CompareFiles {
                files: listing(local),
                ..CompareFiles::default()
            };
            let result = baseline.merge_seeded(&request, listing(volume));
            assert_eq!(
                (result.send.len(), result.conflicts.len()),
                expected,
                "{case}"
            );
        }
    }

    #[test]
    fn an_edit_replaces_only_what_the_volume_has_received() {
        for (case, since, local, volume, expected) in [
            ("local edit", 2, 30, 20, "sent"),
            ("local edit, chmod in the volume", 2, 30, 21, "sent"),
            ("local chmod", 2, 21, 20, "sent"),
            ("edit in the volume", 2, 20, 40, "nothing"),
            ("deletion in the volume", 2, 20, 0, "nothing"),
            ("the same edit", 2, 30, 30, "nothing"),
            ("two edits", 2, 30, 40, "conflict"),
            ("edit of a deleted file", 2, 30, 0, "conflict"),
            ("local deletion", 2, 0, 20, "kept"),
            ("restored volume", 1, 20, 10, "sent"),
            ("empty volume", 0, 20, 0, "sent"),
            ("foreign data", 0, 20, 40, "conflict"),
        ] {
            assert_eq!(fate(since, local, volume, "other"), expected, "{case}");
        }
        for local in [0, 20, 30] {
            assert_eq!(fate(2, local, 40, "d"), "sent");
        }
    }
}
