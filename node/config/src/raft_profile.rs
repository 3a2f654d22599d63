//! The value of `raft_profile`.

use std::time::Duration;

use crate::key::{Setting, Shape};

/// The timing of leader elections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RaftProfile {
    /// For any network and disk.
    Standard,
    /// For masters in one LAN, with fast disks.
    Lan,
}

impl RaftProfile {
    /// The step of Raft's clock.
    pub fn tick(self) -> Duration {
        Duration::from_millis(match self {
            RaftProfile::Standard => 50,
            RaftProfile::Lan => 12,
        })
    }
}

impl Setting for RaftProfile {
    const SHAPE: Shape = Shape::Text;
    const RANGE: &'static str = "`standard` or `lan`";
    const PLACEHOLDER: &'static str = "PROFILE";

    fn read(texts: &[String]) -> Result<Self, String> {
        match texts.join(",").as_str() {
            "standard" => Ok(RaftProfile::Standard),
            "lan" => Ok(RaftProfile::Lan),
            other => Err(format!("'{other}' is not {}", Self::RANGE)),
        }
    }

    fn texts(&self) -> Vec<String> {
        let text = match self {
            RaftProfile::Standard => "standard",
            RaftProfile::Lan => "lan",
        };
        vec![text.to_owned()]
    }
}
