//! The commands that both binaries have, and the dispatch to their modules.

use std::process::ExitCode;

use clap::Subcommand;
use shoal_cli::access::context::ContextCommand;
use shoal_cli::agents::flags::{AgentsFlags, DrainFlags, GoneFlags, UndrainFlags};
use shoal_cli::agents::maintenance::MaintenanceCommand;
use shoal_cli::agents::undrain;
use shoal_cli::flags::{
    BackupFlags, DashboardsFlags, EventsFlags, KeyringCommand, OffersFlags, QuorumCommand,
    QuotaCommand, RunFlags, TasksFlags, TeardownFlags, WeightsCommand, WhyFlags,
};
use shoal_cli::frameworks::flags::{ReserveFlags, VolumesCommand};
use shoal_cli::jobs::JobCommand;
use shoal_cli::members::flags::MembersCommand;
use shoal_cli::services::ServicesCommand;
use shoal_cli::setup::upgrade::UpgradeCommand;
use shoal_cli::storage::secret::SecretCommand;
use shoal_cli::storage::trash::TrashCommand;
use shoal_cli::{
    access::context, access::keyring, agents, agents::maintenance, frameworks,
    frameworks::resources, frameworks::roles, jobs, jobs::run, list, masters::backup,
    masters::quorum, services, setup::dashboards, setup::upgrade, tasks::events,
};
use shoal_host::failure::Failure;

use crate::pages::{self, CompletionsFlags, ManFlags};
use crate::{Invocation, target, version};

