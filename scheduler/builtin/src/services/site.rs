//! Site services, which pause while their site is *dark*: disconnected from the masters.
//!
//! The instances of a dark site most likely still run. Its services therefore neither replace them nor update them.

use std::collections::BTreeMap;
use std::sync::Arc;

use shoal_api::call::Launch;
use shoal_api::site::SiteTask;
use shoal_api::task::Demand;
use shoal_api::{
    AgentId, AgentInfo, InstanceId, Instant, Plant, Resources, ServiceId, ServiceRefusal,
    ServiceSpec, TaskId, TaskSpec,
};

use super::plan::{self, Definition};
use super::rolling::{Actions, Member};
use super::row::Mark;
use super::settle::is_inactive;
use super::{Consequence, Context, Moment, ServiceChange, ServiceRow, Services, Stage, Wanted};
use crate::limits::SITE_SERVICES;
use crate::placement::{FixedPorts, Needs};

/// The environment variable that is set in a standby.
const STANDBY_VARIABLE: &str = "SHOAL_STANDBY";

impl Services {
    /// Whether a service is paused because its site is dark.
    pub fn is_dark(&self, service: u64) -> bool {
        self.dark.contains(&service)
    }

    /// The numbers of those services, including removed ones.
    pub fn dark_services(&self) -> impl Iterator<Item = u64> {
        self.dark.iter().map(|(service, _)| *service)
    }

    /// Pauses or resumes a service. Its timers for unreachable instances and for its update restart when it resumes.
    pub(super) fn set_dark(
        &mut self,
        service: u64,
        is_dark: bool,
        now: Context<'_>,
        out: &mut Vec<Consequence>,
    ) {
        let was_dark = match is_dark {
            true => self.dark.insert(service, Mark),
            false => self.dark.remove(&service),
        };
        let found = self.service_of(InstanceId { service, number: 0 });
        let Some((id, row)) = found.filter(|_| was_dark.is_some() != is_dark) else {
            return;
        };
        let (id, spec) = (id.clone(), Arc::clone(&row.goal.spec));
        let since = self.lost_since(service, *now);
        let awaited = self.instances_of(service).filter(|(_, one)| {
            let lost = one.placed().filter(|placed| placed.lost.is_some());
            lost.is_some_and(|placed| !is_inactive(placed, &spec, now.time))
        });
        for instance in awaited.map(|(id, _)| id).collect::<Vec<_>>() {
            self.instances.update(&instance, |row| {
                if let Stage::Placed(placed) = &mut row.stage {
                    placed.lost = Some(since);
                }
            });
            self.remind_of_lost(service, since, &spec);
        }
        if !is_dark {
            self.services.update(&id, |row| row.goal.since = now.time);
            self.remind_of_limit(service);
            self.settle(service, now, out);
        }
    }

    /// Whether the unreachable instances of a service are kept, even those that were already inactive.
    pub(super) fn are_timers_paused(&self, service: u64, now: Moment) -> bool {
        self.is_dark(service) && !now.plants.has(Plant::TimersRunInTheDark)
    }

    /// When the timers start for an instance that becomes unreachable at `now`.
    pub(super) fn lost_since(&self, service: u64, now: Moment) -> Instant {
        match self.are_timers_paused(service, now) {
            true => Instant::NEVER,
            false => now.time,
        }
    }

    /// Refuses changes that would bring a site above [`SITE_SERVICES`].
    pub(super) fn check_site_sizes(&self, changes: &[ServiceChange]) -> Result<(), ServiceRefusal> {
        let site_of = |spec: &ServiceSpec| spec.site().map(|policy| Arc::clone(&policy.site));
        let mut sizes: BTreeMap<Arc<str>, isize> = BTreeMap::new();
        for change in changes.iter().filter(|one| one.wanted != Wanted::Restart) {
            let old = self.service(&change.service).map(|row| &*row.spec);
            for (spec, amount) in [(old, -1), (change.wanted.spec(), 1)] {
                if let Some(site) = spec.and_then(site_of) {
                    *sizes.entry(site).or_default() += amount;
                }
            }
        }
        sizes.retain(|_, growth| *growth > 0);
        let all = (!sizes.is_empty()).then(|| self.services());
        for site in all
            .into_iter()
            .flatten()
            .filter_map(|(_, row)| site_of(&row.spec))
        {
            sizes.entry(site).and_modify(|size| *size += 1);
        }
        let full = sizes
            .iter()
            .find(|(_, size)| size.unsigned_abs() > SITE_SERVICES);
        full.map_or(Ok(()), |(site, _)| {
            Err(ServiceRefusal::TooMany {
                what: Arc::from(format!("services in site {site}")),
                limit: SITE_SERVICES as u64,
            })
        })
    }

    /// Kills an inactive instance of a site service that has returned, if its replacement is healthy. After a reboot
    /// its agent reports it as running before it has a process, so keeping the older one would cause an outage.
    pub(super) fn yield_to_replacement(
        &mut self,
        id: InstanceId,
        was: &super::row::Placed,
        now: Moment,
        out: &mut Vec<Consequence>,
    ) {
        let spec = self.service_of(id).map(|(_, row)| &row.goal.spec);
        if !spec.is_some_and(|spec| spec.site().is_some() && is_inactive(was, spec, now.time)) {
            return;
        }
        let own = self.identified(id.service).find(|(one, ..)| *one == id);
        let index = own.and_then(|(.., identity)| Some(identity?.index));
        let is_replaced = self.identified(id.service).any(|(other, row, identity)| {
            other != id
                && identity.is_some_and(|identity| Some(identity.index) == index)
                && row.placed().is_some_and(|placed| placed.serves())
        });
        if is_replaced {
            self.end(id, out);
        }
    }

