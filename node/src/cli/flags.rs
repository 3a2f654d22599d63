//! The command line: every command and flag, with its default. What a command does is elsewhere.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, Parser, Subcommand, ValueEnum};
use shoal_api::Resources;
use shoal_api::agent::HostPort;

pub use super::agents_flags::{AgentsFlags, DrainFlags, GoneFlags, UndrainFlags};
pub use super::import::ImportCommand;
use super::inside_flags::{EnterFlags, ExecFlags, FsCommand, StatsFlags, TopFlags, ago};
pub use super::jobs::JobCommand;
pub use super::maintenance::MaintenanceCommand;
pub use super::members_flags::MembersCommand;
pub use super::resource_flags::{ReserveFlags, VolumesCommand};
pub use super::services::ServicesCommand;
pub use super::upgrade::UpgradeCommand;
use crate::bench::flags::BenchFlags;
use crate::config::flags::NodeFlags;
use crate::config::isolation::Isolator;
use crate::config::key::ServerUrl;

/// Turn many machines into one.
#[derive(Debug, Parser)]
#[command(
    name = "shoal",
    version,
    propagate_version = true,
    arg_required_else_help = true
)]
pub struct Flags {
    /// The API of a master: HOST:PORT, several by comma, tried in order.
    #[arg(
        long,
        global = true,
        env = "SHOAL_ADDR",
        value_name = "ADDR",
        default_value = "127.0.0.1:5050",
        hide_env_values = true
    )]
    pub addr: String,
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

/// How results are printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum OutputForm {
    /// Columns for people.
    Table,
    /// One JSON document, as the API gave it.
    Json,
}

/// The commands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Run one node of a cluster.
    Node(Box<NodeFlags>),
    /// Run a whole cluster on this machine, for development.
    Dev(DevFlags),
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
    /// Empty an agent: it takes no new work, and its tasks end.
    Drain(DrainFlags),
    /// Let an agent take new work again.
    Undrain(UndrainFlags),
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
    /// Print what the ledger did: tasks, offers, agents, frameworks, masters.
    Events(EventsFlags),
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

/// `shoal dev`.
#[derive(Args, Clone, Debug)]
pub struct DevFlags {
    /// How many masters: 1, 3 or 5.
    #[arg(long, value_name = "N", default_value = "1", value_parser = quorum_size)]
    pub masters: u8,
    /// How many agents.
    #[arg(long, value_name = "N", default_value = "1", value_parser = clap::value_parser!(u8).range(0..=100))]
    pub agents: u8,
    /// Where the first master serves the API; the other ports and addresses follow it.
    #[arg(long, value_name = "ADDR", default_value = "127.0.0.1:5050")]
    pub http: SocketAddr,
    /// Where the nodes keep their data; `.shoal/dev-PORT` by default.
    #[arg(long, value_name = "DIR")]
    pub data: Option<PathBuf>,
    /// Remove the data of an earlier cluster first.
    #[arg(long)]
    pub clean: bool,
    /// Where people are told of jobs, as for `shoal node`.
    #[arg(long, value_name = "FILE")]
    pub notify: Option<PathBuf>,
    /// Where Prometheus is asked by services that scale themselves, as for `shoal node`.
    #[arg(long, value_name = "URL", value_parser = ServerUrl::parse)]
    pub prometheus: Option<ServerUrl>,
    /// What each agent offers; by default they share the machine.
    #[arg(long, value_parser = resources)]
    pub resources: Option<Resources>,
    /// By what the agents hold tasks, as for `shoal node`.
    #[arg(long, value_name = "ISOLATOR", value_delimiter = ',', value_parser = Isolator::parse)]
    pub isolation: Vec<Isolator>,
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

/// `shoal dashboards`.
#[derive(Args, Clone, Debug)]
pub struct DashboardsFlags {
    /// The folder to write into; it is made, and files of an earlier version are replaced.
    #[arg(long, value_name = "DIR")]
    pub dir: PathBuf,
    /// Where the alerts link to; the page is served by every node.
    #[arg(long, value_name = "URL", default_value = shoal_dashboards::RUNBOOKS)]
    pub runbooks: String,
}

/// `shoal tasks`, which is `shoal ps` too.
#[derive(Args, Clone, Debug)]
pub struct TasksFlags {
    /// Ended tasks too.
    #[arg(short, long)]
    pub all: bool,
    /// Only those of this framework, by id or name.
    #[arg(long, value_name = "FRAMEWORK")]
    pub framework: Option<String>,
    /// Only those on this agent, by id or name.
    #[arg(long, value_name = "AGENT")]
    pub agent: Option<String>,
    /// Only those in this state: TASK_RUNNING or running, and so on; WAITING have no agent so far.
    /// With the name of an end, ended tasks.
    #[arg(long, value_name = "STATE")]
    pub state: Option<String>,
}

/// `shoal offers`.
#[derive(Args, Clone, Debug)]
pub struct OffersFlags {
    /// Only those to this framework, by id or name.
    #[arg(long, value_name = "FRAMEWORK")]
    pub framework: Option<String>,
    /// Only those of this agent, by id or name.
    #[arg(long, value_name = "AGENT")]
    pub agent: Option<String>,
}

/// `shoal explain`.
#[derive(Args, Clone, Debug)]
pub struct ExplainFlags {
    /// The task's id, or FRAMEWORK/TASK.
    pub task: String,
}

/// `shoal why`.
#[derive(Args, Clone, Debug)]
pub struct WhyFlags {
    /// A service, a framework by id or name, or the id of a task that waits.
    #[arg(value_name = "SERVICE|FRAMEWORK|TASK")]
    pub name: String,
}

/// `shoal weights`.
#[derive(Clone, Debug, Subcommand)]
pub enum WeightsCommand {
    /// Give a role a weight.
    Set {
        /// The role.
        role: String,
        /// How much more than a role of weight 1 it may have: 0.000001 to 1000000.
        weight: f64,
    },
}

/// `shoal quota`.
#[derive(Clone, Debug, Subcommand)]
pub enum QuotaCommand {
    /// Give a role at the top a quota, which replaces the one that it had.
    Set(QuotaSetFlags),
    /// Take a role's quota away.
    Remove {
        /// The role.
        role: String,
    },
}

/// `shoal quota set`.
#[derive(Args, Clone, Debug)]
pub struct QuotaSetFlags {
    /// What is held back for the role, such as `cpus:2;mem:512`.
    #[arg(
        long,
        value_name = "AMOUNTS",
        default_value = "",
        hide_default_value = true
    )]
    pub guarantee: String,
    /// What the role and all below it must not exceed; what is not named is not limited.
    #[arg(
        long,
        value_name = "AMOUNTS",
        default_value = "",
        hide_default_value = true
    )]
    pub limit: String,
    /// Even if the cluster cannot hold it, or the role exceeds it already.
    #[arg(long)]
    pub force: bool,
    /// The role.
    pub role: String,
}

