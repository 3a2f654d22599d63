//! The purpose of a peer connection, which the handshake names and the policy authorizes.

use std::fmt;

/// What a connection carries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Purpose {
    /// Raft between masters.
    Raft,
    /// Requests that masters forward or send to each other.
    Forward,
    /// An agent's session with a master.
    Session,
    /// The bootstrap of a quorum.
    Bootstrap,
    /// A master's requests to an agent, over a connection that the agent has opened.
    Tunnel,
    /// A machine with a join token requests its first certificate.
    Enroll,
    /// A node follows the bundle, and renews its certificate.
    Trust,
    /// An agent fetches the secrets of its tasks.
    Secrets,
    /// An agent follows the routes of published ports.
    Routes,
    /// An agent follows the settings and certificates of the ingress.
    Ingress,
    /// An agent of a site reports entries of its audit log.
    Audit,
    /// A node reports its binary, follows upgrade orders, or fetches a new binary.
    Upgrade,
    /// An agent reports the snapshots and the diverged data that it holds.
    Inventory,
}

impl Purpose {
    /// All purposes.
    pub const ALL: [Purpose; 13] = [
        Purpose::Raft,
        Purpose::Forward,
        Purpose::Session,
        Purpose::Bootstrap,
        Purpose::Tunnel,
        Purpose::Enroll,
        Purpose::Trust,
        Purpose::Secrets,
        Purpose::Routes,
        Purpose::Ingress,
        Purpose::Audit,
        Purpose::Upgrade,
        Purpose::Inventory,
    ];

    /// The number in a handshake.
    pub fn number(self) -> u32 {
        match self {
            Purpose::Raft => 1,
            Purpose::Forward => 2,
            Purpose::Session => 3,
            Purpose::Bootstrap => 4,
            Purpose::Tunnel => 5,
            Purpose::Enroll => 6,
            Purpose::Trust => 7,
            Purpose::Secrets => 8,
            Purpose::Routes => 9,
            Purpose::Ingress => 10,
            Purpose::Audit => 11,
            Purpose::Upgrade => 12,
            Purpose::Inventory => 14,
        }
    }

    /// The label in the metrics.
    pub fn label(self) -> &'static str {
        match self {
            Purpose::Raft => "raft",
            Purpose::Forward => "forward",
            Purpose::Session => "session",
            Purpose::Bootstrap => "bootstrap",
            Purpose::Tunnel => "tunnel",
            Purpose::Enroll => "enroll",
            Purpose::Trust => "trust",
            Purpose::Secrets => "secrets",
            Purpose::Routes => "routes",
            Purpose::Ingress => "ingress",
            Purpose::Audit => "audit",
            Purpose::Upgrade => "upgrade",
            Purpose::Inventory => "inventory",
        }
    }

    /// The purpose with this number. `None` for one of a newer version.
    pub fn from_number(number: u32) -> Option<Purpose> {
        Purpose::ALL
            .into_iter()
            .find(|purpose| purpose.number() == number)
    }
}

impl fmt::Display for Purpose {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.label())
    }
}
