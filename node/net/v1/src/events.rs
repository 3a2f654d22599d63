//! The events of the ledger, as the event stream and a task's timeline show them.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::responses::ErrorBody;
use crate::tasks::TaskExit;

/// One event. New types may be added.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct LedgerEvent {
    /// Its position, `INDEX.NUMBER`: the index of its ledger entry, and its number within that entry.
    pub id: String,
    /// The index of its ledger entry.
    pub index: u64,
    /// Null for an election and for a change of voters, whose entries have no timestamp.
    pub time: Option<f64>,
    /// The id of the framework that it concerns, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub framework: Option<String>,
    /// The id of the task that it concerns, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub task: Option<String>,
    /// The id of the agent that it concerns, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub agent: Option<String>,
    /// Its type, and the fields of that type.
    #[serde(flatten)]
    pub details: EventDetails,
}

/// The types of events.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum EventDetails {
    /// A new leader wrote its first entry.
    LeaderElected {
        /// Its Raft term.
        term: u64,
    },
    /// The voters or learners changed. A change of several voters is reported at its start and at its end.
    QuorumChanged {
        /// The Raft ids of the voters.
        voters: Vec<String>,
        /// The Raft ids of the learners.
        learners: Vec<String>,
    },
    /// The cluster was bootstrapped.
    ClusterFounded,
    /// A master was added or removed, or changed its address.
    MastersChanged,
    /// A master restarted, which ended its sessions and streams.
    MasterRestarted {
        /// Its node id.
        node: String,
    },
    /// An agent opened a session.
    AgentConnected {
        /// The node id of the master that holds the session.
        master: String,
    },
    /// An agent's session ended. Its tasks count as running.
    AgentDisconnected {
        /// The seconds that it requested for a restart, if any.
        restarting: Option<f64>,
    },
    /// An agent's lease expired.
    AgentUnreachable,
    /// The state of an agent's disk changed. If either field is true, the agent accepts no new work.
    AgentRoom {
        /// The disk is full.
        full: bool,
        /// The disk is read-only.
        read_only: bool,
    },
    /// An agent was removed, and its tasks are lost.
    AgentRemoved {
        /// The agent that has taken the name and address of the unreachable one. Null if its machine was taken down.
        by: Option<String>,
    },
    /// An agent was marked gone.
    AgentGone,
    /// An operator drained, deactivated or reactivated an agent.
    AgentOrdered {
        /// The operation.
        #[serde(flatten)]
        order: OrderedAction,
    },
    /// A framework subscribed.
    FrameworkSubscribed {
        /// Its name.
        name: String,
        /// The node id of the master that holds its stream.
        master: String,
    },
    /// A framework's stream ended.
    FrameworkDisconnected {
        /// `stream_closed` or `master_died`.
        cause: String,
    },
    /// A framework was removed.
    FrameworkRemoved {
        /// `teardown`, `failover_timeout` or `operator`.
        cause: String,
    },
    /// A framework's `FrameworkInfo` changed.
    FrameworkUpdated,
    /// A framework suppressed offers.
    FrameworkSuppressed {
        /// The roles. Empty for all.
        roles: Vec<String>,
    },
    /// A framework revived offers.
    FrameworkRevived {
        /// The roles. Empty for all.
        roles: Vec<String>,
    },
    /// An agent's resources were offered to a framework.
    OfferMade {
        /// The offer id.
        offer: String,
        /// The role that they are allocated to.
        role: String,
        /// The resources.
        resources: String,
    },
    /// A framework accepted offers.
    OffersAccepted {
        /// Their ids.
        offers: Vec<String>,
        /// The number of launched tasks.
        launched: u32,
        /// The number of refused tasks.
        refused: u32,
    },
    /// A framework declined offers.
    OffersDeclined {
        /// Their ids.
        offers: Vec<String>,
        /// How long it refuses these resources.
        refuse_seconds: f64,
    },
    /// An offer was rescinded.
    OfferRescinded {
        /// Its id.
        offer: String,
        /// `timeout`, `wanted`, `role_given_up`, `hoarded` (unanswered while others waited), or `agent` (its
        /// session ended).
        cause: String,
    },
    /// An operation on resources was applied or refused. An operator's operation has no `framework`.
    Operation {
        /// Such as `RESERVE` or `CREATE`.
        operation: String,
        /// The id that its framework gave it.
        operation_id: Option<String>,
        /// `OPERATION_FINISHED` or `OPERATION_ERROR`.
        state: String,
        /// Why it was refused, or empty.
        message: String,
    },
    /// A task was launched.
    TaskLaunched {
        /// Distinguishes launches with the same task id.
        launch: String,
        /// The ids of the offers that it uses.
        offers: Vec<String>,
    },
    /// A launch was refused.
    TaskRefused {
        /// A Mesos task state.
        state: String,
        /// A Mesos reason.
        reason: Option<String>,
        /// The explanation.
        message: String,
    },
    /// A task has a new status update.
    TaskStatus {
        /// Distinguishes launches with the same task id.
        launch: String,
        /// The update.
        #[serde(flatten)]
        status: StatusUpdate,
    },
    /// A framework acknowledged a status update.
    TaskAcknowledged {
        /// The id of the update.
        update: String,
    },
    /// The kill of a task was requested.
    TaskKillOrdered {
        /// Distinguishes launches with the same task id.
        launch: String,
        /// `framework`, `operator`, `run`, `service`, `job`, `framework_removal` or `drain`.
        by: String,
        /// The grace period in seconds, if the request set one.
        grace: Option<f64>,
    },
    /// A run was created.
    RunCreated {
        /// Its id.
        run: u64,
        /// Its name.
        name: String,
        /// The number of its tasks.
        count: u32,
    },
    /// The kill of a run was requested.
    RunKillOrdered {
        /// Its id.
        run: u64,
    },
    /// A deployment made progress.
    Deployment {
        /// Its id.
        deployment: String,
        /// `began`, `step_done`, `succeeded` or `failed`.
        turn: String,
        /// Its current step, from 1.
        step: u32,
        /// The number of its steps.
        steps: usize,
        /// The services that it changes.
        services: BTreeSet<String>,
    },
    /// An instance of a service changed.
    Instance {
        /// The instance and the change.
        #[serde(flatten)]
        change: InstanceChange,
    },
    /// An agent's machine is shutting down.
    AgentShuttingDown,
    /// A type that this release does not know.
    #[serde(untagged)]
    #[schemars(skip)]
    Unknown {
        /// The name of the type.
        #[serde(rename = "type")]
        kind: String,
    },
}

