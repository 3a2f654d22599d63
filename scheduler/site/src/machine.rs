//! The state machine of one member of a site.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use shoal_api::overrides::{Command, Override, Refusal};
use shoal_api::ring::Ring;
use shoal_api::{Bug, Bugs, Generation, Instant, NodeId, Timestamp};

use crate::coverage::needs;
use crate::failures::Failures;
use crate::fault::{Fault, Kind};
use crate::limits;
use crate::neighbour::Neighbour;
use crate::note::{Datagram, Mark, Note, Process, Removal, State, Wanted};
use crate::overrides::Overrides;
use crate::plan::Plan;
use crate::takeover::{Census, Entry, Takeover};
use crate::view::{JobView, MemberState, MemberView, ProcessView, ServiceView, View};
use crate::volumes::{self, Scene, Usage, Volumes};

/// What is fixed for one generation of a member.
#[derive(Clone, Copy, Debug)]
pub struct Config {
    /// Its node.
    pub node: NodeId,
    /// The node's generation.
    pub generation: Generation,
    /// Injected bugs, for the simulator.
    pub bugs: Bugs,
}

/// What the member's own agent has.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Local {
    /// Its instances and standbys of site services.
    pub processes: Vec<Process>,
    /// The newest time that it took of each site job.
    pub marks: Vec<Mark>,
    /// The address of its tasks and of its HTTP port.
    pub host: String,
    /// Changes when its machine reboots.
    pub boot: u64,
    /// The task ids of the processes that fail their checks after their grace period.
    pub failing_checks: Vec<String>,
    /// The faults of its ports and jobs.
    pub faults: Vec<Fault>,
    /// Absent while the agent may return to a version without generations of volumes.
    pub volumes: Option<Usage>,
}

/// An event for a [`Site`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    /// [`Site::next_deadline`] has passed.
    Wake,
    /// A plan of this member's site. It replaces the one before.
    Plan(Arc<Plan>),
    /// The agent's state. Before the first one, the member sends and decides nothing.
    Local(Local),
    /// A datagram of a note.
    Note {
        /// The sender.
        from: NodeId,
        /// The datagram.
        bytes: Bytes,
    },
    /// The nodes that gossip calls alive or suspect.
    Alive(Vec<NodeId>),
    /// The agent stops, and its tasks keep running.
    Restarting {
        /// When it expects to be back.
        back_within: Duration,
    },
    /// An override from [`Site::decide_override`], from the checkpoint or from a launch.
    Override(Override),
    /// An event about volumes.
    Volumes(volumes::Input),
}

/// A request of a [`Site`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Send a datagram of at most [`limits::DATAGRAM_BYTES`]. It may be lost.
    Note {
        /// The receiver.
        to: NodeId,
        /// The datagram.
        bytes: Bytes,
    },
    /// Start the process of the idle standby with this task id. Answer with [`Input::Local`].
    TakeOver(String),
    /// Stop the process of the serving standby with this task id. Answer with [`Input::Local`].
    StandDown(String),
    /// A request about volumes.
    Volumes(volumes::Output),
    /// [`Site::job_taken`] has risen for a job. Store the time for [`Site::new`].
    JobTaken {
        /// The job's name.
        job: String,
        /// The scheduled time.
        taken: Timestamp,
    },
}

/// One member of a site.
///
/// # Invariants
/// - `neighbours` has an entry for exactly the other members of the plan;
/// - it starts no standby within `takeover_after` of `active_since`, nor without hearing [`needs`] members unless
///   its plan allows that;
/// - its outputs concern only standbys that [`Local`] names.
#[derive(Debug)]
pub struct Site {
    config: Config,
    now: Instant,
    plan: Option<Arc<Plan>>,
    local: Option<Local>,
    neighbours: BTreeMap<NodeId, Neighbour>,
    alive: BTreeSet<NodeId>,
    /// The services of the newest plan that any member has.
    wanted: BTreeMap<String, Wanted>,
    /// The timers of each service.
    takeovers: BTreeMap<String, Takeover>,
    failures: Failures,
    /// The newest time of each job that another member took.
    marks: BTreeMap<String, Timestamp>,
    /// Since when it has been sending notes. `None` while the site has no work.
    active_since: Option<Instant>,
    overrides: Overrides,
    volumes: Volumes,
    outbox: Outbox,
    started: u64,
    view: Option<Arc<View>>,
    outputs: VecDeque<Output>,
}

