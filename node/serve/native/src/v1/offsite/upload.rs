//! One run of backups: the volumes, the images, the ledger that describes both, and then retention.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::io::{self, BufReader};
use std::rc::Rc;

use bytes::Bytes;
use http_body_util::Full;
use prost::Message as _;
use shoal_api::{AgentId, Feature};
use shoal_builtin::services::transfers::Subject;
use shoal_client::copy::{Order, Source, Upload};
use shoal_client::limits::COPY_STALL;
use shoal_controllers::images::record::ImageRecord;
use shoal_controllers::offsite::{IMAGES, ItemRecord, Job, LEDGER, groups};
use shoal_controllers::snapshots::contents;
use shoal_controllers::snapshots::record::{Part, SnapshotRecord};
use shoal_controllers::volumes::settled_agent;
use shoal_host::telemetry::metrics::{catalogue, counter};
use shoal_master::State;
use shoal_master_shell::backups::file;
use shoal_repository::{File, Repository};
use shoal_serve_core::blocking::Received;

use super::restore::await_restore_when_lost;
use super::session::{Session, bandwidth, repository_of};
use super::{failure, now};

/// The repository of a new backup, and the time of its data.
type Stored = io::Result<(String, u64)>;

pub(super) fn run(session: &Session, job: Job) -> io::Result<()> {
    let state = session.view()?.state;
    let item = |key: &str| state.records.get::<ItemRecord>(key).unwrap_or_default();
    let is_due = |key: &str| job != Job::Retry || item(key).error.is_some();
    let (groups, mut has_new) = (groups(&state), false);
    for (_, group) in groups.iter().filter(|it| is_due(&it.1[0].key())) {
        let key = group[0].key();
        has_new |= record(
            session,
            &key,
            volumes(session, job, group, item(&key).taken),
        )?;
    }
    if is_due(IMAGES) {
        has_new |= record(session, IMAGES, images(session))?;
    }
    let mut prune_error = session.target.prune_error.clone();
    // A repair must not expire the backups that may be the last intact ones.
    if (has_new || is_due(LEDGER))
        && record(session, LEDGER, ledger(session))?
        && job != Job::Repair
    {
        prune_error = prune(session).err().map(|it| it.to_string());
    }
    let keys = BTreeSet::from_iter(groups.iter().map(|it| it.1[0].key()));
    session.record(|target, records, writes| {
        (target.failed, target.prune_error) = (None, prune_error.clone());
        for (key, item) in records.list::<ItemRecord>() {
            if !keys.contains(key) && ![LEDGER, IMAGES].contains(&key) {
                writes.delete::<ItemRecord>(key);
            } else if item.error.is_some() {
                target.failed = Some(now());
            }
        }
        if job != Job::Retry {
            target.finished = now();
        }
    })
}

/// Returns whether the item has a new backup.
fn record(session: &Session, key: &str, stored: Stored) -> io::Result<bool> {
    session.may_write()?;
    let result = if stored.is_ok() { "ok" } else { "failed" };
    counter(&catalogue::OFFSITE_BACKUPS, &[result]).increment(1);
    let error = stored
        .as_ref()
        .err()
        .map(|it| it.to_string())
        .map(|it| format!("{it:.500}"));
    if let Some(error) = &error {
        tracing::warn!(item = key, %error, "an off-site backup failed");
    }
    session.record(|_, records, writes| {
        let mut item = records.get::<ItemRecord>(key).unwrap_or_default();
        if let Ok((repository, taken)) = &stored {
            (item.repository, item.taken) = (repository.clone(), Some(*taken));
        }
        item.error.clone_from(&error);
        writes.put(key, &item);
    })?;
    Ok(stored.is_ok())
}

/// Reads the volumes, or a snapshot that is newer than their `last` backup. Each is the other's fallback.
fn volumes(session: &Session, job: Job, group: &[Subject], last: Option<u64>) -> Stored {
    let state = session.view()?.state;
    let agent = state.services.volumes.agent_of(&group[0]);
    let name = agent.and_then(|it| repository_of(&state, it));
    let name = name.ok_or_else(|| failure("the volumes' agent is down or gone"))?;
    if state.services.hold().is_some() {
        return Err(failure(
            "the cluster was restored and is waiting for its agents",
        ));
    }
    let (parts, owned) = contents(&state, &group.iter().cloned().collect());
    if parts.is_empty() {
        return Err(failure("the volumes do not exist yet"));
    }
    let labels = Vec::from_iter(parts.iter().map(Part::label));
    let mut sources = vec![(
        settled_agent(&state, &group[0]),
        Source::Volumes(owned),
        now(),
    )];
    let newest = SnapshotRecord::all(&state)
        .into_iter()
        .rfind(|it| parts.iter().all(|part| it.has_copy_of(part)));
    let rank = group
        .iter()
        .filter_map(|it| state.volume_generation(it))
        .map(|it| it.rank())
        .max();
    let is_usable = |it: &SnapshotRecord| {
        Some(it.taken) > last
            && Some(it.rank()) == rank
            && it.is_available(&state)
            && repository_of(&state, it.agent()).as_ref() == Some(&name)
    };
    // A backup on request promises the present data.
    if let Some(it) =
        newest.filter(|it| matches!(job, Job::Scheduled | Job::Retry) && is_usable(it))
    {
        let is_old = now().abs_diff(it.taken) > session.target.every_seconds / 2;
        let source = Source::Snapshot {
            id: it.id.clone(),
            paths: labels.clone(),
        };
        sources.insert(usize::from(is_old), (Ok(it.agent()), source, it.taken));
    }
    let series = series_of(&parts);
    let (mut repository, mut errors) = (session.create(&name)?, Vec::new());
    for (agent, source, taken) in sources {
        let upload = Upload::Volumes(source, labels.clone());
        match agent
            .map_err(failure)
            .and_then(|it| fetch(session, &state, it, upload, &mut repository))
        {
            Ok(files) => {
                let note = SnapshotRecord {
                    taken,
                    parts,
                    ..SnapshotRecord::default()
                };
                repository.commit(&series, taken, note.encode_to_vec(), files)?;
                await_restore_when_lost(session, &state, group)?;
                return Ok((name, taken));
            }
            Err(error) => errors.push(error.to_string()),
        }
    }
    Err(failure(errors.join("; ")))
}

