//! Decides whether an agent can take the next task of a workload, and if not, why.

use std::collections::{BTreeMap, BTreeSet};

use shoal_api::service::ServiceKind;
use shoal_api::{AgentId, AgentInfo, Amount, InstanceId, host_ports};

use super::search::Progress;
use super::spread::Spread;
use super::volumes::VolumeAffinity;
use super::{Fit, Needs, Obstacle, Platforms, Subnets, Target};
use crate::fleet::Fleet;
use crate::services::supports_level;

/// A restriction of one instance, in addition to the constraints of its service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Affinity {
    /// The agent of a system service's index, or the destination of a migration.
    Only(AgentId),
    /// The agent that a migration leaves.
    Except(AgentId),
}

/// The placement rules of one workload, with the tasks that it already has.
#[derive(Debug)]
pub struct Filter<'a> {
    /// What each task needs.
    pub needs: Needs<'a>,
    pub(crate) spread: Spread<'a>,
    pub(crate) affinities: BTreeMap<InstanceId, Affinity>,
    pub(crate) volumes: VolumeAffinity,
    pub(crate) subnets: Subnets,
    platforms: Platforms,
    /// Whether a service follows a moved named volume to an agent that its constraints may exclude. Apply refuses later
    /// constraints that exclude that agent.
    follows_move: bool,
    /// Whether that exception holds only for the agent that has the volume, and not for the target of another move.
    checks_every_move: bool,
    /// The agent that has the service's host directories, if it stays with them.
    directory_agent: Option<AgentId>,
    has_host_ports: bool,
    pub(crate) is_system: bool,
    /// Whether each instance has its own agent. Apply has then enforced UNIQUE and MAX_PER already.
    pub(crate) is_pinned: bool,
    /// The agents that hold an instance of a system service, or one that still uses the host directories.
    pub(crate) occupied: BTreeSet<AgentId>,
    loads: BTreeMap<AgentId, u32>,
    pub(crate) progress: Progress,
}

