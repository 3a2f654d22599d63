//! Creates a generation in which this member owns a group of volumes.
//!
//! It proposes, waits for the votes, has a snapshot installed if it lacks the data, and commits. Only the author commits
//! a proposal, and a restart withdraws it.

use std::collections::BTreeMap;

use shoal_api::site_volumes::{Loss, VolumeGeneration, VolumeGroup};
use shoal_api::{Instant, NodeId, Prng, named};

use super::register::Register;
use super::{MountState, Output, Scene};
use crate::fault::{Fault, Kind, NO_PORT};
use crate::limits;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cause {
    /// The owner is down. It needs a majority.
    Failover,
    /// Root has ordered a restore. It needs no vote.
    Command,
    /// A cut has interrupted a move away from this member. It needs the target's vote.
    Undo,
    /// This member is the owner, and the author of an accepted failover is down. It needs a majority.
    Reclaim,
}

#[derive(Debug)]
struct Proposal {
    cause: Cause,
    /// The generations that it replaces.
    base: Vec<VolumeGeneration>,
    /// The group with the new generations.
    group: VolumeGroup,
    since: Instant,
    is_restoring: bool,
}

/// A member has one proposal at a time, because its agent has one journal for restores.
#[derive(Debug, Default)]
pub(super) struct Proposer {
    proposal: Option<Proposal>,
    /// By service: when the last attempt failed, and why.
    failures: BTreeMap<String, (Instant, String)>,
}

impl Proposer {
    pub fn announced(&self) -> &[VolumeGeneration] {
        let open = self
            .proposal
            .as_ref()
            .filter(|it| it.cause != Cause::Command);
        open.map_or(&[], |it| &it.group.generations)
    }

    pub fn restore(&self) -> Option<&VolumeGroup> {
        Some(&self.proposal.as_ref().filter(|it| it.is_restoring)?.group)
    }

    pub fn concerns(&self, subject: &str) -> bool {
        self.proposal
            .iter()
            .any(|it| it.group.generation(subject).is_some())
    }

    pub fn faults(&self) -> impl Iterator<Item = Fault> {
        self.failures
            .iter()
            .map(|(service, (_, why))| Fault::new(Kind::VolumesUnavailable, service, NO_PORT, why))
    }

    /// Begins the restore that root has ordered, unless another restore is in progress.
    pub fn force(
        &mut self,
        scene: &Scene<'_>,
        register: &Register,
        subject: &str,
        snapshot: String,
    ) {
        let Some(planned) = scene
            .plan
            .volume_group(subject)
            .filter(|_| self.restore().is_none())
        else {
            return;
        };
        self.proposal = Proposal::new(scene, register, planned, Cause::Command);
        match &mut self.proposal {
            None => self.fail(scene, planned, "this agent has no standby of the service"),
            Some(own) => {
                let losses = own.group.generations.iter_mut().flat_map(|it| &mut it.loss);
                losses.for_each(|it| it.snapshot.clone_from(&snapshot));
            }
        }
    }

    /// Commits a restored copy, unless the owner has returned meanwhile.
    pub fn restored(
        &mut self,
        scene: &Scene<'_>,
        register: &mut Register,
        result: Result<(String, u64), String>,
        outputs: &mut Vec<Output>,
    ) {
        let Some(mut own) = self.proposal.take_if(|it| it.is_restoring) else {
            return;
        };
        match result {
            Err(why) => self.fail(scene, &own.group, &why),
            Ok(_) if !own.is_wanted(scene, register) => {
                let is_current = own.group.generations.iter().any(|new| {
                    register
                        .state
                        .find(&new.subject)
                        .is_some_and(|it| (it.owner, it.copy) == (new.owner, new.copy))
                });
                let unused = own.group.contents().into_iter().filter(|_| !is_current);
                outputs.extend(unused.map(|it| Output::Discard(it.1)));
            }
            Ok((snapshot, taken)) => {
                for loss in own.group.generations.iter_mut().flat_map(|it| &mut it.loss) {
                    (loss.snapshot, loss.from, loss.until) =
                        (snapshot.clone(), taken, loss.until.max(taken));
                }
                self.commit(&own, register);
            }
        }
    }

