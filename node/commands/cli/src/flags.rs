//! The flags and value parsers of the commands that do not define theirs in their own module.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, Subcommand};
use shoal_client::secrets::SecretName;
use shoal_workload::model::Size;

/// `shoal dashboards`.
#[derive(Args, Clone, Debug)]
pub struct DashboardsFlags {
    /// The output directory. It is created if missing, and existing files other than prometheus.yml and alertmanager.yml are replaced.
    #[arg(long, value_name = "DIR")]
    pub dir: PathBuf,
    /// The URL of the runbooks that alerts link to. Every node serves that page.
    #[arg(long, value_name = "URL", default_value = shoal_dashboards::RUNBOOKS)]
    pub runbooks: String,
}

/// `shoal tasks`, which is `shoal ps` too.
#[derive(Args, Clone, Debug)]
pub struct TasksFlags {
    /// Only the tasks of this project, service, job, SERVICE:INDEX, or task id or unique prefix of one.
    pub name: Option<String>,
    /// Include tasks that have ended.
    #[arg(short, long)]
    pub all: bool,
    /// Only the tasks of this framework, by id or name.
    #[arg(long, value_name = "FRAMEWORK")]
    pub framework: Option<String>,
    /// Only the tasks on this agent, by id or name.
    #[arg(long, value_name = "AGENT")]
    pub agent: Option<String>,
    /// Only the tasks in this state, such as running, TASK_FAILED, or waiting (not placed yet).
    /// A terminal state implies --all.
    #[arg(long, value_name = "STATE")]
    pub state: Option<String>,
}

/// `shoal offers`.
#[derive(Args, Clone, Debug)]
pub struct OffersFlags {
    /// Only the offers to this framework, by id or name.
    #[arg(long, value_name = "FRAMEWORK")]
    pub framework: Option<String>,
    /// Only the offers of this agent, by id or name.
    #[arg(long, value_name = "AGENT")]
    pub agent: Option<String>,
}

/// `shoal explain`.
#[derive(Args, Clone, Debug)]
pub struct ExplainFlags {
    /// The task.
    #[command(flatten)]
    pub target: TaskName,
}

/// `shoal why`.
#[derive(Args, Clone, Debug)]
pub struct WhyFlags {
    /// A service, a project, a framework by id or name, or the id of a task that waits.
    #[arg(value_name = "SERVICE|FRAMEWORK|TASK")]
    pub name: String,
}

/// `shoal weights`.
#[derive(Clone, Debug, Subcommand)]
pub enum WeightsCommand {
    /// Set the weight of a role.
    Set {
        /// The role.
        role: String,
        /// Its fair share relative to a role of weight 1, from 0.000001 to 1000000.
        weight: f64,
    },
}

/// `shoal quota`.
#[derive(Clone, Debug, Subcommand)]
pub enum QuotaCommand {
    /// Set or replace the quota of a top-level role.
    Set(QuotaSetFlags),
    /// Remove the quota of a role.
    Remove {
        /// The role.
        role: String,
    },
}

/// `shoal quota set`.
#[derive(Args, Clone, Debug)]
pub struct QuotaSetFlags {
    /// The resources that are guaranteed to the role, such as `cpus:2;mem:512`.
    #[arg(
        long,
        value_name = "AMOUNTS",
        default_value = "",
        hide_default_value = true
    )]
    pub guarantee: String,
    /// The limit for the role and its subroles together. Unlisted resources are unlimited.
    #[arg(
        long,
        value_name = "AMOUNTS",
        default_value = "",
        hide_default_value = true
    )]
    pub limit: String,
    /// Set the quota even if it exceeds the cluster's capacity or the role is already over it.
    #[arg(long)]
    pub force: bool,
    /// The role.
    pub role: String,
}

/// `shoal teardown`.
#[derive(Args, Clone, Debug)]
pub struct TeardownFlags {
    /// Skip the confirmation prompt.
    #[arg(short, long)]
    pub yes: bool,
    /// The framework's id, or its name if that is unique.
    pub framework: String,
}

