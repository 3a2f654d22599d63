//! Serves sandbox files by their Mesos paths, and never resolves a path outside its sandbox.
//!
//! A task can change its sandbox during a read. So the directories above a sandbox are opened without following
//! links, paths inside it are resolved with `RESOLVE_BENEATH`, and a file is opened for reading only once it is
//! known to be regular.

use std::fs::{self, File};
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, Dir, FileType, Mode, OFlags, ResolveFlags, SeekFrom, Stat};
use rustix::io::Errno;

use super::permissions;
use crate::limits;

/// The files of all sandboxes of an agent.
#[derive(Clone, Debug)]
pub struct Files {
    root: PathBuf,
}

/// Why a file cannot be served.
#[derive(Debug, thiserror::Error)]
pub enum FileFault {
    /// The path does not exist, or is outside a sandbox.
    #[error("no such file in the sandbox")]
    NotFound,
    /// A directory, a socket or another special file.
    #[error("not a regular file")]
    NotAFile,
    /// The directory has more than [`limits::LISTING_ENTRIES`] entries.
    #[error("the directory has more than {} entries", limits::LISTING_ENTRIES)]
    TooMany,
    #[error("cannot read the file: {0}")]
    Unreadable(#[from] io::Error),
}

impl From<Errno> for FileFault {
    fn from(error: Errno) -> FileFault {
        match error {
            // Escaping links and link loops count as missing files.
            Errno::NOENT | Errno::NOTDIR | Errno::XDEV | Errno::LOOP | Errno::NAMETOOLONG => {
                FileFault::NotFound
            }
            error => FileFault::Unreadable(error.into()),
        }
    }
}

/// One entry of a directory.
#[derive(Clone, Debug)]
pub struct Entry {
    /// The requested path, followed by the entry's name.
    pub path: String,
    /// Symbolic links are not followed.
    pub stat: Stat,
}

/// A chunk of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Piece {
    pub bytes: Vec<u8>,
    /// The size of the whole file.
    pub size: u64,
}

/// A resolved path, opened with `O_PATH`.
struct Resolved {
    handle: OwnedFd,
    kind: FileType,
    sandbox_owner: u32,
}

/// The components of a sandbox, relative to the agent's directory, and of a path inside it.
#[derive(Debug, PartialEq, Eq)]
struct SandboxPath {
    sandbox: Vec<String>,
    inside: Vec<String>,
}

impl Files {
    /// `root` is the canonical path of the agent's directory.
    pub fn new(root: &Path) -> Files {
        Files {
            root: root.to_owned(),
        }
    }

    /// The agent's directory.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Lists a directory, sorted by path. A regular file has no entries.
    ///
    /// # Errors
    /// [`FileFault`].
    pub fn browse(&self, path: &str) -> Result<Vec<Entry>, FileFault> {
        let found = self.find(path)?;
        match found.kind {
            FileType::Directory => {}
            FileType::RegularFile => return Ok(Vec::new()),
            _ => return Err(FileFault::NotFound),
        }
        let directory = reopen(&found.handle, OFlags::DIRECTORY)?;
        let mut entries = Vec::new();
        for entry in Dir::read_from(&directory)? {
            let entry = entry?;
            let name = entry.file_name();
            if matches!(name.to_bytes(), b"." | b"..") {
                continue;
            }
            if entries.len() == limits::LISTING_ENTRIES {
                return Err(FileFault::TooMany);
            }
            // The entry may have been deleted meanwhile.
            let Ok(stat) = rustix::fs::statat(&directory, name, AtFlags::SYMLINK_NOFOLLOW) else {
                continue;
            };
            let name = name.to_string_lossy();
            entries.push(Entry {
                path: format!("{}/{name}", path.trim_end_matches('/')),
                stat,
            });
        }
        entries.sort_by(|one, other| one.path.cmp(&other.path));
        Ok(entries)
    }

    /// The metadata of a file or a directory.
    ///
    /// # Errors
    /// [`FileFault`].
    pub fn stat(&self, path: &str) -> Result<Stat, FileFault> {
        let found = self.find(path)?;
        Ok(rustix::fs::fstat(&found.handle)?)
    }

    /// Opens a regular file for reading.
    ///
    /// # Errors
    /// [`FileFault`].
    pub fn open(&self, path: &str) -> Result<File, FileFault> {
        let found = self.find(path)?;
        if found.kind != FileType::RegularFile {
            return Err(FileFault::NotAFile);
        }
        // A task's lease on the file must not block this thread.
        let file = File::from(reopen(&found.handle, OFlags::NONBLOCK)?);
        match permissions::is_foreign_link(&file.metadata()?, found.sandbox_owner) {
            true => Err(FileFault::NotFound),
            false => Ok(file),
        }
    }

