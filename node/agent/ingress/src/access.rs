//! The access log: one line of JSON for each request. It has no query and no header that could hold a credential.
//!
//! A request appends to its service's buffer, and one thread writes the buffers to the [files](crate::access_files).

use std::io::Write as _;
use std::net::IpAddr;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::{Instant, SystemTime};

use http::header::{HOST, USER_AGENT};
use http::request::Parts;
use http::{HeaderValue, StatusCode, Version};

use crate::access_files::{Files, LINE_START};
use crate::backend::Backend;
use crate::limits;
use crate::refusal::Refusal;

/// The status of a request whose client left before the response, as in nginx.
const ABANDONED: u16 = 499;

static DROPPED: AtomicU64 = AtomicU64::new(0);
/// The logs whose buffers have lines.
static PENDING: LazyLock<SyncSender<Arc<Log>>> = LazyLock::new(|| {
    let (sender, receiver) = sync_channel(limits::ACCESS_LOG_PENDING);
    let thread = std::thread::Builder::new().name("access-log".to_owned());
    if let Err(error) = thread.spawn(move || write(&receiver)) {
        tracing::warn!(%error, "cannot start the thread that writes the access log");
    }
    sender
});
/// The bytes in all buffers.
static BUFFERED: AtomicU64 = AtomicU64::new(0);

/// The lines that this process has lost to a slow or full disk.
pub fn dropped_access_lines() -> u64 {
    DROPPED.load(Relaxed)
}

/// The log of one service.
#[derive(Debug)]
pub(crate) struct Log {
    files: Files,
    service: String,
    buffer: Mutex<Vec<u8>>,
}

impl Log {
    pub fn new(directory: &str, service: &str) -> Arc<Log> {
        Arc::new(Log {
            files: Files(Path::new(directory).to_owned()),
            service: service.to_owned(),
            buffer: Mutex::default(),
        })
    }

    fn buffer(&self) -> MutexGuard<'_, Vec<u8>> {
        self.buffer.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn push(self: &Arc<Self>, line: &[u8]) {
        let mut buffer = self.buffer();
        if BUFFERED.load(Relaxed) >= limits::ACCESS_LOG_BUFFER_BYTES
            || (buffer.is_empty() && PENDING.try_send(Arc::clone(self)).is_err())
        {
            DROPPED.fetch_add(1, Relaxed);
            return;
        }
        BUFFERED.fetch_add(line.len() as u64, Relaxed);
        buffer.extend_from_slice(line);
    }
}

fn write(pending: &Receiver<Arc<Log>>) {
    let (mut share, mut next_sweep) = (limits::ACCESS_LOG_BYTES, Instant::now());
    let mut has_warned = false;
    for first in pending {
        std::thread::sleep(limits::ACCESS_LOG_DELAY);
        let others = Vec::from_iter(pending.try_iter());
        for log in others.iter().chain([&first]) {
            let lines = std::mem::take(&mut *log.buffer());
            if let Err(error) = log.files.append(&log.service, &lines, share) {
                let count = lines.split_inclusive(|it| *it == b'\n').count();
                DROPPED.fetch_add(count as u64, Relaxed);
                if !std::mem::replace(&mut has_warned, true) {
                    tracing::warn!(service = log.service, %error, "cannot write the access log");
                }
            }
            BUFFERED.fetch_sub(lines.len() as u64, Relaxed);
        }
        if next_sweep <= Instant::now() {
            share = first.files.sweep().unwrap_or(share);
            (next_sweep, has_warned) = (Instant::now() + limits::ACCESS_LOG_SWEEP, false);
        }
    }
}

/// The line of one request. Dropping it completes the line and logs it.
#[derive(Debug)]
pub(crate) struct Entry {
    log: Arc<Log>,
    line: Vec<u8>,
    began: Instant,
    status: u16,
    bytes: u64,
}

