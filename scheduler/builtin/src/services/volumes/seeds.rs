//! Makes the definitions that seed a volume mount it, once a provisional copy has become that volume.

use std::collections::BTreeMap;
use std::sync::Arc;

use shoal_api::named::Binding;
use shoal_api::{AgentId, InstanceId, ServiceId, ServiceSpec};

use crate::services::{Consequence, Context, ServiceChange, ServiceRow, Services};

/// The definitions that a service runs or is about to run.
fn specs(row: &ServiceRow) -> impl Iterator<Item = &Arc<ServiceSpec>> {
    let former = row.goal.former.iter().map(|it| &it.spec);
    former.chain([&row.spec, &row.goal.spec])
}

fn seeds(row: &ServiceRow, name: &str) -> bool {
    let mut all = specs(row).flat_map(|it| it.seeds());
    all.any(|it| &*it.mount.name == name)
}

impl Services {
    /// The services that seed a volume.
    pub fn seeders<'a>(
        &'a self,
        name: &'a str,
    ) -> impl Iterator<Item = (&'a ServiceId, &'a ServiceRow)> {
        self.services().filter(move |(_, row)| seeds(row, name))
    }

    /// The volumes that exist, and that a service seeds without mounting them.
    pub fn unmounted_seeds(&self) -> BTreeMap<Arc<str>, Binding> {
        let mut all = BTreeMap::new();
        for spec in self.services().flat_map(|(_, row)| specs(row)) {
            let names = spec.seeds().map(|it| &it.mount.name);
            for name in names.filter(|name| spec.named_volumes().all(|it| it.name != **name)) {
                all.extend(
                    self.volumes
                        .named
                        .get(name)
                        .map(|it| (Arc::clone(name), it)),
                );
            }
        }
        all
    }

    /// Whether a new volume on this agent leaves each of its seeders with all volumes on one agent.
    pub fn can_keep_copy(&self, name: &str, agent: AgentId) -> bool {
        let named = &self.volumes.named;
        !named.is_full()
            && self.seeders(name).all(|(_, row)| {
                let mut others = row
                    .spec
                    .named_volumes()
                    .filter_map(|it| named.get(&it.name));
                let mut homes = self.homes_of(row.number).filter(|(_, it)| !it.doomed);
                others.all(|it| it.agent == agent && !it.is_locked)
                    && homes.all(|(_, it)| it.agent == agent)
            })
    }

    /// Makes the seeders of a volume that was just bound mount it. `rivals` are the instances with other copies, which stop.
    pub fn mount_seeded(
        &mut self,
        name: &str,
        rivals: &[InstanceId],
        now: Context<'_>,
        out: &mut Vec<Consequence>,
    ) {
        let mount = |spec: &mut Arc<ServiceSpec>| Arc::make_mut(spec).mount_seeds(|it| it == name);
        let all = Vec::from_iter(self.seeders(name).map(|(id, row)| (id.clone(), row.number)));
        for (id, service) in &all {
            self.definitions.update(id, |row| {
                mount(&mut row.spec);
                mount(&mut row.goal.spec);
                if let Some(former) = &mut row.goal.former {
                    mount(&mut Arc::make_mut(former).spec);
                }
            });
            // An instance with a volume cannot run beside its replacement.
            for instance in Vec::from_iter(self.instances_of(*service).map(|(id, _)| id)) {
                if self.instances.is_migrating(instance) {
                    self.instances.set_migration(instance, false, None);
                }
            }
        }
        self.kill(now, rivals, crate::services::Scale::Keep, out);
        for (_, service) in all {
            self.reconcile(service, now, out);
        }
    }

    /// Mounts the existing volumes that new definitions seed. A rollback passes here too, so no change can leave them.
    pub(crate) fn mount_existing_seeds(&self, changes: &mut [ServiceChange]) {
        for spec in changes.iter_mut().filter_map(|it| it.wanted.spec_mut()) {
            spec.mount_seeds(|name| self.volumes.named.get(name).is_some());
        }
    }
}
