//! The command tree of the client-only binary. A command that needs a node is a placeholder, which exits with 2.

use std::ffi::OsString;
use std::process::ExitCode;

use clap::{Args, CommandFactory as _, Subcommand};
use shoal_host::failure::{Exit, Failure};

use crate::cluster::{self, ClientCluster};
use crate::import::ClientImport;
use crate::remote::{RemoteJoin, RemoteSetup};
use crate::{ClientCommand, Flags, Invocation, Program, limits, name_completion};

#[derive(Debug, Subcommand)]
enum Command {
    #[command(flatten)]
    Client(Box<ClientCommand>),
    /// Create, join and manage a secure cluster.
    #[command(subcommand)]
    Cluster(Cluster),
    /// Import workloads from Compose, Marathon, Chronos or Aurora, or ZooKeeper data.
    #[command(subcommand)]
    Import(Import),
    Bench(NeedsNode),
    Config(NeedsNode),
    Dev(NeedsNode),
    Doctor(NeedsNode),
    Inspect(NeedsNode),
    MesosGateway(NeedsNode),
    Node(NeedsNode),
    Reset(NeedsNode),
    Restore(NeedsNode),
}

#[derive(Debug, Subcommand)]
enum Cluster {
    /// Create a secure cluster on another machine over SSH, and save its context and its recovery key.
    Init(Box<RemoteSetup>),
    /// Add other machines to the cluster over SSH.
    Join(Box<RemoteJoin>),
    #[command(flatten)]
    Client(ClientCluster),
    AdminToken(NeedsNode),
    Restore(NeedsNode),
}

#[derive(Debug, Subcommand)]
enum Import {
    #[command(flatten)]
    Client(Box<ClientImport>),
    Serf(NeedsNode),
}

/// Not in this binary: run it on a Linux node.
#[derive(Debug, Args)]
#[command(disable_help_flag = true)]
struct NeedsNode {
    #[arg(hide = true, trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<OsString>,
}

/// The command tree, without examples.
pub fn tree() -> clap::Command {
    Flags::<Command>::command()
}

/// The program. `commit` is the revision that it was built from.
pub fn main(commit: Option<&'static str>) -> ExitCode {
    let run = move || {
        let mut words = std::env::args_os().skip(1);
        if words
            .next()
            .is_some_and(|it| it == name_completion::COMMAND)
        {
            return name_completion::run(words);
        }
        shoal_cli::output::terminal::prepare();
        let (flags, call) = Program { tree, commit }.parse::<Command>();
        crate::exit(
            flags
                .authenticate()
                .and_then(|()| execute(&flags.command, &call)),
        )
    };
    // The main thread of a Windows process has too little stack for the command tree.
    let thread = std::thread::Builder::new().stack_size(limits::STACK_BYTES);
    let thread = thread.spawn(run).expect("a new process can start a thread");
    thread
        .join()
        .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

fn execute(command: &Command, call: &Invocation) -> Result<ExitCode, Failure> {
    let needs_node = |name| Err(Failure::needs_node(name));
    match command {
        Command::Client(command) => return command.run(call),
        Command::Cluster(Cluster::Init(setup)) if setup.remote.ssh.is_empty() => needs_ssh(),
        Command::Cluster(Cluster::Join(flags)) if flags.setup.remote.ssh.is_empty() => needs_ssh(),
        Command::Cluster(Cluster::Init(setup)) => cluster::init(call, &setup.remote),
        Command::Cluster(Cluster::Join(flags)) => {
            cluster::join(call, &flags.setup.remote, &flags.site)
        }
        Command::Cluster(Cluster::Client(command)) => command.run(call),
        Command::Cluster(Cluster::AdminToken(_)) => needs_node("cluster admin-token"),
        Command::Cluster(Cluster::Restore(_)) => needs_node("cluster restore"),
        Command::Import(Import::Client(source)) => source.run(call),
        Command::Import(Import::Serf(_)) => needs_node("import serf"),
        Command::Bench(_) => needs_node("bench"),
        Command::Config(_) => needs_node("config"),
        Command::Dev(_) => needs_node("dev"),
        Command::Doctor(_) => needs_node("doctor"),
        Command::Inspect(_) => needs_node("inspect"),
        Command::MesosGateway(_) => needs_node("mesos-gateway"),
        Command::Node(_) => needs_node("node"),
        Command::Reset(_) => needs_node("reset"),
        Command::Restore(_) => needs_node("restore"),
    }?;
    Ok(ExitCode::SUCCESS)
}

fn needs_ssh() -> Result<(), Failure> {
    let why = "this binary is only a client, so this machine cannot be a node";
    let hint = "pass --ssh HOST, or run it on a Linux node";
    Err(Failure::new(Exit::Usage, why, hint))
}
