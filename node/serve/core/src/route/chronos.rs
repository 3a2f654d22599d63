//! The endpoints of Chronos.

/// A Chronos endpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Chronos {
    /// Lists all jobs.
    Jobs,
    /// Searches the jobs.
    Search,
    /// Lists a summary of each job.
    Summary,
    /// Reads, runs or deletes one job.
    Job(String),
    /// The run statistics of a job.
    Statistics(String),
    /// Marks a job as successful.
    Succeed(String),
    /// One statistic for all jobs.
    Figure(String),
    /// The dependency graph, for Graphviz.
    Dot,
    /// The dependency graph, as CSV.
    Csv,
    /// Creates or updates a scheduled job.
    Write,
    /// Creates or updates a dependent job.
    Depend,
    /// Kills the runs of a job.
    Kill(String),
    /// Cancels all queued runs.
    KillAll,
    /// Marks the run with this task id as finished.
    Finish(String),
    /// Reports the progress of a run, by job and task id.
    Progress(String, String),
    /// The current leader.
    Leader,
}
