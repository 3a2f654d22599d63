//! Validates and translates messages from peers, and passes them to Raft.

use raft::StateRole;
use raft::eraftpb::{Message as RaftMessage, MessageType};
use shoal_api::RaftId;

use super::Quorum;
use crate::limits;
use crate::message::{Body, Message, RaftFrame};
use crate::wire::{self, LocalState};

impl Quorum {
    pub(super) fn receive(&mut self, from: RaftId, message: Message) {
        let own = self.config.id;
        let is_misaddressed = from == own || from == RaftId(0) || message.to != own.0;
        if is_misaddressed || self.status.membership.removed.contains(&from) {
            self.stats.refused += 1;
            return;
        }
        let taken = match message.body {
            Some(Body::Raft(frame)) => self.receive_raft(from, frame),
            Some(Body::Piece(piece)) => self.receive_piece(from, &piece),
            Some(Body::Received(answer)) => self.receive_answer(from, &answer),
            None => false,
        };
        if taken {
            self.stats.received += 1;
        } else {
            self.stats.refused += 1;
        }
    }

    pub(super) fn local_state(&self) -> LocalState {
        let raft = &self.raw.raft;
        LocalState {
            term: raft.term,
            committed: raft.raft_log.committed,
            last: raft.raft_log.last_index(),
            leads: raft.state == StateRole::Leader,
        }
    }

    fn receive_raft(&mut self, from: RaftId, frame: RaftFrame) -> bool {
        let Some(message) = wire::message(from, self.config.id, frame) else {
            return false;
        };
        // Raft must not campaign while it cannot read its own log.
        let untimely = message.msg_type == MessageType::MsgTimeoutNow && !self.may_campaign();
        // Responses pile up while the disk is stalled. Dropping a message is safe: peers resend.
        let stalled = self.persistence.in_flight() >= limits::BATCHES_IN_FLIGHT
            && self.raw.raft.msgs.len() >= limits::MESSAGES_HELD;
        if untimely || stalled || !wire::check(&message, self.local_state()) {
            return false;
        }
        let (kind, term) = (message.msg_type, message.term);
        let taken = self.step_raft(message);
        if taken && term == self.raw.raft.term {
            self.confirm(from, kind);
        }
        taken
    }

    /// Steps Raft with a message. If the term or vote changes, postpones this replica's early
    /// election attempts.
    pub(super) fn step_raft(&mut self, message: RaftMessage) -> bool {
        let before = (self.raw.raft.term, self.raw.raft.vote);
        let taken = self.raw.step(message).is_ok();
        if before != (self.raw.raft.term, self.raw.raft.vote) {
            self.hint = self.hint.map(|hint| hint.yielded(self.now));
        }
        taken
    }

    /// Records a message as proof that the leader or a follower is alive.
    fn confirm(&mut self, from: RaftId, kind: MessageType) {
        let from_leader = kind == MessageType::MsgAppend || kind == MessageType::MsgHeartbeat;
        let answer =
            kind == MessageType::MsgAppendResponse || kind == MessageType::MsgHeartbeatResponse;
        if from_leader && self.leader() == Some(from) {
            self.confirmed = Some(self.now);
        } else if answer && self.is_leader() {
            if self.status.membership.contains(from) {
                self.heard.insert(from, self.now);
            }
            self.confirm_leader();
        }
    }
}
