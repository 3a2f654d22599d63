//! The `shoal` command line: reads flags, hands each command to its own file, maps the outcome to
//! an exit code.

mod access;
pub mod cluster;
pub mod config;
pub mod direct;
pub mod doctor;
pub mod examples;
mod examples_backup;
mod examples_kv;
mod groups;
mod hosting;
mod mesos;
mod name_completion;
pub mod node;
pub mod pages;
#[cfg(test)]
mod reference;
mod target;
pub mod tree;
pub mod version;

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

use clap::error::{ContextKind, ErrorKind};
use clap::{ArgMatches, CommandFactory as _, FromArgMatches};
use shoal_auth::credentials::Credential;
use shoal_cli::agents::undrain;
use shoal_cli::output::{self, say};
use shoal_cli::{
    agents, backup, context, dashboards, events, frameworks, jobs, keyring, list, maintenance,
    members, quorum, resources, roles, run, services, upgrade,
};
use shoal_client::client;
use shoal_host::failure::{Exit, Failure};
use shoal_host::telemetry::log::{self, LogFilter, LogFormat};
use shoal_repair::{inspect, recover, reset, restore};

use crate::dev::flags::DevFlags;
use tree::{Command, Flags, KeeperFlags};

/// The program. Flags come from the process; the result is its exit code.
pub fn main() -> ExitCode {
    let outcome = direct::run().unwrap_or_else(|| {
        crate::upgrade::launcher::command()?;
        let matches = matches(std::env::args_os().collect());
        let flags = Flags::from_arg_matches(&matches);
        let flags = flags.unwrap_or_else(|error| error.exit());
        speak(&flags)?;
        execute(flags, &matches)
    });
    match outcome {
        Ok(code) => code,
        Err(failure) => {
            say(shoal_auth::join_token::redact(&format!("shoal: {failure}")));
            ExitCode::from(failure.exit.code())
        }
    }
}

/// What was typed. An error quotes it, so it is made again of the same words with control characters escaped
/// and join tokens redacted.
fn matches(mut typed: Vec<OsString>) -> ArgMatches {
    // Only help and errors show the examples, and adding them takes longer than parsing.
    let parsed = Flags::command().try_get_matches_from(typed.clone());
    parsed.unwrap_or_else(|error| {
        // A global `--json` would collide with `shoal chaos run --json FILE`.
        if error.kind() == ErrorKind::UnknownArgument
            && let Some(unknown) = error.get(ContextKind::InvalidArg).map(ToString::to_string)
            && unknown == "--json"
            && let Some(at) = typed.iter().position(|word| word == "--json")
        {
            typed[at] = "--output=json".into();
            return matches(typed);
        }
        let words = typed
            .iter()
            .map(|word| output::escaped(&word.to_string_lossy()));
        let words: Vec<String> = words
            .map(|word| shoal_auth::join_token::redact(&word))
            .collect();
        // clap's `help` command takes no flags.
        if matches!(&words[..], [.., help, all] if help == "help" && all == "--all")
            && error.kind() == ErrorKind::InvalidSubcommand
        {
            return groups::all(examples::command()).get_matches_from([words[0].as_str(), "-h"]);
        }
        let again = examples::command().try_get_matches_from(words);
        again.err().unwrap_or(error).exit()
    })
}

/// Whether a flag stands on the command line, and not in the environment.
fn is_named(flag: &str) -> bool {
    let mut words = std::env::args().skip(1);
    words.any(|word| word.split('=').next() == Some(flag))
}

/// Takes the credential that all calls of this command are made with.
fn speak(flags: &Flags) -> Result<(), Failure> {
    // A variable that is set to nothing says nothing.
    if let Some(file) = flags.credential.as_ref().filter(|file| !file.is_empty()) {
        if matches!(flags.command, Command::Node(_)) && is_named("--credential") {
            let why = "--credential authenticates a client command and does not apply to a node";
            let hint = "use --credentials for the file of credentials that the node accepts";
            return Err(Failure::new(Exit::Usage, why, hint));
        }
        let credential = Credential::read(Path::new(file))
            .map_err(|why| Failure::new(Exit::Usage, format!("--credential: {why}"), ""))?;
        client::speak_as(credential);
    }
    Ok(())
}

