//! Handles Raft's outputs: applies entries and snapshots, and routes outcomes and effects to the master's parts.

use bytes::Bytes;
use shoal_api::{Index, Plant, Term};
use shoal_ledger::{DecodeError, Entry, ModuleNumber};
use shoal_offers::{DisconnectCause, Effect};
use shoal_quorum::{Applied, Output as Raft, RaftRole, Status};

use super::Master;
use crate::input::{Answer, Leadership, Output};
use crate::leader::Lead;
use crate::ledger::compat::level1;
use crate::ledger::events::{EntryEvents, Event, What};
use crate::ledger::metadata::CharterChange;
use crate::ledger::refusal::Refused;
use crate::ledger::state::{AppliedCommand, Outcome, State};
use crate::peer::PeerMessage;
use crate::replication::proposals::{Outstanding, Waiter};

impl Master {
    /// Handles Raft's outputs up to the next committed entry.
    pub(crate) fn hear_quorum(&mut self) {
        while self.halted.is_none() && self.quorum.next_applied().is_none() {
            let Some(output) = self.quorum.poll_output() else {
                return;
            };
            self.quorum_says(output);
        }
    }

    /// Applies the next committed entry, and handles the outputs that follow it. Returns false if there is none.
    pub(crate) fn apply_next(&mut self) -> bool {
        if self.halted.is_some() || self.quorum.next_applied().is_none() {
            return false;
        }
        if let Some(output) = self.quorum.poll_output() {
            self.quorum_says(output);
        }
        self.hear_quorum();
        true
    }

    fn quorum_says(&mut self, output: Raft) {
        match output {
            Raft::Send { to, message } => {
                self.outputs.push_back(Output::Send {
                    to,
                    message: PeerMessage::Raft(message),
                });
            }
            Raft::Persist { ticket, batch } => {
                self.outputs.push_back(Output::Persist { ticket, batch });
            }
            Raft::SaveSnapshot(snapshot) => self.outputs.push_back(Output::SaveSnapshot(snapshot)),
            Raft::Compact { through } => self.outputs.push_back(Output::Compact(through)),
            Raft::Apply { index, kind, term } => self.entry(index, term, kind),
            Raft::Restore { index, chunks, .. } => self.restore(index, &chunks),
            Raft::Status(status) => self.status_changed(status),
            Raft::ReadReady { context, .. } => self.read_ready(context),
            Raft::ReadFailed { context } => self.read_failed(context),
            Raft::ProposalDropped { data, .. } => self.entry_dropped(&data),
            Raft::ChangeRefused { change, reason } => self.change_refused(change, &reason),
            Raft::TransferEnded(_) => self.transfer_ended(),
            Raft::WantSnapshot { .. } => self.take_image(),
        }
    }

    fn entry(&mut self, index: Index, term: Term, kind: Applied) {
        match kind {
            Applied::Data(data) => self.apply(index, &data),
            Applied::Empty => {
                let what = What::LeaderElected { term };
                self.tell_entry(index, what);
            }
            Applied::Membership(membership) => {
                // Only the replacement of a voter enters a joint configuration.
                let begins = membership.is_joint() && !self.status.membership.is_joint();
                if begins && self.lead.is_some() {
                    self.stats.voters_replaced += 1;
                }
                let what = What::QuorumChanged {
                    voters: membership.voters.clone(),
                    learners: membership.learners.clone(),
                };
                self.tell_entry(index, what);
                self.status.membership = membership;
                self.membership_applied();
                self.outputs.push_back(Output::Status(self.status.clone()));
            }
        }
        self.state.hash_changed();
        self.hashes.note(index, self.state.hash());
    }

