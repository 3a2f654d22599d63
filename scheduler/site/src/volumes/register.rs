//! The generations that one member has stored, and its votes on new ones.

use bytes::Bytes;
use prost::Message;
use shoal_api::site_volumes::{Rank, VolumeGeneration, VolumeGroup};
use shoal_api::{Bug, NodeId};

use super::{MountState, Output, Scene, VolumeNote};

/// What survives a restart. The plan and the agent's tasks bound each list.
#[derive(Clone, PartialEq, Eq, Message)]
pub(super) struct StoredGenerations {
    /// One for each subject whose rank is not the default.
    #[prost(message, repeated, tag = "1")]
    pub current: Vec<VolumeGeneration>,
    /// The proposals that may have been committed.
    #[prost(message, repeated, tag = "2")]
    accepted: Vec<VolumeGeneration>,
    /// The generations under which this member's tasks may have written.
    #[prost(message, repeated, tag = "3")]
    used: Vec<VolumeGeneration>,
}

#[derive(Debug, Default)]
pub(super) struct Register {
    pub state: StoredGenerations,
    pub durable: StoredGenerations,
    writing: Option<StoredGenerations>,
}

impl StoredGenerations {
    pub fn find(&self, subject: &str) -> Option<&VolumeGeneration> {
        self.current.iter().find(|it| it.subject == subject)
    }

    /// A planned group with these generations.
    pub fn apply(&self, planned: &VolumeGroup) -> VolumeGroup {
        let mut group = planned.clone();
        for generation in &mut group.generations {
            if let Some(own) = self
                .find(&generation.subject)
                .filter(|it| it.corrects(generation))
            {
                generation.clone_from(own);
            }
        }
        group
    }

    fn rank(&self, subject: &str) -> Rank {
        self.find(subject)
            .map(VolumeGeneration::rank)
            .unwrap_or_default()
    }
}

impl Register {
    pub fn recover(bytes: &[u8]) -> Register {
        let state = StoredGenerations::decode(bytes).unwrap_or_default();
        Register {
            durable: state.clone(),
            state,
            writing: None,
        }
    }

    /// The state to store, if it has changed and no write is in progress.
    pub fn take_write(&mut self) -> Option<Bytes> {
        (self.writing.is_none() && self.state != self.durable).then(|| {
            self.writing
                .insert(self.state.clone())
                .encode_to_vec()
                .into()
        })
    }

    pub fn written(&mut self) {
        self.durable = self.writing.take().expect("a write was requested");
    }

    /// `None` while the disk is behind.
    pub fn note(&self) -> Option<VolumeNote> {
        (self.writing.is_none()).then(|| VolumeNote {
            current: self.durable.current.clone(),
            accepted: self.durable.accepted.clone(),
            ..VolumeNote::default()
        })
    }

    /// The highest open proposal for a subject that this member has accepted.
    pub fn accepted(&self, subject: &str) -> Option<&VolumeGeneration> {
        self.state
            .accepted
            .iter()
            .filter(|it| it.subject == subject)
            .max_by_key(|it| it.rank())
    }

    pub fn is_settled(&self, subject: &str) -> bool {
        self.accepted(subject).is_none() && self.state.find(subject) == self.durable.find(subject)
    }

    pub fn may_have_left(&self, planned: &VolumeGroup, node: NodeId) -> bool {
        let is_undecided = |it: &VolumeGeneration| self.state.rank(&it.subject).0 <= it.epoch;
        planned.moving.is_some_and(|it| it.from == node.into())
            && planned.generations.iter().all(is_undecided)
    }

    /// Takes a generation, unless the known one has at least its rank.
    pub fn raise(&mut self, new: &VolumeGeneration) {
        if new.rank() > self.state.rank(&new.subject) {
            self.state.current.retain(|it| it.subject != new.subject);
            self.state.current.push(new.clone());
            (self.state.accepted).retain(|it| it.subject != new.subject || it.rank() > new.rank());
        }
    }

