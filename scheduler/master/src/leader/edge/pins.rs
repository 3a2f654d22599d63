//! Schedules pins: asks for offers while pins are missing, accepts them, and kills surplus pins.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use shoal_api::call::{AgentName, Filters, Launch};
use shoal_api::offer::Offer;
use shoal_api::{AgentId, Instant, Role, TaskId, TaskKey, TaskSpec};
use shoal_builtin::placement::FixedPorts;
use shoal_builtin::services::{Move, Standby};
use shoal_offers::OffersCommand;

use super::{EdgeSupervisor, lanes, ports, standbys};
use crate::leader::orphans::propose_kill;
use crate::leader::scans::Deadlines;
use crate::leader::scheduling::Scheduler;
use crate::ledger::built_in::is_built_in_at;
use crate::ledger::built_in::pins::{PINS_STREAM, pins_framework};
use crate::ledger::drains::DrainCommand;
use crate::ledger::sites::Site;
use crate::ledger::state::{LedgerCommand, State};
use crate::limits::{PIN_KILLS, PIN_RETRY_MAX, PIN_RETRY_MIN, SITE_RESCUE_AFTER};
use crate::replication::Replica;
use crate::replication::proposals::Decision;

/// A pin that should be launched.
#[derive(Clone, Debug)]
pub(super) enum Missing {
    /// A standby of a service, by the service's number and definition, with its index.
    Standby {
        service: u64,
        config: u64,
        index: u32,
    },
    /// The pin of a lane. Its task id is a prefix.
    Lane(Arc<TaskSpec>),
}

/// The difference between the wanted pins and the framework's tasks.
#[derive(Debug, Default)]
pub(super) struct Changes {
    pub(super) launch: Vec<(AgentId, Role, Missing)>,
    pub(super) kill: Vec<TaskKey>,
    /// Instances that give way to a fixed port.
    pub(super) moves: Vec<Move>,
}

/// The leader's state of the framework.
#[derive(Debug, Default)]
pub(super) struct Pins {
    /// The pins that wait for an offer.
    missing: BTreeMap<(AgentId, Role), Vec<Missing>>,
    /// For each agent and owner, the last backoff and its end. A pin that keeps failing is launched less often.
    launched: BTreeMap<(AgentId, String), (Duration, Instant)>,
}

impl Missing {
    /// Identifies its service or lane, and the definition.
    fn owner(&self) -> String {
        match self {
            Missing::Standby {
                service, config, ..
            } => format!("{service} {config}"),
            Missing::Lane(task) => task.id.to_string(),
        }
    }

    /// Its task out of an offer, whose resources it reduces. `serial` makes the id unique.
    fn launch(
        &self,
        state: &State,
        offer: &mut Offer,
        (serial, wall): (u64, shoal_api::Timestamp),
        avoided_ports: &FixedPorts<'_>,
    ) -> Option<Launch> {
        let launch = match self {
            Missing::Standby {
                service,
                config,
                index,
            } => {
                let any = shoal_api::InstanceId {
                    service: *service,
                    number: 0,
                };
                let service = state.services.service_of(any)?;
                let (index, agent) = (*index, state.offers.agent(offer.agent)?);
                let mut now =
                    shoal_builtin::services::Moment::new(Instant::ZERO, Default::default());
                now.level = state.level();
                let standby = Standby {
                    config: *config,
                    delegation: state.services.delegation(
                        service,
                        service.1.goal.time_of(*config)?,
                        now,
                    ),
                    service,
                    index,
                    serial,
                    copy: wall.as_nanos().unsigned_abs().wrapping_add(serial),
                    avoided_ports,
                };
                standby.launch((offer.agent, &agent.info), &offer.resources)?
            }
            Missing::Lane(task) => Launch::Task {
                agent: AgentName::Id(offer.agent),
                spec: Arc::new(TaskSpec {
                    id: TaskId::new(&format!("{}-{serial}", task.id)).ok()?,
                    ..TaskSpec::clone(task)
                }),
            },
        };
        if let Launch::Task { spec, .. } = &launch {
            offer.resources.subtract(&spec.resources).ok()?;
        } else if let Launch::Hosted(pod) = &launch {
            for spec in pod.tasks.iter().chain([&pod.executor]) {
                offer.resources.subtract(&spec.resources).ok()?;
            }
        }
        Some(launch)
    }
}

