//! The isolator `cgroups/cpuset`: pins each task to the least loaded CPUs, on one NUMA node if possible.
//!
//! Memory is not pinned. The kernel prefers local memory anyway, and a pinned task could be OOM-killed while other
//! nodes have plenty.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use shoal_api::isolation::{Ceiling, ResourceLimits};
use shoal_api::{LaunchIndex, NodeId, Resources};
use shoal_host::cgroups::Hierarchy;
use shoal_keeper::protocol::Group;

use super::controllers;
use crate::lock::lock;

const CONTROLLER: &str = "cpuset";
/// The kernel's list of NUMA nodes.
const NUMA_NODES: &str = "/sys/devices/system/node";
/// One CPU, in thousandths.
const ONE_CPU: u64 = 1000;

/// The CPU assignments of all tasks.
#[derive(Debug)]
pub struct Cpusets {
    /// The parent of all task cgroups.
    parent: PathBuf,
    unified: bool,
    /// The agent's allowed CPUs, by NUMA node.
    numa: Vec<Vec<u32>>,
    /// The agent's allowed memory nodes, in the kernel's list format.
    memory: String,
    pinned: Mutex<BTreeMap<LaunchIndex, Cpuset>>,
}

/// The CPUs of one task.
#[derive(Clone, Debug)]
struct Cpuset {
    cpu_ids: Vec<u32>,
    /// The task's share of each CPU, in thousandths.
    load: u64,
}

impl Cpusets {
    pub fn find(mounted: &[Hierarchy]) -> Result<Cpusets, String> {
        let (parent, unified) = controllers::parent(CONTROLLER, mounted)?;
        let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
        let allowed = |name: &str| {
            let found = status.lines().find_map(|line| line.strip_prefix(name));
            found.unwrap_or_default().trim().to_owned()
        };
        let pins = Cpusets {
            parent,
            unified,
            numa: numa(&list(&allowed("Cpus_allowed_list:")), Path::new(NUMA_NODES)),
            memory: allowed("Mems_allowed_list:"),
            pinned: Mutex::default(),
        };
        let folder = pins.parent.join(format!("trial.{}", std::process::id()));
        let trial = pins.group_at(folder.display().to_string(), &pins.all());
        shoal_keeper::probe_cgroup(&trial).map(|()| pins)
    }

    fn all(&self) -> Vec<u32> {
        self.numa.concat()
    }

    /// Assigns CPUs to a task, and returns its cgroup. The task keeps its CPUs while their count is unchanged.
    pub fn group(
        &self,
        node: NodeId,
        launch: LaunchIndex,
        resources: &Resources,
        limits: ResourceLimits,
    ) -> Group {
        let own = resources.scalar("cpus");
        let wanted = match limits.cpus {
            Some(Ceiling::Amount(most)) => Some(most.max(own)),
            Some(Ceiling::Infinite) => None,
            None => Some(own),
        };
        let all = self.all();
        let thousandths = |amount: i64| u64::try_from(amount).unwrap_or(0);
        let count = wanted.map_or(all.len(), |cpus| {
            let count = thousandths(cpus.0).div_ceil(ONE_CPU);
            usize::try_from(count).map_or(all.len(), |count| count.clamp(1, all.len().max(1)))
        });
        let mut pinned = lock(&self.pinned);
        let known = pinned.get(&launch).map(|pin| pin.cpu_ids.clone());
        let cpu_ids = match known.filter(|known| known.len() == count) {
            Some(known) => known,
            None => {
                pinned.remove(&launch);
                self.choose(&pinned, count)
            }
        };
        let pin = Cpuset {
            cpu_ids: cpu_ids.clone(),
            load: thousandths(own.0) / (count as u64).max(1),
        };
        pinned.insert(launch, pin);
        self.group_at(self.folder(node, launch).display().to_string(), &cpu_ids)
    }

    fn folder(&self, node: NodeId, launch: LaunchIndex) -> PathBuf {
        self.parent.join(controllers::group_name(node, launch))
    }

    /// The `count` least loaded CPUs, from one NUMA node if any is large enough.
    fn choose(&self, pinned: &BTreeMap<LaunchIndex, Cpuset>, count: usize) -> Vec<u32> {
        let mut loads: BTreeMap<u32, u64> = BTreeMap::new();
        for pin in pinned.values() {
            for cpu in &pin.cpu_ids {
                *loads.entry(*cpu).or_default() += pin.load;
            }
        }
        let load = |cpu: &u32| loads.get(cpu).copied().unwrap_or(0);
        let least = |from: &[u32]| {
            let mut from = from.to_vec();
            from.sort_by_key(|cpu| (load(cpu), *cpu));
            from.truncate(count);
            from.sort_unstable();
            from
        };
        let numa = self.numa.iter().filter(|numa| numa.len() >= count);
        let numa = numa.map(|numa| least(numa));
        numa.min_by_key(|some| some.iter().map(load).sum::<u64>())
            .unwrap_or_else(|| least(&self.all()))
    }

