//! Tests on real files and loopback sockets. `chaos-tests/edge/forwarding.py` uses real receivers.

mod buffers;
mod files;
mod protocols;

use std::path::Path;

use crate::buffer::{Buffer, frame};
use crate::health::Health;
use crate::record::Record;

fn open(directory: &Path, capacity: u64) -> Buffer {
    Buffer::open(directory.join("buffer"), capacity, Health::new("otlp"))
}

fn line(text: impl ToString) -> Vec<u8> {
    frame(&Record {
        lines: vec![text.to_string()],
        ..Record::default()
    })
}

fn batch(buffer: &mut Buffer, most: u64) -> Vec<String> {
    let (records, _) = buffer.batch(most).unwrap();
    records.into_iter().flat_map(|it| it.lines).collect()
}

fn drain(buffer: &mut Buffer) -> Vec<String> {
    let mut lines = Vec::new();
    while !buffer.is_empty() {
        lines.extend(batch(buffer, 1000));
        buffer.remove_batch();
    }
    lines
}
