//! The rules of named volumes that span services, jobs and tasks: binding, sharing and removal.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use shoal_api::call::{AgentName, Launch};
use shoal_api::job::JobName;
use shoal_api::named::{NamedMount, mounts, mounts_mut};
use shoal_api::operation::Step;
use shoal_api::service::{Constraint, Deployed};
use shoal_api::{AgentId, ServiceId, ServiceRefusal, TaskKey};
use shoal_builtin::Services;
use shoal_builtin::jobs::JobsCommand;
use shoal_builtin::services::transfers::Subject;
use shoal_builtin::services::{ServiceChange, ServicesCommand};
use shoal_offers::{Effect, OffersCommand, Standing};

use crate::ledger::apply::Applier;
use crate::ledger::batch;
use crate::ledger::state::{LedgerCommand, State};

/// The definitions that mount a named volume.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VolumeUsers {
    /// The services, including those that an unfinished update can roll back to it.
    pub services: Vec<ServiceId>,
    /// The jobs.
    pub jobs: Vec<JobName>,
}

/// The named volumes of one definition, which must be on one agent.
struct Link<'a> {
    names: BTreeSet<&'a str>,
    /// The agent of its sized volumes.
    home: Option<AgentId>,
    users: Vec<&'a str>,
    constraints: &'a [Constraint],
}

fn names<'a>(mounts: impl IntoIterator<Item = &'a NamedMount>) -> BTreeSet<&'a str> {
    mounts.into_iter().map(|it| &*it.name).collect()
}

/// Whether a command writes a definition with a named volume.
pub(crate) fn names_volumes(command: &LedgerCommand) -> bool {
    let in_change = |it: &ServiceChange| {
        it.wanted
            .spec()
            .is_some_and(|it| it.named_volumes().next().is_some())
    };
    let in_services = |it: &ServicesCommand| {
        matches!(it, ServicesCommand::Change { changes, .. } if changes.iter().any(in_change))
            || matches!(it, ServicesCommand::ChangeIndexes { change, .. } if in_change(change))
    };
    let in_jobs =
        |it: &JobsCommand| matches!(it, JobsCommand::Write(it) if !mounts(&it.demands).is_empty());
    let in_step = |step: &batch::Step| {
        matches!(step, batch::Step::Services(it) if in_services(it))
            || matches!(step, batch::Step::Jobs(it) if in_jobs(it))
    };
    matches!(command, LedgerCommand::Batch(steps) if steps.iter().any(in_step))
        || matches!(command, LedgerCommand::Services(it) if in_services(it))
        || matches!(command, LedgerCommand::Jobs(it) if in_jobs(it))
}

impl State {
    /// The users of each named volume that has any.
    pub fn all_volume_users(&self) -> BTreeMap<&str, VolumeUsers> {
        let mut all = BTreeMap::<_, VolumeUsers>::new();
        for (id, row) in self.services.services() {
            let former = row.goal.former.iter().map(|it| &it.spec);
            let specs = former.chain([&row.spec, &row.goal.spec]);
            for name in names(specs.flat_map(|it| it.named_volumes())) {
                all.entry(name).or_default().services.push(id.clone());
            }
        }
        for (job, row) in self.jobs.jobs() {
            for name in names(mounts(self.jobs.demands_of(row.number))) {
                all.entry(name).or_default().jobs.push(job.clone());
            }
        }
        all
    }

    /// The users of one named volume.
    pub fn volume_users(&self, name: &str) -> VolumeUsers {
        self.all_volume_users().remove(name).unwrap_or_default()
    }

    /// The tasks that mount a named volume, including stopping and unreachable ones.
    pub fn volume_tasks(&self, name: &str) -> Vec<TaskKey> {
        let binding = self.services.volumes.named.get(name).into_iter();
        let tasks = binding.flat_map(|it| self.offers.held_on(it.agent));
        let users = tasks.filter(|it| {
            it.row.holds() && names(it.row.assignment.spec.named_volumes()).contains(name)
        });
        users.map(|it| it.key.clone()).collect()
    }

