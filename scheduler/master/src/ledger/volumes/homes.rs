//! Releases *homes*: the reservations and persistent volumes that tie an instance to an agent.

use shoal_api::operation::Change;
use shoal_api::{AgentId, ExecutorId, InstanceId, Resources};
use shoal_builtin::services::{Claim, kept};
use shoal_offers::OffersCommand;

use crate::ledger::apply::Applier;

impl Applier<'_> {
    /// Releases the homes that an accept created for instances that it did not launch.
    pub(crate) fn release_unused_homes(&mut self, claims: &[Claim], agent: AgentId) {
        for home in claims.iter().filter_map(|claim| claim.home) {
            if self.state.services.volumes.home(home).is_none() {
                self.state.services.volumes.abandon_home(home, agent);
                self.wipe(home, agent);
            }
        }
    }

    /// Follows the loss of the homes on a removed agent. Those on a machine that is down for maintenance are not lost.
    pub(crate) fn forget_lost_homes(&mut self, agent: AgentId) {
        let offers = &self.state.offers;
        // This runs for every offer, so the cheap checks come first.
        if (!self.state.services.volumes.has_homes() && self.state.services.volumes.trash.is_idle())
            || offers.agent(agent).is_some()
            || offers.is_down(agent)
        {
            return;
        }
        self.state.services.volumes.trash.forget_agent(agent);
        self.change_services(|services, now, out| services.lose_homes_on(agent, now, out));
    }

    /// Releases the obsolete homes of a pod once its executor, which held their resources, has exited.
    pub(crate) fn clear_homes_of(&mut self, executor: &ExecutorId, agent: AgentId) {
        let Some(instance) = InstanceId::of_executor(executor.as_str()) else {
            return;
        };
        let all = self.state.services.homes_of(instance.service);
        let empty = all.filter(|(_, row)| row.doomed && row.tenant.is_none() && row.agent == agent);
        let empty: Vec<InstanceId> = empty.map(|(home, _)| home).collect();
        for home in empty {
            self.wipe(home, agent);
        }
    }

    /// Destroys the volumes of a home and unreserves its resources. This is deferred if the agent is disconnected or
    /// down.
    pub(crate) fn wipe(&mut self, home: InstanceId, agent: AgentId) {
        let row = self.state.offers.agent(agent);
        let there = row.map(|row| kept(&row.info.resources, home));
        let there = there.unwrap_or_default();
        let volumes = there.filter(|resource| {
            let terms = resource.terms.as_ref();
            terms.is_some_and(|terms| terms.volume().is_some())
        });
        let reserved = there.on_terms(|resource| {
            let terms = resource.terms.as_ref();
            terms
                .map(|terms| terms.without_volume())
                .unwrap_or_default()
        });
        // Any framework can write these labels. Resources that do not add up are not Shoal's.
        let is_done = reserved.is_ok_and(|reserved| {
            if !self.change_agent(agent, volumes.clone(), Change::Destroy) {
                return false;
            }
            self.state
                .services
                .volumes
                .trash
                .destroyed(home, agent, &volumes);
            self.change_agent(agent, reserved, Change::Unreserve)
        });
        let now = self.moment();
        match is_done && !self.state.offers.is_down(agent) {
            true => self.state.services.volumes.remove_home(home),
            false => self.state.services.wipe_later(home, now),
        }
    }

    /// Applies an operation to an agent's resources. Returns true if it succeeded or was empty.
    pub(crate) fn change_agent(
        &mut self,
        agent: AgentId,
        resources: Resources,
        change: fn(Resources) -> Change,
    ) -> bool {
        if resources.is_empty() {
            return true;
        }
        let command = OffersCommand::AgentOperated {
            agent,
            change: change(resources),
            principal: None,
        };
        self.offers(command).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use shoal_api::service::uuid;
    use shoal_api::{
        Amount, Bugs, Generation, Index, Instant, Machine, Name, NodeId, Origin, RequestId,
        Reservation, ReservationKind, Resource, Role, Terms, Timestamp, Unavailability, Value,
        Window,
    };
    use shoal_builtin::ServicesCommand;
    use shoal_builtin::services::Moment;
    use shoal_ledger::entry::HEADER_VERSION;
    use shoal_ledger::{Command, Header};
    use shoal_offers::{AgentOrder, MaintenanceCommand, MaintenanceOrder, sample};

    use super::*;
    use crate::ledger::state::{LedgerCommand, Outcome, State};

    const HOME: InstanceId = InstanceId {
        service: 1,
        number: 1,
    };

    /// A ledger with one agent, which has a home that awaits release.
    struct Ledger {
        state: State,
        agent: AgentId,
        index: u64,
        now: Moment,
    }

    impl Ledger {
        fn new() -> Ledger {
            let mut ledger = Ledger {
                state: State::new(Bugs::NONE),
                agent: AgentId {
                    origin: Origin::default(),
                    number: 0,
                },
                index: 0,
                now: Moment::new(Instant::from_nanos(1), Timestamp::from_nanos(1)),
            };
            ledger.agent = ledger.open(1);
            let name = uuid(HOME.service, HOME.number);
            let terms = Terms {
                reservations: vec![Reservation {
                    kind: ReservationKind::Dynamic,
                    role: Role::new("data").unwrap(),
                    principal: None,
                    labels: vec![(Arc::from("shoal_home"), Some(Arc::from(name)))],
                }],
                ..Terms::default()
            };
            let kept = Resource::on(Arc::from("slots"), Value::Scalar(Amount(5_000)), terms);
            let reserve = OffersCommand::AgentOperated {
                agent: ledger.agent,
                change: Change::Reserve(Resources::from_list([kept]).unwrap()),
                principal: None,
            };
            ledger.done(reserve);
            ledger
                .state
                .services
                .volumes
                .abandon_home(HOME, ledger.agent);
            ledger.state.services.wipe_later(HOME, ledger.now);
            assert!(!kept_on(&ledger).is_empty());
            ledger
        }

        fn apply(&mut self, command: LedgerCommand) -> Outcome {
            self.index += 1;
            let header = Header {
                version: HEADER_VERSION,
                time: self.now.time,
                wall: self.now.wall,
                principal: None,
                request: RequestId {
                    node: NodeId(1),
                    generation: Generation(1),
                    counter: 0,
                },
                lowest: 0,
            };
            let (module, body) = command.encode();
            let command = Command {
                header,
                module,
                body,
            };
            let applied =
                self.state
                    .apply_next((Index(self.index), 0), command, None, &mut Vec::new());
            self.state.check().unwrap();
            applied.outcome.unwrap()
        }

        fn done(&mut self, command: OffersCommand) {
            let outcome = self.apply(LedgerCommand::Offers(command));
            assert_eq!(outcome, Outcome::Offers(Ok(shoal_offers::Outcome::Done)));
        }

        fn open(&mut self, number: u64) -> AgentId {
            let mut hello = sample::hello(NodeId(7), &Name::new("one").unwrap());
            hello.number = number;
            hello.agent = (number > 1).then_some(self.agent);
            let opened = OffersCommand::SessionOpened {
                hello: Box::new(hello),
                master: NodeId(1),
            };
            match self.apply(LedgerCommand::Offers(opened)) {
                Outcome::Offers(Ok(shoal_offers::Outcome::Session { agent, .. })) => agent,
                other => panic!("{other:?}"),
            }
        }

        fn machine(&mut self, order: impl FnOnce(Vec<Machine>) -> MaintenanceOrder) {
            let machine = Machine {
                hostname: Arc::from("127.0.0.1"),
                ip: Arc::from("127.0.0.1"),
            };
            let order = MaintenanceCommand::Ordered(order(vec![machine]));
            self.done(OffersCommand::Maintenance(order));
        }

        fn take_down(&mut self) {
            self.machine(|machines| {
                MaintenanceOrder::Plan(Window {
                    machines,
                    unavailability: Unavailability {
                        start: Timestamp::from_nanos(1),
                        duration: None,
                    },
                })
            });
            self.machine(MaintenanceOrder::Down);
        }

        fn pass(&mut self, time: Duration) {
            self.now.time = self.now.time + time;
            self.apply(LedgerCommand::Services(ServicesCommand::Tick));
        }
    }

    fn kept_on(ledger: &Ledger) -> Resources {
        let row = ledger.state.offers.agent(ledger.agent);
        row.map(|row| kept(&row.info.resources, HOME))
            .unwrap_or_default()
    }

    #[test]
    fn a_home_is_released_when_its_machine_returns_from_maintenance() {
        let mut ledger = Ledger::new();
        ledger.take_down();
        ledger.pass(Duration::from_secs(60));
        assert!(
            ledger.state.services.volumes.home(HOME).is_some(),
            "it is still there"
        );
        ledger.machine(MaintenanceOrder::Up);
        ledger.open(2);
        assert!(!kept_on(&ledger).is_empty());
        ledger.pass(Duration::from_secs(60));
        assert!(kept_on(&ledger).is_empty());
        assert!(ledger.state.services.volumes.home(HOME).is_none());
    }

    #[test]
    fn the_homes_of_a_gone_agent_are_forgotten() {
        for is_down in [false, true] {
            let mut ledger = Ledger::new();
            if is_down {
                ledger.take_down();
            }
            let agent = ledger.agent;
            ledger.done(OffersCommand::AgentOrdered(AgentOrder::Gone { agent }));
            assert!(ledger.state.services.volumes.home(HOME).is_none());
        }
    }
}