/// `shoal run`.
#[derive(Args, Clone, Debug)]
pub struct RunFlags {
    /// CPUs per task.
    #[arg(long, value_name = "N", default_value = "0.1")]
    pub cpus: f64,
    /// Memory per task, in MB.
    #[arg(long, value_name = "MB", default_value = "32")]
    pub mem: f64,
    /// The name of the run. Default: the name of the command.
    #[arg(long)]
    pub name: Option<String>,
    /// Set an environment variable; may be given more than once.
    #[arg(long, value_name = "NAME=VALUE", value_parser = environment)]
    pub env: Vec<(String, String)>,
    /// Put a secret into an environment variable; may be given more than once.
    #[arg(long, value_name = "NAME=SECRET", value_parser = placed_secret)]
    pub secret_env: Vec<(String, SecretName)>,
    /// Mount a secret as an in-memory file; may be given more than once.
    #[arg(long, value_name = "PATH=SECRET", value_parser = placed_secret)]
    pub secret_file: Vec<(String, SecretName)>,
    /// How many tasks to run.
    #[arg(long, value_name = "N", default_value = "1", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub count: u32,
    /// Run in this container image. As with `docker run`, CMD is passed to its entrypoint.
    #[arg(long, value_name = "NAME")]
    pub image: Option<String>,
    /// Run as this user of the agent's host; by default the agent's `default_user`.
    #[arg(long, value_name = "USER[:GROUP]", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub user: Option<String>,
    /// Allow services of a higher priority to preempt the tasks; from -1000 to 1000.
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    pub priority: Option<i16>,
    /// Use only agents that satisfy this, such as 'rack == r1' or 'unique hostname'; may be given more than once.
    #[arg(long, value_name = "EXPRESSION", conflicts_with = "lane")]
    pub constraint: Vec<String>,
    /// Use the quota and the reservations of this role.
    #[arg(long, conflicts_with = "lane")]
    pub role: Option<String>,
    /// Print the tasks' ids and do not wait for them.
    #[arg(long)]
    pub detach: bool,
    /// Run in the slots of this lane, which works without masters. The lane sets the resources, user and image.
    #[arg(long, value_name = "NAME", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    #[arg(conflicts_with_all = ["cpus", "mem", "name", "secret_env", "secret_file", "image", "user", "priority", "detach"])]
    pub lane: Option<String>,
    /// With --lane, prefer the agents that ran earlier tasks with this key.
    #[arg(long, value_name = "KEY", requires = "lane")]
    pub key: Option<String>,
    /// With --lane, attempt a task up to N more times if it fails or its result is unknown.
    #[arg(long, value_name = "N", requires = "lane")]
    pub retry: Option<u32>,
    /// With --lane, give up after waiting this long while no task runs. Default: 30.
    #[arg(long, value_name = "SECONDS", requires = "lane", value_parser = seconds)]
    pub wait: Option<Duration>,
    /// Run a one-off command with this service's image, environment, secrets, volumes and private networks.
    #[arg(long, num_args = 1.., value_name = "SERVICE [CMD]")]
    #[arg(conflicts_with_all = ["cpus", "mem", "name", "secret_env", "secret_file", "count", "image", "priority", "constraint", "role", "detach", "lane"])]
    pub rm: Vec<String>,
    /// The command and its arguments; optional with --image or --rm, or if the lane has a command.
    #[arg(required_unless_present_any = ["image", "lane", "rm"], last = true, value_name = "CMD")]
    pub command: Vec<String>,
}

/// The name of a task, or of a service or job that has tasks.
#[derive(Args, Clone, Debug)]
pub struct TaskName {
    /// A service, a job, SERVICE:INDEX, a task id or a unique prefix of one, or FRAMEWORK/TASK.
    #[arg(value_name = "NAME")]
    pub name: String,
    /// The sidecar, or the container of a pod. Default: `main`, or else the first container.
    #[arg(short, long)]
    pub container: Option<String>,
}

