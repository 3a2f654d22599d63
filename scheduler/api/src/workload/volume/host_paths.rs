//! The paths of its agent's host to which a task can write data.

use std::collections::BTreeSet;
use std::path::Path;

use crate::ServiceSpec;
use crate::workload::container::isolation::Mount;
use crate::workload::task::Demand;

/// Host paths that hold no data of a service.
const SYSTEM_PATHS: [&str; 7] = [
    "/dev",
    "/etc/localtime",
    "/etc/timezone",
    "/proc",
    "/run",
    "/sys",
    "/var/run",
];

/// The absolute host paths that one container mounts writable, apart from those of the system.
pub fn written(demands: &[Demand]) -> impl Iterator<Item = &str> {
    let mounts = demands.iter().flat_map(|demand| {
        let Demand::Mounts(all) = demand else {
            return &[][..];
        };
        all
    });
    let paths = mounts
        .filter(|it| !it.read_only)
        .filter_map(|it| match &it.what {
            Mount::Host(path) => Some(&**path),
            Mount::Sandbox(_) | Mount::Memory(_) | Mount::Secret(_) => None,
        });
    paths.filter(|path| {
        path.starts_with('/')
            && !SYSTEM_PATHS
                .iter()
                .any(|it| Path::new(path).starts_with(it))
    })
}

/// Whether two paths are equal, or one is below the other.
pub fn overlap(one: &str, other: &str) -> bool {
    Path::new(one).starts_with(other) || Path::new(other).starts_with(one)
}

impl ServiceSpec {
    /// The [`written`] paths of all its containers.
    pub fn host_directories(&self) -> BTreeSet<&str> {
        let containers = self.containers().iter().map(|it| &it.demands);
        let all = containers.chain([&self.demands]);
        all.flat_map(|it| written(it)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::isolation::Mounted;

    #[test]
    fn only_writable_absolute_paths_outside_the_system_hold_data() {
        let mounts = [
            ("/srv/db", false),
            ("/srv/config", true),
            ("relative", false),
            ("/var/run/docker.sock", false),
            ("/running", false),
        ];
        let mounts = mounts.map(|(path, read_only)| Mounted {
            at: "/data".into(),
            read_only,
            what: Mount::Host(path.into()),
        });
        let demands = [Demand::NoNetwork, Demand::Mounts(mounts.into())];
        assert!(written(&demands).eq(["/srv/db", "/running"]));
        assert!(overlap("/srv", "/srv/db/") && overlap("/srv/db/wal", "/srv/db"));
        assert!(!overlap("/srv/db", "/srv/db2"));
    }
}
