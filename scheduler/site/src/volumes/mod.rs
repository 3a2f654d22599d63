//! Decides which copy of each volume the tasks of a site may use. `docs/internals/site-volumes.md` gives the reasons.
//!
//! `register` merges and stores generations, and votes. `proposer` creates new ones: for a failover, for a restore by
//! root, and to undo a move.

mod proposer;
mod register;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use shoal_api::site_volumes::{VolumeGeneration, VolumeGroup};
use shoal_api::trash::OwnedVolume;
use shoal_api::{Instant, NodeId, Timestamp};

use self::proposer::Proposer;
use self::register::Register;
use crate::fault::Fault;
use crate::neighbour::Neighbour;
use crate::note::Wanted;
use crate::{Config, MemberState, Plan, limits};

/// The part of a note about volumes. It has only what is on the sender's disk.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct VolumeNote {
    /// The newest generations, except those with the default rank.
    #[prost(message, repeated, tag = "1")]
    current: Vec<VolumeGeneration>,
    /// The proposals of other members that the sender has accepted.
    #[prost(message, repeated, tag = "2")]
    accepted: Vec<VolumeGeneration>,
    /// What the sender proposes in place of `current`.
    #[prost(message, repeated, tag = "3")]
    proposed: Vec<VolumeGeneration>,
    #[prost(bool, tag = "4")]
    is_shutting_down: bool,
}

/// What the member's own agent does with volumes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// Those of newer definitions come last.
    pub mounts: Vec<Mount>,
    /// Whether a master has sent the plan since the agent started.
    pub has_fresh_plan: bool,
    /// Whether the machine is shutting down.
    pub is_shutting_down: bool,
}

/// One task's use of one subject.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mount {
    /// The task's service. Empty for a job.
    pub service: String,
    /// See [`VolumeGeneration::subject`].
    pub subject: String,
    /// See [`VolumeGeneration::copy`].
    pub copy: u64,
    /// The state of the task.
    pub state: MountState,
}

/// The state of a task that has a volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MountState {
    /// It has a process, or may have one.
    Active,
    /// It has none, and starts once it has [`Access::Open`].
    Waiting,
    /// It has ended, and no master can be asked for its successor.
    Interrupted,
}

/// What a task may do with its copy of a volume.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Access {
    /// It may start.
    Open,
    /// It may keep its process, but not start one, for this reason.
    Wait(String),
    /// It must stop, for this reason.
    Superseded(String),
}

/// An event about volumes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    /// The last [`Output::Store`] is on disk.
    Stored,
    /// Root asks this member to take over the group of a subject, without a vote.
    TakeOver {
        /// The subject.
        subject: String,
        /// The id of the snapshot.
        snapshot: String,
    },
    /// The result of [`crate::View::restore`]: the id of the installed snapshot, and when it was taken.
    Restored(Result<(String, u64), String>),
}

/// A request about volumes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Store this for [`crate::Site::recover_volumes`]. Answer with [`Input::Stored`].
    Store(bytes::Bytes),
    /// Move a restored copy that was never used to the trash.
    Discard(OwnedVolume),
    /// Move a superseded copy to the trash, and keep it there.
    Diverged(OwnedVolume),
}

/// The site at one moment.
pub(crate) struct Scene<'a> {
    pub config: Config,
    pub now: Instant,
    pub wall: Timestamp,
    pub plan: &'a Plan,
    pub usage: &'a Usage,
    pub neighbours: &'a BTreeMap<NodeId, Neighbour>,
    pub alive: &'a BTreeSet<NodeId>,
    pub wanted: &'a BTreeMap<String, Wanted>,
}

/// One member's knowledge of its site's volumes.
///
/// # Invariants
/// - the rank of a volume never falls;
/// - no task starts under a generation that is not on disk, or while a proposal for its volume is open.
#[derive(Debug, Default)]
pub struct Volumes {
    register: Register,
    proposer: Proposer,
    note: Option<VolumeNote>,
    listening_since: Option<Instant>,
    has_listened: bool,
    /// The version of the newest plan of a neighbour that does not list this member.
    removed_in: (u64, u64),
}

impl Volumes {
    pub(crate) fn recover(stored: &[u8]) -> Volumes {
        Volumes {
            register: Register::recover(stored),
            ..Volumes::default()
        }
    }

    pub(crate) fn step(&mut self, scene: &Scene<'_>, input: Option<Input>) -> Vec<Output> {
        let mut outputs = Vec::new();
        self.listen(scene);
        self.register.merge(scene);
        match input {
            None => {}
            Some(Input::Stored) => self.register.written(),
            Some(Input::TakeOver { subject, snapshot }) => {
                self.proposer
                    .force(scene, &self.register, &subject, snapshot)
            }
            Some(Input::Restored(result)) => {
                self.proposer
                    .restored(scene, &mut self.register, result, &mut outputs)
            }
        }
        self.register.track_use(scene, &mut outputs);
        self.register.vote(scene);
        self.proposer.advance(scene, &mut self.register);
        outputs.extend(self.register.take_write().map(Output::Store));
        if let Some(stored) = self.register.note() {
            self.note = (!scene.plan.volumes.is_empty()).then(|| VolumeNote {
                proposed: self.proposer.announced().to_vec(),
                is_shutting_down: scene.usage.is_shutting_down,
                ..stored
            });
        }
        outputs
    }

    fn listen(&mut self, scene: &Scene<'_>) {
        let limit = match scene.usage.has_fresh_plan {
            true => limits::SETTLE,
            false => limits::VOLUME_LISTEN,
        };
        let mut notes = scene.neighbours.values().map(|it| &it.note);
        self.has_listened |= *self.listening_since.get_or_insert(scene.now) + limit <= scene.now
            || notes.all(|it| it.version() != (0, 0));
    }

