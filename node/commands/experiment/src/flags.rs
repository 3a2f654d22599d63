//! The commands and flags of `shoal chaos`.

use std::path::PathBuf;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, Subcommand};
use serde::de::DeserializeOwned;
use shoal_spec::model::{Duration, Percent, Size};
use shoal_v1::chaos::{FaultAction, FaultDirection, FaultSpec, FaultTarget};

use crate::builtin::BUILTINS;

/// A command of `shoal chaos`.
#[derive(Clone, Debug, Subcommand)]
pub enum ChaosCommand {
    /// Run an experiment; exits with 0 if the steady state held, 1 if not, 6 if a fault was not injected, and 7 if
    /// the steady state did not hold at the start.
    Run(RunFlags),
    /// List the built-in experiments.
    Builtins,
    /// Inject a fault, which ends by itself at its time limit.
    Inject(InjectFlags),
    /// List the active faults.
    List,
    /// End one fault or all, with or without a leader; exits with 1 if a node does not confirm.
    Halt {
        /// The fault [default: all].
        name: Option<String>,
        /// End all faults of the node with this data directory on this machine, without any master.
        #[arg(long, value_name = "DIR", conflicts_with = "name")]
        data: Option<PathBuf>,
    },
    /// List the reports of past experiments, or show one.
    Reports {
        /// The report's id.
        id: Option<u64>,
    },
}

/// `shoal chaos run`.
#[derive(Args, Clone, Debug)]
pub struct RunFlags {
    /// An experiment in TOML, YAML or JSON.
    #[arg(required_unless_present = "builtin", conflicts_with_all = ["builtin", "service", "url", "duration", "max_failed", "no_requests"])]
    pub file: Option<PathBuf>,
    /// A built-in experiment.
    #[arg(long, value_name = "NAME", requires = "service", value_parser = PossibleValuesParser::new(BUILTINS.iter().map(|it| it.name)))]
    pub builtin: Option<String>,
    /// The service that the built-in experiment tests.
    #[arg(long)]
    pub service: Option<String>,
    /// A URL that must also answer throughout the built-in experiment. It replaces the requests to the service's
    /// published ports and routes.
    #[arg(long)]
    pub url: Option<String>,
    /// The share of the requests to a published port or route that may fail, such as 1% [default: any].
    #[arg(long, value_name = "PERCENT", value_parser = share, conflicts_with_all = ["url", "no_requests"])]
    pub max_failed: Option<Percent>,
    /// Send no requests to the service's published ports and routes.
    #[arg(long, conflicts_with = "url")]
    pub no_requests: bool,
    /// How long the fault of the built-in experiment lasts [default: 30s].
    #[arg(long, value_name = "TIME", value_parser = value::<Duration>)]
    pub duration: Option<Duration>,
    /// How long the steady state may take to return in full [default: 2m].
    #[arg(long, value_name = "TIME", value_parser = value::<Duration>)]
    pub recover_within: Option<Duration>,
    /// Select the same targets as an earlier run [default: random].
    #[arg(long, value_name = "N")]
    pub seed: Option<u32>,
    /// Let the faults exceed the blast-radius limit. Needs an admin.
    #[arg(long)]
    pub override_limit: bool,
    /// List what each fault would hit now, and inject nothing.
    #[arg(long, conflicts_with_all = ["json", "junit"])]
    pub dry_run: bool,
    /// Also write the report to this file as JSON.
    #[arg(long, value_name = "FILE")]
    pub json: Option<PathBuf>,
    /// Also write the report to this file as JUnit XML.
    #[arg(long, value_name = "FILE")]
    pub junit: Option<PathBuf>,
}

