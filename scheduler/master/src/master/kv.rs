//! Connects the coordination store to a master: quotas, linearizable reads, and the renewal and expiry of sessions.

use std::collections::BTreeMap;

use shoal_api::{Feature, Generation, Instant, RaftId};
use shoal_kv::limits::{SESSION_RATE, TOUCH_WAIT};
use shoal_kv::{Action, Applied, Change, Error, Outcome, Rate};

use super::Master;
use super::reads::AfterRead;
use crate::input::{Ask, KvRequest, Output};
use crate::ledger::refusal::Refused;
use crate::ledger::state::LedgerCommand;
use crate::ledger::teams;
use crate::limits::ASKS;
use crate::peer::LedgerMessage;
use crate::replication::Replica;
use crate::replication::proposals::Waiter;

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

impl KvRequests {
    /// Applies this master's rate limits.
    fn admit(&mut self, replica: &Replica, action: &Action) -> bool {
        let (now, rate) = (replica.now, replica.config.tuning.kv_write_rate);
        match action {
            Action::Write(write) => self.writes.admit(now, write.cost(), rate),
            Action::Open(_) | Action::Attach(_) => self.sessions.admit(now, 1, SESSION_RATE),
            Action::Close(_) | Action::Expire(_) => true,
        }
    }

    /// Reports the store and its changes since the last call.
    pub(super) fn publish(&mut self, replica: &mut Replica) {
        let (kv, changes) = (replica.state.kv.clone(), std::mem::take(&mut self.changes));
        replica.emit(Output::KvApplied(Applied { kv, changes }.into()));
    }

    pub(super) fn touched(
        &mut self,
        replica: &mut Replica,
        (generation, ask): (Generation, u64),
        sessions: Vec<i64>,
    ) {
        if generation == replica.config.generation && self.touches.remove(&Ask(ask)).is_some() {
            replica.kv_answer(Ask(ask), Ok(renewed(sessions)));
        }
    }

    pub(super) fn expire_touches(&mut self, replica: &mut Replica) {
        let late = self.touches.extract_if(.., |_, at| *at <= replica.now);
        for (ask, _) in Vec::from_iter(late) {
            replica.kv_answer(ask, Err(Refused::Unavailable));
        }
    }
}

impl Master {
    pub(super) fn kv_request(&mut self, ask: Ask, request: KvRequest) {
        if self.replica.state.charter.identity().is_none() {
            return self.replica.kv_answer(ask, Err(Refused::Unavailable));
        }
        let action = match request {
            KvRequest::Sync => return self.after_read(AfterRead::KvSync(ask)),
            KvRequest::Touch(sessions) => return self.send_touch(ask, sessions),
            KvRequest::Paced(write) => {
                return self.submit_kv(Waiter::Kv(ask), Action::Write(write), false);
            }
            KvRequest::Internal(action) => return self.submit_kv(Waiter::Kv(ask), action, true),
            KvRequest::Change(action) => action,
        };
        if self.kv.admit(&self.replica, &action) {
            return self.submit_kv(Waiter::Kv(ask), action, false);
        }
        let outcome = Outcome {
            error: Some(Error::RateExceeded.into()),
            ..Outcome::default()
        };
        self.replica.kv_answer(ask, Ok(outcome));
    }

    /// Puts the limits into a command, because apply reads no configuration.
    pub(super) fn submit_kv(&mut self, waiter: Waiter, mut action: Action, is_internal: bool) {
        // A master of level 2 would ignore the newer fields, and its state would diverge.
        let level = Some(self.replica.state.level())
            .filter(|it| it.supports(Feature::SaslUsers))
            .map(|it| u32::from(it.0));
        match &mut action {
            Action::Write(write) => {
                write.level = level.unwrap_or_default();
                (write.quota, write.shares) = match is_internal {
                    true => (u64::MAX, Vec::new()),
                    false => (
                        self.replica.config.tuning.kv_quota,
                        teams::shares(&self.replica.state.records, write),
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

    fn send_touch(&mut self, ask: Ask, sessions: Vec<i64>) {
        let replica = &mut self.replica;
        let has_room = self.kv.touches.len() < ASKS;
        match replica.status.leader.filter(|_| has_room) {
            None => replica.kv_answer(ask, Err(Refused::Unavailable)),
            Some(leader) if leader == replica.config.raft => {
                self.after_read(AfterRead::KvTouch(Toucher::Here(ask), sessions))
            }
            Some(to) => {
                self.kv.touches.insert(ask, replica.now + TOUCH_WAIT);
                let request = (replica.config.generation, ask.0);
                replica.send(to, LedgerMessage::KvTouch { request, sessions });
            }
        }
    }

    /// Renews sessions. The quorum has confirmed a leader since the request, so every later leader starts its
    /// timeouts after it.
    pub(super) fn touch(&mut self, toucher: Toucher, mut sessions: Vec<i64>) {
        let replica = &mut self.replica;
        let is_settled = replica.quorum.is_settled_leader();
        let Some(leader) = self.leader.as_mut().filter(|_| is_settled) else {
            return refuse_touch(replica, toucher, Refused::Unavailable);
        };
        sessions.retain(|id| leader.kv_expiry.touch(&replica.state.kv, *id, replica.now));
        match toucher {
            Toucher::Here(ask) => replica.kv_answer(ask, Ok(renewed(sessions))),
            Toucher::Peer(to, request) => {
                replica.send(to, LedgerMessage::KvTouched { request, sessions })
            }
        }
    }
}

pub(super) fn kv_synced(replica: &mut Replica, ask: Ask) {
    let outcome = Outcome {
        zxid: replica.state.kv.zxid(),
        ..Outcome::default()
    };
    replica.kv_answer(ask, Ok(outcome));
}

/// Another master learns of the refusal from its timeout.
pub(super) fn refuse_touch(replica: &mut Replica, toucher: Toucher, refused: Refused) {
    if let Toucher::Here(ask) = toucher {
        replica.kv_answer(ask, Err(refused));
    }
}

fn renewed(sessions: Vec<i64>) -> Outcome {
    Outcome {
        sessions,
        ..Outcome::default()
    }
}
