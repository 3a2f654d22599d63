//! What answers a request, and what is known of that before it does. What deliberately does not live here: by which
//! path it is found; see `route`.

use shoal_chronos::Dialect;
use shoal_mesos::operator::form::Form;

use super::chaos::ChaosRoute;
use super::chronos::Chronos;
use super::kv::KvRoute;
use super::lanes::LaneRoute;
use super::marathon::Marathon;
use super::orders::StatusRoute;
use super::orders::{AgentVerb, Deployments, JobVerb, MachineVerb, Members, TrashRoute};
use super::rollouts::RolloutRoute;
use super::security::SecurityRoute;
use super::services::{EditorRoute, ServiceVerb};
use super::sites::SiteRoute;

/// Which listener a request came in by.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Door {
    /// The node's own API.
    Node,
    /// The agent's API.
    Agent,
}

/// What answers a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Endpoint {
    /// A page for people, or a part of one.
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
    /// Mesos: a message of a driver, which is how version 0 spoke.
    Driver(Door),
    /// Mesos: a listing of version 0.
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
    /// Mesos: how the node was started.
    Flags,
    /// Mesos: what the machine does.
    System,
    /// Mesos: how much the node logs.
    Logging,
    /// Mesos: metrics by Mesos' names.
    Snapshot,
    /// Mesos: what tasks wrote, of a master.
    Files(Files),
    /// Mesos: an endpoint of an agent.
    Own(Own),
    /// Marathon's API.
    Marathon(Marathon),
    /// Chronos' API, as one of its versions.
    Chronos((Dialect, Chronos)),
    /// Ours: creates or updates a service or a job from its native definition.
    Apply,
    /// Ours: an action on the service with this name.
    Service(ServiceVerb, String),
    /// Ours: definitions as TOML.
    Editor(EditorRoute),
    /// Ours: fault injection.
    Chaos(ChaosRoute),
    /// Ours: the coordination store.
    Kv(KvRoute),
    /// Ours: lanes.
    Lanes(LaneRoute),
    /// Ours: members of the gossip.
    Members(Members),
    /// Ours: the status of sites.
    Sites(SiteRoute),
    /// Ours: definitions for many sites, and their rollouts.
    Rollouts(RolloutRoute),
    /// Ours: the keys of the gossip.
    Keyring(KeyringRoute),
    /// Ours: the leading master.
    Leader,
    /// Ours, answered by masters.
    Ours(Ours),
}

/// What is done with the keys of the gossip.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyringRoute {
    /// Lists them.
    List,
    /// Installs one.
    Install,
    /// Seals with one.
    Use,
    /// Removes one.
    Remove,
}

/// A listing of version 0 of Mesos, of a master.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Listing {
    /// Everything.
    State,
    /// Agents and frameworks, with tasks counted.
    Summary,
    /// Agents.
    Slaves,
    /// Frameworks with their tasks.
    Frameworks,
    /// Tasks, cut.
    Tasks,
    /// Roles.
    Roles,
    /// What a master keeps for its successor.
    Registry,
}

/// What of the maintenance of machines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Maintenance {
    /// When they are away.
    Schedule,
    /// Which are.
    Status,
    /// It begins.
    Down,
    /// It is over.
    Up,
}

/// What people look at in a browser.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Page {
    /// A file of the web console, by its path without the leading slash.
    Console(String),
    /// The OpenAPI document.
    OpenApi,
    /// What to do about each alert.
    Runbooks,
}

/// What an agent answers itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Own {
    /// Everything about it.
    State,
    /// How it was started.
    Flags,
    /// Its metrics by Mesos' names.
    Snapshot,
    /// Its tasks as containers.
    Containers,
    /// What its tasks use.
    Statistics,
    /// Its operator API.
    Operator,
    /// The files of its tasks.
    Files(Files),
    /// The executor API.
    Executor,
}

/// What is done with files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Files {
    /// Lists a folder.
    Browse,
    /// Reads a piece.
    Read,
    /// Sends all of one.
    Download,
    /// Lists which folders there are.
    Debug,
}

