//! The query and the response of `GET /shoal/v1/tasks/TASK/logs`, which masters and the agents of sites serve.

use http::StatusCode;
use http::header::HeaderValue;
use shoal_api::limits::FILE_PIECE_BYTES;
use shoal_api::session::{FileError, FilePiece};
use shoal_http::query::query;
use shoal_http::reply::{self, Reply};

/// The piece of a log that a request asks for.
#[derive(Clone, Debug)]
pub struct Query {
    /// `stdout` or `stderr`.
    pub file: String,
    /// Its first byte.
    pub offset: u64,
    /// Its greatest length.
    pub length: u32,
    /// In place of `offset`, the age of its first byte in seconds.
    pub since: Option<f64>,
    /// Whether to return the times of the output from `offset` on, and no bytes.
    pub times: bool,
}

impl Query {
    /// Parses a request's query.
    ///
    /// # Errors
    /// 400.
    pub fn parse(text: Option<&str>) -> Result<Query, Box<Reply>> {
        let bad = |error: String, hint: &str| {
            Box::new(reply::problem(StatusCode::BAD_REQUEST, error, "", hint))
        };
        let file = query(text, "file").unwrap_or_else(|| "stdout".to_owned());
        if file != "stdout" && file != "stderr" {
            let error = format!("'{file}' is not a log file");
            return Err(bad(error, "use stdout or stderr"));
        }
        let number = |name: &str, default: u64| match query(text, name) {
            None => Ok(default),
            Some(text) => text
                .parse::<u64>()
                .map_err(|_| bad(format!("{name} '{text}' is not a number"), "")),
        };
        let since = query(text, "since").map(|since| {
            let seconds = since.parse().ok().filter(|seconds: &f64| *seconds >= 0.0);
            seconds.ok_or_else(|| bad(format!("'{since}' is not a valid time"), "seconds"))
        });
        let most = FILE_PIECE_BYTES as u64;
        Ok(Query {
            file,
            offset: number("offset", 0)?,
            length: u32::try_from(number("length", most)?.min(most)).unwrap_or(u32::MAX),
            since: since.transpose()?,
            times: query(text, "times").is_some_and(|it| it == "true"),
        })
    }
}

/// The response for a piece that an agent has read.
///
/// # Errors
/// The response for a log that cannot be read.
pub fn respond(piece: Result<FilePiece, FileError>) -> Result<Reply, Box<Reply>> {
    match piece {
        Ok(piece) => Ok(piece_reply(piece)),
        // A task that has just started has written nothing so far.
        Err(FileError::NoSuchFile(_)) => Ok(piece_reply(nothing(false))),
        Err(error) => Err(Box::new(file_error(&error))),
    }
}

/// Of a task that has written nothing so far.
pub(super) fn nothing(complete: bool) -> FilePiece {
    FilePiece {
        bytes: bytes::Bytes::new(),
        offset: 0,
        size: 0,
        complete,
    }
}

fn piece_reply(piece: FilePiece) -> Reply {
    let complete = piece.complete && piece.bytes.is_empty();
    let mut reply = reply::whole(StatusCode::OK, "application/octet-stream", piece.bytes);
    let headers = reply.headers_mut();
    headers.insert("shoal-file-offset", HeaderValue::from(piece.offset));
    headers.insert("shoal-file-size", HeaderValue::from(piece.size));
    // Unlike `shoal-file-complete`, this is also true for a piece that has bytes.
    let ended = if piece.complete { "true" } else { "false" };
    headers.insert("shoal-task-ended", HeaderValue::from_static(ended));
    let complete = if complete { "true" } else { "false" };
    headers.insert("shoal-file-complete", HeaderValue::from_static(complete));
    reply
}

fn file_error(error: &FileError) -> Reply {
    let (status, hint) = match error {
        FileError::NoSuchTask(_) => (
            StatusCode::NOT_FOUND,
            "agents delete the sandboxes of old tasks, and create none for a task whose image \
             cannot be pulled",
        ),
        FileError::NoSuchFile(_) => (StatusCode::NOT_FOUND, ""),
        FileError::Unreadable(_) => (StatusCode::INTERNAL_SERVER_ERROR, ""),
        FileError::NotConnected => (
            StatusCode::BAD_GATEWAY,
            "retry when the agent has reconnected; `shoal agents` shows its status",
        ),
    };
    reply::problem(status, error.to_string(), "", hint)
}
