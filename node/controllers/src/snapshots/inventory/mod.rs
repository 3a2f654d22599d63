//! Reconciles the ledger's list of snapshots with what an agent holds. Any master may do so.
//!
//! A listing has a *basis*: a revision of the records that was current before the agent read its disk.
//!
//! - A listing removes only records that are older than its basis.
//! - A listing is void if the agent's [`InventoryRecord`] was written since its basis.
//! - A snapshot that masters delete has a tombstone until a listing lacks it.
//! - No listing removes the last record of a volume, because its service could then start empty.

mod report;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prost::Message;
use shoal_api::{AgentId, Feature};
use shoal_builtin::services::transfers::{Subject, set_snapshotted};
use shoal_builtin::services::{FoundVolume, FoundVolumes};
use shoal_ledger::Proto;
use shoal_ledger::records::{Record, Transaction};
use shoal_master::batch::Step;
use shoal_master::{Request, State};

pub use self::report::{HeldSnapshot, Inventory, Notices, Prompt};
use super::record::{Part, SnapshotRecord};
use crate::limits::{INVENTORY_BYTES, INVENTORY_SNAPSHOTS, VOLUME_SNAPSHOTS};
use crate::volumes::{known_agent, services_of};

/// What masters keep of an agent's inventory besides its snapshots, named by the agent's id.
#[derive(Clone, PartialEq, Message)]
pub struct InventoryRecord {
    /// The revision that wrote it.
    #[prost(uint64, tag = "1")]
    revision: u64,
    /// The ids of deleted snapshots that the agent may still hold.
    #[prost(string, repeated, tag = "2")]
    pub deleted: Vec<String>,
    /// As last reported.
    #[prost(message, required, tag = "3")]
    pub notices: Notices,
}

impl Record for InventoryRecord {
    const KIND: u32 = 63;
}

impl InventoryRecord {
    /// The record of an agent, or an empty one.
    pub fn of(state: &State, agent: AgentId) -> InventoryRecord {
        state.records.get(&agent.to_string()).unwrap_or_default()
    }
}

/// What follows from a listing.
#[derive(Debug, Default)]
pub struct Reconciled {
    /// The change to commit.
    pub request: Option<Request>,
    /// The answer to the agent after that commit.
    pub prompt: Prompt,
    /// The number of snapshots that stay unrecorded: of unknown volumes, of another site, or beyond a limit.
    pub ignored: usize,
}

/// Whether masters record the inventory of an agent.
pub fn is_reported_by(state: &State, agent: AgentId) -> bool {
    let row = state.offers.agent(agent);
    state.level().supports(Feature::VolumeGenerations)
        && row.is_some_and(|it| it.info.supports(Feature::VolumeGenerations))
}

/// Whether an agent from before a restore may have volumes that the ledger lacks.
pub fn lacks_volumes_of(state: &State, agent: AgentId) -> bool {
    state.level().supports(Feature::Rules6)
        && state.services.recovery.was_restored()
        && agent.origin != state.origin()
        && !state.services.recovery.knows_volumes_of(agent)
}

/// The command that records an agent's report in a restored ledger. An agent of an earlier release lists no volumes.
pub fn adoption(state: &State, agent: AgentId, mut volumes: Vec<FoundVolume>) -> Option<Request> {
    let (services, fleet) = (&state.services, state.fleet());
    volumes.retain(|it| {
        services.stray_id(it).is_some() || services.missing_resources(agent, it, &fleet).is_some()
    });
    let row = state.offers.agent(agent);
    (lacks_volumes_of(state, agent) && row.is_some_and(|it| it.info.supports(Feature::Rules6)))
        .then(|| Request::ChangeServices(FoundVolumes::command(agent, volumes)))
}

/// The site of a subject's agent, or that of its services if the agent is gone.
pub fn site_of(state: &State, subject: &Subject) -> Option<Arc<str>> {
    if let Some(row) = state
        .offers
        .agent(state.services.volumes.agent_of(subject)?)
    {
        return row.info.site();
    }
    services_of(state, subject).iter().find_map(|id| {
        let policy = state.services.service(id)?.spec.site()?;
        Some(Arc::from(&*policy.site))
    })
}

/// The connected agents of a subject's site. `None` outside sites.
pub fn connected_members(state: &State, subject: &Subject) -> Option<Vec<AgentId>> {
    let site = Some(site_of(state, subject)?);
    let members = state
        .offers
        .agents()
        .filter(|(_, row)| row.is_connected() && row.info.site() == site);
    Some(members.map(|(id, _)| id).collect())
}

/// Adds the tombstones of snapshots whose records are being removed.
pub(super) fn mark_deleted(state: &State, removed: &[SnapshotRecord], writes: &mut Transaction) {
    let holders = BTreeSet::from_iter(removed.iter().map(SnapshotRecord::agent));
    for agent in holders.into_iter().filter(|it| is_reported_by(state, *it)) {
        let mut record = InventoryRecord::of(state, agent);
        let own = removed.iter().filter(|it| it.agent() == agent);
        record.deleted.extend(own.map(|it| it.id.clone()));
        let surplus = record.deleted.len().saturating_sub(INVENTORY_SNAPSHOTS);
        record.deleted.drain(..surplus);
        record.revision = state.records.revision() + 1;
        writes.put(&agent.to_string(), &record);
    }
}

