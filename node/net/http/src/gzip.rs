//! Compresses responses with `gzip` for clients that accept it. A long listing shrinks about
//! tenfold.
//!
//! Streams are not compressed, because that would delay their events. Compressed requests are not
//! supported.

use std::collections::VecDeque;
use std::io::{self, Read, Write};

use bytes::Bytes;
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use http::header::{ACCEPT_ENCODING, CONTENT_ENCODING, HeaderValue};
use http::{HeaderMap, Response};

use crate::reply::{Pieces, Reply, ReplyBody};

/// Shorter responses are not compressed. Source: libprocess.
const LEAST_BYTES: u64 = 1024;
/// The size of an output chunk.
const PIECE_BYTES: usize = 64 * 1024;

/// Marks a response that is worth a higher level of compression: a file of the console, or one that crosses an uplink.
#[derive(Clone, Copy, Debug)]
pub struct Thorough;

/// Whether a client accepts `gzip`.
pub fn is_accepted(headers: &HeaderMap) -> bool {
    let values = headers.get_all(ACCEPT_ENCODING).iter();
    let mut codings = values
        .filter_map(|value| value.to_str().ok())
        .flat_map(|value| value.split(','));
    codings.any(|coding| {
        let (name, weight) = coding.split_once(';').unwrap_or((coding, "q=1"));
        let weight = weight.trim().strip_prefix("q=");
        let wanted = weight.and_then(|weight| weight.trim().parse().ok());
        name.trim().eq_ignore_ascii_case("gzip") && wanted.is_some_and(|weight: f32| weight > 0.0)
    })
}

/// Compresses a response if its body is complete and long enough. It runs on a blocking thread, so
/// that it delays no other connection.
pub async fn packed(reply: Reply) -> Reply {
    let (mut parts, body) = reply.into_parts();
    let body = match body {
        ReplyBody::Whole(Some(bytes)) if bytes.len() as u64 >= LEAST_BYTES => {
            Pieces::new(vec![bytes], None)
        }
        ReplyBody::Pieces(pieces) if pieces.bytes() >= LEAST_BYTES => pieces,
        ReplyBody::Growing(mut growing, held) => {
            let mut pieces = Vec::new();
            while let Some(piece) = growing.recv().await {
                pieces.push(piece);
            }
            Pieces::new(pieces, Some(held))
        }
        other => return Response::from_parts(parts, other),
    };
    let level = match parts.extensions.get::<Thorough>() {
        Some(Thorough) => Compression::default(),
        None => Compression::fast(),
    };
    let packing =
        tokio::task::spawn_blocking(move || body.rewritten(|pieces| compress(pieces, level)));
    let packed = packing.await.expect("compressing does not panic");
    let coding = HeaderValue::from_static("gzip");
    parts.headers.insert(CONTENT_ENCODING, coding);
    Response::from_parts(parts, ReplyBody::Pieces(packed))
}

/// Decodes the body of a response with these headers, which may be compressed or not.
///
/// # Errors
/// It has another encoding, is damaged, or expands to more than `most` bytes.
pub async fn unpacked(headers: &HeaderMap, body: Bytes, most: usize) -> io::Result<Bytes> {
    match headers.get(CONTENT_ENCODING) {
        None => return Ok(body),
        Some(coding) if coding == "gzip" => {}
        Some(_) => return Err(io::ErrorKind::Unsupported.into()),
    }
    let unpacking = tokio::task::spawn_blocking(move || {
        let mut plain = Vec::new();
        let mut decoder = GzDecoder::new(&body[..]).take(most as u64 + 1);
        match decoder.read_to_end(&mut plain)? <= most {
            true => Ok(plain.into()),
            false => Err(io::ErrorKind::FileTooLarge.into()),
        }
    });
    unpacking.await?
}

/// Frees each input chunk as soon as it is compressed.
fn compress(pieces: VecDeque<Bytes>, level: Compression) -> Vec<Bytes> {
    const MEMORY: &str = "memory takes what is written";
    let mut packed = Vec::new();
    let mut encoder = GzEncoder::new(Vec::new(), level);
    for piece in pieces {
        for part in piece.chunks(PIECE_BYTES) {
            encoder.write_all(part).expect(MEMORY);
            if encoder.get_ref().len() >= PIECE_BYTES {
                packed.push(Bytes::from(std::mem::take(encoder.get_mut())));
            }
        }
    }
    packed.push(Bytes::from(encoder.finish().expect(MEMORY)));
    packed
}

#[cfg(test)]
mod tests {
    use http::StatusCode;
    use http_body_util::BodyExt;

    use super::super::reply;
    use super::*;

    #[test]
    fn only_who_takes_it_gets_it() {
        let accepts = |value: &'static str| {
            let mut headers = HeaderMap::new();
            headers.insert(ACCEPT_ENCODING, HeaderValue::from_static(value));
            is_accepted(&headers)
        };
        assert!(!is_accepted(&HeaderMap::new()));
        for yes in ["gzip", "deflate, GZIP;q=0.5", "br;q=1.0, gzip"] {
            assert!(accepts(yes), "{yes}");
        }
        for no in ["", "deflate", "gzip;q=0", "gzip;q=0.0", "gzip;x"] {
            assert!(!accepts(no), "{no}");
        }
    }

    #[tokio::test]
    async fn a_long_answer_is_compressed_and_a_short_one_is_not() {
        let long: Vec<Bytes> = (0..100_000)
            .map(|number: u32| Bytes::from(format!("{{\"number\":{number}}},")))
            .collect();
        let plain = long.concat();
        let reply = reply::pieces(StatusCode::OK, "application/json", long, None);
        let reply = packed(reply).await;
        assert_eq!(reply.headers()[CONTENT_ENCODING], "gzip");
        let (parts, body) = reply.into_parts();
        let bytes = body.collect().await.unwrap().to_bytes();
        assert!(bytes.len() * 4 < plain.len(), "{}", bytes.len());
        let read = |bytes, most| unpacked(&parts.headers, bytes, most);
        assert!(read(bytes.clone(), plain.len()).await.unwrap() == plain);
        assert!(read(bytes.clone(), plain.len() - 1).await.is_err());
        assert!(read(bytes.slice(..1000), plain.len()).await.is_err());
        let unchanged = unpacked(&HeaderMap::new(), bytes.clone(), plain.len()).await;
        assert!(unchanged.unwrap() == bytes);

        let short = packed(reply::text(StatusCode::OK, "x".repeat(1000))).await;
        assert!(!short.headers().contains_key(CONTENT_ENCODING));
    }
}