fn execute(flags: Flags, matches: &ArgMatches) -> Result<ExitCode, Failure> {
    let (target, typed) = (target::given(matches).install(), target::typed(matches));
    shoal_cli::trash::unpack_with(|from, root| shoal_volumes::archive::unpack(from, root));
    let (form, client) = (flags.output, || target.client());
    match &flags.command {
        Command::Node(flags) => return node::run(flags),
        Command::Dev(flags) => return dev(flags),
        Command::Bench(flags) => return bench(flags, form),
        Command::DemoServer => return crate::dev::demo::serve(),
        Command::Keeper(flags) => return keeper(flags),
        Command::Enter => return Ok(enter()),
        Command::InitProgram => return init_program(),
        Command::Task(command) => return command.run(&client()?, form),
        Command::Doctor(flags) => return doctor::run(target, form, flags),
        Command::Cluster { command } => return cluster::run(&client, form, command),
        Command::Chaos { command } => return command.run(&client, form),
        Command::Config { command } => return config::run(form, command),
        Command::Context { command } => context::run(target, &typed, form, command),
        Command::Login(command) => command.run(target, form),
        Command::Dashboards(flags) => dashboards::write(&client()?, flags),
        Command::Members(command) => members::run(&target::member(target, command)?, form, command),
        Command::Leader => list::leader(&client()?, form),
        Command::Tasks(flags) => shoal_cli::task_list::tasks(&client()?, form, flags),
        Command::Offers(flags) => frameworks::offers(&client()?, form, flags),
        Command::Agents(flags) => agents::agents(&client()?, form, flags),
        Command::Drain(flags) => shoal_cli::drain::run(&client()?, form, flags),
        Command::Cordon(flags) => agents::cordon(&client()?, form, &flags.agent),
        Command::Rebalance(flags) => shoal_cli::rebalance::run(&client()?, form, flags),
        Command::Undrain(flags) | Command::Uncordon(flags) => undrain(&client()?, form, flags),
        Command::Gone(flags) => agents::gone(&client()?, form, flags),
        Command::Maintenance { command } => maintenance::run(&client()?, form, command.as_ref()),
        Command::Services(command) => services::run(&client()?, form, command),
        Command::Get(flags) => shoal_cli::get::get(&client()?, form, flags),
        Command::Files(command) => shoal_cli::files::run(form, command),
        Command::Jobs => jobs::jobs(&client()?, form),
        Command::Import { command } => command.run(&client()?, form),
        Command::Kv { command } => command.run(&client()?, form),
        Command::Lock(flags) => return flags.run(&client()?),
        Command::Job { command } => return jobs::run(&client()?, form, command).map(Into::into),
        Command::Lanes(command) => command.run(&client()?, form),
        Command::Mesos(command) => command.run(target, form),
        Command::Run(flags) => return run::run(&client()?, form, flags).map(ExitCode::from),
        Command::Backup(flags) => backup::run(&client()?, form, flags),
        Command::Upgrade { command } => upgrade::run(&client()?, form, command),
        Command::Version => version::run(form),
        Command::Restore(flags) => restore::run(form, flags),
        Command::Reset(data) => reset::run(form, data.path()),
        Command::Inspect(flags) => inspect::run(form, flags),
        Command::Quorum { command } => on_quorum(target, form, command),
        Command::Keyring { command } => return keyring::run(target, form, command),
        Command::Roles => roles::roles(&client()?, form),
        Command::Weights { command } => roles::weights(&client()?, form, command.as_ref()),
        Command::Quota { command } => roles::quota(&client()?, form, command.as_ref()),
        Command::Status(flags) => shoal_cli::status::status(&client()?, form, flags),
        Command::Site { command } => shoal_cli::site::run(&client()?, form, command),
        Command::Why(flags) => shoal_cli::why::why(&client()?, form, flags),
        Command::Teardown(flags) => frameworks::teardown(&client()?, form, flags),
        Command::Reserve(flags) => resources::reserve(&client()?, form, flags),
        Command::Unreserve(flags) => resources::unreserve(&client()?, form, flags),
        Command::Volumes { command } => resources::volumes(&client()?, form, command.as_ref()),
        Command::Secret { command } => shoal_cli::secret::run(&client()?, form, command.as_ref()),
        Command::Trash { command } => shoal_cli::trash::run(&client()?, form, command.as_ref()),
        Command::Hosting(command) => command.run(&client()?, form),
        Command::Access(command) => command.run(&client()?, form),
        Command::Completions(flags) => pages::completions(flags),
        Command::Man(flags) => pages::man(flags),
        Command::Audit(flags) => shoal_cli::audit::run(&client()?, form, flags),
        Command::Events(flags) => events::events(&client()?, form, flags),
    }?;
    Ok(ExitCode::SUCCESS)
}

