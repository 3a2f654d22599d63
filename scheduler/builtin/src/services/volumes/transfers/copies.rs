//! Locates the copies of volumes, and records which of them are superseded or have snapshots.

use std::sync::Arc;

use shoal_api::trash::{OwnedVolume, VolumeOwner};
use shoal_api::{AgentId, InstanceId, Terms, named};
use shoal_ledger::Proto;

use super::{Subject, Transfer, VolumeCopy};
use crate::Fleet;
use crate::limits::SUPERSEDED_COPIES;
use crate::services::volumes::reservations::is_volume;
use crate::services::{Consequence, Services, Volumes, kept};

/// One volume that a transfer copies.
#[derive(Clone, Debug)]
pub struct VolumePair {
    pub subject: Subject,
    /// Absent in a restore.
    pub source: Option<OwnedVolume>,
    /// The new copy.
    pub target: OwnedVolume,
}

pub(crate) fn volume_path(terms: &Terms) -> Option<&str> {
    Some(&terms.volume()?.container_path)
}

impl Volumes {
    /// The agent with the authoritative copy. `None` if the subject is removed.
    pub fn agent_of(&self, subject: &Subject) -> Option<AgentId> {
        match subject {
            Subject::Home(home) => self.home(*home).filter(|it| !it.doomed).map(|it| it.agent),
            Subject::Named(name) => self.named.get(name).map(|it| it.agent),
        }
    }

    fn former_owner(&self, subject: &Subject) -> VolumeOwner {
        let last = self.transfers.latest(subject);
        VolumeOwner {
            service: last.map_or_else(|| subject.key(), |it| it.name.clone()),
            index: last.and_then(|it| it.index),
            users: last.map(|it| it.users.clone()).unwrap_or_default(),
        }
    }

    pub(crate) fn supersede(
        &mut self,
        subject: &Subject,
        agent: AgentId,
        copy: VolumeCopy,
        fleet: &dyn Fleet,
    ) {
        let all = &mut self.transfers.superseded;
        let gone = all.iter().find(|(key, _)| fleet.agent(key.0).is_none());
        if all.len() >= SUPERSEDED_COPIES
            && let Some(key) = gone.map(|(key, _)| key.clone())
        {
            all.remove(&key);
        }
        all.insert((agent, subject.key()), Proto(copy));
    }

    /// Forgets a superseded copy, whose volumes are on their way to a trash.
    pub fn release_copy(&mut self, agent: AgentId, key: &str) {
        self.transfers.superseded.remove(&(agent, key.to_owned()));
    }

    /// Keeps a superseded copy out of the trash if it has this volume, which has become authoritative again. That
    /// happens when a move is cancelled after a restore, and its target then reports a task.
    pub fn reinstate_copy(&mut self, subject: &Subject, agent: AgentId, volume: &Terms) {
        let (all, key) = (&mut self.transfers.superseded, (agent, subject.key()));
        let listed = all.get(&key).map(|row| row.0.volumes()).unwrap_or_default();
        if listed.iter().any(|it| *it.terms == *volume) {
            all.remove(&key);
        }
    }

    /// Also gives up a lost home, whose instance then starts with empty volumes.
    pub(super) fn forget_snapshots(&mut self, subject: &Subject, out: &mut Vec<Consequence>) {
        let row = self.transfers.snapshotted.remove(&subject.key());
        if let Some(home) = subject.home()
            && row.is_some_and(|it| it.0.is_lost)
        {
            self.retire(home);
            self.wipe_home(home, out);
        }
    }

    /// Records that the volumes with snapshots on an agent wait for a restore.
    pub fn mark_lost(&mut self, agent: AgentId) {
        let keys = self.transfers.snapshotted.iter().map(|it| it.0.clone());
        let keys = keys.filter(|key| self.agent_of(&Subject::parse(key)) == Some(agent));
        for key in keys.collect::<Vec<_>>() {
            self.transfers
                .snapshotted
                .update(&key, |row| row.0.is_lost = true);
        }
    }
}

