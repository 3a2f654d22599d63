//! Empties a machine before its reboot. Instances that cannot move stop when the machine shuts down.

use std::collections::BTreeSet;
use std::time::Duration;

use shoal_api::{AgentId, NodeId, ServiceId};
use shoal_builtin::JobsCommand;
use shoal_builtin::services::transfers::{self, Subject};
use shoal_master::drains::{
    self, DrainCommand, DrainOptions, VolumeStep, progress, volume_step, volumes_on,
};
use shoal_master::{Request, State, jobs_framework, runs_framework};
use shoal_offers::{AgentOrder, TaskRow};

use super::record::{Harm, Phase};
use super::turn::Step;
use super::{Effect, Forecast};
use crate::health::Assessor;
use crate::limits::{REBOOT_DRAIN, REBOOT_RUNS};
use crate::snapshots::schedule::policy;
use crate::upgrades::fleet::Node;
use crate::volumes::{is_moving, services_of};

/// Why the reboot must wait.
enum Hold {
    /// The drain is making progress.
    Wait(String),
    /// The rollout must pause.
    Fail(String),
}

/// One volume of each group on an agent that another agent would take over from a snapshot, with a loss of writes.
fn failover_volumes(state: &State, agent: AgentId) -> Vec<Subject> {
    let fails_over = |subject: &Subject| {
        let rows = services_of(state, subject)
            .into_iter()
            .filter_map(|it| state.services.service(&it));
        rows.filter_map(|it| policy(&it.spec)).any(|it| it.failover)
    };
    let groups = volumes_on(state, agent)
        .filter(fails_over)
        .filter_map(|it| state.moves_with(&it).pop_first());
    Vec::from_iter(BTreeSet::from_iter(groups))
}

/// Whether a task holds a job that the agent schedules. The ledger does not know whether it has an active run.
fn is_pin(task: &TaskRow) -> bool {
    task.assignment.spec.local_job().is_some()
}

