//! Detects the format of an archive from its first bytes, and decompresses it.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, ChildStdout, Command, Stdio};

use bzip2::read::MultiBzDecoder;
use flate2::read::MultiGzDecoder;
use shoal_host::cancel::Cancel;

use crate::fetch::interruptible::Interruptible;
use crate::fetch::limits;

/// The length of a tar header, which is enough to detect every format.
const HEAD_BYTES: usize = 512;
/// The id of `nobody` on every Linux.
const NOBODY: u32 = 65_534;

/// What a file contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    Tar,
    Zip,
    Compressed(Compression),
    Unknown,
}

/// The compression of a whole file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compression {
    Gzip,
    Bzip2,
    /// Includes its predecessor, LZMA.
    Xz,
    Zstd,
}

impl Format {
    /// Returns the format, and the bytes that were read to detect it.
    pub fn detect(from: impl Read) -> io::Result<(Format, Vec<u8>)> {
        let mut head = Vec::new();
        from.take(HEAD_BYTES as u64).read_to_end(&mut head)?;
        let format = match head[..] {
            // A tar archive starts with a file name, which may look like any magic number.
            _ if is_tar(&head) => Format::Tar,
            [b'P', b'K', 3, 4, ..] | [b'P', b'K', 5, 6, ..] => Format::Zip,
            [0x1f, 0x8b, ..] => Format::Compressed(Compression::Gzip),
            [b'B', b'Z', b'h', ..] => Format::Compressed(Compression::Bzip2),
            [0xfd, b'7', b'z', b'X', b'Z', 0, ..] | [0x5d, 0, 0, ..] => {
                Format::Compressed(Compression::Xz)
            }
            // The second is a skippable frame, with which pzstd starts.
            [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => {
                Format::Compressed(Compression::Zstd)
            }
            _ => Format::Unknown,
        };
        Ok((format, head))
    }
}

/// Whether the bytes are an empty archive, or a header with the right checksum. Old tar formats have no magic number.
fn is_tar(head: &[u8]) -> bool {
    if head.len() < HEAD_BYTES {
        return head.is_empty();
    }
    let header = tar::Header::from_byte_slice(head);
    let mut summed = header.clone();
    summed.set_cksum();
    head.iter().all(|byte| *byte == 0) || header.cksum().ok() == summed.cksum().ok()
}

impl Compression {
    /// Reads a file's decompressed content.
    pub fn decoder(self, file: File, cancel: &Cancel) -> io::Result<Box<dyn Read>> {
        Ok(match self {
            Compression::Gzip => Box::new(MultiGzDecoder::new(file)),
            Compression::Bzip2 => Box::new(MultiBzDecoder::new(file)),
            Compression::Xz => Box::new(Xz::start(file, cancel.clone())?),
            Compression::Zstd => Box::new(zstd::Decoder::new(file)?),
        })
    }
}

/// The output of the `xz` program. It runs without privileges and with a memory limit, because an archive chooses how
/// much memory its decompression takes.
struct Xz {
    process: Child,
    output: Interruptible<ChildStdout>,
}

impl Xz {
    fn start(file: File, cancel: Cancel) -> io::Result<Xz> {
        let path = std::env::var("PATH").unwrap_or_default() + ":/usr/local/bin:/usr/bin:/bin";
        let limit = format!("--memlimit-decompress={}", limits::DECOMPRESSION_BYTES);
        let mut command = Command::new("xz");
        command.args(["--decompress", "--stdout", &limit]);
        command.env_clear().env("PATH", path).current_dir("/");
        command.stdin(file);
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        if rustix::process::getuid().is_root() {
            command.uid(NOBODY).gid(NOBODY);
        }
        let mut process = command.spawn().map_err(|error| {
            let why = format!("cannot run 'xz': {error}; install it on the agent");
            io::Error::new(error.kind(), why)
        })?;
        let output = Interruptible(process.stdout.take().expect("it is piped"), cancel);
        Ok(Xz { process, output })
    }
}

impl Read for Xz {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.output.read(buffer)?;
        if length > 0 || buffer.is_empty() {
            return Ok(length);
        }
        let mut why = String::new();
        if let Some(errors) = self.process.stderr.take() {
            errors.take(1024).read_to_string(&mut why)?;
        }
        match (self.process.wait()?, why.trim()) {
            (status, _) if status.success() => Ok(0),
            (status, "") => Err(io::Error::other(format!("'xz' ended with {status}"))),
            (_, why) => Err(io::Error::other(why.to_owned())),
        }
    }
}

impl Drop for Xz {
    fn drop(&mut self) {
        // The process has usually exited already.
        let _exited = self.process.kill().and_then(|()| self.process.wait());
    }
}
