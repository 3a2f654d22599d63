//! The job definitions, indexed by number and by next due time.

use std::collections::{BTreeMap, BTreeSet};

use shoal_api::Timestamp;
use shoal_api::job::{JobName, JobRefusal};
use shoal_ledger::{Snapshot, SnapshotError, Table, Violation};

use crate::jobs::row::{Mark, Named};
use crate::jobs::{JobRow, Jobs, Section, VERSION, section, violation};

/// All jobs.
///
/// # Invariants
/// - `names` has exactly the numbers of `jobs`, and a job's number never changes;
/// - `times` has exactly the jobs with a next time.
#[derive(Clone, Debug)]
pub(crate) struct Catalog {
    jobs: Table<JobName, JobRow>,
    names: Table<u64, Named>,
    times: Table<(Timestamp, u64), Mark>,
}

impl Catalog {
    pub(crate) fn new() -> Catalog {
        Catalog {
            jobs: Table::new(section(1)),
            names: Table::new(section(2)),
            times: Table::new(section(3)),
        }
    }

    pub(crate) fn read(snapshot: &mut Snapshot) -> Result<Catalog, SnapshotError> {
        Ok(Catalog {
            jobs: Table::read(section(1), VERSION, snapshot)?,
            names: Table::read(section(2), VERSION, snapshot)?,
            times: Table::read(section(3), VERSION, snapshot)?,
        })
    }

    pub(crate) fn sections(&self) -> [&dyn Section; 3] {
        [&self.jobs, &self.names, &self.times]
    }

    pub(crate) fn len(&self) -> usize {
        self.jobs.len()
    }

    pub(crate) fn contains(&self, number: u64) -> bool {
        self.names.contains(&number)
    }

    pub(crate) fn get(&self, name: &JobName) -> Option<&JobRow> {
        self.jobs.get(name)
    }

    pub(crate) fn require(&self, name: &JobName) -> Result<&JobRow, JobRefusal> {
        self.get(name)
            .ok_or_else(|| JobRefusal::NotFound(name.clone()))
    }

    /// The next job number after `number`, wrapping around.
    pub(crate) fn after(&self, number: u64) -> Option<u64> {
        let next = self.names.range(number.saturating_add(1)..).next();
        next.or_else(|| self.names.first()).map(|(job, _)| *job)
    }

    /// Adds or replaces a job.
    pub(crate) fn insert(&mut self, name: JobName, row: JobRow) {
        let (number, next) = (row.number, row.next);
        let old = self.jobs.insert(name.clone(), row);
        debug_assert!(old.as_ref().is_none_or(|old| old.number == number));
        self.names.insert(number, Named(name));
        self.reindex(number, old.and_then(|old| old.next), next);
    }

    /// Changes a job, if it exists. The index follows a change of `next`.
    pub(crate) fn update(&mut self, number: u64, change: impl FnOnce(&mut JobRow)) {
        let Some(Named(name)) = self.names.get(&number) else {
            return;
        };
        let times = self.jobs.update(name, |row| {
            let old = row.next;
            change(row);
            debug_assert_eq!(row.number, number);
            (old, row.next)
        });
        if let Some((old, new)) = times.filter(|(old, new)| old != new) {
            self.reindex(number, old, new);
        }
    }

    pub(crate) fn remove(&mut self, name: &JobName) {
        if let Some(row) = self.jobs.remove(name) {
            self.names.remove(&row.number);
            self.reindex(row.number, row.next, None);
        }
    }

    fn reindex(&mut self, job: u64, old: Option<Timestamp>, new: Option<Timestamp>) {
        if let Some(old) = old {
            self.times.remove(&(old, job));
        }
        if let Some(new) = new {
            self.times.insert((new, job), Mark);
        }
    }

    /// Looks up a job by its number.
    pub(crate) fn numbered(&self, number: u64) -> Option<(&JobName, &JobRow)> {
        let Named(name) = self.names.get(&number)?;
        self.jobs.get(name).map(|row| (name, row))
    }