    /// Takes the generations of the notes and of the plan, and forgets removed volumes.
    pub fn merge(&mut self, scene: &Scene<'_>) {
        let is_planned = |one: &VolumeGeneration| {
            scene
                .plan
                .generation(&one.subject)
                .map(|it| it.origin == one.origin)
        };
        // Restored masters may not know a service that still runs.
        let is_mounted = |one: &VolumeGeneration| {
            scene
                .usage
                .mounts
                .iter()
                .any(|it| it.subject == one.subject)
        };
        let StoredGenerations {
            current,
            accepted,
            used,
        } = &mut self.state;
        for list in [current, accepted, used] {
            list.retain(|it| is_planned(it).unwrap_or_else(|| is_mounted(it)));
        }
        let is_deaf = scene.config.bugs.has(Bug::IgnoreNeighbourGenerations);
        let notes = scene.neighbours.values().flat_map(|it| &it.note.volumes);
        let heard = notes
            .flat_map(|it| &it.current)
            .filter(|it| is_planned(it) == Some(true) && !is_deaf);
        let planned = scene.plan.volumes.iter().flat_map(|it| &it.generations);
        heard.chain(planned).for_each(|it| self.raise(it));
    }

    /// Notes which copies this member's tasks use, and sets aside those that the site has superseded.
    pub fn track_use(&mut self, scene: &Scene<'_>, outputs: &mut Vec<Output>) {
        for planned in &scene.plan.volumes {
            let group = self.state.apply(planned);
            let is_active = scene
                .mounts(&group)
                .any(|it| it.state == MountState::Active);
            let has_user = scene.mounts(&group).any(|mount| {
                mount.state != MountState::Interrupted
                    && group
                        .generation(&mount.subject)
                        .is_some_and(|it| it.copy == mount.copy)
            });
            for current in &group.generations {
                let is_stale = |it: &mut VolumeGeneration| {
                    it.subject == current.subject
                        && (it.owner, it.copy) != (current.owner, current.copy)
                };
                for old in self
                    .state
                    .used
                    .extract_if(.., |it| is_stale(it) && !is_active)
                {
                    // Masters dispose of the source of their own transfer.
                    if old.is_named() && old.epoch < current.epoch {
                        let (label, mut former) = (format!("{}:", old.subject), group.clone());
                        former.generations = vec![old];
                        let own = former
                            .contents()
                            .into_iter()
                            .filter(|it| it.0.starts_with(&label));
                        outputs.extend(own.map(|it| Output::Diverged(it.1)));
                    }
                }
                let is_open = current.owner == scene.config.node.into()
                    && self.accepted(&current.subject).is_none();
                if is_open && has_user && !self.state.used.contains(&current.identity()) {
                    self.state.used.retain(|it| it.subject != current.subject);
                    self.state.used.push(current.identity());
                }
            }
        }
    }

    /// Accepts the proposals of neighbours, and drops those that their authors have withdrawn.
    pub fn vote(&mut self, scene: &Scene<'_>) {
        (self.state.accepted).retain(|it| scene.neighbours.contains_key(&it.owner.into()));
        for (node, note) in scene.notes() {
            (self.state.accepted)
                .retain(|it| it.owner != node.into() || note.proposed.contains(it));
            let is_new = note
                .proposed
                .iter()
                .all(|it| !self.state.accepted.contains(it));
            let is_valid = |it: &VolumeGeneration| {
                it.owner == node.into() && self.agrees(scene, note, it) == Some(true)
            };
            if is_new && note.proposed.iter().all(is_valid) {
                self.state.accepted.extend(note.proposed.iter().cloned());
            }
        }
    }

    fn agrees(&self, scene: &Scene<'_>, note: &VolumeNote, new: &VolumeGeneration) -> Option<bool> {
        let group = self.state.apply(scene.plan.volume_group(&new.subject)?);
        let current = group
            .generation(&new.subject)
            .filter(|it| it.origin == new.origin)?;
        let base = note.current.iter().find(|it| it.subject == new.subject);
        let is_informed = base.map(VolumeGeneration::rank).unwrap_or_default() >= current.rank();
        let undoes = group
            .moving
            .is_some_and(|it| (it.id, it.from) == (new.transfer, new.owner));
        let is_justified = match new.loss {
            Some(_) => group.failover && scene.is_lost(current.owner.into(), &group),
            None => {
                current.owner == new.owner
                    || (undoes && !self.state.used.contains(&current.identity()))
            }
        };
        Some(is_informed && is_justified && new.rank() > current.rank())
    }
}
