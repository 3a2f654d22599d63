//! Describes one log segment, snapshot or backup, as text and as JSON.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io;
use std::path::Path;

use bytes::Bytes;
use serde_json::{Value, json};
use shoal_disk::inspect::{Ending, read_segment, read_snapshot};
use shoal_disk::{Backup, BackupError};
use shoal_host::clock;
use shoal_ledger::SectionId;
use shoal_ledger::snapshot::{ChunkSeen, look_at};
use shoal_master::{MODULES, State};
use shoal_pki::ClusterKey;
use shoal_quorum::Membership;

use super::entries::Wanted;
use crate::offline::ago;

/// The description of one file.
#[derive(Debug)]
pub struct Seen {
    /// The human-readable form.
    pub text: String,
    /// The JSON form.
    pub document: Value,
    path: String,
    ending: Result<Ending, String>,
}

impl Seen {
    /// The file's damage, if it has any.
    pub fn damage(&self) -> Option<String> {
        let path = &self.path;
        match &self.ending {
            Ok(Ending::Whole(_) | Ending::Torn(_)) => None,
            Ok(Ending::Damaged { offset, why }) => {
                Some(format!("{path} is damaged at byte {offset}: {why}"))
            }
            Err(error) => Some(format!("cannot read {path}: {error}")),
        }
    }

    fn new(
        path: &Path,
        kind: &str,
        lines: &[(&str, String)],
        mut document: Value,
        ending: Result<Ending, String>,
    ) -> Seen {
        let path = path.display().to_string();
        let (state, offset) = match &ending {
            Ok(Ending::Whole(end)) => ("whole".to_owned(), Some(*end)),
            Ok(Ending::Torn(end)) => (
                "its tail was never synced, or is being written".to_owned(),
                Some(*end),
            ),
            Ok(Ending::Damaged { offset, why }) => (format!("DAMAGED: {why}"), Some(*offset)),
            Err(error) => (format!("UNREADABLE: {error}"), None),
        };
        let at = offset.map_or(String::new(), |offset| format!(", up to byte {offset}"));
        let mut text = format!("{kind} {path}\n");
        for (key, value) in lines {
            // Writing to a `String` cannot fail.
            let _ = writeln!(text, "  {key:<12}{value}");
        }
        let _ = writeln!(text, "  {:<12}{state}{at}\n", "state");
        document["file"] = json!(path);
        document["kind"] = json!(kind);
        document["state"] = json!(match &ending {
            Ok(Ending::Whole(_)) => "whole",
            Ok(Ending::Torn(_)) => "torn",
            Ok(Ending::Damaged { .. }) => "damaged",
            Err(_) => "unreadable",
        });
        document["good_bytes"] = json!(offset);
        Seen {
            text,
            document,
            path,
            ending,
        }
    }
}

fn told(result: io::Result<Ending>) -> Result<Ending, String> {
    result.map_err(|error| error.to_string())
}

/// The minimum and the maximum of the values seen.
#[derive(Clone, Copy, Debug, Default)]
struct Range(Option<(u64, u64)>);

impl Range {
    fn show(&mut self, number: u64) {
        let (least, most) = self.0.unwrap_or((number, number));
        self.0 = Some((least.min(number), most.max(number)));
    }

    fn text(self) -> String {
        match self.0 {
            Some((least, most)) if least == most => least.to_string(),
            Some((least, most)) => format!("{least} to {most}"),
            None => "none".to_owned(),
        }
    }

    fn document(self) -> Value {
        json!(self.0.map(|(least, most)| [least, most]))
    }
}

