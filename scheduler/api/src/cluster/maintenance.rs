//! Maintenance windows and inverse offers.

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::base::id::{AgentId, FrameworkId, OfferId};
use crate::base::time::Timestamp;
use crate::cluster::agent::HostPort;

/// Identifies a host. An agent is on it if both fields match.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Machine {
    /// The hostname that its agents advertise; may be empty, and case does not matter.
    pub hostname: Arc<str>,
    /// Empty if its agents advertise a name.
    pub ip: Arc<str>,
}

impl Machine {
    /// The machine of an agent with that address.
    pub fn of(http: &HostPort) -> Machine {
        let ip = http.ip().map(|ip| ip.to_string());
        Machine {
            hostname: Arc::clone(&http.host),
            ip: Arc::from(ip.unwrap_or_default()),
        }
    }

    /// The canonical form, for comparisons.
    #[must_use]
    pub fn canonical(&self) -> Machine {
        let ip = self
            .ip
            .parse::<IpAddr>()
            .map(|ip| Arc::from(ip.to_string()));
        Machine {
            hostname: Arc::from(self.hostname.to_lowercase()),
            ip: ip.unwrap_or_else(|_| Arc::clone(&self.ip)),
        }
    }
}

/// The format of Mesos' messages.
impl fmt::Display for Machine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&*self.hostname, &*self.ip) {
            (hostname, "") => write!(f, "{{\"hostname\":{hostname:?}}}"),
            ("", ip) => write!(f, "{{\"ip\":{ip:?}}}"),
            (hostname, ip) => write!(f, "{{\"hostname\":{hostname:?},\"ip\":{ip:?}}}"),
        }
    }
}

/// A period of planned downtime.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unavailability {
    /// May be in the past.
    pub start: Timestamp,
    /// `None` is indefinite.
    pub duration: Option<Duration>,
}

/// A maintenance window: machines that share a period of downtime.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Window {
    /// Never empty in a valid schedule.
    pub machines: Vec<Machine>,
    pub unavailability: Unavailability,
}

/// Asks a framework to vacate an agent before its maintenance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InverseOffer {
    /// From the same sequence as the ids of offers.
    pub id: OfferId,
    pub framework: FrameworkId,
    pub agent: AgentId,
    /// Where the agent's API is.
    pub http: HostPort,
    pub unavailability: Unavailability,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn machines_compare_in_canonical_form() {
        let machine = |hostname: &str, ip: &str| Machine {
            hostname: Arc::from(hostname),
            ip: Arc::from(ip),
        };
        let by_address = Machine::of(&HostPort::new("10.0.0.1", 5051));
        assert_eq!(by_address, machine("10.0.0.1", "10.0.0.1"));
        assert_eq!(Machine::of(&HostPort::new("Web", 1)), machine("Web", ""));
        assert_eq!(machine("Web", "").canonical(), machine("web", ""));
        assert_eq!(machine("", "::0:1").canonical(), machine("", "::1"));
        assert_eq!(
            by_address.to_string(),
            r#"{"hostname":"10.0.0.1","ip":"10.0.0.1"}"#
        );
        assert_eq!(machine("a", "").to_string(), r#"{"hostname":"a"}"#);
        assert_eq!(machine("", "::1").to_string(), r#"{"ip":"::1"}"#);
    }
}