/// The last note that was sent, and the time of the next one.
#[derive(Debug, Default)]
struct Outbox {
    note: Note,
    counter: u64,
    revision: u64,
    sent: Instant,
    next: Instant,
}

impl Site {
    /// A member without a plan. `marks` are the stored [`Output::JobTaken`].
    pub fn new(config: Config, marks: BTreeMap<String, Timestamp>) -> Site {
        Site {
            config,
            now: Instant::ZERO,
            plan: None,
            local: None,
            neighbours: BTreeMap::new(),
            alive: BTreeSet::new(),
            wanted: BTreeMap::new(),
            takeovers: BTreeMap::new(),
            failures: Failures::default(),
            marks,
            active_since: None,
            overrides: Overrides::default(),
            volumes: Volumes::default(),
            outbox: Outbox::default(),
            started: 0,
            view: None,
            outputs: VecDeque::new(),
        }
    }

    /// Takes one input. `wall` is the member's wall clock at `now`.
    pub fn step(&mut self, now: Instant, wall: Timestamp, input: Input) {
        // After a pause of this process, notes may be queued behind this input.
        if self.now + limits::SILENCE <= now {
            (self.takeovers.values_mut()).for_each(|one| one.set_ready(now, false));
        }
        self.now = now;
        let mut about_volumes = None;
        match input {
            Input::Volumes(it) => about_volumes = Some(it),
            Input::Wake => {}
            Input::Override(heard) => self.overrides.merge(&heard),
            Input::Plan(plan) => self.set_plan(plan),
            Input::Local(local) => self.local = Some(local),
            Input::Alive(nodes) => self.alive = nodes.into_iter().collect(),
            Input::Note { from, bytes } => {
                if !self.receive(from, bytes) {
                    return;
                }
            }
            Input::Restarting { back_within } => {
                if self.active_since.take().is_some() {
                    self.send(back_within.min(limits::RESTART_MAX));
                }
                self.local = None;
                return;
            }
        }
        let Some(plan) = self.plan.clone() else {
            return;
        };
        self.adopt_newest(&plan);
        self.hear_overrides(&plan);
        self.take_marks(&plan, wall);
        self.activate(&plan);
        self.step_volumes(&plan, wall, about_volumes);
        if let Some(local) = &mut self.local
            && !self.config.bugs.has(Bug::CountFailingProcesses)
        {
            self.failures.mark(now, &plan, local);
        }
        if let Some(since) = self.active_since {
            self.decide(&plan, since);
            self.announce(&plan);
        }
        let view = self.describe(self.with_current_hosts(plan));
        if self.view.as_deref() != Some(&view) {
            self.view = Some(Arc::new(view));
        }
    }

    fn step_volumes(&mut self, plan: &Plan, wall: Timestamp, input: Option<volumes::Input>) {
        let Some(usage) = self.local.as_ref().and_then(|it| it.volumes.as_ref()) else {
            return;
        };
        let scene = Scene {
            config: self.config,
            now: self.now,
            wall,
            plan,
            usage,
            neighbours: &self.neighbours,
            alive: &self.alive,
            wanted: &self.wanted,
        };
        self.outputs.extend(
            self.volumes
                .step(&scene, input)
                .into_iter()
                .map(Output::Volumes),
        );
    }

    /// Takes the last [`volumes::Output::Store`], before the first step.
    pub fn recover_volumes(&mut self, stored: &[u8]) {
        self.volumes = Volumes::recover(stored);
    }

    /// The generations of the site's volumes.
    pub fn volumes(&self) -> &Volumes {
        &self.volumes
    }

    /// The next request.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// When [`Input::Wake`] is due.
    pub fn next_deadline(&self) -> Option<Instant> {
        self.active_since.map(|_| self.outbox.next)
    }

    /// The member's plan.
    pub fn plan(&self) -> Option<&Arc<Plan>> {
        self.plan.as_ref()
    }

    /// The site as this member sees it. The `Arc` is replaced only when the view changes.
    pub fn view(&self) -> Option<&Arc<View>> {
        self.view.as_ref()
    }

