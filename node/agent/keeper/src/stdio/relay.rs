//! Copies the output of tasks from FIFOs or terminals to their log files.
//!
//! Reopening `/dev/stdout` truncates a plain file, but not a FIFO. A task holds its FIFOs read-write, so it gets no
//! SIGPIPE without a keeper: it blocks when they are full, until the next keeper opens them.
//!
//! The directory `relays` has a [`Manifest`] `N` and the FIFOs `N.0` and `N.1` for each task. They are kept out of the
//! journal so that a keeper of release 0.1 can still read that.

use std::collections::BTreeMap;
use std::mem::MaybeUninit;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::path::{Path, PathBuf};
use std::{fs, io};

use rustix::event::{Timespec, epoll};
use rustix::fs::{CWD, FileType, Mode, OFlags};
use serde::{Deserialize, Serialize};

use crate::protocol::{Output, Runtime, Spec};
use crate::stdio::log_file::LogFile;
use crate::stdio::terminal::Terminal;
use crate::sys::{descriptors, open_files};
use crate::{limits, log_line};

/// The descriptors of each relay by its number, as a keeper hands them over.
pub(crate) type Sources = BTreeMap<u64, Vec<i32>>;

/// The relays of all running tasks.
#[derive(Debug)]
pub(crate) struct Relays {
    dir: PathBuf,
    /// Watches all sources. An event's data is twice the relay's number, plus the stream.
    epoll: OwnedFd,
    relays: BTreeMap<u64, Relay>,
    numbers: BTreeMap<String, u64>,
}

/// What a later keeper needs to know about a task.
#[derive(Debug, Serialize, Deserialize)]
struct Manifest {
    key: String,
    /// One for each FIFO, or one for the terminal.
    logs: Vec<LogFile>,
    stop_signal: Option<u8>,
}

#[derive(Debug)]
struct Relay {
    manifest: Manifest,
    /// The source of each log. The slave of a terminal follows its master, and is only held.
    sources: Vec<OwnedFd>,
    /// Whether a write error was logged.
    has_failed: bool,
}

impl Relays {
    /// Resumes the relays in a keeper's directory, with the descriptors of a handover if there was one.
    pub fn recover(home: &Path, inherited: &Sources) -> io::Result<Relays> {
        let mut relays = Relays {
            dir: home.join("relays"),
            epoll: epoll::create(epoll::CreateFlags::CLOEXEC)?,
            relays: BTreeMap::new(),
            numbers: BTreeMap::new(),
        };
        let entries = fs::read_dir(&relays.dir).into_iter().flatten().flatten();
        let numbers = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
        for number in numbers.collect::<Vec<u64>>() {
            if let Err(error) = relays.resume(number, inherited.get(&number)) {
                log_line(format_args!("cannot resume output relay {number}: {error}"));
                relays.remove_files(number);
            }
        }
        Ok(relays)
    }

    fn resume(&mut self, number: u64, inherited: Option<&Vec<i32>>) -> io::Result<()> {
        open_files::raise();
        let manifest = fs::read(self.dir.join(number.to_string()))?;
        let manifest = postcard::from_bytes(&manifest).map_err(io::Error::other)?;
        let sources = match inherited {
            Some(numbers) => numbers
                .iter()
                .copied()
                .map(descriptors::inherited)
                .collect(),
            // A terminal does not outlive its keeper.
            None if !self.fifo(number, 0).exists() => Ok(Vec::new()),
            None => self.open_fifos(number, OFlags::NONBLOCK),
        }?;
        self.insert(number, manifest);
        self.watch(number, sources)
    }

    /// Sets up the relay of a task that is about to start. Returns its standard output and error if they are FIFOs.
    pub fn open(&mut self, key: &str, spec: &Spec, runtime: &Runtime) -> io::Result<Vec<OwnedFd>> {
        let paths = match runtime.output {
            Output::Files if runtime.stop_signal.is_none() => return Ok(Vec::new()),
            Output::Files => vec![],
            Output::Pipes => vec![&spec.stdout, &spec.stderr],
            Output::Terminal { .. } => vec![&spec.stdout],
        };
        open_files::raise();
        let manifest = Manifest {
            key: key.to_owned(),
            logs: paths.iter().map(|path| LogFile::new(path, spec)).collect(),
            stop_signal: runtime.stop_signal,
        };
        let bytes = postcard::to_vec(&manifest).map_err(io::Error::other)?;
        let number = self.relays.last_key_value().map_or(0, |(last, _)| last + 1);
        self.insert(number, manifest);
        fs::create_dir_all(&self.dir)?;
        fs::write(self.dir.join(number.to_string()), bytes)?;
        if runtime.output != Output::Pipes {
            return Ok(Vec::new());
        }
        for stream in 0..2 {
            let path = self.fifo(number, stream);
            rustix::fs::mknodat(CWD, &path, FileType::Fifo, Mode::empty(), 0)?;
            // The task may switch to any user and then reopen it. Only the keeper's user can enter the directory.
            rustix::fs::chmod(&path, Mode::from_raw_mode(0o666))?;
            if let Some(owner) = &spec.identity {
                std::os::unix::fs::chown(&path, Some(owner.uid), Some(owner.gid))?;
            }
        }
        self.watch(number, self.open_fifos(number, OFlags::NONBLOCK)?)?;
        self.open_fifos(number, OFlags::empty())
    }

