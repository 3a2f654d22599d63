//! Compares the stored and transmitted types in the source tree with `releases/*/schema.txt`.
//!
//! Types are matched by name and shape, so they can move between files and crates. This test does not see
//! what a type's bytes mean, or encodings written without serde or prost; the fixtures cover those.

mod scan;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use crate::{lists, removed};
use scan::{Fact, Kind, scan};

const ADVICE: &str = "\
Released data contains these types, so their encoding must not change.
  - To extend a struct, leave it as it is. Add a side table under the same key, or a new enum variant.
  - To extend an enum, append the variant. To extend a prost message, use a new tag.
  - Use the new table or variant only at the next format level or protocol version.
If the bytes are identical (for example, after renaming a postcard type or field), edit the line in
schema.txt and say why in the commit message. In a type stored as JSON, field names are part of the bytes.
A type of the API or the command line that is never stored may change if chaos-tests/compat/removed.txt lists it.";

/// Parsing is slow in a debug build. A file without any of these strings has no facts.
const MARKERS: [&str; 8] = [
    "erialize",
    "prost",
    "Table",
    "ModuleNumber",
    "SectionId",
    "MAGIC",
    ": u8 =",
    "pub type",
];

/// Tables that another struct holds now. Their rows and section numbers must still match.
const MOVED_TABLES: &[(&str, &str)] = &[
    ("table Services.homes", "table Homes.rows"),
    ("table Homes.rows", "table Volumes.homes"),
    ("table Services.homes", "table Volumes.homes"),
    ("table IndexTables.homes", "table Volumes.home_indexes"),
    ("table IndexTables.identities", "table Instances.identities"),
    ("table IndexTables.active", "table Indexes.active"),
    ("table IndexTables.ranges", "table Indexes.ranges"),
    ("table Services.services", "table Definitions.services"),
    ("table Services.names", "table Definitions.names"),
    ("table Services.versions", "table Definitions.versions"),
    (
        "table Services.version_records",
        "table Definitions.version_records",
    ),
    ("table Services.groups", "table Definitions.groups"),
    ("table Services.roots", "table Definitions.roots"),
    ("table Services.instances", "table Instances.rows"),
    ("table Services.queue", "table Instances.queue"),
    ("table Services.health", "table Instances.health"),
    ("table Services.deployments", "table Deployments.rows"),
    ("table Services.due", "table Timers.due"),
    ("table Services.counters", "table Counters.rows"),
    ("table Services.dark", "table Sites.dark"),
    ("table Services.overrides", "table Sites.overrides"),
    ("table Services.gates", "table Gates.closed"),
    ("table Services.gate_runs", "table Gates.runs"),
    ("table Services.failures", "table Failures.rows"),
    ("table Offers.counters", "table IdCounters.rows"),
    ("table Offers.agents", "table Agents.rows"),
    ("table Offers.orders", "table Agents.orders"),
    ("table Offers.gone", "table Agents.gone"),
    ("table Offers.down", "table Agents.down"),
    ("table Offers.lent", "table Agents.lent"),
    ("table Offers.frameworks", "table Frameworks.rows"),
    (
        "table Offers.completed_frameworks",
        "table Frameworks.completed",
    ),
    ("table Offers.constraints", "table Frameworks.constraints"),
    ("table Offers.offers", "table OutstandingOffers.rows"),
    ("table Offers.tasks", "table Tasks.rows"),
    ("table Offers.completed_tasks", "table Tasks.completed"),
    ("table Offers.operations", "table Operations.rows"),
    ("table Offers.changes", "table Operations.changes"),
    ("table Offers.quotas", "table Quotas.rows"),
    ("table Offers.machines", "table Schedule.rows"),
    ("table Offers.inverse", "table InverseOffers.rows"),
    ("table Jobs.jobs", "table Catalog.jobs"),
    ("table Jobs.names", "table Catalog.names"),
    ("table Jobs.times", "table Catalog.times"),
    ("table Jobs.edges", "table DependencyGraph.edges"),
    ("table Jobs.runs", "table ActiveRuns.rows"),
    ("table Jobs.queue", "table ActiveRuns.queue"),
    ("table Jobs.due", "table ActiveRuns.due"),
    ("table Jobs.late", "table ActiveRuns.late"),
    ("table Jobs.sent", "table ActiveRuns.sent"),
    ("table Jobs.killed", "table ActiveRuns.killed"),
    ("table Jobs.ended", "table History.ended"),
    ("table Jobs.outputs", "table History.outputs"),
    ("table Jobs.unread", "table History.unread"),
    ("table Jobs.took", "table History.took"),
];

