//! Creating, using, resizing and destroying persistent volumes.

use std::sync::Arc;

use crate::operations::{Fixture, operation, reserved, statuses};
use crate::world::{self, World};
use shoal_api::call::{AgentName, Launch};
use shoal_api::executor::Hosted;
use shoal_api::operation::{Change, OperationState, Step};
use shoal_api::{Amount, Disk, Resource, Resources, TaskState, Terms, Value, Volume};
use shoal_ledger::Module;
use shoal_offers::{Effect, OffersCommand, Refusal};

/// A volume of disk that is reserved for `web`, as a client writes it.
fn volume(disk: &str, id: &str, shared: bool) -> Resources {
    volume_of(disk, "web", id, shared)
}

/// A volume on disk that is reserved for `role`.
pub fn volume_of(disk: &str, role: &str, id: &str, shared: bool) -> Resources {
    let bare = reserved(disk, role);
    let of = |terms: &Terms| Terms {
        disk: Some(Disk {
            source: None,
            volume: Some(Volume {
                id: Arc::from(id),
                principal: None,
                container_path: Arc::from("data"),
                created: 0,
            }),
        }),
        shared,
        ..terms.clone()
    };
    bare.on_terms(|r| of(r.terms.as_ref().unwrap())).unwrap()
}

fn launch(fixture: &Fixture, id: &str, resources: &Resources) -> Step {
    let mut spec = (*world::spec(id, "cpus:0.5")).clone();
    spec.resources.add(resources).unwrap();
    Step::Launch(Box::new(Launch::Task {
        agent: AgentName::Id(fixture.agent()),
        spec: Arc::new(spec),
    }))
}

fn with_disk() -> Fixture {
    let mut fixture = Fixture::new(None);
    let done = fixture.operate(Change::Reserve(reserved("disk:64", "web")));
    fixture.acknowledge("o", done.update.unwrap());
    fixture
}

/// The numbers of the agent's volumes.
fn numbers(fixture: &Fixture) -> Vec<u64> {
    let row = fixture.world.offers.agent(fixture.agent()).unwrap();
    let terms = row.info.resources.iter().filter_map(|r| r.terms.as_ref());
    terms
        .filter_map(|terms| Some(terms.volume()?.created))
        .collect()
}

fn does(fixture: &mut Fixture, change: Change) {
    let done = fixture.operate(change.clone());
    assert_eq!(
        (&*done.message, done.state),
        ("", OperationState::Finished),
        "{change:?}"
    );
    fixture.acknowledge("o", done.update.unwrap());
}

fn refused(fixture: &mut Fixture, change: Change) -> String {
    let before = fixture.total();
    let status = fixture.operate(change);
    assert_eq!(
        (status.state, fixture.total()),
        (OperationState::Error, before)
    );
    status
        .message
        .split("; on agent")
        .next()
        .unwrap()
        .to_owned()
}

#[test]
fn a_volume_outlives_its_task_and_goes_when_it_is_destroyed() {
    let mut fixture = with_disk();
    let offer = fixture.offer();
    let own = volume("disk:48", "v", false);
    let create = operation(None, Change::Create(own.clone()));
    let task = launch(&fixture, "t", &own);
    fixture.operated(offer, vec![create, task]);
    let total = "cpus:4; disk:36; disk(reservations: [(DYNAMIC,web)]):16; \
                 disk(reservations: [(DYNAMIC,web)])[v:data]:48; mem:1024";
    assert_eq!(fixture.total(), total);
    let number = numbers(&fixture);
    assert_ne!(number, [0]);
    let key = fixture.world.agents["a"]
        .tasks
        .keys()
        .next()
        .cloned()
        .unwrap();
    let assignment = &fixture.world.agents["a"].tasks[&key].assignment;
    let mut held = assignment.spec.resources.iter();
    assert!(held.any(|r| {
        r.terms
            .as_ref()
            .is_some_and(|t| t.volume().unwrap().created == number[0])
    }));
    let destroy = |fixture: &mut Fixture, volume: Resources| {
        let refusal = fixture.operator(Change::Destroy(volume)).unwrap_err();
        refusal.to_string()
    };
    assert_eq!(
        destroy(&mut fixture, own.clone()),
        "Invalid DESTROY operation: Persistent volumes in use"
    );
    assert_eq!(
        destroy(&mut fixture, volume("disk:48", "other", false)),
        "Invalid DESTROY operation: Persistent volumes not found"
    );
    fixture.world.progress("a", &key, TaskState::Finished);
    fixture.world.send("a").0.unwrap();
    fixture.world.open("a", shoal_api::NodeId(2)).0.unwrap();
    fixture.world.offers.check().unwrap();
    assert_eq!(
        (fixture.total(), fixture.free()),
        (total.into(), total.into())
    );
    assert_eq!(
        refused(&mut fixture, Change::Create(volume("disk:8", "v", false))),
        { "Persistence ID 'v' is not unique" }
    );
    let offer = fixture.offer();
    let effects = fixture.operated(offer, vec![operation(None, Change::Destroy(own.clone()))]);
    let gone = effects.iter().find_map(|effect| match effect {
        Effect::VolumeDestroyed { terms, .. } => terms.volume().map(|volume| volume.created),
        _ => None,
    });
    assert_eq!(gone, Some(number[0]));
    does(&mut fixture, Change::Create(own));
    assert_ne!(numbers(&fixture), number, "another volume of that id");
}