impl EdgeSupervisor {
    /// Works out which pins are missing or surplus. Nothing changes while services are on hold after a restore.
    pub(super) fn reconcile_pins(
        &mut self,
        replica: &mut Replica,
        scheduler: &mut Scheduler,
        state: &State,
        sites: &BTreeMap<Arc<str>, Site<'_>>,
        deadlines: &mut Deadlines,
    ) {
        // An accept in flight is not in `state`, so its pins would look missing.
        if state.services.hold().is_some() || scheduler.is_active() {
            return deadlines.repeat();
        }
        let mut changes = Changes::default();
        let earlier = std::mem::take(&mut self.surviving);
        for (name, site) in sites {
            if site.is_dark() && site.connected() > 0 {
                let since = earlier.get(name).copied().unwrap_or(replica.now);
                self.surviving.insert(Arc::clone(name), since);
                if deadlines.has_passed(since + SITE_RESCUE_AFTER) {
                    standbys::rescue(state, site, &mut changes);
                }
            }
            standbys::compare(state, site, deadlines, &mut changes);
        }
        lanes::compare(state, &mut changes);
        ports::reclaim_for_instances(state, replica.wall, &mut changes);
        let (pins, now) = (&mut self.pins, replica.now);
        pins.missing.clear();
        (pins.launched).retain(|_, (_, until)| now < *until + PIN_RETRY_MAX);
        for (agent, role, pin) in changes.launch {
            let last = pins.launched.get(&(agent, pin.owner()));
            if last.is_none_or(|(_, until)| deadlines.has_passed(*until)) {
                deadlines.repeat();
                pins.missing.entry((agent, role)).or_default().push(pin);
            }
        }
        let roles = pins.missing.keys().map(|(_, role)| role.clone());
        let roles: BTreeSet<Role> = roles.collect();
        scheduler.request_round();
        ask_for_pin_offers(replica, roles, !changes.kill.is_empty());
        if !changes.moves.is_empty() {
            changes.moves.truncate(crate::limits::REBALANCE_MOVES);
            let moves = DrainCommand::Rebalance(changes.moves);
            replica.decide(LedgerCommand::Drains(moves), Decision::Other);
        }
        for key in changes.kill.into_iter().take(PIN_KILLS) {
            propose_kill(replica, &key, PINS_STREAM);
        }
    }

    /// Answers the framework's offers.
    pub(crate) fn place_pins(&mut self, replica: &Replica) -> Vec<OffersCommand> {
        let (framework, stream) = (pins_framework(), PINS_STREAM);
        if !is_built_in_at(replica.state.level(), &framework) {
            return Vec::new();
        }
        let (pins, mut commands, mut declined) = (&mut self.pins, Vec::new(), Vec::new());
        let fixed = FixedPorts::new(&replica.state.services);
        for row in replica.state.offers.offers_of(&framework) {
            let mut offer = row.offer.clone();
            let missing = pins.missing.remove(&(offer.agent, offer.role.clone()));
            let mut launches = Vec::new();
            for pin in missing.unwrap_or_default() {
                let serial = offer.id.number;
                let Some(launch) =
                    pin.launch(&replica.state, &mut offer, (serial, replica.wall), &fixed)
                else {
                    continue;
                };
                launches.push(launch);
                let (wait, until) = pins.launched.entry((offer.agent, pin.owner())).or_default();
                *wait = (*wait * 2).clamp(PIN_RETRY_MIN, PIN_RETRY_MAX);
                *until = replica.now + *wait;
            }
            if launches.is_empty() {
                declined.push(offer.id);
                continue;
            }
            commands.push(OffersCommand::Accepted {
                framework: framework.clone(),
                stream,
                offers: vec![Ok(offer.id)],
                launches,
                filters: Filters {
                    refuse: Duration::ZERO,
                },
                claim: None,
            });
        }
        if !declined.is_empty() {
            commands.push(OffersCommand::Declined {
                framework,
                stream,
                offers: declined,
                filters: Filters::default(),
            });
        }
        commands
    }
}

/// After a restore, pins may exist without the framework. Killing them needs it.
fn ask_for_pin_offers(replica: &mut Replica, roles: BTreeSet<Role>, kills: bool) {
    let roles = roles.into_iter();
    let roles: BTreeSet<Role> = roles.take(shoal_api::limits::ROLES_PER_FRAMEWORK).collect();
    let is_current = match replica.state.offers.framework(&pins_framework()) {
        Some(row) => row.info.roles.difference(&row.suppressed).eq(&roles),
        None => roles.is_empty() && !kills,
    };
    if !is_current {
        replica.decide(LedgerCommand::PinsWanted(roles), Decision::Other);
    }
}
