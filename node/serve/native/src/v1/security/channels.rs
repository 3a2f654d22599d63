//! `/shoal/v1/channels`: lists, stores, tests and removes notification channels.

use http::StatusCode;
use shoal_api::{Feature, Timestamp};
use shoal_auth::credentials;
use shoal_controllers::notifications::{ChannelRecord, FailureRecord, Queued, queued};
use shoal_host::failure::ErrorCode;
use shoal_http::reply::{self, Reply};
use shoal_ledger::records::Records;
use shoal_master::{Refused, Request};
use shoal_master_shell::limits::NOTIFY_CHANNELS;
use shoal_master_shell::notify::{channels, dispatcher};
use shoal_pki::Authority;
use shoal_serve_core::route::security::ChannelRoute;
use shoal_v1::channels::{
    ChannelDefinition, ChannelFailure, ChannelList, ChannelSource, ChannelSummary, ChannelTest,
};
use shoal_v1::responses::Empty;
use shoal_v1::status::Severity;

use super::super::{listing, refusal};
use super::secrets;
use super::{Call, Outcome, problem};

const FILE_HINT: &str = "edit the `notify` file of each master, and restart it";

pub(super) async fn channels(call: &Call<'_>, route: ChannelRoute) -> Outcome {
    match route {
        ChannelRoute::List => list_channels(call).await,
        ChannelRoute::Create => create_channel(call).await,
        ChannelRoute::Test(name) => test_channel(call, &name).await,
        ChannelRoute::Remove(name) => remove_channel(call, &name).await,
    }
}

fn is_file_channel(call: &Call<'_>, name: &str) -> bool {
    let mut all = call.api.facts.channels.list.iter();
    all.any(|it| it.record.name == name)
}

async fn list_channels(call: &Call<'_>) -> Outcome {
    let view = call.view().await?;
    let (records, queue) = (&view.state.records, queued(&view.state));
    let stored = records.list::<ChannelRecord>().map(|(_, it)| it);
    let all = call.api.facts.channels.records().into_iter().chain(stored);
    let summaries = all.map(
        |it| match it.is_stored() && is_file_channel(call, &it.name) {
            true => ChannelSummary {
                shadowed: true,
                ..summary(it, &[], None)
            },
            false => {
                let failure = records.get(&it.name);
                summary(it, &queue, failure)
            }
        },
    );
    let channels = summaries.collect();
    Ok(listing(&view, &ChannelList { channels }))
}

async fn create_channel(call: &Call<'_>) -> Outcome {
    let key = secrets::secrets_key(call)?;
    let invalid = |why: String| {
        let hint = "docs/how-to/notifications.md lists the keys of a channel";
        problem(StatusCode::BAD_REQUEST, why, hint)
    };
    // The parser's message is dropped, because it may quote a credential.
    let definition: ChannelDefinition = serde_json::from_slice(call.body).map_err(|error| {
        let place = credentials::place(&error);
        invalid(format!(
            "the channel has an unknown, missing or invalid key at {place}"
        ))
    })?;
    let json = serde_json::to_vec(&definition).expect("a definition is plain data");
    let mut record = channels::encrypt(&json, key)
        .map_err(|why| invalid(format!("channel '{:.64}': {why:.1000}", definition.name)))?;
    let view = call.ask_for_view(Request::Read).await?;
    if !view.state.level().supports(Feature::StoredChannels) {
        let refused = Refused::NeedsLevel(Feature::StoredChannels.level());
        return Err(Box::new(refusal(&refused)));
    }
    let stored = super::update_records(call, |records, transaction| {
        if Authority::of(records).is_ok_and(|authority| !authority.accepts(key)) {
            let error = "this master has the wrong cluster key, and is stopping";
            return Err(Box::new(reply::unchanged(error, "try another master")));
        }
        check_room(call, records, &record.name)?;
        record.revision = records.revision() + 1;
        transaction.put(&record.name, &record);
        transaction.delete::<FailureRecord>(&record.name);
        Ok(())
    });
    stored.await?;
    let summary = summary(record, &queued(&view.state), None);
    Ok(reply::json(StatusCode::OK, &summary))
}