    /// Drops the actions that would interrupt a site service when its agents reconnect.
    pub(super) fn spare_site(&self, row: &ServiceRow, members: &[Member], actions: &mut Actions) {
        if row.goal.spec.site().is_none() {
            return;
        }
        let is_dark = self.is_dark(row.number) || self.holds_update(row);
        actions.stop.retain(|id| {
            let placed = self.instance(*id).and_then(|one| one.placed());
            placed.is_none_or(|placed| !is_dark && placed.lost.is_none())
        });
        let is_vacant = |index: u32| members.iter().all(|member| member.index != index);
        (actions.start).retain(|(index, _)| !is_dark || is_vacant(*index));
    }
}

/// Refuses to scale an exclusive service beyond one instance.
pub(super) fn check_exclusive(changes: &[ServiceChange]) -> Result<(), ServiceRefusal> {
    let is_many = |spec: &ServiceSpec| spec.instances > 1 && spec.is_exclusive();
    let found = changes
        .iter()
        .find(|it| it.wanted.spec().is_some_and(is_many));
    found.map_or(Ok(()), |it| {
        Err(ServiceRefusal::Exclusive(it.service.clone()))
    })
}

/// What the agent of a site service's task reports about it. `None` for other services.
pub(super) fn demand(
    service: &ServiceId,
    definition: Definition<'_>,
    ports: &[u16],
) -> Option<Demand> {
    let spec = definition.spec;
    spec.site()?;
    let on_host = spec.ports.iter().zip(ports);
    let on_host = on_host.filter(|(wanted, _)| wanted.is_of_machine());
    let ports = on_host.map(|(wanted, port)| (wanted.name.clone().unwrap_or_default(), *port));
    let statuses = spec.readiness.iter().flat_map(|ready| &ready.statuses);
    Some(Demand::SiteTask(Arc::new(SiteTask {
        service: service.clone(),
        configured: definition.configured,
        is_standby: false,
        ports: ports.collect(),
        ready_statuses: statuses.copied().collect(),
    })))
}

/// A standby that is to be launched.
#[derive(Clone, Copy, Debug)]
pub struct Standby<'a> {
    pub service: (&'a ServiceId, &'a ServiceRow),
    /// Its value of `SHOAL_INSTANCE_INDEX`.
    pub index: u32,
    /// Makes its task id unique.
    pub serial: u64,
    /// The `created` number of its own directories of named volumes. No other copy has it.
    pub copy: u64,
    /// What it gets for local overrides.
    pub delegation: Option<super::Delegation<'a>>,
    /// Selects the current definition, or the one that an update replaces.
    pub config: u64,
    /// What its dynamic ports avoid.
    pub avoided_ports: &'a FixedPorts<'a>,
}

impl Standby<'_> {
    /// Its task or task group on an agent, with resources and ports out of `free`. `None` if it does not fit.
    pub fn launch(self, agent: (AgentId, &AgentInfo), free: &Resources) -> Option<Launch> {
        let (id, row) = self.service;
        let instance = InstanceId {
            service: row.number,
            number: self.serial,
        };
        let goal = &row.goal;
        let former = goal
            .former
            .iter()
            .map(|it| (&it.spec, it.version, it.configured));
        let mut both = [(&goal.spec, goal.version, goal.configured)]
            .into_iter()
            .chain(former);
        let (spec, version, configured) = both.find(|(spec, ..)| spec.config == self.config)?;
        let definition = Definition {
            spec,
            version,
            configured,
            index: Some(self.index),
            delegation: self.delegation,
            ledger: None,
        };
        let mut needs = Needs::service(spec);
        needs.avoided_ports = Some(self.avoided_ports);
        let fit = needs.fit(free, instance)?;
        super::fallback::launch(definition, &fit.ports, agent.1, |definition, ports| {
            let launch = plan::build(
                id,
                definition,
                instance,
                ports,
                fit.resources.clone(),
                agent,
            )?;
            self.convert(launch, definition)
        })
    }

    /// Turns the launch of an instance into that of this standby.
    fn convert(self, mut launch: Launch, definition: Definition<'_>) -> Option<Launch> {
        let id = self.service.0;
        let path = id.as_str().trim_start_matches('/').replace('/', "_");
        let name = format!("{path}.standby-{}-{}", self.serial, self.index);
        if let Launch::Task { spec, .. } = &mut launch {
            make_standby(Arc::make_mut(spec), &name)?;
        } else if let Launch::Hosted(pod) = &mut launch {
            Arc::make_mut(&mut pod.executor).id = TaskId::new(&name).ok()?;
            for (task, container) in pod.tasks.iter_mut().zip(definition.spec.containers()) {
                let task = Arc::make_mut(task);
                task.environment
                    .extend([(Arc::from("MESOS_EXECUTOR_ID"), Arc::from(&*name))]);
                make_standby(task, &format!("{name}-{}", container.name))?;
            }
        }
        for task in super::fallback::tasks(&mut launch) {
            let mounts = shoal_api::named::mounts_mut(&mut Arc::make_mut(task).demands);
            mounts.iter_mut().for_each(|it| it.created = self.copy);
        }
        Some(launch)
    }
}

/// Turns the task of an instance into that of a standby.
fn make_standby(task: &mut TaskSpec, id: &str) -> Option<()> {
    task.id = TaskId::new(id).ok()?;
    let variables = [("MESOS_TASK_ID", id), (STANDBY_VARIABLE, "1")];
    let variables = variables.map(|(name, value)| (Arc::from(name), Arc::from(value)));
    task.environment.extend(variables);
    for demand in task.demands.iter_mut() {
        if let Demand::SiteTask(own) = demand {
            Arc::make_mut(own).is_standby = true;
        }
    }
    Some(())
}
