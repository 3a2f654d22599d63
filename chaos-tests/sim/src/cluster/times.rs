//! A cluster that only runs scheduled jobs, as in Jepsen's Chronos test.
//!
//! There are five machines. Each has an agent, and the first three have a master. The clients that
//! add jobs are never partitioned.

use std::collections::BTreeMap;
use std::time::Duration;

use shoal_agent::End;
use shoal_api::job::JobName;
use shoal_api::task::Exit;
use shoal_api::{Command, Instant, Prng, TaskKey, Timestamp};
use shoal_builtin::JobsCommand;
use shoal_chronos::Dialect;
use shoal_master::Answer;

use super::operator::{DESK, Order};
use super::processes::Script;
use super::{AGENTS, Cluster, Driver, Event, MASTERS, Packet};
use crate::faults::{Fault, Planned};
use crate::invariants::Fact;
use crate::jepsen::{Asked, CLIENTS, Judgement, Nemesis, Ran, Terms, judge};
use crate::network::{Death, Host};
use crate::report::{Violation, unwound};
use crate::trace::Trace;

/// How often the clients and the nemesis are polled.
const BEAT: Duration = Duration::from_millis(100);

/// The requested jobs, and their observed runs.
#[derive(Debug)]
pub struct Times {
    terms: Terms,
    rng: Prng,
    /// When each client adds its next job.
    clients: Vec<Instant>,
    /// The time of the next fault.
    strike: Instant,
    /// When the clients are next polled.
    beat: Instant,
    last: u64,
    asked: BTreeMap<JobName, Asked>,
    accepted: Vec<Asked>,
    /// The runs, by process number.
    runs: BTreeMap<u64, Ran>,
}

/// The result of a trial.
#[derive(Debug)]
pub struct Trial {
    /// Its seed.
    pub seed: u64,
    /// The hash of all its events.
    pub trace: Trace,
    /// Each acknowledged job, and the outcome of its scheduled times.
    pub jobs: Vec<(Asked, Judgement)>,
    /// The violation of a general cluster invariant, if any.
    pub violation: Option<Violation>,
}

impl Trial {
    /// Whether the trial passed under these terms.
    pub fn is_kept(&self, terms: &Terms) -> bool {
        let is_right = |job: &Judgement| job.is_valid() && (!terms.exact || job.extra.is_empty());
        self.violation.is_none() && self.jobs.iter().all(|(_, job)| is_right(job))
    }
}

impl Times {
    fn new(terms: Terms, rng: &Prng) -> Times {
        let mut rng = rng.child("times");
        let clients = (0..CLIENTS).map(|_| Instant::ZERO + terms.wait(&mut rng));
        Times {
            clients: clients.collect(),
            strike: match terms.nemesis {
                Nemesis::Due => Instant::NEVER,
                _ => Instant::ZERO + terms.strikes.0,
            },
            beat: Instant::ZERO,
            terms,
            rng,
            last: 0,
            asked: BTreeMap::new(),
            accepted: Vec::new(),
            runs: BTreeMap::new(),
        }
    }

    /// Only what was acknowledged is judged.
    pub(super) fn answered(&mut self, command: &JobsCommand, answer: &Answer) {
        if let (JobsCommand::Set { job, .. }, Answer::Done) = (command, answer) {
            self.accepted.extend(self.asked.remove(job));
        }
    }

    pub(super) fn began(&mut self, run: u64, task: &TaskKey, start: Timestamp) {
        // The id is `ct:DUE:ATTEMPT:NAME:NUMBERS`.
        let name = task.task.as_str().split(':').nth(3);
        if let Some(job) = name.and_then(|name| name.parse().ok()) {
            let end = None;
            self.runs.insert(run, Ran { start, job, end });
        }
    }

    /// A killed process does not reach the end of its command.
    pub(super) fn ended(&mut self, run: u64, end: &End, at: Timestamp) {
        if let (End::Exit(Exit::Code(0)), Some(ran)) = (end, self.runs.get_mut(&run)) {
            ran.end = Some(at);
        }
    }

    /// The next job, as it is posted.
    fn next(&mut self, now: Timestamp) -> JobsCommand {
        self.last += 1;
        let asked = self.terms.draw(&mut self.rng, self.last, now);
        let script = Script {
            runs: asked.duration,
            code: 0,
            stubborn: false,
        };
        let Command::Shell(command) = script.command() else {
            unreachable!("a script is a line of a shell");
        };
        let posted = asked.posted(&command);
        let posted = posted.as_object().expect("a job is an object");
        let job = shoal_chronos::read(posted, Dialect::Two, now);
        let job = job.unwrap_or_else(|why| panic!("{posted:?} is refused: {why}"));
        self.asked.insert(job.name.clone(), asked);
        JobsCommand::Set {
            job: job.name,
            spec: Box::new(job.spec),
            next: job.next,
            past: job.past,
        }
    }
}

