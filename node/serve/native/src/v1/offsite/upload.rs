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
use shoal_controllers::offsite::{IMAGES, ItemRecord, Job, LEDGER, TargetRecord, groups, is_lost};
use shoal_controllers::snapshots::contents;
use shoal_controllers::snapshots::record::{Part, SnapshotRecord};
use shoal_controllers::volumes::settled_agent;
use shoal_host::telemetry::metrics::{catalogue, counter};
use shoal_master::State;
use shoal_master_shell::backups::file;
use shoal_repository::{File, Moment, Repository, Retention};
use shoal_serve_core::blocking::Received;

use super::restore::await_restore_when_lost;
use super::session::{Session, bandwidth, repository_of};
use super::{failure, now};

/// The repository of a new backup, and the time of its data.
type Stored = io::Result<(String, u64)>;

pub(super) fn run(session: &Session, job: Job) -> io::Result<()> {
    let state = session.view()?.state;
    if session.target.clock_offset.is_none() && state.level().supports(Feature::RestorePoints) {
        session.record(|it, _, _| it.start_clock(&state, now()))?;
    }
    let has_new = back_up(session, job, job == Job::Retry)?;
    let (mut prune_error, mut is_full) = (session.target.prune_error.clone(), session.take_full());
    if job == Job::Repair {
        // A repair does not prune, because the oldest backups may be the last intact ones. It
        // removes the damage that made pruning fail, so the earlier error is cleared.
        prune_error = None;
    } else if has_new || is_full {
        let mut pruned = prune(session, is_full);
        if session.take_full() && !is_full {
            pruned = prune(session, true);
        }
        if is_full && !matches!(pruned, Ok(false)) {
            session.take_full();
            back_up(session, job, true)?;
            is_full = session.take_full();
            pruned = prune(session, is_full);
        }
        is_full |= session.take_full();
        let error = pruned.err().filter(|it| !shoal_repository::is_full(it));
        prune_error = error.map(|it| it.to_string());
    }
    let is_full = is_full && state.level().supports(Feature::RestorePoints);
    let state = session.view()?.state;
    let groups = groups(&state);
    let keys = BTreeSet::from_iter(groups.iter().map(|it| it.1[0].key()));
    session.record(|target, records, writes| {
        (target.failed, target.prune_error, target.is_full) = (None, prune_error.clone(), is_full);
        for (key, item) in records.list::<ItemRecord>() {
            if !keys.contains(key) && ![LEDGER, IMAGES].contains(&key) {
                writes.delete::<ItemRecord>(key);
            } else if item.error.is_some() && !is_lost(&state, &Subject::parse(key)) {
                target.failed = Some(now());
            }
        }
        if job != Job::Retry {
            target.finished = now();
        }
    })
}

/// Backs up all items, or only those that have failed. Returns whether the ledger has a new backup.
fn back_up(session: &Session, job: Job, only_failed: bool) -> io::Result<bool> {
    let state = session.view()?.state;
    let item = |key: &str| state.records.get::<ItemRecord>(key).unwrap_or_default();
    let is_due = |key: &str| !only_failed || item(key).error.is_some();
    let (mut groups, mut has_new) = (groups(&state), false);
    groups.retain(|it| !is_lost(&state, &it.1[0]));
    // Opening a repository reads all its descriptions, so each is opened once. Only one index is in memory.
    groups.sort_by_cached_key(|it| repository_of(&state, it.0));
    let mut open = None;
    for (_, group) in groups.iter().filter(|it| is_due(&it.1[0].key())) {
        let key = group[0].key();
        let stored = volumes(session, &mut open, job, group, item(&key).taken);
        has_new |= record(session, &key, stored)?;
    }
    drop(open);
    if is_due(IMAGES) {
        has_new |= record(session, IMAGES, images(session))?;
    }
    Ok((has_new || is_due(LEDGER)) && record(session, LEDGER, ledger(session))?)
}

