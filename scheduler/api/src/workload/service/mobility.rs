//! Which services may leave an agent that still has their instance, or may have it.

use crate::workload::container::isolation::{Mount, Mounted};
use crate::workload::service::{ServiceKind, ServiceSpec, Unreachable};
use crate::workload::task::Demand;

impl ServiceSpec {
    /// Whether an instance can run on another agent without leaving data behind: it has no persistent volume and no
    /// writable host volume, and is not one of a system service.
    pub fn is_movable(&self) -> bool {
        let writes_host = |it: &Mounted| !it.read_only && matches!(it.what, Mount::Host(_));
        let mut demands = self
            .demands
            .iter()
            .chain(self.containers().iter().flat_map(|it| &it.demands));
        self.kind != ServiceKind::Everywhere
            && !self.has_volumes()
            && !demands.any(|it| matches!(it, Demand::Mounts(all) if all.iter().any(writes_host)))
    }

    /// Whether a second copy of an instance can run beside one that may still be alive: it has no volume, writable host
    /// path, writable NFS mount or lease, and does not run only once.
    pub fn is_stateless(&self) -> bool {
        self.may_start_on_minority() && self.nfs_volumes().all(|it| it.read_only)
    }

    /// Whether fewer than half of a site's agents may start it. The others may be alive behind a partition.
    pub fn may_start_on_minority(&self) -> bool {
        let rules = self.supervision();
        self.is_movable()
            && self.unreachable != Unreachable::Wait
            && !rules.is_exclusive
            && !rules.is_oneshot
    }
}
