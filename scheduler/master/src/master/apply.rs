//! Handles Raft's outputs: applies entries and snapshots, and routes outcomes and effects to the master's parts.

use bytes::Bytes;
use shoal_api::{Bug, FormatLevel, Index, RequestId, Term};
use shoal_ledger::{DecodeError, Entry, ModuleNumber};
use shoal_offers::Effect;
use shoal_quorum::{Applied, Output as Raft, RaftRole, Status};

use super::Master;
use crate::input::{Answer, Leadership, Output};
use crate::leader::Leader;
use crate::ledger::compat::level1;
use crate::ledger::events::{EntryEvents, Event, EventKind};
use crate::ledger::metadata::CharterChange;
use crate::ledger::refusal::Refused;
use crate::ledger::state::{AppliedCommand, Outcome, State};
use crate::peer::PeerMessage;
use crate::replication::proposals::Waiter;
use crate::sessions::submit_close;

impl Master {
    /// Handles Raft's outputs up to the next committed entry.
    pub(super) fn poll_raft(&mut self) {
        while self.replica.halted().is_none() && self.replica.quorum.next_applied().is_none() {
            let Some(output) = self.replica.quorum.poll_output() else {
                return;
            };
            self.on_raft_output(output);
        }
    }

    /// Applies the next committed entry, and handles the outputs that follow it. Returns false if there is none.
    pub(super) fn apply_next(&mut self) -> bool {
        if self.replica.halted().is_some() || self.replica.quorum.next_applied().is_none() {
            return false;
        }
        if let Some(output) = self.replica.quorum.poll_output() {
            self.on_raft_output(output);
        }
        self.poll_raft();
        true
    }

    fn on_raft_output(&mut self, output: Raft) {
        let replica = &mut self.replica;
        match output {
            Raft::Send { to, message } => replica.emit(Output::Send {
                to,
                message: PeerMessage::Raft(message),
            }),
            Raft::Persist { ticket, batch } => replica.emit(Output::Persist { ticket, batch }),
            Raft::SaveSnapshot(snapshot) => replica.emit(Output::SaveSnapshot(snapshot)),
            Raft::Compact { through } => replica.emit(Output::Compact(through)),
            Raft::Apply { index, kind, term } => self.entry(index, term, kind),
            Raft::Restore { index, chunks, .. } => self.restore(index, &chunks),
            Raft::Status(status) => self.status_changed(status),
            Raft::ReadReady { context, .. } => self.read_ready(context),
            Raft::ReadFailed { context } => self.read_failed(context),
            Raft::ProposalDropped { data, .. } => self.entry_dropped(&data),
            Raft::ChangeRefused { change, reason } => {
                self.autopilot.change_refused(replica, change, &reason)
            }
            Raft::TransferEnded(_) => self.transfer_ended(),
            Raft::WantSnapshot { .. } => self.compaction.take_snapshot(replica),
        }
    }

    fn entry(&mut self, index: Index, term: Term, kind: Applied) {
        match kind {
            Applied::Data(data) => self.apply(index, &data),
            Applied::Empty => {
                let what = EventKind::LeaderElected { term };
                self.emit_event(index, what);
            }
            Applied::Membership(membership) => {
                // Only the replacement of a voter enters a joint configuration.
                let begins = membership.is_joint() && !self.replica.status.membership.is_joint();
                if begins && self.leader.is_some() {
                    self.replica.stats.voters_replaced += 1;
                }
                let what = EventKind::QuorumChanged {
                    voters: membership.voters.clone(),
                    learners: membership.learners.clone(),
                };
                self.emit_event(index, what);
                self.replica.status.membership = membership;
                self.autopilot.membership_applied(&mut self.replica);
                self.replica
                    .emit(Output::Status(self.replica.status.clone()));
            }
        }
        self.replica.state.hash_changed();
        self.hashes.note(index, self.replica.state.hash());
    }

