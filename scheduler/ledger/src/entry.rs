//! Log entries and their encoding.
//!
//! Their order, index and durability are decided elsewhere.

use bytes::{BufMut, Bytes, BytesMut};
use serde::{Deserialize, Serialize};
use shoal_api::{FormatLevel, Instant, Principal, RequestId, Timestamp};
use thiserror::Error;

use crate::hash::append_postcard;
use crate::{compression, limits};

/// Identifies the module that a command is for. A number is never reused for another module.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ModuleNumber(pub u16);

/// The newest header version that this build reads. A header's version is a format level.
pub const HEADER_VERSION: u16 = FormatLevel::NEWEST.0;

/// The first byte of every entry: the framing of its commands.
const ENTRY_FORMAT: u8 = 2;

/// The older format, in which every command has a full header and no flag marks that.
const WHOLE_HEADERS: u8 = 1;
/// The format of a compressed entry of [`ENTRY_FORMAT`]. Needs format level 2.
const COMPRESSED: u8 = 3;

/// The metadata of a command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Header {
    /// In the log, the format level that a master must support to apply the command. During apply,
    /// the level of the ledger: see [`Header::level`].
    pub version: u16,
    /// Ledger time: advanced only by a leader's monotonic clock; all deadlines live on it.
    pub time: Instant,
    /// Calendar time of the proposer, for records and for cron.
    pub wall: Timestamp,
    /// The principal on whose behalf the command runs.
    pub principal: Option<Principal>,
    /// Deduplicates retries: a command is applied once per id. Its node is the sender. Counter 0
    /// marks an idempotent command, whose outcome is not stored.
    pub request: RequestId,
    /// The lowest counter that the sender still waits for. Outcomes below it are evicted.
    pub lowest: u64,
}

impl Header {
    /// The format level whose rules apply to this command.
    pub fn level(&self) -> FormatLevel {
        FormatLevel(self.version).max(FormatLevel::FIRST)
    }
}

/// A command for one module. Only that module knows the type of its body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Command {
    /// Its times, principal and request id.
    pub header: Header,
    /// The target module.
    pub module: ModuleNumber,
    /// At most [`limits::COMMAND_BODY_BYTES`].
    pub body: Bytes,
}

/// One log entry: a batch of commands that are applied in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Entry {
    /// At most [`limits::COMMANDS_PER_ENTRY`].
    pub commands: Vec<Command>,
}

/// Why an entry cannot be applied.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum DecodeError {
    /// The entry is too short for a format byte and a count.
    #[error("the entry ends before its first command")]
    Empty,
    /// Written by a newer version.
    #[error("the entry has format {0}, this version reads up to {COMPRESSED}")]
    UnknownFormat(u8),
    /// The header of a command has a newer version.
    #[error("command {command} has header version {version}, this version reads {HEADER_VERSION}")]
    UnknownHeader {
        /// Its position in the entry.
        command: usize,
        /// The version of its header.
        version: u16,
    },
    /// A bound is exceeded.
    #[error("the entry has {what} {size}, at most {limit} are allowed")]
    TooLarge {
        /// The name of the bounded quantity.
        what: &'static str,
        /// Its actual value.
        size: usize,
        /// Its limit.
        limit: usize,
    },
    /// A command cannot be read.
    #[error("command {command} of the entry is malformed or truncated")]
    Malformed {
        /// Its position in the entry.
        command: usize,
    },
    /// Bytes remain after the last command.
    #[error("the entry has {0} bytes after its last command")]
    Trailing(usize),
    /// The body of a command cannot be decoded. The commands before it were applied.
    #[error("command {command}, of module {}, cannot be decoded", module.0)]
    UnknownCommand {
        /// Its position in the entry.
        command: usize,
        /// The module that it is for.
        module: ModuleNumber,
    },
}

impl DecodeError {
    /// Whether the entry is intact and needs a newer build.
    pub fn needs_newer_build(&self) -> bool {
        match self {
            DecodeError::UnknownFormat(_)
            | DecodeError::UnknownHeader { .. }
            | DecodeError::UnknownCommand { .. } => true,
            DecodeError::Empty
            | DecodeError::TooLarge { .. }
            | DecodeError::Malformed { .. }
            | DecodeError::Trailing(_) => false,
        }
    }
}

#[derive(Serialize, Deserialize)]
struct Prefix<H> {
    header: H,
    module: ModuleNumber,
    body: u32,
}

/// A short header, for a command that shares all other fields with the previous one. Most commands
/// do, and decoding a full header takes as long as decoding a small command.
#[derive(Serialize, Deserialize)]
struct Brief {
    counter: u64,
    lowest: u64,
}

impl Brief {
    /// The short form of `header`, if its other fields equal those of `before`.
    fn of(header: &Header, before: &Header) -> Option<Brief> {
        let brief = Brief {
            counter: header.request.counter,
            lowest: header.lowest,
        };
        let Header {
            version,
            time,
            wall,
            principal,
            request,
            lowest: _,
        } = header;
        let same = *version == before.version
            && *time == before.time
            && *wall == before.wall
            && *principal == before.principal
            && request.node == before.request.node
            && request.generation == before.request.generation;
        same.then_some(brief)
    }

