//! Drives the controllers of every master. During the faults it also refuses requests and loses answers.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use shoal_api::{Instant, Prng, Term};
use shoal_builtin::ServicesCommand;
use shoal_builtin::services::Wanted;
use shoal_controllers::{Controller, Input, Kind, Machine, Output};
use shoal_master::{Answer, Ask, Refused, Request, View};

use super::{SECOND, TICK};
use crate::bug::Bug;
use crate::cluster::{Cluster, Driver, Event, MASTERS};
use crate::network::{Host, between};

/// A controller with a model of its effects.
pub(in crate::cluster) trait Simulated: Controller + 'static {
    /// Performs an effect on the master `tasks.host`.
    fn perform(world: &mut Cluster, effect: Self::Effect, tasks: &mut Tasks<Self::Report>);

    /// Shows a request, without its fence, to the invariants.
    fn requested(_world: &mut Cluster, _host: Host, _request: &Request) {}

    /// Falsifies an answer, if the bug is one of this controller.
    fn inject(_world: &mut Cluster, _bug: Bug, _answer: &mut Answer) {}

    /// The reports that arrive other than from [`Tasks`].
    fn reports(_world: &mut Cluster, _host: Host) -> Vec<Self::Report> {
        Vec::new()
    }
}

/// The effects of one term that take time.
pub(in crate::cluster) struct Tasks<R> {
    pub host: Host,
    /// The fence for the requests of these tasks.
    pub term: Option<Term>,
    running: Vec<(Instant, Finish<R>)>,
}

type Finish<R> = Box<dyn FnOnce(&mut Cluster) -> R>;

impl<R> Tasks<R> {
    /// Calls `finish` after a random time of at most `longest`, unless the term ends first.
    pub fn spawn(
        &mut self,
        world: &mut Cluster,
        longest: Duration,
        finish: impl FnOnce(&mut Cluster) -> R + 'static,
    ) {
        let end = world.queue.now() + between(&mut world.shells().rng, longest / 10, longest);
        self.running.push((end, Box::new(finish)));
    }
}

/// The controllers of all masters.
#[derive(Debug)]
pub(in crate::cluster) struct Shells {
    pub rng: Prng,
    /// When the faults end.
    calm: Instant,
    /// By master. Absent while it is being stepped.
    masters: [Option<Shell>; MASTERS],
    /// The outstanding requests of controllers.
    answers: BTreeMap<Ask, Option<Answer>>,
    /// How often each kind of effect occurred.
    pub counts: BTreeMap<&'static str, u64>,
    /// The rounds that each controller has started.
    pub rounds: BTreeMap<Kind, u64>,
    /// What the gossip of each master shows its controllers.
    pub members: [crate::cluster::whole::members::Published; MASTERS],
}

impl Shells {
    /// Shells that inject faults for the duration `faulty`.
    pub fn new(seed: u64, faulty: Duration) -> Shells {
        Shells {
            rng: Prng::new(seed).child("shells"),
            calm: Instant::ZERO + faulty,
            masters: Default::default(),
            answers: BTreeMap::new(),
            counts: BTreeMap::new(),
            rounds: BTreeMap::new(),
            members: Default::default(),
        }
    }
}

/// The controllers of one master's process, in the order of [`Kind::ALL`].
#[derive(Debug)]
struct Shell {
    life: u64,
    controllers: Vec<Box<dyn Running>>,
}

/// A controller of any type.
pub(super) trait Running {
    /// `view` caches the master's state for the other controllers of this tick.
    fn tick(&mut self, world: &mut Cluster, kind: Kind, view: &mut Option<View>);
}

impl fmt::Debug for dyn Running {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Running")
    }
}

struct Driven<C: Controller> {
    machine: Machine<C>,
    tasks: Tasks<C::Report>,
    /// The outstanding request, and when it times out.
    asked: Option<(Ask, Instant)>,
    /// The time of the last wake, and the revision of the records then.
    woken: (Instant, u64),
}

/// Starts a controller on a master.
pub(super) fn drive(host: Host, controller: impl Simulated) -> Box<dyn Running> {
    Box::new(Driven {
        machine: Machine::new(controller),
        tasks: Tasks {
            host,
            term: None,
            running: Vec::new(),
        },
        asked: None,
        woken: (Instant::ZERO, 0),
    })
}