    fn apply(&mut self, index: Index, data: &Bytes) {
        let entry = match Entry::decode(data) {
            Ok(entry) => entry,
            Err(error) => return self.reject_entry(index, &error),
        };
        self.replica.stats.entries += 1;
        self.replica.stats.commands += entry.commands.len() as u64;
        self.replica
            .declines
            .entry_applied(self.replica.now, &entry.commands);
        self.compaction.add_entry(data);
        // An accept of one task emits two events. Reserving for them avoids repeated reallocation.
        let mut events = Vec::with_capacity(2 * entry.commands.len());
        let zxid = self.replica.state.kv.zxid();
        let mut commands = (0..).zip(entry.commands).peekable();
        while let Some((position, command)) = commands.next() {
            // The effects of each command are handled at once, while its rows are still in the cache.
            let (level, module) = (self.replica.state.level(), command.module);
            let following = commands.peek().map(|(_, command)| command);
            let state = &mut self.replica.state;
            let applied = state.apply_next((index, position), command, following, &mut events);
            if applied.undecodable {
                self.undecodable_committed(index, position, module);
                if self.replica.halted().is_some() {
                    return;
                }
            }
            self.report_level(level);
            self.command_applied(applied);
            self.replica.applied_at = self.replica.now;
        }
        if self.replica.state.kv.zxid() != zxid {
            self.kv.publish(&mut self.replica);
        }
        if !events.is_empty() {
            self.replica
                .emit(Output::Events(EntryEvents { index, events }));
        }
        if let Some(leader) = &mut self.leader {
            leader.queue.entry_applied();
        }
        if self.compaction.is_due(index, &self.replica.config.tuning) {
            self.compaction.take_snapshot(&mut self.replica);
        }
    }

    /// Stops at an entry that cannot be applied.
    fn reject_entry(&mut self, index: Index, error: &DecodeError) {
        let why = format!("entry {index} cannot be applied by this version: {error}");
        match error.needs_newer_build() {
            true => self.replica.halt_as_too_old(why),
            false => self.replica.halt(why),
        }
    }

    fn undecodable_committed(&mut self, index: Index, position: u32, module: ModuleNumber) {
        self.replica.stats.undecodable_committed += 1;
        if level1::skips_undecodable_commands(self.replica.state.level()) {
            self.replica.emit(Output::CommandSkipped { index, module });
        } else {
            let command = position as usize;
            self.reject_entry(index, &DecodeError::UnknownCommand { command, module });
        }
    }

    /// The one event of an entry that carries no commands.
    fn emit_event(&mut self, index: Index, what: EventKind) {
        let events = vec![Event { wall: None, what }];
        self.replica
            .emit(Output::Events(EntryEvents { index, events }));
    }

    fn command_applied(&mut self, command: AppliedCommand) {
        let (request, outcome) = (command.request, command.outcome);
        self.kv.changes.extend(command.kv);
        // The waiter first: SUBSCRIBED and the welcome precede what follows from them.
        if let Some(outcome) = &outcome {
            match self.replica.proposals.settle(request) {
                Some(outstanding) => self.settle(request, outstanding.waiter, outcome.clone()),
                None if self.replica.proposals.is_ours(request) => self.close_abandoned(outcome),
                None => {}
            }
        }
        if let Some(leader) = &mut self.leader {
            leader.queue.applied(request);
            if outcome.is_some() {
                leader.clients.applied(request, &command.encoded);
            }
        }
        match command.charter {
            CharterChange::Nothing => {}
            CharterChange::Founded
            | CharterChange::Masters
            | CharterChange::Restarted(_)
            | CharterChange::LifeBegan(_) => self.replica.publish_masters(),
            CharterChange::Ring => self.sessions.ring_changed(&mut self.replica),
        }
        for effect in command.effects {
            self.effect(effect);
        }
    }

    pub(super) fn settle(&mut self, request: RequestId, waiter: Waiter, outcome: Outcome) {
        let replica = &mut self.replica;
        match waiter {
            Waiter::Ask(ask) => {
                if !replica.config.bugs.has(Bug::AcknowledgeEarly) {
                    replica.answer(ask, answer_of(outcome));
                }
            }
            Waiter::Kv(ask) => match outcome {
                Outcome::Kv(outcome) => replica.kv_answer(ask, Ok(outcome.0)),
                _ => replica.kv_answer(ask, Err(Refused::Offers(shoal_offers::Refusal::Malformed))),
            },
            Waiter::Session(conn) => self.sessions.hello_applied(replica, conn, outcome),
            Waiter::Stream(conn) => self.frameworks.subscribe_applied(replica, conn, outcome),
            Waiter::Fact => {}
            Waiter::Decision(decision) => {
                if let Some(leader) = &mut self.leader {
                    leader.decision_applied(request, decision, &outcome);
                }
            }
        }
    }

    /// Closes a session or stream that was committed after its request had timed out, and so has no connection.
    fn close_abandoned(&mut self, outcome: &Outcome) {
        let replica = &mut self.replica;
        let Outcome::Offers(Ok(opened)) = outcome else {
            return;
        };
        if let shoal_offers::Outcome::Session { agent, epoch } = opened
            && !self.sessions.is_open(*agent, *epoch)
        {
            submit_close(replica, *agent, *epoch, None);
        }
        if let shoal_offers::Outcome::Subscribed { framework } = opened {
            self.frameworks.close_unconnected(replica, framework);
        }
    }

