//! Recognizes whiteouts in a layer. Source: the OCI image specification.

/// The kind of a layer's entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mark<'a> {
    /// An ordinary entry.
    Plain,
    /// An opaque whiteout, which hides the lower layers' contents of its directory.
    Opaque,
    /// A whiteout, which hides the sibling with this name in lower layers.
    Gone(&'a [u8]),
    /// Metadata of the build tool, or an invalid whiteout. It is ignored.
    Nothing,
}

/// Classifies an entry by its base name.
pub fn mark(name: &[u8]) -> Mark<'_> {
    match name.strip_prefix(b".wh.") {
        None => Mark::Plain,
        Some(b".wh..opq") => Mark::Opaque,
        // A whiteout must not escape its directory.
        Some(rest) if rest.starts_with(b".wh.") || matches!(rest, b"" | b"." | b"..") => {
            Mark::Nothing
        }
        Some(rest) => Mark::Gone(rest),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recognizes_whiteouts() {
        for (name, expected) in [
            (&b"a"[..], Mark::Plain),
            (b".whatever", Mark::Plain),
            (b".wh.a", Mark::Gone(b"a")),
            (b".wh..bashrc", Mark::Gone(b".bashrc")),
            (b".wh..wh..opq", Mark::Opaque),
            (b".wh..wh.aufs", Mark::Nothing),
            (b".wh.", Mark::Nothing),
            (b".wh..", Mark::Nothing),
            (b".wh...", Mark::Nothing),
        ] {
            assert_eq!(mark(name), expected);
        }
    }
}
