//! Parses the command line of either binary, and turns the outcome into an exit code.

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

use clap::error::{ContextKind, ErrorKind};
use clap::{ArgMatches, Command, FromArgMatches as _, Subcommand};
use shoal_auth::credentials::Credential;
use shoal_auth::join_token::redact;
use shoal_cli::output::{self, OutputForm, say};
use shoal_cli::setup::ssh::NodeSettings;
use shoal_client::client;
use shoal_client::target::Target;
use shoal_host::failure::{Exit, Failure};

use crate::{Flags, examples, groups};

/// What distinguishes the two binaries.
#[derive(Clone, Copy, Debug)]
pub struct Program {
    /// Builds the command tree, without examples.
    pub tree: fn() -> Command,
    /// `None` if the build did not record it.
    pub commit: Option<&'static str>,
}

/// What every command receives.
#[derive(Debug)]
pub struct Invocation {
    pub program: Program,
    /// What the global flags and their environment variables select.
    pub target: &'static Target,
    /// What the global flags select without the environment.
    pub typed: Target,
    pub form: OutputForm,
    /// The flags that `--ssh` passes on.
    pub node: NodeSettings,
}

impl Program {
    /// The command tree with its groups and examples.
    pub fn help(self) -> Command {
        examples::add(groups::common((self.tree)()))
    }

    /// Parses the arguments of this process. After help or a usage error, the process exits.
    pub fn parse<C: Subcommand>(self) -> (Flags<C>, Invocation) {
        let matches = self.matches(std::env::args_os().collect());
        let flags = Flags::<C>::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
        let call = Invocation {
            program: self,
            target: crate::target::given(&matches).install(),
            typed: crate::target::typed(&matches),
            form: flags.output,
            node: NodeSettings::of(&matches),
        };
        (flags, call)
    }

    /// An error quotes the command line, so it is produced from words with control characters escaped and join tokens
    /// redacted.
    fn matches(self, mut typed: Vec<OsString>) -> ArgMatches {
        // Only help and errors show the examples, and adding them takes longer than parsing.
        let parsed = (self.tree)().try_get_matches_from(typed.clone());
        parsed.unwrap_or_else(|error| {
            // A global `--json` would collide with `shoal chaos run --json FILE`.
            if error.kind() == ErrorKind::UnknownArgument
                && let Some(unknown) = error.get(ContextKind::InvalidArg).map(ToString::to_string)
                && unknown == "--json"
                && let Some(at) = typed.iter().position(|word| word == "--json")
            {
                typed[at] = "--output=json".into();
                return self.matches(typed);
            }
            let words = typed
                .iter()
                .map(|word| output::escaped(&word.to_string_lossy()));
            let words: Vec<String> = words.map(|word| redact(&word)).collect();
            // clap's `help` command takes no flags.
            if matches!(&words[..], [.., help, all] if help == "help" && all == "--all")
                && error.kind() == ErrorKind::InvalidSubcommand
            {
                return groups::all(self.help()).get_matches_from([words[0].as_str(), "-h"]);
            }
            let again = self.help().try_get_matches_from(words);
            again.err().unwrap_or(error).exit()
        })
    }
}

impl<C: Subcommand> Flags<C> {
    /// Makes all requests of this process use `--credential`, if that is set.
    ///
    /// # Errors
    /// The file is unreadable or invalid.
    pub fn authenticate(&self) -> Result<(), Failure> {
        if let Some(file) = self.credential.as_ref().filter(|file| !file.is_empty()) {
            let credential = Credential::read(Path::new(file))
                .map_err(|why| Failure::new(Exit::Usage, format!("--credential: {why}"), ""))?;
            client::speak_as(credential);
        }
        Ok(())
    }
}

/// Prints a failure, and returns the exit code.
pub fn exit(outcome: Result<ExitCode, Failure>) -> ExitCode {
    outcome.unwrap_or_else(|failure| {
        say(redact(&format!("shoal: {failure}")));
        ExitCode::from(failure.exit.code())
    })
}