    /// Returns whether it is news.
    pub(crate) fn note_removal(&mut self, version: (u64, u64)) -> bool {
        let newest = self.removed_in.max(version);
        std::mem::replace(&mut self.removed_in, newest) < newest
    }

    /// Whether a neighbour has a newer plan that does not list this member.
    pub fn is_removed(&self, plan: &Plan) -> bool {
        self.removed_in > plan.version()
    }

    pub(crate) fn note(&self) -> Option<VolumeNote> {
        self.note.clone()
    }

    pub(crate) fn restore(&self) -> Option<VolumeGroup> {
        self.proposer.restore().cloned()
    }

    pub(crate) fn faults(&self) -> impl Iterator<Item = Fault> {
        self.proposer.faults()
    }

    /// The groups of a plan, with the generations that are on disk.
    pub(crate) fn groups(&self, plan: &Plan) -> Vec<VolumeGroup> {
        plan.volumes
            .iter()
            .map(|it| self.register.durable.apply(it))
            .collect()
    }

    /// The newest generation of a subject.
    pub fn generation<'a>(&'a self, plan: &'a Plan, subject: &str) -> Option<&'a VolumeGeneration> {
        self.register
            .state
            .find(subject)
            .or_else(|| plan.generation(subject))
    }

    /// The stored generations that the masters lack, judged by their plan.
    pub fn unreported(&self, plan: &Plan) -> Vec<VolumeGeneration> {
        let all = self.register.durable.current.iter();
        all.filter(|own| {
            plan.generation(&own.subject)
                .is_some_and(|it| own.corrects(it))
        })
        .cloned()
        .collect()
    }

    /// What a task on `node` may do with a copy. `None` if the site does not know the subject.
    pub fn access(&self, plan: &Plan, node: NodeId, subject: &str, copy: u64) -> Option<Access> {
        let current = self.generation(plan, subject)?;
        Some(if (current.owner, current.copy) != (node.into(), copy) {
            let why = format!(
                "the current copy of its volumes is on {}",
                plan.name_of(current.owner.into())
            );
            // Only the plan has the default rank, and restored masters may be wrong.
            match current.rank() == Default::default() {
                true => Access::Wait(why),
                false => Access::Superseded(why),
            }
        } else if self.is_removed(plan) {
            let why = format!("this agent was removed from site {}", plan.site);
            // Restored masters may only not have met this agent yet.
            match self.removed_in.0 == plan.incarnation {
                true => Access::Superseded(why),
                false => Access::Wait(why),
            }
        } else if !self.has_listened {
            Access::Wait(
                "waiting to hear whether a neighbour has a newer copy of its volumes".to_owned(),
            )
        } else if let Some(rival) = self.register.accepted(subject) {
            Access::Wait(format!(
                "{} may have taken over its volumes",
                plan.name_of(rival.owner.into())
            ))
        } else if !self.is_settled(subject) {
            Access::Wait("waiting until the generation of its volumes is stored".to_owned())
        } else {
            Access::Open
        })
    }

    fn is_settled(&self, subject: &str) -> bool {
        self.register.is_settled(subject) && !self.proposer.concerns(subject)
    }

    /// Whether masters may have completed a move of a group away from `node`, and the site has not undone it.
    pub fn may_have_left(&self, group: &VolumeGroup, node: NodeId) -> bool {
        self.register.may_have_left(group, node)
    }

    /// For each service with failover, the only member that may hold its lease. `None` during a vote.
    pub fn lease_holders(&self, plan: &Plan) -> BTreeMap<String, Option<NodeId>> {
        let groups = plan.volumes.iter().filter(|it| it.failover);
        let all = groups.flat_map(|group| {
            let is_settled = group
                .generations
                .iter()
                .all(|it| self.is_settled(&it.subject));
            let owner = self
                .register
                .state
                .apply(group)
                .owner()
                .filter(|_| is_settled);
            group.services.iter().map(move |it| (it.clone(), owner))
        });
        all.collect()
    }
}

impl Scene<'_> {
    /// The notes of the neighbours that are up.
    fn notes(&self) -> impl Iterator<Item = (NodeId, &VolumeNote)> {
        let up = self.neighbours.iter().filter(|(_, it)| it.is_up(self.now));
        up.filter_map(|(node, it)| Some((*node, it.note.volumes.as_ref()?)))
    }

    /// Whether this member and that many neighbours are a majority.
    fn is_majority(&self, neighbours: usize) -> bool {
        2 * (neighbours + 1) > self.neighbours.len() + 1
    }

    fn silence(&self, node: NodeId) -> Duration {
        self.neighbours
            .get(&node)
            .map_or(Duration::ZERO, |it| self.now.since(it.silent_since))
    }

    /// Whether a node is down by the `takeover_after` of a group's service, or has left the site.
    fn is_lost(&self, node: NodeId, group: &VolumeGroup) -> bool {
        let Some(member) = self.neighbours.get(&node) else {
            return node != self.config.node;
        };
        let after = crate::machine::takeover_after(
            group.services.first().and_then(|it| self.wanted.get(it)),
        );
        let reboots = member
            .note
            .volumes
            .as_ref()
            .is_some_and(|it| it.is_shutting_down);
        member.state(self.now, after, self.alive.contains(&node)) == MemberState::Down
            && (!reboots || self.silence(node) >= limits::VOLUME_REBOOT)
    }

    /// The own mounts of a group's volumes.
    fn mounts(&self, group: &VolumeGroup) -> impl Iterator<Item = &Mount> {
        self.usage
            .mounts
            .iter()
            .filter(|it| group.generation(&it.subject).is_some())
    }
}
