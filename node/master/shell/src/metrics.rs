//! Gauges that describe the ledger, computed on each scrape.
//!
//! They are computed from a shared view on the scraping thread, so they cost nothing on a master
//! that is not scraped.

use metrics::{Counter, Gauge};
use shoal_api::job::Switch;
use shoal_api::member::{Member, MemberStatus};
use shoal_api::{Resources, TaskState};
use shoal_host::telemetry::metrics::catalogue::{self, Metric};
use shoal_host::telemetry::metrics::{counter, gauge};
use shoal_master::drains::{Step, progress};
use shoal_master::{MasterInfo, View};
use shoal_offers::{DrainState, Presence};

const AGENTS: [&str; 3] = ["connected", "disconnected", "unreachable"];
const DRAINS: [&str; 4] = ["migrating", "overdue", "stopping", "drained"];
const MIGRATIONS: [&str; 3] = ["draining", "blocked", "rebalancing"];
const FRAMEWORKS: [&str; 2] = ["connected", "disconnected"];
const TASKS: [&str; 6] = [
    "waiting",
    "staging",
    "starting",
    "running",
    "killing",
    "unreachable",
];
const INSTANCES: [&str; 3] = ["wanted", "running", "waiting"];
const JOBS: [&str; 2] = ["on", "off"];
const MEBIBYTE: f64 = 1024.0 * 1024.0;

/// The handles of the ledger's metrics.
pub struct Cluster {
    leader_known: Gauge,
    age: Gauge,
    voters: [Gauge; 2],
    agents: [Gauge; AGENTS.len()],
    drains: [Gauge; DRAINS.len()],
    migrations: [Gauge; MIGRATIONS.len()],
    frameworks: [Gauge; FRAMEWORKS.len()],
    tasks: [Gauge; TASKS.len()],
    instances: [Gauge; INSTANCES.len()],
    rollbacks: Counter,
    jobs: [Gauge; JOBS.len()],
    offers: Gauge,
    cpus: Shares,
    memory: Shares,
    disk: Shares,
}

impl std::fmt::Debug for Cluster {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Cluster")
    }
}

/// The total, free and offered amounts of one resource.
struct Shares {
    total: Gauge,
    free: Gauge,
    offered: Gauge,
}

/// The resources from which [`Shares`] are summed.
#[derive(Default)]
struct Holdings<'a> {
    total: Vec<&'a Resources>,
    free: Vec<&'a Resources>,
    offered: Vec<&'a Resources>,
}

impl Shares {
    fn new(metric: &Metric) -> Shares {
        Shares {
            total: gauge(metric, &["total"]),
            free: gauge(metric, &["free"]),
            offered: gauge(metric, &["offered"]),
        }
    }

    fn set(&self, name: &str, unit: f64, holdings: &Holdings<'_>) {
        let sum = |all: &[&Resources]| -> f64 {
            let amounts = all.iter().map(|resources| resources.scalar(name).as_f64());
            amounts.sum::<f64>() * unit
        };
        self.total.set(sum(&holdings.total));
        self.free.set(sum(&holdings.free));
        self.offered.set(sum(&holdings.offered));
    }
}

impl Cluster {
    /// Registers the metrics. Only masters call this, so that other nodes do not report an empty
    /// ledger.
    pub fn handles() -> Cluster {
        Cluster {
            leader_known: gauge(&catalogue::RAFT_LEADER_KNOWN, &[]),
            age: gauge(&catalogue::LEDGER_AGE, &[]),
            voters: ["alive", "absent"].map(|status| gauge(&catalogue::RAFT_VOTERS, &[status])),
            agents: AGENTS.map(|status| gauge(&catalogue::LEDGER_AGENTS, &[status])),
            drains: DRAINS.map(|phase| gauge(&catalogue::LEDGER_DRAINS, &[phase])),
            migrations: MIGRATIONS.map(|state| gauge(&catalogue::LEDGER_MIGRATIONS, &[state])),
            frameworks: FRAMEWORKS.map(|status| gauge(&catalogue::LEDGER_FRAMEWORKS, &[status])),
            tasks: TASKS.map(|state| gauge(&catalogue::LEDGER_TASKS, &[state])),
            instances: INSTANCES.map(|state| gauge(&catalogue::LEDGER_INSTANCES, &[state])),
            rollbacks: counter(&catalogue::SERVICE_ROLLBACKS, &[]),
            jobs: JOBS.map(|state| gauge(&catalogue::LEDGER_JOBS, &[state])),
            offers: gauge(&catalogue::LEDGER_OFFERS, &[]),
            cpus: Shares::new(&catalogue::LEDGER_CPUS),
            memory: Shares::new(&catalogue::LEDGER_MEMORY),
            disk: Shares::new(&catalogue::LEDGER_DISK),
        }
    }

