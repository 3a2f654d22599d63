//! The command tree: the global flags and the list of commands.

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand};
use shoal_bench::flags::BenchFlags;
use shoal_cli::agents_flags::{AgentsFlags, DrainFlags, GoneFlags, UndrainFlags};
use shoal_cli::context::ContextCommand;
use shoal_cli::flags::{
    BackupFlags, DashboardsFlags, EventsFlags, ExplainFlags, InspectFlags, KeyringCommand,
    KillFlags, LogsFlags, OffersFlags, QuorumCommand, QuotaCommand, RestoreFlags, RunFlags,
    TasksFlags, TeardownFlags, WeightsCommand, WhyFlags,
};
use shoal_cli::import::ImportCommand;
use shoal_cli::inside_flags::{EnterFlags, ExecFlags, FsCommand, StatsFlags, TopFlags};
use shoal_cli::jobs::JobCommand;
use shoal_cli::maintenance::MaintenanceCommand;
use shoal_cli::members_flags::MembersCommand;
use shoal_cli::output::OutputForm;
use shoal_cli::resource_flags::{ReserveFlags, VolumesCommand};
use shoal_cli::secret::SecretCommand;
use shoal_cli::services::ServicesCommand;
use shoal_cli::trash::TrashCommand;
use shoal_cli::upgrade::UpgradeCommand;
use shoal_config::settings::flags::NodeFlags;

use super::cluster::ClusterCommand;
use super::config::ConfigCommand;
use super::pages::{CompletionsFlags, ManFlags};
use crate::dev::flags::DevFlags;

/// Turn many machines into one.
#[derive(Debug, Parser)]
#[command(
    name = "shoal",
    version,
    propagate_version = true,
    arg_required_else_help = true
)]
pub struct Flags {
    /// The API of a master: HOST:PORT, or https://HOST:PORT for TLS. Separate several with commas. Overrides the addresses of a context.
    #[arg(
        long,
        global = true,
        env = "SHOAL_ADDR",
        value_name = "ADDR",
        default_value = shoal_client::target::DEFAULT_ADDRESS,
        hide_env_values = true
    )]
    pub addr: String,
    /// The cluster to use: a name from `shoal context list`, or a file such as admin.toml.
    #[arg(
        long,
        global = true,
        env = "SHOAL_CONTEXT",
        value_name = "NAME|FILE",
        hide_env_values = true
    )]
    pub context: Option<String>,
    /// A file with an API token, or `-` for standard input. Overrides SHOAL_TOKEN and the token of a context.
    #[arg(long, global = true, value_name = "FILE")]
    pub token_file: Option<PathBuf>,
    /// The CA certificates, in PEM, that verify an https:// address of --addr.
    #[arg(
        long,
        global = true,
        env = "SHOAL_CA_FILE",
        value_name = "FILE",
        hide_env_values = true
    )]
    pub ca_file: Option<String>,
    /// As whom to call: a file with a principal and its secret, as Mesos has it.
    #[arg(
        long,
        global = true,
        env = "SHOAL_CREDENTIAL",
        value_name = "FILE",
        hide_env_values = true
    )]
    pub credential: Option<String>,
    /// How to print.
    #[arg(
        short = 'o',
        long = "output",
        global = true,
        value_enum,
        default_value = "table"
    )]
    pub output: OutputForm,
    /// What to do.
    #[command(subcommand)]
    pub command: Command,
}

