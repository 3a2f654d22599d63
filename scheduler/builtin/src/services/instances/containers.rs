//! Aggregates the status updates of a pod's containers into the state of its instance.
//!
//! Reconciliation sees only that state, as if the pod were one task. The instance runs while all of its unfinished
//! containers run, and terminates with the last one.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use shoal_api::check::Findings;
use shoal_api::pod::Container;
use shoal_api::{InstanceId, ServiceId, TaskState, Timestamp};

use crate::services::{
    Consequence, HealthRow, InstanceEventKind, InstanceRow, Moment, Part, Placed, Seen, Services,
    Stage,
};

/// The state of one container of a pod instance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerRow {
    pub name: Arc<str>,
    /// As last reported.
    pub state: TaskState,
    /// When `state` last changed.
    pub since: Timestamp,
    /// The message of that change.
    pub message: Arc<str>,
    /// When it started running.
    pub started: Option<Timestamp>,
    /// `None` without a health check, and until its first result counts.
    pub healthy: Option<bool>,
    /// `None` without a health check.
    pub health: Option<HealthRow>,
}

impl ContainerRow {
    /// A container that has just been launched.
    pub(crate) fn new(container: &Container, now: Timestamp) -> ContainerRow {
        ContainerRow {
            name: Arc::clone(&container.name),
            state: TaskState::Staging,
            since: now,
            message: Arc::from(""),
            started: None,
            healthy: None,
            health: container.health.as_ref().map(|_| HealthRow::default()),
        }
    }

    /// Applies a status update. Returns whether the state changed.
    fn apply(&mut self, seen: &Seen<'_>, now: Timestamp) -> bool {
        self.healthy = seen.findings.healthy;
        if seen.state == TaskState::Running {
            self.started = self.started.or(Some(now));
        }
        let has_changed = self.state != seen.state;
        if has_changed {
            self.state = seen.state;
            self.since = now;
            self.message = Arc::clone(seen.message);
        }
        has_changed
    }

    /// The container with the lowest rank determines the state of the pod.
    fn rank(&self) -> u8 {
        match self.state {
            TaskState::Unreachable => 0,
            TaskState::Failed
            | TaskState::Error
            | TaskState::Lost
            | TaskState::Dropped
            | TaskState::Gone
            | TaskState::GoneByOperator => 1,
            // Its failed health check is why the other containers were killed.
            TaskState::Killed if self.healthy == Some(false) => 2,
            TaskState::Killed => 3,
            TaskState::Killing => 4,
            TaskState::Staging => 5,
            TaskState::Starting => 6,
            TaskState::Running | TaskState::Unknown => 7,
            TaskState::Finished => 8,
        }
    }
}

impl Placed {
    pub fn is_pod(&self) -> bool {
        !self.containers.is_empty()
    }

    /// The ids of its tasks that have not ended.
    pub fn tasks(&self, id: InstanceId, service: &ServiceId) -> Vec<Arc<str>> {
        let name = id.name(service);
        if !self.is_pod() {
            return vec![Arc::from(format!("{name}._app.1"))];
        }
        let live = self.containers.iter();
        let live = live.filter(|one| !one.state.is_terminal());
        live.map(|one| Arc::from(format!("{name}.{}.1", one.name)))
            .collect()
    }

    /// The position of a task's container.
    pub(crate) fn container_of(&self, task: &str) -> Option<usize> {
        let name = InstanceId::container(task)?;
        self.containers.iter().position(|one| *one.name == *name)
    }

    /// The subject of an event about the container at this position, or about the only task.
    pub(super) fn part(&self, container: Option<usize>) -> Part {
        container.map_or(Part::Alone, |at| {
            Part::Container(Arc::clone(&self.containers[at].name))
        })
    }

    /// The position of the container that determines the pod's state, and that state.
    fn whole(&self) -> (usize, TaskState) {
        let ranked = self.containers.iter().enumerate();
        let worst = ranked.min_by_key(|(_, one)| one.rank());
        let (at, worst) = worst.expect("a pod has containers");
        let is_over = self.containers.iter().all(|one| one.state.is_terminal());
        // After one container has failed, the agent kills the others.
        let state = match worst.state.is_terminal() && !is_over {
            true => TaskState::Killing,
            false => worst.state,
        };
        (at, state)
    }

