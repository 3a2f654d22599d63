//! UPDATE_FRAMEWORK: mutable and immutable fields, and the effect on offers.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use crate::world::{self, World};
use shoal_api::call::FrameworkUpdate;
use shoal_api::constraint::RoleConstraints;
use shoal_api::notice::Notice;
use shoal_api::{Capability, FrameworkId, FrameworkInfo, NodeId, Principal, Role, StreamId};
use shoal_ledger::Module;
use shoal_offers::allocator::NewOffer;
use shoal_offers::{Effect, Offers, OffersCommand, Outcome, Refusal, Updated};

const STREAM: StreamId = StreamId(1);

fn role(name: &str) -> Role {
    Role::new(name).unwrap()
}

/// An agent, and a framework in the roles `a` and `b`; `b` is suppressed.
fn fixture() -> (World, FrameworkId, FrameworkInfo) {
    let mut world = World::new();
    world.add_agent("a", 1, "cpus:4;mem:1024");
    world.open("a", NodeId(1)).0.unwrap();
    let able = [Capability::MultiRole];
    let minute = Duration::from_secs(60);
    let mut subscribe = world::subscription(None, "f", &["a", "b"], &able, minute, STREAM.0);
    subscribe.info.suppressed.insert(role("b"));
    subscribe.info.principal = Principal::new("p").ok();
    let mut info = subscribe.info.clone();
    let command = OffersCommand::Subscribed {
        subscribe: Box::new(subscribe),
        holder: NodeId(1),
    };
    let Ok(Outcome::Subscribed { framework }) = world.apply(command).0 else {
        panic!("the subscription failed");
    };
    info.id = Some(framework.clone());
    (world, framework, info)
}

fn update(
    world: &mut World,
    framework: &FrameworkId,
    info: FrameworkInfo,
    constraints: Vec<RoleConstraints>,
) -> (Result<Outcome, Refusal>, Vec<Effect>) {
    let result = world.apply(OffersCommand::FrameworkUpdated {
        framework: framework.clone(),
        stream: STREAM,
        update: Box::new(FrameworkUpdate { info, constraints }),
    });
    world.offers.check().unwrap();
    result
}

fn offer(world: &mut World, framework: &FrameworkId, name: &str) {
    let (agent, row) = world.offers.agents().next().unwrap();
    let offer = NewOffer {
        framework: framework.clone(),
        role: role(name),
        agent,
        resources: row.free.clone(),
    };
    let offers = vec![offer];
    world.apply(OffersCommand::OffersMade { offers }).0.unwrap();
}

#[test]
fn an_update_is_atomic_and_notifies_the_framework() {
    let (mut world, framework, before) = fixture();
    offer(&mut world, &framework, "a");
    let info = FrameworkInfo {
        name: Arc::from("g"),
        roles: BTreeSet::from([role("b"), role("c")]),
        suppressed: BTreeSet::from([role("c")]),
        capabilities: BTreeSet::from([Capability::MultiRole, Capability::PartitionAware]),
        failover_timeout: Duration::from_secs(7),
        ..before
    };
    let constraints = vec![RoleConstraints {
        role: role("b"),
        groups: Vec::new(),
        least: Some(Vec::new()),
    }];
    let (result, effects) = update(&mut world, &framework, info.clone(), constraints.clone());
    let updated = Updated {
        info: true,
        suppressed: vec![role("c")],
        revived: vec![role("b")],
    };
    assert_eq!(result, Ok(Outcome::Updated(updated)));
    let row = world.offers.framework(&framework).unwrap();
    assert_eq!(**row.info.content(), info);
    assert_eq!(row.suppressed, info.suppressed);
    assert_eq!(world.offers.constraints_of(&framework), constraints);
    assert_eq!(world.offers.offers().count(), 0, "role a was given up");
    let notices = world::notices(&effects);
    assert!(
        matches!(
            &notices[..],
            [(_, Notice::Changed(_)), (_, Notice::Rescind(_))]
        ),
        "{notices:?}"
    );
    let revived = |effect: &Effect| match effect {
        Effect::Revived { roles, .. } => *roles == BTreeSet::from([role("b")]),
        _ => false,
    };
    assert!(effects.iter().any(revived), "filters of b are cleared");
    // Constraints survive a snapshot, and are removed with the framework.
    let mut writer = shoal_ledger::Writer::new();
    world.offers.write(&mut writer);
    let mut snapshot = shoal_ledger::Snapshot::open(&writer.finish(world.offers.hash())).unwrap();
    let read = <Offers as Module>::read(&mut snapshot).unwrap();
    assert_eq!(read.hash(), world.offers.hash());
    assert_eq!(read.constraints_of(&framework), constraints);
    let cause = shoal_offers::RemovalCause::Operator;
    let command = OffersCommand::FrameworkRemoved {
        framework: framework.clone(),
        cause,
    };
    world.apply(command).0.unwrap();
    assert!(world.offers.constraints_of(&framework).is_empty());
}