/// The commands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Run one node of a cluster.
    Node(Box<NodeFlags>),
    /// Create, join and manage a secure cluster.
    Cluster {
        /// What to do.
        #[command(subcommand)]
        command: ClusterCommand,
    },
    /// Manage contexts: the addresses, CA and token of each cluster.
    Context {
        /// What to do.
        #[command(subcommand)]
        command: ContextCommand,
    },
    /// Create, list and revoke the API tokens of a secure cluster.
    Token {
        /// What to do.
        #[command(subcommand)]
        command: shoal_cli::tokens::TokenCommand,
    },
    /// Run a whole cluster on this machine, for development.
    Dev(DevFlags),
    /// Serve the web service of `shoal dev --demo`.
    #[command(hide = true)]
    DemoServer,
    /// Be the parent of an agent's tasks; started by the agent.
    #[command(hide = true)]
    Keeper(KeeperFlags),
    /// Go where a task is; started by the agent.
    #[command(hide = true)]
    Enter(EnterFlags),
    /// Members of the gossip.
    #[command(flatten)]
    Members(MembersCommand),
    /// Show the leading master.
    Leader,
    /// List tasks.
    #[command(visible_alias = "ps")]
    Tasks(TasksFlags),
    /// List the offers that are out.
    Offers(OffersFlags),
    /// List agents.
    Agents(AgentsFlags),
    /// Empty an agent: migrate its service instances, then stop its other tasks.
    Drain(DrainFlags),
    /// Cancel a drain, and let the agent take new work again.
    Undrain(UndrainFlags),
    /// Stop scheduling on an agent; its tasks keep running.
    Cordon(UndrainFlags),
    /// Resume scheduling on an agent; the same as `undrain`.
    Uncordon(UndrainFlags),
    /// Spread the instances of services evenly over the agents.
    Rebalance(shoal_cli::rebalance::RebalanceFlags),
    /// Say that an agent will never come back: its tasks end at once.
    Gone(GoneFlags),
    /// Plan when machines are away, take them down and up.
    Maintenance {
        /// What to do with them.
        #[command(subcommand)]
        command: Option<MaintenanceCommand>,
    },
    /// Services.
    #[command(flatten)]
    Services(ServicesCommand),
    /// List jobs.
    Jobs,
    /// Run a job now or again, see when it is due and what became of it, switch it off, remove it.
    Job {
        /// What to do.
        #[command(subcommand)]
        command: JobCommand,
    },
    /// Take over what another scheduler ran.
    Import {
        /// From which.
        #[command(subcommand)]
        command: ImportCommand,
    },
    /// List frameworks.
    Frameworks,
    /// Run a command somewhere in the cluster, with its output here.
    Run(RunFlags),
    /// Print what a task wrote.
    Logs(LogsFlags),
    /// Run a command in a running task, in its sandbox and under its user.
    Exec(ExecFlags),
    /// Look at the files of a task.
    Fs {
        /// What to do with them.
        #[command(subcommand)]
        command: FsCommand,
    },
    /// Show what a task uses.
    Stats(StatsFlags),
    /// Watch which tasks use most.
    Top(TopFlags),
    /// End a task.
    Kill(KillFlags),
    /// Tell the life of a task: offered, launched, each state and why, who ended it.
    Explain(ExplainFlags),
    /// Say why a service is not as it should be, a framework gets no offers, or a task of `shoal run` waits.
    Why(WhyFlags),
    /// List roles: weights, quotas, and what they have.
    Roles,
    /// List the weights of roles, or give one.
    Weights {
        /// What to do with them.
        #[command(subcommand)]
        command: Option<WeightsCommand>,
    },
    /// List the quotas of roles, or change one.
    Quota {
        /// What to do with them.
        #[command(subcommand)]
        command: Option<QuotaCommand>,
    },
    /// Remove a framework for ever, with all its tasks.
    Teardown(TeardownFlags),
    /// Reserve free or offered resources of an agent for a role.
    Reserve(ReserveFlags),
    /// Undo a dynamic reservation.
    Unreserve(ReserveFlags),
    /// Look after persistent volumes.
    Volumes {
        /// What to do with them.
        #[command(subcommand)]
        command: Option<VolumesCommand>,
    },
    /// Store, read, list and delete the cluster's secrets.
    Secret {
        /// What to do.
        #[command(subcommand)]
        command: SecretCommand,
    },
    /// List, restore or purge the volumes of removed services.
    Trash {
        /// What to do; `list` by default.
        #[command(subcommand)]
        command: Option<TrashCommand>,
    },
    /// Print what the ledger did: tasks, offers, agents, frameworks, masters.
    Events(EventsFlags),
    /// Show or verify the audit log: changes, refusals and sensitive reads.
    Audit(shoal_cli::audit::AuditFlags),
    /// Look after the quorum of masters.
    Quorum {
        /// What to do with it.
        #[command(subcommand)]
        command: QuorumCommand,
    },
    /// Look after the keys that seal the gossip.
    Keyring {
        /// What to do with them.
        #[command(subcommand)]
        command: KeyringCommand,
    },
    /// Store the whole ledger of a running cluster in a file.
    Backup(BackupFlags),
    /// Make a data directory, which must be empty or not there, out of a backup, when the cluster is lost.
    Restore(RestoreFlags),
    /// Make a stopped node's data directory, such as a cloned one, start as a new node; deletes nothing.
    Reset(shoal_cli::flags::DataFolder),
    /// Check or finalize an upgrade of the cluster.
    Upgrade {
        /// What to do.
        #[command(subcommand)]
        command: UpgradeCommand,
    },
    /// Print this binary's version, commit and supported format levels.
    Version,
    /// Look into a data directory, a log segment, a snapshot or a backup; changes nothing.
    Inspect(InspectFlags),
    /// Look at the configuration of a node.
    Config {
        /// What to do with it.
        #[command(subcommand)]
        command: ConfigCommand,
    },
    /// Write dashboards for Grafana, alert rules for Prometheus, and what to do about each alert.
    Dashboards(DashboardsFlags),
    /// Say what is wrong on this node, and what to do; takes the flags of `shoal node`.
    Doctor(Box<NodeFlags>),
    /// Print what makes a shell complete this program's words.
    Completions(CompletionsFlags),
    /// Write the manual pages, one per command.
    Man(ManFlags),
    /// Measure.
    Bench(BenchFlags),
}

/// `shoal keeper`.
#[derive(Args, Clone, Debug)]
pub struct KeeperFlags {
    /// The keeper's folder.
    #[arg(long, value_name = "DIR")]
    pub dir: PathBuf,
    /// End, with all tasks, as soon as standard input is closed.
    #[arg(long)]
    pub lifeline: bool,
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;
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
        let Command::Run(run) = flags.command else {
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
