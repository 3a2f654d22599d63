//! Responses that carry all or part of a file, for sandboxes and for the node's log.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;

use bytes::Bytes;
use http::StatusCode;
use http::header::{CONTENT_DISPOSITION, CONTENT_LENGTH, CONTENT_TYPE, HeaderValue};
use serde_json::json;
use shoal_agent_shell::limits::PIECE_BYTES;
use shoal_agent_shell::runtime::files::{FileFault, Piece};
use shoal_http::query::query;
use shoal_http::reply::{self, Reply, ReplyBody};
use shoal_serve_core::listing;
use shoal_serve_core::state::Api;
use tokio::sync::{OwnedSemaphorePermit, mpsc};

use crate::limits;

/// The error response for a file that cannot be read.
pub fn failed(fault: &FileFault) -> Reply {
    match fault {
        FileFault::NotFound => reply::empty_text(StatusCode::NOT_FOUND),
        FileFault::NotAFile | FileFault::TooMany => {
            reply::text(StatusCode::BAD_REQUEST, fault.to_string())
        }
        FileFault::Unreadable(_) => {
            reply::text(StatusCode::INTERNAL_SERVER_ERROR, fault.to_string())
        }
    }
}

pub async fn on_disk<T: Send + 'static>(
    look: impl FnOnce() -> Result<T, FileFault> + Send + 'static,
) -> Result<T, FileFault> {
    let looked = tokio::task::spawn_blocking(look).await;
    looked.unwrap_or_else(|error| Err(FileFault::Unreadable(io::Error::other(error))))
}

/// Answers `/files/read` with what `read` returns for the offset and the length of the query.
pub async fn read_with<F: Future<Output = Result<Piece, FileFault>>>(
    asked: Option<&str>,
    read: impl FnOnce(Option<u64>, Option<u64>) -> F,
) -> Reply {
    let (offset, length) = match (position(asked, "offset"), position(asked, "length")) {
        (Ok(offset), Ok(length)) => (offset, length),
        (Err(why), _) | (_, Err(why)) => return reply::text(StatusCode::BAD_REQUEST, why),
    };
    match read(offset, length).await {
        Ok(piece) => {
            let document = json!({
                "data": text(&piece.bytes),
                "offset": offset.unwrap_or(piece.size),
            });
            listing::document(asked, document.to_string())
        }
        Err(fault) => failed(&fault),
    }
}

/// Parses a non-negative query parameter. A missing one, or -1, is `None`.
///
/// # Errors
/// The reason why it is invalid.
pub fn position(asked: Option<&str>, name: &str) -> Result<Option<u64>, String> {
    let Some(text) = query(asked, name) else {
        return Ok(None);
    };
    match text.parse::<i128>() {
        Ok(-1) => Ok(None),
        Ok(number) if number < 0 => Err(format!("Negative {name} provided: {number}.\n")),
        Ok(number) => Ok(Some(u64::try_from(number).unwrap_or(u64::MAX))),
        Err(_) => {
            let shown: String = text.chars().take(64).collect();
            Err(format!(
                "Failed to parse {name}: Failed to convert '{shown}' to number.\n"
            ))
        }
    }
}

/// Decodes a chunk as UTF-8. A truncated character at the end is left for the next chunk, because
/// clients advance by the length that they received. Other invalid bytes are replaced.
pub fn text(bytes: &[u8]) -> String {
    match std::str::from_utf8(bytes) {
        Err(error) if error.error_len().is_none() && error.valid_up_to() > 0 => {
            String::from_utf8_lossy(&bytes[..error.valid_up_to()]).into_owned()
        }
        Ok(_) | Err(_) => String::from_utf8_lossy(bytes).into_owned(),
    }
}