/// Refuses a name that is taken, and a channel beyond the limit.
fn check_room(call: &Call<'_>, records: &Records, name: &str) -> Result<(), Box<Reply>> {
    let is_stored = records.get::<ChannelRecord>(name).is_some();
    let hint = if is_file_channel(call, name) {
        "the `notify` file defines it; choose another name"
    } else if is_stored && call.parameter("replace").as_deref() != Some("true") {
        "choose another name, or pass ?replace=true"
    } else if !is_stored && records.version::<ChannelRecord>().0 >= NOTIFY_CHANNELS {
        let error = format!("a cluster stores at most {NOTIFY_CHANNELS} channels");
        return Err(problem(StatusCode::CONFLICT, error, "remove one first"));
    } else {
        return Ok(());
    };
    let (code, error) = (
        ErrorCode::AlreadyExists,
        format!("channel '{name}' already exists"),
    );
    Err(Box::new(reply::coded(
        code,
        StatusCode::CONFLICT,
        error,
        "",
        hint,
    )))
}

async fn test_channel(call: &Call<'_>, name: &str) -> Outcome {
    let (view, of_file) = (call.view().await?, &call.api.facts.channels);
    let all = ChannelRecord::in_use(&of_file.records(), &view.state.records);
    let record = all.iter().find(|it| it.name == name);
    let error = match of_file.open(record.ok_or_else(|| unknown(name))?, call.api.secrets_key()) {
        Ok(channel) => dispatcher::test(&channel).await.err(),
        Err(why) => Some(why),
    };
    let delivered = error.is_none();
    if delivered && view.state.records.get::<FailureRecord>(name).is_some() {
        let cleared = super::update_records(call, |_, transaction| {
            transaction.delete::<FailureRecord>(name);
            Ok(())
        });
        cleared.await?;
    }
    Ok(reply::json(
        StatusCode::OK,
        &ChannelTest { delivered, error },
    ))
}

async fn remove_channel(call: &Call<'_>, name: &str) -> Outcome {
    let removed = super::update_records(call, |records, transaction| {
        match (
            records.get::<ChannelRecord>(name),
            is_file_channel(call, name),
        ) {
            (None, false) => return Err(unknown(name)),
            (None, true) => {
                let error = format!("channel '{name}' is defined in a file");
                return Err(problem(StatusCode::CONFLICT, error, FILE_HINT));
            }
            (Some(_), false) => transaction.delete::<FailureRecord>(name),
            (Some(_), true) => {}
        }
        transaction.delete::<ChannelRecord>(name);
        Ok(())
    });
    removed.await?;
    Ok(reply::json(StatusCode::OK, &Empty {}))
}

fn unknown(name: &str) -> Box<Reply> {
    let error = format!("channel '{name:.64}' does not exist");
    problem(
        StatusCode::NOT_FOUND,
        error,
        "/shoal/v1/channels lists them",
    )
}

fn summary(
    record: ChannelRecord,
    queue: &[Queued],
    failure: Option<FailureRecord>,
) -> ChannelSummary {
    let severities = [
        (record.errors, Severity::Error),
        (record.warnings, Severity::Warning),
    ];
    ChannelSummary {
        source: match record.is_stored() {
            true => ChannelSource::Stored,
            false => ChannelSource::File,
        },
        pending: queue.iter().filter(|row| record.awaits(row)).count(),
        problems: severities.iter().filter(|it| it.0).map(|it| it.1).collect(),
        events: (!record.all_events).then_some(record.events),
        name: record.name,
        kind: record.kind,
        per_minute: record.per_minute,
        every_seconds: record.every_seconds,
        shadowed: false,
        failure: failure.map(|it| ChannelFailure {
            since: Timestamp::from_nanos(it.since).as_seconds(),
            error: it.error,
        }),
    }
}
