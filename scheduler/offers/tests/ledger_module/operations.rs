//! Reservations and operation feedback.

use std::sync::Arc;
use std::time::Duration;

use crate::world::{self, World};
use shoal_api::call::{AgentName, Filters, Launch};
use shoal_api::notice::Notice;
use shoal_api::operation::{
    Change, Operation, OperationState, OperationStatus, ReconcileOperation, Step,
};
use shoal_api::{
    AgentId, Capability, FrameworkId, NodeId, OfferId, Principal, Reservation, ReservationKind,
    Resources, Role, StreamId, TaskState, Terms, UpdateId,
};
use shoal_ledger::Module;
use shoal_offers::allocator::NewOffer;
use shoal_offers::{Effect, OffersCommand, Outcome, Refusal};

/// Resources with a dynamic reservation for a role.
pub fn reserved(text: &str, role: &str) -> Resources {
    let reservation = Reservation {
        kind: ReservationKind::Dynamic,
        ..Reservation::fixed(Role::new(role).unwrap())
    };
    let terms = Terms {
        reservations: vec![reservation],
        ..Terms::default()
    };
    let plain = Resources::parse(text).unwrap();
    plain.on_terms(|_| terms.clone()).unwrap()
}

/// One agent `a` and one framework with an offer of all of it.
pub struct Fixture {
    pub world: World,
    pub framework: FrameworkId,
}

impl Fixture {
    /// An agent with disk, too.
    pub fn new(principal: Option<&str>) -> Fixture {
        Fixture::with(principal, "cpus:4;mem:1024;disk:100")
    }

    fn bare(principal: Option<&str>) -> Fixture {
        Fixture::with(principal, "cpus:4;mem:1024")
    }

    fn with(principal: Option<&str>, resources: &str) -> Fixture {
        let mut world = World::new();
        world.add_agent("a", 1, resources);
        world.open("a", NodeId(1)).0.unwrap();
        let able = [Capability::MultiRole, Capability::ReservationRefinement];
        let minute = Duration::from_secs(60);
        let mut subscribe = world::subscription(None, "f", &["web", "db"], &able, minute, 1);
        subscribe.info.principal = principal.map(|text| Principal::new(text).unwrap());
        let command = OffersCommand::Subscribed {
            subscribe: Box::new(subscribe),
            holder: NodeId(1),
        };
        let Ok(Outcome::Subscribed { framework }) = world.apply(command).0 else {
            panic!("the subscription failed");
        };
        Fixture { world, framework }
    }

    pub fn agent(&self) -> AgentId {
        self.world.agents["a"].id.unwrap()
    }

    pub fn free(&self) -> String {
        self.world
            .offers
            .agent(self.agent())
            .unwrap()
            .free
            .to_string()
    }

    pub fn total(&self) -> String {
        let row = self.world.offers.agent(self.agent()).unwrap();
        row.info.resources.to_string()
    }

    fn apply(&mut self, command: OffersCommand) -> (Result<Outcome, Refusal>, Vec<Effect>) {
        let result = self.world.apply(command);
        self.world.offers.check().unwrap();
        result
    }

    pub fn offer(&mut self) -> OfferId {
        let agent = self.agent();
        let resources = self.world.offers.agent(agent).unwrap().free.clone();
        let offer = NewOffer {
            framework: self.framework.clone(),
            role: Role::new("web").unwrap(),
            agent,
            resources,
        };
        self.apply(OffersCommand::OffersMade {
            offers: vec![offer],
        })
        .0
        .unwrap();
        let offers = &self.world.offers;
        offers.offers_of(&self.framework).last().unwrap().offer.id
    }

    pub fn operated(&mut self, offer: OfferId, steps: Vec<Step>) -> Vec<Effect> {
        let command = OffersCommand::Operated {
            framework: self.framework.clone(),
            stream: StreamId(1),
            offers: vec![Ok(offer)],
            steps,
            filters: Filters::default(),
            claim: None,
        };
        let (result, effects) = self.apply(command);
        result.unwrap();
        effects
    }

    /// Applies one operation with an id to an offer of all free resources.
    pub fn operate(&mut self, change: Change) -> OperationStatus {
        let offer = self.offer();
        let effects = self.operated(offer, vec![operation(Some("o"), change)]);
        let mut all = statuses(&effects);
        assert_eq!(all.len(), 1);
        all.remove(0)
    }