impl<F: Forecast> Step<'_, F> {
    pub fn drain(&mut self, node: &Node) {
        // After a change of leader, agents need a moment to reconnect.
        if !node.is_up && self.elapsed() < REBOOT_DRAIN {
            return self.note("it is not connected", false);
        }
        if let Some((why, is_blocked)) = self.obstacle(node) {
            self.enter(Phase::Waiting, "");
            return self.note(&why, is_blocked);
        }
        let state = &*self.view.state;
        let agent = state.offers.agent_of(node.id);
        match agent.map_or(Ok(()), |it| self.empty(node, it)) {
            Ok(()) => self.enter(Phase::Rebooting, ""),
            Err(Hold::Fail(why)) => self.fail(&why),
            Err(Hold::Wait(why)) => {
                let is_copying = state
                    .services
                    .volumes
                    .transfers
                    .active()
                    .any(|it| Some(it.from()) == agent);
                self.note(&why, !is_copying && self.elapsed() > REBOOT_DRAIN);
            }
        }
    }

    fn empty(&mut self, node: &Node, agent: AgentId) -> Result<(), Hold> {
        let state = &*self.view.state;
        if state.offers.orders(agent).is_none() {
            // An operator has undone the drain that the machine had before its turn.
            if !std::mem::replace(&mut self.turn.has_cordon, true) {
                return Err(Hold::Wait(String::new()));
            }
            self.request(Request::OrderAgent(AgentOrder::Deactivate { agent }));
            return Err(Hold::Wait(String::new()));
        }
        // The volumes move first, because the end of a drain stops their services.
        let staying = failover_volumes(state, agent);
        staying
            .iter()
            .try_for_each(|it| self.move_volumes(agent, it))?;
        if self.elapsed() < REBOOT_RUNS {
            self.await_runs(node, agent)?;
        }
        if let Some(id) = self.last_healthy(agent) {
            return Err(Hold::Wait(format!(
                "{id} has no healthy instance on another agent"
            )));
        }
        self.migrate(agent, !staying.is_empty())?;
        staying
            .into_iter()
            .try_for_each(|it| self.snapshot(node.id, it))
    }

    /// Waits for the runs on an agent. Its pins are stopped, so that only those with an active run remain.
    fn await_runs(&mut self, node: &Node, agent: AgentId) -> Result<(), Hold> {
        let state = &*self.view.state;
        // The only machine of a site keeps its jobs, because it may boot without an uplink.
        let is_neighbour = |it: &Node| it.id != node.id && it.site == node.site;
        let keeps_pins = node.site.is_some() && !self.nodes.iter().any(is_neighbour);
        for order in state.jobs.unpin_all(agent).filter(|_| !keeps_pins) {
            self.request(Request::ChangeJobs(JobsCommand::Pin(order)));
        }
        let runs = [jobs_framework(), runs_framework()];
        let mut tasks = state.offers.held_on(agent);
        match tasks.find(|it| runs.contains(&it.key.framework) && !(keeps_pins && is_pin(it.row))) {
            Some(run) => Err(Hold::Wait(format!("waiting for the run {}", run.key.task))),
            None => Ok(()),
        }
    }

    /// A service whose healthy instances are all on this agent, and that has an instance here that
    /// cannot move. `Forecast` can miss it, because that also counts unhealthy instances.
    fn last_healthy(&self, agent: AgentId) -> Option<ServiceId> {
        let (state, assessor) = (&*self.view.state, Assessor::new(self.view));
        let all = progress(state, self.view.time, Some(agent)).into_iter();
        let mut staying = all.filter(|it| {
            it.agent == agent && (it.step.is_blocked() || it.step == drains::Step::System)
        });
        staying.find_map(|one| {
            let (id, row) = state.services.service_of(one.instance)?;
            let placed = state
                .services
                .instances_of(row.number)
                .filter_map(|it| it.1.placed());
            let agents = BTreeSet::from_iter(
                placed
                    .filter(|it| assessor.is_healthy(row, it))
                    .map(|it| it.agent),
            );
            let is_accepted = self.rollout.consents.contains(&Harm::key_of(id));
            (agents == BTreeSet::from([agent]) && !is_accepted).then(|| id.clone())
        })
    }

    /// Moves the volumes off the agent, and holds the reboot meanwhile. Returns `Ok` if they cannot
    /// move at all, so that the reboot proceeds.
    fn move_volumes(&mut self, agent: AgentId, subject: &Subject) -> Result<(), Hold> {
        let state = &*self.view.state;
        let name = state.services.name_of(subject).0;
        let last = state
            .services
            .volumes
            .transfers
            .latest(subject)
            .filter(|it| it.id > self.turn.last_transfer);
        if let Some(last) = last.filter(|_| !is_moving(state, subject)) {
            let why = last.error.as_deref().unwrap_or("it was cancelled");
            return Err(Hold::Fail(format!("the move of {name} failed: {why}")));
        }
        let detail = match volume_step(state, agent, subject) {
            VolumeStep::Blocked(_) => return Ok(()),
            VolumeStep::Waiting(why) => why,
            VolumeStep::Ready(start) => {
                self.request(Request::ChangeServices(transfers::start(start)));
                "queued to move".to_owned()
            }
        };
        Err(Hold::Wait(format!("{name}: {detail}")))
    }

    /// Succeeds when nothing more can migrate. With `stops_all`, the remaining tasks must also have stopped.
    fn migrate(&mut self, agent: AgentId, stops_all: bool) -> Result<(), Hold> {
        let state = &*self.view.state;
        let start = |safe: bool| {
            let deadline = if safe { REBOOT_DRAIN } else { Duration::ZERO };
            let options = DrainOptions {
                deadline,
                safe,
                mark_gone: false,
                move_volumes: false,
            };
            Request::Drain(DrainCommand::Start(agent, options))
        };
        let stopping = || Hold::Wait("stopping its tasks".to_owned());
        // The run of a stopped pin has had its time, and ends with the machine.
        let is_awaited = |task: &TaskRow| task.holds() && !is_pin(task);
        if state.offers.drain_state(agent).is_some() {
            // A stopped task keeps its row until its framework acknowledges the stop, which may never happen.
            let runs = state.offers.held_on(agent).any(|it| is_awaited(it.row));
            return if runs { Err(stopping()) } else { Ok(()) };
        }
        let Some(drain) = state.drains.get(agent) else {
            self.request(start(true));
            return Err(Hold::Wait(String::new()));
        };
        let mut all = progress(state, self.view.time, None).into_iter();
        if let Some(one) = all.find(|it| {
            it.agent == agent && !it.step.is_blocked() && it.step != drains::Step::System
        }) {
            let service = state
                .services
                .service_of(one.instance)
                .map(|it| it.0.to_string());
            return Err(Hold::Wait(format!(
                "{}: {}",
                service.unwrap_or_default(),
                one.step.describe(state)
            )));
        }
        if stops_all && drain.safe {
            self.request(start(false));
        }
        let is_stopping = state
            .offers
            .tasks_of_agent(agent)
            .any(|it| is_awaited(it.row) && it.row.kill.is_some());
        if stops_all || is_stopping {
            Err(stopping())
        } else {
            Ok(())
        }
    }

    fn snapshot(&mut self, node: NodeId, subject: Subject) -> Result<(), Hold> {
        let name = self.view.state.services.name_of(&subject).0;
        let result = self
            .memory
            .snapshots
            .entry(subject.clone())
            .or_insert_with(|| {
                self.round.effects.push(Effect::Snapshot(node, subject));
                None
            });
        match result {
            Some(Ok(())) => Ok(()),
            Some(Err(why)) => Err(Hold::Fail(format!(
                "the last snapshot of {name} failed: {why}"
            ))),
            None => Err(Hold::Wait(format!("taking a last snapshot of {name}"))),
        }
    }
}
