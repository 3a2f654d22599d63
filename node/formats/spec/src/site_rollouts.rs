//! The routes that deploy one definition to many sites, and their documents.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use shoal_document::warning::Warning;

use crate::read::MultiSite;

/// `GET` returns [`SiteRollouts`], and with `/NAME` one [`SiteRollout`]. So does `POST` of `/NAME/pause`, `resume`,
/// `rollback` and `remove`. `NAME` is a service, or else a job; with `?kind=job` it is a job.
pub const PATH: &str = "/shoal/v1/site-rollouts";
/// `POST` of an [`ApplySites`] returns [`AppliedSites`].
pub const APPLY_PATH: &str = "/shoal/v1/apply-sites";

/// A definition for many sites to create or update.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ApplySites {
    /// The definition.
    pub wanted: MultiSite,
    /// Whether to accept a selector that removes it from all its sites.
    #[serde(default)]
    pub force: bool,
    /// Whether only to check it, and to report what it would change.
    #[serde(default)]
    pub dry_run: bool,
    /// For a dry run, the services that are removed first. Their ports and host names count as free.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub removed: Vec<String>,
}

/// What a new version of a definition changes. The lists have the names of sites.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AppliedSites {
    /// The version of the definition.
    pub version: u64,
    /// Whether that version already existed.
    pub unchanged: bool,
    /// Sites that get the service or the job.
    pub create: Vec<String>,
    /// Sites where it changes.
    pub update: Vec<String>,
    /// Sites where it stays as it is.
    pub keep: Vec<String>,
    /// Sites that lose it when the rollout completes.
    pub remove: Vec<String>,
    /// The risks of the change, as sentences.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The same as `warnings`, with codes and objects.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub findings: Vec<Warning>,
}

/// All definitions for many sites that the caller can see.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SiteRollouts {
    /// By name.
    pub rollouts: Vec<SiteRollout>,
    /// The number of matching rollouts, on all pages.
    #[serde(default)]
    pub total: usize,
}

/// A definition for many sites, and the rollout of its newest version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SiteRollout {
    /// The newest version.
    pub wanted: MultiSite,
    /// Its number, from 1.
    pub version: u64,
    /// If it is a rollback, the version that it restores.
    pub restores: Option<u64>,
    /// The version that a rollback would restore, if there is one.
    pub rollback_to: Option<u64>,
    /// The state of the rollout.
    pub state: RolloutState,
    /// Its sites, by name.
    pub sites: Vec<SiteProgress>,
    /// The risks of a rollback, if the request has `rollback=true`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rollback_warnings: Vec<String>,
    /// The same as `rollback_warnings`, with codes and objects.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rollback_findings: Vec<Warning>,
}

/// The state of a rollout.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "SiteRolloutState")]
pub enum RolloutState {
    /// Sites are being updated.
    Running,
    /// The canary sites are finished.
    AwaitingPromotion,
    /// An operator paused it.
    Paused,
    /// It is paused, because too many sites failed.
    Halted,
    /// Every connected site was updated, or failed within the budget.
    Complete,
    /// The definition is being removed from its sites.
    Removing,
}

impl RolloutState {
    /// All states.
    pub const ALL: [RolloutState; 6] = [
        Self::Running,
        Self::AwaitingPromotion,
        Self::Paused,
        Self::Halted,
        Self::Complete,
        Self::Removing,
    ];

    /// Its name in JSON and in metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::AwaitingPromotion => "awaiting_promotion",
            Self::Paused => "paused",
            Self::Halted => "halted",
            Self::Complete => "complete",
            Self::Removing => "removing",
        }
    }
}

/// One site of a rollout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SiteProgress {
    /// The site.
    pub site: String,
    /// The id of its service or the name of its job, if the definition has created it.
    pub member: Option<String>,
    /// The last version that was deployed to it successfully.
    pub version: Option<u64>,
    /// Its state.
    pub state: SiteState,
    /// Why it failed.
    pub error: Option<String>,
    /// The id of a deployment that must end before its service can be changed.
    pub locked_by: Option<String>,
    /// Whether it waits for its update window.
    #[serde(default)]
    pub awaits_window: bool,
}

/// The state of one site in a rollout.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "SiteProgressState")]
pub enum SiteState {
    /// It has the newest version.
    Updated,
    /// Its agents are pulling the image.
    Pulling,
    /// Its deployment is in progress.
    Deploying,
    /// Its wave has not started, or another deployment locks its service.
    Waiting,
    /// It is dark or has a local override, and catches up afterwards.
    Pending,
    /// Its pull or its deployment failed.
    Failed,
    /// It is no longer selected.
    Removing,
}

impl SiteState {
    /// All states.
    pub const ALL: [SiteState; 7] = [
        Self::Updated,
        Self::Pulling,
        Self::Deploying,
        Self::Waiting,
        Self::Pending,
        Self::Failed,
        Self::Removing,
    ];

    /// Its name in JSON and in metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Updated => "updated",
            Self::Pulling => "pulling",
            Self::Deploying => "deploying",
            Self::Waiting => "waiting",
            Self::Pending => "pending",
            Self::Failed => "failed",
            Self::Removing => "removing",
        }
    }
}

impl SiteRollout {
    /// Its state once its removal has started.
    #[must_use]
    pub fn removing(mut self) -> SiteRollout {
        self.state = RolloutState::Removing;
        self.sites
            .iter_mut()
            .for_each(|it| it.state = SiteState::Removing);
        self
    }

    /// The number of sites in a state.
    pub fn count(&self, state: SiteState) -> usize {
        self.sites.iter().filter(|site| site.state == state).count()
    }
}

/// The progress, as in `3 of 5 sites updated, 1 pending, 1 failed`.
impl fmt::Display for SiteRollout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let selected = self.sites.len() - self.count(SiteState::Removing);
        write!(
            f,
            "{} of {selected} sites updated",
            self.count(SiteState::Updated)
        )?;
        for state in &SiteState::ALL[1..] {
            match self.count(*state) {
                0 => {}
                count => write!(f, ", {count} {}", state.as_str())?,
            }
        }
        Ok(())
    }
}