/// The hosts of one machine.
fn machine(number: usize) -> Vec<Host> {
    let master = (number < MASTERS).then_some(Host(number));
    master.into_iter().chain([Host(MASTERS + number)]).collect()
}

fn machines(numbers: &[usize]) -> Vec<Host> {
    numbers.iter().flat_map(|number| machine(*number)).collect()
}

/// Draws the next faults, their duration in seconds, and the seconds until the following ones.
fn draw(terms: Terms, leader: Option<Host>, numbers: &[usize]) -> (Vec<Fault>, u64, u64) {
    let split = |group: &[usize], rest: &[usize]| Fault::Split {
        group: machines(group),
        rest: machines(rest),
    };
    match (terms.nemesis, leader) {
        (Nemesis::Nothing, _) | (Nemesis::Killed | Nemesis::Due | Nemesis::Paused, None) => {
            (Vec::new(), 0, 1)
        }
        (Nemesis::Halves, _) => {
            let lasts = (terms.strikes.1 - terms.strikes.0).as_secs();
            (vec![split(&numbers[..2], &numbers[2..])], lasts, lasts)
        }
        (Nemesis::Killed, Some(leader)) => {
            let killed = machine(leader.0).into_iter().map(|host| Fault::Crash {
                host,
                death: Death::Process,
                wipe: false,
            });
            (killed.collect(), 1, 20)
        }
        (Nemesis::Due, Some(leader)) => {
            let killed = Fault::Crash {
                host: leader,
                death: Death::Process,
                wipe: false,
            };
            (vec![killed], 1, 0)
        }
        (Nemesis::Paused, Some(leader)) => {
            let paused = machine(leader.0).into_iter();
            (paused.map(|host| Fault::Pause { host }).collect(), 15, 40)
        }
        (Nemesis::Alone, _) => (vec![split(&numbers[..1], &numbers[1..])], 30, 60),
        (Nemesis::Deaf, _) => {
            let (from, to) = (machine(numbers[0]), machine(numbers[1]));
            let ways = from.iter().flat_map(|from| {
                let to = to.iter();
                to.map(|to| Fault::Deaf {
                    from: *from,
                    to: *to,
                })
            });
            (ways.collect(), 20, 30)
        }
        (Nemesis::Bridge, _) => (vec![split(&numbers[..2], &numbers[2..4])], 40, 80),
        (Nemesis::Ring, _) => {
            let far = (0..AGENTS).map(|at| {
                let other = (at + 2) % AGENTS;
                split(&[numbers[at]], &[numbers[other]])
            });
            (far.collect(), 40, 80)
        }
    }
}

impl Cluster {
    /// Runs one trial: jobs are added during faults, and then all runs are collected and judged.
    pub fn keep_times(seed: u64, terms: Terms) -> Trial {
        let times = Times::new(terms, &Prng::new(seed));
        let mut world = Cluster::build(seed, Vec::new(), None, (Some(times), None, None));
        let end = Instant::ZERO + terms.adds + terms.rest;
        if let Err(why) = unwound(|| world.run_until(end)) {
            world.tell(&Fact::Panicked(why));
        }
        let read = world.hosts.calendar(DESK, world.queue.now());
        let times = world.times.take().expect("they were given");
        let runs: Vec<Ran> = times.runs.into_values().collect();
        let judged = times.accepted.into_iter().map(|asked| {
            let judgement = judge(&asked, &runs, terms.forgiveness, read);
            (asked, judgement)
        });
        Trial {
            seed,
            trace: world.trace,
            jobs: judged.collect(),
            violation: world.watch.violation().cloned(),
        }
    }

