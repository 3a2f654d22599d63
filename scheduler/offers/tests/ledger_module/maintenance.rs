//! Maintenance schedules, machine modes and inverse offers.

use std::sync::Arc;
use std::time::Duration;

use crate::world::{self, World};
use shoal_api::call::{AgentName, Filters, InverseAnswer};
use shoal_api::notice::{Notice, TaskStatus};
use shoal_api::session::SessionRefusal;
use shoal_api::{
    AgentId, Capability, FrameworkId, Instant, Machine, NodeId, OfferId, Prng, Role, StreamId,
    TaskState, Timestamp, Unavailability, Window,
};
use shoal_ledger::{Module, Snapshot, Writer};
use shoal_offers::allocator::NewOffer;
use shoal_offers::{
    AgentOrder, Effect, MachineMode, MaintenanceCommand, MaintenanceOrder, Offers, OffersCommand,
    Outcome, Refusal,
};

const STREAM: StreamId = StreamId(1);

/// A machine whose agents advertise their address.
fn machine(ip: &str) -> Machine {
    Machine {
        hostname: Arc::from(ip),
        ip: Arc::from(ip),
    }
}

fn window(start: i64, ips: &[&str]) -> Window {
    Window {
        machines: ips.iter().map(|ip| machine(ip)).collect(),
        unavailability: Unavailability {
            start: Timestamp::from_nanos(start),
            duration: Some(Duration::from_secs(60)),
        },
    }
}

pub fn ordered(order: MaintenanceOrder) -> OffersCommand {
    OffersCommand::Maintenance(MaintenanceCommand::Ordered(order))
}

/// A random maintenance request for the machines `10.0.0.1` and `10.0.0.2`.
pub fn random(rng: &mut Prng) -> MaintenanceOrder {
    let ips = ["10.0.0.1", "10.0.0.2"];
    let ip = ips[rng.below(2) as usize];
    let start = rng.below(3) as i64;
    match rng.below(6) {
        0 => MaintenanceOrder::Schedule(vec![window(start, &ips)]),
        1 => MaintenanceOrder::Schedule(vec![window(start, &[ip])]),
        2 => MaintenanceOrder::Plan(window(start, &[ip])),
        3 => MaintenanceOrder::Cancel(vec![machine(ip)]),
        4 => MaintenanceOrder::Down(vec![machine(ip)]),
        _ => MaintenanceOrder::Up(vec![machine(ip)]),
    }
}

/// The requests that end all maintenance.
pub fn end(offers: &Offers) -> Vec<MaintenanceOrder> {
    let down = offers
        .machines()
        .filter(|row| row.mode == MachineMode::Down);
    let up = down.map(|row| MaintenanceOrder::Up(vec![row.machine.clone()]));
    up.chain([MaintenanceOrder::Schedule(Vec::new())]).collect()
}

/// Two agents on machines of their own, and a framework.
struct Fixture {
    world: World,
    framework: FrameworkId,
}

impl Fixture {
    fn new() -> Fixture {
        let mut world = World::new();
        for (node, name) in [(1, "a"), (2, "b")] {
            world.add_agent(name, node, "cpus:4;mem:1024");
            world.agents.get_mut(name).unwrap().host = format!("10.0.0.{node}");
            world.open(name, NodeId(1)).0.unwrap();
        }
        let minute = Duration::from_secs(60);
        let able = [Capability::PartitionAware];
        let subscribe = world::subscription(None, "f", &["web"], &able, minute, STREAM.0);
        let command = OffersCommand::Subscribed {
            subscribe: Box::new(subscribe),
            holder: NodeId(1),
        };
        let Ok(Outcome::Subscribed { framework }) = world.apply(command).0 else {
            panic!("the subscription failed");
        };
        Fixture { world, framework }
    }

    fn agent(&self, name: &str) -> AgentId {
        self.world.agents[name].id.unwrap()
    }

    fn apply(&mut self, command: OffersCommand) -> (Result<Outcome, Refusal>, Vec<Effect>) {
        let reply = self.world.apply(command);
        self.world.offers.check().unwrap();
        reply
    }

