//! One hash-chained log on disk: the files `NAME-FIRST.jsonl`, where FIRST is the first `seq`, and `NAME.head`.
//!
//! A line is an entry as a JSON object with two more fields at its end. `prev` is the hash of the previous line.
//! `hash` is the SHA-256 of the line's bytes before `,"hash":`. The head file names both ends of the chain, so that
//! removing lines there breaks it too.

use std::collections::VecDeque;
use std::fmt::Write as _;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use shoal_portable::{DirBuilderExt as _, OpenOptionsExt as _};

use crate::audit::entry::Entry;
use crate::audit::limits;
use crate::audit::query::{Query, Report, Verified};

const HASH_FIELD: &str = ",\"hash\":\"";

/// The ends of a chain.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Head {
    /// The first entry that rotation has kept.
    first: u64,
    last: u64,
    hash: String,
}

/// The fields of a line that link it.
#[derive(Deserialize)]
struct Link {
    seq: u64,
    prev: String,
    hash: String,
}

/// The writer of one log.
#[derive(Debug)]
pub(crate) struct Chain {
    directory: PathBuf,
    name: &'static str,
    /// The size of all its files.
    budget: u64,
    /// Read at the first use, with the first `seq` of the newest file.
    state: Option<(Head, u64)>,
    is_synced: bool,
}

impl Chain {
    pub fn new(directory: &Path, name: &'static str, budget: u64) -> Chain {
        Chain {
            directory: directory.to_owned(),
            name,
            budget: budget.max(limits::SEGMENTS * limits::SEGMENT_BYTES_LEAST),
            state: None,
            is_synced: true,
        }
    }

    fn path(&self, segment: u64) -> PathBuf {
        self.directory
            .join(format!("{}-{segment:012}.jsonl", self.name))
    }

    fn head_path(&self) -> PathBuf {
        self.directory.join(format!("{}.head", self.name))
    }

