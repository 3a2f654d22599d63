//! Copies new lines from the log files of all tasks to the buffers, and saves how far it has read.
//!
//! A saved position must never be ahead of the buffers. The file `positions` is written after they are synced, and is
//! valid after a power cut. `recent` is written in every round without a sync, and is valid only until the next boot.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use prost::Message as _;
use shoal_host::telemetry::metrics::{catalogue, counter};

use crate::destination::Destination;
use crate::record::{self, Labels, Record, Time};
use crate::tail::{Position, Tail};
use crate::{buffer, limits};

const STREAMS: [&str; 2] = ["stdout", "stderr"];
const DURABLE: &str = "positions";
const RECENT: &str = "recent";

/// The log files of one task.
#[derive(Clone, Debug)]
pub struct TaskLogs {
    /// The directory with `stdout` and `stderr`. It identifies the task.
    pub sandbox: PathBuf,
    /// The labels of its lines. `stream` defaults to the name of the file.
    pub labels: Labels,
}

/// The content of both files. Appending an encoded value to a file adds its tasks.
#[derive(Clone, PartialEq, prost::Message)]
struct Saved {
    #[prost(fixed32, tag = "1")]
    boot: u32,
    #[prost(message, repeated, tag = "2")]
    tasks: Vec<SavedTask>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct SavedTask {
    #[prost(bytes = "vec", tag = "1")]
    sandbox: Vec<u8>,
    #[prost(btree_map = "string, string", tag = "2")]
    labels: Labels,
    #[prost(message, repeated, tag = "3")]
    positions: Vec<Position>,
}

#[derive(Debug)]
struct Source {
    logs: TaskLogs,
    tails: [Tail; 2],
    /// How many consecutive lists of running tasks have lacked it.
    absent: u8,
}

impl Source {
    fn new(logs: TaskLogs, positions: &[Position]) -> Source {
        let position = |at: usize| positions.get(at).copied().unwrap_or_default();
        let tails = [0, 1].map(|at| Tail::new(logs.sandbox.join(STREAMS[at]), position(at)));
        Source {
            logs,
            tails,
            absent: 0,
        }
    }

    fn saved(&self) -> SavedTask {
        SavedTask {
            sandbox: self.logs.sandbox.as_os_str().as_bytes().to_vec(),
            labels: self.logs.labels.clone(),
            positions: self.tails.iter().map(|tail| tail.position).collect(),
        }
    }

    /// Returns whether the task has ended and both files are read to their end.
    fn collect(&mut self, destinations: &[Arc<Destination>]) -> bool {
        let has_ended = self.absent >= limits::ABSENT_LISTS;
        let mut is_done = has_ended;
        for (tail, stream) in self.tails.iter_mut().zip(STREAMS) {
            let chunks = std::iter::from_fn(|| tail.read(has_ended));
            for chunk in chunks.take(limits::ROUND_RECORDS) {
                is_done = false;
                if chunk.skipped > 0 {
                    counter(&catalogue::FORWARD_TRUNCATED, &[]).increment(chunk.skipped);
                    let cause = match self.logs.labels.get("task") {
                        Some(task) => {
                            format!("task {task} exceeded task_log_size before its log was read")
                        }
                        None => "an access log grew faster than it was read".to_owned(),
                    };
                    report_loss(destinations, &cause);
                }
                if !chunk.lines.is_empty() {
                    let mut labels = self.logs.labels.clone();
                    labels
                        .entry("stream".to_owned())
                        .or_insert_with(|| stream.to_owned());
                    let frame = buffer::frame(&Record {
                        time: Time::now(),
                        labels,
                        lines: chunk.lines,
                    });
                    destinations.iter().for_each(|it| it.push(frame.clone()));
                }
            }
        }
        is_done
    }
}

fn report_loss(destinations: &[Arc<Destination>], cause: &str) {
    destinations
        .iter()
        .for_each(|it| it.buffer().health.report_loss(cause));
}

/// How many tasks keep their files open. The others are followed by path.
fn held_tasks() -> usize {
    shoal_host::descriptors::limit() / 16
}

/// The handle through which an agent announces its tasks.
#[derive(Debug)]
pub struct Tasks {
    directory: PathBuf,
    /// Also guards the file `recent`.
    inbox: Mutex<Inbox>,
}

#[derive(Debug, Default)]
struct Inbox {
    starting: Vec<Source>,
    running: Option<Vec<TaskLogs>>,
}

impl Tasks {
    fn inbox(&self) -> MutexGuard<'_, Inbox> {
        self.inbox.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Announces a task before its process starts, so that its output is found however soon it or the agent ends.
    /// It blocks on the disk.
    pub fn starting(&self, logs: TaskLogs) {
        let mut source = Source::new(logs, &[]);
        let mut inbox = self.inbox();
        if inbox.starting.len() > limits::TASKS {
            return;
        }
        if inbox.starting.len() < held_tasks() {
            source.tails.iter_mut().for_each(Tail::hold);
        }
        let entry = Saved {
            tasks: vec![source.saved()],
            ..Saved::default()
        };
        let file = File::options()
            .append(true)
            .open(self.directory.join(RECENT));
        let _saved_by_next_round = file.and_then(|mut it| it.write_all(&entry.encode_to_vec()));
        inbox.starting.push(source);
    }

