//! What the names in a layer mean. Source: the image specification of OCI, "Whiteouts".

/// What an entry of a layer says by its last name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mark<'a> {
    /// It is what it is.
    Plain,
    /// Nothing that the layers below have in its folder is there any more.
    Opaque,
    /// What the layers below have under this name beside it is gone.
    Gone(&'a [u8]),
    /// It was for whoever made the layer.
    Nothing,
}

/// What an entry with this last name says.
pub fn mark(name: &[u8]) -> Mark<'_> {
    match name.strip_prefix(b".wh.") {
        None => Mark::Plain,
        Some(b".wh..opq") => Mark::Opaque,
        // A name cannot lead out of its folder, whatever stands for it.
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
    fn whiteouts_are_told_from_files() {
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