/// The time of a backup whose data is from `taken`.
fn moment(state: &State, taken: u64) -> Moment {
    let steady = TargetRecord::of(&state.records).and_then(|it| it.steady_time(state));
    Moment {
        taken,
        steady: steady.unwrap_or(taken),
    }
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

/// `open` is the repository of the previous group.
fn volumes(
    session: &Session,
    open: &mut Option<Repository>,
    job: Job,
    group: &[Subject],
    last: Option<u64>,
) -> Stored {
    let state = session.view()?.state;
    let agent = state.services.volumes.agent_of(&group[0]);
    let name = agent.and_then(|it| repository_of(&state, it));
    let name = name.ok_or_else(|| failure("the volumes' agent is down"))?;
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
    // A backup on request promises the present data.
    let newer = newer_snapshot(&state, group, &parts, last).filter(|it| {
        matches!(job, Job::Scheduled | Job::Retry)
            && repository_of(&state, it.agent()).as_ref() == Some(&name)
    });
    // Each source is the other's fallback.
    if let Some(it) = newer {
        let is_old = now().abs_diff(it.taken) > session.target.every_seconds / 2;
        let source = Source::Snapshot {
            id: it.id.clone(),
            paths: labels.clone(),
        };
        sources.insert(usize::from(is_old), (Ok(it.agent()), source, it.taken));
    }
    let series = series_of(&parts);
    open.take_if(|it| it.name() != name);
    let repository = match open {
        Some(repository) => repository,
        None => open.insert(session.create(&name)?),
    };
    let mut errors = Vec::new();
    for (agent, source, taken) in sources {
        let upload = Upload::Volumes(source, labels.clone());
        match agent
            .map_err(failure)
            .and_then(|it| fetch(session, &state, it, upload, repository))
        {
            Ok(files) => {
                let note = SnapshotRecord {
                    taken,
                    parts,
                    size_bytes: files.iter().map(|it| it.size).sum(),
                    ..SnapshotRecord::default()
                };
                repository.commit(&series, moment(&state, taken), note.encode_to_vec(), files)?;
                await_restore_when_lost(session, &state, group)?;
                return Ok((name, taken));
            }
            Err(error) => errors.push(error.to_string()),
        }
    }
    Err(failure(errors.join("; ")))
}

/// The newest snapshot of a group, if it can be read, is of the current generation, and is newer than the `last` backup.
fn newer_snapshot(
    state: &State,
    group: &[Subject],
    parts: &[Part],
    last: Option<u64>,
) -> Option<SnapshotRecord> {
    let mut all = SnapshotRecord::all(state).into_iter();
    let newest = all.rfind(|it| parts.iter().all(|part| it.has_copy_of(part)));
    let generations = group.iter().filter_map(|it| state.volume_generation(it));
    let rank = generations.map(|it| it.rank()).max();
    newest.filter(|it| Some(it.taken) > last && Some(it.rank()) == rank && it.is_available(state))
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
        if let Err(error) =
            files.and_then(|it| repository.commit(&image.id, moment(&state, now()), Vec::new(), it))
        {
            result = Err(failure(format!("{}: {error}", image.name)));
        }
    }
    result
}

/// Backs up the ledger. The backup's note lists the ids of the ledger's loaded images.
fn ledger(session: &Session) -> Stored {
    let (mut repository, view) = (session.create(LEDGER)?, session.view()?);
    let header = file::header(&view).ok_or_else(|| failure("the ledger is empty"))?;
    let bytes = Rc::new(RefCell::new(Vec::<u8>::new()));
    let sink = Rc::clone(&bytes);
    file::encode(&header, &view.state, Some(&session.key), move |piece| {
        sink.borrow_mut().extend_from_slice(&piece)
    });
    let stored = repository.store("ledger.backup", &bytes.borrow())?;
    let images = Vec::from_iter(
        ImageRecord::all(&view.state.records)
            .into_iter()
            .map(|it| it.1.id),
    );
    repository.commit(
        LEDGER,
        moment(&view.state, now()),
        serde_json::to_vec(&images)?,
        vec![stored],
    )?;
    Ok((LEDGER.to_owned(), now()))
}

/// Returns whether it has deleted anything. An image stays while any backup of the ledger lists it.
fn prune(session: &Session, needs_space: bool) -> io::Result<bool> {
    let (ledger, mut images) = (session.open(LEDGER)?, BTreeSet::<String>::new());
    ledger.check_list()?;
    for backup in ledger.backups().filter(|it| !it.note.is_empty()) {
        images.extend(serde_json::from_slice::<Vec<String>>(&backup.note)?);
    }
    let wanted = Retention {
        last: session.target.keep,
        periods: session.target.periods(),
    };
    let mut result = ledger.prune(|_| wanted, needs_space);
    for name in session.repositories()?.iter().filter(|it| *it != LEDGER) {
        let retention = |series: &str| match name == IMAGES {
            true => Retention::last(images.contains(series).into()),
            false => wanted,
        };
        let pruned = session
            .open(name)
            .and_then(|it| it.prune(retention, needs_space));
        result = result.and_then(|earlier| Ok(pruned? || earlier));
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
