//! The DNS zone that a node serves.

/// A domain, the innermost label first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Zone(pub Vec<String>);

impl Zone {
    /// Bytes in it at most, so that the shortest datagram of DNS has room for what is said of the longest name.
    pub const BYTES: usize = 59;

    /// Its labels, in lower case.
    pub fn labels(&self) -> &[String] {
        &self.0
    }
}