    pub fn operator(&mut self, change: Change) -> Result<Outcome, Refusal> {
        let agent = self.agent();
        self.apply(OffersCommand::AgentOperated {
            agent,
            change,
            principal: None,
        })
        .0
    }

    pub fn acknowledge(&mut self, operation: &str, update: UpdateId) -> Outcome {
        let command = OffersCommand::OperationAcknowledged {
            framework: self.framework.clone(),
            stream: StreamId(1),
            operation: Arc::from(operation),
            update,
        };
        self.apply(command).0.unwrap()
    }
}

pub fn operation(id: Option<&str>, change: Change) -> Step {
    Step::Operation(Operation {
        id: id.map(Arc::from),
        change: Ok(change),
        allocated: Some(Arc::from("web")),
    })
}

pub fn statuses(effects: &[Effect]) -> Vec<OperationStatus> {
    let notices = world::notices(effects).into_iter();
    let status = |(_, notice): (StreamId, &Notice)| match notice {
        Notice::Operation(status) => Some(status.clone()),
        _ => None,
    };
    notices.filter_map(status).collect()
}

const WEB: &str = "cpus:3; cpus(reservations: [(DYNAMIC,web)]):1; mem:1024";

#[test]
fn a_reservation_is_applied_acknowledged_and_unreserved() {
    let mut fixture = Fixture::bare(None);
    let done = fixture.operate(Change::Reserve(reserved("cpus:1", "web")));
    assert_eq!((done.state, &*done.message), (OperationState::Finished, ""));
    assert_eq!((fixture.total(), fixture.free()), (WEB.into(), WEB.into()));
    let update = done.update.expect("a finished operation has an update id");
    let twice = fixture.operate(Change::Reserve(reserved("cpus:1", "web")));
    assert!(
        twice.message.contains("not acknowledged"),
        "{}",
        twice.message
    );
    assert_eq!((twice.state, twice.update), (OperationState::Error, None));
    let dropped = fixture.acknowledge("o", UpdateId(update.0 + 1));
    assert!(matches!(dropped, Outcome::Dropped(_)));
    assert_eq!(fixture.acknowledge("o", update), Outcome::Done);
    assert!(matches!(
        fixture.acknowledge("o", update),
        Outcome::Dropped(_)
    ));
    let done = fixture.operate(Change::Unreserve(reserved("cpus:1", "web")));
    assert_eq!(done.state, OperationState::Finished);
    assert_eq!(fixture.total(), "cpus:4; mem:1024");
}

#[test]
fn a_task_runs_on_what_the_same_accept_reserved() {
    let mut fixture = Fixture::bare(None);
    let offer = fixture.offer();
    let agent = fixture.agent();
    let mut spec = (*world::spec("t", "cpus:0.5")).clone();
    spec.resources = reserved("cpus:0.5", "web");
    let launch = Launch::Task {
        agent: AgentName::Id(agent),
        spec: Arc::new(spec),
    };
    let effects = fixture.operated(
        offer,
        vec![
            operation(None, Change::Reserve(reserved("cpus:1", "web"))),
            Step::Launch(Box::new(launch)),
        ],
    );
    assert!(
        statuses(&effects).is_empty(),
        "an operation without an id gets no feedback"
    );
    let refused = effects.iter().find_map(|effect| match effect {
        Effect::Refused { resources, .. } => Some(resources.to_string()),
        _ => None,
    });
    // Converted resources get no decline filter.
    assert_eq!(refused.as_deref(), Some("cpus:3; mem:1024"));
    let left = "cpus:3; cpus(reservations: [(DYNAMIC,web)]):0.5; mem:1024";
    assert_eq!((fixture.total(), fixture.free()), (WEB.into(), left.into()));
    // Allocated resources cannot be unreserved.
    let refusal = fixture.operator(Change::Unreserve(reserved("cpus:1", "web")));
    let text = format!("{left} does not contain cpus(reservations: [(DYNAMIC,web)]):1");
    assert_eq!(refusal, Err(Refusal::Conflict(Arc::from(text))));
    // The agent reregisters with its configured resources, without dynamic reservations.
    fixture.world.open("a", NodeId(2)).0.unwrap();
    fixture.world.offers.check().unwrap();
    assert_eq!((fixture.total(), fixture.free()), (WEB.into(), left.into()));
    let agent = fixture.world.agents.get_mut("a").unwrap();
    agent.resources = Resources::parse("cpus:0.7;mem:1024").unwrap();
    let shrunk = fixture.world.open("a", NodeId(2)).0;
    assert!(matches!(shrunk, Err(Refusal::Session(_))), "{shrunk:?}");
}

