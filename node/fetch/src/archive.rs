//! Archives: known by their names, as Mesos knows them, and unpacked beside themselves.

use std::fs::File;
use std::io::{self, BufReader, Read};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use flate2::read::MultiGzDecoder;
use shoal_images::Gate;
use tar::EntryType;

use super::interruptible::Interruptible;
use super::tree::Tree;
use super::{Budget, Counted};

/// The longest path that Linux takes.
const PATH_BYTES: u64 = 4096;
/// Who unpacks what strangers packed, where that takes a program: `nobody`, on every Linux.
const NOBODY: u32 = 65_534;

/// A program of the machine that unpacks archives with names that end so.
struct Unpacker {
    ends: [&'static str; 2],
    program: &'static str,
    /// What it is told beside. An archive says itself how much memory it takes.
    words: &'static [&'static str],
}

const UNPACKERS: [Unpacker; 3] = [
    Unpacker {
        ends: [".tar.xz", ".txz"],
        program: "xz",
        words: &["--memlimit-decompress=512MiB"],
    },
    Unpacker {
        ends: [".tar.bz2", ".tbz2"],
        program: "bzip2",
        words: &[],
    },
    Unpacker {
        ends: [".tar.zst", ".tzst"],
        program: "zstd",
        words: &[],
    },
];

/// Unpacks a file that is an archive by its name; leaves any other as it is.
pub fn extract(path: &Path, name: &Path, tree: &Tree<'_>, budget: &mut Budget) -> io::Result<()> {
    let text = name.to_string_lossy();
    let open = || File::open(path).map(BufReader::new);
    let is_for = |unpacker: &&Unpacker| unpacker.ends.iter().any(|end| text.ends_with(end));
    if let Some(unpacker) = UNPACKERS.iter().find(is_for) {
        untar_by(unpacker, File::open(path)?, tree, budget)
    } else if text.ends_with(".tar") {
        untar(open()?, tree, budget)
    } else if text.ends_with(".tar.gz") || text.ends_with(".tgz") {
        untar(MultiGzDecoder::new(open()?), tree, budget)
    } else if text.ends_with(".zip") {
        unzip(open()?, tree, budget)
    } else if let Some(plain) = text.strip_suffix(".gz").filter(|plain| !plain.is_empty()) {
        let unpacked = MultiGzDecoder::new(open()?);
        write(unpacked, Path::new(plain), 0o644, tree, budget)
    } else {
        Ok(())
    }
}

fn write(
    from: impl Read,
    name: &Path,
    mode: u32,
    tree: &Tree<'_>,
    budget: &mut Budget,
) -> io::Result<()> {
    let mut file = tree.create(name, mode)?;
    let mut from = Counted {
        inner: from,
        budget,
    };
    io::copy(&mut from, &mut file)?;
    Ok(())
}

fn untar(from: impl Read, tree: &Tree<'_>, budget: &mut Budget) -> io::Result<()> {
    let (gate, keeper) = Gate::new(from);
    let mut archive = tar::Archive::new(gate);
    let mut entries = archive.entries()?;
    loop {
        keeper.shut();
        let Some(entry) = entries.next() else {
            return Ok(());
        };
        let mut entry = entry?;
        keeper.open();
        budget.take_file(tree)?;
        let name = entry.path()?.into_owned();
        let mode = entry.header().mode()?;
        let target = || -> io::Result<PathBuf> {
            let target = entry.link_name()?;
            let target = target.ok_or_else(|| io::Error::other("a link points nowhere"))?;
            Ok(target.into_owned())
        };
        match entry.header().entry_type() {
            EntryType::Directory => tree.folder(&name, mode)?,
            EntryType::Symlink => tree.link(&name, &target()?)?,
            EntryType::Link => tree.hard_link(&name, &target()?)?,
            EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => {
                write(&mut entry, &name, mode, tree, budget)?;
            }
            // A comment for all entries.
            EntryType::XGlobalHeader => {}
            other => {
                let name = name.display();
                return Err(io::Error::other(format!("{name} is of type {other:?}")));
            }
        }
        // What stands there of something that is no file counts, too.
        let mut rest = Counted {
            inner: entry,
            budget,
        };
        io::copy(&mut rest, &mut io::sink())?;
    }
}

/// Unpacks what a program of the machine makes of an archive. That has no rights, and sees no more than the archive.
fn untar_by(
    unpacker: &Unpacker,
    packed: File,
    tree: &Tree<'_>,
    budget: &mut Budget,
) -> io::Result<()> {
    let program = unpacker.program;
    let mut command = Command::new(program);
    command.args(["--decompress", "--stdout"]);
    command.args(unpacker.words);
    let path = std::env::var("PATH").unwrap_or_default() + ":/usr/local/bin:/usr/bin:/bin";
    command.env_clear().env("PATH", path);
    command.current_dir("/").stdin(packed);
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    if rustix::process::getuid().is_root() {
        command.uid(NOBODY).gid(NOBODY);
    }
    let mut process = command.spawn().map_err(|error| {
        let why = format!("it takes the program '{program}', which cannot be run: {error}");
        io::Error::new(error.kind(), why)
    })?;
    let plain = process.stdout.take().expect("it is piped");
    let mut plain = Interruptible(plain, budget.cancel.clone());
    let mut unpacked = untar(&mut plain, tree, budget);
    if unpacked.is_ok() {
        // Archives are filled up to a round length, and the program ends well only if somebody reads that.
        let mut rest = Counted {
            inner: plain,
            budget,
        };
        unpacked = io::copy(&mut rest, &mut io::sink()).map(drop);
    }
    if unpacked.is_err() {
        // It may have ended by itself.
        let _ended = process.kill();
    }
    let mut why = String::new();
    if let Some(errors) = process.stderr.take() {
        // What it says of an error is only for people.
        let _cut = errors.take(1024).read_to_string(&mut why);
    }
    let status = process.wait()?;
    match unpacked {
        Ok(()) if status.success() => Ok(()),
        // Half an archive is an error of its own, but why it is only half says more.
        Ok(()) | Err(_) if !why.trim().is_empty() => Err(io::Error::other(why.trim().to_owned())),
        Ok(()) => Err(io::Error::other(format!("'{program}' ended with {status}"))),
        Err(error) => Err(error),
    }
}

fn unzip(from: BufReader<File>, tree: &Tree<'_>, budget: &mut Budget) -> io::Result<()> {
    let mut archive = zip::ZipArchive::new(from)?;
    for at in 0..archive.len() {
        let mut entry = archive.by_index(at)?;
        budget.take_file(tree)?;
        let name = PathBuf::from(entry.name()?.into_owned());
        let mode = entry.unix_mode();
        if entry.is_dir() {
            tree.folder(&name, mode.unwrap_or(0o755))?;
        } else if entry.is_symlink() {
            let mut target = String::new();
            entry
                .by_ref()
                .take(PATH_BYTES)
                .read_to_string(&mut target)?;
            tree.link(&name, Path::new(&target))?;
        } else {
            write(entry, &name, mode.unwrap_or(0o644), tree, budget)?;
        }
    }
    Ok(())
}
