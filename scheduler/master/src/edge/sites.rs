//! Sites as the ledger knows them: their members, services, jobs and standbys.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use shoal_api::job::JobName;
use shoal_api::site::policy_in;
use shoal_api::{AgentId, ServiceId};
use shoal_builtin::ServicesCommand;
use shoal_builtin::jobs::JobRow;
use shoal_builtin::services::ServiceRow;
use shoal_offers::{AgentRow, TaskRef};

use super::pins_framework;
use crate::limits::{SITE_HOLDER_LOST, SITE_RECOVERY};
use crate::master::Master;
use crate::proposals::Decision;
use crate::scans::Deadlines;
use crate::state::{LedgerCommand, State};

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

type Sites<'a> = BTreeMap<Arc<str>, Site<'a>>;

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
    pub(super) fn sites_with_work(&self) -> Sites<'_> {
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

impl Master {
    /// Starts and stops the timers of [`Master::lost_site_members`].
    pub(super) fn track_absent_members(&mut self, sites: &Sites<'_>) {
        let Some(lead) = &mut self.lead else { return };
        let sites = sites
            .values()
            .filter(|site| !site.jobs.is_empty() && !site.is_dark());
        let absent = sites
            .flat_map(|site| &site.members)
            .filter(|(_, row)| !row.is_connected());
        let since = |agent| lead.edge.absent.get(agent).copied().unwrap_or(self.now);
        lead.edge.absent = absent.map(|(agent, _)| (*agent, since(agent))).collect();
    }

    /// The agents whose site jobs should get another holder.
    pub(crate) fn lost_site_members(&self, deadlines: &mut Deadlines) -> BTreeSet<AgentId> {
        let absent = self.lead.iter().flat_map(|lead| &lead.edge.absent);
        let lost = absent.filter(|(_, since)| deadlines.has_passed(**since + SITE_HOLDER_LOST));
        lost.map(|(agent, _)| *agent).collect()
    }

    /// Pauses the services of dark sites. They resume once all members are back, or [`SITE_RECOVERY`] after half are.
    pub(super) fn mark_dark_sites(&mut self, sites: &Sites<'_>, deadlines: &mut Deadlines) {
        let Some(lead) = &mut self.lead else { return };
        let paused: BTreeSet<u64> = self.state.services.dark_services().collect();
        let earlier = std::mem::take(&mut lead.edge.recovering);
        let mut dark = BTreeSet::new();
        for (name, site) in sites {
            let services = site.services.iter().map(|(_, row)| row.number);
            let is_recovering = !site.is_dark()
                && site.connected() < site.members.len()
                && services.clone().any(|number| paused.contains(&number));
            let since = earlier.get(name).copied().unwrap_or(self.now);
            if is_recovering {
                lead.edge.recovering.insert(Arc::clone(name), since);
            }
            if site.is_dark() || (is_recovering && !deadlines.has_passed(since + SITE_RECOVERY)) {
                dark.extend(services);
            }
        }
        let changed = dark.symmetric_difference(&paused);
        let changes: Vec<_> = changed.map(|one| (*one, dark.contains(one))).collect();
        if !changes.is_empty() {
            let command = LedgerCommand::Services(ServicesCommand::SetDark(changes));
            self.decide(command, Decision::Other);
        }
    }
}
