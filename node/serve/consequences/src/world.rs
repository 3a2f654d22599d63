//! The ledger before and after a change, as the models read it.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, PoisonError};

use shoal_api::job::Switch;
use shoal_api::{AgentId, AgentInfo, NodeId, ServiceId, ServiceSpec, Timestamp};
use shoal_auth::authorize::Sight;
use shoal_builtin::placement::{Filter, Needs};
use shoal_builtin::services::{Fate, Placed};
use shoal_controllers::snapshots::record::SnapshotRecord;
use shoal_controllers::volumes::agent_name;
use shoal_master::{State, View};
use shoal_pki::ClusterKey;
use shoal_proxy::setup::Settings;

use crate::change::{Change, Exit};
use crate::definition::{Definition, Id};
use crate::index::{Index, Link, links};
use crate::outlook::Outlook;
use crate::report::listed;

/// What agents have reported to this master, outside the ledger.
pub trait Reports {
    /// The engine whose files a node has found in a named volume.
    fn database_in(&self, node: NodeId, volume: &str) -> Option<String>;

    /// Whether an agent has a secret as a file in its `secrets_dir`.
    fn has_secret_file(&self, name: &str) -> bool;

    /// The `VOLUME` paths of an image that a single instance runs on an agent. Empty until the agent has answered.
    fn image_volumes(&self, agent: AgentId, image: &str) -> Vec<String>;
}

/// No reports. [`standing`](crate::standing) needs none.
impl Reports for () {
    fn database_in(&self, _: NodeId, _: &str) -> Option<String> {
        None
    }

    fn has_secret_file(&self, _: &str) -> bool {
        false
    }

    fn image_volumes(&self, _: AgentId, _: &str) -> Vec<String> {
        Vec::new()
    }
}

/// The inputs of an analysis apart from the change.
pub struct Context<'a> {
    pub(crate) view: &'a View,
    pub(crate) sight: &'a Sight,
    pub(crate) reports: &'a dyn Reports,
    /// The key of the cluster's secrets, if it has one.
    pub(crate) key: Option<&'a ClusterKey>,
    pub(crate) now: Timestamp,
    cache: &'a Mutex<Index>,
    index: OnceCell<Index>,
    snapshots: OnceCell<Vec<SnapshotRecord>>,
    unchanged: Change,
    /// How often the models have looked up a service.
    #[cfg(test)]
    pub(crate) definitions_read: std::cell::Cell<usize>,
}

impl std::fmt::Debug for Context<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Context").finish_non_exhaustive()
    }
}

impl<'a> Context<'a> {
    /// `cache` outlives the request, and affects no result.
    pub fn new(
        (view, now): (&'a View, Timestamp),
        sight: &'a Sight,
        reports: &'a dyn Reports,
        key: Option<&'a ClusterKey>,
        cache: &'a Mutex<Index>,
    ) -> Context<'a> {
        Context {
            view,
            sight,
            reports,
            key,
            now,
            cache,
            index: OnceCell::new(),
            snapshots: OnceCell::new(),
            unchanged: Change::default(),
            #[cfg(test)]
            definitions_read: Default::default(),
        }
    }

    fn index(&self) -> &Index {
        self.index.get_or_init(|| {
            let mut cache = self.cache.lock().unwrap_or_else(PoisonError::into_inner);
            cache.update(&self.view.state);
            cache.clone()
        })
    }

    pub(crate) fn snapshots(&self) -> &[SnapshotRecord] {
        self.snapshots
            .get_or_init(|| SnapshotRecord::all(&self.view.state))
    }
}

/// The ledger with a change laid over it.
pub(crate) struct World<'a> {
    pub context: &'a Context<'a>,
    pub state: &'a State,
    pub change: &'a Change,
    /// The services that are absent whatever the change says.
    hidden: &'a BTreeSet<ServiceId>,
    /// The links of the changed definitions.
    written: OnceCell<Index>,
    /// What becomes of the services on departing agents.
    pub outlooks: BTreeMap<ServiceId, Outlook>,
}

