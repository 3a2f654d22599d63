//! The files of the access log. Every function blocks on the disk.
//!
//! Each service has a directory that looks like a sandbox to the log forwarder. As in a task's log, a hole replaces the
//! oldest part, so offsets stay valid and two data plane processes can append during a handover.

use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _};
use std::path::{Path, PathBuf};

use rustix::fs::{FallocateFlags, SeekFrom, fallocate, seek};

use crate::limits;

const FILE: &str = "stdout";

/// Begins each line, and is followed by seconds since 1970.
pub(crate) const LINE_START: &str = "{\"time\":";

/// The directory with the access logs of one agent.
#[derive(Clone, Debug)]
pub struct Files(pub(crate) PathBuf);

/// Where a read begins.
#[derive(Clone, Copy, Debug)]
pub enum Start {
    /// At the `next` of an earlier [`Piece`].
    Offset(u64),
    /// This many lines before the end.
    Tail(u64),
}

/// Consecutive lines of one log.
#[derive(Debug, Default)]
pub struct Piece {
    /// A power cut or a full disk can leave an invalid line.
    pub lines: Vec<String>,
    /// The offset after them.
    pub next: u64,
    /// Whether the file continues there.
    pub has_more: bool,
    /// The bytes after [`Start::Offset`] that the size limit has removed.
    pub skipped: u64,
}

impl Files {
    /// The logs in an agent's directory.
    pub fn of(agent: &Path) -> Files {
        Files(agent.join("access"))
    }

    /// The path for the data plane, which has another working directory.
    pub fn absolute(&self) -> String {
        std::path::absolute(&self.0)
            .unwrap_or_default()
            .display()
            .to_string()
    }

    /// The id and the directory of each service that has a log.
    pub fn services(&self) -> io::Result<Vec<(String, PathBuf)>> {
        let entries = match fs::read_dir(&self.0) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries?,
        };
        let named = |it: fs::DirEntry| {
            (
                it.file_name().to_string_lossy().replace('+', "/"),
                it.path(),
            )
        };
        entries.map(|entry| entry.map(named)).collect()
    }

    fn directory(&self, service: &str) -> PathBuf {
        let name = service.trim_start_matches('/').replace('/', "+");
        self.0.join(format!("+{name}"))
    }

    /// Opens the file for each batch, so that an operator can delete it.
    pub(crate) fn append(&self, service: &str, lines: &[u8], share: u64) -> io::Result<()> {
        let directory = self.directory(service);
        // Not recursive: an agent's directory that was removed must not return.
        for path in [&self.0, &directory] {
            let _reported_by_open = DirBuilder::new().mode(0o700).create(path);
        }
        let mut file = File::options()
            .create(true)
            .append(true)
            .open(directory.join(FILE))?;
        file.write_all(lines).and(trim(&file, share))
    }

    /// Deletes unused logs, and trims the others to an equal share of the total. Returns that share.
    pub(crate) fn sweep(&self) -> io::Result<u64> {
        let services = self.services()?;
        let share = limits::ACCESS_LOGS_BYTES / services.len().max(1) as u64;
        let share = share.min(limits::ACCESS_LOG_BYTES);
        let tidy = |directory: &Path| -> io::Result<()> {
            let file = File::options().append(true).open(directory.join(FILE))?;
            let age = file.metadata()?.modified()?.elapsed().unwrap_or_default();
            match age > limits::ACCESS_LOG_UNUSED {
                true => fs::remove_dir_all(directory),
                false => trim(&file, share),
            }
        };
        for (_, directory) in services {
            let _tried_in_the_next_sweep = tidy(&directory);
        }
        Ok(share)
    }

    /// Reads the next lines. A service without a log has none.
    pub fn read(&self, service: &str, start: Start) -> io::Result<Piece> {
        let file = match File::open(self.directory(service).join(FILE)) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Piece::default()),
            file => file?,
        };
        let size = file.metadata()?.len();
        let first = first_byte(&file).min(size);
        let (offset, skipped) = match start {
            Start::Offset(offset) if offset > size => (first, 0),
            Start::Offset(offset) => (offset.max(first), first.saturating_sub(offset)),
            Start::Tail(lines) => (tail(&file, first..size, lines)?, 0),
        };
        let mut bytes = vec![0; (size - offset).min(limits::ACCESS_LOG_PIECE_BYTES) as usize];
        file.read_exact_at(&mut bytes, offset)?;
        let has_more = offset + (bytes.len() as u64) < size;
        match bytes.iter().rposition(|it| *it == b'\n') {
            Some(last) => bytes.truncate(last + 1),
            None if has_more => {}
            None => bytes.clear(),
        }
        let text = String::from_utf8_lossy(&bytes);
        let lines = text
            .lines()
            .filter_map(|it| Some(it[it.rfind(LINE_START)?..].to_owned()));
        Ok(Piece {
            lines: lines.collect(),
            next: offset + bytes.len() as u64,
            has_more,
            skipped,
        })
    }
}

fn first_byte(file: &File) -> u64 {
    seek(file, SeekFrom::Data(0)).unwrap_or(0)
}

/// Frees an eighth more than necessary, so that most batches need no hole. Empties a file that cannot have holes.
fn trim(file: &File, share: u64) -> io::Result<()> {
    let size = file.metadata()?.len();
    if size.saturating_sub(first_byte(file)) <= share {
        return Ok(());
    }
    let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
    let hole = (size - share + share / 8).next_multiple_of(4096).min(size);
    fallocate(file, flags, 0, hole).or_else(|_| file.set_len(0))
}

/// The offset of the last complete `lines` lines in a range.
fn tail(file: &File, mut range: std::ops::Range<u64>, mut lines: u64) -> io::Result<u64> {
    while !range.is_empty() && lines < range.end - range.start {
        let length = (range.end - range.start).min(limits::ACCESS_LOG_PIECE_BYTES);
        let mut bytes = vec![0; length as usize];
        range.end -= length;
        file.read_exact_at(&mut bytes, range.end)?;
        for at in (0..bytes.len()).rev().filter(|at| bytes[*at] == b'\n') {
            if lines == 0 {
                return Ok(range.end + at as u64 + 1);
            }
            lines -= 1;
        }
    }
    Ok(range.start)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reader_gets_whole_lines_and_learns_what_the_limit_removed() {
        let agent = tempfile::tempdir().unwrap();
        let files = Files::of(agent.path());
        let append = |text: &str| files.append("/a/b", text.as_bytes(), 16_384).unwrap();
        append("{\"time\":1}\n{\"time\":2}\n{\"ti");
        let piece = files.read("/a/b", Start::Tail(1)).unwrap();
        assert_eq!(piece.lines, ["{\"time\":2}"]);
        append("{\"time\":3}\n");
        let piece = files.read("/a/b", Start::Offset(piece.next)).unwrap();
        assert_eq!(piece.lines, ["{\"time\":3}"]);
        append(&"{\"time\":4}\n".repeat(20_000));
        let piece = files.read("/a/b", Start::Offset(piece.next)).unwrap();
        assert!(piece.skipped > 0 && piece.lines.concat().len() <= 16_384);
        assert_eq!(files.services().unwrap()[0].0, "/a/b");
    }
}
