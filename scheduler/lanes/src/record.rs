//! A lane as the ledger stores it.

use shoal_api::lane::{LaneGuard, LaneSpec};
use shoal_ledger::records::Record;

/// A lane, stored under its name.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct LaneRecord {
    /// Changes with the lane or its guard, and is never reused for the name. The leader then replaces the lane's pins.
    #[prost(uint64, tag = "1")]
    pub version: u64,
    #[prost(bytes = "vec", tag = "2")]
    spec: Vec<u8>,
    /// The definition in the native format, as JSON.
    #[prost(string, tag = "3")]
    pub definition: String,
    #[prost(bool, tag = "4")]
    needs_password: bool,
    #[prost(bool, tag = "5")]
    needs_acls: bool,
    /// The set of `shoal apply --set`, from format level 5.
    #[prost(string, optional, tag = "160")]
    pub set: Option<String>,
}

impl Record for LaneRecord {
    const KIND: u32 = 10;
}

impl LaneRecord {
    /// A record of this version of a lane.
    pub fn new(version: u64, spec: &LaneSpec, definition: String) -> LaneRecord {
        let spec = postcard::to_vec(spec).expect("a lane is always encodable");
        LaneRecord {
            version,
            spec,
            definition,
            ..LaneRecord::default()
        }
    }

    /// What its agents must check.
    pub fn guard(&self) -> LaneGuard {
        LaneGuard {
            password: self.needs_password,
            acls: self.needs_acls,
        }
    }

    /// Replaces the guard.
    pub fn set_guard(&mut self, guard: LaneGuard) {
        (self.needs_password, self.needs_acls) = (guard.password, guard.acls);
    }

    /// The lane; `None` if this build cannot decode it.
    pub fn spec(&self) -> Option<LaneSpec> {
        postcard::from_bytes(&self.spec).ok()
    }
}
