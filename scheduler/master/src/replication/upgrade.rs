//! Decides when the format level may rise.
//!
//! The leader decides and the entry records the decision; apply checks nothing. The level itself is
//! stored by `format`.

use std::sync::Arc;

use shoal_api::member::{Member, MemberStatus};
use shoal_api::{FormatLevel, Generation, RaftId};

use super::Replica;
use crate::config::MasterInfo;
use crate::ledger::built_in::pins::pins_framework;
use crate::ledger::refusal::Refused;

/// The gossip tag that carries a node's package version.
pub const VERSION_TAG: &str = "version";

/// What gossip reports about the process that runs on a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Process {
    generation: Generation,
    is_alive: bool,
    /// The newest level that it supports.
    pub level: FormatLevel,
}

impl Process {
    /// Reads it from a member's status and tags.
    pub fn of(member: &Member) -> Process {
        let version = member.tags.get(VERSION_TAG).map_or("", |version| version);
        Process {
            generation: member.generation,
            is_alive: member.status == MemberStatus::Alive,
            level: FormatLevel::of_version(version),
        }
    }
}

/// Why a master prevents the level from rising.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Blocker {
    /// It runs an older release.
    #[error("supports only format level {0}")]
    TooOld(FormatLevel),
    /// It is down, so it could come back with any binary.
    #[error("is unreachable")]
    Unreachable,
    /// The ledger does not know its current process.
    #[error("has not reported its version since it started")]
    Unreported,
}

impl Blocker {
    /// Checks one voter or learner against [`FormatLevel::NEWEST`].
    ///
    /// The ledger's row alone is not enough: a master that went back to an older binary keeps its row
    /// until it reports again. So gossip must show the same process alive.
    pub fn of(row: Option<&MasterInfo>, process: Option<Process>) -> Option<Blocker> {
        let Some(row) = row else {
            return Some(Blocker::Unreported);
        };
        let Some(process) = process.filter(|process| process.is_alive) else {
            return Some(Blocker::Unreachable);
        };
        let level = process.level.min(FormatLevel::of_version(&row.version));
        if process.generation != row.generation && process.level == FormatLevel::NEWEST {
            return Some(Blocker::Unreported);
        }
        (level < FormatLevel::NEWEST).then_some(Blocker::TooOld(level))
    }
}

/// As leader: whether every voter and learner supports the newest level.
pub(crate) fn may_raise(replica: &Replica) -> Result<(), Refused> {
    if !replica.quorum.is_settled_leader() || replica.quorum.is_changing_membership() {
        let why = "cannot finalize the upgrade while the quorum is changing; try again in a moment";
        return Err(Refused::Quorum(Arc::from(why)));
    }
    let pins = pins_framework();
    if replica.state.level() == FormatLevel::FIRST
        && replica.state.offers.framework(&pins).is_some()
    {
        let why = format!(
            "cannot finalize the upgrade: format level 2 reserves the framework id {pins}; tear that framework down"
        );
        return Err(Refused::Quorum(Arc::from(why)));
    }
    let progress = replica.quorum.progress();
    let describe = |raft: RaftId| {
        let row = replica.state.charter.master(raft);
        let process = row.and_then(|row| replica.members.process(row.node));
        let is_active = progress.iter().any(|peer| peer.id == raft && peer.active);
        let blocker = Blocker::of(row, process).or((!is_active).then_some(Blocker::Unreachable))?;
        let name = row.map_or_else(|| raft.to_string(), |row| row.name.to_string());
        Some(format!("master {name} {blocker}"))
    };
    let others = other_masters(replica);
    let blockers: Vec<String> = others.filter_map(describe).collect();
    if blockers.is_empty() {
        return Ok(());
    }
    let why = format!("cannot finalize the upgrade: {}", blockers.join("; "));
    Err(Refused::Quorum(Arc::from(why)))
}

pub(crate) fn other_masters(replica: &Replica) -> impl Iterator<Item = RaftId> {
    let members = replica.status.membership.members().into_iter();
    members.filter(|raft| *raft != replica.config.raft)
}