    fn order(&mut self, order: MaintenanceOrder) -> Vec<Effect> {
        let (result, effects) = self.apply(ordered(order));
        assert_eq!(result, Ok(Outcome::Done));
        effects
    }

    fn refused(&mut self, order: MaintenanceOrder) -> String {
        let (result, _) = self.apply(ordered(order));
        result.unwrap_err().to_string()
    }

    /// Offers all of an agent's free resources. Returns the offer's id and unavailability.
    fn offer(&mut self, name: &str) -> (OfferId, Option<Unavailability>) {
        let agent = self.agent(name);
        let resources = self.world.offers.agent(agent).unwrap().free.clone();
        let offers = vec![NewOffer {
            framework: self.framework.clone(),
            role: Role::new("web").unwrap(),
            agent,
            resources,
        }];
        let (_, effects) = self.apply(OffersCommand::OffersMade { offers });
        match world::notices(&effects)[..] {
            [(_, Notice::Offers(made))] => (made[0].offer.id, made[0].unavailability),
            ref other => panic!("{other:?}"),
        }
    }

    /// Launches a task and acknowledges its RUNNING update.
    fn run(&mut self, name: &str, task: &str) {
        let agent = self.agent(name);
        let (offer, _) = self.offer(name);
        let command = OffersCommand::Accepted {
            framework: self.framework.clone(),
            stream: STREAM,
            offers: vec![Ok(offer)],
            launches: vec![world::launch(agent, task, "cpus:1")],
            filters: Filters::default(),
            claim: None,
        };
        let Ok(Outcome::Accepted { launched, .. }) = self.apply(command).0 else {
            panic!("the accept failed");
        };
        self.world.progress(name, &launched[0], TaskState::Running);
        let (_, effects) = self.world.send(name);
        let [(_, Notice::Update(status))] = world::notices(&effects)[..] else {
            panic!("expected a RUNNING update");
        };
        self.acknowledge(agent, status);
    }

    fn acknowledge(&mut self, agent: AgentId, status: &TaskStatus) {
        let command = OffersCommand::Acknowledged {
            framework: self.framework.clone(),
            stream: STREAM,
            agent: AgentName::Id(agent),
            task: Arc::clone(&status.task),
            update: status.update.unwrap(),
        };
        self.apply(command).0.unwrap();
    }
}

#[test]
fn a_schedule_change_rescinds_offers_and_new_ones_carry_it() {
    let mut fixture = Fixture::new();
    let (first, unavailability) = fixture.offer("a");
    assert_eq!(unavailability, None);
    let (other, _) = fixture.offer("b");
    let planned = window(7, &["10.0.0.1"]);
    let effects = fixture.order(MaintenanceOrder::Schedule(vec![planned.clone()]));
    assert_eq!(
        world::notices(&effects),
        [(STREAM, &Notice::Rescind(first))]
    );
    assert_eq!(fixture.offer("a").1, Some(planned.unavailability));
    // An unchanged schedule rescinds nothing. A cancellation rescinds the offer.
    let same = MaintenanceOrder::Schedule(vec![planned.clone()]);
    assert_eq!(world::notices(&fixture.order(same)), []);
    let effects = fixture.order(MaintenanceOrder::Cancel(planned.machines));
    assert_eq!(world::notices(&effects).len(), 1);
    assert_eq!(fixture.offer("a").1, None);
    assert!(fixture.world.offers.offer(other).is_some());
    assert_eq!(fixture.world.offers.windows(), []);
}

#[test]
fn the_schedule_is_kept_in_order_and_in_snapshots() {
    let mut fixture = Fixture::new();
    let mut named = window(9, &["10.0.0.9", "10.0.0.1"]);
    named.machines.push(Machine {
        hostname: Arc::from("Web.Example"),
        ip: Arc::from(""),
    });
    let windows = vec![window(20, &["10.0.0.3"]), named, window(3, &["10.0.0.2"])];
    fixture.order(MaintenanceOrder::Schedule(windows.clone()));
    fixture.order(MaintenanceOrder::Down(vec![machine("10.0.0.2")]));
    assert_eq!(fixture.world.offers.windows(), windows);
    let moved = window(1, &["10.0.0.3"]);
    fixture.order(MaintenanceOrder::Plan(moved.clone()));
    let offers = &fixture.world.offers;
    assert_eq!(offers.windows()[..2], windows[1..]);
    assert_eq!(offers.windows()[2], moved);
    let mut writer = Writer::new();
    offers.write(&mut writer);
    let mut snapshot = Snapshot::open(&writer.finish(offers.hash())).unwrap();
    let read = <Offers as Module>::read(&mut snapshot).unwrap();
    assert_eq!(read, *offers);
}

