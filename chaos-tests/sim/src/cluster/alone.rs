//! Agents that are disconnected from all masters most of the time, and the local jobs that they run
//! meanwhile.
//!
//! Two of the jobs stay unchanged until all faults have ended, so their scheduled times are known.
//! A third is constantly rewritten, disabled, enabled and removed. At the end all jobs are
//! disabled, so that agents report all their runs, and then removed. A service also runs, whose
//! instances the agents must restart.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use shoal_agent::Record;
use shoal_api::job::{
    CatchUp, Clocks, Completion, Delivery, Failure, JobName, JobSpec, Overlap, Schedule, Step,
    Switch, Trigger, UntrustedClock, Urgency,
};
use shoal_api::service::Backoff;
use shoal_api::task::Assignment;
use shoal_api::{Instant, Prng, Timestamp};
use shoal_builtin::Jobs;
use shoal_builtin::jobs::{JobsCommand, Past};

use super::builtin::{any, frail_service, of_services, template};
use super::operator::{DESK, Order};
use super::{CALM, Cluster, Driver, Event, MASTERS, NODES, Packet};
use crate::bug::Bug;
use crate::faults::{Fault, Planned, Storage};
use crate::invariants::{Fact, Firing};
use crate::network::{Death, Host, between};

const SECOND: Duration = Duration::from_secs(1);
/// When the jobs are first due. All agents have them by then, and the faults begin.
const FIRST: Duration = Duration::from_secs(15);
/// How long the jobs keep running after the network has healed.
const GOES_ON: Duration = Duration::from_secs(20);
/// The deadline for an agent to claim a scheduled time, if it can. It may have to wait for a run
/// and its retry.
const TAKEN_WITHIN: Duration = Duration::from_secs(10);
/// How long before a scheduled time an agent must have been free of faults for the run to be
/// required.
const WELL_BEFORE: Duration = Duration::from_secs(3);
/// How long after that time. Any blocking run ends within this period, at a known time.
const WELL_AFTER: Duration = Duration::from_secs(6);
/// The job that is constantly changed.
const RESTLESS: &str = "restless";

/// The state of the jobs that the operator wants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Busy,
    Off,
    Gone,
}

/// A job that stays unchanged until all faults have ended.
#[derive(Debug)]
struct Steady {
    name: JobName,
    period: Duration,
    spec: JobSpec,
    /// Whether its agents start every run that they can, unless another run of it is in progress.
    is_prompt: bool,
}

/// The workload of local jobs.
#[derive(Debug)]
pub(super) struct Alone {
    rng: Prng,
    steady: Vec<Steady>,
    phase: Phase,
    /// The runs that started on an agent that could reach no master.
    pub(super) begun: u64,
}

fn name(text: &str) -> JobName {
    JobName::new(text).expect("it is a name")
}

pub(super) fn trigger(first: Timestamp, period: Duration) -> Trigger {
    Trigger::Schedule(Schedule {
        first,
        times: None,
        zone: Arc::from(""),
        step: Step::Period {
            months: 0,
            days: 0,
            nanos: period.as_nanos() as u64,
        },
        clocks: Clocks::default(),
    })
}

pub(super) fn spec(rng: &mut Prng, trigger: Trigger) -> JobSpec {
    let runs = between(rng, Duration::ZERO, 3 * SECOND);
    JobSpec {
        task: template(rng, runs),
        trigger,
        retries: rng.below(2) as u32,
        retry_wait: Backoff {
            first: SECOND,
            factor: 1000,
            most: SECOND,
        },
        lateness: rng.chance(500).then_some(2 * SECOND),
        catch_up: any(rng, [CatchUp::None, CatchUp::Last, CatchUp::All]),
        overlap: any(rng, [Overlap::Skip, Overlap::Queue, Overlap::Replace]),
        delivery: Delivery::Local,
        limit: None,
        failure: Failure::Hard,
        urgency: Urgency::Normal,
        switch: Switch::On,
        news: Vec::new(),
        definition: Bytes::new(),
        decoded: Default::default(),
        completion: Completion::Task,
        untrusted_clock: any(rng, [UntrustedClock::Run, UntrustedClock::Hold]),
        kept_uris: Vec::new(),
        secrets: Vec::new(),
    }
}