/// The commands that need no node.
#[derive(Debug, Subcommand)]
pub enum ClientCommand {
    /// Signing in and out.
    #[command(flatten)]
    Login(shoal_cli::access::login::LoginCommand),
    /// Manage contexts: the addresses, CA and token of each cluster.
    Context {
        /// What to do.
        #[command(subcommand)]
        command: ContextCommand,
    },
    /// Tokens, teams and single sign-on.
    #[command(flatten)]
    Access(crate::access::AccessCommand),
    /// Images, private networks and the ingress.
    #[command(flatten)]
    Hosting(crate::hosting::HostingCommand),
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
    Rebalance(shoal_cli::agents::rebalance::RebalanceFlags),
    /// Mark an agent as permanently gone and give up its tasks.
    Gone(GoneFlags),
    /// Reboot machines, and schedule, start and end maintenance windows.
    Maintenance {
        /// The subcommand.
        #[command(subcommand)]
        command: Option<MaintenanceCommand>,
    },
    /// Services.
    #[command(flatten)]
    Services(ServicesCommand),
    /// Print deployed services and jobs in the native format.
    Get(shoal_cli::spec_files::get::GetFlags),
    /// Definition files.
    #[command(flatten)]
    Files(shoal_cli::spec_files::files::FilesCommand),
    /// List jobs.
    Jobs,
    /// Run, inspect, disable or remove a job.
    Job {
        /// What to do.
        #[command(subcommand)]
        command: JobCommand,
    },
    /// Run a one-off command in the cluster and print its output.
    Run(RunFlags),
    /// Lanes.
    #[command(flatten)]
    Lanes(shoal_cli::jobs::lanes::LanesCommand),
    /// Tasks.
    #[command(flatten)]
    Task(shoal_cli::tasks::TaskCommand),
    /// Explain why a service, job, task or framework is waiting.
    Why(WhyFlags),
    /// Show the cluster's problems, or the health of one service or job.
    Status(shoal_cli::status::StatusFlags),
    /// List edge sites, or show the status of one.
    Site {
        /// What to do.
        #[command(subcommand)]
        command: shoal_cli::agents::site::SiteCommand,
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
    Audit(shoal_cli::access::audit::AuditFlags),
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
    /// Apply, check or finalize an upgrade of the cluster.
    Upgrade {
        /// What to do.
        #[command(subcommand)]
        command: UpgradeCommand,
    },
    /// Print the version, the commit and the supported data formats.
    Version,
    /// Write Grafana dashboards, alert rules, runbooks, a prometheus.yml and an alertmanager.yml.
    Dashboards(DashboardsFlags),
    /// Print a shell completion script.
    Completions(CompletionsFlags),
    /// Write the manual pages, one per command.
    Man(ManFlags),
    /// List frameworks.
    Frameworks,
}

impl ClientCommand {
    /// Runs the command, and returns the exit code.
    ///
    /// # Errors
    /// The command's.
    pub fn run(&self, call: &Invocation) -> Result<ExitCode, Failure> {
        let (target, form, client) = (call.target, call.form, || call.target.client());
        match self {
            Self::Task(command) => return command.run(&client()?, form),
            Self::Chaos { command } => return command.run(&client, form),
            Self::Context { command } => context::run(target, &call.typed, form, command),
            Self::Login(command) => command.run(target, form),
            Self::Dashboards(flags) => dashboards::write(&client()?, flags),
            Self::Members(command) => target::on_member(call, command, |_| None),
            Self::Leader => list::leader(&client()?, form),
            Self::Tasks(flags) => shoal_cli::tasks::list::tasks(&client()?, form, flags),
            Self::Offers(flags) => frameworks::offers(&client()?, form, flags),
            Self::Agents(flags) => agents::agents(&client()?, form, flags),
            Self::Drain(flags) => shoal_cli::agents::drain::run(&client()?, form, flags),
            Self::Cordon(flags) => agents::cordon(&client()?, form, &flags.agent),
            Self::Rebalance(flags) => shoal_cli::agents::rebalance::run(&client()?, form, flags),
            Self::Undrain(flags) | Self::Uncordon(flags) => undrain(&client()?, form, flags),
            Self::Gone(flags) => agents::gone(&client()?, form, flags),
            Self::Maintenance { command } => maintenance::run(&client()?, form, command.as_ref()),
            Self::Services(command) => services::run(&client()?, form, command),
            Self::Get(flags) => shoal_cli::spec_files::get::get(&client()?, form, flags),
            Self::Files(command) => shoal_cli::spec_files::files::run(form, command),
            Self::Jobs => jobs::jobs(&client()?, form),
            Self::Kv { command } => command.run(&client()?, form),
            Self::Lock(flags) => return flags.run(&client()?),
            Self::Job { command } => return jobs::run(&client()?, form, command).map(Into::into),
            Self::Lanes(command) => command.run(&client()?, form),
            Self::Run(flags) => return run::run(&client()?, form, flags).map(ExitCode::from),
            Self::Backup(flags) => backup::run(&client()?, form, flags),
            Self::Upgrade { command } => upgrade::run(&client()?, form, command),
            Self::Version => version::run(form, call.program.commit),
            Self::Quorum { command } => quorum::run(target, form, command),
            Self::Keyring { command } => return keyring::run(target, form, command),
            Self::Roles => roles::roles(&client()?, form),
            Self::Weights { command } => roles::weights(&client()?, form, command.as_ref()),
            Self::Quota { command } => roles::quota(&client()?, form, command.as_ref()),
            Self::Status(flags) => shoal_cli::status::status(&client()?, form, flags),
            Self::Site { command } => shoal_cli::agents::site::run(&client()?, form, command),
            Self::Why(flags) => shoal_cli::why::why(&client()?, form, flags),
            Self::Teardown(flags) => frameworks::teardown(&client()?, form, flags),
            Self::Reserve(flags) => resources::reserve(&client()?, form, flags),
            Self::Unreserve(flags) => resources::unreserve(&client()?, form, flags),
            Self::Volumes { command } => resources::volumes(&client()?, form, command.as_ref()),
            Self::Secret { command } => {
                shoal_cli::storage::secret::run(&client()?, form, command.as_ref())
            }
            Self::Trash { command } => {
                shoal_cli::storage::trash::run(&client()?, form, command.as_ref())
            }
            Self::Hosting(command) => command.run(&client()?, form),
            Self::Access(command) => command.run(&client()?, form),
            Self::Completions(flags) => pages::completions(flags, call.program.help()),
            Self::Man(flags) => pages::man(flags, call.program.help()),
            Self::Audit(flags) => shoal_cli::access::audit::run(&client()?, form, flags),
            Self::Events(flags) => events::events(&client()?, form, flags),
            Self::Frameworks => frameworks::list(&client()?, form),
        }?;
        Ok(ExitCode::SUCCESS)
    }
}
