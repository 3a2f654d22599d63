//! A database and its client rotate a shared secret.

use std::sync::Arc;

use serde_json::json;
use shoal_api::{AgentId, FormatLevel, Instant, Origin, TaskState};
use shoal_builtin::services::{Cancel, Claim, Fate, Moment, Seen};

use super::*;

#[derive(Default)]
struct World {
    services: Services,
    records: Records,
}

fn now() -> Moment {
    Moment::new(Instant::ZERO, Timestamp::from_nanos(1_000_000_000))
}

fn id(name: &str) -> ServiceId {
    ServiceId::new(name).unwrap()
}

impl World {
    fn new() -> World {
        let mut world = World::default();
        for (name, needs) in [("/db", json!([])), ("/app", json!(["db"]))] {
            let keys = json!({
                "command": "serve", "env": { "PW": { "secret": "pw" } }, "depends_on": needs,
                "update": { "max_failures": 0, "watch": "0s" },
            });
            let app = shoal_spec::store::service(
                name,
                &serde_json::from_value(keys).unwrap(),
                FormatLevel::NEWEST,
            );
            let wanted = Wanted::Spec(Box::new(app.unwrap().spec));
            let changes = vec![ServiceChange {
                service: id(name),
                known: None,
                wanted,
            }];
            world.apply(ServicesCommand::Change {
                changes,
                groups: Vec::new(),
                others: Others::Respect,
            });
            world.launch(name, TaskState::Running);
        }
        world
    }

    fn apply(&mut self, command: ServicesCommand) {
        self.services
            .apply(now().without_agents(), command, &mut Vec::new())
            .unwrap();
    }

    /// The pending instance reaches this state, and the one that it replaces stops.
    fn launch(&mut self, name: &str, mut state: TaskState) {
        let (services, out, text) = (&mut self.services, &mut Vec::new(), &Arc::from(""));
        let number = services.service(&id(name)).unwrap().number;
        let (instance, _) = services.instances_of(number).last().unwrap();
        let claim = Claim {
            instance,
            ports: Vec::new(),
            home: None,
        };
        services.placed(
            &claim,
            AgentId {
                origin: Origin(1),
                number: 1,
            },
            text,
            now(),
            out,
        );
        let mut next = Some(instance);
        while let Some(instance) = next {
            let task = &Arc::from(instance.task_id(&id(name)).unwrap().as_str());
            let seen = Seen {
                task,
                state,
                reason: None,
                findings: Default::default(),
                message: text,
                networks: &[],
            };
            services.observe(instance, &seen, now(), out);
            services.reconcile(number, now().without_agents(), out);
            let mut all = services.instances_of(number);
            next = all.find_map(|(id, it)| (it.placed()?.fate == Fate::Ends).then_some(id));
            state = TaskState::Killed;
        }
    }

    fn replace(&mut self, version: u64) {
        let mut writes = Transaction::new(&self.records);
        request(
            &self.services,
            &self.records,
            ("/pw", Some(version)),
            &mut writes,
        );
        assert!(self.records.apply(writes));
    }

    /// Returns the services whose restart began.
    fn reconcile(&mut self) -> Vec<String> {
        let mut restarted = Vec::new();
        for _ in 0..4 {
            let (records, mut writes) = (self.records.clone(), Transaction::new(&self.records));
            conclude(&self.services, &records, &mut writes);
            for (name, pending) in records.list::<Pending>() {
                match next(&self.services, &records, name, &pending) {
                    Step::Wait => {}
                    Step::Pin(name, fallback) => writes.put(&name, &fallback),
                    Step::Confirm(pending) => writes.put(name, &pending),
                    Step::Finish => writes.delete::<Pending>(name),
                    Step::Restart(command) => {
                        self.apply(command);
                        writes.delete::<Pending>(name);
                        restarted.push(name.to_owned());
                    }
                }
            }
            assert!(self.records.apply(writes));
        }
        restarted
    }

    fn restored(&self) -> [Option<u64>; 2] {
        ["/db", "/app"].map(|name| {
            self.services
                .definitions
                .restored_secret(&self.records, &id(name), "pw")
        })
    }
}

#[test]
fn the_version_that_worked_is_kept_until_a_rotation_succeeds_in_order() {
    let mut world = World::new();
    for version in [1, 2] {
        world.replace(version);
        assert_eq!(world.restored(), [None, None]);
        assert_eq!(world.reconcile(), ["/db"]);
        world.launch("/db", TaskState::Failed);
        assert_eq!(world.restored(), [Some(1), None]);
        assert_eq!(world.reconcile(), [""; 0]);
        assert_eq!(world.restored(), [Some(1), Some(1)]);
        assert!(!has_work(&world.records));
    }
    world.replace(3);
    for name in ["/db", "/app"] {
        assert_eq!(world.reconcile(), [name]);
        world.launch(name, TaskState::Running);
    }
    world.reconcile();
    assert_eq!(world.records.list::<SecretFallback>().count(), 0);
}

#[test]
fn a_version_that_is_set_during_a_restart_falls_back_to_the_result_of_that_restart() {
    for (first, expected) in [(TaskState::Running, 2), (TaskState::Failed, 1)] {
        let mut world = World::new();
        world.replace(1);
        world.reconcile();
        world.replace(2);
        world.launch("/db", first);
        assert_eq!(world.reconcile(), ["/db"]);
        world.launch("/db", TaskState::Failed);
        // The client has version 1, and follows the database to version 2.
        assert_eq!(world.reconcile() == ["/app"], expected == 2);
        assert_eq!(world.restored(), [Some(expected); 2]);
    }
}

#[test]
fn an_operator_can_roll_back_a_rotation() {
    let mut world = World::new();
    world.replace(1);
    world.reconcile();
    let (deployment, _) = locking(&world.services, &id("/db")).unwrap();
    let how = Cancel::Revert;
    world.apply(ServicesCommand::Cancel { deployment, how });
    assert_eq!(world.reconcile(), [""; 0]);
    assert_eq!(world.restored(), [Some(1); 2]);
}
