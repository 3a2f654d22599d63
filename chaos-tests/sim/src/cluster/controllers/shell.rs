//! Drives the controllers of one master. During the faults it also refuses requests, loses answers and fails pulls.

use std::collections::BTreeMap;

use shoal_api::{Instant, Term};
use shoal_builtin::ServicesCommand;
use shoal_builtin::services::{ServiceChange, Wanted};
use shoal_controllers::keys::{KeyRotation, Step};
use shoal_controllers::restarts::SecretRestarts;
use shoal_controllers::rollouts::{Effect, Key, PortCheck, Rollouts};
use shoal_controllers::transfers::{self, Transfers};
use shoal_controllers::upgrades::{self, Upgrades};
use shoal_controllers::{Controller, Input, Machine, Output};
use shoal_master::{Answer, Ask, Refused, Request, State};

use super::SECOND;
use super::records::Store;
use crate::cluster::Cluster;
use crate::cluster::services::Phase;
use crate::network::{Host, between};
use crate::plant::Plant;

/// The controllers of one master's process.
#[derive(Debug)]
pub(super) struct Shell {
    life: u64,
    rollouts: Driven<Rollouts<NoPorts>>,
    restarts: Driven<SecretRestarts>,
    keys: Driven<KeyRotation<Store>>,
    transfers: Driven<Transfers>,
    upgrades: Driven<Upgrades>,
    /// When each running pull ends.
    pulls: BTreeMap<Key, Instant>,
}

#[derive(Debug)]
struct Driven<C: Controller> {
    machine: Machine<C>,
    /// The outstanding request, and when it times out.
    asked: Option<(Ask, Instant)>,
    /// The revision of the records at the last wake.
    revision: u64,
}

impl<C: Controller> Driven<C> {
    fn new(controller: C) -> Driven<C> {
        Driven {
            machine: Machine::new(controller),
            asked: None,
            revision: 0,
        }
    }
}

/// No service of this world publishes a port.
#[derive(Debug)]
struct NoPorts;

impl PortCheck for NoPorts {
    fn conflict(&self, _: &State, _: &[ServiceChange]) -> Option<String> {
        None
    }
}

impl Cluster {
    pub(super) fn run_controllers(&mut self, host: Host) {
        let (now, life) = (self.queue.now(), self.hosts.get(host).life);
        let shell = self.controllers().shells[host.0]
            .take()
            .filter(|it| it.life == life);
        let mut shell = shell.unwrap_or_else(|| Shell {
            life,
            rollouts: Driven::new(Rollouts::new(NoPorts)),
            restarts: Driven::new(SecretRestarts::default()),
            keys: Driven::new(KeyRotation::new(Store(self.hosts.calendar(host, now)))),
            transfers: Driven::new(Transfers::default()),
            upgrades: Driven::new(super::upgrades::controller(self.plant)),
            pulls: BTreeMap::new(),
        });
        for (key, _) in shell.pulls.extract_if(.., |_, end| *end <= now) {
            let outcome = match self.injects(50) {
                true => Err("the registry is down".to_owned()),
                false => Ok(0),
            };
            shell
                .rollouts
                .machine
                .step(self.hosts.clock(host, now), Input::Report((key, outcome)));
        }
        for effect in self.step_controller(host, &mut shell.rollouts) {
            match effect {
                Effect::Pull(key, _) => {
                    let lasts = between(&mut self.controllers().dice, SECOND / 10, SECOND);
                    shell.pulls.insert(key, now + lasts);
                    self.count_effect("pulls");
                }
                Effect::Cancel(key) => _ = shell.pulls.remove(&key),
                Effect::Failed(..) => self.count_effect("failed sites"),
                Effect::Entered(.., state) => self.count_effect(state.as_str()),
                Effect::Removed(..) | Effect::Progress(_) => {}
            }
        }
        for _ in self.step_controller(host, &mut shell.restarts) {
            self.count_effect("secret restarts");
        }
        for step in self.step_controller(host, &mut shell.keys) {
            self.count_effect(match step.expect("the store does not fail") {
                Step::AdvanceGossipKeys => "key stages",
                Step::RetireBefore(_) => "retired CAs",
                Step::RotateCa => panic!("a new CA was rotated because of its age"),
            });
        }
        for effect in self.step_controller(host, &mut shell.upgrades) {
            self.count_effect(match effect {
                upgrades::Effect::Granted(_) => "upgrade turns",
                upgrades::Effect::Halted(_) => "halted upgrades",
            });
        }
        self.run_transfers(host, &mut shell.transfers);
        self.controllers().shells[host.0] = Some(shell);
    }