/// What answers a request to our own API, on a master.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ours {
    /// The caller's identity and permissions.
    Session,
    /// What the ledger did.
    Events,
    /// Agents.
    Agents,
    /// One agent, by id or name.
    Agent(String),
    /// All agents by site, in a compact form.
    AgentMap,
    /// Order something of an agent.
    AgentOrder(AgentVerb, String),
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
    /// When machines are away.
    Maintenance,
    /// Order something of a machine.
    Maintain(MachineVerb, String),
    /// Frameworks.
    Frameworks,
    /// Remove a framework with its tasks.
    Teardown(String),
    /// What Prometheus can scrape.
    Targets,
    /// The published ports.
    Published,
    /// The configuration for Traefik's HTTP provider.
    Traefik,
    /// Offers.
    Offers,
    /// Tasks.
    Tasks,
    /// One task.
    Task(String),
    /// The life of a task.
    Timeline(String),
    /// What a task wrote.
    TaskLogs(String),
    /// What a folder of a task's sandbox has.
    TaskFiles(String),
    /// A file of a task's sandbox.
    TaskFile(String),
    /// What a task uses.
    TaskUsage(String),
    /// What all tasks use.
    Usage,
    /// Run a command in a task.
    TaskExec(String),
    /// Run a command in a task, over a WebSocket.
    TaskTerminal(String),
    /// Connect to a port of a task.
    TaskPortForward(String),
    /// The service, job or task that a name refers to.
    Resolve,
    /// The names of services and jobs.
    Names,
    /// End a task.
    TaskKill(String),
    /// Jobs.
    Jobs,
    /// The dependencies between jobs.
    JobGraph,
    /// No job begins from here on.
    JobsPause,
    /// All may again.
    JobsResume,
    /// When a job is due, and what became of its runs.
    JobRuns(String),
    /// Order something of a job.
    JobOrder(JobVerb, String),
    /// Create a run.
    Runs,
    /// One run.
    Run(String),
    /// End a run.
    RunKill(String),
    /// Roles.
    Roles,
    /// Give a role a weight.
    RoleWeight(String),
    /// Give a role a quota, or take it away.
    RoleQuota(String),
    /// Deployments of services.
    Deployments(Deployments),
    /// Why a framework gets no offers, a task waits, or a service is not as it should be.
    Why(String),
    /// Services and jobs in the native format: all of them, or those of one name.
    Specs(Option<String>),
    /// Health and placement of services and jobs.
    Status(StatusRoute),
    /// The trash of volumes.
    Trash(TrashRoute),
    /// The quorum.
    Quorum,
    /// Take a master out.
    QuorumRemove,
    /// Hand leadership over.
    QuorumTransfer,
    /// Give a spare a vote.
    QuorumPromote,
    /// The format level, and the version of each node.
    Upgrade,
    /// Raise the format level.
    UpgradeFinalize,
    /// The whole ledger as a file.
    Backup,
}

impl Endpoint {
    /// All labels, for the metrics.
    pub const LABELS: &'static [&'static str] = &[
        "page",
        "health",
        "metrics",
        "version",
        "redirect",
        "scheduler",
        "listing",
        "operator",
        "executor",
        "weights",
        "quota",
        "reservations",
        "maintenance",
        "marathon",
        "targets",
        "published",
        "traefik",
        "chronos",
        "lanes",
        "chaos",
        "kv",
        "apply",
        "flags",
        "system",
        "logging",
        "snapshot",
        "files",
        "members",
        "sites",
        "keyring",
        "leader",
        "events",
        "agents",
        "migrations",
        "frameworks",
        "teardown",
        "offers",
        "tasks",
        "timeline",
        "logs",
        "usage",
        "exec",
        "kill",
        "runs",
        "jobs",
        "specs",
        "roles",
        "deployments",
        "why",
        "status",
        "trash",
        "quorum",
        "backup",
        "upgrade",
        "cluster",
        "tokens",
        "secrets",
        "audit",
        "none",
    ];

    /// Its label in the metrics.
    pub fn label(&self) -> &'static str {
        match self {
            Endpoint::Page(_) => "page",
            Endpoint::Health => "health",
            Endpoint::Metrics => "metrics",
            Endpoint::Version => "version",
            Endpoint::Redirect => "redirect",
            Endpoint::Scheduler => "scheduler",
            Endpoint::Driver(_) => "none",
            Endpoint::Listing(_) => "listing",
            Endpoint::Operator => "operator",
            Endpoint::Weights => "weights",
            Endpoint::Quota => "quota",
            Endpoint::Reservations(_) => "reservations",
            Endpoint::Teardown => "teardown",
            Endpoint::Maintenance(_) => "maintenance",
            Endpoint::Flags => "flags",
            Endpoint::Chaos(_) => "chaos",
            Endpoint::Kv(_) => "kv",
            Endpoint::Lanes(_) => "lanes",
            Endpoint::System => "system",
            Endpoint::Logging => "logging",
            Endpoint::Snapshot => "snapshot",
            Endpoint::Files(_) => "files",
            Endpoint::Own(own) => match own {
                Own::State | Own::Containers | Own::Statistics => "listing",
                Own::Flags => "flags",
                Own::Snapshot => "snapshot",
                Own::Operator => "operator",
                Own::Executor => "executor",
                Own::Files(_) => "files",
            },
            Endpoint::Members(_) => "members",
            Endpoint::Sites(_) => "sites",
            Endpoint::Keyring(_) => "keyring",
            Endpoint::Rollouts(_) | Endpoint::Service(..) => "deployments",
            Endpoint::Editor(_) => "specs",
            Endpoint::Marathon(_) => "marathon",
            Endpoint::Chronos(_) => "chronos",
            Endpoint::Apply => "apply",
            Endpoint::Leader => "leader",
            Endpoint::Ours(ours) => ours.label(),
        }
    }
}

