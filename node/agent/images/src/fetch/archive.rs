//! Extracts archives into the sandbox.
//!
//! As in Mesos, a file's name decides whether it is extracted, so a `.jar` or a `.whl` stays a file. Its content
//! decides how. Source: `extract` in Mesos' `launcher/fetcher.cpp`, which leaves the detection to libarchive.

use std::fs::File;
use std::io::{self, BufReader, Read, Seek as _};
use std::path::{Path, PathBuf};

use flate2::read::MultiGzDecoder;
use shoal_transfer::Gate;
use tar::EntryType;
use zip::{CompressionMethod, ZipArchive};

use super::format::{Compression, Format};
use super::times::{self, Times};
use super::tree::SandboxWriter;
use super::{Budget, Counted, limits};

/// The longest path that Linux accepts.
const PATH_BYTES: u64 = 4096;
/// The names of archives. Mesos has all but those of zstd.
const SUFFIXES: [&str; 10] = [
    ".tar", ".tgz", ".tar.gz", ".tbz2", ".tar.bz2", ".txz", ".tar.xz", ".tzst", ".tar.zst", ".zip",
];

/// Extracts a file with the name of an archive, and decompresses a `.gz` file. Leaves any other file as it is.
pub fn extract(
    path: &Path,
    name: &Path,
    tree: &SandboxWriter<'_>,
    budget: &mut Budget,
) -> io::Result<()> {
    let text = name.to_string_lossy();
    if SUFFIXES.iter().any(|suffix| text.ends_with(suffix)) {
        unpack(File::open(path)?, tree, budget)
    } else if let Some(plain) = text.strip_suffix(".gz").filter(|plain| !plain.is_empty()) {
        let unpacked = MultiGzDecoder::new(File::open(path)?);
        write(unpacked, Path::new(plain), 0o644, tree, budget)
    } else {
        Ok(())
    }
}

fn unpack(mut file: File, tree: &SandboxWriter<'_>, budget: &mut Budget) -> io::Result<()> {
    for _ in 0..limits::COMPRESSION_LAYERS {
        let (format, _) = Format::detect(&file)?;
        file.rewind()?;
        let compression = match format {
            Format::Tar => return untar(BufReader::new(file), tree, budget),
            Format::Zip => return unzip(ZipArchive::new(BufReader::new(file))?, tree, budget),
            // A self-extracting zip archive starts with a program.
            Format::Unknown => match ZipArchive::new(BufReader::new(file)) {
                Ok(archive) => return unzip(archive, tree, budget),
                Err(_) => return Err(no_archive()),
            },
            Format::Compressed(compression) => compression,
        };
        let mut decoder = compression.decoder(file, &budget.cancel)?;
        let (format, head) = Format::detect(&mut decoder)?;
        let mut inner = head.as_slice().chain(decoder);
        match format {
            Format::Tar => {
                untar(&mut inner, tree, budget)?;
                return verify(compression, Counted { inner, budget });
            }
            Format::Zip | Format::Compressed(_) => {
                file = tree.temporary()?;
                io::copy(&mut Counted { inner, budget }, &mut file)?;
                file.rewind()?;
            }
            Format::Unknown => return Err(no_archive()),
        }
    }
    let most = limits::COMPRESSION_LAYERS;
    Err(io::Error::other(format!(
        "it has too many layers of compression (limit: {most})"
    )))
}

fn no_archive() -> io::Error {
    io::Error::other("it is not a tar or zip archive; set `extract` to false to keep it as a file")
}

/// Reads past the end of a tar archive, so that the decoder checks its checksum. Some writers pad the compressed file,
/// which is no error; the gzip decoder cannot distinguish that from damage.
fn verify(compression: Compression, mut rest: impl Read) -> io::Result<()> {
    if compression == Compression::Gzip {
        return Ok(());
    }
    let Err(error) = io::copy(&mut rest, &mut io::sink()) else {
        return Ok(());
    };
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(bzip2::Error::DataMagic) => Ok(()),
        Some(_) | None => Err(error),
    }
}

fn write(
    from: impl Read,
    name: &Path,
    mode: u32,
    tree: &SandboxWriter<'_>,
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

fn untar(from: impl Read, tree: &SandboxWriter<'_>, budget: &mut Budget) -> io::Result<()> {
    let (gate, keeper) = Gate::new(from);
    let mut archive = tar::Archive::new(gate);
    let mut entries = archive.entries()?;
    let mut times = Times::default();
    loop {
        keeper.shut();
        let Some(entry) = entries.next() else {
            return times.flush(tree);
        };
        let mut entry = entry?;
        keeper.open();
        budget.take_file(tree)?;
        let name = entry.path()?.into_owned();
        let mode = entry.header().mode()?;
        let target = || -> io::Result<PathBuf> {
            let target = entry.link_name()?;
            let target = target.ok_or_else(|| io::Error::other("a link has no target"))?;
            Ok(target.into_owned())
        };
        let kind = entry.header().entry_type();
        match kind {
            EntryType::Directory => tree.directory(&name, mode)?,
            EntryType::Symlink => tree.link(&name, &target()?)?,
            EntryType::Link => tree.hard_link(&name, &target()?)?,
            EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => {
                write(&mut entry, &name, mode, tree, budget)?;
            }
            // A global PAX header, which is ignored.
            EntryType::XGlobalHeader => {}
            other => {
                let name = name.display();
                return Err(io::Error::other(format!("{name} is of type {other:?}")));
            }
        }
        if !matches!(kind, EntryType::Link | EntryType::XGlobalHeader) {
            times.set(tree, &name, times::of_tar(&mut entry))?;
        }
        // The content of an entry that is not a regular file also counts towards the budget.
        let mut rest = Counted {
            inner: entry,
            budget,
        };
        io::copy(&mut rest, &mut io::sink())?;
    }
}

/// Checks the dictionary size of an LZMA entry, which the zip crate would allocate without a limit.
fn check_dictionary(archive: &mut ZipArchive<BufReader<File>>, at: usize) -> io::Result<()> {
    let mut entry = archive.by_index_raw(at)?;
    if entry.compression() != CompressionMethod::LZMA || entry.encrypted() {
        return Ok(());
    }
    let mut header = [0; 9];
    entry.read_exact(&mut header)?;
    let [.., a, b, c, d] = header;
    match u32::from_le_bytes([a, b, c, d]) > limits::DECOMPRESSION_BYTES {
        true => Err(io::Error::other("an LZMA entry needs too much memory")),
        false => Ok(()),
    }
}

fn unzip(
    mut archive: ZipArchive<BufReader<File>>,
    tree: &SandboxWriter<'_>,
    budget: &mut Budget,
) -> io::Result<()> {
    let (mut times, zone) = (Times::default(), times::local_zone());
    for at in 0..archive.len() {
        check_dictionary(&mut archive, at)?;
        let mut entry = archive.by_index(at)?;
        budget.take_file(tree)?;
        let name = PathBuf::from(entry.name()?.into_owned());
        let (mode, time) = (entry.unix_mode(), times::of_zip(&entry, &zone));
        if entry.is_dir() {
            tree.directory(&name, mode.unwrap_or(0o755))?;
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
        times.set(tree, &name, time)?;
    }
    times.flush(tree)
}
