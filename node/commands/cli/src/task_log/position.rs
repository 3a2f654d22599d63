//! How far a log has been read, and whether the file is still the one that was read.
//!
//! A task truncates its log with `> /dev/stdout`, and may write past the old length before the next poll. Each poll
//! therefore reads the last bytes again and compares them.

use crate::limits::LOG_OVERLAP_BYTES;

/// A position in a log file.
#[derive(Clone, Debug, Default)]
pub(crate) struct LogPosition {
    offset: u64,
    /// The bytes just before `offset`.
    tail: Vec<u8>,
}

/// What a piece of the file means for the reader.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Advance<'a> {
    /// The file was truncated, and the position is at its start again.
    Truncated,
    /// New output, after `missing` bytes that the agent has discarded.
    Output { missing: u64, bytes: &'a [u8] },
}

impl LogPosition {
    pub fn at(offset: u64) -> LogPosition {
        let tail = Vec::new();
        LogPosition { offset, tail }
    }

    /// The offset of the first byte that has not been read.
    pub fn offset(&self) -> u64 {
        self.offset
    }

    /// The offset of the next request.
    pub fn request(&self) -> u64 {
        self.offset - self.tail.len() as u64
    }

    /// Makes the next request begin with new output.
    pub fn skip_overlap(&mut self) {
        self.tail.clear();
    }

    /// Takes the piece at offset `begins` of a file of `size` bytes.
    pub fn advance<'a>(&mut self, begins: u64, size: u64, piece: &'a [u8]) -> Advance<'a> {
        let skipped = usize::try_from(begins.saturating_sub(self.request()));
        let known = skipped.ok().and_then(|skipped| self.tail.get(skipped..));
        let known = known.unwrap_or_default();
        let rest = piece.strip_prefix(known).filter(|_| size >= self.offset);
        let Some(bytes) = rest else {
            // A file that cannot be found is reported as empty, so only new content proves a truncation.
            if size == 0 {
                let (missing, bytes) = (0, &[][..]);
                return Advance::Output { missing, bytes };
            }
            *self = LogPosition::default();
            return Advance::Truncated;
        };
        let missing = begins.saturating_sub(self.offset);
        self.offset += missing + bytes.len() as u64;
        self.tail = piece[piece.len().saturating_sub(LOG_OVERLAP_BYTES)..].to_vec();
        Advance::Output { missing, bytes }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What a follower prints that sees these versions of a file. Dots stand for a hole.
    fn follow(versions: &[&str]) -> String {
        let (mut position, mut printed) = (LogPosition::default(), String::new());
        for file in versions {
            loop {
                let hole = file.len() - file.trim_start_matches('.').len();
                let begins = position.request().max(hole as u64);
                let piece = file.get(begins as usize..).unwrap_or_default();
                match position.advance(begins, file.len() as u64, piece.as_bytes()) {
                    Advance::Truncated => printed.push('|'),
                    Advance::Output { missing, bytes } => {
                        printed.push_str(&"?".repeat(missing as usize));
                        printed.push_str(str::from_utf8(bytes).unwrap());
                        break;
                    }
                }
            }
        }
        printed
    }

    #[test]
    fn a_truncation_is_seen_whatever_the_new_length() {
        assert_eq!(follow(&["one", "one", "one two"]), "one two");
        assert_eq!(follow(&["one two", "new", "newer"]), "one two|newer");
        assert_eq!(follow(&["one", "two"]), "one|two");
        assert_eq!(follow(&["one", "", "a longer one"]), "one|a longer one");
        assert_eq!(follow(&["one", "", "one two"]), "one two");
    }

    #[test]
    fn discarded_output_is_no_truncation() {
        assert_eq!(follow(&["abcd", "..cdef", "........ij"]), "abcdef??ij");
    }
}