/// `shoal logs`.
#[derive(Args, Clone, Debug)]
pub struct LogsFlags {
    /// Keep printing new output. For a service or a job, also follow new instances and runs.
    #[arg(short, long)]
    pub follow: bool,
    /// Print the output of the last instance or run that failed, even if another is running.
    #[arg(short, long, conflicts_with = "follow")]
    pub previous: bool,
    /// Print only the last N lines of each instance's stdout and stderr.
    #[arg(short = 'n', long, value_name = "N")]
    pub tail: Option<u64>,
    /// Print only the output of this last period, such as 90s, 10m, 2h or 1d.
    #[arg(long, value_name = "TIME", value_parser = ago)]
    pub since: Option<Duration>,
    /// Select stdout. Default: both streams for a service or a job, stdout for a task id.
    #[arg(long)]
    pub stdout: bool,
    /// Select stderr. It is printed to standard output.
    #[arg(long)]
    pub stderr: bool,
    /// Print the time of each line, in UTC. It can be a second late, and more for old output.
    #[arg(short, long)]
    pub timestamps: bool,
    /// Order the lines of all instances and services by time.
    #[arg(long)]
    pub sort: bool,
    /// Print each line as a JSON object with time, source, task, stream and message.
    #[arg(long)]
    pub json_lines: bool,
    /// Print the requests that the ingress received for a service. Default: the last 1000.
    #[arg(long, conflicts_with_all = ["previous", "stdout", "stderr", "container"])]
    pub access: bool,
    /// With --access, read only this ingress agent.
    #[arg(long, value_name = "AGENT", requires = "access")]
    pub agent: Option<String>,
    /// The tasks.
    #[command(flatten)]
    pub target: TaskName,
}

/// `shoal kill`.
#[derive(Args, Clone, Debug)]
pub struct KillFlags {
    /// How long to wait between SIGTERM and SIGKILL. Default: the task's kill timeout.
    #[arg(long, value_name = "SECONDS", value_parser = seconds)]
    pub grace: Option<Duration>,
    /// The task's id, or FRAMEWORK/TASK.
    pub task: String,
}

/// `shoal events`.
#[derive(Args, Clone, Debug)]
pub struct EventsFlags {
    /// Keep printing new events, and reconnect if a master fails.
    #[arg(short, long)]
    pub follow: bool,
    /// Where to start: INDEX or INDEX.NUMBER of an event, `oldest`, or `now`; `oldest` by default,
    /// `now` with --follow.
    #[arg(long, value_name = "POSITION")]
    pub from: Option<String>,
    /// Only these comma-separated event types, such as task_status.
    #[arg(long = "type", value_name = "TYPE", value_delimiter = ',')]
    pub kinds: Vec<String>,
    /// Only events about this task: TASK or FRAMEWORK/TASK.
    #[arg(long, value_name = "TASK")]
    pub task: Option<String>,
    /// Only events about this agent, by id or name.
    #[arg(long, value_name = "AGENT")]
    pub agent: Option<String>,
    /// Only events about this framework, its tasks and offers; by id or name.
    #[arg(long, value_name = "FRAMEWORK")]
    pub framework: Option<String>,
}

/// `shoal backup`.
#[derive(Args, Clone, Debug)]
#[command(subcommand_negates_reqs = true)]
pub struct BackupFlags {
    /// The file to create. It must not exist.
    #[arg(required = true)]
    pub file: Option<PathBuf>,
    /// An operation on off-site backups.
    #[command(subcommand)]
    pub command: Option<BackupCommand>,
}

