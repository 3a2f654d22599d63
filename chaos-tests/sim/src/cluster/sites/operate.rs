//! The operator of sites: creates, changes and removes their work, and checks that it has converged.

use shoal_agent::End;
use shoal_api::job::Switch;
use shoal_api::task::Exit;
use shoal_api::{Prng, ServiceSpec, TaskState};
use shoal_builtin::jobs::JobsCommand;
use shoal_builtin::services::{InstanceRow, Wanted};
use shoal_lanes::LaneRecord;
use shoal_ledger::records::Transaction;
use shoal_master::{Ask, Input, Request, State};

use super::{FIRST, Phase, SECOND, Service, Site, work};
use crate::cluster::builtin::toggle_sidecar;
use crate::cluster::services::change;
use crate::cluster::{Cluster, Deed, Driver, Event, MASTERS};
use crate::invariants::SiteEvent;
use crate::network::Host;

/// The chance of an operation in each site and second, per mille.
const OPERATIONS: u16 = 15;
/// The chance that a process of a site crashes in a second, per mille.
const CRASHES: u16 = 3;

impl Site {
    /// Removes the services and the lane, and disables the job, whose history the invariants still need.
    fn removals(&mut self, state: &State) -> Vec<Request> {
        let mut requests = Vec::new();
        for service in &mut self.services {
            service.is_changing = true;
            let row = state.services.service(&service.id);
            let removal = row.map(|row| change(&service.id, Some(row), Wanted::Nothing));
            requests.extend(removal.map(Request::ChangeServices));
        }
        let (job, switch) = (self.job(), Switch::Off);
        if (state.jobs.job(&job)).is_some_and(|row| row.spec.switch != switch) {
            requests.push(Request::ChangeJobs(JobsCommand::Turn { job, switch }));
        }
        if state.records.get::<LaneRecord>(&self.name).is_some() {
            let mut transaction = Transaction::new(&state.records);
            transaction.delete::<LaneRecord>(&self.name);
            requests.push(Request::ChangeRecords(transaction));
        }
        requests
    }

    fn define_lane(&self, rng: &mut Prng, state: &State) -> Request {
        let old = state.records.get::<LaneRecord>(&self.name);
        let lane = work::lane(rng, &self.name, old.map_or(1, |old| old.version + 1));
        let mut transaction = Transaction::new(&state.records);
        transaction.put(&self.name, &lane);
        Request::ChangeRecords(transaction)
    }

    /// Redefines the lane, or deploys or scales a service. Returns the request and its line in the log.
    fn operation(&mut self, rng: &mut Prng, state: &State) -> Option<(Request, String)> {
        if rng.chance(150) && state.records.get::<LaneRecord>(&self.name).is_some() {
            let line = format!("the lane {} is redefined", self.name);
            return Some((self.define_lane(rng, state), line));
        }
        let at = rng.below(self.services.len() as u64) as usize;
        let service = &mut self.services[at];
        let row = state.services.service(&service.id)?;
        let mut spec = ServiceSpec::clone(&row.spec);
        if rng.chance(500) {
            spec.config += 1;
            if self.toggles_sidecars && state.level().supports(shoal_api::Feature::Supervision) {
                spec = toggle_sidecar(spec);
            }
        } else {
            let (instances, standby) = service.shape.counts(rng, self.hosts.len());
            spec.instances = instances;
            spec.demands = vec![work::demand(&self.name, standby, service.after)];
        }
        service.is_changing = true;
        let line = service.describe(&spec);
        let command = change(&service.id, Some(row), service.shape.wanted(spec));
        Some((Request::ChangeServices(command), line))
    }
}

impl Service {
    fn describe(&self, spec: &ServiceSpec) -> String {
        let standby = spec.site().map_or(0, |policy| policy.standby);
        format!(
            "{} ({:?}, {:?}, {:?}) is set to version {}, {} instances, {standby} standbys",
            self.id, self.shape, self.after, spec.unreachable, spec.config, spec.instances
        )
    }
}