    fn group_at(&self, folder: String, cpu_ids: &[u32]) -> Group {
        let text = |some: &[u32]| {
            let some: Vec<String> = some.iter().map(u32::to_string).collect();
            some.join(",")
        };
        let value = |file: &str, value: String| (file.to_owned(), value);
        let mut values = vec![value("cpuset.cpus", text(cpu_ids))];
        let around = match self.unified {
            true => vec![value("cgroup.subtree_control", format!("+{CONTROLLER}"))],
            false => {
                // A v1 cpuset accepts no process until both files are set, and must be a subset of its parent.
                values.push(value("cpuset.mems", self.memory.clone()));
                vec![
                    value("cpuset.cpus", text(&self.all())),
                    value("cpuset.mems", self.memory.clone()),
                ]
            }
        };
        Group {
            folder,
            around,
            values,
            later: Vec::new(),
        }
    }

    pub fn release(&self, launch: LaunchIndex) {
        lock(&self.pinned).remove(&launch);
    }

    /// Releases the CPUs of all tasks but `living`. Assignments from before a restart are recovered from the
    /// cgroups, and count as fully loaded.
    pub fn retain(&self, node: NodeId, living: &BTreeSet<LaunchIndex>) {
        let mut pinned = lock(&self.pinned);
        pinned.retain(|launch, _| living.contains(launch));
        for launch in living {
            if pinned.contains_key(launch) {
                continue;
            }
            let file = super::scope::locate(&self.folder(node, *launch)).join("cpuset.cpus");
            if let Ok(text) = fs::read_to_string(file) {
                let cpu_ids = list(text.trim());
                let load = ONE_CPU;
                pinned.insert(*launch, Cpuset { cpu_ids, load });
            }
        }
    }
}

/// The numbers of a list such as `0-3,8`. Source: cpuset(7).
fn list(text: &str) -> Vec<u32> {
    let range = |part: &str| {
        let (begin, end) = part.split_once('-').unwrap_or((part, part));
        Some(begin.parse().ok()?..=end.parse::<u32>().ok()?)
    };
    text.split(',').filter_map(range).flatten().collect()
}

/// Groups the allowed CPUs by NUMA node.
fn numa(allowed: &[u32], nodes: &Path) -> Vec<Vec<u32>> {
    let mut left: BTreeSet<u32> = allowed.iter().copied().collect();
    let mut numa: Vec<Vec<u32>> = Vec::new();
    for node in fs::read_dir(nodes).into_iter().flatten().flatten() {
        let text = fs::read_to_string(node.path().join("cpulist")).unwrap_or_default();
        let some = list(text.trim()).into_iter();
        numa.push(some.filter(|cpu| left.remove(cpu)).collect());
    }
    numa.push(left.into_iter().collect());
    numa.retain(|some| !some.is_empty());
    numa.sort();
    numa
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pins(numa: &[&[u32]]) -> Cpusets {
        Cpusets {
            parent: PathBuf::from("/groups/shoal"),
            unified: false,
            numa: numa.iter().map(|some| some.to_vec()).collect(),
            memory: "0-1".to_owned(),
            pinned: Mutex::default(),
        }
    }

    #[test]
    fn tasks_get_the_least_loaded_cpus_of_one_numa_node() {
        let pins = pins(&[&[0, 1, 2], &[3, 4, 5]]);
        let place = |launch, cpus: &str, limit: Option<Ceiling>| {
            let resources = Resources::parse(&format!("cpus:{cpus}")).unwrap();
            let limits = ResourceLimits {
                cpus: limit,
                mem: None,
            };
            let group = pins.group(NodeId(1), LaunchIndex(launch), &resources, limits);
            group.values[0].1.clone()
        };
        assert_eq!(place(1, "2", None), "0,1");
        assert_eq!(place(2, "1.5", None), "3,4");
        assert_eq!(place(3, "1", None), "2");
        assert_eq!(place(4, "0.1", None), "5");
        assert_eq!(place(1, "2", None), "0,1");
        assert_eq!(place(5, "4", None).split(',').count(), 4);
        pins.release(LaunchIndex(5));
        pins.retain(NodeId(1), &BTreeSet::from([LaunchIndex(2)]));
        assert_eq!(place(6, "3", None), "0,1,2");
        assert_eq!(place(7, "1", Some(Ceiling::Infinite)), "0,1,2,3,4,5");
    }

    #[test]
    fn cpus_are_grouped_by_numa_node() {
        assert_eq!(list("0-2,7"), [0, 1, 2, 7]);
        assert!(list("").is_empty());
        let nodes = tempfile::tempdir().unwrap();
        for (name, text) in [("node0", "0-3\n"), ("node1", "4-7\n")] {
            fs::create_dir(nodes.path().join(name)).unwrap();
            fs::write(nodes.path().join(name).join("cpulist"), text).unwrap();
        }
        fs::write(nodes.path().join("online"), "0-1\n").unwrap();
        let found = numa(&[1, 2, 5, 9], nodes.path());
        assert_eq!(found, [vec![1, 2], vec![5], vec![9]]);
        assert_eq!(numa(&[1, 2], Path::new("/nowhere")), [vec![1, 2]]);
    }
}
