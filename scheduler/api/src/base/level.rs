//! Format levels and protocol numbers: what a release may store and send.
//!
//! Each release has one level and one protocol number. The rules for changing a stored type or a
//! message are in `docs/internals/formats.md`.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The first release (major, minor) of each level, from level 1.
const RELEASES: [(u64, u64); 6] = [(0, 1), (0, 2), (0, 3), (0, 4), (0, 5), (0, 6)];

/// The commands, tables and apply rules that a cluster uses. A cluster's level never falls.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct FormatLevel(pub u16);

impl FormatLevel {
    /// The level of release 0.1, and of every ledger that stores no level.
    pub const FIRST: FormatLevel = FormatLevel(1);
    /// The newest level that this build supports.
    pub const NEWEST: FormatLevel = FormatLevel(RELEASES.len() as u16);

    /// The level with this number, if this build supports it.
    pub fn supported(number: u32) -> Option<FormatLevel> {
        let level = FormatLevel(u16::try_from(number).ok()?);
        (FormatLevel::FIRST..=FormatLevel::NEWEST)
            .contains(&level)
            .then_some(level)
    }

    /// The newest level that both this build and the given package version support.
    ///
    /// A version that cannot be parsed counts as the first release.
    pub fn of_version(version: &str) -> FormatLevel {
        let mut numbers = version.split('.').map(|part| part.parse::<u64>().ok());
        let release = numbers.next().flatten().zip(numbers.next().flatten());
        let reached = RELEASES.iter().filter(|first| Some(**first) <= release);
        FormatLevel(reached.count() as u16).max(FormatLevel::FIRST)
    }

    /// The level of an agent, from the version in its hello. Release 0.1 sends the version of Mesos there.
    pub fn of_agent(version: &str) -> FormatLevel {
        match version {
            "1.11.0" => FormatLevel::FIRST,
            version => FormatLevel::of_version(version),
        }
    }

    /// The oldest protocol that masters accept from each other at this level.
    pub const fn protocol(self) -> Protocol {
        Protocol(self.0 as u32)
    }
}

impl Default for FormatLevel {
    fn default() -> FormatLevel {
        FormatLevel::FIRST
    }
}

impl fmt::Display for FormatLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The messages that both ends of a peer connection can decode. The handshake negotiates it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Protocol(pub u32);

impl Protocol {
    /// The protocol of release 0.1.
    pub const FIRST: Protocol = FormatLevel::FIRST.protocol();
    /// The newest protocol that this build speaks.
    pub const NEWEST: Protocol = FormatLevel::NEWEST.protocol();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_package_version_supports_the_newest_level() {
        let own = FormatLevel::of_version(env!("CARGO_PKG_VERSION"));
        assert_eq!(own, FormatLevel::NEWEST);
        assert_eq!(FormatLevel::of_agent(env!("CARGO_PKG_VERSION")), own);
    }

    #[test]
    fn a_version_maps_to_its_level() {
        for version in ["0.1.0", "0.1.17", "0.0.9", "", "2", "x.y"] {
            assert_eq!(
                FormatLevel::of_version(version),
                FormatLevel::FIRST,
                "{version}"
            );
        }
        assert_eq!(FormatLevel::of_version("0.2.1-rc.1"), FormatLevel(2));
        assert_eq!(FormatLevel::of_version("0.3.0"), FormatLevel(3));
        assert_eq!(FormatLevel::of_version("10.0.0"), FormatLevel::NEWEST);
    }
}
