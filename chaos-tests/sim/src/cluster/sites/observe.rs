//! Builds the `SitePicture`s that the invariants of sites check, and keeps a log for the report of
//! a violation.

use std::time::Duration;

use shoal_agent::Record;
use shoal_api::check::{Found, Probe};
use shoal_api::job::JobRunId;
use shoal_api::member::MemberStatus;
use shoal_api::task::Assignment;
use shoal_api::{NodeId, TaskKey, TaskState};

use super::{FIRST, Service, Site, Sites};
use crate::cluster::{Cluster, MASTERS};
use crate::invariants::{Fact, JobPicture, ServicePicture, SiteEvent, TaskPicture};
use crate::network::Host;

/// How long a process takes until it answers requests.
const WARM_UP: Duration = Duration::from_secs(2);
/// The delay after a scheduled time by which even the third agent that holds a job has claimed it.
const OVERDUE: Duration = Duration::from_secs(24);

impl Sites {
    /// The number of a host's site, and its position in that site.
    pub(super) fn position(&self, host: Host) -> Option<(usize, usize)> {
        let site = *self.site_of.get(host.0.checked_sub(MASTERS)?)?;
        Some((site, host.0 - self.all[site].hosts[0].0))
    }
}

impl Cluster {
    /// Adds a line to the log.
    pub(super) fn log(&mut self, line: &str) {
        self.note(format_args!("{line}"));
        if let Some(sites) = &mut self.sites {
            sites.log.push((self.queue.now(), line.to_owned()));
        }
    }

    /// The result of a check. Only the processes of sites pass health checks, and only they take time to be ready.
    pub(in crate::cluster) fn health_of(&self, task: &TaskKey, probe: &Probe) -> Option<Found> {
        if matches!(probe, Probe::Http { path, .. } if &**path == "/ready") {
            let is_ready = self.sites.is_none() || self.is_healthy(task);
            return Some(Found::Http(Some(if is_ready { 200 } else { 503 })));
        }
        self.sites.as_ref()?;
        Some(Found::Tcp(Some(self.is_healthy(task))))
    }

    fn is_healthy(&self, task: &TaskKey) -> bool {
        let started = (self.sites.as_ref()).and_then(|sites| sites.started.get(task));
        started.is_some_and(|started| *started + WARM_UP <= self.queue.now()) && !self.is_hung(task)
    }

    /// Whether a running task is healthy. Without a check, its warm-up cannot be observed and does not count.
    fn counts_as_healthy(&self, task: &Assignment) -> bool {
        match task.spec.health_checks().next().is_some() || task.spec.check().is_some() {
            true => self.is_healthy(&task.key),
            false => !self.is_hung(&task.key),
        }
    }

    /// An agent stores a record.
    pub(in crate::cluster) fn site_records(&mut self, host: Host, record: &Record) {
        let Some(sites) = &mut self.sites else { return };
        if let Record::Killed { task, .. } = record {
            sites.killed.insert(task.clone());
            self.log(&format!("host {} is to kill {}", host.0, task.task));
        }
        if let Record::Launched { assignment, .. } = record
            && assignment.spec.local_run().is_none()
        {
            self.log(&format!("host {} holds {}", host.0, assignment.key.task));
        }
    }

    /// A keeper has started a process.
    pub(in crate::cluster) fn site_process_starts(&mut self, host: Host, task: &Assignment) {
        let Some(sites) = &mut self.sites else { return };
        let Some((site, member)) = sites.position(host) else {
            return;
        };
        sites.started.insert(task.key.clone(), self.queue.now());
        if let Some(sickness) = &mut sites.sickness {
            sickness.hung.remove(&task.key);
        }
        sites.takeovers += u64::from(task.spec.is_standby() && !task.is_sidecar());
        self.log(&format!("host {} starts {}", host.0, task.key.task));
        self.check_exclusive(task);
        self.write_database(host, task);
        self.check_site(site, SiteEvent::Starts(member, task));
    }

    /// A keeper is about to signal a process.
    pub(in crate::cluster) fn site_process_stops(&mut self, host: Host, key: &TaskKey) {
        let Some(sites) = &self.sites else { return };
        let process = self.agents[host.0 - MASTERS].keeper.running(key);
        let process = process.filter(|_| sites.started.contains_key(key));
        let (Some((site, _)), Some(process)) = (sites.position(host), process) else {
            return;
        };
        let task = process.assignment.clone();
        let event = match sites.killed.contains(key) {
            true => SiteEvent::Kills(&task),
            false => SiteEvent::Stops(&task),
        };
        self.log(&format!("host {} stops {}", host.0, key.task));
        if !self.is_hung(key) {
            self.check_site(site, event);
        }
        if let Some(sites) = &mut self.sites {
            sites.started.remove(key);
        }
    }

    /// An agent receives a note.
    pub(in crate::cluster) fn site_note_arrives(&mut self, host: Host, from: NodeId) {
        let Some(sites) = &mut self.sites else { return };
        let Some((site, member)) = sites.position(host) else {
            return;
        };
        let members = &mut sites.all[site].picture.members;
        if let Some(from) = members.iter().position(|other| other.node == from) {
            members[member].last_note[from] = self.queue.now();
        }
    }