    pub fn advance(&mut self, scene: &Scene<'_>, register: &mut Register) {
        self.failures
            .retain(|_, (at, _)| scene.now < *at + 3 * limits::VOLUME_VOTE);
        if self.restore().is_some() {
            return;
        }
        let kept = self
            .proposal
            .take()
            .filter(|it| it.is_wanted(scene, register) && !it.has_rival(scene));
        let Some(mut own) = kept.or_else(|| self.next(scene, register)) else {
            return;
        };
        match (own.missing_votes(scene), own.cause) {
            (None, Cause::Undo | Cause::Reclaim) => return self.commit(&own, register),
            (None, Cause::Failover | Cause::Command) => own.is_restoring = true,
            (Some(why), _) if own.since + limits::VOLUME_VOTE <= scene.now => {
                return self.fail(scene, &own.group, &why);
            }
            (Some(_), _) => {}
        }
        self.proposal = Some(own);
    }

    fn next(&self, scene: &Scene<'_>, register: &Register) -> Option<Proposal> {
        let is_paused = |service: &String| {
            self.failures
                .get(service)
                .is_some_and(|it| scene.now < it.0 + limits::VOLUME_VOTE)
        };
        let mut due = scene.plan.volumes.iter().filter(|group| {
            let mut others = scene.notes().flat_map(|(_, it)| &it.proposed);
            !group.services.iter().any(is_paused)
                && others.all(|it| group.generation(&it.subject).is_none())
        });
        due.find_map(|it| Proposal::new(scene, register, it, cause(scene, register, it)?))
    }

    fn commit(&mut self, own: &Proposal, register: &mut Register) {
        self.failures
            .retain(|it, _| !own.group.services.contains(it));
        for (new, base) in own.group.generations.iter().zip(&own.base) {
            let mut new = new.clone();
            new.keep_losses(&base.unacknowledged);
            register.raise(&new);
        }
    }

    fn fail(&mut self, scene: &Scene<'_>, group: &VolumeGroup, why: &str) {
        self.failures.extend(
            group
                .services
                .iter()
                .map(|it| (it.clone(), (scene.now, why.to_owned()))),
        );
    }
}

/// Why this member should own a group.
fn cause(scene: &Scene<'_>, register: &Register, planned: &VolumeGroup) -> Option<Cause> {
    let mut services = planned
        .services
        .iter()
        .filter_map(|it| scene.wanted.get(it));
    if (!planned.failover && planned.moving.is_none())
        || services.all(|it| it.instances == 0)
        || scene.usage.is_shutting_down
    {
        return None;
    }
    let (group, node) = (register.state.apply(planned), scene.config.node);
    let (newest, owner) = (group.newest()?, group.owner()?);
    if register.may_have_left(planned, node)
        && planned.moving.is_some_and(|it| newest.transfer <= it.id)
        && scene
            .mounts(planned)
            .any(|it| it.state == MountState::Interrupted)
    {
        return Some(Cause::Undo);
    }
    if !group.failover || !scene.is_majority(scene.notes().count()) {
        return None;
    }
    let is_blocked =
        accepted(scene, register, newest).any(|it| scene.is_lost(it.owner.into(), planned));
    match owner == node {
        true => is_blocked.then_some(Cause::Reclaim),
        false => scene.is_lost(owner, planned).then_some(Cause::Failover),
    }
}

/// The open proposals for a volume that this member or a neighbour has accepted.
fn accepted<'a>(
    scene: &'a Scene<'_>,
    register: &'a Register,
    current: &'a VolumeGeneration,
) -> impl Iterator<Item = &'a VolumeGeneration> {
    let all = scene
        .notes()
        .flat_map(|(_, it)| &it.accepted)
        .chain(register.accepted(&current.subject));
    all.filter(|it| it.is_of_same_volume(current) && it.rank() > current.rank())
}