#[test]
fn from_level_2_a_smaller_agent_keeps_the_reservations_that_fit() {
    let mut fixture = Fixture::bare(None);
    fixture.operate(Change::Reserve(reserved("cpus:3", "web")));
    let offer = fixture.offer();
    let launch = Launch::Task {
        agent: AgentName::Id(fixture.agent()),
        spec: world::spec("t", "cpus:1"),
    };
    fixture.operated(offer, vec![Step::Launch(Box::new(launch))]);
    let agent = fixture.world.agents.get_mut("a").unwrap();
    // The launch never reached the agent.
    agent.tasks.clear();
    agent.resources = Resources::parse("cpus:2;mem:512").unwrap();
    let refused = fixture.world.open("a", NodeId(2)).0;
    assert!(matches!(refused, Err(Refusal::Session(_))), "{refused:?}");
    fixture.world.level = 2;
    fixture.world.open("a", NodeId(2)).0.unwrap();
    fixture.world.offers.check().unwrap();
    let left = "cpus(reservations: [(DYNAMIC,web)]):2; mem:512";
    assert_eq!(
        (fixture.total(), fixture.free()),
        (left.into(), left.into())
    );
}

#[test]
fn after_a_restore_a_task_keeps_what_it_holds() {
    let mut fixture = Fixture::bare(None);
    let saved = fixture.world.offers.clone();
    let offer = fixture.offer();
    let agent = fixture.agent();
    let mut spec = (*world::spec("t", "cpus:0.5")).clone();
    spec.resources = reserved("cpus:0.5", "web");
    let launch = Launch::Task {
        agent: AgentName::Id(agent),
        spec: Arc::new(spec),
    };
    let reserve = operation(None, Change::Reserve(reserved("cpus:1", "web")));
    fixture.operated(offer, vec![reserve, Step::Launch(Box::new(launch))]);
    let key = fixture.world.agents["a"]
        .tasks
        .keys()
        .next()
        .cloned()
        .unwrap();
    fixture.world.progress("a", &key, TaskState::Running);
    fixture.world.offers = saved;
    fixture.world.incarnation += 1;
    fixture.world.open("a", NodeId(1)).0.unwrap();
    fixture.world.offers.check().unwrap();
    let total = "cpus:3.5; cpus(reservations: [(DYNAMIC,web)]):0.5; mem:1024";
    assert_eq!(fixture.total(), total);
}

#[test]
fn after_a_restore_a_running_task_outranks_an_idle_reservation() {
    let mut fixture = Fixture::bare(None);
    fixture.world.level = 3;
    let (offer, most) = (fixture.offer(), reserved("cpus:3", "web"));
    fixture.operated(offer, vec![operation(None, Change::Reserve(most.clone()))]);
    let saved = fixture.world.offers.clone();
    let offer = fixture.offer();
    let launch = Launch::Task {
        agent: AgentName::Id(fixture.agent()),
        spec: world::spec("t", "cpus:2"),
    };
    let unreserve = operation(None, Change::Unreserve(most));
    fixture.operated(offer, vec![unreserve, Step::Launch(Box::new(launch))]);
    let key = fixture.world.agents["a"].tasks.keys().next().cloned();
    fixture
        .world
        .progress("a", &key.unwrap(), TaskState::Running);
    fixture.world.offers = saved;
    fixture.world.incarnation += 1;
    fixture.world.open("a", NodeId(1)).0.unwrap();
    fixture.world.offers.check().unwrap();
    let total = "cpus:2; cpus(reservations: [(DYNAMIC,web)]):2; mem:1024";
    assert_eq!(fixture.total(), total);
}