    /// How late this member takes a scheduled time of a job. A member that the plan does not list as a holder yet
    /// comes after all that it lists.
    pub fn job_delay(&self, name: &str) -> Duration {
        let jobs = self.plan.iter().flat_map(|plan| &plan.jobs);
        let holders = jobs
            .filter(|job| job.name == name)
            .flat_map(|job| &job.holders);
        let ahead = holders.take_while(|holder| NodeId::from(**holder) != self.config.node);
        ahead.map(|_| limits::JOB_STAGGER).sum()
    }

    /// The newest scheduled time of a job that another member, or an earlier pin of this one, took.
    pub fn job_taken(&self, name: &str) -> Option<Timestamp> {
        self.marks.get(name).copied()
    }

    /// Overwrites [`Site::job_taken`]. The caller stores the new value.
    pub fn set_job_taken(&mut self, name: &str, taken: Timestamp) {
        self.marks.insert(name.to_owned(), taken);
    }

    /// The local overrides. The caller stores those that have changed after a step.
    pub fn overrides(&self) -> &Overrides {
        &self.overrides
    }

    /// The override that a local command results in. It takes effect as [`Input::Override`].
    ///
    /// # Errors
    /// [`Refusal`].
    pub fn decide_override(&self, command: &Command, wall: Timestamp) -> Result<Override, Refusal> {
        let plan = self
            .plan
            .as_ref()
            .ok_or_else(|| Refusal::NoService(command.service.clone()))?;
        let mut entries = self.census(&command.service).entries;
        entries.retain(|entry| entry.member != MemberState::Down);
        self.overrides.decide(plan, &entries, command, wall)
    }

    /// A suspended service wants no instances, so no standby takes it over.
    fn hear_overrides(&mut self, plan: &Plan) {
        let mut overrides = std::mem::take(&mut self.overrides);
        let noted = self.neighbours.values().flat_map(|it| &it.note.overrides);
        overrides.hear(plan, self.own_processes(), noted);
        for service in Vec::from_iter(overrides.iter().map(|it| it.service.clone())) {
            overrides.take_turns(self.now, &service, &self.census(&service).entries);
            if overrides.suspends(Some(plan), &service) {
                self.wanted.entry(service).and_modify(|it| it.instances = 0);
            }
        }
        self.overrides = overrides;
    }

    fn set_plan(&mut self, plan: Arc<Plan>) {
        let mut earlier = std::mem::take(&mut self.neighbours);
        for node in plan.nodes().filter(|node| *node != self.config.node) {
            let known = earlier.remove(&node);
            let neighbour = known.unwrap_or_else(|| Neighbour::new(self.now));
            self.neighbours.entry(node).or_insert(neighbour);
        }
        (self.marks).retain(|name, _| plan.has_job(name));
        (self.takeovers.values_mut()).for_each(|one| one.ring.clear());
        self.overrides
            .prune(&plan, self.local.as_ref().map_or(&[], |it| &it.processes));
        self.plan = Some(plan);
    }

    /// Returns whether the datagram changed anything that cannot wait for the next deadline.
    fn receive(&mut self, from: NodeId, bytes: Bytes) -> bool {
        let Some(datagram) = Datagram::parse(bytes.clone()) else {
            return self.neighbours.contains_key(&from) && self.receive_removal(bytes);
        };
        let Some(neighbour) = self.neighbours.get_mut(&from) else {
            if datagram.part == 0 && from != self.config.node {
                self.send_removal(from);
            }
            return false;
        };
        let received = neighbour.receive(self.now, datagram);
        if received.has_returned {
            self.send_soon();
        }
        received.has_returned || received.has_changed
    }

    /// A machine that was marked gone keeps its old plan, and may reach only its former neighbours.
    fn send_removal(&mut self, to: NodeId) {
        let removal = self.plan.as_ref().map(|plan| Removal {
            site: plan.site.clone(),
            incarnation: plan.incarnation,
            index: plan.index,
        });
        let bytes = removal.map(|it| Bytes::from(it.encode_to_vec()));
        self.outputs
            .extend(bytes.map(|bytes| Output::Note { to, bytes }));
    }

    fn receive_removal(&mut self, bytes: Bytes) -> bool {
        let is_own = |it: &Removal| self.plan.as_ref().is_some_and(|plan| plan.site == it.site);
        let removal = Removal::decode(bytes).ok().filter(is_own);
        removal.is_some_and(|it| self.volumes.note_removal((it.incarnation, it.index)))
    }