#[test]
fn volumes_created_in_one_entry_have_distinct_numbers() {
    let mut fixture = with_disk();
    let offer = fixture.offer();
    let make = |id: &str| operation(None, Change::Create(volume("disk:8", id, false)));
    let again = operation(None, Change::Destroy(volume("disk:8", "a", false)));
    fixture.operated(offer, vec![make("a"), again, make("a"), make("b")]);
    let numbers = numbers(&fixture);
    assert_eq!(numbers.len(), 2);
    assert_ne!(numbers[0], numbers[1]);
}

#[test]
fn a_volume_on_a_disconnected_agent_cannot_be_destroyed() {
    let mut fixture = with_disk();
    let own = volume("disk:8", "v", false);
    does(&mut fixture, Change::Create(own.clone()));
    let (agent, epoch) = (fixture.agent(), fixture.world.agents["a"].epoch);
    let closed = OffersCommand::SessionClosed {
        agent,
        epoch,
        restarting: None,
    };
    fixture.world.apply(closed).0.unwrap();
    let refused = fixture.operator(Change::Destroy(own));
    assert!(matches!(refused, Err(Refusal::Conflict(_))), "{refused:?}");
}

#[test]
fn an_agent_cannot_offer_more_than_sums_can_hold() {
    let mut world = World::new();
    world.add_agent("a", 1, "cpus:1");
    let much = Value::Scalar(Amount(i64::MAX / 2));
    let much = Resource::on(Arc::from("disk"), much, Terms::default());
    let much = Resources::from_list([much]).unwrap();
    world.agents.get_mut("a").unwrap().resources = much;
    let refused = world.open("a", shoal_api::NodeId(2)).0;
    let why = format!("{refused:?}");
    assert!(why.contains("more disk than"), "{why}");
}

#[test]
fn a_shared_volume_is_used_by_many_and_destroyed_when_none_does() {
    let mut fixture = with_disk();
    let shared = volume("disk:64", "s", true);
    let alone = refused(&mut fixture, Change::Create(shared.clone()));
    assert!(alone.contains("SHARED_RESOURCES"), "{alone}");
    fixture.operator(Change::Create(shared.clone())).unwrap();
    let offer = fixture.offer();
    let tasks = vec![
        launch(&fixture, "t1", &shared),
        launch(&fixture, "t2", &shared),
    ];
    fixture.operated(offer, tasks);
    assert_eq!(fixture.world.agents["a"].tasks.len(), 2);
    assert!(fixture.free().contains("<SHARED>"), "{}", fixture.free());
    let used = refused(&mut fixture, Change::Destroy(shared.clone()));
    assert_eq!(used, "Persistent volumes in use");
    let keys: Vec<_> = fixture.world.agents["a"].tasks.keys().cloned().collect();
    for key in keys {
        fixture.world.progress("a", &key, TaskState::Finished);
    }
    fixture.world.send("a").0.unwrap();
    let offer = fixture.offer();
    fixture.operator(Change::Destroy(shared)).unwrap();
    assert!(
        fixture.world.offers.offer(offer).is_none(),
        "the volume's offer is rescinded"
    );
    assert!(!fixture.total().contains("SHARED"), "{}", fixture.total());
    assert_eq!(fixture.total(), fixture.free());
}