impl Cluster {
    /// Runs every second.
    pub(in crate::cluster) fn operate_sites(&mut self) {
        let now = self.queue.now();
        self.queue.push(now + SECOND, Event::Operate(Driver::Sites));
        let count = self.sites.as_ref().map_or(0, |sites| sites.all.len());
        self.spread_sickness();
        self.operate_databases();
        for site in 0..count {
            self.check_site(site, SiteEvent::Tick);
            self.crash_a_process(site);
            self.run_job_manually(site);
            let local = self.control_locally(site);
            let Some(leader) = self.leader() else {
                continue;
            };
            for request in self.requests_for(site).into_iter().chain(local) {
                self.last_ask += 1;
                let ask = Ask(self.last_ask);
                self.step_master(leader, Input::Request { ask, request });
            }
        }
    }

    fn requests_for(&mut self, number: usize) -> Vec<Request> {
        let Some(mut sites) = self.sites.take() else {
            return Vec::new();
        };
        let (now, state, mut requests) = (self.queue.now(), &self.newest.1, Vec::new());
        let (site, rng, has_lanes) = (&mut sites.all[number], &mut sites.rng, sites.has_lanes);
        for at in 0..site.services.len() {
            let service = &site.services[at];
            if service.is_changing && self.unconverged_service(site, service).is_none() {
                site.services[at].is_changing = false;
            }
        }
        if sites.phase == Phase::Removing {
            requests = site.removals(state);
        } else if state.offers.agents().count() == self.agents.len() {
            let is_missing = |one: &&Service| state.services.service(&one.id).is_none();
            for service in site.services.iter().filter(is_missing) {
                let mut spec = service.spec.clone();
                if site.toggles_sidecars && state.level().supports(shoal_api::Feature::Supervision)
                {
                    spec = toggle_sidecar(spec);
                }
                let wanted = service.shape.wanted(spec);
                requests.push(Request::ChangeServices(change(&service.id, None, wanted)));
                sites.log.push((now, service.describe(&service.spec)));
            }
            if sites.uplink.is_none() && state.jobs.job(&site.job()).is_none() {
                let [first, now] = [FIRST, now].map(|at| self.hosts.calendar(Host(0), at));
                let job = work::job(rng, (&site.name, site.job()), (first, site.period), now);
                requests.push(Request::ChangeJobs(job));
            }
            if state.records.get::<LaneRecord>(&site.name).is_none() && number < 2 && has_lanes {
                requests.push(site.define_lane(rng, state));
            }
        }
        if sites.phase == Phase::Operating
            && now >= FIRST
            && rng.chance(OPERATIONS)
            && let Some((request, line)) = site.operation(rng, state)
        {
            requests.push(request);
            sites.log.push((now, line));
        }
        self.sites = Some(sites);
        requests
    }

    fn crash_a_process(&mut self, number: usize) {
        let Some(sites) = &mut self.sites else { return };
        if sites.phase != Phase::Operating || !sites.rng.chance(CRASHES) {
            return;
        }
        let (now, site) = (self.queue.now(), &mut sites.all[number]);
        let host = site.hosts[sites.rng.below(site.hosts.len() as u64) as usize];
        let keeper = &self.agents[host.0 - MASTERS].keeper;
        let Some(process) = keeper.processes().find(|process| process.runs()) else {
            return;
        };
        (site.picture.disturbed, site.picture.damaged) = (now, now);
        let (task, run) = (process.assignment.key.clone(), process.run);
        self.log(&format!("{} crashes", task.task));
        let end = End::Exit(Exit::Code(1));
        self.keeper_does(host, Deed::Exit { task, run, end });
    }