impl<'a> Filter<'a> {
    /// The filter of a workload that has one task on each of the agents in `placed`.
    pub fn new(
        mut needs: Needs<'a>,
        fleet: &dyn Fleet,
        placed: impl IntoIterator<Item = AgentId>,
    ) -> Filter<'a> {
        needs.host_pid &= fleet.checks_host_pid();
        let was_moved = |name| fleet.volumes().is_some_and(|all| all.was_moved(name));
        let mut filter = Filter {
            spread: Spread::new(needs.constraints).in_fleet(fleet),
            affinities: BTreeMap::new(),
            volumes: VolumeAffinity::new(&needs, fleet),
            subnets: match needs.subnet {
                true => fleet.subnets(),
                false => Subnets::default(),
            },
            platforms: Platforms::of(needs.service, needs.platform, fleet),
            follows_move: needs.service.is_some()
                && needs.volumes.iter().any(|it| was_moved(&it.name)),
            checks_every_move: fleet.checks_every_move(),
            is_system: (needs.service).is_some_and(|spec| spec.kind == ServiceKind::Everywhere),
            has_host_ports: fleet.has_host_ports(),
            directory_agent: None,
            is_pinned: false,
            occupied: BTreeSet::new(),
            loads: BTreeMap::new(),
            progress: Progress::default(),
            needs,
        };
        for agent in placed {
            if let Some(info) = fleet.agent(agent) {
                filter.add(agent, info);
            }
        }
        filter
    }

    /// Excludes every agent but the one that has the service's host directories.
    pub fn stay_on(&mut self, agent: AgentId) {
        self.directory_agent = Some(agent);
    }

    /// Records a task on an agent.
    pub fn add(&mut self, agent: AgentId, info: &AgentInfo) {
        *self.loads.entry(agent).or_default() += 1;
        if self.is_system {
            self.occupied.insert(agent);
        }
        if !self.is_pinned {
            self.spread.add(info);
        }
    }

    /// Records a task that counts for UNIQUE, MAX_PER and a system service's one task per agent, but not for balance.
    pub(crate) fn add_to_limits(&mut self, agent: AgentId, info: &AgentInfo) {
        if self.is_system {
            self.occupied.insert(agent);
        }
        if !self.is_pinned {
            self.spread.add_to_limits(info);
        }
    }

    /// What the task would take from the target.
    ///
    /// # Errors
    /// Every obstacle, with the amount that the agent has if it is about a resource.
    pub fn check(
        &self,
        instance: InstanceId,
        target: &Target<'_>,
    ) -> Result<Fit, Vec<(Obstacle, Amount)>> {
        let broken = self.broken_rules(instance, target.agent, target.info);
        let mut found: Vec<_> = broken.map(|obstacle| (obstacle, Amount(0))).collect();
        match self.needs.fit(&target.free, instance) {
            Some(fit) if found.is_empty() => return Ok(fit),
            Some(_) => {}
            None if !self.has_host_ports => {
                let total = host_ports::without(&target.info.resources);
                found.extend(self.needs.shortages(&total, &target.free));
            }
            None => found.extend(self.needs.shortages(&target.info.resources, &target.free)),
        }
        Err(found)
    }

    /// As [`Filter::check`], but stops at the first obstacle.
    pub fn fit(&self, instance: InstanceId, target: &Target<'_>) -> Option<Fit> {
        let is_allowed = self.allows(instance, target.agent, target.info);
        is_allowed.then(|| self.needs.fit(&target.free, instance))?
    }

    /// Whether the task may run on the agent if that has the resources.
    pub fn allows(&self, instance: InstanceId, agent: AgentId, info: &AgentInfo) -> bool {
        self.broken_rules(instance, agent, info).next().is_none()
    }

    fn broken_rules(
        &self,
        instance: InstanceId,
        agent: AgentId,
        info: &AgentInfo,
    ) -> impl Iterator<Item = Obstacle> {
        // A rebalance has chosen the group, and its moves may run in any order.
        let (is_elsewhere, is_rebalanced) = match self.affinity(instance) {
            Some(Affinity::Only(own)) => (own != agent, !self.is_system),
            Some(Affinity::Except(own)) => (own == agent, false),
            None => (self.is_pinned, false),
        };
        let own = [
            (!supports_level(info, self.needs.level)).then_some(Obstacle::Outdated),
            (self.needs.host_pid && !info.permits_host_pid()).then_some(Obstacle::HostPid),
            self.platforms.obstacle(info),
            (!self.subnets.allows(agent)).then_some(Obstacle::NoSubnet),
            self.occupied.contains(&agent).then_some(Obstacle::Occupied),
            is_elsewhere.then_some(Obstacle::AssignedElsewhere),
            self.volumes.obstacle(agent),
            (self.directory_agent.is_some_and(|it| it != agent)).then_some(Obstacle::HostDirectory),
        ];
        let constraints = self.spread.obstacles(info, is_rebalanced);
        let follows = self.follows_move
            && !(self.checks_every_move && self.volumes.obstacle(agent).is_some());
        let constraints =
            constraints.filter(move |it| !(follows && matches!(it, Obstacle::Mismatch(_))));
        own.into_iter().flatten().chain(constraints)
    }

    /// The number of the workload's tasks on an agent.
    pub(crate) fn load(&self, agent: AgentId) -> u32 {
        self.loads.get(&agent).copied().unwrap_or_default()
    }

    pub(crate) fn affinity(&self, instance: InstanceId) -> Option<Affinity> {
        self.affinities.get(&instance).copied()
    }

    /// Whether an instance may run on one agent only.
    pub(crate) fn is_assigned(&self, instance: InstanceId) -> bool {
        matches!(self.affinity(instance), Some(Affinity::Only(_)))
    }

    /// For each agent, the pending instance that may run only there.
    pub(crate) fn pinned(&self) -> BTreeMap<AgentId, InstanceId> {
        let all = self.affinities.iter();
        let pinned = all.filter_map(|(instance, affinity)| match affinity {
            Affinity::Only(agent) => Some((*agent, *instance)),
            Affinity::Except(_) => None,
        });
        pinned.collect()
    }
}