    /// A sidecar that waits for its restart is reported as unhealthy, even if it has no health check.
    fn health_with_restarts(&self) -> Option<bool> {
        if self.containers.iter().any(|one| one.healthy == Some(false)) {
            Some(false)
        } else if self.containers.iter().any(|one| one.health.is_some()) {
            self.all_healthy()
        } else {
            self.containers
                .iter()
                .all(|one| one.started.is_some())
                .then_some(true)
        }
    }

    /// Whether all containers with health checks are healthy. A finished container counts as healthy.
    fn all_healthy(&self) -> Option<bool> {
        let checked = self.containers.iter().filter(|one| one.health.is_some());
        let results = checked.map(|one| match one.state == TaskState::Finished {
            true => Some(true),
            false => one.healthy,
        });
        let results: Vec<Option<bool>> = results.collect();
        if results.contains(&Some(false)) {
            return Some(false);
        }
        (!results.is_empty() && !results.contains(&None)).then_some(true)
    }
}

impl Services {
    /// Applies the status update of a container. Returns whether the service needs reconciliation.
    pub(super) fn observe_container(
        &mut self,
        id: InstanceId,
        mut row: InstanceRow,
        seen: &Seen<'_>,
        now: Moment,
        out: &mut Vec<Consequence>,
    ) -> bool {
        let Stage::Placed(placed) = &mut row.stage else {
            return false;
        };
        let Some(at) = placed.container_of(seen.task) else {
            return false;
        };
        if placed.containers[at].apply(seen, now.wall) {
            let (part, service) = (placed.part(Some(at)), ServiceId::of_task(seen.task));
            let what = (InstanceEventKind::State(seen.state), seen.message);
            self.emit_for_task((id, part), placed, what, service, out);
        }
        let ((mut cause, mut state), mut healthy) = (placed.whole(), placed.all_healthy());
        // The readiness check runs in the main container. An orphan may list its containers in another order.
        let spec = self.definition_of(id);
        let main = spec.as_ref().and_then(|spec| spec.containers().first());
        let is_main = main.is_none_or(|main| main.name == placed.containers[at].name);
        let rules = spec.as_ref().map(|it| it.supervision()).unwrap_or_default();
        if rules.restart_sidecars.is_some() {
            (placed.checked, healthy) = (true, placed.health_with_restarts());
        }
        // The agent killed the sidecars because the main process finished, so their end does not count.
        let is_finished_main = |one: &ContainerRow| {
            one.state == TaskState::Finished && main.is_some_and(|main| main.name == one.name)
        };
        if rules.ends_with_main()
            && let Some(main) = placed.containers.iter().position(is_finished_main)
        {
            if state.is_terminal() {
                (cause, state) = (main, TaskState::Finished);
            } else if state == TaskState::Running {
                state = TaskState::Killing;
            }
        }
        let cause = placed.containers[cause].clone();
        let placed = Placed::clone(placed);
        self.instances.update_placed(id, |it| *it = placed.clone());
        let service = ServiceId::of_task(seen.task);
        let task = service.and_then(|service| id.container_task(&service, &cause.name).ok());
        let whole = Seen {
            task: &task.map_or_else(|| Arc::clone(seen.task), |task| Arc::from(task.as_str())),
            state,
            // The reason is known only for the container that reported last.
            reason: seen.reason.filter(|_| cause.message == *seen.message),
            findings: Findings {
                healthy,
                check: seen.findings.check.filter(|_| is_main),
            },
            message: &cause.message,
            networks: seen.networks,
        };
        if state.is_terminal() {
            self.on_terminal(id, &row, &whole, now, out);
            return true;
        }
        let restarts = !is_main && rules.restart_sidecars.is_some();
        let is_counted = restarts && self.count_sidecar_exit(id, &row, seen, now);
        self.on_progress(id, placed, &whole, now, out) || is_counted
    }

    /// During an update, the exit of a new instance's sidecar counts as a failure. Returns whether `seen` is one.
    fn count_sidecar_exit(
        &mut self,
        id: InstanceId,
        one: &InstanceRow,
        seen: &Seen<'_>,
        now: Moment,
    ) -> bool {
        // The result of a check has a reason.
        let is_exit = seen.state == TaskState::Running
            && seen.findings.healthy == Some(false)
            && seen.reason.is_none();
        let updated = self.service_of(id).filter(|(_, row)| {
            is_exit && row.goal.former.is_some() && row.goal.configured == one.configured
        });
        let Some(service) = updated.map(|(service, _)| service.clone()) else {
            return false;
        };
        self.definitions.update(&service, |row| {
            row.goal.failures = row.goal.failures.saturating_add(1);
        });
        self.definitions.record_crash(&service, seen, now);
        true
    }
}

