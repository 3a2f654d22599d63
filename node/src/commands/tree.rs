//! The command tree: the global flags and the list of commands.

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand};
use shoal_bench::flags::BenchFlags;
use shoal_cli::agents_flags::{AgentsFlags, DrainFlags, GoneFlags, UndrainFlags};
use shoal_cli::context::ContextCommand;
use shoal_cli::flags::{
    BackupFlags, DashboardsFlags, EventsFlags, InspectFlags, KeyringCommand, OffersFlags,
    QuorumCommand, QuotaCommand, RestoreFlags, RunFlags, TasksFlags, TeardownFlags, WeightsCommand,
    WhyFlags,
};
use shoal_cli::import::ImportCommand;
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
    /// The API of a master: HOST:PORT, or https://HOST:PORT for TLS. Separate several with commas. Overrides the addresses of a context. unix:DIR selects the site agent with that data directory.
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
    /// Authenticate with the principal and secret in this Mesos credential file.
    #[arg(
        long,
        global = true,
        env = "SHOAL_CREDENTIAL",
        value_name = "FILE",
        hide_env_values = true
    )]
    pub credential: Option<String>,
    /// The output format. `--json` is short for `-o json`.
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
    /// Signing in and out.
    #[command(flatten)]
    Login(shoal_cli::login::LoginCommand),
    /// Manage contexts: the addresses, CA and token of each cluster.
    Context {
        /// What to do.
        #[command(subcommand)]
        command: ContextCommand,
    },
    /// Tokens, teams and single sign-on.
    #[command(flatten)]
    Access(super::access::AccessCommand),
    /// Images, private networks and the ingress.
    #[command(flatten)]
    Hosting(super::hosting::HostingCommand),
    /// Read, write and watch the key-value store.
    Kv {
        /// What to do.
        #[command(subcommand)]
        command: shoal_cli::kv::KvCommand,
    },
    /// Run a command while holding a cluster-wide lock.
    Lock(shoal_cli::kv::LockFlags),
    /// Inject faults, and run chaos experiments.
    Chaos {
        /// What to do.
        #[command(subcommand)]
        command: Box<shoal_experiment::ChaosCommand>,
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
    /// Members of the gossip.
    #[command(flatten)]
    Members(MembersCommand),
    /// Show the leading master.
    Leader,
    /// List tasks.
    #[command(visible_alias = "ps")]
    Tasks(TasksFlags),
    /// List outstanding resource offers.
    Offers(OffersFlags),
    /// List agents.
    #[command(visible_alias = "nodes")]
    Agents(AgentsFlags),
    /// Migrate the services off an agent, then stop its other tasks.
    Drain(DrainFlags),
    /// Cancel a drain and resume scheduling on the agent.
    Undrain(UndrainFlags),
    /// Stop scheduling on an agent; its tasks keep running.
    Cordon(UndrainFlags),
    /// Resume scheduling on an agent; the same as `undrain`.
    Uncordon(UndrainFlags),
    /// Spread the instances of services evenly over the agents.
    Rebalance(shoal_cli::rebalance::RebalanceFlags),
    /// Mark an agent as permanently gone and give up its tasks.
    Gone(GoneFlags),
    /// Schedule, start and end maintenance windows.
    Maintenance {
        /// The subcommand.
        #[command(subcommand)]
        command: Option<MaintenanceCommand>,
    },
    /// Services.
    #[command(flatten)]
    Services(ServicesCommand),
    /// Print deployed services and jobs in the native format.
    Get(shoal_cli::get::GetFlags),
    /// Definition files.
    #[command(flatten)]
    Files(shoal_cli::files::FilesCommand),
    /// List jobs.
    Jobs,
    /// Run, inspect, disable or remove a job.
    Job {
        /// What to do.
        #[command(subcommand)]
        command: JobCommand,
    },
    /// Import workloads from Compose, Marathon, Chronos or Aurora, ZooKeeper data, or Serf settings.
    Import {
        /// The source.
        #[command(subcommand)]
        command: ImportSource,
    },
    /// Mesos frameworks.
    #[command(flatten)]
    Mesos(super::mesos::FrameworksCommand),
    /// Run a one-off command in the cluster and print its output.
    Run(RunFlags),
    /// Lanes.
    #[command(flatten)]
    Lanes(shoal_cli::lanes::LanesCommand),
    /// Tasks.
    #[command(flatten)]
    Task(shoal_cli::task_commands::TaskCommand),
    /// Explain why a service, job, task or framework is waiting.
    Why(WhyFlags),
    /// Show the cluster's problems, or the health of one service or job.
    Status(shoal_cli::status::StatusFlags),
    /// List edge sites, or show the status of one.
    Site {
        /// What to do.
        #[command(subcommand)]
        command: shoal_cli::site::SiteCommand,
    },
    /// List roles with their weights, quotas and allocations.
    Roles,
    /// List or set the weights of roles.
    Weights {
        /// The subcommand.
        #[command(subcommand)]
        command: Option<WeightsCommand>,
    },
    /// List, set or remove the quotas of roles.
    Quota {
        /// The subcommand.
        #[command(subcommand)]
        command: Option<QuotaCommand>,
    },
    /// Remove a framework permanently and kill its tasks.
    Teardown(TeardownFlags),
    /// Reserve free or offered resources of an agent for a role.
    Reserve(ReserveFlags),
    /// Release a dynamic reservation.
    Unreserve(ReserveFlags),
    /// Manage persistent volumes.
    Volumes {
        /// The subcommand.
        #[command(subcommand)]
        command: Option<VolumesCommand>,
    },
    /// Store, read, list and delete the cluster's secrets.
    #[command(visible_alias = "secrets")]
    Secret {
        /// What to do; `list` by default.
        #[command(subcommand)]
        command: Option<SecretCommand>,
    },
    /// List, restore or purge the volumes of removed services.
    Trash {
        /// What to do; `list` by default.
        #[command(subcommand)]
        command: Option<TrashCommand>,
    },
    /// Print or follow cluster events.
    Events(EventsFlags),
    /// Show or verify the audit log.
    Audit(shoal_cli::audit::AuditFlags),
    /// Manage the Raft quorum of masters.
    Quorum {
        /// The subcommand.
        #[command(subcommand)]
        command: QuorumCommand,
    },
    /// Manage the gossip encryption keys.
    Keyring {
        /// The subcommand.
        #[command(subcommand)]
        command: KeyringCommand,
    },
    /// Save the ledger to a file, or manage off-site backups.
    Backup(BackupFlags),
    /// Restore a backup into an empty data directory.
    Restore(RestoreFlags),
    /// Give a stopped or cloned node a new identity; deletes nothing.
    Reset(shoal_cli::flags::DataFolder),
    /// Apply, check or finalize an upgrade of the cluster.
    Upgrade {
        /// What to do.
        #[command(subcommand)]
        command: UpgradeCommand,
    },
    /// Print the version, the commit and the supported data formats.
    Version,
    /// Inspect a data directory, log segment, snapshot or backup.
    Inspect(InspectFlags),
    /// Check, show or document a node's configuration.
    Config {
        /// The subcommand.
        #[command(subcommand)]
        command: ConfigCommand,
    },
    /// Write Grafana dashboards, alert rules, runbooks, a prometheus.yml and an alertmanager.yml.
    Dashboards(DashboardsFlags),
    /// Diagnose this node; takes the flags of `shoal node`.
    Doctor(Box<NodeFlags>),
    /// Print a shell completion script.
    Completions(CompletionsFlags),
    /// Write the manual pages, one per command.
    Man(ManFlags),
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
    /// Services or jobs.
    #[command(flatten)]
    Workloads(ImportCommand),
    /// Print the configuration of a Serf agent as a shoal.toml. It needs no cluster.
    Serf(shoal_setup::import_serf::SerfFlags),
    /// Copy the nodes of a running ZooKeeper ensemble into the key-value store.
    Zookeeper(shoal_cli::kv::ImportFlags),
}

impl ImportSource {
    pub(super) fn run(
        &self,
        client: &shoal_client::client::Client,
        form: OutputForm,
    ) -> Result<(), shoal_host::failure::Failure> {
        match self {
            ImportSource::Workloads(command) => shoal_cli::import::run(client, form, command),
            ImportSource::Serf(flags) => flags.run(form),
            ImportSource::Zookeeper(flags) => flags.run(client, form),
        }
    }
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
