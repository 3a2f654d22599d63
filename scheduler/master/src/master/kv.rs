//! Connects the coordination store to a master: quotas, linearizable reads, and the renewal and expiry of sessions.

use std::collections::BTreeMap;

use shoal_api::{Generation, Instant, RaftId};
use shoal_kv::{Action, Applied, Change, Error, Outcome, Rate};

use super::Master;
use super::reads::Then;
use crate::input::{Ask, KvRequest, Output};
use crate::ledger::refusal::Refused;
use crate::ledger::state::LedgerCommand;
use crate::ledger::teams;
use crate::limits::ASKS;
use crate::peer::{LedgerMessage, PeerMessage};
use crate::replication::proposals::{Decision, Waiter};

/// A master's soft state for the store.
#[derive(Debug, Default)]
pub(crate) struct KvRequests {
    writes: Rate,
    sessions: Rate,
    /// Renewals that were sent to the leader, with their deadlines. At most [`ASKS`].
    touches: BTreeMap<Ask, Instant>,
    /// The changes of the entry that is being applied.
    pub changes: Vec<Change>,
}

/// The master that waits for a renewal.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Toucher {
    Here(Ask),
    Peer(RaftId, (Generation, u64)),
}

impl Master {
    pub(crate) fn kv_request(&mut self, ask: Ask, request: KvRequest) {
        if self.state.charter.identity().is_none() {
            return self.kv_answer(ask, Err(Refused::Unavailable));
        }
        let action = match request {
            KvRequest::Sync => return self.when_certain(Then::KvSync(ask)),
            KvRequest::Touch(sessions) => return self.send_touch(ask, sessions),
            KvRequest::Paced(write) => {
                return self.submit_kv(Waiter::Kv(ask), Action::Write(write), false);
            }
            KvRequest::Internal(action) => return self.submit_kv(Waiter::Kv(ask), action, true),
            KvRequest::Change(action) => action,
        };
        let (kv, tuning) = (&mut self.kv, &self.config.tuning);
        let is_admitted = match &action {
            Action::Write(write) => kv
                .writes
                .admit(self.now, write.cost(), tuning.kv_write_rate),
            Action::Open(_) | Action::Attach(_) => {
                kv.sessions
                    .admit(self.now, 1, shoal_kv::limits::SESSION_RATE)
            }
            Action::Close(_) | Action::Expire(_) => true,
        };
        if is_admitted {
            return self.submit_kv(Waiter::Kv(ask), action, false);
        }
        let outcome = Outcome {
            error: Some(Error::RateExceeded.into()),
            ..Outcome::default()
        };
        self.kv_answer(ask, Ok(outcome));
    }

    pub(crate) fn write_kv(&mut self, ask: Ask, write: shoal_kv::Write) {
        self.submit_kv(Waiter::Ask(ask), Action::Write(write), true);
    }

    /// Puts the limits into a command, because apply reads no configuration.
    fn submit_kv(&mut self, waiter: Waiter, mut action: Action, is_internal: bool) {
        // A master of level 2 would ignore the newer fields, and its state would diverge.
        let level = Some(u32::from(self.state.level().0)).filter(|level| *level >= 3);
        match &mut action {
            Action::Write(write) => {
                write.level = level.unwrap_or_default();
                (write.quota, write.shares) = match is_internal {
                    true => (u64::MAX, Vec::new()),
                    false => (
                        self.config.tuning.kv_quota,
                        teams::shares(&self.state.records, write),
                    ),
                };
            }
            Action::Open(open) => {
                open.is_internal = is_internal && level.is_some();
                open.max_timeout_ms = level.and(open.max_timeout_ms);
            }
            Action::Attach(_) | Action::Close(_) | Action::Expire(_) => {}
        }
        self.submit(LedgerCommand::Kv(action), waiter);
    }

    pub(crate) fn kv_answer(&mut self, ask: Ask, answer: Result<Outcome, Refused>) {
        self.outputs.push_back(Output::KvAnswer { ask, answer });
    }

    pub(crate) fn kv_synced(&mut self, ask: Ask) {
        let outcome = Outcome {
            zxid: self.state.kv.zxid(),
            ..Outcome::default()
        };
        self.kv_answer(ask, Ok(outcome));
    }

    /// Reports the store and its changes since the last call.
    pub(crate) fn publish_kv(&mut self) {
        let (kv, changes) = (self.state.kv.clone(), std::mem::take(&mut self.kv.changes));
        self.outputs
            .push_back(Output::KvApplied(Applied { kv, changes }.into()));
    }

    fn send_touch(&mut self, ask: Ask, sessions: Vec<i64>) {
        match self.status.leader.filter(|_| self.kv.touches.len() < ASKS) {
            None => self.kv_answer(ask, Err(Refused::Unavailable)),
            Some(leader) if leader == self.config.raft => {
                self.when_certain(Then::KvTouch(Toucher::Here(ask), sessions))
            }
            Some(to) => {
                self.kv
                    .touches
                    .insert(ask, self.now + shoal_kv::limits::TOUCH_WAIT);
                let request = (self.config.generation, ask.0);
                let message = PeerMessage::Ledger(LedgerMessage::KvTouch { request, sessions });
                self.outputs.push_back(Output::Send { to, message });
            }
        }
    }

    /// Renews sessions. The quorum has confirmed a leader since the request, so every later leader starts its
    /// timeouts after it.
    pub(crate) fn touch(&mut self, toucher: Toucher, mut sessions: Vec<i64>) {
        let Some(lead) = self
            .lead
            .as_mut()
            .filter(|_| self.quorum.is_settled_leader())
        else {
            return self.refuse_touch(toucher, Refused::Unavailable);
        };
        sessions.retain(|id| lead.kv_expiry.touch(&self.state.kv, *id, self.now));
        match toucher {
            Toucher::Here(ask) => self.kv_answer(ask, Ok(renewed(sessions))),
            Toucher::Peer(to, request) => {
                let message = PeerMessage::Ledger(LedgerMessage::KvTouched { request, sessions });
                self.outputs.push_back(Output::Send { to, message });
            }
        }
    }

    /// Another master learns of the refusal from its timeout.
    pub(crate) fn refuse_touch(&mut self, toucher: Toucher, refused: Refused) {
        if let Toucher::Here(ask) = toucher {
            self.kv_answer(ask, Err(refused));
        }
    }

    pub(crate) fn touched(&mut self, (generation, ask): (Generation, u64), sessions: Vec<i64>) {
        if generation == self.config.generation && self.kv.touches.remove(&Ask(ask)).is_some() {
            self.kv_answer(Ask(ask), Ok(renewed(sessions)));
        }
    }

    pub(crate) fn expire_touches(&mut self) {
        let late = self
            .kv
            .touches
            .extract_if(.., |_, deadline| *deadline <= self.now);
        for (ask, _) in Vec::from_iter(late) {
            self.kv_answer(ask, Err(Refused::Unavailable));
        }
    }

    /// As leader: expires silent sessions, empty containers and TTL nodes.
    pub(crate) fn expire_kv(&mut self) {
        let Some(lead) = &mut self.lead else { return };
        if let Some(expire) = lead.kv_expiry.due(&self.state.kv, self.now, self.wall) {
            self.submit(
                LedgerCommand::Kv(Action::Expire(expire)),
                Waiter::Decision(Decision::Other),
            );
        }
    }
}

fn renewed(sessions: Vec<i64>) -> Outcome {
    Outcome {
        sessions,
        ..Outcome::default()
    }
}