    fn run_transfers(&mut self, host: Host, driven: &mut Driven<Transfers>) {
        let now = self.hosts.clock(host, self.queue.now());
        for report in self.end_passes(host) {
            driven.machine.step(now, Input::Report(report));
        }
        for effect in self.step_controller(host, driven) {
            match effect {
                transfers::Effect::Run(pass) => self.begin_pass(host, *pass),
                transfers::Effect::Ended(it)
                    if it.phase() == shoal_builtin::services::transfers::Phase::Done =>
                {
                    self.count_effect("finished moves")
                }
                transfers::Effect::Ended(_) | transfers::Effect::Abort(_) => {}
            }
        }
    }

    /// Keeps an answer for the next tick, if a controller waits for it.
    pub(in crate::cluster) fn controller_answered(&mut self, ask: Ask, answer: &Answer) {
        if let Some(slot) = self
            .controllers
            .as_mut()
            .and_then(|own| own.answers.get_mut(&ask))
        {
            *slot = Some(answer.clone());
        }
    }

    pub(super) fn count_effect(&mut self, name: &'static str) {
        *self.controllers().counts.entry(name).or_default() += 1;
    }

    pub(super) fn injects(&mut self, per_mille: u16) -> bool {
        let own = self.controllers();
        own.operator.phase == Phase::Operating && own.dice.chance(per_mille)
    }

    fn step_controller<C: Controller>(
        &mut self,
        host: Host,
        driven: &mut Driven<C>,
    ) -> Vec<C::Effect> {
        let Some(master) = &self.masters[host.0].machine else {
            return Vec::new();
        };
        let (time, machine) = (self.queue.now(), &mut driven.machine);
        let (mut now, calendar) = (
            self.hosts.clock(host, time),
            self.hosts.calendar(host, time),
        );
        if self.plant == Some(Plant::ControllersUseCalendar) {
            now = Instant::from_nanos(calendar.as_nanos().cast_unsigned());
        }
        let (status, records) = (master.leadership(), &master.state().records);
        let is_missed = self.plant == Some(Plant::ControllersMissFailover) && status.term > Term(2);
        machine.step(
            now,
            Input::Leading((status.leading && !is_missed).then_some(status.term)),
        );
        if let Some((ask, timeout)) = driven.asked {
            let answers = &mut self.controllers().answers;
            if answers[&ask].is_some() || timeout <= time {
                let answer = answers.remove(&ask).flatten().filter(|_| !self.injects(50));
                let mut answer = answer.unwrap_or(Answer::Refused(Refused::Unanswered));
                if self.plant == Some(Plant::ControllersIgnoreConflicts)
                    && matches!(answer, Answer::Refused(Refused::Conflict))
                {
                    answer = Answer::Done;
                }
                driven.asked = None;
                machine.step(now, Input::Answer(answer));
            }
        } else if driven.revision != records.revision() || machine.next_deadline() <= Some(now) {
            driven.revision = records.revision();
            machine.step(now, Input::Wake(records.clone(), calendar));
        }
        let mut effects = Vec::new();
        while let Some(output) = machine.poll_output() {
            match output {
                Output::Effect(effect) => effects.push(effect),
                Output::Request(request) => {
                    driven.asked = Some((self.submit(host, *request), time + 30 * SECOND))
                }
            }
        }
        effects
    }

    fn submit(&mut self, host: Host, request: Request) -> Ask {
        self.last_ask += 1;
        let ask = Ask(self.last_ask);
        let is_restart = matches!(
            request.unfenced(),
            Request::ChangeServices(ServicesCommand::Change { changes, .. }) if changes[0].wanted == Wanted::Restart
        );
        let is_refused = self.injects(100);
        let answer = match is_restart && self.plant == Some(Plant::RefusedRestartCountsAsDone) {
            true => Answer::Done,
            false => Answer::Refused(Refused::Busy),
        };
        self.controllers()
            .answers
            .insert(ask, is_refused.then_some(answer));
        if !is_refused {
            self.step_master(host, shoal_master::Input::Request { ask, request });
        }
        ask
    }
}