/// The files whose `u8` constants are tags in a hand-written encoding.
const TAG_FILES: [&str; 2] = [
    "membership/src/wire/codec.rs",
    "membership/src/wire/message.rs",
];

/// The crates whose types are written only as JSON or TOML. Their structs may gain fields, as the API's responses may.
const TEXT_CRATES: [&str; 16] = [
    "node/commands/cli/",
    "node/commands/experiment/",
    "node/commands/repair/",
    "node/commands/setup/",
    "node/formats/document/",
    "node/formats/spec/",
    "node/net/client/",
    "node/net/v1/",
    "scheduler/workload/",
    // The same crates, at their paths in the schema of 0.2.0.
    "node/cli/",
    "node/client/",
    "node/experiment/",
    "node/kv-cli/",
    "node/setup/",
    "node/spec/",
    "node/v1/",
];

/// The crates whose types are the API's documents and the command line's output. `removed.txt` may list their lines.
const INTERFACE_CRATES: [&str; 4] = [
    "node/commands/cli/",
    "node/net/v1/",
    "node/cli/",
    "node/v1/",
];

/// Collects the facts of all product source below `directory`, by path relative to `root`.
fn scan_tree(root: &Path, directory: &Path, files: &mut BTreeMap<PathBuf, Vec<Fact>>) {
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_stem().unwrap().to_string_lossy();
        let skipped = ["benches", "chaos-tests", "examples", "target", "tests"];
        if name.starts_with('.') || skipped.contains(&&*name) {
            continue;
        }
        if path.is_dir() {
            scan_tree(root, &path, files);
        } else if path.extension().is_some_and(|end| end == "rs") {
            let source = fs::read_to_string(&path).unwrap();
            if MARKERS.iter().any(|marker| source.contains(marker)) {
                let facts = scan(&source).unwrap_or_else(|why| panic!("{}: {why}", path.display()));
                files.insert(path.strip_prefix(root).unwrap().to_owned(), facts);
            }
        }
    }
}

/// The text of a release's `schema.txt`.
fn record(files: &BTreeMap<PathBuf, Vec<Fact>>) -> String {
    let written = files.values().flatten().filter(|f| f.kind == Kind::Written);
    let written: Vec<&str> = written.map(|fact| fact.line.as_str()).collect();
    let written = written.join("\n");
    let mut text = String::new();
    for (path, facts) in files {
        let is_format = |fact: &&Fact| match &fact.kind {
            Kind::Written => true,
            Kind::ReadOnly => path.starts_with("scheduler"),
            Kind::Byte => TAG_FILES.iter().any(|file| path == Path::new(file)),
            Kind::Alias(name) => {
                let mut words = written.split(|c: char| !c.is_alphanumeric());
                path.starts_with("scheduler") && words.any(|word| word == name)
            }
            Kind::Declared(name) => written.contains(&format!("macro {name}!")),
        };
        let lines: Vec<&str> = facts.iter().filter(is_format).map(|f| &*f.line).collect();
        if !lines.is_empty() {
            text += &format!("# {}\n{}\n", path.display(), lines.join("\n"));
        }
    }
    text
}

