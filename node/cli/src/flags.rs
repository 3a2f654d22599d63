//! The command line: every command and flag, with its default. What a command does is elsewhere.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, Subcommand};
use shoal_client::secrets::SecretName;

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
    /// Put a secret into an environment variable; may be given more than once.
    #[arg(long, value_name = "NAME=SECRET", value_parser = placed_secret)]
    pub secret_env: Vec<(String, SecretName)>,
    /// Mount a secret as an in-memory file; may be given more than once.
    #[arg(long, value_name = "PATH=SECRET", value_parser = placed_secret)]
    pub secret_file: Vec<(String, SecretName)>,
    /// How many tasks to run.
    #[arg(long, value_name = "N", default_value = "1", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub count: u32,
    /// Run in the files of this container image, named as `docker run` takes it; CMD comes to its entrypoint, too.
    #[arg(long, value_name = "NAME")]
    pub image: Option<String>,
    /// Run as this user of the agent's host; by default the agent's `default_user`.
    #[arg(long, value_name = "USER[:GROUP]", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub user: Option<String>,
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

fn placed_secret(text: &str) -> Result<(String, SecretName), String> {
    let pair = text.rsplit_once('=').filter(|(place, _)| !place.is_empty());
    let (place, name) = pair.ok_or("expected a variable or a path, '=' and a secret name")?;
    let name = name.parse::<SecretName>();
    Ok((place.to_owned(), name.map_err(|error| error.to_string())?))
}

pub fn seconds(text: &str) -> Result<Duration, String> {
    let number: f64 = text
        .parse()
        .map_err(|_| format!("'{text}' is not a number of seconds"))?;
    Duration::try_from_secs_f64(number).map_err(|_| format!("'{text}' is out of range"))
}

/// A time that is over: `90`, `90s`, `10m`, `2h` or `1d`.
///
/// # Errors
/// What is wrong with it.
pub fn ago(text: &str) -> Result<Duration, String> {
    const UNITS: [(char, u32); 4] = [('s', 1), ('m', 60), ('h', 3600), ('d', 86_400)];
    let unit = UNITS
        .iter()
        .find_map(|(name, unit)| Some((text.strip_suffix(*name)?, *unit)));
    let (number, unit) = unit.unwrap_or((text, 1));
    let time = seconds(number).map(|time| time.checked_mul(unit));
    match time {
        Ok(Some(time)) => Ok(time),
        Ok(None) | Err(_) => Err(format!("'{text}' is no time such as 90s, 10m, 2h or 1d")),
    }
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
        for bad in ["", "m", "-1s", "1w", "1 h", "1e300d"] {
            assert!(read(bad).is_err(), "{bad}");
        }
    }
}
