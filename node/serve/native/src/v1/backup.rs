//! Streams the whole ledger as one file, for `shoal backup`.

use http::header::{CONTENT_TYPE, HeaderValue};
use http::{Response, StatusCode};
use shoal_http::reply::{self, Reply, ReplyBody};
use shoal_master::Request;
use shoal_master_shell::backups::file;
use tokio::sync::{Semaphore, mpsc};

use super::{Call, Outcome};
use crate::limits;

/// Limits concurrent backups, because each holds the encoded ledger while its client reads.
static PLACES: Semaphore = Semaphore::const_new(limits::BACKUPS);

pub(super) async fn backup(call: &Call<'_>) -> Outcome {
    let Ok(place) = PLACES.try_acquire() else {
        return Err(Box::new(reply::problem(
            StatusCode::SERVICE_UNAVAILABLE,
            format!(
                "{} backups of this master are already in progress",
                limits::BACKUPS
            ),
            "",
            "wait for them to finish, or use another master",
        )));
    };
    let view = call.ask_for_view(Request::Read).await?;
    let Some(header) = file::header(&view) else {
        return Err(Box::new(reply::problem(
            StatusCode::SERVICE_UNAVAILABLE,
            "the ledger is empty",
            "",
            "retry in a moment",
        )));
    };
    let index = view.index.0;
    let key = call.api.cluster_key().cloned();
    let encode = move || {
        (
            file::encode_verified(&header, &view.state, key.as_ref()),
            place,
        )
    };
    let (encoded, place) = tokio::task::spawn_blocking(encode)
        .await
        .map_err(unverified)?;
    let encoded = encoded.map_err(unverified)?;
    let (pieces, body) = mpsc::channel(limits::HTTP_STREAM_PIECES);
    tokio::spawn(async move {
        let _place = place;
        for piece in encoded {
            // A failed send means that the client has disconnected.
            drop(pieces.send(piece).await);
        }
    });
    let mut reply = Response::new(ReplyBody::Stream(body));
    let headers = reply.headers_mut();
    headers.insert(
        CONTENT_TYPE,
        HeaderValue::from_static("application/octet-stream"),
    );
    headers.insert("shoal-index", HeaderValue::from(index));
    Ok(reply)
}

fn unverified(error: impl std::fmt::Display) -> Box<Reply> {
    Box::new(reply::problem(
        StatusCode::INTERNAL_SERVER_ERROR,
        format!("this master's backup could not be restored: {error}"),
        "",
        "take the backup from another master",
    ))
}