fn write(job: JobName, spec: JobSpec) -> JobsCommand {
    let next = match &spec.trigger {
        Trigger::Schedule(schedule) => Some(schedule.first),
        Trigger::Parents(_) => None,
    };
    JobsCommand::Set {
        job,
        spec: Box::new(spec),
        next,
        past: Past::default(),
    }
}

impl Alone {
    fn new(mut rng: Prng) -> Alone {
        let mut steady = |text| {
            let period = between(&mut rng, 2 * SECOND, 4 * SECOND);
            Steady {
                name: name(text),
                period,
                spec: spec(&mut rng, trigger(Timestamp::default(), period)),
                is_prompt: false,
            }
        };
        let (mut prompt, other) = (steady("prompt"), steady("other"));
        prompt.is_prompt = true;
        prompt.spec = JobSpec {
            retries: 0,
            lateness: None,
            catch_up: CatchUp::Last,
            overlap: Overlap::Skip,
            ..prompt.spec
        };
        Alone {
            rng,
            steady: vec![prompt, other],
            phase: Phase::Busy,
            begun: 0,
        }
    }

    /// The operator's next command, if any. `first` is when the steady jobs are first due.
    fn next(&mut self, jobs: &Jobs, first: Timestamp, wall: Timestamp) -> Option<JobsCommand> {
        match self.phase {
            Phase::Busy => {
                let is_missing = |job: &&Steady| jobs.job(&job.name).is_none();
                let Some(job) = self.steady.iter().find(is_missing) else {
                    return self.disturb(jobs, wall);
                };
                let trigger = trigger(first, job.period);
                let spec = job.spec.clone();
                Some(write(job.name.clone(), JobSpec { trigger, ..spec }))
            }
            Phase::Off => {
                let mut all = jobs.jobs();
                let (job, _) = all.find(|(_, row)| row.spec.switch == Switch::On)?;
                let (job, switch) = (job.clone(), Switch::Off);
                Some(JobsCommand::Turn { job, switch })
            }
            Phase::Gone => {
                let (job, _) = jobs.jobs().next()?;
                Some(JobsCommand::Remove(job.clone()))
            }
        }
    }

    /// Changes the restless job every few seconds.
    fn disturb(&mut self, jobs: &Jobs, wall: Timestamp) -> Option<JobsCommand> {
        let rng = &mut self.rng;
        if !rng.chance(300) {
            return None;
        }
        let job = name(RESTLESS);
        let switch = any(rng, [Switch::Off, Switch::On]);
        let old = jobs.job(&job).map(|row| row.spec.trigger.clone());
        Some(match (rng.below(8), old) {
            (0, Some(_)) => JobsCommand::Remove(job),
            (1, Some(_)) => JobsCommand::Stop(job),
            (2, Some(_)) => JobsCommand::Start {
                job,
                arguments: None,
            },
            (3 | 4, Some(_)) => JobsCommand::Turn { job, switch },
            (5 | 6, Some(old)) => write(job, spec(rng, old)),
            (_, _) => {
                let period = between(rng, SECOND, 4 * SECOND);
                write(job, spec(rng, trigger(wall, period)))
            }
        })
    }
}

/// Plans repeated partitions of agents, with further faults during each. All masters may be down
/// too.
fn plan(rng: &mut Prng, period: Duration, end: Instant) -> Vec<Planned> {
    let begin = Instant::ZERO + FIRST;
    let mut plan = Vec::new();
    for agent in (MASTERS..NODES).map(Host) {
        let mut at = begin + between(rng, Duration::ZERO, 8 * SECOND);
        while at < end {
            let lasts = between(rng, 8 * SECOND, 30 * SECOND).min(end.since(at));
            // Half of the time, the agent can still reach the other agents.
            let others = if rng.chance(500) { MASTERS } else { NODES };
            let rest = (0..others).map(Host).filter(|other| *other != agent);
            let fault = Fault::Split {
                group: vec![agent],
                rest: rest.collect(),
            };
            plan.push(Planned { at, lasts, fault });
            for _ in 0..rng.below(4) {
                let within = between(rng, Duration::ZERO, lasts);
                let (fault, lasts) = hardship(rng, agent);
                let at = moment(rng, at + within, period).min(end);
                let lasts = lasts.min(end.since(at));
                plan.push(Planned { at, lasts, fault });
            }
            at = at + lasts + between(rng, SECOND, 10 * SECOND);
        }
    }
    if rng.chance(500) {
        let at = begin + between(rng, Duration::ZERO, end.since(begin));
        for host in (0..MASTERS).map(Host) {
            let lasts = between(rng, SECOND, 20 * SECOND).min(end.since(at));
            let fault = crash(host, Death::Process);
            plan.push(Planned { at, lasts, fault });
        }
    }
    plan
}

