//! A fast path for long-running commands, and for commands that agents start for tasks.
//!
//! They are parsed with only their own flag definitions. Building the full command tree takes a
//! megabyte, which a long-running process would keep, and milliseconds, which would delay a task.
//! If these flags do not accept the arguments, the full parser handles them.

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

use clap::{Args, Command};
use shoal_commands::name_completion;
use shoal_config::settings::flags::NodeFlags;
use shoal_host::failure::{Exit, Failure};

use crate::commands::tree::KeeperFlags;
use crate::dev::flags::DevFlags;

/// Runs this process's command if it has a fast path.
pub fn run() -> Option<Result<ExitCode, Failure>> {
    let mut words = std::env::args_os().skip(1);
    let name = words.next()?;
    match name.to_str()? {
        "keeper" => read::<KeeperFlags>(words).map(|flags| crate::commands::keeper(&flags)),
        "enter" => words.next().is_none().then(|| Ok(crate::commands::enter())),
        "node" if !speaks() => read::<NodeFlags>(words).map(|flags| super::node::run(&flags)),
        "dev" if !speaks() => read::<DevFlags>(words).map(|flags| crate::commands::dev(&flags)),
        shoal_dataplane::process::COMMAND => Some(guard(
            shoal_dataplane::process::run,
            Path::new(&words.next()?),
        )),
        shoal_chaos::guard::COMMAND => {
            Some(guard(shoal_chaos::guard::run, Path::new(&words.next()?)))
        }
        shoal_chaos::freeze::COMMAND => {
            Some(guard(shoal_chaos::freeze::guard, Path::new(&words.next()?)))
        }
        shoal_chaos::stress::COMMAND => Some(Ok(stress(words.next()?.to_str()?))),
        name_completion::COMMAND => Some(Ok(name_completion::run(words))),
        _ => None,
    }
}

fn guard(run: fn(&Path) -> Result<(), String>, plan: &Path) -> Result<ExitCode, Failure> {
    shoal_program::take_name();
    let ended = run(plan).map(|()| ExitCode::SUCCESS);
    ended.map_err(|why| Failure::new(Exit::Failed, why, ""))
}

fn stress(load: &str) -> ExitCode {
    shoal_program::take_name();
    shoal_chaos::stress::work(load)
}

/// Whether `SHOAL_CREDENTIAL` is set. Only the full parser reads it.
fn speaks() -> bool {
    std::env::var_os("SHOAL_CREDENTIAL").is_some_and(|file| !file.is_empty())
}

/// Parses the flags of one command. Returns `None` if there is any other argument.
fn read<T: Args>(words: impl Iterator<Item = OsString>) -> Option<T> {
    let command = T::augment_args(Command::new("shoal").no_binary_name(true));
    let matches = command.try_get_matches_from(words).ok()?;
    T::from_arg_matches(&matches).ok()
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::commands::tree::{Command as All, Flags};

    fn own<T: Args>(words: &[&str]) -> Option<T> {
        read(words.iter().map(OsString::from))
    }

    #[test]
    fn flags_are_read_as_by_the_whole_command_line() {
        let all = |name: &str, words: &[&str]| {
            let flags = Flags::try_parse_from(["shoal", name].iter().chain(words));
            flags.expect("valid flags").command
        };
        let words = ["--name", "a", "--join", "b:1", "c:2", "--lifeline"];
        let All::Node(node) = all("node", &words) else {
            panic!("not a node");
        };
        let read = own::<NodeFlags>(&words).expect("valid flags");
        assert_eq!(format!("{read:?}"), format!("{node:?}"));
        let words = ["--masters", "3", "--clean", "--http=127.0.0.9:6000"];
        let All::Dev(dev) = all("dev", &words) else {
            panic!("not dev");
        };
        let read = own::<DevFlags>(&words).expect("valid flags");
        assert_eq!(format!("{read:?}"), format!("{dev:?}"));
        let keeper = own::<KeeperFlags>(&["--dir", "/d", "--lifeline"]).expect("valid flags");
        assert!(keeper.lifeline && keeper.dir.as_os_str() == "/d");
    }

    #[test]
    fn everything_else_is_left_to_it() {
        for word in ["--help", "--version", "--addr=a:1", "-ojson", "--nonsense"] {
            assert!(own::<NodeFlags>(&[word]).is_none(), "{word}");
            assert!(own::<DevFlags>(&["--clean", word]).is_none(), "{word}");
        }
        assert!(own::<KeeperFlags>(&[]).is_none(), "a folder is missing");
        assert!(own::<DevFlags>(&["--masters", "2"]).is_none());
    }
}