    fn apply(&mut self, index: Index, data: &Bytes) {
        let entry = match Entry::decode(data) {
            Ok(entry) => entry,
            Err(error) => {
                self.reject_entry(index, &error);
                return;
            }
        };
        self.stats.entries += 1;
        self.stats.commands += entry.commands.len() as u64;
        self.lazy.hurry(self.now, &entry.commands);
        self.compaction.add_entry(data);
        // An accept of one task emits two events. Reserving for them avoids repeated reallocation.
        let mut events = Vec::with_capacity(2 * entry.commands.len());
        let zxid = self.state.kv.zxid();
        let mut commands = (0..).zip(entry.commands).peekable();
        while let Some((position, command)) = commands.next() {
            // The effects of each command are handled at once, while its rows are still in the cache.
            let (level, module) = (self.state.level(), command.module);
            let following = commands.peek().map(|(_, command)| command);
            let applied = self
                .state
                .apply_next((index, position), command, following, &mut events);
            if applied.undecodable {
                self.undecodable_committed(index, position, module);
                if self.halted.is_some() {
                    return;
                }
            }
            self.report_level(level);
            self.command_applied(applied);
            self.applied_at = self.now;
        }
        if self.state.kv.zxid() != zxid {
            self.publish_kv();
        }
        if !events.is_empty() {
            self.outputs
                .push_back(Output::Events(EntryEvents { index, events }));
        }
        if let Some(lead) = &mut self.lead {
            lead.queue.entry_applied();
        }
        if self.compaction.is_due(index, &self.config.tuning) {
            self.take_image();
        }
    }

    /// Stops at an entry that cannot be applied.
    fn reject_entry(&mut self, index: Index, error: &DecodeError) {
        let why = format!("entry {index} cannot be applied by this version: {error}");
        match error.needs_newer_build() {
            true => self.halt_as_too_old(why),
            false => self.halt(why),
        }
    }

    fn undecodable_committed(&mut self, index: Index, position: u32, module: ModuleNumber) {
        self.stats.undecodable_committed += 1;
        if level1::skips_undecodable_commands(self.state.level()) {
            self.outputs
                .push_back(Output::CommandSkipped { index, module });
        } else {
            let command = position as usize;
            self.reject_entry(index, &DecodeError::UnknownCommand { command, module });
        }
    }

    /// The one event of an entry that carries no commands.
    fn tell_entry(&mut self, index: Index, what: What) {
        let events = vec![Event { wall: None, what }];
        self.outputs
            .push_back(Output::Events(EntryEvents { index, events }));
    }

    fn command_applied(&mut self, command: AppliedCommand) {
        let AppliedCommand {
            request,
            outcome,
            encoded,
            effects,
            charter,
            mut kv,
            undecodable: _,
        } = command;
        self.kv.changes.append(&mut kv);
        // The waiter first: SUBSCRIBED and the welcome precede what follows from them.
        if let Some(outcome) = &outcome {
            match self.proposals.settle(request) {
                Some(outstanding) => self.settle(request, outstanding, outcome.clone()),
                None if self.proposals.is_ours(request) => self.end_unawaited(outcome),
                None => {}
            }
        }
        if let Some(lead) = &mut self.lead {
            lead.queue.applied(request);
            if outcome.is_some() {
                lead.guests.applied(request, &encoded);
            }
        }
        match charter {
            CharterChange::Nothing => {}
            CharterChange::Founded
            | CharterChange::Masters
            | CharterChange::Restarted(_)
            | CharterChange::LifeBegan(_) => self.share_book(),
            CharterChange::Ring => self.ring_changed(),
        }
        for effect in effects {
            self.effect(effect);
        }
    }

    pub(crate) fn settle(
        &mut self,
        request: shoal_api::RequestId,
        outstanding: Outstanding,
        outcome: Outcome,
    ) {
        match outstanding.waiter {
            Waiter::Ask(ask) => {
                if !self.config.plants.has(Plant::AcknowledgeEarly) {
                    self.answer(ask, answer_of(outcome));
                }
            }
            Waiter::Kv(ask) => match outcome {
                Outcome::Kv(outcome) => self.kv_answer(ask, Ok(outcome.0)),
                _ => self.kv_answer(ask, Err(Refused::Offers(shoal_offers::Refusal::Malformed))),
            },
            Waiter::Session(conn) => self.session_settled(conn, outcome),
            Waiter::Stream(conn) => self.stream_settled(conn, outcome),
            Waiter::Fact => {}
            Waiter::Decision(decision) => self.decision_settled(request, decision, &outcome),
        }
    }

