//! Both ends of a response that consists of [`Report`]s.

use std::fmt::Display;
use std::io::{self, Write};

use http::Response;
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use serde::Serialize;
use serde::de::DeserializeOwned;
use shoal_client::copy::{CopyError, Failure, Progress, Report};
use shoal_client::limits::COPY_STALL;
use shoal_http::limits::{HTTP_BODY_BYTES, HTTP_STREAM_PIECES};
use shoal_http::reply::Reply;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::{Format, report, stream};
use crate::blocking::Outgoing;

/// Runs `work` on a blocking thread. The response has its reports, and ends with its result.
pub fn respond<T: Serialize>(
    work: impl FnOnce(&mut dyn Write) -> io::Result<T> + Send + 'static,
) -> Reply {
    let (pieces, written) = mpsc::channel(HTTP_STREAM_PIECES);
    spawn_blocking(move || {
        let mut out = Outgoing(pieces, Handle::current());
        let result = work(&mut out).map_err(CopyError::from);
        let _disconnected = report(&mut out, &Report::Ended(result));
    });
    stream(Format::Reports, None, written)
}

/// Reads an agent's reports up to the last. Each heartbeat repeats the latest progress.
pub async fn outcome<T: DeserializeOwned>(
    agent: impl Display,
    response: Response<Incoming>,
    mut progress: impl FnMut(Progress),
) -> Result<T, CopyError> {
    let (mut body, mut text) = (response.into_body(), Vec::new());
    let mut latest = Progress::default();
    while text.len() <= HTTP_BODY_BYTES {
        let Ok(Some(Ok(frame))) = timeout(COPY_STALL, body.frame()).await else {
            break;
        };
        text.extend_from_slice(&frame.into_data().unwrap_or_default());
        while let Some(end) = text.iter().position(|byte| *byte == b'\n') {
            match serde_json::from_slice(text.drain(..=end).as_slice()) {
                Ok(Report::Ended(result)) => return result,
                Ok(Report::Progress(reported)) => latest = reported,
                Err(_heartbeat) => {}
            }
            progress(latest);
        }
    }
    Err(interrupted(agent))
}

/// The error for a response that has ended early.
pub fn interrupted(agent: impl Display) -> CopyError {
    let why = format!("the stream to or from agent {agent} was interrupted");
    Failure::Unavailable.error(why).into()
}
