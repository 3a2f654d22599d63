//! Turns each client request into a command, a read or an input to Raft.

use std::sync::Arc;
use std::time::Duration;

use shoal_api::call::{Call, FrameworkCall, ReconcileTask};
use shoal_api::executor::Dismissal;
use shoal_api::session::FileRead;
use shoal_api::{AgentId, FrameworkId, Plant, RaftId, StreamId, TaskId, TaskKey, Term};
use shoal_builtin::RunsCommand;
use shoal_offers::{MaintenanceCommand, OffersCommand, Refusal, RemovalCause};
use shoal_quorum::{MembershipChange, RaftRole};

use super::Master;
use super::reads::Then;
use crate::input::{Answer, Ask, Output, Request};
use crate::ledger::built_in::{is_built_in_at, jobs_framework};
use crate::ledger::compat::launch_level::reject_undecodable;
use crate::ledger::refusal::Refused;
use crate::ledger::state::LedgerCommand;
use crate::peer::{LedgerMessage, PeerMessage, Via};
use crate::replication::declines::Decline;
use crate::replication::proposals::Waiter;
use crate::sessions::files::FileAsker;

impl Master {
    pub(crate) fn request(&mut self, ask: Ask, request: Request) {
        match request {
            Request::Call(call) => self.call(ask, call),
            Request::Read => self.when_certain(Then::Show(ask)),
            Request::ReadStale => self.answer(ask, Answer::State(self.view())),
            Request::CreateRun(spec) => match spec.check() {
                Ok(()) => self.founded(ask, LedgerCommand::Runs(RunsCommand::Create(spec))),
                Err(refusal) => self.answer(ask, Answer::Refused(Refused::Run(refusal))),
            },
            Request::CreateRunWith(spec, secrets, demands) => {
                let command = RunsCommand::create_with(spec, secrets, demands);
                self.founded(ask, LedgerCommand::Runs(command));
            }
            Request::ChangeServices(command) => self.founded(ask, LedgerCommand::Services(command)),
            Request::ChangeJobs(command) => self.founded(ask, LedgerCommand::Jobs(command)),
            Request::Batch(steps) => self.founded(ask, LedgerCommand::Batch(steps)),
            Request::KillRun(run) => {
                let command = LedgerCommand::Runs(RunsCommand::Kill(run));
                self.submit(command, Waiter::Ask(ask));
            }
            Request::KillTask {
                framework,
                task,
                grace,
            } => self.when_certain(Then::Kill(ask, framework, task, grace)),
            Request::RemoveFramework(framework) => self.remove_framework(ask, framework),
            Request::OperateAgent {
                agent,
                change,
                principal,
            } => {
                let command = OffersCommand::AgentOperated {
                    agent,
                    change,
                    principal,
                };
                self.submit(LedgerCommand::Offers(command), Waiter::Ask(ask));
            }
            Request::Explain(framework) => self.explain(ask, framework),
            Request::UpdateWeights(weights) => {
                self.order(ask, OffersCommand::WeightsUpdated { weights });
            }
            Request::OrderAgent(order) => self.order(ask, OffersCommand::AgentOrdered(order)),
            Request::Drain(command) => self.founded(ask, LedgerCommand::Drains(command)),
            Request::ChangeRecords(writes) => self.founded(ask, LedgerCommand::Records(writes)),
            Request::ChangeQuotas(change) => self.order(ask, OffersCommand::QuotasChanged(change)),
            Request::Maintain(order) => {
                let command = MaintenanceCommand::Ordered(order);
                self.order(ask, OffersCommand::Maintenance(command));
            }
            Request::ReadFile {
                framework,
                task,
                file,
                offset,
                length,
            } => self.read_file(ask, framework, task, file, offset, length),
            Request::OpenTunnel { agent, tunnel } => {
                self.open_tunnel(agent, tunnel);
                self.answer(ask, Answer::Done);
            }
            Request::TransferLeadership(to) => self.transfer(ask, to),
            Request::RemoveMaster(id) => self.change_quorum(ask, MembershipChange::Remove { id }),
            Request::PromoteMaster(id) => self.change_quorum(ask, MembershipChange::Promote { id }),
            Request::FinalizeUpgrade => self.finalize_upgrade(ask),
            Request::WriteKv(write) => self.write_kv(ask, *write),
            Request::Fenced(term, request) => self.fenced(ask, term, *request),
        }
    }

