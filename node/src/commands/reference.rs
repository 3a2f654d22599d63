//! Generates `docs/reference/cli.md` from the command tree, and checks that the file is current.

use std::collections::BTreeMap;
use std::path::Path;

use clap::Command;
use shoal_config::settings::KEYS;

const INTRODUCTION: &str = "\
# Command reference

This page is generated from the help of each command. `shoal COMMAND --help` also prints examples, and `shoal man` writes the help as
manual pages. See also the [exit codes](exit-codes.md).

";

/// Repeated options of up to this many words are printed again, because a link would save little.
const REPEATED_WORDS: usize = 16;

/// An argument or an option: its syntax and its description.
type Entry = (String, String);

#[derive(Default)]
struct Page {
    text: String,
    /// The command whose section first describes each option.
    described: BTreeMap<Entry, String>,
}

fn visible(command: &Command) -> Vec<&Command> {
    let all = command.get_subcommands();
    let mut commands: Vec<&Command> = all.filter(|inner| !inner.is_hide_set()).collect();
    commands.sort_by_key(|inner| inner.get_name().to_owned());
    commands
}

fn help(mut command: Command) -> String {
    let text = command.render_help().to_string();
    let lines: Vec<&str> = text.trim_end().lines().map(str::trim_end).collect();
    lines.join("\n")
}

fn entries(block: &str) -> Vec<Entry> {
    // If the names are long, clap puts each description on the next line.
    let block = block.replace("\n          ", "  ");
    let mut entries = Vec::new();
    for line in block.lines().map(str::trim) {
        let (syntax, about) = line.split_once("  ").unwrap_or((line, ""));
        entries.push((syntax.to_owned(), about.trim().to_owned()));
    }
    entries
}

/// The long name of an option, without its dashes.
fn flag(syntax: &str) -> &str {
    let mut words = syntax.split([' ', '[']);
    words.find_map(|it| it.strip_prefix("--")).unwrap_or(syntax)
}

fn item((syntax, about): &Entry) -> String {
    format!("- `{syntax}`: {about}\n")
}

impl Page {
    fn section(&mut self, command: &Command, parent: &str) {
        let name = format!("{parent} {}", command.get_name());
        let depth = "#".repeat(name.split(' ').count());
        self.text += &format!("\n{depth} {name}\n");
        let own = command.clone().bin_name(&name);
        let text = help(own.disable_help_flag(true).disable_help_subcommand(true));
        let mut items = String::new();
        for block in text.split("\n\n") {
            match block.split_once('\n') {
                Some(("Arguments:", rest)) => items.extend(entries(rest).iter().map(item)),
                Some(("Options:", rest)) => items += &self.options(&name, entries(rest)),
                Some(("Commands:" | "Examples:", _)) => {}
                _ if block == shoal_commands::examples::CODES => {}
                _ => match block.strip_prefix("Usage:") {
                    Some(usage) => self.usage(&name, usage),
                    None => self.text += &format!("\n{}.\n", block.trim_end_matches('.')),
                },
            }
        }
        if !items.is_empty() {
            self.text += &format!("\n{items}");
        }
        if name == "shoal bench" {
            self.text += "\n`shoal bench --help` describes the [benchmarks](../bench.md), and \
                          `shoal bench NAME --help` prints the options of one.\n";
            return;
        }
        for inner in visible(command) {
            self.section(inner, &name);
        }
    }

    /// Adds the usage lines that say more than the heading.
    fn usage(&mut self, name: &str, usage: &str) {
        for line in usage.lines() {
            let line = line.trim().replace(" [OPTIONS]", "");
            if !matches!(line.strip_prefix(name), Some("" | " <COMMAND>")) {
                self.text += &format!("\n`{line}`\n");
            }
        }
    }

    /// The list of a command's options, with links to those that are described elsewhere.
    fn options(&mut self, name: &str, mut options: Vec<Entry>) -> String {
        let mut text = String::new();
        let keys: Vec<String> = KEYS.iter().map(|key| key.flag()).collect();
        let is_key = |option: &Entry| keys.contains(&flag(&option.0).to_owned());
        if options.iter().filter(|&it| is_key(it)).count() == keys.len() {
            options.retain(|it| !is_key(it));
            text += "- Every [configuration key](../configuration.md#keys), as a flag\n";
        }
        let mut repeated: BTreeMap<String, Vec<Entry>> = BTreeMap::new();
        for option in options {
            if let Some(first) = self.described.get(&option).cloned() {
                repeated.entry(first).or_default().push(option);
            } else {
                text += &item(&option);
                self.described.insert(option, name.to_owned());
            }
        }
        for (first, options) in repeated {
            let full: String = options.iter().map(item).collect();
            if full.split_whitespace().count() <= REPEATED_WORDS {
                text += &full;
            } else {
                let flags: Vec<&str> = options.iter().map(|it| flag(&it.0)).collect();
                let (flags, anchor) = (flags.join("`, `--"), first.replace(' ', "-"));
                text += &format!("- `--{flags}`: As for [`{first}`](#{anchor})\n");
            }
        }
        text
    }
}

fn page() -> String {
    let root = super::PROGRAM.help();
    let mut page = Page::default();
    let mut index = Vec::new();
    for command in visible(&root) {
        let name = command.get_name();
        index.push(format!("[`{name}`](#shoal-{name})"));
        page.section(command, "shoal");
    }
    let global = help(root.help_template("{options}"));
    let global: String = entries(&global).iter().map(item).collect();
    let (index, sections) = (index.join(",\n"), page.text);
    format!("{INTRODUCTION}{index}\n\n## Global options\n\n{global}{sections}")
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