impl Endpoint {
    /// Whether the agents of a site answer it without a master, on both of their ports.
    pub fn is_served_by_site(&self) -> bool {
        matches!(
            self,
            Endpoint::Sites(SiteRoute::Own)
                | Endpoint::Ours(Ours::Resolve | Ours::TaskLogs(_) | Ours::TaskExec(_))
        )
    }

    /// The methods that it takes; one that takes GET takes HEAD, too.
    pub fn methods(&self) -> &'static [&'static str] {
        match self {
            Endpoint::Page(_)
            | Endpoint::Health
            | Endpoint::Metrics
            | Endpoint::Version
            | Endpoint::Redirect
            | Endpoint::Listing(_)
            | Endpoint::Editor(EditorRoute::Export(_))
            | Endpoint::Sites(_)
            | Endpoint::Flags
            | Endpoint::System
            | Endpoint::Snapshot
            | Endpoint::Logging
            | Endpoint::Files(_)
            | Endpoint::Maintenance(Maintenance::Status)
            | Endpoint::Keyring(KeyringRoute::List)
            | Endpoint::Leader => &["GET"],
            Endpoint::Own(own) => match own {
                Own::State
                | Own::Flags
                | Own::Snapshot
                | Own::Containers
                | Own::Statistics
                | Own::Files(_) => &["GET"],
                Own::Operator | Own::Executor => &["POST"],
            },
            Endpoint::Weights => &["GET", "PUT"],
            Endpoint::Quota => &["GET", "POST", "DELETE"],
            Endpoint::Maintenance(Maintenance::Schedule) => &["GET", "POST"],
            Endpoint::Scheduler
            | Endpoint::Apply
            | Endpoint::Service(..)
            | Endpoint::Editor(EditorRoute::Plan)
            | Endpoint::Driver(_)
            | Endpoint::Operator
            | Endpoint::Reservations(_)
            | Endpoint::Teardown
            | Endpoint::Maintenance(Maintenance::Down | Maintenance::Up)
            | Endpoint::Keyring(KeyringRoute::Install | KeyringRoute::Use | KeyringRoute::Remove) => {
                &["POST"]
            }
            Endpoint::Chaos(which) => which.methods(),
            Endpoint::Kv(which) => which.methods(),
            Endpoint::Lanes(which) => which.methods(),
            Endpoint::Rollouts(route) if route.changes() => &["POST"],
            Endpoint::Rollouts(_) => &["GET"],
            Endpoint::Marathon(which) => which.methods(),
            Endpoint::Chronos((_, which)) => which.methods(),
            Endpoint::Members(which) if which.changes() => &["POST"],
            Endpoint::Ours(ours) if ours.changes() => &["POST"],
            Endpoint::Members(_) | Endpoint::Ours(_) => &["GET"],
        }
    }
}

