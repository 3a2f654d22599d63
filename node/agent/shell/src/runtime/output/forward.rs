//! Forwards the stdout and stderr of tasks to journald or syslog.
//!
//! The forwarder tails the log files, so a stalled destination blocks no task. Unsent output is retried, and output
//! that was truncated meanwhile is reported in one line.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt as _;
use std::os::unix::net::UnixDatagram;
use std::path::PathBuf;
use std::time::Instant;

use shoal_api::ContainerId;

use super::logs;
use crate::limits;
use crate::runtime::running::Running;
use crate::runtime::sandbox::files::first_data;
use crate::runtime::sandbox::layout::Sandboxes;
use crate::runtime::sandbox::private;
use crate::settings::storage::{LogKind, MachineLog};

/// The file name, the stream label and the priority of each stream. Source: syslog(3).
const STREAMS: [(&str, &str, u8); 2] = [("stdout", "STDOUT", 6), ("stderr", "STDERR", 3)];
/// `LOG_USER`. Source: syslog(3).
const FACILITY: u8 = 1 << 3;
/// The directory, below the agent's, with the forwarding offsets of each task.
const OFFSETS: &str = "forwarded";

/// Tails the logs of all tasks, round robin.
#[derive(Debug)]
pub struct Forwarder {
    log: MachineLog,
    sandboxes: Sandboxes,
    offsets: PathBuf,
    tasks: BTreeMap<ContainerId, Output>,
    /// The first task of the next round.
    next: ContainerId,
    /// Whether the stale offset files from before the agent's restart have been removed.
    is_pruned: bool,
    /// Whether the last round failed, so that a failure is logged once.
    is_failing: bool,
}

/// The forwarding state of one task.
#[derive(Debug)]
struct Output {
    sandbox: PathBuf,
    /// The message header of each stream.
    heads: [Vec<u8>; 2],
    /// The offset of the first unsent byte of each stream.
    sent: [u64; 2],
}

/// A connected log socket and its format.
#[derive(Clone, Copy)]
struct Sink<'a> {
    socket: &'a UnixDatagram,
    kind: LogKind,
}

impl Forwarder {
    pub fn new(log: MachineLog, sandboxes: Sandboxes) -> Forwarder {
        Forwarder {
            log,
            offsets: sandboxes.root.join(OFFSETS),
            sandboxes,
            tasks: BTreeMap::new(),
            next: ContainerId(0),
            is_pruned: false,
            is_failing: false,
        }
    }

    /// Forwards the new output of `running` tasks, and the remaining output of `ended` ones.
    pub fn poll(&mut self, running: &[Running], ended: &[Running]) {
        for one in running.iter().chain(ended) {
            if !self.tasks.contains_key(&one.container) {
                let output = self.output(one);
                self.tasks.insert(one.container, output);
            }
        }
        if !self.is_pruned {
            self.is_pruned = true;
            self.prune();
        }
        if self.tasks.is_empty() {
            return;
        }
        let run: BTreeSet<ContainerId> = running.iter().map(|one| one.container).collect();
        let sent = self
            .connect()
            .and_then(|socket| self.send_all(&socket, &run));
        let was_failing = std::mem::replace(&mut self.is_failing, sent.is_err());
        match sent {
            Err(error) if !was_failing => {
                tracing::warn!(log = %self.log, %error, "cannot forward task logs");
            }
            Ok(()) if was_failing => tracing::info!(log = %self.log, "forwarding task logs"),
            Ok(()) | Err(_) => {}
        }
        self.forget(&run);
    }

    fn output(&self, one: &Running) -> Output {
        // A new task has no offset file.
        let saved = fs::read(self.offset_file(one.container)).unwrap_or_default();
        let number = |at: usize| {
            let bytes = saved.get(8 * at..8 * at + 8);
            bytes.map_or(0, |bytes| {
                u64::from_le_bytes(bytes.try_into().expect("the slice has eight bytes"))
            })
        };
        Output {
            sandbox: self.sandboxes.of_running(one),
            heads: STREAMS.map(|(_, stream, priority)| head(self.log.kind, one, stream, priority)),
            sent: [number(0), number(1)],
        }
    }