    /// Reads at most [`limits::PIECE_BYTES`] of a regular file, which is also the default length. Without an offset,
    /// it returns only the size.
    ///
    /// # Errors
    /// [`FileFault`].
    pub fn read(
        &self,
        path: &str,
        offset: Option<u64>,
        length: Option<u64>,
    ) -> Result<Piece, FileFault> {
        read_piece(&self.open(path)?, offset, length)
    }

    /// The real path of the sandbox that a path leads into, if it leads into one.
    pub fn sandbox(&self, path: &str) -> Option<PathBuf> {
        let parsed = self.parse(path)?;
        Some(
            parsed
                .sandbox
                .iter()
                .fold(self.root.clone(), |at, part| at.join(part)),
        )
    }

    fn find(&self, path: &str) -> Result<Resolved, FileFault> {
        let parsed = self.parse(path).ok_or(FileFault::NotFound)?;
        let sandbox = self.enter(&parsed.sandbox)?;
        let sandbox_owner = rustix::fs::fstat(&sandbox)?.st_uid;
        let handle = match parsed.inside.is_empty() {
            true => sandbox,
            false => inside(&sandbox, &parsed.inside)?,
        };
        let kind = FileType::from_raw_mode(rustix::fs::fstat(&handle)?.st_mode);
        Ok(Resolved {
            handle,
            kind,
            sandbox_owner,
        })
    }

    /// Parses a real sandbox path, or Mesos' virtual one that starts with `/frameworks`.
    fn parse(&self, path: &str) -> Option<SandboxPath> {
        let parts = components(path)?;
        let root = components(self.root.to_str()?)?;
        let below = parts.strip_prefix(root.as_slice());
        let (mut sandbox, rest) = match below {
            Some([slaves, agent, rest @ ..]) if slaves == "slaves" => {
                (vec![slaves.clone(), agent.clone()], rest)
            }
            _ => (self.agent_of(&parts)?, parts.as_slice()),
        };
        let [
            frameworks,
            framework,
            executors,
            executor,
            runs,
            run,
            inside @ ..,
        ] = rest
        else {
            return None;
        };
        let layout = frameworks == "frameworks" && executors == "executors" && runs == "runs";
        if !layout {
            return None;
        }
        sandbox.extend([frameworks, framework, executors, executor, runs].map(Clone::clone));
        sandbox.push(self.run(&sandbox, run)?);
        Some(SandboxPath {
            sandbox,
            inside: inside.to_vec(),
        })
    }

    /// The directory of the most recent agent id that has this executor.
    fn agent_of(&self, parts: &[String]) -> Option<Vec<String>> {
        let [frameworks, framework, executors, executor, ..] = parts else {
            return None;
        };
        let mut found: Vec<(std::time::SystemTime, String)> = Vec::new();
        for agent in fs::read_dir(self.root.join("slaves")).ok()?.flatten() {
            let task = agent.path().join(frameworks).join(framework);
            let task = task.join(executors).join(executor);
            let Ok(metadata) = fs::symlink_metadata(task) else {
                continue;
            };
            let name = agent.file_name().into_string();
            if let (Ok(name), Ok(modified)) = (name, metadata.modified()) {
                found.push((modified, name));
            }
        }
        let (_, newest) = found.into_iter().max()?;
        Some(vec!["slaves".to_owned(), newest])
    }

    /// Resolves the run `latest`, which is a link.
    fn run(&self, runs: &[String], run: &str) -> Option<String> {
        if run != "latest" {
            return Some(run.to_owned());
        }
        let link = runs
            .iter()
            .fold(self.root.clone(), |path, part| path.join(part));
        let target = fs::read_link(link.join(run)).ok()?;
        let target = target.to_str()?;
        let parts = components(target)?;
        match parts.as_slice() {
            [name] if name == target && name != "latest" => Some(name.clone()),
            _ => None,
        }
    }

    /// Opens one component at a time, without following links.
    fn enter(&self, parts: &[String]) -> Result<OwnedFd, FileFault> {
        let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let mut at = rustix::fs::open(&self.root, flags, Mode::empty())?;
        for part in parts {
            at = rustix::fs::openat(&at, part, flags | OFlags::NOFOLLOW, Mode::empty())?;
        }
        Ok(at)
    }
}

