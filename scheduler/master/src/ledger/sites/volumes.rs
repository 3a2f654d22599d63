//! Delegates the volumes of site services to their site.

use std::collections::BTreeSet;

use shoal_api::site_volumes::{PlannedVolume, VolumeGeneration, VolumeGroup, VolumeMove};
use shoal_api::{AgentId, Feature, Resources, ServiceSpec, TaskState, Timestamp};
use shoal_builtin::services::ServiceRow;
use shoal_builtin::services::transfers::{Subject, Transfer};
use shoal_offers::{AgentRow, Presence};
use shoal_workload::Decoded;
use shoal_workload::defaults::SNAPSHOTS_KEPT;
use shoal_workload::model::Snapshots;

use super::Site;
use crate::ledger::state::State;
use crate::limits::GENERATION_REPORT;

fn policy(spec: &ServiceSpec) -> Option<Snapshots> {
    Decoded::of(spec).native()?.snapshots.clone()
}

fn is_upgraded(agent: &AgentRow) -> bool {
    agent.info.supports(Feature::VolumeGenerations)
}

/// By when an agent has reported its generations in its current session.
fn reported_by(agent: &AgentRow) -> Option<Timestamp> {
    match agent.presence {
        Presence::Connected { since, .. }
        | Presence::Full { since, .. }
        | Presence::ReadOnly { since, .. }
        | Presence::ShuttingDown { since, .. } => Some(since + GENERATION_REPORT),
        Presence::Disconnected { .. } | Presence::Unreachable { .. } => None,
    }
}

impl State {
    /// The current generation of a subject. Its rank rises with each move, restore and failover.
    pub fn volume_generation(&self, subject: &Subject) -> Option<VolumeGeneration> {
        self.services.volumes.generation_of(subject, &self.fleet())
    }

    /// Whether the site of a subject, and not the leader, takes its scheduled snapshots.
    pub fn is_scheduled_by_site(&self, subject: &Subject) -> bool {
        let agent = self
            .services
            .volumes
            .agent_of(subject)
            .and_then(|it| self.offers.agent(it));
        agent.and_then(|it| it.info.site()).is_some_and(|site| {
            let mut members = self
                .offers
                .agents()
                .filter(|(_, it)| it.info.site().as_ref() == Some(&site));
            self.level().supports(Feature::VolumeGenerations)
                && self.is_of_site(subject, &site)
                && members.all(|(_, it)| is_upgraded(it))
        })
    }

    /// Whether a site service uses a subject, or a volume that moves with it.
    pub(crate) fn is_of_site(&self, subject: &Subject, site: &str) -> bool {
        let users = self.users_of(&self.moves_with(subject));
        users
            .iter()
            .any(|row| row.goal.spec.site().is_some_and(|it| *it.site == *site))
    }

    fn users_of(&self, group: &BTreeSet<Subject>) -> Vec<&ServiceRow> {
        let numbers = self.services.services_using(group.iter().cloned());
        numbers
            .into_iter()
            .filter_map(|it| self.services.numbered(it))
            .collect()
    }

    /// Whether the ledger's format level and all members of a site support volume generations.
    pub(crate) fn delegates_volumes(&self, site: &Site<'_>) -> bool {
        self.level().supports(Feature::VolumeGenerations)
            && site.members.iter().all(|(_, it)| is_upgraded(it))
    }

    /// A named volume of a service, if a standby can take over all its volumes: no other instance uses them.
    pub(crate) fn restorable_volume(&self, site: &Site<'_>, row: &ServiceRow) -> Option<Subject> {
        let subject = Subject::Named(row.goal.spec.named_volumes().next()?.name.to_string());
        let is_alone =
            row.goal.instances == 1 && self.users_of(&self.moves_with(&subject)).len() == 1;
        (is_alone && !row.goal.spec.is_resident() && self.delegates_volumes(site))
            .then_some(subject)
    }

    /// What the standbys of a group's services hold on an agent. They give way to the instances.
    pub fn standby_room(&self, agent: AgentId, group: &BTreeSet<Subject>) -> Resources {
        let users = self.services.services_using(group.iter().cloned());
        let specs = self
            .offers
            .held_on(agent)
            .filter(|it| it.row.holds() && it.row.kill.is_none())
            .map(|it| &it.row.assignment.spec);
        let standbys = specs.filter(|spec| {
            let row = spec
                .site_task()
                .filter(|it| it.is_standby)
                .and_then(|it| self.services.service(&it.service));
            self.level().supports(Feature::VolumeGenerations)
                && row.is_some_and(|it| users.contains(&it.number))
        });
        Resources::from_list(standbys.flat_map(|it| it.resources.iter().cloned()))
            .unwrap_or_default()
    }

    /// The completed move of a site's volume that no task on the target has confirmed. The source keeps its copy meanwhile,
    /// so that the site can undo the move if the launch does not arrive.
    pub(crate) fn unconfirmed_move(&self, subject: &Subject) -> Option<&Transfer> {
        let last = self.services.volumes.transfers.reversible_move(subject)?.0;
        // The site may have undone the move during a cut, so neither a later stop nor a failure before its report counts.
        let reported = self.offers.agent(last.from()).and_then(reported_by);
        let is_conclusive =
            |failed| Some(failed) >= last.ended() && reported.is_some_and(|it| it <= failed);
        let is_awaited = |row: &&ServiceRow| {
            let mut placed = self
                .services
                .instances_of(row.number)
                .filter_map(|(_, it)| it.placed());
            row.goal.spec.site().is_some()
                && (row.goal.instances > 0 || Some(row.goal.version) > last.ended())
                && !row.failure.as_ref().is_some_and(|it| is_conclusive(it.at))
                && !placed.any(|it| it.agent == last.to() && it.state == TaskState::Running)
        };
        let is_current = self.level().supports(Feature::VolumeGenerations)
            && self.services.volumes.agent_of(subject) == Some(last.to());
        (is_current
            && self
                .users_of(&last.subjects().collect())
                .iter()
                .any(is_awaited))
        .then_some(last)
    }