/// The subcommands of `shoal backup`.
#[derive(Clone, Debug, Subcommand)]
pub enum BackupCommand {
    /// Set the off-site target. A bucket needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
    Set {
        /// `s3:https://HOST/BUCKET/PREFIX`, or a directory that all masters share.
        target: String,
        /// The interval [default: unchanged, at first 1h].
        #[arg(long, value_name = "DURATION", value_parser = seconds)]
        every: Option<Duration>,
        /// The backups to keep of each item [default: unchanged, at first 48].
        #[arg(long, value_name = "COUNT")]
        keep: Option<u32>,
        /// Also keep the last backup of this many hours [default: unchanged, at first 0].
        #[arg(long, value_name = "COUNT")]
        keep_hourly: Option<u32>,
        /// Also keep the last backup of this many days [default: unchanged, at first 0].
        #[arg(long, value_name = "COUNT")]
        keep_daily: Option<u32>,
        /// Also keep the last backup of this many weeks [default: unchanged, at first 0].
        #[arg(long, value_name = "COUNT")]
        keep_weekly: Option<u32>,
        /// Also keep the last backup of this many months [default: unchanged, at first 0].
        #[arg(long, value_name = "COUNT")]
        keep_monthly: Option<u32>,
        /// Let the masters read their credentials from the cloud's instance metadata service.
        #[arg(long)]
        instance_role: bool,
    },
    /// Remove the target and its credentials. Its data stays.
    Unset,
    /// Show the latest off-site backup of the ledger, the images and each volume.
    Status,
    /// Take an off-site backup now, and wait for it.
    Run,
    /// Read and check all off-site backups.
    Verify {
        /// First delete damaged data, and take a backup.
        #[arg(long)]
        repair: bool,
    },
    /// Stop writing to the target.
    Pause,
    /// Write to the target and prune it, after a pause or a restore of the cluster.
    Resume,
    /// Restore the images that no agent has and the volumes whose agents are gone, or with --replace a service's current data.
    Restore {
        /// Restore only the volumes of this service, or this named volume.
        name: Option<String>,
        /// Skip this many of the newest backups, and those whose descriptions are damaged.
        #[arg(long, value_name = "COUNT")]
        skip: Option<usize>,
        /// An id from `shoal volumes restore-points`, a time such as 2027-01-04T12:00, or an age such as 24h.
        #[arg(long, value_name = "POINT", conflicts_with = "skip")]
        at: Option<String>,
        /// Replace the current data of NAME. Its services restart, and that data goes to the trash.
        #[arg(long, requires = "name")]
        replace: bool,
        /// With --at or --replace, the instance index, if several instances have volumes.
        #[arg(long, requires = "name")]
        index: Option<u32>,
        /// Restore into scratch space, verify the data, remove it, and record the result.
        #[arg(long, conflicts_with_all = ["replace", "skip", "index"])]
        rehearse: bool,
    },
}

/// `shoal restore`.
#[derive(Args, Clone, Debug)]
pub struct RestoreFlags {
    /// A file written by `shoal backup`.
    pub file: PathBuf,
    /// The destination.
    #[command(flatten)]
    pub data: DataFolder,
    /// The file with the cluster's recovery key, for an encrypted backup from a migration to TLS.
    #[arg(long, value_name = "FILE")]
    pub recovery_key: Option<PathBuf>,
}

/// A node's data directory, with or without the name of its flag.
#[derive(Args, Clone, Debug)]
#[group(required = true, multiple = false)]
pub struct DataFolder {
    /// The node's data directory.
    #[arg(value_name = "DIR")]
    folder: Option<PathBuf>,
    /// The data directory, as a flag.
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
    /// Decode and print these log entries: an inclusive range `A..B`, or one index.
    #[arg(long, value_name = "A..B", value_parser = index_range)]
    pub entries: Option<std::ops::RangeInclusive<u64>>,
    /// The file with the cluster's recovery key. Without it, only the checksums of an encrypted backup are verified.
    #[arg(long, value_name = "FILE")]
    pub recovery_key: Option<PathBuf>,
    /// The directory or file to inspect. Its node may be running.
    pub path: PathBuf,
}

/// `shoal quorum`.
#[derive(Clone, Debug, Subcommand)]
pub enum QuorumCommand {
    /// List the voters and learners.
    List,
    /// Remove a master permanently.
    Remove {
        /// Skip the confirmation prompt.
        #[arg(short, long)]
        yes: bool,
        /// Its Raft id, or its name.
        master: String,
    },
    /// Recover from the permanent loss of a majority. Run it on the stopped master with the longest log.
    /// Entries that only the lost masters had are lost.
    Recover {
        /// The surviving master.
        #[command(flatten)]
        data: DataFolder,
        /// Skip the confirmation prompt.
        #[arg(long)]
        yes_i_lose_data: bool,
    },
    /// Set a stopped node's ledger aside, so that it starts as a new master. Its agent is kept.
    Reset {
        /// The node.
        #[command(flatten)]
        data: DataFolder,
    },
    /// Promote a caught-up spare to an additional voter.
    Promote {
        /// Its Raft id, or its name.
        master: String,
    },
    /// Transfer leadership to another master.
    Transfer {
        /// The new leader's Raft id or name. Default: any caught-up master.
        master: Option<String>,
    },
}