#[test]
fn invalid_maintenance_requests_get_mesos_messages() {
    let mut fixture = Fixture::new();
    let at = |ips: &[&str]| MaintenanceOrder::Schedule(vec![window(1, ips)]);
    let a = r#"{"hostname":"10.0.0.1","ip":"10.0.0.1"}"#;
    assert_eq!(
        fixture.refused(at(&[])),
        "List of machines in the maintenance window is empty"
    );
    assert_eq!(
        fixture.refused(at(&["10.0.0.1", "10.0.0.1"])),
        format!("Machine '{a}' appears more than once in the schedule")
    );
    assert_eq!(fixture.refused(at(&["x"])), "Failed to parse IPv4: x");
    assert_eq!(
        fixture.refused(at(&[""])),
        "Both 'hostname' and 'ip' for a machine are empty"
    );
    let down = |ips: &[&str]| MaintenanceOrder::Down(ips.iter().map(|ip| machine(ip)).collect());
    let up = |ip: &str| MaintenanceOrder::Up(vec![machine(ip)]);
    assert_eq!(fixture.refused(down(&[])), "List of machines is empty");
    // A machine that has an agent is known and up; any other is not known.
    assert_eq!(
        fixture.refused(down(&["10.0.0.1"])),
        format!("Machine '{a}' is not in DRAINING mode and cannot be brought down")
    );
    assert!(
        fixture
            .refused(down(&["10.0.0.7"]))
            .ends_with("is not part of a maintenance schedule")
    );
    fixture.order(at(&["10.0.0.1"]));
    assert_eq!(
        fixture.refused(up("10.0.0.1")),
        format!("Machine '{a}' is not in DOWN mode and cannot be brought up")
    );
    let drain = OffersCommand::AgentOrdered(AgentOrder::Drain {
        agent: fixture.agent("a"),
        grace: None,
        mark_gone: false,
    });
    let why = fixture.apply(drain).0.unwrap_err().to_string();
    assert!(
        why.ends_with("is part of a maintenance schedule under Machine 10.0.0.1 (10.0.0.1)"),
        "{why}"
    );
    fixture.order(down(&["10.0.0.1"]));
    assert_eq!(
        fixture.refused(MaintenanceOrder::Schedule(Vec::new())),
        format!("Machine '{a}' is deactivated and cannot be removed from the schedule")
    );
}

#[test]
fn a_machine_that_is_down_has_no_agent_until_it_is_up_again() {
    let mut fixture = Fixture::new();
    fixture.run("a", "t");
    let agent = fixture.agent("a");
    fixture.order(MaintenanceOrder::Plan(window(1, &["10.0.0.1"])));
    let effects = fixture.order(MaintenanceOrder::Down(vec![machine("10.0.0.1")]));
    let notices = world::notices(&effects);
    let lost = notices.iter().any(|(_, notice)| match notice {
        Notice::Update(status) => status.state == TaskState::Lost,
        _ => false,
    });
    assert!(lost, "{notices:?}");
    assert_eq!(notices.last().unwrap().1, &Notice::Failure { agent });
    assert!(fixture.world.offers.agent(agent).is_none());
    // The agent is refused even after it has killed its tasks.
    let refused = Err(Refusal::Session(SessionRefusal::MachineDown));
    for _ in 0..2 {
        assert_eq!(fixture.world.open("a", NodeId(1)).0, refused);
    }
    fixture.order(MaintenanceOrder::Up(vec![machine("10.0.0.1")]));
    assert_eq!(fixture.world.offers.windows(), []);
    let opened = fixture.world.open("a", NodeId(1)).0;
    assert!(opened.is_ok(), "{opened:?}");
    assert_eq!(fixture.agent("a"), agent, "it keeps its id");
    assert_eq!(fixture.world.offers.down_agents().count(), 0);
    fixture.world.offers.check().unwrap();
}