    /// The first difference between the sites and their definitions.
    pub(in crate::cluster) fn unconverged_sites(&self) -> Option<String> {
        let state = &self.newest.1;
        if let Some((id, _)) = state.offers.agents().find(|(_, row)| !row.is_connected()) {
            return Some(format!("agent {id} is not connected"));
        }
        for site in &self.sites.as_ref()?.all {
            let mut services = site.services.iter();
            let open = services.find_map(|service| self.unconverged_service(site, service));
            let open = open
                .or_else(|| self.uncleared_override())
                .or_else(|| self.unconverged_database());
            if let Some(what) = open.or_else(|| self.misplaced_pins(site)) {
                return Some(what);
            }
        }
        let machines = self.agents.iter().flat_map(|agent| &agent.machine);
        if machines.clone().any(|machine| machine.site().is_none()) {
            return Some("an agent has no plan".to_owned());
        }
        let sites = state.sites();
        for view in machines.clone().filter_map(|machine| machine.site()) {
            let name = &*view.plan.site;
            let mut wanted = state.site_plan(name, &sites.get(name).cloned().unwrap_or_default());
            wanted.index = view.plan.index;
            if *view.plan != wanted {
                return Some(format!(
                    "{} holds {:?}, not {wanted:?}",
                    view.node, view.plan
                ));
            }
        }
        let mut tasks = machines.flat_map(|machine| machine.view().tasks);
        let orphan = tasks.find(|task| {
            let is_known = state.offers.task(&task.assignment.key).is_some();
            !is_known && !task.state.is_terminal() && task.assignment.spec.local_run().is_none()
        })?;
        Some(format!("{} is an orphan", orphan.assignment.key))
    }

    fn unconverged_service(&self, site: &Site, service: &Service) -> Option<String> {
        let (state, id) = (&self.newest.1, &service.id);
        let Some(row) = state.services.service(id) else {
            return Some(format!("{id} does not exist"));
        };
        let wanted = row.spec.instances as usize;
        let is_current = |(_, one): &(_, &InstanceRow)| {
            one.configured == row.configured && one.placed().is_some_and(|at| at.serves())
        };
        let instances: Vec<_> = state.services.instances_of(row.number).collect();
        if instances.len() != wanted || !instances.iter().all(is_current) {
            return Some(format!(
                "{id} wants {wanted} instances at the pace {:?}, and has {instances:?}",
                row.goal.pace
            ));
        }
        let keepers = (site.hosts.iter()).map(|host| &self.agents[host.0 - MASTERS].keeper);
        let processes = keepers.flat_map(|keeper| keeper.processes());
        let tasks = processes.filter(|process| process.runs());
        let tasks = tasks.map(|process| &process.assignment.spec);
        let tasks = tasks.filter(|spec| spec.site_task().is_some_and(|task| task.service == *id));
        let running: Vec<_> = tasks.map(|spec| spec.id.as_str()).collect();
        let containers = row.spec.containers().len().max(1);
        let wanted = wanted * containers;
        if running.len() != wanted {
            return Some(format!("{id} wants {wanted} processes and has {running:?}"));
        }
        let framework = shoal_master::pins_framework();
        let pins = state.offers.tasks_of_framework(&framework);
        let standbys = pins.filter_map(|pin| {
            let task = pin.row.assignment.spec.site_task()?;
            (task.service == *id).then_some((pin.row.reported, task.configured))
        });
        let standbys: Vec<_> = standbys.collect();
        let wanted = row.spec.site().map_or(0, |policy| policy.standby) as usize;
        (standbys != vec![(TaskState::Starting, row.configured); wanted * containers])
            .then(|| format!("{id} wants {wanted} idle standbys and has {standbys:?}"))
    }

    /// Each member must hold one pin of the site's lane, and up to three a pin of its job.
    fn misplaced_pins(&self, site: &Site) -> Option<String> {
        let (state, name, size) = (&self.newest.1, &site.name, site.hosts.len());
        if let Some(lane) = state.records.get::<LaneRecord>(name) {
            let pins = state.lane_pins().remove(name).unwrap_or_default();
            let pins = pins
                .iter()
                .flat_map(|pin| pin.row.assignment.spec.lane_pin());
            let versions: Vec<u64> = pins.map(|pin| pin.version).collect();
            if versions != vec![lane.version; size] {
                return Some(format!("the lane {name} has pins of versions {versions:?}"));
            }
        }
        let holders = self.picture_job(site)?.holders.len();
        (holders != size.min(3)).then(|| format!("the job of {name} has {holders} holders"))
    }
}