impl Services {
    /// The volumes of the authoritative copy. A home on an agent that is gone has none.
    pub fn volumes_of(&self, subject: &Subject, fleet: &dyn Fleet) -> Vec<OwnedVolume> {
        match (subject, self.volumes.agent_of(subject)) {
            (Subject::Home(home), Some(agent)) => self.home_volumes(*home, agent, fleet),
            (Subject::Home(_), None) => Vec::new(),
            (Subject::Named(name), _) => Vec::from_iter(self.volumes.named.owned(name)),
        }
    }

    /// The path of the service and the instance index, or the name of the volume.
    pub fn name_of(&self, subject: &Subject) -> (String, Option<u32>) {
        let owner = subject.home().and_then(|home| self.owner_of(home));
        owner.map_or_else(|| (subject.key(), None), |it| (it.service, it.index))
    }

    /// The volumes of a home on any agent.
    pub fn home_volumes(
        &self,
        home: InstanceId,
        agent: AgentId,
        fleet: &dyn Fleet,
    ) -> Vec<OwnedVolume> {
        let owner = self
            .owner_of(home)
            .unwrap_or_else(|| self.volumes.former_owner(&Subject::Home(home)));
        let kept = fleet.agent(agent).map(|info| kept(&info.resources, home));
        let volumes = kept.iter().flatten().filter(|it| is_volume(it));
        let terms = volumes.filter_map(|it| it.terms.clone());
        terms
            .map(|terms| OwnedVolume {
                terms,
                owner: owner.clone(),
            })
            .collect()
    }

    /// The volumes of a subject on the target of its transfer.
    pub fn target_volumes(
        &self,
        transfer: &Transfer,
        subject: &Subject,
        fleet: &dyn Fleet,
    ) -> Vec<OwnedVolume> {
        match subject {
            _ if transfer.is_in_place() => self.volumes_of(subject, fleet),
            Subject::Home(home) => self.home_volumes(*home, transfer.to(), fleet),
            Subject::Named(name) => vec![OwnedVolume {
                terms: Arc::new(named::terms(name, transfer.created())),
                owner: self
                    .volumes
                    .named
                    .owned(name)
                    .map_or_else(|| self.volumes.former_owner(subject), |it| it.owner),
            }],
        }
    }

    /// What a pass copies. `None` if a volume has no counterpart on the target.
    pub fn volume_pairs(&self, transfer: &Transfer, fleet: &dyn Fleet) -> Option<Vec<VolumePair>> {
        let mut pairs = Vec::new();
        for subject in transfer.subjects() {
            let targets = self.target_volumes(transfer, &subject, fleet);
            let pair = |source, target: &OwnedVolume| VolumePair {
                subject: subject.clone(),
                source,
                target: target.clone(),
            };
            if transfer.snapshot.is_some() {
                pairs.extend(targets.iter().map(|target| pair(None, target)));
                continue;
            }
            for source in self.volumes_of(&subject, fleet) {
                let target = targets
                    .iter()
                    .find(|it| volume_path(&it.terms) == volume_path(&source.terms))?;
                pairs.push(pair(Some(source), target));
            }
        }
        (!pairs.is_empty()).then_some(pairs)
    }

    /// The authoritative copy, as last recorded if its agent is gone.
    pub(crate) fn current_copy(
        &self,
        subject: &Subject,
        agent: AgentId,
        fleet: &dyn Fleet,
    ) -> VolumeCopy {
        match self.volumes.transfers.snapshotted.get(&subject.key()) {
            Some(row) if fleet.agent(agent).is_none() => row.0.clone(),
            Some(_) | None => VolumeCopy::new(agent, &self.volumes_of(subject, fleet), fleet),
        }
    }

    pub(crate) fn note_snapshots(&mut self, subject: &Subject, fleet: &dyn Fleet) {
        if let Some(agent) = self.volumes.agent_of(subject) {
            let copy = self.current_copy(subject, agent, fleet);
            self.volumes
                .transfers
                .snapshotted
                .insert(subject.key(), Proto(copy));
        }
    }
}