    /// Checks that a named volume has no user, or that its agent is gone.
    ///
    /// # Errors
    /// The first user.
    pub fn check_unused(&self, name: &str) -> Result<(), ServiceRefusal> {
        let agent = self.services.volumes.named.get(name).map(|it| it.agent);
        let is_lost =
            agent.is_some_and(|it| self.offers.agent(it).is_none() && !self.offers.is_down(it));
        let (users, tasks) = (self.volume_users(name), self.volume_tasks(name));
        let services = users
            .services
            .iter()
            .map(|it| format!("service {it}; remove it or its mount first"));
        let jobs = users
            .jobs
            .iter()
            .map(|it| format!("job {it}; remove it or its mount first"));
        let tasks = tasks
            .iter()
            .map(|it| format!("task {}; wait until it has stopped", it.task));
        match services
            .chain(jobs)
            .chain(tasks)
            .next()
            .filter(|_| !is_lost)
        {
            Some(user) => Err(ServiceRefusal::Volume(
                format!("volume {name} is used by {user}").into(),
            )),
            None => Ok(()),
        }
    }

    /// A named volume, and all that share a user with it, directly or through other volumes.
    pub fn volume_group(&self, name: &str) -> BTreeSet<String> {
        let (mut group, mut links) = (BTreeSet::from([name]), self.links());
        while let Some(at) = links.iter().position(|it| !it.names.is_disjoint(&group)) {
            group.extend(links.swap_remove(at).names);
        }
        group.into_iter().map(str::to_owned).collect()
    }

    fn links(&self) -> Vec<Link<'_>> {
        let services = self
            .services
            .services()
            .filter(|(_, row)| row.spec.has_volumes());
        let services = services.map(|(_, row)| Link {
            names: names(row.spec.named_volumes()),
            home: self
                .services
                .homes_of(row.number)
                .find_map(|(_, it)| (!it.doomed).then_some(it.agent)),
            users: row.spec.users().map(Option::unwrap_or_default).collect(),
            constraints: &row.spec.task.constraints,
        });
        let jobs = self.jobs.jobs().map(|(_, row)| Link {
            names: names(mounts(self.jobs.demands_of(row.number))),
            home: None,
            users: vec![row.spec.task.user.as_deref().unwrap_or_default()],
            constraints: &row.spec.task.constraints,
        });
        services
            .chain(jobs)
            .filter(|it| !it.names.is_empty())
            .collect()
    }
}

