//! The values that select the handler of a request.

use shoal_chronos::Dialect;
use shoal_mesos::operator::form::Form;

use super::chaos::ChaosRoute;
use super::chronos::Chronos;
use super::kv::KvRoute;
use super::lanes::LaneRoute;
use super::marathon::Marathon;
use super::orders::StatusRoute;
use super::orders::{
    AgentVerb, Deployments, HostSession, ImageRoute, JobVerb, MachineVerb, Members, RebootRoute,
    TrashRoute, VolumeRoute,
};
use super::rollouts::RolloutRoute;
use super::security::SecurityRoute;
use super::services::{EditorRoute, ProjectRoute, ServiceVerb};
use super::sites::SiteRoute;

/// The listener on which a request arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Door {
    /// The node's own API.
    Node,
    /// The agent's API.
    Agent,
}

/// The handler of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Endpoint {
    /// A web page, or one of its assets.
    Page(Page),
    /// Whether the node works.
    Health,
    /// The metrics.
    Metrics,
    /// Mesos: the version.
    Version,
    /// Mesos: where the leader is.
    Redirect,
    /// Mesos: the scheduler API.
    Scheduler,
    /// Mesos: a message from a v0 driver.
    Driver(Door),
    /// Mesos: a v0 listing.
    Listing(Listing),
    /// Mesos: the operator API.
    Operator,
    /// Mesos: the weights of roles.
    Weights,
    /// Mesos: the quotas of roles.
    Quota,
    /// Mesos: a form about reservations or volumes.
    Reservations(Form),
    /// Mesos: a form that removes a framework.
    Teardown,
    /// Mesos: the maintenance of machines.
    Maintenance(Maintenance),
    /// Mesos: the node's startup flags.
    Flags,
    /// Mesos: the host's system statistics.
    System,
    /// Mesos: the node's log level.
    Logging,
    /// Mesos: metrics by Mesos' names.
    Snapshot,
    /// Mesos: the logs of tasks, served by a master.
    Files(Files),
    /// Mesos: an endpoint of an agent.
    Own(Own),
    /// Marathon's API.
    Marathon(Marathon),
    /// Chronos' API, as one of its versions.
    Chronos((Dialect, Chronos)),
    /// Native API: creates or updates a service or a job from its native definition.
    Apply,
    /// Native API: an action on the service with this name.
    Service(ServiceVerb, String),
    /// Native API: operations on projects.
    Projects(ProjectRoute),
    /// Native API: definitions as TOML.
    Editor(EditorRoute),
    /// Native API: fault injection.
    Chaos(ChaosRoute),
    /// Native API: the coordination store.
    Kv(KvRoute),
    /// Native API: lanes.
    Lanes(LaneRoute),
    /// Native API: members of the gossip.
    Members(Members),
    /// Native API: the status of sites.
    Sites(SiteRoute),
    /// Local control at an agent of a site.
    Local(super::sites::LocalRoute),
    /// Downloads for the other agents of a site. The handler authenticates them.
    Sharing,
    /// Snapshots of the volumes of other agents of a site. The handler authenticates them.
    SiteSnapshots,
    /// An order of the leader about the reboot of this master's machine.
    RebootOrder,
    /// A pass of a volume copy, for the agent that has its ticket.
    Copies,
    /// Native API: definitions for many sites, and their rollouts.
    Rollouts(RolloutRoute),
    /// Native API: the keys of the gossip.
    Keyring(KeyringRoute),
    /// Native API: the leading master.
    Leader,
    /// Native API: the endpoints that masters serve.
    Ours(Ours),
}

/// An operation on the gossip keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyringRoute {
    /// Lists them.
    List,
    /// Installs one.
    Install,
    /// Makes one the encryption key.
    Use,
    /// Removes one.
    Remove,
}

/// A Mesos v0 listing on a master.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Listing {
    /// The full state.
    State,
    /// Agents and frameworks, with task counts.
    Summary,
    /// Agents.
    Slaves,
    /// Frameworks with their tasks.
    Frameworks,
    /// One page of tasks.
    Tasks,
    /// Roles.
    Roles,
    /// The Mesos registry: the state that survives a failover.
    Registry,
}

/// A Mesos maintenance endpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Maintenance {
    /// The maintenance schedule.
    Schedule,
    /// The machines that are draining or down.
    Status,
    /// Starts maintenance.
    Down,
    /// Ends maintenance.
    Up,
}

/// A page for a browser.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Page {
    /// A file of the web console, by its path without the leading slash.
    Console(String),
    /// The OpenAPI document.
    OpenApi,
    /// The runbooks of the alerts.
    Runbooks,
}

