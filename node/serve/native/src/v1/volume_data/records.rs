//! The ledger's list of snapshots. A snapshot is recorded after its agent has stored it, and deleted there after its
//! record is removed.

use std::collections::BTreeSet;

use prost::Message;
use shoal_api::AgentId;
use shoal_api::trash::OwnedVolume;
use shoal_auth::authorize::Sight;
use shoal_builtin::services::transfers::{Subject, set_snapshotted};
use shoal_host::clock;
use shoal_ledger::Proto;
use shoal_ledger::records::{Record, Transaction};
use shoal_master::batch::Step;
use shoal_master::{Answer, Refused, Request, State};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_master_shell::limits::RECORD_ATTEMPTS;
use shoal_master_shell::records::read;
use shoal_v1::volumes::{SnapshotVolume, VolumeSnapshot};

use super::select::agent_name;

/// A complete snapshot, named by its id.
#[derive(Clone, PartialEq, Message)]
pub struct SnapshotRecord {
    #[prost(string, tag = "1")]
    pub id: String,
    /// Orders snapshots, whatever the clocks say.
    #[prost(uint64, tag = "2")]
    pub revision: u64,
    /// The id of the agent that stores it.
    #[prost(string, tag = "3")]
    pub holder: String,
    /// In seconds since 1970.
    #[prost(uint64, tag = "4")]
    pub taken: u64,
    #[prost(uint64, tag = "5")]
    pub size_bytes: u64,
    #[prost(uint64, tag = "6")]
    pub frozen_ms: u64,
    #[prost(message, repeated, tag = "7")]
    pub parts: Vec<Part>,
}

impl Record for SnapshotRecord {
    const KIND: u32 = 17;
}

/// One volume of a snapshot. It repeats its owner, because a snapshot outlives its service.
#[derive(Clone, PartialEq, Message)]
pub struct Part {
    /// The key of its [`Subject`].
    #[prost(string, tag = "1")]
    pub subject: String,
    #[prost(string, tag = "2")]
    pub path: String,
    #[prost(string, tag = "3")]
    pub name: String,
    #[prost(uint32, optional, tag = "4")]
    pub index: Option<u32>,
    #[prost(string, repeated, tag = "5")]
    pub users: Vec<String>,
    /// Distinguishes a named volume from earlier and later ones of the same name.
    #[prost(uint64, optional, tag = "6")]
    pub origin: Option<u64>,
}

/// Why the latest scheduled snapshot failed, named by the key of its [`Subject`].
#[derive(Clone, PartialEq, Message)]
pub struct FailureRecord {
    #[prost(string, tag = "1")]
    pub error: String,
}

impl Record for FailureRecord {
    const KIND: u32 = 18;
}

impl Part {
    pub(super) fn of(subject: &Subject, volume: &OwnedVolume) -> Part {
        let path = volume
            .terms
            .volume()
            .map(|it| it.container_path.to_string());
        Part {
            subject: subject.key(),
            path: path.unwrap_or_default(),
            name: volume.owner.service.clone(),
            index: volume.owner.index,
            users: volume.owner.users.clone(),
            origin: None,
        }
    }

    /// Its name within the snapshot on the agent.
    pub(super) fn label(&self) -> String {
        format!("{}:{}", self.subject, self.path)
    }
}

impl SnapshotRecord {
    /// All snapshots, oldest first.
    pub fn all(state: &State) -> Vec<SnapshotRecord> {
        let mut all: Vec<SnapshotRecord> = state.records.list().map(|(_, it)| it).collect();
        all.sort_by_key(|it| it.revision);
        all
    }

    pub(super) fn subjects(&self) -> impl Iterator<Item = Subject> {
        self.parts.iter().map(|it| Subject::parse(&it.subject))
    }

    /// Whether it has the volumes of a subject.
    pub fn covers(&self, subject: &Subject) -> bool {
        self.subjects().any(|it| it == *subject)
    }

    /// Whether it has a copy of the same volume, and not only of one with the same name.
    pub(super) fn has_copy_of(&self, part: &Part) -> bool {
        self.parts
            .iter()
            .any(|it| it.subject == part.subject && it.origin == part.origin)
    }

    /// The agent that stores it.
    pub fn agent(&self) -> AgentId {
        self.holder.parse().expect("a master wrote the id")
    }

    pub(super) fn is_visible(&self, sight: &Sight) -> bool {
        let sees = |it: &Part| {
            sight.covers(&it.name) && it.users.iter().all(|user| sight.built_in(Some(user)))
        };
        self.parts.iter().all(sees)
    }

