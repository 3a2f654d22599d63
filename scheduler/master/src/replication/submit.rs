//! Admits commands to this master's pending proposals.

use bytes::Bytes;
use shoal_api::{Bug, Instant, RequestId};
use shoal_ledger::ModuleNumber;

use super::Replica;
use super::proposals::{Decision, Waiter};
use crate::input::Answer;
use crate::ledger::refusal::Refused;
use crate::ledger::state::LedgerCommand;
use crate::limits;
use crate::limits::COMMAND_BYTES;

impl Replica {
    /// Submits a command under a new request id. Deferred declines go first, so that a DECLINE and a later REVIVE keep
    /// their order. The caller reports a refusal to the waiter.
    pub(crate) fn try_submit(&mut self, command: LedgerCommand, waiter: Waiter) -> Submitted {
        let required = command.required_level();
        match required <= self.state.level() {
            true => self.submit_at_any_level(command, waiter),
            false => Err(Refused::NeedsLevel(required)),
        }
    }

    /// Submits a [`Waiter::Fact`]. A refusal has no receiver.
    pub(crate) fn submit_fact(&mut self, command: LedgerCommand) {
        let _ = self.try_submit(command, Waiter::Fact);
    }

    /// Unlike [`Replica::decide`], this flushes deferred declines and ignores the limit on pending commands.
    pub(crate) fn submit_decision(&mut self, command: LedgerCommand, decision: Decision) {
        let _ = self.try_submit(command, Waiter::Decision(decision));
    }

    /// Submits a decision that the leader can derive again. `None` if too many commands are pending or it is too large.
    pub(crate) fn decide(
        &mut self,
        command: LedgerCommand,
        decision: Decision,
    ) -> Option<RequestId> {
        self.decide_encoded(command.encode(), decision)
    }

    pub(crate) fn decide_encoded(
        &mut self,
        command: (ModuleNumber, Bytes),
        decision: Decision,
    ) -> Option<RequestId> {
        // A command that fits in no entry would be retried forever, and block those behind it.
        if !self.proposals.has_room() || command.1.len() > COMMAND_BYTES {
            return None;
        }
        let waiter = Waiter::Decision(decision);
        Some(self.proposals.submit(command, waiter, Instant::NEVER))
    }

    /// Submits a command without checking its level. Only the command that raises the level needs this.
    pub(crate) fn submit_at_any_level(
        &mut self,
        command: LedgerCommand,
        waiter: Waiter,
    ) -> Submitted {
        self.flush_declines();
        let expires = match waiter {
            Waiter::Ask(_) | Waiter::Kv(_) | Waiter::Session(_) | Waiter::Stream(_) => {
                self.now + self.config.tuning.request_timeout
            }
            Waiter::Fact | Waiter::Decision(_) => Instant::NEVER,
        };
        // Facts and decisions bypass the limit: no client would retry them, and the agents and frameworks bound their
        // number.
        let has_client = !matches!(waiter, Waiter::Fact | Waiter::Decision(_));
        if has_client && !self.proposals.has_room() {
            return Err(Refused::Busy);
        }
        if has_client && let Some(refused) = self.disk_refusal() {
            return Err(refused);
        }
        let (module, body) = command.encode();
        let limit = match has_client {
            true => limits::ASKED_BYTES,
            false => limits::COMMAND_BYTES,
        };
        if body.len() > limit {
            return Err(Refused::TooLarge);
        }
        if let Waiter::Ask(ask) = &waiter
            && self.config.bugs.has(Bug::AcknowledgeEarly)
        {
            self.answer(*ask, Answer::Done);
        }
        self.proposals.submit((module, body), waiter, expires);
        Ok(())
    }

    /// Submits a report that its agent repeats until it takes effect, so it can be dropped under load.
    pub(crate) fn submit_repeated(&mut self, command: LedgerCommand) {
        if self.proposals.has_room() {
            self.submit_fact(command);
        }
    }
}

type Submitted = Result<(), Refused>;