#[test]
fn an_identical_update_reports_no_change() {
    let (mut world, framework, info) = fixture();
    offer(&mut world, &framework, "a");
    let (result, effects) = update(&mut world, &framework, info.clone(), Vec::new());
    assert_eq!(result, Ok(Outcome::Updated(Updated::default())));
    assert_eq!(world.offers.offers().count(), 1);
    assert!(!effects.iter().any(|e| matches!(e, Effect::Revived { .. })));
    // The update is compared with the current suppression, including SUPPRESS calls.
    let roles = BTreeSet::from([role("a")]);
    let suppress = OffersCommand::Suppressed {
        framework: framework.clone(),
        stream: STREAM,
        roles,
    };
    world.apply(suppress).0.unwrap();
    let (result, _) = update(&mut world, &framework, info, Vec::new());
    let updated = Updated {
        revived: vec![role("a")],
        ..Updated::default()
    };
    assert_eq!(result, Ok(Outcome::Updated(updated)));
}

#[test]
fn invalid_updates_and_changes_to_immutable_fields_are_refused() {
    let (mut world, framework, info) = fixture();
    let mut refused = |change: &dyn Fn(&mut FrameworkInfo)| {
        let mut changed = info.clone();
        change(&mut changed);
        let result = update(&mut world, &framework, changed, Vec::new()).0;
        result.unwrap_err().to_string()
    };
    let start = "FrameworkInfo update is not valid: ";
    assert_eq!(
        refused(&|info| info.principal = None),
        format!("{start}Changing framework's principal is not allowed.")
    );
    assert_eq!(
        refused(&|info| info.user = Arc::from("root")),
        format!(
            "{start}Updating 'FrameworkInfo.user' is unsupported; attempted to update from 'nobody' \
             to 'root'"
        )
    );
    let bare = |info: &mut FrameworkInfo| {
        info.roles.clear();
        info.suppressed.clear();
        info.capabilities.clear();
    };
    assert!(refused(&bare).contains("MULTI_ROLE"));
    assert!(refused(&|info| info.capabilities.clear()).contains("MULTI_ROLE"));
    let foreign = |info: &mut FrameworkInfo| info.suppressed.extend([role("z")]);
    assert!(refused(&foreign).contains("suppressed"));
    let of = |name: &str| RoleConstraints {
        role: role(name),
        groups: Vec::new(),
        least: None,
    };
    for constraints in [vec![of("z")], vec![of("a"), of("a")]] {
        let result = update(&mut world, &framework, info.clone(), constraints).0;
        assert!(matches!(result, Err(Refusal::InvalidFramework(_))));
    }
    let late = OffersCommand::FrameworkUpdated {
        framework: framework.clone(),
        stream: StreamId(2),
        update: Box::new(FrameworkUpdate {
            info,
            constraints: Vec::new(),
        }),
    };
    let result = world.apply(late).0;
    assert_eq!(result, Err(Refusal::OtherStream(framework)));
}

/// As in Mesos, a MULTI_ROLE framework may subscribe without roles.
#[test]
fn a_framework_without_roles_gets_offers_once_it_has_some() {
    let (mut world, framework, before) = fixture();
    let none = FrameworkInfo {
        roles: BTreeSet::new(),
        suppressed: BTreeSet::new(),
        ..before
    };
    let subscribe = OffersCommand::Subscribed {
        subscribe: Box::new(shoal_api::call::Subscribe {
            info: none.clone(),
            stream: STREAM,
        }),
        holder: NodeId(1),
    };
    world.apply(subscribe).0.unwrap();
    world.offers.check().unwrap();
    let wants = |world: &World| {
        let row = world.offers.framework(&framework).unwrap();
        row.wants_offers()
    };
    assert!(!wants(&world));
    let revive = OffersCommand::Revived {
        framework: framework.clone(),
        stream: STREAM,
        roles: BTreeSet::new(),
    };
    world.apply(revive).0.unwrap();
    assert!(!wants(&world));
    let some = FrameworkInfo {
        roles: BTreeSet::from([role("a")]),
        ..none
    };
    update(&mut world, &framework, some, Vec::new()).0.unwrap();
    assert!(wants(&world));
    offer(&mut world, &framework, "a");
    assert_eq!(world.offers.offers_of(&framework).count(), 1);
}

#[test]
fn each_subscription_replaces_the_offer_constraints() {
    let (mut world, framework, info) = fixture();
    let constraints = vec![RoleConstraints {
        role: role("a"),
        groups: Vec::new(),
        least: None,
    }];
    let subscribe = |stream| {
        Box::new(shoal_api::call::Subscribe {
            info: info.clone(),
            stream,
        })
    };
    let with = OffersCommand::SubscribedWith {
        subscribe: subscribe(StreamId(2)),
        holder: NodeId(1),
        constraints: constraints.clone(),
    };
    world.apply(with).0.unwrap();
    assert_eq!(world.offers.constraints_of(&framework), constraints);
    let without = OffersCommand::Subscribed {
        subscribe: subscribe(StreamId(3)),
        holder: NodeId(1),
    };
    world.apply(without).0.unwrap();
    assert!(world.offers.constraints_of(&framework).is_empty());
}