    fn fenced(&mut self, ask: Ask, term: Term, request: Request) {
        if !self.status.leading || self.status.term != term || self.proposals.has_overdue() {
            return self.answer(ask, Answer::Refused(Refused::Unavailable));
        }
        // A kill normally waits for a read, and its command would then escape the fence.
        if let Request::KillTask {
            framework,
            task,
            grace,
        } = request
        {
            self.kill_again(ask, &framework, &task, grace);
        } else {
            self.request(ask, request);
        }
        self.proposals.fence(ask);
    }

    /// Submits a command that needs a bootstrapped cluster, such as one for a built-in framework.
    fn founded(&mut self, ask: Ask, command: LedgerCommand) {
        match self.state.charter.identity() {
            Some(_) => self.submit(command, Waiter::Ask(ask)),
            None => self.answer(ask, Answer::Refused(Refused::Unavailable)),
        }
    }

    /// Submits a command of the offers module. The answer follows its commit.
    fn order(&mut self, ask: Ask, command: OffersCommand) {
        self.submit(LedgerCommand::Offers(command), Waiter::Ask(ask));
    }

    fn call(&mut self, ask: Ask, call: FrameworkCall) {
        // The stream ids of built-in frameworks are predictable, so they authorize no caller.
        if is_built_in_at(self.state.level(), &call.framework) {
            let refusal = Refused::Offers(Refusal::UnknownFramework);
            self.answer(ask, Answer::Refused(refusal));
            return;
        }
        match self.check_call(&call) {
            Ok(()) => self.submit_call(ask, call),
            // This replica may lag. A linearizable read costs a round trip, but no write.
            Err(_) => self.when_certain(Then::Call(ask, call)),
        }
    }

    /// Validates a call after a linearizable read, so a refusal is final.
    pub(crate) fn call_again(&mut self, ask: Ask, call: FrameworkCall) {
        match self.check_call(&call) {
            Ok(()) => self.submit_call(ask, call),
            Err(refusal) => self.answer(ask, Answer::Refused(Refused::Offers(refusal))),
        }
    }

    /// Whether a call came on the stream of its framework, as far as this replica knows.
    fn check_call(&self, call: &FrameworkCall) -> Result<(), Refusal> {
        let offers = &self.state.offers;
        offers
            .check_stream(&call.framework, call.stream)
            .map(|_| ())
    }

    fn submit_call(&mut self, ask: Ask, call: FrameworkCall) {
        let (framework, stream, mut call) = (call.framework, call.stream, call.call);
        self.resolve_aliases(&framework, stream, &mut call);
        let command = match call {
            Call::Teardown => {
                let cause = RemovalCause::Teardown { stream };
                OffersCommand::FrameworkRemoved { framework, cause }
            }
            Call::Accept {
                offers,
                launches,
                filters,
            } => OffersCommand::Accepted {
                framework,
                stream,
                offers,
                launches: reject_undecodable(&self.state, launches),
                filters,
                claim: None,
            },
            Call::Decline { offers, filters } => {
                let decline = Decline {
                    framework,
                    stream,
                    offers,
                    filters,
                };
                return self.decline(ask, decline);
            }
            Call::Kill { task, agent, grace } => OffersCommand::Kill {
                framework,
                stream: Some(stream),
                task,
                agent,
                grace,
            },
            Call::Acknowledge {
                agent,
                task,
                update,
            } => OffersCommand::Acknowledged {
                framework,
                stream,
                agent,
                task,
                update,
            },
            call @ (Call::Revive(_)
            | Call::Suppress(_)
            | Call::Operate { .. }
            | Call::AcknowledgeOperation { .. }
            | Call::ReconcileOperations(_)
            | Call::AnswerInverse { .. }
            | Call::Shutdown { .. }
            | Call::Update(_)) => command_of(framework, stream, call),
            Call::Words(agent, said) => {
                self.say_to_executor(Via::Here, agent, said.by(framework));
                self.answer(ask, Answer::Done);
                return;
            }
            Call::Reconcile(tasks) => {
                return self.reconcile(ask, framework, stream, tasks);
            }
        };
        self.submit(LedgerCommand::Offers(command), Waiter::Ask(ask));
    }