/// `shoal chaos inject`.
#[derive(Args, Clone, Debug)]
pub struct InjectFlags {
    /// What the fault does; an outage pauses a node and kills its tasks.
    #[arg(value_parser = word(FaultAction::ALL, FaultAction::as_str))]
    pub action: FaultAction,
    /// What it hits.
    #[arg(value_parser = word(FaultTarget::ALL, FaultTarget::as_str))]
    pub target: FaultTarget,
    /// The fault's name [default: the action and a random suffix].
    #[arg(long)]
    pub name: Option<String>,
    /// Only the instances of this service, or the agents or sites that run one.
    #[arg(long)]
    pub service: Option<String>,
    /// Only in this site.
    #[arg(long)]
    pub site: Option<String>,
    /// Only on agents with this attribute.
    #[arg(long, value_name = "NAME:VALUE")]
    pub attribute: Option<String>,
    /// Only on these nodes.
    #[arg(long = "node", value_name = "NAME", value_delimiter = ',')]
    pub nodes: Vec<String>,
    /// Group agents by this attribute, such as rack, and hit whole groups.
    #[arg(long, value_name = "NAME")]
    pub group_by: Option<String>,
    /// How many targets or groups to hit [default: 1, or all with --node].
    #[arg(long, value_name = "N", conflicts_with = "percent")]
    pub count: Option<u32>,
    /// The percentage of the targets or groups to hit, rounded up.
    #[arg(long, value_name = "N")]
    pub percent: Option<u32>,
    /// Select the same targets as a dry run or an earlier fault [default: random].
    #[arg(long, value_name = "N")]
    pub seed: Option<u32>,
    /// The time limit, at most 1h [default: 30s, or 1s for kill].
    #[arg(long, value_name = "TIME", value_parser = value::<Duration>)]
    pub duration: Option<Duration>,
    /// The other side of a network fault: masters, agents, site:NAME or node names [default: all other nodes].
    #[arg(long, value_name = "PEER", value_delimiter = ',')]
    pub peers: Vec<String>,
    /// The packets that partition and loss affect, seen from the targets [default: both].
    #[arg(long, value_parser = word(FaultDirection::ALL, FaultDirection::as_str))]
    pub direction: Option<FaultDirection>,
    /// The percentage of packets that loss drops.
    #[arg(long, value_name = "N")]
    pub loss: Option<u32>,
    /// The latency that delay adds.
    #[arg(long, value_name = "TIME", value_parser = value::<Duration>)]
    pub latency: Option<Duration>,
    /// The busy threads of cpu in each task [default: 1].
    #[arg(long, value_name = "N")]
    pub workers: Option<u32>,
    /// The amount of memory or disk for each task, such as 256MiB.
    #[arg(long, value_parser = value::<Size>)]
    pub size: Option<Size>,
    /// Exceed the blast-radius limit. Needs an admin.
    #[arg(long)]
    pub override_limit: bool,
    /// List what the fault would hit, and inject nothing.
    #[arg(long)]
    pub dry_run: bool,
}

impl InjectFlags {
    pub(crate) fn spec(&self) -> FaultSpec {
        let flags = self.clone();
        FaultSpec {
            action: flags.action,
            target: flags.target,
            service: flags.service,
            site: flags.site,
            attribute: flags.attribute,
            nodes: flags.nodes,
            group_by: flags.group_by,
            count: flags.count,
            percent: flags.percent,
            seed: flags.seed,
            duration: flags.duration,
            peers: flags.peers,
            direction: flags.direction,
            loss: flags.loss,
            latency: flags.latency,
            workers: flags.workers,
            size: flags.size,
            override_limit: flags.override_limit,
        }
    }
}

/// Reads a flag as a file reads the same key.
fn value<T: DeserializeOwned>(text: &str) -> Result<T, String> {
    serde_json::from_value(text.into()).map_err(|error| error.to_string())
}

fn share(text: &str) -> Result<Percent, String> {
    let share = Some(value::<Percent>(text)?).filter(|it| it.0 <= 100.0);
    share.ok_or_else(|| "the maximum is 100%".to_owned())
}

fn word<T>(all: &[T], name: fn(T) -> &'static str) -> impl TypedValueParser<Value = T> + use<T>
where
    T: Copy + DeserializeOwned + Send + Sync + 'static,
{
    PossibleValuesParser::new(all.iter().copied().map(name)).try_map(|text| value::<T>(&text))
}
