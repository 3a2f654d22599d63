//! Both ends of one pass over several trees.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, BufWriter, Read, Seek as _, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{slice, thread};

use shoal_client::copy::{Pass, Progress};
use shoal_host::clock;

use super::blocks::Index;
use super::budget::{Bounded, DiskBudget};
use super::frame::{Frame, fail, unexpected};
use super::pooled::Pooled;
use super::replica::{Meter, Replica};
use super::send::Sender;
use crate::limits;
use crate::trash::disk_usage;

/// Keeps tasks from writing to the source of a final pass.
pub trait Quiesce {
    /// How long tasks may stay frozen. `None` if none will be.
    fn limit(&self) -> Option<Duration>;

    /// Runs `capture` while no task can write, and returns how long tasks were frozen.
    ///
    /// # Errors
    /// `capture` failed, or a task may have written meanwhile.
    fn during(&self, capture: &mut dyn FnMut() -> io::Result<()>) -> io::Result<Duration>;
}

/// The source of a copy.
#[derive(Debug)]
pub struct Origin {
    pub(super) trees: Vec<PathBuf>,
    /// Holds the snapshot's lock if the source is a snapshot. `trees` are then stored replicas, not
    /// the directories of volumes.
    pub(super) snapshot: Option<File>,
}

impl Origin {
    /// The directories of volumes.
    pub fn directories(trees: Vec<PathBuf>) -> Origin {
        Origin {
            trees,
            snapshot: None,
        }
    }

    /// Writes the difference to `known`. With `quiesce`, the pass is final. While tasks are frozen, the difference
    /// goes to a file in `spool`, so that the network does not prolong the freeze.
    pub(super) fn send(
        &self,
        mut known: Vec<Index>,
        quiesce: Option<&dyn Quiesce>,
        spool: &Path,
        out: &mut dyn Write,
    ) -> io::Result<()> {
        let pass = quiesce.map_or(Pass::Early, |_| Pass::Final);
        let sizes = self.trees.iter().zip(&known).map(|(tree, known)| {
            let has_estimate =
                pass == Pass::Final && self.snapshot.is_none() && !known.0.is_empty();
            if has_estimate {
                known.bytes()
            } else if self.snapshot.is_some() && Pooled::is_at(tree) {
                Pooled::load(tree).map_or(0, |it| it.bytes())
            } else {
                disk_usage(tree)
            }
        });
        let sizes: Vec<u64> = sizes.collect();
        Frame::Total(sizes.iter().sum()).write(out)?;
        out.flush()?;
        let mut capture = |out: &mut dyn Write| {
            let began = clock::calendar().as_nanos();
            for ((tree, known), size) in self.trees.iter().zip(known.drain(..)).zip(&sizes) {
                Frame::Begin(*size).write(out)?;
                let sender = Sender::new(out, known, pass, began);
                match self.snapshot {
                    Some(_) => sender.replica(&Replica(tree.clone()))?,
                    None => sender.directory(tree)?,
                }
            }
            out.flush()
        };
        let frozen = match quiesce.map(|quiesce| (quiesce, quiesce.limit())) {
            None => capture(out).map(|()| Duration::ZERO)?,
            Some((quiesce, None)) => quiesce.during(&mut || capture(out))?,
            Some((quiesce, Some(limit))) => {
                let mut file = unnamed_file(spool)?;
                let mut head = Vec::new();
                let frozen = quiesce.during(&mut || {
                    let budget = DiskBudget::of(
                        spool,
                        "the latest changes do not fit on the volume's agent",
                    );
                    capture(&mut BufWriter::new(Spool {
                        head: &mut head,
                        rest: Bounded(&file, budget),
                        deadline: Instant::now() + limit,
                    }))
                })?;
                file.rewind()?;
                let mut spooled = BufReader::new(head.as_slice().chain(file));
                while !spooled.fill_buf()?.is_empty() {
                    Frame::read(&mut spooled)?.write(out)?;
                }
                frozen
            }
        };
        Frame::Done(frozen.as_micros().div_ceil(1000) as u64).write(out)
    }

    /// Runs a pass of a single tree into a replica on this machine.
    pub(super) fn copy_to(
        &self,
        replica: &Replica,
        quiesce: Option<&dyn Quiesce>,
    ) -> io::Result<()> {
        let (known, (reader, writer)) = (replica.check()?, io::pipe()?);
        let budget = DiskBudget::of(&replica.0, "a copy of the volume does not fit on its agent");
        if known.0.is_empty() && self.snapshot.is_none() {
            budget.take(self.trees.iter().map(|tree| disk_usage(tree)).sum())?;
        }
        thread::scope(|scope| {
            let receiver = scope.spawn(|| {
                let from = &mut BufReader::new(reader);
                receive(
                    slice::from_ref(replica),
                    total(from)?,
                    from,
                    &mut |_| Ok(()),
                )
            });
            let mut out = Bounded(BufWriter::new(writer), budget);
            if let Err(error) = self.send(vec![known], quiesce, &replica.0, &mut out) {
                // The receiver returns this error, unless it has failed first.
                let _closed = fail(&mut out.0, &error.into());
            }
            drop(out);
            receiver
                .join()
                .expect("the receiver does not panic")
                .map(drop)
        })
    }
}

/// Waits for the start of a difference.
pub(super) fn total(from: &mut dyn Read) -> io::Result<u64> {
    let Frame::Total(bytes) = Frame::read(from)? else {
        return Err(unexpected());
    };
    Ok(bytes)
}

/// Applies the rest of a difference.
pub(super) fn receive(
    replicas: &[Replica],
    total_bytes: u64,
    from: &mut dyn Read,
    report: &mut dyn FnMut(Progress) -> io::Result<()>,
) -> io::Result<Progress> {
    let progress = Progress {
        total_bytes,
        ..Progress::default()
    };
    report(progress)?;
    let mut meter = Meter { progress, report };
    for replica in replicas {
        replica.receive(from, &mut meter)?;
    }
    let Frame::Done(frozen_ms) = Frame::read(from)? else {
        return Err(unexpected());
    };
    let total_bytes = meter.progress.scanned_bytes;
    Ok(Progress {
        total_bytes,
        frozen_ms,
        ..meter.progress
    })
}

fn unnamed_file(directory: &Path) -> io::Result<File> {
    let path = directory.join(format!("spool-{:x}", shoal_host::entropy::bits()));
    let file = File::create_new(&path)?;
    std::fs::remove_file(path)?;
    Ok(file)
}

/// Holds a difference in memory and then in a file, and refuses writes after a deadline.
struct Spool<'a> {
    head: &'a mut Vec<u8>,
    rest: Bounded<&'a File>,
    deadline: Instant,
}

impl Write for Spool<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if Instant::now() > self.deadline {
            return Err(io::ErrorKind::TimedOut.into());
        }
        match self.head.len() < limits::SPOOL_MEMORY_BYTES {
            true => self.head.write(bytes),
            false => self.rest.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
