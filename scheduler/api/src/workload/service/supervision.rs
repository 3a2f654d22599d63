//! How an agent supervises the containers of a service: continuous readiness, the image's health check, and sidecars.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::FormatLevel;
use crate::base::feature::Feature;
use crate::workload::container::Settings;
use crate::workload::service::policy::Finished;
use crate::workload::service::{Backoff, ServiceSpec};
use crate::workload::task::check::{Found, Probe};
use crate::workload::task::{Command, Demand, TaskSpec};

/// One rule. Variants are only ever appended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Rule {
    /// The readiness check keeps deciding whether the instance gets traffic.
    Readiness(ContinuousReadiness),
    /// One health check is the image's `HEALTHCHECK`, with these overrides.
    ImageHealth(HealthOverrides),
    /// A sidecar that exits restarts within its task. Every container of the pod has this rule.
    RestartSidecars(Backoff),
    /// Sidecars receive TERM after the main process has exited. Every container of the pod has this rule.
    StopSidecarsLast,
    /// A deployment waits until every instance has exited with 0.
    Oneshot,
    /// Applying the same definition again does not replace the instances that have exited with 0.
    StaysFinished,
    /// Its processes run only under the lease of its site. Every container of the pod has this rule.
    Exclusive,
    /// The service starts as soon as its own dependencies allow, and is removed before them. The dependencies with
    /// these paths need only have started.
    Ordered(Vec<Arc<str>>),
    /// As [`Rule::StaysFinished`], except that applying the same definition replaces those instances.
    StartsOnApply,
    /// A scale-down removes the highest indexes. Only masters read it.
    HighestIndex,
    /// Failures, the backoff and the restart limit count for each index. Only masters read it.
    PerIndex,
    /// An update waits even if no agent could ever start its instances. Only masters read it.
    NoStartCheck,
    /// A system service may have as many unavailable instances as its batch size. Only masters read it.
    WholeBatch,
    /// Its processes run only under a lease of this duration from the masters. Every container of the pod has this rule.
    Lease(Duration),
}

impl Rule {
    /// The lowest level at which masters and agents can decode it.
    pub fn required_level(&self) -> FormatLevel {
        match self {
            Rule::Readiness(_)
            | Rule::ImageHealth(_)
            | Rule::RestartSidecars(_)
            | Rule::StopSidecarsLast
            | Rule::Oneshot
            | Rule::StaysFinished
            | Rule::Exclusive => Feature::Supervision.level(),
            Rule::Ordered(_) => Feature::DependencyOrder.level(),
            Rule::StartsOnApply => Feature::DockerRules.level(),
            Rule::HighestIndex | Rule::PerIndex => Feature::Shards.level(),
            Rule::NoStartCheck => Feature::StartChecks.level(),
            Rule::WholeBatch => Feature::WholeBatches.level(),
            Rule::Lease(_) => Feature::MasterLeases.level(),
        }
    }
}

/// When a ready instance becomes unready.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContinuousReadiness {
    /// The HTTP statuses that mean ready.
    pub statuses: Vec<u16>,
    /// The number of consecutive failures. At least 1.
    pub failures: u32,
}

/// The settings that replace those of an image's `HEALTHCHECK`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HealthOverrides {
    /// The time between two checks.
    pub interval: Option<Duration>,
    /// How long one check may take.
    pub timeout: Option<Duration>,
    /// How long a starting task may fail the check.
    pub grace: Option<Duration>,
    /// The number of consecutive failures that kills the task. With 0 it is never killed.
    pub failures: Option<u32>,
}

/// All rules of one container.
#[derive(Clone, Copy, Debug, Default)]
pub struct Supervision<'a> {
    /// See [`Rule::Readiness`].
    pub readiness: Option<&'a ContinuousReadiness>,
    /// See [`Rule::ImageHealth`].
    pub image_health: HealthOverrides,
    /// See [`Rule::RestartSidecars`].
    pub restart_sidecars: Option<Backoff>,
    /// See [`Rule::StopSidecarsLast`].
    pub stop_sidecars_last: bool,
    /// See [`Rule::Oneshot`].
    pub is_oneshot: bool,
    /// See [`Rule::StaysFinished`].
    pub stays_finished: bool,
    /// Whether it has [`Rule::Exclusive`] or [`Rule::Lease`].
    pub is_exclusive: bool,
    /// See [`Rule::Lease`].
    pub lease: Option<Duration>,
    /// See [`Rule::Ordered`].
    pub ordered: Option<&'a [Arc<str>]>,
    /// See [`Rule::StartsOnApply`].
    pub starts_on_apply: bool,
}

