//! Pods: services whose instances are several tasks each, launched as one on one agent.
//!
//! Everything that is so of services is so of pods: how many there are, how they are replaced, where they may be. An
//! instance is a group of tasks, each with a sandbox and control groups of its own. Its agent starts all of them or
//! none, and one that does not finish well takes the others along.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::id::{IdError, TaskId};
use crate::resource::Resources;
use crate::service::{
    InstanceId, ServiceCheck, ServiceHealth, ServiceId, ServiceSpec, TaskTemplate, parse_uuid,
    parts, uuid,
};
use crate::site::PINS_FRAMEWORK;
use crate::task::{Assignment, Demand};

/// What runs together.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pod {
    /// At least one, each with another name.
    pub containers: Vec<Container>,
    /// What an instance holds beside what its containers ask for.
    pub overhead: Resources,
}

/// One task of each instance of a pod.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Container {
    /// Tells it from the others of its pod.
    pub name: Arc<str>,
    /// What it is. Where it may be is for its service to say.
    pub task: TaskTemplate,
    /// So many of the service's ports are its own; they stand there in the order of the containers.
    pub ports: u16,
    /// How it is known to be healthy; a running one is without.
    pub health: Option<ServiceHealth>,
    /// What is told of it, and nothing follows from.
    pub check: Option<ServiceCheck>,
    /// What else it asks of its agent.
    pub demands: Vec<Demand>,
}

/// What stands in a task's id for the name of a container, where there is none. No container can have it.
const ALONE: &str = "_app";

impl InstanceId {
    /// The id of the task of one of its containers.
    ///
    /// # Errors
    /// [`IdError`] if the path and the name together are too long.
    pub fn container_task(self, service: &ServiceId, container: &str) -> Result<TaskId, IdError> {
        TaskId::new(&format!("{}.{container}.1", self.name(service)))
    }

    /// The container that a task's id names; none in that of a service with one task only.
    pub fn container(task: &str) -> Option<&str> {
        let (_, name) = parts(task);
        name.filter(|name| *name != ALONE)
    }

    /// The id of the executor of a pod's instance, in the form of Marathon.
    ///
    /// # Errors
    /// [`IdError`] if the path is too long.
    pub fn executor(self, service: &ServiceId) -> Result<TaskId, IdError> {
        let path = service.as_str().trim_start_matches('/').replace('/', "_");
        TaskId::new(&format!(
            "instance-{path}.{}",
            uuid(self.service, self.number)
        ))
    }

    /// The instance that such an id names.
    pub fn of_executor(id: &str) -> Option<InstanceId> {
        let (_, numbers) = id.strip_prefix("instance-")?.rsplit_once('.')?;
        let (service, number) = parse_uuid(numbers)?;
        Some(InstanceId { service, number })
    }
}

impl ServiceSpec {
    /// Whether its instances are several tasks.
    pub fn is_pod(&self) -> bool {
        self.pod.is_some()
    }

    /// Its containers; none of a service that is no pod.
    pub fn containers(&self) -> &[Container] {
        let pod = self.pod.as_ref();
        pod.map_or(&[][..], |pod| &pod.containers)
    }

    /// As whom its tasks run, where they say.
    pub fn users(&self) -> impl Iterator<Item = Option<&str>> {
        let alone = (!self.is_pod()).then_some(&self.task);
        let containers = self.containers().iter().map(|container| &container.task);
        let tasks = alone.into_iter().chain(containers);
        tasks.map(|task| task.user.as_deref())
    }

    /// The health checks of a container, by its place; those of its only task without.
    pub fn health_of(&self, container: Option<usize>) -> &[ServiceHealth] {
        let Some(place) = container else {
            return &self.health;
        };
        let container = self.containers().get(place);
        container.map_or(&[][..], |container| container.health.as_slice())
    }

    /// Whether any health check says how its instances are.
    pub fn is_checked(&self) -> bool {
        let mut containers = self.containers().iter();
        !self.health.is_empty() || containers.any(|container| container.health.is_some())
    }
}

impl Assignment {
    /// The name of its container, if it belongs to an instance or a standby of a pod.
    pub fn pod_container(&self) -> Option<&str> {
        self.spec.host()?;
        let is_of_service = matches!(
            self.key.framework.as_str(),
            "shoal-services" | PINS_FRAMEWORK
        );
        self.spec.name.split('.').next().filter(|_| is_of_service)
    }

    /// Whether it belongs to a task group, and is not the first task of that group.
    pub fn is_sidecar(&self) -> bool {
        let group = self.spec.host().and_then(|host| host.group);
        group.is_some_and(|group| group.first != self.key.launch)
    }

    /// Whether its agent creates a network namespace for it. The containers of a pod without a network share one that
    /// has only a loopback.
    pub fn needs_network_namespace(&self) -> bool {
        !self.spec.networks().is_empty()
            || (self.spec.has_no_network() && self.pod_container().is_some())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_container_is_known_by_its_task() {
        let service = ServiceId::new("/shop/web").unwrap();
        let id = InstanceId {
            service: 5,
            number: 7,
        };
        let task = id.container_task(&service, "front").unwrap();
        let expected = "shop_web.instance-00000000-0000-0005-0000-000000000007.front.1";
        assert_eq!(task.as_str(), expected);
        assert_eq!(InstanceId::container(task.as_str()), Some("front"));
        assert_eq!(InstanceId::parse(task.as_str()), Some(id));
        assert_eq!(ServiceId::of_task(task.as_str()), Some(service.clone()));
        // Nobody is taken for another one because of how a container is called.
        let other = "instance-00000000-0000-0005-0000-000000000008";
        let task = id.container_task(&service, other).unwrap();
        assert_eq!(InstanceId::container(task.as_str()), Some(other));
        assert_eq!(InstanceId::parse(task.as_str()), Some(id));
        assert_eq!(ServiceId::of_task(task.as_str()), Some(service.clone()));
        let alone = id.task_id(&service).unwrap();
        assert_eq!(InstanceId::container(alone.as_str()), None);
        let executor = id.executor(&service).unwrap();
        let expected = "instance-shop_web.00000000-0000-0005-0000-000000000007";
        assert_eq!(executor.as_str(), expected);
        assert_eq!(InstanceId::of_executor(executor.as_str()), Some(id));
        assert_eq!(InstanceId::of_executor(task.as_str()), None);
        let longest = ServiceId::new(&format!("/{}", "a".repeat(ServiceId::BYTES - 1))).unwrap();
        assert!(id.executor(&longest).is_ok());
        assert!(id.container_task(&longest, &"b".repeat(63)).is_err());
    }
}