/// Compares a listing with the ledger, which must be at level 4. After a restore, the caller commits the [`adoption`] first.
pub fn reconcile(state: &State, agent: AgentId, inventory: &Inventory, basis: u64) -> Reconciled {
    let (mut result, stored) = (Reconciled::default(), InventoryRecord::of(state, agent));
    if stored.revision > basis {
        result.prompt.is_urgent = true;
        return result;
    }
    let (holder, mut writes) = (agent.to_string(), Transaction::new(&state.records));
    let listed = state.records.list::<SnapshotRecord>();
    let mut all = BTreeMap::from_iter(listed.map(|(id, it)| (id.to_owned(), it)));
    let mut bytes = 0;
    for record in all.values_mut().filter(|it| it.holder == holder) {
        let is_missing = !inventory.snapshots.contains_key(&record.id);
        bytes += record.encoded_len();
        if is_missing && record.revision >= basis {
            result.prompt.is_urgent = true;
        } else if std::mem::replace(&mut record.is_missing, is_missing) != is_missing {
            writes.put(&record.id, &*record);
        }
    }
    let mut subjects = BTreeSet::new();
    for (id, held) in &inventory.snapshots {
        let known = all.get(id);
        if stored.deleted.contains(id) || known.is_some_and(|it| !it.is_lost(state)) {
            continue;
        }
        let has_room = bytes < INVENTORY_BYTES && all.len() < VOLUME_SNAPSHOTS;
        let learned = learn(state, agent, (id, held), &all).filter(|new| {
            has_room && known.is_none_or(|old| old.parts.iter().all(|it| new.has_copy_of(it)))
        });
        let Some(new) = learned else {
            result.ignored += 1;
            continue;
        };
        bytes += new.encoded_len();
        subjects.extend(new.subjects());
        writes.put(id, &new);
        all.insert(id.clone(), new);
    }
    prune(state, &all, &mut writes);
    let mut next = stored.clone();
    next.notices = inventory.notices.clone().unwrap_or_default();
    next.deleted
        .retain(|id| inventory.snapshots.contains_key(id));
    result.prompt.delete.clone_from(&next.deleted);
    if !writes.is_empty() || next != stored {
        next.revision = state.records.revision() + 1;
        writes.put(&holder, &next);
        let mut steps = vec![Step::Records(Proto(writes))];
        steps.extend(
            subjects
                .iter()
                .map(|it| Step::Services(set_snapshotted(it, true))),
        );
        result.request = Some(Request::Batch(steps));
    }
    result
}

/// Removes the records of lost snapshots whose volumes have others, and the inventories of agents that are gone.
fn prune(state: &State, all: &BTreeMap<String, SnapshotRecord>, writes: &mut Transaction) {
    let (lost, stored): (Vec<&SnapshotRecord>, Vec<_>) =
        (all.values().filter(|it| it.backup.is_none())).partition(|it| it.is_lost(state));
    for record in &lost {
        let is_covered = |part: &Part| {
            let newer = lost.iter().filter(|it| it.order() > record.order());
            stored.iter().chain(newer).any(|it| it.has_copy_of(part))
        };
        if record.parts.iter().all(is_covered) && !record.is_being_restored(state) {
            writes.delete::<SnapshotRecord>(&record.id);
        }
    }
    for (name, _) in state.records.list::<InventoryRecord>() {
        if name
            .parse()
            .is_ok_and(|it| known_agent(state, it).is_none())
        {
            writes.delete::<InventoryRecord>(name);
        }
    }
}

/// The record of a snapshot, if all its volumes are in the holder's site. Names and users come from the ledger.
fn learn(
    state: &State,
    holder: AgentId,
    (id, held): (&String, &HeldSnapshot),
    all: &BTreeMap<String, SnapshotRecord>,
) -> Option<SnapshotRecord> {
    let (site, named) = (
        state.offers.agent(holder)?.info.site(),
        &state.services.volumes.named,
    );
    let mut parts = Vec::new();
    for (at, label) in held.labels.iter().enumerate() {
        let (key, path) = label.split_once(':')?;
        let subject = Subject::parse(key);
        if state.services.volumes.agent_of(&subject).is_none() || site_of(state, &subject) != site {
            return None;
        }
        let owner = match &subject {
            Subject::Home(home) => state.services.owner_of(*home)?,
            Subject::Named(name) => named.owned(name)?.owner,
        };
        parts.push(Part {
            subject: subject.key(),
            path: path.to_owned(),
            name: owner.service,
            index: owner.index,
            users: owner.users,
            origin: named
                .origin(key)
                .map(|own| held.origins.get(at).copied().unwrap_or(own)),
        });
    }
    // After a restore, the id of an instance's volumes can belong to another service.
    let first = parts.first().filter(|it| it.name == held.name)?;
    // A snapshot of release 0.3 has no serial number, so only its timestamp can order it.
    let is_old = held.serial == 0
        && all
            .values()
            .any(|it| it.has_copy_of(first) && it.taken > held.taken);
    Some(SnapshotRecord {
        id: id.clone(),
        revision: if is_old { 0 } else { state.records.revision() },
        holder: holder.to_string(),
        taken: held.taken,
        size_bytes: held.size_bytes,
        frozen_ms: held.frozen_ms,
        parts,
        generation: held.generation.clone(),
        serial: held.serial,
        is_learned: true,
        is_missing: false,
        backup: None,
        lacks_policy: false,
    })
}
