//! Completes the names of services and jobs in bash, zsh and fish.
//!
//! The scripts call `shoal complete-names WORD...` with the command line up to the cursor. That command is not in the
//! command tree, so the scripts do not offer it. On any error it prints nothing.

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;
use std::sync::mpsc;

use clap::{ArgMatches, Command, CommandFactory};
use clap_complete::Shell;
use shoal_auth::credentials::Credential;
use shoal_cli::output::print_text;
use shoal_client::client;
use shoal_client::resolve::{NAMES_PATH, Names};

use crate::{ClientCommand, limits, target};

type Flags = crate::Flags<ClientCommand>;

/// The first argument that selects [`run`].
pub const COMMAND: &str = "complete-names";
/// Replaces the word under the cursor while the command line is parsed.
const CURSOR: &str = "\u{1}";

const BASH: &str = r#"_shoal_names() {
    local line="${COMP_LINE:0:COMP_POINT}" name
    local -a words
    read -ra words <<< "$line"
    [[ $line == *' ' ]] && words+=('')
    COMPREPLY=()
    while IFS= read -r name; do
        printf -v name %q "$name"
        COMPREPLY+=("$name")
    done < <("$1" complete-names "${words[@]:1}" 2>/dev/null </dev/null)
    (( ${#COMPREPLY[@]} ))
}

_shoal() {
    _shoal_names "$1" && return 0
"#;

const ZSH: &str = r#"_shoal_names() {
    local -a names
    names=(${(f)"$(${~words[1]} complete-names "${(@Q)words[2,CURRENT-1]}" "$PREFIX" 2>/dev/null </dev/null)"})
    (( $#names )) && compadd -a names
}

_shoal() {
    _shoal_names && return 0
"#;

const FISH: &str = r#"
function __fish_shoal_find_names
    set -l words (commandline -opc)
    set -l current (commandline -ct)
    set -g __fish_shoal_names ($words[1] complete-names $words[2..] "$current" 2>/dev/null </dev/null)
    set -q __fish_shoal_names[1]
end
complete -c shoal -n __fish_shoal_find_names -f -a '$__fish_shoal_names'
"#;

/// Adds name completion to the script that clap generated.
pub fn extend(shell: Shell, script: &str) -> String {
    match shell {
        Shell::Bash => script.replacen("_shoal() {\n", BASH, 1),
        Shell::Zsh => script.replacen("_shoal() {\n", ZSH, 1),
        Shell::Fish => format!("{script}{FISH}"),
        _ => script.to_owned(),
    }
}

/// Prints the names that complete the last word, one per line.
pub fn run(words: impl Iterator<Item = OsString>) -> ExitCode {
    let mut words: Vec<String> = words.map(|it| it.to_string_lossy().into_owned()).collect();
    let current = words.pop().unwrap_or_default();
    if !current.starts_with('-')
        && let Some((matches, wanted)) = parse(&words)
        && let Some(names) = fetch(matches)
    {
        let _closed = print_text(&candidates(&names, wanted, &current));
    }
    ExitCode::SUCCESS
}

/// Which names a command takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Wanted {
    Services,
    Jobs,
    Both,
}

/// The global flags and the kind of name, if the word after `words` is a name.
fn parse(words: &[String]) -> Option<(ArgMatches, Wanted)> {
    let root = Flags::command().no_binary_name(true).ignore_errors(true);
    let words = words.iter().map(String::as_str).chain([CURSOR]);
    let matches = root.clone().try_get_matches_from(words).ok()?;
    let wanted = match matches.subcommand_name()? {
        "status" | "get" | "logs" | "exec" | "fs" | "stats" | "explain" | "why" | "tasks"
        | "port-forward" => Wanted::Both,
        "scale" | "restart" | "suspend" | "stop" | "history" | "rollback" | "diff" | "pause"
        | "resume" | "promote" => Wanted::Services,
        "job" => Wanted::Jobs,
        _ => return None,
    };
    let (mut command, mut own): (&Command, &ArgMatches) = (&root, &matches);
    while let Some((name, inner)) = own.subcommand() {
        (command, own) = (command.find_subcommand(name)?, inner);
    }
    let first = command.get_positionals().next()?;
    let is_name = own.get_raw(first.get_id().as_str())?.any(|it| it == CURSOR);
    is_name.then_some((matches, wanted))
}

fn fetch(matches: ArgMatches) -> Option<Names> {
    let ask = move || {
        let credential = matches.get_one::<String>("credential");
        if let Some(file) = credential.filter(|file| !file.is_empty()) {
            client::speak_as(Credential::read(Path::new(file)).ok()?);
        }
        let client = target::given(&matches).install().client().ok()?;
        serde_json::from_value(client.get(&format!("{NAMES_PATH}?stale=ok")).ok()?).ok()
    };
    let (send, receive) = mpsc::channel();
    // The process exits without waiting for this thread.
    std::thread::spawn(move || send.send(ask()).is_ok());
    receive.recv_timeout(limits::NAME_COMPLETION).ok()?
}

/// A service has its leading slash only if the user has typed one.
fn candidates(names: &Names, wanted: Wanted, current: &str) -> String {
    let skip = usize::from(!current.starts_with('/'));
    let services = names.services.iter().filter_map(|name| name.get(skip..));
    let services = services.filter(|_| wanted != Wanted::Jobs);
    let jobs = names.jobs.iter().map(String::as_str);
    let all = services.chain(jobs.filter(|_| wanted != Wanted::Services));
    let matching = all.filter(|name| name.starts_with(current));
    matching.flat_map(|name| [name, "\n"]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_offered_only_where_a_command_takes_one() {
        for (line, expected) in [
            ("logs", Some(Wanted::Both)),
            ("--addr a:1 logs -f --tail 5", Some(Wanted::Both)),
            ("ps", Some(Wanted::Both)),
            ("exec -it", Some(Wanted::Both)),
            ("fs cat", Some(Wanted::Both)),
            ("scale", Some(Wanted::Services)),
            ("job run", Some(Wanted::Jobs)),
            ("logs --since", None),
            ("exec web", None),
            ("scale web", None),
            ("fs", None),
            ("apply", None),
            ("", None),
        ] {
            let words: Vec<String> = line.split_whitespace().map(String::from).collect();
            assert_eq!(parse(&words).map(|(_, it)| it), expected, "{line}");
        }
    }

    #[test]
    fn candidates_match_what_was_typed() {
        let names = Names {
            services: vec!["/db".to_owned(), "/shop/web".to_owned()],
            jobs: vec!["sweep".to_owned()],
        };
        assert_eq!(candidates(&names, Wanted::Both, "s"), "shop/web\nsweep\n");
        assert_eq!(candidates(&names, Wanted::Both, "/s"), "/shop/web\n");
        assert_eq!(candidates(&names, Wanted::Jobs, ""), "sweep\n");
        assert_eq!(candidates(&names, Wanted::Services, ""), "db\nshop/web\n");
    }

    #[test]
    fn each_script_calls_the_command() {
        for shell in [Shell::Bash, Shell::Zsh, Shell::Fish] {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut Flags::command(), "shoal", &mut script);
            let script = extend(shell, &String::from_utf8(script).unwrap());
            assert_eq!(script.matches(COMMAND).count(), 1, "{shell}");
        }
    }
}
