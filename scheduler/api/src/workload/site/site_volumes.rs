//! What masters and the members of a site exchange about volumes. `docs/internals/site-volumes.md` has the design.

use std::sync::Arc;

use crate::limits::LOST_PERIODS;
use crate::workload::site::Node;
use crate::workload::volume::trash::OwnedVolume;
use crate::{NodeId, named};

/// Orders the generations of a volume. A volume that has never moved has the default.
pub type Rank = (u64, u64, u64);

/// Names the authoritative copy of a volume. Of two generations with one subject and origin, the higher rank wins.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct VolumeGeneration {
    /// The name of a named volume, or the id of a *home*: the persistent volumes reserved for one instance.
    #[prost(string, tag = "1")]
    pub subject: String,
    /// Distinguishes a named volume from earlier ones of the same name. 0 for a home.
    #[prost(uint64, tag = "2")]
    pub origin: u64,
    /// Rises with each decision of the site, which therefore outranks a concurrent one of the masters.
    #[prost(uint64, tag = "3")]
    pub epoch: u64,
    /// Distinguishes the proposals for one epoch.
    #[prost(fixed64, tag = "4")]
    pub nonce: u64,
    /// The id of the last transfer that was completed, or that the site undid.
    #[prost(uint64, tag = "5")]
    pub transfer: u64,
    /// The node that has the copy.
    #[prost(message, required, tag = "6")]
    pub owner: Node,
    /// The `created` number of a named volume's directory. 0 for a home.
    #[prost(uint64, tag = "7")]
    pub copy: u64,
    /// Present if a failover, or a restore within a site, made this copy from a snapshot.
    #[prost(message, optional, tag = "8")]
    pub loss: Option<Loss>,
    /// The losses that no operator has acknowledged, oldest first. From level 5.
    #[prost(message, repeated, tag = "9")]
    pub unacknowledged: Vec<Loss>,
}

/// The writes that a restored copy lacks. Times are in seconds since 1970.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Loss {
    /// The id of the snapshot.
    #[prost(string, tag = "1")]
    pub snapshot: String,
    /// When the snapshot was taken.
    #[prost(uint64, tag = "2")]
    pub from: u64,
    /// The last contact with the previous owner.
    #[prost(uint64, tag = "3")]
    pub until: u64,
}

/// The generations that an agent reports to masters.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct GenerationReport {
    /// Those that its plan lacks.
    #[prost(message, repeated, tag = "1")]
    pub generations: Vec<VolumeGeneration>,
}

/// Volumes that share a user. They are on one agent, and in the same snapshots.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct VolumeGroup {
    /// One for each subject, in the order of the subjects. The first names the series of snapshots.
    #[prost(message, repeated, tag = "1")]
    pub generations: Vec<VolumeGeneration>,
    /// The services that should have an instance on these volumes.
    #[prost(string, repeated, tag = "2")]
    pub services: Vec<String>,
    /// The move whose source still has its copy.
    #[prost(message, optional, tag = "3")]
    pub moving: Option<VolumeMove>,
    /// Whether a neighbour takes over from a snapshot when the owner is down.
    #[prost(bool, tag = "4")]
    pub failover: bool,
    /// See [`VolumeGroup::contents`].
    #[prost(message, repeated, tag = "5")]
    pub volumes: Vec<PlannedVolume>,
    /// The interval at which the owner takes snapshots. 0 if there is no schedule, or if masters keep it.
    #[prost(uint64, tag = "6")]
    pub every_ms: u64,
    /// The number of newest snapshots to keep.
    #[prost(uint32, tag = "7")]
    pub keep: u32,
    /// While it is moving: for each subject, the [`VolumeGeneration::copy`] on the source.
    #[prost(uint64, repeated, tag = "8")]
    pub source_copies: Vec<u64>,
    /// Whether older snapshots are thinned. Otherwise they are deleted.
    #[prost(bool, tag = "9")]
    pub thins: bool,
}

/// A move that masters have begun.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct VolumeMove {
    /// The id of the transfer.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    #[prost(message, required, tag = "2")]
    pub from: Node,
    #[prost(message, required, tag = "3")]
    pub to: Node,
}

