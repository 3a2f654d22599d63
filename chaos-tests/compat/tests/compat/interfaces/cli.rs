//! Lists the commands, flags, environment variables and configuration keys of the binary, without a cluster.

use std::path::PathBuf;
use std::process::{Command, Output, Stdio};
use std::{env, fs};

use serde_json::Value;

use super::Items;

/// A command for `SHOAL_BIN`, or for the binary built with this test's profile. It ignores the user's
/// Shoal settings and has no usable API address.
pub fn shoal() -> Command {
    let binary = env::var_os("SHOAL_BIN").map_or_else(shoal_fixture::machine::shoal, PathBuf::from);
    assert!(binary.exists(), "{} is missing", binary.display());
    let mut command = Command::new(binary.canonicalize().unwrap());
    command.env_clear().stdin(Stdio::null());
    command.envs(env::vars_os().filter(|(name, _)| name == "PATH" || name == "TMPDIR"));
    command
        .env("SHOAL_CONFIG", "")
        .env("SHOAL_ADDR", "127.0.0.1:0");
    command
}

fn run(arguments: &[&str]) -> Output {
    shoal().args(arguments).output().unwrap()
}

/// Everything that `-h` shows, for every command.
pub fn commands() -> Items {
    let mut items = Items::new();
    // The keeper is hidden, but a running keeper of an older release executes the new binary with it.
    let mut pending = vec!["shoal keeper".to_owned(), "shoal".to_owned()];
    while let Some(command) = pending.pop() {
        let arguments: Vec<&str> = command.split(' ').skip(1).chain(["-h"]).collect();
        // Releases up to 0.2.0 have no `help --all`, and list every command in `-h`.
        let all = (command == "shoal").then(|| run(&["help", "--all"]));
        let all = all.filter(|output| output.status.success());
        let help = String::from_utf8(all.unwrap_or_else(|| run(&arguments)).stdout).unwrap();
        let mut flag = "";
        let mut in_options = false;
        for line in help.lines() {
            let entry = line.trim_start().split("  ").next().unwrap_or_default();
            let indent = line.len() - line.trim_start().len();
            let mut found = Vec::new();
            if line.ends_with(':') && indent == 0 {
                in_options = ["Options:", "Global options:", "Arguments:"].contains(&line);
            } else if (1..=6).contains(&indent) && entry.starts_with('-') {
                let words = entry.split([' ', ',', '[', '=', '.']);
                let names: Vec<&str> = words.filter(|word| word.starts_with('-')).collect();
                flag = names[names.len() - 1];
                found.extend(names.into_iter().map(str::to_owned));
            } else if indent == 2 && !in_options && !entry.contains(' ') && entry != "help" {
                let aliases = noted(line, "[alias: ").chain(noted(line, "[aliases: "));
                pending.extend(aliases.chain([entry]).map(|n| format!("{command} {n}")));
            }
            let values = noted(line, "[possible values: ").map(|value| match flag {
                "" => value.to_owned(),
                _ => format!("{flag}={value}"),
            });
            for one in found.into_iter().chain(values) {
                // Global flags are listed once.
                if !items.contains(&format!("shoal {one}")) {
                    items.insert(format!("{command} {one}"));
                }
            }
            items.extend(noted(line, "[env: ").map(|name| format!("env {name}")));
        }
        items.insert(command);
    }
    items
}

/// The comma-separated words of a note such as `[aliases: a, b]`.
fn noted<'a>(line: &'a str, start: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    let note = line
        .split_once(start)
        .and_then(|(_, rest)| rest.split_once(']'));
    note.into_iter().flat_map(|(words, _)| words.split(", "))
}

/// The keys that `shoal config show` prints.
pub fn configuration() -> Items {
    let shown: Value = serde_json::from_slice(&run(&["config", "show", "-ojson"]).stdout).unwrap();
    let keys = shown["keys"].as_array().unwrap().iter();
    keys.map(|row| format!("key {}", row["key"].as_str().unwrap()))
        .collect()
}

/// Whether the binary accepts an item that it does not list, such as a hidden alias.
pub fn accepts(item: &str) -> bool {
    let words: Vec<&str> = item.split(' ').collect();
    match words[..] {
        ["key", key] => key_error(key) != key_error("no_such_key"),
        ["env", name] => {
            let show = || ["config", "show"];
            let with_it = shoal().env(name, "1").args(show()).output().unwrap();
            with_it.stdout != run(&show()).stdout
        }
        [_, .., last] if last.starts_with('-') => {
            let output = run(&[&words[1..], &["--help"]].concat());
            let error = String::from_utf8_lossy(&output.stderr);
            output.status.success() || error.contains("a value is required")
        }
        _ => run(&[&["help"], &words[1..]].concat()).status.success(),
    }
}

/// The error for a value that no key accepts, without the key's name.
fn key_error(key: &str) -> String {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("shoal.toml");
    fs::write(&file, format!("{key} = [[1]]")).unwrap();
    let output = run(&["config", "check", "-ojson", file.to_str().unwrap()]);
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    report["problems"][0]["error"]
        .to_string()
        .replacen(key, "", 1)
}
