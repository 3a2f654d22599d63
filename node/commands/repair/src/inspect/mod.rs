//! `shoal inspect`: shows the contents of a node's files. It changes nothing, and also works while
//! the node runs.
//!
//! This module finds the files and prints the report. `shoal_disk::inspect` reads them, and `file`
//! describes each one.

mod entries;
mod file;

use std::fmt::Write as _;
use std::path::Path;

use serde_json::{Value, json};
use shoal_cli::flags::InspectFlags;
use shoal_cli::output::{OutputForm, print_json, print_text};
use shoal_disk::inspect::{self, Kind};
use shoal_disk::{DataDirectory, recover};
use shoal_host::failure::{Exit, Failure};
use shoal_host::progress::during;

use crate::backup::read_key;
use crate::offline::failed;
use entries::Wanted;

/// How often the log of a running node is read before missing data counts as damage.
const LOOKS: usize = 3;

/// Inspects a path and prints a report.
///
/// # Errors
/// The path is not Shoal's data, cannot be read, or is damaged. The readable part is printed first.
pub fn run(form: OutputForm, flags: &InspectFlags) -> Result<(), Failure> {
    let path = &flags.path;
    let cannot = |error| failed(&format!("cannot read {}: {error}", path.display()));
    let key = flags.recovery_key.as_deref().map(read_key).transpose()?;
    let mut wanted = Wanted::new(flags.entries.clone());
    let mut report = Report::default();
    match inspect::kind_of(path).map_err(cannot)? {
        Kind::DataDirectory => report.directory(path, &mut wanted),
        Kind::Log => report.log(path, &mut wanted),
        Kind::Segment => report.file(read(path, || file::segment(path, &mut wanted))),
        Kind::Snapshot => report.file(read(path, || file::snapshot(path))),
        Kind::Backup => report.file(read(path, || file::backup(path, key.as_ref()))),
        Kind::Foreign => {
            return Err(Failure::new(
                Exit::Failed,
                format!("{} is not a Shoal file or directory", path.display()),
                "pass a data directory, its `master` directory, a log segment, a snapshot or a backup",
            ));
        }
    }
    match form {
        OutputForm::Json => print_json(&report.document(&wanted))?,
        OutputForm::Table => print_text(&report.text(&wanted))?,
    }
    match report.damage {
        Some(damage) => Err(failed(&damage)),
        None => Ok(()),
    }
}

/// Reads a file or a directory of files, of any size.
fn read<T>(path: &Path, work: impl FnOnce() -> T) -> T {
    during(format!("reading {}", path.display()), work)
}

/// The report, as text and as JSON.
#[derive(Debug, Default)]
struct Report {
    node: Option<Value>,
    files: Vec<file::Seen>,
    /// The first damage that was found.
    damage: Option<String>,
}

impl Report {
    fn directory(&mut self, folder: &Path, wanted: &mut Wanted) {
        let running = inspect::is_held(folder).ok();
        match inspect::identity(folder) {
            Ok(identity) => {
                self.node = Some(json!({
                    "node": identity.node.to_string(),
                    "raft_id": identity.raft.to_string(),
                    "generation": identity.generation.0,
                    "cluster": identity.cluster.map(|cluster| cluster.to_string()),
                    "running": running,
                    "halted": inspect::halted(folder),
                }));
            }
            Err(error) => self.wrong(error.to_string()),
        }
        let log = DataDirectory::log_of(folder);
        if log.exists() {
            self.log(&log, wanted);
        }
    }

    fn log(&mut self, folder: &Path, wanted: &mut Wanted) {
        let snapshots = inspect::snapshots(folder);
        let segments = inspect::segments(folder);
        match (snapshots, segments) {
            (Ok(snapshots), Ok(segments)) => {
                for path in snapshots {
                    self.file(read(&path, || file::snapshot(&path)));
                }
                for path in segments {
                    self.file(read(&path, || file::segment(&path, wanted)));
                }
            }
            (Err(error), _) | (_, Err(error)) => {
                self.wrong(format!("cannot list {}: {error}", folder.display()));
            }
        }
        // A running node may remove a file after it was listed. Real damage shows up in every
        // attempt.
        let mut looks: Vec<_> = read(folder, || {
            (0..LOOKS).map_while(|_| recover(folder).err()).collect()
        });
        if looks.len() == LOOKS
            && let Some(error) = looks.pop()
        {
            self.wrong(error.to_string());
        }
    }

    fn file(&mut self, seen: file::Seen) {
        if let Some(damage) = seen.damage() {
            self.wrong(damage);
        }
        self.files.push(seen);
    }

    fn wrong(&mut self, what: String) {
        self.damage.get_or_insert(what);
    }

    fn document(&self, wanted: &Wanted) -> Value {
        let files: Vec<&Value> = self.files.iter().map(|file| &file.document).collect();
        let mut document = json!({ "node": self.node, "files": files, "damage": self.damage });
        if let Some(entries) = wanted.documents() {
            document["entries"] = json!(entries);
        }
        document
    }

    fn text(&self, wanted: &Wanted) -> String {
        let mut text = String::new();
        if let Some(Value::Object(node)) = &self.node {
            for (key, value) in node.iter().filter(|(_, value)| !value.is_null()) {
                let value = match value {
                    Value::String(text) => text.clone(),
                    Value::Null
                    | Value::Bool(_)
                    | Value::Number(_)
                    | Value::Array(_)
                    | Value::Object(_) => value.to_string(),
                };
                // Writing to a `String` cannot fail.
                let _ = writeln!(text, "{key:<11}{value}");
            }
            text.push('\n');
        }
        for file in &self.files {
            text.push_str(&file.text);
        }
        text.push_str(&wanted.text());
        text
    }
}