    /// Updates the picture of a site and shows it to the invariants.
    pub(super) fn check_site(&mut self, number: usize, event: SiteEvent<'_>) {
        let Some(sites) = self.sites.as_mut().filter(|sites| sites.uplink.is_none()) else {
            return;
        };
        let mut site = std::mem::take(&mut sites.all[number]);
        self.picture_members(&mut site);
        self.picture_healing(&mut site);
        let services = site
            .services
            .iter()
            .filter(|it| !it.is_controlled_locally());
        let services = services.map(|service| self.picture_service(&site, service));
        site.picture.services = services.collect();
        site.picture.jobs = self.picture_job(&site).into_iter().collect();
        self.tell(&Fact::Site(&site.picture, event));
        if let Some(sites) = &mut self.sites {
            sites.all[number] = site;
        }
    }

    fn picture_members(&mut self, site: &mut Site) {
        let (now, picture) = (self.queue.now(), &mut site.picture);
        picture.now = now;
        for (at, host) in site.hosts.iter().copied().enumerate() {
            let (agent, member) = (&self.agents[host.0 - MASTERS], &mut picture.members[at]);
            let up_since = agent.machine.as_ref().map(|_| agent.started);
            let hosts = site.hosts.iter();
            let runs = |it| self.hosts.get(it).paused_until <= now;
            let hears = hosts.clone().map(|other| {
                self.network.hears(*other, host) && (*other == host || (runs(host) && runs(*other)))
            });
            let hears: Vec<bool> = hears.collect();
            if hears != member.hears || (up_since.is_some() && up_since != member.up_since) {
                picture.disturbed = now;
            }
            if member.up_since.is_some() && up_since != member.up_since {
                picture.damaged = now;
            }
            if agent.session().is_some() {
                picture.connected = now;
            }
            (member.up_since, member.hears) = (up_since, hears);
            let nodes = hosts.map(|other| self.agents[other.0 - MASTERS].node);
            let statuses = nodes.map(|node| self.status_at(host, node));
            let is_alive = |one| matches!(one, Some(MemberStatus::Alive | MemberStatus::Suspect));
            member.sees_alive = statuses.map(is_alive).collect();
        }
        for (at, host) in site.hosts.iter().enumerate() {
            let machine = self.agents[host.0 - MASTERS].machine.as_ref();
            let Some(view) = machine.and_then(shoal_agent::Agent::site) else {
                continue;
            };
            for service in &mut site.services {
                let mut planned = view.plan.services.iter();
                let planned = planned.find(|one| one.id == service.id.as_str());
                service.planned[at] = planned.map_or(0, |one| one.instances as usize);
            }
        }
    }

    fn picture_service(&self, site: &Site, service: &Service) -> ServicePicture {
        let mut tasks = Vec::new();
        for (member, host) in site.hosts.iter().enumerate() {
            let agent = &self.agents[host.0 - MASTERS];
            let running = agent.keeper.processes().filter(|process| process.runs());
            let idle = self.held_on(*host);
            let idle = idle.filter(|task| agent.keeper.running(&task.key).is_none());
            let running = running.map(|process| (&*process.assignment, true));
            for (task, runs) in running.chain(idle.map(|task| (task, false))) {
                if (task.spec.site_task()).is_some_and(|own| own.service == service.id)
                    && !task.is_sidecar()
                {
                    // A pod runs only if all its containers do.
                    let group = task.spec.host().and_then(|host| host.group);
                    let pod = agent
                        .keeper
                        .processes()
                        .filter(|it| it.runs() && it.assignment.host() == task.host());
                    let runs =
                        runs && group.is_none_or(|group| pod.count() == group.tasks as usize);
                    tasks.push(TaskPicture {
                        member,
                        key: task.key.clone(),
                        is_standby: task.spec.is_standby(),
                        runs,
                        is_healthy: runs && self.counts_as_healthy(task),
                    });
                }
            }
        }
        let row = self.newest.1.services.service(&service.id);
        let in_ledger = row.map_or(0, |row| row.goal.instances as usize);
        let planned = service.planned.iter().copied();
        ServicePicture {
            id: service.id.clone(),
            after: service.after,
            wanted_min: planned.clone().fold(in_ledger, usize::min),
            wanted_max: planned.fold(in_ledger, usize::max),
            is_changing: service.is_changing,
            tasks,
        }
    }

    /// The prepared and unfinished tasks of a running agent.
    pub(super) fn held_on(&self, host: Host) -> impl Iterator<Item = &Assignment> {
        let machine = self.agents[host.0 - MASTERS].machine.iter();
        machine.flat_map(|machine| {
            let tasks = machine.tasks();
            let held = tasks
                .filter(|(_, state, _)| matches!(state, TaskState::Starting | TaskState::Running));
            held.filter_map(|(key, ..)| Some(&**machine.find_task(key)?.0))
        })
    }

    pub(super) fn picture_job(&self, site: &Site) -> Option<JobPicture> {
        let number = self.newest.1.jobs.job(&site.job())?.number;
        let is_pin = |task: &Assignment| {
            let id = JobRunId::parse(task.key.task.as_str());
            let is_killed = (self.sites.iter()).any(|sites| sites.killed.contains(&task.key));
            task.spec.local_job().is_some() && !is_killed && id.is_some_and(|id| id.job == number)
        };
        let holders = (0..site.hosts.len()).filter(|at| self.held_on(site.hosts[*at]).any(is_pin));
        let now = self.queue.now();
        let overdue = (now >= FIRST + OVERDUE).then(|| {
            let periods = now.since(FIRST + OVERDUE).as_secs() / site.period.as_secs();
            let at = FIRST + site.period * periods as u32;
            (at, self.hosts.calendar(Host(0), at))
        });
        Some(JobPicture {
            number,
            holders: holders.collect(),
            overdue,
        })
    }
}
