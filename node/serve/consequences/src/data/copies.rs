//! The snapshots and off-site backups of a volume.

use std::collections::BTreeSet;

use shoal_builtin::services::transfers::Subject;
use shoal_controllers::offsite::{ItemRecord, TargetRecord};
use shoal_controllers::snapshots::record::SnapshotRecord;
use shoal_controllers::volumes::agent_name;
use shoal_v1::consequences::DataCopy;

use crate::index::Link;
use crate::report::period;
use crate::world::World;

/// The snapshots of a volume that are not on an agent that is off.
pub(crate) fn snapshots<'a>(
    world: &World<'a>,
    subject: &Subject,
) -> impl Iterator<Item = &'a SnapshotRecord> {
    let all = world.context.snapshots().iter();
    let own = all.filter(|it| it.is_of_present(world.state, subject));
    own.filter(|it| !it.is_lost(world.state) && !world.is_off(it.agent()))
}

/// The newest snapshot or backup that remains.
pub(crate) fn newest(world: &World<'_>, subject: &Subject) -> Option<DataCopy> {
    let local = snapshots(world, subject).map(|it| (it.taken, Some(it.agent())));
    let (taken, holder) = local
        .chain(backed_up(world, subject).map(|it| (it, None)))
        .max()?;
    Some(copy(world, taken, holder))
}

pub(crate) fn copy(world: &World<'_>, taken: u64, holder: Option<shoal_api::AgentId>) -> DataCopy {
    let now = world.context.now.as_nanos().unsigned_abs() / 1_000_000_000;
    DataCopy {
        agent: holder.map(|it| agent_name(world.state, it)),
        age_seconds: now.saturating_sub(taken),
    }
}

/// A predicate about a volume, such as `has no other copy`.
pub(crate) fn describe(copy: Option<&DataCopy>) -> String {
    let Some(DataCopy { agent, age_seconds }) = copy else {
        return "it has no other copy".to_owned();
    };
    let age = period(*age_seconds);
    match agent {
        Some(agent) => format!("its newest copy is a snapshot on {agent} that is {age} old"),
        None => format!("its newest copy is an off-site backup that is {age} old"),
    }
}

/// The time of the data in the latest off-site backup, which is recorded under one volume of its group.
fn backed_up(world: &World<'_>, subject: &Subject) -> Option<u64> {
    let records = &world.state.records;
    TargetRecord::of(records)?;
    let current = World::current(world.context);
    records
        .get::<ItemRecord>(&group(&current, subject).first()?.key())?
        .taken
}

/// The volumes that share a user with one, directly or through other volumes, and are on its agent.
fn group(world: &World<'_>, subject: &Subject) -> BTreeSet<Subject> {
    let (services, mut all, mut open) = (
        &world.state.services,
        BTreeSet::new(),
        vec![subject.clone()],
    );
    while let Some(next) = open.pop() {
        if services.volumes.agent_of(&next) != services.volumes.agent_of(subject)
            || !all.insert(next.clone())
        {
            continue;
        }
        match next {
            Subject::Home(home) => {
                let row = services.numbered(home.service);
                let named = row.into_iter().flat_map(|it| it.spec.named_volumes());
                open.extend(named.map(|it| Subject::Named(it.name.to_string())));
            }
            Subject::Named(name) => {
                for user in world.all_linked(&Link::Volume(name.into())) {
                    open.extend(
                        user.named_volumes()
                            .map(|it| Subject::Named(it.name.to_string())),
                    );
                    let row = user.service().and_then(|it| services.service(it.0));
                    let homes = row.into_iter().flat_map(|it| services.homes_of(it.number));
                    open.extend(homes.map(|it| Subject::Home(it.0)));
                }
            }
        }
    }
    all
}