impl<C: Simulated> Running for Driven<C> {
    fn tick(&mut self, world: &mut Cluster, kind: Kind, view: &mut Option<View>) {
        let (host, time) = (self.tasks.host, world.queue.now());
        let (mut now, calendar) = (
            world.hosts.clock(host, time),
            world.hosts.calendar(host, time),
        );
        if world.bug == Some(Bug::ControllersUseCalendar) {
            now = Instant::from_nanos(calendar.as_nanos().cast_unsigned());
        }
        let due = Vec::from_iter(self.tasks.running.extract_if(.., |it| it.0 <= time));
        let reports = C::reports(world, host).into_iter();
        for report in reports.chain(due.into_iter().map(|(_, finish)| finish(world))) {
            self.machine.step(now, Input::Report(report));
        }
        let Some(master) = &world.masters[host.0].machine else {
            return;
        };
        let (status, revision) = (master.leadership(), master.state().records.revision());
        let is_missed = world.bug == Some(Bug::ControllersMissFailover) && status.term > Term(2);
        let term = (status.leading && !is_missed).then_some(status.term);
        if std::mem::replace(&mut self.tasks.term, term) != term {
            self.tasks.running.clear();
            self.machine.step(now, Input::Leading(term));
        }
        if let Some((ask, timeout)) = self.asked {
            if let Some(mut answer) = world.take_answer(ask, timeout) {
                if let Some(bug) = world.bug {
                    C::inject(world, bug, &mut answer);
                }
                self.asked = None;
                self.machine.step(now, Input::Answer(answer));
            }
        } else if let Some(deadline) = self.machine.next_deadline()
            && (deadline <= now || self.woken.0 + C::INTERVAL <= time || self.woken.1 != revision)
        {
            self.woken = (time, revision);
            let view = view.get_or_insert_with(|| master.view()).clone();
            self.machine
                .step(now, Input::Wake(Box::new(view), calendar));
        }
        while let Some(output) = self.machine.poll_output() {
            match output {
                Output::Effect(effect) => C::perform(world, effect, &mut self.tasks),
                Output::Request(request) => {
                    C::requested(world, host, request.unfenced());
                    let is_round = matches!(request.unfenced(), Request::Read);
                    *world.shells().rounds.entry(kind).or_default() += u64::from(is_round);
                    self.asked = Some((world.submit(host, *request), time + 30 * SECOND));
                }
            }
        }
    }
}

impl Cluster {
    pub(in crate::cluster) fn shells(&mut self) -> &mut Shells {
        self.shells.as_mut().expect("this world runs controllers")
    }

    /// Gives every controller of every running master its inputs.
    pub(in crate::cluster) fn run_controllers(&mut self) {
        let now = self.queue.now();
        self.queue.push(now + TICK, Event::Operate(Driver::Shells));
        for host in (0..MASTERS).map(Host) {
            let state = self.hosts.get(host);
            if !state.up || now < state.paused_until {
                continue;
            }
            let life = state.life;
            let shell = self.shells().masters[host.0]
                .take()
                .filter(|it| it.life == life);
            let mut shell = shell.unwrap_or_else(|| Shell {
                life,
                controllers: Kind::ALL
                    .iter()
                    .map(|kind| self.start_controller(*kind, host))
                    .collect(),
            });
            let mut view = None;
            for (kind, controller) in Kind::ALL.iter().zip(&mut shell.controllers) {
                controller.tick(self, *kind, &mut view);
            }
            self.shells().masters[host.0] = Some(shell);
        }
    }

    /// Keeps an answer for the next tick, if a controller waits for it.
    pub(in crate::cluster) fn controller_answered(&mut self, ask: Ask, answer: &Answer) {
        if let Some(slot) = self
            .shells
            .as_mut()
            .and_then(|own| own.answers.get_mut(&ask))
        {
            *slot = Some(answer.clone());
        }
    }

    pub(in crate::cluster) fn count_effect(&mut self, name: &'static str) {
        *self.shells().counts.entry(name).or_default() += 1;
    }

    /// Whether to inject a fault of this probability. Never after the faults have ended.
    pub(in crate::cluster) fn injects(&mut self, per_mille: u16) -> bool {
        self.queue.now() < self.shells().calm && self.shells().rng.chance(per_mille)
    }

    /// The answer to a request, once it has arrived or timed out.
    fn take_answer(&mut self, ask: Ask, timeout: Instant) -> Option<Answer> {
        if self.shells().answers[&ask].is_none() && self.queue.now() < timeout {
            return None;
        }
        let answer = self.shells().answers.remove(&ask).flatten();
        let answer = answer
            .filter(|_| !self.injects(50))
            .unwrap_or(Answer::Refused(Refused::Unanswered));
        let is_ignored = self.bug == Some(Bug::ControllersIgnoreConflicts)
            && matches!(answer, Answer::Refused(Refused::Conflict));
        Some(if is_ignored { Answer::Done } else { answer })
    }

    fn submit(&mut self, host: Host, request: Request) -> Ask {
        self.last_ask += 1;
        let ask = Ask(self.last_ask);
        let is_restart = matches!(
            request.unfenced(),
            Request::ChangeServices(ServicesCommand::Change { changes, .. }) if changes[0].wanted == Wanted::Restart
        );
        let is_refused = self.injects(100);
        let answer = match is_restart && self.bug == Some(Bug::RefusedRestartCountsAsDone) {
            true => Answer::Done,
            false => Answer::Refused(Refused::Busy),
        };
        self.shells()
            .answers
            .insert(ask, is_refused.then_some(answer));
        if !is_refused {
            self.step_master(host, shoal_master::Input::Request { ask, request });
        }
        ask
    }
}
