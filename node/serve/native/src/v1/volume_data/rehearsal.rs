//! Restores off-site backups into scratch space, and records whether that worked.

use std::io;

use http::StatusCode;
use shoal_api::{AgentId, Feature};
use shoal_builtin::services::transfers::Subject;
use shoal_controllers::offsite::{ItemRecord, groups};
use shoal_controllers::snapshots::contents;
use shoal_controllers::snapshots::record::SnapshotRecord;
use shoal_http::reply;
use shoal_master::State;
use shoal_status::offsite::item_name;
use shoal_v1::offsite::{OffsiteItem, OffsiteRestored};
use shoal_v1::volumes::RehearseRestore;

use super::super::offsite::session::{Session, repository_of};
use super::super::offsite::{backups, blocking, change};
use super::super::{Call, Outcome};
use super::conflict;
use super::leader::count;
use super::points::At;
use super::records::now;
use super::select;

pub(super) async fn rehearse(call: &Call<'_>) -> Outcome {
    let wanted: RehearseRestore = call.json()?;
    let (state, at) = (
        super::view_with(call, Feature::RestorePoints).await?.state,
        At::parse(wanted.at.as_deref(), now())?,
    );
    let own = wanted
        .name
        .as_ref()
        .map(|it| select::select_volumes(call, &state, it, None))
        .transpose()?;
    let session = Session::new(call.api, call.master).await;
    let (session, mut items) = (
        session.map_err(|it| conflict(it.to_string(), ""))?,
        Vec::new(),
    );
    for (_, group) in groups(&state) {
        let (parts, _) = contents(&state, &group.iter().cloned().collect());
        let permitted = parts
            .iter()
            .try_for_each(|it| super::contents::may_read_part(call, it));
        let permitted = permitted.and_then(|()| {
            group
                .iter()
                .try_for_each(|it| select::may_manage_volumes(call, &state, it))
        });
        match &own {
            Some(own) if own.iter().any(|it| group.contains(it)) => permitted?,
            None if permitted.is_ok() && !parts.is_empty() => {}
            Some(_) | None => continue,
        }
        let (session, state, at) = (session.clone(), state.clone(), at.clone());
        let item = blocking(move || rehearse_group(&session, &state, &group, &at)).await;
        items.push(item.map_err(|it| conflict(it.to_string(), ""))?);
    }
    Ok(reply::json(StatusCode::OK, &OffsiteRestored { items }))
}

/// Rehearses the restore of one group of volumes. The result is recorded only if a restore was
/// attempted, and not if `at` selects no backup.
fn rehearse_group(
    session: &Session,
    state: &State,
    group: &[Subject],
    at: &At,
) -> io::Result<OffsiteItem> {
    let key = group[0].key();
    let mut item = OffsiteItem {
        name: item_name(state, &group[0]),
        repository: state
            .records
            .get::<ItemRecord>(&key)
            .unwrap_or_default()
            .repository,
        ..OffsiteItem::default()
    };
    let found = match item.repository.as_str() {
        "" => Ok(None),
        name => choose(session, state, name, group, at),
    };
    let Some(found) = found.transpose() else {
        item.error = Some("the target has no such backup".to_owned());
        return Ok(item);
    };
    let result = found.and_then(|backup| {
        item.taken = Some(backup.taken);
        let agent = choose_agent(state, &group[0], &item.repository);
        let agent =
            agent.ok_or_else(|| io::Error::other("no agent of the volumes' site is connected"))?;
        let copy = backups::stage(session, &item.repository, &backup, agent)?;
        // The leader removes the record, and repeats this deletion.
        let _repeated = session
            .runtime
            .block_on(session.copier.delete_snapshot(agent, &copy.snapshot));
        Ok(())
    });
    count("rehearsal", &result);
    item.error = result.err().map(|it| format!("{:.500}", it.to_string()));
    (item.rehearsed, item.rehearsal_error) = (Some(now()), item.error.clone());
    let recording = change(&session.copier.master, |_, records, writes| {
        if let Some(mut record) = records.get::<ItemRecord>(&key) {
            (record.rehearsed, record.rehearsal_error) = (item.rehearsed, item.error.clone());
            writes.put(&key, &record);
        }
    });
    session.runtime.block_on(recording).map(|()| item)
}

fn choose(
    session: &Session,
    state: &State,
    name: &str,
    group: &[Subject],
    at: &At,
) -> io::Result<Option<SnapshotRecord>> {
    let (mut all, outcome) = backups::list(session, name, |it| {
        group.iter().any(|own| match at {
            At::Id(id) => it.id == *id && it.covers(own),
            At::Time(time) => it.taken <= *time && it.is_of_present(state, own),
        })
    })?;
    outcome.map(|()| all.pop())
}

/// A connected agent of the repository's site, and if possible not the one that runs the service.
fn choose_agent(state: &State, subject: &Subject, repository: &str) -> Option<AgentId> {
    let own = state.services.volumes.agent_of(subject);
    let all = state.offers.agents().filter(|(id, row)| {
        row.has_room()
            && row.info.supports(Feature::OffsiteBackups)
            && repository_of(state, *id).as_deref() == Some(repository)
    });
    let best = all.max_by_key(|(id, row)| (Some(*id) != own, row.info.resources.scalar("disk").0));
    best.map(|it| it.0)
}
