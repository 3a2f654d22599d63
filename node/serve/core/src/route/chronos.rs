//! The endpoints of Chronos.

/// What of Chronos answers a path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Chronos {
    /// All jobs.
    Jobs,
    /// Some of them.
    Search,
    /// A line of each.
    Summary,
    /// One job.
    Job(String),
    /// What became of its runs.
    Statistics(String),
    /// It counts as one that succeeded.
    Succeed(String),
    /// A figure of all jobs.
    Figure(String),
    /// Who waits for whom, for Graphviz.
    Dot,
    /// The same, as lines.
    Csv,
    /// Write a job.
    Write,
    /// Write a job that waits for others.
    Depend,
    /// End its runs.
    Kill(String),
    /// No run begins that waits.
    KillAll,
    /// A run is over: its task's id.
    Finish(String),
    /// A run has worked off more: its job, and its task's id.
    Progress(String, String),
    /// Who leads.
    Leader,
}
