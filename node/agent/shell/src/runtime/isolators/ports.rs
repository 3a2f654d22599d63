//! The isolator `network/ports`: finds tasks that listen on ports that are not allocated to them.
//!
//! It ignores tasks with their own network namespace, whose ports cannot conflict.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use shoal_api::{AgentInfo, NodeId, Range, Resources, TaskKey, Value};

use crate::runtime::cgroups::usage;
use crate::runtime::running::Running;

/// The kernel's tables of TCP sockets; the second is missing where there is no IPv6.
const TABLES: [&str; 2] = ["/proc/self/net/tcp", "/proc/self/net/tcp6"];
/// `TCP_LISTEN`. Source: the kernel's table of TCP states.
const TCP_LISTEN: &str = "0A";

/// Checks that the host exposes its TCP sockets.
///
/// # Errors
/// The table cannot be read.
pub fn possible() -> Result<(), String> {
    match fs::metadata(TABLES[0]) {
        Ok(_) => Ok(()),
        Err(error) => Err(format!("cannot read {}: {error}", TABLES[0])),
    }
}

/// The status message for a violation.
pub fn message(port: u16) -> String {
    format!(
        "The task listens on port {port}, which its agent offers but did not allocate to it: add \
         the port to the task's resources (ports)"
    )
}

/// Scans the listening sockets of tasks.
#[derive(Debug)]
pub struct PortWatch {
    node: NodeId,
    /// The agent's port resources.
    offered: Vec<Range>,
    /// The violations of the previous scan. Only a repeated one counts, because a scan can race with a change of
    /// resources.
    suspects: BTreeSet<(TaskKey, u16)>,
}

impl PortWatch {
    pub fn of(info: &AgentInfo) -> PortWatch {
        PortWatch {
            node: info.node,
            offered: ports(&info.resources).copied().collect(),
            suspects: BTreeSet::new(),
        }
    }

    /// The violations that both this scan and the previous one have found.
    pub fn scan(&mut self, running: &[Running]) -> Vec<(TaskKey, u16)> {
        let tables = TABLES.map(|table| fs::read_to_string(table).unwrap_or_default());
        let listening: BTreeMap<u64, u16> = (tables.iter())
            .flat_map(|table| listeners(table))
            .filter(|(_, port)| has(&self.offered, *port))
            .collect();
        let found = match listening.is_empty() {
            true => BTreeSet::new(),
            false => self.violations(&listening, running),
        };
        let again = found.intersection(&self.suspects).cloned().collect();
        self.suspects = found;
        again
    }

    /// The tasks that own one of these sockets without holding its port.
    fn violations(
        &self,
        listening: &BTreeMap<u64, u16>,
        running: &[Running],
    ) -> BTreeSet<(TaskKey, u16)> {
        let (mut leaders, mut groups) = (BTreeMap::new(), BTreeMap::new());
        let mut held: BTreeMap<TaskKey, Vec<Range>> = BTreeMap::new();
        for one in running {
            let task = &one.task;
            if let Some(pid) = one.pid {
                leaders.insert(pid, task);
            }
            groups.insert(format!("{}.{}", self.node, task.key.launch.0), task);
            // The tasks of an executor share its network and their ports.
            let holds = one.holds.as_ref().unwrap_or(&task.spec.resources);
            let owner = task.host().unwrap_or_else(|| task.key.clone());
            held.entry(owner).or_default().extend(ports(holds));
        }
        let mut found = BTreeSet::new();
        for process in fs::read_dir("/proc").into_iter().flatten().flatten() {
            let process = process.path();
            let text = |name: &str| fs::read_to_string(process.join(name)).unwrap_or_default();
            // A process that has left the task's process group is still in its cgroups.
            let leader = usage::group(&text("stat")).and_then(|group| leaders.get(&group));
            let task = leader.or_else(|| {
                text("cgroup")
                    .split(['/', '\n'])
                    .find_map(|part| groups.get(part))
            });
            let Some(task) = task else {
                continue;
            };
            let owner = task.host().unwrap_or_else(|| task.key.clone());
            for port in sockets(&process)
                .iter()
                .filter_map(|socket| listening.get(socket))
            {
                if !has(&held[&owner], *port) {
                    found.insert((task.key.clone(), *port));
                }
            }
        }
        found
    }
}

fn ports(resources: &Resources) -> impl Iterator<Item = &Range> {
    resources
        .named("ports")
        .flat_map(|ports| match &ports.value {
            Value::Ranges(ranges) => ranges.as_slice(),
            Value::Scalar(_) | Value::Set(_) => &[],
        })
}

fn has(ranges: &[Range], port: u16) -> bool {
    let port = u64::from(port);
    ranges
        .iter()
        .any(|range| (range.begin..=range.end).contains(&port))
}

/// The inode and the port of each listening socket in a table.
fn listeners(table: &str) -> impl Iterator<Item = (u64, u16)> {
    table.lines().filter_map(|line| {
        let fields: Vec<&str> = line.split_ascii_whitespace().collect();
        let (_, port) = fields.get(1)?.rsplit_once(':')?;
        let port = u16::from_str_radix(port, 16).ok()?;
        let socket = fields.get(9)?.parse().ok()?;
        (fields[3] == TCP_LISTEN).then_some((socket, port))
    })
}

/// The inodes of a process's open sockets. Empty if it has exited.
fn sockets(process: &Path) -> Vec<u64> {
    let open = fs::read_dir(process.join("fd"));
    let open = open.into_iter().flatten().flatten();
    let sockets = open.filter_map(|file| {
        let link = fs::read_link(file.path()).ok()?;
        let number = link.to_str()?.strip_prefix("socket:[")?;
        number.strip_suffix(']')?.parse().ok()
    });
    sockets.collect()
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;
    use std::sync::Arc;

    use shoal_api::ContainerId;

    use super::*;
    use crate::runtime::sample;

    #[test]
    fn only_listening_sockets_count() {
        let table = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode\n\
                     0: 0100007F:7918 00000000:0000 0A 00000000:00000000 00:00000000 00000000 0 0 77 1 0\n\
                     1: 0100007F:7919 0100007F:1F90 01 00000000:00000000 00:00000000 00000000 0 0 78 1 0\n";
        assert_eq!(listeners(table).collect::<Vec<_>>(), [(77, 31000)]);
        assert_eq!(listeners("\n x y").count(), 0);
    }

    #[test]
    fn a_violation_is_reported_at_the_second_scan() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let (own, free) = (format!("ports:[{port}-{port}]"), "cpus:1");
        let stat = fs::read_to_string("/proc/self/stat").unwrap();
        // The test process stands in for a task.
        let running = |holds: &str| {
            vec![Running {
                task: Arc::new(sample::assignment(None, &[])),
                container: ContainerId(1),
                holds: Some(Resources::parse(holds).unwrap()),
                pid: usage::group(&stat),
            }]
        };
        let mut watch = PortWatch {
            node: NodeId(1),
            offered: ports(&Resources::parse(&own).unwrap()).copied().collect(),
            suspects: BTreeSet::new(),
        };
        let mut scan = |holds: &str| watch.scan(&running(holds));
        assert!(scan(free).is_empty());
        let key = sample::assignment(None, &[]).key;
        assert_eq!(scan(free), [(key, port)]);
        assert!(scan(&own).is_empty() && scan(free).is_empty());
        drop(listener);
        assert!(scan(free).is_empty());
    }
}