    /// Begins to copy from the terminal of a task that has started.
    pub fn attach(&mut self, key: &str, terminal: &Terminal) {
        let ends = terminal.receive().map_err(io::Error::from);
        if let Err(error) = ends.and_then(|ends| self.watch(self.numbers[key], ends)) {
            log_line(format_args!(
                "cannot read the terminal of task {key}: {error}"
            ));
        }
    }

    /// The signal that stops a task, if it is not TERM.
    pub fn stop_signal(&self, key: &str) -> Option<u8> {
        self.relays[self.numbers.get(key)?].manifest.stop_signal
    }

    /// Readable when [`Relays::pump`] has something to copy.
    pub fn descriptor(&self) -> &OwnedFd {
        &self.epoll
    }

    /// Copies one batch from each source that is ready, so that no task can starve the others or the keeper's clients.
    pub fn pump(&mut self) {
        let mut events = [MaybeUninit::uninit(); limits::RELAYS_AT_ONCE];
        let ready = epoll::wait(&self.epoll, &mut events, Some(&Timespec::default()));
        for event in ready.iter().flat_map(|(ready, _)| ready.iter()) {
            let data = { event.data }.u64();
            if let Some(relay) = self.relays.get_mut(&(data / 2)) {
                relay.copy(usize::from(data % 2 == 1));
            }
        }
    }

    /// Copies the remaining output of a task that has ended, and removes its relay.
    pub fn finish(&mut self, key: &str) {
        let Some(number) = self.numbers.remove(key) else {
            return;
        };
        let mut relay = self
            .relays
            .remove(&number)
            .expect("each number has a relay");
        for stream in 0..2 {
            let batches = 0..limits::RELAY_LAST_BATCHES;
            batches.take_while(|_| relay.copy(stream)).for_each(drop);
        }
        self.remove_files(number);
    }

    /// Finishes the relays of tasks that do not run.
    pub fn retain(&mut self, runs: impl Fn(&String) -> bool) {
        let ended = self.numbers.keys().filter(|key| !runs(key));
        for key in ended.cloned().collect::<Vec<String>>() {
            self.finish(&key);
        }
    }

    /// Copies of all sources that stay open across `exec`, and their numbers.
    pub fn duplicate(&self) -> io::Result<(Vec<OwnedFd>, Sources)> {
        let (mut copies, mut sources) = (Vec::new(), Sources::new());
        for (number, relay) in &self.relays {
            let numbers = sources.entry(*number).or_default();
            for source in &relay.sources {
                let copy = rustix::io::dup(source)?;
                numbers.push(copy.as_raw_fd());
                copies.push(copy);
            }
        }
        Ok((copies, sources))
    }

    fn insert(&mut self, number: u64, manifest: Manifest) {
        self.numbers.insert(manifest.key.clone(), number);
        let relay = Relay {
            manifest,
            sources: Vec::new(),
            has_failed: false,
        };
        self.relays.insert(number, relay);
    }

    fn watch(&mut self, number: u64, sources: Vec<OwnedFd>) -> io::Result<()> {
        let relay = self.relays.get_mut(&number).expect("it was inserted");
        relay.sources = sources;
        let read = relay.sources.iter().take(relay.manifest.logs.len());
        for (source, stream) in read.zip(0..) {
            let data = epoll::EventData::new_u64(number * 2 + stream);
            epoll::add(&self.epoll, source, data, epoll::EventFlags::IN)?;
        }
        Ok(())
    }

    fn fifo(&self, number: u64, stream: usize) -> PathBuf {
        self.dir.join(format!("{number}.{stream}"))
    }

    fn open_fifos(&self, number: u64, flags: OFlags) -> io::Result<Vec<OwnedFd>> {
        let flags = flags | OFlags::RDWR | OFlags::CLOEXEC;
        let open = |stream| rustix::fs::open(self.fifo(number, stream), flags, Mode::empty());
        Ok(vec![open(0)?, open(1)?])
    }

    /// The manifest is removed last, so that the next keeper finds the remains of an interrupted
    /// removal.
    fn remove_files(&self, number: u64) {
        let manifest = self.dir.join(number.to_string());
        for path in [self.fifo(number, 0), self.fifo(number, 1), manifest] {
            let _absent = fs::remove_file(path);
        }
    }
}

impl Relay {
    /// Copies one batch of a stream. Returns false if there was none.
    fn copy(&mut self, stream: usize) -> bool {
        let Some((log, source)) = self.manifest.logs.get(stream).zip(self.sources.get(stream))
        else {
            return false;
        };
        log.copy(source).unwrap_or_else(|error| {
            if !std::mem::replace(&mut self.has_failed, true) {
                let key = &self.manifest.key;
                log_line(format_args!("output of task {key} is lost: {error}"));
            }
            true
        })
    }
}