    /// Takes the services from the newest plan that any member has reported, including members that are down.
    fn adopt_newest(&mut self, plan: &Plan) {
        let notes = self.neighbours.values().map(|neighbour| &neighbour.note);
        let newer = notes.filter(|note| note.version() > plan.version());
        let services = match newer.max_by_key(|note| note.version()) {
            Some(note) => note.services.clone(),
            None => wanted_by(plan),
        };
        let services = services.into_iter();
        self.wanted = services.map(|one| (one.id.clone(), one)).collect();
    }

    fn take_marks(&mut self, plan: &Plan, wall: Timestamp) {
        let heard = self.neighbours.values();
        let heard = heard.filter(|neighbour| self.now < neighbour.silent_since + limits::SILENCE);
        for mark in heard.flat_map(|neighbour| &neighbour.note.marks) {
            let taken = Timestamp::from_nanos(mark.taken);
            let is_newer = self.marks.get(&mark.job).is_none_or(|known| *known < taken);
            if is_newer && taken <= wall + limits::MARK_AHEAD && plan.has_job(&mark.job) {
                let job = mark.job.clone();
                self.marks.insert(job.clone(), taken);
                self.outputs.push_back(Output::JobTaken { job, taken });
            }
        }
    }

    /// Starts or stops sending notes. Agents that merely share a `site` attribute send none.
    fn activate(&mut self, plan: &Plan) {
        let has_work = |local: &Local| {
            !local.processes.is_empty() || !self.wanted.is_empty() || !plan.jobs.is_empty()
        };
        let is_member = plan.nodes().any(|node| node == self.config.node);
        if !is_member || !self.local.as_ref().is_some_and(has_work) {
            // The last note must not list processes that have ended.
            if self.active_since.is_some() {
                self.announce(plan);
                self.send(Duration::ZERO);
            }
            self.active_since = None;
            self.takeovers.clear();
        } else if self.active_since.is_none() {
            (self.active_since, self.outbox.next) = (Some(self.now), self.now);
            (self.neighbours.values_mut()).for_each(|one| one.await_again(self.now));
        }
    }

    fn own_processes(&self) -> &[Process] {
        self.local.as_ref().map_or(&[], |local| &local.processes)
    }