#[test]
fn from_level_3_a_lost_task_does_not_end_again_after_a_restore() {
    for (level, updates) in [(2, 1), (3, 0)] {
        let mut fixture = Fixture::new();
        fixture.world.level = level;
        fixture.run("a", "t");
        let key = fixture.world.offers.tasks().next().unwrap().key.clone();
        fixture.order(MaintenanceOrder::Plan(window(1, &["10.0.0.1"])));
        fixture.order(MaintenanceOrder::Down(vec![machine("10.0.0.1")]));
        let lost = fixture.world.offers.head_update(&key).unwrap();
        assert_eq!(lost.state, TaskState::Lost);
        fixture.acknowledge(fixture.agent("a"), &lost);
        fixture.world.progress("a", &key, TaskState::Killed);
        fixture.order(MaintenanceOrder::Up(vec![machine("10.0.0.1")]));

        fixture.world.incarnation += 1;
        let (opened, effects) = fixture.world.open("a", NodeId(1));
        opened.unwrap();
        let notices = world::notices(&effects);
        assert_eq!(notices.len(), updates, "level {level}: {notices:?}");
        assert_eq!(fixture.world.agents["a"].tasks.len(), updates);
    }
}

impl Fixture {
    /// Registers an agent from another address.
    fn open_at(&mut self, name: &str, ip: &str) -> Result<Outcome, Refusal> {
        self.world.agents.get_mut(name).unwrap().host = ip.to_owned();
        let (result, _) = self.world.open(name, NodeId(1));
        self.world.offers.check().unwrap();
        result
    }
}

#[test]
fn from_level_3_planned_maintenance_follows_agents_that_swap_addresses() {
    let (a, b) = (("a", "10.0.0.2"), ("b", "10.0.0.1"));
    for (level, order) in [(2, [a, b]), (3, [a, b]), (3, [b, a])] {
        for of_b in [None, Some(2)] {
            let mut fixture = Fixture::new();
            fixture.world.level = level;
            fixture.order(MaintenanceOrder::Plan(window(1, &["10.0.0.1"])));
            if let Some(start) = of_b {
                fixture.order(MaintenanceOrder::Plan(window(start, &["10.0.0.2"])));
            }
            for (name, ip) in order {
                fixture.open_at(name, ip).unwrap();
            }
            let starts = ["a", "b"].map(|name| fixture.offer(name).1.map(|it| it.start.as_nanos()));
            let expected = if level == 2 {
                [of_b, Some(1)]
            } else {
                [Some(1), of_b]
            };
            assert_eq!(starts, expected, "level {level}, {order:?}");
        }
    }
}

#[test]
fn a_machine_stays_down_at_another_address_and_spares_the_agent_that_takes_its_own() {
    let mut fixture = Fixture::new();
    fixture.world.level = 3;
    fixture.run("b", "t");
    fixture.order(MaintenanceOrder::Plan(window(1, &["10.0.0.1"])));
    fixture.order(MaintenanceOrder::Down(vec![machine("10.0.0.1")]));
    let refused = Err(Refusal::Session(SessionRefusal::MachineDown));
    assert_eq!(fixture.open_at("a", "10.0.0.3"), refused);
    fixture.open_at("b", "10.0.0.1").unwrap();
    assert!(fixture.world.offers.tasks().next().unwrap().row.holds());
    assert_eq!(fixture.open_at("a", "10.0.0.2"), refused);
    let (agent, down) = fixture.world.offers.down_agents().next().unwrap();
    fixture.order(MaintenanceOrder::Up(vec![down.machine.clone()]));
    fixture.open_at("a", "10.0.0.2").unwrap();
    assert_eq!(fixture.agent("a"), agent);
}