    /// Closes a session or stream that was committed after its request had timed out, and so has no connection.
    fn end_unawaited(&mut self, outcome: &Outcome) {
        let Outcome::Offers(Ok(opened)) = outcome else {
            return;
        };
        if let shoal_offers::Outcome::Session { agent, epoch } = opened
            && self.sessions.of(*agent, *epoch).is_none()
        {
            self.submit_close(*agent, *epoch, None);
        }
        if let shoal_offers::Outcome::Subscribed { framework } = opened
            && let Some(row) = self.state.offers.framework(framework)
            && let Some((stream, holder)) = row.stream()
            && holder == self.config.node
            && self.streams.conn_of(framework, stream).is_none()
        {
            self.disconnect(framework.clone(), stream, DisconnectCause::StreamClosed);
        }
    }

    fn effect(&mut self, effect: Effect) {
        if let Some(lead) = &mut self.lead {
            lead.follow(&effect, &self.state, self.now);
        }
        match effect {
            Effect::SessionChanged { agent } => self.session_changed(agent),
            Effect::AgentRunsChanged { agent, tasks } => self.command_agent(agent, &tasks),
            Effect::UpdateDurable {
                agent,
                task,
                sequence,
            } => {
                self.update_durable(agent, task, sequence);
            }
            Effect::Notice {
                framework,
                stream,
                holder,
                notice,
            } => {
                if holder == self.config.node {
                    self.notify(&framework, stream, *notice);
                }
            }
            Effect::StreamEnded {
                framework,
                stream,
                holder,
            } => {
                if holder == self.config.node
                    && let Some(conn) = self.streams.conn_of(&framework, stream)
                {
                    self.close_stream(conn);
                }
            }
            Effect::VolumeDestroyed { agent, terms } => self.remove_volume(agent, terms),
            // Only the leader needs these.
            Effect::FrameworkChanged { .. }
            | Effect::FrameworkGone { .. }
            | Effect::AgentChanged { .. }
            | Effect::Refused { .. }
            | Effect::Hoarded { .. }
            | Effect::Revived { .. }
            | Effect::TaskChanged { .. }
            | Effect::AgentGone { .. }
            | Effect::AgentRoom { .. }
            | Effect::Operated(_)
            | Effect::GroupLaunched { .. }
            | Effect::RolesChanged
            | Effect::TaskGone { .. } => {}
        }
    }

    /// Installs a snapshot, and completes the pending commands whose outcomes it contains.
    fn restore(&mut self, index: Index, chunks: &[Bytes]) {
        match State::read(chunks, self.config.plants) {
            Ok(state) => {
                let before = std::mem::replace(&mut self.state, state).level();
                self.report_level(before);
                self.applied_at = self.now;
            }
            Err(error) => {
                let why = format!("the snapshot of index {index} cannot be read: {error}");
                match error.needs_newer_build() {
                    true => self.halt_as_too_old(why),
                    false => self.halt(why),
                }
                return;
            }
        }
        self.outputs.push_back(Output::EventsSkipped(index));
        if self.state.kv.node_count() > 0 {
            self.kv.changes.push(shoal_kv::Change::Unknown);
            self.publish_kv();
        }
        self.compaction.reset(index);
        self.compaction.measure(chunks);
        if self.state.may_be_unreadable_by_0_2() {
            // This master may roll back to that release, or send the snapshot to a master that runs it.
            self.compaction.force();
        }
        self.hashes.note(index, self.state.hash());
        let waiting: Vec<_> = self.proposals.waiting().collect();
        for request in waiting {
            if let Some(outcome) = self.state.outcome_of(request)
                && let Some(outstanding) = self.proposals.settle(request)
            {
                // The snapshot skipped the stream's first notices, so the framework must subscribe again.
                if let Waiter::Stream(conn) = outstanding.waiter {
                    self.stream_closed(conn);
                    self.outputs.push_back(Output::StreamRefused {
                        conn,
                        refused: Refused::Unavailable,
                    });
                }
                self.settle(request, outstanding, outcome);
            }
        }
        self.share_book();
        self.check_sessions();
        self.check_streams();
    }

