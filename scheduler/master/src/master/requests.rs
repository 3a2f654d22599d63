//! Turns each client request into a command, a read or an input to Raft.

use std::sync::Arc;
use std::time::Duration;

use shoal_api::call::{Call, FrameworkCall, ReconcileTask};
use shoal_api::executor::Dismissal;
use shoal_api::session::FileRead;
use shoal_api::{AgentId, Bug, FormatLevel, FrameworkId, StreamId, TaskId, TaskKey, Term};
use shoal_builtin::RunsCommand;
use shoal_kv::Action;
use shoal_offers::{MaintenanceCommand, OffersCommand, Refusal, RemovalCause};
use shoal_quorum::MembershipChange;

use super::Master;
use super::reads::AfterRead;
use crate::input::{Answer, Ask, Request};
use crate::ledger::built_in::{is_built_in_at, jobs_framework};
use crate::ledger::compat::launch_level::reject_undecodable;
use crate::ledger::refusal::Refused;
use crate::ledger::state::{LedgerCommand, State};
use crate::peer::{LedgerMessage, Via};
use crate::replication::autopilot::transfer;
use crate::replication::declines::Decline;
use crate::replication::proposals::Waiter;
use crate::replication::upgrade::may_raise;
use crate::sessions::files::Requester;

impl Master {
    pub(super) fn request(&mut self, ask: Ask, request: Request) {
        let replica = &mut self.replica;
        match request {
            Request::Call(call) => self.call(ask, call),
            Request::Read => self.after_read(AfterRead::Show(ask)),
            Request::ReadStale => self.run_after_read(AfterRead::Show(ask)),
            Request::CreateRun(spec) => match spec.check() {
                Ok(()) => self.write(ask, LedgerCommand::Runs(RunsCommand::Create(spec))),
                Err(refusal) => replica.refuse(ask, Refused::Run(refusal)),
            },
            Request::CreateRunWith(spec, secrets, demands) => {
                let command = RunsCommand::create_with(spec, secrets, demands);
                self.write(ask, LedgerCommand::Runs(command));
            }
            Request::ChangeServices(command) => self.write(ask, LedgerCommand::Services(command)),
            Request::ChangeJobs(command) => self.write(ask, LedgerCommand::Jobs(command)),
            Request::Batch(steps) => self.write(ask, LedgerCommand::Batch(steps)),
            Request::KillRun(run) => {
                let command = LedgerCommand::Runs(RunsCommand::Kill(run));
                self.submit(command, Waiter::Ask(ask));
            }
            Request::KillTask {
                framework,
                task,
                grace,
            } => self.after_read(AfterRead::Kill(ask, framework, task, grace)),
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
                self.order(ask, command);
            }
            Request::Explain(framework) => self.explain(ask, framework),
            Request::UpdateWeights(weights) => {
                self.order(ask, OffersCommand::WeightsUpdated { weights });
            }
            Request::OrderAgent(order) => self.order(ask, OffersCommand::AgentOrdered(order)),
            Request::Drain(command) => self.write(ask, LedgerCommand::Drains(command)),
            Request::ChangeRecords(writes) => self.write(ask, LedgerCommand::Records(writes)),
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
                self.sessions.open_tunnel(replica, Via::Here, agent, tunnel);
                replica.answer(ask, Answer::Done);
            }
            Request::TransferLeadership(to) => transfer(replica, ask, to),
            Request::RemoveMaster(id) => self.change_quorum(ask, MembershipChange::Remove { id }),
            Request::PromoteMaster(id) => self.change_quorum(ask, MembershipChange::Promote { id }),
            Request::FinalizeUpgrade => self.finalize_upgrade(ask),
            Request::WriteKv(it) => self.submit_kv(Waiter::Ask(ask), Action::Write(*it), true),
            Request::Fenced(term, request) => self.fenced(ask, term, *request),
        }
    }

    fn change_quorum(&mut self, ask: Ask, change: MembershipChange) {
        self.autopilot.change_quorum(&mut self.replica, ask, change);
    }

    fn fenced(&mut self, ask: Ask, term: Term, request: Request) {
        if !self.replica.status.leading
            || self.replica.status.term != term
            || self.replica.proposals.has_overdue()
        {
            return self.replica.refuse(ask, Refused::Unavailable);
        }
        // A kill normally waits for a read, and its command would then escape the fence.
        if let Request::KillTask {
            framework,
            task,
            grace,
        } = request
        {
            self.kill_task(ask, &framework, &task, grace);
        } else {
            self.request(ask, request);
        }
        self.replica.proposals.fence(ask);
    }

    /// Submits a command that needs a bootstrapped cluster, such as one for a built-in framework.
    fn write(&mut self, ask: Ask, command: LedgerCommand) {
        match self.replica.state.charter.identity() {
            Some(_) => self.submit(command, Waiter::Ask(ask)),
            None => self.replica.refuse(ask, Refused::Unavailable),
        }
    }

    /// Submits a command of the offers module. The answer follows its commit.
    fn order(&mut self, ask: Ask, command: OffersCommand) {
        self.submit(LedgerCommand::Offers(command), Waiter::Ask(ask));
    }

    fn call(&mut self, ask: Ask, call: FrameworkCall) {
        // The stream ids of built-in frameworks are predictable, so they authorize no caller.
        if is_built_in_at(self.replica.state.level(), &call.framework) {
            let refusal = Refused::Offers(Refusal::UnknownFramework);
            self.replica.refuse(ask, refusal);
            return;
        }
        match check_call(&self.replica.state, &call) {
            Ok(()) => self.submit_call(ask, call),
            // This replica may lag. A linearizable read costs a round trip, but no write.
            Err(_) => self.after_read(AfterRead::Call(ask, call)),
        }
    }

    /// Validates a call after a linearizable read, so a refusal is final.
    pub(super) fn call_after_read(&mut self, ask: Ask, call: FrameworkCall) {
        match check_call(&self.replica.state, &call) {
            Ok(()) => self.submit_call(ask, call),
            Err(refusal) => self.replica.refuse(ask, Refused::Offers(refusal)),
        }
    }

    fn submit_call(&mut self, ask: Ask, call: FrameworkCall) {
        let (framework, stream, mut call) = (call.framework, call.stream, call.call);
        self.frameworks
            .resolve_aliases(&framework, stream, &mut call);
        reject_undecodable(&self.replica.state, &mut call);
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
                launches,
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
                self.sessions
                    .relay(&mut self.replica, Via::Here, agent, said.by(framework));
                self.replica.answer(ask, Answer::Done);
                return;
            }
            Call::Reconcile(tasks) => {
                return self.reconcile(ask, framework, stream, tasks);
            }
        };
        self.order(ask, command);
    }

    fn reconcile(
        &mut self,
        ask: Ask,
        framework: FrameworkId,
        stream: StreamId,
        tasks: Vec<ReconcileTask>,
    ) {
        if self.replica.config.bugs.has(Bug::ReconcileStale) {
            self.reconcile_after_read(ask, framework, stream, tasks);
        } else {
            self.after_read(AfterRead::Reconcile(ask, framework, stream, tasks));
        }
    }

    fn decline(&mut self, ask: Ask, decline: Decline) {
        let is_held = self.frameworks.holds(&decline.framework, decline.stream);
        if is_held && !self.replica.declines.is_full() {
            // If this master fails first, its stream closes, which returns the offers too.
            self.replica.defer_decline(decline);
            self.replica.answer(ask, Answer::Done);
            return;
        }
        self.order(ask, decline.into_command());
    }

    pub(super) fn reconcile_after_read(
        &mut self,
        ask: Ask,
        framework: FrameworkId,
        stream: StreamId,
        tasks: Vec<ReconcileTask>,
    ) {
        let replica = &mut self.replica;
        let holder = match replica.state.offers.check_stream(&framework, stream) {
            Ok(row) => row.stream().map(|(_, holder)| holder),
            Err(refusal) => {
                replica.refuse(ask, Refused::Offers(refusal));
                return;
            }
        };
        replica.answer(ask, Answer::Done);
        match holder {
            Some(node) if node == replica.config.node => {
                self.frameworks
                    .reconcile_here(replica, &framework, stream, &tasks);
            }
            Some(node) => {
                let Some(holder) = replica.state.charter.master_on(node) else {
                    return;
                };
                let message = LedgerMessage::Reconcile {
                    framework,
                    stream,
                    tasks,
                };
                replica.send(holder.raft, message);
            }
            None => {}
        }
    }

    pub(super) fn kill_task(
        &mut self,
        ask: Ask,
        framework: &FrameworkId,
        task: &TaskId,
        grace: Option<Duration>,
    ) {
        if self
            .replica
            .state
            .offers
            .find_task(framework, task)
            .is_none()
        {
            let refused = match locate_task(&self.replica.state, framework, task) {
                Some(_) => Refused::TaskEnded(task.clone()),
                None => Refused::NoSuchTask(task.clone()),
            };
            self.replica.refuse(ask, refused);
            return;
        }
        let command = OffersCommand::Kill {
            framework: framework.clone(),
            stream: None,
            task: Arc::from(task.as_str()),
            agent: None,
            grace,
        };
        self.order(ask, command);
    }

    fn remove_framework(&mut self, ask: Ask, framework: FrameworkId) {
        if is_built_in_at(self.replica.state.level(), &framework) {
            let why = "the built-in framework cannot be removed";
            let refusal = Refusal::InvalidFramework(Arc::from(why));
            self.replica.refuse(ask, Refused::Offers(refusal));
            return;
        }
        let cause = RemovalCause::Operator;
        let command = OffersCommand::FrameworkRemoved { framework, cause };
        self.order(ask, command);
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
        let is_known = locate_task(&self.replica.state, &framework, &task).is_some();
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
            true => self.start_file_read(ask, read),
            false => self.after_read(AfterRead::ReadFile(ask, read)),
        }
    }

    /// Points a read to the sandbox of its task, and starts it.
    pub(super) fn start_file_read(&mut self, ask: Ask, mut read: FileRead) {
        let task = &read.task.task;
        match locate_task(&self.replica.state, &read.task.framework, task) {
            Some((agent, key)) => {
                read.task = key;
                self.files.read(
                    &mut self.replica,
                    &self.sessions,
                    Requester::Ask(ask),
                    agent,
                    read,
                );
            }
            None => self.replica.refuse(ask, Refused::NoSuchTask(task.clone())),
        }
    }

    /// Raises the ledger to the newest level, on an operator's request.
    fn finalize_upgrade(&mut self, ask: Ask) {
        if self.replica.state.level() == FormatLevel::NEWEST {
            self.replica.answer(ask, Answer::Done);
        } else if self.leader.is_none() {
            self.replica.refuse_follower(ask);
        } else if let Err(refused) = may_raise(&self.replica) {
            self.replica.refuse(ask, refused);
        } else {
            let command = LedgerCommand::LevelRaised(FormatLevel::NEWEST);
            if let Err(refused) = self.replica.submit_at_any_level(command, Waiter::Ask(ask)) {
                self.refuse(Waiter::Ask(ask), refused);
            }
        }
    }
}

/// Whether a call came on the stream of its framework, as far as this replica knows.
fn check_call(state: &State, call: &FrameworkCall) -> Result<(), Refusal> {
    let offers = &state.offers;
    offers
        .check_stream(&call.framework, call.stream)
        .map(|_| ())
}

/// The agent of a task, and the task whose sandbox has its files. A reused id refers to its newest launch.
fn locate_task(
    state: &State,
    framework: &FrameworkId,
    task: &TaskId,
) -> Option<(AgentId, TaskKey)> {
    let offers = &state.offers;
    if let Some(found) = offers.find_task(framework, task) {
        let assignment = &found.row.assignment;
        return Some((assignment.agent, assignment.process()));
    }
    let own = (*framework == jobs_framework()).then_some(task);
    if let Some((agent, launch)) = own.and_then(|task| state.jobs.whereabouts(task)) {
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