impl Ours {
    fn label(&self) -> &'static str {
        match self {
            Ours::Events => "events",
            Ours::Agents | Ours::Agent(_) | Ours::AgentMap | Ours::AgentOrder(..) => "agents",
            Ours::Migrate(_) | Ours::Migrations | Ours::Rebalance => "migrations",
            Ours::Maintenance | Ours::Maintain(..) => "maintenance",
            Ours::Frameworks => "frameworks",
            Ours::Teardown(_) => "teardown",
            Ours::Offers => "offers",
            Ours::Tasks | Ours::Task(_) | Ours::Resolve | Ours::Names => "tasks",
            Ours::Timeline(_) => "timeline",
            Ours::TaskLogs(_) => "logs",
            Ours::TaskFiles(_) | Ours::TaskFile(_) => "files",
            Ours::TaskUsage(_) | Ours::Usage => "usage",
            Ours::TaskExec(_) | Ours::TaskTerminal(_) | Ours::TaskPortForward(_) => "exec",
            Ours::TaskKill(_) | Ours::RunKill(_) => "kill",
            Ours::Runs | Ours::Run(_) => "runs",
            Ours::Jobs
            | Ours::JobGraph
            | Ours::JobsPause
            | Ours::JobsResume
            | Ours::JobRuns(_)
            | Ours::JobOrder(..) => "jobs",
            Ours::AgentMetrics(_) => "metrics",
            Ours::Targets => "targets",
            Ours::Published => "published",
            Ours::Traefik => "traefik",
            Ours::Roles | Ours::RoleWeight(_) | Ours::RoleQuota(_) => "roles",
            Ours::Deployments(_) => "deployments",
            Ours::Why(_) => "why",
            Ours::Status(_) | Ours::Session => "status",
            Ours::Trash(_) => "trash",
            Ours::Security(route) => route.label(),
            Ours::Specs(_) => "specs",
            Ours::Backup => "backup",
            Ours::Upgrade | Ours::UpgradeFinalize => "upgrade",
            Ours::Quorum | Ours::QuorumRemove | Ours::QuorumTransfer | Ours::QuorumPromote => {
                "quorum"
            }
        }
    }

    /// Whether it changes something: such a request is a POST, any other a GET.
    pub fn changes(&self) -> bool {
        match self {
            Ours::Deployments(which) => which.changes(),
            Ours::Status(route) => *route == StatusRoute::Plan,
            Ours::Security(route) => route.changes(),
            Ours::Trash(route) => matches!(route, TrashRoute::Restore(_) | TrashRoute::Purge(_)),
            Ours::Runs
            | Ours::RunKill(_)
            | Ours::Teardown(_)
            | Ours::JobsPause
            | Ours::JobsResume
            | Ours::JobOrder(..)
            | Ours::AgentOrder(..)
            | Ours::Migrate(_)
            | Ours::Rebalance
            | Ours::Maintain(..)
            | Ours::TaskKill(_)
            | Ours::TaskExec(_)
            | Ours::TaskPortForward(_)
            | Ours::RoleWeight(_)
            | Ours::RoleQuota(_)
            | Ours::QuorumRemove
            | Ours::QuorumTransfer
            | Ours::UpgradeFinalize
            | Ours::QuorumPromote => true,
            Ours::Events
            | Ours::Agents
            | Ours::Agent(_)
            | Ours::AgentMap
            | Ours::Specs(_)
            | Ours::Migrations
            | Ours::Maintenance
            | Ours::Frameworks
            | Ours::Offers
            | Ours::Tasks
            | Ours::Task(_)
            | Ours::Resolve
            | Ours::Names
            | Ours::Session
            | Ours::Timeline(_)
            | Ours::TaskLogs(_)
            | Ours::TaskFiles(_)
            | Ours::TaskFile(_)
            | Ours::TaskTerminal(_)
            | Ours::TaskUsage(_)
            | Ours::Usage
            | Ours::Run(_)
            | Ours::Jobs
            | Ours::JobGraph
            | Ours::JobRuns(_)
            | Ours::Roles
            | Ours::AgentMetrics(_)
            | Ours::Targets
            | Ours::Published
            | Ours::Traefik
            | Ours::Why(_)
            | Ours::Quorum
            | Ours::Upgrade
            | Ours::Backup => false,
        }
    }
}
