//! Decides how long a service keeps running for its dependents during a shutdown.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use shoal_api::Instant;
use shoal_api::dependencies::Dependencies;

use crate::checkpoint::StoredTask;
use crate::limits::{MACHINE_SHUTDOWN, SHUTDOWN_HEAD_START, SHUTDOWN_SLACK};

/// The services that wait for their dependents. Each wait has a deadline, so even a cycle ends.
#[derive(Debug, Default)]
pub(crate) struct StopOrder {
    waiting: BTreeMap<String, Instant>,
}

impl StopOrder {
    /// `stop_times` has the longest graceful stop of each service with a process.
    ///
    /// A wait ends when the dependents are overdue, or when the rest of [`MACHINE_SHUTDOWN`] is needed to stop the
    /// service and its own dependencies.
    pub fn new(
        now: Instant,
        graph: &Dependencies,
        stop_times: &BTreeMap<String, Duration>,
    ) -> StopOrder {
        let edges = graph.edges.iter();
        let mut edges = Vec::from_iter(edges.map(|it| (&*it.dependent, &*it.dependency)));
        edges.retain(|(from, to)| stop_times.contains_key(*from) && stop_times.contains_key(*to));
        // The graph is transitive, so a service has more edges than each of its dependencies.
        edges.sort_by_cached_key(|(from, _)| graph.of(from).count());
        let time = |id: &str| stop_times[id].min(MACHINE_SHUTDOWN) + SHUTDOWN_SLACK;
        let after = longest_paths(edges.iter().copied(), time);
        let before = longest_paths(edges.iter().rev().map(|&(from, to)| (to, from)), time);
        let waiting = before.into_iter().map(|(id, wait)| {
            let reserved = time(id) + after.get(id).copied().unwrap_or_default();
            let most = MACHINE_SHUTDOWN
                .saturating_sub(reserved)
                .max(SHUTDOWN_HEAD_START);
            (id.to_owned(), now + wait.min(most))
        });
        StopOrder {
            waiting: waiting.collect(),
        }
    }

    /// Ends the waits that are over. `live` has the services with a process.
    pub fn advance(&mut self, now: Instant, graph: &Dependencies, live: &BTreeSet<String>) {
        let edges = graph.edges.iter().filter(|it| live.contains(&it.dependent));
        let needed = BTreeSet::from_iter(edges.map(|it| it.dependency.as_str()));
        self.waiting
            .retain(|id, until| now < *until && needed.contains(id.as_str()));
    }

    /// Whether a task keeps running because the dependents of its service have not stopped.
    pub fn is_waiting(&self, task: &StoredTask) -> bool {
        (task.service_name()).is_some_and(|it| self.waiting.contains_key(&it))
    }

    pub fn deadlines(&self) -> impl Iterator<Item = Instant> {
        self.waiting.values().copied()
    }
}

/// The longest path from each service, without its own time. The edges from a service precede those to it.
fn longest_paths<'a>(
    edges: impl Iterator<Item = (&'a str, &'a str)>,
    time: impl Fn(&str) -> Duration,
) -> BTreeMap<&'a str, Duration> {
    let mut paths = BTreeMap::<&str, Duration>::new();
    for (from, to) in edges {
        let length = time(to) + paths.get(to).copied().unwrap_or_default();
        let longest = paths.entry(from).or_default();
        *longest = length.max(*longest);
    }
    paths
}
