//! The routes and documents of `shoal site list` and `shoal site status`, shared by the server and the CLI.
//!
//! Times are seconds since 1970. States are strings, so that a newer node can add some.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `GET` on a master returns [`Sites`]. With a slash and a name it returns one [`SiteStatus`].
pub const PATH: &str = "/shoal/v1/sites";
/// `GET` on an agent returns the [`SiteStatus`] of its own site. It needs no master.
pub const OWN_PATH: &str = "/shoal/v1/site";

/// The sites that the caller can see.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "SiteList")]
pub struct Sites {
    /// Ordered by name.
    pub sites: Vec<SiteStatus>,
    /// The number of matching sites, on all pages.
    #[serde(default)]
    pub total: usize,
}

/// One site, as the masters or one of its agents know it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SiteStatus {
    /// Its name.
    pub name: String,
    /// Masters report `connected`, `degraded` (an agent has no session), `dark` (more than half have none) or `empty`.
    /// An agent reports `connected` or `disconnected`, by its own session.
    pub state: String,
    /// The agent that answered. Absent in the response of a master.
    pub seen_by: Option<String>,
    /// Its agents, ordered by name. Empty for a token with a prefix.
    pub members: Vec<SiteMember>,
    /// Its services, oldest first.
    pub services: Vec<SiteService>,
    /// Its jobs.
    pub jobs: Vec<SiteJob>,
    /// The services that the loss of one more agent would leave with too few instances.
    pub uncovered: Vec<Uncovered>,
    /// The ports that do not reach a healthy instance, and the jobs that could not run without the uplink.
    #[serde(default)]
    pub problems: Vec<SiteProblem>,
    /// Whether every service has its healthy instances, and `uncovered` and `problems` are empty. Masters report false for
    /// a dark site.
    #[serde(default)]
    pub covered: bool,
    /// Its floating address, if it has one.
    #[serde(default)]
    pub floating: Option<FloatingAddress>,
    /// Its settings.
    #[serde(default)]
    pub settings: SiteSettings,
}

/// The settings of a site. In a request, a null or absent field stays as it is, and an empty string or 0 unsets it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SiteSettings {
    /// The IPv4 address on the site's LAN that one healthy agent holds.
    pub floating_address: Option<String>,
    /// Whether API tokens may run local actions.
    pub local_tokens: Option<bool>,
    /// The limit on the downloads of all its agents together.
    pub bandwidth_bytes_per_second: Option<u64>,
    /// When rollouts and upgrades may start, such as `02:00-05:00 Europe/Berlin`.
    pub update_window: Option<String>,
}

/// A floating address and its holder.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FloatingAddress {
    /// The IPv4 address.
    pub address: String,
    /// The name of the agent that holds it, if that is known. Masters know only a connected one.
    pub holder: Option<String>,
    /// Why agents cannot hold it, each as `AGENT: REASON`. An agent reports only its own.
    pub problems: Vec<String>,
}

impl std::fmt::Display for FloatingAddress {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.holder {
            Some(holder) => write!(f, "{} on {holder}", self.address),
            None => write!(f, "{}, no known holder", self.address),
        }
    }
}

/// One agent of a site.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SiteMember {
    /// The node's name.
    pub name: String,
    /// `HOST:PORT` of its agent API, within the site.
    pub address: String,
    /// Masters report `connected` or `disconnected`. An agent reports `up`, `restarting`, `silent` or `down`.
    pub state: String,
    /// How long ago the answering agent last heard from it. Absent while it is up.
    pub silent_seconds: Option<f64>,
}

/// One service of a site.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SiteService {
    /// The service id.
    pub service: String,
    /// The wanted number of instances.
    pub instances: u32,
    /// The wanted number of standbys.
    pub standby: u32,
    /// How long an agent must be silent before a standby replaces its instances.
    pub takeover_after_seconds: f64,
    /// The ports that the site's agents publish for it.
    pub published: Vec<u16>,
    /// Its instances, then its standbys.
    pub tasks: Vec<SiteTask>,
    /// Present while a local suspension or rollback is in force. `instances` is 0 during a suspension.
    #[serde(default, rename = "override")]
    pub overridden: Option<SiteOverride>,
    /// The writes that its volumes have lost, until an operator acknowledges them.
    #[serde(default)]
    pub lost_writes: Vec<crate::volumes::LostWrites>,
}

/// What an operator has decided about a service inside its site.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SiteOverride {
    /// `suspended`, `rolled back`, or `rolled back and suspended`.
    pub state: String,
    /// The operator.
    pub by: String,
    /// When it was decided.
    pub at: f64,
}

/// An instance or a standby.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SiteTask {
    /// The task id.
    pub id: String,
    /// The agent's name.
    pub agent: String,
    /// Whether it is a standby.
    pub standby: bool,
    /// `starting`, `healthy`, `unhealthy`, `restarting`, `failing`, `stopping` or `unreachable`. A standby is
    /// `preparing` or `idle` before a takeover, and `serving` in place of `healthy`. A local override makes an instance `suspended`.
    pub state: String,
    /// `HOST:PORT` of each of its ports.
    pub addresses: Vec<String>,
    /// Why it waits for the lease of an exclusive service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease_wait: Option<String>,
}

/// One job of a site.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SiteJob {
    /// The job name.
    pub job: String,
    /// The agents that can run it. The first one usually does.
    pub agents: Vec<String>,
    /// When the newest known run was due.
    pub last_due: Option<f64>,
}

/// What the loss of one agent would do to one service while no master is reachable.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Uncovered {
    /// The agent's name.
    pub agent: String,
    /// The service id.
    pub service: String,
    /// How many instances the service would lack after all takeovers.
    pub missing: u32,
    /// Whether a standby would remain, but fewer than half of the agents, so that it could not start.
    pub lacks_agents: bool,
}

/// A problem of a published port, an ingress route or a job.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SiteProblem {
    /// The service id or the job name.
    pub workload: String,
    /// `not_published`, `one_publisher`, `not_listening`, `no_instance`, `instance_unreachable`, `job_preparing`,
    /// `job_unprepared`, `job_blocked` or `too_many_agents`.
    pub cause: String,
    /// The agents that it concerns.
    pub agents: Vec<String>,
    /// A description.
    pub message: String,
}

impl SiteService {
    /// The number of its tasks in a state.
    pub fn count(&self, state: &str) -> usize {
        self.tasks.iter().filter(|task| task.state == state).count()
    }
}
