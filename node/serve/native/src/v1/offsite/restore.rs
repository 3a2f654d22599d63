//! Brings images and volumes back from the target, which it only reads.
//!
//! The backup of a group of volumes becomes a snapshot on a new agent, and an ordinary restore installs that. Until
//! then the ledger binds the volumes to their lost agent, so no task starts on empty ones.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use shoal_agent::image::Digest;
use shoal_api::service::ServiceKind;
use shoal_builtin::services::transfers::{self, Phase, Start, Subject};
use shoal_controllers::images::candidates;
use shoal_controllers::images::record::ImageRecord;
use shoal_controllers::offsite::{DestroyedAgent, IMAGES, ItemRecord, groups};
use shoal_controllers::snapshots::record::SnapshotRecord;
use shoal_controllers::volumes::{is_moving, known_agent, subjects};
use shoal_master::{Request, State};
use shoal_pki::records::NodeRecord;
use shoal_serve_core::blobs::{self, Offer};
use shoal_v1::offsite::{OffsiteItem, OffsiteRestore, OffsiteRestored};

use super::super::volume_data::select::full_name;
use super::session::Session;
use super::{backups, blocking, change, failure, item_name, now};
use crate::limits::OFFSITE_TICK;

/// Evicts the nodes of a destroyed cluster, which frees their names and their places in sites.
pub(super) fn evict_lost_nodes(session: &Session) -> io::Result<()> {
    let (state, lost) = (session.view()?.state, &session.target.lost_nodes);
    for (_, group) in groups(&state) {
        await_restore_when_lost(session, &state, &group)?;
    }
    let up = lost
        .iter()
        .filter_map(|it| state.offers.agent_of(it.parse().ok()?));
    let agents = Vec::from_iter(up.chain(state.offers.down_agents().map(|it| it.0)));
    session.record(|target, records, writes| {
        for agent in &agents {
            writes.put(&agent.to_string(), &DestroyedAgent {});
        }
        for id in target.lost_nodes.drain(..) {
            if let Some(mut node) = records.get::<NodeRecord>(&id) {
                (node.evicted, node.evicting) = (node.evicted.or(Some(now().cast_signed())), false);
                writes.put(&id, &node);
            }
        }
    })
}

/// Keeps the volumes from being replaced with empty ones when their agent is gone. Those of a system service cannot move.
pub(super) fn await_restore_when_lost(
    session: &Session,
    state: &State,
    group: &[Subject],
) -> io::Result<()> {
    for subject in group {
        let service = subject.home().and_then(|it| state.services.service_of(it));
        if service.is_none_or(|(_, row)| row.spec.kind != ServiceKind::Everywhere) {
            session.ask(Request::ChangeServices(transfers::set_snapshotted(
                subject, true,
            )))?;
        }
    }
    Ok(())
}

pub(super) fn run(session: &Session, wanted: &OffsiteRestore) -> io::Result<OffsiteRestored> {
    let (state, mut items) = (
        wait(session, |it| it.services.hold().is_none())?,
        Vec::new(),
    );
    let own = wanted
        .name
        .as_ref()
        .map(|it| subjects(&state, &full_name(it)));
    if own.as_ref().is_some_and(Vec::is_empty) {
        return Err(failure(
            "no volume has this name or service; see `shoal volumes`",
        ));
    }
    let mut report = |name: String, repository: &str, taken: io::Result<u64>| {
        let (repository, error) = (
            repository.to_owned(),
            taken.as_ref().err().map(|it| it.to_string()),
        );
        items.push(OffsiteItem {
            name,
            repository,
            taken: taken.ok(),
            error,
            ..OffsiteItem::default()
        });
    };
    for (_, it) in ImageRecord::all(&state.records) {
        if !it.agents().any(|agent| state.has_session(agent)) {
            report(
                it.name.clone(),
                IMAGES,
                image(session, &state, &it.id).map(|()| it.loaded),
            );
        }
    }
    for (agent, group) in groups(&state) {
        let is_wanted = own.as_ref().map_or(!state.has_session(agent), |own| {
            own.iter().any(|it| group.contains(it))
        });
        if !is_wanted {
            continue;
        }
        let item = state
            .records
            .get::<ItemRecord>(&group[0].key())
            .unwrap_or_default();
        let result = match known_agent(&state, agent) {
            Some(name) if state.has_session(agent) => Err(failure(format!(
                "agent {name} has the current data; to replace it, run `shoal backup restore {} --replace`",
                wanted.name.as_deref().unwrap_or("NAME")
            ))),
            Some(name) => Err(failure(format!(
                "agent {name} still has the volumes; if it is lost, run `shoal gone {agent}`"
            ))),
            None if item.repository.is_empty() => Err(failure("the volumes were never backed up")),
            None => volumes(session, &group, &item.repository, wanted.skip),
        };
        report(item_name(&state, &group[0]), &item.repository, result);
    }
    Ok(OffsiteRestored { items })
}