/// Whether two lines describe one struct, and `current` has all the released fields in their order.
fn extends(current: &str, released: &str) -> bool {
    fn parts(line: &str) -> Option<(&str, impl Iterator<Item = &str>)> {
        let (head, fields) = line.strip_prefix("struct ")?.split_once(" { ")?;
        Some((head, fields.strip_suffix(" }")?.split(", ")))
    }
    let both = parts(current).zip(parts(released));
    both.is_some_and(|((head, mut fields), (old_head, mut old_fields))| {
        head == old_head && old_fields.all(|old| fields.any(|field| field == old))
    })
}

/// Whether two lines describe one untagged variant of an enum that is tagged by name. Serde requires that variant to be
/// the last, so every new variant moves it, and its position is not encoded.
fn is_same_fallback(current: &str, released: &str) -> bool {
    fn parts(line: &str) -> Option<(&str, &str)> {
        let (head, variant) = line.strip_suffix(" #[serde(untagged)]")?.split_once(": ")?;
        head.contains("#[serde(tag=")
            .then_some((head.rsplit_once(' ')?.0, variant))
    }
    parts(released).is_some_and(|old| parts(current) == Some(old))
}

/// Describes each released line that `current` lacks. Types share names, so a line matches only once.
fn changes<'a>(released: &str, current: impl Iterator<Item = &'a Fact>) -> Vec<String> {
    let mut unmatched: Vec<&str> = current.map(|fact| fact.line.as_str()).collect();
    let (mut file, mut changes) = ("", Vec::new());
    for line in released.lines() {
        if let Some(path) = line.strip_prefix("# ") {
            file = path;
            continue;
        }
        let line = &*MOVED_TABLES
            .iter()
            .fold(line.to_owned(), |it, (old, new)| it.replace(old, new));
        let is_text = TEXT_CRATES.iter().any(|it| file.starts_with(it));
        let same = unmatched.iter().position(|other| *other == line);
        let extended = || {
            unmatched.iter().position(|other| {
                is_text && (extends(other, line) || is_same_fallback(other, line))
            })
        };
        match same.or_else(extended) {
            Some(index) => _ = unmatched.swap_remove(index),
            None if INTERFACE_CRATES.iter().any(|it| file.starts_with(it))
                && removed::lists(&format!("schema.txt: {line}")) => {}
            None => changes.push(format!("{line}\n    (released in {file})")),
        }
    }
    changes
}

#[test]
fn released_types_are_unchanged() {
    let root = lists::source();
    let mut files = BTreeMap::new();
    scan_tree(&root, &root, &mut files);
    for release in lists::releases() {
        let released = release.list("schema.txt", || record(&files));
        let changes = changes(&released, files.values().flatten());
        release.assert_kept(&changes, ADVICE);
    }
}