#[test]
fn an_agent_may_be_gone_while_its_machine_is_down() {
    let mut fixture = Fixture::new();
    let agent = fixture.agent("a");
    fixture.order(MaintenanceOrder::Plan(window(1, &["10.0.0.1"])));
    fixture.order(MaintenanceOrder::Down(vec![machine("10.0.0.1")]));
    assert!(fixture.world.offers.is_down(agent));
    let gone = OffersCommand::AgentOrdered(AgentOrder::Gone { agent });
    let (result, effects) = fixture.apply(gone);
    assert_eq!(result, Ok(Outcome::Done));
    assert!(effects.contains(&Effect::AgentChanged { agent }));
    assert!(fixture.world.offers.is_gone(agent) && !fixture.world.offers.is_down(agent));
    fixture.order(MaintenanceOrder::Up(vec![machine("10.0.0.1")]));
    let refused = Err(Refusal::Session(SessionRefusal::Gone(agent)));
    assert_eq!(fixture.world.open("a", NodeId(1)).0, refused);
}

#[test]
fn an_agent_wiped_during_maintenance_replaces_its_down_record() {
    let mut fixture = Fixture::new();
    let agent = fixture.agent("a");
    fixture.order(MaintenanceOrder::Plan(window(1, &["10.0.0.1"])));
    fixture.order(MaintenanceOrder::Down(vec![machine("10.0.0.1")]));
    fixture.order(MaintenanceOrder::Up(vec![machine("10.0.0.1")]));
    let own = fixture.world.agents.get_mut("a").unwrap();
    (own.id, own.node) = (None, NodeId(9));
    assert!(fixture.world.open("a", NodeId(1)).0.is_ok());
    assert_ne!(fixture.agent("a"), agent);
    assert!(!fixture.world.offers.is_down(agent));
}

#[test]
fn an_agent_must_kill_lost_tasks_before_it_returns_from_maintenance() {
    let mut fixture = Fixture::new();
    fixture.run("a", "t");
    fixture.order(MaintenanceOrder::Plan(window(1, &["10.0.0.1"])));
    fixture.order(MaintenanceOrder::Down(vec![machine("10.0.0.1")]));
    fixture.order(MaintenanceOrder::Up(vec![machine("10.0.0.1")]));
    // The agent missed the maintenance, and still runs the task that was reported lost.
    let refused = Err(Refusal::Session(SessionRefusal::MachineDown));
    assert_eq!(fixture.world.open("a", NodeId(1)).0, refused);
    assert!(fixture.world.open("a", NodeId(1)).0.is_ok());
    assert_eq!(
        fixture.world.agents["a"].tasks.len(),
        1,
        "it waits to be acknowledged"
    );
}

impl Fixture {
    /// Makes all due inverse offers.
    fn ask(&mut self) -> Vec<Effect> {
        let now = Instant::from_nanos(self.world.time);
        let to = self.world.offers.due_inverse_offers(now);
        let command = OffersCommand::Maintenance(MaintenanceCommand::Asked { to });
        self.apply(command).1
    }

    /// Makes all due inverse offers, and returns the first.
    fn asked(&mut self) -> OfferId {
        let effects = self.ask();
        match world::notices(&effects)[..] {
            [(STREAM, Notice::InverseOffers(offers))] => offers[0].id,
            ref other => panic!("{other:?}"),
        }
    }

    /// Makes all due inverse offers, and returns them with their agents.
    fn asked_about(&mut self) -> Vec<(AgentId, OfferId)> {
        let effects = self.ask();
        match world::notices(&effects)[..] {
            [(STREAM, Notice::InverseOffers(offers))] => {
                offers.iter().map(|offer| (offer.agent, offer.id)).collect()
            }
            ref other => panic!("{other:?}"),
        }
    }

    fn answer(&mut self, offer: OfferId, answer: InverseAnswer) {
        self.answer_for(offer, answer, Filters::default().refuse);
    }

    fn answer_for(&mut self, offer: OfferId, answer: InverseAnswer, refuse: Duration) {
        let command = OffersCommand::Maintenance(MaintenanceCommand::Answered {
            framework: self.framework.clone(),
            stream: STREAM,
            offers: vec![offer],
            answer,
            filters: Filters { refuse },
        });
        assert_eq!(self.apply(command), (Ok(Outcome::Done), Vec::new()));
    }

    fn answers(&self) -> Vec<InverseAnswer> {
        let answers = self.world.offers.inverse_responses(self.agent("a"));
        answers.map(|(_, answer, _)| answer).collect()
    }
}

