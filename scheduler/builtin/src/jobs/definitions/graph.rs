//! Triggers dependent jobs. Source: Chronos; Shoal also requires the parents to succeed for the same scheduled time.

use shoal_api::Timestamp;
use shoal_api::job::Switch;
use shoal_ledger::{Snapshot, SnapshotError, Table};

use crate::jobs::definitions::catalog::Catalog;
use crate::jobs::row::Waves;
use crate::jobs::{Cause, Consequence, Jobs, Moment, RunRow, Section, VERSION, section};

/// The dependencies between jobs, each with the parent's successes that its child has not consumed.
#[derive(Clone, Debug)]
pub(crate) struct DependencyGraph {
    /// Keyed by the numbers of the parent and the child.
    edges: Table<(u64, u64), Waves>,
}

impl DependencyGraph {
    pub(crate) fn new() -> DependencyGraph {
        DependencyGraph {
            edges: Table::new(section(7)),
        }
    }

    pub(crate) fn read(snapshot: &mut Snapshot) -> Result<DependencyGraph, SnapshotError> {
        Ok(DependencyGraph {
            edges: Table::read(section(7), VERSION, snapshot)?,
        })
    }

    pub(crate) fn sections(&self) -> [&dyn Section; 1] {
        [&self.edges]
    }

    pub(crate) fn children(&self, parent: u64) -> impl Iterator<Item = u64> {
        let edges = self.edges.range((parent, 0)..=(parent, u64::MAX));
        edges.map(|((_, child), _)| *child)
    }

    /// Replaces the parents of `child` with those in the catalog. Their recorded waves are kept unless a parent is added.
    pub(crate) fn set_parents(&mut self, child: u64, catalog: &Catalog) {
        let edges = catalog.parents_of(child);
        let adds_parent = edges.iter().any(|edge| !self.edges.contains(edge));
        self.remove_edges(|edge| edge.1 == child && (adds_parent || !edges.contains(edge)));
        self.add_missing_parents(child, catalog);
    }

    /// Adds the catalog's edges to `child`, and keeps all recorded waves.
    pub(crate) fn add_missing_parents(&mut self, child: u64, catalog: &Catalog) {
        for edge in catalog.parents_of(child) {
            debug_assert_ne!(edge.0, child, "a job depends on itself");
            if !self.edges.contains(&edge) {
                self.edges.insert(edge, Waves::default());
            }
        }
    }

    /// Removes all edges of a job, and returns its children.
    pub(crate) fn remove(&mut self, job: u64) -> Vec<u64> {
        let children = self.children(job).collect();
        self.remove_edges(|&(parent, child)| parent == job || child == job);
        children
    }

    fn remove_edges(&mut self, matches: impl Fn(&(u64, u64)) -> bool) {
        let edges = self.edges.iter().map(|(edge, _)| *edge);
        for edge in Vec::from_iter(edges.filter(matches)) {
            self.edges.remove(&edge);
        }
    }

    /// Consumes and returns the wave for which all parents of `child` have succeeded, if there is one.
    fn complete(&mut self, child: u64, wave: Timestamp, catalog: &Catalog) -> Option<Timestamp> {
        let edges = catalog.parents_of(child);
        let waves = |edge: &(u64, u64)| self.edges.get(edge).map_or(&[][..], |waves| &waves.0);
        let all_succeeded = edges.iter().all(|edge| waves(edge).contains(&wave));
        if catalog.have_common_root(&edges) {
            if all_succeeded {
                // Other waves stay, because a failed parent may be run again for them.
                for edge in &edges {
                    let done = |at: &Timestamp| *at != wave;
                    self.edges.update(edge, |waves| waves.0.retain(done));
                }
            }
            return all_succeeded.then_some(wave);
        }
        // Parents without a common root have unrelated times, so one success of each is enough. Source: Chronos.
        let newest: Vec<&Timestamp> = edges.iter().filter_map(|edge| waves(edge).last()).collect();
        let completed = if all_succeeded {
            Some(wave)
        } else {
            newest.iter().copied().max().copied()
        };
        let completed = completed.filter(|_| newest.len() == edges.len())?;
        for edge in &edges {
            self.edges.update(edge, |waves| waves.0.clear());
        }
        Some(completed)
    }
}

impl Jobs {
    /// Records a parent's success in a wave, and starts each child whose parents are all done. The children of a
    /// backfill run are backfill runs too.
    pub(crate) fn trigger_children(
        &mut self,
        parent: u64,
        wave: Timestamp,
        cause: Cause,
        now: Moment,
        out: &mut Vec<Consequence>,
    ) {
        let cause = match cause {
            Cause::Backfill => Cause::Backfill,
            Cause::Time | Cause::Parents | Cause::Hand => Cause::Parents,
        };
        for child in Vec::from_iter(self.graph.children(parent)) {
            self.graph
                .edges
                .update(&(parent, child), |waves| waves.add(wave));
            let Some(wave) = self.graph.complete(child, wave, &self.catalog) else {
                continue;
            };
            let row = self.numbered(child);
            if row.is_some_and(|(_, row)| row.spec.switch == Switch::On) {
                let run = RunRow::new(wave, cause);
                self.admit(child, run, &[], now, out);
            }
        }
    }
}
