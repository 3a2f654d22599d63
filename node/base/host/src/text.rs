//! Decodes the text files that people write, whichever editor or shell saved them.

use std::borrow::Cow;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// Reads and [decodes](decode) a file of at most `limit` bytes.
///
/// # Errors
/// The file cannot be read, is too large or is not text.
pub fn read_file(path: &Path, limit: u64) -> io::Result<String> {
    read(File::open(path)?, limit)
}

/// Reads and [decodes](decode) at most `limit` bytes.
///
/// # Errors
/// The input cannot be read, is too large or is not text.
pub fn read(input: impl Read, limit: u64) -> io::Result<String> {
    let mut bytes = Vec::new();
    input.take(limit + 1).read_to_end(&mut bytes)?;
    match bytes.len() as u64 <= limit {
        true => decode(&bytes),
        false => Err(io::Error::other(format!("it has more than {limit} bytes"))),
    }
}

/// Decodes UTF-8 or UTF-16, removes a byte order mark, and replaces CRLF with LF.
///
/// # Errors
/// The bytes have another encoding. The error names the line, but quotes nothing: the text can be a secret.
pub fn decode(bytes: &[u8]) -> io::Result<String> {
    let bytes = to_utf8(bytes);
    let text = str::from_utf8(&bytes).map_err(|error| {
        let line = bytes[..error.valid_up_to()].split(|byte| *byte == b'\n');
        let line = line.count();
        let why = format!("line {line} is not valid UTF-8 or UTF-16; save the file as UTF-8");
        io::Error::new(io::ErrorKind::InvalidData, why)
    })?;
    Ok(text.replace("\r\n", "\n"))
}

/// Removes a byte order mark and converts valid UTF-16 to UTF-8. Other bytes are unchanged.
///
/// Without a byte order mark, UTF-16 is recognized by its first two characters, which must be ASCII.
pub fn to_utf8(bytes: &[u8]) -> Cow<'_, [u8]> {
    type Unit = fn([u8; 2]) -> u16;
    let (text, unit): (&[u8], Unit) = match bytes {
        [0xef, 0xbb, 0xbf, text @ ..] => return Cow::Borrowed(text),
        // UTF-32.
        [0xff, 0xfe, 0, 0, ..] => return Cow::Borrowed(bytes),
        [0xff, 0xfe, text @ ..] => (text, u16::from_le_bytes),
        [0xfe, 0xff, text @ ..] => (text, u16::from_be_bytes),
        [1..0x80, 0, 1..0x80, 0, ..] => (bytes, u16::from_le_bytes),
        [0, 1..0x80, 0, 1..0x80, ..] => (bytes, u16::from_be_bytes),
        _ => return Cow::Borrowed(bytes),
    };
    let (units, rest) = text.as_chunks();
    let decoded: Result<String, _> = char::decode_utf16(units.iter().copied().map(unit)).collect();
    match decoded {
        Ok(text) if rest.is_empty() => Cow::Owned(text.into_bytes()),
        Ok(_) | Err(_) => Cow::Borrowed(bytes),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_encoding_of_a_text_reads_the_same() {
        for text in ["{ é🐟\r\n}\r\n", "\u{feff}{ é🐟\r\n}\n"] {
            let little = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
            let big = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
            for bytes in [text.as_bytes().to_vec(), little, big] {
                assert_eq!(decode(&bytes).unwrap(), "{ é🐟\n}\n");
            }
        }
    }

    #[test]
    fn other_encodings_and_large_inputs_are_refused() {
        let latin = decode(b"a\n\xe9").unwrap_err().to_string();
        assert!(latin.starts_with("line 2 is not valid UTF-8"), "{latin}");
        assert!(decode(b"\xff\xfea\0b").is_err());
        assert_eq!(read(&b"abc"[..], 3).unwrap(), "abc");
        assert!(read(&b"abcd"[..], 3).is_err());
    }
}
