//! `GET /shoal/v1/jobs/graph`: a bounded part of the dependency graph.

use std::collections::{BTreeMap, BTreeSet};

use shoal_api::job::JobName;
use shoal_auth::authorize::Sight;
use shoal_builtin::Jobs;
use shoal_builtin::jobs::JobRow;
use shoal_serve_core::visibility::sees;
use shoal_v1::jobs::JobGraph;

use super::super::paging::Paging;
use super::super::{Call, Outcome};
use super::describe;
use crate::limits::JOB_GRAPH_NODES;

pub(in super::super) async fn job_graph(call: &Call<'_>) -> Outcome {
    let search = Paging::of(call.query)?;
    let (view, sight) = (call.view().await?, call.sight());
    let focus = match call.parameter("job") {
        Some(name) => Some(super::job_named(call, &view, &name)?.0),
        None => None,
    };
    call.written(view, move |view| {
        let jobs = &view.state.jobs;
        let graph = Graph::visible(jobs, &sight);
        let names = match &focus {
            Some(name) => graph.lineage(name),
            None => graph.workflows(|name| search.matches(&[name.as_str()])),
        };
        let shown = names.iter().take(JOB_GRAPH_NODES);
        let shown = shown.filter_map(|name| Some(describe::job(jobs, name, jobs.job(name)?)));
        JobGraph {
            jobs: shown.collect(),
            total: names.len(),
        }
    })
    .await
}

/// A job with its visible ancestors and descendants, the nearest first.
pub(super) fn lineage<'a>(
    jobs: &'a Jobs,
    sight: &Sight,
    job: &'a JobName,
) -> Vec<(&'a JobName, &'a JobRow)> {
    let names = Graph::visible(jobs, sight).lineage(job).into_iter();
    names
        .filter_map(|name| Some((name, jobs.job(name)?)))
        .collect()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Direction {
    Parent,
    Child,
}

/// The neighbours of each job that has any.
struct Graph<'a>(BTreeMap<&'a JobName, Vec<(Direction, &'a JobName)>>);

impl<'a> Graph<'a> {
    fn visible(jobs: &'a Jobs, sight: &Sight) -> Graph<'a> {
        let is_visible = |name: &JobName| jobs.job(name).is_some_and(|row| sees(sight, name, row));
        let edges = jobs
            .jobs()
            .flat_map(|(name, row)| row.parents().iter().map(move |parent| (parent, name)));
        Graph::of(edges.filter(|(from, to)| is_visible(from) && is_visible(to)))
    }

    /// Each edge is a parent and its child.
    fn of(edges: impl Iterator<Item = (&'a JobName, &'a JobName)>) -> Graph<'a> {
        let mut all: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (parent, child) in edges {
            all.entry(parent)
                .or_default()
                .push((Direction::Child, child));
            all.entry(child)
                .or_default()
                .push((Direction::Parent, parent));
        }
        Graph(all)
    }

    /// A job with its ancestors and descendants, the nearest first.
    fn lineage(&self, job: &'a JobName) -> Vec<&'a JobName> {
        self.walk(job, &mut BTreeSet::new(), Some)
    }

    /// The connected components that have a matching job, one after the other.
    fn workflows(&self, matches: impl Fn(&JobName) -> bool) -> Vec<&'a JobName> {
        let mut seen = BTreeSet::new();
        let starts = self.0.keys().filter(|job| matches(job));
        starts
            .flat_map(|job| self.walk(job, &mut seen, |_| None))
            .collect()
    }

    /// Visits jobs breadth-first. `onward` maps the direction of a step to the only direction of the next, if any.
    fn walk(
        &self,
        start: &'a JobName,
        seen: &mut BTreeSet<&'a JobName>,
        onward: fn(Direction) -> Option<Direction>,
    ) -> Vec<&'a JobName> {
        let mut queue = Vec::from_iter(seen.insert(start).then_some((start, None::<Direction>)));
        let mut next = 0;
        while let Some(&(job, only)) = queue.get(next) {
            for &(direction, neighbour) in self.0.get(job).into_iter().flatten() {
                if only.is_none_or(|only| only == direction) && seen.insert(neighbour) {
                    queue.push((neighbour, onward(direction)));
                }
            }
            next += 1;
        }
        queue.into_iter().map(|(job, _)| job).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lineage_omits_siblings_and_a_workflow_is_whole() {
        let name = |text: &str| JobName::new(text).unwrap();
        let edges = ["ab", "ac", "bd", "cd", "de", "xy"].map(|it| (name(&it[..1]), name(&it[1..])));
        let (b, alone) = (name("b"), name("z"));
        let graph = Graph::of(edges.iter().map(|(parent, child)| (parent, child)));
        let text = |jobs: Vec<&JobName>| jobs.iter().map(|job| job.as_str()).collect::<String>();
        assert_eq!(text(graph.lineage(&b)), "bade");
        assert_eq!(text(graph.lineage(&alone)), "z");
        assert_eq!(text(graph.workflows(|_| true)), "abcdexy");
        assert_eq!(text(graph.workflows(|job| job.as_str() == "y")), "yx");
    }
}