    /// Refuses missing parents and dependency cycles.
    pub(crate) fn check_parents(
        &self,
        job: &JobName,
        parents: &[JobName],
    ) -> Result<(), JobRefusal> {
        // Pairs of a parent and its child.
        let mut ancestors: Vec<(&JobName, &JobName)> =
            parents.iter().map(|name| (name, job)).collect();
        let mut child_of = BTreeMap::new();
        while let Some((parent, child)) = ancestors.pop() {
            if parent == job {
                let mut path = vec![job.clone()];
                let mut next = child;
                while next != job {
                    path.push(next.clone());
                    next = child_of[next];
                }
                path.push(job.clone());
                return Err(JobRefusal::Cycle(path));
            }
            if child_of.contains_key(parent) {
                continue;
            }
            child_of.insert(parent, child);
            match self.jobs.get(parent) {
                Some(row) => ancestors.extend(row.parents().iter().map(|name| (name, parent))),
                None => {
                    return Err(JobRefusal::NoParent {
                        job: job.clone(),
                        parent: parent.clone(),
                    });
                }
            }
        }
        Ok(())
    }

    /// The edges from a job's parents to the job.
    pub(crate) fn parents_of(&self, job: u64) -> Vec<(u64, u64)> {
        let parents = self.numbered(job).map_or(&[][..], |(_, row)| row.parents());
        let numbers = parents
            .iter()
            .filter_map(|name| Some(self.jobs.get(name)?.number));
        numbers.map(|parent| (parent, job)).collect()
    }

    /// Whether all these parents descend from one root job.
    pub(crate) fn have_common_root(&self, edges: &[(u64, u64)]) -> bool {
        let [first, rest @ ..] = edges else {
            return false;
        };
        if rest.is_empty() {
            return true;
        }
        let roots = |parent: u64| {
            let (mut ancestors, mut seen, mut found) =
                (vec![parent], BTreeSet::new(), BTreeSet::new());
            while let Some(job) = ancestors.pop() {
                if !seen.insert(job) {
                    continue;
                }
                let parents = self.parents_of(job);
                if parents.is_empty() {
                    found.insert(job);
                }
                ancestors.extend(parents.iter().map(|(parent, _)| *parent));
            }
            found
        };
        let mut common = roots(first.0);
        for (parent, _) in rest {
            let own = roots(*parent);
            common.retain(|job| own.contains(job));
        }
        !common.is_empty()
    }

    pub(crate) fn check(&self) -> Result<(), Violation> {
        let mut timed = 0;
        for (name, row) in self.jobs.iter() {
            if self.names.get(&row.number).map(|named| &named.0) != Some(name) {
                return violation("jobs have names", format!("{name}"));
            }
            let listed = row
                .next
                .is_none_or(|at| self.times.contains(&(at, row.number)));
            timed += usize::from(row.next.is_some());
            if !listed {
                return violation("jobs are listed by their next time", format!("{name}"));
            }
        }
        if self.names.len() != self.jobs.len() || self.times.len() != timed {
            return violation("jobs are listed by their next time", format!("{timed}"));
        }
        Ok(())
    }
}

impl Jobs {
    pub fn job(&self, name: &JobName) -> Option<&JobRow> {
        self.catalog.get(name)
    }

    /// All jobs, sorted by name.
    pub fn jobs(&self) -> impl Iterator<Item = (&JobName, &JobRow)> {
        self.catalog.jobs.iter()
    }

    /// The table of jobs, from which a cache learns what has changed.
    pub fn table(&self) -> &Table<JobName, JobRow> {
        &self.catalog.jobs
    }

    /// The job that is due first, and when.
    pub fn next_time(&self) -> Option<(Timestamp, u64)> {
        self.catalog.times.first().map(|((at, job), _)| (*at, *job))
    }

    /// Jobs that are due at a time.
    pub fn due_at(&self, now: Timestamp) -> impl Iterator<Item = (Timestamp, u64)> {
        let due = self.catalog.times.range(..=(now, u64::MAX));
        due.map(|((at, job), _)| (*at, *job))
    }

    /// Looks up a job by its number.
    pub fn numbered(&self, number: u64) -> Option<(&JobName, &JobRow)> {
        self.catalog.numbered(number)
    }
}