/// Describes a log segment, and collects its requested entries.
pub fn segment(path: &Path, wanted: &mut Wanted) -> Seen {
    let (mut indexes, mut terms, mut sequences) =
        (Range::default(), Range::default(), Range::default());
    let (mut records, mut entries, mut hard_state) = (0_u64, 0_u64, None);
    let ending = read_segment(path, |record| {
        records += 1;
        sequences.show(record.sequence);
        hard_state = record.hard_state.or(hard_state);
        for entry in &record.entries {
            entries += 1;
            indexes.show(entry.index.0);
            terms.show(entry.term.0);
            wanted.show(path, record.offset, entry);
        }
    });
    let vote =
        |vote: Option<shoal_api::RaftId>| vote.map_or("none".to_owned(), |id| id.to_string());
    let last = hard_state.map_or("none".to_owned(), |state| {
        format!(
            "term {}, voted for {}, committed up to {}",
            state.term,
            vote(state.vote),
            state.commit
        )
    });
    let lines = [
        (
            "records",
            format!("{records}, numbered {}", sequences.text()),
        ),
        (
            "entries",
            format!("{entries}, index {}, term {}", indexes.text(), terms.text()),
        ),
        ("hard state", last),
    ];
    let document = json!({
        "records": records,
        "sequences": sequences.document(),
        "entries": entries,
        "indexes": indexes.document(),
        "terms": terms.document(),
        "hard_state": hard_state.map(|state| json!({
            "term": state.term.0,
            "vote": state.vote.map(|id| id.to_string()),
            "commit": state.commit.0,
        })),
    });
    Seen::new(path, "segment", &lines, document, told(ending))
}

/// The chunks of a ledger, counted by section.
#[derive(Debug, Default)]
struct Chunks {
    all: Vec<Bytes>,
    sections: BTreeMap<SectionId, (u16, u64, u64)>,
    hash: Option<String>,
    wrong: Option<(u64, &'static str)>,
}

impl Chunks {
    fn show(&mut self, offset: u64, chunk: &Bytes) {
        match look_at(self.all.len(), chunk) {
            Ok(ChunkSeen::Rows {
                section,
                version,
                rows,
            }) => {
                let seen = self.sections.entry(section).or_insert((version, 0, 0));
                seen.1 += u64::from(rows);
                seen.2 += chunk.len() as u64;
            }
            Ok(ChunkSeen::Trailer(hash)) => self.hash = Some(hash.to_string()),
            Err(_) => {
                let why = "this version cannot read a chunk of the ledger";
                self.wrong.get_or_insert((offset, why));
            }
        }
        self.all.push(chunk.clone());
    }

    /// Reads all chunks of a backup, or only their checksums if its key is missing.
    fn read(&mut self, backup: &mut Backup, key: Option<&ClusterKey>) -> Result<(), BackupError> {
        match key {
            Some(key) => backup.unlock(&key.backup_key())?,
            None if backup.is_encrypted() => return backup.skip_chunks(),
            None => {}
        }
        let mut offset = backup.offset();
        while let Some(chunk) = backup.next_chunk()? {
            self.show(offset, &chunk);
            offset = backup.offset();
        }
        Ok(())
    }

    /// The file's own ending, unless a chunk is damaged or a row does not decode.
    fn ending(&self, ending: Ending) -> Result<Ending, String> {
        if let Some((offset, why)) = self.wrong {
            return Ok(Ending::Damaged { offset, why });
        }
        // The snapshot of a bootstrap has no chunks.
        if matches!(ending, Ending::Whole(_)) && !self.all.is_empty() {
            State::verify(&self.all).map_err(|error| error.to_string())?;
        }
        Ok(ending)
    }

    fn lines(&self) -> Vec<(&'static str, String)> {
        let mut lines = vec![("chunks", self.all.len().to_string())];
        for (section, (version, rows, bytes)) in &self.sections {
            let text = format!(
                "{section} ({}) version {version}: {rows} rows, {bytes} bytes",
                module(*section)
            );
            lines.push(("section", text));
        }
        lines.extend(self.hash.clone().map(|hash| ("state hash", hash)));
        lines
    }

    fn document(&self) -> Value {
        let section = |(section, (version, rows, bytes)): (&SectionId, &(u16, u64, u64))| {
            json!({
                "section": section.to_string(),
                "module": module(*section),
                "version": version,
                "rows": rows,
                "bytes": bytes,
            })
        };
        json!({
            "chunks": self.all.len(),
            "sections": self.sections.iter().map(section).collect::<Vec<_>>(),
            "state_hash": self.hash,
        })
    }
}

/// The name of a section's module.
fn module(section: SectionId) -> &'static str {
    let found = MODULES.iter().find(|(number, _)| *number == section.module);
    found.map_or("unknown", |(_, name)| name)
}

