//! Finds the backups of volumes in the target, and turns one into a snapshot on an agent. All functions block.

use std::io::{self, Write};

use prost::Message as _;
use shoal_api::trash::VolumeOwner;
use shoal_api::{AgentId, Feature};
use shoal_builtin::services::transfers::{Restore, Start, Subject};
use shoal_client::copy::{Order, Snapshot};
use shoal_controllers::snapshots::record::{Part, SnapshotRecord};
use shoal_host::entropy;
use shoal_http::reply::ReplyBody;
use shoal_master::State;
use shoal_repository::wire::Paced;
use shoal_repository::{File, Repository, StoredBackup};
use shoal_serve_core::blocking::Outgoing;
use shoal_serve_core::offsite::archive_name;

use super::session::{Session, bandwidth, repository_of};
use super::{change, failure};
use crate::limits::{HTTP_STREAM_PIECES, OFFSITE_PIECE_BYTES};

/// The backups of volumes in a repository, newest first. Each record has the id of its backup, and no holder.
pub(in crate::v1) fn records(
    repository: &Repository,
) -> impl Iterator<Item = (&StoredBackup, SnapshotRecord)> {
    repository.backups().filter_map(|backup| {
        let mut record = SnapshotRecord::decode(&backup.note[..]).ok()?;
        (record.id, record.taken) = (backup.short_id(), backup.moment.taken);
        (!record.parts.is_empty()).then_some((backup, record))
    })
}

/// The selected backups of a repository, oldest first, and why the list may lack one.
pub(in crate::v1) fn list(
    session: &Session,
    name: &str,
    is_wanted: impl Fn(&SnapshotRecord) -> bool,
) -> io::Result<(Vec<SnapshotRecord>, io::Result<()>)> {
    let mut repository = session.browse(name)?;
    // The description has no size if release 0.4.0 wrote it.
    let lacks_size =
        |(backup, it): &(&StoredBackup, SnapshotRecord)| it.size_bytes == 0 || backup.is_foreign;
    if records(&repository).any(|it| is_wanted(&it.1) && lacks_size(&it)) {
        repository.load_index()?;
    }
    let all = records(&repository)
        .filter(|it| is_wanted(&it.1))
        .map(|mut it| {
            if lacks_size(&it) {
                it.1.size_bytes = repository
                    .files(it.0)
                    .iter()
                    .flatten()
                    .map(|it| it.size)
                    .sum();
            }
            it.1
        });
    let mut all = Vec::from_iter(all);
    all.reverse();
    Ok((all, repository.check_list()))
}

/// Opens a repository, and finds the archives of a backup for some of its volumes.
pub(in crate::v1) fn open(
    session: &Session,
    name: &str,
    id: &str,
    parts: &[Part],
) -> io::Result<(Repository, Vec<File>)> {
    let mut repository = session.browse(name)?;
    repository.load_index()?;
    let backup = repository.backups().find(|it| it.short_id() == id);
    let files = repository
        .files(backup.ok_or_else(|| failure(format!("backup {id} has just been deleted")))?)?;
    let archives = parts.iter().map(|part| {
        files
            .iter()
            .find(|it| it.name == archive_name(&part.label()))
            .cloned()
    });
    let archives = archives.collect::<Option<_>>();
    Ok((
        repository,
        archives.ok_or_else(|| failure("the backup lacks a volume"))?,
    ))
}

/// Downloads and verifies a backup on an agent, and records it as a snapshot there. From level 5 that is temporary.
pub(in crate::v1) fn stage(
    session: &Session,
    name: &str,
    backup: &SnapshotRecord,
    to: AgentId,
) -> io::Result<Restore> {
    let (repository, archives) = open(session, name, &backup.id, &backup.parts)?;
    let state = session.view()?.state;
    let mut record = SnapshotRecord {
        id: format!("{:012x}", entropy::bits() >> 80),
        holder: to.to_string(),
        size_bytes: archives.iter().map(|it| it.size).sum(),
        backup: state
            .level()
            .supports(Feature::RestorePoints)
            .then(|| backup.id.clone()),
        ..backup.clone()
    };
    download(
        session,
        &repository,
        &archives,
        &record,
        bandwidth(&state, to),
    )?;
    let recording = change(&session.copier.master, |_, records, writes| {
        record.revision = records.revision();
        writes.put(&record.id, &record);
    });
    session.runtime.block_on(recording)?;
    Ok(Restore {
        is_machine_off: false,
        backup: record.backup,
        ..Restore::of_lost(record.id, to)
    })
}

/// The agent with the fewest tasks that can take the volumes, in the site that they were in.
pub(in crate::v1) fn choose_agent(
    state: &State,
    subject: &Subject,
    repository: &str,
) -> io::Result<AgentId> {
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
    archives: &[File],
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