/// Either `at`, or just after the next scheduled time, when agents persist the start of a run.
fn moment(rng: &mut Prng, at: Instant, period: Duration) -> Instant {
    if rng.chance(500) {
        return at;
    }
    let begin = Instant::ZERO + FIRST;
    let (passed, period) = (at.since(begin).as_nanos(), period.as_nanos());
    let due = passed.div_ceil(period) * period;
    let due = Duration::from_nanos(due as u64);
    begin + due + between(rng, Duration::ZERO, Duration::from_millis(8))
}

fn crash(host: Host, death: Death) -> Fault {
    Fault::Crash {
        host,
        death,
        wipe: false,
    }
}

/// Draws a fault for an agent, and its duration. No fault loses the disk, because that would create
/// a new agent.
fn hardship(rng: &mut Prng, host: Host) -> (Fault, Duration) {
    let of = |what| Fault::Storage { host, what };
    let fault = match rng.below(8) {
        0..3 => crash(host, Death::Process),
        3 => crash(host, Death::Machine),
        4 => of(Storage::Torn),
        5 => of(Storage::Full),
        6 => Fault::Pause { host },
        7.. => {
            let seconds = rng.below(17) as i64 - 8;
            let ahead = seconds * 1_000_000_000;
            Fault::Clock { host, ahead }
        }
    };
    let most = if rng.chance(500) { 1 } else { 10 };
    let lasts = between(rng, Duration::from_millis(20), most * SECOND);
    (fault, lasts)
}

impl Cluster {
    /// A cluster whose agents run local jobs, with faults for the duration `faulty`.
    pub fn alone(seed: u64, faulty: Duration, bug: Option<Bug>) -> Cluster {
        let rng = Prng::new(seed).child("alone");
        let alone = Alone::new(rng.child("jobs"));
        let (period, end) = (alone.steady[0].period, Instant::ZERO + faulty);
        let plan = plan(&mut rng.child("faults"), period, end);
        Cluster::build(seed, plan, bug, (None, Some(alone), None))
    }

    /// Runs the faults. Then the jobs run for a while, are disabled and are removed.
    pub(super) fn live_alone(&mut self, calm: Instant) {
        self.run_until(calm + GOES_ON);
        for phase in [Phase::Off, Phase::Gone] {
            if let Some(alone) = &mut self.alone {
                alone.phase = phase;
            }
            let end = self.queue.now() + CALM;
            if let Some(what) = self.settle_by(end, Cluster::unsettled_jobs) {
                self.tell(&Fact::Unsettled(what));
            }
            if phase == Phase::Off && self.watch.violation().is_none() {
                self.ask_for_times(calm + GOES_ON - TAKEN_WITHIN);
            }
        }
        self.settled_at = self.queue.now();
    }

    /// Performs the operator's next action on the jobs.
    pub(super) fn look_after_jobs(&mut self) {
        let now = self.queue.now();
        let first = self.hosts.calendar(DESK, Instant::ZERO + FIRST);
        let wall = self.hosts.calendar(DESK, now);
        let Some(alone) = &mut self.alone else { return };
        let command = alone.next(&self.newest.1.jobs, first, wall);
        let services = &self.newest.1.services;
        let of_service = match (alone.phase, services.services().next()) {
            (Phase::Busy, None) => Some(frail_service(&mut alone.rng)),
            (Phase::Busy, Some(_)) => None,
            (Phase::Off | Phase::Gone, _) => of_services(&mut alone.rng, services, true),
        };
        let to = Host(alone.rng.below(MASTERS as u64) as usize);
        if let Some(command) = command {
            self.send_datagram(DESK, to, Packet::Order(Order::Jobs(command)));
        }
        if let Some(command) = of_service {
            self.send_datagram(DESK, to, Packet::Order(Order::Services(command)));
        }
        self.queue.push(now + SECOND, Event::Operate(Driver::Alone));
    }