#[cfg(test)]
mod tests {

    use std::time::Duration;

    use shoal_api::pod::Pod;
    use shoal_api::service::ServicePort;
    use shoal_api::{Resources, ServiceRefusal, ServiceSpec};

    use super::*;
    use crate::services::tests::{World, id, spec};
    use crate::services::{Others, ServiceChange, ServicesCommand, Wanted};

    /// A pod with a server, and a container that prepares its files.
    fn pod(instances: u32, config: u64) -> ServiceSpec {
        let mut spec = spec(instances, config);
        let container = |name: &str, ports: u16| Container {
            name: Arc::from(name),
            task: spec.task.clone(),
            ports,
            health: None,
            check: None,
            demands: Vec::new(),
        };
        let containers = vec![container("files", 0), container("server", 1)];
        spec.task.resources = Resources::parse("cpus:2.5;mem:64").unwrap();
        spec.ports = vec![ServicePort {
            port: 0,
            name: Some(Arc::from("http")),
            fixed: false,
            mapping: None,
        }];
        spec.pod = Some(Box::new(Pod {
            containers,
            overhead: Resources::parse("cpus:0.5").unwrap(),
        }));
        spec
    }

    fn set(world: &mut World, spec: ServiceSpec) -> Result<(), ServiceRefusal> {
        let known = world.services.service(&id("/web"));
        let command = ServicesCommand::Change {
            changes: vec![ServiceChange {
                service: id("/web"),
                known: known.map(|row| row.version),
                wanted: Wanted::Spec(Box::new(spec)),
            }],
            groups: Vec::new(),
            others: Others::Respect,
        };
        world.apply(command).map(|_| ())
    }

    /// The states of all instances.
    fn states(world: &World) -> Vec<Option<TaskState>> {
        let row = world.services.service(&id("/web")).unwrap();
        let all = world.services.instances_of(row.number);
        all.map(|(_, one)| one.placed().map(|placed| placed.state))
            .collect()
    }

    #[test]
    fn a_pod_runs_and_fails_as_one_instance() {
        let mut world = World::new(2);
        set(&mut world, pod(1, 1)).unwrap();
        let tasks = world.place();
        assert_eq!(tasks.len(), 2, "{tasks:?}");
        assert_eq!(states(&world), [Some(TaskState::Running)]);
        // A container that finishes does not affect the others.
        world.status(&tasks[0], TaskState::Finished);
        assert_eq!(states(&world), [Some(TaskState::Running)]);
        world.status(&tasks[1], TaskState::Failed);
        assert_eq!(states(&world), [None], "a replacement is pending");
        let row = world.services.service(&id("/web")).unwrap();
        assert_eq!(row.failure.as_ref().unwrap().task, tasks[1]);
        world.pass(Duration::from_secs(1));
        let tasks = world.place();
        world.status(&tasks[0], TaskState::Failed);
        assert_eq!(states(&world), [Some(TaskState::Killing)]);
        world.status(&tasks[1], TaskState::Unreachable);
        assert_eq!(states(&world), [Some(TaskState::Unreachable), None]);
        world.pass(Duration::from_secs(2));
        world.place();
        let expunged = [Some(TaskState::Running)];
        assert_eq!(states(&world), expunged, "once its replacement serves");
    }

    #[test]
    fn a_pod_is_replaced_as_an_app_is_and_cannot_become_one_at_level_2() {
        let mut world = World::new(3);
        world.now.level = shoal_api::FormatLevel(2);
        set(&mut world, pod(2, 1)).unwrap();
        assert_eq!(world.place().len(), 4);
        world.pass(Duration::from_secs(2));
        set(&mut world, pod(2, 2)).unwrap();
        while !world.place().is_empty() {
            assert!(states(&world).len() <= 4);
        }
        let row = world.services.service(&id("/web")).unwrap();
        let all = world.services.instances_of(row.number);
        let all: Vec<Timestamp> = all.map(|(_, one)| one.configured).collect();
        assert_eq!(all, [row.configured; 2]);
        assert_eq!(row.spec.ports[0].port, 0, "a pod gets no service port");
        world.pass(Duration::from_secs(2));
        let refused = set(&mut world, spec(2, 3)).unwrap_err();
        assert_eq!(refused, ServiceRefusal::OtherKind(id("/web")));
    }
}
