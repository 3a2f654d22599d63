//! The command tree of the node's binary.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use shoal_bench::flags::BenchFlags;
use shoal_cli::flags::{InspectFlags, RestoreFlags};
use shoal_commands::ClientCommand;
use shoal_commands::import::ClientImport;
use shoal_config::settings::flags::NodeFlags;

use super::cluster::ClusterCommand;
use super::config::ConfigCommand;
use crate::dev::flags::DevFlags;

/// A whole command line.
pub type Flags = shoal_commands::Flags<Command>;

/// The commands. Each visible one needs a placeholder in `shoal_commands::standalone`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// The commands that need no node.
    #[command(flatten)]
    Client(Box<ClientCommand>),
    /// Run one node of a cluster.
    Node(Box<NodeFlags>),
    /// Create, join and manage a secure cluster.
    Cluster {
        /// What to do.
        #[command(subcommand)]
        command: ClusterCommand,
    },
    /// Run a whole cluster on this machine, for development.
    Dev(DevFlags),
    /// Serve the web service of `shoal dev --demo`.
    #[command(hide = true)]
    DemoServer,
    /// Supervise an agent's tasks; started by the agent.
    #[command(hide = true)]
    Keeper(KeeperFlags),
    /// Enter a task's namespaces; started by the agent.
    #[command(hide = true)]
    Enter,
    /// Write the init process of containers to standard output; used to build the container image.
    #[command(hide = true)]
    InitProgram,
    /// Import workloads from Compose, Marathon, Chronos or Aurora, ZooKeeper data, or Serf settings.
    Import {
        /// The source.
        #[command(subcommand)]
        command: ImportSource,
    },
    /// Connect a Mesos scheduler that has no TLS or token to a secure cluster.
    ///
    /// Run it on the scheduler's machine, and give the scheduler its address as the master. The gateway serves the v1
    /// HTTP API and v0 drivers to one user, and calls the masters over TLS with the token of its context.
    MesosGateway(super::mesos::GatewayFlags),
    /// Restore a backup into an empty data directory.
    Restore(RestoreFlags),
    /// Give a stopped or cloned node a new identity; deletes nothing.
    Reset(shoal_cli::flags::DataFolder),
    /// Inspect a data directory, log segment, snapshot or backup.
    Inspect(InspectFlags),
    /// Check, show or document a node's configuration.
    Config {
        /// The subcommand.
        #[command(subcommand)]
        command: ConfigCommand,
    },
    /// Diagnose this node; takes the flags of `shoal node`.
    Doctor(Box<NodeFlags>),
    /// Run benchmarks.
    Bench(BenchFlags),
}

/// `shoal keeper`.
#[derive(Args, Clone, Debug)]
pub struct KeeperFlags {
    /// The keeper's directory.
    #[arg(long, value_name = "DIR")]
    pub dir: PathBuf,
    /// Stop all tasks and exit when standard input is closed.
    #[arg(long)]
    pub lifeline: bool,
}

/// What `shoal import` reads.
#[derive(Debug, Subcommand)]
pub enum ImportSource {
    /// The sources that need no node.
    #[command(flatten)]
    Client(Box<ClientImport>),
    /// Print the configuration of a Serf agent as a shoal.toml. It needs no cluster.
    Serf(shoal_setup::import_serf::SerfFlags),
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::{CommandFactory, Parser as _};
    use std::path::Path;

    #[test]
    fn the_definition_is_consistent() {
        Flags::command().debug_assert();
    }

    #[test]
    fn a_quorum_is_odd_and_small() {
        assert!(Flags::try_parse_from(["shoal", "dev", "--masters", "2"]).is_err());
        assert!(Flags::try_parse_from(["shoal", "dev", "--masters", "3"]).is_ok());
    }

    #[test]
    fn files_and_folders_are_named_with_or_without_a_flag() {
        let parse = |line: &str| Flags::try_parse_from(line.split(' ')).map(|flags| flags.command);
        for line in ["shoal restore f d", "shoal restore f --data d"] {
            let Ok(Command::Restore(flags)) = parse(line) else {
                panic!("{line}");
            };
            assert_eq!(flags.data.path(), Path::new("d"), "{line}");
        }
        for line in ["shoal config show f", "shoal config show --config f"] {
            let Ok(Command::Config {
                command: ConfigCommand::Show(flags),
            }) = parse(line)
            else {
                panic!("{line}");
            };
            assert_eq!(flags.node().config, Some(PathBuf::from("f")), "{line}");
        }
        for line in [
            "shoal quorum recover --data d",
            "shoal quorum reset d",
            "shoal config check --config f",
        ] {
            assert!(parse(line).is_ok(), "{line}");
        }
        for line in [
            "shoal restore f",
            "shoal quorum recover",
            "shoal quorum recover d --data d",
            "shoal config check f --config f",
        ] {
            assert!(parse(line).is_err(), "{line}");
        }
    }

    #[test]
    fn a_command_to_run_keeps_its_own_flags() {
        let flags =
            Flags::try_parse_from(["shoal", "run", "--cpus", "1", "--", "ls", "-o", "x"]).unwrap();
        let Command::Client(command) = flags.command else {
            panic!("not a client's command");
        };
        let ClientCommand::Run(run) = *command else {
            panic!("not a run");
        };
        assert_eq!(run.command, ["ls", "-o", "x"]);
    }

    #[test]
    fn what_is_measured_has_a_name_and_bounds() {
        let parsed = Flags::try_parse_from(["shoal", "bench", "ledger", "--in-flight", "1"]);
        assert!(parsed.is_ok());
        for bad in [
            ["bench", "ledger", "--in-flight", "0"],
            ["bench", "tasks", "--tasks", "0"],
            ["bench", "elections", "--masters", "2"],
            ["bench", "idle", "--duration", "-1"],
        ] {
            let words = ["shoal"].into_iter().chain(bad);
            assert!(Flags::try_parse_from(words).is_err(), "{bad:?}");
        }
    }
}
