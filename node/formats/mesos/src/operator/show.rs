//! Converts agents, frameworks, tasks and roles to v1 messages.

use std::net::IpAddr;
use std::sync::Arc;

use prost::Message as _;
use shoal_api::call::AgentName;
use shoal_api::notice::{TaskStatus, Within};
use shoal_api::offer::Offer;
use shoal_api::operation::{Change, OperationState, OperationStatus};
use shoal_api::{
    AgentId, AgentInfo, ContainerId, FrameworkId, FrameworkInfo, Resources, Role, TaskId,
    Timestamp, Unavailability, Value,
};

use crate::call::volume::without_secrets;
use crate::event;
use crate::listing::entry::capability;
use crate::listing::{
    AgentEntry, Build, DrainEntry, FrameworkEntry, OperationEntry, RoleEntry, StatusEntry,
    TaskEntry,
};
use crate::master::{self, AGENT_CAPABILITIES, MESOS_VERSION};
use crate::proto::v1;
use crate::proto::v1::framework_info::capability::Type as CapabilityType;
use crate::proto::v1::master::response::{get_agents, get_frameworks};
use crate::resources::{self, Dialect};

/// Resources of tasks and offers, as an operator sees them.
const PLAIN: Dialect = Dialect {
    allocation_info: true,
    reservations: true,
};

/// A timestamp.
pub fn time(at: Timestamp) -> v1::TimeInfo {
    v1::TimeInfo {
        nanoseconds: Some(at.as_nanos()),
    }
}

/// A framework's id.
pub fn framework_id(id: &FrameworkId) -> v1::FrameworkId {
    v1::FrameworkId {
        value: Some(id.to_string()),
    }
}

/// An agent's id.
pub fn agent_id(id: AgentId) -> v1::AgentId {
    v1::AgentId {
        value: Some(id.to_string()),
    }
}

/// An agent as it describes itself.
pub fn agent_info(id: AgentId, info: &AgentInfo) -> v1::AgentInfo {
    v1::AgentInfo {
        hostname: Some(info.http.host.to_string()),
        port: Some(i32::from(info.http.port)),
        resources: resources::of_agent(&info.resources),
        attributes: event::attributes(info),
        domain: info.domain().map(master::domain),
        id: Some(agent_id(id)),
    }
}

/// An agent.
pub fn agent(agent: &AgentEntry<'_>) -> get_agents::Agent {
    let capabilities = AGENT_CAPABILITIES.iter().map(|name| {
        let kind = v1::agent_info::capability::Type::from_str_name(name);
        v1::agent_info::Capability {
            r#type: kind.map(Into::into),
        }
    });
    let shown = agent.shown_resources();
    get_agents::Agent {
        agent_info: Some(v1::AgentInfo {
            resources: resources::of_agent(&shown),
            ..agent_info(agent.id, agent.info)
        }),
        active: Some(agent.is_active()),
        deactivated: Some(agent.deactivated),
        version: Some(MESOS_VERSION.to_owned()),
        pid: Some(format!("slave(1)@{}", agent.info.http)),
        registered_time: Some(time(agent.registered)),
        reregistered_time: agent.reregistered.map(time),
        total_resources: resources::of_nobody(&*shown),
        allocated_resources: agent.shown_allocations(&agent.used),
        offered_resources: agent.shown_allocations(&agent.offered),
        capabilities: capabilities.collect(),
        drain_info: agent.drain.as_ref().map(drain),
        estimated_drain_start_time: agent.drain.map(|drain| time(drain.since)),
        ..get_agents::Agent::default()
    }
}

/// The draining of an agent.
pub fn drain(drain: &DrainEntry) -> v1::DrainInfo {
    let state = match drain.is_over {
        true => v1::DrainState::Drained,
        false => v1::DrainState::Draining,
    };
    let grace = drain.grace.map(|grace| v1::DurationInfo {
        nanoseconds: Some(i64::try_from(grace.as_nanos()).unwrap_or(i64::MAX)),
    });
    v1::DrainInfo {
        state: Some(state.into()),
        config: Some(v1::DrainConfig {
            max_grace_period: grace,
            mark_gone: Some(drain.mark_gone),
        }),
    }
}

