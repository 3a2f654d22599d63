//! Operations on a ledger without agents, where a deployment ends only if its service has no instances.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use serde_json::json;
use shoal_api::overrides::{self, Override};
use shoal_api::{Instant, ServiceId, Timestamp};
use shoal_builtin::ServicesCommand;
use shoal_builtin::services::{Cancel, Moment, Others, ServiceChange, Wanted};
use shoal_ledger::Proto;
use shoal_ledger::records::Transaction;
use shoal_master::batch::Step;
use shoal_master::{Request, View};
use shoal_spec::operations::{Action, Kind, State, Verb};

use super::record::{Change, Operation, Stage};
use super::*;
use crate::limits::FAILED_OPERATION_KEEP;
use crate::rollouts::record::{Hold, Rollout};
use crate::{Controller, Round};

const MINUTE: Duration = Duration::from_secs(60);

#[derive(Debug)]
struct NoConflict;

impl Admission for NoConflict {
    fn conflict(
        &self,
        _: &shoal_master::State,
        _: Option<&str>,
        _: &[ServiceChange],
    ) -> Option<String> {
        None
    }
}

struct World {
    view: View,
    controller: ProjectOperations<NoConflict>,
    effects: Vec<Effect>,
}

fn id(name: &str) -> ServiceId {
    ServiceId::new(&format!("/p/{name}")).unwrap()
}

impl World {
    /// The services `db` and `web`, without instances.
    fn new() -> World {
        let mut world = World {
            view: crate::machine::tests::view(1),
            controller: ProjectOperations::new(NoConflict),
            effects: Vec::new(),
        };
        for name in ["db", "web"] {
            world.commit(vec![world.write(name, "one", 0)]);
        }
        world
    }

    fn write(&self, name: &str, command: &str, instances: u32) -> Step {
        let keys = json!({ "command": command, "instances": instances });
        let (service, spec) = shoal_workload::compile::service(
            id(name).as_str(),
            &serde_json::from_value(keys).unwrap(),
        )
        .unwrap();
        let known = self
            .view
            .state
            .services
            .service(&service)
            .map(|it| it.version);
        let changes = vec![ServiceChange {
            service,
            known,
            wanted: Wanted::Spec(Box::new(spec)),
        }];
        Step::Services(ServicesCommand::Change {
            changes,
            groups: Vec::new(),
            others: Others::Respect,
        })
    }

    fn stage(&self, name: &str, command: &str, instances: u32) -> Stage {
        let mut stage = Stage::default();
        stage
            .changes
            .push(Change::new(Kind::Service, id(name), Action::Write));
        stage.push(&self.write(name, command, instances));
        stage
    }

    fn commit(&mut self, steps: Vec<Step>) {
        let (now, state) = (
            Moment::new(self.view.time, Timestamp::from_nanos(1_000_000_000)),
            Arc::make_mut(&mut self.view.state),
        );
        for step in steps {
            match step {
                Step::Services(command) => {
                    _ = state
                        .services
                        .apply(now.without_agents(), command, &mut Vec::new())
                        .unwrap()
                }
                Step::Records(Proto(writes)) => assert!(state.records.apply(writes)),
                Step::Jobs(_) => unreachable!("no test has jobs"),
            }
        }
    }

    fn begin(&mut self, stages: Vec<Stage>, edit: impl FnOnce(&mut Operation)) {
        let mut operation = Operation::new(&self.view, "/p", Verb::Apply, MINUTE);
        operation.stages = stages;
        edit(&mut operation);
        let mut writes = Transaction::new(&self.view.state.records);
        let mut steps = start(&mut operation, &self.view, &mut writes).unwrap();
        writes.put(&Operation::key(operation.id), &operation);
        steps.push(Step::Records(Proto(writes)));
        self.commit(steps);
    }

    /// Runs a round after `pause`. No request gets an answer, as if the leader changed each time.
    fn round(&mut self, pause: Duration) -> Option<Operation> {
        self.view.time = self.view.time + pause;
        let mut round = Round {
            view: self.view.clone(),
            now: Instant::ZERO + self.view.time.since(Instant::ZERO),
            calendar: Timestamp::from_nanos(1_000_000_000),
            requests: VecDeque::new(),
            effects: Vec::new(),
            wake: Default::default(),
        };
        self.controller.reconcile(&mut round);
        self.effects.append(&mut round.effects);
        for (request, _) in round.requests {
            if let Request::Batch(steps) = request {
                self.commit(steps);
            } else if let Request::ChangeRecords(writes) = request {
                self.commit(vec![Step::Records(Proto(writes))]);
            }
        }
        Operation::all(&self.view.state.records).next()
    }

