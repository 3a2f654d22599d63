//! Reads `removed.txt`, which gives the reason for each line that has left the last release's interface lists.
//!
//! A reason holds only if the changelog has the upgrade step, or the release's user docs lack the name.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use crate::lists::{self, Release};

const FILE: &str = include_str!("../../removed.txt");
/// Separates a line of the script from its replacement.
const EDIT: &str = " => ";

/// Why a program that follows the user docs survives a removal.
#[derive(Clone, Copy, Debug)]
enum Reason<'a> {
    /// An upgrade step of the next release contains these words.
    Step(&'a str),
    /// The release's user docs do not contain this name.
    Undocumented(&'a str),
}

/// Each pattern with the reason above it. A pattern has the form `LIST: LINE`.
fn entries(text: &str) -> Vec<(&str, Reason<'_>)> {
    let (mut entries, mut reason) = (Vec::new(), None);
    for line in text.lines().map(str::trim) {
        if let Some(words) = line.strip_prefix("step: ") {
            reason = Some(Reason::Step(words));
        } else if let Some(name) = line.strip_prefix("undocumented: ") {
            reason = Some(Reason::Undocumented(name));
        } else if !line.is_empty() && !line.starts_with('#') {
            entries.push((line, reason.expect("removed.txt starts with a reason")));
        }
    }
    entries
}

/// Whether a line fits a pattern, in which `…` matches any text.
fn fits(pattern: &str, line: &str) -> bool {
    let Some((start, rest)) = pattern.split_once('…') else {
        return pattern == line;
    };
    line.strip_prefix(start).is_some_and(|line| {
        let starts = line.char_indices().map(|(at, _)| at);
        starts.chain([line.len()]).any(|at| fits(rest, &line[at..]))
    })
}

/// Whether `removed.txt` has an item of the form `LIST: LINE`.
pub fn lists(item: &str) -> bool {
    entries(FILE).iter().any(|(pattern, _)| fits(pattern, item))
}

/// A line of the release's script, as a user who follows the upgrade steps would write it.
pub fn upgraded(line: &str) -> &str {
    let edits = entries(FILE).into_iter();
    let mut edits = edits.filter_map(|(it, _)| it.strip_prefix("script: ")?.split_once(EDIT));
    edits.find(|(old, _)| *old == line).map_or(line, |it| it.1)
}

/// The names in a text. A flag keeps its dashes.
fn names(text: &str) -> impl Iterator<Item = &str> {
    let all = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_' && c != '-');
    all.filter(|name| name.contains(|c: char| c.is_ascii_alphabetic()))
}

/// Collects the names in a page, or in the pages below a directory.
fn add_documented(path: &Path, found: &mut BTreeSet<String>) {
    if path.is_file() {
        let text = fs::read_to_string(path).unwrap_or_default();
        found.extend(names(&text).map(str::to_owned));
    } else if !path.ends_with("internals") && !path.ends_with("images") {
        for entry in fs::read_dir(path).unwrap() {
            add_documented(&entry.unwrap().path(), found);
        }
    }
}

/// The names in a release's user docs, one per line.
fn documented(release: &Release) -> String {
    release.list("interfaces/documented.txt", || {
        let mut found = BTreeSet::new();
        for path in ["README.md", "docs"] {
            add_documented(&lists::source().join(path), &mut found);
        }
        found.iter().flat_map(|name| [name, "\n"]).collect()
    })
}

/// The upgrade steps of the releases after `version`, on one line.
fn later_steps(changelog: &str, version: &str) -> String {
    let later = changelog.split(&format!("\n## {version} ")).next();
    let sections = later.unwrap_or_default().split("\n#");
    let steps = sections.filter_map(|section| section.strip_prefix("## Upgrade steps"));
    Vec::from_iter(steps.flat_map(str::split_whitespace)).join(" ")
}

/// Describes each entry of `text` whose reason does not hold.
fn unfounded(text: &str, steps: &str, documented: &str) -> Vec<String> {
    let problem = |(pattern, reason): (&str, Reason<'_>)| match reason {
        Reason::Step(words) => (!steps.contains(words))
            .then(|| format!("{pattern}: no upgrade step contains \"{words}\"")),
        Reason::Undocumented(name) if !names(pattern).any(|it| it == name) => {
            Some(format!("{pattern}: the line does not contain {name}"))
        }
        Reason::Undocumented(name) => (documented.lines().any(|it| it == name))
            .then(|| format!("{pattern}: the user docs contain {name}")),
    };
    entries(text).into_iter().filter_map(problem).collect()
}

#[test]
fn each_removed_line_was_undocumented_or_has_an_upgrade_step() {
    let release = lists::last();
    let changelog = fs::read_to_string(lists::source().join("CHANGELOG.md")).unwrap();
    let steps = later_steps(&changelog, release.version());
    let mut problems = unfounded(FILE, &steps, &documented(&release));
    for (pattern, _) in entries(FILE) {
        let (list, line) = pattern.split_once(": ").expect("an entry names its list");
        let line = line.split_once(EDIT).map_or(line, |(old, _)| old);
        let read = |directory| fs::read_to_string(release.directory.join(directory).join(list));
        let released = read("interfaces").or_else(|_| read("")).unwrap_or_default();
        if !released.lines().any(|it| fits(line, it)) {
            problems.push(format!("{pattern}: the last release has no such line"));
        }
    }
    assert!(problems.is_empty(), "removed.txt:\n{}", problems.join("\n"));
}

#[test]
fn a_documented_flag_leaves_only_with_an_upgrade_step_of_a_later_release() {
    let changelog = "# Changelog\n## 9.0.0 (unreleased)\n### Upgrade steps\n1. `--wait` is\n   gone.\n\
                     ### Changed\n- `--wait` is slower.\n## 8.0.0 (2027)\n### Upgrade steps\n1. `--wait` is new.\n";
    let (steps, documented) = (later_steps(changelog, "8.0.0"), documented(&lists::last()));
    for (reason, flag, holds) in [
        ("step: `--wait` is gone", "--wait", true),
        ("step: `--wait` is slower", "--wait", false),
        ("step: `--wait` is new", "--wait", false),
        ("undocumented: --wait", "--wait", false),
        ("undocumented: --no-such-flag", "--wait", false),
        ("undocumented: --no-such-flag", "--no-such-flag", true),
    ] {
        let text = format!("{reason}\n  commands.txt: shoal apply {flag}");
        let problems = unfounded(&text, &steps, &documented);
        assert_eq!(problems.is_empty(), holds, "{text}: {problems:?}");
    }
}

#[test]
fn a_pattern_matches_whole_lines() {
    assert!(fits("GET … .note…", "GET /jobs .note string"));
    assert!(!fits("GET … .note", "GET /jobs .note string"));
    assert!(!fits("shoal apply", "shoal apply --wait"));
}