impl Supervision<'_> {
    fn of(demands: &[Demand]) -> Supervision<'_> {
        let mut all = Supervision::default();
        for demand in demands {
            let Demand::Supervision(rule) = demand else {
                continue;
            };
            match &**rule {
                Rule::Readiness(readiness) => all.readiness = Some(readiness),
                Rule::ImageHealth(overrides) => all.image_health = *overrides,
                Rule::RestartSidecars(backoff) => all.restart_sidecars = Some(*backoff),
                Rule::StopSidecarsLast => all.stop_sidecars_last = true,
                Rule::Oneshot => all.is_oneshot = true,
                Rule::StaysFinished => all.stays_finished = true,
                Rule::Exclusive => all.is_exclusive = true,
                Rule::Lease(duration) => (all.is_exclusive, all.lease) = (true, Some(*duration)),
                Rule::Ordered(paths) => all.ordered = Some(paths),
                Rule::StartsOnApply => (all.stays_finished, all.starts_on_apply) = (true, true),
                Rule::HighestIndex | Rule::PerIndex | Rule::NoStartCheck | Rule::WholeBatch => {}
            }
        }
        all
    }

    /// Whether the pod ends with its main process, even if that exits with 0.
    pub fn ends_with_main(&self) -> bool {
        self.restart_sidecars.is_some() || self.stop_sidecars_last
    }
}

impl From<Rule> for Demand {
    fn from(rule: Rule) -> Demand {
        Demand::Supervision(Arc::new(rule))
    }
}

impl ContinuousReadiness {
    /// Whether a result means ready.
    pub fn accepts(&self, found: Found) -> bool {
        matches!(found, Found::Http(Some(status)) if self.statuses.contains(&status))
    }
}

impl Probe {
    /// Whether it stands for the `HEALTHCHECK` of the task's image.
    pub fn is_of_image(&self) -> bool {
        matches!(
            self,
            Probe::Command {
                command: Command::Image { .. },
                ..
            }
        )
    }
}

impl TaskSpec {
    pub fn supervision(&self) -> Supervision<'_> {
        Supervision::of(&self.demands)
    }
}

impl Demand {
    /// Whether it is a rule of the whole service, which no task carries.
    pub fn is_for_masters(&self) -> bool {
        matches!(self, Demand::Supervision(it) if matches!(**it, Rule::HighestIndex | Rule::PerIndex | Rule::NoStartCheck | Rule::WholeBatch))
    }
}

impl ServiceSpec {
    fn has_rule(&self, rule: &Rule) -> bool {
        self.demands
            .iter()
            .any(|it| matches!(it, Demand::Supervision(own) if **own == *rule))
    }

    /// Whether it lacks [`Rule::NoStartCheck`].
    pub fn checks_start(&self) -> bool {
        !self.has_rule(&Rule::NoStartCheck)
    }

    /// Whether it has [`Rule::WholeBatch`].
    pub fn stops_whole_batch(&self) -> bool {
        self.has_rule(&Rule::WholeBatch)
    }

    /// Whether it has [`Rule::PerIndex`].
    pub fn restarts_per_index(&self) -> bool {
        self.has_rule(&Rule::PerIndex)
    }

    /// Whether its indexes count from 0 without gaps, apart from those that have finished.
    pub fn has_dense_indexes(&self) -> bool {
        self.has_rule(&Rule::HighestIndex) || self.tracks_finished()
    }

    /// Whether the ledger records which indexes have finished.
    pub fn tracks_finished(&self) -> bool {
        self.restarts.finished == Finished::Done
            && (self.has_rule(&Rule::HighestIndex) || self.restarts_per_index())
    }

    /// Whether it is a one-shot whose indexes run independently of each other.
    pub fn is_indexed_batch(&self) -> bool {
        self.restarts_per_index() && self.supervision().is_oneshot
    }

    /// Whether it has [`Rule::Exclusive`] or [`Rule::Lease`].
    pub fn is_exclusive(&self) -> bool {
        self.supervision().is_exclusive
    }

    /// The settings of its main container.
    pub fn main_settings(&self) -> Settings<'_> {
        let main = self.containers().first();
        Settings::among(main.map_or(&self.demands, |main| &main.demands))
    }

    /// Whether one of its containers joins the host's PID namespace.
    pub fn needs_host_pid(&self) -> bool {
        let containers = self.containers().iter().map(|it| &it.demands);
        (containers.chain([&self.demands])).any(|it| Settings::among(it).host_pid)
    }

    /// The rules of its main container.
    pub fn supervision(&self) -> Supervision<'_> {
        let main = self.containers().first();
        Supervision::of(main.map_or(&self.demands, |main| &main.demands))
    }
}
