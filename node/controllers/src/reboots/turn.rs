//! The phases of one machine.

use std::collections::BTreeMap;
use std::time::Duration;

use shoal_api::{AgentId, InstanceId, Instant, NodeId, ServiceId};
use shoal_master::{Request, View, services_framework};
use shoal_offers::{AgentOrder, DrainState};

use super::record::{Order, Phase, Rollout, Status, Turn};
use super::{Effect, Forecast, Memory, Reboots, harms};
use crate::Round;
use crate::health::{Assessor, Health};
use crate::limits::{
    REBOOT_COMMAND, REBOOT_ORDER, REBOOT_POLL, REBOOT_REQUIRED_POLL, REBOOT_SETTLE,
};
use crate::upgrades::fleet::Node;

/// One round's work on one machine. The caller writes `rollout` and `turn` if they have changed.
pub(super) struct Step<'a, F: Forecast> {
    pub forecast: &'a F,
    pub round: &'a mut Round<Reboots<F>>,
    pub view: &'a View,
    pub nodes: &'a [Node],
    pub rollout: &'a mut Rollout,
    pub turn: &'a mut Turn,
    pub memory: &'a mut Memory,
}

/// Whether an upgrade has permitted the node to restart. Only such a node can overlap with a
/// reboot, because an upgrade waits for machines that are down before it continues.
fn is_upgrading(node: &Node) -> bool {
    !node.is_overdue
        && node
            .record
            .as_ref()
            .is_some_and(|it| it.open_turn().is_some())
}

