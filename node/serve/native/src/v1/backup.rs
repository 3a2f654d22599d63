//! The whole ledger as one file, streamed: what `shoal backup` stores.

use http::header::{CONTENT_TYPE, HeaderValue};
use http::{Response, StatusCode};
use shoal_http::reply::{self, ReplyBody};
use shoal_master::Request;
use shoal_master_shell::backups::file;
use tokio::sync::{Semaphore, mpsc};

use super::{Call, Outcome};
use crate::limits;

/// The right to take a backup; each holds an image of the ledger as long as its client reads.
static PLACES: Semaphore = Semaphore::const_new(limits::BACKUPS);

impl Call<'_> {
    pub(super) async fn backup(&self) -> Outcome {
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
        let view = self.ask_for_view(Request::Read).await?;
        let Some(header) = file::header(&view) else {
            return Err(Box::new(reply::problem(
                StatusCode::SERVICE_UNAVAILABLE,
                "the ledger is empty",
                "",
                "retry in a moment",
            )));
        };
        let (pieces, body) = mpsc::channel(limits::HTTP_STREAM_PIECES);
        let index = view.index.0;
        tokio::task::spawn_blocking(move || {
            let _place = place;
            // A failed send means that the client has disconnected.
            file::encode(&header, &view.state, move |piece| {
                drop(pieces.blocking_send(piece))
            });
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
}