    fn after(self, before: &Header) -> Header {
        Header {
            request: RequestId {
                counter: self.counter,
                ..before.request
            },
            lowest: self.lowest,
            ..before.clone()
        }
    }
}

/// Decodes the fields that precede a body. `None` if they are malformed or truncated.
fn take_prefix<'a>(
    format: u8,
    bytes: &'a [u8],
    before: Option<&Header>,
) -> Option<(Prefix<Header>, &'a [u8])> {
    if format == WHOLE_HEADERS {
        return postcard::take_from_bytes(bytes).ok();
    }
    let (is_brief, bytes) = postcard::take_from_bytes::<bool>(bytes).ok()?;
    if !is_brief {
        return postcard::take_from_bytes(bytes).ok();
    }
    let (brief, rest) = postcard::take_from_bytes::<Prefix<Brief>>(bytes).ok()?;
    let prefix = Prefix {
        header: brief.header.after(before?),
        module: brief.module,
        body: brief.body,
    };
    Some((prefix, rest))
}

impl Entry {
    /// Encodes the entry.
    ///
    /// # Errors
    /// [`DecodeError::TooLarge`] where [`Entry::decode`] would refuse it.
    pub fn encode(&self) -> Result<Bytes, DecodeError> {
        bound("commands", self.commands.len(), limits::COMMANDS_PER_ENTRY)?;
        let bodies: usize = self.commands.iter().map(|c| c.body.len()).sum();
        bound("bytes in bodies", bodies, limits::ENTRY_BYTES)?;
        let mut out = BytesMut::with_capacity(128 + bodies + self.commands.len() * 24);
        out.put_u8(ENTRY_FORMAT);
        out.put_u32_le(self.commands.len() as u32);
        let mut scratch = Vec::with_capacity(128);
        let mut before: Option<&Header> = None;
        for command in &self.commands {
            bound(
                "bytes in a body",
                command.body.len(),
                limits::COMMAND_BODY_BYTES,
            )?;
            scratch.clear();
            let (header, module) = (&command.header, command.module);
            let body = command.body.len() as u32;
            match before.and_then(|before| Brief::of(header, before)) {
                Some(header) => {
                    let prefix = Prefix {
                        header,
                        module,
                        body,
                    };
                    append_postcard(&(true, prefix), &mut scratch);
                }
                None => {
                    let prefix = Prefix {
                        header,
                        module,
                        body,
                    };
                    append_postcard(&(false, prefix), &mut scratch);
                }
            }
            before = Some(header);
            out.put_slice(&scratch);
            out.put_slice(&command.body);
        }
        bound("bytes", out.len(), limits::ENTRY_BYTES)?;
        let level = self.commands.iter().map(|one| one.header.level()).min();
        Ok(
            match level.and_then(|level| compression::compress(level, &out)) {
                Some(block) => [&[COMPRESSED], &block[..]].concat().into(),
                None => out.freeze(),
            },
        )
    }

    /// The length of an encoded entry before compression.
    pub fn original_len(bytes: &[u8]) -> usize {
        let block = bytes.strip_prefix(&[COMPRESSED]);
        block
            .and_then(compression::original_len)
            .unwrap_or(bytes.len())
    }

    /// Reads an entry; unless it is compressed, the bodies are slices of `bytes`.
    ///
    /// # Errors
    /// [`DecodeError`] names the command that cannot be read.
    pub fn decode(bytes: &Bytes) -> Result<Entry, DecodeError> {
        let Some(block) = bytes.strip_prefix(&[COMPRESSED]) else {
            return Entry::decode_plain(bytes);
        };
        let plain = compression::decompress(block, limits::ENTRY_BYTES);
        Entry::decode_plain(&plain.ok_or(DecodeError::Malformed { command: 0 })?)
    }

    fn decode_plain(bytes: &Bytes) -> Result<Entry, DecodeError> {
        bound("bytes", bytes.len(), limits::ENTRY_BYTES)?;
        let format = *bytes.first().ok_or(DecodeError::Empty)?;
        if format != ENTRY_FORMAT && format != WHOLE_HEADERS {
            return Err(DecodeError::UnknownFormat(format));
        }
        let count = bytes.get(1..5).ok_or(DecodeError::Empty)?;
        let count = u32::from_le_bytes(count.try_into().expect("four bytes")) as usize;
        bound("commands", count, limits::COMMANDS_PER_ENTRY)?;
        let mut at = 5;
        let mut commands: Vec<Command> = Vec::with_capacity(count.min(bytes.len() / 16 + 1));
        for command in 0..count {
            let before = commands.last().map(|before| &before.header);
            let (prefix, rest) = take_prefix(format, &bytes[at..], before)
                .ok_or(DecodeError::Malformed { command })?;
            if prefix.header.version > HEADER_VERSION {
                let version = prefix.header.version;
                return Err(DecodeError::UnknownHeader { command, version });
            }
            let body = prefix.body as usize;
            bound("bytes in a body", body, limits::COMMAND_BODY_BYTES)?;
            if rest.len() < body {
                return Err(DecodeError::Malformed { command });
            }
            at = bytes.len() - rest.len();
            commands.push(Command {
                header: prefix.header,
                module: prefix.module,
                body: bytes.slice(at..at + body),
            });
            at += body;
        }
        if at != bytes.len() {
            return Err(DecodeError::Trailing(bytes.len() - at));
        }
        Ok(Entry { commands })
    }
}