    /// The first `seq` of each file, in order.
    fn segments(&self) -> io::Result<Vec<u64>> {
        let entries = match fs::read_dir(&self.directory) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries?,
        };
        let mut segments = Vec::new();
        for entry in entries {
            let name = entry?.file_name();
            let rest = name
                .to_str()
                .and_then(|name| name.strip_prefix(self.name)?.strip_prefix('-'));
            segments.extend(rest.and_then(|rest| rest.strip_suffix(".jsonl")?.parse::<u64>().ok()));
        }
        segments.sort_unstable();
        Ok(segments)
    }

    /// The head file lags behind the log after a crash. If it is ahead, lines were removed: the chain then continues
    /// from the head, and the gap stays visible.
    fn state(&mut self) -> io::Result<(Head, u64)> {
        if let Some(state) = &self.state {
            return Ok(state.clone());
        }
        let segments = self.segments()?;
        let stored = fs::read(self.head_path()).ok();
        let stored = stored.and_then(|bytes| serde_json::from_slice(&bytes).ok());
        let mut head = stored.unwrap_or_else(|| Head {
            first: segments.first().copied().unwrap_or(1),
            ..Head::default()
        });
        if let Some(&newest) = segments.last()
            && let Some(link) = last_link(&self.path(newest))?
            && link.seq > head.last
        {
            (head.last, head.hash) = (link.seq, link.hash);
        }
        let newest = segments.last().copied().unwrap_or(head.last + 1);
        Ok(self.state.insert((head, newest)).clone())
    }

    /// Opens a file for each use, so that the log continues after an operator has deleted it.
    fn open(&self, path: &Path, options: &mut OpenOptions) -> io::Result<File> {
        match options.create(true).mode(0o600).open(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                DirBuilder::new().mode(0o700).create(&self.directory)?;
                options.open(path)
            }
            opened => opened,
        }
    }

    /// Appends an entry under the next `seq`. After an error the files do not contain it.
    pub fn append(&mut self, entry: &mut Entry) -> io::Result<()> {
        let (mut head, mut segment) = self.state()?;
        entry.seq = head.last + 1;
        let mut line = serde_json::to_string(entry)?;
        line.pop();
        let _infallible = write!(line, ",\"prev\":\"{}\"", head.hash);
        let hash = sha256(line.as_bytes());
        let _infallible = writeln!(line, "{HASH_FIELD}{hash}\"}}");
        let mut file = self.open(&self.path(segment), File::options().append(true))?;
        let mut length = file.metadata()?.len();
        if length > 0 && length + line.len() as u64 > self.budget / limits::SEGMENTS {
            self.rotate()?;
            (head, _) = self.state()?;
            (segment, length) = (entry.seq, 0);
            file = self.open(&self.path(segment), File::options().append(true))?;
            self.state = Some((head.clone(), segment));
        }
        if let Err(error) = file.write_all(line.as_bytes()) {
            file.set_len(length)?;
            return Err(error);
        }
        (head.last, head.hash) = (entry.seq, hash);
        (self.state, self.is_synced) = (Some((head, segment)), false);
        Ok(())
    }

    /// Deletes the oldest files to make room for a new one. The newest one always stays.
    fn rotate(&mut self) -> io::Result<()> {
        let segments = self.segments()?;
        let (mut room, mut kept) = (self.budget - self.budget / limits::SEGMENTS, 0);
        for segment in segments.iter().rev() {
            match room.checked_sub(fs::metadata(self.path(*segment))?.len()) {
                Some(left) => (room, kept) = (left, kept + 1),
                None => break,
            }
        }
        let (old, kept) = segments.split_at(segments.len().saturating_sub(kept.max(1)));
        if let (Some((head, _)), Some(first), false) =
            (&mut self.state, kept.first(), old.is_empty())
        {
            head.first = head.first.max(*first);
        }
        self.is_synced = false;
        self.sync()?;
        old.iter()
            .try_for_each(|segment| fs::remove_file(self.path(*segment)))
    }

    /// Makes the appended entries durable, and then records them in the head file.
    pub fn sync(&mut self) -> io::Result<()> {
        let Some((head, segment)) = self.state.as_ref().filter(|_| !self.is_synced) else {
            return Ok(());
        };
        File::open(self.path(*segment))?.sync_data()?;
        let next = self.head_path().with_extension("next");
        let mut file = self.open(&next, File::options().write(true).truncate(true))?;
        file.write_all(&serde_json::to_vec(head)?)?;
        fs::rename(next, self.head_path())?;
        self.is_synced = true;
        Ok(())
    }

    /// The log as it is now. Later appends and rotations do not affect it.
    pub fn snapshot(&mut self) -> io::Result<Snapshot> {
        let (head, _) = self.state()?;
        let open = |segment| {
            let file = File::open(self.path(segment))?;
            Ok((file.metadata()?.len(), file))
        };
        let files = self.segments()?.into_iter().map(open);
        Ok(Snapshot {
            name: self.name,
            head,
            files: files.collect::<io::Result<_>>()?,
        })
    }
}

/// The last line of a file. A line that a crash left incomplete is removed.
fn last_link(path: &Path) -> io::Result<Option<Link>> {
    let mut file = File::options().read(true).write(true).open(path)?;
    let length = file.metadata()?.len();
    let start = length.saturating_sub(2 * limits::LINE_BYTES);
    let mut tail = vec![0; (length - start) as usize];
    io::Seek::seek(&mut file, io::SeekFrom::Start(start))?;
    io::Read::read_exact(&mut file, &mut tail)?;
    let end = tail.iter().rposition(|byte| *byte == b'\n');
    let end = end.map_or(0, |end| end + 1);
    if end < tail.len() {
        file.set_len(start + end as u64)?;
    }
    let mut lines = tail[..end].rsplit(|byte| *byte == b'\n');
    Ok(lines.find_map(|line| serde_json::from_slice(line).ok()))
}

fn sha256(bytes: &[u8]) -> String {
    let digest = ring::digest::digest(&ring::digest::SHA256, bytes);
    digest
        .as_ref()
        .iter()
        .fold(String::new(), |mut text, byte| {
            let _infallible = write!(text, "{byte:02x}");
            text
        })
}

