//! Sites as the ledger knows them: their members, services, jobs and standbys.

pub(crate) mod plan;
pub mod site_settings;
mod volumes;

use std::collections::BTreeMap;
use std::sync::Arc;

use shoal_api::job::JobName;
use shoal_api::site::policy_in;
use shoal_api::{AgentId, ServiceId};
use shoal_builtin::jobs::JobRow;
use shoal_builtin::services::ServiceRow;
use shoal_offers::{AgentRow, TaskRef};

use super::built_in::pins::pins_framework;
use super::state::State;

#[derive(Clone, Debug, Default)]
pub struct Site<'a> {
    /// The agents with its name as their `site` attribute, connected or not.
    pub members: Vec<(AgentId, &'a AgentRow)>,
    /// The services that declare it, oldest first.
    pub services: Vec<(&'a ServiceId, &'a ServiceRow)>,
    /// The jobs that declare it.
    pub jobs: Vec<(&'a JobName, &'a JobRow)>,
    /// Its standbys that hold resources, including those that are being killed. Of a pod, the main container.
    pub standbys: Vec<TaskRef<'a>>,
    /// The other containers of its standbys.
    pub sidecars: Vec<TaskRef<'a>>,
}

impl<'a> Site<'a> {
    /// The number of members that have a session.
    pub fn connected(&self) -> usize {
        let members = self.members.iter();
        members.filter(|(_, row)| row.is_connected()).count()
    }

    /// Whether fewer than half of its members have a session.
    pub fn is_dark(&self) -> bool {
        self.connected() * 2 < self.members.len()
    }

    /// The standbys of a service that are not being killed.
    pub fn standbys_of(&self, service: &ServiceId) -> impl Iterator<Item = TaskRef<'a>> {
        self.standbys.iter().copied().filter(move |task| {
            let own = task.row.assignment.spec.site_task();
            task.row.kill.is_none() && own.is_some_and(|own| own.service == *service)
        })
    }
}

pub(crate) type Sites<'a> = BTreeMap<Arc<str>, Site<'a>>;

impl State {
    /// Every site that an agent, a service or a job names.
    pub fn sites(&self) -> Sites<'_> {
        let mut sites = self.site_work();
        for (agent, row) in self.offers.agents() {
            if let Some(name) = row.info.site() {
                sites.entry(name).or_default().members.push((agent, row));
            }
        }
        sites
    }

    /// The sites that have services, jobs or standbys.
    pub(crate) fn sites_with_work(&self) -> Sites<'_> {
        let mut sites = self.site_work();
        let agents = (!sites.is_empty()).then(|| self.offers.agents());
        for (agent, row) in agents.into_iter().flatten() {
            if let Some(site) = row.info.site().and_then(|name| sites.get_mut(&name)) {
                site.members.push((agent, row));
            }
        }
        sites
    }

    fn site_work(&self) -> Sites<'_> {
        let mut sites = Sites::new();
        for (id, row) in self.services.services() {
            if let Some(policy) = row.goal.spec.site() {
                let site = sites.entry(Arc::clone(&policy.site)).or_default();
                site.services.push((id, row));
            }
        }
        for number in self.jobs.locals() {
            if let Some(policy) = policy_in(self.jobs.demands_of(number)) {
                let site = sites.entry(Arc::clone(&policy.site)).or_default();
                site.jobs.extend(self.jobs.numbered(number));
            }
        }
        for task in self.offers.tasks_of_framework(&pins_framework()) {
            let spec = &task.row.assignment.spec;
            if let Some(policy) = spec
                .site()
                .filter(|_| spec.is_standby() && task.row.holds())
            {
                let site = sites.entry(Arc::clone(&policy.site)).or_default();
                match task.row.assignment.is_sidecar() {
                    true => site.sidecars.push(task),
                    false => site.standbys.push(task),
                }
            }
        }
        for site in sites.values_mut() {
            site.services.sort_by_key(|(_, row)| row.number);
        }
        sites
    }
}