    pub(super) fn is_being_restored(&self, state: &State) -> bool {
        let mut active = state.services.transfers.active();
        active.any(|it| it.snapshot.as_ref() == Some(&self.id))
    }

    pub(super) fn describe(&self, state: &State) -> VolumeSnapshot {
        let volume = |it: &Part| SnapshotVolume {
            name: it.name.clone(),
            index: it.index,
            path: it.path.clone(),
        };
        VolumeSnapshot {
            id: self.id.clone(),
            volumes: self.parts.iter().map(volume).collect(),
            agent: agent_name(state, self.agent()),
            available: state.has_session(self.agent()),
            taken: self.taken,
            age_seconds: now().saturating_sub(self.taken),
            size_bytes: self.size_bytes,
            frozen_ms: self.frozen_ms,
        }
    }
}

/// In seconds since 1970.
pub fn now() -> u64 {
    clock::calendar().as_seconds() as u64
}

/// The snapshots among `older` that a `new` one replaces. One that has any other volume is never replaced.
pub(super) fn expired(
    mut older: Vec<SnapshotRecord>,
    new: &SnapshotRecord,
    keep: u32,
) -> Vec<SnapshotRecord> {
    older.retain(|old| old.parts.iter().all(|it| new.has_copy_of(it)));
    older.truncate((older.len() + 1).saturating_sub(keep as usize));
    older
}

/// Records `new`, and removes and returns the snapshots that `choose` picks. The same command marks which volumes have
/// a snapshot, and so wait for a restore when their agent is gone.
pub(super) async fn commit(
    master: &Mailbox,
    new: Option<&SnapshotRecord>,
    choose: impl Fn(&State) -> Vec<SnapshotRecord>,
) -> Result<Vec<SnapshotRecord>, Refused> {
    for _ in 0..RECORD_ATTEMPTS {
        let state = read(master).await?;
        let (removed, mut writes) = (choose(&state), Transaction::new(&state.records));
        let mut kept = SnapshotRecord::all(&state);
        kept.retain(|it| !removed.contains(it));
        removed
            .iter()
            .for_each(|it| writes.delete::<SnapshotRecord>(&it.id));
        if let Some(mut new) = new.cloned() {
            new.revision = state.records.revision();
            writes.put(&new.id, &new);
            new.parts
                .iter()
                .for_each(|it| writes.delete::<FailureRecord>(&it.subject));
            kept.push(new);
        }
        let subjects =
            BTreeSet::from_iter(removed.iter().chain(new).flat_map(SnapshotRecord::subjects));
        let mut steps = vec![Step::Records(Proto(writes))];
        for subject in subjects {
            let has_snapshots = kept.iter().any(|it| it.covers(&subject));
            steps.push(Step::Services(set_snapshotted(&subject, has_snapshots)));
        }
        let Answer::Refused(refused) = master.ask(Request::Batch(steps)).await else {
            return Ok(removed);
        };
        if !matches!(refused, Refused::Conflict) {
            return Err(refused);
        }
    }
    Err(Refused::Busy)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn snapshot(id: &str, names: &[&str]) -> SnapshotRecord {
        let part = |name: &&str| Part {
            subject: Subject::Named((*name).to_owned()).key(),
            ..Part::default()
        };
        SnapshotRecord {
            id: id.to_owned(),
            parts: names.iter().map(part).collect(),
            ..SnapshotRecord::default()
        }
    }

    #[test]
    fn retention_spares_the_snapshots_of_an_earlier_volume_of_the_same_name() {
        let mut new = snapshot("2", &["/a"]);
        new.parts[0].origin = Some(7);
        assert_eq!(expired(vec![snapshot("1", &["/a"])], &new, 1), []);
    }

    #[test]
    fn retention_removes_the_oldest_and_spares_snapshots_with_other_volumes() {
        let older = vec![
            snapshot("1", &["/a", "/b"]),
            snapshot("2", &["/a"]),
            snapshot("3", &["/b"]),
            snapshot("4", &["/a"]),
        ];
        for (keep, wanted) in [(1, "24"), (2, "2"), (3, ""), (100, "")] {
            let removed = expired(older.clone(), &snapshot("5", &["/a"]), keep);
            assert_eq!(
                String::from_iter(removed.into_iter().map(|it| it.id)),
                wanted
            );
        }
    }
}
