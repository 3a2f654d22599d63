//! Sends each agent the dependencies of its services.
//!
//! They are not part of a task, so they also cover tasks that an older release launched.

use std::collections::BTreeSet;

use prost::Message as _;
use shoal_api::dependencies::{Dependencies, Edge};
use shoal_api::limits::AGENT_DEPENDENCIES;
use shoal_api::session::MasterMessage;
use shoal_api::task::Assignment;
use shoal_api::{AgentId, Epoch, Feature, Instant};
use shoal_ledger::StateHash;

use super::{SessionManager, current_fence, session_epoch};
use crate::limits::DEPENDENCY_INTERVAL;
use crate::replication::Replica;

/// Detects changes of any service's dependencies.
#[derive(Debug, Default)]
pub(crate) struct DependencyWatch {
    definitions: Option<StateHash>,
    edges: Vec<Edge>,
    next: Instant,
}

impl SessionManager {
    /// Updates all agents after a change of `depends_on`, or after an upgrade is finalized.
    pub(crate) fn watch_dependencies(&mut self, replica: &mut Replica) {
        let (services, watch) = (&replica.state.services, &mut self.dependencies);
        let definitions = Some(services.definitions_hash());
        if !replica.state.level().supports(Feature::DependencyOrder)
            || replica.now < watch.next
            || watch.definitions == definitions
        {
            return;
        }
        (watch.definitions, watch.next) = (definitions, replica.now + DEPENDENCY_INTERVAL);
        let edges = Vec::from_iter(
            services
                .services()
                .flat_map(|(id, _)| services.definitions.dependency_edges(id)),
        );
        if edges == watch.edges {
            return;
        }
        watch.edges = edges;
        for (agent, _) in Vec::from_iter(self.connections.open()) {
            if let Some(epoch) = session_epoch(replica, agent) {
                self.send_dependencies(replica, agent, epoch);
            }
        }
    }

    /// Sends the dependencies of a task's service before its launch.
    pub(super) fn send_dependencies_of(
        &mut self,
        replica: &mut Replica,
        task: &Assignment,
        epoch: Epoch,
    ) {
        let session = self.connections.of(task.agent, epoch);
        let Some((id, (_, session))) = task.service_id().zip(session) else {
            return;
        };
        let edges = replica.state.services.definitions.dependency_edges(&id);
        let sent = session
            .dependencies
            .iter()
            .flat_map(|it| it.of(id.as_str()));
        if !sent.eq(&edges) {
            self.send_dependencies(replica, task.agent, epoch);
        }
    }

    /// Sends an agent its dependencies, unless it has them.
    pub(super) fn send_dependencies(
        &mut self,
        replica: &mut Replica,
        agent: AgentId,
        epoch: Epoch,
    ) {
        let (state, fence) = (&replica.state, current_fence(replica, epoch));
        let session = self.connections.of(agent, epoch);
        let Some((row, (conn, session))) = state.offers.agent(agent).zip(session) else {
            return;
        };
        if !state.level().supports(Feature::DependencyOrder)
            || !row.info.supports(Feature::DependencyOrder)
            || !self
                .protocols
                .allows(conn, Feature::DependencyOrder.protocol())
        {
            return;
        }
        let tasks = state.offers.held_on(agent);
        let ids = BTreeSet::from_iter(tasks.filter_map(|it| it.row.assignment.service_id()));
        let edges = ids
            .iter()
            .flat_map(|id| state.services.definitions.dependency_edges(id));
        let wanted = Dependencies {
            edges: edges.take(AGENT_DEPENDENCIES).collect(),
        };
        if ids.is_empty() || session.dependencies.as_ref() == Some(&wanted) {
            return;
        }
        let graph = wanted.encode_to_vec().into();
        session.dependencies = Some(wanted);
        replica.send_agent(conn, MasterMessage::Dependencies { fence, graph });
    }
}