/// Makes one agent a holder. The controller of images supplies the others.
fn image(session: &Session, state: &State, id: &str) -> io::Result<()> {
    let to = candidates(state)
        .first()
        .copied()
        .ok_or_else(|| failure("no agent is connected"))?;
    let (repository, copier) = (Arc::new(session.open(IMAGES)?), &session.copier);
    let backup = repository.backups().find(|it| it.series == id);
    for file in repository.files(backup.ok_or_else(|| failure("it was never backed up"))?)? {
        let offer = Offer {
            digest: Digest::of_hexadecimal(&file.name).map_err(failure)?,
            size: file.size,
            is_image: true,
        };
        let read = |offset: u64, length: u64| {
            let (repository, file) = (Arc::clone(&repository), file.clone());
            let reading = blocking(move || {
                repository.read_range(&file, offset..offset.saturating_add(length))
            });
            async move { reading.await.map(Bytes::from).map_err(|it| it.to_string()) }
        };
        let delivering = blobs::deliver(&copier.tunnels, &copier.master, to, &offer, read);
        session.runtime.block_on(delivering).map_err(failure)?;
    }
    session
        .runtime
        .block_on(change(&copier.master, |_, records, writes| {
            for (key, mut image) in ImageRecord::all(records) {
                if image.id == id && !image.holders.contains(&to.to_string()) {
                    image.holders.push(to.to_string());
                    writes.put(&key, &image);
                }
            }
        }))
}

/// Returns the time of the restored data.
fn volumes(
    session: &Session,
    group: &[Subject],
    name: &str,
    skip: Option<usize>,
) -> io::Result<u64> {
    let (repository, state, subject) = (session.browse(name)?, session.view()?.state, &group[0]);
    if is_moving(&state, subject) {
        return Err(failure(
            "a restore is in progress; see `shoal volumes moves`",
        ));
    }
    let is_complete = |it: &SnapshotRecord| group.iter().all(|one| has_all(&state, it, one));
    let all = backups::records(&repository).map(|it| it.1);
    let found = all.filter(is_complete).nth(skip.unwrap_or(0));
    let record =
        found.ok_or_else(|| failure("the target has no such backup of all these volumes"))?;
    if skip.is_none() {
        repository.check_list()?;
        let is_better = |it: &SnapshotRecord| {
            is_complete(it) && it.taken > record.taken && state.has_session(it.agent())
        };
        if SnapshotRecord::all(&state).iter().any(is_better) {
            return Err(failure(
                "an agent has a newer snapshot; run `shoal volumes restore`, or pass --skip 0",
            ));
        }
    }
    let to = backups::choose_agent(&state, subject, name)?;
    let restore = Some(backups::stage(session, name, &record, to)?);
    let start = Start {
        restore,
        ..Start::of_move(subject.clone(), to)
    };
    session.ask(Request::ChangeServices(transfers::start(start)))?;
    let state = wait(session, |it| !is_moving(it, subject) || !it.has_session(to))?;
    let transfer = state.services.volumes.transfers.latest(subject);
    match transfer.is_some_and(|it| it.phase() == Phase::Done && it.to() == to) {
        true => Ok(record.taken),
        false => Err(failure(
            "the restore has not finished; see `shoal volumes moves`",
        )),
    }
}

/// Whether a snapshot has every present volume of a subject. A restore would leave a missing one empty.
fn has_all(state: &State, record: &SnapshotRecord, subject: &Subject) -> bool {
    let key = subject.key();
    let origin = state.services.volumes.named.origin(&key);
    let own = Vec::from_iter(
        record
            .parts
            .iter()
            .filter(|it| it.subject == key && it.origin == origin),
    );
    let service = subject.home().and_then(|it| state.services.service_of(it));
    let mut sized = service
        .into_iter()
        .flat_map(|(_, row)| &row.spec.holding.volumes);
    !own.is_empty() && sized.all(|volume| own.iter().any(|it| *it.path == *volume.path))
}

fn wait(session: &Session, is_ready: impl Fn(&State) -> bool) -> io::Result<Arc<State>> {
    loop {
        let state = session.view()?.state;
        if is_ready(&state) {
            return Ok(state);
        }
        std::thread::sleep(OFFSITE_TICK);
    }
}