    fn reconcile(
        &mut self,
        ask: Ask,
        framework: FrameworkId,
        stream: StreamId,
        tasks: Vec<ReconcileTask>,
    ) {
        if self.config.plants.has(Plant::ReconcileStale) {
            self.reconcile_certain(ask, framework, stream, tasks);
        } else {
            self.when_certain(Then::Reconcile(ask, framework, stream, tasks));
        }
    }

    fn decline(&mut self, ask: Ask, decline: Decline) {
        let conn = self.streams.conn_of(&decline.framework, decline.stream);
        if conn.is_some() && !self.lazy.is_full() {
            // If this master fails first, its stream closes, which returns the offers too.
            self.decline_lazily(decline);
            self.answer(ask, Answer::Done);
            return;
        }
        self.order(ask, decline.into_command());
    }

    pub(crate) fn reconcile_certain(
        &mut self,
        ask: Ask,
        framework: FrameworkId,
        stream: StreamId,
        tasks: Vec<ReconcileTask>,
    ) {
        let holder = match self.state.offers.check_stream(&framework, stream) {
            Ok(row) => row.stream().map(|(_, holder)| holder),
            Err(refusal) => {
                self.answer(ask, Answer::Refused(Refused::Offers(refusal)));
                return;
            }
        };
        self.answer(ask, Answer::Done);
        match holder {
            Some(node) if node == self.config.node => {
                self.reconcile_here(&framework, stream, &tasks);
            }
            Some(node) => {
                let Some(to) = self.state.charter.master_on(node).map(|info| info.raft) else {
                    return;
                };
                let message = LedgerMessage::Reconcile {
                    framework,
                    stream,
                    tasks,
                };
                let message = PeerMessage::Ledger(message);
                self.outputs.push_back(Output::Send { to, message });
            }
            None => {}
        }
    }

    pub(crate) fn kill_again(
        &mut self,
        ask: Ask,
        framework: &FrameworkId,
        task: &TaskId,
        grace: Option<Duration>,
    ) {
        if self.state.offers.find_task(framework, task).is_none() {
            let refused = match self.whereabouts(framework, task) {
                Some(_) => Refused::TaskEnded(task.clone()),
                None => Refused::NoSuchTask(task.clone()),
            };
            self.answer(ask, Answer::Refused(refused));
            return;
        }
        let command = OffersCommand::Kill {
            framework: framework.clone(),
            stream: None,
            task: Arc::from(task.as_str()),
            agent: None,
            grace,
        };
        self.submit(LedgerCommand::Offers(command), Waiter::Ask(ask));
    }

    fn remove_framework(&mut self, ask: Ask, framework: FrameworkId) {
        if is_built_in_at(self.state.level(), &framework) {
            let why = "the built-in framework cannot be removed";
            let refusal = Refusal::InvalidFramework(Arc::from(why));
            self.answer(ask, Answer::Refused(Refused::Offers(refusal)));
            return;
        }
        let cause = RemovalCause::Operator;
        let command = OffersCommand::FrameworkRemoved { framework, cause };
        self.submit(LedgerCommand::Offers(command), Waiter::Ask(ask));
    }

    fn read_file(
        &mut self,
        ask: Ask,
        framework: FrameworkId,
        task: TaskId,
        file: Arc<str>,
        offset: u64,
        length: u32,
    ) {
        let is_known = self.whereabouts(&framework, &task).is_some();
        let task = TaskKey {
            framework,
            task,
            launch: shoal_api::LaunchIndex(0),
        };
        let read = FileRead {
            request: 0,
            task,
            file,
            offset,
            length,
        };
        match is_known {
            true => self.read_file_again(ask, read),
            false => self.when_certain(Then::ReadFile(ask, read)),
        }
    }