/// An endpoint that an agent serves itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Own {
    /// Its full state.
    State,
    /// Its startup flags.
    Flags,
    /// Its metrics by Mesos' names.
    Snapshot,
    /// Its tasks as containers.
    Containers,
    /// The resource usage of its tasks.
    Statistics,
    /// Its operator API.
    Operator,
    /// The files of its tasks.
    Files(Files),
    /// The executor API.
    Executor,
}

/// An operation on files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Files {
    /// Lists a directory.
    Browse,
    /// Reads part of a file.
    Read,
    /// Downloads a whole file.
    Download,
    /// Lists the virtual paths.
    Debug,
}

/// An endpoint of the native API on a master.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ours {
    /// The caller's identity and permissions.
    Session,
    /// The ledger's events.
    Events,
    /// Agents.
    Agents,
    /// One agent, by id or name.
    Agent(String),
    /// All agents by site, in a compact form.
    AgentMap,
    /// Change the state of an agent.
    AgentOrder(AgentVerb, String),
    /// End the wait for agents that disconnected together.
    EndWait,
    /// The metrics of an agent, through its tunnel.
    AgentMetrics(String),
    /// Start a migrating drain of an agent.
    Migrate(String),
    /// The progress of drains and rebalances.
    Migrations,
    /// Spread the instances of services evenly.
    Rebalance,
    /// Certificates, tokens, secrets, the audit log and scheduled backups.
    Security(SecurityRoute),
    /// The maintenance schedule.
    Maintenance,
    /// Change the maintenance state of a machine.
    Maintain(MachineVerb, String),
    /// Frameworks.
    Frameworks,
    /// Remove a framework with its tasks.
    Teardown(String),
    /// The scrape targets for Prometheus.
    Targets,
    /// The published ports.
    Published,
    /// The private networks.
    Networks,
    /// Changes their address range.
    NetworkRange,
    /// The configuration for Traefik's HTTP provider.
    Traefik,
    /// Offers.
    Offers,
    /// Tasks.
    Tasks,
    /// One task.
    Task(String),
    /// The history of a task.
    Timeline(String),
    /// The logs of a task.
    TaskLogs(String),
    /// The access log of a service.
    AccessLog(String),
    /// A directory listing of a task's sandbox.
    TaskFiles(String),
    /// A file of a task's sandbox.
    TaskFile(String),
    /// The resource usage of one task, or of all tasks.
    Usage(Option<String>),
    /// The past usage of an agent's host.
    AgentHistory(String),
    /// The past usage of a service.
    ServiceHistory(String),
    /// Run a command in a task.
    TaskExec(String),
    /// Run a command in a task, over a WebSocket.
    TaskTerminal(String),
    /// Connect to a port of a task.
    TaskPortForward(String),
    /// The rollout of reboots.
    Reboots(RebootRoute),
    /// Open a session on the host of an agent.
    OnHost(HostSession, String),
    /// The service, job or task that a name refers to.
    Resolve,
    /// The names of services and jobs.
    Names,
    /// Kill a task.
    TaskKill(String),
    /// Jobs.
    Jobs,
    /// The dependencies between jobs.
    JobGraph,
    /// Pause all jobs, or resume them.
    PauseJobs(shoal_api::job::Switch),
    /// The schedule and the runs of a job.
    JobRuns(String),
    /// Perform an action on a job.
    JobOrder(JobVerb, String),
    /// Create a run.
    Runs,
    /// One run.
    Run(String),
    /// Kill a run.
    RunKill(String),
    /// Roles.
    Roles,
    /// Set the weight of a role.
    RoleWeight(String),
    /// Set or remove the quota of a role.
    RoleQuota(String),
    /// Deployments of services.
    Deployments(Deployments),
    /// Why a framework gets no offers, a task is pending, or a service is not in its desired state.
    Why(String),
    /// What would happen without the machines that these selectors name.
    Loss(String),
    /// Services and jobs in the native format: all of them, or those of one name.
    Specs(Option<String>),
    /// Health and placement of services and jobs.
    Status(StatusRoute),
    /// The trash of volumes.
    Trash(TrashRoute),
    /// Moves, snapshots and archives of volumes.
    Volumes(VolumeRoute),
    /// Loaded images.
    Images(ImageRoute),
    /// The quorum.
    Quorum,
    /// Remove a master from the quorum.
    QuorumRemove,
    /// Transfer the leadership.
    QuorumTransfer,
    /// Promote a spare to a voter.
    QuorumPromote,
    /// The format level, and the version of each node.
    Upgrade,
    /// Raise the format level.
    UpgradeFinalize,
    /// Upload a binary.
    UpgradeUpload,
    /// Roll out uploaded binaries.
    UpgradeApply,
    /// Cancel that rollout.
    UpgradeCancel,
    /// The whole ledger as a file.
    Backup,
}