#[test]
fn volumes_grow_and_shrink_within_what_is_reserved() {
    let mut fixture = with_disk();
    does(&mut fixture, Change::Create(volume("disk:16", "v", false)));
    let grow = |from: &str, by: &str| Change::Grow {
        volume: volume(from, "v", false),
        addition: reserved(by, "web"),
    };
    does(&mut fixture, grow("disk:16", "disk:48"));
    assert!(
        fixture.total().contains("[v:data]:64"),
        "{}",
        fixture.total()
    );
    let number = numbers(&fixture);
    let more = refused(&mut fixture, grow("disk:64", "disk:1"));
    assert!(more.contains("does not contain"), "{more}");
    let shrink = |from: &str, milli: i64| Change::Shrink {
        volume: volume(from, "v", false),
        subtract: Amount(milli),
    };
    does(&mut fixture, shrink("disk:64", 14_000));
    let total = "cpus:4; disk:36; disk(reservations: [(DYNAMIC,web)]):14; \
                 disk(reservations: [(DYNAMIC,web)])[v:data]:50; mem:1024";
    assert_eq!((fixture.total(), numbers(&fixture)), (total.into(), number));
    for (change, why) in [
        (shrink("disk:50", 0), "must be greater than zero"),
        (shrink("disk:50", -1), "must be greater than zero"),
        (shrink("disk:50", 50_000), "must be smaller than"),
        (grow("disk:50", "cpus:1"), "Incompatible resources"),
        (grow("disk:49", "disk:1"), "does not contain"),
        (
            Change::Create(reserved("disk:1", "web")),
            "Not a persistent volume: Resource disk(allocated: web)(reservations: [(DYNAMIC,web)]):1 does not \
             have DiskInfo",
        ),
        (
            Change::Destroy(reserved("disk:1", "web")),
            "Not a persistent volume: Resource ",
        ),
        (
            Change::Destroy(volume("disk:49", "v", false)),
            "Persistent volumes not found",
        ),
        (
            Change::Unreserve(volume("disk:50", "v", false)),
            "cannot be unreserved directly. Please destroy the persistent volume first then unreserve the \
             resource",
        ),
    ] {
        let reply = refused(&mut fixture, change);
        assert!(reply.contains(why), "{reply}");
    }
    // Later steps of the same ACCEPT cannot use a resized volume.
    let offer = fixture.offer();
    let steps = vec![
        operation(Some("grow"), grow("disk:50", "disk:14")),
        operation(Some("use"), Change::Destroy(volume("disk:64", "v", false))),
    ];
    let reply = statuses(&fixture.operated(offer, steps));
    assert_eq!(reply[0].state, OperationState::Finished);
    assert!(
        reply[1].message.contains("does not contain"),
        "{}",
        reply[1].message
    );
}

/// A MULTI_ROLE framework copies the offer's resources, including their allocation role.
#[test]
fn a_task_with_an_allocation_role_is_given_its_volume() {
    let mut fixture = with_disk();
    does(&mut fixture, Change::Create(volume("disk:64", "v", false)));
    let Step::Launch(plain) = launch(&fixture, "t", &volume("disk:64", "v", false)) else {
        panic!("it is a launch");
    };
    let Launch::Task { agent, spec } = *plain else {
        panic!("it is a task");
    };
    let role = shoal_api::Role::new("web").unwrap();
    let launch = Launch::TaskIn { role, agent, spec };
    let offer = fixture.offer();
    fixture.operated(offer, vec![Step::Launch(Box::new(launch))]);
    let task = fixture.world.offers.tasks().next().expect("it is launched");
    let mut resources = task.row.assignment.spec.resources.iter();
    let volume = resources.find_map(|r| r.terms.as_ref()?.volume().cloned());
    assert_eq!(
        volume.map(|v| v.created),
        numbers(&fixture).first().copied()
    );
}

/// In a pod, the executor holds the volumes that the containers share.
#[test]
fn an_executor_is_given_its_volume() {
    let mut fixture = with_disk();
    let own = volume("disk:48", "v", false);
    let mut executor = (*world::spec("e", "cpus:0.1")).clone();
    executor.resources.add(&own).unwrap();
    let group = Launch::Hosted(Box::new(Hosted {
        agent: AgentName::Id(fixture.agent()),
        role: None,
        executor: Arc::new(executor),
        tasks: vec![world::spec("t", "cpus:0.1")],
        grouped: true,
        denied: None,
    }));
    let create = operation(None, Change::Create(own));
    let offer = fixture.offer();
    fixture.operated(offer, vec![create, Step::Launch(Box::new(group))]);
    let mut executors = fixture.world.offers.executors();
    let executor = executors.next().expect("it is launched");
    let mut resources = executor.row.assignment.spec.resources.iter();
    let volume = resources.find_map(|r| r.terms.as_ref()?.volume().cloned());
    assert_eq!(
        volume.map(|v| v.created),
        numbers(&fixture).first().copied()
    );
}

#[test]
fn a_finished_operation_is_listed_until_it_is_acknowledged() {
    let mut fixture = Fixture::new(None);
    let change = Change::Reserve(reserved("disk:64", "web"));
    let done = fixture.operate(change.clone());
    let listed: Vec<_> = fixture.world.offers.operations().collect();
    let (_, id, row, info) = &listed[0];
    assert_eq!((listed.len(), &***id), (1, "o"));
    assert_eq!(Some(row.update), done.update);
    assert_eq!(info.map(|info| &info.change), Some(&change));
    fixture.acknowledge("o", done.update.unwrap());
    assert_eq!(fixture.world.offers.operations().count(), 0);
    assert_eq!(fixture.world.offers.hash(), fixture.world.replay().hash());
}