/// Reads a chunk of an open file, as [`Files::read`] does.
///
/// # Errors
/// [`FileFault::Unreadable`].
pub fn read_piece(
    file: &File,
    offset: Option<u64>,
    length: Option<u64>,
) -> Result<Piece, FileFault> {
    let size = file.metadata()?.size();
    let Some(offset) = offset else {
        let bytes = Vec::new();
        return Ok(Piece { bytes, size });
    };
    let most = limits::PIECE_BYTES as u64;
    let wanted = length.unwrap_or(most).min(most);
    let wanted = wanted.min(size.saturating_sub(offset));
    let mut bytes = vec![0; usize::try_from(wanted).expect("a chunk fits in memory")];
    let read = read_at(file, &mut bytes, offset)?;
    bytes.truncate(read);
    Ok(Piece { bytes, size })
}

/// Splits a path. `None` if it is empty or contains `.`, `..` or NUL.
fn components(path: &str) -> Option<Vec<String>> {
    let parts = path.split('/').filter(|part| !part.is_empty());
    let parts: Vec<String> = parts.map(str::to_owned).collect();
    let bad = |part: &String| part == "." || part == ".." || part.contains('\0');
    (!parts.is_empty() && !parts.iter().any(bad)).then_some(parts)
}

/// Resolves a path below a sandbox. Links are followed only within it.
fn inside(sandbox: &OwnedFd, parts: &[String]) -> Result<OwnedFd, FileFault> {
    let flags = OFlags::PATH | OFlags::CLOEXEC;
    let below = ResolveFlags::BENEATH | ResolveFlags::NO_MAGICLINKS;
    for _ in 0..limits::LOOKUP_ATTEMPTS {
        match shoal_file_tree::openat2(sandbox, parts.join("/"), flags, Mode::empty(), below) {
            Ok(handle) => return Ok(handle),
            // A concurrent rename interrupted the lookup.
            Err(Errno::AGAIN) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Err(FileFault::NotFound)
}

/// Reopens an `O_PATH` descriptor for reading. Going through `/proc` guarantees the same inode.
fn reopen(handle: &OwnedFd, flags: OFlags) -> Result<OwnedFd, FileFault> {
    let path = format!("/proc/self/fd/{}", handle.as_raw_fd());
    let flags = OFlags::RDONLY | OFlags::CLOEXEC | OFlags::NOCTTY | flags;
    Ok(rustix::fs::open(path, flags, Mode::empty())?)
}

/// Reads until the buffer is full or the file ends.
pub(crate) fn read_at(file: &File, bytes: &mut [u8], offset: u64) -> io::Result<usize> {
    let mut length = 0;
    while length < bytes.len() {
        match file.read_at(&mut bytes[length..], offset + length as u64) {
            Ok(0) => break,
            Ok(more) => length += more,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(length)
}

/// The first offset, from `offset` on, that is not in a hole.
pub fn first_data(file: &File, offset: u64) -> u64 {
    match rustix::fs::seek(file, SeekFrom::Data(offset)) {
        Ok(begins) => begins,
        // At the end of the file, or without support for `SEEK_DATA`.
        Err(_) => offset,
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    const RUN: &str = "slaves/a-S0/frameworks/f/executors/t/runs/c1";

    fn sandbox() -> (tempfile::TempDir, PathBuf, Files) {
        let root = tempfile::tempdir().unwrap();
        let sandbox = root.path().join(RUN);
        fs::create_dir_all(sandbox.join("logs")).unwrap();
        symlink("c1", sandbox.with_file_name("latest")).unwrap();
        fs::write(sandbox.join("stdout"), "out\n").unwrap();
        fs::write(sandbox.join("logs/app"), vec![b'x'; 100_000]).unwrap();
        fs::write(root.path().join("secret"), "secret").unwrap();
        let files = Files::new(root.path());
        (root, sandbox, files)
    }

    fn text(files: &Files, path: &str) -> Option<String> {
        let piece = files.read(path, Some(0), None).ok()?;
        Some(String::from_utf8(piece.bytes).unwrap())
    }

    #[test]
    fn a_file_has_its_real_and_its_virtual_paths() {
        let (root, sandbox, files) = sandbox();
        let latest = sandbox.with_file_name("latest").join("stdout");
        for path in [
            sandbox.join("stdout").to_str().unwrap(),
            latest.to_str().unwrap(),
            "/frameworks/f/executors/t/runs/latest/stdout",
            "/frameworks/f//executors/t/runs/c1/stdout",
        ] {
            assert_eq!(text(&files, path).as_deref(), Some("out\n"), "{path}");
        }
        let listed = files
            .browse("/frameworks/f/executors/t/runs/latest/")
            .unwrap();
        let paths: Vec<&str> = listed.iter().map(|entry| entry.path.as_str()).collect();
        let under = "/frameworks/f/executors/t/runs/latest";
        assert_eq!(paths, [format!("{under}/logs"), format!("{under}/stdout")]);
        assert!(files.browse(&format!("{under}/stdout")).unwrap().is_empty());
        drop(root);
    }

    #[test]
    fn reads_are_bounded_as_in_mesos() {
        let (_root, sandbox, files) = sandbox();
        let path = sandbox.join("logs/app");
        let path = path.to_str().unwrap();
        let read = |offset, length| {
            let piece = files.read(path, offset, length).unwrap();
            (piece.bytes.len(), piece.size)
        };
        assert_eq!(read(None, None), (0, 100_000));
        assert_eq!(read(Some(0), None), (limits::PIECE_BYTES, 100_000));
        assert_eq!(read(Some(99_990), None), (10, 100_000));
        assert_eq!(read(Some(5), Some(7)), (7, 100_000));
        assert_eq!(read(Some(200_000), None), (0, 100_000));
        assert_eq!(read(Some(u64::MAX), Some(u64::MAX)), (0, 100_000));
    }

    #[test]
    fn nothing_leads_out_of_a_sandbox() {
        let (root, sandbox, files) = sandbox();
        symlink("/etc/passwd", sandbox.join("absolute")).unwrap();
        symlink("../../../../../../../../secret", sandbox.join("relative")).unwrap();
        symlink("../../../../../../../..", sandbox.join("up")).unwrap();
        symlink("logs/app", sandbox.join("within")).unwrap();
        symlink("circle", sandbox.join("circle")).unwrap();
        symlink("/proc/self/cwd", sandbox.join("magic")).unwrap();
        assert!(text(&files, sandbox.join("within").to_str().unwrap()).is_some());
        for path in [
            "absolute",
            "relative",
            "up/secret",
            "circle",
            "magic/Cargo.toml",
            "../c1/stdout",
            "../../../../../../../secret",
            "./stdout",
            "nothing",
            "std\0out",
        ] {
            let path = format!("{}/{path}", sandbox.display());
            assert!(text(&files, &path).is_none(), "{path}");
            assert!(files.browse(&path).is_err(), "{path}");
        }
        let elsewhere = [
            "/etc/passwd".to_owned(),
            "/".to_owned(),
            String::new(),
            root.path().join("secret").display().to_string(),
            root.path().join("slaves").display().to_string(),
            sandbox.parent().unwrap().display().to_string(),
        ];
        for path in elsewhere {
            assert!(text(&files, &path).is_none(), "{path}");
            assert!(files.browse(&path).is_err(), "{path}");
        }
    }

    #[test]
    fn a_run_that_became_a_link_is_not_entered() {
        let (root, sandbox, files) = sandbox();
        let runs = sandbox.parent().unwrap();
        fs::remove_file(runs.join("latest")).unwrap();
        symlink("../../../../../../..", runs.join("latest")).unwrap();
        symlink(root.path(), runs.join("c2")).unwrap();
        for run in ["latest", "c2"] {
            let path = format!("{}/{run}/secret", runs.display());
            assert!(text(&files, &path).is_none(), "{path}");
        }
    }

    #[test]
    fn special_files_are_rejected_without_blocking() {
        let (_root, sandbox, files) = sandbox();
        let fifo = sandbox.join("fifo");
        let mode = Mode::RUSR | Mode::WUSR;
        rustix::fs::mkfifoat(rustix::fs::CWD, &fifo, mode).unwrap();
        let _socket = std::os::unix::net::UnixListener::bind(sandbox.join("socket")).unwrap();
        symlink("fifo", sandbox.join("to-fifo")).unwrap();
        for name in ["fifo", "socket", "to-fifo", "logs"] {
            let path = sandbox.join(name);
            let fault = files.open(path.to_str().unwrap()).unwrap_err();
            assert!(matches!(fault, FileFault::NotAFile), "{name}: {fault}");
        }
        assert!(files.browse(fifo.to_str().unwrap()).is_err());
        assert_eq!(files.browse(sandbox.to_str().unwrap()).unwrap().len(), 5);
    }
}