/// `shoal teardown`.
#[derive(Args, Clone, Debug)]
pub struct TeardownFlags {
    /// Do not ask.
    #[arg(short, long)]
    pub yes: bool,
    /// The framework's id, or its name if no other has it.
    pub framework: String,
}

/// `shoal run`.
#[derive(Args, Clone, Debug)]
pub struct RunFlags {
    /// How much of a processor each task gets.
    #[arg(long, value_name = "N", default_value = "0.1")]
    pub cpus: f64,
    /// How much memory each task gets, in MB.
    #[arg(long, value_name = "MB", default_value = "32")]
    pub mem: f64,
    /// A name for people; the command's own by default.
    #[arg(long)]
    pub name: Option<String>,
    /// A variable of the environment; may be given more than once.
    #[arg(long, value_name = "NAME=VALUE", value_parser = environment)]
    pub env: Vec<(String, String)>,
    /// How many tasks to run.
    #[arg(long, value_name = "N", default_value = "1", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub count: u32,
    /// Run in the files of this container image, named as `docker run` takes it; CMD comes to its entrypoint, too.
    #[arg(long, value_name = "NAME")]
    pub image: Option<String>,
    /// Let services of a higher priority end its tasks where there is no room; from -1000 to 1000.
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    pub priority: Option<i16>,
    /// Print the tasks' ids and do not wait for them.
    #[arg(long)]
    pub detach: bool,
    /// The command and its arguments; an image may have one of its own.
    #[arg(required_unless_present = "image", last = true, value_name = "CMD")]
    pub command: Vec<String>,
}

/// `shoal logs`.
#[derive(Args, Clone, Debug)]
pub struct LogsFlags {
    /// Go on until the task has ended.
    #[arg(short, long)]
    pub follow: bool,
    /// What it wrote to standard error; printed to standard output all the same.
    #[arg(long)]
    pub stderr: bool,
    /// Only what it wrote in the last 90s, 10m, 2h or 1d.
    #[arg(long, value_name = "TIME", value_parser = ago)]
    pub since: Option<Duration>,
    /// The task's id.
    pub task: String,
}

/// `shoal kill`.
#[derive(Args, Clone, Debug)]
pub struct KillFlags {
    /// How long to wait between TERM and KILL; the task's own by default.
    #[arg(long, value_name = "SECONDS", value_parser = seconds)]
    pub grace: Option<Duration>,
    /// The task's id.
    pub task: String,
}