    pub(crate) fn take_image(&mut self) {
        if self.imaging {
            return;
        }
        self.imaging = true;
        self.stats.images += 1;
        let index = self.quorum.applied();
        self.compaction.reset(index);
        let image = std::sync::Arc::new(self.state.clone());
        self.outputs
            .push_back(Output::TakeSnapshot { index, image });
    }

    /// Passes a serialized snapshot to Raft.
    pub(crate) fn image_ready(&mut self, index: Index, chunks: std::sync::Arc<[Bytes]>) {
        self.imaging = false;
        self.compaction.measure(&chunks);
        let taken = shoal_quorum::Input::SnapshotTaken { index, chunks };
        self.quorum.step(self.now, taken);
    }

    fn status_changed(&mut self, status: Status) {
        let led = self.lead.is_some();
        let leads = status.role == RaftRole::Leader;
        let changed = self.status.leader != status.leader || self.status.term != status.term;
        self.status = Leadership {
            leader: status.leader,
            term: status.term,
            leading: leads,
            membership: status.membership,
        };
        if status.leader.is_some() {
            self.leader_heard = self.now;
        }
        if led && (!leads || changed) {
            self.lead = None;
            for waiter in self.proposals.end_leadership() {
                self.refuse(waiter, Refused::Unanswered);
            }
            if let Some((_, ask)) = self.members.asked.take() {
                self.answer(ask, Answer::Refused(Refused::Unanswered));
            }
        }
        if leads && self.lead.is_none() {
            self.lead = Some(Box::new(Lead::new(self.now, self.dice.child("allocator"))));
        }
        if changed {
            self.proposals.leader_changed();
        }
        self.outputs.push_back(Output::Status(self.status.clone()));
    }
}

fn answer_of(outcome: Outcome) -> Answer {
    match outcome {
        Outcome::Offers(Ok(_)) | Outcome::Charter | Outcome::RunKilled(Ok(())) => Answer::Done,
        Outcome::Offers(Err(refusal)) => Answer::Refused(Refused::Offers(refusal)),
        Outcome::RunCreated(Ok(run)) => Answer::RunCreated(run),
        Outcome::RunCreated(Err(refusal)) | Outcome::RunKilled(Err(refusal)) => {
            Answer::Refused(Refused::Run(refusal))
        }
        Outcome::Deployed(Ok(Some(deployed))) => Answer::Deployed(deployed),
        Outcome::Deployed(Ok(None)) | Outcome::JobsChanged(Ok(())) => Answer::Done,
        Outcome::JobsChanged(Err(refusal)) => Answer::Refused(Refused::Job(refusal)),
        Outcome::Deployed(Err(refusal)) => Answer::Refused(Refused::Service(refusal)),
        Outcome::Batch(result) => result.map_or_else(Answer::Refused, Answer::Batch),
        Outcome::RecordsChanged(true) => Answer::Done,
        Outcome::RecordsChanged(false) => Answer::Refused(Refused::Conflict),
        Outcome::Kv(shoal_ledger::Proto(outcome)) => {
            let failure = outcome.verdicts.iter().find_map(|it| it.failure());
            match outcome.refusal().or(failure) {
                Some(error) => Answer::Refused(Refused::Kv(error.to_string().into())),
                None => Answer::Done,
            }
        }
        Outcome::SlotsTaken | Outcome::Malformed => {
            Answer::Refused(Refused::Offers(shoal_offers::Refusal::Malformed))
        }
    }
}
