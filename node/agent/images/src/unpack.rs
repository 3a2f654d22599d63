//! Unpacks a layer while hashing it, and accepts it only if its digests match.

use std::io::{self, BufRead as _, BufReader, Read};

use flate2::bufread::MultiGzDecoder;
use shoal_agent::image::{Digest, Mark, mark};
use shoal_transfer::Gate;
use tar::EntryType;

use crate::allowance::Allowance;
use crate::attributes::Attribute;
use crate::limits;
use crate::pax::Headers;
use crate::sum::HashingReader;
use crate::tree::{FileMetadata, LayerWriter};

/// The expected digests of a layer.
#[derive(Clone, Copy, Debug)]
pub struct Expected<'a> {
    /// The digest and the length of the compressed layer, if they are known.
    pub packed: Option<(&'a Digest, u64)>,
    /// The digest of the uncompressed layer.
    pub plain: &'a Digest,
}

/// Unpacks a layer into a directory. After an error, the caller must discard the directory.
///
/// # Errors
/// A digest does not match, or the layer is unreadable or exceeds a limit.
pub fn unpack(
    from: impl Read,
    expected: Expected<'_>,
    mut tree: LayerWriter,
    allowance: &Allowance,
) -> io::Result<()> {
    let mut packed = BufReader::new(HashingReader::new(from, allowance));
    // Media types are often wrong, so the content decides. Source: containerd.
    let plain: Box<dyn Read> = match packed.fill_buf()? {
        [0x1f, 0x8b, ..] => Box::new(MultiGzDecoder::new(&mut packed)),
        // A zstd frame, or a skippable frame. Source: RFC 8878.
        [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => {
            let mut decoder = zstd::Decoder::with_buffer(&mut packed)?;
            decoder.window_log_max(limits::ZSTD_WINDOW_BYTES.ilog2())?;
            Box::new(decoder)
        }
        _ => Box::new(&mut packed),
    };
    let (plain, _) = unpack_plain(plain, &mut tree, allowance)?;
    // The buffered bytes are already hashed.
    let (digest, length) = packed.into_inner().finish()?;
    if let Some((wanted, size)) = expected.packed
        && (digest != *wanted || length != size)
    {
        return Err(io::Error::other(format!(
            "a layer does not match the manifest: expected {wanted} with {size} bytes, got \
             {digest} with {length}"
        )));
    }
    if plain != *expected.plain {
        return Err(io::Error::other(format!(
            "a layer does not match the image configuration: expected {}, got {plain}",
            expected.plain
        )));
    }
    tree.finish()
}

fn unpack_plain(
    from: impl Read,
    tree: &mut LayerWriter,
    allowance: &Allowance,
) -> io::Result<(Digest, u64)> {
    let mut from = HashingReader::new(from, allowance);
    unpack_files(&mut from, tree, allowance)?;
    from.finish()
}

fn unpack_files(from: impl Read, tree: &mut LayerWriter, allowance: &Allowance) -> io::Result<()> {
    let headers = Headers::default();
    let (gate, keeper) = Gate::new(headers.watch(from));
    let mut archive = tar::Archive::new(gate);
    let mut entries = archive.entries()?;
    loop {
        keeper.shut();
        headers.start();
        let Some(entry) = entries.next() else {
            return Ok(());
        };
        let mut entry = entry?;
        keeper.open();
        let attributes = headers.finish();
        allowance.take_file()?;
        if entry.header().entry_type() == EntryType::GNUSparse {
            // Holes are not in the archive, but they are read and written as zeroes.
            allowance.take(entry.size())?;
        }
        let path = entry.path_bytes().into_owned();
        allowance.take_parents(&path)?;
        add(&mut entry, &path, &attributes, tree, allowance).map_err(|error| {
            let path = String::from_utf8_lossy(&path).into_owned();
            io::Error::new(error.kind(), format!("'{}': {error}", path.escape_debug()))
        })?;
        io::copy(&mut entry, &mut io::sink())?;
    }
}

fn add(
    entry: &mut tar::Entry<'_, impl Read>,
    path: &[u8],
    attributes: &[Attribute],
    tree: &mut LayerWriter,
    allowance: &Allowance,
) -> io::Result<()> {
    let name = path.rsplit(|byte| *byte == b'/').next().unwrap_or_default();
    match mark(name) {
        Mark::Plain => {}
        Mark::Opaque => return tree.hide_all(path),
        Mark::Gone(gone) => return tree.hide(path, gone),
        Mark::Nothing => return Ok(()),
    }
    let header = entry.header();
    let metadata = FileMetadata {
        // Some tar writers leave unused fields empty.
        owner: (header.uid().unwrap_or(0), header.gid().unwrap_or(0)),
        mode: header.mode()?,
        modified: header.mtime()?,
        attributes,
    };
    let target = || {
        let target = entry.link_name_bytes().map(std::borrow::Cow::into_owned);
        target.ok_or_else(|| io::Error::other("it is a link without a target"))
    };
    match header.entry_type() {
        EntryType::Directory => tree.directory(path, metadata),
        EntryType::Symlink => tree.link(path, &target()?, metadata),
        EntryType::Link => tree.hard_link(path, &target()?, allowance),
        EntryType::Fifo => tree.pipe(path, metadata),
        EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => {
            tree.file(path, metadata, entry)
        }
        // Devices come from the agent, not from the image. Global PAX headers are ignored.
        EntryType::Char | EntryType::Block | EntryType::XGlobalHeader => Ok(()),
        other => Err(io::Error::other(format!("it is of type {other:?}"))),
    }
}
