//! `shoal cp`: copies files through `tar` in an exec session, so it has exactly the access of `shoal exec`.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Read, Write};
use std::path::{Component, MAIN_SEPARATOR, Path, PathBuf};
use std::thread::{self, JoinHandle};

use shoal_client::client::{Client, Upgraded};
use shoal_client::exec::ExecRequest;
use shoal_host::failure::{Exit, Failure};
use shoal_portable::{DirBuilderExt as _, OpenOptionsExt as _, symlink};
use shoal_transfer::Gate;
use shoal_v1::warning::Code;

use crate::flags::TaskName;
use crate::output::{escaped, warn};
use crate::tasks::exec::{open, relay, with_path};
use crate::tasks::flags::CopyFlags;

/// Copies a file or a directory into or out of a running task or a host.
///
/// # Errors
/// The session is refused, or one side cannot read or write. The files that were already copied remain.
pub fn run(client: &Client, flags: &CopyFlags) -> Result<(), Failure> {
    let (from, to) = (remote(&flags.source), remote(&flags.destination));
    let Some((name, path)) = from.xor(to) else {
        let why = "exactly one of the two paths must have the form NAME:PATH";
        let hint = "start a local path that contains a colon with ./";
        return Err(Failure::new(Exit::Usage, why, hint));
    };
    let target = TaskName {
        name: name.to_owned(),
        container: flags.container.clone(),
    };
    with_path(client, &target, flags.host, |route| {
        let start = |words: &[&str]| {
            let wanted = ExecRequest {
                command: words.iter().map(|it| (*it).to_owned()).collect(),
                terminal: None,
                user: flags.user.clone(),
            };
            open(client, route, &wanted)
        };
        match from {
            Some(_) => download(start, path, Path::new(&flags.destination)),
            None => upload(start, &flags.source, path),
        }
    })
}

/// Splits `NAME:PATH`. An index, and the task id of a job, put colons into the name.
fn remote(text: &str) -> Option<(&str, &str)> {
    let at = text.find(":/").or_else(|| text.rfind(':'))?;
    let is_local = text.starts_with(['.', '/', ':']) || Path::new(text).is_absolute();
    (!is_local).then(|| (&text[..at], &text[at + 1..]))
}

/// A path's directory and last name. The name `.` stands for the contents of the directory.
fn split(path: &str) -> (&str, &str) {
    let trimmed = path.trim_end_matches('/');
    match trimmed.rsplit_once('/').unwrap_or((".", trimmed)) {
        _ if path.is_empty() => (".", "."),
        (_, "" | "..") => (path, "."),
        ("", name) => ("/", name),
        parts => parts,
    }
}

fn upload(
    start: impl Fn(&[&str]) -> Result<Upgraded, Failure>,
    from: &str,
    to: &str,
) -> Result<(), Failure> {
    fs::symlink_metadata(from).map_err(|error| failed(format!("{from}: {error}")))?;
    let to = if to.is_empty() { "." } else { to };
    let is_directory = to.ends_with('/') || {
        let probe = start(&["sh", "-c", "test -d \"$0\"", to])?;
        match relay(probe, io::empty(), io::sink())? {
            1 => false,
            code => check(code).map(|()| true)?,
        }
    };
    let slashed = from.replace(MAIN_SEPARATOR, "/");
    let (directory, name) = match is_directory {
        true => (to, split(&slashed).1),
        false => split(to),
    };
    let stream = start(&["tar", "-xof", "-", "-C", directory])?;
    let (reader, writer) = io::pipe().map_err(failed)?;
    let (from, name) = (PathBuf::from(from), PathBuf::from(name));
    let local = thread::spawn(move || pack(writer, &from, &name));
    finish(relay(stream, reader, io::sink()), local)
}

fn download(
    start: impl Fn(&[&str]) -> Result<Upgraded, Failure>,
    from: &str,
    to: &Path,
) -> Result<(), Failure> {
    let (directory, name) = split(from);
    let root = match to.is_dir() {
        true => to.join(name),
        false => to.to_owned(),
    };
    let name = format!("./{name}");
    let stream = start(&["tar", "-cf", "-", "-C", directory, name.as_str()])?;
    let (mut reader, writer) = io::pipe().map_err(failed)?;
    let local = thread::spawn(move || {
        unpack(&mut reader, Path::new(&name), &root)?;
        // Padding follows the last entry.
        io::copy(&mut reader, &mut io::sink()).map(drop)
    });
    finish(relay(stream, io::empty(), writer), local)
}

fn finish(code: Result<u8, Failure>, local: JoinHandle<io::Result<()>>) -> Result<(), Failure> {
    match local.join().expect("copying does not panic") {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(failed(error)),
        Ok(()) | Err(_) => check(code.map_err(|it| failed(it.error))?),
    }
}

fn check(code: u8) -> Result<(), Failure> {
    let hint = match code {
        0 => return Ok(()),
        127 => "the task needs `tar` and `sh`; `shoal fs get` and `shoal volumes export` do not",
        _ => "",
    };
    let why = format!("cannot copy: the command in the task exited with {code}");
    Err(Failure::new(Exit::Failed, why, hint))
}

