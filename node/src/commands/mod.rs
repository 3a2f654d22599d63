//! The command line of the node's binary: the commands that need a node, and the dispatch of the others to
//! `shoal_commands`.

pub mod cluster;
pub mod config;
pub mod direct;
pub mod doctor;
mod mesos;
pub mod node;
#[cfg(test)]
mod reference;
#[cfg(test)]
mod tests;
pub mod tree;

use std::net::SocketAddr;
use std::path::Path;
use std::process::ExitCode;

use clap::CommandFactory as _;
use shoal_cli::flags::QuorumCommand;
use shoal_cli::output;
use shoal_commands::{ClientCommand, Invocation, Program, target};
use shoal_host::failure::{Exit, Failure};
use shoal_host::telemetry::log::{self, LogFilter, LogFormat};
use shoal_repair::{inspect, recover, reset, restore};
use shoal_v1::chaos::Halted;

use crate::dev::flags::DevFlags;
use tree::{Command, Flags, ImportSource, KeeperFlags};

const PROGRAM: Program = Program {
    tree: Flags::command,
    commit: option_env!("SHOAL_BUILD_COMMIT"),
};

/// Parses the process's arguments, runs the command and returns its exit code.
pub fn main() -> ExitCode {
    shoal_commands::exit(direct::run().unwrap_or_else(|| {
        crate::upgrade::launcher::command()?;
        let (flags, call) = PROGRAM.parse::<Command>();
        let has_credential = flags.credential.as_ref().is_some_and(|it| !it.is_empty());
        if has_credential && matches!(flags.command, Command::Node(_)) && is_named("--credential") {
            let why = "--credential authenticates a client command and does not apply to a node";
            let hint = "use --credentials for the file of credentials that the node accepts";
            return Err(Failure::new(Exit::Usage, why, hint));
        }
        flags.authenticate()?;
        execute(&flags.command, &call)
    }))
}

/// Whether a flag was given on the command line, rather than through the environment.
fn is_named(flag: &str) -> bool {
    let mut words = std::env::args().skip(1);
    words.any(|word| word.split('=').next() == Some(flag))
}

fn execute(command: &Command, call: &Invocation) -> Result<ExitCode, Failure> {
    let (target, form) = (call.target, call.form);
    shoal_cli::storage::trash::unpack_with(|from, root| shoal_volumes::archive::unpack(from, root));
    match command {
        Command::Client(command) => return on_node(command, call),
        Command::Node(flags) => return node::run(flags),
        Command::Dev(flags) => return dev(flags),
        Command::Bench(flags) => return bench(flags, form),
        Command::DemoServer => return crate::dev::demo::serve(),
        Command::Keeper(flags) => return keeper(flags),
        Command::Enter => return Ok(enter()),
        Command::InitProgram => return init_program(),
        Command::Doctor(flags) => return doctor::run(target, form, flags),
        Command::Config { command } => return config::run(form, command),
        Command::Cluster { command } => cluster::run(call, command),
        Command::Import { command } => match command {
            ImportSource::Client(source) => source.run(call),
            ImportSource::Serf(flags) => flags.run(form),
        },
        Command::MesosGateway(flags) => flags.run(target),
        Command::Restore(flags) => restore::run(form, flags),
        Command::Reset(data) => reset::run(form, data.path()),
        Command::Inspect(flags) => inspect::run(form, flags),
    }?;
    Ok(ExitCode::SUCCESS)
}

/// Runs a client's command. Some of their forms use the files of the node on this machine.
fn on_node(command: &ClientCommand, call: &Invocation) -> Result<ExitCode, Failure> {
    match command {
        ClientCommand::Members(command) => target::on_member(call, command, secure_api),
        ClientCommand::Quorum {
            command:
                QuorumCommand::Recover {
                    data,
                    yes_i_lose_data,
                },
        } => recover::run(call.form, data.path(), *yes_i_lose_data),
        ClientCommand::Quorum {
            command: QuorumCommand::Reset { data },
        } => reset::master(call.form, data.path()),
        ClientCommand::Chaos { command: chaos } => match &**chaos {
            shoal_experiment::ChaosCommand::Halt {
                data: Some(data), ..
            } => shoal_experiment::halted(call.form, &halt_locally(data)?),
            _ => return command.run(call),
        },
        _ => return command.run(call),
    }?;
    Ok(ExitCode::SUCCESS)
}

/// The API address of the node with this configuration file, if it uses TLS.
fn secure_api(config: &Path) -> Option<SocketAddr> {
    let node = shoal_config::load_file(config).ok()?;
    node.settings.tls.then_some(node.settings.http.primary)
}

fn halt_locally(data: &Path) -> Result<Halted, Failure> {
    let ended = shoal_chaos::halt_all(data).map_err(|error| {
        let error = format!("cannot read the faults in {}: {error}", data.display());
        Failure::new(
            Exit::Failed,
            error,
            "pass a node's data directory, as the user that runs the node",
        )
    })?;
    let is_left = ended.iter().any(|(_, has_ended)| !has_ended);
    Ok(Halted {
        faults: ended.into_iter().map(|(name, _)| name).collect(),
        unreached: Vec::from_iter(is_left.then(|| "this machine".to_owned())),
    })
}

/// Starts logging at `level`, unless `SHOAL_LOG_LEVEL` overrides it. Also reads `SHOAL_LOG_FORMAT`.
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
