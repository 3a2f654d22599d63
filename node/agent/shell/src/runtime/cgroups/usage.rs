//! Measures tasks by their cgroups, or else by their process groups in `/proc`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use shoal_api::TaskKey;
use shoal_host::clock;
use shoal_host::process_stat::{Stat, parse};
use shoal_mesos::agent::Usage;

use super::stats::StatsReader;

/// Measures the tasks with these first processes in one scan of `/proc`. Exited tasks are omitted.
pub fn measure(pids: &BTreeMap<TaskKey, u32>) -> BTreeMap<TaskKey, Usage> {
    let mut groups: BTreeMap<u32, Stat> = BTreeMap::new();
    let leads: BTreeSet<u32> = pids.values().copied().collect();
    if pids.is_empty() {
        return BTreeMap::new();
    }
    for entry in fs::read_dir("/proc").into_iter().flatten().flatten() {
        let name = entry.file_name();
        let Some(pid) = name.to_str().and_then(|name| name.parse::<u32>().ok()) else {
            continue;
        };
        let Some(stat) = Stat::of(pid).filter(|stat| leads.contains(&stat.group)) else {
            continue;
        };
        let sum = groups.entry(stat.group).or_default();
        sum.user_ticks += stat.user_ticks;
        sum.system_ticks += stat.system_ticks;
        sum.pages += stat.pages;
    }
    let ticks = rustix::param::clock_ticks_per_second() as f64;
    let page = rustix::param::page_size() as u64;
    let (at, gauge) = (clock::calendar(), StatsReader::new());
    let measured = pids.iter().filter_map(|(task, pid)| {
        let sum = groups.get(pid)?;
        let own = gauge.read(*pid);
        let is_grouped = own.is_some();
        let reading = own.unwrap_or_default();
        let (user_seconds, system_seconds) = reading.seconds.unwrap_or((
            sum.user_ticks as f64 / ticks,
            sum.system_ticks as f64 / ticks,
        ));
        let usage = Usage {
            pid: *pid,
            at,
            user_seconds,
            system_seconds,
            resident_bytes: reading.resident_bytes.unwrap_or(sum.pages * page),
            grouped: is_grouped.then_some(reading.grouped),
            transfers: reading.transfers,
        };
        Some((task.clone(), usage))
    });
    measured.collect()
}

/// The process group of a process, by its `stat`.
pub fn group(text: &str) -> Option<u32> {
    parse(text).map(|stat| stat.group)
}

#[cfg(test)]
mod tests {
    use shoal_api::{FrameworkId, LaunchIndex, TaskId};

    use super::*;

    #[test]
    fn a_living_group_is_measured_and_a_dead_one_left_out() {
        let own = fs::read_to_string("/proc/self/stat").unwrap();
        let group = parse(&own).unwrap().group;
        let key = |task: &str| TaskKey {
            framework: FrameworkId::new("f").unwrap(),
            task: TaskId::new(task).unwrap(),
            launch: LaunchIndex(1),
        };
        let pids = BTreeMap::from([(key("own"), group), (key("dead"), u32::MAX)]);
        let measured = measure(&pids);
        assert_eq!(measured.len(), 1);
        assert!(measured[&key("own")].resident_bytes > 0);
        assert!(measure(&BTreeMap::new()).is_empty());
    }
}
