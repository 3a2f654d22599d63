//! Task groups, which launch atomically.

use std::sync::Arc;

use shoal_api::call::{AgentName, Launch};
use shoal_api::executor::Hosted;
use shoal_api::limits::TASKS_PER_ACCEPT;
use shoal_api::notice::Notice;
use shoal_api::operation::Step;
use shoal_api::task::Demand;
use shoal_api::{Reason, TaskKey, TaskSpec};
use shoal_offers::Effect;

use crate::operations::Fixture;
use crate::world;

/// A group of tasks with negligible resources.
fn group(fixture: &Fixture, name: &str, tasks: usize) -> Step {
    let task = |number: usize| world::spec(&format!("{name}{number}"), "mem:0.001");
    Step::Launch(Box::new(Launch::Hosted(Box::new(Hosted {
        agent: AgentName::Id(fixture.agent()),
        role: None,
        executor: world::spec("e", "cpus:0.1"),
        tasks: (0..tasks).map(task).collect(),
        grouped: true,
        denied: None,
    }))))
}

/// The outcome of an ACCEPT lists all its tasks, and its size is bounded.
#[test]
fn a_group_that_exceeds_the_tasks_per_accept_is_rejected() {
    let mut fixture = Fixture::new(None);
    let offer = fixture.offer();
    let most = TASKS_PER_ACCEPT - 1;
    let steps = vec![
        group(&fixture, "a", most),
        group(&fixture, "b", 2),
        group(&fixture, "c", 1),
    ];
    fixture.operated(offer, steps);
    let tasks = &fixture.world.agents["a"].tasks;
    let launched = ["a", "b", "c"].map(|name| {
        let named = |key: &&TaskKey| key.task.as_str().starts_with(name);
        tasks.keys().filter(named).count()
    });
    assert_eq!(launched, [most, 0, 1]);
}

/// Source: Mesos, which compares with the executor's existing tasks.
#[test]
fn all_tasks_of_an_executor_agree_on_share_cgroups() {
    let mut fixture = Fixture::new(None);
    for (name, apart, fits) in [("a", true, true), ("b", false, false), ("c", true, true)] {
        let mut spec = TaskSpec::clone(&world::spec(name, "mem:1"));
        if apart {
            spec.demands.push(Demand::Apart);
        }
        let launch = Launch::Hosted(Box::new(Hosted {
            agent: AgentName::Id(fixture.agent()),
            role: None,
            executor: world::spec("e", "cpus:0.1"),
            tasks: vec![Arc::new(spec)],
            grouped: true,
            denied: None,
        }));
        let offer = fixture.offer();
        let effects = fixture.operated(offer, vec![Step::Launch(Box::new(launch))]);
        let launched = effects.contains(&Effect::GroupLaunched { tasks: 1 });
        assert_eq!(launched, fits, "{name}: {effects:?}");
        let reply = world::notices(&effects).into_iter();
        let reply = reply.filter(|(_, notice)| match notice {
            Notice::Update(status) => status.message.contains("'share_cgroups' must be the same"),
            _ => false,
        });
        assert_eq!(reply.count(), usize::from(!fits), "{name}");
    }
}

/// The messages follow Mesos where it has them.
#[test]
fn invalid_executor_launches_get_mesos_messages() {
    let mut fixture = Fixture::new(None);
    let agent = AgentName::Id(fixture.agent());
    let ports = "ports(allocated: web):[5-6]";
    let cases = [
        (
            vec![("a", "ports:[5-6]")],
            false,
            format!(
                "There are overlapping resources in the task resources {ports} and executor resources {ports}"
            ),
        ),
        (
            vec![("a", "ports:[5-6]"), ("b", "cpus:1")],
            true,
            format!(
                "There are overlapping resources in the task group's task resources [ {ports}, \
                 cpus(allocated: web):1 ] and/or executor resources {ports}"
            ),
        ),
        (
            vec![("a", "cpus:1"), ("b", "")],
            true,
            "Task 'b' is invalid: Task uses no resources".to_owned(),
        ),
        (
            vec![("a", "cpus:1")],
            true,
            format!(
                "Total resources cpus(allocated: web):1; {ports} required by task group and its executor are \
                 more than available cpus(allocated: web):4; disk(allocated: web):100; \
                 mem(allocated: web):1024"
            ),
        ),
    ];
    for (tasks, grouped, why) in cases {
        let offer = fixture.offer();
        let specs = tasks
            .iter()
            .map(|(id, resources)| world::spec(id, resources));
        let launch = Launch::Hosted(Box::new(Hosted {
            agent: agent.clone(),
            role: None,
            executor: world::spec("e", "ports:[5-6]"),
            tasks: specs.collect(),
            grouped,
            denied: None,
        }));
        let effects = fixture.operated(offer, vec![Step::Launch(Box::new(launch))]);
        let reply = world::notices(&effects).into_iter();
        let reply: Vec<_> = reply
            .filter_map(|(_, notice)| match notice {
                Notice::Update(status) => Some((&*status.message, status.reason)),
                _ => None,
            })
            .collect();
        let reason = match grouped {
            true => Reason::TaskGroupInvalid,
            false => Reason::TaskInvalid,
        };
        assert_eq!(reply, vec![(&*why, Some(reason)); tasks.len()]);
    }
}