/// The files of a log with their lengths at one moment, oldest first.
#[derive(Debug)]
pub(crate) struct Snapshot {
    name: &'static str,
    head: Head,
    files: Vec<(u64, File)>,
}

fn lines((length, file): &(u64, File)) -> io::Result<impl Iterator<Item = io::Result<Vec<u8>>>> {
    let mut file = file;
    io::Seek::rewind(&mut file)?;
    Ok(BufReader::new(file.take(*length)).split(b'\n'))
}

impl Snapshot {
    /// The newest entries that match, up to the query's depth, and their total. It reads no further file once that
    /// has reached its limit. Unreadable lines are left to [`Snapshot::verify`].
    pub fn search(&self, query: &Query) -> io::Result<Report> {
        let (mut found, mut total) = (VecDeque::new(), 0);
        for file in self.files.iter().rev() {
            if total >= limits::ENTRIES_MOST {
                break;
            }
            let room = query.depth() - found.len();
            let mut newest = VecDeque::new();
            for line in lines(file)? {
                let entry = serde_json::from_slice(&line?).ok();
                if let Some(entry) = entry.filter(|entry| query.matches(entry)) {
                    total += 1;
                    newest.push_back(entry);
                }
                if newest.len() > room {
                    newest.pop_front();
                }
            }
            newest.append(&mut found);
            found = newest;
        }
        Ok(Report {
            entries: found.into(),
            total,
            ..Report::default()
        })
    }

    /// Whether nothing was ever appended.
    pub fn is_unused(&self) -> bool {
        self.head.last == 0 && self.files.is_empty()
    }