fn failed(error: impl std::fmt::Display) -> Failure {
    Failure::new(Exit::Failed, escaped(&format!("cannot copy: {error}")), "")
}

fn pack(to: impl Write, from: &Path, name: &Path) -> io::Result<()> {
    let mut archive = tar::Builder::new(to);
    archive.follow_symlinks(false);
    // BusyBox cannot read sparse entries.
    archive.sparse(false);
    match fs::symlink_metadata(from)?.is_dir() {
        true => archive.append_dir_all(name, from)?,
        false => archive.append_path_with_name(from, name)?,
    }
    archive.finish()
}

/// Extracts the archive of a volume, without owners and attributes.
pub(crate) fn unpack_volume(from: &mut dyn Read, root: &Path) -> io::Result<()> {
    fs::create_dir_all(root)?;
    match unpack(from, Path::new("."), root)? {
        Some(last) if last == root => Ok(()),
        Some(_) | None => Err(io::Error::other("the archive is incomplete")),
    }
}

/// Extracts the entry `name` and its children as `root`, and returns the path of the last. The task controls the
/// archive, so no link is followed.
fn unpack(from: impl Read, name: &Path, root: &Path) -> io::Result<Option<PathBuf>> {
    let (gate, keeper) = Gate::new(from);
    let (mut archive, mut last) = (tar::Archive::new(gate), None);
    for entry in archive.entries()? {
        let mut entry = entry?;
        if entry.header().entry_type().is_pax_global_extensions() {
            keeper.shut();
            continue;
        }
        keeper.open();
        let path = locate(&entry.path()?, name, root)?;
        let (kind, mode) = (entry.header().entry_type(), entry.header().mode()? & 0o777);
        let link = entry
            .link_name()?
            .map(|it| it.into_owned())
            .unwrap_or_default();
        let existing = fs::symlink_metadata(&path).ok();
        if kind.is_dir() {
            if existing.is_none_or(|it| !it.is_dir()) {
                DirBuilder::new().mode(mode | 0o700).create(&path)?;
            }
        } else if kind.is_file() || kind.is_gnu_sparse() || kind.is_symlink() || kind.is_hard_link()
        {
            // A destination such as /dev/stdout must not be replaced.
            if existing.is_some_and(|it| it.is_file() || (it.is_symlink() && path != root)) {
                fs::remove_file(&path)?;
            }
            if kind.is_symlink() {
                symlink(link, &path)?;
            } else if kind.is_hard_link() {
                fs::hard_link(locate(&link, name, root)?, &path)?;
            } else {
                let mut file = File::options()
                    .write(true)
                    .create_new(true)
                    .mode(mode)
                    .open(&path)?;
                io::copy(&mut entry, &mut file)?;
            }
        } else {
            warn(
                Code::FilesNotCopied,
                format!("skipped the special file {path:?}"),
            );
        }
        keeper.shut();
        last = Some(path);
    }
    Ok(last)
}

/// The local path of an entry. It is `root` or below it, and no symbolic link leads to it.
fn locate(entry: &Path, name: &Path, root: &Path) -> io::Result<PathBuf> {
    let outside = || io::Error::other(format!("{entry:?} leads outside the destination"));
    let (dotted, mut path) = (Path::new(".").join(entry), root.to_owned());
    for part in dotted
        .strip_prefix(name)
        .map_err(|_| outside())?
        .components()
    {
        // On Windows, a colon selects a drive or a stream.
        let has_colon = cfg!(windows) && part.as_os_str().as_encoded_bytes().contains(&b':');
        if path.is_symlink() || has_colon || !matches!(part, Component::Normal(_)) {
            return Err(outside());
        }
        path.push(part);
    }
    Ok(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_archive_of_a_volume_is_unpacked_only_if_it_is_complete() {
        let home = tempfile::tempdir().unwrap();
        let [from, whole, cut] = ["from", "whole", "cut"].map(|it| home.path().join(it));
        fs::create_dir_all(from.join("a")).unwrap();
        File::create(from.join("a/sparse"))
            .unwrap()
            .set_len(1 << 20)
            .unwrap();
        let mut archive = Vec::new();
        shoal_transfer::archive::pack(&from, &mut archive).unwrap();
        unpack_volume(&mut &archive[..], &whole).unwrap();
        assert_eq!(fs::read(whole.join("a/sparse")).unwrap().len(), 1 << 20);
        archive.truncate(archive.len() - shoal_transfer::archive::TAIL_BYTES);
        assert!(unpack_volume(&mut &archive[..], &cut).is_err());
    }

    #[test]
    fn entries_stay_inside_the_destination() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path();
        symlink("..", root.join("link")).unwrap();
        let find = |entry: &str, name: &str| locate(Path::new(entry), Path::new(name), root).ok();
        for (entry, name) in [("./a/b", "./a"), ("a/b/", "./a"), ("././b", "./.")] {
            assert_eq!(find(entry, name), Some(root.join("b")));
        }
        for entry in ["b", "/a/b", "../a", "a/../b", "a/link/b"] {
            assert_eq!(find(entry, "./a"), None, "{entry}");
        }
    }
}