/// What an operator requested for an agent.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "order", rename_all = "snake_case")]
pub enum OrderedAction {
    /// Kill its tasks.
    Drain {
        /// The longest grace period in seconds.
        grace: Option<f64>,
        /// Mark it gone afterwards.
        mark_gone: bool,
    },
    /// Move its instances to other agents.
    Migrate {
        /// The time limit in seconds.
        deadline: f64,
        /// Never take a service below its minimum.
        safe: bool,
        /// Mark it gone afterwards.
        mark_gone: bool,
    },
    /// Stop offering its resources.
    Deactivate,
    /// Offer its resources again.
    Reactivate,
}

/// A status update of a task.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct StatusUpdate {
    /// A Mesos task state.
    pub state: String,
    /// `SOURCE_MASTER`, `SOURCE_AGENT` or `SOURCE_EXECUTOR`.
    pub source: String,
    /// A Mesos reason.
    pub reason: Option<String>,
    /// The explanation, or empty.
    pub message: String,
    /// Its time by the reporter's clock.
    pub reported: Option<f64>,
    /// Its id.
    pub update: Option<String>,
    /// How the process ended.
    pub exit: Option<TaskExit>,
}

/// A change of an instance. It has one of `state`, `healthy`, `health_check` and `migration`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct InstanceChange {
    /// The service id.
    pub service: String,
    /// The instance id.
    pub instance: String,
    /// The container, for a pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub container: Option<String>,
    /// The version of the service that it runs.
    pub version: String,
    /// The host name of its agent.
    pub host: String,
    /// Its host ports.
    pub ports: Vec<u16>,
    /// The explanation, or empty.
    pub message: String,
    /// Its new Mesos task state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<String>,
    /// Its new health.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub healthy: Option<bool>,
    /// `failed`, or `killed` with its task.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub health_check: Option<String>,
    /// `started`, `cancelled`, or `stopped` without a replacement.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub migration: Option<String>,
}

/// Ends the stream of a client that has fallen behind the retained events.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EventGap {
    /// `gap`.
    #[serde(rename = "type")]
    #[schemars(extend("const" = "gap"))]
    pub kind: String,
    /// The first position that the client has missed.
    pub asked: String,
    /// The position of the oldest retained event.
    pub oldest: String,
    /// How to recover.
    pub hint: String,
}

/// The data of one server-sent event.
#[derive(Debug, JsonSchema)]
#[schemars(untagged)]
pub enum EventStreamItem {
    /// An event of the ledger.
    Event(Box<LedgerEvent>),
    /// The end of the stream.
    Gap(EventGap),
}

/// The error for a position that is no longer retained.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EventsGone {
    /// The problem.
    #[serde(flatten)]
    pub problem: ErrorBody,
    /// The position of the oldest retained event.
    pub oldest: String,
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_event_is_one_flat_object() {
        let document = json!({
            "id": "7.1", "index": 7, "time": 1.5, "agent": "a",
            "type": "agent_ordered", "order": "drain", "grace": null, "mark_gone": true,
        });
        let event = LedgerEvent::deserialize(&document).unwrap();
        let order = OrderedAction::Drain {
            grace: None,
            mark_gone: true,
        };
        assert_eq!(event.details, EventDetails::AgentOrdered { order });
        assert_eq!(json!(event), document);
    }

    #[test]
    fn an_unknown_type_is_read_with_its_name() {
        let document =
            json!({ "id": "7.1", "index": 7, "time": null, "type": "novel", "more": [1] });
        let event = LedgerEvent::deserialize(&document).unwrap();
        let kind = "novel".to_owned();
        assert_eq!(event.details, EventDetails::Unknown { kind });
    }
}
