//! The DNS zone that a node serves.

/// A domain, the innermost label first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Zone(pub Vec<String>);

impl Zone {
    /// The maximum length, at which the answer for the longest name fits a minimum-size DNS datagram.
    pub const BYTES: usize = 59;

    /// Its labels, in lower case.
    pub fn labels(&self) -> &[String] {
        &self.0
    }
}