impl Entry {
    pub fn new(log: &Arc<Log>, client: IpAddr, head: &Parts, version: Version) -> Entry {
        let mut line = Vec::with_capacity(384);
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        thousandths(&mut line, LINE_START, now.as_millis() as u64);
        address(&mut line, client);
        line.extend_from_slice(match version {
            Version::HTTP_2 => b",\"protocol\":\"HTTP/2.0\"",
            Version::HTTP_11 => b",\"protocol\":\"HTTP/1.1\"",
            _ => b",\"protocol\":\"HTTP/1.0\"",
        });
        text(&mut line, "method", head.method.as_str().as_bytes());
        text(&mut line, "path", head.uri.path().as_bytes());
        for (key, name) in [("host", HOST), ("user_agent", USER_AGENT)] {
            let value = head.headers.get(name).map(HeaderValue::as_bytes);
            text(&mut line, key, value.unwrap_or_default());
        }
        Entry {
            log: Arc::clone(log),
            line,
            began: Instant::now(),
            status: ABANDONED,
            bytes: 0,
        }
    }

    /// Call it at most once.
    pub fn instance(&mut self, backend: &Backend) {
        text(&mut self.line, "instance", backend.address.as_bytes());
    }

    /// Call it at most once.
    pub fn refusal(&mut self, refusal: Refusal) {
        text(&mut self.line, "error", refusal.to_string().as_bytes());
    }

    pub fn status(&mut self, status: StatusCode) {
        self.status = status.as_u16();
    }

    pub fn sent(&mut self, bytes: usize) {
        self.bytes += bytes as u64;
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        let line = &mut self.line;
        number(line, ",\"status\":", self.status.into());
        number(line, ",\"bytes\":", self.bytes);
        thousandths(
            line,
            ",\"duration_ms\":",
            self.began.elapsed().as_micros() as u64,
        );
        line.extend_from_slice(b"}\n");
        self.log.push(line);
    }
}

/// Avoids `std::fmt` for IPv4, because this runs for every request.
fn address(line: &mut Vec<u8>, client: IpAddr) {
    line.extend_from_slice(b",\"client\":\"");
    if let IpAddr::V4(client) = client {
        for (before, octet) in ["", ".", ".", "."].into_iter().zip(client.octets()) {
            number(line, before, octet.into());
        }
    } else {
        let _infallible = write!(line, "{client}");
    }
    line.push(b'"');
}

fn number(line: &mut Vec<u8>, before: &str, value: u64) {
    line.extend_from_slice(before.as_bytes());
    line.extend_from_slice(itoa::Buffer::new().format(value).as_bytes());
}

fn thousandths(line: &mut Vec<u8>, before: &str, value: u64) {
    number(line, before, value / 1000);
    line.push(b'.');
    line.extend([100, 10, 1].map(|unit: u64| b'0' + (value / unit % 10) as u8));
}

/// Percent-encodes each byte that JSON or a terminal would interpret.
fn text(line: &mut Vec<u8>, key: &str, value: &[u8]) {
    for part in [",\"", key, "\":\""] {
        line.extend_from_slice(part.as_bytes());
    }
    let end = line.len() + limits::ACCESS_LOG_FIELD_BYTES;
    let mut rest = &value[..value.len().min(limits::ACCESS_LOG_FIELD_BYTES)];
    let is_special = |byte: &u8| matches!(byte, ..b' ' | b'"' | b'\\' | 0x7f..);
    while let Some(at) = rest.iter().position(is_special) {
        line.extend_from_slice(&rest[..at]);
        let _infallible = write!(line, "%{:02X}", rest[at]);
        rest = &rest[at + 1..];
    }
    line.extend_from_slice(rest);
    line.truncate(end);
    line.push(b'"');
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_cannot_end_a_field() {
        let mut line = Vec::new();
        thousandths(&mut line, LINE_START, 12_034);
        text(&mut line, "path", b"/\"\\\n\xff");
        assert_eq!(line, br#"{"time":12.034,"path":"/%22%5C%0A%FF""#);
    }
}
