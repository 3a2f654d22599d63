//! Fails a deployment, before it stops an instance, if no agent could ever start one of its new definitions.
//!
//! The gates of all its remaining actions close together. The failure follows in a later entry, so the change itself
//! still writes the new definitions, which is what a plan shows.

use std::collections::BTreeSet;

use shoal_api::service::{Field, ServiceKind};
use shoal_api::site::LEASE_MEMBERS;
use shoal_api::{AgentId, Amount, Feature, ServiceId, ServiceSpec, host_ports};
use shoal_ledger::Proto;

use super::Gate;
use crate::extension::site;
use crate::fleet::Fleet;
use crate::placement::{ANY_INSTANCE, Filter, Needs, Obstacle, Target, VolumeState};
use crate::services::definitions::has_native_format;
use crate::services::{Action, ActionKind, Consequence, Context, Fate, ServiceRow, Services};

/// Why the instances of a definition would not start even in an idle cluster whose agents are all connected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StartObstacle {
    /// Each known agent has a permanent obstacle.
    #[error("no agent can start it: {cause}")]
    NoAgent {
        /// What the closest agent lacks. It names no agent.
        cause: String,
    },
    /// Its site cannot grant the lease of an exclusive service.
    #[error(
        "`exclusive` and `snapshots.failover` need {needed} agents, and site {site} has {agents}; add agents, or remove the key"
    )]
    SiteTooSmall {
        /// The name of the site.
        site: String,
        /// The number of its agents, connected or not.
        agents: usize,
        /// The fewest agents that grant a lease.
        needed: usize,
    },
}

impl Services {
    /// What permanently keeps the instances of `spec` from starting. Neither it nor the service has to be stored.
    ///
    /// Apply calls this, so its results must not change within a format level.
    pub fn start_obstacle(
        &self,
        id: &ServiceId,
        spec: &ServiceSpec,
        fleet: &dyn Fleet,
    ) -> Option<StartObstacle> {
        if spec.instances == 0 {
            return None;
        }
        let cause = self.lacks_agent(id, spec, fleet);
        (cause.map(|cause| StartObstacle::NoAgent { cause }))
            .or_else(|| self.lacks_lease(self.service(id), spec, fleet))
    }

    fn lacks_agent(&self, id: &ServiceId, spec: &ServiceSpec, fleet: &dyn Fleet) -> Option<String> {
        let row = self.service(id);
        let filter = Filter::new(Needs::service(spec), fleet, []);
        let homes = row.filter(|_| spec.is_resident() && spec.kind != ServiceKind::Everywhere);
        let homes = homes.into_iter().flat_map(|it| self.homes_of(it.number));
        let homes = Vec::from_iter(homes.filter(|it| !it.1.doomed).map(|it| it.1.agent));
        let mut bound = spec.named_volumes().filter_map(|it| {
            let volume = self.volumes.named.get(&it.name)?;
            Some(volume.agent)
        });
        let lacks = |agent: &AgentId| lacks(&filter, *agent, fleet, !homes.is_empty());
        let (closest, subject) = if !homes.is_empty() {
            // Each instance returns to its own home, and a scale-down leaves spare ones.
            let spare = homes.len().saturating_sub(spec.instances as usize);
            let unfit = homes.iter().filter_map(lacks).nth(spare)?;
            (unfit, "the agent with its volumes")
        } else if let Some(agent) = bound.next() {
            (lacks(&agent)?, "the agent with its volumes")
        } else if let Some(agent) = self.directory_agent(id, spec, fleet) {
            (lacks(&agent)?, "the agent with its host directories")
        } else {
            // An agent that runs the service most likely fits, which saves listing all agents.
            let mut current = row.into_iter().flat_map(|it| self.running_on(it));
            if current.any(|agent| lacks(&agent).is_none()) {
                return None;
            }
            let all = fleet.agents();
            let all = all.iter().map(lacks).collect::<Option<Vec<_>>>()?;
            let Some(closest) = all.into_iter().max() else {
                return Some("the cluster has no agents".to_owned());
            };
            (closest, "the best match")
        };
        Some(format!("{subject} {}", describe(closest, spec)))
    }

    fn lacks_lease(
        &self,
        row: Option<&ServiceRow>,
        spec: &ServiceSpec,
        fleet: &dyn Fleet,
    ) -> Option<StartObstacle> {
        let site = &spec.site().filter(|_| spec.is_exclusive())?.site;
        // In a site that has shrunk, the earlier membership keeps granting a lease that it has granted before.
        let has_lease = |row: &ServiceRow| {
            let old = &row.goal.spec;
            old.is_exclusive()
                && old.site().is_some_and(|it| it.site == *site)
                && self.running_on(row).next().is_some()
        };
        if row.is_some_and(has_lease) {
            return None;
        }
        let all = fleet.agents().into_iter().filter_map(|it| fleet.agent(it));
        let members = all.filter(|it| it.site().as_ref() == Some(site));
        let members = members.filter(|it| it.supports(Feature::Sites));
        let agents = BTreeSet::from_iter(members.map(|it| it.node)).len();
        (agents < LEASE_MEMBERS).then(|| StartObstacle::SiteTooSmall {
            site: site.to_string(),
            agents,
            needed: LEASE_MEMBERS,
        })
    }

    /// The agents of the instances that have started and are not stopping.
    fn running_on(&self, row: &ServiceRow) -> impl Iterator<Item = AgentId> {
        let placed = self.instances_of(row.number).filter_map(|it| it.1.placed());
        let running = placed.filter(|it| it.fate == Fate::Stays && it.started.is_some());
        running.map(|it| it.agent)
    }

