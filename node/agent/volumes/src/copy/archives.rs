//! Converts between groups of volumes and tar archives, for off-site backups.

use std::io::{self, BufReader, BufWriter, Read, Write};
use std::path::Path;
use std::time::Duration;
use std::{slice, thread};

use shoal_client::copy::{Pass, Snapshot, Target};
use shoal_file_tree::remove_read_only_tree;

use super::{Copies, Origin, Quiesce, fail};
use crate::archive;

/// No task uses the source.
struct NoWriters;

impl Quiesce for NoWriters {
    fn limit(&self) -> Option<Duration> {
        None
    }

    fn during(&self, capture: &mut dyn FnMut() -> io::Result<()>) -> io::Result<Duration> {
        capture().map(|()| Duration::ZERO)
    }
}

impl Copies {
    /// Writes one archive for each tree, all from the same point in time. It calls `begin` with the label before each.
    pub fn export_all<W: Write>(
        &self,
        (origin, labels): (&Origin, &[String]),
        quiesce: &dyn Quiesce,
        out: &mut W,
        begin: impl Fn(&mut W, &str) -> io::Result<()>,
    ) -> io::Result<()> {
        if let [label] = labels {
            begin(out, label)?;
            return self.export(origin, quiesce, out);
        }
        self.with_scratch("backup", |scratch| {
            let about = Snapshot {
                id: "0".repeat(12),
                paths: labels.to_vec(),
                ..Snapshot::default()
            };
            let private = Copies::new(scratch);
            if quiesce.limit().is_some() {
                private.pass_locally(origin, None, &about)?;
            }
            private.pass_locally(origin, Some(quiesce), &about)?;
            for label in labels {
                begin(out, label)?;
                let one = private.snapshots.open(&about.id, slice::from_ref(label))?;
                private.export(&one, &NoWriters, &mut *out)?;
            }
            Ok(())
        })
    }

    /// Creates a snapshot from consecutive archives of these sizes, one for each of its paths.
    pub fn import_all(
        &self,
        about: &Snapshot,
        sizes: &[u64],
        from: &mut dyn Read,
    ) -> io::Result<()> {
        self.with_scratch("recovery", |scratch| {
            let trees = Vec::from_iter((0..sizes.len()).map(|at| scratch.join(at.to_string())));
            for (tree, size) in trees.iter().zip(sizes) {
                let mut one = Read::take(&mut *from, *size);
                archive::unpack(&mut one, tree)?;
                io::copy(&mut one, &mut io::sink())?;
            }
            self.pass_locally(&Origin::directories(trees), Some(&NoWriters), about)
        })
    }

    /// Runs `work` in an empty directory. The sweep of the staging deletes one that a crash has left.
    fn with_scratch(
        &self,
        name: &str,
        work: impl FnOnce(&Path) -> io::Result<()>,
    ) -> io::Result<()> {
        let stage = self.stage(name)?;
        remove_read_only_tree(&stage.work())?;
        shoal_durable::create_private_directory(&stage.work())?;
        let result = work(&stage.work());
        result.and(stage.remove())
    }

    /// With `quiesce`, the pass is final and commits the snapshot.
    fn pass_locally(
        &self,
        origin: &Origin,
        quiesce: Option<&dyn Quiesce>,
        about: &Snapshot,
    ) -> io::Result<()> {
        let target = Target::Snapshot {
            about: about.clone(),
            keep: u32::MAX,
        };
        let (pass, mut known) = (
            quiesce.map_or(Pass::Early, |_| Pass::Final),
            Vec::<u8>::new(),
        );
        self.describe(&target, &mut known)?;
        let (reader, writer) = io::pipe()?;
        thread::scope(|scope| {
            let receiver = scope.spawn(|| {
                self.receive(&target, pass, &mut BufReader::new(reader), &mut |_| Ok(()))
            });
            let mut out = BufWriter::new(writer);
            if let Err(error) = self.send(origin, quiesce, &mut &known[..], &mut out) {
                let _receiver_failed_first = fail(&mut out, &error.into());
            }
            drop(out);
            receiver
                .join()
                .expect("the receiver does not panic")
                .map(drop)
        })
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::fs;

    use super::*;

    #[test]
    fn the_archives_of_a_group_become_a_snapshot_only_if_they_are_complete() {
        let root = tempfile::tempdir().unwrap();
        let (copies, labels) = (Copies::new(root.path()), ["a", "b"].map(String::from));
        let trees = labels.iter().map(|label| {
            let tree = root.path().join(label);
            fs::create_dir(&tree).unwrap();
            fs::write(tree.join("rows"), label).unwrap();
            tree
        });
        let (origin, mut both, second) = (
            Origin::directories(trees.collect()),
            Vec::<u8>::new(),
            Cell::new(0),
        );
        let begin = |out: &mut Vec<u8>, _: &str| {
            second.set(out.len());
            Ok(())
        };
        copies
            .export_all((&origin, &labels[..]), &NoWriters, &mut both, begin)
            .unwrap();
        let about = Snapshot {
            id: "1".repeat(12),
            paths: labels.to_vec(),
            ..Snapshot::default()
        };
        let sizes = [second.get() as u64, (both.len() - second.get()) as u64];
        assert!(
            copies
                .import_all(&about, &sizes, &mut &both[..second.get()])
                .is_err()
        );
        assert!(copies.snapshots.list().unwrap().is_empty());
        copies.import_all(&about, &sizes, &mut &both[..]).unwrap();
        let (restored, mut again) = (
            copies.snapshots.open(&about.id, &labels[1..]).unwrap(),
            Vec::<u8>::new(),
        );
        copies.export(&restored, &NoWriters, &mut again).unwrap();
        assert!(again == both[second.get()..]);
    }
}