#[test]
fn inverse_offers_repeat_until_the_maintenance_is_cancelled() {
    let mut fixture = Fixture::new();
    fixture.run("a", "t");
    assert_eq!(world::notices(&fixture.ask()), []);
    fixture.order(MaintenanceOrder::Plan(window(1, &["10.0.0.1", "10.0.0.2"])));
    let first = fixture.asked();
    assert_eq!(
        world::notices(&fixture.ask()),
        [],
        "only one is outstanding"
    );
    fixture.answer(first, InverseAnswer::Decline);
    assert_eq!(fixture.answers(), [InverseAnswer::Decline]);
    fixture.world.wait(Duration::from_secs(4));
    assert_eq!(world::notices(&fixture.ask()), [], "the filter lasts 5 s");
    fixture.world.wait(Duration::from_secs(1));
    let second = fixture.asked();
    fixture.answer(first, InverseAnswer::Accept);
    assert_eq!(
        fixture.answers(),
        [InverseAnswer::Decline],
        "that one was answered"
    );
    fixture.answer(second, InverseAnswer::Accept);
    assert_eq!(fixture.answers(), [InverseAnswer::Accept]);
    // REVIVE also clears the filters on inverse offers.
    let revive = OffersCommand::Revived {
        framework: fixture.framework.clone(),
        stream: STREAM,
        roles: std::collections::BTreeSet::new(),
    };
    fixture.apply(revive).0.unwrap();
    let third = fixture.asked();
    let effects = fixture.order(MaintenanceOrder::Schedule(Vec::new()));
    assert_eq!(
        world::notices(&effects),
        [(STREAM, &Notice::RescindInverse(third))]
    );
    assert_eq!(fixture.answers(), []);
}

#[test]
fn inverse_offer_filters_apply_per_agent() {
    let mut fixture = Fixture::new();
    fixture.run("a", "t");
    fixture.run("b", "u");
    fixture.order(MaintenanceOrder::Plan(window(1, &["10.0.0.1", "10.0.0.2"])));
    let [(a, first), (b, second)] = fixture.asked_about()[..] else {
        panic!("expected inverse offers for both agents");
    };
    assert_eq!([a, b], [fixture.agent("a"), fixture.agent("b")]);
    fixture.answer_for(second, InverseAnswer::Decline, Duration::from_secs(101));
    fixture.answer_for(first, InverseAnswer::Accept, Duration::ZERO);
    for answer in [InverseAnswer::Decline, InverseAnswer::Accept] {
        let [(agent, again)] = fixture.asked_about()[..] else {
            panic!("the other agent is filtered");
        };
        assert_eq!(agent, a);
        fixture.answer_for(again, answer, Duration::ZERO);
    }
    fixture.world.wait(Duration::from_secs(101));
    assert_eq!(fixture.asked_about().len(), 2);
}

#[test]
fn inverse_offers_end_with_the_session_and_with_the_stream() {
    let mut fixture = Fixture::new();
    fixture.run("a", "t");
    fixture.order(MaintenanceOrder::Plan(window(1, &["10.0.0.1"])));
    let first = fixture.asked();
    fixture.answer(first, InverseAnswer::Accept);
    fixture.world.wait(Duration::from_secs(5));
    let second = fixture.asked();
    let (_, effects) = fixture.apply(OffersCommand::SessionClosed {
        agent: fixture.agent("a"),
        epoch: fixture.world.agents["a"].epoch,
        restarting: None,
    });
    assert_eq!(
        world::notices(&effects),
        [(STREAM, &Notice::RescindInverse(second))]
    );
    assert_eq!(
        world::notices(&fixture.ask()),
        [],
        "the agent is disconnected"
    );
    fixture.world.open("a", NodeId(1)).0.unwrap();
    fixture.asked();
    let (_, effects) = fixture.apply(OffersCommand::Disconnected {
        framework: fixture.framework.clone(),
        stream: STREAM,
        cause: shoal_offers::DisconnectCause::StreamClosed,
    });
    assert_eq!(world::notices(&effects), []);
    assert_eq!(
        fixture.answers(),
        [InverseAnswer::Accept],
        "the response is retained"
    );
    assert_eq!(world::notices(&fixture.ask()), []);
}