    /// The volumes of a site's services.
    pub(crate) fn plan_volumes(&self, site: &Site<'_>) -> Vec<VolumeGroup> {
        let mut groups = BTreeSet::<BTreeSet<Subject>>::new();
        for (_, row) in site
            .services
            .iter()
            .filter(|_| self.level().supports(Feature::VolumeGenerations))
        {
            let homes = self
                .services
                .homes_of(row.number)
                .map(|(it, _)| Subject::Home(it));
            let named = row
                .goal
                .spec
                .named_volumes()
                .map(|it| Subject::Named(it.name.to_string()));
            for subject in homes.chain(named) {
                if self.services.volumes.agent_of(&subject).is_some()
                    && groups.iter().all(|it| !it.contains(&subject))
                {
                    groups.insert(self.moves_with(&subject));
                }
            }
        }
        groups
            .iter()
            .filter_map(|it| self.plan_group(site, it))
            .collect()
    }

    fn plan_group(&self, site: &Site<'_>, group: &BTreeSet<Subject>) -> Option<VolumeGroup> {
        let (services, first, users) = (&self.services, group.first()?, self.users_of(group));
        let (agent, running) = (
            services.volumes.agent_of(first)?,
            services.volumes.transfers.running(first),
        );
        let moving = running
            .or_else(|| self.unconfirmed_move(first))
            .filter(|it| it.snapshot.is_none());
        // A failover must not overtake a restore that an operator has ordered.
        let is_stopped = running.is_some_and(Transfer::restores_lost)
            || self.offers.is_down(agent)
            || (self.drains.get(agent).is_some() && moving.is_none());
        let wanted = site.services.iter().filter(|(_, row)| {
            let mut homes = group
                .iter()
                .filter_map(Subject::home)
                .filter(|it| it.service == row.number);
            let is_active = |home| {
                services
                    .indexes
                    .active(row.number)
                    .any(|it| Some(it) == services.volumes.index_of_home(home))
            };
            users.iter().any(|it| it.number == row.number)
                && row.goal.instances > 0
                && !is_stopped
                && (!row.goal.spec.is_resident() || homes.any(is_active))
        });
        let policies = Vec::from_iter(users.iter().filter_map(|it| policy(&it.spec)));
        let every = policies
            .iter()
            .filter_map(|it| it.every)
            .map(|it| it.to_std())
            .min();
        let volumes = group.iter().flat_map(|subject| {
            let all = services.volumes_of(subject, &self.fleet()).into_iter();
            all.map(|it| PlannedVolume::new(subject.key(), &it))
        });
        let node = |agent| Some(self.offers.agent(agent)?.info.node.into());
        Some(VolumeGroup {
            generations: group
                .iter()
                .filter_map(|it| self.volume_generation(it))
                .collect(),
            services: wanted.map(|(id, _)| id.to_string()).collect(),
            moving: moving.map(|it| VolumeMove {
                id: it.id,
                from: node(it.from()).unwrap_or_default(),
                to: node(it.to()).unwrap_or_default(),
            }),
            source_copies: moving
                .iter()
                .flat_map(|_| group)
                .map(|it| self.source_copy(it))
                .collect(),
            failover: self.delegates_volumes(site)
                && matches!(users[..], [only] if policy(&only.goal.spec).is_some_and(|it| it.failover)),
            volumes: volumes.collect(),
            every_ms: every
                .filter(|_| self.delegates_volumes(site))
                .map_or(0, |it| it.as_millis() as u64),
            keep: self.snapshots_kept(site, &policies),
            thins: self.level().supports(Feature::ThinnedSnapshots)
                && policies.iter().any(|it| it.keep.is_none()),
        })
    }

    /// A site does not know which snapshot a restore reads, so it deletes none while a member sends one.
    fn snapshots_kept(&self, site: &Site<'_>, policies: &[Snapshots]) -> u32 {
        let is_member = |agent| site.members.iter().any(|(own, _)| *own == agent);
        let mut active = self.services.volumes.transfers.active();
        if active.any(|it| it.snapshot.is_some() && is_member(it.sender())) {
            return u32::MAX;
        }
        let counts = policies.iter().map(|it| it.keep.unwrap_or(SNAPSHOTS_KEPT));
        counts.max().unwrap_or(SNAPSHOTS_KEPT)
    }

    /// The directory of a named volume on the source of its move.
    fn source_copy(&self, subject: &Subject) -> u64 {
        let volumes = &self.services.volumes;
        let former = volumes.transfers.reversible_move(subject);
        let former =
            former.and_then(|(_, copy)| Some(copy.volumes().first()?.terms.volume()?.created));
        volumes
            .named
            .get(&subject.key())
            .map_or(0, |it| former.unwrap_or(it.created))
    }
}
