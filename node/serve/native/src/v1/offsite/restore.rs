//! Brings images and volumes back from the target, which it only reads.
//!
//! The backup of a group of volumes becomes a snapshot on a new agent, and an ordinary restore installs that. Until
//! then the ledger binds the volumes to their lost agent, so no task starts on empty ones.

use std::io::{self, Write};
use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use shoal_agent::image::Digest;
use shoal_api::service::ServiceKind;
use shoal_api::trash::VolumeOwner;
use shoal_api::{AgentId, Feature};
use shoal_builtin::services::transfers::{self, Phase, Restore, Start, Subject};
use shoal_client::copy::{Order, Snapshot};
use shoal_controllers::images::candidates;
use shoal_controllers::images::record::ImageRecord;
use shoal_controllers::offsite::{DestroyedAgent, IMAGES, ItemRecord, groups};
use shoal_controllers::snapshots::record::{Part, SnapshotRecord};
use shoal_controllers::volumes::{is_moving, known_agent, subjects};
use shoal_host::entropy;
use shoal_http::reply::ReplyBody;
use shoal_master::{Request, State};
use shoal_pki::records::NodeRecord;
use shoal_repository::wire::Paced;
use shoal_repository::{File, Repository};
use shoal_serve_core::blobs::{self, Offer};
use shoal_serve_core::blocking::Outgoing;
use shoal_serve_core::offsite::archive_name;
use shoal_v1::offsite::{OffsiteItem, OffsiteRestore, OffsiteRestored};

use super::super::volume_data::select::full_name;
use super::session::{Session, bandwidth, repository_of};
use super::{blocking, change, failure, item_name, now};
use crate::limits::{HTTP_STREAM_PIECES, OFFSITE_PIECE_BYTES, OFFSITE_TICK};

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
    let (repository, state, subject) = (session.open(name)?, session.view()?.state, &group[0]);
    if is_moving(&state, subject) {
        return Err(failure(
            "a restore is in progress; see `shoal volumes moves`",
        ));
    }
    let is_complete = |it: &SnapshotRecord| group.iter().all(|one| has_all(&state, it, one));
    let all = repository
        .backups()
        .filter_map(|it| Some((it, SnapshotRecord::decode(&it.note[..]).ok()?)));
    let found = all.filter(|it| is_complete(&it.1)).nth(skip.unwrap_or(0));
    let (backup, mut record) =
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
    let (to, files) = (
        choose_agent(&state, subject, name)?,
        repository.files(backup)?,
    );
    (record.id, record.holder) = (format!("{:012x}", entropy::bits() >> 80), to.to_string());
    record.size_bytes = files.iter().map(|it| it.size).sum();
    download(session, &repository, &files, &record, bandwidth(&state, to))?;
    session
        .runtime
        .block_on(change(&session.copier.master, |_, records, writes| {
            record.revision = records.revision();
            writes.put(&record.id, &record);
        }))?;
    let restore = Some(Restore {
        is_machine_off: false,
        ..Restore::of_lost(record.id, to)
    });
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

/// The agent with the fewest tasks that can take the volumes, in the site that they were in.
fn choose_agent(state: &State, subject: &Subject, repository: &str) -> io::Result<AgentId> {
    let agents = state.offers.agents().filter(|(id, row)| {
        row.is_connected()
            && row.info.supports(Feature::OffsiteBackups)
            && repository_of(state, *id).as_deref() == Some(repository)
    });
    let (mut agents, group) = (
        Vec::from_iter(agents.map(|it| it.0)),
        state.moves_with(subject),
    );
    agents.sort_by_cached_key(|it| state.offers.held_on(*it).count());
    let mut why = "no upgraded agent of the volumes' site is connected; join one".to_owned();
    for to in agents {
        match state.services.prepare_target(
            &Start::of_move(subject.clone(), to),
            &group,
            &state.standby_room(to, &group),
            &state.fleet(),
        ) {
            Ok(_) => return Ok(to),
            Err(error) => {
                why = format!(
                    "agent {} cannot take the volumes: {error}",
                    state.agent_label(to)
                )
            }
        }
    }
    Err(failure(why))
}

/// Creates the snapshot of a record on its holder.
fn download(
    session: &Session,
    repository: &Repository,
    files: &[File],
    record: &SnapshotRecord,
    bandwidth: u64,
) -> io::Result<()> {
    let first = record.parts[0].clone();
    let about = Snapshot {
        id: record.id.clone(),
        series: first.subject,
        owner: VolumeOwner {
            service: first.name,
            index: first.index,
            users: first.users,
        },
        paths: record.parts.iter().map(Part::label).collect(),
        origins: record
            .parts
            .iter()
            .map(|it| it.origin.unwrap_or(0))
            .collect(),
        taken: record.taken,
        ..Snapshot::default()
    };
    let archives = about
        .paths
        .iter()
        .map(|label| files.iter().find(|it| it.name == archive_name(label)));
    let archives: Vec<&File> = archives
        .collect::<Option<_>>()
        .ok_or_else(|| failure("the backup lacks a volume"))?;
    let order = Order::Download(about, archives.iter().map(|it| it.size).collect());
    let (pieces, body) = tokio::sync::mpsc::channel(HTTP_STREAM_PIECES);
    let (copier, to) = (session.copier.clone(), record.agent());
    let sending = session
        .runtime
        .spawn(async move { copier.send::<()>(to, order, ReplyBody::Stream(body)).await });
    let mut out = Pieces(Paced(Outgoing(pieces, session.runtime.clone()), bandwidth));
    let read = archives
        .iter()
        .try_for_each(|it| repository.read(it, &mut out));
    drop(out);
    let sent = session
        .runtime
        .block_on(sending)
        .map_err(failure)?
        .map_err(failure);
    match read {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(error),
        read => sent.and(read),
    }
}

/// Splits writes, so that the pauses of a low bandwidth limit do not look like a stall.
struct Pieces<W>(W);

impl<W: Write> Write for Pieces<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write(&bytes[..bytes.len().min(OFFSITE_PIECE_BYTES)])
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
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
