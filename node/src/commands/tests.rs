//! Checks the help of the whole command tree, and that the client-only binary has the same commands.

use clap::{Command, CommandFactory as _};
use shoal_commands::examples::all;
use shoal_commands::groups::{self, COMMON, common};

use super::tree::Flags;

fn command() -> Command {
    super::PROGRAM.help()
}

/// Calls `look` with the path of every command that a user sees.
fn walk(command: &Command, path: &[String], look: &mut impl FnMut(&[String], &Command)) {
    look(path, command);
    for inner in command.get_subcommands().filter(|c| !c.is_hide_set()) {
        let path = [path, &[inner.get_name().to_owned()]].concat();
        walk(inner, &path, look);
    }
}

#[test]
fn every_command_and_flag_says_what_it_is_for() {
    walk(&command(), &[], &mut |path, command| {
        assert!(command.get_about().is_some(), "{path:?} has no about text");
        for argument in command.get_arguments() {
            let help = argument.get_help().is_some();
            assert!(help, "{path:?} does not explain {}", argument.get_id());
        }
    });
}

#[test]
fn every_command_has_an_example_that_is_accepted() {
    let mut missing = Vec::new();
    walk(&command(), &[], &mut |path, command| {
        let leaf = command.get_subcommands().next().is_none();
        if leaf && !all().any(|(of, _)| *of == path) {
            missing.push(path.join(" "));
        }
    });
    assert!(missing.is_empty(), "no example in EXAMPLES: {missing:?}");
    for (path, examples) in all() {
        for example in *examples {
            let words = example.split(" > ").next().unwrap_or_default();
            let words: Vec<&str> = words.split(' ').map(|it| it.trim_matches('\'')).collect();
            assert_eq!(&words[1..=path.len()], *path, "{example}");
            let read = command().try_get_matches_from(&words);
            assert!(read.is_ok(), "{example}: {}", read.unwrap_err());
        }
    }
}

#[test]
fn the_definition_is_consistent() {
    command().debug_assert();
}

#[test]
fn the_common_commands_fit_on_one_screen() {
    let help = common(Flags::command()).render_long_help().to_string();
    assert!(help.lines().count() <= 45, "{help}");
    for name in COMMON.iter().flat_map(|(_, names)| names.split(' ')) {
        assert!(
            help.contains(&format!("\n  {name} ")),
            "`{name}` is no command"
        );
    }
}

#[test]
fn global_flags_follow_the_flags_of_a_command() {
    let help = common(Flags::command()).try_get_matches_from(["shoal", "logs", "-h"]);
    let help = help.unwrap_err().to_string();
    let (own, global) = help.split_once("\nGlobal options:\n").unwrap();
    assert!(own.contains("--follow") && !own.contains("--addr"), "{own}");
    assert!(global.contains("--addr"), "{global}");
}

#[test]
fn every_visible_command_is_in_one_group() {
    let mut root = groups::all(Flags::command());
    let help = root.render_help().to_string();
    let visible = root.get_subcommands().filter(|it| !it.is_hide_set());
    for name in visible.map(Command::get_name).filter(|it| *it != "help") {
        let start = format!("  {name} ");
        let lines = help.lines().filter(|line| line.starts_with(&start));
        assert_eq!(lines.count(), 1, "add `{name}` to one entry of ALL");
    }
}

#[test]
fn the_client_has_each_command_with_the_same_flags_or_a_placeholder() {
    let client = shoal_commands::standalone::tree();
    let flags = |command: &Command| {
        let all = command.get_arguments().map(|it| it.get_id().to_string());
        std::collections::BTreeSet::from_iter(all)
    };
    walk(&Flags::command(), &[], &mut |path, command| {
        let mut own = &client;
        for name in path {
            own = own
                .find_subcommand(name)
                .unwrap_or_else(|| panic!("the client lacks {path:?}"));
            if own.is_disable_help_flag_set() {
                return;
            }
        }
        assert_eq!(flags(own), flags(command), "{path:?}");
    });
}