    fn versions(&self, name: &str) -> usize {
        self.view.state.services.versions(&id(name)).count()
    }

    fn left_over(&self, operation: &Operation) -> Vec<String> {
        operation
            .left_over(&self.view.state.services)
            .map(|it| it.name.clone())
            .collect()
    }
}

#[test]
fn a_later_stage_starts_once_although_its_answer_is_lost() {
    let mut world = World::new();
    world.begin(
        vec![world.stage("db", "two", 0), world.stage("web", "two", 0)],
        |_| {},
    );
    assert_eq!((world.versions("db"), world.versions("web")), (2, 1));
    let operation = world.round(Duration::ZERO).unwrap();
    assert_eq!(operation.state(), State::Finished);
    let made =
        operation.stages[1].deployment(&operation.stages[1].changes[0], &world.view.state.services);
    assert_eq!(
        made.map(|it| it.version),
        world
            .view
            .state
            .services
            .service(&id("web"))
            .map(|it| it.version)
    );
    world.controller.reset();
    world.round(MINUTE);
    assert_eq!(world.versions("web"), 2);
    assert_eq!(world.round(10 * MINUTE), None);
}

#[test]
fn a_stage_that_times_out_or_fails_stops_the_later_ones() {
    for is_cancelled in [false, true] {
        let mut world = World::new();
        world.begin(
            vec![world.stage("db", "two", 1), world.stage("web", "two", 0)],
            |_| {},
        );
        assert_eq!(world.round(MINUTE / 2).unwrap().state(), State::Running);
        if is_cancelled {
            let deployment = world
                .view
                .state
                .services
                .deployments
                .all()
                .last()
                .unwrap()
                .0;
            world.commit(vec![Step::Services(ServicesCommand::Cancel {
                deployment,
                how: Cancel::Stop,
            })]);
        }
        let operation = world
            .round(if is_cancelled { Duration::ZERO } else { MINUTE })
            .unwrap();
        assert_eq!(
            (operation.state(), world.versions("web")),
            (State::Failed, 1)
        );
        assert_eq!(world.left_over(&operation), ["/p/web"]);
        world.commit(vec![world.write("web", "two", 0)]);
        assert!(world.left_over(&operation).is_empty());
        assert_eq!(world.round(FAILED_OPERATION_KEEP), None);
    }
}

#[test]
fn a_stage_that_only_orders_a_removal_is_overtaken() {
    let mut world = World::new();
    let stages = vec![world.stage("db", "two", 1), world.stage("web", "two", 0)];
    world.begin(stages, |it| {
        it.stages[0].patience = Some((Instant::ZERO + MINUTE / 2).as_nanos())
    });
    assert_eq!(world.round(MINUTE / 4).unwrap().state(), State::Running);
    let operation = world.round(MINUTE / 4).unwrap();
    assert_eq!(
        (operation.state(), world.versions("web")),
        (State::Finished, 2)
    );
    assert!(operation.stages[0].overtaken.is_some());
}

#[test]
fn a_stage_follows_a_restart_but_never_overwrites_a_newer_definition() {
    for (is_redefined, state) in [(false, State::Finished), (true, State::Failed)] {
        let mut world = World::new();
        world.begin(
            vec![world.stage("db", "two", 0), world.stage("web", "two", 0)],
            |_| {},
        );
        world.commit(vec![world.write(
            "web",
            if is_redefined { "three" } else { "one" },
            0,
        )]);
        assert_eq!(world.round(Duration::ZERO).unwrap().state(), state);
        assert_eq!(world.versions("web"), 3 - usize::from(is_redefined));
    }
}

#[test]
fn records_are_written_with_their_stage_unless_another_request_has_changed_them() {
    for (is_changed, state, number) in [(false, State::Finished, 1), (true, State::Failed, 2)] {
        let mut world = World::new();
        let write = |world: &World, number| {
            let (mut writes, mut record) = (
                Transaction::new(&world.view.state.records),
                Rollout::default(),
            );
            record.target.number = number;
            writes.put("record", &record);
            writes
        };
        let stored = |world: &World| {
            world
                .view
                .state
                .records
                .get::<Rollout>("record")
                .map(|it| it.target.number)
        };
        let mut last = world.stage("web", "two", 0);
        last.write(&world.view.state.records, &write(&world, 1));
        world.begin(vec![world.stage("db", "two", 0), last], |_| {});
        assert_eq!(stored(&world), None);
        if is_changed {
            world.commit(vec![Step::Records(Proto(write(&world, 2)))]);
        }
        assert_eq!(
            (world.round(Duration::ZERO).unwrap().state(), stored(&world)),
            (state, Some(number))
        );
    }
}