fn bound(what: &'static str, size: usize, limit: usize) -> Result<(), DecodeError> {
    if size > limit {
        return Err(DecodeError::TooLarge { what, size, limit });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use shoal_api::{Generation, NodeId};

    use super::*;

    fn sample() -> Entry {
        let command = |counter, body: &'static [u8]| Command {
            header: Header {
                version: HEADER_VERSION,
                time: Instant::from_nanos(7),
                wall: Timestamp::from_nanos(-3),
                principal: Some(Principal::new("ops").unwrap()),
                request: RequestId {
                    node: NodeId(9),
                    generation: Generation(2),
                    counter,
                },
                lowest: 1,
            },
            module: ModuleNumber(1),
            body: Bytes::from_static(body),
        };
        Entry {
            commands: vec![command(1, b"first"), command(2, b""), command(3, b"third")],
        }
    }

    #[test]
    fn round_trips_and_bodies_are_slices() {
        let bytes = sample().encode().unwrap();
        let entry = Entry::decode(&bytes).unwrap();
        assert_eq!(entry, sample());
        let body = &entry.commands[0].body;
        assert!(bytes.as_ptr_range().contains(&body.as_ptr()));
        let empty = Entry::default().encode().unwrap();
        assert_eq!(Entry::decode(&empty).unwrap(), Entry::default());
    }

    #[test]
    fn a_long_entry_is_compressed_unless_a_command_is_of_level_1() {
        let mut entry = sample();
        entry.commands[1].body = vec![7; 10_000].into();
        let bytes = entry.encode().unwrap();
        assert!(bytes.len() < 1_000 && Entry::original_len(&bytes) > 10_000);
        assert_eq!(Entry::decode(&bytes).unwrap(), entry);
        entry.commands[0].header.version = 1;
        assert_eq!(entry.encode().unwrap()[0], ENTRY_FORMAT);
    }

    #[test]
    fn a_header_says_what_the_one_before_does_not() {
        let entry = sample();
        let written = |entry: &Entry| {
            let bytes = entry.encode().unwrap();
            assert_eq!(Entry::decode(&bytes).as_ref(), Ok(entry));
            bytes.len()
        };
        let least = written(&entry);
        let changes: [fn(&mut Header); 6] = [
            |header| header.time = Instant::from_nanos(8),
            |header| header.wall = Timestamp::from_nanos(9),
            |header| header.principal = None,
            |header| header.request.node = NodeId(1),
            |header| header.request.generation = Generation(3),
            |header| header.version = 0,
        ];
        for change in changes {
            let mut other = entry.clone();
            change(&mut other.commands[1].header);
            assert!(written(&other) > least);
        }
        let mut other = entry.clone();
        other.commands[1].header.lowest = 2;
        assert_eq!(written(&other), least);
    }

    #[test]
    fn entries_with_whole_headers_are_read() {
        let entry = sample();
        let mut bytes = vec![WHOLE_HEADERS, 3, 0, 0, 0];
        for command in &entry.commands {
            let prefix = Prefix {
                header: &command.header,
                module: command.module,
                body: command.body.len() as u32,
            };
            append_postcard(&prefix, &mut bytes);
            bytes.extend_from_slice(&command.body);
        }
        assert_eq!(Entry::decode(&bytes.into()), Ok(entry));
    }

    #[test]
    fn every_cut_and_every_addition_is_refused() {
        let bytes = sample().encode().unwrap();
        for end in 0..bytes.len() {
            assert!(Entry::decode(&bytes.slice(..end)).is_err(), "cut at {end}");
        }
        let mut longer = bytes.to_vec();
        longer.push(0);
        assert_eq!(Entry::decode(&longer.into()), Err(DecodeError::Trailing(1)));
    }

    #[test]
    fn a_lying_count_or_version_is_refused() {
        let mut bytes = sample().encode().unwrap().to_vec();
        bytes[1..5].copy_from_slice(&u32::MAX.to_le_bytes());
        assert!(matches!(
            Entry::decode(&bytes.into()),
            Err(DecodeError::TooLarge { .. })
        ));
        let mut bytes = sample().encode().unwrap().to_vec();
        bytes[0] = 9;
        assert_eq!(
            Entry::decode(&bytes.into()),
            Err(DecodeError::UnknownFormat(9))
        );
        let mut newer = sample();
        newer.commands[1].header.version = HEADER_VERSION + 1;
        assert_eq!(
            Entry::decode(&newer.encode().unwrap()),
            Err(DecodeError::UnknownHeader {
                command: 1,
                version: HEADER_VERSION + 1
            })
        );
    }
}
