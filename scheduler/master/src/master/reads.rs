//! Linearizable reads (Raft's ReadIndex), and queries to the leader's allocator.

use std::collections::BTreeMap;
use std::time::Duration;

use shoal_api::call::{FrameworkCall, ReconcileTask};
use shoal_api::session::{FileRead, LeaseRenewal, MasterMessage};
use shoal_api::{AgentId, Epoch, FrameworkId, Instant, RaftId, StreamId, TaskId};
use shoal_offers::allocator::Explanation;
use shoal_quorum::{Input as RaftInput, ReadId};

use super::Master;
use super::kv::{Toucher, kv_synced, refuse_touch};
use crate::input::{Answer, Ask, Conn};
use crate::ledger::refusal::Refused;
use crate::limits::ASKS;
use crate::peer::LedgerMessage;
use crate::replication::Replica;
use crate::replication::proposals::Waiter;
use crate::sessions::LaunchRead;

/// The timeout of a query to the leader. Ours.
const EXPLAINED_WITHIN: Duration = Duration::from_secs(5);

/// The action that runs once this replica has applied everything that was committed before the request.
#[derive(Debug)]
pub(crate) enum AfterRead {
    /// Return the state.
    Show(Ask),
    /// Validate a call again that this replica would have refused.
    Call(Ask, FrameworkCall),
    /// Answer a reconciliation.
    Reconcile(Ask, FrameworkId, StreamId, Vec<ReconcileTask>),
    /// Answer a reconciliation that another master received, on a stream that this one holds.
    ReconcileHere(FrameworkId, StreamId, Vec<ReconcileTask>),
    /// Look up a task's sandbox again.
    ReadFile(Ask, FileRead),
    /// Look up a task and kill it.
    Kill(Ask, FrameworkId, TaskId, Option<Duration>),
    /// Report the zxid of the coordination store.
    KvSync(Ask),
    /// As leader, renew sessions of the coordination store.
    KvTouch(Toucher, Vec<i64>),
    /// Answer an agent's request for leases.
    Leases(Conn, (AgentId, Epoch), LeaseRenewal),
    /// Launch job runs, unless the leader has moved them.
    Launch(LaunchRead),
}

/// Pending reads and queries.
///
/// # Invariants
/// - at most [`ASKS`] of each are pending.
#[derive(Debug, Default)]
pub(crate) struct Reads {
    number: u64,
    waiting: BTreeMap<ReadId, AfterRead>,
    /// The queries to the leader, with their deadlines.
    explanations: BTreeMap<u64, (Ask, Instant)>,
}

impl Reads {
    /// Completes a query with the leader's answer.
    pub(super) fn explained(
        &mut self,
        replica: &mut Replica,
        request: u64,
        explained: Option<Box<Explanation>>,
    ) {
        let Some((ask, _)) = self.explanations.remove(&request) else {
            return;
        };
        let answer = match explained {
            Some(explained) => Answer::Explained(explained),
            None => Answer::Refused(Refused::Unavailable),
        };
        replica.answer(ask, answer);
    }

    pub(super) fn expire_explanations(&mut self, replica: &mut Replica) {
        let all = self.explanations.iter();
        let late = all.filter(|(_, (_, by))| *by <= replica.now);
        for request in late.map(|(request, _)| *request).collect::<Vec<u64>>() {
            self.explained(replica, request, None);
        }
    }
}

impl Master {
    /// Runs an action after a linearizable read. Refuses it if too many are pending.
    pub(super) fn after_read(&mut self, then: AfterRead) {
        if self.reads.waiting.len() >= ASKS {
            self.refuse_read(then, Refused::Busy);
            return;
        }
        if self.replica.is_read_only() {
            self.run_after_read(then);
            return;
        }
        if let Some(refused) = self.replica.disk_refusal() {
            self.refuse_read(then, refused);
            return;
        }
        self.reads.number += 1;
        let context = ReadId(self.reads.number);
        self.reads.waiting.insert(context, then);
        self.replica.step_raft(RaftInput::Read { context });
    }

    pub(super) fn read_ready(&mut self, context: ReadId) {
        if let Some(then) = self.reads.waiting.remove(&context) {
            self.run_after_read(then);
        }
    }