    /// Updates the metrics from a view of the ledger and the masters' status in gossip.
    pub fn show(&self, view: &View, masters: &[MasterInfo], members: &[Member]) {
        self.leader_known
            .set(f64::from(u8::from(view.leader.is_some())));
        self.age.set(view.age.as_secs_f64());
        let alive = |raft| {
            let info = masters.iter().find(|info| info.raft == raft);
            info.is_some_and(|info| {
                let member = members.iter().find(|member| member.id == info.node);
                member.is_some_and(|member| member.status == MemberStatus::Alive)
            })
        };
        let voters = &view.membership.voters;
        let here = voters.iter().filter(|raft| alive(**raft)).count();
        self.voters[0].set(here as f64);
        self.voters[1].set((voters.len() - here) as f64);
        self.show_offers(view);
        self.show_drains(view);
        self.show_built_in(view);
    }

    fn show_built_in(&self, view: &View) {
        let services = &view.state.services;
        let mut instances = [0_u32; INSTANCES.len()];
        for (_, row) in services.services() {
            instances[0] = instances[0].saturating_add(services.indexes.unfinished(row));
            for (_, instance) in services.instances_of(row.number) {
                match instance.placed().map(|placed| placed.state) {
                    Some(TaskState::Running) => instances[1] += 1,
                    None => instances[2] += 1,
                    Some(_) => {}
                }
            }
        }
        let mut jobs = [0_u32; JOBS.len()];
        for (_, row) in view.state.jobs.jobs() {
            jobs[usize::from(row.spec.switch == Switch::Off)] += 1;
        }
        set_all(&self.instances, &instances);
        self.rollbacks.absolute(services.counters.rollbacks());
        set_all(&self.jobs, &jobs);
    }

    fn show_drains(&self, view: &View) {
        let state = &*view.state;
        let mut drains = [0_u32; DRAINS.len()];
        for (_, row) in state.migrating_drains() {
            drains[usize::from(row.deadline() <= view.time)] += 1;
        }
        for (agent, _) in state.offers.all_orders() {
            match state.offers.drain_state(agent) {
                Some(DrainState::Draining) => drains[2] += 1,
                Some(DrainState::Drained) => drains[3] += 1,
                None => {}
            }
        }
        let moves = u32::try_from(state.services.instances.moves().count()).unwrap_or(u32::MAX);
        let mut migrations = [0, 0, moves];
        for one in progress(state, view.time, None) {
            migrations[usize::from(one.step.is_blocked())] += u32::from(one.step != Step::System);
        }
        set_all(&self.drains, &drains);
        set_all(&self.migrations, &migrations);
    }

    fn show_offers(&self, view: &View) {
        let offers = &view.state.offers;
        let mut agents = [0_u32; AGENTS.len()];
        let mut holdings = Holdings::default();
        for (_, row) in offers.agents() {
            let at = match row.presence {
                Presence::Connected { .. }
                | Presence::Full { .. }
                | Presence::ReadOnly { .. }
                | Presence::ShuttingDown { .. } => 0,
                Presence::Disconnected { .. } => 1,
                Presence::Unreachable { .. } => 2,
            };
            agents[at] += 1;
            holdings.total.push(&row.info.resources);
            holdings.free.push(&row.free);
        }
        let out = offers.offers().map(|row| &row.offer.resources);
        holdings.offered.extend(out);
        let mut frameworks = [0_u32; FRAMEWORKS.len()];
        for (_, row) in offers.frameworks() {
            frameworks[usize::from(row.stream().is_none())] += 1;
        }
        let mut tasks = [0_u32; TASKS.len()];
        tasks[0] = u32::try_from(view.state.runs.waiting().count()).unwrap_or(u32::MAX);
        for task in offers.tasks() {
            if let Some(at) = task_label_index(task.row.state_seen()) {
                tasks[at] += 1;
            }
        }
        set_all(&self.agents, &agents);
        set_all(&self.frameworks, &frameworks);
        set_all(&self.tasks, &tasks);
        self.offers.set(offers.offers().count() as f64);
        self.cpus.set("cpus", 1.0, &holdings);
        self.memory.set("mem", MEBIBYTE, &holdings);
        self.disk.set("disk", MEBIBYTE, &holdings);
    }
}

fn set_all(gauges: &[Gauge], counts: &[u32]) {
    for (gauge, count) in gauges.iter().zip(counts) {
        gauge.set(f64::from(*count));
    }
}

/// The index of a state in [`TASKS`]. `None` for a terminal or unknown state.
fn task_label_index(state: TaskState) -> Option<usize> {
    match state {
        TaskState::Staging => Some(1),
        TaskState::Starting => Some(2),
        TaskState::Running => Some(3),
        TaskState::Killing => Some(4),
        TaskState::Unreachable => Some(5),
        TaskState::Finished
        | TaskState::Failed
        | TaskState::Killed
        | TaskState::Error
        | TaskState::Lost
        | TaskState::Dropped
        | TaskState::Gone
        | TaskState::GoneByOperator
        | TaskState::Unknown => None,
    }
}