    /// The actions of a deployment that change a goal, in its current and later steps.
    fn remaining_actions(&self, deployment: u64) -> impl Iterator<Item = &Action> {
        let row = self.deployments.get(&deployment).into_iter();
        let all = row.flat_map(|it| it.steps.iter().skip(it.current as usize).flatten());
        all.filter(|it| matches!(it.kind, ActionKind::Scale | ActionKind::Restart))
    }

    /// The first remaining update that would replace running instances with ones that cannot start.
    fn blocked_action(
        &self,
        deployment: u64,
        now: Context<'_>,
    ) -> Option<(&Action, StartObstacle)> {
        let is_judged = self.deployments.get(&deployment)?.undoes.is_none();
        if !is_judged || !now.level.supports(Feature::StartChecks) {
            return None;
        }
        self.remaining_actions(deployment).find_map(|action| {
            // Marathon's format has no key that turns the check off, so its deployments wait.
            let row = self.numbered(action.number).filter(|row| {
                row.configured > row.goal.configured
                    && has_native_format(&row.spec)
                    && row.spec.checks_start()
                    && self.running_on(row).next().is_some()
            })?;
            let obstacle = self.start_obstacle(&action.service, &row.spec, now.fleet)?;
            Some((action, obstacle))
        })
    }

    /// Closes the gates of all remaining actions if one of them is blocked. Returns whether it did.
    pub(crate) fn hold_if_blocked(&mut self, deployment: u64, now: Context<'_>) -> bool {
        let mut step = self.deployments.step(deployment).iter();
        if !step.any(|it| matches!(it.kind, ActionKind::Scale | ActionKind::Restart)) {
            return false;
        }
        let Some((action, obstacle)) = self.blocked_action(deployment, now) else {
            return false;
        };
        let gate = Gate {
            deployment,
            blocked: Some(format!("{}: {obstacle}", action.service)),
            ..Gate::default()
        };
        for service in Vec::from_iter(self.remaining_actions(deployment).map(|it| it.number)) {
            self.gates.closed.insert(service, Proto(gate.clone()));
            self.restart_gate_timer(service, now);
        }
        true
    }

    /// Fails a blocked deployment, or begins its step if the obstacle is gone.
    pub(super) fn evaluate_blocked(
        &mut self,
        deployment: u64,
        now: Context<'_>,
        out: &mut Vec<Consequence>,
    ) {
        if self.deployments.unpaused(deployment).is_none() {
            return;
        }
        if let Some((action, obstacle)) = self.blocked_action(deployment, now) {
            let action = action.clone();
            return self.fail_action(deployment, &action, &obstacle.to_string(), now, out);
        }
        self.gates.open_all(deployment);
        self.begin_step(deployment, now, out);
        self.advance(deployment, now, out);
    }
}

/// The first permanent obstacle on an agent. An unknown agent has none, because it may return.
fn lacks(
    filter: &Filter<'_>,
    agent: AgentId,
    fleet: &dyn Fleet,
    is_home: bool,
) -> Option<(Obstacle, Amount)> {
    let info = fleet.agent(agent)?;
    let free = match fleet.has_host_ports() {
        true => info.resources.clone(),
        false => host_ports::without(&info.resources),
    };
    let target = Target { agent, info, free };
    let mut found = filter.check(ANY_INSTANCE, &target).err()?;
    // A volume that is being moved ends up on another agent.
    let is_moving = |it: &Obstacle| matches!(it, Obstacle::NamedVolume(_, VolumeState::Locked));
    if found.iter().any(|it| is_moving(&it.0)) {
        return None;
    }
    // An instance returns to its home regardless of its constraints.
    let is_rule = |it: &Obstacle| {
        matches!(
            it,
            Obstacle::Mismatch(_) | Obstacle::Remote | Obstacle::Confined
        )
    };
    found.retain(|(it, _)| it.is_permanent() && !(is_home && is_rule(it)));
    found.into_iter().min()
}

/// What an agent with this obstacle and this amount lacks, and the fix.
fn describe((obstacle, has): (Obstacle, Amount), spec: &ServiceSpec) -> String {
    match obstacle {
        Obstacle::Mismatch(at) => {
            let field = match &spec.task.constraints[at].field {
                Field::Attribute(name) if **name == *site::FIELD => "site",
                Field::Attribute(name) => name,
                Field::Hostname => "hostname",
                Field::Region => "@region",
                Field::Zone => "@zone",
            };
            format!("violates its constraint on `{field}`")
        }
        Obstacle::Remote => "is outside the masters' region; select one in `constraints`".into(),
        Obstacle::Confined => "accepts only work that names its `site`".into(),
        Obstacle::Outdated => "is too old for this definition; upgrade it".into(),
        Obstacle::HostPid => "lacks `allow_privileged`, which `pid = \"host\"` needs".into(),
        Obstacle::Platform(names) => {
            format!("cannot run an image for {names}; build it for that agent's architecture")
        }
        Obstacle::Short(_, name, needed) => {
            let unit = match &*name {
                "mem" => "MiB of memory",
                "disk" => "MiB of disk",
                other => other,
            };
            format!("has {has} {unit}, and an instance needs {needed}; request less")
        }
        Obstacle::Port(_, port) => format!("lacks the host port {port} in its port ranges"),
        Obstacle::Unavailable(_)
        | Obstacle::Crowded(_)
        | Obstacle::Occupied
        | Obstacle::AssignedElsewhere
        | Obstacle::ValuesTaken
        | Obstacle::NoDisk
        | Obstacle::VolumesElsewhere
        | Obstacle::NamedVolume(..)
        | Obstacle::HostDirectory
        | Obstacle::NoSubnet
        | Obstacle::Offered => "cannot take an instance; see `shoal plan`".into(),
    }
}
