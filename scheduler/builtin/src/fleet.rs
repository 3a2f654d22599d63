//! A read-only view of the cluster's agents, for the built-in schedulers.

use shoal_api::{AgentId, AgentInfo, InstanceId, Resources};

use crate::placement::Subnets;

/// The agents as the ledger knows them. Every answer is derived from ledger state, so apply may use it.
pub trait Fleet {
    /// All known agents, ordered by id.
    fn agents(&self) -> Vec<AgentId>;

    /// The description of an agent.
    fn agent(&self, id: AgentId) -> Option<&AgentInfo>;

    /// Whether an agent accepts new tasks: it is connected, has disk space and is not cordoned.
    fn is_schedulable(&self, id: AgentId) -> bool;

    /// Whether an agent has a session, even if it accepts no new tasks.
    fn is_connected(&self, id: AgentId) -> bool {
        self.is_schedulable(id)
    }

    /// The resources that are free on an agent once its stopping tasks, and `replaced`, have exited.
    fn available(&self, id: AgentId, replaced: Option<InstanceId>) -> Resources;

    /// Whether a task of a service is still stopping on an agent. Its instance may have been expunged already.
    fn is_stopping(&self, _id: AgentId, _service: u64) -> bool {
        false
    }

    /// Whether `hostname == value` selects an agent by its name: no agent has this hostname.
    fn matches_by_name(&self, value: &str) -> bool {
        let mut all = self.agents().into_iter().filter_map(|id| self.agent(id));
        all.all(|info| *info.http.host != *value)
    }

    /// Whether the format level lets tasks use the resource `host_ports`.
    fn has_host_ports(&self) -> bool {
        true
    }

    /// Whether the format level keeps a service with `pid = "host"` off the agents that forbid it.
    fn checks_host_pid(&self) -> bool {
        true
    }

    /// Whether the format level keeps an image off the agents that cannot run it.
    fn checks_platforms(&self) -> bool {
        true
    }

    /// For each image of a service that requests no `platform`, the architectures that the definition records.
    fn image_architectures(&self, _spec: &shoal_api::ServiceSpec) -> Vec<Vec<String>> {
        Vec::new()
    }

    /// Whether the format level applies constraints to the target of a named volume that has moved before.
    fn checks_every_move(&self) -> bool {
        true
    }

    /// Whether a service's file sets `replace_after` or `give_up_after`. The compiled form cannot tell zero from the default.
    fn sets_unreachable_timers(&self, _spec: &shoal_api::ServiceSpec) -> bool {
        false
    }

    /// Whether the format level keeps services with their host directories and their companions.
    fn has_host_directories(&self) -> bool {
        true
    }

    /// Which agents have a subnet for private networks, or can get one.
    fn subnets(&self) -> Subnets {
        Subnets::default()
    }

    /// Which agents have the named volumes.
    fn volumes(&self) -> Option<&crate::services::NamedVolumes> {
        None
    }

    /// What holds new volumes back after a restore, if the format level does so.
    fn recovery(&self) -> Option<&crate::services::Recovery> {
        None
    }

    /// The region of the masters, if they have one.
    fn home_region(&self) -> Option<&str>;
}

/// A fixed list of idle agents, for tests and benchmarks.
impl Fleet for Vec<(AgentId, AgentInfo)> {
    fn agents(&self) -> Vec<AgentId> {
        self.iter().map(|(id, _)| *id).collect()
    }

    fn agent(&self, id: AgentId) -> Option<&AgentInfo> {
        let found = self.iter().find(|(own, _)| *own == id);
        found.map(|(_, info)| info)
    }

    fn is_schedulable(&self, id: AgentId) -> bool {
        self.agent(id).is_some()
    }

    fn available(&self, id: AgentId, _: Option<InstanceId>) -> Resources {
        let total = self.agent(id).map(|info| info.resources.clone());
        total.unwrap_or_default()
    }

    fn home_region(&self) -> Option<&str> {
        None
    }
}