impl<'a> World<'a> {
    pub fn current(context: &'a Context<'a>) -> World<'a> {
        World::new(
            context,
            &context.unchanged,
            &context.unchanged.already_removed,
        )
    }

    fn new(context: &'a Context<'a>, change: &'a Change, hidden: &'a BTreeSet<ServiceId>) -> Self {
        World {
            context,
            state: &context.view.state,
            change,
            hidden,
            written: OnceCell::new(),
            outlooks: BTreeMap::new(),
        }
    }

    pub fn get(&self, id: &Id) -> Option<Definition<'a>> {
        match id {
            Id::Service(id) => Some(Definition::Service(id.clone(), self.spec(id)?)),
            Id::Job(name) => {
                let stored = || {
                    let row = self.state.jobs.job(name)?;
                    Some((&*row.spec, self.state.jobs.demands_of(row.number)))
                };
                let written = self.change.jobs.get(name);
                let written = written.map(|it| it.as_ref().map(|it| (&it.0, &it.1[..])));
                let (spec, demands) = written.unwrap_or_else(stored)?;
                Some(Definition::Job(name.clone(), spec, demands))
            }
        }
    }

    pub fn spec(&self, id: &ServiceId) -> Option<&'a ServiceSpec> {
        #[cfg(test)]
        self.context.definitions_read.update(|it| it + 1);
        match self.change.services.get(id) {
            Some(written) => written.as_deref(),
            None if self.hidden.contains(id) => None,
            None => self.state.services.service(id).map(|row| &*row.spec),
        }
    }

    fn changed(&self) -> impl Iterator<Item = Id> + use<'a> {
        let change = self.change;
        let services = change.services.keys().chain(&change.restarts).cloned();
        services
            .map(Id::Service)
            .chain(change.jobs.keys().cloned().map(Id::Job))
    }

    /// The workloads with a link, including those that the caller cannot see. A finding must not name those.
    pub fn all_linked(&self, link: &Link) -> Vec<Definition<'a>> {
        let written = self.written.get_or_init(|| {
            let mut index = Index::default();
            for own in self.changed().filter_map(|id| self.get(&id)) {
                index.set(own.id(), Some(self.context.now), || links(&own));
            }
            index
        });
        let mut ids = BTreeSet::from_iter(self.context.index().get(link));
        ids.retain(|id| match id {
            Id::Service(id) => !self.change.services.contains_key(id),
            Id::Job(name) => !self.change.jobs.contains_key(name),
        });
        ids.extend(written.get(link));
        ids.iter().filter_map(|id| self.get(id)).collect()
    }

    /// The visible workloads with a link.
    pub fn linked(&self, link: &Link) -> Vec<Definition<'a>> {
        let mut all = self.all_linked(link);
        all.retain(|it| self.sees(it));
        all
    }

    /// The visible services in the same group as a service, without those in subgroups. The root is no such group.
    pub fn siblings(&self, id: &ServiceId) -> Vec<Definition<'a>> {
        let Some(group) = id.parent() else {
            return Vec::new();
        };
        let stored = self
            .state
            .services
            .definitions
            .services_below(group.as_str());
        let written = self.change.services.range(ServiceId::below(group.as_str()));
        let mut ids = BTreeSet::from_iter(stored.map(|it| it.0).chain(written.map(|it| it.0)));
        ids.retain(|it| it.parent().as_ref() == Some(&group));
        let all = ids
            .into_iter()
            .filter_map(|it| self.get(&Id::Service(it.clone())));
        all.filter(|it| self.sees(it)).collect()
    }

    pub fn sees(&self, own: &Definition<'_>) -> bool {
        let sight = self.context.sight;
        match own {
            Definition::Service(id, spec) => sight.service(id, spec),
            Definition::Job(name, spec, _) => {
                sight.covers_name(name.as_str()) && sight.built_in(spec.task.user.as_deref())
            }
        }
    }

    /// Whether it is meant to have tasks, and keeps some.
    pub fn runs(&self, own: &Definition<'_>) -> bool {
        own.service().is_none_or(|(id, spec)| {
            spec.instances > 0 && self.outlooks.get(id).is_none_or(|it| it.after > 0)
        })
    }

    /// The present instances of a service that are neither stopping nor unreachable.
    pub fn placed(&self, id: &ServiceId) -> impl Iterator<Item = &'a Placed> + use<'a> {
        let services = &self.state.services;
        let all = services
            .service(id)
            .into_iter()
            .flat_map(|it| services.instances_of(it.number));
        let all = all.filter_map(|(_, it)| it.placed());
        all.filter(|it| it.fate == Fate::Stays && it.lost.is_none())
    }

    /// The placement rules of a service that has no instances.
    pub fn filter<'s>(&self, id: &ServiceId, spec: &'s ServiceSpec) -> Filter<'s> {
        let fleet = self.state.fleet();
        let mut filter = Filter::new(Needs::service(spec), &fleet, []);
        let home = self.state.services.directory_agent(id, spec, &fleet);
        if let Some(agent) = home.filter(|it| !self.exit_of(*it).is_some_and(Exit::is_permanent)) {
            filter.stay_on(agent);
        }
        filter
    }

    /// The agent to which a named volume or a host directory ties a service.
    pub fn tied_agent(&self, id: &ServiceId, spec: &ServiceSpec) -> Option<AgentId> {
        let services = &self.state.services;
        let bound = spec
            .named_volumes()
            .find_map(|it| services.volumes.named.get(&it.name));
        bound
            .map(|it| it.agent)
            .or_else(|| services.directory_agent(id, spec, &self.state.fleet()))
    }

    /// How an agent leaves, if it does.
    pub fn exit_of(&self, agent: AgentId) -> Option<Exit> {
        let departure = self.change.departure.as_ref()?;
        departure.agents.contains(&agent).then_some(departure.exit)
    }

    /// Whether an agent stops routing traffic, voting and storing copies.
    pub fn is_off(&self, agent: AgentId) -> bool {
        self.exit_of(agent).is_some_and(Exit::ends_agent)
    }

    /// The agents that are not off.
    pub fn agents(&self) -> impl Iterator<Item = (AgentId, &'a AgentInfo)> {
        let all = self.state.offers.agents().map(|(id, row)| (id, &*row.info));
        all.filter(|it| !self.is_off(it.0))
    }

    /// The names of agents, for a message.
    pub fn agent_names(&self, agents: impl IntoIterator<Item = AgentId>) -> String {
        listed(BTreeSet::from_iter(
            agents.into_iter().map(|it| agent_name(self.state, it)),
        ))
    }

    /// The settings of the ingress, if it is enabled.
    pub fn ingress(&self) -> Option<Settings> {
        match &self.change.ingress {
            Some(written) => Some(written.clone()).filter(|it| it.is_enabled),
            None => Settings::of(&self.state.records),
        }
    }
}

