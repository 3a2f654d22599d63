//! A bounded copy of the log in a file, which Mesos clients read as `/master/log` and `/slave/log`.
//!
//! A thread of its own writes the file, so a slow or full disk never delays the code that logs.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{LazyLock, Mutex, OnceLock, PoisonError};

use shoal_portable::{DirBuilderExt, OpenOptionsExt};

use crate::telemetry::limits::{LOG_FILE_BYTES, LOG_LINE_BYTES, LOG_LINES};

/// The name of the file in its directory. The previous file has `.1` appended.
pub const NAME: &str = "shoal.log";

static PATH: OnceLock<PathBuf> = OnceLock::new();
static QUEUE: LazyLock<Queue> = LazyLock::new(|| {
    let (sender, receiver) = sync_channel(LOG_LINES);
    Queue {
        sender,
        receiver: Mutex::new(Some(receiver)),
        dropped: AtomicU64::new(0),
    }
});

/// Lines that wait for the writer, including those from before it starts.
struct Queue {
    sender: SyncSender<Vec<u8>>,
    receiver: Mutex<Option<Receiver<Vec<u8>>>>,
    dropped: AtomicU64,
}

/// Starts to copy the log into this directory. Only the first call of a process has an effect.
pub fn start(directory: &Path) {
    let receiver = QUEUE.receiver.lock();
    let Some(lines) = receiver.unwrap_or_else(PoisonError::into_inner).take() else {
        return;
    };
    let path = PATH.get_or_init(|| directory.join(NAME));
    let file = Rotating::new(path, LOG_FILE_BYTES);
    let (now, pid) = (crate::clock::calendar(), std::process::id());
    let first = format!("{now} process {pid} started; `log_level` selects the lines that follow\n");
    if let Err(error) = file.append(first.as_bytes()) {
        tracing::warn!(path = %path.display(), %error, "cannot write the log file");
    }
    let write = move || {
        for line in lines {
            let dropped = QUEUE.dropped.swap(0, Ordering::Relaxed);
            let mut text = match dropped {
                0 => Vec::new(),
                _ => format!("{dropped} log lines were not written to this file\n").into_bytes(),
            };
            text.extend(line);
            if file.append(&text).is_err() {
                QUEUE.dropped.fetch_add(dropped + 1, Ordering::Relaxed);
            }
        }
    };
    let thread = std::thread::Builder::new().name("log-file".to_owned());
    if let Err(error) = thread.spawn(write) {
        tracing::warn!(%error, "cannot start the thread that writes the log file");
    }
}

/// The file of this process, once [`start`] was called.
pub fn path() -> Option<&'static Path> {
    PATH.get().map(PathBuf::as_path)
}

/// Queues each write as one line.
pub(super) struct Writer;

impl Write for Writer {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let kept = match line.len() > LOG_LINE_BYTES {
            true => [&line[..LOG_LINE_BYTES], b"\n"].concat(),
            false => line.to_vec(),
        };
        if QUEUE.sender.try_send(kept).is_err() {
            QUEUE.dropped.fetch_add(1, Ordering::Relaxed);
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A file that replaces its predecessor when it reaches its limit.
struct Rotating {
    path: PathBuf,
    limit: u64,
}

impl Rotating {
    fn new(path: &Path, limit: u64) -> Rotating {
        Rotating {
            path: path.to_owned(),
            limit,
        }
    }

    /// Opens the file for each line, so that an operator can delete it or its directory at any time.
    fn append(&self, line: &[u8]) -> io::Result<()> {
        let mut file = self.open()?;
        if file.metadata()?.len() + line.len() as u64 > self.limit {
            fs::rename(&self.path, self.path.with_extension("log.1"))?;
            file = self.open()?;
        }
        file.write_all(line)
    }

    fn open(&self) -> io::Result<File> {
        let mut options = OpenOptions::new();
        options.create(true).append(true).mode(0o600);
        match (options.open(&self.path), self.path.parent()) {
            (Err(error), Some(directory)) if error.kind() == io::ErrorKind::NotFound => {
                DirBuilder::new().mode(0o700).create(directory)?;
                options.open(&self.path)
            }
            (opened, _) => opened,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_file_replaces_the_previous_one() {
        let data = tempfile::tempdir().unwrap();
        let path = data.path().join("logs").join(NAME);
        let file = Rotating::new(&path, 10);
        for line in ["one\n", "two\n", "three\n", "4\n", "five\n"] {
            file.append(line.as_bytes()).unwrap();
        }
        assert_eq!(fs::read_to_string(&path).unwrap(), "five\n");
        let previous = data.path().join("logs/shoal.log.1");
        assert_eq!(fs::read_to_string(previous).unwrap(), "three\n4\n");
        assert_eq!(fs::read_dir(data.path().join("logs")).unwrap().count(), 2);
    }
}