#[test]
fn invalid_operations_change_nothing_and_are_reported() {
    let mut fixture = Fixture::bare(Some("me"));
    let plain = |text: &str| Resources::parse(text).unwrap();
    let by = |all: Resources, name: &str| {
        let own = all.on_terms(|r| {
            let mut terms = Terms::clone(r.terms.as_ref().unwrap());
            terms.reservations[0].principal = Some(Principal::new(name).unwrap());
            terms
        });
        own.unwrap()
    };
    let mine = |role: &str| by(reserved("cpus:1", role), "me");
    let place = format!(
        "; on agent {} at slave(1)@127.0.0.1:5051 (127.0.0.1)",
        fixture.agent()
    );
    let cases = [
        (
            Change::Reserve(Resources::new()),
            format!("No resources specified{place}"),
        ),
        (
            Change::Reserve(plain("cpus:1")),
            format!("Resource cpus(allocated: web):1 is not dynamically reserved{place}"),
        ),
        (
            Change::Reserve(plain("cpus(web):1")),
            format!(
                "Resource cpus(allocated: web)(reservations: [(STATIC,web)]):1 is not dynamically \
                 reserved{place}"
            ),
        ),
        (
            Change::Reserve(reserved("cpus:1", "web")),
            format!(
                "A reserve operation was attempted by principal 'me', but there is a reserved \
                 resource in the request with no principal set{place}"
            ),
        ),
        (
            Change::Reserve(by(reserved("cpus:1", "web"), "you")),
            format!(
                "A reserve operation was attempted by authenticated principal 'me', which does not match \
                 a reserved resource in the request with principal 'you'{place}"
            ),
        ),
        (
            Change::Reserve(mine("db")),
            format!(
                "A reserve operation was attempted for a resource with role 'db', but the resource \
                 was allocated to role 'web'{place}"
            ),
        ),
        (
            Change::Unreserve(mine("web")),
            "cpus(allocated: web):4; mem(allocated: web):1024 does not contain \
             cpus(allocated: web)(reservations: [(DYNAMIC,web,me)]):1"
                .to_owned(),
        ),
    ];
    for (change, why) in cases {
        let status = fixture.operate(change.clone());
        assert_eq!(&*status.message, why, "{change:?}");
        assert_eq!((status.state, status.update), (OperationState::Error, None));
        assert_eq!(fixture.total(), "cpus:4; mem:1024");
    }
}

/// Source: Mesos's test of reservation updates, and its messages.
#[test]
fn an_operator_updates_reservations() {
    let mut fixture = Fixture::bare(None);
    let exchange = |source: &Resources, target: &Resources| Change::Exchange {
        source: source.clone(),
        target: target.clone(),
    };
    let plain = Resources::parse("cpus:1").unwrap();
    let (web, db) = (reserved("cpus:1", "web"), reserved("cpus:1", "db"));
    let refined = web.on_terms(|r| {
        let mut terms = Terms::clone(r.terms.as_ref().unwrap());
        let below = Role::new("web/a").unwrap();
        terms.reservations.push(Reservation {
            role: below,
            ..terms.reservations[0].clone()
        });
        terms
    });
    let refined = refined.unwrap();
    let early = fixture.operator(exchange(&web, &db));
    let text = "cpus:4; mem:1024 does not contain cpus(reservations: [(DYNAMIC,web)]):1";
    assert_eq!(early, Err(Refusal::Conflict(Arc::from(text))));
    for (source, target, stack) in [
        (&plain, &refined, "(DYNAMIC,web),(DYNAMIC,web/a)"),
        (&refined, &web, "(DYNAMIC,web)"),
        (&web, &db, "(DYNAMIC,db)"),
    ] {
        let offer = (source == &web).then(|| fixture.offer());
        fixture.operator(exchange(source, target)).unwrap();
        let total = format!("cpus:3; cpus(reservations: [{stack}]):1; mem:1024");
        assert_eq!((fixture.total(), fixture.free()), (total.clone(), total));
        let is_out = offer.is_some_and(|offer| fixture.world.offers.offer(offer).is_some());
        assert!(!is_out, "the affected offer is rescinded");
    }
    let both = Resources::from_list(web.iter().chain(&db).cloned()).unwrap();
    let fixed = Resources::parse("cpus(web):1").unwrap();
    for (source, target, why) in [
        (
            &Resources::new(),
            &web,
            "Invalid source: Resource cannot be empty",
        ),
        (
            &web,
            &Resources::new(),
            "Invalid resources: Resource cannot be empty",
        ),
        (
            &both,
            &web,
            "Invalid source: Mixed reservations are not supported",
        ),
        (
            &Resources::parse("cpus:2").unwrap(),
            &web,
            "Source and target resources should refer to identical resource quantities: cpus:2 vs. cpus:1",
        ),
        (&db, &plain, "Resource cpus:1 is not dynamically reserved"),
        (&fixed, &web, "Static reservations are the agent's"),
    ] {
        let Err(Refusal::InvalidOperation(reply)) = fixture.operator(exchange(source, target))
        else {
            panic!("it is refused: {why}");
        };
        let (start, end) = reply.split_once("): ").expect("the agent comes first");
        assert!(start.starts_with("Invalid RESERVE operation on agent "));
        assert!(end.starts_with(why), "{reply}");
    }
}