/// A workload that a change creates, updates, scales, restarts or removes.
pub(crate) struct Edit<'a> {
    pub id: Id,
    pub old: Option<Definition<'a>>,
    pub new: Option<Definition<'a>>,
    /// Whether its instances are replaced.
    pub replaces: bool,
}

impl<'a> Edit<'a> {
    /// Both versions of a service that exists before and after.
    pub fn update(&self) -> Option<(&ServiceId, &'a ServiceSpec, &'a ServiceSpec)> {
        let (id, new) = self.new.as_ref()?.service()?;
        Some((id, self.old.as_ref()?.spec()?, new))
    }

    /// The new version, unless only the number of instances changes.
    pub fn redefined(&self) -> Option<&Definition<'a>> {
        let old = self.old.as_ref().map(Definition::stored);
        self.new.as_ref().filter(|it| old != Some(it.stored()))
    }
}

/// The two views that the models compare.
pub(crate) struct Comparison<'a> {
    pub before: World<'a>,
    pub after: World<'a>,
    /// The workloads that differ between them.
    pub edits: Vec<Edit<'a>>,
}

impl<'a> Comparison<'a> {
    /// `predict` returns the outlooks after the change.
    pub fn new(
        context: &'a Context<'a>,
        change: &'a Change,
        predict: impl FnOnce(&World<'a>) -> BTreeMap<ServiceId, Outlook>,
    ) -> Comparison<'a> {
        let before = World::new(context, &context.unchanged, &change.already_removed);
        let mut after = World::new(context, change, &change.already_removed);
        after.outlooks = predict(&after);
        let edits = after.changed().filter_map(|id| {
            let (old, new) = (before.get(&id), after.get(&id));
            let key = |own: &Definition<'a>| match own {
                Definition::Service(_, spec) => (own.stored(), spec.instances, spec.config),
                Definition::Job(_, spec, _) => {
                    (own.stored(), u32::from(spec.switch == Switch::On), 0)
                }
            };
            let configs = [&old, &new].map(|it| it.as_ref()?.spec().map(|it| it.config));
            let is_restart = matches!(&id, Id::Service(id) if change.restarts.contains(id));
            let replaces = is_restart || matches!(configs, [Some(old), Some(new)] if old != new);
            let is_hidden = old.as_ref().is_some_and(|it| !before.sees(it));
            let differs = is_restart || old.as_ref().map(key) != new.as_ref().map(key);
            (differs && !is_hidden).then_some(Edit {
                id,
                old,
                new,
                replaces,
            })
        });
        let edits = edits.collect();
        Comparison {
            before,
            after,
            edits,
        }
    }

    /// The visible services whose instances the change stops to start others: by an update, a rollback, a restart, a
    /// suspension, a new version of a secret, a move of their volumes, or the departure of a connected agent.
    pub fn replacements(&self) -> Vec<Edit<'a>> {
        let world = &self.after;
        let stops =
            |it: &&Edit<'a>| it.replaces || it.update().is_some_and(|it| it.2.instances == 0);
        let mut ids = BTreeSet::from_iter(self.edits.iter().filter(stops).map(|it| it.id.clone()));
        for (name, _) in world.change.secrets.iter().filter(|it| *it.1) {
            let linked = world.linked(&Link::Secret(name.clone()));
            let users = linked.iter().filter(|it| it.task_secrets().contains(name));
            ids.extend(users.map(Definition::id));
        }
        let is_ordered = |agent: &AgentId| {
            world.exit_of(*agent) != Some(Exit::Outage) && world.state.has_session(*agent)
        };
        let departing = world
            .outlooks
            .iter()
            .filter(|it| it.1.from.iter().any(is_ordered));
        let moving = departing.map(|it| it.0).chain(&world.change.moves);
        ids.extend(moving.cloned().map(Id::Service));
        let all = ids.into_iter().filter_map(|id| {
            Some(Edit {
                old: Some(self.before.get(&id).filter(|it| self.before.sees(it))?),
                new: Some(world.get(&id)?),
                id,
                replaces: true,
            })
        });
        all.collect()
    }

    /// The visible services that lose all their instances with departing agents.
    pub fn stopped(&self) -> Vec<Definition<'a>> {
        let stopped = self.after.outlooks.iter().filter(|it| it.1.after == 0);
        let all = stopped.filter_map(|(id, _)| self.before.get(&Id::Service(id.clone())));
        all.filter(|it| self.before.sees(it)).collect()
    }
}
