//! The generated operator runs every command that changes state, or `commands.txt` gives the reason why not.

use std::collections::BTreeSet;

use super::{none, root, texts};

const OPERATOR: &str = "chaos-tests/operator";

fn read(path: &str) -> String {
    std::fs::read_to_string(root().join(path)).expect("the file exists")
}

fn is_within(command: &str, group: &str) -> bool {
    (command.strip_prefix(group)).is_some_and(|rest| rest.is_empty() || rest.starts_with(' '))
}

/// The commands of the reference, which a test generates from the binary.
fn commands(reference: &str) -> BTreeSet<&str> {
    let headings = reference.lines().filter(|it| it.starts_with("##"));
    (headings.filter_map(|it| it.trim_start_matches('#').strip_prefix(" shoal "))).collect()
}

/// The commands with which the string literals of a script begin.
fn repertoire<'a>(script: &str, commands: &BTreeSet<&'a str>) -> BTreeSet<&'a str> {
    let lines = script.split("\"shoal ").skip(1);
    let lines = lines.filter_map(|it| it.split('"').next());
    // Of `backup` and `backup run`, the longer one sorts last.
    let named = lines.filter_map(|line| commands.iter().rfind(|it| is_within(line, it)));
    named.copied().collect()
}

/// The names in paragraphs of the form `REASON: NAME, NAME`.
fn exceptions(list: &str) -> BTreeSet<String> {
    let list = list.replace("\n  ", " ");
    let lines = list.lines().filter(|it| !it.starts_with('#'));
    let names = lines.filter_map(|it| it.split_once(": "));
    (names.flat_map(|it| it.1.split(", ")).map(str::to_owned)).collect()
}

fn gaps(reference: &str, script: &str, list: &str) -> Vec<String> {
    let (commands, exceptions) = (commands(reference), exceptions(list));
    let repertoire = repertoire(script, &commands);
    let is_group = |own: &str| commands.iter().any(|it| *it != own && is_within(it, own));
    let missing = commands.iter().filter(|own| {
        !is_group(own)
            && !repertoire.contains(*own)
            && !exceptions.iter().any(|it| is_within(own, it))
    });
    let unknown = exceptions.iter().filter(|it| !commands.contains(&***it));
    (missing.map(|it| format!("`shoal {it}` is in no step")))
        .chain(unknown.map(|it| format!("`shoal {it}` is no command")))
        .collect()
}

#[test]
fn every_command_is_in_a_step_or_has_a_reason() {
    let scripts = texts(&["py"]).into_iter();
    let script = String::from_iter(
        scripts
            .filter(|it| it.0.starts_with(OPERATOR))
            .map(|it| it.1),
    );
    let list = read(&format!("{OPERATOR}/commands.txt"));
    none(
        "add the command to a step in chaos-tests/operator, or to commands.txt with its reason",
        gaps(&read("docs/reference/cli.md"), &script, &list),
    );
}

#[test]
fn a_new_subcommand_and_a_stale_exception_are_found() {
    let reference = "## shoal job\n### shoal job run\n### shoal job purge\n## shoal jobs\n";
    assert_eq!(
        gaps(
            reference,
            r#"run(f"shoal job run {name}")"#,
            "Reads: jobs,\n  old"
        ),
        [
            "`shoal job purge` is in no step",
            "`shoal old` is no command"
        ]
    );
}