impl<F: Forecast> Step<'_, F> {
    /// Returns whether the machine occupies a slot.
    pub fn advance(&mut self, id: NodeId, node: Option<&Node>, has_slot: bool) -> bool {
        let phase = self.turn.phase();
        if self.turn.has_cordon && !matches!(phase, Phase::Draining | Phase::Rebooting) {
            self.uncordon(id);
            return !phase.has_ended();
        }
        match (phase, node) {
            (Phase::Done | Phase::Skipped, _) => {}
            (_, None) => self.enter(Phase::Skipped, "it has left the cluster"),
            (Phase::Rebooting | Phase::Returning, _) if self.rollout.cancelled.is_some() => {
                self.enter(Phase::Skipped, "cancelled after it was told to reboot");
            }
            _ if self.rollout.cancelled.is_some() => self.enter(Phase::Skipped, "cancelled"),
            (Phase::Waiting, _) if self.rollout.paused.is_some() || !has_slot => {
                self.note("", false)
            }
            (Phase::Preparing | Phase::Draining, _) if self.rollout.paused.is_some() => {
                self.enter(Phase::Waiting, "")
            }
            (Phase::Waiting, Some(node)) => return self.begin(node),
            (Phase::Preparing, Some(node)) => self.prepare(node),
            (Phase::Draining, Some(node)) => self.drain(node),
            (Phase::Rebooting, Some(node)) => self.reboot(node),
            (Phase::Returning, Some(node)) => self.await_services(node),
        }
        self.turn.phase().is_active()
    }

    pub fn enter(&mut self, phase: Phase, detail: &str) {
        self.turn.set_phase(phase);
        self.turn.since_nanos = self.view.time.as_nanos().max(self.turn.since_nanos + 1);
        self.note(detail, false);
    }

    pub fn note(&mut self, detail: &str, is_blocked: bool) {
        (self.turn.detail, self.turn.is_blocked) = (format!("{detail:.500}"), is_blocked);
    }

    /// Pauses the rollout, and lets the machine wait for another turn.
    pub fn fail(&mut self, why: &str) {
        self.rollout
            .paused
            .get_or_insert_with(|| format!("{}: {why:.500}", self.turn.name));
        self.enter(Phase::Waiting, "");
    }

    pub fn elapsed(&self) -> Duration {
        self.view
            .time
            .since(Instant::from_nanos(self.turn.since_nanos))
    }

    pub fn request(&mut self, request: Request) {
        self.round.requests.push_back((request, Vec::new()));
    }

    /// The latest answer to an order, which is repeated at this interval.
    fn ask(
        &mut self,
        node: NodeId,
        order: Order,
        interval: Duration,
    ) -> Option<Result<Status, String>> {
        let memory = &mut *self.memory;
        let answer = memory
            .answer
            .as_ref()
            .filter(|it| it.0 == order)
            .map(|it| it.1.clone());
        if !memory.is_asking && (answer.is_none() || memory.asked + interval <= self.round.now) {
            (memory.is_asking, memory.asked) = (true, self.round.now);
            self.round.effects.push(Effect::Ask(node, order));
        }
        answer
    }

    /// Why the machine must not reboot now, and whether that needs an operator.
    pub fn obstacle(&self, node: &Node) -> Option<(String, bool)> {
        let state = &*self.view.state;
        let agent = state.offers.agent_of(node.id);
        let is_held = |it: AgentId| {
            state.offers.orders(it).is_some()
                && state.offers.drain_state(it) != Some(DrainState::Drained)
        };
        let (why, is_blocked) = if !node.is_up {
            ("it is not connected", false)
        } else if !node.is_in_window {
            ("its site's update window is closed", false)
        } else if self
            .nodes
            .iter()
            .any(|it| it.site == node.site && is_upgrading(it))
        {
            ("it or a neighbour is restarting with a new binary", false)
        } else if state.services.hold().is_some() {
            ("the cluster is waiting for its agents", false)
        } else if !self.turn.has_cordon && agent.is_some_and(is_held) {
            (
                "it is cordoned; finish its drain, or run `shoal uncordon`",
                true,
            )
        } else if agent.is_some_and(|it| state.offers.check_unscheduled(it).is_err()) {
            (
                "it is scheduled for maintenance; run `shoal maintenance cancel`",
                true,
            )
        } else {
            let mut all = harms(self.forecast, self.view, self.nodes, node).into_iter();
            let harm = all.find(|it| !self.rollout.consents.contains(&it.key))?;
            return Some((format!("without it, {}", harm.message), true));
        };
        Some((why.to_owned(), is_blocked))
    }

    /// Returns whether the machine takes the free reboot slot. It holds the slot while its first
    /// probe is pending, so that later machines do not overtake it.
    fn begin(&mut self, node: &Node) -> bool {
        let is_polling = self.rollout.waits_until_required
            && matches!(&self.memory.answer, Some((_, Ok(it))) if !it.is_required);
        // The analysis is needless until the file exists.
        if let Some((why, is_blocked)) = (!is_polling).then(|| self.obstacle(node)).flatten() {
            self.note(&why, is_blocked);
            self.memory.answer = None;
            return false;
        }
        let interval = if is_polling {
            REBOOT_REQUIRED_POLL
        } else {
            REBOOT_POLL
        };
        // An old answer may be from an earlier boot.
        if !is_polling && self.memory.asked + REBOOT_REQUIRED_POLL <= self.round.now {
            self.memory.answer = None;
        }
        match self.ask(node.id, Order::Probe, interval) {
            None => return true,
            Some(Err(why)) => self.note(&why, node.is_up),
            Some(Ok(it)) if !it.is_allowed => self.enter(
                Phase::Skipped,
                "its configuration lacks `allow_reboot = true`",
            ),
            Some(Ok(it)) if self.rollout.waits_until_required && !it.is_required => {
                self.note("waiting for /run/reboot-required", false)
            }
            Some(Ok(_)) if self.rollout.runs_command => self.enter(Phase::Preparing, ""),
            Some(Ok(it)) => self.begin_drain(node, it),
        }
        self.turn.phase().is_active()
    }

    fn prepare(&mut self, node: &Node) {
        let attempt = self.rollout.attempt();
        match self.ask(node.id, Order::Prepare { attempt }, REBOOT_POLL) {
            Some(Ok(Status {
                error: Some(why), ..
            })) => self.fail(&why),
            Some(Ok(it)) if it.is_prepared => self.begin_drain(node, it),
            _ if self.elapsed() > REBOOT_COMMAND => {
                self.fail("`pre_reboot_command` has not ended within an hour")
            }
            Some(Err(why)) => self.note(&why, false),
            Some(Ok(_)) | None => self.note("running `pre_reboot_command`", false),
        }
    }

    fn begin_drain(&mut self, node: &Node, status: Status) {
        if self.rollout.skips_unless_required && !status.is_required {
            return self.enter(Phase::Skipped, "it has no /run/reboot-required");
        }
        let state = &*self.view.state;
        let agent = state.offers.agent_of(node.id);
        let framework = services_framework();
        let tasks = agent
            .iter()
            .flat_map(|it| state.offers.held_on(*it))
            .filter(|it| it.key.framework == framework);
        let services = tasks.filter_map(|it| {
            state
                .services
                .service_of(InstanceId::parse(it.key.task.as_str())?)
        });
        let ids = BTreeMap::from_iter(services).into_keys();
        let assessor = Assessor::new(self.view);
        self.turn.healthy = ids
            .filter_map(|id| Some((id.to_string(), self.health(&assessor, id)?.healthy)))
            .collect();
        self.turn.has_cordon = agent.is_some_and(|it| state.offers.orders(it).is_none());
        self.turn.last_transfer = state
            .services
            .volumes
            .transfers
            .all()
            .map(|it| it.id)
            .max()
            .unwrap_or(0);
        (self.turn.boot, self.turn.is_overdue) = (status.boot, false);
        self.enter(Phase::Draining, "");
    }

    fn health(&self, assessor: &Assessor<'_>, id: &ServiceId) -> Option<Health> {
        let row = self.view.state.services.service(id)?;
        Some(assessor.health((id, row), None, || false))
    }

    fn reboot(&mut self, node: &Node) {
        // A late order would reboot the machine outside its window, or without a current analysis.
        let order = match self.elapsed() < REBOOT_ORDER {
            true => Order::Reboot {
                attempt: self.turn.since_nanos.to_string(),
                boot: self.turn.boot.clone(),
            },
            false => Order::Probe,
        };
        match self.ask(node.id, order, REBOOT_POLL) {
            Some(Ok(it)) if it.boot != self.turn.boot => {
                // The time for the return counts from the order.
                let since = self.turn.since_nanos;
                self.enter(Phase::Returning, "");
                self.turn.since_nanos = since + 1;
            }
            Some(Ok(Status {
                error: Some(why), ..
            })) => self.fail(&why),
            Some(_) | None => self.await_return("it has not booted again"),
        }
    }

    fn await_services(&mut self, node: &Node) {
        let assessor = Assessor::new(self.view);
        let lacking = self.turn.healthy.iter().find(|(id, before)| {
            let health = ServiceId::new(id)
                .ok()
                .and_then(|it| self.health(&assessor, &it));
            health.is_some_and(|it| it.healthy < it.wanted.min(**before))
        });
        let why = match lacking {
            _ if !node.is_up => "it has booted, but is not connected".to_owned(),
            Some((id, _)) => format!("{id} is not healthy again"),
            None => {
                let since = *self.memory.healthy_since.get_or_insert(self.round.now);
                return match since + REBOOT_SETTLE <= self.round.now {
                    true => self.enter(Phase::Done, ""),
                    false => self.note("watching its services", false),
                };
            }
        };
        self.memory.healthy_since = None;
        self.await_return(&why);
    }

    fn await_return(&mut self, why: &str) {
        self.note(why, false);
        if !self.turn.is_overdue && self.elapsed() > self.rollout.return_time() {
            self.turn.is_overdue = true;
            let seconds = self.rollout.return_seconds;
            self.rollout.paused.get_or_insert_with(|| {
                format!(
                    "{} was told to reboot more than {seconds} s ago, and {why}",
                    self.turn.name
                )
            });
        }
    }

    /// Undoes the rollout's cordon, unless an operator has changed the agent's drain since.
    fn uncordon(&mut self, node: NodeId) {
        let state = &*self.view.state;
        let is_own = |agent: &AgentId| match (state.offers.orders(*agent), state.drains.get(*agent))
        {
            (Some(_), Some(drain)) => !drain.mark_gone && !drain.move_volumes,
            (Some(orders), None) => orders.drain.is_none(),
            (None, _) => false,
        };
        match state.offers.agent_of(node).filter(is_own) {
            Some(agent) => self.request(Request::OrderAgent(AgentOrder::Reactivate { agent })),
            None => self.turn.has_cordon = false,
        }
    }
}