    /// Points a read to the sandbox of its task, and starts it.
    pub(crate) fn read_file_again(&mut self, ask: Ask, mut read: FileRead) {
        let task = &read.task.task;
        match self.whereabouts(&read.task.framework, task) {
            Some((agent, key)) => {
                read.task = key;
                self.fetch_file(FileAsker::Ask(ask), agent, read);
            }
            None => self.answer(ask, Answer::Refused(Refused::NoSuchTask(task.clone()))),
        }
    }

    /// The agent of a task, and the task whose sandbox has its files. A reused id refers to its newest launch.
    fn whereabouts(&self, framework: &FrameworkId, task: &TaskId) -> Option<(AgentId, TaskKey)> {
        let offers = &self.state.offers;
        if let Some(found) = offers.find_task(framework, task) {
            let assignment = &found.row.assignment;
            return Some((assignment.agent, assignment.process()));
        }
        let own = Some(task).filter(|_| *framework == jobs_framework());
        if let Some((agent, launch)) = own.and_then(|task| self.state.jobs.whereabouts(task)) {
            // The agent started this run without a master.
            let key = TaskKey {
                framework: framework.clone(),
                task: task.clone(),
                launch,
            };
            return Some((agent, key));
        }
        let ended = offers.completed_tasks().rev().find(|ended| {
            ended.assignment.key.framework == *framework && ended.assignment.key.task == *task
        })?;
        Some((ended.assignment.agent, ended.assignment.process()))
    }

    fn transfer(&mut self, ask: Ask, to: Option<RaftId>) {
        if self.quorum.status().role != RaftRole::Leader {
            self.refuse_follower(ask);
            return;
        }
        if let Some(to) = to.filter(|to| !self.status.membership.votes(*to)) {
            let why = Arc::from(format!("{to} is not a voter of this quorum"));
            self.answer(ask, Answer::Refused(Refused::Quorum(why)));
            return;
        }
        self.quorum
            .step(self.now, shoal_quorum::Input::Transfer { to });
        self.answer(ask, Answer::Done);
    }

    fn change_quorum(&mut self, ask: Ask, change: MembershipChange) {
        if self.quorum.status().role != RaftRole::Leader {
            self.refuse_follower(ask);
            return;
        }
        if let Some((_, earlier)) = self.members.asked.replace((change, ask)) {
            let why = Arc::from("another change was requested before this one was confirmed");
            self.answer(earlier, Answer::Refused(Refused::Quorum(why)));
        }
        self.quorum
            .step(self.now, shoal_quorum::Input::Change(change));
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
        self.answer(ask, Answer::Refused(refused));
    }
}

fn command_of(framework: FrameworkId, stream: StreamId, call: Call) -> OffersCommand {
    match call {
        Call::Operate {
            offers,
            steps,
            filters,
        } => OffersCommand::Operated {
            framework,
            stream,
            offers,
            steps,
            filters,
            claim: None,
        },
        Call::AcknowledgeOperation { operation, update } => OffersCommand::OperationAcknowledged {
            framework,
            stream,
            operation,
            update,
        },
        Call::ReconcileOperations(operations) => OffersCommand::OperationsReconciled {
            framework,
            stream,
            operations,
        },
        Call::AnswerInverse {
            offers,
            answer,
            filters,
        } => OffersCommand::Maintenance(MaintenanceCommand::Answered {
            framework,
            stream,
            offers,
            answer,
            filters,
        }),
        Call::Shutdown { agent, executor } => OffersCommand::Dismissed(Dismissal {
            framework,
            stream,
            agent,
            executor,
        }),
        Call::Update(update) => OffersCommand::FrameworkUpdated {
            framework,
            stream,
            update,
        },
        Call::Revive(roles) => OffersCommand::Revived {
            framework,
            stream,
            roles,
        },
        Call::Suppress(roles) => OffersCommand::Suppressed {
            framework,
            stream,
            roles,
        },
        Call::Teardown
        | Call::Accept { .. }
        | Call::Decline { .. }
        | Call::Kill { .. }
        | Call::Acknowledge { .. }
        | Call::Words(..)
        | Call::Reconcile(_) => unreachable!("no such call"),
    }
}
