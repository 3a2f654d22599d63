//! Golden transcripts of the agent's inputs and outputs.
//!
//! Each file in `testscripts/` is a list of blocks: commands, a line `---`, and the outputs up to an empty line.
//! `UPDATE_TRANSCRIPTS=1` rewrites the outputs; review the diff before committing it.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use crate::script::Script;

#[test]
#[expect(
    clippy::disallowed_methods,
    reason = "the environment selects whether transcripts are rewritten"
)]
fn transcripts_match() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("testscripts");
    let mut paths: Vec<_> = fs::read_dir(directory)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .collect();
    paths.sort();
    assert!(paths.len() >= 8);
    let update = std::env::var_os("UPDATE_TRANSCRIPTS").is_some();
    let mut wrong = Vec::new();
    for path in paths {
        let expected = fs::read_to_string(&path).unwrap();
        let actual = run(&expected);
        if update {
            fs::write(&path, &actual).unwrap();
        } else if actual != expected {
            wrong.push(format!("{}:\n{actual}", path.display()));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// Runs all blocks, and returns the file with the actual outputs.
fn run(text: &str) -> String {
    let mut script = Script::new();
    let mut actual = String::new();
    for block in text.split("\n\n") {
        let commands = block.split("\n---").next().unwrap().trim_end();
        if !actual.is_empty() {
            actual.push_str("\n\n");
        }
        actual.push_str(commands);
        if commands
            .lines()
            .all(|line| line.starts_with('#') || line.is_empty())
        {
            continue;
        }
        actual.push_str("\n---");
        let mut transcript = String::new();
        for command in commands.lines().filter(|line| !line.starts_with('#')) {
            script.run(command, &mut transcript);
        }
        if transcript.is_empty() {
            transcript.push_str("nothing\n");
        }
        write!(actual, "\n{}", transcript.trim_end()).unwrap();
    }
    actual.push('\n');
    actual
}
