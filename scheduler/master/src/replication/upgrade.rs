//! Decides when the format level may rise, and keeps newer commands and messages out until it has.
//!
//! The leader decides and the entry records the decision; apply checks nothing. The level itself is
//! stored by `format`.

use std::sync::Arc;
use std::time::Duration;

use shoal_api::member::{Member, MemberStatus};
use shoal_api::{FormatLevel, Generation, RaftId};

use super::proposals::Waiter;
use crate::config::MasterInfo;
use crate::input::{Answer, Ask, Output};
use crate::ledger::built_in::pins::pins_framework;
use crate::ledger::refusal::Refused;
use crate::ledger::state::LedgerCommand;
use crate::master::Master;
use crate::peer::{Forwarded, PeerMessage};

/// The gossip tag that carries a node's package version.
pub const VERSION_TAG: &str = "version";

/// How long the first leader waits for gossip to report the versions of the other founders. Ours.
const FOUNDER_WAIT: Duration = Duration::from_secs(2);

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

/// The leader's verdict on a command that is to be proposed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// Propose it, with this level in its header.
    Propose(FormatLevel),
    /// Drop it; its sender retries. A new leader may not have applied the latest level yet.
    Defer,
    /// Refuse it: no master could apply it.
    Undecodable,
}

impl Master {
    /// Raises the ledger to the newest level, on an operator's request.
    pub(crate) fn finalize_upgrade(&mut self, ask: Ask) {
        if self.state.level() == FormatLevel::NEWEST {
            self.answer(ask, Answer::Done);
        } else if self.lead.is_none() {
            self.refuse_follower(ask);
        } else if let Err(refused) = self.may_raise() {
            self.answer(ask, Answer::Refused(refused));
        } else {
            let command = LedgerCommand::LevelRaised(FormatLevel::NEWEST);
            self.submit_at_any_level(command, Waiter::Ask(ask));
        }
    }

    /// As leader: whether every voter and learner supports the newest level.
    fn may_raise(&self) -> Result<(), Refused> {
        if !self.quorum.is_settled_leader() || self.quorum.is_changing_membership() {
            let why =
                "cannot finalize the upgrade while the quorum is changing; try again in a moment";
            return Err(Refused::Quorum(Arc::from(why)));
        }
        let pins = pins_framework();
        if self.state.level() == FormatLevel::FIRST && self.state.offers.framework(&pins).is_some()
        {
            let why = format!(
                "cannot finalize the upgrade: format level 2 reserves the framework id {pins}; tear that framework down"
            );
            return Err(Refused::Quorum(Arc::from(why)));
        }
        let progress = self.quorum.progress();
        let describe = |raft: RaftId| {
            let row = self.state.charter.master(raft);
            let process = row.and_then(|row| self.members.process(row.node));
            let is_active = progress.iter().any(|peer| peer.id == raft && peer.active);
            let blocker =
                Blocker::of(row, process).or((!is_active).then_some(Blocker::Unreachable))?;
            let name = row.map_or_else(|| raft.to_string(), |row| row.name.to_string());
            Some(format!("master {name} {blocker}"))
        };
        let others = self.other_masters();
        let blockers: Vec<String> = others.filter_map(describe).collect();
        if blockers.is_empty() {
            return Ok(());
        }
        let why = format!("cannot finalize the upgrade: {}", blockers.join("; "));
        Err(Refused::Quorum(Arc::from(why)))
    }

    fn other_masters(&self) -> impl Iterator<Item = RaftId> {
        let members = self.status.membership.members().into_iter();
        members.filter(|raft| *raft != self.config.raft)
    }

    /// The level of a new cluster: the lowest that its founders support.
    /// `None` while gossip may still report a founder.
    pub(crate) fn founding_level(&self) -> Option<FormatLevel> {
        let since = self.lead.as_ref()?.since;
        let unreported = (self.now.since(since) >= FOUNDER_WAIT).then_some(FormatLevel::FIRST);
        self.other_masters()
            .try_fold(FormatLevel::NEWEST, |lowest, raft| {
                Some(lowest.min(self.members.level_of(raft).or(unreported)?))
            })
    }

    /// As leader: the level that a master must support to join the quorum.
    pub(crate) fn admission_level(&self) -> FormatLevel {
        let proposed = self.lead.as_ref().map(|lead| lead.proposed_level);
        self.state.level().max(proposed.unwrap_or_default())
    }

    /// As leader: decodes a command and decides whether it may enter the log.
    pub(crate) fn vet(&mut self, forwarded: &Forwarded) -> Verdict {
        let Some(command) = LedgerCommand::decode(forwarded.module, &forwarded.body) else {
            self.stats.undecodable_refused += 1;
            return Verdict::Undecodable;
        };
        let (level, required) = (self.state.level(), command.required_level());
        if required <= level {
            return Verdict::Propose(level);
        }
        // Checked here as well as on request: a command is resent after a change of leader.
        let raises = matches!(command, LedgerCommand::LevelRaised(_))
            && match self.state.charter.identity() {
                Some(_) => self.may_raise().is_ok(),
                None => self.founding_level() == Some(required),
            };
        match &mut self.lead {
            Some(lead) if raises => {
                lead.proposed_level = required;
                Verdict::Propose(required)
            }
            Some(_) | None => Verdict::Defer,
        }
    }

    /// Whether the receiver of an output can decode it. An older node closes the connection on a
    /// message that it cannot decode.
    pub(crate) fn is_decodable_by_receiver(&self, output: &Output) -> bool {
        if let Output::ToAgent { conn, message } = output {
            return self.protocols.allows(*conn, message.protocol());
        }
        if let Output::Send {
            message: PeerMessage::Ledger(message),
            ..
        } = output
        {
            return message.required_level() <= self.state.level();
        }
        true
    }

    /// Reports the level to the shell if it has risen above `before`.
    pub(crate) fn report_level(&mut self, before: FormatLevel) {
        let level = self.state.level();
        if level > before {
            self.outputs.push_back(Output::LevelRaised(level));
        }
    }
}