/// Sends the file that `open` returns as an attachment with this name.
pub async fn send_file(
    api: &Api,
    name: &str,
    open: impl FnOnce() -> Result<File, FileFault> + Send + 'static,
) -> Reply {
    let Ok(held) = Arc::clone(&api.downloads).try_acquire_owned() else {
        let why = "Too many downloads are in progress; retry in a moment";
        return reply::text(StatusCode::SERVICE_UNAVAILABLE, why);
    };
    let opened = on_disk(move || {
        let file = open()?;
        let size = file.metadata()?.len();
        Ok((file, size))
    });
    let (file, size) = match opened.await {
        Ok(opened) => opened,
        Err(fault) => return failed(&fault),
    };
    let (pieces, body) = mpsc::channel(limits::HTTP_STREAM_PIECES);
    tokio::spawn(send(file, size, pieces, held));
    let mut reply = Reply::new(ReplyBody::Stream(body));
    let headers = reply.headers_mut();
    headers.insert(
        CONTENT_TYPE,
        HeaderValue::from_static("application/octet-stream"),
    );
    headers.insert(CONTENT_LENGTH, HeaderValue::from(size));
    headers.insert(CONTENT_DISPOSITION, attachment(name));
    reply
}

/// The `Content-Disposition` header for a file. Characters that a header cannot hold are replaced.
pub fn attachment(name: &str) -> HeaderValue {
    let plain = |c: char| c.is_ascii_alphanumeric() || "._-+".contains(c);
    let text = match name.chars().all(plain) {
        true => format!("attachment; filename={name}"),
        false => {
            let held = |c: char| matches!(c, ' '..='~') && c != '"' && c != '\\';
            let name: String = name
                .chars()
                .map(|c| if held(c) { c } else { '_' })
                .collect();
            format!("attachment; filename=\"{name}\"")
        }
    };
    HeaderValue::from_str(&text).expect("only characters of headers are left")
}

/// Sends `size` bytes. If the file has shrunk meanwhile, the connection is closed.
async fn send(file: File, size: u64, pieces: mpsc::Sender<Bytes>, _held: OwnedSemaphorePermit) {
    let file = Arc::new(file);
    let mut offset = 0;
    while offset < size {
        let wanted = (size - offset).min(PIECE_BYTES as u64);
        let wanted = usize::try_from(wanted).expect("a piece is small");
        let file = Arc::clone(&file);
        let read = tokio::task::spawn_blocking(move || {
            let mut bytes = vec![0; wanted];
            let length = file.read_at(&mut bytes, offset)?;
            bytes.truncate(length);
            Ok::<_, io::Error>(Bytes::from(bytes))
        });
        match read.await {
            Ok(Ok(piece)) if !piece.is_empty() => {
                offset += piece.len() as u64;
                if pieces.send(piece).await.is_err() {
                    return;
                }
            }
            Ok(Ok(_) | Err(_)) | Err(_) => return,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_position_is_a_number_or_none() {
        let of = |text: &str| position(Some(&format!("offset={text}")), "offset");
        assert_eq!(position(Some("x=1"), "offset"), Ok(None));
        assert_eq!(of("-1"), Ok(None));
        assert_eq!(of("0"), Ok(Some(0)));
        assert_eq!(of("99999999999999999999999"), Ok(Some(u64::MAX)));
        assert_eq!(of("-2").unwrap_err(), "Negative offset provided: -2.\n");
        assert_eq!(
            of("a").unwrap_err(),
            "Failed to parse offset: Failed to convert 'a' to number.\n"
        );
    }

    #[test]
    fn a_character_is_not_cut() {
        assert_eq!(text("aé".as_bytes()), "aé");
        assert_eq!(text(&"aé".as_bytes()[..2]), "a");
        assert_eq!(text(&[0xff, b'a']), "\u{fffd}a");
        assert_eq!(text(&[0xc3]), "\u{fffd}");
    }

    #[test]
    fn any_name_fits_into_a_header() {
        assert_eq!(attachment("stdout"), "attachment; filename=stdout");
        let odd = attachment("a b\"\r\né.txt");
        assert_eq!(odd, "attachment; filename=\"a b____.txt\"");
    }
}
