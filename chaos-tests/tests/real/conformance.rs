//! Checks that the tests named in docs/internals/conformance.md exist, but not that they prove
//! their rows.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

/// What is wrong with the second cell of a row, if anything is.
fn wrong(root: &Path, cell: &str) -> Option<String> {
    if cell == "missing"
        || ["missing: ", "does not apply: "]
            .iter()
            .any(|word| cell.starts_with(word))
    {
        return None;
    }
    for named in cell.split(", ") {
        let words: Vec<&str> = named
            .split('`')
            .filter(|word| !word.trim().is_empty())
            .collect();
        let (file, test) = match words[..] {
            [transcript] if transcript.contains("/testscripts/") => (transcript, None),
            [file, test] => (file, Some(format!("fn {test}("))),
            _ => return Some(format!("'{named}' names no test")),
        };
        let Ok(text) = fs::read_to_string(root.join(file)) else {
            return Some(format!("{file} does not exist"));
        };
        if let Some(test) = test.filter(|test| !text.contains(test)) {
            return Some(format!("{file} has no {test}"));
        }
    }
    None
}

#[test]
fn every_scenario_has_a_test_or_says_why_not() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"))
        .parent()
        .expect("the crate has a folder above");
    let page =
        fs::read_to_string(root.join("docs/internals/conformance.md")).expect("the page is there");
    let rows = page
        .lines()
        .filter_map(|line| line.strip_prefix("| ")?.strip_suffix(" |"));
    let rows = rows.filter(|row| !row.starts_with("scenario") && !row.starts_with("---"));
    let mut seen = BTreeSet::new();
    let mut found = Vec::new();
    for row in rows {
        let (scenario, shown) = row.split_once(" | ").expect("a row has two cells");
        found.extend(wrong(root, shown).map(|why| format!("{scenario}: {why}")));
        seen.insert(scenario);
    }
    assert!(found.is_empty(), "{}", found.join("\n"));
    assert!(seen.len() > 200, "{} scenarios", seen.len());
}

#[test]
fn a_row_that_names_nothing_is_seen() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    assert_eq!(wrong(root, "`tests/real/conformance.rs` `wrong`"), None);
    assert_eq!(wrong(root, "missing: not yet"), None);
    for bad in [
        "",
        "soon",
        "`tests/real/conformance.rs`",
        "`tests/real/conformance.rs` `right`",
        "`a.rs` `b`",
    ] {
        assert!(wrong(root, bad).is_some(), "{bad}");
    }
}