    fn effect(&mut self, effect: Effect) {
        let (replica, sessions) = (&mut self.replica, &mut self.sessions);
        if let Some(leader) = &mut self.leader {
            leader.follow(&effect, &replica.state, replica.now);
        }
        match effect {
            Effect::SessionChanged { agent } => sessions.session_changed(replica, agent),
            Effect::AgentRunsChanged { agent, tasks } => {
                sessions.command_agent(replica, agent, &tasks)
            }
            Effect::UpdateDurable {
                agent,
                task,
                sequence,
            } => {
                if let Some(conn) = sessions.conn_of(agent) {
                    replica.confirm_update(conn, task, sequence);
                }
            }
            Effect::Notice {
                framework,
                stream,
                holder,
                notice,
            } => {
                if holder == replica.config.node {
                    self.frameworks.notify(replica, &framework, stream, *notice);
                }
            }
            Effect::StreamEnded {
                framework,
                stream,
                holder,
            } => {
                if holder == replica.config.node {
                    self.frameworks.stream_ended(replica, &framework, stream);
                }
            }
            Effect::VolumeDestroyed { agent, terms } => {
                sessions.remove_volume(replica, agent, terms)
            }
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
        match State::read(chunks, self.replica.config.bugs) {
            Ok(state) => {
                let before = std::mem::replace(&mut self.replica.state, state).level();
                self.report_level(before);
                self.replica.applied_at = self.replica.now;
            }
            Err(error) => {
                let why = format!("the snapshot of index {index} cannot be read: {error}");
                match error.needs_newer_build() {
                    true => self.replica.halt_as_too_old(why),
                    false => self.replica.halt(why),
                }
                return;
            }
        }
        self.replica.emit(Output::EventsSkipped(index));
        if self.replica.state.kv.node_count() > 0 {
            self.kv.changes.push(shoal_kv::Change::Unknown);
            self.kv.publish(&mut self.replica);
        }
        self.compaction.reset(index);
        self.compaction.measure(chunks);
        if self.replica.state.may_be_unreadable_by_0_2() {
            // This master may roll back to that release, or send the snapshot to a master that runs it.
            self.compaction.force();
        }
        self.hashes.note(index, self.replica.state.hash());
        let waiting: Vec<_> = self.replica.proposals.waiting().collect();
        for request in waiting {
            if let Some(outcome) = self.replica.state.outcome_of(request)
                && let Some(outstanding) = self.replica.proposals.settle(request)
            {
                // The snapshot skipped the stream's first notices, so the framework must subscribe again.
                if let Waiter::Stream(conn) = outstanding.waiter {
                    self.frameworks.stream_closed(&mut self.replica, conn);
                    self.replica.emit(Output::StreamRefused {
                        conn,
                        refused: Refused::Unavailable,
                    });
                }
                self.settle(request, outstanding.waiter, outcome);
            }
        }
        self.replica.publish_masters();
        self.sessions.check_sessions(&mut self.replica);
        self.frameworks.check_streams(&mut self.replica);
    }

    fn status_changed(&mut self, status: Status) {
        let led = self.leader.is_some();
        let leads = status.role == RaftRole::Leader;
        let changed =
            self.replica.status.leader != status.leader || self.replica.status.term != status.term;
        self.replica.status = Leadership {
            leader: status.leader,
            term: status.term,
            leading: leads,
            membership: status.membership,
        };
        self.replica.note_leader();
        if led && (!leads || changed) {
            self.leader = None;
            for waiter in self.replica.proposals.end_leadership() {
                self.refuse(waiter, Refused::Unanswered);
            }
            self.autopilot.leadership_lost(&mut self.replica);
        }
        if leads && self.leader.is_none() {
            let rng = self.rng.child("allocator");
            self.leader = Some(Box::new(Leader::new(self.replica.now, rng)));
        }
        debug_assert_eq!(self.leader.is_some(), leads);
        if changed {
            self.replica.proposals.leader_changed();
        }
        self.replica
            .emit(Output::Status(self.replica.status.clone()));
    }

    /// Reports the level to the shell if it has risen above `before`.
    fn report_level(&mut self, before: FormatLevel) {
        let level = self.replica.state.level();
        if level > before {
            self.replica.emit(Output::LevelRaised(level));
        }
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
