//! Generates `docs/reference/cli.md` from the command tree, and checks that the file is current.

use std::path::Path;

use clap::Command;

use super::examples;

const INTRODUCTION: &str = "\
# Command reference

This page is generated from the help of each command. `shoal man` writes the same text as manual pages.

| Command | Description |
| --- | --- |
";

fn visible(command: &Command) -> impl Iterator<Item = &Command> {
    command
        .get_subcommands()
        .filter(|inner| !inner.is_hide_set())
}

fn page() -> String {
    let root = examples::command();
    let mut page = INTRODUCTION.to_owned();
    for command in visible(&root) {
        let (name, about) = (command.get_name(), command.get_about().unwrap_or_default());
        page += &format!("| [`{name}`](#shoal-{name}) | {about} |\n");
    }
    page += "\n## Global options\n\n";
    let options = "{options}{after-help}";
    page += &help(root.clone().help_template(options));
    for command in visible(&root) {
        section(command, "shoal", &mut page);
    }
    page
}

fn section(command: &Command, parent: &str, page: &mut String) {
    let name = format!("{parent} {}", command.get_name());
    let depth = "#".repeat(name.split(' ').count());
    *page += &format!("\n{depth} {name}\n\n");
    let own = command.clone().bin_name(&name);
    *page += &help(own.disable_help_flag(true).disable_help_subcommand(true));
    for inner in visible(command) {
        section(inner, &name, page);
    }
}

fn help(mut command: Command) -> String {
    let text = command.render_help().to_string();
    let lines: Vec<&str> = text.trim_end().lines().map(str::trim_end).collect();
    format!("```text\n{}\n```\n", lines.join("\n"))
}

#[test]
fn the_command_reference_is_current() {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference/cli.md");
    if std::env::var_os("SHOAL_WRITE_REFERENCE").is_some() {
        std::fs::write(&file, page()).unwrap();
    }
    assert!(
        std::fs::read_to_string(&file).is_ok_and(|written| written == page()),
        "docs/reference/cli.md is out of date: run `SHOAL_WRITE_REFERENCE=1 cargo test --lib reference`"
    );
}
