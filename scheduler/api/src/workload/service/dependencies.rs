//! The `depends_on` of an agent's services, by which it orders a shutdown and a boot without a master.

/// The start of the status message of a task that waits for a dependency.
pub const DEPENDENCY_WAIT: &str = "waiting after a reboot for";

/// The direct and indirect dependencies of the services that have a task on one agent.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Dependencies {
    /// At most [`crate::limits::AGENT_DEPENDENCIES`].
    #[prost(message, repeated, tag = "1")]
    pub edges: Vec<Edge>,
}

/// One service depends on another.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Edge {
    /// The id of the service that starts later and stops first.
    #[prost(string, tag = "1")]
    pub dependent: String,
    /// The id of the service that it needs.
    #[prost(string, tag = "2")]
    pub dependency: String,
    /// Whether the dependency need not be healthy.
    #[prost(bool, tag = "3")]
    pub is_start_enough: bool,
}

impl Dependencies {
    /// The edges from one dependent.
    pub fn of<'a>(&'a self, dependent: &'a str) -> impl Iterator<Item = &'a Edge> {
        self.edges
            .iter()
            .filter(move |it| it.dependent == dependent)
    }
}

impl crate::task::Assignment {
    /// The service of an instance, a sidecar or a standby.
    pub fn service_id(&self) -> Option<crate::ServiceId> {
        if self.key.task.is_executor() {
            return None;
        }
        match self.spec.site_task() {
            Some(own) => Some(own.service.clone()),
            None if self.key.framework.as_str() == crate::framework::SERVICES_FRAMEWORK => {
                crate::ServiceId::of_task(self.key.task.as_str())
            }
            None => None,
        }
    }
}