/// `shoal events`.
#[derive(Args, Clone, Debug)]
pub struct EventsFlags {
    /// Go on for ever with what happens; comes back by itself when a master dies.
    #[arg(short, long)]
    pub follow: bool,
    /// Where to begin: INDEX or INDEX.NUMBER of an event, `oldest`, or `now`; `oldest` by default,
    /// `now` with --follow.
    #[arg(long, value_name = "POSITION")]
    pub from: Option<String>,
    /// Only these types, by comma, such as task_status.
    #[arg(long = "type", value_name = "TYPE", value_delimiter = ',')]
    pub kinds: Vec<String>,
    /// Only what is about this task: TASK or FRAMEWORK/TASK.
    #[arg(long, value_name = "TASK")]
    pub task: Option<String>,
    /// Only what is about this agent, by id or name.
    #[arg(long, value_name = "AGENT")]
    pub agent: Option<String>,
    /// Only what is about this framework, its tasks and offers; by id or name.
    #[arg(long, value_name = "FRAMEWORK")]
    pub framework: Option<String>,
}

/// `shoal backup`.
#[derive(Args, Clone, Debug)]
pub struct BackupFlags {
    /// Where to; there must be no such file.
    pub file: PathBuf,
}

/// `shoal restore`.
#[derive(Args, Clone, Debug)]
pub struct RestoreFlags {
    /// What `shoal backup` stored.
    pub file: PathBuf,
    /// Where to.
    #[command(flatten)]
    pub data: DataFolder,
}

/// A node's data directory, with or without the name of its flag.
#[derive(Args, Clone, Debug)]
#[group(required = true, multiple = false)]
pub struct DataFolder {
    /// The node's data directory.
    #[arg(value_name = "DIR")]
    folder: Option<PathBuf>,
    /// The same, named as for `shoal node`.
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
}

impl DataFolder {
    /// The directory.
    pub fn path(&self) -> &Path {
        let path = self.folder.as_deref().or(self.data.as_deref());
        path.expect("one of them is required")
    }
}

/// `shoal inspect`.
#[derive(Args, Clone, Debug)]
pub struct InspectFlags {
    /// Print these entries of the log, decoded: `A..B`, both included, or one index.
    #[arg(long, value_name = "A..B", value_parser = index_range)]
    pub entries: Option<std::ops::RangeInclusive<u64>>,
    /// What to look at; its node may run.
    pub path: PathBuf,
}

/// `shoal quorum`.
#[derive(Clone, Debug, Subcommand)]
pub enum QuorumCommand {
    /// List the voters and learners.
    List,
    /// Remove a master for ever.
    Remove {
        /// Do not ask.
        #[arg(short, long)]
        yes: bool,
        /// Its Raft id, or its name.
        master: String,
    },
    /// On a stopped node, the master whose log reaches furthest: go on from its disk alone, when most masters
    /// are lost for good. What only they had is lost.
    Recover {
        /// Of the master that goes on.
        #[command(flatten)]
        data: DataFolder,
        /// Do not ask.
        #[arg(long)]
        yes_i_lose_data: bool,
    },
    /// On a stopped node: put its ledger aside and make it a new master, with the agent it had.
    Reset {
        /// Of that node.
        #[command(flatten)]
        data: DataFolder,
    },
    /// Give a caught-up spare a vote: one voter more.
    Promote {
        /// Its Raft id, or its name.
        master: String,
    },
    /// Hand leadership over.
    Transfer {
        /// To this Raft id or name; to any caught-up master by default.
        master: Option<String>,
    },
}

/// `shoal keyring`.
#[derive(Clone, Debug, Subcommand)]
pub enum KeyringCommand {
    /// Print a new key, for every node of a cluster; it is stored nowhere.
    Generate,
    /// List the keys of all members by their ids: how many have each, how many seal with it.
    List,
    /// Give all members one more key to open with. The key is read from standard input. A node that was away
    /// while the key changed is let in again once it is given the new one by this.
    Install,
    /// Let all members seal with a key that all of them have.
    Use {
        /// The id of the key.
        id: String,
    },
    /// Let all members forget a key that none of them seals with.
    Remove {
        /// The id of the key.
        id: String,
    },
}

/// `shoal config`.
#[derive(Clone, Debug, Subcommand)]
pub enum ConfigCommand {
    /// Say everything that is wrong with a file.
    Check {
        /// The file; that of `shoal node` by default.
        file: Option<PathBuf>,
        /// The same, named as for `shoal node`.
        #[arg(long, value_name = "FILE", conflicts_with = "file")]
        config: Option<PathBuf>,
    },
    /// Print every value and where it comes from; takes the flags of `shoal node`.
    Show(ShowFlags),
    /// Print the page of all keys.
    Reference,
}