/// The `FrameworkInfo` of a subscription, with its id. For a framework that did not subscribe
/// through this API, it has only the known fields.
pub fn framework_info(id: &FrameworkId, info: &FrameworkInfo) -> v1::FrameworkInfo {
    let id = Some(framework_id(id));
    if !info.raw.is_empty() {
        let raw = v1::FrameworkInfo::decode(&*info.raw).unwrap_or_default();
        return v1::FrameworkInfo { id, ..raw };
    }
    let capabilities = info.capabilities.iter().map(|known| {
        let kind = CapabilityType::from_str_name(capability(*known));
        v1::framework_info::Capability {
            r#type: kind.map(Into::into),
        }
    });
    v1::FrameworkInfo {
        user: Some(info.user.to_string()),
        name: Some(info.name.to_string()),
        id,
        failover_timeout: Some(info.failover_timeout.as_secs_f64()),
        roles: info.roles.iter().map(|r| r.as_str().to_owned()).collect(),
        capabilities: capabilities.collect(),
        ..v1::FrameworkInfo::default()
    }
}

/// A framework without its offers.
pub fn framework(framework: &FrameworkEntry<'_>) -> get_frameworks::Framework {
    let again = framework.reregistered.unwrap_or(framework.registered);
    get_frameworks::Framework {
        framework_info: Some(framework_info(framework.id, framework.info)),
        active: Some(framework.connected),
        connected: Some(framework.connected),
        recovered: Some(false),
        registered_time: Some(time(framework.registered)),
        reregistered_time: Some(time(again)),
        unregistered_time: framework.unregistered.map(time),
        allocated_resources: resources::of_roles(&framework.used),
        offered_resources: resources::of_roles(&framework.offered),
        ..get_frameworks::Framework::default()
    }
}

/// An offer on that agent.
pub fn offer(
    offer: &Offer,
    agent: &AgentInfo,
    unavailability: Option<Unavailability>,
    scheme: &str,
) -> v1::Offer {
    event::offer(offer, agent, unavailability, PLAIN, scheme)
}

/// A task.
pub fn task(task: &TaskEntry<'_>) -> v1::Task {
    let TaskEntry { spec, .. } = task;
    let raw = task.info();
    let sent = task.statuses.iter().rev().find(|s| s.update.is_some());
    let host = spec.host();
    let whose = Whose {
        task: &spec.id,
        agent: task.agent,
        container: task.container,
        within: host.map(|host| Within {
            executor: host.executor.clone(),
            container: ContainerId::of(task.agent, host.launch),
        }),
    };
    v1::Task {
        name: Some(spec.name.to_string()),
        task_id: Some(v1::TaskId {
            value: Some(spec.id.to_string()),
        }),
        framework_id: Some(framework_id(task.framework)),
        executor_id: host.map(|host| v1::ExecutorId {
            value: Some(host.executor.to_string()),
        }),
        agent_id: Some(agent_id(task.agent)),
        state: Some(event::state(task.state).into()),
        resources: resources::to_wire(&spec.resources, task.role.as_str(), PLAIN),
        statuses: task
            .statuses
            .iter()
            .map(|entry| status(entry, &whose, task.address))
            .collect(),
        status_update_state: sent.map(|status| event::state(status.state).into()),
        status_update_uuid: sent.and_then(|status| Some(status.update?.0.to_be_bytes().to_vec())),
        labels: raw.labels,
        discovery: raw.discovery,
        container: raw.container.map(without_secrets),
        health_check: raw.health_check,
        kill_policy: raw.kill_policy,
        user: spec.user.as_deref().map(str::to_owned),
        limits: raw.limits,
    }
}

/// Identifies the task of a status update.
#[derive(Clone, Debug)]
pub struct Whose<'a> {
    /// Its id.
    pub task: &'a TaskId,
    /// Where it runs or ran.
    pub agent: AgentId,
    /// Its sandbox.
    pub container: ContainerId,
    /// Its executor. `None` for a command task.
    pub within: Option<Within>,
}

/// One status update of a task on an agent with this address.
pub fn status(
    entry: &StatusEntry<'_>,
    whose: &Whose<'_>,
    address: Option<IpAddr>,
) -> v1::TaskStatus {
    let status = TaskStatus {
        task: Arc::from(whose.task.as_str()),
        agent: Some(AgentName::Id(whose.agent)),
        state: entry.state,
        source: entry.source.clone(),
        reason: entry.reason,
        message: Arc::from(entry.message),
        timestamp: entry.timestamp,
        update: entry.update,
        unreachable_since: None,
        exit: entry.exit,
        container: Some(whose.container),
        findings: entry.source.findings(),
        within: whose.within.clone(),
        networks: entry.source.networks().to_vec(),
    };
    event::status_at(&status, address)
}