    /// What is known about a service. One that the newest plan lacks has no wanted instances.
    fn census(&self, service: &str) -> Census<'_> {
        let wanted = self.wanted.get(service);
        let after = takeover_after(wanted);
        let others = self.neighbours.iter().map(|(node, neighbour)| {
            let state = neighbour.state(self.now, after, self.alive.contains(node));
            (*node, state, &neighbour.note.processes[..])
        });
        let own = (self.config.node, MemberState::Up, self.own_processes());
        let entries = others.chain([own]).flat_map(|(node, member, processes)| {
            let of_service = processes.iter().filter(|one| one.service == service);
            of_service.map(move |process| Entry {
                node,
                member,
                is_own: node == self.config.node,
                process,
            })
        });
        Census {
            wanted: wanted.map_or(0, |wanted| wanted.instances),
            configured: wanted.map_or(0, |wanted| wanted.configured),
            after,
            entries: entries.collect(),
        }
    }

    /// Applies the rules to each service. Timers also run without a standby here, so that a new one can start at once.
    fn decide(&mut self, plan: &Plan, active_since: Instant) {
        let now = self.now;
        let heard = self.neighbours.values().filter(|one| one.is_up(now));
        let hears_enough = heard.count() + 1 >= needs(self.neighbours.len() + 1);
        let own = self.own_processes().iter().map(|one| &one.service);
        let mut services: BTreeSet<String> = own.chain(self.wanted.keys()).cloned().collect();
        // A standby with volumes follows their generation.
        for mount in self
            .local
            .iter()
            .flat_map(|it| &it.volumes)
            .flat_map(|it| &it.mounts)
        {
            services.remove(&mount.service);
        }
        let (mut earlier, mut ring) = (std::mem::take(&mut self.takeovers), None);
        for service in services {
            let mut takeover = earlier.remove(&service).unwrap_or_default();
            if takeover.ring.is_empty() {
                let ring = ring.get_or_insert_with(|| Ring::new(plan.nodes()));
                takeover.ring = ring.order(&service).collect();
            }
            let census = self.census(&service);
            let first_decision = active_since + census.after;
            let is_hasty = self.config.bugs.has(Bug::DecideRightAfterBoot) && now < first_decision;
            let has_listened = first_decision <= now + limits::SETTLE || is_hasty;
            let is_last = plan
                .services
                .iter()
                .any(|it| it.id == service && it.minority_may_start)
                && !self.config.bugs.has(Bug::LastBoxStaysIdle);
            takeover.set_ready(now, (hears_enough || is_last) && has_listened);
            takeover.count(now, &census);
            if is_hasty {
                takeover.skip_waits();
            }
            let (start, stop) = (
                takeover.choose_starts(now, &census),
                takeover.choose_stops(now, &census, self.config.bugs),
            );
            self.started += start.len() as u64;
            for task in start {
                self.set_state(&task, State::Starting);
                self.outputs.push_back(Output::TakeOver(task));
            }
            for task in stop {
                self.set_state(&task, State::Stopping);
                self.outputs.push_back(Output::StandDown(task));
            }
            self.takeovers.insert(service, takeover);
        }
    }

    /// Anticipates the agent's next [`Local`], so that no request is made twice.
    fn set_state(&mut self, task: &str, state: State) {
        let own = self.local.iter_mut().flat_map(|local| &mut local.processes);
        (own.filter(|one| one.task == task)).for_each(|one| one.set_state(state));
    }

    /// Sends the note if it is due. A change makes it due.
    fn announce(&mut self, plan: &Plan) {
        let Local {
            mut processes,
            marks,
            host,
            boot,
            ..
        } = self.local.clone().unwrap_or_default();
        for process in &mut processes {
            let takeover = self.takeovers.get(&process.service);
            process.is_ready =
                process.state() == State::Idle && takeover.is_some_and(Takeover::is_ready);
        }
        let note = Note {
            faults: self.own_faults(),
            volumes: self.volumes.note(),
            incarnation: plan.incarnation,
            index: plan.index,
            services: wanted_by(plan),
            overrides: self.overrides.iter().cloned().collect(),
            processes,
            marks,
            host,
            boot: plan.network.as_ref().map_or(0, |_| boot),
        };
        if note != self.outbox.note {
            (self.outbox.note, self.outbox.revision) = (note, self.outbox.counter + 1);
            self.send_soon();
        }
        if self.outbox.next <= self.now {
            self.send(Duration::ZERO);
        }
    }

    fn own_faults(&self) -> Vec<Fault> {
        let reported = self.local.iter().flat_map(|it| &it.faults).cloned();
        self.volumes
            .faults()
            .chain(reported)
            .take(limits::FAULTS)
            .collect()
    }

    fn send_soon(&mut self) {
        let soonest = self.now.max(self.outbox.sent + limits::NOTE_GAP);
        self.outbox.next = self.outbox.next.min(soonest);
    }

    fn send(&mut self, back_within: Duration) {
        let outbox = &mut self.outbox;
        outbox.counter += 1;
        let header = Datagram {
            generation: self.config.generation.0,
            counter: outbox.counter,
            revision: outbox.revision,
            back_within_ms: back_within.as_millis() as u32,
            ..Datagram::default()
        };
        let wait = match outbox.revision == outbox.counter {
            true => limits::NOTE_REPEAT,
            false => limits::NOTE_INTERVAL,
        };
        (outbox.sent, outbox.next) = (self.now, self.now + wait);
        for bytes in outbox.note.split(&header) {
            for &to in self.neighbours.keys() {
                let bytes = bytes.clone();
                self.outputs.push_back(Output::Note { to, bytes });
            }
        }
    }

    /// The plan with the address that each member reports itself. In a site without work, the last notes are stale.
    fn with_current_hosts(&self, mut plan: Arc<Plan>) -> Arc<Plan> {
        for at in 0..plan.members.len() {
            let reported = match self.neighbours.get(&plan.members[at].node.into()) {
                Some(neighbour) => self.active_since.map(|_| &neighbour.note.host),
                None => self.local.as_ref().map(|local| &local.host),
            };
            if let Some(host) =
                reported.filter(|it| !it.is_empty() && **it != plan.members[at].host)
            {
                Arc::make_mut(&mut plan).members[at].host.clone_from(host);
            }
        }
        plan
    }

    fn describe(&self, plan: Arc<Plan>) -> View {
        let services = plan.services.iter();
        let jobs = plan.jobs.iter().map(|job| {
            let own = self.local.iter().flat_map(|local| &local.marks);
            let own = own.filter(|mark| mark.job == job.name);
            let own = own.map(|mark| Timestamp::from_nanos(mark.taken));
            JobView {
                name: job.name.clone(),
                holders: job.holders.iter().map(|&node| node.into()).collect(),
                taken: own.chain(self.job_taken(&job.name)).max(),
            }
        });
        View {
            node: self.config.node,
            members: self.describe_members(&plan),
            services: (services.map(|one| self.describe_service(&plan, &one.id))).collect(),
            jobs: jobs.collect(),
            takeovers: self.started,
            volumes: self.volumes.groups(&plan),
            restore: self.volumes.restore(),
            plan: Arc::clone(&plan),
        }
    }

    fn describe_members(&self, plan: &Plan) -> Vec<MemberView> {
        let soonest = self.wanted.values().min_by_key(|one| one.takeover_after_ms);
        let members = plan.members.iter().map(|member| {
            let node = NodeId::from(member.node);
            let (neighbour, is_alive) = (self.neighbours.get(&node), self.alive.contains(&node));
            let state = match neighbour {
                Some(_) if self.active_since.is_none() && is_alive => MemberState::Up,
                Some(_) if self.active_since.is_none() && self.local.is_some() => MemberState::Down,
                Some(neighbour) => neighbour.state(self.now, takeover_after(soonest), is_alive),
                None => MemberState::Up,
            };
            let silent =
                neighbour.filter(|_| state != MemberState::Up && self.active_since.is_some());
            MemberView {
                faults: match (neighbour, &self.local) {
                    (Some(it), _) => faults_of(&it.note.faults, &it.note.processes),
                    (None, Some(own)) => faults_of(&self.own_faults(), &own.processes),
                    (None, None) => Vec::new(),
                },
                boot: neighbour.map_or(0, |it| it.note.boot),
                node,
                name: member.name.clone(),
                state,
                silent_since: silent.map(|neighbour| neighbour.silent_since),
            }
        });
        members.collect()
    }

    fn describe_service(&self, plan: &Plan, id: &str) -> ServiceView {
        let mut census = self.census(id);
        (census.entries).retain(|entry| entry.member != MemberState::Down);
        census.entries.sort_by_key(|entry| entry.node);
        let is_healthy = |entry: &Entry<'_>| entry.process.state() == State::Healthy;
        let is_good = |entry: &Entry<'_>| is_healthy(entry) && entry.member != MemberState::Silent;
        let has_good = census.entries.iter().any(is_good);
        let processes = census.entries.iter().filter_map(|entry| {
            let mut members = plan.members.iter();
            let member = members.find(|member| NodeId::from(member.node) == entry.node)?;
            let ports = entry.process.ports.iter();
            let ports =
                ports.filter_map(|one| Some((one.name.clone(), one.number.try_into().ok()?)));
            Some(ProcessView {
                node: entry.node,
                host: member.host.clone(),
                task: entry.process.task.clone(),
                is_standby: entry.process.is_standby,
                state: entry.process.state(),
                is_current: entry.process.configured == census.configured,
                is_routed: is_good(entry) || (!has_good && is_healthy(entry)),
                ports: ports.collect(),
                private: entry.process.private.clone(),
                lease_wait: entry.process.lease_wait.clone(),
            })
        });
        ServiceView {
            id: id.to_owned(),
            wanted: census.wanted,
            takeover_after: census.after,
            overridden: self.overrides.in_force(plan, id, &census.entries).cloned(),
            behind: self.overrides.behind(plan, id, &census.entries),
            processes: processes.collect(),
        }
    }
}

/// The reported faults of a member, and one for each of its failing processes.
fn faults_of(reported: &[Fault], processes: &[Process]) -> Vec<Fault> {
    let failing = processes.iter().filter(|it| it.is_failing);
    let failing = failing.map(|it| Fault::new(Kind::TaskFailing, &it.task, 0, ""));
    reported.iter().cloned().chain(failing).collect()
}

fn wanted_by(plan: &Plan) -> Vec<Wanted> {
    let services = plan.services.iter().map(|service| Wanted {
        id: service.id.clone(),
        instances: service.instances,
        configured: service.configured,
        takeover_after_ms: service.takeover_after_ms,
    });
    services.collect()
}

pub(crate) fn takeover_after(wanted: Option<&Wanted>) -> Duration {
    let given = Duration::from_millis(wanted.map_or(0, |wanted| wanted.takeover_after_ms));
    given.max(limits::TAKEOVER_MIN)
}