    /// Adds the jobs and injects the faults that are due.
    pub(super) fn keep_adding(&mut self) {
        let now = self.queue.now();
        let wall = self.hosts.calendar(DESK, now);
        let Some(times) = &mut self.times else { return };
        let terms = times.terms;
        let is_over = now >= Instant::ZERO + terms.adds;
        let (mut orders, mut due) = (Vec::new(), None);
        for client in 0..times.clients.len() {
            if times.clients[client] <= now && !is_over {
                times.clients[client] = now + terms.wait(&mut times.rng);
                let order = times.next(wall);
                if let JobsCommand::Set { next, .. } = &order {
                    due = due.or(*next);
                }
                orders.push((Host(client % MASTERS), Order::Jobs(order)));
            }
        }
        if let (Some(due), Nemesis::Due, Instant::NEVER) = (due, terms.nemesis, times.strike) {
            let wait = due.as_nanos() - wall.as_nanos();
            times.strike = now + Duration::from_nanos(u64::try_from(wait).unwrap_or(0));
            self.queue.push(times.strike, Event::Operate(Driver::Times));
        }
        let strikes = times.strike <= now && now < Instant::ZERO + terms.strikes.1;
        let beats = times.beat <= now;
        if beats {
            times.beat = now + BEAT;
        }
        for (to, order) in orders {
            self.send_datagram(DESK, to, Packet::Order(order));
        }
        if strikes {
            self.break_something(terms);
        }
        if beats && !is_over {
            self.queue.push(now + BEAT, Event::Operate(Driver::Times));
        }
    }

    fn break_something(&mut self, terms: Terms) {
        let now = self.queue.now();
        let leader = self.leader();
        let Some(times) = &mut self.times else { return };
        let mut numbers: Vec<usize> = (0..AGENTS).collect();
        times.rng.shuffle(&mut numbers);
        let first = numbers
            .iter()
            .position(|number| Some(Host(*number)) == leader);
        if let (Some(at), Nemesis::Alone) = (first, terms.nemesis) {
            numbers.swap(0, at);
        }
        let (faults, lasts, every) = draw(terms, leader, &numbers);
        times.strike = match terms.nemesis {
            // Rescheduled once a job's due time is known.
            Nemesis::Due => Instant::NEVER,
            _ => now + Duration::from_secs(every),
        };
        for fault in faults {
            let number = self.plan.len();
            let lasts = Duration::from_secs(lasts);
            let at = now;
            self.plan.push(Planned { at, lasts, fault });
            self.queue.push(now, Event::Begin(number));
            self.queue.push(now + lasts, Event::End(number));
        }
    }
}

#[cfg(test)]
mod tests {
    use shoal_api::job::Delivery;

    use super::*;
    use crate::disk::Loss;

    /// When the machine that died starts again, after the due time.
    const RETURNS: Duration = Duration::from_secs(8);

    /// How late each process of an `at-most-once` run starts, if this machine dies 100 ms before the run is due.
    fn delays(victim: Host) -> Vec<Duration> {
        let terms = Terms {
            nemesis: Nemesis::Nothing,
            adds: Duration::ZERO,
            ..Terms::SHORT
        };
        let times = Times::new(terms, &Prng::new(1));
        let mut world = Cluster::build(1, Vec::new(), None, (Some(times), None, None));
        let added = Instant::ZERO + Duration::from_secs(20);
        world.run_until(added);
        let wall = world.hosts.calendar(DESK, added);
        let mut command = world.times.as_mut().unwrap().next(wall);
        let JobsCommand::Set { spec, next, .. } = &mut command else {
            unreachable!("a client only adds jobs")
        };
        spec.delivery = Delivery::AtMostOnce;
        let due = next.unwrap();
        let after = |from: Timestamp, to: Timestamp| {
            Duration::from_nanos(u64::try_from(to.as_nanos() - from.as_nanos()).unwrap_or(0))
        };
        let (wait, leader) = (after(wall, due), world.leader().unwrap());
        world.ordered(leader, Order::Jobs(command));
        world.run_until(added + (wait - Duration::from_millis(100)));
        world.crash(victim, Death::Machine, Loss::UnderWay);
        world
            .queue
            .push(added + wait + RETURNS, Event::Start { host: victim });
        // The job's next time is at least 16 s after its first.
        world.run_until(added + wait + Duration::from_secs(15));
        assert_eq!(world.watch.violation(), None);
        let runs = world.times.take().unwrap().runs.into_values();
        runs.map(|it| after(due, it.start)).collect()
    }

    #[test]
    fn a_run_starts_once_elsewhere_if_its_machine_dies_just_before_it_is_due() {
        let mut longest = Duration::ZERO;
        for victim in (MASTERS..MASTERS + AGENTS).map(Host) {
            let delays = delays(victim);
            assert!(
                matches!(delays[..], [delay] if delay < RETURNS),
                "{victim:?}: {delays:?}"
            );
            longest = longest.max(delays[0]);
        }
        assert!(
            longest > Duration::from_millis(500),
            "no run has waited for the probe of a dead machine"
        );
    }
}
