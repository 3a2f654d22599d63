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
    /// `starting`, `healthy`, `unhealthy`, `restarting`, `stopping` or `unreachable`. A standby is `preparing` or
    /// `idle` before a takeover, and `serving` in place of `healthy`.
    pub state: String,
    /// `HOST:PORT` of each of its ports.
    pub addresses: Vec<String>,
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

impl SiteService {
    /// The number of its tasks in a state.
    pub fn count(&self, state: &str) -> usize {
        self.tasks.iter().filter(|task| task.state == state).count()
    }
}
