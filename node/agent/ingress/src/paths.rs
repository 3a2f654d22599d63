//! Compares the path of a request with that of a route.

use crate::refusal::Refusal;

/// How a route's path matches. Of two with the same text, the greater is the more specific.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Characters,
    Segments,
    Exact,
}

/// The path of a route.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pattern<'a>(&'a [u8], Kind);

impl<'a> Pattern<'a> {
    pub fn of(path: &'a str) -> Pattern<'a> {
        match path.as_bytes() {
            [text @ .., b'*'] => Pattern(text, Kind::Characters),
            [text @ .., b'$'] => Pattern(text, Kind::Exact),
            text => Pattern(text, Kind::Segments),
        }
    }

    /// Of the patterns that match a path, the one with the greatest result applies.
    pub fn specificity(self) -> impl Ord + use<> {
        (self.0.len(), self.1)
    }

    fn fits(self, path: &[u8]) -> bool {
        match (self.1, path.strip_prefix(self.0)) {
            (_, Some([])) | (Kind::Characters, Some(_)) => true,
            (Kind::Segments, Some([b'/', ..])) => true,
            (_, Some(_) | None) => false,
        }
    }

    /// Whether it matches a request's path, which is `decoded` by [`decode`]. As in Traefik, an escaped slash matches
    /// no slash of a path that ends in `*` or `$`.
    pub fn matches(self, path: &str, decoded: &[u8]) -> bool {
        self.fits(decoded)
            && (self.1 == Kind::Segments
                || self.fits(&decode(&path.replace("%2f", "%").replace("%2F", "%"))))
    }

    /// Whether it matches the path of a more specific pattern.
    pub fn covers(self, other: Pattern<'_>) -> bool {
        self.specificity() < other.specificity() && self.fits(other.0) && self.1 != Kind::Exact
    }

    /// Whether it matches a decoded path for a server that ignores case or `;parameters`, or splits at backslashes.
    pub fn resembles(self, decoded: &[u8]) -> bool {
        let mut plain = Vec::new();
        for segment in decoded.split(|byte| b"/\\".contains(byte)).skip(1) {
            plain.extend((plain.last() != Some(&b'/')).then_some(b'/'));
            let name = segment.iter().take_while(|byte| **byte != b';');
            plain.extend(name.map(u8::to_ascii_lowercase));
        }
        Pattern(&self.0.to_ascii_lowercase(), self.1).fits(&plain)
    }
}

/// An instance could resolve a decoded path with a `.` or `..` segment to one outside its route.
pub(crate) fn refuse_dots(decoded: &[u8]) -> Result<(), Refusal> {
    let mut segments = decoded.split(|byte| b"/\\;".contains(byte));
    match segments.any(|it| it == b"." || it == b"..") {
        true => Err(Refusal::Malformed("the path has a `.` or `..` segment")),
        false => Ok(()),
    }
}

/// The first byte of a path after decoding, and the rest.
fn next_byte(path: &[u8]) -> Option<(u8, &[u8])> {
    let digit = |byte: &u8| char::from(*byte).to_digit(16);
    if let [b'%', high, low, rest @ ..] = path
        && let Some((high, low)) = digit(high).zip(digit(low))
    {
        return Some(((high * 16 + low) as u8, rest));
    }
    path.split_first().map(|(first, rest)| (*first, rest))
}

/// Decodes percent escapes and merges repeated slashes.
pub(crate) fn decode(path: &str) -> Vec<u8> {
    let (mut rest, mut decoded) = (path.as_bytes(), Vec::with_capacity(path.len()));
    while let Some((byte, tail)) = next_byte(rest) {
        rest = tail;
        if byte != b'/' || decoded.last() != Some(&b'/') {
            decoded.push(byte);
        }
    }
    decoded
}

/// Merges repeated slashes, and decodes the escapes of unreserved characters (RFC 3986, section 6.2.2.2). An
/// authentication service or a regular expression then sees one spelling of each path.
pub(crate) fn clean(path: &str) -> Result<String, Refusal> {
    let (mut rest, mut cleaned) = (path.as_bytes(), Vec::with_capacity(path.len()));
    while let Some((byte, tail)) = next_byte(rest) {
        match &rest[..rest.len() - tail.len()] {
            // A lone `%` could form a new escape with the decoded characters after it.
            b"%" => return Err(Refusal::Malformed("the path has an invalid escape")),
            b"/" if cleaned.last() == Some(&b'/') => {}
            _ if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) => cleaned.push(byte),
            written => cleaned.extend(written),
        }
        rest = tail;
    }
    Ok(String::from_utf8_lossy(&cleaned).into_owned())
}

/// The path after a prefix of characters, as the client spelled it.
pub(crate) fn after<'a>(path: &'a str, prefix: &str) -> Option<&'a str> {
    let rest = prefix.bytes().try_fold(path.as_bytes(), |rest, wanted| {
        next_byte(rest).filter(|it| it.0 == wanted).map(|it| it.1)
    });
    str::from_utf8(rest?).ok()
}