impl Applier<'_> {
    /// The number of a volume that this command creates. Unlike a counter, it does not repeat after a restore.
    fn volume_number(&self) -> u64 {
        self.header.wall.as_nanos().unsigned_abs()
    }

    /// Points the launches of a built-in framework to the authoritative copies of their named volumes. Returns false if
    /// one is locked, or if another launch has created it elsewhere since the leader planned this one.
    pub(crate) fn locate_volumes(&self, command: &mut OffersCommand) -> bool {
        if let OffersCommand::Accepted {
            launches,
            claim: Some(_),
            ..
        } = command
        {
            return launches.iter_mut().all(|it| self.locate(it));
        }
        let OffersCommand::Operated {
            steps,
            claim: Some(_),
            ..
        } = command
        else {
            return true;
        };
        steps.iter_mut().all(|step| match step {
            Step::Launch(launch) => self.locate(launch),
            Step::Operation(_) => true,
        })
    }

    fn locate(&self, launch: &mut Launch) -> bool {
        let (agent, specs) = match launch {
            Launch::Task { agent, spec } | Launch::TaskIn { agent, spec, .. } => {
                (&*agent, std::slice::from_mut(spec))
            }
            Launch::Hosted(hosted) => (&hosted.agent, &mut hosted.tasks[..]),
            Launch::Invalid { .. } | Launch::InvalidGroup { .. } | Launch::Unauthorized { .. } => {
                return true;
            }
        };
        specs.iter_mut().for_each(|it| self.state.mount_seeds(it));
        let users = specs.iter_mut().filter(|it| !it.named_volumes().is_empty());
        let mut all = users.flat_map(|spec| mounts_mut(&mut Arc::make_mut(spec).demands));
        all.all(|mount| {
            let binding = self.state.services.volumes.named.get(&mount.name);
            mount.created = binding.map_or(self.volume_number(), |it| it.created);
            binding.is_none_or(|it| !it.is_locked && *agent == AgentName::Id(it.agent))
        })
    }

    /// Binds the new volumes of these tasks to their agent.
    pub(crate) fn bind_volumes(&mut self, tasks: &[TaskKey]) {
        let (named, mut has_new) = (&mut self.state.services.volumes.named, false);
        for row in tasks.iter().filter_map(|key| self.state.offers.task(key)) {
            let (agent, spec) = (row.assignment.agent, &row.assignment.spec);
            let mounts = spec.named_volumes().iter();
            for mount in mounts.filter(|it| !spec.is_provisional(it)) {
                let user = spec.user.as_deref().unwrap_or_default();
                has_new |= named.bind(&mount.name, agent, mount.created, &[user]);
            }
        }
        if has_new {
            self.link_volumes();
        }
    }

    /// Binds each new volume that shares a user with an existing one to the same agent. Otherwise its first launch could
    /// create it elsewhere, and a job that backs up both could never run.
    pub(crate) fn link_volumes(&mut self) {
        let (mut named, mut links) = (
            self.state.services.volumes.named.clone(),
            self.state.links(),
        );
        let mut has_new = true;
        while std::mem::take(&mut has_new) {
            links.retain(|link| {
                let bound = link.names.iter().find_map(|name| named.get(name));
                let agent = bound.map(|it| it.agent).or(link.home);
                let Some(agent) = agent.filter(|it| self.state.offers.agent(*it).is_some()) else {
                    return true;
                };
                for name in &link.names {
                    has_new |= named.get(name).is_none()
                        && !named.is_full()
                        && !Services::holds_back(name, link.constraints, &self.state.fleet())
                        && named.bind(name, agent, self.volume_number(), &link.users);
                }
                false
            });
        }
        self.state.services.volumes.named = named;
        self.mount_bound_seeds();
    }

    /// Records the volumes that were created or moved after the backup, from the tasks that an agent reports.
    pub(crate) fn adopt_volumes(&mut self, agent: AgentId) {
        let (services, tasks) = (&mut self.state.services, self.state.offers.held_on(agent));
        // After the hold, tasks may have written to the copy that the ledger knows.
        let is_newer = services.hold().is_some();
        for task in tasks.filter(|it| it.row.holds() && it.row.standing == Standing::Orphan) {
            let spec = &task.row.assignment.spec;
            // A standby's directory is empty unless a generation names it.
            let mounts = spec
                .named_volumes()
                .iter()
                .filter(|it| !spec.is_standby() && !spec.is_provisional(it));
            for mount @ NamedMount { name, created, .. } in mounts {
                let user = spec.user.as_deref().unwrap_or_default();
                if !services.volumes.named.bind(name, agent, *created, &[user]) && is_newer {
                    services.volumes.named.rebind(name, agent, *created);
                    let subject = Subject::Named(name.to_string());
                    services
                        .volumes
                        .reinstate_copy(&subject, agent, &mount.terms());
                }
            }
        }
    }

    /// Moves an unused volume to the trash. A volume whose agent is gone is forgotten, and its users start with a new one.
    pub(crate) fn remove_named_volume(
        &mut self,
        name: String,
    ) -> Result<Option<Deployed>, ServiceRefusal> {
        let (offers, named) = (&self.state.offers, &self.state.services.volumes.named);
        let (agent, volume) = (named.get(&name).map(|it| it.agent), named.owned(&name));
        let lost = agent.filter(|it| offers.agent(*it).is_none() && !offers.is_down(*it));
        self.state.check_unused(&name)?;
        self.change_services(|services, now, out| {
            services.apply(now, ServicesCommand::RemoveVolume(name), out)
        })?;
        if let Some(agent) = lost {
            self.forget_lost_homes(agent);
            self.revive_volume_users();
        } else if let Some((agent, terms)) = agent.zip(volume.map(|it| it.terms)) {
            self.applied
                .effects
                .push(Effect::VolumeDestroyed { agent, terms });
        }
        Ok(None)
    }

    /// Asks again for the offers that services and jobs declined while a volume was unavailable.
    pub(crate) fn revive_volume_users(&mut self) {
        self.sync_service_demand(0, true);
        self.sync_job_demand(0, None);
    }
}