const SAMPLE: &str = r#"
    #[derive(Serialize)] struct Row { id: api::Id, #[serde(default)] tags: Tags }
    #[derive(Serialize)] enum Command { Start(Row), Stop { force: bool } }
    #[derive(prost::Message)] struct Hello {
        #[prost(uint32, tag = "1")] version: u32,
        #[prost(oneof = "Body", tags = "2")] body: Option<Body>,
    }
    #[derive(prost::Oneof)] enum Body { #[prost(bool, tag = "2")] Ping(bool) }
    pub type Tags = Vec<String>;
    macro_rules! id { ($name:ident) => {
        #[derive(Serialize, Deserialize)] struct $name(u64); impl $name {}
    } }
    id!(Id);
    impl Serialize for Amount { fn serialize(&self, to: S) { to.serialize_i64(self.0) } }
    struct Jobs { rows: Table<Id, Row> }
    impl Jobs {
        const NUMBER: ModuleNumber = ModuleNumber(5);
        fn new() -> Jobs { Jobs { rows: Table::new(section(1)) } }
    }
    mod a { #[derive(Serialize)] struct Mark; }
    mod b { #[derive(Serialize)] struct Mark; }
"#;

/// The number of changes reported after replacing the first `old` in [`SAMPLE`] with `new`.
fn changes_after(old: &str, new: &str) -> usize {
    assert!(SAMPLE.contains(old), "the sample has no `{old}`");
    let files = BTreeMap::from([("scheduler/sample.rs".into(), scan(SAMPLE).unwrap())]);
    let edited = scan(&SAMPLE.replacen(old, new, 1)).unwrap();
    changes(&record(&files), edited.iter()).len()
}

#[test]
fn incompatible_edits_are_reported() {
    for (old, new) in [
        ("tags: Tags }", "tags: Tags, added: u8 }"),
        ("force: bool", "force: bool, added: u8"),
        (
            "Start(Row), Stop { force: bool }",
            "Stop { force: bool }, Start(Row)",
        ),
        ("Start(Row),", "Start(Row), Inserted,"),
        ("Start(Row),", ""),
        ("serde(default)", "serde(skip)"),
        ("enum Command", "#[serde(untagged)] enum Command"),
        (r#"tag = "1""#, r#"tag = "3""#),
        (r#"tag = "2""#, r#"tag = "3""#),
        ("Vec<String>", "Vec<u8>"),
        ("$name(u64)", "$name(u128)"),
        ("id!(Id)", "name!(Id)"),
        ("serialize_i64", "serialize_u64"),
        ("Table<Id, Row>", "Table<u8, Row>"),
        ("ModuleNumber(5)", "ModuleNumber(6)"),
        ("section(1)", "section(2)"),
        ("struct Mark;", "struct Mark(u8);"),
        ("mod a", "#[cfg(test)] mod a"),
    ] {
        assert!(changes_after(old, new) > 0, "`{old}` became `{new}`");
    }
}

#[test]
fn compatible_edits_pass() {
    for (old, new) in [
        ("force: bool }", "force: bool }, Appended(u8)"),
        (
            "version: u32,",
            r#"version: u32, #[prost(bool, tag = "4")] added: bool,"#,
        ),
        (r#"tags = "2""#, r#"tags = "2, 3""#),
        (
            "Ping(bool)",
            r#"Ping(bool), #[prost(bool, tag = "3")] Pong(bool)"#,
        ),
        ("Table<Id, Row>", "Table<Id, Row>, side: Table<Id, u8>"),
        ("id: api::Id", "/// A comment.\n pub id: crate::moved::Id"),
        ("impl $name {}", "impl $name { fn added() {} }"),
    ] {
        assert_eq!(changes_after(old, new), 0, "`{old}` became `{new}`");
    }
}

#[test]
fn a_json_document_may_gain_a_field_and_may_not_lose_one() {
    let files = BTreeMap::from([("node/net/v1/sample.rs".into(), scan(SAMPLE).unwrap())]);
    for (new, count) in [
        ("id: api::Id, added: u8", 0),
        ("renamed: api::Id", 1),
        ("id: u8", 1),
    ] {
        let edited = scan(&SAMPLE.replacen("id: api::Id", new, 1)).unwrap();
        assert_eq!(
            changes(&record(&files), edited.iter()).len(),
            count,
            "{new}"
        );
    }
}

#[test]
fn only_the_untagged_variant_of_a_json_enum_may_move() {
    let old =
        "#[derive(Serialize)] #[serde(tag = \"type\")] enum E { A, #[serde(untagged)] Other(u8) }";
    let files = BTreeMap::from([("node/net/v1/sample.rs".into(), scan(old).unwrap())]);
    for (from, to, count) in [("A,", "A, B,", 0), ("A,", "B, A,", 1), ("u8", "u16", 1)] {
        let edited = scan(&old.replace(from, to)).unwrap();
        assert_eq!(changes(&record(&files), edited.iter()).len(), count, "{to}");
    }
}
