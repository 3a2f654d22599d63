//! Chronos' paths, of both its versions. Source: facts 2.

use shoal_chronos::Dialect;
use shoal_http::query::decode;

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

/// Paths of all kinds, for tests.
pub const PATTERNS: &[&str] = &[
    "/v1/scheduler/jobs",
    "/v1/scheduler/jobs/search",
    "/v1/scheduler/jobs/summary",
    "/v1/scheduler/job/{job}",
    "/v1/scheduler/job/stat/{job}",
    "/v1/scheduler/job/success/{job}",
    "/v1/scheduler/stats/{figure}",
    "/v1/scheduler/graph/dot",
    "/v1/scheduler/graph/csv",
    "/v1/scheduler/iso8601",
    "/v1/scheduler/dependency",
    "/v1/scheduler/task/kill/{job}",
    "/v1/scheduler/task/all",
    "/v1/scheduler/task/{task}",
    "/v1/scheduler/job/{job}/task/{task}/progress",
    "/v1/scheduler/leader",
    "/leader",
    "/scheduler/jobs",
];

impl Chronos {
    /// Finds what answers a path, which still has its percent signs and no slashes at its ends.
    pub fn of(path: &str) -> Option<(Dialect, Chronos)> {
        // Source: 2, its documentation names this one, too.
        if path == "leader" {
            return Some((Dialect::Three, Chronos::Leader));
        }
        let (dialect, rest) = match path.strip_prefix("v1/scheduler/") {
            Some(rest) => (Dialect::Three, rest),
            None => (Dialect::Two, path.strip_prefix("scheduler/")?),
        };
        let parts: Vec<&str> = rest.split('/').collect();
        let named = |name: &str| decode(name).filter(|name| !name.is_empty());
        let which = match parts[..] {
            ["jobs"] => Chronos::Jobs,
            ["jobs", "search"] => Chronos::Search,
            ["jobs", "summary"] => Chronos::Summary,
            ["job", "stat", job] => Chronos::Statistics(named(job)?),
            ["job", "success", job] => Chronos::Succeed(named(job)?),
            ["job", job] => Chronos::Job(named(job)?),
            ["stats", figure] => Chronos::Figure(named(figure)?),
            ["graph", "dot"] => Chronos::Dot,
            ["graph", "csv"] => Chronos::Csv,
            ["iso8601"] => Chronos::Write,
            ["dependency"] => Chronos::Depend,
            ["task", "kill", job] => Chronos::Kill(named(job)?),
            ["task", "all"] => Chronos::KillAll,
            ["task", task] => Chronos::Finish(named(task)?),
            ["job", job, "task", task, "progress"] => Chronos::Progress(named(job)?, named(task)?),
            ["leader"] => Chronos::Leader,
            _ => return None,
        };
        Some((dialect, which))
    }

    /// The methods that it takes; one that takes GET takes HEAD, too.
    pub fn methods(&self) -> &'static [&'static str] {
        match self {
            Chronos::Jobs
            | Chronos::Search
            | Chronos::Summary
            | Chronos::Statistics(_)
            | Chronos::Figure(_)
            | Chronos::Dot
            | Chronos::Csv
            | Chronos::Leader => &["GET"],
            Chronos::Job(_) => &["GET", "PUT", "DELETE"],
            Chronos::Succeed(_) | Chronos::Finish(_) => &["PUT"],
            Chronos::Progress(..) => &["POST"],
            Chronos::Write | Chronos::Depend => &["POST", "PUT"],
            Chronos::Kill(_) | Chronos::KillAll => &["DELETE"],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_versions_have_their_paths() {
        let job = Chronos::Job("a b".to_owned());
        assert_eq!(
            Chronos::of("scheduler/job/a%20b"),
            Some((Dialect::Two, job.clone()))
        );
        assert_eq!(
            Chronos::of("v1/scheduler/job/a%20b"),
            Some((Dialect::Three, job))
        );
        let progress = Chronos::of("v1/scheduler/job/a/task/ct%3A1%3A0%3Aa%3A1.1/progress");
        let (job, task) = ("a".to_owned(), "ct:1:0:a:1.1".to_owned());
        let expected = Chronos::Progress(job, task);
        assert_eq!(progress, Some((Dialect::Three, expected)));
        let all = Chronos::of("scheduler/task/all");
        assert_eq!(all, Some((Dialect::Two, Chronos::KillAll)));
        for path in [
            "scheduler",
            "scheduler/state",
            "v1/scheduler",
            "v1/jobs",
            "scheduler/job/",
        ] {
            assert_eq!(Chronos::of(path), None, "{path}");
        }
    }
}
