//! Lists this master's scheduled backups.

use std::sync::Arc;

use http::StatusCode;
use shoal_http::reply;
use shoal_v1::backups::{ScheduledBackup, ScheduledBackups};

use super::{Call, Outcome};
use crate::v1::unexpected;

pub(super) async fn backups(call: &Call<'_>) -> Outcome {
    let backups = call.api.backups.get().ok_or_else(unexpected)?;
    let listing = Arc::clone(backups);
    let stored = tokio::task::spawn_blocking(move || listing.store.list()).await;
    let stored = stored.map_err(|_| unexpected())?.into_iter();
    let stored = stored.map(|stored| ScheduledBackup {
        file: stored.path.to_string_lossy().into_owned().into(),
        taken: stored.header.taken.as_seconds(),
        index: stored.header.index.0,
        bytes: stored.bytes,
    });
    let document = ScheduledBackups {
        master: call.api.board.http().to_string(),
        interval_seconds: backups.schedule.interval.map(|time| time.as_secs()),
        keep: backups.schedule.keep,
        error: backups.error(),
        backups: stored.collect(),
    };
    Ok(reply::json(StatusCode::OK, &document))
}