fn members(membership: &Membership) -> (String, Value) {
    let list = |ids: &[shoal_api::RaftId]| -> Vec<String> {
        let ids = ids.iter();
        ids.map(ToString::to_string).collect()
    };
    let text = |ids: &[shoal_api::RaftId]| list(ids).join(", ");
    let mut line = format!("voters {}", text(&membership.voters));
    for (name, ids) in [
        ("outgoing", &membership.outgoing),
        ("learners", &membership.learners),
        ("removed", &membership.removed),
    ] {
        if !ids.is_empty() {
            line.push_str(&format!("; {name} {}", text(ids)));
        }
    }
    let document = json!({
        "voters": list(&membership.voters),
        "outgoing": list(&membership.outgoing),
        "learners": list(&membership.learners),
        "removed": list(&membership.removed),
    });
    (line, document)
}

/// Describes a snapshot.
pub fn snapshot(path: &Path) -> Seen {
    let mut chunks = Chunks::default();
    let read = read_snapshot(path, |offset, chunk| chunks.show(offset, &chunk));
    let (head, ending) = match read {
        Ok((head, ending)) => (head, chunks.ending(ending)),
        Err(error) => (None, Err(error.to_string())),
    };
    let mut lines = Vec::new();
    let mut document = chunks.document();
    if let Some(head) = head {
        let (line, membership) = members(&head.membership);
        lines.push(("index", format!("{} of term {}", head.index, head.term)));
        lines.push(("membership", line));
        document["index"] = json!(head.index.0);
        document["term"] = json!(head.term.0);
        document["membership"] = membership;
    }
    lines.extend(chunks.lines());
    Seen::new(path, "snapshot", &lines, document, ending)
}

const LOCKED: &str = "yes, so only its checksums were verified; pass --recovery-key FILE to verify and list the ledger";

/// Describes a backup. Without its key, an encrypted one has only a header and checksums.
pub fn backup(path: &Path, key: Option<&ClusterKey>) -> Seen {
    let mut chunks = Chunks::default();
    let mut lines = Vec::new();
    let mut head = json!({});
    let read = Backup::open(path).and_then(|mut backup| {
        let header = backup.header();
        let (line, membership) = members(&header.membership);
        let taken = ago(header.taken, clock::calendar());
        let masters: Vec<String> = header
            .masters
            .iter()
            .map(|(name, http)| format!("{name} at {http}"))
            .collect();
        lines = vec![
            (
                "cluster",
                format!("{}, incarnation {}", header.cluster, header.incarnation.0),
            ),
            ("index", format!("{} of term {}", header.index, header.term)),
            ("taken", format!("{taken}, by version {}", header.version)),
            ("membership", line),
            ("masters", masters.join(", ")),
        ];
        head = json!({
            "cluster": header.cluster.to_string(),
            "incarnation": header.incarnation.0,
            "index": header.index.0,
            "term": header.term.0,
            "taken": header.taken.as_seconds(),
            "version": header.version,
            "membership": membership,
            "masters": header.masters,
            "encrypted": backup.is_encrypted(),
        });
        if backup.is_encrypted() {
            lines.push(("encrypted", key.map_or(LOCKED, |_| "yes").to_owned()));
        }
        chunks.read(&mut backup, key)?;
        Ok(Ending::Whole(backup.offset() + 8))
    });
    let ending = match read {
        Ok(ending) => chunks.ending(ending),
        Err(BackupError::Damaged { offset, why, .. }) => Ok(Ending::Damaged { offset, why }),
        Err(error) => Err(error.to_string()),
    };
    if !chunks.all.is_empty() {
        lines.extend(chunks.lines());
    }
    let mut document = chunks.document();
    if let (Some(all), Value::Object(head)) = (document.as_object_mut(), head) {
        all.extend(head);
    }
    Seen::new(path, "backup", &lines, document, ending)
}