    fn offset_file(&self, container: ContainerId) -> PathBuf {
        self.offsets.join(container.to_string())
    }

    /// Removes the offset files of unknown tasks.
    fn prune(&self) {
        let known: BTreeSet<PathBuf> = self
            .tasks
            .keys()
            .map(|one| self.offset_file(*one))
            .collect();
        for file in fs::read_dir(&self.offsets).into_iter().flatten().flatten() {
            if !known.contains(&file.path()) {
                let _stays = fs::remove_file(file.path());
            }
        }
    }

    fn connect(&self) -> io::Result<UnixDatagram> {
        let socket = UnixDatagram::unbound()?;
        socket.set_write_timeout(Some(limits::FORWARD_WAIT))?;
        socket.connect(&self.log.socket)?;
        Ok(socket)
    }

    /// Serves each task in turn, until the round times out or the socket is full.
    fn send_all(&mut self, socket: &UnixDatagram, run: &BTreeSet<ContainerId>) -> io::Result<()> {
        let kind = self.log.kind;
        let started = Instant::now();
        let (before, after): (Vec<ContainerId>, Vec<ContainerId>) =
            self.tasks.keys().partition(|one| **one < self.next);
        for container in after.into_iter().chain(before) {
            self.next = container;
            if started.elapsed() >= limits::FORWARD_TIME {
                break;
            }
            let has_ended = !run.contains(&container);
            let task = self.tasks.get_mut(&container).expect("it is listed");
            let earlier = task.sent;
            let sent = task.send(Sink { socket, kind }, has_ended);
            let now = task.sent;
            if has_ended && matches!(sent, Ok(true)) {
                self.drop_task(container);
            } else if now != earlier {
                self.save_offsets(container, now);
            }
            match sent {
                Ok(_) => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// If this fails, some lines are sent again after a restart of the agent.
    fn save_offsets(&self, container: ContainerId, sent: [u64; 2]) {
        let path = self.offset_file(container);
        let write = || {
            // Overwrite without truncating, so that a crash leaves either the old offsets or the new ones.
            let mut options = OpenOptions::new();
            let options = options.write(true).create(true).truncate(false);
            let file = options.open(&path)?;
            file.write_all_at(&sent.map(u64::to_le_bytes).concat(), 0)
        };
        let written = write().or_else(|_| {
            private::create_dir(&self.offsets, 0o700)?;
            write()
        });
        if let Err(error) = written {
            tracing::debug!(%error, "cannot save the log forwarding position");
        }
    }

    fn drop_task(&mut self, container: ContainerId) {
        self.tasks.remove(&container);
        let _missing = fs::remove_file(self.offset_file(container));
    }

    /// Bounds the ended tasks that wait for a stalled destination. It keeps the most recently launched.
    fn forget(&mut self, run: &BTreeSet<ContainerId>) {
        let ended = self.tasks.keys().filter(|one| !run.contains(one)).copied();
        let ended: Vec<ContainerId> = ended.collect();
        let over = ended.len().saturating_sub(limits::LOGS_ENDED);
        for container in &ended[..over] {
            self.drop_task(*container);
        }
        if over > 0 {
            tracing::warn!(
                tasks = over,
                "the last logs of ended tasks were not forwarded; they are only in the log files"
            );
        }
    }
}

impl Output {
    /// Sends a chunk of both streams. Returns whether both are drained.
    fn send(&mut self, sink: Sink<'_>, has_ended: bool) -> io::Result<bool> {
        let mut is_all = true;
        for (stream, (name, ..)) in STREAMS.iter().enumerate() {
            let path = self.sandbox.join(name);
            let size = fs::symlink_metadata(&path).map(|found| found.len());
            if size.is_ok_and(|size| size == self.sent[stream]) {
                continue;
            }
            // A task may delete or replace its log files.
            if let Ok(file) = logs::open(&self.sandbox, &path, OpenOptions::new().read(true)) {
                is_all &= self.send_file(sink, stream, &file, has_ended)?;
            }
        }
        Ok(is_all)
    }

    fn send_file(
        &mut self,
        sink: Sink<'_>,
        stream: usize,
        file: &File,
        has_ended: bool,
    ) -> io::Result<bool> {
        let size = file.metadata()?.len();
        // A file that has shrunk is read from the start.
        let from = Some(self.sent[stream]).filter(|sent| *sent <= size);
        let from = from.unwrap_or(0);
        let begin = first_data(file, from).min(size);
        if begin > from {
            let cut = format!(
                "({} bytes of this log were truncated before they were forwarded)",
                begin - from
            );
            sink.send(&self.heads[stream], cut.as_bytes())?;
        }
        self.sent[stream] = begin;
        let most = limits::FORWARDED_BYTES;
        let mut bytes = vec![0; usize::try_from(size - begin).map_or(most, |left| left.min(most))];
        let Ok(read) = file.read_at(&mut bytes, begin) else {
            return Ok(true);
        };
        let is_end = begin + read as u64 >= size;
        let mut rest = &bytes[..read];
        while let Some(length) = line(rest, has_ended && is_end) {
            let (line, behind) = rest.split_at(length);
            let text = line.strip_suffix(b"\n").unwrap_or(line);
            if !text.is_empty() {
                sink.send(&self.heads[stream], text)?;
            }
            self.sent[stream] += length as u64;
            rest = behind;
        }
        Ok(is_end)
    }
}

impl Sink<'_> {
    fn send(self, head: &[u8], text: &[u8]) -> io::Result<()> {
        let mut message = head.to_vec();
        match self.kind {
            LogKind::Journald => field(&mut message, "MESSAGE", text),
            LogKind::Syslog => message.extend(text),
        }
        self.socket.send(&message).map(|_| ())
    }
}

/// The length of the first line, including its newline. `None` if the line is incomplete.
fn line(bytes: &[u8], is_last: bool) -> Option<usize> {
    let most = bytes.len().min(limits::FORWARDED_LINE);
    match bytes[..most].iter().position(|byte| *byte == b'\n') {
        Some(end) => Some(end + 1),
        None if most == limits::FORWARDED_LINE || is_last && most > 0 => Some(most),
        None => None,
    }
}

fn head(kind: LogKind, one: &Running, stream: &str, priority: u8) -> Vec<u8> {
    let key = &one.task.key;
    let executor = key.task.executor().to_string();
    if kind == LogKind::Syslog {
        let plain = |letter: char| match letter {
            letter if letter.is_ascii_alphanumeric() => letter,
            '-' | '_' | '.' | '/' => letter,
            _ => '_',
        };
        let tag: String = executor.chars().map(plain).collect();
        return format!("<{}>{tag}: ", FACILITY + priority).into_bytes();
    }
    let mut head = Vec::new();
    for (name, value) in [
        ("SYSLOG_IDENTIFIER", executor.clone()),
        ("PRIORITY", priority.to_string()),
        ("AGENT_ID", one.task.agent.to_string()),
        ("FRAMEWORK_ID", key.framework.to_string()),
        ("EXECUTOR_ID", executor),
        ("CONTAINER_ID", one.container.to_string()),
        ("STREAM", stream.to_owned()),
    ] {
        field(&mut head, name, value.as_bytes());
    }
    head
}

/// Appends a binary-safe field. Source: systemd's native journal protocol.
fn field(message: &mut Vec<u8>, name: &str, value: &[u8]) {
    message.extend(name.as_bytes());
    message.push(b'\n');
    message.extend((value.len() as u64).to_le_bytes());
    message.extend(value);
    message.push(b'\n');
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;

    use super::*;
    use crate::runtime::sample;

    /// A forwarder, and the socket that it sends to.
    struct Fixture {
        directory: tempfile::TempDir,
        log: UnixDatagram,
        forwarder: Forwarder,
        task: Running,
    }

    impl Fixture {
        fn new(kind: LogKind) -> Fixture {
            let directory = tempfile::tempdir().unwrap();
            let socket = directory.path().join("log");
            let log = UnixDatagram::bind(&socket).unwrap();
            log.set_nonblocking(true).unwrap();
            let task = Running {
                task: Arc::new(sample::assignment(None, &[])),
                container: ContainerId(7),
                holds: None,
                pid: None,
            };
            let fixture = Fixture {
                forwarder: Fixture::forwarder(directory.path(), kind),
                directory,
                log,
                task,
            };
            fs::create_dir_all(fixture.sandbox()).unwrap();
            fixture
        }

        fn forwarder(directory: &Path, kind: LogKind) -> Forwarder {
            let socket = directory.join("log");
            Forwarder::new(MachineLog { kind, socket }, Sandboxes::new(directory))
        }

        fn sandbox(&self) -> PathBuf {
            let (task, container) = (&self.task.task, self.task.container);
            (self.forwarder.sandboxes).path(task.agent, &task.key, container)
        }

        fn write(&self, file: &str, text: &str) {
            let path = self.sandbox().join(file);
            let mut file = OpenOptions::new()
                .create(true)
                .append(true)
                .open(path)
                .unwrap();
            io::Write::write_all(&mut file, text.as_bytes()).unwrap();
        }

        fn poll(&mut self) {
            self.forwarder.poll(std::slice::from_ref(&self.task), &[]);
        }

        fn received(&self) -> Vec<String> {
            let mut bytes = vec![0; 2 * limits::FORWARDED_LINE];
            let next = std::iter::from_fn(|| {
                let length = self.log.recv(&mut bytes).ok()?;
                Some(String::from_utf8_lossy(&bytes[..length]).into_owned())
            });
            next.collect()
        }
    }

    #[test]
    fn each_line_is_sent_once_and_the_last_at_the_end() {
        let mut fixture = Fixture::new(LogKind::Syslog);
        fixture.write("stdout", "one\n\ntwo\nthr");
        fixture.write("stderr", "bad\n");
        fixture.poll();
        assert_eq!(
            fixture.received(),
            ["<14>t1: one", "<14>t1: two", "<11>t1: bad"]
        );
        fixture.write("stdout", "ee\nfour");
        // A restarted agent resumes at the saved offset.
        fixture.forwarder = Fixture::forwarder(fixture.directory.path(), LogKind::Syslog);
        fixture.poll();
        assert_eq!(fixture.received(), ["<14>t1: three"]);
        fixture
            .forwarder
            .poll(&[], std::slice::from_ref(&fixture.task));
        assert_eq!(fixture.received(), ["<14>t1: four"]);
        assert!(fixture.forwarder.tasks.is_empty());
        assert_eq!(fs::read_dir(&fixture.forwarder.offsets).unwrap().count(), 0);
    }

    #[test]
    fn unsent_lines_are_retried() {
        let mut fixture = Fixture::new(LogKind::Syslog);
        let socket = fixture.directory.path().join("log");
        fs::rename(&socket, fixture.directory.path().join("away")).unwrap();
        fixture.write("stdout", "early\n");
        fixture.poll();
        assert!(fixture.forwarder.is_failing && fixture.received().is_empty());
        fs::rename(fixture.directory.path().join("away"), &socket).unwrap();
        // Overflow the socket's queue.
        let lines: String = (0..300).map(|number| format!("{number}\n")).collect();
        fixture.write("stdout", &lines);
        let mut received = Vec::new();
        while received.len() < 301 {
            fixture.poll();
            let more = fixture.received();
            assert!(!more.is_empty() && !fixture.forwarder.is_failing);
            received.extend(more);
        }
        assert_eq!(received[0], "<14>t1: early");
        assert_eq!((received.len(), &*received[300]), (301, "<14>t1: 299"));
    }

    #[test]
    fn a_journal_gets_fields_and_long_lines_in_parts() {
        let mut fixture = Fixture::new(LogKind::Journald);
        fixture.write("stderr", &"x".repeat(limits::FORWARDED_LINE + 1));
        fixture.write("stderr", "\n");
        fixture.poll();
        let received = fixture.received();
        let [first, second] = &received[..] else {
            panic!("{} messages", received.len());
        };
        assert!(first.starts_with("SYSLOG_IDENTIFIER\n\u{2}\0\0\0\0\0\0\0t1\n"));
        assert!(first.contains("STREAM\n\u{6}\0\0\0\0\0\0\0STDERR\n"));
        assert!(second.ends_with("MESSAGE\n\u{1}\0\0\0\0\0\0\0x\n"));
    }
}