/// A new volume of the same name starts another series, so it never displaces the backups of its predecessor.
fn series_of(parts: &[Part]) -> String {
    let name = |it: &Part| format!("{}@{}", it.label(), it.origin.unwrap_or(0));
    Vec::from_iter(parts.iter().map(name)).join("+")
}

fn images(session: &Session) -> Stored {
    let (state, mut repository) = (session.view()?.state, session.create(IMAGES)?);
    let mut result = Ok((IMAGES.to_owned(), now()));
    for (_, image) in ImageRecord::all(&state.records) {
        if repository
            .backups()
            .any(|it| it.series == image.id && repository.check(it).is_ok())
        {
            continue;
        }
        let mut files: io::Result<Vec<File>> = Err(failure("no agent stores it"));
        for agent in image.agents() {
            files = files.or_else(|_| {
                let files = fetch(
                    session,
                    &state,
                    agent,
                    Upload::Image(image.id.clone()),
                    &mut repository,
                )?;
                files
                    .iter()
                    .try_for_each(|it| repository.check_digest(it))?;
                Ok(files)
            });
        }
        if let Err(error) = files.and_then(|it| repository.commit(&image.id, now(), Vec::new(), it))
        {
            result = Err(failure(format!("{}: {error}", image.name)));
        }
    }
    result
}

/// Its note lists the ids of its images.
fn ledger(session: &Session) -> Stored {
    let (mut repository, view) = (session.create(LEDGER)?, session.view()?);
    let header = file::header(&view).ok_or_else(|| failure("the ledger is empty"))?;
    let bytes = Rc::new(RefCell::new(Vec::<u8>::new()));
    let sink = Rc::clone(&bytes);
    file::encode(&header, &view.state, move |piece| {
        sink.borrow_mut().extend_from_slice(&piece)
    });
    let stored = repository.store("ledger.backup", &bytes.borrow())?;
    let images = Vec::from_iter(
        ImageRecord::all(&view.state.records)
            .into_iter()
            .map(|it| it.1.id),
    );
    repository.commit(LEDGER, now(), serde_json::to_vec(&images)?, vec![stored])?;
    Ok((LEDGER.to_owned(), now()))
}

/// An image stays while any backup of the ledger lists it.
fn prune(session: &Session) -> io::Result<()> {
    let (ledger, mut images) = (session.open(LEDGER)?, BTreeSet::<String>::new());
    ledger.check_list()?;
    for backup in ledger.backups() {
        images.extend(serde_json::from_slice::<Vec<String>>(&backup.note)?);
    }
    let mut result = Ok(());
    for name in session.repositories()? {
        let keep = |series: &str| match name == IMAGES {
            true => usize::from(images.contains(series)),
            false => session.target.keep as usize,
        };
        result = result.and(session.open(&name).and_then(|it| it.prune(keep)));
    }
    result
}

/// Stores the chunks that the repository lacks.
fn fetch(
    session: &Session,
    state: &State,
    agent: AgentId,
    upload: Upload,
    repository: &mut Repository,
) -> io::Result<Vec<File>> {
    let name = state.agent_label(agent);
    let row = state.offers.agent(agent).filter(|it| it.is_connected());
    let row = row.ok_or_else(|| failure(format!("agent {name} is not connected")))?;
    if !row.info.supports(Feature::OffsiteBackups) {
        return Err(failure(format!(
            "agent {name} is too old for off-site backups; upgrade it"
        )));
    }
    let order = Order::Upload(upload, bandwidth(state, agent));
    let asking = session
        .copier
        .ask(agent, order, Full::new(Bytes::from(repository.known())));
    let response = session.runtime.block_on(asking).map_err(failure)?;
    repository.receive(&mut BufReader::new(Received::new(
        response.into_body(),
        COPY_STALL,
    )))
}
