//! Pods: services whose instances are task groups on one agent.
//!
//! Pods are scaled, updated and placed like other services. Each task of an instance has its own sandbox and cgroups.
//! The agent starts all of them or none, and the failure of one kills the others.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::base::id::{IdError, TaskId};
use crate::resource::Resources;
use crate::workload::service::{
    InstanceId, ServiceCheck, ServiceHealth, ServiceId, ServiceSpec, TaskTemplate, parse_uuid,
    split_task_id, uuid,
};
use crate::workload::site::PINS_FRAMEWORK;
use crate::workload::task::{Assignment, Demand};

/// The containers of each instance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pod {
    /// At least one. Their names are unique.
    pub containers: Vec<Container>,
    /// The resources of an instance in addition to those of its containers.
    pub overhead: Resources,
}

/// One task of each instance of a pod.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Container {
    /// Unique within the pod.
    pub name: Arc<str>,
    /// Placement uses the service's constraints, not these.
    pub task: TaskTemplate,
    /// How many of the service's ports belong to it. They are listed in the order of the containers.
    pub ports: u16,
    /// Without a health check, a running container is healthy.
    pub health: Option<ServiceHealth>,
    /// An informational check.
    pub check: Option<ServiceCheck>,
    /// Its optional settings.
    pub demands: Vec<Demand>,
}

/// Replaces the container name in the task id of a service that is not a pod. It is not a valid container name.
const NO_CONTAINER: &str = "_app";

impl InstanceId {
    /// The id of the task of one of its containers.
    ///
    /// # Errors
    /// [`IdError`] if the path and the name together are too long.
    pub fn container_task(self, service: &ServiceId, container: &str) -> Result<TaskId, IdError> {
        TaskId::new(&format!("{}.{container}.1", self.name(service)))
    }

    /// The container name in a task id. `None` unless the task belongs to a pod.
    pub fn container(task: &str) -> Option<&str> {
        let (_, name) = split_task_id(task);
        name.filter(|name| *name != NO_CONTAINER)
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

    /// Empty unless it is a pod.
    pub fn containers(&self) -> &[Container] {
        let pod = self.pod.as_ref();
        pod.map_or(&[][..], |pod| &pod.containers)
    }

    /// The configured user of each task of an instance.
    pub fn users(&self) -> impl Iterator<Item = Option<&str>> {
        let alone = (!self.is_pod()).then_some(&self.task);
        let containers = self.containers().iter().map(|container| &container.task);
        let tasks = alone.into_iter().chain(containers);
        tasks.map(|task| task.user.as_deref())
    }

    /// The health checks of the container at an index, or with `None` those of the service's only task.
    pub fn health_of(&self, container: Option<usize>) -> &[ServiceHealth] {
        let Some(index) = container else {
            return &self.health;
        };
        let container = self.containers().get(index);
        container.map_or(&[][..], |container| container.health.as_slice())
    }

    /// Whether it or any of its containers has a health check.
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
    fn a_container_name_round_trips_through_its_task_id() {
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
        // A container name that looks like an instance id must not confuse the parser.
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
