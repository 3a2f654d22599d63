//! The routes of sites.

/// A request for the status or the settings of sites.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SiteRoute {
    /// All sites, from a master.
    List,
    /// One site, from a master.
    One(String),
    /// The site of this node's agent.
    Own,
    /// Clears the override of a service, at a master.
    Clear(String),
    /// Changes the settings of one site.
    Set(String),
}

/// A request that an agent of a site answers without a master.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LocalRoute {
    /// Acts on a service.
    Act(shoal_api::overrides::Action, String),
    /// Whether the latest action on a service is complete.
    Progress(String),
    /// Starts a run of a job.
    RunJob(String),
    /// The run with this task id.
    Run(String),
    /// The site's volumes and snapshots.
    Volumes,
    /// The data of a snapshot, for the agent that restores it.
    SnapshotData(String),
    /// Returns volumes to a snapshot.
    Restore,
    /// The past usage of a member's host.
    AgentHistory,
    /// The past usage of a service.
    ServiceHistory(String),
    /// This node's audit log.
    Audit,
}