    fn unsettled_jobs(&self) -> Option<String> {
        let is_off = self.alone.as_ref()?.phase == Phase::Off;
        let mut jobs = self.newest.1.jobs.jobs();
        let open = jobs.find(|(_, row)| !is_off || row.spec.switch == Switch::On);
        match open {
            Some((job, _)) if is_off => Some(format!("job {job} is not off")),
            Some((job, _)) => Some(format!("job {job} is not gone")),
            None => self.unsettled_without_frameworks(),
        }
    }

    /// Once all runs are reported, checks the outcome of each scheduled time of the steady jobs on
    /// each agent.
    fn ask_for_times(&mut self, until: Instant) {
        let state = &self.newest.1;
        let steady = self.alone.iter().flat_map(|alone| &alone.steady);
        let mut facts = vec![Fact::AllTold];
        for job in steady {
            let row = state.jobs.job(&job.name);
            let number = row.expect("nobody removes it before").number;
            let mut at = Instant::ZERO + FIRST;
            while at <= until {
                for (agent, row) in state.offers.agents() {
                    let is_its = |host: &Host| self.identity(*host).1 == row.info.node;
                    let host = (MASTERS..NODES).map(Host).find(is_its);
                    let is_able = host.is_some_and(|host| self.is_well(host, at));
                    facts.push(Fact::Due {
                        job: number,
                        agent,
                        at: self.hosts.calendar(DESK, at),
                        is_sure: job.is_prompt && is_able,
                    });
                }
                at = at + job.period;
            }
        }
        for fact in &facts {
            self.tell(fact);
        }
    }

    /// Whether an agent was running around this time, with a correct clock and a working disk.
    fn is_well(&self, agent: Host, at: Instant) -> bool {
        self.plan.iter().all(|planned| {
            let (host, off) = match &planned.fault {
                Fault::Crash { host, .. }
                | Fault::Pause { host }
                | Fault::SlowDisk { host, .. }
                | Fault::Storage { host, .. } => (*host, Duration::ZERO),
                // Scheduled times shift by this much in either direction.
                Fault::Clock { host, ahead } => (*host, Duration::from_nanos(ahead.unsigned_abs())),
                Fault::Split { .. }
                | Fault::Deaf { .. }
                | Fault::Storm { .. }
                | Fault::Reset { .. }
                | Fault::Depose
                | Fault::Ambush
                | Fault::AmbushAgents
                | Fault::Echo { .. } => return true,
            };
            let is_over = planned.at + planned.lasts + off + WELL_BEFORE < at;
            host != agent || is_over || at + WELL_AFTER + off < planned.at
        })
    }

    /// Notifies the invariants if an agent's record claims a scheduled time. Retries are excluded,
    /// because the clock may have been set back since the first attempt.
    pub(super) fn takes_time(&mut self, host: Host, record: &Record) {
        if let Record::Launched { assignment, .. } = record
            && let Some(run) = assignment.spec.local_run()
            && run.attempt == 0
        {
            let at = self.latest_job_time(host);
            self.tell(&Fact::Takes { run, at });
        }
    }

    /// Notifies the invariants if a started process belongs to a scheduled time that its agent
    /// claimed.
    pub(super) fn fires(&mut self, host: Host, assignment: &Assignment) {
        let Some(firing) = Firing::of(assignment) else {
            return;
        };
        let mut masters = (0..MASTERS).map(Host);
        let reaches_one = masters
            .any(|master| self.hosts.get(master).up && self.network.is_connected(host, master));
        if let Some(alone) = &mut self.alone {
            alone.begun += u64::from(!reaches_one);
        }
        self.tell(&Fact::Fired(firing));
        self.record_firing(firing);
    }
}
