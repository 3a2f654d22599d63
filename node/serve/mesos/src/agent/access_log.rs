//! Reads a service's access log for a master.

use std::io;

use shoal_host::clock;
use shoal_http::query::query;
use shoal_proxy::access_files::{Files, Start};
use shoal_v1::access_log::{AccessLog, AccessLogEntry};

/// The next entries, with an offset as the cursor. It blocks on the disk.
pub(super) fn read(files: &Files, asked: Option<&str>) -> io::Result<AccessLog> {
    let number = |name: &str| query(asked, name)?.parse::<u64>().ok();
    let service = query(asked, "service").unwrap_or_default();
    let (mut start, since) = match number("offset") {
        Some(offset) => (Start::Offset(offset), None),
        None => (
            Start::Tail(number("tail").unwrap_or(u64::MAX)),
            number("since"),
        ),
    };
    let oldest = since.map_or(0.0, |age| clock::calendar().as_seconds() - age as f64);
    loop {
        let piece = files.read(&service, start)?;
        let parsed = piece
            .lines
            .iter()
            .filter_map(|it| serde_json::from_str::<AccessLogEntry>(it).ok());
        let entries = Vec::from_iter(parsed.filter(|it| it.time >= oldest));
        if !entries.is_empty() || !piece.has_more {
            return Ok(AccessLog {
                entries,
                cursor: piece.next.to_string(),
                more: piece.has_more,
                skipped_bytes: piece.skipped,
                missing: Vec::new(),
            });
        }
        start = Start::Offset(piece.next);
    }
}