/// The directory into which a subject is restored: the one that this member's newest waiting task mounts.
fn spare_copy(scene: &Scene<'_>, group: &VolumeGroup, subject: &VolumeGeneration) -> Option<u64> {
    let is_free =
        subject.is_named() && scene.mounts(group).all(|it| it.state != MountState::Active);
    // A launch can arrive before the plan that makes its copy the current one. That copy must not be overwritten.
    let newest_known = named::TRANSFERRED | group.generation(&subject.subject)?.transfer;
    let waiting = scene.mounts(group).filter(|it| {
        it.state == MountState::Waiting && !it.service.is_empty() && it.copy <= newest_known
    });
    waiting
        .max_by_key(|it| it.subject == subject.subject)
        .filter(|_| is_free)
        .map(|it| it.copy)
}

impl Proposal {
    fn new(
        scene: &Scene<'_>,
        register: &Register,
        planned: &VolumeGroup,
        cause: Cause,
    ) -> Option<Proposal> {
        let (mut group, node) = (register.state.apply(planned), scene.config.node);
        let base = group.generations.clone();
        let known = base
            .iter()
            .flat_map(|it| accepted(scene, register, it).chain([it]));
        let epoch = known.map(|it| it.epoch).max()?.checked_add(1)?;
        let nonce = Prng::new(node.0 as u64).next_u64()
            ^ Prng::new(scene.config.generation.0)
                .child("nonce")
                .next_u64()
            ^ scene.now.as_nanos();
        let until = (scene.wall.as_seconds() as u64)
            .saturating_sub(scene.silence(group.owner()?).as_secs());
        for (at, new) in group.generations.iter_mut().enumerate() {
            (new.epoch, new.nonce, new.owner, new.loss) = (epoch, nonce, node.into(), None);
            // Votes compare proposals, and older members drop this field.
            new.unacknowledged.clear();
            match cause {
                Cause::Failover | Cause::Command => {
                    new.copy = spare_copy(scene, planned, new)?;
                    new.loss = Some(Loss {
                        until,
                        ..Loss::default()
                    });
                }
                Cause::Undo => {
                    (new.copy, new.transfer) = (*planned.source_copies.get(at)?, planned.moving?.id)
                }
                Cause::Reclaim => {}
            }
        }
        Some(Proposal {
            cause,
            base,
            group,
            since: scene.now,
            is_restoring: false,
        })
    }

    /// Whether its cause still holds, and the generations that it replaces are still current.
    fn is_wanted(&self, scene: &Scene<'_>, register: &Register) -> bool {
        let planned = self
            .base
            .first()
            .and_then(|it| scene.plan.volume_group(&it.subject));
        planned.is_some_and(|it| {
            register.state.apply(it).generations == self.base
                && (self.cause == Cause::Command || cause(scene, register, it) == Some(self.cause))
        })
    }

    fn has_rival(&self, scene: &Scene<'_>) -> bool {
        let mut others = scene.notes().flat_map(|(_, it)| &it.proposed);
        self.cause != Cause::Command
            && others.any(|other| {
                self.group
                    .generation(&other.subject)
                    .is_some_and(|it| it.rank() < other.rank())
            })
    }

    /// Why it cannot proceed yet.
    fn missing_votes(&self, scene: &Scene<'_>) -> Option<String> {
        let agreeing = scene.notes().filter(|(_, note)| {
            self.group
                .generations
                .iter()
                .all(|it| note.accepted.contains(it))
        });
        let voters = Vec::from_iter(agreeing.map(|(node, _)| node));
        let target = self
            .group
            .moving
            .filter(|_| self.cause == Cause::Undo)
            .map(|it| NodeId::from(it.to));
        if let Some(target) = target.filter(|it| !voters.contains(it)) {
            return Some(format!(
                "its volumes were moving to {}, which may have used them",
                scene.plan.name_of(target)
            ));
        }
        let needs_majority = self.group.failover && self.cause != Cause::Command;
        (needs_majority && !scene.is_majority(voters.len()))
            .then(|| "no majority of the site agrees to the failover".to_owned())
    }
}
