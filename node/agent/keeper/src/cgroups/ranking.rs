//! Ranks tasks for the OOM killer by how far they exceed their reservations.
//!
//! The kernel kills the process with the largest sum of resident size and `oom_score_adj`, which counts thousandths of
//! the host's memory. Each burstable task gets the difference between the largest reservation and its own. Its sum then
//! passes the largest reservation exactly when it passes its own, however fast it grows. No score is negative, so this
//! needs no capability and never shifts a kill to the host's processes.
//!
//! The kernel compares processes, so the score also includes the task's memory outside its largest process. That part is
//! sampled, and only after the host's available memory has changed.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Instant;

use crate::cgroups::memory::{self, Budget, Headroom, Host};
use crate::cgroups::{cgroupfs, oom};
use crate::limits;
use crate::sys::procfs;

/// The running tasks that have a memory cgroup.
#[derive(Debug, Default)]
pub(crate) struct Ranking {
    tasks: BTreeMap<String, Ranked>,
    /// New tasks, with the time of their first ranking and their cgroups.
    new: BTreeMap<String, (Instant, Vec<PathBuf>)>,
    largest_reservation: u64,
    /// The host's available memory at the last ranking. Absent if a task has started since.
    ranked_with: Option<u64>,
    due: Option<Instant>,
}

#[derive(Debug)]
struct Ranked {
    cgroup: PathBuf,
    budget: Budget,
    /// Its usage in bytes when it was chosen to relieve a thrashing host.
    evicted_with: Option<u64>,
}

impl Ranking {
    /// Schedules the first ranking of a task that has started or was recovered. It reads about 15 files, which must
    /// not delay the start.
    pub fn schedule(&mut self, key: &str, cgroups: &[PathBuf], now: Instant) {
        self.new.insert(
            key.to_owned(),
            (now + limits::FIRST_RANKING, cgroups.to_vec()),
        );
    }

    /// Ranks a new task. The other tasks follow in a batch.
    fn add(&mut self, key: &str, cgroups: &[PathBuf]) {
        let found = cgroups
            .iter()
            .find_map(|one| Some((one.clone(), Budget::of(one)?)));
        let Some((cgroup, budget)) = found else {
            return;
        };
        self.largest_reservation = self.largest_reservation.max(budget.reservation);
        let task = Ranked {
            cgroup,
            budget,
            evicted_with: None,
        };
        if !budget.is_burstable() {
            // An early child may have inherited the keeper's protection.
            oom::set_scores(&cgroupfs::members(&task.cgroup), 0);
        } else if let Some(host) = Host::around(&task.cgroup) {
            task.rank(host, self.largest_reservation);
        }
        self.tasks.insert(key.to_owned(), task);
        self.ranked_with = None;
        let count = u32::try_from(self.tasks.len()).unwrap_or(u32::MAX);
        let soon =
            Instant::now() + limits::PROTECTION_DELAY + limits::RANKING_DELAY_PER_TASK * count;
        self.due = Some(self.due.map_or(soon, |due| due.min(soon)));
    }

    /// Forgets a task that has ended. Returns its usage in bytes if it was evicted.
    pub fn remove(&mut self, key: &str) -> Option<u64> {
        self.new.remove(key);
        self.tasks.remove(key)?.evicted_with
    }

    /// When [`Ranking::tick`] has something to do. The timer stops while no task is burstable.
    pub fn next_deadline(&self) -> Option<Instant> {
        self.new.values().map(|(at, _)| *at).chain(self.due).min()
    }

    /// Updates the scores if that is due. Returns a task to kill if memory is exhausted: the kernel can evict and
    /// reread the code of all programs for minutes before it kills one.
    pub fn tick(&mut self, now: Instant) -> Option<String> {
        let ready = Vec::from_iter(self.new.extract_if(.., |_, (at, _)| *at <= now));
        for (key, (_, cgroups)) in ready {
            self.add(&key, &cgroups);
        }
        self.due.take_if(|due| *due <= now)?;
        let burstable = self
            .tasks
            .values()
            .find(|task| task.budget.is_burstable())?;
        self.due = Some(now + limits::MEMORY_CHECK);
        let host = Host::around(&burstable.cgroup)?;
        let room = Headroom::parse(&procfs::read_small(Path::new("/proc/meminfo"))?)?;
        self.due = Some(now + room.lasts());
        // A task that exceeds its reservation by less than the floor is spared: it has not caused
        // the shortage, and killing it would not help.
        if room.left == 0
            && let Some(key) = self.evict(room.floor)
        {
            return Some(key);
        }
        let step = host.percent(limits::MEMORY_CHANGE_PERCENT);
        if self
            .ranked_with
            .is_none_or(|before| before.abs_diff(host.available) > step)
        {
            self.rank_all(host);
        }
        match host.is_thrashing(Path::new("/proc/pressure/memory")) {
            true => self.evict(0),
            false => None,
        }
    }