#[test]
fn a_restored_cluster_continues_no_operation() {
    let mut world = World::new();
    world.begin(
        vec![world.stage("db", "two", 0), world.stage("web", "two", 0)],
        |it| {
            it.incarnation += 1;
            it.stages[0].patience = Some(0);
        },
    );
    assert_eq!(
        (
            world.round(Duration::ZERO).unwrap().state(),
            world.versions("web")
        ),
        (State::Failed, 1)
    );
}

#[test]
fn edited_files_precede_the_definitions_and_leave_the_ledger() {
    for (result, state, versions) in [
        (Ok(()), State::Finished, 2),
        (Err("conflict".to_owned()), State::Failed, 1),
    ] {
        let (mut world, mut files) = (World::new(), Stage::default());
        files
            .changes
            .push(Change::new(Kind::Volume, "/p/conf", Action::Write));
        files.changes[0].payload = "edits".into();
        world.begin(vec![files, world.stage("web", "two", 0)], |_| {});
        world.round(Duration::ZERO);
        world.round(Duration::ZERO);
        // A new leader writes them again.
        world.controller.reset();
        world.round(Duration::ZERO);
        let [Effect::WriteFiles(_), Effect::WriteFiles(edits)] = &world.effects[..] else {
            panic!("{:?}", world.effects)
        };
        assert_eq!(
            (&edits.stream[..], world.versions("web")),
            (&b"edits"[..], 1)
        );
        world.controller.reported((edits.task.clone(), result));
        let operation = world.round(Duration::ZERO).unwrap();
        assert_eq!(
            (operation.state(), world.versions("web")),
            (state, versions)
        );
        assert!(operation.stages[0].changes[0].payload.is_empty());
    }
}

#[test]
fn a_later_stage_ends_only_an_override_that_its_request_saw() {
    for (is_seen, wanted) in [(true, (State::Finished, 2)), (false, (State::Failed, 1))] {
        let mut world = World::new();
        let blank = Override {
            service: id("web").to_string(),
            ..Override::default()
        };
        let local = blank.after(
            overrides::Action::Suspend,
            1,
            "root",
            Timestamp::from_nanos(1),
        );
        let record = vec![Step::Services(ServicesCommand::Override(Proto(local)))];
        if is_seen {
            world.commit(record.clone());
        }
        world.begin(
            vec![world.stage("db", "two", 0), world.stage("web", "two", 0)],
            |_| {},
        );
        world.commit(record);
        let state = world.round(Duration::ZERO).unwrap().state();
        assert_eq!((state, world.versions("web")), wanted);
        let left = world.view.state.services.override_revision(&id("web"));
        assert_eq!(left.is_none(), is_seen);
    }
}

#[test]
fn a_later_stage_skips_the_sites_that_were_overridden_after_its_request() {
    let (mut world, mut rollout) = (World::new(), Rollout::default());
    rollout.define("{}".to_owned());
    let mut hold = |world: &mut World, site: &str, revision: i64| {
        let own = rollout.sites.entry(site.to_owned()).or_default();
        own.hold = Some(Hold {
            revision,
            version: 1,
        });
        let mut writes = Transaction::new(&world.view.state.records);
        writes.put("/p/till", &rollout);
        world.commit(vec![Step::Records(Proto(writes))]);
    };
    let mut change = Change::new(Kind::Service, "/p/till", Action::Write);
    (change.has_sites, change.known, change.payload) = (true, 1, "{}".into());
    let mut stage = Stage::default();
    stage.changes.push(change);
    hold(&mut world, "early", 7);
    world.begin(vec![world.stage("db", "two", 0), stage], |_| {});
    hold(&mut world, "late", 8);
    world.round(Duration::ZERO);
    let rollout: Rollout = world.view.state.records.get("/p/till").unwrap();
    assert_eq!(rollout.target.number, 2);
    let held = ["early", "late"].map(|it| rollout.sites[it].is_held(2));
    assert_eq!(held, [false, true]);
}