/// A role with its scalars, which are all that Mesos shows of it here.
pub fn role(name: &Role, entry: &RoleEntry<'_>) -> v1::Role {
    let mut all = entry.allocated.clone();
    all.add_sum(&entry.offered);
    v1::Role {
        name: Some(name.as_str().to_owned()),
        weight: Some(entry.weight.as_f64()),
        frameworks: entry.frameworks.iter().map(|id| framework_id(id)).collect(),
        resources: all
            .named()
            .iter()
            .filter(|(_, value)| matches!(value, Value::Scalar(_)))
            .map(|(name, value)| resources::valued(name, value))
            .collect(),
    }
}

/// The build.
pub fn version(build: &Build<'_>) -> v1::VersionInfo {
    v1::VersionInfo {
        version: Some(MESOS_VERSION.to_owned()),
        build_date: Some(build.date.to_owned()),
        build_time: Some(build.time.as_seconds()),
        build_user: Some(String::new()),
        git_sha: Some(build.sha.to_owned()),
        git_branch: Some(build.branch.to_owned()),
        git_tag: None,
    }
}

/// Flags in order of name.
pub fn flags(flags: &[(&str, String)]) -> Vec<v1::Flag> {
    let flag = |(name, value): &(&str, String)| v1::Flag {
        name: Some((*name).to_owned()),
        value: Some(value.clone()),
    };
    flags.iter().map(flag).collect()
}

/// Metrics in order of name.
pub fn metrics(metrics: &[(String, f64)]) -> Vec<v1::Metric> {
    let metric = |(name, value): &(String, f64)| v1::Metric {
        name: Some(name.clone()),
        value: Some(*value),
    };
    metrics.iter().map(metric).collect()
}

/// A finished operation.
pub fn operation(entry: &OperationEntry<'_>) -> v1::Operation {
    let status = event::operation_status(&OperationStatus {
        operation: Arc::from(entry.id),
        state: OperationState::Finished,
        message: Arc::from(""),
        agent: Some(AgentName::Id(entry.agent)),
        update: Some(entry.update),
    });
    let change = entry.change.map(|(role, change)| info(role, change));
    v1::Operation {
        framework_id: Some(framework_id(entry.framework)),
        agent_id: Some(agent_id(entry.agent)),
        info: Some(v1::offer::Operation {
            id: status.operation_id.clone(),
            ..change.unwrap_or_default()
        }),
        latest_status: Some(status.clone()),
        statuses: vec![status],
        uuid: Some(v1::Uuid {
            value: Some(entry.update.0.to_be_bytes().to_vec()),
        }),
    }
}

/// What an operation does, as a framework writes it.
fn info(role: &Role, change: &Change) -> v1::offer::Operation {
    use v1::offer::operation::{self as wire, Type};
    let list = |all: &Resources| resources::to_wire(all, role.as_str(), PLAIN);
    let one = |all: &Resources| list(all).into_iter().next();
    let mut info = v1::offer::Operation::default();
    let kind = match change {
        Change::Reserve(all) => {
            info.reserve = Some(wire::Reserve {
                resources: list(all),
                ..wire::Reserve::default()
            });
            Type::Reserve
        }
        Change::Exchange { source, target } => {
            info.reserve = Some(wire::Reserve {
                source: list(source),
                resources: list(target),
            });
            Type::Reserve
        }
        Change::Unreserve(all) => {
            info.unreserve = Some(wire::Unreserve {
                resources: list(all),
            });
            Type::Unreserve
        }
        Change::Create(all) => {
            info.create = Some(wire::Create { volumes: list(all) });
            Type::Create
        }
        Change::Destroy(all) => {
            info.destroy = Some(wire::Destroy { volumes: list(all) });
            Type::Destroy
        }
        Change::Grow { volume, addition } => {
            info.grow_volume = Some(wire::GrowVolume {
                volume: one(volume),
                addition: one(addition),
            });
            Type::GrowVolume
        }
        Change::Shrink { volume, subtract } => {
            info.shrink_volume = Some(wire::ShrinkVolume {
                volume: one(volume),
                subtract: Some(resources::scalar(*subtract)),
            });
            Type::ShrinkVolume
        }
    };
    info.r#type = Some(kind.into());
    info
}
