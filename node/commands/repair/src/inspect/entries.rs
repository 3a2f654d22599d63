//! Decodes log entries to commands. An index that was written several times is listed each time, in
//! write order. The last one is in effect.

use std::fmt::Write as _;
use std::ops::RangeInclusive;
use std::path::Path;

use serde_json::{Value, json};
use shoal_ledger::{Command, Entry};
use shoal_master::LedgerCommand;
use shoal_quorum::{EntryKind, LogEntry};

/// The maximum length in bytes of a command in the table. The JSON document is not truncated.
const TEXT_BYTES: usize = 400;

/// The requested entries, in the order in which they were found.
#[derive(Debug)]
pub struct Wanted {
    range: Option<RangeInclusive<u64>>,
    found: Vec<Value>,
}

impl Wanted {
    /// Creates an empty collection for this range of indexes.
    pub fn new(range: Option<RangeInclusive<u64>>) -> Wanted {
        Wanted {
            range,
            found: Vec::new(),
        }
    }

    /// Keeps an entry if it is in the requested range.
    pub fn show(&mut self, file: &Path, offset: u64, entry: &LogEntry) {
        let wanted = self.range.as_ref();
        if !wanted.is_some_and(|range| range.contains(&entry.index.0)) {
            return;
        }
        let mut document = json!({
            "index": entry.index.0,
            "term": entry.term.0,
            "file": file.display().to_string(),
            "record_offset": offset,
            "bytes": entry.data.len(),
        });
        match entry.kind {
            EntryKind::Membership => {
                document["kind"] = json!("membership");
                document["change"] = json!(entry.change_text());
            }
            EntryKind::Data if entry.data.is_empty() => document["kind"] = json!("empty"),
            EntryKind::Data => {
                document["kind"] = json!("commands");
                match Entry::decode(&entry.data) {
                    Ok(decoded) => {
                        let commands = decoded.commands.iter().map(command);
                        document["commands"] = json!(commands.collect::<Vec<_>>());
                    }
                    Err(error) => document["error"] = json!(error.to_string()),
                }
            }
        }
        self.found.push(document);
    }

    /// The entries as JSON, if any were requested.
    pub fn documents(&self) -> Option<&[Value]> {
        self.range.as_ref().map(|_| &self.found[..])
    }

    /// The entries as human-readable text.
    pub fn text(&self) -> String {
        let mut text = String::new();
        for entry in &self.found {
            // Writing to a `String` cannot fail.
            let _ = writeln!(
                text,
                "entry {} of term {}: {}",
                entry["index"],
                entry["term"],
                what(entry)
            );
            for command in entry["commands"].as_array().into_iter().flatten() {
                let all = command["command"]
                    .as_str()
                    .unwrap_or("unknown to this version");
                let end = all.floor_char_boundary(TEXT_BYTES);
                let more = if end < all.len() { "…" } else { "" };
                let _ = writeln!(text, "  {}{more}", &all[..end]);
            }
        }
        match &self.range {
            Some(range) if self.found.is_empty() => {
                format!("no entries from {} to {}\n", range.start(), range.end())
            }
            Some(_) | None => text,
        }
    }
}

fn what(entry: &Value) -> String {
    let text = |key: &str| entry[key].as_str().map(str::to_owned);
    text("change")
        .or_else(|| text("error"))
        .or_else(|| text("kind"))
        .unwrap_or_default()
}

fn command(command: &Command) -> Value {
    let Command {
        header,
        module,
        body,
    } = command;
    let decoded = LedgerCommand::decode(*module, body);
    json!({
        "module": module.0,
        "time_seconds": header.time.as_nanos() as f64 / 1e9,
        "wall_seconds": header.wall.as_seconds(),
        "request": {
            "node": header.request.node.to_string(),
            "generation": header.request.generation.0,
            "counter": header.request.counter,
        },
        "command": decoded.map(|decoded| format!("{decoded:?}")),
    })
}
