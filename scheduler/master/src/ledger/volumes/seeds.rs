//! Decides what becomes of a provisional copy that a task has written to: the volume, or diverged data in the trash.

use std::sync::Arc;

use shoal_api::trash::{OwnedVolume, VolumeKey};
use shoal_api::{AgentId, InstanceId, TaskSpec, named, seed};
use shoal_builtin::services::Scale;
use shoal_builtin::services::ServicesCommand;
use shoal_offers::Effect;

use crate::ledger::apply::Applier;
use crate::ledger::state::State;

impl State {
    /// Whether the ledger has yet to decide about a written copy.
    pub(crate) fn is_undecided(&self, agent: AgentId, copy: &OwnedVolume) -> bool {
        let (volumes, name) = (&self.services.volumes, &copy.owner.service);
        let binding = volumes.named.get(name).map(|it| (it.agent, it.created));
        copy.terms.volume().is_some_and(|it| {
            *copy.terms == named::terms(name, it.created)
                && binding != Some((agent, it.created))
                && volumes
                    .trash
                    .pending_for(agent, VolumeKey::of(it))
                    .is_none()
        })
    }

    /// The instances whose tasks were launched with a provisional copy of a volume, each with the agent and the number of that copy.
    fn provisional_copies(&self, name: &str) -> Vec<(InstanceId, (AgentId, u64))> {
        let tasks = self.offers.tasks().filter(|it| it.row.holds());
        let all = tasks.filter_map(|task| {
            let (agent, spec) = (task.row.assignment.agent, &task.row.assignment.spec);
            let mut mounts = spec.named_volumes().iter();
            let mount = mounts.find(|it| &*it.name == name && spec.is_provisional(it))?;
            Some((InstanceId::parse(spec.id.as_str())?, (agent, mount.created)))
        });
        all.collect()
    }

    /// Gives a launch the mounts of all its seeds. Those of volumes that do not exist are provisional.
    pub(super) fn mount_seeds(&self, spec: &mut Arc<TaskSpec>) {
        if seed::seeds(&spec.demands).next().is_none() {
            return;
        }
        let demands = &mut Arc::make_mut(spec).demands;
        let added = seed::mount_seeds(demands, |_| true);
        for seed in seed::seeds_mut(demands) {
            let name = &seed.mount.name;
            seed.is_provisional =
                added.contains(name) && self.services.volumes.named.get(name).is_none();
        }
    }
}

impl Applier<'_> {
    /// Makes services mount the volumes that they seed and that have come to exist, by a write, another user or a restore. The
    /// instances with other copies are replaced.
    pub(crate) fn mount_bound_seeds(&mut self) {
        for (name, binding) in self.state.services.unmounted_seeds() {
            let copies = self.state.provisional_copies(&name).into_iter();
            let rivals = copies.filter(|it| it.1 != (binding.agent, binding.created));
            let rivals = Vec::from_iter(rivals.map(|it| it.0));
            self.change_services(|services, now, out| {
                services.mount_seeded(&name, &rivals, now, out)
            });
            self.revive_volume_users();
        }
    }

    /// The first written copy becomes the volume. A later one has diverged.
    pub(crate) fn keep_written_copy(&mut self, agent: AgentId, copy: &OwnedVolume) {
        let volume = copy
            .terms
            .volume()
            .filter(|_| self.state.is_undecided(agent, copy));
        let Some(created) = volume.map(|it| it.created) else {
            return;
        };
        if self.state.offers.agent(agent).is_none() {
            return;
        }
        let (name, services) = (copy.owner.service.as_str(), &self.state.services);
        let copies = self.state.provisional_copies(name);
        let writers = copies.into_iter().filter(|it| it.1 == (agent, created));
        let writers = Vec::from_iter(writers.map(|it| it.0));
        let is_wanted = !writers.is_empty() || services.seeders(name).next().is_some();
        let users = Vec::from_iter(copy.owner.users.iter().map(String::as_str));
        if is_wanted
            && services.can_keep_copy(name, agent)
            && self
                .state
                .services
                .volumes
                .named
                .bind(name, agent, created, &users)
        {
            self.mount_bound_seeds();
            return self.link_volumes();
        }
        let (instances, scale) = (writers, Scale::Keep);
        // A kill is never refused.
        let _killed = self.change_services(|services, now, out| {
            services.apply(now, ServicesCommand::Kill { instances, scale }, out)
        });
        self.state
            .services
            .volumes
            .trash
            .discard_diverged(agent, copy.clone());
        let terms = Arc::clone(&copy.terms);
        self.applied
            .effects
            .push(Effect::VolumeDestroyed { agent, terms });
    }
}
