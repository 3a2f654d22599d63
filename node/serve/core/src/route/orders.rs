//! The actions that a path can select: on agents, machines, deployments, members, jobs, volumes and
//! images.

use shoal_builtin::services::Steer;

/// An action on an agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AgentVerb {
    /// Marks it as permanently gone.
    Gone,
    /// Stops placing tasks on it, and kills its tasks.
    Drain,
    /// Stops placing tasks on it.
    Deactivate,
    /// Resumes placing tasks on it.
    Reactivate,
}

/// A maintenance action on a machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MachineVerb {
    /// Schedules maintenance.
    Schedule,
    /// Cancels scheduled maintenance.
    Cancel,
    /// Starts maintenance.
    Down,
    /// Ends maintenance.
    Up,
}

/// What a connection to a host carries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HostSession {
    /// A command.
    Exec,
    /// A command, over a WebSocket.
    Terminal,
    /// A TCP connection.
    PortForward,
}

/// A request about the rollout of reboots.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RebootRoute {
    /// Show the rollout's progress.
    Status,
    /// Start a rollout.
    Start,
    /// Resume the rollout.
    Resume,
    /// Reboot no further machine.
    Cancel,
}

/// A request about deployments.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Deployments {
    /// The status of all deployments.
    List,
    /// The status of one deployment.
    One(String),
    /// The status of services that scale without a deployment.
    Scaling,
    /// The recent requests to a service.
    Traffic(String),
    /// Whether the newest definitions work.
    Rollouts,
    /// The versions of one service.
    History(String),
    /// The stored definition of one service.
    Definition(String),
    /// Pause or resume a deployment.
    Steer(Steer, String),
}

/// A request about members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Members {
    /// Lists all members.
    List,
    /// This node.
    Own,
    /// The stream of membership events.
    Stream,
    /// The estimated round-trip time between two members.
    Distance,
    /// Join the cluster through other members.
    Join,
    /// Make this node leave the cluster and stop.
    Leave,
    /// Remove a failed member from the list.
    Remove,
    /// Change this node's tags.
    Tags,
    /// Broadcast a user event.
    Event,
    /// Broadcast a query, and collect the responses.
    Query,
    /// Probe all members.
    Reachability,
}

/// A request for a diagnosis. None of these changes anything.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StatusRoute {
    /// The cluster's problems, services and jobs.
    Cluster,
    /// The same as counts, with capacity and recent changes.
    Summary,
    /// The service or job with this name.
    One(String),
    /// A page of the services.
    Services,
    /// The row of the service with this name.
    Service(String),
    /// What a Compose project needs before it is applied.
    Project,
    /// Try the placement of the definitions in the body.
    Plan,
}

/// A request about the trash of volumes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TrashRoute {
    /// List the entries.
    List,
    /// Show what removing a service would do to its volumes.
    Preview,
    /// Download an entry.
    Archive(String),
    /// Restore an entry into a volume.
    Restore(String),
    /// Delete an entry permanently.
    Purge(String),
    /// List the named volumes.
    ListNamed,
    /// Move a named volume to the trash.
    RemoveNamed(String),
}

/// An action on a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobVerb {
    /// Runs it now, regardless of its schedule.
    Run,
    /// Runs it for scheduled times in the past.
    Backfill,
    /// Repeats a run.
    Rerun,
    /// Enables its schedule.
    Enable,
    /// Disables its schedule, and keeps the job.
    Disable,
    /// Kills its unfinished runs.
    Kill,
    /// Removes it, and kills its runs.
    Remove,
}

/// A request that copies the data of volumes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum VolumeRoute {
    /// List the moves and restores.
    Transfers,
    /// Start a move.
    Move,
    /// Cancel a move or a restore.
    Cancel,
    /// Acknowledge lost writes.
    Acknowledge,
    /// Start a restore from a snapshot or a backup.
    Restore,
    /// List the snapshots and the backups.
    RestorePoints,
    /// List the files at a restore point.
    Contents,
    /// Restore backups into scratch space.
    Rehearse,
    /// Take a snapshot.
    Snapshot,
    /// List the snapshots.
    Snapshots,
    /// Delete a snapshot.
    DeleteSnapshot(String),
    /// Download a volume as a tar archive.
    Export,
    /// Fill a volume from a tar archive.
    Import,
    /// Compare a local directory with its volume.
    Compare,
    /// Write local edits into a volume.
    WriteFiles,
}

/// A request about loaded images.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ImageRoute {
    /// List them.
    List,
    /// Store an archive.
    Load,
    /// Remove one.
    Remove,
}