    /// Visits the entries after `seq` while `visit` returns true. A `seq` beyond the end is that of a deleted log.
    pub fn visit_after(&self, seq: u64, mut visit: impl FnMut(Entry) -> bool) -> io::Result<()> {
        let seq = if seq > self.head.last { 0 } else { seq };
        let first = |file| serde_json::from_slice::<Link>(&lines(file).ok()?.next()?.ok()?).ok();
        let start = self
            .files
            .iter()
            .rposition(|file| first(file).is_some_and(|it| it.seq <= seq));
        for file in self.files[start.unwrap_or(0)..]
            .iter()
            .filter(|_| seq < self.head.last)
        {
            for line in lines(file)? {
                if serde_json::from_slice::<Entry>(&line?)
                    .is_ok_and(|it| it.seq > seq && !visit(it))
                {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// Checks every line's hash, and that no line is missing.
    pub fn verify(&self, node: &str) -> io::Result<Verified> {
        let mut verified = Verified {
            node: node.to_owned(),
            log: self.name.to_owned(),
            first: self.head.first,
            last: self.head.last,
            hash: self.head.hash.clone(),
            problem: None,
        };
        let mut previous: Option<Link> = None;
        for file in &self.files {
            for line in lines(file)? {
                match self.check(&line?, previous.as_ref()) {
                    Ok(link) => previous = Some(link),
                    Err(problem) => {
                        verified.problem = Some(problem);
                        return Ok(verified);
                    }
                }
            }
        }
        let (last, hash) = previous.map_or((0, String::new()), |link| (link.seq, link.hash));
        if (last, &hash) != (self.head.last, &self.head.hash) {
            let expected = self.head.last;
            verified.problem = Some(match last < expected {
                true => format!(
                    "entries {} to {expected} are missing",
                    self.head.first.max(last + 1)
                ),
                false => format!("entry {last} is not the last entry that the node wrote"),
            });
        }
        Ok(verified)
    }

    fn check(&self, line: &[u8], previous: Option<&Link>) -> Result<Link, String> {
        let expected = previous.map_or(self.head.first, |link| link.seq.saturating_add(1));
        let link: Link =
            serde_json::from_slice(line).map_err(|_| format!("entry {expected} is unreadable"))?;
        let ending = format!("{HASH_FIELD}{}\"}}", link.hash);
        if line.strip_suffix(ending.as_bytes()).map(sha256).as_ref() != Some(&link.hash) {
            return Err(format!("entry {expected} was modified"));
        }
        if link.seq > expected {
            return Err(format!(
                "entries {expected} to {} are missing",
                link.seq - 1
            ));
        }
        match previous {
            Some(previous) if link.seq != expected || link.prev != previous.hash => Err(format!(
                "entry {} does not follow entry {}",
                link.seq, previous.seq
            )),
            Some(_) | None => Ok(link),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt as _;

    use super::*;
    use crate::audit::{Event, Outcome};

    /// Opens the log as a restarted node does, and appends entries.
    fn append(directory: &Path, count: u64) -> Chain {
        let mut chain = Chain::new(&directory.join("audit"), "changes", 0);
        for _ in 0..count {
            let event = Event::new("PUT /v2/apps", Outcome::Ok).object("/web\n{\"seq\":1}");
            chain.append(&mut { event.0 }).unwrap();
        }
        chain.sync().unwrap();
        chain
    }

    fn problem(chain: &mut Chain) -> Option<String> {
        chain.snapshot().unwrap().verify("m1").unwrap().problem
    }

    #[test]
    fn rotation_bounds_the_size_and_keeps_the_chain_whole_across_restarts() {
        let home = tempfile::tempdir().unwrap();
        assert_eq!(problem(&mut append(home.path(), 0)), None);
        append(home.path(), 250);
        let mut chain = append(home.path(), 250);
        assert_eq!(problem(&mut chain), None);
        let segments = chain.segments().unwrap();
        let files: Vec<_> = segments
            .iter()
            .map(|first| fs::metadata(chain.path(*first)).unwrap())
            .collect();
        let size: u64 = files.iter().map(fs::Metadata::len).sum();
        assert!((chain.budget / 2..=chain.budget).contains(&size), "{size}");
        assert!(files.iter().all(|file| file.mode() & 0o777 == 0o600));
        let query = Query {
            limit: 60,
            ..Query::default()
        };
        let found = chain.snapshot().unwrap().search(&query).unwrap();
        assert_eq!(found.total as u64, 501 - segments[0]);
        let found = found.entries;
        assert!(found.iter().map(|entry| entry.seq).eq(441..=500));
        assert_eq!(found[0].object, "/web\n{\"seq\":1}");
        fs::remove_file(chain.path(segments[0])).unwrap();
        let missing = format!("entries {} to {} are missing", segments[0], segments[1] - 1);
        assert_eq!(problem(&mut chain), Some(missing));
    }

    #[test]
    fn edits_of_a_stopped_node_are_found() {
        type Edit = fn(&mut Vec<String>);
        let cases: [(Edit, Option<&str>); 7] = [
            (
                |lines| lines[1] = lines[1].replace("web", "db"),
                Some("entry 2 was modified"),
            ),
            (
                |lines| drop(lines.remove(0)),
                Some("entries 1 to 1 are missing"),
            ),
            (
                |lines| drop(lines.remove(2)),
                Some("entries 3 to 3 are missing"),
            ),
            (
                |lines| lines.truncate(2),
                Some("entries 3 to 4 are missing"),
            ),
            (
                |lines| lines.insert(2, lines[0].clone()),
                Some("entry 1 does not follow entry 2"),
            ),
            (
                |lines| lines[3] = "x\n".to_owned(),
                Some("entry 4 is unreadable"),
            ),
            (|lines| lines.push("{\"seq\":5,\"ti".to_owned()), None),
        ];
        for (edit, expected) in cases {
            let home = tempfile::tempdir().unwrap();
            let path = append(home.path(), 4).path(1);
            let text = fs::read_to_string(&path).unwrap();
            let mut lines = text.split_inclusive('\n').map(str::to_owned).collect();
            edit(&mut lines);
            fs::write(&path, lines.concat()).unwrap();
            for more in [0, 1] {
                assert_eq!(problem(&mut append(home.path(), more)).as_deref(), expected);
            }
        }
    }
}