    /// Starts all waiting reads again, so that a full disk answers them.
    pub(super) fn retry_reads(&mut self) {
        for then in std::mem::take(&mut self.reads.waiting).into_values() {
            self.after_read(then);
        }
    }

    pub(super) fn run_after_read(&mut self, then: AfterRead) {
        match then {
            AfterRead::Show(ask) => {
                let view = self.replica.view();
                self.replica.answer(ask, Answer::State(view));
            }
            AfterRead::KvSync(ask) => kv_synced(&mut self.replica, ask),
            AfterRead::Leases(conn, session, wanted) => self.grant_leases(conn, session, wanted),
            AfterRead::Launch(read) => self.sessions.launch_after_read(&mut self.replica, read),
            AfterRead::KvTouch(toucher, sessions) => self.touch(toucher, sessions),
            AfterRead::Call(ask, call) => self.call_after_read(ask, call),
            AfterRead::Reconcile(ask, framework, stream, tasks) => {
                self.reconcile_after_read(ask, framework, stream, tasks);
            }
            AfterRead::ReconcileHere(framework, stream, tasks) => {
                self.frameworks
                    .reconcile_here(&mut self.replica, &framework, stream, &tasks);
            }
            AfterRead::ReadFile(ask, read) => self.start_file_read(ask, read),
            AfterRead::Kill(ask, framework, task, grace) => {
                self.kill_task(ask, &framework, &task, grace);
            }
        }
    }

    fn grant_leases(&mut self, conn: Conn, session: (AgentId, Epoch), mut wanted: LeaseRenewal) {
        // A read-only replica answers reads without a majority.
        if !self.replica.is_read_only() && self.sessions.conn_of(session.0) == Some(conn) {
            (wanted.tasks).retain(|it| self.replica.state.grants_lease(session, it));
            self.replica
                .send_agent(conn, MasterMessage::LeasesGranted(wanted));
        }
    }

    pub(super) fn read_failed(&mut self, context: ReadId) {
        if let Some(then) = self.reads.waiting.remove(&context) {
            self.refuse_read(then, Refused::Unavailable);
        }
    }

    fn refuse_read(&mut self, then: AfterRead, refused: Refused) {
        let ask = match then {
            AfterRead::Show(ask)
            | AfterRead::Call(ask, _)
            | AfterRead::Reconcile(ask, ..)
            | AfterRead::ReadFile(ask, ..)
            | AfterRead::Kill(ask, ..) => ask,
            // The call is already acknowledged. The framework repeats it if no update arrives.
            AfterRead::ReconcileHere(..) => return,
            // The agent asks again, and then another master.
            AfterRead::Leases(..) => return,
            AfterRead::Launch(read) => return self.sessions.launch_read_failed(read),
            AfterRead::KvSync(ask) => return self.replica.kv_answer(ask, Err(refused)),
            AfterRead::KvTouch(toucher, _) => {
                return refuse_touch(&mut self.replica, toucher, refused);
            }
        };
        self.refuse(Waiter::Ask(ask), refused);
    }

    /// Explains a framework's offers. A follower asks the leader.
    pub(super) fn explain(&mut self, ask: Ask, framework: FrameworkId) {
        if let Some(explained) = self.explain_here(&framework) {
            self.replica
                .answer(ask, Answer::Explained(Box::new(explained)));
            return;
        }
        let own = self.replica.config.raft;
        let leader = self.replica.status.leader.filter(|leader| *leader != own);
        let Some(to) = leader.filter(|_| self.reads.explanations.len() < ASKS) else {
            self.replica.refuse(ask, Refused::Unavailable);
            return;
        };
        self.reads.number += 1;
        let request = self.reads.number;
        self.replica
            .send(to, LedgerMessage::Explain { request, framework });
        let by = self.replica.now + EXPLAINED_WITHIN;
        self.reads.explanations.insert(request, (ask, by));
    }

    fn explain_here(&mut self, framework: &FrameworkId) -> Option<Explanation> {
        let leader = self.leader.as_mut()?;
        let allocation = &mut leader.scheduler.allocation;
        allocation.explain(framework, self.replica.now, &self.replica.state)
    }

    /// Answers a follower's query.
    pub(super) fn explain_to(&mut self, to: RaftId, request: u64, framework: &FrameworkId) {
        let explained = self.explain_here(framework).map(Box::new);
        self.replica
            .send(to, LedgerMessage::Explained { request, explained });
    }
}