/// `shoal config show`.
#[derive(Args, Clone, Debug)]
pub struct ShowFlags {
    /// The file to read, as by --config.
    #[arg(conflicts_with = "config")]
    file: Option<PathBuf>,
    /// Those of the node.
    #[command(flatten)]
    node: Box<NodeFlags>,
}

impl ShowFlags {
    /// The flags of a node that is told the same.
    pub fn node(&self) -> NodeFlags {
        let mut node = NodeFlags::clone(&self.node);
        node.config = self.file.clone().or(node.config);
        node
    }
}

/// `shoal completions`.
#[derive(Args, Clone, Debug)]
pub struct CompletionsFlags {
    /// Which shell.
    #[arg(value_enum)]
    pub shell: clap_complete::Shell,
}

/// `shoal man`.
#[derive(Args, Clone, Debug)]
pub struct ManFlags {
    /// The folder to write into; it is made, and pages of an earlier version are replaced.
    #[arg(long, value_name = "DIR")]
    pub dir: PathBuf,
}

/// Reads `HOST:PORT`, `1.2.3.4:PORT` or `[v6]:PORT`.
///
/// # Errors
/// A text that says what is wrong.
pub fn parse_host_port(text: &str) -> Result<HostPort, String> {
    let (host, port) = text
        .rsplit_once(':')
        .ok_or_else(|| format!("'{text}' has no port, expected HOST:PORT"))?;
    let port: u16 = port
        .parse()
        .map_err(|_| format!("'{port}' is not a port, expected a number up to 65535"))?;
    let bare = host.strip_prefix('[').and_then(|h| h.strip_suffix(']'));
    let host = match bare {
        Some(inner) => inner,
        None if host.contains(':') => {
            return Err(format!("'{host}' has colons, expected [{host}]:{port}"));
        }
        None => host,
    };
    if host.is_empty() || !host.chars().all(|c| c.is_ascii_graphic()) {
        return Err(format!(
            "'{text}' has no host, expected HOST:PORT with a name or an address in plain letters"
        ));
    }
    Ok(HostPort::new(host, port))
}

fn resources(text: &str) -> Result<Resources, String> {
    Resources::parse(text).map_err(|error| error.to_string())
}

pub(crate) fn quorum_size(text: &str) -> Result<u8, String> {
    match text {
        "1" => Ok(1),
        "3" => Ok(3),
        "5" => Ok(5),
        _ => Err("a quorum has 1, 3 or 5 masters".to_owned()),
    }
}

fn index_range(text: &str) -> Result<std::ops::RangeInclusive<u64>, String> {
    let number = |text: &str| {
        text.parse::<u64>()
            .map_err(|_| format!("'{text}' is no index, expected A..B or one number"))
    };
    let (first, last) = match text.split_once("..") {
        Some((first, last)) => (number(first)?, number(last)?),
        None => (number(text)?, number(text)?),
    };
    if first > last {
        return Err(format!("{first} is after {last}"));
    }
    Ok(first..=last)
}

fn environment(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), value.to_owned())),
        Some(_) | None => Err("expected NAME=VALUE".to_owned()),
    }
}

pub(crate) fn seconds(text: &str) -> Result<Duration, String> {
    let number: f64 = text
        .parse()
        .map_err(|_| format!("'{text}' is not a number of seconds"))?;
    Duration::try_from_secs_f64(number).map_err(|_| format!("'{text}' is out of range"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn the_definition_is_consistent() {
        Flags::command().debug_assert();
    }

    #[test]
    fn host_and_port_are_read_in_all_forms() {
        for (text, host, port) in [
            ("a.b:5", "a.b", 5),
            ("1.2.3.4:65535", "1.2.3.4", 65535),
            ("[::1]:7946", "::1", 7946),
        ] {
            assert_eq!(parse_host_port(text), Ok(HostPort::new(host, port)));
        }
        for bad in ["", "a", ":5", "a:", "a:65536", "::1:5", "a b:5"] {
            assert!(parse_host_port(bad).is_err(), "{bad}");
        }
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
    fn a_range_of_entries_is_read() {
        assert_eq!(index_range("3..9"), Ok(3..=9));
        assert_eq!(index_range("7"), Ok(7..=7));
        for bad in ["", "..", "9..3", "a..b", "1..2..3", "-1..2"] {
            assert!(index_range(bad).is_err(), "{bad}");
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
}
