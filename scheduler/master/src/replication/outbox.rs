//! The queue of outputs, which the shell takes in order.

use std::sync::Arc;

use shoal_api::notice::Notice;
use shoal_api::session::MasterMessage;
use shoal_api::{RaftId, TaskKey};

use super::Replica;
use crate::input::{Answer, Ask, Conn, Output};
use crate::ledger::refusal::Refused;
use crate::peer::{LedgerMessage, PeerMessage};

impl Replica {
    pub(crate) fn emit(&mut self, output: Output) {
        self.outputs.push_back(output);
    }

    pub(crate) fn pop_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    pub(crate) fn has_output(&self) -> bool {
        !self.outputs.is_empty()
    }

    pub(crate) fn send(&mut self, to: RaftId, message: LedgerMessage) {
        let message = PeerMessage::Ledger(message);
        self.emit(Output::Send { to, message });
    }

    pub(crate) fn send_notice(&mut self, conn: Conn, notice: Notice) {
        self.stats.notices += 1;
        self.emit(Output::ToStream { conn, notice });
    }

    pub(crate) fn kv_answer(&mut self, ask: Ask, answer: Result<shoal_kv::Outcome, Refused>) {
        self.emit(Output::KvAnswer { ask, answer });
    }

    pub(crate) fn refuse(&mut self, ask: Ask, refused: Refused) {
        self.answer(ask, Answer::Refused(refused));
    }

    pub(crate) fn answer(&mut self, ask: Ask, answer: Answer) {
        self.emit(Output::Answer { ask, answer });
    }

    pub(crate) fn refuse_follower(&mut self, ask: Ask) {
        let leader = self
            .status
            .leader
            .and_then(|raft| self.state.charter.master(raft));
        let refused = match leader {
            Some(info) => {
                let why = format!(
                    "only the leader can do that; it is {} at {}",
                    info.name, info.http
                );
                Refused::Quorum(Arc::from(why))
            }
            None => Refused::Unavailable,
        };
        self.refuse(ask, refused);
    }

    pub(crate) fn send_agent(&mut self, conn: Conn, message: MasterMessage) {
        self.emit(Output::ToAgent { conn, message });
    }

    /// Confirms to an agent that a status update is committed.
    pub(crate) fn confirm_update(&mut self, conn: Conn, task: TaskKey, sequence: u64) {
        // A confirmation covers all earlier updates of its task.
        if let Some(Output::ToAgent { conn: to, message }) = self.outputs.back_mut()
            && let MasterMessage::UpdateDurable {
                task: last,
                sequence: highest,
            } = message
            && (*to, &*last) == (conn, &task)
        {
            *highest = sequence.max(*highest);
            return;
        }
        self.send_agent(conn, MasterMessage::UpdateDurable { task, sequence });
    }
}