#[test]
fn an_operation_on_a_used_offer_fails() {
    let mut fixture = Fixture::bare(None);
    let gone = fixture.offer();
    fixture.operated(gone, Vec::new());
    let reserve = Change::Reserve(reserved("cpus:1", "web"));
    let effects = fixture.operated(gone, vec![operation(Some("x"), reserve)]);
    let reply = statuses(&effects).remove(0);
    assert!(
        reply.message.contains("is no longer valid"),
        "{}",
        reply.message
    );
    assert_eq!(reply.agent, None);
}

#[test]
fn only_a_valid_operator_reservation_rescinds_offers() {
    let mut fixture = Fixture::bare(None);
    let offer = fixture.offer();
    let too_much = fixture.operator(Change::Reserve(reserved("cpus:5", "web")));
    let text = "cpus:4; mem:1024 does not contain cpus:5";
    assert_eq!(too_much, Err(Refusal::Conflict(Arc::from(text))));
    assert!(fixture.world.offers.offer(offer).is_some());
    let plain = Resources::parse("cpus:1").unwrap();
    let Err(Refusal::InvalidOperation(why)) = fixture.operator(Change::Reserve(plain)) else {
        panic!("it is not reserved");
    };
    assert!(
        why.starts_with("Invalid RESERVE operation on agent "),
        "{why}"
    );
    let agent = fixture.agent();
    let (result, effects) = fixture.apply(OffersCommand::AgentOperated {
        agent,
        change: Change::Reserve(reserved("cpus:1", "web")),
        principal: None,
    });
    assert_eq!(result, Ok(Outcome::Done));
    assert!(fixture.world.offers.offer(offer).is_none());
    assert!(
        world::notices(&effects)
            .iter()
            .any(|(_, notice)| **notice == Notice::Rescind(offer))
    );
    assert_eq!((fixture.total(), fixture.free()), (WEB.into(), WEB.into()));
    let nobody = AgentId {
        number: 99,
        ..agent
    };
    let unknown = fixture.apply(OffersCommand::AgentOperated {
        agent: nobody,
        change: Change::Unreserve(reserved("cpus:1", "web")),
        principal: None,
    });
    assert_eq!(unknown.0, Err(Refusal::UnknownAgent(nobody)));
}

#[test]
fn reconciliation_reports_known_and_unknown_operations() {
    let mut fixture = Fixture::bare(None);
    fixture.operate(Change::Reserve(reserved("cpus:1", "web")));
    let agent = AgentName::Id(fixture.agent());
    let asked = |operation: &str| ReconcileOperation {
        operation: Arc::from(operation),
        agent: Some(agent.clone()),
    };
    let mut ask = |operations: Vec<ReconcileOperation>| {
        let command = OffersCommand::OperationsReconciled {
            framework: fixture.framework.clone(),
            stream: StreamId(1),
            operations,
        };
        let (result, effects) = fixture.apply(command);
        result.unwrap();
        let all = statuses(&effects).into_iter();
        all.map(|s| (s.operation.to_string(), s.state, s.update))
            .collect::<Vec<_>>()
    };
    let known = ("o".to_owned(), OperationState::Finished, None);
    assert_eq!(ask(Vec::new()), std::slice::from_ref(&known));
    let unknown = ("x".to_owned(), OperationState::Unknown, None);
    assert_eq!(ask(vec![asked("o"), asked("x")]), [known, unknown]);
}
