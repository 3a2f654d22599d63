//! Chooses the cluster and the node that a command talks to.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use clap::ArgMatches;
use clap::parser::ValueSource;
use shoal_cli::members::flags::MembersCommand;
use shoal_client::client::Client;
use shoal_client::target::{TOKEN_VARIABLE, Target};
use shoal_host::failure::{Exit, Failure};

use crate::Invocation;

/// Reads the API address of a TLS node from its configuration file.
pub type NodeApi = fn(&Path) -> Option<SocketAddr>;

/// What the global flags and their environment variables select.
pub fn given(matches: &ArgMatches) -> Target {
    let token = std::env::var_os(TOKEN_VARIABLE).filter(|token| !token.is_empty());
    Target {
        token: token.map(|token| token.to_string_lossy().into_owned()),
        ..from_sources(
            matches,
            &[ValueSource::CommandLine, ValueSource::EnvVariable],
        )
    }
}

/// What the global flags select without the environment.
pub fn typed(matches: &ArgMatches) -> Target {
    from_sources(matches, &[ValueSource::CommandLine])
}

fn from_sources(matches: &ArgMatches, sources: &[ValueSource]) -> Target {
    let value = |id: &str| {
        let is_given = sources.contains(&matches.value_source(id)?);
        let value = matches.get_raw(id)?.next().filter(|_| is_given)?;
        Some(value.to_owned())
    };
    let text = |id| value(id).map(|value| value.to_string_lossy().into_owned());
    let path = |id| value(id).filter(|it| !it.is_empty()).map(PathBuf::from);
    Target {
        addresses: text("addr"),
        context: text("context").filter(|it| !it.is_empty()),
        ca_file: path("ca_file"),
        token_file: path("token_file"),
        token: None,
    }
}

/// Runs a membership command.
///
/// # Errors
/// The command's.
pub fn on_member(call: &Invocation, command: &MembersCommand, api: NodeApi) -> Result<(), Failure> {
    shoal_cli::members::run(&member(call.target, command, api)?, call.form, command)
}

/// The client of a membership command.
///
/// Some of these act on the node that receives them. With a context, that is the node whose configuration is beside
/// the context file. A command that changes a node never falls back to whichever master answers.
fn member(target: &Target, command: &MembersCommand, api: NodeApi) -> Result<Client, Failure> {
    let changes_node = match command {
        MembersCommand::Leave => true,
        MembersCommand::Tags(flags) => !flags.set.is_empty() || !flags.delete.is_empty(),
        MembersCommand::Join(_) | MembersCommand::Monitor(_) | MembersCommand::Info => false,
        MembersCommand::Members(_)
        | MembersCommand::ForceLeave(_)
        | MembersCommand::Event(_)
        | MembersCommand::Query(_)
        | MembersCommand::Reachability(_)
        | MembersCommand::Rtt(_) => return target.client(),
    };
    if target.addresses.is_some() {
        return target.client();
    }
    let Some(located) = target.located()? else {
        return target.client();
    };
    match api(&located.path.with_file_name("shoal.toml")) {
        Some(address) => target.local_node(address),
        None if changes_node => Err(Failure::new(
            Exit::Usage,
            format!(
                "this command changes one node, and context {} selects a whole cluster",
                located.label
            ),
            "run it on that node, or select the node with --addr",
        )),
        None => target.client(),
    }
}