/// One volume of a group.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PlannedVolume {
    #[prost(string, tag = "1")]
    subject: String,
    /// An [`OwnedVolume`] in postcard's encoding.
    #[prost(bytes = "vec", tag = "2")]
    volume: Vec<u8>,
}

impl VolumeGeneration {
    /// Its position among the generations of its volume.
    pub fn rank(&self) -> Rank {
        (self.epoch, self.nonce, self.transfer)
    }

    /// Adds these periods and its own loss to the unacknowledged ones. A period within another adds nothing.
    pub fn keep_losses(&mut self, earlier: &[Loss]) {
        let all = &mut self.unacknowledged;
        all.extend(earlier.iter().chain(&self.loss).cloned());
        all.sort_by_key(|it| (it.from, std::cmp::Reverse(it.until)));
        all.dedup_by(|later, kept| later.until <= kept.until);
        while all.len() > LOST_PERIODS {
            let second = all.remove(1);
            all[0].until = second.until;
        }
    }

    /// A copy without the unacknowledged losses, which change while the generation stays the same.
    pub fn identity(&self) -> VolumeGeneration {
        VolumeGeneration {
            unacknowledged: Vec::new(),
            ..self.clone()
        }
    }

    /// Whether both are generations of one volume.
    pub fn is_of_same_volume(&self, other: &VolumeGeneration) -> bool {
        self.subject == other.subject && self.origin == other.origin
    }

    /// Whether it is of a named volume.
    pub fn is_named(&self) -> bool {
        self.subject.starts_with('/')
    }

    /// Whether masters must replace `theirs` with it. A restored ledger can have the right rank and the wrong copy.
    pub fn corrects(&self, theirs: &VolumeGeneration) -> bool {
        let differs =
            (self.rank(), self.owner, self.copy) != (theirs.rank(), theirs.owner, theirs.copy);
        self.is_of_same_volume(theirs)
            && differs
            && self.rank() >= theirs.rank()
            && self.rank() != Rank::default()
    }
}

impl PlannedVolume {
    /// Describes a volume of a subject.
    pub fn new(subject: String, volume: &OwnedVolume) -> PlannedVolume {
        let volume = postcard::to_vec(volume).expect("a volume is plain data");
        PlannedVolume { subject, volume }
    }
}

impl VolumeGroup {
    /// The generation of one subject.
    pub fn generation(&self, subject: &str) -> Option<&VolumeGeneration> {
        self.generations.iter().find(|it| it.subject == subject)
    }

    /// The generation with the highest rank. A volume that joined the group after its last move has a lower one.
    pub fn newest(&self) -> Option<&VolumeGeneration> {
        self.generations.iter().max_by_key(|it| it.rank())
    }

    /// The node with the authoritative copies.
    pub fn owner(&self) -> Option<NodeId> {
        self.newest().map(|it| it.owner.into())
    }

    /// The copies that its generations name, each with its label in snapshots.
    pub fn contents(&self) -> Vec<(String, OwnedVolume)> {
        let all = self.volumes.iter().filter_map(|it| {
            let mut volume: OwnedVolume = postcard::from_bytes(&it.volume).ok()?;
            if let Some(own) = self.generation(&it.subject).filter(|own| own.is_named()) {
                volume.terms = Arc::new(named::terms(&own.subject, own.copy));
            }
            Some((
                format!("{}:{}", it.subject, volume.terms.volume()?.container_path),
                volume,
            ))
        });
        all.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_losses_merge_and_a_repeated_one_adds_nothing() {
        let mut generation = VolumeGeneration::default();
        let mut all = Vec::new();
        for from in (0..10).map(|it| it * 100) {
            let (snapshot, until) = (from.to_string(), from + 10);
            generation.loss = Some(Loss {
                snapshot,
                from,
                until,
            });
            all.extend(generation.loss.clone());
            generation.keep_losses(&all);
        }
        let periods = Vec::from_iter(
            generation
                .unacknowledged
                .iter()
                .map(|it| (it.from, it.until)),
        );
        assert_eq!(periods.len(), LOST_PERIODS);
        assert_eq!(periods[..2], [(0, 210), (300, 310)]);
        assert_eq!(periods[LOST_PERIODS - 1], (900, 910));
    }
}