    /// Lists all tasks that have not ended. Call it about once a second, also if there are none.
    pub fn running(&self, all: Vec<TaskLogs>) {
        self.inbox().running = Some(all);
    }
}

/// The reader of all log files. Its methods block on the disk.
#[derive(Debug)]
pub struct Collector {
    pub tasks: Arc<Tasks>,
    sources: BTreeMap<PathBuf, Source>,
    /// What was last written to each file.
    recent: Saved,
    durable: Saved,
}

impl Collector {
    /// Continues from the positions in a directory, which need not exist.
    pub fn open(directory: &Path) -> Collector {
        let load = |name| Saved::decode(&fs::read(directory.join(name)).ok()?[..]).ok();
        let recent = load(RECENT).filter(|it| it.boot == record::boot());
        let mut collector = Collector {
            tasks: Arc::new(Tasks {
                directory: directory.to_owned(),
                inbox: Mutex::default(),
            }),
            sources: BTreeMap::new(),
            recent: Saved::default(),
            durable: Saved::default(),
        };
        for task in recent.or_else(|| load(DURABLE)).unwrap_or_default().tasks {
            let (sandbox, labels) = (OsString::from_vec(task.sandbox).into(), task.labels);
            collector.add(
                Source::new(TaskLogs { sandbox, labels }, &task.positions),
                &[],
            );
        }
        let _saved_by_next_round = collector.save(&[]);
        collector
    }

    /// A task that restarts in its sandbox keeps its positions.
    fn add(&mut self, source: Source, destinations: &[Arc<Destination>]) {
        if let Some(known) = self.sources.get_mut(&source.logs.sandbox) {
            known.absent = 0;
        } else if self.sources.len() < limits::TASKS {
            self.sources.insert(source.logs.sandbox.clone(), source);
        } else {
            report_loss(
                destinations,
                "tasks start faster than their logs can be read",
            );
        }
    }

    /// Reads the new lines of every task.
    pub fn collect(&mut self, destinations: &[Arc<Destination>]) {
        let Inbox { starting, running } = std::mem::take(&mut *self.tasks.inbox());
        for source in self.sources.values_mut().filter(|_| running.is_some()) {
            source.absent = source.absent.saturating_add(1);
        }
        let running = running
            .into_iter()
            .flatten()
            .map(|logs| Source::new(logs, &[]));
        for source in starting.into_iter().chain(running) {
            self.add(source, destinations);
        }
        let mut held = 0..held_tasks();
        self.sources.retain(|_, source| {
            let is_done = source.collect(destinations);
            if held.next().is_none() {
                source.tails.iter_mut().for_each(Tail::release);
            }
            !is_done
        });
    }

    fn saved(&self, starting: &[Source]) -> Saved {
        let tasks = self.sources.values().chain(starting).map(Source::saved);
        Saved {
            boot: record::boot(),
            tasks: tasks.collect(),
        }
    }

    /// Saves the positions for a restart of the agent.
    pub fn save(&mut self, destinations: &[Arc<Destination>]) -> io::Result<()> {
        destinations.iter().try_for_each(|it| it.buffer().flush())?;
        let inbox = self.tasks.inbox();
        let saved = self.saved(&inbox.starting);
        if saved != self.recent {
            self.replace(RECENT, &saved, |_| Ok(()))?;
            self.recent = saved;
        }
        Ok(())
    }

    /// Saves the buffers and the positions for a power cut.
    pub fn checkpoint(&mut self, destinations: &[Arc<Destination>]) -> io::Result<()> {
        self.save(destinations)?;
        if self.recent != self.durable {
            destinations.iter().try_for_each(|it| it.buffer().sync())?;
            self.sources
                .values_mut()
                .flat_map(|it| &mut it.tails)
                .for_each(Tail::sync);
            self.replace(DURABLE, &self.recent, File::sync_data)?;
            File::open(&self.tasks.directory)?.sync_all()?;
            self.durable = self.recent.clone();
        }
        Ok(())
    }

    fn replace(
        &self,
        name: &str,
        saved: &Saved,
        finish: fn(&File) -> io::Result<()>,
    ) -> io::Result<()> {
        buffer::create_directory(&self.tasks.directory)?;
        let path = self.tasks.directory.join(name);
        let temporary = path.with_extension("tmp");
        let mut file = File::create(&temporary)?;
        file.write_all(&saved.encode_to_vec())?;
        finish(&file)?;
        fs::rename(temporary, path)
    }
}