/// `shoal keyring`.
#[derive(Clone, Debug, Subcommand)]
pub enum KeyringCommand {
    /// Generate and print a gossip key. It is not stored.
    Generate,
    /// List key ids, with the number of members that have each key and that encrypt with it.
    List,
    /// Install a key from standard input on all members, for decryption. This also readmits a node that
    /// was offline during a key rotation.
    Install,
    /// Make all members encrypt with a key that is installed on all of them.
    Use {
        /// The id of the key.
        id: String,
    },
    /// Remove a key that no member encrypts with.
    Remove {
        /// The id of the key.
        id: String,
    },
}

pub fn quorum_size(text: &str) -> Result<u8, String> {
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
            .map_err(|_| format!("'{text}' is not an index; expected A..B or one number"))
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

fn placed_secret(text: &str) -> Result<(String, SecretName), String> {
    let pair = text.rsplit_once('=').filter(|(place, _)| !place.is_empty());
    let (place, name) = pair.ok_or("expected a variable or a path, '=' and a secret name")?;
    let name = name.parse::<SecretName>();
    Ok((place.to_owned(), name.map_err(|error| error.to_string())?))
}

/// The value of a `SECONDS` flag, which also takes the units of [`ago`].
pub fn seconds(text: &str) -> Result<Duration, String> {
    ago(text)
}

/// A duration: `90`, `90s`, `10m`, `1h30m`, `1d` or `90secs`.
///
/// # Errors
/// The text is not a duration.
pub fn ago(text: &str) -> Result<Duration, String> {
    const UNITS: [(char, u32); 4] = [('s', 1), ('m', 60), ('h', 3600), ('d', 86_400)];
    let unit = UNITS
        .iter()
        .find_map(|(name, unit)| Some((text.strip_suffix(*name)?, *unit)));
    let (number, unit) = unit.unwrap_or((text, 1));
    let number = number.parse::<f64>().ok();
    let time = number.and_then(|it| Duration::try_from_secs_f64(it).ok()?.checked_mul(unit));
    time.or_else(|| shoal_api::units::duration(text))
        .ok_or_else(|| format!("'{text}' is not a duration such as 90s, 10m, 1h30m or 1d"))
}

/// Parses a size into bytes. `unlimited` is 0, and any size is at least 1.
pub(crate) fn quota(text: &str) -> Result<u64, String> {
    if text == "unlimited" {
        return Ok(0);
    }
    let Size(mebibytes) = serde_json::from_value(text.into()).map_err(|why| why.to_string())?;
    Ok(((mebibytes * f64::from(1 << 20)) as u64).max(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_of_entries_is_read() {
        assert_eq!(index_range("3..9"), Ok(3..=9));
        assert_eq!(index_range("7"), Ok(7..=7));
        for bad in ["", "..", "9..3", "a..b", "1..2..3", "-1..2"] {
            assert!(index_range(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_time_has_a_unit_or_is_in_seconds() {
        let read = |text| ago(text).map(|time| time.as_secs());
        assert_eq!(read("90"), Ok(90));
        assert_eq!(read("1.5m"), Ok(90));
        assert_eq!(read("2h"), Ok(7200));
        assert_eq!(read("1d"), Ok(86_400));
        assert_eq!(read("1h30m"), Ok(5400));
        assert_eq!(read("90secs"), Ok(90));
        assert_eq!(ago("500ms"), Ok(Duration::from_millis(500)));
        for bad in ["", "m", "-1s", "1w", "1h30", "1e300d"] {
            assert!(read(bad).is_err(), "{bad}");
        }
    }
}