    fn rank_all(&mut self, host: Host) {
        self.ranked_with = Some(host.available);
        self.largest_reservation = 0;
        for task in self.tasks.values_mut() {
            // The agent resizes the cgroups of executors.
            let budget = Budget::of(&task.cgroup).unwrap_or(task.budget);
            if task.budget.is_burstable() && !budget.is_burstable() {
                oom::set_scores(&cgroupfs::members(&task.cgroup), 0);
            }
            task.budget = budget;
            self.largest_reservation = self.largest_reservation.max(task.budget.reservation);
        }
        for task in self
            .tasks
            .values()
            .filter(|task| task.budget.is_burstable())
        {
            task.rank(host, self.largest_reservation);
        }
    }

    /// Chooses the task that is furthest above its reservation. One that is slow to exit is chosen again.
    fn evict(&mut self, tolerated: u64) -> Option<String> {
        let above = self.tasks.iter_mut().filter_map(|(key, task)| {
            let (used, budget) = (memory::used(&task.cgroup), Budget::of(&task.cgroup)?);
            let excess = used.saturating_sub(budget.reservation);
            (excess > tolerated).then_some((excess, used, key, task))
        });
        let (_, used, key, task) = above.max_by_key(|(excess, ..)| *excess)?;
        task.evicted_with.get_or_insert(used);
        Some(key.clone())
    }
}

impl Ranked {
    fn rank(&self, host: Host, largest_reservation: u64) {
        let members = cgroupfs::members(&self.cgroup);
        let sizes = members.iter().copied().filter_map(memory::resident);
        let usage = Usage {
            total: memory::used(&self.cgroup),
            largest_process: sizes.max().unwrap_or(0),
        };
        oom::set_scores(
            &members,
            score(self.budget, usage, host, largest_reservation),
        );
    }
}

/// The memory of a task, in bytes.
#[derive(Clone, Copy, Debug)]
struct Usage {
    total: u64,
    largest_process: u64,
}

/// The `oom_score_adj` of a burstable task. It is below that of commands.
fn score(budget: Budget, usage: Usage, host: Host, largest_reservation: u64) -> u64 {
    // At the task's own limit, a score would make the task compete with its commands: see `OomShield`.
    let spare = host
        .available
        .saturating_sub(host.percent(limits::MEMORY_SHORT_PERCENT));
    if budget
        .limit
        .is_some_and(|limit| limit.saturating_sub(usage.total) < spare)
    {
        return 0;
    }
    let elsewhere = usage.total.saturating_sub(usage.largest_process);
    let bytes =
        (largest_reservation.min(host.total) + elsewhere).saturating_sub(budget.reservation);
    (bytes * 1000 / host.total.max(1)).min(999)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    /// On a host of 1000 bytes whose largest reservation is 600.
    fn scored(reservation: u64, limit: Option<u64>, processes: &[u64], available: u64) -> u64 {
        let usage = Usage {
            total: processes.iter().sum(),
            largest_process: processes[0],
        };
        score(
            Budget { reservation, limit },
            usage,
            Host {
                total: 1000,
                available,
            },
            600,
        )
    }

    #[test]
    fn only_a_task_that_outlives_its_start_is_ranked() {
        let cgroup = tempfile::tempdir().unwrap();
        fs::write(cgroup.path().join("memory.stat"), "").unwrap();
        let (mut ranking, now) = (Ranking::default(), Instant::now());
        for key in ["short", "long"] {
            ranking.schedule(key, &[cgroup.path().to_owned()], now);
        }
        ranking.tick(now);
        assert!(ranking.tasks.is_empty());
        ranking.remove("short");
        assert_eq!(ranking.next_deadline(), Some(now + limits::FIRST_RANKING));
        ranking.tick(now + limits::FIRST_RANKING);
        assert_eq!(Vec::from_iter(ranking.tasks.keys()), ["long"]);
    }

    #[test]
    fn a_small_leak_outranks_a_large_database() {
        let database = 590 + scored(600, None, &[590], 400);
        let at_start = scored(30, None, &[0], 400);
        assert!(31 + at_start > database);
        let workers = scored(200, None, &[10; 21], 200);
        assert!(10 + workers > database);
    }

    #[test]
    fn a_limited_task_has_a_score_only_if_the_host_can_run_out_first() {
        assert_eq!(scored(30, Some(100), &[90], 400), 0);
        assert_eq!(scored(30, Some(100), &[90], 50), 570);
        assert_eq!(scored(30, Some(500), &[0], 400), 570);
    }

    #[test]
    fn eviction_goes_by_excess_and_spares_tasks_within_their_reservation() {
        let parent = tempfile::tempdir().unwrap();
        let mut ranking = Ranking::default();
        for (key, low, used) in [("db", "600", 590), ("leak", "30", 90), ("web", "200", 210)] {
            let cgroup = parent.path().join(key);
            fs::create_dir(&cgroup).unwrap();
            fs::write(cgroup.join("memory.low"), low).unwrap();
            fs::write(cgroup.join("memory.stat"), format!("anon {used}\n")).unwrap();
            ranking.add(key, &[cgroup]);
        }
        assert_eq!(ranking.evict(60), None);
        for (key, used) in [("leak", 90), ("web", 210)] {
            assert_eq!(ranking.evict(0).as_deref(), Some(key));
            assert_eq!(ranking.remove(key), Some(used));
        }
        assert_eq!((ranking.evict(0), ranking.remove("db")), (None, None));
        let due = ranking.next_deadline().unwrap();
        assert_eq!((ranking.tick(due), ranking.next_deadline()), (None, None));
    }
}