fn on_quorum(
    target: &shoal_client::target::Target,
    form: output::OutputForm,
    command: &shoal_cli::flags::QuorumCommand,
) -> Result<(), Failure> {
    use shoal_cli::flags::QuorumCommand::{Recover, Reset};
    match command {
        Recover {
            data,
            yes_i_lose_data,
        } => recover::run(form, data.path(), *yes_i_lose_data),
        Reset { data } => reset::master(form, data.path()),
        other => quorum::run(target, form, other),
    }
}

/// Logs at `level`, unless the variables of a node say otherwise.
fn log_of_environment(level: &str) -> Result<(), Failure> {
    let said = |name: &str| std::env::var(name).ok().filter(|text| !text.is_empty());
    let wrong = |name: &str, why| Failure::new(Exit::Usage, format!("{name}: {why}"), "");
    let filter = said("SHOAL_LOG_LEVEL").unwrap_or_else(|| level.to_owned());
    let filter = LogFilter::parse(&filter).map_err(|why| wrong("SHOAL_LOG_LEVEL", why))?;
    let format = match said("SHOAL_LOG_FORMAT") {
        Some(text) => LogFormat::parse(&text).map_err(|why| wrong("SHOAL_LOG_FORMAT", why))?,
        None => LogFormat::default(),
    };
    log::start(&filter, format);
    Ok(())
}

fn bench(
    flags: &shoal_bench::flags::BenchFlags,
    form: output::OutputForm,
) -> Result<ExitCode, Failure> {
    log_of_environment("warn")?;
    shoal_bench::run(flags, form)
}

pub fn dev(flags: &DevFlags) -> Result<ExitCode, Failure> {
    log_of_environment("warn")?;
    crate::dev::run(flags)
}

pub fn enter() -> ExitCode {
    shoal_program::take_name();
    shoal_agent_shell::exec::enter::run();
    ExitCode::SUCCESS
}

fn init_program() -> Result<ExitCode, Failure> {
    use std::io::Write as _;
    let mut output = std::io::stdout();
    let written = output.write_all(shoal_keeper::INIT_PROGRAM);
    match written.and_then(|()| output.flush()) {
        Ok(()) => Ok(ExitCode::SUCCESS),
        Err(error) => Err(Failure::new(
            Exit::Failed,
            format!("cannot write the init program: {error}"),
            "",
        )),
    }
}

pub fn keeper(flags: &KeeperFlags) -> Result<ExitCode, Failure> {
    shoal_program::take_name();
    let options = shoal_keeper::Options {
        dir: flags.dir.clone(),
        lifeline: flags.lifeline,
    };
    match shoal_keeper::run(&options) {
        Ok(()) => Ok(ExitCode::SUCCESS),
        Err(error) => Err(Failure::new(Exit::Failed, error.to_string(), "")),
    }
}
